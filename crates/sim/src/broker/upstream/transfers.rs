//! Topics and groups that move between the nodes of the default layout: what causes a move, the faults that aim at
//! one, and what it means to the oracles.

use anabranch_core::cursor::{ChainState, Cursor};
use anabranch_core::node::CreateTopic;
use anabranch_upstream::kafka::Kafka as _;

use super::kafka::{Change, Transfer, administer};
use super::node::Term;
use super::{Cluster, Trouble, lock, spread};
use crate::message::Request;
use crate::oracle::moves;
use crate::run::Ctx;
use crate::sights::Sight;

/// The least and the most time between two drains, in milliseconds.
const DRAIN_PAUSE_MS: (u64, u64) = (4_000, 10_000);

impl Cluster {
    /// Has an operator drain the coordinator of some group, now and then. Its work then moves to the other nodes.
    pub(super) fn drain(&mut self, ctx: &mut Ctx<'_>) {
        let now_ms = ctx.world.elapsed_ms();
        if self.is_calm || now_ms < self.drain_ms {
            return;
        }
        self.drain_ms = now_ms + ctx.world.rng.between(DRAIN_PAUSE_MS.0, DRAIN_PAUSE_MS.1);
        let Some(shard) = self.busy_owner(ctx).map(|owner| owner.shard.clone()) else {
            return;
        };
        let nodes = self.machines.len();
        shard.host.link.clone().spawn(Box::pin(async move {
            spread::drain_instead(&shard, nodes).await;
        }));
    }

    /// Sometimes lets a fault hit a node that takes part in a move.
    pub(super) fn strike(&mut self, ctx: &mut Ctx<'_>, node: usize) {
        if self.is_calm || !ctx.world.rng.percent(self.upstream.strike_percent) {
            return;
        }
        let troubles = [
            Trouble::Takeover,
            Trouble::Handover,
            Trouble::Stall,
            Trouble::Stall,
        ];
        match troubles.get(ctx.world.rng.index(troubles.len() + 1)) {
            Some(trouble) => self.afflict(ctx, node, *trouble),
            None => self.restart(ctx, node),
        }
    }

    /// Acts on what the latest write of the directory has done. Returns whether there was anything.
    pub(super) fn follow_directory(&mut self, ctx: &mut Ctx<'_>) -> bool {
        let changes = lock(&self.kafka)
            .shards
            .as_mut()
            .map(|shards| std::mem::take(&mut shards.changes));
        let changes = changes.unwrap_or_default();
        let has_changed = !changes.is_empty();
        for change in changes {
            match change {
                Change::Closed(Term { journal, claim }) => self.supersede(Term {
                    journal,
                    claim: claim + 1,
                }),
                Change::Sent(from, transfer) => self.sent(ctx, from, &transfer),
                Change::Arrived(transfer) => self.arrived(ctx, &transfer),
            }
        }
        has_changed
    }

    fn sent(&mut self, ctx: &mut Ctx<'_>, from: u16, transfer: &Transfer) {
        let Transfer {
            to, topics, groups, ..
        } = transfer;
        ctx.world.trace(format_args!(
            "** {topics:?} and {groups:?} leave journal {from} for {to}"
        ));
        let is_running = self.with_table(|table| table.shards.contains_key(&from)) == Some(true);
        for id in groups {
            ctx.oracle.deferrals.meets(Some(id), Sight::DeferringGroupMoved);
        }
        let state = ctx.oracle.replay.groups().groups();
        let cursors = groups.iter().filter_map(|id| state.get(id));
        let (mut is_split, mut has_transits) = (false, false);
        for cursor in cursors.flat_map(|group| group.cursors.values()) {
            let Cursor::Divided(split) = cursor else { continue };
            is_split = true;
            has_transits |= split
                .chains()
                .any(|(_, chain)| chain.state() != ChainState::Held || !chain.transits().is_empty());
        }
        for (is_so, sight) in [
            (is_split && from == 0, Sight::SpreadWhileSplit),
            (is_split && is_running, Sight::SplitGroupMoved),
            (is_split && from > 0 && !is_running, Sight::SplitGroupEvacuated),
            (has_transits && is_running, Sight::MovedWhileSlotsMove),
            (
                groups.contains(moves::GROUP) && is_running,
                Sight::MovingGroupMoved,
            ),
        ] {
            if is_so {
                ctx.saw(sight);
            }
        }
        if let Some(node) = self.owner(*to).map(|owner| owner.shard.host.link.node)
            && !groups.is_empty()
        {
            self.strike(ctx, node);
        }
    }

    /// For the groups of a transfer, its end is a takeover.
    fn arrived(&mut self, ctx: &mut Ctx<'_>, transfer: &Transfer) {
        let Transfer {
            to, topics, groups, ..
        } = transfer;
        ctx.world
            .trace(format_args!("** {topics:?} and {groups:?} are in journal {to}"));
        if groups.contains(moves::GROUP) || topics.contains(moves::TOPIC) {
            ctx.oracle.moves.excuse_losses();
        }
        if self.instances.keys().any(|term| self.is_superseded(*term)) {
            ctx.saw(Sight::TwoOwners);
        }
        let state = ctx.oracle.replay.groups().groups();
        let arrived = Vec::from_iter(groups.iter().filter_map(|id| state.get(id)));
        let owner = self.latest.get(to).and_then(|term| self.instances.get_mut(term));
        if let Some(owner) = owner.filter(|_| transfer.grace_ms > 0) {
            owner.grace_until_ms = ctx.world.elapsed_ms() + transfer.grace_ms;
            let consumers = arrived.iter().filter_map(|group| group.consumer());
            owner
                .silent
                .extend(consumers.flat_map(|group| group.members.keys()).cloned());
        }
        let mut read = state.keys().map(|id| ctx.oracle.replay.node().topics_read_by(id));
        if !arrived.is_empty() || read.any(|names| !names.is_disjoint(topics)) {
            super::taken_over(ctx, &format!("journal {to} has {topics:?} and {groups:?}"));
        }
    }
}

/// Creates a topic with one partition in Kafka, in the default layout.
pub(super) fn create_topic(ctx: &mut Ctx<'_>, name: &str) {
    let request = Request::CreateTopic(CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        replication_factor: -1,
        ..CreateTopic::default()
    });
    let created = administer(ctx, &request);
    assert!(
        created.is_some_and(|result| result.is_ok()),
        "{name} is a new topic"
    );
}
