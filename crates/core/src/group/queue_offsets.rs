//! The offsets of a group in queues that it has not committed.
//!
//! On Kafka a record stays in the partition that it was sent to, so a group that has committed earlier records of that
//! partition gets it. In queue mode the next record may be stored in a queue that the group has never read, and
//! `auto.offset.reset=latest` would skip it. So the broker stores an offset for the group before the queue counts change.
//!
//! That offset is the log start, where every reset policy begins in an empty queue. A queue with old records needs the
//! group's policy, which no request names. The group's first commit can show it: see [`NewReader::began_at_end`].

use std::collections::BTreeMap;

use super::assign::Topic;
use super::coordinator::GroupCoordinator;
use super::hooks::Hooks;
use super::model::change::GroupChange;
use super::model::{GroupView, TopicPartition};
use super::step::{Effects, Step};
use super::topics::Topics;
use crate::cursor::{Cursor, Plain};
use crate::ids::{Now, Offset, TopicId};
use crate::queues::Queues;

/// The commit time of the offsets that the broker stores for a group without a commit of its own in the topic.
const NEVER_COMMITTED_MS: i64 = -1;

/// The groups that were assigned a topic in queue mode and have not committed in it yet, by topic and group id.
#[derive(Debug, Default)]
pub(crate) struct NewReaders(BTreeMap<TopicId, BTreeMap<String, NewReader>>);

#[derive(Debug, Default)]
struct NewReader {
    /// The queues that had records at the group's first assignment, until any client reads them from the start.
    unread: BTreeMap<i32, OldRecords>,
    /// The highest write queue count among the changes since that assignment; 0 without a change.
    written: i32,
}

#[derive(Debug)]
struct OldRecords {
    end: Offset,
    is_end_listed: bool,
}

impl NewReaders {
    /// Notes that a client has fetched a partition at its log start, or has looked up the offset of a time.
    pub(crate) fn old_records_requested(&mut self, (topic, queue): TopicPartition) {
        for reader in self.of(topic) {
            reader.unread.remove(&queue);
        }
    }

    /// Notes that a client has looked up the end offset of a partition.
    pub(crate) fn end_listed(&mut self, (topic, queue): TopicPartition) {
        for old in self.of(topic).filter_map(|reader| reader.unread.get_mut(&queue)) {
            old.is_end_listed = true;
        }
    }

    fn of(&mut self, topic: TopicId) -> impl Iterator<Item = &mut NewReader> {
        self.0.get_mut(&topic).into_iter().flat_map(BTreeMap::values_mut)
    }
}

impl NewReader {
    /// Returns whether members have committed past old records that no client at all has asked for. That holds no
    /// matter which client sent which Fetch.
    fn began_at_end(&self, group: GroupView<'_>, topic: TopicId) -> bool {
        let left_ms = group.state.and_then(|state| state.empty_since_ms);
        self.unread.iter().any(|(queue, old)| {
            group.cursor((topic, *queue)).is_some_and(|cursor| {
                let commit = cursor.outside_view(None);
                let is_by_member = left_ms.is_none_or(|left_ms| commit.commit_ms <= left_ms);
                old.is_end_listed && is_by_member && commit.offset >= old.end
            })
        })
    }
}

impl GroupView<'_> {
    /// Returns when the group last committed an offset of a topic, in wall-clock milliseconds.
    pub(crate) fn newest_commit_ms(self, topic: TopicId) -> Option<i64> {
        let of_topic = self.state?.cursors.range((topic, i32::MIN)..=(topic, i32::MAX));
        let times = of_topic.map(|(_, cursor)| cursor.outside_view(None).commit_ms);
        times.filter(|at_ms| *at_ms != NEVER_COMMITTED_MS).max()
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Notes the old records of the topics in queue mode that a group is about to be assigned for the first time.
    pub(super) fn note_new_reader(&mut self, topics: &dyn Topics, group: &str, subscribed: &[Topic]) {
        let view = self.model.view(group);
        for topic in subscribed.iter().filter(|topic| topic.is_queued) {
            let is_held = view.members().any(|state| {
                state.current.assigned.contains_key(&topic.id)
                    || state.current.revoking.contains_key(&topic.id)
            });
            if is_held || view.newest_commit_ms(topic.id).is_some() {
                continue;
            }
            let with_records = (0..topic.partitions).filter_map(|queue| {
                let old = OldRecords {
                    end: topics.log_end(topic.id, queue),
                    is_end_listed: false,
                };
                let has_offset = view.cursor((topic.id, queue)).is_some();
                (!has_offset && topics.log_start(topic.id, queue) < old.end).then_some((queue, old))
            });
            let readers = self.new_readers.0.entry(topic.id).or_default();
            readers.entry(group.to_owned()).or_insert_with(|| NewReader {
                unread: with_records.collect(),
                written: 0,
            });
        }
    }

    /// Stores the offsets that the groups of a topic need before its queue counts become `next`, or before it leaves
    /// queue mode if that is `None`.
    pub(crate) fn prepare_queue_change(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        topic: TopicId,
        next: Option<&Queues>,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        self.settle_new_readers(&mut step);
        let all = topics.by_id(topic).map_or(0, |found| found.partitions);
        let (write, read) = next.map_or((all, all), |next| {
            (next.write.cast_signed(), next.read.cast_signed())
        });
        for reader in self.new_readers.of(topic) {
            reader.written = reader.written.max(write);
        }
        let live = self
            .queue_readers(topics, [topic].iter())
            .remove(&topic)
            .unwrap_or_default();
        // A client leader assigns all partitions, and the counts do not make its group rebalance.
        let follows_counts =
            |id: &str| live.contains_key(id) && self.consumer(id).is_some() && !self.is_mirrored(id);
        let groups: Vec<(String, bool)> = self
            .model
            .views()
            .map(|view| (view.id, view.newest_commit_ms(topic).is_some()))
            .filter(|(id, has_committed)| *has_committed || follows_counts(id))
            .map(|(id, has_committed)| (id.to_owned(), has_committed))
            .collect();
        for (group, has_committed) in groups {
            let starts = (0..read).map(|queue| (queue, topics.log_start(topic, queue)));
            let needed = starts.filter(|&(queue, start)| {
                let is_empty =
                    topics.records_between(topic, queue, start, topics.next_offset(topic, queue)) == 0;
                is_empty || (has_committed && queue < write)
            });
            self.store_missing(&mut step, &group, topic, needed);
        }
        step.effects
    }

    /// Stores the offsets that follow from the first commits of new readers, and forgets the readers that have left.
    pub(super) fn settle_new_readers(&mut self, step: &mut Step<'_>) {
        let topics = step.topics;
        for (topic, mut readers) in std::mem::take(&mut self.new_readers.0) {
            readers.retain(|group, reader| {
                let view = self.model.view(group);
                if view.newest_commit_ms(topic).is_none() {
                    return self.has_members(group);
                }
                if reader.began_at_end(view, topic) {
                    // A restart forgets the reader, and keeps the start at which a queue's next owner begins.
                    let kept = |queue| view.state?.starts.offsets.get(&(topic, queue)).copied();
                    let ends = reader.unread.iter().map(|(queue, old)| {
                        (*queue, kept(*queue).map_or(old.end, |start| start.min(old.end)))
                    });
                    let ends = Vec::from_iter(ends);
                    self.store_missing(step, group, topic, ends.into_iter());
                }
                let starts = (0..reader.written).map(|queue| (queue, topics.log_start(topic, queue)));
                self.store_missing(step, group, topic, starts);
                false
            });
            if !readers.is_empty() && topics.by_id(topic).is_some() {
                self.new_readers.0.insert(topic, readers);
            }
        }
    }

    /// Deletes the offsets that the broker has stored for a group whose members have all left without a commit. As on
    /// Kafka, its next members begin where their reset policy says.
    pub(super) fn drop_unused_queue_offsets(&mut self, step: &mut Step<'_>, group: &str) {
        let view = self.model.view(group);
        let Some(state) = view.state.filter(|state| state.pending.is_empty()) else {
            return;
        };
        let unused = state.cursors.iter().filter(|((topic, _), cursor)| {
            matches!(cursor, Cursor::Plain(plain) if plain.commit_ms == NEVER_COMMITTED_MS)
                && view.newest_commit_ms(*topic).is_none()
        });
        let unused: Vec<TopicPartition> = unused.map(|(tp, _)| *tp).collect();
        if !unused.is_empty() {
            self.drop_cursors(step, group, unused);
        }
    }

    /// Stores offsets, by queue, where the group has none. They expire with its newest commit.
    fn store_missing(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        topic: TopicId,
        offsets: impl Iterator<Item = (i32, Offset)>,
    ) {
        let view = self.model.view(group);
        let commit_ms = view.newest_commit_ms(topic).unwrap_or(NEVER_COMMITTED_MS);
        let missing = offsets.filter(|(queue, _)| view.cursor((topic, *queue)).is_none());
        let cursors: Vec<_> = missing
            .map(|(queue, offset)| {
                let plain = Plain {
                    offset,
                    leader_epoch: -1,
                    metadata: String::new(),
                    commit_ms,
                    expires_ms: None,
                };
                (topic, queue, Cursor::Plain(plain))
            })
            .collect();
        if !cursors.is_empty() {
            let group = group.to_owned();
            self.record(step, GroupChange::Cursors { group, cursors });
        }
    }
}
