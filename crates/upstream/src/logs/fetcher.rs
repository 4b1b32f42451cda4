//! The task that turns demands into loads, and keeps one long poll per broker going.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use anabranch_core::ids::LogId;
use tokio::sync::oneshot;

use super::Logs;
use super::loads::Origin;
use super::ranges::Lane;
use super::responses::Sent;
use super::tail::PARTITION_BYTES;
use crate::kafka::Task;

/// How soon a partition is looked at again whose fetch has failed.
const TICK: Duration = Duration::from_millis(100);

/// Something that is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    FindLeaders,
    FindReplicas(i32),
    Confirm(i32),
    Tail(i32),
    UnstableTail(i32),
    Load(Origin),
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
        let mut unchosen = BTreeMap::<i32, Vec<Sent>>::new();
        for log in table.followed.union(&table.demanded) {
            let Some(partition) = table.partitions.get(log).filter(|one| one.may_fetch(now)) else {
                continue;
            };
            if let Some(leader) = partition.leader
                && self.cluster.rack.is_some()
                && partition.replica.is_due(now)
            {
                unchosen.entry(leader).or_default().push(Sent {
                    offset: partition.bounds.unwrap_or_default().last_stable,
                    ..Sent::without_records(*log, partition)
                });
            }
            match partition.leader {
                None => leaderless.push(*log),
                Some(leader) if partition.tail.is_some() => {
                    tails.extend(partition.source(false));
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
        for (leader, all) in unchosen {
            let logs = Arc::clone(self);
            let task = async move { logs.find_replicas(leader, &all).await };
            start(Job::FindReplicas(leader), Box::pin(task));
        }
        for broker in tails {
            let logs = Arc::clone(self);
            let task = async move { logs.poll_tails(broker).await };
            start(Job::Tail(broker), Box::pin(task));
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
            let job = Job::Load(from);
            let running = jobs.iter().filter(|(other, _)| *other == job).count();
            for all in from.loads(&table, &sent, running) {
                for one in &all {
                    if let Some(partition) = table.partitions.get_mut(&one.lane.log) {
                        partition.loading.push((from.speed(), one.offset));
                    }
                }
                let logs = Arc::clone(self);
                let task: Task<()> = Box::pin(async move { logs.load(from, all).await });
                jobs.push((job, self.cluster.runtime.spawn(task)));
            }
        }
        !(table.demanded.is_empty() && table.followed.is_empty() && table.unconfirmed.is_empty())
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
