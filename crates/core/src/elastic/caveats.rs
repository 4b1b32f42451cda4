//! What an application may rely on with Kafka, a split breaks, and no request shows to the broker.

/// Habits that make an application wrong in a split group. Each completes "an application that ...". The safety
/// checklist, which `group enable --dry-run` prints, has these and more.
pub const UNDETECTABLE_HABITS: [&str; 6] = [
    "needs order across different keys of one partition",
    "keeps state per partition, or queued records after a revocation",
    "uses offsets as a record's identity",
    "skips whatever is below the highest offset that any member has stored",
    "stops at an end offset that it looked up in a split partition",
    "commits only unbroken runs of offsets and cannot take records twice",
];

/// Returns one line that names the safety checklist, and the command that switches splitting off for `group`.
pub fn split_warning(group: &str) -> String {
    let group = argument(group);
    format!(
        "a split gives wrong results, which the broker cannot detect, in an application that fails the safety \
         checklist; `anabranch group enable {group} --dry-run` shows it. For such an application run \
         `anabranch group config {group} elastic.mode=off`"
    )
}

/// Returns the warning for the first split of a group that is not declared.
pub(super) fn first_split_warning(group: &str) -> String {
    format!(
        "members of this group now share a partition by key; {}",
        split_warning(group)
    )
}

/// Returns the sentences, without the last full stop, on what a split does to records without a key.
pub fn keyless_warning(group: &str) -> String {
    format!(
        "Records without a key are spread over the members, in no order. If they need one, name a header or field \
         with `anabranch group enable {} --order-by SOURCE`",
        argument(group)
    )
}

/// Returns the clause that ends each refusal which `elastic.order=key` lifts.
pub(super) fn enable_hint(group: &str) -> String {
    format!(
        "if the application needs only the order of each key, run `anabranch group enable {}`",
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
