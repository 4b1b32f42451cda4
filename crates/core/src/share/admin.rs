//! What operators see of share groups, and their resets and deletions.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;
use anabranch_wire::slot::SLOTS;

use super::change::Kind;
use super::members::invalid;
use super::partition::{HeadState, Partition};
use super::{LogView, Member, Order, PartitionKey, Progress, ShareGroup, ShareGroups, ShareSettings, Shares};
use crate::Refused;
use crate::ids::{Offset, TopicId};
use crate::log::Log;

/// The state of one partition in one group.
#[derive(Clone, Debug)]
pub struct PartitionView {
    /// Its log.
    pub view: LogView,
    /// All records below this offset are finished.
    pub start: Offset,
    /// The unfinished records. In key order it is too high until the log is scanned.
    pub lag: u64,
    /// The records that members hold.
    pub locked: usize,
    /// The records that wait for their next delivery.
    pub retrying: usize,
    /// The records at the delivery limit that get no dead letter, since most records fail.
    pub spared: usize,
    /// Whether it delivers single records, since its members reject all.
    pub is_slowed: bool,
    /// The rejections since the last accepted record, once they have reached `elastic.share.outage.rejections.max`,
    /// or 100 without that limit.
    pub rejected_in_a_row: Option<u64>,
    /// The records that wait for their dead letter.
    pub parking: usize,
    /// The records that were rejected or reached the delivery limit since the broker started.
    pub given_up: u64,
    /// Whether later records wait because no more can be queued.
    pub is_look_ahead_full: bool,
    /// Why dead letters cannot be written.
    pub letter_failure: Option<String>,
}

/// The record for which most others wait.
#[derive(Clone, Debug)]
pub struct Blocker {
    /// Its offset.
    pub offset: Offset,
    /// Its slot.
    pub slot: u16,
    /// The queued records that wait for it.
    pub waiting: usize,
    /// How often it was delivered.
    pub deliveries: i16,
    /// `available`, `locked`, `retrying` or `parking`.
    pub state: &'static str,
    /// The member that holds it.
    pub member: Option<String>,
}

impl ShareGroup {
    /// Returns the group epoch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns Kafka's name of its state.
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    /// Returns the members by id.
    pub fn members(&self) -> &BTreeMap<String, Member> {
        &self.members
    }

    /// Iterates over the partitions in which the group has a position.
    pub fn positions(&self) -> impl Iterator<Item = (PartitionKey, &Progress)> {
        self.partitions
            .iter()
            .map(|(key, partition)| (*key, &partition.progress))
    }

    /// Returns the position in a partition.
    pub fn position(&self, key: PartitionKey) -> Option<&Progress> {
        Some(&self.partitions.get(&key)?.progress)
    }

    /// Counts the records of a partition that each member holds, by member id.
    pub fn holders(&self, key: PartitionKey) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        if let Some(Partition { heads, fresh, .. }) = self.partitions.get(&key) {
            let single = heads.values().filter_map(|head| Some((head.state.holder()?, 1)));
            for (holder, count) in single.chain(
                fresh
                    .bundles()
                    .iter()
                    .map(|bundle| (&bundle.holder, bundle.offsets.len())),
            ) {
                *counts.entry(&*holder.member).or_default() += count;
            }
        }
        counts
    }

    /// Returns the record of a partition for which most others wait; `None` if none waits.
    pub fn blocker(&self, key: PartitionKey) -> Option<Blocker> {
        let Partition { heads, ahead, .. } = self.partitions.get(&key)?;
        let (offset, head) = heads
            .iter()
            .rev()
            .max_by_key(|(_, head)| ahead.depth(head.queue))?;
        let waiting = ahead.depth(head.queue) - 1;
        (waiting > 0).then(|| Blocker {
            offset: *offset,
            slot: head.queue.slot(),
            waiting,
            deliveries: head.deliveries,
            state: match head.state {
                HeadState::Free => "available",
                HeadState::Locked { .. } => "locked",
                HeadState::Waiting { .. } => "retrying",
                HeadState::Parking(_) => "parking",
            },
            member: head.state.holder().map(|holder| holder.member.to_string()),
        })
    }
}

impl ShareGroups {
    /// Returns a group, or GROUP_ID_NOT_FOUND.
    pub fn find(&self, id: &str) -> Result<&ShareGroup, Refused> {
        self.groups.get(id).ok_or_else(|| {
            Refused::new(
                ErrorCode::GroupIdNotFound,
                format!("share group {id:?} does not exist"),
            )
        })
    }

    /// Returns whether any member holds a record.
    pub fn has_locks(&self) -> bool {
        self.groups
            .values()
            .flat_map(|group| group.partitions.values())
            .any(|partition| partition.index.locks > 0)
    }

    /// Describes a group's position in a log; `None` if it has none.
    pub fn view(&self, id: &str, settings: &ShareSettings, log: &Log) -> Option<PartitionView> {
        let view = LogView::new(log, settings.is_read_committed);
        let partition = self.groups.get(id)?.partitions.get(&view.key)?;
        let Partition {
            progress,
            ahead,
            heads,
            index,
            ..
        } = partition;
        let (start, end) = (progress.start.max(log.start()), log.high_watermark());
        let records_from = |from: Offset| match from.min(end) {
            from if settings.is_read_committed => log.records_between(from, end),
            from => end.abs_diff(from),
        };
        let scanned = ahead.scanned.max(start);
        let finished = progress
            .resume
            .iter()
            .map(|(_, resume)| resume)
            .filter(|resume| *resume > scanned)
            .map(|resume| match settings.order {
                Order::None => resume.abs_diff(scanned).div_ceil(SLOTS as u64),
                Order::Key => 1,
            });
        // The position of a slot has passed the head of a key's queue, so `finished` has counted that.
        let unscanned = heads.range(scanned..).filter(|(_, head)| !head.queue.is_of_key());
        let queued = (partition.usage().records - unscanned.count()) as u64;
        Some(PartitionView {
            start,
            lag: (queued + records_from(scanned).saturating_sub(finished.sum())).min(records_from(start)),
            locked: index.locks,
            retrying: index.waiting.len(),
            spared: partition.outage.spared(),
            is_slowed: partition.outage.is_slowed(settings),
            rejected_in_a_row: partition.outage.rejected_in_a_row(settings),
            parking: index.parking.len(),
            given_up: partition.given_up,
            is_look_ahead_full: scanned < view.end && self.scan_room(partition) == 0,
            letter_failure: partition.letter_failure.as_ref().map(|(why, _)| why.clone()),
            view,
        })
    }
}

impl Shares<'_> {
    /// Checks that a group exists and has no members.
    pub fn check_empty(&self, id: &str) -> Result<(), Refused> {
        match self.all.find(id)?.members.len() {
            0 => Ok(()),
            count => Err(Refused::new(
                ErrorCode::NonEmptyGroup,
                format!("share group {id:?} has {count} member(s); stop them first"),
            )),
        }
    }

    /// Deletes an empty group.
    pub fn delete_group(&mut self, id: &str) -> Result<(), Refused> {
        self.check_empty(id)?;
        self.change(id, Kind::Deleted);
        Ok(())
    }

    /// Creates a group unless it exists, and checks that it has no members.
    pub fn prepare_reset(&mut self, id: &str) -> Result<(), Refused> {
        self.ensure_group(id)?;
        self.check_empty(id)
    }

    /// Makes an empty group deliver a partition from `start` on, with no delivery counted.
    pub fn reset(&mut self, id: &str, topic: &str, index: i32, start: Offset) -> Result<(), Refused> {
        self.check_empty(id)?;
        let key = (self.topic_id(topic)?, index);
        if self.context.log(key).is_none() {
            return Err(Refused::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("topic {topic:?} has no partition {index}"),
            ));
        }
        if start < 0 {
            return Err(invalid(format!("the start offset {start} is negative")));
        }
        self.change(id, Kind::Position(key, Progress::at(start)));
        Ok(())
    }

    /// Deletes an empty group's positions in a topic.
    pub fn remove_topic(&mut self, id: &str, topic: &str) -> Result<(), Refused> {
        self.check_empty(id)?;
        let topic_id = self.topic_id(topic)?;
        if self
            .all
            .find(id)?
            .partitions
            .range((topic_id, 0)..=(topic_id, i32::MAX))
            .next()
            .is_none()
        {
            return Err(Refused::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("the group has no offsets in topic {topic:?}"),
            ));
        }
        self.change(id, Kind::TopicRemoved(topic_id));
        Ok(())
    }

    fn topic_id(&self, name: &str) -> Result<TopicId, Refused> {
        let topic = self.context.state.topic_by_name(name);
        topic.map(|topic| topic.id).ok_or_else(|| {
            Refused::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("topic {name:?} does not exist"),
            )
        })
    }
}
