//! The commands that the reasons against a split propose to the operator.

use super::{RecordOrder, SignKind};

/// Returns the clause that ends each refusal which `elastic.order=key` lifts.
pub(super) fn enable_hint(group: &str) -> String {
    format!(
        "if the application needs only the order of each key, run `anabranch group enable {}`",
        argument(group)
    )
}

/// Returns the clause that ends a refusal for signs of these kinds. Its command keeps the order that the group has.
pub(super) fn accept_hint(group: &str, order: RecordOrder, kinds: &[SignKind]) -> String {
    let names = Vec::from_iter(kinds.iter().map(|kind| kind.name()));
    format!(
        "if a split is safe all the same, run `anabranch group enable {}{} --accept {}`",
        argument(group),
        if order == RecordOrder::None {
            " --order none"
        } else {
            ""
        },
        names.join(",")
    )
}

/// Returns the clause that ends a refusal for records without their key.
pub(super) fn keyless_hint(group: &str) -> String {
    format!(
        "name the entity's id with `anabranch group enable {} --order-by`, or use `--order none` if they need no order",
        argument(group)
    )
}

/// Returns the refusal of a Kafka Connect task in a group that names no connector.
pub(super) fn connector_hint(group: &str) -> String {
    format!(
        "whether a Kafka Connect sink may be split depends on its connector: run `anabranch group enable {} --connector \
         CLASS`",
        argument(group)
    )
}

/// Returns a group id as the argument of a command, or a placeholder.
fn argument(group: &str) -> &str {
    // A client chooses the id, and an operator pastes this command into a shell.
    let is_word = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_safe = group.chars().all(is_word) && !group.starts_with('-');
    if is_safe { group } else { "GROUP" }
}
