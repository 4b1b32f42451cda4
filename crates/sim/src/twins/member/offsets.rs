//! A member's OffsetCommit and OffsetFetch requests, and their timers.

use anabranch_core::group::InheritedOffsets;
use anabranch_core::group::{CommitPartition, OffsetCommit, OffsetFetch, TopicRef};
use anabranch_core::ids::Offset;

use super::{Event, Member, RETRY_BACKOFF, fetcher};
use crate::twins::application::Commit;
use crate::twins::broker::GROUP;
use crate::twins::run::World;
use crate::twins::time::micros;
use crate::twins::topics::TopicLayout;

/// Builds an OffsetCommit of these partitions and offsets.
pub(in crate::twins) fn commit_request(
    layout: TopicLayout,
    member_id: &str,
    epoch: i32,
    offsets: impl Iterator<Item = (i32, Offset)> + Clone,
) -> OffsetCommit {
    let topics = layout.by_topic(offsets, |partition, offset| CommitPartition {
        partition,
        offset,
        leader_epoch: -1,
        metadata: None,
    });
    OffsetCommit {
        version: 9,
        group_id: GROUP.to_owned(),
        generation_or_epoch: epoch,
        member_id: member_id.to_owned(),
        instance_id: None,
        retention_ms: -1,
        topics: Vec::from_iter(topics.map(|(topic, partitions)| (TopicRef::Id(topic.id), partitions))),
    }
}

impl Member {
    pub(super) fn restart_commit_timer(&mut self, world: &mut World<'_>) {
        if let Commit::Timer(interval_s) = world.application.commit {
            self.next_commit = world.now() + micros(interval_s);
            world.schedule(self.next_commit, self.index, Event::Wake);
        }
    }

    pub(super) fn auto_commit(&mut self, world: &mut World<'_>) {
        if self.membership.is_stable() {
            self.commit(world);
        }
        self.restart_commit_timer(world);
    }

    /// Commits the stored offsets, and returns whether there were any. Rejected ones stay for the next commit.
    pub(super) fn commit(&mut self, world: &mut World<'_>) -> bool {
        self.uncommitted = 0;
        let offsets = self.fetcher.offsets_to_commit(world.application);
        if offsets.is_empty() || self.membership.has_timed_out {
            return false;
        }
        let membership = &self.membership;
        let layout = world.application.layout();
        let request = commit_request(layout, &membership.id, membership.epoch, offsets.iter().copied());
        let response = world
            .broker
            .request(|groups, topics, now| groups.commit(now, topics, &membership.caller, &request));
        // A response lists the partitions as its request does, which is in ascending order.
        let errors = response.into_iter().flat_map(|(_, partitions)| partitions);
        for (&(partition, _), (_, error)) in offsets.iter().zip(errors) {
            if error.is_ok() {
                self.fetcher.note_committed(partition);
                let now = world.now();
                world.history.group_log.commit(now, partition, &offsets);
            } else {
                let index = self.index;
                world
                    .broker
                    .note(format_args!("pod{index} cannot commit t-{partition}: {error:?}"));
            }
        }
        let index = self.index;
        let offsets = fetcher::Offsets(&offsets);
        world.broker.note(format_args!("pod{index} commits {offsets}"));
        true
    }

    /// Asks for the committed offsets of the partitions that have no position.
    pub(super) fn look_up_positions(&mut self, world: &mut World<'_>) {
        if !self.fetcher.lacks_positions() || world.now() < self.next_lookup {
            return;
        }
        let names_itself = world.application.is_java_kip848();
        let membership = &self.membership;
        let asked = self.fetcher.without_position();
        let topics = world.application.layout().indexes(asked.iter());
        let request = OffsetFetch {
            group_id: GROUP.to_owned(),
            member_id: names_itself.then(|| membership.id.clone()),
            member_epoch: if names_itself { membership.epoch } else { -1 },
            topics: Some(topics.map(|(topic, all)| (TopicRef::Id(topic.id), all)).collect()),
        };
        let response = world.broker.request(|groups, topics, now| {
            groups.fetch(
                now,
                topics,
                &membership.caller,
                &request,
                &InheritedOffsets::new(),
            )
        });
        let partitions = response.into_iter().flatten();
        let found = Vec::from_iter(partitions.flat_map(|(_, partitions)| partitions));
        // Both libraries repeat the whole request if one partition has a retriable error.
        if found.iter().all(|one| one.error.is_ok()) {
            for (partition, one) in asked.into_iter().zip(found) {
                self.fetcher.seek(partition, one.offset.max(0));
            }
        }
        if self.fetcher.lacks_positions() {
            self.next_lookup = world.now() + RETRY_BACKOFF;
            world.schedule(self.next_lookup, self.index, Event::Wake);
        }
    }
}
