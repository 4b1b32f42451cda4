//! A model of the Kafka cluster: the records of the topics, and the state partition.
//!
//! It also knows which writes to the state partition count, without decoding one, and gives their entries to the oracles.

use std::collections::BTreeMap;
use std::rc::Rc;

use anabranch_core::ids::{Lsn, Offset};
use anabranch_core::log::{BatchFacts, ObservedBounds};
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchHeader, patch};
use bytes::Bytes;

use crate::message::{Answer, Place, Tp};
use crate::oracle::replay::Entry;
use crate::run::Ctx;
use crate::sights::Sight;

/// What a record of the state partition means.
#[derive(Clone, Debug)]
pub(super) enum Meaning {
    Claim,
    Entries(Rc<Write>),
    /// A snapshot or a release.
    Other,
}

/// The entries that a node writes at once.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) life: u64,
    /// The offset of its claim.
    pub(super) term: i64,
    pub(super) upto: Lsn,
    pub(super) entries: Vec<(Lsn, Entry)>,
}

/// A partition of a topic.
#[derive(Debug, Default)]
struct Log {
    start: Offset,
    /// Each batch with the offset that follows it. Deleted ones stay, for caches that have them.
    batches: Vec<(Offset, Bytes)>,
    leaderless_until_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Kafka {
    logs: BTreeMap<Tp, Log>,
    /// The state partition from offset 0 on, and its log start offset.
    state: Vec<Vec<u8>>,
    state_start: i64,
    /// The offset of the latest claim.
    term: i64,
    /// The last entry that counts, by the life of its node.
    counted: BTreeMap<u64, Lsn>,
    /// Entries and batches that the oracles were given.
    told: u64,
}

impl Kafka {
    pub(super) fn bounds(&self, tp: Tp) -> ObservedBounds {
        let log = self.logs.get(&tp);
        let end = log.and_then(|log| log.batches.last()).map_or(0, |(end, _)| *end);
        ObservedBounds {
            start: log.map_or(0, |log| log.start),
            last_stable: end,
            high_watermark: end,
            end,
        }
    }

    /// Returns the bounds of a partition, if it has a leader.
    pub(super) fn report(&self, tp: Tp, now_ms: u64) -> Option<ObservedBounds> {
        let is_led = self
            .logs
            .get(&tp)
            .is_none_or(|log| now_ms >= log.leaderless_until_ms);
        is_led.then(|| self.bounds(tp))
    }

    /// Takes the leaders of some partitions away, each for at most `ms_max`.
    pub(super) fn lose_leaders(&mut self, ctx: &mut Ctx<'_>, ms_max: u64) {
        for log in self.logs.values_mut() {
            if ctx.world.rng.percent(50) {
                log.leaderless_until_ms = ctx.world.elapsed_ms() + ctx.world.rng.between(1, ms_max);
            }
        }
    }

    /// Returns the batches from the one that has `from` on, each with the offset that follows it.
    pub(super) fn batches(&self, tp: Tp, from: Offset) -> &[(Offset, Bytes)] {
        let all = self.logs.get(&tp).map_or(&[][..], |log| &log.batches);
        &all[all.partition_point(|(end, _)| *end <= from)..]
    }

    /// Stores a producer's batch. A topic exists once its creation counts in the journal.
    pub(super) fn produce(
        &mut self,
        ctx: &mut Ctx<'_>,
        place: &Place,
        partition: i32,
        batch: &[u8],
    ) -> Answer {
        let topic = ctx.oracle.replay.node().find_topic(place.as_ref()).ok();
        let Some((topic, log)) = topic.and_then(|topic| Some((topic.id, topic.log(partition)?))) else {
            return Answer::Refused(ErrorCode::UnknownTopicOrPartition);
        };
        let Some(bounds) = self.report((topic, partition), ctx.world.elapsed_ms()) else {
            return Answer::Refused(ErrorCode::NotLeaderOrFollower);
        };
        let mut batch = batch.to_vec();
        patch(&mut batch, bounds.end, -1);
        let header = BatchHeader::parse(&batch).expect("the model's producers send whole batches");
        let batch = Bytes::from(batch);
        let batches = &mut self.logs.entry((topic, partition)).or_default().batches;
        batches.push((header.next_offset(), batch.clone()));
        self.told += 1;
        let entry = Entry::Batch(log, bounds.end, BatchFacts::from(&header), batch);
        ctx.oracle.replay.appended(self.told, entry);
        ctx.committed(self.told, false);
        Answer::Produced {
            topic,
            base_offset: bounds.end,
            log_start: bounds.start,
        }
    }

    /// Moves a log's start, as DeleteRecords and retention do. The node is not told.
    pub(super) fn delete_records(&mut self, ctx: &mut Ctx<'_>, tp: Tp, offset: Offset) -> Answer {
        let Some(bounds) = self.report(tp, ctx.world.elapsed_ms()) else {
            return Answer::Refused(ErrorCode::NotLeaderOrFollower);
        };
        let start = if offset < 0 { bounds.end } else { offset }.clamp(bounds.start, bounds.end);
        self.logs.entry(tp).or_default().start = start;
        ctx.oracle.log_start.allow(tp, start);
        ctx.saw(Sight::RecordsDeleted);
        Answer::Done {
            low_watermark: Some(start),
        }
    }

    /// Returns the log start offset and the end of the state partition.
    pub(super) fn state_bounds(&self) -> (i64, i64) {
        (self.state_start, self.state.len() as i64)
    }

    /// Returns at most `count` records of the state partition; `None` if the offset is out of range.
    pub(super) fn read_state(&self, offset: i64, count: usize) -> Option<Vec<(i64, Vec<u8>)>> {
        let rest = self.state.get(usize::try_from(offset).ok()?..)?;
        (offset >= self.state_start).then(|| (offset..).zip(rest.iter().take(count).cloned()).collect())
    }

    /// Returns the offset of the latest claim.
    pub(super) fn term(&self) -> i64 {
        self.term
    }

    pub(super) fn trim_state(&mut self, offset: i64) {
        self.state_start = self.state_start.max(offset);
    }

    /// Stores a record in the state partition, whoever sends it. Returns its offset.
    pub(super) fn append_state(&mut self, ctx: &mut Ctx<'_>, value: Vec<u8>, meaning: &Meaning) -> i64 {
        let offset = self.state.len() as i64;
        self.state.push(value);
        match meaning {
            Meaning::Claim => {
                ctx.world.trace(format_args!("kafka: a claim at {offset}"));
                self.term = offset;
            }
            Meaning::Entries(write) if write.term != self.term => ctx.saw(Sight::VoidWriteStored),
            Meaning::Entries(write) if write.upto <= self.counted(write.life) => {
                ctx.saw(Sight::WriteStoredTwice);
            }
            Meaning::Entries(write) => self.count(ctx, write),
            Meaning::Other => {}
        }
        offset
    }

    /// Returns the last entry of a node that is in every replay.
    pub(super) fn counted(&self, life: u64) -> Lsn {
        self.counted.get(&life).copied().unwrap_or_default()
    }

    fn count(&mut self, ctx: &mut Ctx<'_>, write: &Write) {
        ctx.world.trace(format_args!(
            "kafka: node {} counts up to {}",
            write.life, write.upto
        ));
        self.counted.insert(write.life, write.upto);
        for (_, entry) in &write.entries {
            self.told += 1;
            ctx.oracle.replay.appended(self.told, entry.clone());
        }
        ctx.committed(self.told, false);
    }
}
