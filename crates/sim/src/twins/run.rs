//! One twin: the loop of events, the producer, retention and the autoscaler.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Caller;
use anabranch_core::ids::Offset;
use anabranch_wire::batch::{BatchBuilder, HeaderField};
use anyhow::{Result, ensure};

use super::application::{Application, Retention, Scaling};
use super::broker::{Broker, clocks_at};
use super::database::Database;
use super::failing::{EarlyCommit, TENANT_HEADER};
use super::history::History;
use super::input::{Record, arrived_by, fraction};
use super::member::{Event, Member, commit_request};
use super::oracles::{MERGE_WATCH_S, merge_deadline_s, slots_by_member};
use super::settings::Overrides;
use super::time::{EventQueue, Micros, ORIGIN, micros, seconds};
use crate::fingerprint::Fingerprint;
use crate::rng::Rng;

/// Members start within so many seconds of the broker, so that they do not commit and send heartbeats in step.
const EARLY_STARTS_S: f64 = 10.0;

/// Members that join later start within so many seconds of each other.
const LATE_STARTS_S: f64 = 2.0;

const AUTOSCALER_INTERVAL_S: f64 = 15.0;

const EVENTS_PER_VISIT: usize = 13;

/// A run gives up when no record has arrived or been processed for so long. A member that hangs can keep its keys for 21 minutes.
const STALL_MAX: Micros = 1_800_000_000;

/// A run is aborted when its events and [`Broker::effort`] add up to this. Unlike a timeout, that can be replayed.
const EFFORT_MAX: usize = 10_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Twin {
    /// With `elastic.mode=off`.
    Off,
    Elastic,
}

enum Action {
    Produce,
    Autoscale,
    Delete(Retention),
    Member(usize, Event),
}

/// The records that were written to a partition.
#[derive(Clone, Default)]
struct Written {
    /// By offset.
    ids: Vec<u32>,
    /// How many of them retention has deleted.
    deleted: usize,
    /// All records below this offset are known to be processed.
    processed: usize,
}

/// Everything of a run but its members.
pub(super) struct World<'a> {
    pub(super) application: &'a Application,
    pub(super) records: &'a [Record],
    pub(super) broker: Broker,
    pub(super) history: History,
    queue: EventQueue<Action>,
    database: Database,
    /// By partition.
    written: Vec<Written>,
}

impl World<'_> {
    pub(super) fn now(&self) -> Micros {
        self.broker.now
    }

    pub(super) fn schedule(&mut self, at: Micros, member: usize, event: Event) {
        self.queue.push(at, Action::Member(member, event));
    }

    pub(super) fn has_deleted(&self, partition: i32) -> bool {
        self.written[partition as usize].deleted > 0
    }

    /// Notes that a member's offset reset has skipped these offsets, which may be those of a slice.
    pub(super) fn note_skipped(&mut self, partition: i32, offsets: Range<Offset>) {
        let ids = &self.written[partition as usize].ids;
        let index =
            |offset| SliceOffset::from_wire(offset).map_or(0, |at| ids.len().min(at.offset() as usize));
        let skipped = ids.get(index(offsets.start)..index(offsets.end));
        self.history.note_expired(skipped.unwrap_or_default(), self.now());
    }

    /// Deletes the records that are due, and schedules the next check.
    fn delete(&mut self, retention: Retention) -> Result<()> {
        let now = self.now();
        let first_kept = ((seconds(now) - retention.from_s) * retention.records_per_s) as u32;
        for (partition, written) in (0..).zip(&mut self.written) {
            let below = written.ids.partition_point(|id| *id < first_kept);
            if below > written.deleted {
                self.broker.delete_records(partition, below as Offset)?;
                self.history
                    .note_expired(&written.ids[written.deleted..below], now);
                self.history.has_deleted_commit |=
                    self.history.group_log.committed(partition) < Some(below as Offset);
                written.deleted = below;
            }
        }
        let next = now + micros(retention.check_interval_s);
        if next <= micros(retention.to_s) {
            self.queue.push(next, Action::Delete(retention));
        }
        Ok(())
    }

    /// Notes a committed offset that has passed an unprocessed record.
    fn check_committed(&mut self) {
        for (partition, written) in (0..).zip(&mut self.written) {
            let rest = written.ids[written.processed..].iter();
            written.processed += rest
                .take_while(|id| self.history.processed[**id as usize].is_some())
                .count();
            let committed = self.broker.committed(partition).unwrap_or(0) as usize;
            if committed > written.processed {
                self.history.failures.early_commit.get_or_insert(EarlyCommit {
                    at: self.broker.now,
                    partition,
                    committed,
                    unprocessed: written.processed,
                });
            }
        }
    }

    /// Returns when a call of this duration ends that a member makes now, after it has waited for the database.
    pub(super) fn call_database(&mut self, duration: Micros) -> Micros {
        self.database.call(self.broker.now, duration)
    }
}

struct Run<'a> {
    world: World<'a>,
    members: Vec<Member>,
    /// Draws the same start times and member ids in both twins.
    rng: Rng,
    produced: usize,
    steps: usize,
    visitor: Option<fn(&mut Broker)>,
}

/// What a run has left, beside its history.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Transcript {
    /// Empty unless the run is traced.
    pub(super) trace: Vec<String>,
    pub(super) fingerprint: Fingerprint,
}

/// Runs one twin to its end. Returns what its members saw, and its transcript.
pub(super) fn run(
    application: &Application,
    records: &[Record],
    twin: Twin,
    is_traced: bool,
) -> Result<(History, Transcript)> {
    let options = RunOptions {
        is_traced,
        ..RunOptions::default()
    };
    run_with(application, records, twin, options)
}

/// What a run does besides the application.
#[derive(Clone, Copy, Default)]
pub(super) struct RunOptions {
    pub(super) is_traced: bool,
    /// The run goes on for at least so long after its last record.
    pub(super) extra: Micros,
    /// It is called after every [`EVENTS_PER_VISIT`] events.
    pub(super) visitor: Option<fn(&mut Broker)>,
}

/// Runs one twin as [`run`] does.
pub(super) fn run_with(
    application: &Application,
    records: &[Record],
    twin: Twin,
    options: RunOptions,
) -> Result<(History, Transcript)> {
    let mut broker = Broker::start(application.layout(), Overrides::of(application, twin))?;
    broker.trace = options.is_traced.then(Vec::new);
    let mut run = Run {
        world: World {
            application,
            records,
            broker,
            history: History::new(records.len(), application.partitions),
            queue: EventQueue::new(),
            database: Database::of(&application.cost),
            written: vec![Written::default(); application.partitions as usize],
        },
        members: Vec::new(),
        rng: Rng::new(!application.seed),
        produced: 0,
        steps: 0,
        visitor: options.visitor,
    };
    run.set_up();
    run.process_all()?;
    let history = &run.world.history;
    let mut end = history.last_progress + options.extra;
    if history.shared_until().is_some() {
        end = end.max(micros(
            merge_deadline_s(application, records, history) + MERGE_WATCH_S,
        ));
    }
    while run.world.now() < end {
        run.step()?;
    }
    if application.is_standing()
        && let Some(snapshot) = run.world.broker.describe()
    {
        run.world.history.final_slots = slots_by_member(&snapshot);
    }
    run.world.history.ended = run.world.now();
    let transcript = Transcript {
        trace: run.world.broker.trace.unwrap_or_default(),
        fingerprint: run.world.broker.fingerprint,
    };
    Ok((run.world.history, transcript))
}

impl Run<'_> {
    fn set_up(&mut self) {
        let application = self.world.application;
        // The group has committed offsets, like a service that has run before.
        let offsets = (0..application.partitions).map(|partition| (partition, 0));
        let request = commit_request(application.layout(), "", -1, offsets);
        let broker = &mut self.world.broker;
        broker.request(|groups, topics, now| groups.commit(now, topics, &Caller::default(), &request));
        for machine in 0..application.members {
            for lifetime in application.lifetimes(machine) {
                match lifetime.from_s {
                    Some(from_s) => self.add_member(machine, from_s, LATE_STARTS_S),
                    None => self.add_member(machine, seconds(ORIGIN), EARLY_STARTS_S),
                }
                if let Some(to_s) = lifetime.to_s {
                    let event = match application.scaling {
                        Scaling::Kill { .. } => Event::Kill,
                        Scaling::Hang { .. } => Event::Hang,
                        _ => Event::Close,
                    };
                    self.world.schedule(micros(to_s), self.members.len() - 1, event);
                }
            }
        }
        let queue = &mut self.world.queue;
        if let Scaling::Autoscaler { .. } = application.scaling {
            queue.push(micros(AUTOSCALER_INTERVAL_S), Action::Autoscale);
        }
        if let Some(retention) = application.retention {
            queue.push(micros(retention.from_s), Action::Delete(retention));
        }
        if let Some(first) = self.world.records.first() {
            queue.push(first.arrival, Action::Produce);
        }
    }

    fn add_member(&mut self, machine: usize, from_s: f64, within_s: f64) {
        let index = self.members.len();
        let starts = micros(from_s + within_s * fraction(&mut self.rng));
        self.members.push(Member::new(
            index,
            machine,
            self.world.application,
            self.rng.bits(),
        ));
        self.world.schedule(starts, index, Event::Start);
    }

    /// Runs until every record is processed, or until the group has evidently lost one.
    fn process_all(&mut self) -> Result<()> {
        let last_arrival = self.world.records.last().map_or(0, |record| record.arrival);
        while self.world.history.unprocessed > 0
            && self.world.now() < last_arrival.max(self.world.history.last_progress) + STALL_MAX
        {
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<()> {
        let world = &mut self.world;
        self.steps += 1;
        ensure!(
            self.steps + world.broker.effort < EFFORT_MAX,
            "the run has reached its limit of effort at {:.0} s, after {} events and {} revocations, with {} records left",
            seconds(world.now()),
            self.steps,
            world.history.revocations.len(),
            world.history.unprocessed
        );
        let next_timer = world.broker.next_timer();
        let next_action = world.queue.next_time();
        ensure!(next_timer.min(next_action) < Micros::MAX, "no event is left");
        world.broker.now = next_timer.min(next_action).max(world.now());
        world
            .broker
            .fingerprint
            .course
            .add(world.broker.now.cast_unsigned());
        if next_timer <= next_action {
            world.broker.on_timer()?;
            let ids = world.broker.keepers();
            let keepers = self
                .members
                .iter()
                .filter_map(|member| member.machine_if_among(ids));
            world.history.note_keepers(world.broker.now, keepers.collect());
        } else if let Some(action) = world.queue.pop() {
            match action {
                Action::Produce => self.produce()?,
                Action::Autoscale => self.autoscale(),
                Action::Delete(retention) => world.delete(retention)?,
                Action::Member(index, event) => self.members[index].handle(world, event)?,
            }
        }
        let world = &mut self.world;
        if let Some(visit) = self
            .visitor
            .filter(|_| self.steps.is_multiple_of(EVENTS_PER_VISIT))
        {
            visit(&mut world.broker);
        }
        if world.application.failures.is_some() {
            world.check_committed();
        }
        world.broker.wake_fetches()?;
        while let Some((member, response)) = world.broker.responses.pop() {
            let is_mixed = self.members[member].mixes(world, &response);
            world.history.mixed_responses += usize::from(is_mixed);
            let arrives = world.now() + micros(world.application.round_trip_s);
            world.schedule(arrives, member, Event::Response(response));
        }
        Ok(())
    }

    /// Appends the records that are due. A record's value begins with its id.
    fn produce(&mut self) -> Result<()> {
        let world = &mut self.world;
        let now = world.now();
        let mut batches = BTreeMap::<i32, BatchBuilder>::new();
        let mut value = vec![0; world.application.value_bytes];
        while let Some(record) = world.records.get(self.produced) {
            if record.arrival > now {
                world.queue.push(record.arrival, Action::Produce);
                break;
            }
            value[..4].copy_from_slice(&(self.produced as u32).to_be_bytes());
            let key = record.key.to_be_bytes();
            let batch = batches.entry(record.partition).or_default();
            let wall_ms = clocks_at(now).wall_ms;
            if world.application.has_ordering_key() {
                batch.append(
                    wall_ms,
                    Some(&value[..4]),
                    Some(&value),
                    &[HeaderField {
                        key: TENANT_HEADER,
                        value: Some(&key),
                    }],
                );
            } else {
                batch.append(wall_ms, Some(&key), Some(&value), &[]);
            }
            if batch.size() >= world.application.batch_bytes {
                let full = std::mem::take(batch).finish()?;
                world.broker.append(record.partition, full)?;
                world.broker.sync();
            }
            world.written[record.partition as usize]
                .ids
                .push(self.produced as u32);
            self.produced += 1;
        }
        for (partition, batch) in batches.into_iter().filter(|(_, batch)| !batch.is_empty()) {
            world.broker.append(partition, batch.finish()?)?;
        }
        world.broker.sync();
        Ok(())
    }

    fn autoscale(&mut self) {
        let Scaling::Autoscaler { members_max } = self.world.application.scaling else {
            return;
        };
        let now_s = seconds(self.world.now());
        let records = self.world.records;
        let arrived = arrived_by(records, now_s) - arrived_by(records, now_s - AUTOSCALER_INTERVAL_S);
        let needed = self
            .world
            .broker
            .members_needed(arrived as f64 / AUTOSCALER_INTERVAL_S);
        let desired = needed.unwrap_or(self.members.len() as u64);
        self.world.history.desired_members.push(desired);
        while self.members.len() < members_max.min(desired as usize) {
            self.add_member(self.members.len(), now_s, LATE_STARTS_S);
        }
        let next_s = now_s + AUTOSCALER_INTERVAL_S;
        if next_s < self.world.application.calm_from_s {
            self.world.queue.push(micros(next_s), Action::Autoscale);
        }
    }
}
