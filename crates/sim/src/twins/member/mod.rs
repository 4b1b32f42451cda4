//! One consumer process. This file is its application thread, which polls, works, commits and runs callbacks.
//!
//! The thread works through a list of [`Task`]s, and polls when that is empty. A poll either adds tasks, or waits for
//! the next event. What a library does in the background happens at the event itself.

mod assignors;
mod fetcher;
mod key_cache;
mod membership;
mod offsets;
mod retries;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use anabranch_core::group::elastic::ClientSoftware;
use anabranch_core::group::{Caller, Connection};
use anyhow::{Result, ensure};

use super::application::{Application, Commit, Library, POLL_INTERVAL_S, Protocol};
use super::broker::Response;
use super::history::{Processing, Revocation};
use super::outage::Reaction;
use super::run::World;
use super::time::{Micros, ORIGIN, micros, seconds};
use fetcher::{Buffered, Fetcher};
use key_cache::KeyCache;
use membership::{Membership, Rebalance};
pub(super) use offsets::commit_request;
use retries::Retries;

/// `retry.backoff.ms`, the same in both libraries.
const RETRY_BACKOFF: Micros = 100_000;

/// So many polls at one moment are an endless loop. Only records that cost nothing come near it.
const POLLS_AT_ONCE_MAX: u32 = 500_000;

pub(super) enum Event {
    Start,
    Kill,
    /// The application thread stops for good at its next poll.
    Hang,
    /// The application is told to finish its poll, commit and leave the group.
    Close,
    Response(Response),
    /// The application thread has finished a task.
    Resume,
    HeartbeatTimer,
    /// A backoff, the auto-commit interval or the time of a sink's batch is over.
    Wake,
}

/// A step of the application thread.
enum Task {
    /// Works for so many seconds at normal speed.
    Work(f64),
    /// Spends so many seconds in a rebalance callback, which no slowdown affects.
    Callback(f64),
    Process(Buffered),
    /// Goes back to the first of these records in each partition.
    Seek(Vec<Buffered>),
    /// Commits, and waits for the response.
    Commit,
    Revoke(BTreeSet<i32>),
    Assign(BTreeSet<i32>),
    Leave,
    /// Lets the library continue its rebalance after the callbacks.
    EndCallbacks {
        has_revoked: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Thread {
    /// The process has not started, or has ended.
    Stopped,
    Polling,
    Busy,
    Hung,
}

pub(super) struct Member {
    index: usize,
    /// Which of the application's members this process is. A replacement has a new index on the same machine.
    machine: usize,
    is_closing: bool,
    is_about_to_hang: bool,
    /// When the application last polled.
    polled: Micros,
    cache: KeyCache,
    retries: Retries,
    membership: Membership,
    fetcher: Fetcher,
    thread: Thread,
    tasks: VecDeque<Task>,
    /// The rest of a batch that has met an outage, until its retry begins.
    failed: VecDeque<Task>,
    /// All partitions are paused from such a failure until a retry succeeds.
    is_paused: bool,
    /// The records that a sink has collected, and when it writes them at the latest.
    batch: Vec<Buffered>,
    batch_due: Micros,
    /// The records processed since the last commit.
    uncommitted: usize,
    /// When the auto-commit is due. librdkafka sends it then, and Java in its next poll.
    next_commit: Micros,
    /// No OffsetFetch is sent before then.
    next_lookup: Micros,
}

impl Member {
    pub(super) fn new(index: usize, machine: usize, application: &Application, seed: u64) -> Self {
        let (name, version) = match application.library {
            Library::Java3 => ("apache-kafka-java", "3.9.1"),
            Library::Java4 => ("apache-kafka-java", "4.3.1"),
            Library::Librdkafka => ("librdkafka", "2.16.0"),
        };
        let caller = |connection: usize| {
            Arc::new(Caller {
                client_id: format!("pod{index}"),
                host: format!("/10.0.0.{index}"),
                connection: Connection(connection as u64),
                software: ClientSoftware::new(name, version),
            })
        };
        Self {
            index,
            machine,
            is_closing: false,
            is_about_to_hang: false,
            polled: ORIGIN,
            cache: KeyCache::default(),
            retries: Retries::default(),
            membership: Membership::new(index, caller(2 * index + 1), seed),
            fetcher: Fetcher::new(index, caller(2 * index + 2)),
            thread: Thread::Stopped,
            tasks: VecDeque::new(),
            failed: VecDeque::new(),
            is_paused: false,
            batch: Vec::new(),
            batch_due: ORIGIN,
            uncommitted: 0,
            next_commit: Micros::MAX,
            next_lookup: ORIGIN,
        }
    }

    /// Returns its machine if it runs, and has one of these member ids.
    pub(super) fn machine_if_among(&self, ids: &[String]) -> Option<usize> {
        (self.thread != Thread::Stopped && ids.contains(&self.membership.id)).then_some(self.machine)
    }

    /// Returns whether a response has records of a backlog's slice, although the member holds a quiet partition.
    pub(super) fn mixes(&self, world: &World<'_>, response: &Response) -> bool {
        let Response::Fetch(partitions) = response else {
            return false;
        };
        let has_slice = partitions.iter().any(|fetched| {
            world.history.is_shared(fetched.partition)
                && world.broker.has_backlog(fetched.partition)
                && fetched.has_records()
        });
        has_slice
            && !self
                .fetcher
                .assigned()
                .iter()
                .all(|held| world.broker.has_backlog(*held))
    }

    pub(super) fn handle(&mut self, world: &mut World<'_>, event: Event) -> Result<()> {
        let is_librdkafka = world.application.library == Library::Librdkafka;
        self.check_poll_interval(world);
        match event {
            Event::Start => self.start(world),
            _ if self.thread == Thread::Stopped => return Ok(()),
            Event::Kill => {
                world.broker.note(format_args!("pod{} is killed", self.index));
                self.stop(world);
                return Ok(());
            }
            Event::Response(Response::Fetch(partitions)) => self.fetcher.receive(world, partitions)?,
            Event::Response(Response::Group(answer)) => {
                self.membership.receive(world.application.layout(), answer);
            }
            Event::Resume => self.thread = Thread::Polling,
            Event::HeartbeatTimer => {
                self.membership.on_heartbeat_timer(world);
                if world.application.is_java_kip848() {
                    return Ok(());
                }
            }
            Event::Close => self.is_closing = true,
            Event::Hang => self.is_about_to_hang = true,
            Event::Wake => {}
        }
        let mut polls = 0;
        while self.thread == Thread::Polling {
            if self.tasks.is_empty() {
                polls += 1;
                ensure!(polls < POLLS_AT_ONCE_MAX, "pod{} polls without end", self.index);
                self.poll(world)?;
            }
            match self.tasks.pop_front() {
                Some(task) => self.begin(world, task),
                None => break,
            }
        }
        if is_librdkafka && self.thread != Thread::Stopped {
            if self.next_commit <= world.now() {
                self.auto_commit(world);
            }
            self.membership.advance(world, &self.fetcher);
            self.look_up_positions(world);
            if !self.is_paused {
                self.fetcher.send(world)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, world: &mut World<'_>) {
        world.broker.connect(&self.membership.caller);
        world.broker.connect(&self.fetcher.caller);
        self.thread = Thread::Polling;
        if world.now() >= 0 {
            world.history.membership_changes.push(world.now());
        }
        self.membership.start(world);
        self.restart_commit_timer(world);
    }

    fn stop(&mut self, world: &mut World<'_>) {
        world.history.membership_changes.push(world.now());
        world.broker.disconnect(self.index, &self.membership.caller);
        world.broker.disconnect(self.index, &self.fetcher.caller);
        self.fetcher.unassign(world, &self.fetcher.assigned());
        self.thread = Thread::Stopped;
    }

    /// Lets the library notice that the application has not polled for `max.poll.interval.ms`. The batch goes on.
    fn check_poll_interval(&mut self, world: &mut World<'_>) {
        let is_away = matches!(self.thread, Thread::Busy | Thread::Hung);
        if is_away && world.now() >= self.polled + micros(POLL_INTERVAL_S) {
            self.membership.time_out(world);
            if self.thread == Thread::Hung {
                self.fetcher.unassign(world, &self.fetcher.assigned());
            }
        }
    }

    fn poll(&mut self, world: &mut World<'_>) -> Result<()> {
        self.polled = world.now();
        if self.is_about_to_hang {
            world.broker.note(format_args!("pod{} hangs", self.index));
            world.schedule(self.polled + micros(POLL_INTERVAL_S), self.index, Event::Wake);
            self.thread = Thread::Hung;
            return Ok(());
        }
        let application = world.application;
        let is_java = application.library != Library::Librdkafka;
        if self.is_closing {
            self.process_batch(application);
            self.run_revocation_callback(world);
            self.tasks.extend([Task::Commit, Task::Leave]);
            return Ok(());
        }
        if is_java {
            self.membership.advance(world, &self.fetcher);
        }
        if let Some(rebalance) = self.membership.take_rebalance(world, &self.fetcher) {
            self.rebalance(world, rebalance);
            if !self.tasks.is_empty() {
                return Ok(());
            }
        }
        if let Some(Reaction::Pause { backoff_s }) = application.outage.map(|outage| outage.reaction)
            && !self.failed.is_empty()
        {
            self.tasks.push_back(Task::Work(backoff_s));
            self.tasks.append(&mut self.failed);
            return Ok(());
        }
        // Java's KIP-848 consumer reads the positions for its auto-commit after the poll has moved them.
        let commits_ahead = application.is_java_kip848();
        let commits = is_java && self.next_commit <= world.now() && self.membership.is_stable();
        if commits && !commits_ahead {
            self.auto_commit(world);
        }
        let now = world.now();
        world.history.group_log.poll(now, self.index);
        self.take_records(world);
        if commits && commits_ahead {
            self.auto_commit(world);
        }
        if is_java {
            self.look_up_positions(world);
            self.fetcher.send(world)?;
        }
        Ok(())
    }

    fn take_records(&mut self, world: &mut World<'_>) {
        let application = world.application;
        let Commit::Batch { records, linger_s } = application.commit else {
            self.fetcher
                .take(application, application.poll_records_max, &mut self.batch);
            return self.process_batch(application);
        };
        let was_empty = self.batch.is_empty();
        self.fetcher
            .take(application, records - self.batch.len(), &mut self.batch);
        if was_empty && !self.batch.is_empty() {
            self.batch_due = world.now() + micros(linger_s);
            world.schedule(self.batch_due, self.index, Event::Wake);
        }
        if self.batch.len() == records || self.batch_due <= world.now() {
            self.process_batch(application);
        }
    }

    /// Adds the tasks for the records of a poll, or of a sink's batch.
    fn process_batch(&mut self, application: &Application) {
        if self.batch.is_empty() {
            return;
        }
        if application.cost.poll_s > 0.0 {
            self.tasks.push_back(Task::Work(application.cost.poll_s));
        }
        self.tasks.extend(self.batch.drain(..).map(Task::Process));
        if matches!(application.commit, Commit::EachPoll | Commit::Batch { .. }) {
            self.tasks.push_back(Task::Commit);
        }
    }

    /// Adds the tasks for the callbacks of a rebalance.
    fn rebalance(&mut self, world: &mut World<'_>, rebalance: Rebalance) {
        let application = world.application;
        let is_auto = matches!(application.commit, Commit::Timer(_));
        let target = match rebalance {
            Rebalance::CommitBeforeJoin => {
                if is_auto {
                    self.commit(world);
                }
                return;
            }
            Rebalance::Lost => {
                self.batch.clear();
                self.run_revocation_callback(world);
                self.tasks.push_back(Task::Revoke(self.fetcher.assigned()));
                self.tasks.push_back(Task::EndCallbacks { has_revoked: true });
                return;
            }
            Rebalance::Withhold(partitions) => return self.fetcher.withhold(&partitions),
            Rebalance::To(target) => target,
        };
        let revoked = self.fetcher.assigned_beyond(&target);
        let added = &target - &self.fetcher.assigned();
        let has_revoked = !revoked.is_empty();
        if has_revoked {
            self.process_batch(application);
            let callback = Task::Callback(application.cost.revocation_s);
            // Java's auto-commit comes before the callback. Its cooperative consumer made it before it joined.
            if !is_auto || application.library == Library::Librdkafka {
                self.tasks.extend([callback, Task::Commit]);
            } else if application.protocol == Protocol::Cooperative {
                self.tasks.push_back(callback);
            } else {
                self.tasks.extend([Task::Commit, callback]);
            }
            self.tasks.push_back(Task::Revoke(revoked));
        }
        if !added.is_empty() {
            self.tasks
                .push_back(Task::Callback(application.cost.assignment_s));
            self.tasks.push_back(Task::Assign(added));
        }
        self.tasks.push_back(Task::EndCallbacks { has_revoked });
    }

    fn run_revocation_callback(&mut self, world: &World<'_>) {
        if !self.fetcher.assigned().is_empty() {
            self.tasks
                .push_back(Task::Callback(world.application.cost.revocation_s));
        }
    }

    fn begin(&mut self, world: &mut World<'_>, task: Task) {
        let application = world.application;
        let now = world.now();
        let slowness = application.slowness_at(self.machine, seconds(now));
        let mut ends = now;
        match task {
            Task::Work(work_s) => ends += micros(work_s * slowness),
            Task::Callback(_) if now < 0 && application.has_free_start => {}
            Task::Callback(callback_s) => ends += micros(callback_s),
            Task::Leave => {
                self.membership.leave(world);
                self.stop(world);
            }
            Task::Seek(records) => self.fetcher.go_back(application, &records),
            Task::Process(buffered) if self.fails_at(world, buffered) => {}
            Task::Process(buffered) => match application.outage.filter(|outage| outage.includes(now)) {
                None => ends = self.process(world, buffered, slowness),
                Some(outage) if outage.reaction == Reaction::Block => {
                    self.tasks.push_front(Task::Process(buffered));
                    ends = micros(outage.to_s);
                }
                Some(_) => {
                    self.is_paused = true;
                    self.failed.push_back(Task::Process(buffered));
                    self.failed.append(&mut self.tasks);
                }
            },
            Task::Commit => {
                if self.commit(world) {
                    ends += micros(application.commit_s());
                }
            }
            Task::Revoke(partitions) => {
                if now >= 0 && !partitions.is_empty() {
                    world.history.revocations.push(Revocation {
                        at: now,
                        member: self.index,
                    });
                    self.cache = KeyCache::default();
                    self.retries = Retries::default();
                }
                let index = self.index;
                world
                    .broker
                    .note(format_args!("pod{index} revokes {partitions:?}"));
                self.fetcher.unassign(world, &partitions);
            }
            Task::Assign(partitions) => {
                let index = self.index;
                world
                    .broker
                    .note(format_args!("pod{index} is assigned {partitions:?}"));
                self.fetcher.assign(world, &partitions);
                if now < 0 {
                    self.cache = KeyCache::warm(self.fetcher.assigned());
                }
            }
            Task::EndCallbacks { has_revoked } => {
                // So the Java members of one classic rebalance commit in step.
                if application.library != Library::Librdkafka {
                    self.restart_commit_timer(world);
                }
                self.membership.end_callbacks(world, &self.fetcher, has_revoked);
            }
        }
        if ends > now {
            self.thread = Thread::Busy;
            world.schedule(ends, self.index, Event::Resume);
        }
    }

    /// Processes a record, and returns when that ends.
    fn process(&mut self, world: &mut World<'_>, buffered: Buffered, slowness: f64) -> Micros {
        let record = &world.records[buffered.id as usize];
        let mut cost = record.cost;
        if let Some(cache) = world.application.cost.cache
            && self.cache.load(record)
        {
            cost += micros(cache.miss_s);
        }
        let processing = Processing {
            began: world.now(),
            ended: world.call_database((cost as f64 * slowness) as Micros),
        };
        world
            .history
            .note_processing(buffered.id, world.records, processing);
        if world.history.is_keeper(self.machine, world.now()) {
            world.history.kept.insert(buffered.id);
        }
        self.is_paused = false;
        self.uncommitted += 1;
        match world.application.commit {
            _ if world.application.stores_ahead() => {}
            Commit::Count(records) if self.uncommitted >= records => {
                self.fetcher.store(buffered);
                self.tasks.push_front(Task::Commit);
            }
            _ => self.fetcher.store(buffered),
        }
        processing.ended
    }
}
