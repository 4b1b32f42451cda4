//! Reads runs of consecutive records, spread over each backlog and the newest records. The records of one entity
//! often lie close together, and single ones would not show that its id repeats.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use anabranch_wire::batch::{BatchError, Record, records};

use super::{SurveyedRecord, TopicSample};
use crate::history::Partition;
use crate::partition_sample::{DECOMPRESS, Fetched};
use crate::sample::{BATCH_BYTES_ASSUMED, FETCHES_MAX};

/// The bytes that one Fetch should ask for.
pub const FETCH_BYTES: i32 = 128 << 10;

/// A topic is read in so many runs of so many records.
const RUNS: usize = 32;
const RUN_RECORDS: u64 = 256;

/// Only so many partitions of a topic are read: those with the most lag.
const PARTITIONS_MAX: usize = 16;

/// Bound the memory of all decompressed records, and of those of one run.
const KEPT_BYTES_MAX: usize = 64 << 20;
const RUN_BYTES_MAX: usize = 1 << 20;

/// The memory of a record or header beside its bytes.
const OVERHEAD_BYTES: usize = 96;

/// A partition that may be sampled.
#[derive(Clone, Debug)]
pub struct Log {
    /// Its index.
    pub index: i32,
    /// From its start to its last stable offset.
    pub offsets: Range<u64>,
    /// The lowest committed offset of the groups in question.
    pub committed: Option<u64>,
}

impl Log {
    /// Returns the offset that the groups read next.
    pub fn position(&self) -> u64 {
        self.committed.unwrap_or(0).max(self.offsets.start)
    }

    /// Returns the number of offsets from there on.
    pub fn lag(&self) -> u64 {
        self.offsets.end.saturating_sub(self.position())
    }

    /// Returns up to `count` runs, which must be at least two. The first has the newest records, and the second
    /// the oldest.
    fn runs(&self, count: u64) -> Vec<Run> {
        let end = self.offsets.end;
        let start = end
            .saturating_sub(self.lag().max(count * RUN_RECORDS))
            .max(self.offsets.start);
        let newest = end.saturating_sub(RUN_RECORDS).max(start);
        let step = (newest - start).div_ceil(count - 1).max(RUN_RECORDS);
        let older =
            (0..count - 1).map(|index| start + index * step..(start + (index + 1) * step).min(newest));
        let ranges = std::iter::once(newest..end).chain(older);
        ranges
            .map(|unread| Run {
                unread,
                records: 0,
                bytes: 0,
            })
            .collect()
    }
}

/// The first records of a range of offsets.
struct Run {
    unread: Range<u64>,
    records: u64,
    bytes: usize,
}

impl Run {
    fn is_open(&self) -> bool {
        !self.unread.is_empty() && self.records < RUN_RECORDS && self.bytes < RUN_BYTES_MAX
    }
}

/// A partition with runs to read. The first is next.
struct Pending {
    at: Partition,
    runs: Vec<Run>,
}

/// The samples of several topics.
#[derive(Debug, Default)]
pub struct Survey {
    /// By name.
    pub topics: BTreeMap<String, TopicSample>,
    /// The bytes of all responses' batches.
    pub bytes: u64,
    kept_bytes: usize,
}

impl Survey {
    /// Samples topics within a budget of bytes. `fetch` gets partitions with offsets, and returns a response or an
    /// error for each, or `None` to stop. Every topic gets a first read before any gets a second.
    pub fn take(
        topics: BTreeMap<String, Vec<Log>>,
        budget: u64,
        mut fetch: impl FnMut(&[(Partition, u64)]) -> Option<Vec<Result<Fetched, String>>>,
    ) -> Self {
        let mut survey = Self::default();
        let mut queue = survey.plan(topics);
        let mut largest = BATCH_BYTES_ASSUMED;
        while !queue.is_empty() && survey.bytes + largest <= budget && survey.kept_bytes < KEPT_BYTES_MAX {
            let room = ((budget - survey.bytes) / largest).min(FETCHES_MAX as u64) as usize;
            let next = queue.iter().take(room);
            let places = Vec::from_iter(next.map(|one| (one.at.clone(), one.runs[0].unread.start)));
            let Some(responses) = fetch(&places) else { break };
            let asked = Vec::from_iter(queue.drain(..places.len()));
            for (mut pending, response) in asked.into_iter().zip(responses) {
                let added = response.and_then(|fetched| {
                    largest = largest.max(fetched.batches.len() as u64);
                    survey
                        .add(&mut pending, &fetched)
                        .map_err(|error| error.to_string())
                });
                if let Err(why) = added {
                    survey.topics.entry(pending.at.topic).or_default().error = Some(why);
                } else if !pending.runs.is_empty() {
                    queue.push_back(pending);
                }
            }
        }
        for pending in queue {
            let sample = survey.topics.entry(pending.at.topic).or_default();
            if sample.records.is_empty() && sample.error.is_none() {
                sample.error = Some("the bytes or the time for the sample were used up".to_owned());
            }
        }
        survey
    }

    fn plan(&mut self, topics: BTreeMap<String, Vec<Log>>) -> VecDeque<Pending> {
        let mut ranked = Vec::new();
        for (topic, mut logs) in topics {
            logs.retain(|log| !log.offsets.is_empty());
            logs.sort_by_key(|log| Reverse(log.lag()));
            logs.truncate(PARTITIONS_MAX);
            for (rank, log) in logs.iter().enumerate() {
                let at = Partition {
                    topic: topic.clone(),
                    index: log.index,
                };
                let runs = log.runs((RUNS / logs.len()) as u64);
                ranked.push(((rank, Reverse(log.lag())), Pending { at, runs }));
            }
            let sample = self.topics.entry(topic.clone()).or_default();
            sample.lags = logs.iter().map(|log| (log.index, log.lag())).collect();
            sample.positions = logs.iter().map(|log| (log.index, log.position())).collect();
            sample.topic = topic;
        }
        ranked.sort_by_key(|(priority, _)| *priority);
        ranked.into_iter().map(|(_, pending)| pending).collect()
    }

    /// Adds the response for a partition's first run to every run that it continues.
    fn add(&mut self, pending: &mut Pending, fetched: &Fetched) -> Result<(), BatchError> {
        self.bytes += fetched.batches.len() as u64;
        let sample = self.topics.entry(pending.at.topic.clone()).or_default();
        let from = pending.runs[0].unread.start;
        for batch in fetched.whole_batches()? {
            let covered =
                from.min(batch.header.base_offset.max(0) as u64)..batch.header.next_offset().max(0) as u64;
            let runs = pending.runs.iter_mut();
            let mut runs =
                Vec::from_iter(runs.filter(|run| run.is_open() && covered.contains(&run.unread.start)));
            if !runs.is_empty() && !batch.is_aborted && !batch.header.is_control() {
                let set = records(batch.bytes, &DECOMPRESS)?;
                for record in &set {
                    let record = record?;
                    let offset = set.offset_of(&record) as u64;
                    let Some(run) = runs
                        .iter_mut()
                        .find(|run| run.unread.contains(&offset) && run.is_open())
                    else {
                        continue;
                    };
                    let bytes = record.raw.len() + OVERHEAD_BYTES * (1 + record.headers.into_iter().count());
                    self.kept_bytes += bytes;
                    if self.kept_bytes > KEPT_BYTES_MAX {
                        return Ok(());
                    }
                    run.records += 1;
                    run.bytes += bytes;
                    let rest_of_run = offset..run.unread.end;
                    let timestamp_ms = set.timestamp_of(&record);
                    sample
                        .records
                        .push(copy(pending.at.index, rest_of_run, timestamp_ms, &record));
                }
            }
            for run in runs {
                run.unread.start = covered.end;
            }
        }
        if pending.runs[0].unread.start == from {
            pending.runs[0].unread.end = from;
            sample.error = Some(format!(
                "the broker returned no record at offset {from} of {}",
                pending.at
            ));
        }
        pending.runs.rotate_left(1);
        pending.runs.retain(Run::is_open);
        Ok(())
    }
}

/// Copies a record. `rest_of_run` begins at its offset.
fn copy(partition: i32, rest_of_run: Range<u64>, timestamp_ms: i64, record: &Record<'_>) -> SurveyedRecord {
    let headers = record.headers.into_iter().flatten();
    SurveyedRecord {
        partition,
        offset: rest_of_run.start,
        run_end: rest_of_run.end,
        timestamp_ms,
        key: record.key.map(<[u8]>::to_vec),
        value: record.value.map(<[u8]>::to_vec),
        headers: headers
            .map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)))
            .collect(),
    }
}
