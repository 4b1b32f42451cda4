//! What is known of each upstream partition, and what its readers want next.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::ObservedBounds;
use anabranch_wire::ErrorCode;
use anabranch_wire::prim::Uuid;
use bytes::Bytes;
use tokio::time::Instant;

use super::cache::Cache;
use super::epochs::Epochs;
use super::freshness::Freshness;
use super::ranges::Lane;
use super::replicas::ReadReplica;
use super::throttling::Throttle;

/// The end of a log is followed for so long after a reader was there.
const FOLLOW_FOR: Duration = Duration::from_secs(5);

/// A partition counts as read, or as split, for so long after such a fetch.
pub(super) const ACTIVE_FOR: Duration = Duration::from_secs(60);

/// Bytes that one load asks for of one partition, at least and at most.
const PORTION_BYTES: (usize, usize) = (32 << 10, 4 << 20);

/// Bytes that stay behind the lone readers of backlogs, over all partitions.
const KEPT_BYTES: usize = 16 << 20;

/// Demands that wait for one partition. A reader repeats its demand until it is met.
const DEMANDS_MAX: usize = 64;

/// Batches that a reader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) lane: Lane,
    pub(super) offset: Offset,
    pub(super) bytes: usize,
}

/// How soon a broker is expected to respond to a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Speed {
    Prompt,
    Slow,
}

/// The long poll at the end of a log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail {
    pub(super) offset: Offset,
    pub(super) until: Instant,
    /// Whether its last poll succeeded.
    pub(super) is_live: bool,
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) topic: Arc<str>,
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    pub(super) bounds: Option<ObservedBounds>,
    pub(super) epochs: Epochs,
    pub(super) freshness: Freshness,
    /// Counts truncations and changes of the leader epoch. A response to a request from before one is dropped.
    pub(super) generation: u64,
    pub(super) leader: Option<i32>,
    pub(super) replica: ReadReplica,
    /// No fetch is sent before this moment, after one that failed.
    pub(super) retry_at: Option<Instant>,
    /// The error of the last fetch, if waiting does not cure it.
    pub(super) error: Option<ErrorCode>,
    pub(super) read_at: Option<Instant>,
    pub(super) split_at: Option<Instant>,
    /// When a Fetch last found its batches missing.
    pub(super) missed_at: Option<Instant>,
    /// When a client last read above the last stable offset.
    unstable_read_at: Option<Instant>,
    /// Where the last Fetch began, and when one last began before its predecessor: then there are several readers.
    read_from: Offset,
    shared_at: Option<Instant>,
    /// What a lone reader no longer needs once it has taken the end of its backlog.
    passed: Option<Offset>,
    pub(super) tail: Option<Tail>,
    pub(super) demands: VecDeque<Demand>,
    /// Its loads in flight: at most one of each speed.
    pub(super) loading: Vec<(Speed, Offset)>,
    /// Loads below this offset are taken for slow, since tiered storage has the beginning of a log.
    pub(super) slow_below: Offset,
    /// When a load last brought batches, as a count of loads.
    pub(super) served: u64,
    /// Means of the last load; 0 before it.
    pub(super) batch_bytes: usize,
    pub(super) offset_bytes: f64,
}

impl Partition {
    pub(super) fn new(topic: Arc<str>, topic_id: Uuid, index: i32, bounds: Option<ObservedBounds>) -> Self {
        Self {
            topic,
            topic_id,
            index,
            bounds,
            epochs: Epochs::new(-1),
            freshness: Freshness::default(),
            generation: 0,
            leader: None,
            replica: ReadReplica::default(),
            retry_at: None,
            error: None,
            read_at: None,
            split_at: None,
            missed_at: None,
            unstable_read_at: None,
            read_from: 0,
            shared_at: None,
            passed: None,
            tail: None,
            demands: VecDeque::new(),
            loading: Vec::new(),
            slow_below: 0,
            served: 0,
            batch_bytes: 0,
            offset_bytes: 0.0,
        }
    }

    /// Returns the broker to read from; `None` while the leader is not known.
    pub(super) fn source(&self, is_unstable: bool) -> Option<i32> {
        let leader = self.leader?;
        Some(self.replica.follower().filter(|_| !is_unstable).unwrap_or(leader))
    }

    /// Voids the requests in flight, and the choice of a follower, which may still have what the leader has lost.
    pub(super) fn next_generation(&mut self) {
        self.generation += 1;
        self.replica = ReadReplica::default();
    }

    /// Returns whether a client has fetched it recently.
    pub(super) fn is_read(&self, now: Instant) -> bool {
        self.read_at
            .is_some_and(|at| now.saturating_duration_since(at) < ACTIVE_FOR)
    }

    pub(super) fn may_fetch(&self, now: Instant) -> bool {
        self.retry_at.is_none_or(|at| at <= now)
    }

    /// Returns the high watermark if a transaction is open, and a client reads past its beginning.
    pub(super) fn unstable_end(&self, now: Instant) -> Option<Offset> {
        let bounds = self
            .bounds
            .filter(|bounds| bounds.last_stable < bounds.high_watermark)?;
        (now < self.unstable_read_at? + ACTIVE_FOR).then_some(bounds.high_watermark)
    }

    /// Notes a Fetch. Returns whether its reader is the only one, and is not at the end of the log.
    fn is_read_alone(&mut self, now: Instant, from: Offset) -> bool {
        if from < std::mem::replace(&mut self.read_from, from) {
            self.shared_at = Some(now);
        }
        let is_recent =
            |at: Option<Instant>| at.is_some_and(|at| now.saturating_duration_since(at) < ACTIVE_FOR);
        !is_recent(self.shared_at) && !is_recent(self.split_at) && self.tail.is_none()
    }

    /// Makes the next load larger, after one of `bytes` that had no room for a batch.
    pub(super) fn expect_larger_batch(&mut self, bytes: usize) {
        self.batch_bytes = self.batch_bytes.max(bytes.saturating_mul(2).min(PORTION_BYTES.1));
    }

    /// Rounds a size to whole batches, since Kafka fills the rest with a partial batch that is read again.
    pub(super) fn whole_batches(&self, bytes: usize) -> usize {
        match self.batch_bytes {
            0 => bytes,
            batch => (bytes / batch).max(1) * batch + batch / 32,
        }
    }

    /// Takes bounds that Kafka has reported. Returns whether they are news.
    pub(super) fn observe(&mut self, reported: ObservedBounds) -> bool {
        let merged = self.bounds.unwrap_or_default().merged(reported);
        self.bounds.replace(merged) != Some(merged)
    }
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) partitions: BTreeMap<LogId, Partition>,
    pub(super) cache: Cache,
    /// Those with a demand or a load in flight.
    pub(super) demanded: BTreeSet<LogId>,
    /// Those with a tail.
    pub(super) followed: BTreeSet<LogId>,
    /// Those whose leader is to confirm them.
    pub(super) unconfirmed: BTreeSet<LogId>,
    /// The size of the next load from each broker.
    pub(super) load_bytes: BTreeMap<i32, usize>,
    /// The cause and the end of the last pause in the reads from each broker.
    pub(super) pauses: BTreeMap<i32, (Throttle, Instant)>,
    pub(super) loads: u64,
    /// Whether there is something to do for the task that sends fetches.
    pub(super) has_news: bool,
    /// The most partitions that had demands at once, recently.
    pub(super) breadth: usize,
    /// The most bytes that one round of loads asks for over all partitions.
    round_bytes_max: usize,
}

impl Table {
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self {
            partitions: BTreeMap::new(),
            cache: Cache::new(cache_bytes),
            demanded: BTreeSet::new(),
            followed: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            load_bytes: BTreeMap::new(),
            pauses: BTreeMap::new(),
            loads: 0,
            has_news: false,
            breadth: 1,
            round_bytes_max: usize::MAX,
        }
    }

    /// Keeps loads to half a second of a limit on reads; 0 is no limit. A partition's other readers wait until a load is
    /// paid for, also those of its newest records.
    pub(super) fn with_rate(mut self, bytes_per_second: u64) -> Self {
        if bytes_per_second > 0 {
            self.round_bytes_max = usize::try_from(bytes_per_second / 2).unwrap_or(usize::MAX);
        }
        self
    }

    /// Returns the bytes to load of one partition, such that what is loaded ahead for all fits into the cache.
    pub(super) fn portion(&self) -> usize {
        let readers = self.breadth.max(self.demanded.len()).max(1);
        let round_bytes = self.round_bytes_max.min(self.cache.bytes_max() / 8);
        (round_bytes / readers).clamp(PORTION_BYTES.0, PORTION_BYTES.1)
    }

    /// Reads from memory, and demands what is missing. A reader that `goes_on` has the next batches loaded ahead.
    pub(super) fn read(
        &mut self,
        now: Instant,
        log: LogId,
        offsets: std::ops::Range<Offset>,
        (bytes_max, goes_on): (usize, bool),
    ) -> Option<Vec<Bytes>> {
        let bounds = self.partitions.get(&log)?.bounds?;
        let lane = Lane {
            log,
            is_unstable: offsets.start >= bounds.last_stable,
        };
        let portion = self.portion();
        let partition = self.partitions.get_mut(&log)?;
        if goes_on && lane.is_unstable {
            partition.unstable_read_at = Some(now);
        }
        // A lone reader of a backlog must not push out what others need, and its memory is cheaper used again.
        let is_alone = goes_on && partition.is_read_alone(now, offsets.start) && partition.offset_bytes > 0.0;
        let kept = (portion.min(KEPT_BYTES / self.breadth) as f64 / partition.offset_bytes) as Offset;
        partition.passed = None;
        if is_alone {
            self.cache.drop_below(lane, offsets.start.saturating_sub(kept));
        }
        let Some((slices, reached)) = self.cache.read(lane, offsets.clone(), bytes_max) else {
            if goes_on {
                partition.missed_at = Some(now);
            }
            let bytes = if goes_on { portion } else { bytes_max.min(portion) };
            self.demand(Demand {
                lane,
                offset: offsets.start,
                bytes,
            });
            return None;
        };
        if goes_on && reached >= bounds.last_stable {
            partition.passed = is_alone.then(|| reached.saturating_sub(kept));
            self.follow(log, now);
        } else if goes_on
            && let Some(offset) = self.cache.gap_within(lane, reached, 2 * portion)
            && offset < bounds.last_stable
        {
            self.demand(Demand {
                lane,
                offset,
                bytes: portion,
            });
        }
        Some(slices)
    }

    pub(super) fn demand(&mut self, demand: Demand) {
        let Some(partition) = self.partitions.get_mut(&demand.lane.log) else {
            return;
        };
        let is_same = |other: &Demand| (other.lane, other.offset) == (demand.lane, demand.offset);
        let is_at_tail = partition.tail.is_some_and(|tail| tail.offset == demand.offset);
        if (is_at_tail && !demand.lane.is_unstable)
            || partition.demands.len() >= DEMANDS_MAX
            || partition.demands.iter().any(is_same)
        {
            return;
        }
        partition.demands.push_back(demand);
        self.demanded.insert(demand.lane.log);
        self.breadth = self.breadth.max(self.demanded.len());
        self.has_news = true;
    }

    /// Notes a Fetch at the end of a log. A reader of many partitions takes most of its backlog in last reads.
    pub(super) fn note_at_end(&mut self, log: LogId) {
        if let Some(passed) = self.partitions.get_mut(&log).and_then(|one| one.passed.take()) {
            self.cache.drop_below(
                Lane {
                    log,
                    is_unstable: false,
                },
                passed,
            );
        }
    }

    /// Keeps a long poll at the end of a log, for a reader that waits there until `until`.
    pub(super) fn follow(&mut self, log: LogId, until: Instant) {
        let Some(partition) = self.partitions.get_mut(&log) else {
            return;
        };
        let Some(bounds) = partition.bounds else { return };
        let tail = partition.tail.get_or_insert(Tail {
            offset: bounds.last_stable,
            until,
            is_live: false,
        });
        tail.until = tail.until.max(until + FOLLOW_FOR);
        self.has_news |= self.followed.insert(log);
    }

    /// Stops following the logs that have no reader at their end, and confirming those that no Fetch waits for.
    pub(super) fn expire(&mut self, now: Instant) {
        self.unconfirmed.retain(|log| {
            self.partitions
                .get_mut(log)
                .is_some_and(|partition| partition.freshness.is_wanted(now))
        });
        self.followed.retain(|log| {
            self.partitions.get_mut(log).is_some_and(|partition| {
                partition.tail.take_if(|tail| tail.until <= now);
                partition.tail.is_some()
            })
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::batches::Chunk;
    use super::*;

    const LOG: LogId = LogId(1);
    const LANE: Lane = Lane {
        log: LOG,
        is_unstable: false,
    };

    /// Returns a table with 100 chunks of 1,000 offsets, of which a portion is 4.
    fn filled() -> Table {
        let mut table = Table::new(1 << 30);
        let bounds = ObservedBounds {
            start: 0,
            last_stable: 1 << 20,
            high_watermark: 1 << 20,
            end: 1 << 20,
        };
        let mut partition = Partition::new("t".into(), Uuid::default(), 0, Some(bounds));
        partition.offset_bytes = PORTION_BYTES.1 as f64 / 4_000.0;
        table.partitions.insert(LOG, partition);
        for first in (0..100_000).step_by(1_000) {
            let (offsets, bytes) = (first..first + 1_000, Bytes::new());
            table
                .cache
                .insert(LANE, Chunk { offsets, bytes }, &mut Vec::new());
        }
        table
    }

    #[test]
    fn batches_behind_a_reader_stay_only_if_another_may_need_them() {
        let now = Instant::now();
        let read = |table: &mut Table, from| table.read(now, LOG, from..1 << 20, (1, true));

        let mut alone = filled();
        read(&mut alone, 50_500);
        assert!(!alone.cache.covers(LANE, 45_999) && alone.cache.covers(LANE, 46_000));
        read(&mut alone, 49_000);
        read(&mut alone, 90_000);
        assert!(alone.cache.covers(LANE, 46_000), "a second reader has come");

        let mut split = filled();
        split.partitions.get_mut(&LOG).unwrap().split_at = Some(now);
        read(&mut split, 50_500);
        assert!(split.cache.covers(LANE, 0));
    }

    #[test]
    fn the_end_of_a_backlog_stays_until_its_reader_has_taken_it() {
        let (now, mut table) = (Instant::now(), filled());
        table.partitions.get_mut(&LOG).unwrap().passed = Some(96_000);
        table.read(now, LOG, 0..100_000, (1, true));
        table.note_at_end(LOG);
        assert!(table.cache.covers(LANE, 0), "it has read again");
        table.partitions.get_mut(&LOG).unwrap().passed = Some(96_000);
        table.note_at_end(LOG);
        assert!(!table.cache.covers(LANE, 95_999) && table.cache.covers(LANE, 96_000));
    }

    #[test]
    fn an_open_transaction_is_followed_only_for_a_reader_of_uncommitted_records() {
        let (now, mut table) = (Instant::now(), filled());
        let mut followed = |last_stable, from| {
            let bounds = &mut table.partitions.get_mut(&LOG).unwrap().bounds;
            bounds.as_mut().unwrap().last_stable = last_stable;
            table.read(now, LOG, from..1 << 20, (1, true));
            table.partitions[&LOG].unstable_end(now)
        };
        assert_eq!(
            [followed(10, 9), followed(10, 10), followed(1 << 20, 10)],
            [None, Some(1 << 20), None]
        );
    }

    #[test]
    fn a_load_takes_half_a_second_of_a_limit_on_reads() {
        let portion = |bytes_per_second| Table::new(1 << 30).with_rate(bytes_per_second).portion();
        assert_eq!([portion(0), portion(1 << 30)], [PORTION_BYTES.1; 2]);
        assert_eq!([portion(200_000), portion(1)], [100_000, PORTION_BYTES.0]);
    }

    #[test]
    fn loads_grow_until_a_batch_fits() {
        let mut partition = Partition::new("t".into(), Uuid::default(), 0, None);
        let mut sizes = vec![partition.whole_batches(PORTION_BYTES.0)];
        while let Some(&last) = sizes.last().filter(|last| **last < 100_000) {
            partition.expect_larger_batch(last);
            sizes.push(partition.whole_batches(PORTION_BYTES.0));
        }
        assert_eq!(sizes.len(), 3);
    }
}
