//! When the slices that wait at a barrier merge, and at which member.
//!
//! All holders revoke, whatever the handover: a slice that lacks some slots never passes the barrier, so it has to go.

use super::{Barriers, PartitionBarriers, SuspendedKeys, refusal};
use crate::cursor::{ChainState, ChainView};
use crate::elastic::delivery::Delivery;
use crate::elastic::estimator::Estimator;
use crate::elastic::gate::{Permitted, Reassignment};
use crate::elastic::measurements::Audience;
use crate::elastic::ownership::Ownership;
use crate::elastic::planner::is_unresponsive;
use crate::elastic::slot_schemes::slot_scheme;
use crate::elastic::{MemberId, MemberState, Snapshot};
use crate::group::history::EventKind;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;
use crate::ordering::{Barrier, BarrierCause};

/// Slices wait so many milliseconds at a new Protobuf message before they merge: the server may approve it.
const APPROVAL_MS: u64 = 3_000;

/// A member that has fetched at a barrier within so many milliseconds has not paused that partition.
const FETCHING_MS: u64 = 30_000;

/// A merge waits for so many milliseconds for such a member if it would cancel the pause of another partition.
const OTHER_PAUSE_MS: u64 = 300_000;

impl Delivery {
    /// Returns the partitions whose slices are to merge now, each with the member that gets it. Members that commit nothing
    /// for the time of a stall are taken to commit only with later records.
    pub(crate) fn due_merges(
        &mut self,
        group: GroupView<'_>,
        ownership: &Ownership,
        snapshot: &Snapshot,
    ) -> Vec<Permitted<Reassignment>> {
        let now_ms = snapshot.now.mono_ms;
        let stall_ms = self.stall_after_ms(Audience::Planner, now_ms, group.id);
        let stall_ms = stall_ms.unwrap_or(3 * COMMIT_INTERVAL_ASSUMED_MS);
        let mut due = Vec::new();
        self.barriers.partitions.retain(group.id, |tp, state| {
            let Some((split, live)) = ownership.split(group, tp).filter(|_| !state.waiting.is_empty()) else {
                state.progress = None;
                return true;
            };
            let mut chains = split.view(live);
            chains.retain(|chain| chain.state == ChainState::Held);
            let unowned = split.grantable(live).lowest();
            let waited_ms = state.review_progress(&chains, unowned, stall_ms, now_ms);
            for chain in chains.iter().filter(|it| state.waiting.contains_key(&it.chain)) {
                // An application that commits the offset of its last record leaves one.
                let uncommitted = split.outstanding(live, chain.chain);
                if uncommitted == 1 || (uncommitted > 1 && waited_ms.is_some()) {
                    self.estimators
                        .report(now_ms, group.id, &chain.member, Estimator::stands_at_barrier);
                }
            }
            // Otherwise the merged slice could not pass either, since it lacks their slots.
            let are_keys_past = || {
                let found = SuspendedKeys::of(group, ownership, tp).zip(state.first_reached());
                found.is_some_and(|(keys, barrier)| keys.are_past(barrier))
            };
            if let Some(waited_ms) = waited_ms
                && !ownership.is_in_switchover(group.id, tp.0)
                && (!group.brakes().suspends_keys() || are_keys_past())
                && chains
                    .iter()
                    .all(|chain| state.may_revoke(snapshot, tp, chain, waited_ms))
                && let Some(member_id) = receiver(snapshot, &chains)
            {
                due.push(Permitted::for_stuck_member(Reassignment { tp, member_id }));
            }
            true
        });
        due
    }
}

impl Barriers {
    /// Starts one of [`Delivery::due_merges`], unless that of a co-partitioned topic has included it.
    pub(crate) fn merge(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        merge: &Permitted<Reassignment>,
    ) -> Rebalance {
        let tp = merge.tp;
        let view = group.view();
        let Some(barrier) = self.ahead_of_slices(view, tp).cloned() else {
            return Rebalance::NotNeeded;
        };
        let scheme = slot_scheme(view, group.topics(), tp);
        let text = format!(
            "the slices of {}-{} merge at offset {}, and member {} goes on alone: {}",
            group.topics().by_id(tp.0).map_or("", |topic| topic.name),
            tp.1,
            barrier.offsets.start,
            merge.member_id,
            refusal(group.id, &barrier.cause, &scheme),
        );
        // A pause with a topic is how the history stores an entry about order.
        group.note_in(EventKind::Pause, tp, &text);
        group.notice(text);
        let state = self.partitions.get_or_default(group.id, tp);
        state.learn(&barrier);
        state.has_merged = true;
        ownership.assign_to_one(group, &Permitted::for_stuck_member(tp), Some(&merge.member_id))
    }
}

impl PartitionBarriers {
    fn first_reached(&self) -> Option<&Barrier> {
        let barriers = self.waiting.values().map(|wait| &wait.barrier);
        barriers.min_by_key(|barrier| barrier.offsets.start)
    }

    /// Returns for how many milliseconds a merge has been due: all records before the barrier are committed, or they are
    /// delivered and commits have stopped. Clients fetch far ahead, so the deliveries alone say little.
    fn review_progress(
        &mut self,
        chains: &[ChainView],
        unowned: Option<Offset>,
        stall_ms: u64,
        now_ms: u64,
    ) -> Option<u64> {
        let before = self.progress.take();
        let barrier = self.first_reached()?.clone();
        let end = barrier.offsets.start;
        let position = |chain: &ChainView| chain.undone_from.map_or(end, |from| from.min(end));
        let transits = chains.iter().flat_map(|chain| &chain.transits);
        let mut unread = transits
            .filter_map(|transit| transit.pieces.lowest())
            .chain(unowned);
        let has_arrived =
            |chain: &ChainView| position(chain) == end || self.waiting.contains_key(&chain.chain);
        if unread.any(|from| from < end) || !chains.iter().all(has_arrived) {
            return None;
        }
        let sum = chains.iter().map(|chain| i128::from(position(chain))).sum();
        let since_ms = before
            .filter(|(then, _)| *then == sum)
            .map_or(now_ms, |(_, ms)| ms);
        self.progress = Some((sum, since_ms));
        let wait_ms = match barrier.cause {
            _ if chains.iter().any(|chain| position(chain) < end) => stall_ms,
            BarrierCause::Message(_) => APPROVAL_MS,
            BarrierCause::NoKey | BarrierCause::Unopened => 0,
        };
        now_ms.checked_sub(since_ms.saturating_add(wait_ms))
    }

    /// Returns whether a merge may interrupt the member of a chain. On Kafka the partition would also wait for an
    /// owner that is away or has paused it. Neither `group pause` nor a budget holds the merge up.
    fn may_revoke(&self, snapshot: &Snapshot, tp: TopicPartition, chain: &ChainView, waited_ms: u64) -> bool {
        let wait = self.waiting.get(&chain.chain);
        let is_fetching =
            wait.is_some_and(|wait| snapshot.now.mono_ms < wait.fetched_ms.saturating_add(FETCHING_MS));
        let member = snapshot.members.get(&chain.member);
        member.is_some_and(|member| member.state != MemberState::Away)
            && (!snapshot.may_have_paused(&chain.member, tp) || (is_fetching && waited_ms >= OTHER_PAUSE_MS))
    }
}

/// Returns the holder that is best placed to go on alone.
fn receiver(snapshot: &Snapshot, chains: &[ChainView]) -> Option<MemberId> {
    let holders = chains
        .iter()
        .filter_map(|chain| snapshot.members.get_key_value(&chain.member));
    let best = holders.min_by_key(|(id, member)| {
        (
            !member.takes(),
            is_unresponsive(snapshot, id),
            snapshot.memory.roles.keepers.contains(*id),
            member.progress.backlog_ms,
        )
    });
    best.map(|(id, _)| id.clone())
}
