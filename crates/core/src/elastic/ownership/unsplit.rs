//! Ending a split while members are at work.
//!
//! All sharers revoke the partition, and one of them gets it whole (`assign_whole` in `moves`). The list of sharers
//! and the mark of a group that is not split any more are durable, so a restart of the broker changes nothing.

use super::Ownership;
use super::sharers::shared;
use crate::cursor::{Fault, Plain};
use crate::elastic::clients::Certain;
use crate::elastic::gate::{Permitted, Reassignment};
use crate::group::GroupChange;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::{Sharers, Sharing};
use crate::ids::Offset;
use crate::slots::SlotSet;

impl Ownership {
    /// Marks a group as one that is not split, and starts to end its splits. `reason` names the member and what it
    /// did, without a full stop. A group keeps its first reason.
    pub(in crate::elastic) fn stop_splitting(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        by: &Certain,
        reason: &str,
    ) -> Rebalance {
        debug_assert!(by.may_end_splits(group.view()));
        if group.view().never_split().is_none() {
            group.notice(format!(
                "the group is not split any more: {reason}; `anabranch group resume` allows it again"
            ));
            group.record(GroupChange::NeverSplit {
                group: group.id.to_owned(),
                reason: Some(reason.to_owned()),
            });
        }
        self.end_forbidden_splits(group)
    }

    /// Moves the whole group to an offset of a split partition, as a seek or a commit of its only owner does on
    /// Kafka. No slice is served from now on, and one member gets the partition from that offset.
    ///
    /// Only an offset beyond all that was delivered skips records. Any other one is a step back for some member,
    /// and must not skip what slower members have still to read. Once the chains have ended it is not known what
    /// was delivered, and no offset skips any.
    pub(in crate::elastic) fn restart_at(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        by: &Certain,
        tp: TopicPartition,
        mut to: Plain,
    ) -> Rebalance {
        debug_assert!(by.may_end_splits(group.view()));
        let positions = self.positions(group.view());
        to.offset = self.restart_offset(group.view(), tp, to.offset);
        if self.is_planted(Fault::SeekCutShort) {
            to.offset = to.offset.max(positions.lowest(tp).unwrap_or(0));
        }
        // The sharers first: members whose chains have ended must revoke, also after a crash between the two.
        let rebalance = self.revoke_from_all(group, tp, None);
        self.edit_cursor(group, tp, |edit| edit.restart_at(to).is_ok());
        rebalance
    }

    /// Returns where [`Self::restart_at`] takes a group that is asked to go to an offset.
    pub(in crate::elastic) fn restart_offset(
        &self,
        group: GroupView<'_>,
        tp: TopicPartition,
        asked: Offset,
    ) -> Offset {
        let cursor = self.split(group, tp);
        let furthest = cursor.and_then(|(split, live)| split.furthest_read(live));
        let lowest = self.positions(group).lowest(tp);
        lowest
            .filter(|_| furthest.is_none_or(|furthest| asked <= furthest))
            .map_or(asked, |lowest| lowest.min(asked))
    }

    /// Marks a group, and ends a split at the commit of its only holder. That member reads the log already, and a
    /// revocation would only make it seek again.
    pub(in crate::elastic) fn unsplit_in_place(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        by: &Certain,
        tp: TopicPartition,
        commit: Plain,
        reason: &str,
    ) -> Rebalance {
        let _ = self.stop_splitting(group, by, reason);
        self.edit_cursor(group, tp, |edit| edit.restart_at(commit.clone()).is_ok());
        self.reset_offset(group, tp, commit);
        group.set_sharers(tp, Sharers::new());
        Rebalance::Needed
    }

    /// Revokes a partition and its siblings from all sharers, and gives `receiver` or any of them all slots. No
    /// slot's position changes.
    pub(in crate::elastic) fn assign_to_one(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: &Permitted<TopicPartition>,
        receiver: Option<&str>,
    ) -> Rebalance {
        let mut rebalance = Rebalance::NotNeeded;
        for sibling in self.siblings.of(group.id, **tp) {
            rebalance |= self.revoke_from_all(group, sibling, receiver);
        }
        rebalance
    }

    /// Keeps a partition that is assigned to one member with that member, until it shows that it reads its slice.
    pub(in crate::elastic) fn await_reader(&mut self, group: &str, tp: TopicPartition) {
        self.split_mut(group, tp).awaits_reader = true;
    }

    /// Iterates over the partitions that have to stay with one member until it has read its slice, and not the log.
    pub(in crate::elastic) fn awaiting_readers(&self, group: &str) -> impl Iterator<Item = TopicPartition> {
        let awaiting = self
            .splits
            .of_group(group)
            .filter(|(_, split)| split.awaits_reader);
        awaiting.map(|(tp, _)| tp)
    }

    /// Ends that wait for good in all partitions but those that are still `unread`.
    pub(crate) fn keep_awaiting_readers(&mut self, group: &str, unread: &[TopicPartition]) {
        self.splits.retain(group, |tp, split| {
            split.awaits_reader &= unread.contains(&tp);
            true
        });
    }

    /// Makes a member revoke a partition and get its slots again. No slot's position changes.
    pub(crate) fn assign_again(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        slice: &Permitted<Reassignment>,
    ) -> Rebalance {
        let tp = slice.tp;
        let member_id = slice.member_id.as_str();
        let own = group
            .view()
            .held_chain(tp, member_id)
            .map(|(_, chain)| chain.slots());
        let kept = own
            .unwrap_or_default()
            .difference(&self.grants.of_others(group.id, tp, member_id));
        self.regrant(group, tp, member_id, &kept)
    }

    /// Starts to end each split of a marked group that is not ending yet.
    pub(super) fn end_forbidden_splits(&mut self, group: &mut GroupEdit<'_, '_>) -> Rebalance {
        let view = group.view();
        if view.must_end_splits().is_none() {
            return Rebalance::NotNeeded;
        }
        let goes_on = |tp: TopicPartition, sharers: &Sharers| {
            let reads = |(member_id, sharing): (&String, &Sharing)| {
                *sharing == Sharing::Holds && view.held_chain(tp, member_id).is_some()
            };
            sharers.len() > 1 || sharers.iter().any(reads)
        };
        let going_on = shared(view).filter(|(tp, sharers)| goes_on(**tp, sharers));
        let mut rebalance = Rebalance::NotNeeded;
        for tp in going_on.map(|(tp, _)| *tp).collect::<Vec<_>>() {
            rebalance |= self.revoke_from_all(group, tp, None);
        }
        rebalance
    }

    /// Revokes a partition from all its sharers, and arranges for one of them to get it whole.
    fn revoke_from_all(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        preferred: Option<&str>,
    ) -> Rebalance {
        self.grants.cancel_partition(group.id, tp);
        self.note_revocation(group.id, tp);
        let view = group.view();
        let receiver = view
            .owners(tp)
            .and_then(|owners| preferred.and_then(|id| owners.get(id)).or(owners.first()))
            .cloned();
        let mut sharers = Sharers::new();
        if let Some(receiver) = receiver.filter(|_| view.is_split(tp)) {
            // All slots, so that those that become free meanwhile are granted to no other member.
            self.grants.add(group.id, tp, &receiver, &SlotSet::all());
            sharers.insert(receiver, Sharing::Yields);
        }
        group.set_sharers(tp, sharers);
        Rebalance::Needed
    }
}
