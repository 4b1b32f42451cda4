//! How far groups have read: what metrics and the administration API say of that is the same, because it is from here.
//!
//! [`of`] lists committed offsets, as Kafka's tools do. Whatever judges a group goes by [`GroupProgress`] instead.
//!
//! A broker may have hundreds of thousands of committed offsets, and all are looked at under its lock: each costs one look
//! at its topic and one at its log.

use std::cell::OnceCell;
use std::ops::RangeBounds;

use anabranch_core::cursor::{Cursor, Divided};
use anabranch_core::group::TopicsRead;
use anabranch_core::group::account::{CommittedLag, GroupAccount, ItemizedAccount, PartitionAccount};
use anabranch_core::ids::{LogId, Now, Offset, TopicId};
use anabranch_core::log::Log;
use anabranch_core::meta::Topic;
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;

use super::backend::KafkaOffsets;

/// What a group's position in a partition rests on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Basis {
    /// A committed offset.
    #[default]
    Commit,
    /// A committed offset in a topic that the group no longer reads.
    FormerCommit,
    /// The offset at which the partition's owner has begun. It has committed none of the records after it.
    Start,
    /// Nothing: a member owns the partition, and no record is known to wait there. The position is the end.
    Assignment,
}

impl Basis {
    pub(crate) fn is_committed(self) -> bool {
        matches!(self, Self::Commit | Self::FormerCommit)
    }

    /// Returns whether the records after the position are work for the group.
    pub(crate) fn is_read(self) -> bool {
        matches!(self, Self::Commit | Self::Start)
    }
}

/// A group in a partition.
#[derive(Clone, Copy)]
pub(crate) struct Progress<'a> {
    pub(crate) topic: &'a Topic,
    pub(crate) partition: i32,
    pub(crate) log: Option<LogId>,
    /// First offset that is there, and high watermark; 0 if there is no such partition any more.
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// The cursor, if the partition is split.
    pub(crate) split: Option<&'a Divided>,
    /// The committed offset that others see, or else the position that `basis` names.
    pub(crate) committed: Offset,
    pub(crate) basis: Basis,
    found: Option<&'a Log>,
}

impl Progress<'_> {
    pub(crate) fn key(&self) -> (TopicId, i32) {
        (self.topic.id, self.partition)
    }

    /// Records from the committed offset to the end of the partition; what was deleted unread does not count, nor
    /// do transaction markers and aborted records. A node counts those, unless no record follows them.
    pub(crate) fn lag(&self) -> u64 {
        self.records_from(self.committed)
    }

    /// Counts the records from an offset on, as [`Self::lag`] does.
    pub(crate) fn records_from(&self, offset: Offset) -> u64 {
        self.found.map_or(0, |log| log.lag_from(offset))
    }

    /// Returns the lag that is work for the group.
    fn committed_lag(&self) -> CommittedLag {
        let log = self.found.filter(|_| self.basis.is_read());
        let none = CommittedLag {
            key: self.key(),
            committed: self.committed,
            ..CommittedLag::default()
        };
        log.map_or(none, |log| CommittedLag::of(log, self.committed))
    }

    /// Returns the first uncommitted offset that may have a record.
    pub(crate) fn first_unread(&self) -> Offset {
        self.found
            .map_or(self.committed, |log| log.skip_recordless(self.committed))
    }

    /// Returns whether an abort or a compaction may still remove the record there.
    pub(crate) fn may_lose_first_unread(&self) -> bool {
        self.found
            .is_some_and(|log| log.settings().compact || self.first_unread() >= log.last_stable_offset())
    }
}

/// Which partitions a group reads, and where it stands in each.
pub(crate) struct GroupProgress<'a> {
    node: &'a Node,
    group: &'a str,
    now: Now,
    topics: TopicsRead,
    account: OnceCell<GroupAccount<'a>>,
}

impl<'a> GroupProgress<'a> {
    /// `now` is by the groups' clock.
    pub(crate) fn new(node: &'a Node, group: &'a str, now: Now) -> Self {
        Self {
            node,
            group,
            now,
            topics: node.groups().topics_read(group),
            account: OnceCell::new(),
        }
    }

    pub(crate) fn reads(&self, topic: &str) -> bool {
        self.topics.contains(topic)
    }

    /// Returns which records of a partition are done, wait, or are set apart. It has none unless the group reads it.
    pub(crate) fn account(&self, progress: &Progress<'_>) -> PartitionAccount {
        self.itemized(progress).total
    }

    /// Returns [`Self::account`] with the records of each slot and brake.
    pub(crate) fn itemized(&self, progress: &Progress<'_>) -> ItemizedAccount {
        self.group_account()
            .itemized(&self.node.partitions(), progress.committed_lag())
    }

    /// Estimates the unread records of each of some sets of slots in a split partition.
    pub(crate) fn records_of(&self, progress: &Progress<'_>, sets: &[SlotSet]) -> Vec<u64> {
        self.group_account()
            .records_of(&self.node.partitions(), progress.committed_lag(), sets)
    }

    fn group_account(&self) -> &GroupAccount<'a> {
        let node = self.node;
        self.account
            .get_or_init(|| node.groups().account(&node.partitions(), self.group))
    }

    /// Iterates over the partitions in `keys` that have a committed offset here or an owner, in their order.
    pub(crate) fn within(
        &self,
        keys: impl RangeBounds<(TopicId, i32)> + Clone,
    ) -> impl Iterator<Item = Progress<'a>> {
        let state = self.node.groups().groups().get(self.group);
        let owners = state.and_then(|state| Some(state.consumer()?.owners.range(keys.clone())));
        let mut owned = owners.into_iter().flatten().map(|(key, _)| *key).peekable();
        let mut committed = of(self.node, self.group, keys).peekable();
        std::iter::from_fn(move || {
            let next = committed.peek().map(Progress::key);
            while let Some(key) = owned.next_if(|key| next.is_none_or(|next| *key <= next)) {
                if Some(key) != next
                    && let Some(progress) = self.without_commit(key)
                {
                    return Some(progress);
                }
            }
            committed.next().map(|progress| self.classify(progress))
        })
    }

    /// Iterates over the group's offsets in Kafka. A cursor of the same partition is newer.
    pub(crate) fn in_kafka(&self, offsets: &'a KafkaOffsets) -> impl Iterator<Item = Progress<'a>> {
        in_kafka(self.node, offsets).map(move |progress| self.classify(progress))
    }

    /// Iterates over all partitions, each once.
    pub(crate) fn all(&self, in_kafka: &'a KafkaOffsets) -> impl Iterator<Item = Progress<'a>> {
        let lacks_cursor =
            move |progress: &Progress<'_>| self.node.groups().cursor_of(self.group, progress.key()).is_none();
        self.within(..)
            .filter(move |progress| progress.basis.is_committed() || !in_kafka.contains_key(&progress.key()))
            .chain(self.in_kafka(in_kafka).filter(lacks_cursor))
    }

    fn classify(&self, mut progress: Progress<'a>) -> Progress<'a> {
        if !self.reads(&progress.topic.name) {
            progress.basis = Basis::FormerCommit;
        }
        progress
    }

    fn without_commit(&self, key: (TopicId, i32)) -> Option<Progress<'a>> {
        let mut progress = unsplit(self.node, key, 0)?;
        let start = self.node.groups().start_without_commit(self.now, self.group, key);
        let start =
            start.filter(|start| self.reads(&progress.topic.name) && progress.records_from(*start) > 0);
        progress.committed = start.map_or(progress.end, |start| start.max(progress.start));
        progress.basis = start.map_or(Basis::Assignment, |_| Basis::Start);
        Some(progress)
    }
}

/// The progress of a group in `keys`, in their order; topics that are gone are left out.
pub(crate) fn of<'a>(
    node: &'a Node,
    group: &'a str,
    keys: impl RangeBounds<(TopicId, i32)>,
) -> impl Iterator<Item = Progress<'a>> {
    let committed = node.groups().committed_in(group, keys);
    committed.filter_map(|(key, cursor, committed)| {
        let mut progress = unsplit(node, key, committed)?;
        if let Cursor::Divided(split) = cursor {
            progress.split = Some(split);
        }
        Some(progress)
    })
}

/// Iterates over a group's progress by its offsets in Kafka; topics that are gone are left out.
pub(crate) fn in_kafka<'a>(node: &'a Node, offsets: &'a KafkaOffsets) -> impl Iterator<Item = Progress<'a>> {
    offsets
        .iter()
        .filter_map(|(key, committed)| unsplit(node, *key, *committed))
}

fn unsplit(node: &Node, key: (TopicId, i32), committed: Offset) -> Option<Progress<'_>> {
    let topic = node.topic_by_id(key.0)?;
    let id = topic.log(key.1);
    let log = id.and_then(|id| node.log(id));
    Some(Progress {
        topic,
        partition: key.1,
        log: id,
        start: log.map_or(0, Log::start),
        end: log.map_or(0, Log::high_watermark),
        split: None,
        committed,
        basis: Basis::Commit,
        found: log,
    })
}
