//! Moves that are in flight, and members that hold them up.
//!
//! The planner waits for a move while its source responds. A source that is stalled, or has not revoked in time,
//! holds up only its own slots: the receiver is served from another member, and keeps its pending grant.

use std::collections::BTreeSet;

use super::{Gather, Place};
use crate::elastic::planner::inputs::{DivideInputs, IdleMember, NEEDY_MAX, Receiver};
use crate::elastic::planner::settings::Handover;
use crate::elastic::planner::snapshot::{
    DividedView, Loose, MemberId, MemberState, MemberView, PartitionView, Reading, Snapshot,
};
use crate::elastic::planner::thresholds::{handover_ms, is_finishing, step_ms};
use crate::limits::{LOAD_HORIZON_MS, SLOW_STILL_MS_MIN};

/// A receiver is given so many milliseconds for rebalance callbacks whose time is not known.
const CALLBACKS_MS: u64 = 20_000;

/// Returns whether a member is stalled, or is overdue with a revocation.
pub(in crate::elastic) fn is_unresponsive(snapshot: &Snapshot, member_id: &str) -> bool {
    snapshot.members.get(member_id).is_some_and(|member| {
        let Some(since_ms) = member.progress.revoking_since_ms else {
            return member.progress.is_stalled;
        };
        // A rebalance callback looks like a stall.
        let limit_ms = if member.progress.is_stalled {
            negligible_ms(snapshot, member)
        } else {
            patience_ms(snapshot, member)
        };
        snapshot.now.mono_ms.saturating_sub(since_ms) >= limit_ms
    })
}

/// Returns the milliseconds within which a member is expected to follow a new assignment.
fn patience_ms(snapshot: &Snapshot, member: &MemberView) -> u64 {
    let price_ms = snapshot.move_price_ms.unwrap_or(0);
    handover_ms(snapshot, member)
        .saturating_add(price_ms)
        .saturating_add(step_ms(member).saturating_mul(2))
        .saturating_add(SLOW_STILL_MS_MIN)
        .max(negligible_ms(snapshot, member))
}

/// Returns a wait that is short beside a member's backlog, in milliseconds. Dealing around it would cost more.
fn negligible_ms(snapshot: &Snapshot, member: &MemberView) -> u64 {
    // Under a threshold that is set, idle members do not wait.
    if snapshot
        .topics
        .values()
        .any(|topic| !topic.settings.adaptive.split_records)
    {
        return 0;
    }
    (member.progress.backlog_ms / 20).min(2 * LOAD_HORIZON_MS)
}

impl Snapshot {
    /// Returns the receivers that should not wait for all their sources. One with a backlog of its own loses
    /// nothing by waiting, so it waits longer.
    pub(crate) fn held_up_receivers(&self) -> BTreeSet<MemberId> {
        let is_long_overdue = |source: &MemberId| {
            self.members.get(source).is_some_and(|source| {
                let since_ms = source.progress.revoking_since_ms.unwrap_or(u64::MAX);
                self.now.mono_ms.saturating_sub(since_ms)
                    >= patience_ms(self, source).saturating_add(LOAD_HORIZON_MS)
            })
        };
        let held_up = self.members.iter().filter(|(_, receiver)| {
            let mut sources = receiver.progress.waits_for.iter();
            if receiver.progress.is_behind {
                sources.any(is_long_overdue)
            } else {
                sources.any(|source| is_unresponsive(self, source))
            }
        });
        held_up.map(|(id, _)| id.clone()).collect()
    }
}

impl<'a> Gather<'a> {
    /// Returns whether decisions about a split partition wait for a revocation that is still expected.
    pub(crate) fn awaits_revocation(&self, (topic, partition): Place) -> bool {
        let topic = self.snapshot.topics.get(&topic);
        let Some(view) = topic.and_then(|topic| topic.partitions.get(&partition)) else {
            return false;
        };
        let mut revoking = self.revoking(view).peekable();
        let is_unknown = revoking.peek().is_none();
        view.awaits_yield && (is_unknown || revoking.any(|id| !is_unresponsive(self.snapshot, id)))
    }

    /// Returns whether a member is about to revoke a partition, or to get slots that a responsive member revokes.
    pub(super) fn is_in_a_move(&self, member: &MemberView) -> bool {
        let mut sources = member.progress.waits_for.iter();
        member.progress.revoking_since_ms.is_some() || sources.any(|id| !is_unresponsive(self.snapshot, id))
    }

    /// Returns whether slots for a member are with an unresponsive one.
    pub(super) fn is_kept_waiting(&self, member_id: &str) -> bool {
        self.kept_waiting.contains(member_id)
    }

    /// Returns whether moves in flight keep the slice of `owner` from being split.
    pub(super) fn is_in_transit(
        &self,
        place: Place,
        handover: Handover,
        (view, divided): (&PartitionView, &DividedView),
        owner: &MemberId,
    ) -> bool {
        let member = self.snapshot.members.get(owner);
        let mut involved = member.is_some_and(|member| self.is_in_a_move(member));
        let mut waits = self.awaits_revocation(place);
        for transit in &divided.transits {
            let is_expected = !is_unresponsive(self.snapshot, &transit.source);
            involved |= transit.source == *owner || (is_expected && transit.target.as_ref() == Some(owner));
            waits |= is_expected;
        }
        for loose in &divided.loose {
            involved |= loose.promised.as_ref().is_none_or(|to| to == owner);
            waits = true;
        }
        if involved || !waits {
            return involved;
        }
        // Revocations are independent of each other, and need not take turns. But a much smaller slice is not split
        // only because a large one is in a move.
        let is_explained = !view.awaits_yield || self.revoking(view).next().is_some();
        let shares = divided.shares.values().map(|share| share.remaining);
        let largest = shares
            .chain(divided.loose.iter().map(|loose| loose.remaining))
            .max();
        let own = divided.shares.get(owner).map_or(0, |share| share.remaining);
        handover == Handover::Seamless || !is_explained || own < largest.unwrap_or(0) / 2
    }

    /// Returns whether loose slots are about to go to a member by an earlier decision.
    pub(crate) fn is_promised(&self, (topic, partition): Place, loose: &Loose) -> bool {
        let members = &self.snapshot.members;
        let Some(to) = loose
            .promised
            .as_ref()
            .filter(|to| !self.has_other_role(to, (topic, partition)))
        else {
            return false;
        };
        let is_better = |(id, member): (&MemberId, &MemberView)| {
            member.takes() && member.may_share(topic) && !is_unresponsive(self.snapshot, id)
        };
        // Without a backlog no other member gains anything, and a merge would begin anew.
        let view = self
            .snapshot
            .topics
            .get(&topic)
            .and_then(|view| view.partitions.get(&partition));
        let is_quiet = view.is_some_and(|view| view.quiet_since_ms.is_some());
        let Some(receiver) = members.get(to) else {
            return false;
        };
        self.is_grant_recent((topic, partition), loose, receiver)
            || (receiver.takes()
                && (is_quiet || !is_unresponsive(self.snapshot, to) || !members.iter().any(is_better)))
    }

    /// Returns whether a receiver keeps its pending grant however unresponsive it looks.
    ///
    /// It has as long as the slots had been without an owner before. That time doubles with each receiver, so
    /// it outgrows any rebalance callback.
    fn is_grant_recent(&self, place: Place, loose: &Loose, receiver: &MemberView) -> bool {
        // Slots without an owner pass no gate, so each further receiver is a revocation that nothing bounds.
        let is_gated =
            self.snapshot.topics.get(&place.0).is_some_and(|topic| {
                topic.settings.is_budgeted && topic.settings.handover == Handover::Revoke
            });
        let usual_ms = patience_ms(self.snapshot, receiver);
        let least_ms = match receiver.state {
            MemberState::Stuck | MemberState::Leaving | MemberState::Away => return false,
            _ if is_gated
                && receiver
                    .progress
                    .waits_for
                    .iter()
                    .any(|id| !is_unresponsive(self.snapshot, id)) =>
            {
                return true;
            }
            _ if is_gated => {
                // While all members have a backlog, no other would get to these slots much sooner.
                let is_urgent = self.snapshot.members.values().any(MemberView::could_take_work);
                usual_ms.saturating_add(if is_urgent {
                    CALLBACKS_MS
                } else {
                    3 * LOAD_HORIZON_MS
                })
            }
            MemberState::Idle | MemberState::Drained | MemberState::Busy => usual_ms,
            // A member does not fetch in its callbacks either.
            MemberState::Paused => 0,
        };
        self.snapshot.granted_ms.get(&place).is_some_and(|&granted_ms| {
            let unowned_ms = granted_ms.saturating_sub(loose.since_ms);
            self.age(granted_ms) < unowned_ms.max(least_ms)
        })
    }

    /// Drops the receivers of unowned slots that are unresponsive or would cost a needless revocation. `receivers`
    /// has the least loaded first; `has_room` says whether the partition may get one more sharer.
    pub(super) fn choose_receivers(&self, receivers: &mut Vec<Receiver>, handover: Handover, has_room: bool) {
        prefer(receivers, has_room, |one| {
            !is_unresponsive(self.snapshot, &one.id)
        });
        if handover == Handover::Revoke {
            // A member with a backlog in another partition would get to these slots late, and one that was just moved
            // is to be left alone.
            let member = |one: &Receiver| self.snapshot.members.get(&one.id);
            let is_free = |one: &Receiver| {
                one.slots > 0
                    || member(one)
                        .is_some_and(|member| member.could_take_work() || !member.progress.is_behind)
            };
            prefer(receivers, has_room, is_free);
            prefer(receivers, has_room, |one| self.takes_in_ms(&one.id) == 0);
            // At most one member is interrupted in its work, and only if no other has less to do.
            let first = receivers.iter().find(|one| has_room || one.slots > 0);
            let first = first.map(|one| one.id.clone());
            receivers.retain(|one| one.slots == 0 || one.load == 0 || Some(&one.id) == first.as_ref());
        }
    }

    /// Adds the sharers that will be done before slots could reach them to the receivers of a revocation, so that
    /// each does not cause another one. Returns whether there are any.
    pub(crate) fn add_finishing(&self, inputs: &mut DivideInputs, victim: usize) -> bool {
        let victim = inputs.candidates.get_mut(victim);
        let Some(victim) = victim.filter(|victim| victim.rules.handover == Handover::Revoke) else {
            return false;
        };
        let topic = self.snapshot.topics.get(&victim.of.topic);
        let view = topic.and_then(|topic| topic.partitions.get(&victim.of.partition));
        let finishes = |id: &&MemberId| {
            let is_free = |member: &MemberView| !self.is_in_a_move(member) && !member.progress.is_stalled;
            let member = self.snapshot.members.get(*id);
            let member = member.filter(|member| member.state == MemberState::Busy && is_free(member));
            **id != victim.owner
                && !self.served.contains(*id)
                && !self.is_keeper(id)
                && topic.is_some_and(|topic| self.cooldown_ms(id, &topic.settings) == 0)
                && inputs.needy.iter().all(|listed| listed.id != **id)
                && member.is_some_and(|member| is_finishing(self.snapshot, member, self.load(id).0))
        };
        let before = inputs.needy.len();
        let finishing = view.into_iter().flat_map(holders).filter(finishes);
        for id in finishing
            .take(NEEDY_MAX.saturating_sub(before))
            .collect::<Vec<_>>()
        {
            victim.takers.push((inputs.needy.len() as u16, false));
            inputs.needy.push(IdleMember {
                id: id.clone(),
                drained: true,
                for_ms: 0,
                arrivals: 0,
            });
        }
        inputs.needy.len() > before
    }

    /// Iterates over the holders of slices of a partition that have been asked to revoke.
    fn revoking<'v>(&self, view: &'v PartitionView) -> impl Iterator<Item = &'v MemberId> + use<'a, 'v> {
        let members = &self.snapshot.members;
        holders(view).filter(move |id| {
            let member = members.get(*id);
            member.is_some_and(|member| member.progress.revoking_since_ms.is_some())
        })
    }
}

/// Iterates over the members that hold a slice of a partition.
fn holders(view: &PartitionView) -> impl Iterator<Item = &MemberId> {
    let divided = match &view.reading {
        Reading::Divided(divided) => Some(divided),
        Reading::Plain(_) => None,
    };
    divided.into_iter().flat_map(|divided| divided.shares.keys())
}

/// Keeps only the preferred receivers, if one of them can take the slots.
fn prefer(receivers: &mut Vec<Receiver>, has_room: bool, is_preferred: impl Fn(&Receiver) -> bool) {
    if receivers
        .iter()
        .any(|one| is_preferred(one) && (has_room || one.slots > 0))
    {
        receivers.retain(is_preferred);
    }
}
