//! Hot keys that were moved to another member, and stay there unless that has changed their speed.
//!
//! The owner of a key with costly records looks like a slow machine. One move tells the two apart.

use std::collections::BTreeMap;

use anabranch_wire::slot::Slot;

use crate::elastic::cut::Weights;
use crate::elastic::{Decision, Inputs, MemberId, Reading, Snapshot};
use crate::group::model::TopicPartition;
use crate::limits::LOAD_HORIZON_MS;

/// Two owners of a key differ in speed from this factor on.
const DIFFERENT_FROM: f64 = 1.5;

/// The moved hot keys of one group.
#[derive(Debug, Default)]
pub(super) struct MovedKeys {
    keys: BTreeMap<(TopicPartition, Slot), MovedKey>,
}

#[derive(Debug)]
struct MovedKey {
    receiver: MemberId,
    /// When it was moved, in monotonic milliseconds.
    at_ms: u64,
    /// The microseconds that a record took its former owner.
    record_us: Option<u64>,
}

impl MovedKeys {
    /// Notes the hot keys that these decisions take from their owners.
    pub(super) fn decided(&mut self, snapshot: &Snapshot, decisions: &[&Decision]) {
        for decision in decisions {
            if let Some(Inputs::Divide(inputs)) = &decision.inputs
                && let Some(hot) = inputs.victim.as_ref().and_then(Weights::hot_key)
                && let Some(moved) = decision
                    .change
                    .moves
                    .iter()
                    .find(|one| one.slots.contains(hot.slot))
                && let Some(owner) = moved.from.as_ref().filter(|owner| **owner != moved.to)
            {
                let key = MovedKey {
                    receiver: moved.to.clone(),
                    at_ms: snapshot.now.mono_ms,
                    record_us: snapshot
                        .members
                        .get(owner)
                        .and_then(|owner| owner.progress.record_us),
                };
                self.keys
                    .insert(((moved.of.topic, moved.of.partition), hot.slot), key);
            }
        }
    }

    /// Forgets the keys that may move again.
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        self.keys
            .retain(|(tp, slot), key| key.stays(snapshot, *tp, *slot));
    }

    /// Adds to a snapshot which keys must not move again.
    pub(super) fn describe(&self, snapshot: &mut Snapshot) {
        snapshot.memory.pinned = self.keys.keys().copied().collect();
    }
}

impl MovedKey {
    fn stays(&self, snapshot: &Snapshot, tp: TopicPartition, slot: Slot) -> bool {
        let partition = snapshot
            .topics
            .get(&tp.0)
            .and_then(|topic| topic.partitions.get(&tp.1));
        let Some((receiver, partition)) = snapshot.members.get(&self.receiver).zip(partition) else {
            return false;
        };
        // Until then the receiver's speed is in part that of its former records.
        if snapshot.now.mono_ms.saturating_sub(self.at_ms) < LOAD_HORIZON_MS {
            return true;
        }
        let is_elsewhere = match &partition.reading {
            Reading::Plain(unsplit) => unsplit.holder.as_ref() != Some(&self.receiver),
            Reading::Divided(split) => {
                let mut slices = split.shares.iter();
                slices.any(|(id, slice)| *id != self.receiver && slice.slots.contains(slot))
            }
        };
        // A key that has landed on a slower machine must be able to leave it.
        let speeds = self.record_us.zip(receiver.progress.record_us);
        !is_elsewhere && speeds.is_none_or(|(a, b)| (a.max(b) as f64) < a.min(b) as f64 * DIFFERENT_FROM)
    }
}
