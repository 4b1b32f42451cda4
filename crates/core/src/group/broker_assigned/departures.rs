//! Members that leave, and static members that come back under a new id.

use std::collections::BTreeSet;

use super::{EpochCause, LEAVE_FOR_A_WHILE};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::{Event, Hooks, RemovalCause};
use crate::group::model::change::GroupChange;
use crate::group::state::{Current, Member};
use crate::group::step::Step;
use crate::group::timers::{TimerKey, TimerKind};

impl<H: Hooks> GroupCoordinator<H> {
    /// Removes members at once, with one new epoch for those who stay.
    pub(in crate::group) fn remove_members(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        ids: &BTreeSet<String>,
    ) {
        let Some(consumer) = self.consumer(group) else {
            return;
        };
        let modern = consumer.modern;
        let has_removed = self.forget_members(step, group, ids, &BTreeSet::new());
        for id in ids {
            self.timers.cancel_member(group, id);
        }
        if has_removed {
            self.next_epoch(step, group, modern, EpochCause::Members);
            self.prune_regexes();
        }
    }

    /// Takes members out of the model, and leaves their deadlines alone. Returns whether any was there.
    /// `leavers` have left by request, although they have no session any more.
    pub(in crate::group) fn forget_members(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        ids: &BTreeSet<String>,
        leavers: &BTreeSet<String>,
    ) -> bool {
        let mut has_removed = false;
        for member_id in ids {
            let Some(held) = self.member(group, member_id).map(|state| state.current.clone()) else {
                continue;
            };
            let session = TimerKey::new(group, member_id, TimerKind::Session);
            let has_left = leavers.contains(member_id) || self.has_left(group, member_id);
            let removed = Event::MemberRemoved {
                member_id,
                held: &held,
                session_expired: self.timers.is_overdue(&session)
                    || (self.timers.get(&session).is_none() && !has_left),
                due_ms: self
                    .timers
                    .overdue_since_ms(group, member_id)
                    .unwrap_or(step.now.mono_ms),
            };
            let change = GroupChange::MemberGone {
                group: group.to_owned(),
                member_id: member_id.clone(),
            };
            self.holds.forget(group, member_id);
            self.record(step, change);
            self.emit(step, group, removed);
            has_removed = true;
        }
        has_removed
    }

    /// A static member of the consumer protocol leaves for a while. It keeps its partitions, and its epochs start again
    /// when it comes back.
    pub(super) fn leave_for_a_while(&mut self, step: &mut Step<'_>, group: &str, member_id: &str) {
        let Some(before) = self.member(group, member_id).map(|state| state.current.clone()) else {
            return;
        };
        let mut current = Current {
            epoch: LEAVE_FOR_A_WHILE,
            previous_epoch: before.epoch,
            ..before.clone()
        };
        for epoch in current.assigned.values_mut().flat_map(|held| held.values_mut()) {
            *epoch = 0;
        }
        // It has released what it was asked to, unless it has left in the middle of a batch.
        if self
            .wait_for(step, group, member_id, RemovalCause::Leave)
            .is_none()
        {
            current.revoking.clear();
        }
        self.timers
            .cancel(&TimerKey::new(group, member_id, TimerKind::Release));
        let change = GroupChange::Current {
            group: group.to_owned(),
            member_id: member_id.to_owned(),
            current,
        };
        self.record(step, change);
        let before = &before;
        self.emit(step, group, Event::AssignmentChanged { member_id, before });
    }

    /// A static member came back under a new id: the new one has all that the old one had, at epoch 0.
    pub(in crate::group) fn replace_member(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        old: &str,
        new: &str,
    ) {
        let Some(state) = self.member(group, old).cloned() else {
            return;
        };
        self.timers.cancel_member(group, old);
        self.holds.forget(group, old);
        self.record(
            step,
            GroupChange::MemberGone {
                group: group.to_owned(),
                member_id: old.to_owned(),
            },
        );
        let member = Member {
            member_id: new.to_owned(),
            ..state.member
        };
        let current = Current {
            epoch: 0,
            previous_epoch: 0,
            ..state.current
        };
        self.rename_sharer(step, group, old, new);
        let (group, member_id) = (group.to_owned(), new.to_owned());
        self.record(
            step,
            GroupChange::Member {
                group: group.clone(),
                member,
            },
        );
        self.record(
            step,
            GroupChange::Target {
                group: group.clone(),
                member_id: member_id.clone(),
                partitions: state.target,
            },
        );
        self.record(
            step,
            GroupChange::Current {
                group: group.clone(),
                member_id,
                current,
            },
        );
        self.emit(step, &group, Event::MemberReplaced { old, new });
    }

    /// Replaces a static member's old id by its new one wherever it shares a partition.
    fn rename_sharer(&mut self, step: &mut Step<'_>, group: &str, old: &str, new: &str) {
        let shared = self
            .consumer(group)
            .into_iter()
            .flat_map(|consumer| &consumer.shared);
        let renamed: Vec<_> = shared
            .filter(|(_, sharers)| sharers.contains_key(old))
            .map(|(tp, sharers)| (*tp, sharers.clone()))
            .collect();
        for (tp, mut sharers) in renamed {
            if let Some(sharing) = sharers.remove(old) {
                sharers.insert(new.to_owned(), sharing);
            }
            self.model.edit(step, group).set_sharers(tp, sharers);
        }
    }
}
