//! The task that turns demands into loads, and keeps one long poll per broker going.
//!
//! Loads never wait for new records, and have connections of their own: behind a long poll a read takes as long as that.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use anabranch_core::ids::LogId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Logs;
use super::ranges::Lane;
use super::responses::{FETCH_VERSIONS, RESPONSE_BYTES_MAX, Sent, fetch_request};
use super::table::Table;
use super::tail::PARTITION_BYTES;
use crate::Failure;
use crate::cluster::{TIMEOUT, Target};
use crate::kafka::Task;

/// Loads in flight per broker, and from the disk tier.
const LOADS_MAX: usize = 2;

/// Loads in flight to a broker whose link carries the largest ones: in Kafka, on the link, and being verified.
const FAST_LOADS_MAX: usize = 3;

/// How soon a partition is looked at again whose fetch has failed.
const TICK: Duration = Duration::from_millis(100);

/// The pause after a load that brought nothing.
const EMPTY_PAUSE: Duration = Duration::from_millis(20);

/// The size of the first load from a broker, and of the smallest.
const LOAD_BYTES_MIN: usize = 1 << 20;

/// The time that a load should take at most. Its readers get nothing of it before its last byte.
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

/// Something that is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    FindLeaders,
    Confirm(i32),
    Tail(i32),
    UnstableTail(i32),
    /// From this broker; `None` is the disk tier.
    Load(Option<i32>),
}

type Jobs = Vec<(Job, oneshot::Receiver<()>)>;

impl Logs {
    /// Sends fetches for as long as it is polled.
    pub async fn run(self: Arc<Self>) {
        let mut jobs = Jobs::new();
        loop {
            let is_busy = self.start_jobs(&mut jobs);
            let done = std::future::poll_fn(|cx| {
                let mut polled = jobs
                    .iter_mut()
                    .enumerate()
                    .map(|(at, job)| Pin::new(&mut job.1).poll(cx).map_ok(|()| at));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            });
            tokio::select! {
                biased;
                done = done => match done {
                    Ok(at) => drop(jobs.remove(at)),
                    // A job has panicked. The caller ends the shard.
                    Err(_) => return,
                },
                () = self.news.notified() => {}
                () = self.cluster.runtime.wait(TICK), if is_busy => {}
            }
        }
    }

    /// Starts what can be started. Returns whether any partition has a reader.
    fn start_jobs(self: &Arc<Self>, jobs: &mut Jobs) -> bool {
        let (now, mut table) = (self.now(), self.table());
        table.expire(now);
        let mut start = |job, task: Task<()>| {
            if jobs.iter().all(|(other, _)| *other != job) {
                jobs.push((job, self.cluster.runtime.spawn(task)));
            }
        };
        let (mut leaderless, mut tails) = (Vec::new(), BTreeSet::new());
        let mut unstable = BTreeMap::<i32, Vec<Sent>>::new();
        for log in table.followed.union(&table.demanded) {
            let Some(partition) = table.partitions.get(log).filter(|one| one.may_fetch(now)) else {
                continue;
            };
            match partition.leader {
                None => leaderless.push(*log),
                Some(leader) if partition.tail.is_some() => {
                    tails.insert(leader);
                    if let Some(end) = partition.unstable_end(now) {
                        let lane = Lane {
                            log: *log,
                            is_unstable: true,
                        };
                        unstable.entry(leader).or_default().push(Sent::new(
                            lane,
                            partition,
                            end,
                            PARTITION_BYTES,
                        ));
                    }
                }
                Some(_) => {}
            }
        }
        let mut unconfirmed = BTreeMap::<i32, Vec<LogId>>::new();
        for log in &table.unconfirmed {
            match table
                .partitions
                .get(log)
                .filter(|one| one.may_fetch(now))
                .map(|one| one.leader)
            {
                Some(Some(leader)) => unconfirmed.entry(leader).or_default().push(*log),
                Some(None) => leaderless.push(*log),
                None => {}
            }
        }
        for (leader, of_leader) in unconfirmed {
            let logs = Arc::clone(self);
            let task = async move {
                let rest = logs.confirm_tails(leader, of_leader).await;
                if !rest.is_empty() {
                    logs.confirm_at(leader, &rest).await;
                }
            };
            start(Job::Confirm(leader), Box::pin(task));
        }
        if !leaderless.is_empty() {
            let logs = Arc::clone(self);
            let task = async move { logs.find_leaders(&leaderless).await };
            start(Job::FindLeaders, Box::pin(task));
        }
        for leader in tails {
            let logs = Arc::clone(self);
            let task = async move { logs.poll_tails(leader).await };
            start(Job::Tail(leader), Box::pin(task));
        }
        for (leader, all) in unstable {
            let logs = Arc::clone(self);
            let task = async move { logs.poll_unstable(leader, &all).await };
            start(Job::UnstableTail(leader), Box::pin(task));
        }
        for ((from, _), mut sent) in self.due_loads(&mut table, now) {
            // Only the first partition gets a batch that is larger than what was asked for.
            sent.sort_by_key(|one| {
                table
                    .partitions
                    .get(&one.lane.log)
                    .map(|partition| partition.served)
            });
            let (job, largest) = (Job::Load(from), RESPONSE_BYTES_MAX as usize);
            let running = jobs.iter().filter(|(other, _)| *other == job).count();
            let slots = if from.and_then(|leader| table.load_bytes.get(&leader)) == Some(&largest) {
                FAST_LOADS_MAX.saturating_sub(running)
            } else {
                usize::from(running < LOADS_MAX)
            };
            for all in deal(&sent, largest, slots) {
                for one in &all {
                    if let Some(partition) = table.partitions.get_mut(&one.lane.log) {
                        partition.is_loading = true;
                    }
                }
                let logs = Arc::clone(self);
                let task: Task<()> = Box::pin(async move { logs.load(from, all).await });
                jobs.push((job, self.cluster.runtime.spawn(task)));
            }
        }
        !(table.demanded.is_empty() && table.followed.is_empty() && table.unconfirmed.is_empty())
    }

    /// Returns the first open demand of each partition, by where it is loaded from and whether it is unstable. One load
    /// of a partition is in flight at a time, since it most likely brings what its other readers want too.
    fn due_loads(&self, table: &mut Table, now: Instant) -> BTreeMap<(Option<i32>, bool), Vec<Sent>> {
        let Table {
            partitions,
            demanded,
            cache,
            ..
        } = table;
        let mut loads: BTreeMap<_, Vec<Sent>> = BTreeMap::new();
        demanded.retain(|log| {
            let Some(partition) = partitions.get_mut(log) else {
                return false;
            };
            if partition.is_loading {
                return true;
            }
            let start = partition.bounds.map_or(0, |bounds| bounds.start);
            partition
                .demands
                .retain(|demand| demand.offset >= start && !cache.covers(demand.lane, demand.offset));
            let Some(demand) = partition.demands.front() else {
                return false;
            };
            let is_on_disk = self
                .spill
                .as_ref()
                .is_some_and(|spill| spill.covers(demand.lane, demand.offset));
            let from = match is_on_disk {
                true => Some(None),
                false => partition.leader.filter(|_| partition.may_fetch(now)).map(Some),
            };
            if let Some(from) = from {
                let sent = Sent::new(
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
            true
        });
        loads
    }

    async fn load(self: &Arc<Self>, from: Option<i32>, all: Vec<Sent>) {
        match from {
            Some(leader) => self.load_from_broker(leader, &all).await,
            None => {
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
            partition.is_loading = false;
            // One that a full response left out stays. One that failed is repeated by its reader, if that is still there.
            let is_read = partition.read_at.is_some_and(|at| self.now() - at < TIMEOUT);
            if is_met || partition.leader.is_none() || !is_read {
                partition.demands.pop_front();
            }
        }
    }

    async fn load_from_broker(self: &Arc<Self>, leader: i32, all: &[Sent]) {
        let mut request = fetch_request(all.iter(), all.iter().any(|sent| sent.lane.is_unstable));
        let asked = {
            let mut table = self.table();
            let asked = table.load_bytes.get(&leader).copied().unwrap_or(LOAD_BYTES_MIN);
            let first = all.first().and_then(|sent| sent.partition(&mut table));
            let rounded = first.map_or(asked, |partition| partition.whole_batches(asked));
            request.max_bytes = rounded.min(RESPONSE_BYTES_MAX as usize) as i32;
            asked
        };
        let sent_at = self.now();
        let response = self
            .cluster
            .call(Target::Broker(leader), FETCH_VERSIONS, &request, 2 * TIMEOUT)
            .await;
        match response.and_then(|response| Failure::check(response.error_code).map(|()| response)) {
            Ok(response) => {
                let sent = all.iter().map(|sent| (sent.key, *sent)).collect();
                let took = self.now() - sent_at;
                let received = self.take(&sent, sent_at, response).await;
                self.table()
                    .load_bytes
                    .insert(leader, next_load_bytes(asked, received, took));
                match received {
                    0 => self.cluster.runtime.wait(EMPTY_PAUSE).await,
                    bytes if bytes < request.max_bytes as usize / 2 => self.note_left_out(all),
                    _ => {}
                }
            }
            Err(failure) => all.iter().for_each(|sent| self.failed(sent, &failure)),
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

    async fn find_leaders(&self, logs: &[LogId]) {
        let asked = self.named(logs);
        let names = Vec::from_iter(asked.iter().map(|((topic, index), _)| (topic.as_str(), *index)));
        for ((_, sent), leader) in asked.iter().zip(self.cluster.leaders(&names).await) {
            match leader {
                Ok(leader) => {
                    if let Some(partition) = self.table().partitions.get_mut(&sent.lane.log) {
                        partition.leader = Some(leader);
                    }
                }
                Err(failure) => self.failed(sent, &failure),
            }
        }
    }

    /// Lets the size of loads grow again after many partitions were read at once. Call it every few seconds.
    pub fn relax(&self) {
        let read = self.list(true).len();
        let mut table = self.table();
        table.breadth = table.breadth.min(read).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demands_that_fill_several_loads_are_dealt_out() {
        let partition = super::super::table::Partition::new("t".into(), Default::default(), 0, None);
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
    fn a_load_is_as_large_as_the_link_carries_in_a_second() {
        let next = |asked: usize, received: usize, ms| {
            next_load_bytes(asked << 20, received << 20, Duration::from_millis(ms)) >> 20
        };
        assert_eq!([next(1, 1, 0), next(1, 1, 250), next(8, 0, 5)], [8, 4, 8]);
        assert_eq!([next(8, 8, 4_000), next(8, 8, 60_000)], [2, 1]);
    }
}
