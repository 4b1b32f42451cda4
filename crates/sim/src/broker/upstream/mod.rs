//! The second back end: nodes in front of a model Kafka. The nodes run `crates/upstream`.
//!
//! ```text
//! producers, the direct consumer ------------------------------------------------> kafka --> oracles
//! clients --> routing --> instance --> node: engine, and tasks on the executor --> faults --^
//! ```
//!
//! The clients are those of the embedded log, and the group of `moving`. In the default layout the directory places
//! them, and moves them between the nodes (`spread`, `transfers`). Of two fixed shards, shard 1 has the moving group.
//! A former owner runs on beside its successor, with the connections that it had, until it learns of the claim.

mod commits;
mod deployment;
mod executor;
mod faults;
mod forwarding;
mod instance;
mod kafka;
mod moving;
mod node;
mod owners;
mod rejections;
mod routing;
mod share_nodes;
pub(crate) mod spread;
mod transfers;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_core::ids::Now;
use anabranch_core::node::Node;
pub use anabranch_upstream::kafka::Mutant;

pub(crate) use deployment::Deployment;
use executor::Executor;
pub(crate) use executor::Link;
use faults::Machine;
pub(crate) use faults::Outage;
pub use faults::Trouble;
use instance::Instance;
use kafka::{Kafka, Reply, Response, Ticket};
use moving::Moving;
pub(crate) use node::Handle;
pub(super) use node::{Owner, Preparation, Response as FetchResponse};
use node::{Report, Term};
use rejections::Rejection;
use routing::Target;
pub(crate) use share_nodes::ShareNodes;

use super::life::see_restart;
use super::{Settings, node_options};
use crate::oracle::commits::Key;
use crate::oracle::moves::{self, Protocol};
use crate::oracle::{Oracles, Violation};
use crate::plan::Layout;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event, World};

/// The number of fixed shards.
const SHARDS: u16 = 2;

/// The sentence about the state partition.
const USABLE: &str = "the state partition can be read and written, whichever requests fail";
/// The sentence about the lease.
const EXCLUSIVE: &str =
    "a former owner responds to nobody from its state once its successor may read the ends of the logs";

/// What chance has chosen for a run in upstream mode.
#[derive(Clone, Debug)]
pub struct Upstream {
    /// How the nodes divide the work.
    pub layout: Layout,
    /// When each node starts, in milliseconds since the start of the run; `None` if the workload starts it.
    pub start_ms: Vec<Option<u64>>,
    /// Whether a node that has ended starts again by itself.
    pub restarts_nodes: bool,
    /// Whether an operator drains nodes, in the default layout.
    pub has_drains: bool,
    /// A snapshot is due after so many bytes: far fewer than in the server.
    pub snapshot_after_bytes: usize,
    /// The numbers of the clients that produce. They are connected to Kafka.
    pub producers: Range<usize>,
    /// The numbers of the clients of the moving group. None if the workload has no consumer groups.
    pub visitors: Range<usize>,
    /// The protocol of those clients.
    pub protocol: Protocol,
    /// Whether the moving group accepts records without a key.
    pub accepts_missing_keys: bool,
    /// How many of a hundred requests to Kafka fail.
    pub failing_percent: u64,
    /// How many of a hundred nodes that send or receive a transfer meet a fault just then.
    pub strike_percent: u64,
    /// When Kafka rejects the writes of nodes.
    pub rejections: Vec<Rejection>,
    /// A rule that is broken on purpose.
    pub mutant: Option<Mutant>,
}

impl Upstream {
    pub(crate) fn draw(rng: &mut Rng, layout: Layout, producers: Range<usize>) -> Self {
        let mut start_ms = vec![Some(0); 3];
        if layout == Layout::Spread {
            // Chance of its own, so that a seed has the same clients in both layouts.
            let mut own = Rng::new(!rng.clone().bits());
            start_ms.truncate(2 + own.index(2));
            // The first node then works alone, and has splits when the directory is created.
            if own.percent(20) {
                start_ms[1..].fill(Some(own.between(3_000, 10_000)));
            }
        }
        Self {
            layout,
            start_ms,
            restarts_nodes: true,
            has_drains: layout == Layout::Spread,
            snapshot_after_bytes: 40_000,
            producers,
            visitors: 0..0,
            protocol: Protocol::draw(rng),
            accepts_missing_keys: false,
            failing_percent: rng.below(4),
            strike_percent: 10,
            rejections: Vec::new(),
            mutant: None,
        }
    }
}

/// An event of upstream mode.
#[derive(Debug)]
pub struct Happening(Step);

#[derive(Debug)]
enum Step {
    /// A request of a node reaches Kafka.
    Arrive(kafka::Request, Ticket),
    /// A node gets a response or a timeout.
    Respond(Reply, Response),
    /// A Fetch has waited long enough in Kafka.
    Expire,
    /// A timer of a task fires, or a node thaws.
    Wake,
    Start(usize),
    /// Kafka's sessions, the moving group, and clients that leave a former owner.
    Tick,
}

impl Step {
    fn after_us(self, world: &mut World, delay_us: u64) {
        world.after_us(delay_us, Event::Upstream(Box::new(Happening(self))));
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Kafka and the nodes.
pub struct Cluster {
    pub(super) settings: Settings,
    upstream: Upstream,
    kafka: Arc<Mutex<Kafka>>,
    executor: Executor,
    machines: Vec<Machine>,
    instances: BTreeMap<Term, Instance>,
    /// The latest term of each journal whose node has waited for the former leases.
    latest: BTreeMap<u16, Term>,
    /// The owner that each client knows for a topic or a group, in the default layout.
    routes: BTreeMap<(usize, Target), Term>,
    /// When the next drain is due, in milliseconds since the start of the run.
    drain_ms: u64,
    pub(super) lives: u64,
    moving: Moving,
    /// Stands in for the oracles where they do not apply: in the fixed shard 1, and in the state of a superseded
    /// owner. What those send is judged through the clients.
    unheard: Oracles,
    pub(super) is_calm: bool,
}

impl Cluster {
    pub(super) fn new(settings: &Settings) -> Option<Box<Self>> {
        let upstream = settings.upstream.clone()?;
        let options = node_options(settings, Now::default());
        let node = Node::new(options.clone());
        let kafka = match upstream.layout {
            Layout::Fixed => Kafka::default(),
            Layout::Spread => Kafka::with_directory(options),
        };
        Some(Box::new(Self {
            settings: settings.clone(),
            kafka: Arc::new(Mutex::new(kafka)),
            executor: Executor::default(),
            machines: upstream.start_ms.iter().map(|_| Machine::default()).collect(),
            upstream,
            instances: BTreeMap::new(),
            latest: BTreeMap::new(),
            routes: BTreeMap::new(),
            drain_ms: 0,
            lives: 0,
            moving: Moving::default(),
            unheard: Oracles::new(node.expect("the configuration of the simulation is valid")),
            is_calm: false,
        }))
    }

    pub(super) fn start(&mut self, ctx: &mut Ctx<'_>) {
        ctx.oracle.moves.protocol = self.upstream.protocol;
        self.moving.loses_records = self.upstream.protocol == Protocol::Held || ctx.world.rng.percent(30);
        for (node, start_ms) in self.upstream.start_ms.iter().enumerate() {
            if let Some(start_ms) = start_ms {
                Step::Start(node).after_us(ctx.world, start_ms * 1_000);
            }
        }
        Step::Tick.after_us(ctx.world, 0);
    }

    /// Starts a node's process, unless it has one.
    fn start_node(&mut self, node: usize) {
        if self.machines[node].stop.is_none() {
            let link = self.executor.link(node, self.upstream.mutant);
            self.machines[node].stop = Some(node::start(&link, &self.settings, &self.kafka));
        }
    }

    /// Notes that no earlier owner of a journal has a lease.
    fn supersede(&mut self, term: Term) {
        let latest = self.latest.entry(term.journal).or_insert(term);
        *latest = term.max(*latest);
    }

    /// Returns the offset that a group has in Kafka.
    pub fn committed(&self, key: &Key) -> Option<i64> {
        lock(&self.kafka)
            .groups
            .committed(key)
            .map(|commit| commit.offset)
    }

    /// Returns whether the moving group is back in Kafka for good, and has processed everything.
    pub fn has_moved_back(&self) -> bool {
        self.moving.is_over()
    }

    fn is_frozen(&self, ctx: &Ctx<'_>, instance: &Instance) -> bool {
        ctx.world.elapsed_ms() < self.machines[instance.shard.host.link.node].frozen_until_ms
    }

    /// Lets an owner do something, and what follows from it.
    fn with_instance(
        &mut self,
        ctx: &mut Ctx<'_>,
        term: Term,
        work: impl FnOnce(&mut Instance, &mut Ctx<'_>, &Settings),
    ) {
        self.executor.advance(ctx.world);
        let is_frozen = self.is_frozen(ctx, &self.instances[&term]);
        let (is_heard, is_superseded) = (self.is_heard(term), self.is_superseded(term));
        let Some(instance) = self.instances.get_mut(&term) else {
            return;
        };
        if !is_heard {
            std::mem::swap(ctx.oracle, &mut self.unheard);
        }
        work(instance, ctx, &self.settings);
        let mut has_responded = false;
        if let (Some(life), false) = (instance.life, is_frozen) {
            instance.take_requests(ctx, &self.settings);
            let mut process = lock(&instance.shard.host.process);
            process.stir_due(ctx);
            process.follow_up(ctx, life, &self.settings);
            if let Some(owner) = &mut process.owner {
                has_responded = std::mem::take(&mut owner.has_responded);
                owner.is_superseded = is_superseded;
            }
        } else if is_frozen {
            instance.shard.host.stir();
        }
        lock(&instance.shard.host.process).report_appended();
        if !is_heard {
            std::mem::swap(ctx.oracle, &mut self.unheard);
        }
        if has_responded && lock(&self.kafka).journals.is_fenced(term) {
            ctx.saw(Sight::FormerOwnerResponded);
        }
        if has_responded && is_superseded {
            ctx.oracle.judge(Err(Violation::new(
                EXCLUSIVE,
                format!("the owner of {term:?} has responded"),
            )));
        }
    }

    /// Runs the tasks and the owners until all of them wait.
    fn run(&mut self, ctx: &mut Ctx<'_>) {
        self.executor.advance(ctx.world);
        let now_ms = ctx.world.elapsed_ms();
        loop {
            let runs = |node: usize| {
                self.machines
                    .get(node)
                    .is_none_or(|one| now_ms >= one.frozen_until_ms)
            };
            let has_polled = self.executor.poll_one(ctx.world, runs);
            let reports = self.executor.take_reports();
            let is_idle = !has_polled && reports.is_empty();
            reports.into_iter().for_each(|report| self.note(ctx, report));
            let mut all = self.instances.iter();
            match all.find(|(_, one)| !self.is_frozen(ctx, one) && one.shard.host.take_stirred()) {
                Some((&term, _)) => self.with_instance(ctx, term, |_, _, _| {}),
                None if is_idle => break,
                None => {}
            }
        }
        for (node, request, ticket) in self.executor.take_requests() {
            self.send(ctx, node, request, ticket);
        }
        self.executor.arm(ctx.world);
        if self.upstream.layout == Layout::Fixed {
            ctx.oracle.replay.is_in_doubt = !self.owner(0).is_some_and(Instance::is_durable);
        }
    }

    fn note(&mut self, ctx: &mut Ctx<'_>, report: Report) {
        match report {
            Report::Claimed { term, has_snapshot } => {
                ctx.world.trace(format_args!("** {term:?} recovers"));
                self.supersede(term);
                if has_snapshot {
                    ctx.saw(Sight::SnapshotUsed);
                }
                if self.journal_of(moves::GROUP) == Some(term.journal) {
                    ctx.oracle.moves.excuse_losses();
                }
                if self.has_judged_groups(ctx, term.journal) && !self.is_calm && ctx.world.rng.percent(40) {
                    lock(&self.kafka).logs.lose_leaders(ctx, true);
                }
            }
            Report::Opened(shard, replayed) => {
                let verdict = self.check_state(ctx, shard.host.term, &replayed);
                ctx.oracle.judge(verdict);
                if replayed.logs().any(|log| shard.logs.bounds(log.id()).is_none()) {
                    ctx.saw(Sight::TakeoverWithUnknownBounds);
                }
                let groups = replayed
                    .groups()
                    .groups()
                    .values()
                    .filter_map(|group| group.consumer());
                self.instances.insert(
                    shard.host.term,
                    Instance {
                        grace_until_ms: ctx.world.elapsed_ms() + shard.session_grace_ms,
                        silent: groups.flat_map(|group| group.members.keys()).cloned().collect(),
                        shard,
                        life: None,
                        inboxes: BTreeMap::new(),
                        parked: Vec::new(),
                    },
                );
            }
            Report::Serving(term) => self.serve(ctx, term),
            Report::Committed(term) => ctx.oracle.judge(lock(&self.kafka).journals.acknowledge(term)),
            Report::Appended(term, entries) => {
                if entries.iter().any(|one| one.is_after_copy) {
                    ctx.saw(Sight::ChangedAfterCopy);
                }
                if let Some(shards) = &mut lock(&self.kafka).shards {
                    shards.appended(term, entries);
                }
            }
            Report::Departing(node) => self.strike(ctx, node),
            Report::Configured => ctx.oracle.replay.is_in_doubt = true,
            Report::Closed(term) => {
                let Some(instance) = self.instances.remove(&term) else {
                    return;
                };
                ctx.world.trace(format_args!("** {term:?} ends"));
                if lock(&self.kafka).journals.is_fenced(term) {
                    ctx.saw(Sight::OwnerDeposed);
                }
                let lanes = Vec::from_iter(lock(&instance.shard.host.process).connections.keys().copied());
                ctx.net.close(ctx.world, &lanes);
                // Other owners may have these connections too.
                ctx.cut.extend(lanes);
            }
            Report::Stopped(node) => self.restart(ctx, node),
            Report::Failed(why) => ctx.oracle.judge(Err(Violation::new(USABLE, why))),
        }
    }

    fn serve(&mut self, ctx: &mut Ctx<'_>, term: Term) {
        let mut others = self.instances.keys();
        if others.any(|other| other.journal == term.journal && *other != term) {
            ctx.saw(Sight::TwoOwners);
        }
        let Some(instance) = self.instances.get_mut(&term) else {
            return;
        };
        self.lives += 1;
        instance.life = Some(self.lives);
        instance.shard.host.stir();
        let node = instance.shard.host.link.node;
        ctx.world.trace(format_args!("** node {node} serves {term:?}"));
        ctx.world.after_ms(0, Event::Broker(self.lives, Chore::Plan));
        if !self.is_heard(term) {
            return;
        }
        ctx.net.broker_started();
        if self.has_judged_groups(ctx, term.journal) {
            taken_over(ctx, &format!("node {node} has taken over"));
        }
        self.settings.braking.schedule(ctx, self.lives);
        if let Some(operator) = self.settings.deferring {
            operator.schedule(ctx, self.lives);
        }
        if let Some(tenancy) = self.settings.tenancy {
            tenancy.schedule(ctx, self.lives);
        }
        if let Some(ms) = self.settings.operator_ms_max {
            ctx.world.after_ms(ms, Event::Broker(self.lives, Chore::Operate));
        }
    }

    pub(super) fn chore(&mut self, ctx: &mut Ctx<'_>, life: u64, chore: Chore) {
        let Some((&term, instance)) = self.instances.iter().find(|(_, one)| one.life == Some(life)) else {
            return;
        };
        if self.is_frozen(ctx, instance) {
            let until_ms = self.machines[instance.shard.host.link.node].frozen_until_ms;
            return ctx.world.at_us(until_ms * 1_000, Event::Broker(life, chore));
        }
        self.with_instance(ctx, term, |instance, ctx, settings| {
            lock(&instance.shard.host.process).chore(ctx, life, chore, settings);
        });
        self.run(ctx);
    }

    /// Handles an event of upstream mode.
    pub fn happen(&mut self, ctx: &mut Ctx<'_>, Happening(step): Happening) {
        match step {
            Step::Arrive(request, ticket) => {
                // The direct consumer tries its luck between the steps of a takeover or a release.
                let mut kafka = lock(&self.kafka);
                if !self.is_calm && request.changes_movers() && ctx.world.rng.percent(10) {
                    self.moving.consume(ctx, &mut kafka, true);
                }
                kafka.serve(ctx, request, ticket);
                drop(kafka);
                if !self.follow_directory(ctx) {
                    return;
                }
            }
            Step::Expire => return lock(&self.kafka).logs.serve_parked(ctx, None),
            Step::Respond(reply, response) => drop(reply.send(response)),
            Step::Wake => {}
            Step::Start(node) => self.start_node(node),
            Step::Tick => {
                self.tick(ctx);
                Step::Tick.after_us(ctx.world, 200_000);
            }
        }
        self.run(ctx);
    }

    fn tick(&mut self, ctx: &mut Ctx<'_>) {
        lock(&self.kafka).groups.expire(ctx);
        if self.upstream.has_drains {
            self.drain(ctx);
        }
        if self.upstream.visitors.is_empty() {
            return;
        }
        self.move_group(ctx);
        self.abandon_former_owners(ctx);
        if self.upstream.layout == Layout::Spread {
            ctx.oracle.judge(self.check_one_shard());
            ctx.oracle.replay.is_in_doubt = ctx.oracle.replay.is_in_doubt && !self.settings_agree(ctx.oracle);
        }
    }
}

/// Tells the oracles that groups have lost their volatile state, and how.
fn taken_over(ctx: &mut Ctx<'_>, how: &str) {
    ctx.oracle.story.add(ctx.world.step(), None, || how.to_owned());
    ctx.oracle.steering.disconnected(None);
    ctx.oracle.replays.restarted();
    ctx.oracle.commits.rewinds.restarted();
    see_restart(ctx);
}
