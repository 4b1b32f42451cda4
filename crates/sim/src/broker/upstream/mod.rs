//! The second back end: three nodes with two shards, in front of a model Kafka. The nodes run `crates/upstream`.
//!
//! ```text
//! producers, the direct consumer ------------------------------------------------> kafka --> oracles
//! clients --> instance --> node: engine, and the shard's tasks on the executor --> faults --^
//! ```
//!
//! Shard 0 has the clients and oracles of the embedded log. Shard 1 has the group of `moving`. A former owner runs on
//! beside its successor, with the connections that it had, until it learns of the claim.

mod executor;
mod faults;
mod forwarding;
mod instance;
mod kafka;
mod moving;
mod node;
mod routing;
mod share_nodes;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_core::ids::Now;
use anabranch_core::node::Node;
pub use anabranch_upstream::kafka::Mutant;

use executor::Executor;
use faults::Machine;
pub use faults::Trouble;
use instance::Instance;
use kafka::{Kafka, Reply, Response, Ticket};
use moving::Moving;
pub(super) use node::{Owner, Preparation};
use node::{Report, Term};
pub(crate) use share_nodes::ShareNodes;

use super::life::see_restart;
use super::{Settings, node_options};
use crate::oracle::commits::Key;
use crate::oracle::moves::Protocol;
use crate::oracle::{Oracles, Violation};
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event, World};

const NODES: usize = 3;
const SHARDS: u16 = 2;

/// The sentence about the state partition.
const USABLE: &str = "the state partition can be read and written, whichever requests fail";
/// The sentence about the lease.
const EXCLUSIVE: &str =
    "a former owner responds to nobody from its state once its successor may read the ends of the logs";

/// What chance has chosen for a run in upstream mode.
#[derive(Clone, Debug)]
pub struct Upstream {
    /// The numbers of the clients that produce. They are connected to Kafka.
    pub producers: Range<usize>,
    /// The numbers of the clients of shard 1.
    pub visitors: Range<usize>,
    /// The protocol of those clients.
    pub protocol: Protocol,
    /// How many of a hundred requests to Kafka fail.
    pub failing_percent: u64,
    /// A rule that is broken on purpose.
    pub mutant: Option<Mutant>,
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Kafka and the nodes.
pub struct Cluster {
    pub(super) settings: Settings,
    upstream: Upstream,
    kafka: Arc<Mutex<Kafka>>,
    executor: Executor,
    machines: [Machine; NODES],
    instances: BTreeMap<Term, Instance>,
    /// The latest term of each shard whose node has waited for the former leases.
    latest: [Term; SHARDS as usize],
    pub(super) lives: u64,
    moving: Moving,
    /// Stands in for the oracles of shard 0 where they do not apply: in shard 1, and in the state of a superseded
    /// owner. What those send is judged through the clients.
    unheard: Oracles,
    pub(super) is_calm: bool,
}

impl Cluster {
    pub(super) fn new(settings: &Settings) -> Option<Box<Self>> {
        let upstream = settings.upstream.clone()?;
        let node = Node::new(node_options(settings, Now::default()));
        Some(Box::new(Self {
            settings: settings.clone(),
            upstream,
            kafka: Arc::default(),
            executor: Executor::default(),
            machines: Default::default(),
            instances: BTreeMap::new(),
            latest: [0, 1].map(|shard| Term { shard, claim: -1 }),
            lives: 0,
            moving: Moving::default(),
            unheard: Oracles::new(node.expect("the configuration of the simulation is valid")),
            is_calm: false,
        }))
    }

    pub(super) fn start(&mut self, ctx: &mut Ctx<'_>) {
        ctx.oracle.moves.protocol = self.upstream.protocol;
        self.moving.loses_records = self.upstream.protocol == Protocol::Held || ctx.world.rng.percent(30);
        for node in 0..NODES {
            Step::Start(node).after_us(ctx.world, 0);
        }
        Step::Tick.after_us(ctx.world, 0);
    }

    /// Returns the owner of a shard, if it serves and is not superseded.
    fn owner(&self, shard: usize) -> Option<&Instance> {
        self.instances
            .get(&self.latest[shard])
            .filter(|owner| owner.life.is_some())
    }

    /// Looks at the state of shard 0. Returns `None` while it has no owner.
    pub(super) fn with_node<T>(&self, look: impl FnOnce(&Node) -> T) -> Option<T> {
        Some(look(lock(&self.owner(0)?.shard.host.process).node()))
    }

    /// Returns the offset that a group has in Kafka.
    pub fn committed(&self, key: &Key) -> Option<i64> {
        lock(&self.kafka)
            .groups
            .committed(key)
            .map(|commit| commit.offset)
    }

    /// Returns whether a member of a group is silent within the longer first session that a takeover has given it.
    pub fn awaits_member(&self, oracle: &Oracles, group: &str, now_ms: u64) -> bool {
        let owner = self.owner(0).filter(|owner| now_ms < owner.grace_until_ms);
        owner.is_some_and(|owner| owner.silent.iter().any(|id| oracle.replay.is_member(group, id)))
    }

    /// Returns whether the moving group is back in Kafka for good, and has processed everything.
    pub fn has_moved_back(&self) -> bool {
        self.moving.is_over()
    }

    /// Returns whether each shard has one owner, and no fault of a node lasts.
    fn is_steady(&self, now_ms: u64) -> bool {
        self.instances.len() == self.latest.len()
            && (0..self.latest.len()).all(|shard| self.owner(shard).is_some())
            && self.machines.iter().all(|machine| machine.is_well(now_ms))
    }

    /// Returns whether shard 0 has one owner, whose entries are durable and whose bounds are Kafka's.
    pub(super) fn is_at_rest(&self) -> bool {
        let is_current = |node: &Node| {
            node.logs().all(|log| {
                lock(&self.kafka).logs.offsets((log.topic(), log.partition()))
                    == (log.start()..log.high_watermark())
            })
        };
        self.is_durable()
            && self.instances.keys().next() == Some(&self.latest[0])
            && self.with_node(is_current) == Some(true)
    }

    fn is_durable(&self) -> bool {
        self.owner(0).is_some_and(|owner| {
            let process = lock(&owner.shard.host.process);
            process.node().state_lsn() <= process.committed()
        })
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
        let Some(instance) = self.instances.get_mut(&term) else {
            return;
        };
        let is_heard = term == self.latest[0];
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
                owner.is_superseded = !self.latest.contains(&term);
            }
        } else if is_frozen {
            instance.shard.host.stir();
        }
        if !is_heard {
            std::mem::swap(ctx.oracle, &mut self.unheard);
        }
        if has_responded && lock(&self.kafka).journals.is_fenced(term) {
            ctx.saw(Sight::FormerOwnerResponded);
        }
        if has_responded && !self.latest.contains(&term) {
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
            let has_polled = self
                .executor
                .poll_one(ctx.world, |node| now_ms >= self.machines[node].frozen_until_ms);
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
        ctx.oracle.replay.is_in_doubt = !self.is_durable();
    }

    fn note(&mut self, ctx: &mut Ctx<'_>, report: Report) {
        match report {
            Report::Claimed { term, has_snapshot } => {
                ctx.world.trace(format_args!("** {term:?} recovers"));
                let latest = &mut self.latest[usize::from(term.shard)];
                *latest = term.max(*latest);
                if has_snapshot {
                    ctx.saw(Sight::SnapshotUsed);
                }
                if term.shard == 1 {
                    ctx.oracle.moves.excuse_losses();
                } else if !self.is_calm && ctx.world.rng.percent(40) {
                    lock(&self.kafka).logs.lose_leaders(ctx, true);
                }
            }
            Report::Opened(shard, replayed) => {
                if shard.host.term == self.latest[0] {
                    let verdict = ctx.oracle.replay.compare_state(&replayed);
                    ctx.oracle.judge(verdict);
                }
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
                    },
                );
            }
            Report::Serving(term) => self.serve(ctx, term),
            Report::Committed(term) => ctx.oracle.judge(lock(&self.kafka).journals.acknowledge(term)),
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
            }
            Report::Stopped(node) => self.restart(ctx, node),
            Report::Failed(why) => ctx.oracle.judge(Err(Violation::new(USABLE, why))),
        }
    }

    fn serve(&mut self, ctx: &mut Ctx<'_>, term: Term) {
        if self
            .instances
            .keys()
            .any(|other| other.shard == term.shard && *other != term)
        {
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
        if term != self.latest[0] {
            return;
        }
        ctx.oracle
            .story
            .add(ctx.world.step(), None, || format!("node {node} has taken over"));
        ctx.net.broker_started();
        ctx.oracle.steering.disconnected(None);
        ctx.oracle.jobs.forget(None);
        ctx.oracle.replays.restarted();
        ctx.oracle.commits.rewinds.restarted();
        see_restart(ctx);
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
                let kafka = &mut lock(&self.kafka);
                if !self.is_calm && request.changes_movers() && ctx.world.rng.percent(10) {
                    self.moving.consume(ctx, kafka, true);
                }
                return kafka.serve(ctx, request, ticket);
            }
            Step::Expire => return lock(&self.kafka).logs.serve_parked(ctx, None),
            Step::Respond(reply, response) => drop(reply.send(response)),
            Step::Wake => {}
            Step::Start(node) => {
                let link = self.executor.link(node, self.upstream.mutant);
                self.machines[node].stop = Some(node::start(&link, &self.settings, &self.kafka));
            }
            Step::Tick => {
                lock(&self.kafka).groups.expire(ctx);
                self.move_group(ctx);
                self.abandon_former_owners(ctx);
                Step::Tick.after_us(ctx.world, 200_000);
            }
        }
        self.run(ctx);
    }
}
