//! Loads: reads of the batches that readers have demanded, from a broker or from the disk tier.
//!
//! Loads never wait for new records, and have connections of their own: behind a long poll a read takes as long as that.
//! For the same reason those that a broker is slow to serve, as from tiered storage, are kept apart from the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Logs;
use super::responses::{FETCH_VERSIONS, RESPONSE_BYTES_MAX, Sent, fetch_request};
use super::table::{Speed, Table};
use super::throttling::Read;
use crate::Failure;
use crate::cluster::{TIMEOUT, Target};

/// Loads in flight per broker, and from the disk tier.
const LOADS_MAX: usize = 2;

/// Loads in flight to a broker whose link carries the largest ones: in Kafka, on the link, and being verified.
const FAST_LOADS_MAX: usize = 3;

/// Slow loads in flight per broker, beside the others.
const SLOW_LOADS_MAX: usize = 16;

/// A load is slow if the first byte of its response takes so long. A narrow link delays only the later ones.
const SLOW_FROM: Duration = Duration::from_millis(150);

/// The pause after a load that brought nothing.
const EMPTY_PAUSE: Duration = Duration::from_millis(20);

/// The size of the first load from a broker, and of the smallest.
const LOAD_BYTES_MIN: usize = 1 << 20;

/// The time that the transfer of a load should take at most. Its readers get nothing of it before its last byte.
const LOAD_TIME: Duration = Duration::from_secs(1);

/// Returns the size of the next load, after one of size `asked` whose `received` bytes took so long.
fn next_load_bytes(asked: usize, received: usize, took: Duration) -> usize {
    let fitting = (received as f64 * LOAD_TIME.div_duration_f64(took)) as usize;
    // A small response that was quick says nothing about the link.
    let next = if took <= LOAD_TIME {
        fitting.max(asked)
    } else {
        fitting
    };
    next.clamp(LOAD_BYTES_MIN, RESPONSE_BYTES_MAX as usize)
}

/// Deals demands out to at most `slots` loads, but to no more than they can fill with `load_bytes` each. In a single
/// load they would all wait for a response that has room for few of them.
fn deal(all: &[Sent], load_bytes: usize, slots: usize) -> Vec<Vec<Sent>> {
    let bytes: usize = all.iter().map(|sent| sent.bytes).sum();
    let count = bytes.div_ceil(load_bytes).max(1).min(slots).min(all.len());
    let hand = |first| all.iter().skip(first).step_by(count).copied().collect();
    (0..count).map(hand).collect()
}

/// Where a load comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Disk,
    Broker(i32, Speed),
}

impl Origin {
    pub(super) fn speed(self) -> Speed {
        match self {
            Self::Disk => Speed::Prompt,
            Self::Broker(_, speed) => speed,
        }
    }

    /// Divides demands into the loads that may start while so many are `running`.
    pub(super) fn loads(self, table: &Table, due: &[Sent], running: usize) -> Vec<Vec<Sent>> {
        let largest = RESPONSE_BYTES_MAX as usize;
        match self {
            // Kafka may read only one partition of a Fetch from tiered storage, and all others wait for that.
            Self::Broker(_, Speed::Slow) => {
                let loads = due.chunks(due.len().div_ceil(SLOW_LOADS_MAX).max(1));
                loads
                    .take(SLOW_LOADS_MAX.saturating_sub(running))
                    .map(<[Sent]>::to_vec)
                    .collect()
            }
            Self::Broker(broker, _) if table.load_bytes.get(&broker) == Some(&largest) => {
                deal(due, largest, FAST_LOADS_MAX.saturating_sub(running))
            }
            Self::Broker(..) | Self::Disk => deal(due, largest, usize::from(running < LOADS_MAX)),
        }
    }
}

impl Logs {
    /// Returns the first open demands of each partition, by origin and whether they are unstable. A partition has one
    /// load of each speed in flight, since that most likely brings what its other readers want too.
    pub(super) fn due_loads(&self, table: &mut Table, now: Instant) -> BTreeMap<(Origin, bool), Vec<Sent>> {
        let Table {
            partitions,
            demanded,
            cache,
            ..
        } = table;
        demanded.retain(|log| {
            let Some(partition) = partitions.get_mut(log) else {
                return false;
            };
            let start = partition.bounds.map_or(0, |bounds| bounds.start);
            partition
                .demands
                .retain(|demand| demand.offset >= start && !cache.covers(demand.lane, demand.offset));
            !(partition.demands.is_empty() && partition.loading.is_empty())
        });
        let mut loads: BTreeMap<_, Vec<Sent>> = BTreeMap::new();
        for partition in table.demanded.iter().filter_map(|log| table.partitions.get(log)) {
            let may_fetch =
                partition.may_fetch(now) && (self.cluster.rack.is_none() || partition.replica.was_chosen());
            let mut taken = partition.loading.clone();
            for demand in &partition.demands {
                let is_on_disk = self
                    .spill
                    .as_ref()
                    .is_some_and(|spill| spill.covers(demand.lane, demand.offset));
                let from = match partition.source(demand.lane.is_unstable).filter(|_| may_fetch) {
                    _ if is_on_disk => Origin::Disk,
                    // A throttled broker is slow too, but more loads would not help.
                    Some(broker)
                        if demand.offset < partition.slow_below
                            && table.throttle_at(now, broker).is_none() =>
                    {
                        Origin::Broker(broker, Speed::Slow)
                    }
                    Some(broker) => Origin::Broker(broker, Speed::Prompt),
                    None => continue,
                };
                if taken
                    .iter()
                    .all(|(speed, offset)| *speed != from.speed() && *offset != demand.offset)
                {
                    taken.push((from.speed(), demand.offset));
                    let sent = Sent::to_source(
                        demand.lane,
                        partition,
                        demand.offset,
                        partition.whole_batches(demand.bytes),
                    );
                    loads
                        .entry((from, demand.lane.is_unstable))
                        .or_default()
                        .push(sent);
                }
            }
        }
        loads
    }

    pub(super) async fn load(self: &Arc<Self>, from: Origin, all: Vec<Sent>) {
        match from {
            Origin::Broker(broker, _) => self.load_from_broker(broker, &all).await,
            Origin::Disk => {
                for sent in all.iter().copied() {
                    let logs = Arc::clone(self);
                    let read = move || Some(logs.spill.as_ref()?.read(sent.lane, sent.offset, sent.bytes));
                    let chunks = tokio::task::spawn_blocking(read).await.ok().flatten();
                    self.restore(&sent, chunks.unwrap_or_default()).await;
                }
            }
        }
        let mut table = self.table();
        for sent in &all {
            let is_met = table.cache.covers(sent.lane, sent.offset);
            let Some(partition) = table.partitions.get_mut(&sent.lane.log) else {
                continue;
            };
            partition.loading.retain(|(speed, _)| *speed != from.speed());
            // One that a full response left out stays. One that failed is repeated by its reader, if that is still there.
            let is_read = partition.read_at.is_some_and(|at| self.now() - at < TIMEOUT);
            if is_met || partition.leader.is_none() || !is_read {
                partition
                    .demands
                    .retain(|demand| demand.lane != sent.lane || demand.offset != sent.offset);
            }
        }
    }

    async fn load_from_broker(self: &Arc<Self>, broker: i32, all: &[Sent]) {
        let mut request = fetch_request(all.iter(), all.iter().any(|sent| sent.lane.is_unstable));
        let asked = {
            let mut table = self.table();
            let asked = table.load_bytes.get(&broker).copied().unwrap_or(LOAD_BYTES_MIN);
            let first = all.first().and_then(|sent| sent.partition(&mut table));
            let rounded = first.map_or(asked, |partition| partition.whole_batches(asked));
            request.max_bytes = rounded.min(RESPONSE_BYTES_MAX as usize) as i32;
            asked
        };
        let sent_at = self.now();
        let response = self
            .loader
            .timed_call(Target::Broker(broker), FETCH_VERSIONS, &request, 2 * TIMEOUT)
            .await;
        match response.and_then(|timed| Failure::check(timed.0.error_code).map(|()| timed)) {
            Ok((response, delay)) => {
                let sent = all.iter().map(|sent| (sent.key, *sent)).collect();
                let took = (self.now() - sent_at).saturating_sub(delay);
                let received = self.take(broker, Read::Load, &sent, sent_at, response).await;
                self.note_delay(all, delay);
                self.table()
                    .load_bytes
                    .insert(broker, next_load_bytes(asked, received, took));
                match received {
                    0 => self.cluster.runtime.wait(EMPTY_PAUSE).await,
                    bytes if bytes < request.max_bytes as usize / 2 => self.note_left_out(all),
                    _ => {}
                }
            }
            Err(failure) => all.iter().for_each(|sent| self.failed(sent, &failure)),
        }
    }

    /// Expects the loads that continue these to be as slow or as prompt.
    fn note_delay(&self, all: &[Sent], delay: Duration) {
        let mut table = self.table();
        for sent in all {
            let next = (delay >= SLOW_FROM).then(|| {
                table
                    .cache
                    .gap_within(sent.lane, sent.offset, usize::MAX)
                    .unwrap_or(sent.offset)
            });
            if let Some(partition) = sent.partition(&mut table) {
                partition.slow_below = match next {
                    Some(next) => partition.slow_below.max(next.saturating_add(1)),
                    None => partition.slow_below.min(sent.offset),
                };
            }
        }
    }

    /// Enlarges the loads of partitions that a response with room has left out: their next batch did not fit. Otherwise
    /// each response would serve only its first partition.
    fn note_left_out(&self, all: &[Sent]) {
        let mut table = self.table();
        for sent in all {
            if !table.cache.covers(sent.lane, sent.offset)
                && let Some(partition) = sent.partition(&mut table)
            {
                partition.expect_larger_batch(sent.bytes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_core::ids::LogId;

    use super::super::Sizes;
    use super::super::table::{Demand, Partition};
    use super::*;
    use crate::cluster::Cluster;

    #[test]
    fn demands_that_fill_several_loads_are_dealt_out() {
        let partition = Partition::new("t".into(), Default::default(), 0, None);
        let all = [0, 1, 2, 3, 4].map(|offset| Sent {
            offset,
            bytes: 10,
            ..Sent::without_records(LogId(1), &partition)
        });
        let dealt = |load_bytes, slots| {
            let loads = deal(&all, load_bytes, slots).into_iter();
            Vec::from_iter(loads.map(|load| Vec::from_iter(load.iter().map(|sent| sent.offset))))
        };
        assert_eq!(dealt(50, 3), [[0, 1, 2, 3, 4]]);
        assert_eq!(dealt(10, 2), [vec![0, 2, 4], vec![1, 3]]);
        assert!(dealt(10, 0).is_empty());
    }

    #[test]
    fn a_slow_load_holds_up_neither_later_offsets_nor_other_partitions() {
        let sizes = Sizes {
            memory_bytes: 1 << 20,
            disk: None,
            bytes_per_second: 0,
        };
        let logs = Logs::new(Cluster::new(&[], Default::default(), 0), &sizes);
        for (log, offsets) in [(1, &[0, 900][..]), (2, &[0]), (3, &[0])] {
            let mut partition = Partition::new("t".into(), Default::default(), 0, None);
            partition.leader = Some(1);
            let sent = Sent::without_records(LogId(log), &partition);
            logs.table().partitions.insert(LogId(log), partition);
            logs.note_delay(&[sent], SLOW_FROM);
            if log == 3 {
                logs.note_delay(&[sent], Duration::ZERO);
            }
            for &offset in offsets {
                logs.table().demand(Demand {
                    lane: sent.lane,
                    offset,
                    bytes: 1,
                });
            }
        }
        let mut table = logs.table();
        let due = logs.due_loads(&mut table, logs.now());
        let loads = due
            .iter()
            .flat_map(|((origin, _), sent)| origin.loads(&table, sent, 0));
        let loads = Vec::from_iter(
            loads.map(|load| Vec::from_iter(load.iter().map(|sent| (sent.lane.log.0, sent.offset)))),
        );
        assert_eq!(loads, [vec![(1, 900), (3, 0)], vec![(1, 0)], vec![(2, 0)]]);
    }

    #[test]
    fn a_load_is_as_large_as_the_link_carries_in_a_second() {
        let next = |asked: usize, received: usize, ms| {
            next_load_bytes(asked << 20, received << 20, Duration::from_millis(ms)) >> 20
        };
        assert_eq!([next(1, 1, 0), next(1, 1, 250), next(8, 0, 5)], [8, 4, 8]);
        assert_eq!([next(8, 8, 4_000), next(8, 8, 60_000)], [2, 1]);
    }
}
