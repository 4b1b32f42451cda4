//! The second back end: the same engine in front of a model Kafka, as the server has it in upstream mode.
//!
//! ```text
//! producers ---------------------------------------------> kafka: logs
//! members --> owner: engine <-- cache: late bounds, misses <--'
//!               |  journal::Writer --> link: delay, loss --> kafka: state partition --> oracles
//!             takeover: journal::Follower <------------------'
//! ```
//!
//! A former owner runs on beside its successor, with the connections that it had, until it learns of the claim.

mod cache;
mod kafka;
mod link;
mod owner;
mod takeover;

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use anabranch_core::ids::Now;
use anabranch_core::node::Node;

use kafka::Kafka;
pub(super) use owner::Owner;
use takeover::Claimant;

use super::{Broker, Process, Settings, node_options};
use crate::message::Request;
use crate::net::{CallId, Lane};
use crate::oracle::Oracles;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

/// The sentence about the state partition.
const USABLE: &str = "the state partition can be read and written, whichever requests fail";

/// What chance has chosen for a run in upstream mode.
#[derive(Clone, Debug)]
pub struct Upstream {
    /// The numbers of the clients that produce. They are connected to Kafka.
    pub producers: Range<usize>,
    /// How many of a hundred requests to the state partition fail.
    pub failing_percent: u64,
    /// A rule that is broken on purpose.
    pub mutant: Option<Mutant>,
}

/// One rule of upstream mode, broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// The writer does not see what lies between two of its records.
    GapUnread,
    /// An owner responds without a lease.
    NoLease,
    /// A successor does not wait for the former owner's lease to end.
    LeaseNotAwaited,
    /// A successor takes a log without a leader for empty.
    UnknownEndIsZero,
}

impl Mutant {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::GapUnread,
        Self::NoLease,
        Self::LeaseNotAwaited,
        Self::UnknownEndIsZero,
    ];
}

/// What goes wrong in upstream mode, beside crashes and the troubles of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Another node gets the shard. The owner is frozen, cut off from Kafka, or well.
    Takeover,
    /// The owner hands the shard over.
    Handover,
    /// The owner is frozen or cut off for a while, and keeps the shard.
    Stall,
    /// Some partitions have no leader for a while.
    Leaderless,
}

/// An event of upstream mode.
#[derive(Debug)]
pub struct Happening {
    /// The life of the node that it concerns.
    life: u64,
    step: Step,
}

impl Happening {
    fn event(life: u64, step: Step) -> Event {
        Event::Upstream(Box::new(Self { life, step }))
    }
}

#[derive(Debug)]
enum Step {
    /// A request of the node reaches the state partition.
    Arrive {
        request: link::Request,
        is_answered: bool,
    },
    /// The node gets a response or a timeout.
    Respond(link::Response),
    /// The node's timers.
    Tick,
    /// Batches arrive for the cache.
    Fill,
    /// A frozen node reads the requests that have arrived.
    Thaw,
    /// A client gives its connection to the node's predecessor up.
    Abandon,
}

/// Kafka, and the nodes beside the owner.
pub(super) struct Cluster {
    settings: Upstream,
    kafka: Rc<RefCell<Kafka>>,
    claimant: Option<Claimant>,
    former: Option<Process>,
    /// What a superseded node does in its own state counts for nothing, so it tells that to oracles that nobody asks.
    /// What it sends is judged through the clients.
    unheard: Oracles,
    is_calm: bool,
}

impl Cluster {
    pub(super) fn new(settings: &Settings) -> Option<Box<Self>> {
        let upstream = settings.upstream.clone()?;
        let node = Node::new(node_options(settings, Now::default()));
        Some(Box::new(Self {
            settings: upstream,
            kafka: Rc::default(),
            claimant: None,
            former: None,
            unheard: Oracles::new(node.expect("the configuration of the simulation is valid")),
            is_calm: false,
        }))
    }
}

impl Broker {
    /// Returns whether the run is in upstream mode.
    pub fn is_upstream(&self) -> bool {
        self.cluster.is_some()
    }

    fn cluster(&mut self) -> &mut Cluster {
        self.cluster.as_mut().expect("the run is in upstream mode")
    }

    /// Iterates over the former owner and the owner, as far as they exist.
    fn nodes(&mut self) -> impl Iterator<Item = &mut Process> {
        let former = self.cluster.as_mut().and_then(|cluster| cluster.former.as_mut());
        former.into_iter().chain(&mut self.process)
    }

    fn owner_of(&mut self, life: u64) -> Option<&mut Owner> {
        self.nodes()
            .map(Process::owner)
            .find(|owner| owner.link.life == life)
    }

    /// Returns the life of the node that a connection goes to.
    fn connected(&mut self, lane: Lane) -> Option<u64> {
        let found = self.nodes().find(|node| node.connections.contains_key(&lane));
        found.map(|node| node.owner().link.life)
    }

    /// Lets a node do something, and what follows from it.
    fn with_node(
        &mut self,
        ctx: &mut Ctx<'_>,
        life: u64,
        work: impl FnOnce(&mut Process, &mut Ctx<'_>, &Settings),
    ) {
        let Some(cluster) = &mut self.cluster else { return };
        let mut nodes = self.process.iter_mut().chain(&mut cluster.former);
        let is_it = |node: &&mut Process| node.owner.as_ref().is_some_and(|owner| owner.link.life == life);
        let Some(node) = nodes.find(is_it) else {
            return;
        };
        let is_superseded = node.owner().is_superseded;
        if is_superseded {
            std::mem::swap(ctx.oracle, &mut cluster.unheard);
        }
        work(node, ctx, &self.settings);
        if !node.owner().is_frozen(ctx) {
            node.follow_up(ctx, life, &self.settings);
        }
        if is_superseded {
            std::mem::swap(ctx.oracle, &mut cluster.unheard);
        }
        ctx.oracle
            .judge(node.owner().violation.take().map_or(Ok(()), Err));
        let ended = node.owner().ended.take();
        if let Some(why) = ended {
            self.end_node(ctx, life, &why);
        }
        self.note_doubt(ctx);
    }

    /// Tells the oracles whether entries may still come to count.
    fn note_doubt(&self, ctx: &mut Ctx<'_>) {
        let is_settled = |node: &Process| node.node().state_lsn() <= node.committed();
        ctx.oracle.replay.is_in_doubt = !self.process.as_ref().is_some_and(is_settled);
    }

    /// Closes the connections of the former owner. What was under way to it arrives nowhere.
    fn disconnect_former(&mut self, ctx: &mut Ctx<'_>) {
        let Some(former) = &mut self.cluster().former else {
            return;
        };
        let lanes = Vec::from_iter(former.connections.keys().copied());
        former.owner().inbox.clear();
        former.lanes.clear();
        former.connections.clear();
        ctx.net.close(ctx.world, &lanes);
    }

    fn end_node(&mut self, ctx: &mut Ctx<'_>, life: u64, why: &str) {
        ctx.world.trace(format_args!("** node {life} ends: {why}"));
        if let Some(mut node) = self.process.take_if(|node| node.owner().link.life == life) {
            ctx.net.close(
                ctx.world,
                &Vec::from_iter(std::mem::take(&mut node.connections).into_keys()),
            );
            let pause_ms = ctx.world.rng.between(1, 1_500);
            ctx.world.after_ms(pause_ms, Event::Start);
        } else {
            self.disconnect_former(ctx);
            self.cluster().former = None;
        }
        self.note_doubt(ctx);
    }

    /// Kills the owner, or the node that is about to become it. Its requests may still reach Kafka.
    pub(super) fn kill_node(&mut self, ctx: &mut Ctx<'_>) {
        if self.process.is_some() {
            self.end_node(ctx, self.life, "it was killed");
        } else if self.cluster().claimant.take().is_some() {
            ctx.saw(Sight::CrashInRecovery);
            ctx.world.after_ms(1, Event::Start);
        }
    }

    /// Handles a request of a client.
    pub(super) fn route(&mut self, ctx: &mut Ctx<'_>, lane: Lane, call: CallId, request: Request) {
        let cluster = self.cluster();
        let answer = match &request {
            Request::Produce {
                place,
                partition,
                batch,
            } => cluster.kafka.borrow_mut().produce(ctx, place, *partition, batch),
            Request::DeleteRecords { tp, offset } => {
                cluster.kafka.borrow_mut().delete_records(ctx, *tp, *offset)
            }
            Request::Metadata if cluster.settings.producers.contains(&lane.0) => {
                super::handle::metadata(ctx.oracle.replay.node())
            }
            _ => return self.route_to_node(ctx, lane, call, request),
        };
        ctx.net.is_orphan(call);
        ctx.net.answer(ctx.world, lane, call, answer);
    }

    fn route_to_node(&mut self, ctx: &mut Ctx<'_>, lane: Lane, call: CallId, request: Request) {
        // With two nodes it is not known which of them a broken connection went to.
        if self.cluster().former.is_some() && ctx.net.is_orphan(call) {
            return;
        }
        let newest = self
            .nodes()
            .map(Process::owner)
            .filter(|owner| !owner.is_leaving)
            .last();
        let newest = newest.map(|owner| owner.link.life);
        let Some(life) = self.connected(lane).or(newest) else {
            if !ctx.net.is_orphan(call) {
                ctx.net.cut(ctx.world, lane, false);
            }
            return;
        };
        self.with_node(ctx, life, |node, ctx, settings| {
            if !node.owner().is_frozen(ctx) && node.owner().inbox.is_empty() {
                node.receive(ctx, settings, lane, call, request);
            } else if !ctx.net.is_orphan(call) {
                node.caller(ctx, lane, call);
                node.owner().inbox.push_back((lane, call, request));
            }
        });
    }

    /// Tells the node of a connection that it has broken.
    pub(super) fn route_disconnect(&mut self, ctx: &mut Ctx<'_>, lane: Lane) {
        let Some(life) = self.connected(lane) else { return };
        self.with_node(ctx, life, |node, ctx, _| {
            node.owner().inbox.retain(|(of, ..)| *of != lane);
            node.disconnected(ctx, lane);
        });
    }

    /// Returns until when a node is frozen, if it is, in microseconds.
    fn frozen_until_us(&mut self, ctx: &Ctx<'_>, life: u64) -> Option<u64> {
        let frozen = self.owner_of(life).filter(|owner| owner.is_frozen(ctx));
        frozen.map(|owner| owner.frozen_until_ms * 1_000)
    }

    pub(super) fn route_chore(&mut self, ctx: &mut Ctx<'_>, life: u64, chore: Chore) {
        match self.frozen_until_us(ctx, life) {
            Some(until_us) => ctx.world.at_us(until_us, Event::Broker(life, chore)),
            None => self.with_node(ctx, life, |node, ctx, settings| {
                node.chore(ctx, life, chore, settings);
            }),
        }
    }

    /// Handles an event of upstream mode.
    pub fn happen(&mut self, ctx: &mut Ctx<'_>, Happening { life, step }: Happening) {
        match (step, self.frozen_until_us(ctx, life)) {
            (Step::Arrive { request, is_answered }, _) => {
                link::serve(
                    ctx,
                    &mut self.cluster().kafka.borrow_mut(),
                    life,
                    request,
                    is_answered,
                );
            }
            (Step::Abandon, _) => {
                let Some(former) = &self.cluster().former else {
                    return;
                };
                let lanes = Vec::from_iter(former.connections.keys().copied());
                if let Some(lane) = ctx.world.rng.pick(&lanes).copied() {
                    ctx.cut(lane);
                    let pause_ms = ctx.world.rng.between(0, 1_000);
                    ctx.world
                        .after_ms(pause_ms, Happening::event(life, Step::Abandon));
                }
            }
            (step, Some(until_us)) => ctx.world.at_us(until_us, Happening::event(life, step)),
            (Step::Thaw, None) => self.with_node(ctx, life, |node, ctx, settings| {
                while let Some((lane, call, request)) = node.owner().inbox.pop_front() {
                    node.receive(ctx, settings, lane, call, request);
                }
            }),
            (step, None) => match self
                .cluster()
                .claimant
                .take_if(|claimant| claimant.link.life == life)
            {
                Some(claimant) => {
                    if let Step::Respond(response) = step {
                        claimant.link.receive(response);
                    }
                    self.take_over(ctx, claimant);
                }
                None => self.with_node(ctx, life, |node, ctx, _| node.step(ctx, step)),
            },
        }
    }

    /// Lets something go wrong.
    pub fn trouble(&mut self, ctx: &mut Ctx<'_>, trouble: Trouble) {
        let (life, has_former) = (self.life, self.cluster().former.is_some());
        let Some(owner) = self.owner_of(life).filter(|_| !has_former) else {
            return;
        };
        ctx.world.trace(format_args!("!! {trouble:?} of node {life}"));
        match trouble {
            Trouble::Leaderless => return self.cluster().kafka.borrow_mut().lose_leaders(ctx, 3_000),
            Trouble::Stall => return stall(ctx, owner, 7_000),
            Trouble::Takeover if ctx.world.rng.percent(80) => stall(ctx, owner, 25_000),
            Trouble::Takeover => {}
            Trouble::Handover => owner.is_leaving = true,
        }
        self.cluster().former = self.process.take();
        if trouble == Trouble::Handover {
            self.disconnect_former(ctx);
        }
        self.with_node(ctx, life, |_, _, _| {});
        let assigned_in_ms = ctx.world.rng.below(2_500);
        self.stand_by(ctx, assigned_in_ms);
    }

    /// From now on all requests reach Kafka. A frozen node still takes its time.
    pub(super) fn calm_down(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        cluster.is_calm = true;
        for owner in self.nodes().map(Process::owner) {
            (owner.is_calm, owner.blind_until_ms) = (true, 0);
        }
    }

    /// Returns whether upstream mode is not at rest: a former owner runs, or the owner is behind Kafka.
    pub(super) fn is_unsettled(&self) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|cluster| cluster.former.is_some())
            || self.process.as_ref().is_some_and(Process::is_behind)
    }
}

/// Freezes a node, or cuts it off from the state partition or from all of Kafka, for at most `ms_max`.
fn stall(ctx: &mut Ctx<'_>, owner: &mut Owner, ms_max: u64) {
    let until_ms = ctx.world.elapsed_ms() + ctx.world.rng.between(100, ms_max);
    if ctx.world.rng.percent(35) {
        ctx.saw(Sight::NodeFrozen);
        owner.frozen_until_ms = owner.frozen_until_ms.max(until_ms);
        return ctx
            .world
            .at_us(until_ms * 1_000, Happening::event(owner.link.life, Step::Thaw));
    }
    ctx.saw(Sight::NodeCutOff);
    owner.link.cut_off_until(until_ms);
    if ctx.world.rng.percent(30) {
        owner.blind_until_ms = until_ms;
    }
}
