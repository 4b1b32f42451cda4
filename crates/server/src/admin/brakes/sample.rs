//! Finds given keys, and the others that have the same slots. The broker knows only slots, so it samples a group's records:
//! the latest ones, those that the group has just read, and some from all over its backlog.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::time::Instant;

use anabranch_advice::survey::{SAMPLE_BYTES, SAMPLE_TIME};
use anabranch_core::group::Topics;
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use anabranch_core::ordering::{BarrierCause, OrderingKey, slot_of};
use anabranch_wire::batch::Record;
use anabranch_wire::slot::{Slot, slot_of_key};

use super::missing::MissingKeys;
use crate::admin::records::LogReader;
use crate::broker::Broker;
use crate::broker::backend::KafkaOffsets;

/// The bytes of one read: fewer with many partitions, so that each gets its turn.
const READ_BYTES: Range<usize> = 16 << 10..256 << 10;

/// How many records before the end of the log, and before the committed offset, reads begin.
const DISTANCES: [Offset; 4] = [1_000, 30, 5_000, 200];

/// Reads that are spread over a backlog.
const BACKLOG_READS: Offset = 8;

/// The most keys that a sample keeps for one slot.
const NEIGHBOURS_MAX: usize = 100;

/// What the sampled records of a group show about some keys.
#[derive(Debug, Default)]
pub(super) struct KeySample {
    /// The number of sampled records.
    pub(super) records: u64,
    /// The keys that none of them has.
    pub(super) missing: MissingKeys,
    /// The other keys in the slot of each key that has any.
    pub(super) neighbours: BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    /// The number of sampled records that lack their key or ordering key, where the other keys would wait at those.
    pub(super) keyless_records: u64,
    /// Whether a partition could not be read.
    pub(super) has_failed: bool,
}

/// A partition that is being sampled.
struct SampledLog {
    topic: String,
    reader: LogReader,
    order_by: Option<OrderingKey>,
    /// Whether a record without its key keeps its order with all others.
    stops_without_key: bool,
    /// Where reads begin, the most telling first.
    starts: Vec<Offset>,
    /// Where its slices resume. The key of a record at which a member is stalled may be nowhere else.
    slice_starts: BTreeSet<Offset>,
    read: Vec<Range<Offset>>,
}

impl SampledLog {
    fn all(node: &Node, group: &str, topics: &BTreeSet<String>, in_kafka: &KafkaOffsets) -> Vec<Self> {
        let found = topics.iter().filter_map(|name| node.topic_by_name(name));
        let partitions = found.flat_map(|topic| (0..topic.partitions()).map(move |index| (topic.id, index)));
        Vec::from_iter(partitions.filter_map(|tp| {
            let reader = LogReader::of(node, tp)?;
            let committed = node.groups().committed(group, tp).or(in_kafka.get(&tp).copied());
            let scheme = node.groups().slot_scheme(&node.partitions(), group, tp);
            let check = node.groups().key_check(&node.partitions(), group, tp.0, &scheme);
            let chains = node.groups().chains(group, tp).into_iter();
            let undone = chains.filter_map(|chain| chain.undone_from);
            Some(Self {
                slice_starts: undone.map(|from| from.max(reader.start)).collect(),
                stops_without_key: check.stops_at(&BarrierCause::NoKey),
                starts: starts(reader.start..reader.last_stable, committed),
                topic: node.topic_by_id(tp.0)?.name.clone(),
                reader,
                order_by: node.partitions().ordering_key(group, tp.0),
                read: Vec::new(),
            })
        }))
    }

    fn slot(&self, key: &[u8]) -> Slot {
        match self.order_by {
            Some(_) => slot_of(Some(key)),
            None => slot_of_key(key),
        }
    }

    fn key_of<'a>(&self, record: &Record<'a>) -> Option<Cow<'a, [u8]>> {
        match &self.order_by {
            Some(order_by) => order_by.extract(record),
            None => record.key.map(Cow::Borrowed),
        }
    }

    /// Returns the first offset from `from` on that has not been read.
    fn first_unread(&self, mut from: Offset) -> Offset {
        while let Some(read) = self.read.iter().find(|read| read.contains(&from)) {
            from = read.end;
        }
        from
    }
}

/// Returns the offsets at which to read a log. The latest records and the backlog take turns.
fn starts(log: Range<Offset>, committed: Option<Offset>) -> Vec<Offset> {
    let within = |offset: Offset| offset.min(log.end).max(log.start);
    let unread_from = within(committed.unwrap_or(log.start));
    let step = (log.end - unread_from) / BACKLOG_READS;
    let mut backlog = (0..BACKLOG_READS).map(|read| unread_from + step * read);
    let mut starts = Vec::new();
    for distance in DISTANCES {
        starts.push(within(log.end - distance));
        starts.extend(backlog.next());
        starts.push(within(unread_from - distance));
    }
    starts.extend(backlog);
    starts
}

impl KeySample {
    /// Samples topics of a group, within a budget of time and bytes. May block.
    pub(super) fn take(
        broker: &Broker,
        group: &str,
        topics: &BTreeSet<String>,
        in_kafka: &KafkaOffsets,
        keys: &BTreeSet<Vec<u8>>,
    ) -> Self {
        let deadline = Instant::now() + SAMPLE_TIME;
        let mut logs = broker.with(|core| SampledLog::all(core.node(), group, topics, in_kafka));
        let rounds = logs.first().map_or(0, |log| log.starts.len());
        let bytes = SAMPLE_BYTES as usize / (rounds * logs.len()).max(1);
        let bytes = bytes.clamp(READ_BYTES.start, READ_BYTES.end);
        let mut sample = Self {
            missing: MissingKeys::new(keys.iter()),
            ..Self::default()
        };
        for round in 0..rounds {
            for log in logs.iter_mut().take_while(|_| Instant::now() < deadline) {
                sample.read(broker, log, log.starts[round], bytes, keys);
            }
        }
        for log in &mut logs {
            for from in std::mem::take(&mut log.slice_starts) {
                if !sample.missing.keys.is_empty() && Instant::now() < deadline {
                    sample.read(broker, log, from, bytes, keys);
                }
            }
        }
        sample
    }

    fn read(
        &mut self,
        broker: &Broker,
        log: &mut SampledLog,
        from: Offset,
        bytes: usize,
        keys: &BTreeSet<Vec<u8>>,
    ) {
        let from = log.first_unread(from);
        if from >= log.reader.last_stable {
            return;
        }
        let mut by_slot = BTreeMap::<Slot, Vec<&Vec<u8>>>::new();
        for key in keys {
            by_slot.entry(log.slot(key)).or_default().push(key);
        }
        let visited = log.reader.visit(broker, from, bytes, |visited| {
            if log.read.iter().any(|read| read.contains(&visited.offset)) {
                return ControlFlow::Break(visited.offset);
            }
            self.records += 1;
            let found = log.key_of(&visited.record);
            let order_by = log.order_by.as_ref();
            self.missing
                .note(&log.topic, order_by, found.as_deref(), &visited.record);
            match found {
                Some(found) if !keys.contains(&*found) => {
                    for key in by_slot.get(&log.slot(&found)).into_iter().flatten() {
                        let neighbours = self.neighbours.entry((*key).clone()).or_default();
                        if neighbours.len() < NEIGHBOURS_MAX {
                            neighbours.insert(found.to_vec());
                        }
                    }
                }
                None if log.stops_without_key => self.keyless_records += 1,
                _ => {}
            }
            ControlFlow::Continue(())
        });
        match visited {
            Ok(ControlFlow::Break(next) | ControlFlow::Continue(next)) => log.read.push(from..next),
            Err(error) => {
                tracing::info!(%error, "cannot sample records");
                self.has_failed = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_begin_before_the_end_before_the_commit_and_all_over_the_backlog() {
        let found = starts(100..1_000_000, Some(200_000));
        assert_eq!(found[..3], [999_000, 200_000, 199_000]);
        assert!(
            (2..10).all(|tenth| found.contains(&(tenth * 100_000))),
            "{found:?}"
        );
        for committed in [None, Some(0), Some(120), Some(Offset::MAX)] {
            let found = starts(100..150, committed);
            assert!(found.iter().all(|from| (100..=150).contains(from)), "{found:?}");
        }
    }
}
