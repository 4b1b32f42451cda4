//! What happens to split cursors when members get partitions, revoke them, leave or come back.
//!
//! A crash may come after any change of a step, and the group goes on from each. A member that owns a partition
//! without a chain has not been told of it yet, and `recovery` frees a chain whose member does not own the
//! partition.

use super::Ownership;
use super::layouts::is_separated;
use crate::cursor::{Fault, Plain, Refusal, SliceId};
use crate::elastic::Handover;
use crate::elastic::SignKind;
use crate::elastic::clients::Admission;
use crate::group::history::EventKind;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Current, Sharers, Sharing};
use crate::slots::SlotSet;

impl Ownership {
    /// Frees a member's slots in the partitions that it revoked, and grants it slots in those that it got.
    pub(in crate::elastic) fn assignment_changed(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        member_id: &str,
        before: &Current,
    ) {
        let Some(state) = group.view().member(member_id) else {
            return;
        };
        let (old, new, epoch) = (
            before.partitions(),
            state.current.partitions(),
            state.current.epoch,
        );
        for &tp in old.difference(&new) {
            self.keep_last_slot(group, tp, member_id);
            if group.view().held_chain(tp, member_id).is_some() {
                self.edit_cursor(group, tp, |edit| edit.give_up(member_id));
                self.grant_pending(group, tp);
            }
        }
        for &tp in new.difference(&old) {
            self.partition_assigned(group, tp, member_id, epoch);
        }
        self.settle_handovers(group);
    }

    /// Frees the slots of a member that left or was removed. Its commits have no effect from now on.
    pub(in crate::elastic) fn member_removed(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        member_id: &str,
        held: &Current,
        session_expired: bool,
    ) {
        self.small_ids
            .member_removed(group.id, member_id, session_expired);
        self.grants.cancel_member(group.id, member_id);
        self.forget_reader(group.view(), member_id, None);
        for tp in held.partitions() {
            if group.view().is_split(tp) {
                if !session_expired {
                    self.expect_last_commit(group, tp, member_id);
                }
                self.edit_cursor(group, tp, |edit| edit.dead(member_id));
                self.grant_pending(group, tp);
            }
        }
    }

    /// Passes the slots of a static member to the process that took its place.
    pub(in crate::elastic) fn member_replaced(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        old: &str,
        new: &str,
    ) {
        if let Some(held) = group.view().member(new).map(|state| state.current.clone()) {
            // The old process may still run.
            self.small_ids.member_removed(group.id, old, true);
            self.grants.replace_member(group.id, old, new);
            self.forget_reader(group.view(), old, Some(new));
            self.renew_chains(group, old, new, &held);
        }
    }

    /// Forgets which slices a process has read. `successor` is the process that took a static member's place.
    fn forget_reader(&mut self, group: GroupView<'_>, member_id: &str, successor: Option<&str>) {
        self.last_records.retain(group.id, |tp, records| {
            records.by_member.remove(member_id);
            group.sharers(tp).is_some()
        });
        self.splits.retain(group.id, |tp, split| {
            split.floors.forget_member(member_id);
            // The receivers of a move may still be waiting for their first slice.
            let mut sharers = group.sharers(tp).into_iter().flat_map(Sharers::keys);
            let has_receiver = sharers
                .any(|id| id != member_id && Some(id.as_str()) != successor && group.member(id).is_some());
            split.was_revoked &= has_receiver || !split.floors.is_empty();
            true
        });
    }

    /// Grants the chains that `old` holds in the partitions of `held` to `new`, under fresh slice ids.
    ///
    /// The two are the same for an eager member that revoked everything by rejoining and gets it back at once.
    /// Either way the client fetches its positions again, and commits from the time before must not count.
    pub(in crate::elastic) fn renew_chains(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        old: &str,
        new: &str,
        held: &Current,
    ) {
        let Some(epoch) = group.view().member(new).map(|state| state.current.epoch) else {
            return;
        };
        for tp in held.partitions() {
            let Some((_, chain)) = group.view().held_chain(tp, old) else {
                continue;
            };
            let mut slots = chain
                .slots()
                .difference(&self.grants.of_others(group.id, tp, new));
            self.free_chain(group, tp, old, old == new);
            slots.insert_all(&self.grantable(group.view(), tp, new));
            self.grant(group, tp, new, epoch, &slots);
            self.grant_pending(group, tp);
        }
    }

    /// Grants pending slots that are free to members that keep a chain, if the handover is seamless. Others get
    /// theirs with the partition.
    pub(in crate::elastic) fn grant_pending(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) {
        if self.handover(group, tp) == Handover::Revoke && !self.is_planted(Fault::GrantWithoutCallback) {
            return;
        }
        let receivers = self.grants.of_partition(group.id, tp);
        let receivers: Vec<String> = receivers.map(|(member_id, _)| member_id.clone()).collect();
        for member_id in receivers {
            let Some((chain, _)) = group.view().held_chain(tp, &member_id) else {
                continue;
            };
            let slots = self.grantable(group.view(), tp, &member_id);
            // At its revocation a member that yields would free them again, and then for any member.
            let sharing = group
                .view()
                .sharers(tp)
                .and_then(|sharers| sharers.get(&member_id));
            if slots.is_empty() || sharing == Some(&Sharing::Yields) {
                continue;
            }
            if let Some(Ok(_)) = self.edit_cursor(group, tp, |edit| edit.jump_grant(chain, &slots)) {
                self.grants.cancel(group.id, tp, &slots);
            }
        }
    }

    /// Turns an unsplit partition into one slice of its owner, without a revocation. Returns whether it did.
    pub(in crate::elastic) fn make_whole_slice(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
    ) -> bool {
        let view = group.view();
        let epoch = view.member(member_id).map(|state| state.current.epoch);
        let Some(epoch) = epoch.filter(|_| self.ids_left(group, tp) > 0 && !view.brakes().suspends_keys())
        else {
            return false;
        };
        if view.sharers(tp).is_none() {
            group.set_sharers(tp, [(member_id.to_owned(), Sharing::Holds)].into());
        }
        if !self.divide(group, tp) {
            return false;
        }
        self.note_revocation(group.id, tp);
        // Slots that are about to move keep their pending grants.
        let granted = self.edit_cursor(group, tp, |edit| edit.grant(member_id, epoch, &SlotSet::all()));
        granted.is_some_and(|granted| granted.is_ok())
    }

    /// Ends all splits of a group, each at the lowest offset that a member may still need. Records may be
    /// delivered again. `why` goes into the broker's log.
    pub(in crate::elastic) fn end_splits(&mut self, group: &mut GroupEdit<'_, '_>, why: &str) {
        let split: Vec<TopicPartition> = group.view().split_cursors().map(|(tp, _)| tp).collect();
        for tp in split {
            self.end_split(group, tp, why);
        }
    }

    /// Ends the splits of partitions that no member holds, as [`Self::end_splits`] does.
    pub(in crate::elastic) fn end_unowned_splits(&mut self, group: &mut GroupEdit<'_, '_>, why: &str) {
        let view = group.view();
        let split = view.split_cursors().map(|(tp, _)| tp);
        for tp in split.filter(|tp| view.owners(*tp).is_none()).collect::<Vec<_>>() {
            self.end_split(group, tp, why);
        }
    }

    /// Ends the split of a partition that no member reads, as [`Self::end_splits`] does, and forgets its skipped records.
    pub(crate) fn leave_to_kafka(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) {
        group.set_skipped(tp, [].into());
        self.end_split(group, tp, "the group is released, and no member reads the topic");
    }

    /// Ends the splits that no living member has read, where that repeats no record.
    pub(crate) fn end_level_splits(&mut self, group: &mut GroupEdit<'_, '_>) {
        let split = Vec::from_iter(group.view().split_cursors().map(|(tp, _)| tp));
        for tp in split {
            if self.may_unsplit(group.view(), group.topics(), tp) {
                self.unsplit_if_exact(group, tp);
            }
        }
    }

    /// Ends a split at an offset that a tool has committed.
    pub(in crate::elastic) fn reset_offset(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        commit: Plain,
    ) {
        group.notice(format!(
            "the division of partition {} ends: its offset was set to {}",
            tp.1, commit.offset
        ));
        group.set_skipped(tp, [].into());
        self.collapse(group, tp, commit);
    }

    /// Retires the slice ids of cursors that are about to be deleted.
    pub(in crate::elastic) fn deleting_offsets(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        partitions: &[TopicPartition],
    ) {
        for &tp in partitions {
            if group.view().is_split(tp) {
                // If only this change survives a crash, the group has no offset there, rather than offset 0.
                let none = Plain {
                    offset: -1,
                    ..Plain::default()
                };
                self.collapse(group, tp, none);
            }
            self.grants.cancel_partition(group.id, tp);
        }
    }

    /// Frees the slots of a member's chain, either because it revoked the partition or because it is gone.
    pub(super) fn free_chain(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        has_revoked: bool,
    ) {
        self.edit_cursor(group, tp, |edit| {
            if has_revoked {
                edit.give_up(member_id);
            } else {
                edit.dead(member_id);
            }
        });
    }

    /// Grants a member its slots of a partition that it was just assigned, splitting the cursor if necessary.
    fn partition_assigned(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        epoch: i32,
    ) {
        let is_split = group.view().is_split(tp);
        let sharers = group.view().sharers(tp).map_or(0, Sharers::len);
        let gets_one_side =
            is_separated(group.view(), tp) && !self.grants.of_member(group.id, tp, member_id).is_all();
        if sharers <= 1 && !gets_one_side {
            if is_split || sharers == 1 || group.view().brakes().suspends_keys() {
                self.assign_whole(group, tp, member_id, epoch);
            }
            return;
        }
        if is_split || self.divide(group, tp) {
            self.split_mut(group.id, tp).was_revoked |= !is_split;
            let slots = self.grantable(group.view(), tp, member_id);
            self.grant(group, tp, member_id, epoch, &slots);
        }
    }

    /// Gives one member all slots of a partition that is still split, or that was about to be split.
    fn assign_whole(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        epoch: i32,
    ) {
        let slots = SlotSet::all();
        self.grants.cancel_partition(group.id, tp);
        // A split that has to end is withheld instead, from the next epoch on.
        if group.view().brakes().suspends_keys() && (group.view().is_split(tp) || self.divide(group, tp)) {
            self.note_revocation(group.id, tp);
            group.set_sharers(tp, [(member_id.to_owned(), Sharing::Holds)].into());
            self.grant(group, tp, member_id, epoch, &slots);
            return;
        }
        let member = group.view().member(member_id);
        let admission = Admission::of(group.view(), group.topics());
        // A member that has read slices keeps their offsets. One that has not must not begin with an untested client.
        let floor = self
            .splits
            .get(group.id, tp)
            .and_then(|split| split.floors.of(member_id));
        let needs_tested_client = floor.is_none() && !group.topics().accepts(group.id, SignKind::Client);
        let unfit = member.and_then(|state| {
            let doubt = || state.member.doubt().filter(|_| needs_tested_client);
            Some(admission.check(&state.member).err().or_else(doubt)?.to_string())
        });
        match unfit.or_else(|| group.view().must_end_splits().map(str::to_owned)) {
            Some(why) => self.end_split(group, tp, &why),
            None if self.may_unsplit(group.view(), group.topics(), tp) => {
                self.unsplit_if_exact(group, tp);
            }
            None => {}
        }
        if !group.view().is_split(tp) {
            group.set_sharers(tp, Sharers::new());
            return;
        }
        group.set_sharers(tp, [(member_id.to_owned(), Sharing::Holds)].into());
        if let Some(why @ Refusal::NoId) = self.grant(group, tp, member_id, epoch, &slots) {
            self.end_split(group, tp, &why.to_string());
            group.set_sharers(tp, Sharers::new());
        }
    }

    /// Grants slots to a member that holds no chain. Returns the reason if the cursor rejects that.
    fn grant(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        epoch: i32,
        slots: &SlotSet,
    ) -> Option<Refusal> {
        let mut slots = slots.clone();
        if !self.is_planted(Fault::HeldSlotGranted) {
            slots.remove_all(&self.held_slots(group.view(), tp));
        }
        let slots = &self.in_key_order(group.view(), tp, member_id, slots);
        let floor = self
            .splits
            .get(group.id, tp)
            .and_then(|split| split.floors.of(member_id));
        let member = group.view().member(member_id);
        let needs_small_id = member.is_none_or(|state| state.member.needs_small_ids());
        let floor = floor.filter(|floor| !needs_small_id || *floor <= SliceId::LAST_EXACT_IN_DOUBLE);
        let floor = match self.is_planted(Fault::IdBelowFloor) {
            true => floor.is_none().then_some(SliceId::LAST_EXACT_IN_DOUBLE),
            false => floor,
        };
        match self.edit_cursor(group, tp, |edit| edit.grant_above(member_id, epoch, slots, floor))? {
            Ok(id) => {
                self.grants.cancel(group.id, tp, slots);
                let split = self.split_mut(group.id, tp);
                split.returned_ms.remove(member_id);
                split.floors.reset(member_id, id);
                None
            }
            Err(refusal) => {
                group.notice(format!(
                    "member {member_id} gets nothing of partition {} for now: {refusal}",
                    tp.1
                ));
                Some(refusal)
            }
        }
    }

    /// Turns a split cursor into one offset if that redelivers nothing and no member reads its slices. Returns
    /// whether the cursor is unsplit now.
    fn unsplit_if_exact(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) -> bool {
        let Some(split) = group.view().split_cursor(tp) else {
            return true;
        };
        let probe = self
            .positions(group.view())
            .with_live(tp, |live| split.plain_probe(live));
        probe.needs_no_record()
            && self
                .edit_cursor(group, tp, |edit| edit.back_to_plain(&probe))
                .is_some_and(|done| done.is_ok())
    }

    /// Ends one split at the lowest offset that a member may still need.
    fn end_split(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition, why: &str) {
        if self.unsplit_if_exact(group, tp) {
            return;
        }
        let Some(cursor) = group.view().cursor(tp) else {
            return;
        };
        let lowest = self
            .positions(group.view())
            .with_live(tp, |live| cursor.outside_view(Some(live)));
        let text = format!(
            "partition {} is read from offset {} again, undivided: {why}",
            tp.1, lowest.offset
        );
        group.note_in(EventKind::Reset, tp, &text);
        group.notice(text);
        self.collapse(group, tp, lowest);
    }

    fn collapse(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition, to: Plain) {
        self.edit_cursor(group, tp, |edit| edit.collapse(to));
        self.grants.cancel_partition(group.id, tp);
    }
}
