//! The safety checklist as `advise` and `group enable` print it.

use anabranch_ordering::OrderBy;
use anabranch_server::admin::checklist::{ITEMS, first_item};
use anabranch_server::admin::outlook::CheckedItem;

/// Returns what an application must fulfil under a value of `elastic.order` and its ordering keys. Each completes "the
/// application ...".
pub(crate) fn requirements(order: &str, order_by: &OrderBy) -> Vec<&'static str> {
    let mut requirements = Vec::from_iter(ITEMS.iter().map(|item| item.requirement));
    requirements[0] = first_item(order == "none", order_by);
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
