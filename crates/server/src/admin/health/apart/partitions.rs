//! Sentences on partitions that have a brake, or wait whole for a suspended key.

use std::collections::BTreeMap;

use anabranch_core::group::{Part, Withheld};
use anabranch_core::node::Node;

use crate::admin::health::plural;
use crate::admin::visibility::Visibility;
use crate::broker::apart::GroupApart;

/// A sentence names so many partitions.
const NAMES_MAX: usize = 8;

fn list(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((named, others)) if !others.is_empty() => {
            format!("{} and {} more", named.join(", "), others.len())
        }
        _ => names.join(", "),
    }
}

/// Returns a sentence on the suspended topics and partitions, and one for each rate that others are limited to.
pub(super) fn braked(apart: &GroupApart, visible: &Visibility) -> Vec<String> {
    let mut suspended = Vec::new();
    let mut limited = BTreeMap::<u64, Vec<String>>::new();
    for (part, brake) in &apart.brakes.parts {
        let name = match part {
            Part::Topic(topic) if visible.topic(topic) => format!("topic {topic}"),
            Part::Partition(topic, partition) if visible.topic(topic) => format!("{topic}-{partition}"),
            _ => continue,
        };
        if let Some(rate) = brake.records_per_second {
            limited.entry(rate).or_default().push(name.clone());
        }
        suspended.extend(brake.is_suspended.then_some(name));
    }
    let limits = limited.iter().map(|(rate, names)| {
        format!(
            "Limited to {} a second: {}.",
            plural(*rate, "record"),
            list(names)
        )
    });
    let suspension = (!suspended.is_empty()).then(|| format!("Suspended: {}.", list(&suspended)));
    suspension.into_iter().chain(limits).collect()
}

/// Returns the partitions that wait whole for a suspended key, in a sentence for each cause, with its remedy.
pub(super) fn waiting_whole(
    node: &Node,
    group: &str,
    apart: &GroupApart,
    visible: &Visibility,
) -> Vec<String> {
    let mut by_cause = BTreeMap::<String, Vec<String>>::new();
    for ((topic, partition), why) in &apart.withheld {
        let Some(topic) = node
            .topic_by_id(*topic)
            .filter(|topic| visible.topic(&topic.name))
        else {
            continue;
        };
        let cause = match why {
            Withheld::Suspended => continue,
            Withheld::NoCommit => {
                "the group has no committed offset there at which to split. Set one: `anabranch group \
                suspend`, `anabranch group reset` for those partitions, and `anabranch group continue`"
                    .to_owned()
            }
            Withheld::NotSplittable(reason) => {
                let mut reason = reason.clone();
                visible.redact(node, group, &mut reason);
                format!("no split is possible: {reason}. Remove that cause")
            }
        };
        let name = format!("{}-{partition}", topic.name);
        by_cause.entry(cause).or_default().push(name);
    }
    Vec::from_iter(by_cause.iter().map(|(cause, names)| {
        format!(
            "All keys of {} wait with a suspended key, because {cause}. Or lift the key's suspension with `anabranch group \
             continue --key`.",
            list(names)
        )
    }))
}

/// Returns a sentence on the records without a key at which partitions wait for a suspended key, with its remedy.
pub(super) fn at_barriers(node: &Node, group: &str, visible: &Visibility) -> Option<String> {
    let barriers = node.groups().barriers_beside_suspended_keys(group);
    let places = Vec::from_iter(barriers.filter_map(|((topic, partition), barrier)| {
        let topic = node
            .topic_by_id(topic)
            .filter(|topic| visible.topic(&topic.name))?;
        Some(format!(
            "{}-{partition} at offset {}",
            topic.name, barrier.offsets.start
        ))
    }));
    (!places.is_empty()).then(|| {
        format!(
            "All keys of a partition wait at a record without its key, which keeps its order with a suspended key's earlier \
             records: {}. `anabranch group skip` discards such a record and frees them, and `anabranch group continue --key` \
             frees them without that.",
            list(&places)
        )
    })
}
