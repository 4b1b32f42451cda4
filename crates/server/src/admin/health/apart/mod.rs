//! The state of a group with loud or failing keys, or with brakes on keys or partitions. The sum of its lags shows neither
//! a backlog nor its end, so the diagnosis goes by the quiet records, and this adds the others.

mod keys;
mod partitions;

use std::collections::BTreeMap;

use anabranch_core::group::Part;
use anabranch_core::group::account::SlotLag;
use anabranch_core::ids::{Now, TopicId};
use anabranch_core::node::Node;

use super::deferral::BY_LAG;
use super::diagnosis::{Facts, grouped, outlook};
use super::{member_names, plural};
use crate::admin::model::{Apart, Health};
use crate::admin::visibility::Visibility;
use crate::broker::apart::GroupApart;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::GroupProgress;
use keys::SlotApart;

const CONDITION: &str = "set-apart";

/// What the sender of a request may see.
pub(super) struct Viewer<'a> {
    pub(super) visible: &'a Visibility,
    /// Whether the user may read the records of a topic.
    pub(super) may_read: &'a dyn Fn(&str) -> bool,
}

/// What a group has set apart, as one user may see it.
#[derive(Default)]
pub(super) struct Report {
    group: String,
    document: Apart,
    has_keys: bool,
    has_slowed: bool,
    has_failing: bool,
    has_suspended: bool,
    /// The slots that are set apart in each partition that has some.
    by_partition: BTreeMap<(TopicId, i32), Vec<SlotLag>>,
    slots: Vec<SlotApart>,
    /// The sentences that follow those on the keys.
    partitions: Vec<String>,
}

impl Report {
    /// Takes what the broker knows without reading records.
    pub(super) fn new(
        node: &Node,
        now: Now,
        facts: &Facts,
        apart: &GroupApart,
        in_kafka: &KafkaOffsets,
        viewer: &Viewer<'_>,
    ) -> Self {
        let group = facts.group.as_str();
        let is_visible = |part: &&Part| part.topic().is_none_or(|topic| viewer.visible.topic(topic));
        let mut report = Self {
            group: group.to_owned(),
            has_keys: apart.keepers.is_some(),
            has_slowed: apart.limited_parts().any(|part| is_visible(&part)),
            has_suspended: apart.brakes.suspended_parts().any(|part| is_visible(&part)),
            partitions: partitions::braked(apart, viewer.visible),
            ..Self::default()
        };
        let document = &mut report.document;
        let reading = GroupProgress::new(node, group, now);
        for progress in reading.all(in_kafka) {
            if progress.basis.is_read() && viewer.visible.topic(&progress.topic.name) {
                let account = reading.itemized(&progress);
                let lag = account.total;
                document.quiet_records += lag.waiting + lag.deferred;
                document.slowed_records += lag.slowed();
                document.failing_records += lag.failing;
                report.has_failing |= lag.has_failing_slot;
                document.suspended_records += lag.suspended;
                if !account.slots.is_empty() {
                    report.by_partition.insert(progress.key(), account.slots);
                }
            }
        }
        report.slots = keys::find(node, group, apart, &report.by_partition, viewer);
        report.has_slowed |= document.slowed_records > 0;
        document.keepers = apart.keepers.iter().flatten().cloned().collect();
        if !document.keepers.is_empty() {
            document.details.push(format!(
                "The quiet keys go to {} ({}).",
                plural(document.keepers.len() as u64, "keeper"),
                member_names(&document.keepers, &facts.client_ids)
            ));
        }
        document.warnings = partitions::waiting_whole(node, group, apart, viewer.visible);
        document
            .warnings
            .extend(partitions::at_barriers(node, group, viewer.visible));
        let parts = apart.brakes.suspended_parts().filter(is_visible);
        let topics = node.partitions();
        let mut awaited =
            Vec::from_iter(parts.flat_map(|part| node.groups().members_with_part(&topics, group, part)));
        awaited.sort_unstable();
        awaited.dedup();
        if !awaited.is_empty() {
            let awaited = Vec::from_iter(awaited.into_iter().map(str::to_owned));
            document.warnings.push(format!(
                "A suspension has yet to stop {} ({}). Restart members that no longer poll.",
                plural(awaited.len() as u64, "member"),
                member_names(&awaited, &facts.client_ids)
            ));
        }
        if facts.client_ids.len() == 1 && report.has_keys && report.has_slowed {
            let text = "Its only member reads all keys in log order, so the quiet keys wait too: start a second member.";
            document.warnings.push(text.to_owned());
        }
        report
    }

    /// Returns whether a partition has slots that are set apart.
    pub(super) fn has_slots_in(&self, partition: (TopicId, i32)) -> bool {
        self.by_partition.contains_key(&partition)
    }

    /// Returns the lags, as the words after "its lag is".
    fn lags(&self) -> String {
        let document = &self.document;
        let (quiet, slowed) = if self.has_keys {
            ("of quiet keys", "of loud or limited keys")
        } else {
            ("without a brake", "under a rate limit")
        };
        let mut lags = vec![format!("{} {quiet}", plural(document.quiet_records, "record"))];
        if self.has_slowed {
            lags.push(format!("{} {slowed}", grouped(document.slowed_records)));
        }
        if self.has_failing {
            lags.push(format!("{} of failing keys", grouped(document.failing_records)));
        }
        if self.has_suspended {
            lags.push(format!("{} suspended", grouped(document.suspended_records)));
        }
        match lags.split_last() {
            Some((last, others)) if !others.is_empty() => format!("{}, and {last}", others.join(", ")),
            _ => lags.concat(),
        }
    }

    /// Replaces the diagnosis of a group that advances, and keeps the action for its quiet records. If another condition
    /// outranks that, the lags follow its sentence.
    pub(super) fn describe(mut self, health: &mut Health) {
        if !(self.has_keys || self.has_slowed || self.has_suspended) {
            return;
        }
        let what = if self.has_keys {
            "has set keys apart"
        } else {
            "has brakes on partitions"
        };
        let lags = self.lags();
        let document = &mut self.document;
        if BY_LAG.contains(&health.condition.as_str()) {
            let outlook = outlook(health.drain, document.suspended_records, document.failing_records);
            health.summary = format!("Group {} {what}: its lag is {lags}.{outlook}", health.group);
            CONDITION.clone_into(&mut health.condition);
        } else {
            health.summary = format!("{} It {what}: its lag is {lags}.", health.summary);
        }
        keys::describe(self.slots, document);
        document.details.append(&mut self.partitions);
        health.apart = Some(self.document);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(condition: &str, has_keys: bool) -> Health {
        let report = Report {
            document: Apart {
                quiet_records: 1,
                slowed_records: 4_800,
                suspended_records: 300,
                ..Apart::default()
            },
            has_keys,
            has_slowed: has_keys,
            has_suspended: true,
            ..Report::default()
        };
        let mut health = Health {
            group: "g".to_owned(),
            condition: condition.to_owned(),
            summary: "Its own sentence.".to_owned(),
            ..Health::default()
        };
        report.describe(&mut health);
        health
    }

    #[test]
    fn a_group_whose_quiet_keys_are_done_is_not_called_caught_up() {
        let health = described("caught-up", true);
        assert_eq!(health.condition, "set-apart");
        assert_eq!(
            health.summary,
            "Group g has set keys apart: its lag is 1 record of quiet keys, 4,800 of loud or limited keys, and 300 suspended."
        );
    }

    #[test]
    fn a_stall_outranks_the_brakes() {
        let health = described("stalled", false);
        assert_eq!(health.condition, "stalled");
        assert_eq!(
            health.summary,
            "Its own sentence. It has brakes on partitions: its lag is 1 record without a brake, and 300 suspended."
        );
    }
}
