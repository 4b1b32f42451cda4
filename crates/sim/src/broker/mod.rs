//! The broker as the simulation runs it: the real engine, that is the node, the store and all between them, on a simulated
//! disk. What the server adds to it (sockets, the lock, threads, the clock) is played by events. `upstream` puts a
//! model Kafka in the place of the disk.
//!
//! ```text
//! request --> handle: the engine, in one step -----------> lane: answers in the order of requests
//!                                                               | front: entry it depends on committed?
//! chores: commit, maintain, snapshot, retention, deadlines      v
//!         at moments that chance chooses                       net --> client
//! ```

mod account;
pub mod brakes;
mod chores;
mod cleaning;
pub mod deferring;
mod expiry;
mod fetch;
mod group_time;
mod groups;
mod handle;
mod intruder;
mod journal;
mod life;
mod mimic;
mod operating;
mod planning;
pub(crate) mod portions;
mod queueing;
mod rounds;
mod shown;
mod stepped;
pub mod tenants;
mod transacting;
mod upstream;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

pub use intruder::Intrusion;
pub use life::node_options;
pub(crate) use stepped::SteppedBroker;
pub use upstream::{Cluster, Happening, Mutant, Trouble, Upstream};
pub(crate) use upstream::{Deployment, Handle, Link, Outage, ShareNodes, lock, spread};

use fetch::Fetching;
use journal::Watched;
use planning::Planning;
use queueing::Queueing;

use anabranch_core::cursor::Fault;
use anabranch_core::group::{Caller, Notice, Reply, Token};
use anabranch_core::ids::{LogId, Lsn};
use anabranch_core::meta::Command;
use anabranch_core::node::{LogEffect, Node};
use anabranch_engine::slices::ScanCache;
use anabranch_engine::{Engine, Outcome};
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Event as StoreEvent, Store};

use crate::declaration::{Declaration, ORDER};
use crate::disk::FaultDisk;
use crate::focus::Focus;
use crate::message::Answer;
use crate::net::{CallId, Lane};
use crate::oracle::Oracles;
use crate::oracle::callbacks::HANDOVER;
use crate::run::Ctx;
use crate::world::{Chore, Event};

/// What chance has chosen for a run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Size of a segment.
    pub segment_bytes: u64,
    /// Memory for the newest groups, and as much for what was read from disk; small, so that reads go to the disk as well.
    pub cache_bytes: usize,
    /// From which share of live bytes on segments are left alone.
    pub pack_live_percent: u32,
    /// Longest pause before a commit, microseconds: how full groups get.
    pub commit_pause_us: u64,
    /// Session timeout of members of the consumer protocol, milliseconds.
    pub session_ms: u64,
    /// Whether the groups are enabled.
    pub declaration: Declaration,
    /// The broker's values of `elastic.*`.
    pub elastic: Vec<(&'static str, String)>,
    /// The broker's values of `elastic.queues.*`; none if no topic is in queue mode.
    pub queues: Vec<(&'static str, String)>,
    /// Whether the run has a compacted topic, and the broker its cleaner.
    pub compacts: bool,
    /// An operator gives orders to the planner, so many milliseconds apart at most.
    pub operator_ms_max: Option<u64>,
    /// Whether an operator sets brakes.
    pub braking: brakes::Braking,
    /// An operator who defers backlogs.
    pub deferring: Option<deferring::Deferring>,
    /// Tenants, and an operator who brakes them.
    pub tenancy: Option<tenants::Tenancy>,
    /// Whether ACLs are on, and a principal without rights on groups repeats the requests of others.
    pub intrusion: Option<Intrusion>,
    /// What the run is arranged for.
    pub focus: Option<Focus>,
    /// A rule that is broken on purpose.
    pub fault: Option<Fault>,
    /// `None` on the embedded log.
    pub upstream: Option<Upstream>,
}

impl Settings {
    /// Returns whether groups split partitions if they are enabled.
    pub fn is_elastic(&self) -> bool {
        self.elastic.contains(&("elastic.mode", "slices".to_owned()))
    }

    /// Returns whether the broker has a value of `elastic.order`, which enables the groups.
    pub fn is_declared(&self) -> bool {
        self.declaration != Declaration::Absent
    }

    /// Returns whether that value is `none`.
    pub fn ignores_keys(&self) -> bool {
        self.elastic.contains(&(ORDER, "none".to_owned()))
    }

    /// Returns whether the broker's value of `elastic.handover` is `seamless`.
    pub fn is_seamless(&self) -> bool {
        self.elastic.contains(&(HANDOVER, "seamless".to_owned()))
    }

    /// Returns whether the broker's value of `elastic.quiet.wait.ms` is 0.
    pub(crate) fn never_mixes(&self) -> bool {
        self.elastic.contains(&("elastic.quiet.wait.ms", "0".to_owned()))
    }
}

/// An answer on its way out.
#[derive(Debug)]
enum Slot {
    /// It leaves once the entry is committed.
    Ready(Box<Answer>, Lsn),
    /// The coordinator will answer.
    Parked(Token),
    /// A fetch, looked at when it is in front.
    Fetch(Box<Fetching>),
}

/// A broker process.
struct Process {
    engine: Engine<Watched>,
    /// Batches with their records found, for readers of slices.
    scans: Arc<ScanCache>,
    disk: FaultDisk,
    lanes: BTreeMap<Lane, VecDeque<(CallId, Slot)>>,
    /// The lanes whose first answer may be ready to leave.
    stirred: BTreeSet<Lane>,
    tokens: BTreeMap<Token, Lane>,
    /// The connections that clients have opened, each with who speaks on it, and the number of the newest.
    connections: BTreeMap<Lane, Arc<Caller>>,
    last_connection: u64,
    /// The high watermarks that it has shown of topics which any node serves.
    unplaced: crate::oracle::watermark::Watermark,
    intruder: intruder::Intruder,
    time: group_time::GroupTime,
    planning: Planning,
    queueing: Queueing,
    cleaning: Option<cleaning::Cleaning>,
    focus: Option<Focus>,
    fault: Option<Fault>,
    /// What the coordinator has told the operator, with the entry by which it is so; nobody has looked at it.
    notices: Vec<Notice>,
    tenant_commands: tenants::Commands,
    /// What the store is to be told.
    effects: VecDeque<LogEffect>,
    told: Arc<Mutex<Told>>,
    commit_scheduled: bool,
    /// The deadline that is scheduled, monotonic milliseconds.
    armed: Option<u64>,
    snapshot: Option<(Lsn, Vec<u8>)>,
    short_of_space: bool,
    /// Entries were left in the queue for want of space.
    starved: bool,
    /// Last entry at the start: what is older was there before.
    started_at: Lsn,
    /// Only in upstream mode.
    owner: Option<Box<upstream::Owner>>,
}

/// What the store's listeners were told and nobody has looked at.
#[derive(Debug, Default)]
struct Told {
    tails: Vec<(LogId, i64)>,
    sealed: usize,
    poisoned: bool,
}

/// The broker: a process, or none at the moment; and the disk, which stays.
pub struct Broker {
    /// The disk as it is.
    pub sim: Arc<SimDisk>,
    settings: Settings,
    process: Option<Process>,
    /// Counts processes: what one of them has scheduled does not concern the next.
    life: u64,
    /// For the next start: the process ends after so many operations of its recovery.
    doom: Option<(u64, crate::disk::End)>,
    /// Only in upstream mode.
    pub cluster: Option<Box<Cluster>>,
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker")
            .field("life", &self.life)
            .finish_non_exhaustive()
    }
}

impl Broker {
    /// A broker that has not been started, with an empty disk.
    pub fn new(seed: u64, settings: Settings) -> Self {
        Self {
            sim: Arc::new(SimDisk::new(seed)),
            cluster: upstream::Cluster::new(&settings),
            settings,
            process: None,
            life: 0,
            doom: None,
        }
    }

    /// Whether a process is running.
    pub fn is_up(&self, oracle: &Oracles) -> bool {
        self.with_node(oracle, |_| ()).is_some()
    }

    /// Whether groups divide partitions.
    pub fn is_elastic(&self) -> bool {
        self.settings.is_declared()
    }

    /// The least and the most queues of a topic in queue mode; `None` if none is in this run.
    pub fn queue_bounds(&self) -> Option<(u32, u32)> {
        let value = |key| {
            let found = self.settings.queues.iter().find(|(other, _)| *other == key);
            found.and_then(|(_, value)| value.parse().ok())
        };
        Some((value("elastic.queues.min")?, value("elastic.queues.max")?))
    }

    /// How many processes there have been.
    pub fn lives(&self) -> u64 {
        self.cluster.as_ref().map_or(self.life, |cluster| cluster.lives)
    }

    /// The disk as the running process sees it.
    pub fn disk(&self) -> Option<&FaultDisk> {
        self.process.as_ref().map(|process| &process.disk)
    }

    /// Nobody gives orders any more, and no request to Kafka fails.
    pub fn leave_alone(&mut self) {
        self.settings.operator_ms_max = None;
        self.settings.braking.calm();
        self.settings.deferring = None;
        if let Some(cluster) = &mut self.cluster {
            (cluster.is_calm, cluster.settings.operator_ms_max) = (true, None);
            cluster.settings.braking.calm();
            cluster.settings.deferring = None;
        }
    }

    /// Returns whether all entries are committed, and the state shows all records.
    pub fn is_at_rest(&self, oracle: &Oracles) -> bool {
        let is_committed = |process: &Process| process.store().last() == process.store().committed();
        self.process.as_ref().is_none_or(is_committed)
            && self
                .cluster
                .as_deref()
                .is_none_or(|cluster| cluster.is_at_rest(oracle))
    }

    /// Looks at the state. Returns `None` while no process is running.
    pub fn with_node<T>(&self, oracle: &Oracles, look: impl FnOnce(&Node) -> T) -> Option<T> {
        match &self.cluster {
            Some(cluster) => cluster.with_node(oracle, look),
            None => self.process.as_ref().map(Process::node).map(look),
        }
    }
}

impl Process {
    fn store(&self) -> &Store {
        self.engine.journal().store()
    }

    fn node(&self) -> &Node {
        self.engine.node()
    }

    /// Returns the last durable entry.
    fn committed(&self) -> Lsn {
        let owner = self.owner.as_ref();
        owner.map_or_else(|| self.store().committed(), |owner| owner.committed())
    }

    /// Applies and journals what was decided.
    fn run(&mut self, ctx: &Ctx<'_>, commands: Vec<Command>) {
        let ((), outcome) = self.engine.update(ctx.world.now(), |update| update.run(commands));
        self.pass_on(outcome);
    }

    /// Hands out the answers that came of a change. Returns the entry that its own answer waits for.
    fn pass_on(&mut self, outcome: Outcome) -> Lsn {
        let after = outcome.after;
        self.wake(&outcome.look_again);
        self.planning.is_wanted |= outcome.plan_soon;
        self.notices.extend(outcome.notices);
        for Reply { token, answer } in outcome.replies {
            let answer = groups::answer_of(self.node(), answer);
            self.deliver(token, answer, after);
        }
        after
    }

    fn deliver(&mut self, token: Token, answer: Answer, after: Lsn) {
        let Some(lane) = self.tokens.remove(&token) else {
            return;
        };
        self.stirred.insert(lane);
        for (_, slot) in self.lanes.entry(lane).or_default() {
            if matches!(slot, Slot::Parked(parked) if *parked == token) {
                *slot = Slot::Ready(Box::new(answer), after);
                return;
            }
        }
    }

    /// After anything has happened: the oracles hear of new entries, answers that may leave do, and what must happen later
    /// is scheduled.
    fn follow_up(&mut self, ctx: &mut Ctx<'_>, life: u64, settings: &Settings) {
        self.tell_news(ctx);
        self.flush(ctx, life);
        // What fetches hand out may be noted in the journal.
        self.tell_news(ctx);
        self.update_group_time(ctx);
        if settings.tenancy.is_some() {
            self.await_stops(ctx);
        }
        self.think_later(ctx, life);
        if !settings.queues.is_empty() {
            self.count_later(ctx, life);
        }
        if self.owner.is_none() && !self.commit_scheduled && self.store().last() > self.store().committed() {
            self.commit_scheduled = true;
            let pause_us = match ctx.world.rng.below(4) {
                0 => ctx.world.rng.between(0, settings.commit_pause_us),
                _ => ctx.world.rng.between(0, 2_000),
            };
            ctx.world.after_us(pause_us, Event::Broker(life, Chore::Commit));
        }
        let next = self.engine.next_deadline();
        if let Some(next) = next.and_then(|next| self.real_ms(ctx, next))
            && self.armed.is_none_or(|armed| next < armed)
        {
            self.armed = Some(next);
            ctx.world.at_mono_ms(next, Event::Broker(life, Chore::Groups));
        }
    }

    fn tell_news(&mut self, ctx: &mut Ctx<'_>) {
        for notice in std::mem::take(&mut self.notices) {
            ctx.oracle.decisions.add_bytes(notice.text.as_bytes());
            if notice.text.contains("expelled") {
                ctx.saw(crate::sights::Sight::MemberExpelled);
            }
            ctx.world
                .trace(format_args!("group {}: {}", notice.group, notice.text));
        }
        for (lsn, entry) in self.engine.journal().news() {
            ctx.oracle.replay.appended(lsn.0, entry);
        }
    }

    /// Lets the answers go that may.
    fn flush(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        while let Some(lane) = self.stirred.pop_first() {
            while self.flush_front(ctx, life, lane) {}
        }
    }

    /// Entries were committed, or a moment has come that a fetch waits for.
    fn stir_due(&mut self, ctx: &Ctx<'_>) {
        let (now_ms, committed) = (ctx.world.now().mono_ms, self.committed());
        for (lane, slots) in &self.lanes {
            let is_due = match slots.front() {
                Some((_, Slot::Ready(_, after))) => *after <= committed,
                Some((_, Slot::Fetch(fetching))) => fetching.looks(now_ms),
                Some((_, Slot::Parked(_))) | None => false,
            };
            if is_due {
                self.stirred.insert(*lane);
            }
        }
    }

    /// Fetches that wait on one of these logs look again. As in the server no other does, so that a wake that the engine
    /// forgets is not made good by chance.
    fn wake(&mut self, logs: &[LogId]) {
        if logs.is_empty() {
            return;
        }
        for (lane, slots) in &mut self.lanes {
            if let Some((_, Slot::Fetch(fetching))) = slots.front_mut()
                && fetching.wake(logs)
            {
                self.stirred.insert(*lane);
            }
        }
    }

    fn flush_front(&mut self, ctx: &mut Ctx<'_>, life: u64, lane: Lane) -> bool {
        let Some((call, slot)) = self.lanes.get_mut(&lane).and_then(VecDeque::pop_front) else {
            return false;
        };
        let (answer, after) = match slot {
            Slot::Ready(answer, after) if self.may_leave(after) => (*answer, after),
            Slot::Fetch(fetching) if !fetching.looks(ctx.world.now().mono_ms) => {
                self.unflush(lane, call, Slot::Fetch(fetching));
                return false;
            }
            Slot::Fetch(mut fetching) => match self.fetch(ctx, life, &mut fetching) {
                Some((got, after)) => {
                    let answer = Box::new(Answer::Fetched(got));
                    self.unflush(lane, call, Slot::Ready(answer, after));
                    return self.may_leave(after);
                }
                None => {
                    self.unflush(lane, call, Slot::Fetch(fetching));
                    return false;
                }
            },
            waiting => {
                self.unflush(lane, call, waiting);
                return false;
            }
        };
        if let Some(owner) = &mut self.owner {
            let is_slice = |got: &crate::message::Got| crate::oracle::slice_of(got.asked).is_some();
            owner.has_responded |=
                after > Lsn(0) || matches!(&answer, Answer::Fetched(all) if all.iter().any(is_slice));
        }
        ctx.net.answer(ctx.world, lane, call, answer);
        true
    }

    /// Whether what an answer tells is durable, and in upstream mode whether the lease holds.
    fn may_leave(&self, after: Lsn) -> bool {
        (after <= self.committed() || self.fault == Some(Fault::AnswersBeforeDurable))
            && self
                .owner
                .as_ref()
                .is_none_or(|owner| after == Lsn(0) || owner.shard.lease.holds())
    }

    fn unflush(&mut self, lane: Lane, call: CallId, slot: Slot) {
        self.lanes.entry(lane).or_default().push_front((call, slot));
    }

    /// Takes in what the store's listeners were told.
    fn listen(&mut self) -> Told {
        std::mem::take(
            &mut *self
                .told
                .lock()
                .unwrap_or_else(std::sync::PoisonError::into_inner),
        )
    }
}

/// What the store tells, for [`Process::listen`].
fn listen_to(store: &Store) -> Arc<Mutex<Told>> {
    let told = Arc::new(Mutex::new(Told::default()));
    let listener = Arc::clone(&told);
    store.on_commit(Box::new(move |commit| {
        let mut told = listener.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        told.tails.extend_from_slice(commit.tails);
    }));
    let listener = Arc::clone(&told);
    store.on_event(Box::new(move |event| {
        let mut told = listener.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        match event {
            StoreEvent::SegmentSealed { .. } => told.sealed += 1,
            StoreEvent::Poisoned { .. } => told.poisoned = true,
            _ => {}
        }
    }));
    told
}
