//! How far groups have read: what metrics and the administration API say of that is the same, because it is from here.
//!
//! A broker may have hundreds of thousands of committed offsets, and all are looked at under its lock: each costs one look
//! at its topic and one at its log.

use std::ops::RangeBounds;

use anabranch_core::cursor::{Cursor, Divided};
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::log::Log;
use anabranch_core::meta::Topic;
use anabranch_core::node::Node;

use super::backend::KafkaOffsets;

/// A group in a partition that it has a committed offset in.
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
    /// The committed offset that others see.
    pub(crate) committed: Offset,
    found: Option<&'a Log>,
}

impl Progress<'_> {
    /// Records from the committed offset to the end of the partition; what was deleted unread does not count, nor
    /// do transaction markers and aborted records. A node counts those, unless no record follows them.
    pub(crate) fn lag(&self) -> u64 {
        self.records_from(self.committed)
    }

    /// Counts the records from an offset on, as [`Self::lag`] does.
    pub(crate) fn records_from(&self, offset: Offset) -> u64 {
        self.found.map_or(0, |log| log.lag_from(offset))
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
        found: log,
    })
}
