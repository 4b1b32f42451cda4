//! Kafka and the nodes for a workload that brings its own clients and oracles, and steps the time itself.

use anabranch_core::node::Node;
use anabranch_upstream::shard::Shard;
use anyhow::{Context, Result, bail};

use super::executor::Link;
use super::node::Handle;
use super::{Cluster, Layout, Outage, Upstream, lock, transfers};
use crate::broker::node_options;
use crate::net::Net;
use crate::oracle::Oracles;
use crate::plan::{Backend, Plan};
use crate::run::Ctx;
use crate::sights::Sights;
use crate::world::{Event, Keep, World};

/// The end of each log of [`Deployment::create_topic`].
const LOG_END: i64 = 1 << 30;

pub(crate) struct Deployment {
    pub(super) cluster: Box<Cluster>,
    pub(crate) world: World,
    /// They check the journals, the leases and the transfers, and replay the writes that count.
    pub(super) oracles: Oracles,
    pub(crate) sights: Sights,
}

impl Deployment {
    /// Creates a deployment whose nodes have not started.
    pub(crate) fn new(seed: u64, layout: Layout, arrange: impl FnOnce(&mut Upstream)) -> Result<Self> {
        let mut world = World::new(seed, Keep::Nothing);
        let mut settings = Plan::draw(&mut world, Backend::Upstream(layout)).broker;
        (settings.operator_ms_max, settings.intrusion) = (None, None);
        settings.braking = crate::broker::brakes::Braking::Never;
        settings.deferring = None;
        settings.tenancy = None;
        if let Some(upstream) = &mut settings.upstream {
            upstream.visitors = 0..0;
            arrange(upstream);
        }
        Ok(Self {
            cluster: Cluster::new(&settings).context("the settings are for upstream mode")?,
            oracles: Oracles::new(Node::new(node_options(&settings, world.now()))?),
            world,
            sights: Sights::default(),
        })
    }

    pub(super) fn with<T>(&mut self, work: impl FnOnce(&mut Cluster, &mut Ctx<'_>) -> T) -> T {
        let (mut net, mut cut) = (Net::default(), Vec::new());
        let mut ctx = Ctx {
            world: &mut self.world,
            net: &mut net,
            oracle: &mut self.oracles,
            sights: &mut self.sights,
            cut: &mut cut,
        };
        work(&mut self.cluster, &mut ctx)
    }

    /// Starts Kafka and the nodes that [`Upstream::start_ms`] names.
    pub(crate) fn start(&mut self) {
        self.with(Cluster::start);
    }

    /// Lets time pass.
    ///
    /// # Errors
    /// The first violation.
    pub(crate) fn pass(&mut self, ms: u64) -> Result<()> {
        self.with(Cluster::run);
        self.world.after_ms(ms, Event::Fault);
        while let Some(event) = self.world.advance() {
            match event {
                Event::Upstream(happening) => self.with(|cluster, ctx| cluster.happen(ctx, *happening)),
                Event::Broker(life, chore) => self.with(|cluster, ctx| cluster.chore(ctx, life, chore)),
                _ => break,
            }
        }
        self.with(Cluster::run);
        self.oracles.judge(self.cluster.check_one_shard());
        match self.oracles.violation() {
            Some(violation) => bail!("{}: {}", violation.invariant, violation.detail),
            None => Ok(()),
        }
    }

    /// Says whether requests to Kafka fail, and faults aim at moves.
    pub(crate) fn set_calm(&mut self, is_calm: bool) {
        self.cluster.is_calm = is_calm;
    }

    /// Creates a topic with one long partition, whose records cannot be read.
    pub(crate) fn create_topic(&mut self, name: &str) {
        self.with(|cluster, ctx| {
            transfers::create_topic(ctx, name);
            if let Some(tp) = ctx
                .oracle
                .replay
                .node()
                .topic_by_name(name)
                .map(|topic| (topic.id, 0))
            {
                lock(&cluster.kafka).logs.skip_to(tp, LOG_END);
                // The oracle of mirrored consumer groups sees no delivery here.
                ctx.oracle.log_start.allow(tp, LOG_END);
            }
        });
    }

    /// Returns the time and the executor for the tasks of clients, which no fault of a node stops.
    pub(crate) fn client_link(&self) -> Link {
        self.cluster.executor.link(self.cluster.machines.len(), None)
    }

    /// Returns the shard that a node serves.
    pub(crate) fn shard_at(&self, node: usize) -> Option<Shard<Handle>> {
        Some(self.cluster.serving_at(node)?.shard.clone())
    }

    pub(crate) fn is_running(&self, node: usize) -> bool {
        self.cluster.machines[node].stop.is_some()
    }

    /// Starts a node unless it runs.
    pub(crate) fn start_node(&mut self, node: usize) {
        self.cluster.start_node(node);
    }

    /// Has a node hand its work over, and end.
    pub(crate) fn stop_node(&mut self, node: usize) {
        self.cluster.machines[node].hand_over();
    }

    pub(crate) fn kill_node(&mut self, node: usize) {
        self.with(|cluster, ctx| {
            cluster.restart(ctx, node);
            cluster.run(ctx);
        });
    }

    pub(crate) fn impair(&mut self, node: usize, outage: Outage, for_ms: u64) {
        self.with(|cluster, ctx| cluster.machines[node].impair(ctx, outage, for_ms));
    }
}

#[cfg(test)]
#[path = "deployment_test.rs"]
mod tests;
