//! The slot of the last record that a member has committed stays with it at a revocation.
//!
//! librdkafka stores a record's offset when it hands the record to the application. Without a rebalance callback it commits
//! that offset and revokes the partition in the background, while the record is being processed. No request shows
//! whether there is a callback.

use std::collections::BTreeMap;

use super::Ownership;
use crate::cursor::Record;
use crate::elastic::clients::Family;
use crate::elastic::slot_schemes::slot_scheme;
use crate::elastic::{Change, CommitEvidence, How};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ordering::SlotScheme;
use crate::slots::SlotSet;

/// What is known of the last committed records of one partition.
#[derive(Debug, Default)]
pub(super) struct LastRecords {
    /// The slot of each member's last record; after a change of the slot scheme, the slots that it may be in.
    pub(super) by_member: BTreeMap<String, SlotSet>,
    /// The records around the committed offset while the first split is pending. Their deliveries are not tracked.
    unsplit: Vec<Record>,
}

fn may_revoke_in_background(group: GroupView<'_>, member_id: &str) -> bool {
    group
        .member(member_id)
        .is_some_and(|state| state.member.habits().family == Family::Librdkafka)
}

impl Ownership {
    /// Remembers the records that the owner may commit before it revokes for a first split.
    pub(crate) fn note_first_records(
        &mut self,
        group: &GroupEdit<'_, '_>,
        change: &Change,
        first_records: impl Fn(TopicPartition, &SlotScheme) -> Vec<Record>,
    ) {
        let Some(first) = change.moves.first().filter(|one| one.how == How::Divide) else {
            return;
        };
        if first
            .from
            .as_ref()
            .is_some_and(|owner| may_revoke_in_background(group.view(), owner))
        {
            for tp in self.siblings.of(group.id, (first.of.topic, first.of.partition)) {
                *self.last_records.get_or_default(group.id, tp) = LastRecords {
                    unsplit: first_records(tp, &slot_scheme(group.view(), group.topics(), tp)),
                    ..LastRecords::default()
                };
            }
        }
    }

    /// Notes a commit with progress in a slice, and the slot of the last record that it covers.
    pub(in crate::elastic) fn note_commit(
        &mut self,
        group: GroupView<'_>,
        tp: TopicPartition,
        member_id: &str,
        last: Option<SlotSet>,
    ) {
        self.small_ids.committed(group, tp, member_id);
        if let Some(last) = last.filter(|_| may_revoke_in_background(group, member_id)) {
            let records = self.last_records.get_or_default(group.id, tp);
            records.by_member.insert(member_id.to_owned(), last);
        }
    }

    /// Adds the slot of its last record to what a member gets back of a partition that it has just revoked.
    pub(crate) fn keep_last_slot(&mut self, group: &GroupEdit<'_, '_>, tp: TopicPartition, member_id: &str) {
        let view = group.view();
        let committed = self.positions(view).lowest(tp);
        let Some(records) = self.last_records.get_mut(group.id, tp) else {
            return;
        };
        let mut unsplit = std::mem::take(&mut records.unsplit)
            .into_iter()
            .filter(|_| !view.is_split(tp));
        if let Some(last) = unsplit.find(|record| Some(record.offset + 1) == committed) {
            records
                .by_member
                .insert(member_id.to_owned(), SlotSet::from_iter([last.slot]));
        }
        let mut kept = records.by_member.get(member_id).cloned().unwrap_or_default();
        if view.is_split(tp) {
            let own = view.held_chain(tp, member_id).map(|(_, chain)| chain.slots());
            kept = kept.intersection(&own.unwrap_or_default());
        }
        let commit_means_done = group.topics().commit_evidence(group.id, tp.0) == CommitEvidence::Latest;
        let pending = self.grants.of_member(group.id, tp, member_id);
        if commit_means_done || pending.is_empty() {
            return;
        }
        let kept = self.kept_slots(view, tp, &kept, &pending);
        for sibling in self.siblings.of(group.id, tp) {
            self.grants.add(group.id, sibling, member_id, &kept);
            self.handovers.leave_out(group.id, sibling, &kept);
        }
    }
}
