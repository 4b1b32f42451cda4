//! Offsets that open transactions have staged (TxnOffsetCommit), and what becomes of them.
//!
//! A pending offset moves nothing. It becomes the committed offset when its transaction commits, unless an offset that was
//! sent later has been committed by then, as in Kafka's `OffsetMetadataManager`. One whose slots have
//! moved meanwhile stays until its transaction aborts, and keeps that from committing ([`crate::cursor::Divided::may_stage`]).

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use super::commit::{answer_all, to_plain};
use super::reset_fences::blocked_error;
use super::{find, none_committed};
use crate::cursor::{Cursor, Plain, SliceOffset};
use crate::group::api::{CommitAnswer, FetchAnswer, OffsetCommit};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::{Committer, Hooks, Rebalance};
use crate::group::model::TopicPartition;
use crate::group::model::change::GroupChange;
use crate::group::state::PendingOffset;
use crate::group::step::{Effects, Step};
use crate::group::topics::Topics;
use crate::ids::Now;
use crate::limits::reached;
use crate::txn::Claim;

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles a TxnOffsetCommit whose producer was checked. The transaction may stage offsets for `room` more partitions.
    pub(crate) fn stage(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        (claim, room): (Claim<'_>, usize),
        request: &OffsetCommit,
    ) -> (CommitAnswer, Effects) {
        let (mut step, group) = (Step::new(now, topics), request.group_id.as_str());
        let producer_id = claim.producer.id;
        if let Err(error) = self.may_stage(topics, request) {
            return (answer_all(request, error), step.effects);
        }
        let (mut staged, mut answer) = (BTreeMap::new(), CommitAnswer::new());
        for (topic, partitions) in &request.topics {
            let found = find(topics, topic);
            let mut answered = Vec::new();
            for partition in partitions {
                let error = self.check_partition(found, topic, partition);
                if let (true, Some(found)) = (error.is_ok(), found) {
                    let plain = to_plain(now, request, partition);
                    let offset = plain.offset.max(PendingOffset::VOID + 1);
                    staged.insert((found.id, partition.partition), Plain { offset, ..plain });
                }
                answered.push((partition.partition, error));
            }
            answer.push((topic.clone(), answered));
        }
        // The output of a late batch must not be committed, however often the member tries.
        let mut has_late = false;
        staged.retain(|tp, plain| {
            let is_stale = self
                .screen_offset(&mut step, request, *tp, plain.offset)
                .is_some();
            has_late |=
                self.reset_fences
                    .blocks(self.model.view(group), &request.member_id, *tp, plain.offset);
            !is_stale
        });
        if has_late && !blocked_error(self.model.view(group), topics, request).is_ok() {
            return (answer_all(request, ErrorCode::IllegalGeneration), step.effects);
        }
        let is_new = |tp: &&TopicPartition| {
            self.pending(group, **tp)
                .iter()
                .all(|one| one.producer_id != producer_id)
        };
        if reached::TRANSACTION_OFFSETS_MAX.when(staged.keys().filter(is_new).count() > room) {
            return (
                answer_all(request, ErrorCode::InvalidCommitOffsetSize),
                step.effects,
            );
        }
        // The output that belongs to a lost position must not be committed under a new one.
        let is_lost = |tp: &TopicPartition| {
            let mut own = self
                .pending(group, *tp)
                .iter()
                .filter(|one| one.producer_id == producer_id);
            own.any(|one| !self.model.view(group).is_committable(*tp, one.offset.offset))
        };
        if staged.keys().any(is_lost) {
            return (answer_all(request, ErrorCode::IllegalGeneration), step.effects);
        }
        if staged.is_empty() {
            return (answer, step.effects);
        }
        if !self.model.groups().contains_key(group) {
            let (group, cursors) = (group.to_owned(), Vec::new());
            self.record(&mut step, GroupChange::Cursors { group, cursors });
        }
        let committer = Committer {
            member_id: &request.member_id,
            epoch: request.generation_or_epoch,
            group_has_members: self.has_members(group),
            is_transactional: true,
        };
        let mut rebalance = Rebalance::NotNeeded;
        let allowed = self.hooks.stage_offsets(
            &mut self.model.edit(&mut step, group),
            committer,
            claim.id,
            &mut staged,
            &mut rebalance,
        );
        match allowed {
            Err(error) => answer = answer_all(request, error),
            Ok(()) => {
                let lists = staged.into_iter().map(|(tp, offset)| {
                    let mut list = self.pending(group, tp).to_vec();
                    list.retain(|one| one.producer_id != producer_id);
                    list.push(PendingOffset { producer_id, offset });
                    (tp, list)
                });
                let lists = lists.collect();
                self.set_pending(&mut step, group, lists);
            }
        }
        if rebalance == Rebalance::Needed {
            self.rebalance(&mut step, group);
        }
        (answer, step.effects)
    }

    /// Returns whether all offsets that a producer has staged in a group can still be committed.
    pub(crate) fn can_commit_pending(&self, topics: &dyn Topics, group: &str, producer_id: i64) -> bool {
        let view = self.model.view(group);
        let lists = view.state.into_iter().flat_map(|state| &state.pending);
        lists
            .filter(|(tp, _)| topics.by_id(tp.0).is_some())
            .all(|(tp, list)| {
                let mut own = list.iter().filter(|one| one.producer_id == producer_id);
                own.all(|one| view.is_committable(*tp, one.offset.offset))
            })
    }

    /// Commits or drops the offsets that a producer has staged in a group. A commit needs [`Self::can_commit_pending`].
    pub(crate) fn resolve_pending(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        producer_id: i64,
        is_commit: bool,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        let (mut commits, mut lists) = (Vec::new(), Vec::new());
        let pending = self.model.groups().get(group).map(|group| &group.pending);
        for (&tp, list) in pending.into_iter().flatten() {
            let Some(at) = list.iter().position(|one| one.producer_id == producer_id) else {
                continue;
            };
            let earlier = list[..at].iter().filter(|one| !(is_commit && is_log_offset(one)));
            lists.push((tp, earlier.chain(&list[at + 1..]).cloned().collect()));
            if is_commit && topics.by_id(tp.0).is_some() {
                commits.push((tp, list[at].offset.clone()));
            }
        }
        self.set_pending(&mut step, group, lists);
        let (mut cursors, mut rebalance) = (Vec::new(), Rebalance::NotNeeded);
        let mut committed = Vec::new();
        for (tp, offset) in commits {
            committed.push(tp);
            let view = self.model.view(group);
            let (member_id, epoch) = match view.chain_at(tp, offset.offset) {
                Some((_, chain)) => (chain.member().to_owned(), chain.epoch()),
                None => (
                    view.owners(tp)
                        .and_then(|owners| owners.first())
                        .cloned()
                        .unwrap_or_default(),
                    -1,
                ),
            };
            let committer = Committer {
                member_id: &member_id,
                epoch,
                group_has_members: !member_id.is_empty(),
                is_transactional: true,
            };
            let mut edit = self.model.edit(&mut step, group);
            if self
                .hooks
                .commit_offset(&mut edit, committer, tp, &offset, &mut rebalance)
                .is_none()
            {
                cursors.push((tp.0, tp.1, Cursor::Plain(offset)));
            }
        }
        if !cursors.is_empty() {
            let group = group.to_owned();
            self.record(&mut step, GroupChange::Cursors { group, cursors });
        }
        committed.retain(|tp| self.model.view(group).is_split(*tp));
        self.renew_offsets(&mut step, group, &committed);
        if rebalance == Rebalance::Needed {
            self.rebalance(&mut step, group);
        }
        self.settle_new_readers(&mut step);
        step.effects
    }

    /// Counts the offsets that a producer has staged in a group.
    pub(crate) fn count_pending(&self, group: &str, producer_id: i64) -> usize {
        let lists = self.model.groups().get(group).map(|group| group.pending.values());
        let all = lists.into_iter().flatten().flatten();
        all.filter(|one| one.producer_id == producer_id).count()
    }

    /// Replaces each offset that an open transaction may still move by UNSTABLE_OFFSET_COMMIT, which clients retry. In a split
    /// that is only a position in the same chain: among many members, one nearly always has an offset pending.
    pub(crate) fn require_stable(&self, topics: &dyn Topics, group: &str, response: &mut FetchAnswer) {
        let view = self.model.view(group);
        for (topic, partitions) in response {
            let Some(topic) = find(topics, topic) else {
                continue;
            };
            for one in partitions {
                let tp = (topic.id, one.partition);
                let chain = |offset| view.chain_at(tp, offset).map(|(name, _)| name);
                let mut pending = self
                    .pending(group, tp)
                    .iter()
                    .map(|pending| pending.offset.offset);
                if pending.any(|offset| view.is_committable(tp, offset) && chain(offset) == chain(one.offset))
                {
                    *one = none_committed(one.partition, ErrorCode::UnstableOffsetCommit);
                }
            }
        }
    }

    /// Drops the pending log offsets of partitions whose offset was just committed or deleted.
    pub(super) fn supersede_pending(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        partitions: &[TopicPartition],
    ) {
        let superseded = partitions
            .iter()
            .filter(|tp| self.pending(group, **tp).iter().any(is_log_offset));
        let left = |tp| {
            self.pending(group, tp)
                .iter()
                .filter(|one| !is_log_offset(one))
                .cloned()
                .collect()
        };
        let lists = superseded.map(|tp| (*tp, left(*tp))).collect();
        self.set_pending(step, group, lists);
    }

    fn pending(&self, group: &str, tp: TopicPartition) -> &[PendingOffset] {
        let list = self
            .model
            .groups()
            .get(group)
            .and_then(|group| group.pending.get(&tp));
        list.map_or(&[], Vec::as_slice)
    }

    fn set_pending(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        partitions: Vec<(TopicPartition, Vec<PendingOffset>)>,
    ) {
        if !partitions.is_empty() {
            let group = group.to_owned();
            self.record(step, GroupChange::Pending { group, partitions });
        }
    }

    /// Checks the member as for an OffsetCommit, except that a request need not name one (before KIP-447), and may come
    /// while the leader assigns.
    fn may_stage(&self, topics: &dyn Topics, request: &OffsetCommit) -> Result<(), ErrorCode> {
        self.check_offsets_group(topics, &request.group_id)?;
        if request.generation_or_epoch < 0 && request.member_id.is_empty() && request.instance_id.is_none() {
            return match self.has_room_for(&request.group_id) {
                true => Ok(()),
                false => Err(ErrorCode::GroupMaxSizeReached),
            };
        }
        match self
            .may_commit(request)
            .and_then(|right| self.check_held(topics, request, right))
        {
            Err(ErrorCode::RebalanceInProgress) => Ok(()),
            Err(ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound) => {
                Err(ErrorCode::IllegalGeneration)
            }
            other => other,
        }
    }
}

fn is_log_offset(pending: &PendingOffset) -> bool {
    (PendingOffset::VOID + 1..SliceOffset::OFFSET_END).contains(&pending.offset.offset)
}
