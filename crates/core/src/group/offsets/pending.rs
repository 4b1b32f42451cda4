//! Offsets that open transactions have staged (TxnOffsetCommit), and what becomes of them.
//!
//! A pending offset moves nothing. It becomes the committed offset when its transaction commits, unless an offset that was
//! sent later has been committed by then, as in Kafka's `OffsetMetadataManager`.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use super::commit::{answer_all, to_plain};
use super::{find, none_committed};
use crate::cursor::{Cursor, Plain};
use crate::group::api::{CommitAnswer, FetchAnswer, OffsetCommit};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::{Hooks, Rebalance};
use crate::group::model::TopicPartition;
use crate::group::model::change::GroupChange;
use crate::group::state::PendingOffset;
use crate::group::step::{Effects, Step};
use crate::group::topics::Topics;
use crate::ids::Now;

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles a TxnOffsetCommit whose producer was checked. The transaction may stage offsets for `room` more partitions.
    pub(crate) fn stage(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        (producer_id, room): (i64, usize),
        request: &OffsetCommit,
    ) -> (CommitAnswer, Effects) {
        let (mut step, group) = (Step::new(now, topics), request.group_id.as_str());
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
                    let offset = plain.offset.max(-1);
                    staged.insert((found.id, partition.partition), Plain { offset, ..plain });
                }
                answered.push((partition.partition, error));
            }
            answer.push((topic.clone(), answered));
        }
        let is_new = |tp: &&TopicPartition| {
            self.pending(group, **tp)
                .iter()
                .all(|one| one.producer_id != producer_id)
        };
        if staged.keys().filter(is_new).count() > room {
            return (
                answer_all(request, ErrorCode::InvalidCommitOffsetSize),
                step.effects,
            );
        }
        if staged.is_empty() {
            return (answer, step.effects);
        }
        if !self.model.groups().contains_key(group) {
            let (group, cursors) = (group.to_owned(), Vec::new());
            self.record(&mut step, GroupChange::Cursors { group, cursors });
        }
        let mut rebalance = Rebalance::NotNeeded;
        let allowed =
            self.hooks
                .stage_offsets(&mut self.model.edit(&mut step, group), &staged, &mut rebalance);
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

    /// Commits or drops the offsets that a producer has staged in a group. Nothing is checked again.
    pub(crate) fn resolve_pending(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        producer_id: i64,
        is_commit: bool,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        let (mut cursors, mut lists) = (Vec::new(), Vec::new());
        let pending = self.model.groups().get(group).map(|group| &group.pending);
        for (&tp, list) in pending.into_iter().flatten() {
            let Some(at) = list.iter().position(|one| one.producer_id == producer_id) else {
                continue;
            };
            let mut left = list.clone();
            let own = left.remove(at);
            if is_commit {
                left.drain(..at);
            }
            if is_commit && topics.by_id(tp.0).is_some() {
                cursors.push((tp.0, tp.1, Cursor::Plain(own.offset)));
            }
            lists.push((tp, left));
        }
        if !cursors.is_empty() {
            let group = group.to_owned();
            self.record(&mut step, GroupChange::Cursors { group, cursors });
        }
        self.set_pending(&mut step, group, lists);
        step.effects
    }

    /// Counts the offsets that a producer has staged in a group.
    pub(crate) fn count_pending(&self, group: &str, producer_id: i64) -> usize {
        let lists = self.model.groups().get(group).map(|group| group.pending.values());
        let all = lists.into_iter().flatten().flatten();
        all.filter(|one| one.producer_id == producer_id).count()
    }

    /// Replaces the offsets of partitions with a pending one by UNSTABLE_OFFSET_COMMIT, which clients retry.
    pub(crate) fn require_stable(&self, topics: &dyn Topics, group: &str, response: &mut FetchAnswer) {
        for (topic, partitions) in response {
            let Some(topic) = find(topics, topic) else {
                continue;
            };
            for one in partitions {
                if !self.pending(group, (topic.id, one.partition)).is_empty() {
                    *one = none_committed(one.partition, ErrorCode::UnstableOffsetCommit);
                }
            }
        }
    }

    /// Drops the pending offsets of partitions whose offset was just committed or deleted.
    pub(super) fn supersede_pending(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        partitions: &[TopicPartition],
    ) {
        let with_pending = partitions
            .iter()
            .filter(|tp| !self.pending(group, **tp).is_empty());
        let lists = with_pending.map(|tp| (*tp, Vec::new())).collect();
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
        self.check_group_id(&request.group_id)?;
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
