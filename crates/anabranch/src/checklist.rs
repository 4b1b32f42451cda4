//! The safety checklist as `advise` and `group enable` print it.

use anabranch_server::admin::checklist::ITEMS;
use anabranch_server::admin::outlook::CheckedItem;

/// Replaces the first item, which is about order, under `elastic.order=none`.
const NO_ORDER: &str = "needs no order at all, and may process records of one key at the same time";

/// Returns what an application must fulfil under a value of `elastic.order`. Each completes "the application ...".
pub(crate) fn requirements(order: &str) -> Vec<&'static str> {
    let mut requirements = Vec::from_iter(ITEMS.iter().map(|item| item.requirement));
    if order == "none" {
        requirements[0] = NO_ORDER;
    }
    requirements
}

/// Returns one line for each requirement, with the number that it has in the manual, and a mark if it is `checked`.
pub(crate) fn numbered(requirements: &[&str], checked: &[CheckedItem]) -> Vec<String> {
    let lines = requirements.iter().zip(1..).map(|(requirement, number)| {
        match checked.iter().find(|checked| checked.item == number) {
            Some(checked) => format!("{number:>4}. {requirement} [checked: {}]", checked.text),
            None => format!("{number:>4}. {requirement}"),
        }
    });
    lines.collect()
}
