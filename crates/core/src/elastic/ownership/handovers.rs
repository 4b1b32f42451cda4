//! The results of decisions: whether the receivers got their slots, and how long that took.
//!
//! A handover is open from the moment its decision is applied until every receiver has its slots or can no longer
//! get them. The result is durable. The list of open handovers is not, since pending grants are not: a restart
//! ends them all.

use std::collections::BTreeMap;

use super::pending_grants::PendingGrants;
use super::placements::Placements;
use crate::cursor::Cursor;
use crate::elastic::{Change, Ended, How, Settled};
use crate::group::GroupChange;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::Now;
use crate::ordering::Refill;
use crate::slots::SlotSet;

/// Open handovers, by group and by the id of their decision.
#[derive(Debug, Default)]
pub(super) struct Handovers {
    groups: BTreeMap<String, BTreeMap<u64, Handover>>,
}

#[derive(Debug)]
struct Handover {
    /// When the decision was made, in monotonic milliseconds.
    since_ms: u64,
    moves: Vec<OpenMove>,
    /// The worst result of the moves that have ended.
    ended: Ended,
}

/// Slots that one member has not got yet.
#[derive(Debug)]
struct OpenMove {
    tp: TopicPartition,
    from: Option<String>,
    to: String,
    slots: SlotSet,
    how: How,
}

impl Handovers {
    /// Opens the handover of a decision. Returns false if the decision moves nothing between members.
    pub(super) fn open(&mut self, group: &str, now: Now, number: u64, change: &Change) -> bool {
        let moves = change.moves.iter().filter(|one| match one.how {
            // Leave out the slots that their owner keeps.
            How::Divide | How::Regrant => one.from.as_ref() != Some(&one.to),
            How::Release | How::Grant | How::Return | How::Plain | How::Assign => true,
        });
        let moves: Vec<OpenMove> = moves
            .map(|one| OpenMove {
                tp: (one.of.topic, one.of.partition),
                from: one.from.clone(),
                to: one.to.clone(),
                slots: one.slots.clone(),
                how: one.how,
            })
            .collect();
        if moves.is_empty() {
            return false;
        }
        let handover = Handover {
            since_ms: now.mono_ms,
            moves,
            ended: Ended::Done,
        };
        self.groups
            .entry(group.to_owned())
            .or_default()
            .insert(number, handover);
        true
    }

    /// Records the result of each handover of the group that has ended.
    pub(super) fn settle(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        grants: &PendingGrants,
        placements: &Placements,
    ) {
        let Some(open) = self.groups.get_mut(group.id) else {
            return;
        };
        open.retain(|number, handover| {
            handover.moves.retain_mut(|one| {
                let result = one.result(group.view(), grants, placements);
                handover.ended = handover.ended.max(result.unwrap_or(handover.ended));
                result.is_none()
            });
            if handover.moves.is_empty() {
                let settled = Settled {
                    ended: handover.ended,
                    handover_ms: group.now().mono_ms.saturating_sub(handover.since_ms),
                };
                group.record(GroupChange::Settled {
                    group: group.id.to_owned(),
                    number: *number,
                    settled,
                });
            }
            !handover.moves.is_empty()
        });
        if open.is_empty() {
            self.groups.remove(group.id);
        }
    }

    /// Takes slots that stay with their owner out of the open moves.
    pub(super) fn leave_out(&mut self, group: &str, tp: TopicPartition, slots: &SlotSet) {
        self.open_slots(group, tp).for_each(|open| open.remove_all(slots));
    }

    /// Renames the slots of the open moves.
    pub(super) fn refill(&mut self, group: &str, tp: TopicPartition, refill: Refill) {
        self.open_slots(group, tp).for_each(|open| refill.rename(open));
    }

    fn open_slots(&mut self, group: &str, tp: TopicPartition) -> impl Iterator<Item = &mut SlotSet> {
        let open = self
            .groups
            .get_mut(group)
            .into_iter()
            .flat_map(BTreeMap::values_mut);
        open.flat_map(|handover| &mut handover.moves)
            .filter(move |open| open.tp == tp)
            .map(|open| &mut open.slots)
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

impl OpenMove {
    /// Returns how the move ended, or `None` while it is in transit. Drops the slots that have arrived.
    fn result(
        &mut self,
        group: GroupView<'_>,
        grants: &PendingGrants,
        placements: &Placements,
    ) -> Option<Ended> {
        match self.how {
            How::Assign if group.is_owner(self.tp, &self.to) => Some(Ended::Done),
            How::Assign if placements.is_placed_with(group.id, self.tp, &self.to) => None,
            How::Assign => Some(Ended::Overtaken),
            How::Plain => {
                let sharing = group.sharers(self.tp).and_then(|sharers| sharers.get(&self.to));
                match group.cursor(self.tp) {
                    Some(Cursor::Divided(_)) if sharing == Some(&Sharing::Yields) => None,
                    Some(Cursor::Divided(_)) | None => Some(Ended::Overtaken),
                    Some(Cursor::Plain(_)) => Some(Ended::Done),
                }
            }
            How::Divide | How::Regrant | How::Release | How::Grant | How::Return => {
                self.result_of_slots(group, grants)
            }
        }
    }

    fn result_of_slots(&mut self, group: GroupView<'_>, grants: &PendingGrants) -> Option<Ended> {
        let tp = self.tp;
        let held_by = |member_id: &str| {
            let chain = group.held_chain(tp, member_id);
            chain.map_or_else(SlotSet::empty, |(_, chain)| chain.tail().pieces.slots())
        };
        self.slots = self.slots.difference(&held_by(&self.to));
        if self.slots.is_empty() {
            return Some(Ended::Done);
        }
        let lost = self.slots.difference(&grants.of_member(group.id, tp, &self.to));
        if lost.is_empty() {
            return None;
        }
        match self
            .from
            .as_ref()
            .is_some_and(|from| lost.is_subset(&held_by(from)))
        {
            true => Some(Ended::Undone),
            false => Some(Ended::Overtaken),
        }
    }
}
