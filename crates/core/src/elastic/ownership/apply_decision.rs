//! From the planner's moves to pending grants, lists of sharers and cursor operations.

use std::collections::BTreeMap;

use super::Ownership;
use super::sharers::{are_targets_stale, may_have_old_position, shared};
use crate::cursor::{Fault, Refusal, Rewound, SliceId};
use crate::elastic::gate::{Batch, Permitted};
use crate::elastic::{Cause, Handover, How, Move};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Sharers, Sharing};
use crate::slots::SlotSet;

impl Ownership {
    /// Starts a batch of moves.
    pub(in crate::elastic) fn apply_batch(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        batch: &Permitted<Batch>,
    ) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for (tp, moves) in self.moves_in_siblings(group, &batch.moves) {
            for whole in moves.iter().filter(|moved| moved.how == How::Assign) {
                match &whole.from {
                    Some(from) if batch.cause == Cause::Keepers => {
                        self.placements.leaves_home(group.id, tp, from);
                    }
                    _ => self.placements.forget_home(group.id, tp),
                }
            }
            self.release_slots(group, tp, &moves);
            rebalance |= self.return_slots(group, tp, &moves);
            rebalance |= self.add_receivers(group, tp, &moves);
            self.grant_pending(group, tp);
            rebalance |= self.reassign_receivers(group, tp);
        }
        if matches!(batch.cause, Cause::Deferral | Cause::Tenants) {
            self.plant_early_release(group, &batch.moves);
        }
        rebalance
    }

    /// Cleans up after a restart or an overtaken decision: drops sharers that have no slots and no pending grant,
    /// retries grants that found no slice id, and gives a fresh slice to members that went back in theirs.
    pub(crate) fn repair(&mut self, group: &mut GroupEdit<'_, '_>) -> Rebalance {
        self.review_own_slots(group);
        let mut rebalance = Rebalance::needed_if(are_targets_stale(group.view()));
        rebalance |= self.end_forbidden_splits(group);
        rebalance |= self.revoke_suspended_keys(group);
        rebalance |= self.align_siblings(group);
        // A crash may have come between an assignment and the listing of its member.
        let view = group.view();
        let unlisted = view.split_cursors().filter(|(tp, _)| view.sharers(*tp).is_none());
        for tp in unlisted.map(|(tp, _)| tp).collect::<Vec<_>>() {
            rebalance |= self.keep_sharers(group, tp, Sharers::new(), |_| true);
        }
        let all = shared(group.view()).filter(|(tp, _)| !self.is_withheld(group.id, **tp));
        let all = all.map(|(tp, sharers)| (*tp, sharers.clone()));
        for (tp, sharers) in all.collect::<Vec<_>>() {
            let needed = self.needed_sharers(group.view(), tp, &sharers);
            rebalance |= self.keep_sharers(group, tp, needed, |_| true);
            self.grant_pending(group, tp);
            if self.is_out_of_ids(group, tp) {
                rebalance |= self.consolidate(group, tp);
            } else {
                rebalance |= self.reassign_receivers(group, tp);
            }
            // A fresh slice lets commits open fences again. Revocations need no fence.
            let has_fences = self.handover(group, tp) == Handover::Seamless;
            for chain in self.positions(group.view()).chains(tp) {
                let needs_fence = has_fences || !chain.transits.is_empty();
                if needs_fence && chain.rewound == Rewound::NeedsRefresh && chain.has_room {
                    self.edit_cursor(group, tp, |edit| edit.refresh(chain.chain).is_ok());
                }
            }
        }
        let view = group.view();
        self.splits.retain(view.id, |tp, split| {
            split
                .returned_ms
                .retain(|member_id, _| view.held_chain(tp, member_id).is_some());
            true
        });
        rebalance
    }

    /// Takes the slots that are released out of their owners' chains.
    fn release_slots(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition, moves: &[&Move]) {
        let mut released: BTreeMap<&str, SlotSet> = BTreeMap::new();
        for one in moves.iter().filter(|one| one.how == How::Release) {
            if let Some(from) = &one.from {
                let slots = released.entry(from).or_insert_with(SlotSet::empty);
                *slots = slots.union(&one.slots);
            }
        }
        for (from, slots) in released {
            if let Some((chain, _)) = group.view().held_chain(tp, from) {
                let result = self.edit_cursor(group, tp, |edit| edit.release(chain, &slots));
                log_rejection(group, tp, result);
            }
        }
    }

    /// Returns slots whose fence did not open to their former owners.
    fn return_slots(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        moves: &[&Move],
    ) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for one in moves.iter().filter(|one| one.how == How::Return) {
            self.grants.cancel(group.id, tp, &one.slots);
            let Some((chain, _)) = group.view().held_chain(tp, &one.to) else {
                continue;
            };
            let result = self.edit_cursor(group, tp, |edit| edit.return_transit(chain, &one.slots));
            let returned_ms = &mut self.split_mut(group.id, tp).returned_ms;
            returned_ms.insert(one.to.clone(), group.now().mono_ms);
            if matches!(result, Some(Err(Refusal::NoId))) {
                rebalance |= self.consolidate(group, tp);
            }
            log_rejection(group, tp, result);
        }
        rebalance
    }

    /// Adds the receivers' pending grants and placements, and lists who shares and who yields the partition.
    fn add_receivers(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        moves: &[&Move],
    ) -> Rebalance {
        let before = group.view().sharers(tp).cloned().unwrap_or_default();
        let mut sharers = before.clone();
        let mut rebalance = Rebalance::NotNeeded;
        for one in moves {
            if matches!(one.how, How::Release | How::Grant | How::Divide | How::Regrant) {
                self.grants.add(group.id, tp, &one.to, &one.slots);
                // An owner that was dropped from the list has yet to revoke the slice that it had.
                let view = group.view();
                let has_slice = view.is_split(tp) && view.is_owner(tp, &one.to);
                let sharing = match has_slice || may_have_old_position(view, tp, &one.to) {
                    true => Sharing::Yields,
                    false => Sharing::Holds,
                };
                sharers.entry(one.to.clone()).or_insert(sharing);
            }
            let yields = |member_id: &String| (member_id.clone(), Sharing::Yields);
            match one.how {
                How::Divide if self.is_planted(Fault::OwnerNotAsked) => {}
                How::Divide => sharers.extend(group.view().owners(tp).into_iter().flatten().map(yields)),
                How::Regrant => sharers.extend(one.from.iter().map(yields)),
                How::Plain => sharers.extend([yields(&one.to)]),
                How::Assign => {
                    self.placements.place(group.id, tp, &one.to);
                    rebalance = Rebalance::Needed;
                }
                How::Release | How::Grant | How::Return => {}
            }
        }
        // A release revokes nothing, but Kafka would not have assigned the partition to its receiver either.
        let is_release = moves.iter().any(|one| one.how == How::Release);
        if is_release || sharers.values().any(|sharing| *sharing == Sharing::Yields) {
            self.note_revocation(group.id, tp);
        }
        if sharers != before {
            group.set_sharers(tp, sharers);
            rebalance = Rebalance::Needed;
        }
        rebalance
    }

    /// Returns those sharers of a partition that still have a reason to be listed.
    fn needed_sharers(&self, group: GroupView<'_>, tp: TopicPartition, sharers: &Sharers) -> Sharers {
        if !group.is_split(tp) && self.grants.of_partition(group.id, tp).next().is_none() {
            // No member waits for a yield, and one that is alone has the whole partition anyway.
            return Sharers::new();
        }
        let mut needed = sharers.clone();
        needed.retain(|member_id, sharing| {
            *sharing == Sharing::Yields
                || sharers.len() == 1
                // A single receiver would get the partition unsplit, and the assignor would give it back.
                || !group.is_split(tp)
                || group.held_chain(tp, member_id).is_some()
                || !self.grants.of_member(group.id, tp, member_id).is_empty()
        });
        needed
    }
}

/// Logs that slots stay where they are. Their pending grant holds until they become free, or until the planner
/// decides about them again.
fn log_rejection(
    group: &mut GroupEdit<'_, '_>,
    tp: TopicPartition,
    result: Option<Result<SliceId, Refusal>>,
) {
    if let Some(Err(refusal)) = result {
        group.notice(format!("slots of partition {} did not move: {refusal}", tp.1));
    }
}
