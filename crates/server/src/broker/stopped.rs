//! The groups whose members have all left a node. Kafka has their offsets, and the engine soon forgets them.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use anabranch_core::group::Listed;
use anabranch_core::node::Node;

use super::Broker;
use super::backend::KafkaOffsets;

/// The type of a group that the engine has forgotten, under Kafka's name.
pub(crate) const UNKNOWN_TYPE: &str = "Unknown";

static NO_OFFSETS: KafkaOffsets = KafkaOffsets::new();

/// The stopped groups at one moment, with their latest known offsets. The embedded log has none.
#[derive(Default)]
pub(crate) struct StoppedGroups(BTreeMap<String, Arc<KafkaOffsets>>);

impl StoppedGroups {
    /// Takes the engine's lock.
    pub(crate) fn of(broker: &Broker) -> Self {
        Self(broker.backend.offsets_of_empty_groups().into_iter().collect())
    }

    pub(crate) fn contains(&self, group: &str) -> bool {
        self.0.contains_key(group)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Returns a group's offsets in Kafka; none unless it has stopped. A cursor of the same partition is newer.
    pub(crate) fn offsets(&self, group: &str) -> &KafkaOffsets {
        self.0.get(group).map_or(&NO_OFFSETS, |offsets| &**offsets)
    }

    /// Lists up to `count` groups whose ids follow `after`, in their order: the engine's, and those that it has forgotten.
    pub(crate) fn list_after(&self, node: &Node, after: Option<&str>, count: usize) -> Vec<Listed> {
        let stopped = self
            .0
            .range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        let mut listed = node.groups().list_after(after, count);
        listed.extend(stopped.take(count).map(|(id, _)| forgotten(id)));
        // The sort is stable, so the engine's entry of a group stays.
        listed.sort_by(|one, other| one.group_id.cmp(&other.group_id));
        listed.dedup_by(|one, other| one.group_id == other.group_id);
        listed.truncate(count);
        listed
    }
}

fn forgotten(group: &str) -> Listed {
    Listed {
        group_id: group.to_owned(),
        protocol_type: "consumer".to_owned(),
        state: "Empty",
        group_type: UNKNOWN_TYPE,
    }
}
