//! Members that may have paused are left alone.
//!
//! An application whose store is down pauses, polls, and retries its batch. Kafka does not rebalance then, and no move
//! could help. A revocation would cancel the pause, and the member would later write its batch over the newer records
//! of the next owner. The sign is that it neither fetches nor commits. If that misleads, a move waits for its next request.
//!
//! - Here: what the planner must not decide.
//! - `postponed`: what it has decided just before.

mod postponed;

use std::collections::BTreeSet;

pub(crate) use postponed::Postponed;

use super::enabled::split_mode;
use super::ownership::Ownership;
use super::planner::{Unrevocable, is_unresponsive};
use super::slot_schemes::has_outdated_slots;
use super::steering::{Signs, Steering};
use super::{Elastic, Handover, MemberState, MemberView, Mode, Reading, Snapshot};
use crate::cursor::Fault;
use crate::group::Topics;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{self, Member};
use crate::limits::CONSUMING_SIGN_MS;

/// Reads from the latest requests of a group's members which of them may have paused.
#[derive(Clone, Copy)]
pub(crate) struct PauseGuard<'a> {
    steering: &'a Steering,
    ownership: &'a Ownership,
    group: GroupView<'a>,
    topics: &'a dyn Topics,
    now_ms: u64,
    /// How long a commit counts as a sign that its member consumes. It spans two planning rounds.
    fresh_ms: u64,
    /// Whether a key fails. The round of the snapshot may set it aside.
    has_failing_key: bool,
}

impl<'a> PauseGuard<'a> {
    /// Returns `None` during a drill, which holds members back on purpose.
    pub(crate) fn of(elastic: &'a Elastic, group: &'a GroupEdit<'_, '_>) -> Option<Self> {
        let interval_ms = group.topics().elastic_group(group.id).interval_ms;
        (!elastic.drills.is_in_charge(group.id)).then(|| Self {
            steering: &elastic.steering,
            ownership: &elastic.ownership,
            group: group.view(),
            topics: group.topics(),
            now_ms: group.now().mono_ms,
            fresh_ms: CONSUMING_SIGN_MS.saturating_add(interval_ms / 2),
            has_failing_key: elastic.failing.has_keys(group.id),
        })
    }

    /// Returns the holders that wait for more slots and may have paused since these were decided.
    pub(crate) fn silent_receivers(self) -> Vec<(TopicPartition, String)> {
        let mut waiting = self.ownership.waiting_holders(self.group);
        waiting.retain(|(tp, member_id)| {
            let state = self.group.member(member_id);
            state.is_some_and(|state| !self.is_consuming(*tp, &self.signs(&state.member, *tp)))
                && !is_ended_by_operator(self.group, self.topics, *tp)
        });
        waiting
    }

    /// Adds to a snapshot which partitions must not be revoked, and which members must get no slots.
    pub(crate) fn annotate(self, snapshot: &mut Snapshot) {
        for state in self.group.members() {
            if self.has_stopped_fetching(&state.member, snapshot) {
                self.mark_paused(state, snapshot);
            }
        }
        // The layout of a deferral, or for keys, moves slots whatever the planner would do.
        let defers = self
            .group
            .split_cursors()
            .any(|(_, split)| split.deferral().is_some());
        let keeps_keys_apart =
            snapshot.settings.keepers > 0 || self.group.brakes().has_keys() || self.has_failing_key;
        if snapshot.dealt_by_number && !defers && !keeps_keys_apart && !may_move_slots(snapshot) {
            return;
        }
        let unowned = with_unowned_slots(snapshot);
        for state in self.group.members() {
            let member = &state.member;
            let held: Vec<(TopicPartition, Signs)> = state::partitions_of(&state.current.assigned)
                .map(|tp| (tp, self.signs(member, tp)))
                .collect();
            let is_paused = snapshot.members.get(&member.member_id).is_some_and(|view| {
                held.iter().any(|(tp, signs)| {
                    (view.state == MemberState::Drained && has_paused(signs))
                        || (view.takes() && unowned.contains(tp) && !self.is_consuming(*tp, signs))
                })
            });
            if is_paused {
                self.mark_paused(state, snapshot);
            }
            self.keep_partitions(member, &held, snapshot);
        }
    }

    /// Keeps slots from a member, unless that would hold up the end of a split.
    fn mark_paused(self, state: &state::MemberState, snapshot: &mut Snapshot) {
        let mut assigned = state::partitions_of(&state.current.assigned);
        if !assigned.any(|tp| is_ended_by_operator(self.group, self.topics, tp))
            && let Some(view) = snapshot.members.get_mut(&state.member.member_id)
        {
            view.state = MemberState::Paused;
        }
    }

    /// Lists the partitions whose revocation could cancel a pause of this member.
    fn keep_partitions(self, member: &Member, held: &[(TopicPartition, Signs)], snapshot: &mut Snapshot) {
        let is_paused_alone = |signs: &Signs| has_paused(signs) && signs.is_left_out;
        let revokes_paused = !member.is_cooperative()
            && held
                .iter()
                .any(|(tp, signs)| is_paused_alone(signs) && !self.is_consuming(*tp, signs));
        for (tp, signs) in held {
            let has_backlog = has_records(snapshot, *tp);
            let is_quiet = || {
                let siblings = self.ownership.siblings().of(self.group.id, *tp);
                !siblings.iter().any(|tp| has_records(snapshot, *tp))
            };
            let reason = match () {
                // A merge can wait, even if it is only work on another partition that keeps the member from fetching.
                () if has_paused(signs) && is_quiet() => Unrevocable::MayHavePaused,
                // It would be revoked together with a co-partitioned one that has a backlog.
                () if !has_backlog && is_paused_alone(signs) => Unrevocable::MayHavePaused,
                () if has_backlog && !self.is_consuming(*tp, signs) => Unrevocable::MayHavePaused,
                () if revokes_paused => Unrevocable::PausedOther,
                () => continue,
            };
            let key = (member.member_id.clone(), tp.0, tp.1);
            snapshot.unrevocable.insert(key, reason);
        }
    }

    fn signs(self, member: &Member, tp: TopicPartition) -> Signs {
        self.steering
            .signs(self.group, self.ownership, member, tp, self.now_ms)
    }

    /// Returns whether a member has left all its slices with records unfetched for `elastic.watchdog.fetch.ms`.
    /// One with uncommitted records does not count: clients fetch only what they have room for.
    fn has_stopped_fetching(self, member: &Member, snapshot: &Snapshot) -> bool {
        let id = &member.member_id;
        let Some(view) = snapshot
            .members
            .get(id)
            .filter(|view| view.state == MemberState::Busy)
        else {
            return false;
        };
        let assigned = self
            .group
            .member(id)
            .map(|state| state::partitions_of(&state.current.assigned));
        let mut with_records = assigned.into_iter().flatten().filter_map(|tp| {
            let topic = snapshot.topics.get(&tp.0)?;
            let partition = topic.partitions.get(&tp.1)?;
            let Reading::Divided(split) = &partition.reading else {
                return (partition.remaining() > 0).then_some(false);
            };
            let slice = split.shares.get(id).filter(|slice| slice.remaining > 0)?;
            let silent_ms = || {
                self.now_ms
                    .saturating_sub(self.signs(member, tp).slice_fetched_ms.max(view.since_ms))
            };
            let should_fetch = slice.handed_out == 0 && !slice.blind && !partition.awaits_yield;
            Some(should_fetch && silent_ms() >= topic.settings.watchdog_fetch_ms)
        });
        with_records.next() == Some(true) && with_records.all(|is_unfetched| is_unfetched)
    }

    /// Returns whether a member fetches a partition, or still works through what it has fetched.
    fn is_consuming(self, tp: TopicPartition, signs: &Signs) -> bool {
        if signs.is_fetching || self.ownership.is_planted(Fault::PauseIgnored) {
            return true;
        }
        let has_advanced = signs
            .advanced_ms
            .is_some_and(|at_ms| self.now_ms <= at_ms.saturating_add(self.fresh_ms));
        // It has paused at the end of the log for back-pressure, and an enabled group takes the loss of such a pause.
        let has_queue = || self.ownership.positions(self.group).lowest(tp) < signs.fetched_at;
        has_advanced && (!signs.is_drained || has_queue())
    }
}

fn has_paused(signs: &Signs) -> bool {
    signs.is_drained && !signs.is_fetching
}

/// Returns whether slices have to merge because the mode, the order or `elastic.slices.max` was changed. That overrides a pause.
fn is_ended_by_operator(group: GroupView<'_>, topics: &dyn Topics, tp: TopicPartition) -> bool {
    let holders = group.owners(tp).map_or(0, BTreeSet::len);
    group.is_split(tp)
        && (split_mode(group, topics, tp.0) == Mode::Off
            || has_outdated_slots(group, topics, tp)
            || group
                .brakes()
                .slices_max
                .is_some_and(|most| holders as u64 > most))
}

/// Returns whether a partition has uncommitted records, or may have.
fn has_records(snapshot: &Snapshot, tp: TopicPartition) -> bool {
    snapshot.lacks_position(tp) || snapshot.partition(tp).is_some_and(|view| view.remaining() > 0)
}

/// Returns whether a member needs work, slots need an owner, or a partition has several slices.
fn may_move_slots(snapshot: &Snapshot) -> bool {
    snapshot.members.values().any(MemberView::could_take_work)
        || has_slices(snapshot)
        || !with_unowned_slots(snapshot).is_empty()
}

/// Returns whether some partition has several slices, or is a queue whose declaration was taken back.
fn has_slices(snapshot: &Snapshot) -> bool {
    snapshot.topics.values().any(|topic| {
        topic.partitions.values().any(|partition| {
            let Reading::Divided(split) = &partition.reading else {
                return false;
            };
            topic.settings.mode == Mode::Queues || split.shares.len() > 1
        })
    })
}

/// Returns the partitions with slots that a holder could get only by a revocation, and that no responsive member
/// is to get.
fn with_unowned_slots(snapshot: &Snapshot) -> BTreeSet<TopicPartition> {
    let mut found = BTreeSet::new();
    let topics = snapshot.topics.iter();
    for (topic, view) in topics.filter(|(_, view)| view.settings.handover == Handover::Revoke) {
        for (partition, state) in &view.partitions {
            if let Reading::Divided(split) = &state.reading
                && split.loose.iter().any(|loose| {
                    loose
                        .promised
                        .as_ref()
                        .is_none_or(|to| is_unresponsive(snapshot, to))
                })
            {
                found.insert((*topic, *partition));
            }
        }
    }
    found
}
