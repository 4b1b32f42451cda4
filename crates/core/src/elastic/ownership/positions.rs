//! How far a group has read: queries that need both the durable and the volatile half of its cursors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeBounds};

use super::Ownership;
use crate::cursor::{ChainView, Cursor, Live, Pieces, Position, SliceId, SliceOffset};
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::{QueueReader, Topics};
use crate::ids::{Offset, TopicId};
use crate::queues::Blocked;
use crate::slots::SlotSet;

/// The cursors of one group, to read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Positions<'a> {
    group: GroupView<'a>,
    ownership: &'a Ownership,
}

impl Ownership {
    pub(crate) fn positions<'a>(&'a self, group: GroupView<'a>) -> Positions<'a> {
        Positions {
            group,
            ownership: self,
        }
    }

    /// Returns the first of the queues `ids` in which a group has unread records. A group counts if it is among
    /// the `readers`, or has committed an offset of the topic after `oldest_ms` (wall clock).
    pub(crate) fn unread_queue(
        &self,
        model: &Model,
        topics: &dyn Topics,
        topic: TopicId,
        ids: Range<u32>,
        readers: &BTreeMap<String, QueueReader>,
        oldest_ms: i64,
    ) -> Option<Blocked> {
        let counts = |group: &GroupView<'_>| {
            readers.contains_key(group.id)
                || group
                    .newest_commit_ms(topic)
                    .is_some_and(|at_ms| at_ms > oldest_ms)
        };
        let groups: Vec<GroupView<'_>> = model.views().filter(counts).collect();
        ids.into_iter().find_map(|queue| {
            let tp = (topic, i32::try_from(queue).ok()?);
            groups.iter().find_map(|group| {
                let unread = self.positions(*group).unread(topics, tp);
                (unread > 0).then(|| Blocked {
                    group: group.id.to_owned(),
                    queue,
                    unread,
                })
            })
        })
    }
}

impl<'a> Positions<'a> {
    /// Returns whether the group's position in a partition is certain: it has a commit there, or the log is known to be empty.
    pub(crate) fn is_certain(self, topics: &dyn Topics, tp: TopicPartition) -> bool {
        let is_empty = topics.log_start(tp.0, tp.1) == topics.log_end(tp.0, tp.1);
        !topics.has_unknown_bounds(tp.0, tp.1) && (is_empty || self.committed(tp).is_some())
    }

    /// Calls `read` with the volatile half of a cursor, which is empty unless the cursor is split.
    pub(in crate::elastic) fn with_live<T>(self, tp: TopicPartition, read: impl FnOnce(&Live) -> T) -> T {
        match self.ownership.splits.get(self.group.id, tp) {
            Some(split) => read(&split.live),
            None => read(&Live::default()),
        }
    }

    /// Returns the lowest offset that the group still needs, which is negative if it committed "no offset".
    /// Returns `None` if it has no cursor in the partition.
    pub(crate) fn lowest(self, tp: TopicPartition) -> Option<Offset> {
        Some(self.lowest_of(tp, self.group.cursor(tp)?))
    }

    /// Returns the offset at which each slot resumes; none without a committed offset.
    pub(crate) fn resume(self, tp: TopicPartition) -> Pieces {
        match self.group.cursor(tp) {
            Some(Cursor::Divided(split)) => self.with_live(tp, |live| split.resume(live)),
            Some(Cursor::Plain(plain)) if plain.offset >= 0 => Pieces::of(plain.offset, &SlotSet::all()),
            Some(Cursor::Plain(_)) | None => Pieces::new(),
        }
    }

    /// Returns the committed offset as clients outside the group see it. It may be above [`Self::lowest`].
    pub(crate) fn committed(self, tp: TopicPartition) -> Option<Offset> {
        Some(self.reported(tp, self.group.cursor(tp)?)).filter(|offset| *offset >= 0)
    }

    /// Iterates over the cursors in a range of partitions that have a [committed](Self::committed) offset.
    pub(crate) fn committed_in(
        self,
        range: impl RangeBounds<TopicPartition>,
    ) -> impl Iterator<Item = (TopicPartition, &'a Cursor, Offset)> {
        let cursors = self.group.state.map(|group| group.cursors.range(range));
        let all = cursors.into_iter().flatten();
        all.map(move |(tp, cursor)| (*tp, cursor, self.reported(*tp, cursor)))
            .filter(|(_, _, offset)| *offset >= 0)
    }

    /// Returns the slice chains of a partition; none if it is unsplit.
    pub(crate) fn chains(self, tp: TopicPartition) -> Vec<ChainView> {
        let split = self.group.split_cursor(tp);
        split.map_or_else(Vec::new, |split| self.with_live(tp, |live| split.view(live)))
    }

    /// Returns the offset at which a member starts to read its slices, or `None` if it holds no chain.
    pub(in crate::elastic) fn slice_position(
        self,
        tp: TopicPartition,
        member_id: &str,
    ) -> Option<SliceOffset> {
        self.group.held_chain(tp, member_id)?;
        let cursor = self.group.cursor(tp)?;
        let position = self.with_live(tp, |live| cursor.offset_fetch(live, member_id))?;
        SliceOffset::new(Some(position.slice), position.offset)
    }

    /// Counts the records of a slice chain that are delivered and uncommitted.
    pub(in crate::elastic) fn uncommitted(self, tp: TopicPartition, chain: SliceId) -> u64 {
        let split = self.group.split_cursor(tp);
        split.map_or(0, |split| {
            self.with_live(tp, |live| split.outstanding(live, chain))
        })
    }

    /// Returns whether a chain is known to have a delivered and uncommitted record at or after a position.
    pub(in crate::elastic) fn has_delivered_from(
        self,
        tp: TopicPartition,
        chain: SliceId,
        at: Position,
    ) -> bool {
        let split = self.group.split_cursor(tp);
        split.is_some_and(|split| {
            self.with_live(tp, |live| {
                split.positions_in_hand(live, chain).any(|one| one >= at)
            })
        })
    }

    /// Returns whether a member that fetches at `at` has records to commit, or its chain has not been recalled since a
    /// restart. Those from `at` on do not count: the member has dropped them, and commits them only if it gets them again.
    pub(in crate::elastic) fn may_have_uncommitted(
        self,
        tp: TopicPartition,
        chain: SliceId,
        at: SliceOffset,
    ) -> bool {
        let (Some(split), Some(slice)) = (self.group.split_cursor(tp), at.slice()) else {
            return false;
        };
        let at = Position {
            slice,
            offset: at.offset(),
        };
        self.with_live(tp, |live| {
            live.is_blind(chain) || split.has_uncommitted_before(live, chain, at)
        })
    }

    /// Counts the records from the committed offset on, durable or not; all records if there is no such offset.
    /// An open transaction counts as at least one.
    pub(crate) fn unread(self, topics: &dyn Topics, tp: TopicPartition) -> u64 {
        let start = topics.log_start(tp.0, tp.1);
        let from = self.lowest(tp).unwrap_or(start).max(start);
        let records = topics.records_between(tp.0, tp.1, from, topics.next_offset(tp.0, tp.1));
        records.max(u64::from(topics.has_open_transaction(tp.0, tp.1)))
    }

    /// Returns the partitions of a topic in queue mode that are not assigned to the group: those from the read
    /// queue count on in which it has nothing left to read.
    pub(in crate::elastic) fn closed_queues(self, topics: &dyn Topics, topic: TopicId) -> BTreeSet<i32> {
        let (Some(read), Some(found)) = (topics.read_queues(topic), topics.by_id(topic)) else {
            return BTreeSet::new();
        };
        let is_read = |partition: &i32| self.unread(topics, (topic, *partition)) == 0;
        (read..found.partitions).filter(is_read).collect()
    }

    fn reported(self, tp: TopicPartition, cursor: &Cursor) -> Offset {
        match cursor {
            Cursor::Plain(plain) => plain.offset,
            Cursor::Divided(split) => self.with_live(tp, |live| split.reported_offset(live)),
        }
    }

    fn lowest_of(self, tp: TopicPartition, cursor: &Cursor) -> Offset {
        match cursor {
            Cursor::Plain(plain) => plain.offset,
            Cursor::Divided(split) => self.with_live(tp, |live| split.outside_offset(live)),
        }
    }
}
