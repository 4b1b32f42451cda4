//! What a group has set apart from its other records: loud keys, and the keys and partitions that have a brake.
//!
//! The metrics, the stalls and the state of a group all divide its lag here.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::elastic::{KeyLags, SlotLag};
use anabranch_core::group::{Brakes, Part, Withheld};
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;

use super::progress::Progress;

type Partition = (TopicId, i32);

/// The parts of one group that are set apart.
pub(crate) struct GroupApart {
    pub(crate) brakes: Brakes,
    /// The members that read the quiet keys; `None` unless keys are set apart.
    pub(crate) keepers: Option<BTreeSet<String>>,
    pub(crate) withheld: BTreeMap<Partition, Withheld>,
    pub(crate) keys: BTreeMap<Partition, KeyLags>,
}

/// The uncommitted records of a partition, by who may read them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DividedLag {
    /// The records that are neither loud nor braked.
    pub(crate) quiet: u64,
    /// The records of slots that are loud, or catch up after a brake, and the number of those slots that have some.
    pub(crate) loud: u64,
    pub(crate) loud_slots: u64,
    pub(crate) limited: u64,
    /// The records that no member may get.
    pub(crate) suspended: u64,
    /// The lowest offset at which quiet records resume.
    pub(crate) quiet_from: Offset,
    /// The lowest offset at which a loud or limited slot with records resumes.
    pub(crate) slowed_from: Option<Offset>,
    /// Whether a suspension keeps the committed offset from moving.
    pub(crate) is_held: bool,
}

impl DividedLag {
    /// Returns the records that are loud or limited.
    pub(crate) fn slowed(&self) -> u64 {
        self.loud.saturating_add(self.limited)
    }

    /// Returns the records that members may get.
    pub(crate) fn readable(&self) -> u64 {
        self.quiet.saturating_add(self.slowed())
    }

    fn add_slot(&mut self, lag: &SlotLag, is_limited: bool) {
        if lag.is_held {
            self.is_held = true;
            self.suspended += lag.records;
        } else if lag.records > 0 {
            self.slowed_from = Some(self.slowed_from.map_or(lag.from, |from| from.min(lag.from)));
            if is_limited {
                self.limited += lag.records;
            } else {
                self.loud += lag.records;
                self.loud_slots += 1;
            }
        }
    }
}

impl GroupApart {
    /// Returns `None` if the group has no brake on a part, and sets no key apart.
    pub(crate) fn of(node: &Node, group: &str) -> Option<Self> {
        let groups = node.groups();
        let topics = node.partitions();
        let brakes = groups.brakes(group);
        let layout = groups.key_layout(&topics, group);
        if brakes.parts.is_empty() && layout.is_none() {
            return None;
        }
        let keys = layout
            .as_ref()
            .map(|layout| groups.key_lags(&topics, group, layout));
        Some(Self {
            brakes,
            keepers: layout.map(|layout| layout.keepers),
            withheld: groups.withheld(&topics, group),
            keys: keys.unwrap_or_default(),
        })
    }

    /// Iterates over the parts with a rate limit.
    pub(crate) fn limited_parts(&self) -> impl Iterator<Item = &Part> {
        let parts = self.brakes.parts.iter();
        parts.filter_map(|(part, brake)| brake.records_per_second.map(|_| part))
    }

    /// Returns whether all records of a partition wait, or have a rate limit.
    pub(crate) fn has_whole(&self, topic: &str, key: Partition) -> bool {
        self.withheld.contains_key(&key) || self.limited_parts().any(|part| part.covers(topic, key.1))
    }

    /// Divides the lag of a partition.
    pub(crate) fn lag(&self, node: &Node, group: &str, progress: &Progress<'_>) -> DividedLag {
        let key = progress.key();
        let mut divided = DividedLag {
            quiet_from: progress.committed,
            ..DividedLag::default()
        };
        if self.withheld.contains_key(&key) {
            divided.suspended = progress.lag();
            divided.is_held = true;
            return divided;
        }
        let is_limited = self.has_whole(&progress.topic.name, key);
        if let Some(lags) = self.keys.get(&key) {
            let limited = slots_of(node, group, key, self.limited_parts());
            divided.quiet = lags.quiet;
            divided.quiet_from = lags.quiet_from;
            for lag in &lags.apart {
                divided.add_slot(lag, is_limited || limited.contains(lag.slot));
            }
        } else {
            let counted = || node.groups().counted_lag(&node.partitions(), group, key).total();
            divided.quiet = progress
                .split
                .map_or(progress.lag(), |_| counted().min(progress.lag()));
        }
        if is_limited && divided.quiet > 0 {
            divided.limited += std::mem::take(&mut divided.quiet);
            let from = divided.quiet_from;
            divided.slowed_from = Some(divided.slowed_from.map_or(from, |other| other.min(from)));
        }
        divided
    }
}

/// Returns the slots of a partition that an operator has suspended, alone or with all others.
pub(crate) fn suspended_slots(node: &Node, group: &str, topic: &str, key: Partition) -> SlotSet {
    let brakes = node.groups().brakes(group);
    if brakes.suspended_parts().any(|part| part.covers(topic, key.1)) {
        return SlotSet::all();
    }
    slots_of(node, group, key, brakes.suspended_parts())
}

/// Returns the slots that the keys among some parts have in a partition.
fn slots_of<'a>(node: &Node, group: &str, key: Partition, parts: impl Iterator<Item = &'a Part>) -> SlotSet {
    let values = parts.filter_map(Part::key);
    values
        .filter_map(|value| node.groups().slot_of_key(&node.partitions(), group, key, value))
        .collect()
}
