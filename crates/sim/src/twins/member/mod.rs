//! One consumer process. This file is its application thread, which polls, works, commits and runs callbacks.
//!
//! The thread works through a list of [`Task`]s, and polls when that is empty. A poll either adds tasks, or waits for
//! the next event. What a library does in the background happens at the event itself.

mod assignors;
mod fetcher;
mod membership;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use anabranch_core::group::elastic::ClientSoftware;
use anabranch_core::group::{Caller, CommitPartition, Connection, OffsetCommit, OffsetFetch, TopicRef};
use anabranch_core::ids::Offset;
use anyhow::{Result, ensure};

use super::application::{Application, Commit, Library, Protocol};
use super::broker::{GROUP, Response, TOPIC};
use super::history::Processing;
use super::run::World;
use super::time::{Micros, ORIGIN, micros, seconds};
use fetcher::{Buffered, Fetcher};
use membership::{Membership, Rebalance};

/// `retry.backoff.ms`, the same in both libraries.
const RETRY_BACKOFF: Micros = 100_000;

/// So many polls at one moment are an endless loop. Only records that cost nothing come near it.
const POLLS_AT_ONCE_MAX: u32 = 500_000;

pub(super) enum Event {
    Start,
    Kill,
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
    /// Runs the assignment callback, which no slowdown affects.
    Prepare,
    Process(Buffered),
    /// Commits, and waits for the response.
    Commit,
    Revoke(BTreeSet<i32>),
    Assign(BTreeSet<i32>),
    /// Lets the library continue its rebalance after the callbacks.
    EndCallbacks {
        has_revoked: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Thread {
    /// The process has not started, or was killed.
    Stopped,
    Polling,
    Busy,
}

pub(super) struct Member {
    index: usize,
    membership: Membership,
    fetcher: Fetcher,
    thread: Thread,
    tasks: VecDeque<Task>,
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

/// Builds an OffsetCommit of these partitions and offsets.
pub(super) fn commit_request(
    member_id: &str,
    epoch: i32,
    offsets: impl Iterator<Item = (i32, Offset)>,
) -> OffsetCommit {
    let partitions = offsets.map(|(partition, offset)| CommitPartition {
        partition,
        offset,
        leader_epoch: -1,
        metadata: None,
    });
    OffsetCommit {
        version: 9,
        group_id: GROUP.to_owned(),
        generation_or_epoch: epoch,
        member_id: member_id.to_owned(),
        instance_id: None,
        retention_ms: -1,
        topics: vec![(TopicRef::Id(TOPIC), partitions.collect())],
    }
}

impl Member {
    pub(super) fn new(index: usize, application: &Application, seed: u64) -> Self {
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
            membership: Membership::new(index, caller(2 * index + 1), seed),
            fetcher: Fetcher::new(index, caller(2 * index + 2)),
            thread: Thread::Stopped,
            tasks: VecDeque::new(),
            batch: Vec::new(),
            batch_due: ORIGIN,
            uncommitted: 0,
            next_commit: Micros::MAX,
            next_lookup: ORIGIN,
        }
    }

    pub(super) fn handle(&mut self, world: &mut World<'_>, event: Event) -> Result<()> {
        let is_librdkafka = world.application.library == Library::Librdkafka;
        match event {
            Event::Start => self.start(world),
            _ if self.thread == Thread::Stopped => return Ok(()),
            Event::Kill => {
                self.kill(world);
                return Ok(());
            }
            Event::Response(Response::Fetch(partitions)) => self.fetcher.receive(world, partitions)?,
            Event::Response(Response::Group(answer)) => self.membership.receive(answer),
            Event::Resume => self.thread = Thread::Polling,
            Event::HeartbeatTimer => {
                self.membership.on_heartbeat_timer(world);
                if world.application.is_java_kip848() {
                    return Ok(());
                }
            }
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
        if is_librdkafka {
            if self.next_commit <= world.now() {
                self.auto_commit(world);
            }
            self.membership.advance(world, &self.fetcher);
            self.look_up_positions(world);
            self.fetcher.send(world)?;
        }
        Ok(())
    }

    fn start(&mut self, world: &mut World<'_>) {
        world.broker.connect(&self.membership.caller);
        world.broker.connect(&self.fetcher.caller);
        self.thread = Thread::Polling;
        self.membership.start(world);
        self.restart_commit_timer(world);
    }

    fn kill(&mut self, world: &mut World<'_>) {
        world.broker.note(format_args!("pod{} is killed", self.index));
        world.broker.disconnect(self.index, &self.membership.caller);
        world.broker.disconnect(self.index, &self.fetcher.caller);
        self.fetcher.unassign(world, &self.fetcher.assigned());
        self.thread = Thread::Stopped;
    }

    fn poll(&mut self, world: &mut World<'_>) -> Result<()> {
        let application = world.application;
        let is_java = application.library != Library::Librdkafka;
        if is_java {
            self.membership.advance(world, &self.fetcher);
        }
        if let Some(rebalance) = self.membership.take_rebalance(world, &self.fetcher) {
            self.rebalance(world, rebalance);
            if !self.tasks.is_empty() {
                return Ok(());
            }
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
            // Java's cooperative consumer made its last auto-commit before it joined.
            let is_java = application.library != Library::Librdkafka;
            if !(is_auto && is_java && application.protocol == Protocol::Cooperative) {
                self.tasks.push_back(Task::Commit);
            }
            self.tasks.push_back(Task::Revoke(revoked));
        }
        if !added.is_empty() {
            self.tasks.push_back(Task::Prepare);
            self.tasks.push_back(Task::Assign(added));
        }
        self.tasks.push_back(Task::EndCallbacks { has_revoked });
    }

    fn begin(&mut self, world: &mut World<'_>, task: Task) {
        let application = world.application;
        let now = world.now();
        let slowness = application.slowness_at(self.index, seconds(now));
        let mut ends = now;
        match task {
            Task::Work(work_s) => ends += micros(work_s * slowness),
            Task::Prepare => ends += micros(application.cost.assignment_s),
            Task::Process(buffered) => ends = self.process(world, buffered, slowness),
            Task::Commit => {
                if self.commit(world) {
                    ends += micros(application.commit_s());
                }
            }
            Task::Revoke(partitions) => {
                if now >= 0 && !partitions.is_empty() {
                    world.history.revocations.push(now);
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
        let processing = Processing {
            began: world.now(),
            ended: world.call_database((record.cost as f64 * slowness) as Micros),
        };
        world.history.note_processing(buffered.id, record, processing);
        self.uncommitted += 1;
        match world.application.commit {
            Commit::Timer(_) => {}
            Commit::Count(records) if self.uncommitted >= records => {
                self.fetcher.store(buffered);
                self.tasks.push_front(Task::Commit);
            }
            _ => self.fetcher.store(buffered),
        }
        processing.ended
    }

    fn restart_commit_timer(&mut self, world: &mut World<'_>) {
        if let Commit::Timer(interval_s) = world.application.commit {
            self.next_commit = world.now() + micros(interval_s);
            world.schedule(self.next_commit, self.index, Event::Wake);
        }
    }

    fn auto_commit(&mut self, world: &mut World<'_>) {
        if self.membership.is_stable() {
            self.commit(world);
        }
        self.restart_commit_timer(world);
    }

    /// Commits the stored offsets, and returns whether there were any. Rejected ones stay for the next commit.
    fn commit(&mut self, world: &mut World<'_>) -> bool {
        self.uncommitted = 0;
        let offsets = self.fetcher.offsets_to_commit(world.application);
        if offsets.is_empty() {
            return false;
        }
        let membership = &self.membership;
        let request = commit_request(&membership.id, membership.epoch, offsets.iter().copied());
        let response = world
            .broker
            .request(|groups, topics, now| groups.commit(now, topics, &membership.caller, &request));
        for (partition, error) in response.into_iter().flat_map(|(_, partitions)| partitions) {
            if error.is_ok() {
                self.fetcher.note_committed(partition);
                let now = world.now();
                world.history.group_log.commit(now, partition, &offsets);
            } else {
                let index = self.index;
                world
                    .broker
                    .note(format_args!("pod{index} cannot commit t-{partition}: {error:?}"));
            }
        }
        let index = self.index;
        let offsets = fetcher::Offsets(&offsets);
        world.broker.note(format_args!("pod{index} commits {offsets}"));
        true
    }

    /// Asks for the committed offsets of the partitions that have no position.
    fn look_up_positions(&mut self, world: &mut World<'_>) {
        if !self.fetcher.lacks_positions() || world.now() < self.next_lookup {
            return;
        }
        let names_itself = world.application.is_java_kip848();
        let membership = &self.membership;
        let request = OffsetFetch {
            group_id: GROUP.to_owned(),
            member_id: names_itself.then(|| membership.id.clone()),
            member_epoch: if names_itself { membership.epoch } else { -1 },
            topics: Some(vec![(TopicRef::Id(TOPIC), self.fetcher.without_position())]),
        };
        let response = world
            .broker
            .request(|groups, topics, now| groups.fetch(now, topics, &membership.caller, &request));
        let partitions = response.into_iter().flatten();
        let found = Vec::from_iter(partitions.flat_map(|(_, partitions)| partitions));
        // Both libraries repeat the whole request if one partition has a retriable error.
        if found.iter().all(|one| one.error.is_ok()) {
            for one in found {
                self.fetcher.seek(one.partition, one.offset.max(0));
            }
        }
        if self.fetcher.lacks_positions() {
            self.next_lookup = world.now() + RETRY_BACKOFF;
            world.schedule(self.next_lookup, self.index, Event::Wake);
        }
    }
}
