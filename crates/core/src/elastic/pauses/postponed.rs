//! Moves that a member has not heard of yet, when its outage begins.
//!
//! A member learns of a decision at its next heartbeat. If it has gone silent by then, it is told nothing until it fetches
//! or commits again. The decision is not undone: that would give a classic group back to its leader, which is a rebalance
//! too. Any group epoch that the planner has not caused ends the wait: a join, a leave, or an operator's request.

use std::collections::BTreeMap;

use super::is_ended_by_operator;
use crate::elastic::estimator::Estimator;
use crate::elastic::gate::{Permitted, Reassignment};
use crate::elastic::{Change, Elastic, Handover, How, Snapshot};
use crate::group::Topics;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView};
use crate::group::state::{MemberState, partitions_of};
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, CONSUMING_SIGN_MS};

/// The members whose next assignment can wait, by group. Volatile.
#[derive(Debug, Default)]
pub(crate) struct Postponed {
    groups: BTreeMap<String, Untold>,
}

#[derive(Debug, Default)]
struct Untold {
    /// The members whose targets only the planner has changed. One that has gone silent has the time of its last sign.
    members: BTreeMap<String, Option<u64>>,
    is_next_epoch_planned: bool,
}

impl Postponed {
    /// Notes that the planner is about to raise a group's epoch.
    pub(crate) fn planned(&mut self, group: GroupView<'_>) {
        let untold = self.groups.entry(group.id.to_owned()).or_default();
        untold.is_next_epoch_planned = true;
        for state in group.members().filter(|state| state.is_reconciled()) {
            untold.members.insert(state.member.member_id.clone(), None);
        }
    }

    /// Notes that a group's next epoch only continues a move.
    pub(in crate::elastic) fn continued(&mut self, group: &str) {
        if let Some(untold) = self.groups.get_mut(group) {
            untold.is_next_epoch_planned = true;
        }
    }

    /// Notes a new group epoch.
    pub(in crate::elastic) fn assigned(&mut self, group: &str) {
        let untold = self.groups.get_mut(group);
        if untold.is_some_and(|untold| !std::mem::take(&mut untold.is_next_epoch_planned)) {
            self.forget_group(group);
        }
    }

    /// Returns whether only the planner has changed a member's target, and the member has not heard of that.
    pub(in crate::elastic) fn is_untold(&self, group: &str, member_id: &str) -> bool {
        self.groups
            .get(group)
            .is_some_and(|untold| untold.members.contains_key(member_id))
    }

    /// Notes that a member learns of its target.
    pub(in crate::elastic) fn told(&mut self, group: &str, member_id: &str) {
        if let Some(untold) = self.groups.get_mut(group) {
            untold.members.remove(member_id);
        }
    }

    /// Marks the members that are waited for as stalled, so that the planner deals around them.
    pub(crate) fn describe(&self, group: GroupView<'_>, snapshot: &mut Snapshot) {
        let members = self
            .groups
            .get(group.id)
            .into_iter()
            .flat_map(|untold| &untold.members);
        for (id, _) in members.filter(|(_, sign_ms)| sign_ms.is_some()) {
            if let Some((view, state)) = snapshot.members.get_mut(id).zip(group.member(id)) {
                view.progress.is_stalled |= !state.is_reconciled();
            }
        }
    }

    pub(crate) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

impl Elastic {
    /// Returns when a member last fetched or committed, in monotonic milliseconds, if it has been silent for half as long
    /// again as its commits or polls take. A Fetch of a quiet partition does not count while others have records.
    pub(crate) fn silent_since_ms(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        member_id: &str,
        now_ms: u64,
    ) -> Option<u64> {
        let state = group.member(member_id)?;
        let mut committed_ms = None;
        let mut busy_fetched_ms = None;
        let mut quiet_fetched_ms = None;
        for tp in partitions_of(&state.current.assigned) {
            let signs = self
                .steering
                .signs(group, &self.ownership, &state.member, tp, now_ms);
            committed_ms = committed_ms.max(signs.advanced_ms);
            // A member that has sought on assignment never fetches its slice, and the broker lets it wait for the revocation.
            let fetched_ms = signs
                .fetched_ms
                .or_else(|| self.steering.waits_outside_slice_ms(&state.member, tp));
            // The fetches of other topics go to other nodes.
            let is_led = topics
                .by_id(tp.0)
                .is_some_and(|topic| group.model.reach.leads(topic.name));
            if is_led
                && self
                    .steering
                    .position(group, &self.ownership, tp)
                    .records(topics, tp)
                    > 0
            {
                busy_fetched_ms = busy_fetched_ms.max(fetched_ms.or(Some(0)));
            } else {
                quiet_fetched_ms = quiet_fetched_ms.max(fetched_ms);
            }
        }
        let sign_ms = busy_fetched_ms
            .or(quiet_fetched_ms)?
            .max(committed_ms.unwrap_or(0));
        let estimator = self.delivery.estimators.get(group.id, member_id);
        let usual_ms = estimator.map_or(COMMIT_INTERVAL_ASSUMED_MS, Estimator::step_ms);
        let limit_ms = usual_ms.saturating_add(usual_ms / 2).max(CONSUMING_SIGN_MS);
        (now_ms.saturating_sub(sign_ms) > limit_ms).then_some(sign_ms)
    }

    /// Returns whether a member is not told now that its assignment changes.
    pub(in crate::elastic) fn postpone(&mut self, group: &GroupEdit<'_, '_>, member_id: &str) -> bool {
        let view = group.view();
        let untold = self.postponed.groups.get(view.id);
        let Some(&before_ms) = untold.and_then(|untold| untold.members.get(member_id)) else {
            return false;
        };
        let sign_ms = self.silent_since_ms(view, group.topics(), member_id, group.now().mono_ms);
        // Any later sign ends the wait, or heartbeats could keep missing those of a slow member.
        let waits = sign_ms.is_some()
            && (before_ms.is_none() || sign_ms <= before_ms)
            && view.member(member_id).is_some_and(|state| can_wait(group, state));
        match self.postponed.groups.get_mut(view.id).filter(|_| waits) {
            Some(untold) => {
                untold
                    .members
                    .insert(member_id.to_owned(), sign_ms.max(before_ms));
            }
            None => self.postponed.told(view.id, member_id),
        }
        waits
    }

    /// Makes the silent holders revoke that an operator's request gives slots to. They would get them only after their pause.
    pub(crate) fn interrupt_receivers(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        change: &Change,
    ) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for one in change.moves.iter().filter(|one| one.how == How::Regrant) {
            let tp = (one.of.topic, one.of.partition);
            let view = group.view();
            if view.held_chain(tp, &one.to).is_some()
                && group.topics().elastic(view.id, tp.0).handover == Handover::Revoke
                && self
                    .silent_since_ms(view, group.topics(), &one.to, group.now().mono_ms)
                    .is_some()
            {
                let member_id = one.to.clone();
                let slice = Permitted::for_operator(Reassignment { tp, member_id });
                rebalance |= self.ownership.assign_again(group, &slice);
            }
        }
        rebalance
    }
}

/// Returns `false` if a split has to end, if a whole partition would stay without a reader, or if the member is silent
/// because it has no slice to fetch.
fn can_wait(group: &GroupEdit<'_, '_>, state: &MemberState) -> bool {
    let view = group.view();
    let is_unread =
        |tp| view.owners(tp).is_none() && view.sharers(tp).is_none_or(|sharers| sharers.len() == 1);
    let lacks_slice = |tp| view.is_split(tp) && view.held_chain(tp, &state.member.member_id).is_none();
    let mut target = state.target.iter();
    view.must_end_splits().is_none()
        && !target.any(|(topic, all)| all.iter().any(|partition| is_unread((*topic, *partition))))
        && !partitions_of(&state.current.assigned)
            .any(|tp| lacks_slice(tp) || is_ended_by_operator(view, group.topics(), tp))
}
