//! Planted faults that hide a rule of co-partitioned topics from the planner. In the shipped broker this compiles to
//! nothing.

use crate::cursor::GuaranteeFault;
use crate::elastic::ownership::Ownership;
use crate::elastic::{Mode, Reading, Snapshot};
use crate::ids::TopicId;

/// Falsifies what a snapshot has of one set of siblings as the planted fault says, if there is one.
pub(super) fn falsify_siblings(snapshot: &mut Snapshot, set: &[TopicId], ownership: &Ownership) {
    let planted = ownership.planted();
    if planted.breaks(GuaranteeFault::KeepersMoveSiblings) {
        let topics = &snapshot.topics;
        snapshot.memory.joined_silence_ms.retain(|(topic, partition), _| {
            let view = topics.get(topic).and_then(|view| view.partitions.get(partition));
            view.is_some_and(|view| matches!(view.reading, Reading::Divided(_)))
        });
    }
    if planted.breaks(GuaranteeFault::SiblingsMergeInStream) {
        snapshot
            .memory
            .joined_silence_ms
            .values_mut()
            .for_each(|ms| *ms = u64::MAX);
    }
    if planted.breaks(GuaranteeFault::SiblingModeIgnored) {
        for (_, view) in snapshot
            .topics
            .iter_mut()
            .filter(|(topic, _)| set.contains(topic))
        {
            view.settings.mode = Mode::Slices;
        }
    }
}
