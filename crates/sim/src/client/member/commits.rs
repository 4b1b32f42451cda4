//! Commits: what they say, and those that come late or a second time.

use std::collections::BTreeSet;

use anabranch_core::group::{CommitPartition, OffsetCommit, TopicRef};

use super::{Application, Call, Member, Phase, Then};
use crate::message::{Answer, Request, Tp};
use crate::net::Line;
use crate::oracle::commits::check_map_commit;
use crate::oracle::{log_offset, metadata, slice_of};
use crate::run::Ctx;
use crate::sights::Sight;

/// The version of OffsetCommit that names topics by id.
const BY_ID: i16 = 10;
/// So many commits are remembered, to be sent again.
const SENT_MAX: usize = 4;

impl Member {
    /// The interval of commits is over.
    pub(super) fn commit_on_time(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase != Phase::In || self.giving_up || (self.is_cut_off && self.is_deaf(ctx)) {
            return;
        }
        if self.habits.library.repeats_commits && !self.habits.manual {
            self.owned.values_mut().for_each(|part| part.committed = -1);
        }
        // Those who commit by hand only make good here what has failed.
        self.commit(ctx, None, Then::Nothing);
        if self.pipeline.is_none() {
            self.commit_late(ctx);
        }
    }

    /// Returns whether the application commits nothing in a partition for now.
    pub(super) fn defers_commits(&self, ctx: &Ctx<'_>, tp: Tp) -> bool {
        let name = || {
            ctx.oracle
                .replay
                .node()
                .topic_by_id(tp.0)
                .map(|topic| &topic.name)
        };
        matches!(self.habits.application, Application::DefersCommits)
            && !self.settled
            && name() != self.habits.topics.first()
    }

    /// Commits what is done: of these partitions, or of all. Does what follows at once if there is nothing.
    pub(super) fn commit(&mut self, ctx: &mut Ctx<'_>, only: Option<&BTreeSet<Tp>>, then: Then) {
        if self.pipeline.is_some() {
            return self.transact(ctx, then);
        }
        if self.finishes_batch(ctx, only, &then) {
            return;
        }
        let deferred = Vec::from_iter(
            self.owned
                .keys()
                .copied()
                .filter(|tp| self.defers_commits(ctx, *tp)),
        );
        let chosen = |tp: &Tp| only.is_none_or(|only| only.contains(tp)) && !deferred.contains(tp);
        let mut offsets = Vec::new();
        for (tp, part) in self.owned.iter_mut().filter(|(tp, _)| chosen(tp)) {
            if part.done > part.committed {
                part.committed = part.done;
                offsets.push((*tp, part.done));
            }
        }
        if offsets.is_empty() {
            return self.after_commit(ctx, then);
        }
        self.note_ahead(ctx, &offsets.iter().copied().collect());
        if matches!(self.habits.application, Application::CommitsMap) {
            self.offset_map.retain(|tp, _| self.owned.contains_key(tp));
            // An old log offset would take the group back, as on Kafka, if another member has read on meanwhile.
            self.offset_map
                .retain(|tp, offset| slice_of(*offset).is_some() || self.owned[tp].done == *offset);
            self.offset_map.extend(offsets);
            offsets = Vec::from_iter(self.offset_map.clone());
        }
        self.see_zombie(ctx, Sight::ZombieCommitted);
        self.sent.push_back((self.epoch, offsets.clone()));
        self.sent.drain(..self.sent.len().saturating_sub(SENT_MAX));
        self.send_commit(ctx, self.epoch, offsets, then);
    }

    /// Now and then, once it has gone on to a later epoch, a commit for what it gave up before: one that a client sent
    /// without waiting for the answer, and that was held up on the way. Whoever owns the partitions now must not notice.
    fn commit_late(&mut self, ctx: &mut Ctx<'_>) {
        let now = self.epoch;
        let Some((epoch, mut offsets)) = self.given_up.take_if(|(epoch, _)| *epoch < now) else {
            return;
        };
        offsets.retain(|(tp, _)| !self.owned.contains_key(tp) && !self.defers_commits(ctx, *tp));
        if !offsets.is_empty() && ctx.world.rng.between(0, 3) == 0 {
            self.send_commit(ctx, epoch, offsets, Then::Nothing);
        }
    }

    /// Commits the positions in its slices once it is fenced. Java forgets its epoch before it gives its partitions up.
    pub(super) fn commit_without_epoch(&mut self, ctx: &mut Ctx<'_>) {
        for (tp, offset) in Vec::from_iter(self.owned.iter().map(|(tp, part)| (*tp, part.done))) {
            if slice_of(offset).is_some() && self.pipeline.is_none() && !self.defers_commits(ctx, tp) {
                ctx.saw(Sight::CommitWithoutEpoch);
                self.send_commit(ctx, -1, vec![(tp, offset)], Then::Nothing);
            }
        }
    }

    pub(super) fn commit_request(&self, epoch: i32, offsets: &[(Tp, i64)]) -> OffsetCommit {
        let topic = |((id, partition), offset): &(Tp, i64)| {
            let partition = CommitPartition {
                partition: *partition,
                offset: *offset,
                leader_epoch: -1,
                metadata: Some(metadata::of_partition(*partition)),
            };
            (TopicRef::Id(*id), vec![partition])
        };
        OffsetCommit {
            version: BY_ID,
            group_id: self.habits.group.clone(),
            generation_or_epoch: epoch,
            member_id: self.member_id.clone(),
            instance_id: self.habits.instance.clone(),
            retention_ms: -1,
            topics: offsets.iter().map(topic).collect(),
        }
    }

    pub(super) fn send_commit(&mut self, ctx: &mut Ctx<'_>, epoch: i32, offsets: Vec<(Tp, i64)>, then: Then) {
        let (step, request) = (ctx.world.step(), self.commit_request(epoch, &offsets));
        self.began_commit(ctx, &offsets, step);
        self.call(
            ctx,
            Line::Group,
            Request::OffsetCommit(request),
            Call::Commit { offsets, step, then },
        );
    }

    pub(super) fn began_commit(&self, ctx: &mut Ctx<'_>, offsets: &[(Tp, i64)], step: u64) {
        for (tp, offset) in offsets {
            ctx.oracle
                .commits
                .began((self.habits.group.clone(), *tp), *offset, step);
            ctx.oracle.reach.committed(*tp, log_offset(*offset));
            if log_offset(*offset) >= ctx.oracle.log_start.highest(*tp) {
                let key = (self.habits.group.clone(), *tp);
                ctx.oracle.commits.began_in_log(key, *offset, step);
            }
        }
    }

    pub(super) fn committed(
        &mut self,
        ctx: &mut Ctx<'_>,
        offsets: &[(Tp, i64)],
        step: u64,
        then: Then,
        answer: Option<Answer>,
    ) {
        if let Some(Answer::Committed(topics)) = answer {
            let errors = topics
                .iter()
                .flat_map(|(_, partitions)| partitions)
                .map(|(_, error)| *error);
            for ((tp, offset), error) in offsets.iter().zip(errors) {
                let key = (self.habits.group.clone(), *tp);
                if error.is_ok() {
                    ctx.oracle.committed_by(&key, &self.member_id, *offset, step);
                    ctx.oracle.renewed(&key, &self.member_id, *offset, step);
                    ctx.oracle.commit_acknowledged(&key, *offset, step);
                } else {
                    if matches!(self.habits.application, Application::CommitsMap) {
                        ctx.oracle.judge(check_map_commit(&self.member_id, error));
                    }
                    ctx.oracle.commits.refused(&key, *offset, step);
                    self.forget_commit(*tp);
                }
            }
        } else {
            offsets.iter().for_each(|(tp, _)| self.forget_commit(*tp));
        }
        self.after_commit(ctx, then);
    }

    /// The commit has failed, perhaps: the next one says it again.
    pub(super) fn forget_commit(&mut self, tp: Tp) {
        // The answer may come while it joins again, and has the partition only in mind.
        if let Some(part) = self.owned.get_mut(&tp).or(self.kept.get_mut(&tp)) {
            part.committed = -1;
        }
    }
}
