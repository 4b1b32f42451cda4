//! The engine and the store on a simulated disk, with what the server adds: waiting requests and timers.
//!
//! A request takes effect, durably, when it is sent. The network's time is all on the way back.

mod observation;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anabranch_core::elastic::Entry;
use anabranch_core::group::{Answer, Caller, Coordinator, Effects, OffsetLookup, Token, Topics};
use anabranch_core::ids::{LogId, Now, Offset};
use anabranch_core::limits::SCAN_CACHE_BYTES_MAX;
use anabranch_core::log::Log;
use anabranch_core::meta::Resource;
use anabranch_core::node::{CreateTopic, Options};
use anabranch_engine::counting::{Counting, Thought};
use anabranch_engine::fetch::progress::{Conditions, Progress, Step};
use anabranch_engine::fetch::{Fetch, Place, Source, Want, WantTopic};
use anabranch_engine::slice_fetch::renumbered;
use anabranch_engine::slices::ScanCache;
use anabranch_engine::{Engine, GroupClock, Outcome, Recovery, tell_store};
use anabranch_store::Store;
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchHeader, BatchIter};
use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;

use super::application::OffsetReset;
use super::settings::Overrides;
use super::time::{Micros, ORIGIN, seconds};
use super::topics::TopicLayout;
use crate::fingerprint::Fingerprint;

pub(super) const GROUP: &str = "g";

/// The server's least pause between two planning rounds that nothing has asked for.
const PLAN_PAUSE: Micros = 50_000;

/// How long the server takes to wake one of its tasks.
const WAKE_UP: Micros = 1_000;

/// The defaults of both libraries: `fetch.max.wait.ms`, `max.partition.fetch.bytes` and `fetch.max.bytes`.
const FETCH_WAIT_MS: u64 = 500;
const PARTITION_BYTES_MAX: usize = 1 << 20;
const FETCH_BYTES_MAX: usize = 50 << 20;

/// A Fetch that takes so many steps without waiting never ends.
const FETCH_STEPS_MAX: usize = 30_000;

/// One partition of a Fetch response.
pub(super) struct FetchedPartition {
    pub(super) partition: i32,
    pub(super) requested: Offset,
    pub(super) batches: Result<Vec<Bytes>, ErrorCode>,
}

impl FetchedPartition {
    pub(super) fn has_records(&self) -> bool {
        let bytes = self.batches.as_deref().unwrap_or_default().concat();
        let mut headers = BatchIter::new(&bytes).flatten().map(|(_, header)| header);
        headers.any(|header| !header.is_control() && header.record_count > 0)
    }
}

/// The response to a request that may wait.
pub(super) enum Response {
    Group(Answer),
    Fetch(Vec<FetchedPartition>),
}

struct PendingFetch {
    fetch: Arc<Fetch>,
    caller: Arc<Caller>,
    /// The application's numbers of its partitions, in the order of the request.
    partitions: Vec<i32>,
    progress: Progress,
    until: Micros,
}

pub(super) struct Broker {
    engine: Engine<Arc<Store>>,
    layout: TopicLayout,
    cache: ScanCache,
    counting: Counting,
    group_clock: GroupClock,
    pub(super) now: Micros,
    next_deadline: Micros,
    next_plan: Micros,
    /// The partitions and connections that fetches and planning rounds have looked at so far.
    pub(super) effort: usize,
    /// What a planning round adds to that: the partitions and the open connections.
    round_effort: usize,
    /// The member that waits for each JoinGroup and SyncGroup.
    waiting: BTreeMap<Token, usize>,
    /// By member.
    parked: BTreeMap<usize, PendingFetch>,
    /// When each parked Fetch looks again at the latest, and its member.
    fetch_timers: BTreeSet<(Micros, usize)>,
    /// Logs whose parked fetches have to look again.
    moved: BTreeSet<LogId>,
    /// Logs with records that are not durable yet.
    appended: BTreeSet<LogId>,
    /// Responses that have yet to be sent, each with its member.
    pub(super) responses: Vec<(usize, Response)>,
    /// `None` unless the run is traced.
    pub(super) trace: Option<Vec<String>>,
    pub(super) fingerprint: Fingerprint,
    /// The number of the newest entry of the decision log that is in the fingerprint.
    last_entry: Option<u64>,
}

/// Converts the broker's monotonic milliseconds to simulated time. `None` is never.
fn time_of(mono_ms: Option<u64>) -> Micros {
    mono_ms.map_or(Micros::MAX, |ms| ORIGIN + ms as Micros * 1_000)
}

/// Returns the broker's clocks at a time.
pub(super) fn clocks_at(time: Micros) -> Now {
    let passed_ms = (time - ORIGIN) / 1_000;
    Now {
        mono_ms: passed_ms as u64,
        wall_ms: 1_700_000_000_000 + passed_ms,
    }
}

impl Broker {
    /// Starts a broker and creates the topics. Fails if the broker rejects a setting.
    pub(super) fn start(layout: TopicLayout, overrides: Overrides) -> Result<Self> {
        let now = clocks_at(ORIGIN);
        let mut recovery = Recovery::new(Options {
            started: now,
            configs: overrides.broker,
            ..Options::default()
        })?;
        let options = anabranch_store::Options {
            segment_bytes: 1 << 20,
            preformat: false,
            ..Default::default()
        };
        let disk = Arc::new(SimDisk::new(0));
        let store = Store::open_manual(Path::new("/data"), disk, options, &mut recovery)?;
        let mut broker = Self {
            engine: recovery.finish(now, Arc::new(store)),
            layout,
            cache: ScanCache::new(SCAN_CACHE_BYTES_MAX),
            counting: Counting::default(),
            group_clock: GroupClock::default(),
            now: ORIGIN,
            next_deadline: Micros::MAX,
            next_plan: ORIGIN,
            effort: 0,
            round_effort: layout.partitions as usize,
            waiting: BTreeMap::new(),
            parked: BTreeMap::new(),
            fetch_timers: BTreeSet::new(),
            moved: BTreeSet::new(),
            appended: BTreeSet::new(),
            responses: Vec::new(),
            trace: None,
            fingerprint: Fingerprint::default(),
            last_entry: None,
        };
        #[cfg(feature = "planted-faults")]
        if let Some(fault) = overrides.fault {
            broker.engine.plant(fault);
        }
        let outcome = broker.engine.resume_slices(now);
        broker.pass_on(outcome);
        let settings = Vec::from_iter(overrides.group.into_iter().map(|(key, value)| (key, Some(value))));
        let (result, outcome) = broker.engine.update(now, |update| {
            for topic in layout.topics() {
                let request = CreateTopic {
                    name: topic.name.to_owned(),
                    partitions: topic.partitions.len() as i32,
                    replication_factor: 1,
                    assignments: Vec::new(),
                    configs: Vec::new(),
                };
                update.run(update.node().create_topic(now, &request, topic.id.0)?);
            }
            let group = Resource::Group(GROUP.to_owned());
            update.run(update.node().alter_configs(&group, &settings)?);
            anyhow::Ok(())
        });
        result?;
        broker.pass_on(outcome);
        Ok(broker)
    }

    /// Adds a line to the trace, if there is one.
    pub(super) fn note(&mut self, text: std::fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>9.3} {text}", seconds(self.now)));
        }
    }

    fn pass_on(&mut self, outcome: Outcome) {
        for reply in outcome.replies {
            if let Some(member) = self.waiting.remove(&reply.token) {
                self.responses.push((member, Response::Group(reply.answer)));
            }
        }
        for notice in outcome.notices {
            self.fingerprint.decisions.add_bytes(notice.text.as_bytes());
            self.note(format_args!("broker: {}", notice.text));
        }
        self.moved.extend(outcome.look_again);
        if outcome.plan_soon {
            self.next_plan = self.next_plan.min(self.now + WAKE_UP);
        }
        self.next_deadline = time_of(self.engine.next_deadline()).max(self.now + WAKE_UP);
        self.sync();
    }

    /// Makes all entries durable.
    pub(super) fn sync(&mut self) {
        let store = self.engine.store();
        if store.committed() == store.last() {
            return;
        }
        while store.commit_once() == anabranch_store::Step::Committed {}
        let logs = self.appended.iter().filter_map(|id| self.engine.node().log(*id));
        let tails = Vec::from_iter(logs.map(|log| (log.id(), log.next_offset())));
        let effects = self.engine.committed(store.committed(), &tails);
        tell_store(self.engine.store(), &effects);
        self.moved.append(&mut self.appended);
    }

    fn log(&self, partition: i32) -> Result<&Log> {
        let node = self.engine.node();
        let (id, index) = self.layout.locate(partition);
        let log = node.topic_by_id(id).and_then(|topic| node.log(topic.log(index)?));
        log.with_context(|| format!("the topic has no partition {partition}"))
    }

    /// Deletes the records of a partition below an offset.
    pub(super) fn delete_records(&mut self, partition: i32, below: Offset) -> Result<()> {
        let log = self.log(partition)?.id();
        let (result, outcome) = self.engine.update(clocks_at(self.now), |update| {
            update.run(update.node().delete_records(log, below)?.0);
            anyhow::Ok(())
        });
        self.pass_on(outcome);
        self.note(format_args!("t-{partition} starts at {below}"));
        result
    }

    /// Sends the ListOffsets of a member whose position is out of range.
    pub(super) fn list_offset(
        &mut self,
        caller: &Caller,
        partition: i32,
        reset: OffsetReset,
    ) -> Result<Offset> {
        let key = self.layout.locate(partition);
        let log = self.log(partition)?;
        let numbering = self.engine.node().groups().numbering(caller, key);
        let numbering = numbering.map_err(|error| anyhow!("ListOffsets has failed with {error:?}"))?;
        let first = numbering.first(log.start());
        let end = log.high_watermark();
        Ok(match reset {
            OffsetReset::Earliest => {
                self.engine.offset_listed(caller, key, OffsetLookup::Start(first));
                first
            }
            OffsetReset::Latest => self.engine.list_end(clocks_at(self.now), caller, key, end),
        })
    }

    /// Appends a batch. Members can read it after [`Self::sync`].
    pub(super) fn append(&mut self, partition: i32, batch: Bytes) -> Result<()> {
        let log = self.log(partition)?.id();
        let header = BatchHeader::parse(&batch)?;
        self.engine.append(clocks_at(self.now), log, &header, batch)?;
        self.appended.insert(log);
        Ok(())
    }

    pub(super) fn connect(&mut self, caller: &Caller) {
        self.engine.introduced(caller);
        self.round_effort += 1;
    }

    pub(super) fn disconnect(&mut self, member: usize, caller: &Caller) {
        self.unpark(member);
        self.engine.connection_closed(caller.connection);
        self.next_deadline = time_of(self.engine.next_deadline()).max(self.now + WAKE_UP);
        self.round_effort -= 1;
    }

    /// Sends a group request that is answered at once.
    pub(super) fn request<T>(
        &mut self,
        call: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> (T, Effects),
    ) -> T {
        let (response, outcome) = self.engine.group(clocks_at(self.now), call);
        self.pass_on(outcome);
        response
    }

    /// Sends a member's JoinGroup or SyncGroup.
    pub(super) fn request_waiting(
        &mut self,
        member: usize,
        call: impl FnOnce(&mut Coordinator, &dyn Topics, Now, Token) -> Effects,
    ) {
        let (token, outcome) = self.engine.group_reply(clocks_at(self.now), call);
        self.waiting.insert(token, member);
        self.pass_on(outcome);
    }

    /// Sends a member's Fetch of these partitions and offsets.
    pub(super) fn fetch(
        &mut self,
        member: usize,
        caller: &Arc<Caller>,
        from: &[(i32, Offset)],
    ) -> Result<()> {
        let want = |partition, offset| Want {
            partition,
            leader_epoch: -1,
            offset,
            bytes_max: PARTITION_BYTES_MAX,
        };
        let by_topic = self.layout.by_topic(from.iter().copied(), want);
        let fetch = Arc::new(Fetch {
            bytes_min: 1,
            bytes_max: FETCH_BYTES_MAX,
            topics: Vec::from_iter(by_topic.map(|(topic, partitions)| WantTopic {
                place: Place::Id(topic.id),
                partitions,
            })),
        });
        let now_ms = clocks_at(self.now).mono_ms;
        let mut partitions = Vec::from_iter(from.iter().map(|(partition, _)| *partition));
        partitions.sort_by_key(|partition| self.layout.locate(*partition).0);
        let pending = PendingFetch {
            partitions,
            progress: Progress::new(Arc::clone(&fetch), false, now_ms, now_ms + FETCH_WAIT_MS),
            fetch,
            caller: Arc::clone(caller),
            until: self.now,
        };
        self.advance(member, pending)
    }

    /// Takes a Fetch through the engine's loop until it responds or waits.
    fn advance(&mut self, member: usize, mut pending: PendingFetch) -> Result<()> {
        self.effort += pending.fetch.wants().count();
        let mut step = Step::Advance;
        for _ in 0..FETCH_STEPS_MAX {
            step = match step {
                Step::Advance => {
                    let conditions = Conditions {
                        now: clocks_at(self.now),
                        group_clock: &self.group_clock,
                        caller: &pending.caller,
                        permissions: None,
                        bytes_allowed: usize::MAX,
                        is_draining: false,
                    };
                    let (next, outcome) = pending.progress.advance(&mut self.engine, &conditions);
                    if let Some(outcome) = outcome {
                        self.pass_on(outcome);
                    }
                    next
                }
                Step::Read(limited) => {
                    let look = pending.progress.look();
                    let reads = limited.read(self.engine.store(), &self.cache, look, Source::Disk);
                    let reads = reads.context("a Fetch has not read the disk")?;
                    pending.progress.read_done(&limited, reads, false)
                }
                Step::Park(until_ms) => {
                    pending.until = time_of(Some(until_ms));
                    self.fetch_timers.insert((pending.until, member));
                    self.parked.insert(member, pending);
                    return Ok(());
                }
                Step::Respond(reads, _) => {
                    let found = pending.fetch.wants().zip(pending.progress.look()).zip(reads);
                    let partitions =
                        found
                            .zip(&pending.partitions)
                            .map(|(((want, seen), read), partition)| FetchedPartition {
                                partition: *partition,
                                requested: want.offset,
                                batches: match (seen, read) {
                                    (Ok(seen), Ok(read)) => Ok(renumbered(read.batches, seen.part.id_bits())),
                                    (Err(error), _) => Err(*error),
                                    (_, Err(error)) => Err(error.code()),
                                },
                            });
                    self.responses
                        .push((member, Response::Fetch(partitions.collect())));
                    return Ok(());
                }
            };
        }
        bail!("{:?} neither waits nor responds", pending.fetch)
    }

    fn unpark(&mut self, member: usize) -> Option<PendingFetch> {
        let pending = self.parked.remove(&member)?;
        self.fetch_timers.remove(&(pending.until, member));
        Some(pending)
    }

    fn resume_fetch(&mut self, member: usize) -> Result<()> {
        match self.unpark(member) {
            Some(pending) => self.advance(member, pending),
            None => Ok(()),
        }
    }

    /// Lets the parked fetches look again whose logs have changed.
    pub(super) fn wake_fetches(&mut self) -> Result<()> {
        while !self.moved.is_empty() {
            let moved = std::mem::take(&mut self.moved);
            let woken = self.parked.iter().filter(|(_, pending)| {
                let mut looks = pending.progress.look().iter().flatten();
                looks.any(|seen| moved.contains(&seen.log))
            });
            for member in Vec::from_iter(woken.map(|(member, _)| *member)) {
                self.resume_fetch(member)?;
            }
        }
        Ok(())
    }

    /// Returns when [`Self::on_timer`] is due.
    pub(super) fn next_timer(&self) -> Micros {
        let next_fetch = self.fetch_timers.first().map_or(Micros::MAX, |(at, _)| *at);
        next_fetch.min(self.next_deadline).min(self.next_plan)
    }

    /// Runs one of the timers that are due: the coordinator's, the planner's or that of a Fetch.
    pub(super) fn on_timer(&mut self) -> Result<()> {
        if self.next_deadline <= self.now {
            let outcome = self.engine.on_time(clocks_at(self.now));
            self.pass_on(outcome);
        } else if self.next_plan <= self.now {
            self.plan()?;
        } else if let Some(&(_, member)) = self.fetch_timers.first() {
            self.resume_fetch(member)?;
        }
        Ok(())
    }

    fn plan(&mut self) -> Result<()> {
        self.next_plan = Micros::MAX;
        self.effort += self.round_effort;
        let mut thought = Thought::default();
        loop {
            let (wanted, outcome) =
                crate::broker::portions::plan(&mut self.engine, clocks_at(self.now), thought.counted());
            self.pass_on(outcome);
            let Some(tasks) = thought.to_count(wanted) else {
                break;
            };
            let counted = self.counting.count(self.engine.store(), &self.cache, &tasks);
            thought.learn(counted.map_err(|(_, error)| error)?);
        }
        let due = time_of(self.engine.next_plan()).max(self.now + PLAN_PAUSE);
        self.next_plan = self.next_plan.min(due);
        self.note_new_entries();
        Ok(())
    }

    /// Hashes the new entries of the decision log, and traces the refusals among them. Decisions come as notices too.
    fn note_new_entries(&mut self) {
        let newest_first = self.engine.node().groups().stored_decisions(GROUP).rev();
        let new = newest_first.take_while(|(stored, _)| Some(stored.number()) > self.last_entry);
        let new = Vec::from_iter(new.map(|(stored, _)| (stored.number(), stored.decode().into_owned())));
        for (number, entry) in new.into_iter().rev() {
            self.last_entry = Some(number);
            match entry {
                Entry::Decided(decision) => self.fingerprint.decisions.add_bytes(&decision.encode()),
                Entry::Refused { refusal, .. } => {
                    self.fingerprint.decisions.add_bytes(&refusal.encode());
                    self.note(format_args!("planner: {}", refusal.sentence()));
                }
            }
        }
    }
}
