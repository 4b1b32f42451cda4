//! The step that enables a group. It succeeds as printed and keeps the order that the group has, and the comments before
//! it say what to decide. Where only the operator can choose the order, it is a dry run.

use std::collections::BTreeSet;

use anabranch_advice::enabling::{accept_value, gives_up_order, is_about_keys, labelled};
use anabranch_core::elastic::{Sign, SignKind};
use anabranch_ordering::OrderBy;

use super::advice::Advice;
use crate::output::{argument, word};

/// Where a group that gains is to be enabled.
#[derive(Debug)]
pub(super) struct EnableStep {
    /// The flags that name the broker.
    pub(super) connection: String,
    pub(super) is_sink: bool,
}

/// What is known of the group beside its advice.
#[derive(Default)]
pub(super) struct Known {
    pub(super) topics: BTreeSet<String>,
    /// The ordering keys of the command line.
    pub(super) given: OrderBy,
    /// Those, or else the stored ones.
    pub(super) own: OrderBy,
    /// Whether the group has `elastic.order=none`, which is to stay.
    pub(super) is_unordered: bool,
    pub(super) accepted: BTreeSet<SignKind>,
    /// The signs in its members and topics.
    pub(super) signs: Vec<Sign>,
}

/// Returns an address for a node whose port is not Kafka's default, nor one of `bootstrap`: Kafka may run on this machine.
pub(super) fn node_address(bootstrap: &str) -> String {
    let mut port = 9192;
    while bootstrap.contains(&format!(":{port}")) {
        port += 100;
    }
    format!("127.0.0.1:{port}")
}

/// Returns the flag for a value of `elastic.order.by` after a space, or nothing for an empty value.
pub(super) fn order_by_flag(setting: &OrderBy) -> String {
    match word(&setting.to_string()) {
        _ if setting.is_empty() => String::new(),
        value if setting.to_string().starts_with('-') => format!(" --order-by={value}"),
        value => format!(" --order-by {value}"),
    }
}

/// Adds the step to the next ones, if the advice has one.
pub(super) fn add(advice: &mut Advice, known: &Known) {
    let Some(step) = advice.enable_step.take() else {
        return;
    };
    let mut signs = advice.records.signs.clone();
    let mut flags = order_by_flag(&known.given);
    if known.is_unordered {
        flags = " --order none".to_owned();
        signs.lasting.clear();
    }
    signs.lasting.extend(known.signs.iter().cloned());
    let to_accept = signs.to_accept(&known.accepted);
    let has_fields = !known.is_unordered && !advice.records.proposals.is_empty();
    if has_fields {
        let choice =
            "# if the code shows that one of the fields is the order that it needs, add its --order-by";
        advice.next.push(choice.to_owned());
    }
    // Keys that never repeat, beside a field that does, may be the ids of events.
    let is_choice = |kind: &SignKind| gives_up_order(*kind) || (has_fields && *kind == SignKind::UniqueKeys);
    if !to_accept.is_empty() {
        let (comment, flag) = if to_accept.iter().any(is_choice) {
            (
                "# these signs are about the order, which only you can choose, so the command is a dry run:",
                "--dry-run".to_owned(),
            )
        } else {
            (
                "# decide from the code whether these signs are harmless, since --accept says so:",
                format!("--accept {}", accept_value(&to_accept)),
            )
        };
        advice.next.push(comment.to_owned());
        let refusing = signs.refusing(&known.accepted);
        advice
            .next
            .extend(refusing.map(|sign| format!("#   {}", labelled(sign))));
        flags = format!("{flags} {flag}");
    }
    if to_accept.iter().any(|kind| is_about_keys(*kind)) {
        advice
            .next
            .push("# if the records need no order at all, use --order none".to_owned());
    }
    if step.is_sink {
        let class = "# CLASS is the sink's connector.class. If the command asks for it, check the connector and add --vouch";
        advice.next.push(class.to_owned());
        flags += " --connector CLASS";
    }
    let group = argument(&advice.group);
    advice.next.push(format!(
        "anabranch group enable {}{flags} {group}",
        step.connection
    ));
}
