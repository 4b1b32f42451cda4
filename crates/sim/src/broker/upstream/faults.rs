//! What goes wrong with nodes, and with their requests to Kafka.

use tokio::sync::{oneshot, watch};

use super::instance::Instance;
use super::kafka::{NODES_GROUP, Request, TIMED_OUT, Ticket, latency_us};
use super::{Cluster, Layout, Step, lock};
use crate::oracle::moves::GROUP;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::World;

/// After so long a node gives a request up if it is cut off, in milliseconds.
const TIMEOUT_MS: u64 = 2_000;

/// What goes wrong in upstream mode, beside crashes and the troubles of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// An owner loses its place in the nodes' group. It is frozen, cut off from Kafka, or well.
    Takeover,
    /// An owner is stopped, and hands its shards over.
    Handover,
    /// An owner is frozen or cut off for a while.
    Stall,
    /// Some partitions have no leader for a while.
    Leaderless,
}

/// How a node is impaired. The nodes' group does not hear it meanwhile, unless that is said.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outage {
    Frozen,
    CutOff,
    /// It can write its journal, and cannot read the directory.
    Uninformed,
    /// Its writes to the directory are stored and not acknowledged. All else works, the nodes' group too.
    Unacknowledged,
    /// Its writes to the directory reach Kafka only at the end of the outage. All else works.
    Delayed,
}

/// One node. Times are milliseconds since the start of the run.
#[derive(Default)]
pub(super) struct Machine {
    /// Stops its process. `None` while it has none.
    pub(super) stop: Option<watch::Sender<bool>>,
    pub(super) frozen_until_ms: u64,
    /// Until when it is cut off from the nodes' group, from reading the directory, from all state, and from everything else.
    without_group_until_ms: u64,
    without_directory_until_ms: u64,
    without_state_until_ms: u64,
    without_rest_until_ms: u64,
    unacknowledged_until_ms: u64,
    delayed_until_ms: u64,
}

impl Machine {
    /// Returns whether it runs and will continue to, once faults have healed.
    pub(super) fn is_well(&self, now_ms: u64) -> bool {
        now_ms >= self.frozen_until_ms && self.stop.as_ref().is_some_and(|stop| !*stop.borrow())
    }

    /// Has its process hand its work over, and end.
    pub(super) fn hand_over(&self) {
        self.stop
            .iter()
            .for_each(|stop| stop.send_modify(|stop| *stop = true));
    }

    pub(super) fn impair(&mut self, ctx: &mut Ctx<'_>, outage: Outage, for_ms: u64) {
        let until_ms = ctx.world.elapsed_ms() + for_ms;
        match outage {
            Outage::Frozen => {
                ctx.saw(Sight::NodeFrozen);
                self.frozen_until_ms = self.frozen_until_ms.max(until_ms);
                return Step::Wake.after_us(ctx.world, for_ms * 1_000);
            }
            Outage::CutOff => {
                (self.without_state_until_ms, self.without_rest_until_ms) = (until_ms, until_ms);
            }
            Outage::Uninformed => self.without_directory_until_ms = until_ms,
            Outage::Unacknowledged => return self.unacknowledged_until_ms = until_ms,
            Outage::Delayed => return self.delayed_until_ms = until_ms,
        }
        self.without_group_until_ms = until_ms;
    }

    /// Freezes it, or cuts it off from the directory, from all state or from all of Kafka.
    fn stall(&mut self, ctx: &mut Ctx<'_>, layout: Layout, for_ms: u64) {
        if ctx.world.rng.percent(35) {
            return self.impair(ctx, Outage::Frozen, for_ms);
        }
        ctx.saw(Sight::NodeCutOff);
        let until_ms = ctx.world.elapsed_ms() + for_ms;
        if ctx.world.rng.percent(30) {
            self.impair(ctx, Outage::CutOff, for_ms);
        } else if layout == Layout::Spread && ctx.world.rng.percent(30) {
            self.without_directory_until_ms = until_ms;
        } else if layout == Layout::Spread && ctx.world.rng.percent(30) {
            self.impair(ctx, Outage::Unacknowledged, for_ms);
        } else {
            self.without_state_until_ms = until_ms;
        }
    }
}

impl Cluster {
    /// Returns the coordinator of a group with members: seldom that of the moving group.
    pub(super) fn busy_owner(&self, ctx: &mut Ctx<'_>) -> Option<&Instance> {
        if !self.is_calm && ctx.world.rng.percent(20) {
            return self.coordinator(GROUP);
        }
        if self.upstream.layout == Layout::Fixed {
            return self.owner(0);
        }
        let groups = Vec::from_iter(ctx.oracle.replay.node().group_ids());
        self.coordinator(ctx.world.rng.pick(&groups)?)
    }

    /// Returns the node that the next fault hits. In the default layout that may be any, since each is a standby too.
    fn victim(&self, ctx: &mut Ctx<'_>) -> Option<usize> {
        if self.upstream.layout == Layout::Spread && !self.is_calm && ctx.world.rng.percent(20) {
            return Some(ctx.world.rng.index(self.machines.len()));
        }
        Some(self.busy_owner(ctx)?.shard.host.link.node)
    }

    /// Lets something go wrong.
    pub fn trouble(&mut self, ctx: &mut Ctx<'_>, trouble: Trouble) {
        if let Some(node) = self.victim(ctx) {
            self.afflict(ctx, node, trouble);
            self.run(ctx);
        }
    }

    pub(super) fn afflict(&mut self, ctx: &mut Ctx<'_>, node: usize, trouble: Trouble) {
        ctx.world.trace(format_args!("!! {trouble:?} of node {node}"));
        let (machine, layout) = (&mut self.machines[node], self.upstream.layout);
        match trouble {
            Trouble::Leaderless => lock(&self.kafka).logs.lose_leaders(ctx, false),
            Trouble::Handover => machine.hand_over(),
            Trouble::Stall => {
                let for_ms = ctx.world.rng.between(100, 7_000);
                machine.stall(ctx, layout, for_ms);
            }
            Trouble::Takeover => {
                let for_ms = ctx.world.rng.between(100, 25_000);
                if ctx.world.rng.percent(80) {
                    machine.stall(ctx, layout, for_ms);
                }
                machine.without_group_until_ms = ctx.world.elapsed_ms() + for_ms;
                lock(&self.kafka)
                    .groups
                    .remove(ctx, NODES_GROUP, &node.to_string());
            }
        }
    }

    /// Kills an owner, or any node while the shard has none. Its requests may still reach Kafka.
    pub(in crate::broker) fn kill(&mut self, ctx: &mut Ctx<'_>) {
        let node = self
            .victim(ctx)
            .unwrap_or_else(|| ctx.world.rng.index(self.machines.len()));
        self.restart(ctx, node);
        self.run(ctx);
    }

    /// Ends a node's process. The next starts within its session in the nodes' group, or after it.
    pub(super) fn restart(&mut self, ctx: &mut Ctx<'_>, node: usize) {
        if std::mem::take(&mut self.machines[node]).stop.is_none() {
            return;
        }
        ctx.world.trace(format_args!("** node {node} ends"));
        self.executor.kill(node);
        if self.upstream.restarts_nodes {
            let pause_ms_max = if ctx.world.rng.percent(70) { 1_500 } else { 12_000 };
            let pause_ms = ctx.world.rng.between(1, pause_ms_max);
            Step::Start(node).after_us(ctx.world, pause_ms * 1_000);
        }
    }

    /// Sends a node's request. It may be slow, get lost or lose its response. A write to the state topic may also
    /// arrive after the node has given it up.
    pub(super) fn send(&self, ctx: &mut Ctx<'_>, node: usize, request: Request, ticket: Ticket) {
        self.watch_absence(ctx, node, &request);
        if let Some(response) = self.rejected(ctx, node, &request) {
            return ticket.respond(&response, ctx);
        }
        let (machine, world) = (&self.machines[node], &mut *ctx.world);
        if request.group() == Some(GROUP) && self.moving.is_unreachable() {
            return Step::Respond(ticket.reply, Err(TIMED_OUT)).after_us(world, TIMEOUT_MS * 1_000);
        }
        let until_ms = match request.group() {
            Some(NODES_GROUP) => machine.without_group_until_ms,
            None if request.reads_directory() => machine
                .without_state_until_ms
                .max(machine.without_directory_until_ms),
            None if request.is_of_state() => machine.without_state_until_ms,
            _ => machine.without_rest_until_ms,
        };
        let (cut_off_ms, delay_us) = (until_ms.saturating_sub(world.elapsed_ms()), latency_us(world));
        let unacknowledged_ms = machine.unacknowledged_until_ms.saturating_sub(world.elapsed_ms());
        if unacknowledged_ms > 0 && !self.is_calm && request.writes_directory() {
            return time_out(
                world,
                (request, ticket),
                Some(delay_us),
                delay_us + unacknowledged_ms * 1_000,
            );
        }
        let delayed_ms = machine.delayed_until_ms.saturating_sub(world.elapsed_ms());
        if delayed_ms > 0 && !self.is_calm && request.writes_directory() {
            let arrival_us = delay_us + delayed_ms * 1_000;
            let timeout_us = delay_us + delayed_ms.min(TIMEOUT_MS) * 1_000;
            return time_out(world, (request, ticket), Some(arrival_us), timeout_us);
        }
        if self.is_calm || (cut_off_ms == 0 && !world.rng.percent(self.upstream.failing_percent)) {
            return Step::Arrive(request, ticket).after_us(world, delay_us);
        }
        let timeout_ms = match cut_off_ms {
            0 => world.rng.between(1, 300),
            _ => cut_off_ms.min(TIMEOUT_MS),
        };
        let arrival_us = match world.rng.below(3) {
            0 => Some(delay_us),
            1 if request.is_of_state() => {
                Some(delay_us + (timeout_ms + world.rng.below(cut_off_ms + 1_000)) * 1_000)
            }
            _ => None,
        };
        time_out(
            world,
            (request, ticket),
            arrival_us,
            delay_us + timeout_ms * 1_000,
        );
    }
}

/// Lets a node give a request up after `timeout_us`. The request reaches Kafka after `arrival_us`, if at all.
fn time_out(
    world: &mut World,
    (request, ticket): (Request, Ticket),
    arrival_us: Option<u64>,
    timeout_us: u64,
) {
    Step::Respond(ticket.reply, Err(TIMED_OUT)).after_us(world, timeout_us);
    if let Some(arrival_us) = arrival_us {
        let unheard = Ticket {
            reply: oneshot::channel().0,
            ..ticket
        };
        Step::Arrive(request, unheard).after_us(world, arrival_us);
    }
}
