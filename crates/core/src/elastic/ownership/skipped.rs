//! Records that an operator has skipped. Their offsets are durable ([`Group::skipped`](crate::group::state::Group::skipped)).
//!
//! | the partition is | the record is kept from the group by |
//! |---|---|
//! | split | the filter of every slice (`Delivery::locate`) |
//! | unsplit, and committed up to the record | the committed offset, which never rests on a skipped record |
//! | unsplit, with uncommitted records before it | one slice of all slots, since a Fetch of a log offset names no group |
//!
//! A member that may have fetched the record has the partition revoked and assigned again, so that its client drops it.

use std::collections::BTreeSet;

use super::Ownership;
use crate::cursor::{ChainState, Cursor, Plain};
use crate::elastic::clients::{Clients, Ineligible, Reason};
use crate::group::GroupChange;
use crate::group::hooks::{Committer, Event, Rebalance};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;
use crate::slots::SlotSet;

impl GroupView<'_> {
    /// Returns the first offset from `from` on that is not skipped.
    pub(in crate::elastic) fn first_unskipped(self, tp: TopicPartition, from: Offset) -> Offset {
        let skipped = self.skipped(tp).into_iter().flat_map(|all| all.range(from..));
        skipped.fold(from, |at, offset| at.saturating_add(Offset::from(*offset == at)))
    }
}

impl GroupEdit<'_, '_> {
    /// Replaces the skipped offsets of a partition.
    pub(in crate::elastic) fn set_skipped(&mut self, key: TopicPartition, offsets: BTreeSet<Offset>) {
        if self
            .view()
            .skipped(key)
            .map_or(!offsets.is_empty(), |before| *before != offsets)
        {
            let group = self.id.to_owned();
            self.record(GroupChange::Skipped { group, key, offsets });
        }
    }

    /// Stores the committed offset of an unsplit partition, moved past the skipped records that it is at.
    pub(in crate::elastic) fn store_past_skipped(&mut self, tp: TopicPartition, mut commit: Plain) {
        let offset = self.view().first_unskipped(tp, commit.offset);
        if offset != commit.offset {
            // The skipped record may be of a later leader epoch, and the client would report a truncation.
            (commit.offset, commit.leader_epoch) = (offset, -1);
        }
        let cursor = Cursor::Plain(commit);
        if self.view().cursor(tp) != Some(&cursor) {
            let (group, cursors) = (self.id.to_owned(), vec![(tp.0, tp.1, cursor)]);
            self.record(GroupChange::Cursors { group, cursors });
        }
    }

    /// Checks that the group's members, if it has any, may be given a slice of a partition.
    pub(in crate::elastic) fn may_read_slices(
        &self,
        clients: &Clients,
        tp: TopicPartition,
    ) -> Result<(), Ineligible> {
        match clients.eligibility(self.topics(), self.view(), tp.0) {
            Err(why) if why.reason == Reason::NoMembers && self.view().consumer().is_some() => Ok(()),
            result => result,
        }
    }
}

impl Ownership {
    /// Returns whether a group has yet to pass a skipped record of a partition.
    pub(super) fn has_skip_ahead(&self, group: GroupView<'_>, tp: TopicPartition) -> bool {
        let last = group.skipped(tp).and_then(BTreeSet::last);
        last.is_some_and(|last| self.positions(group).lowest(tp) <= Some(*last))
    }

    /// Moves a group past a record that was just skipped, as far as it has come there.
    pub(in crate::elastic) fn apply_skip(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        offset: Offset,
    ) -> Rebalance {
        let view = group.view();
        let Some((split, live)) = self.split(view, tp) else {
            if view.owners(tp).is_none() && self.has_skip_ahead(view, tp) {
                self.divide(group, tp);
                return Rebalance::needed_if(group.view().members().next().is_some());
            }
            return self.reassign_unsplit(group, tp);
        };
        // A client that commits on delivery is at the next offset already.
        let holders = split.chains().filter(|(name, chain)| {
            chain.state() == ChainState::Held
                && (split.is_in_hand(live, *name, offset) || chain.position().offset == offset + 1)
        });
        let holders: Vec<String> = holders.map(|(_, chain)| chain.member().to_owned()).collect();
        // Without a free id the new assignment would end the split, and repeat records.
        let has_ids = self.ids_left(group, tp) as usize > holders.len();
        self.edit_cursor(group, tp, |edit| edit.pass_skipped(offset));
        self.grant_pending(group, tp);
        group.effects().moved.insert(tp);
        let mut rebalance = Rebalance::NotNeeded;
        for member_id in holders.iter().filter(|_| has_ids) {
            rebalance |= self.reassign(group, tp, member_id);
        }
        rebalance
    }

    /// Handles the skipped records in a commit of a log offset. Returns `None` if the commit is still to be stored.
    pub(in crate::elastic) fn commit_with_skips(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        committer: Committer<'_>,
        tp: TopicPartition,
        commit: &Plain,
    ) -> Option<Rebalance> {
        let skipped = group.view().skipped(tp)?;
        let is_reset = !committer.group_has_members && !committer.is_transactional;
        let needed = skipped
            .range(commit.offset.saturating_sub(1)..)
            .filter(|_| !is_reset);
        let needed: BTreeSet<Offset> = needed.copied().collect();
        let is_at_skipped = needed.contains(&commit.offset);
        group.set_skipped(tp, needed);
        if !is_at_skipped {
            return None;
        }
        let arrives = self.positions(group.view()).lowest(tp) <= Some(commit.offset);
        group.store_past_skipped(tp, commit.clone());
        Some(if arrives {
            self.reassign_unsplit(group, tp)
        } else {
            Rebalance::NotNeeded
        })
    }

    /// Keeps the skipped records of unsplit partitions from their next owner, after an event has been handled.
    pub(in crate::elastic) fn review_skips(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        clients: &Clients,
        event: Event<'_>,
    ) {
        let successor = match event {
            Event::AssignmentChanged { .. } | Event::MemberRemoved { .. } | Event::ClientAssigns => None,
            Event::MemberReplaced { new, .. } => Some(new),
            _ => return,
        };
        let partitions = group
            .view()
            .state
            .into_iter()
            .flat_map(|state| state.skipped.keys());
        for tp in partitions.copied().collect::<Vec<_>>() {
            let Some(Cursor::Plain(committed)) = group.view().cursor(tp) else {
                continue;
            };
            group.store_past_skipped(tp, committed.clone());
            let view = group.view();
            let broker_assigns = view.consumer().is_some_and(|consumer| consumer.led.is_none())
                && !matches!(event, Event::ClientAssigns);
            if !broker_assigns
                || !self.has_skip_ahead(view, tp)
                || group.may_read_slices(clients, tp).is_err()
            {
                continue;
            }
            if view.owners(tp).is_none() {
                self.divide(group, tp);
            } else if let Some(successor) = successor.filter(|id| view.is_owner(tp, id)) {
                self.make_whole_slice(group, tp, successor);
            }
        }
    }

    fn reassign_unsplit(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) -> Rebalance {
        let owner = group.view().owners(tp).and_then(BTreeSet::first).cloned();
        owner.map_or(Rebalance::NotNeeded, |owner| self.reassign(group, tp, &owner))
    }

    /// Revokes a partition from an owner and gives it the same slots again, unless it is to revoke it anyway.
    pub(in crate::elastic) fn reassign(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
    ) -> Rebalance {
        let view = group.view();
        let target = view.member(member_id).and_then(|state| state.target.get(&tp.0));
        let is_led = view.consumer().is_some_and(|consumer| consumer.led.is_some());
        if !is_led && !target.is_some_and(|partitions| partitions.contains(&tp.1)) {
            return Rebalance::NotNeeded;
        }
        let own = view
            .held_chain(tp, member_id)
            .map_or_else(SlotSet::all, |(_, chain)| chain.slots());
        let kept = own.difference(&self.grants.of_others(group.id, tp, member_id));
        self.regrant(group, tp, member_id, &kept)
    }
}
