//! What a group has set apart from its other records: loud and failing keys, and the keys and partitions that have a brake.
//!
//! Their records are in its account: see [`GroupProgress`](super::progress::GroupProgress).

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::elastic::FailingKeyState;
use anabranch_core::group::{Brakes, Part, Withheld};
use anabranch_core::ids::{Now, TopicId};
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;

type Partition = (TopicId, i32);

/// The parts of one group that are set apart.
pub(crate) struct GroupApart {
    pub(crate) brakes: Brakes,
    /// The members that read the quiet keys; `None` unless keys are set apart.
    pub(crate) keepers: Option<BTreeSet<String>>,
    pub(crate) withheld: BTreeMap<Partition, Withheld>,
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
        let keepers = layout.map(|layout| layout.keepers);
        Some(Self {
            keepers: keepers.or_else(|| brakes.has_keys().then(BTreeSet::new)),
            brakes,
            withheld: groups.withheld(&topics, group),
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
}

/// Returns the ids of the members that retry the failing keys which a group has set aside.
pub(crate) fn retrying_members(node: &Node, now: Now, group: &str) -> BTreeSet<String> {
    let failing = node.groups().failing_keys(now, group).into_iter();
    BTreeSet::from_iter(failing.filter_map(|key| match key.state {
        FailingKeyState::Retried { member_id } => Some(member_id),
        FailingKeyState::InPlace | FailingKeyState::AwaitsTurn => None,
    }))
}

/// Returns the slots of a partition that an operator has suspended, alone or with all others.
pub(crate) fn suspended_slots(node: &Node, group: &str, topic: &str, key: Partition) -> SlotSet {
    let brakes = node.groups().brakes(group);
    if brakes.suspended_parts().any(|part| part.covers(topic, key.1)) {
        return SlotSet::all();
    }
    let values = brakes.suspended_parts().filter_map(Part::key);
    values
        .filter_map(|value| node.groups().slot_of_key(&node.partitions(), group, key, value))
        .collect()
}
