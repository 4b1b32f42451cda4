//! When the slices of a partition merge, and when it returns to log offsets.

use std::cmp::Reverse;

use super::{Gather, Place, of};
use crate::elastic::planner::cause::{Cause, LimitCause};
use crate::elastic::planner::decide;
use crate::elastic::planner::decision::{Decision, Outcome, Why};
use crate::elastic::planner::inputs::{FoldInputs, FoldShare, Inputs, PartitionRef, PlainInputs};
use crate::elastic::planner::limit::SplitLimit;
use crate::elastic::planner::merge::merge_at;
use crate::elastic::planner::settings::{Handover, Mode};
use crate::elastic::planner::snapshot::{DividedView, MemberId, MemberView, Reading, ShareView, TopicView};
use crate::ids::TopicId;
use crate::slots::SlotSet;

/// Makes `target` the only member that takes. It need not hold a slice.
fn only_to(target: &MemberId, mut shares: Vec<FoldShare>) -> Vec<FoldShare> {
    if shares.iter().all(|slice| slice.member != *target) {
        shares.push(FoldShare {
            member: target.clone(),
            slots: SlotSet::default(),
            remaining: 0,
            takes: true,
        });
    }
    for slice in &mut shares {
        slice.takes = slice.member == *target;
    }
    shares
}

impl Gather<'_> {
    /// Returns the decision that merges slices at `target` for a limit; `None` if no other member has one of them.
    fn merge_for(
        &self,
        cause: LimitCause,
        of: &PartitionRef,
        slices: &[FoldShare],
        target: &str,
    ) -> Option<Decision> {
        let change = merge_at(of, slices, target, Why::SwitchedOff);
        (!change.moves.is_empty()).then(|| self.decision(Cause::Limit(cause), change))
    }

    /// Returns the decision that merges at `target` all slices whose members may revoke now.
    fn merge_for_trial(&self, of: &PartitionRef, split: &DividedView, target: &MemberId) -> Option<Decision> {
        let snapshot = self.snapshot;
        let is_ready = |id: &MemberId| {
            // The revocation of a receiver waits until it consumes.
            let is_revocable = id == target
                || !snapshot
                    .unrevocable
                    .contains_key(&(id.clone(), of.topic, of.partition));
            is_revocable && snapshot.members.get(id).is_some_and(MemberView::takes)
        };
        if !is_ready(target) {
            return None;
        }
        let ready = split.shares.iter().filter(|(id, _)| is_ready(id));
        let shares = Vec::from_iter(ready.map(|(id, slice)| FoldShare {
            member: id.clone(),
            slots: slice.slots.clone(),
            remaining: slice.remaining,
            takes: true,
        }));
        self.merge_for(LimitCause::NoFaster, of, &shares, target)
    }

    /// Returns the decisions that merge the slices beyond `elastic.slices.max` into the others. `off` allows one.
    ///
    /// That is an operator's request, so it waits for no cooldown, no pause, no quiet time and no absent member.
    pub(in crate::elastic::planner) fn excess_merges(
        &self,
        (topic, partition): Place,
        view: &TopicView,
        split: &DividedView,
    ) -> Vec<Decision> {
        let limit = self.snapshot.limits.of((topic, partition), view);
        // Slices first finish their records before a barrier. The part that needs one member then merges them itself.
        let end = limit.cause_of_end().filter(|_| limit.mode() == Mode::Off);
        let most = end.map_or(view.settings.slices_max as usize, |_| 1);
        if split.shares.len() <= most || !split.transits.is_empty() {
            return Vec::new();
        }
        let staying = split.shares.iter().filter(|(_, slice)| !slice.is_leaving);
        let holders = staying.filter_map(|(id, slice)| {
            // A member that is slow to revoke is on its way out already.
            let member = self
                .snapshot
                .members
                .get(id)
                .filter(|member| member.progress.revoking_since_ms.is_none())?;
            Some(FoldShare {
                member: id.clone(),
                slots: slice.slots.clone(),
                remaining: slice.remaining,
                takes: member.takes(),
            })
        });
        let mut holders = Vec::from_iter(holders);
        holders.sort_by_key(|slice| Reverse((slice.takes, slice.remaining, slice.slots.len())));
        let excess = holders.split_off(most.min(holders.len()));
        let mut merges = Vec::from_iter(
            holders
                .into_iter()
                .filter(|kept| kept.takes)
                .map(|kept| vec![kept]),
        );
        for slice in excess {
            let lightest = merges
                .iter_mut()
                .min_by_key(|slices| (slices.iter().map(|one| one.remaining).sum::<u64>(), slices.len()));
            if let Some(slices) = lightest {
                slices.push(slice);
            }
        }
        let cause = end.unwrap_or(LimitCause::SlicesMax);
        let of = of(topic, view, partition);
        merges
            .iter()
            .filter_map(|slices| self.merge_for(cause, &of, slices, &slices.first()?.member))
            .collect()
    }

    /// Returns whether the merge delay of some partition is running. Merges wait for it, for up to one more delay, so
    /// that one revocation ends all slices of a member.
    fn has_merge_ahead(&self) -> bool {
        self.snapshot.topics.values().any(|topic| {
            topic.partitions.values().any(|view| {
                matches!(&view.reading, Reading::Divided(split) if split.shares.len() > 1)
                    && view
                        .quiet_since_ms
                        .is_some_and(|since_ms| self.age(since_ms) < topic.settings.merge_delay_ms)
            })
        })
    }

    /// Returns the decision that merges slices or ends a split; `None` while slots move, or if it is not due.
    pub(in crate::elastic::planner) fn fold(
        &self,
        topic: TopicId,
        view: &TopicView,
        partition: i32,
        divided: &DividedView,
    ) -> Option<Decision> {
        let limit = self.snapshot.limits.of((topic, partition), view);
        let mode = limit.mode();
        // The end of a split is no choice of the planner's that a pause could stop.
        let is_left_alone = match mode {
            Mode::Slices => self.snapshot.paused,
            Mode::Queues => false,
            // Those slices are for `excess_merges`.
            Mode::Off => divided.shares.len() > 1,
        };
        if is_left_alone {
            return None;
        }
        let settled = divided.transits.is_empty() && divided.loose.is_empty();
        // Who has gone back to read again is waited for until its commits tell where it is. Where nothing is left to read no
        // commit will come any more, so that a division which is to end would never do.
        let is_over = |share: &ShareView| mode != Mode::Slices && share.remaining == 0;
        let steady = |share: &ShareView| {
            let is_revoked = view.settings.handover == Handover::Revoke;
            is_revoked || ((!share.rewound || is_over(share)) && !share.blind && !share.chain_full)
        };
        if !settled || !divided.shares.values().all(steady) {
            return None;
        }
        if mode == Mode::Slices
            && divided.shares.len() > 1
            && let Some(target) = limit.merge_at()
        {
            return self.merge_for_trial(&of(topic, view, partition), divided, target);
        }
        let inputs = self.merge_question((topic, partition), view, divided, limit)?;
        let Outcome::Change(change) = decide(&inputs) else {
            return None;
        };
        let cause = limit.cause_of_end().map_or(Cause::Load, Cause::Limit);
        Some(Decision::new(
            self.snapshot.now.wall_ms,
            cause,
            change,
            Some(inputs),
        ))
    }

    /// Returns the question whether the slices of a partition merge, or its last one returns to log offsets.
    fn merge_question(
        &self,
        (topic, partition): Place,
        view: &TopicView,
        divided: &DividedView,
        limit: SplitLimit<'_>,
    ) -> Option<Inputs> {
        let mode = limit.mode();
        if self.snapshot.settings.is_standing && mode == Mode::Slices {
            return None;
        }
        let quiet_since = view.partitions.get(&partition)?.quiet_since_ms;
        let quiet_for_ms = quiet_since.map(|since| self.age(since));
        let merge_delay_ms = view.settings.merge_delay_ms;
        let may_wait = mode == Mode::Slices
            && view.settings.is_budgeted
            && quiet_for_ms < Some(merge_delay_ms.saturating_mul(2));
        if may_wait && quiet_for_ms >= Some(merge_delay_ms) && self.has_merge_ahead() {
            return None;
        }
        let of = of(topic, view, partition);
        // A merge revokes the partition from all. Only a split that has to end does so against a pause.
        let is_kept = |id: &MemberId| {
            mode != Mode::Off
                && self
                    .snapshot
                    .unrevocable
                    .contains_key(&(id.clone(), topic, partition))
        };
        let takes = |id: &MemberId| {
            let member = self.snapshot.members.get(id);
            member.is_some_and(MemberView::takes) && !is_kept(id)
        };
        if divided.shares.len() > 1 {
            let shares = divided.shares.iter().map(|(id, share)| FoldShare {
                member: id.clone(),
                slots: share.slots.clone(),
                remaining: share.remaining,
                takes: takes(id),
            });
            let shares: Vec<FoldShare> = shares.collect();
            // A member that is away keeps what it has.
            let away = shares.iter().any(|share| !share.takes);
            // In data formats before 11, a merge at one member of several without a delay reads as a move for keepers.
            let home = self.snapshot.memory.homes.get(&(topic, partition));
            let home = home.filter(|_| mode == Mode::Slices && merge_delay_ms > 0);
            let shares = match home {
                Some(home) if takes(home) => only_to(home, shares),
                _ => shares,
            };
            return (!away).then(|| {
                Inputs::Fold(Box::new(FoldInputs {
                    of,
                    shares,
                    quiet_for_ms,
                    merge_delay_ms,
                    mode,
                }))
            });
        }
        let (member, share) = divided.shares.first_key_value()?;
        // The end of the last split would take partitions from former keepers, unseen by the gate.
        let awaits_returns = mode == Mode::Slices && !self.snapshot.memory.roles.returns.is_empty();
        if !share.slots.is_all() || !divided.one_position || !takes(member) || awaits_returns {
            return None;
        }
        Some(Inputs::Plain(Box::new(PlainInputs {
            of,
            member: member.clone(),
            quiet_for_ms,
            merge_delay_ms,
            mode,
        })))
    }
}
