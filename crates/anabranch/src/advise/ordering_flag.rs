//! The `--order-by` of the next steps.

use anabranch_ordering::OrderBy;

use super::advice::Advice;
use crate::output::argument;

/// The flag of `group enable` that the ordering keys follow.
pub(super) const STRICT: &str = " --strict";

/// Returns the flag for a value of `elastic.order.by` after a space, or nothing for an empty value.
pub(super) fn order_by_flag(setting: &str) -> String {
    match argument(setting) {
        _ if setting.is_empty() => String::new(),
        value if setting.starts_with('-') => format!(" --order-by={}", value.trim_start_matches("-- ")),
        value => format!(" --order-by {value}"),
    }
}

/// Adds the first proposal for each topic without an ordering key to the step that enables the group. That step has the
/// `given` ordering keys. `own` are those or the stored ones, which stay, since the flag replaces all.
pub(super) fn add_proposals(advice: &mut Advice, given: &OrderBy, own: &OrderBy) {
    let mut proposals = Vec::from_iter(&advice.records.proposals);
    proposals.retain(|proposal| own.of_topic(&proposal.topic).is_none());
    proposals.dedup_by_key(|proposal| proposal.topic.clone());
    let step = advice
        .next
        .iter()
        .position(|step| step.starts_with("anabranch group enable "));
    let Some(step) = step.filter(|_| !proposals.is_empty()) else {
        return;
    };
    let entries = proposals
        .iter()
        .map(|proposal| format!("{}={}", proposal.topic, proposal.order_by))
        .chain((!own.is_empty()).then(|| own.to_string()));
    let given = format!("{STRICT}{}", order_by_flag(&given.to_string()));
    let proposed = format!("{STRICT}{}", order_by_flag(&Vec::from_iter(entries).join(";")));
    advice.next[step] = advice.next[step].replacen(&given, &proposed, 1);
    let check = "# check in the code that this --order-by is the order that the application needs:";
    advice.next.insert(step, check.to_owned());
}

/// Takes the flag out of the next steps where it only repeats the group's `stored` ordering keys.
pub(super) fn remove_stored(advice: &mut Advice, stored: &OrderBy) {
    let flag = format!("{} ", order_by_flag(&stored.to_string()));
    for step in &mut advice.next {
        *step = step.replacen(&flag, " ", 1);
    }
}
