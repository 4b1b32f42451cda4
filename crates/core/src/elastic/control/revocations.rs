//! The revocations that the broker has asked of members, and how long they usually take.

use std::collections::BTreeMap;

use crate::elastic::ownership::Ownership;
use crate::elastic::{Snapshot, StoredEntry};
use crate::group::model::GroupView;
use crate::group::state::Sharing;

/// The time of a handover is the median of so many of the group's latest.
const HANDOVERS_MEASURED: usize = 5;

/// Since when each member of one group has been asked to revoke a partition, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    since_ms: BTreeMap<String, u64>,
}

impl Revocations {
    /// Keeps the times of the revocations that a snapshot shows, and drops all others.
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        let members = snapshot.members.iter();
        self.since_ms = members
            .filter_map(|(id, member)| Some((member.progress.revoking_since_ms?, id)))
            .map(|(since_ms, id)| (id.clone(), since_ms))
            .collect();
    }

    /// Adds to a snapshot which members are to revoke, which wait for them, and how long that usually takes.
    pub(super) fn describe(&self, group: GroupView<'_>, ownership: &Ownership, snapshot: &mut Snapshot) {
        snapshot.handover_ms = measured_handover_ms(group);
        for (tp, sharers) in group.consumer().into_iter().flat_map(|consumer| &consumer.shared) {
            for (source, _) in sharers.iter().filter(|(_, sharing)| **sharing == Sharing::Yields) {
                if let Some(member) = snapshot.members.get_mut(source) {
                    let since_ms = self.since_ms.get(source).copied();
                    member.progress.revoking_since_ms = since_ms.or(Some(snapshot.now.mono_ms));
                }
                let held = group.held_chain(*tp, source).map(|(_, chain)| chain.slots());
                for (receiver, slots) in ownership.grants().of_partition(group.id, *tp) {
                    let waits = held
                        .as_ref()
                        .map_or(!group.is_split(*tp), |held| !held.is_disjoint(slots));
                    let member = snapshot.members.get_mut(receiver);
                    if let Some(member) = member.filter(|_| waits && receiver != source) {
                        member.progress.waits_for.insert(source.clone());
                    }
                }
            }
        }
    }
}

/// Returns the usual time from a decision that revokes to its end, in milliseconds, or `None` if none has ended.
fn measured_handover_ms(group: GroupView<'_>) -> Option<u64> {
    let log = group.model.decisions().get(group.id)?;
    let times = log.stored().rev().filter_map(StoredEntry::revocation_ms);
    let mut times: Vec<u64> = times.take(HANDOVERS_MEASURED).collect();
    times.sort_unstable();
    times.get(times.len().checked_sub(1)? / 2).copied()
}
