//! Where clients are sent, and what operators are shown.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::load::{self, Knot};
use super::rules::{self, Live};
use super::standing::{self, Hindrance};
use super::table::{Item, Phase, Table};

/// The table at one moment, as clients and operators see it. All ids are those of nodes.
pub struct Routes {
    pub(super) table: Arc<Table>,
    pub(super) live: Live,
    /// The members of the nodes' group.
    pub(super) running: BTreeSet<i32>,
}

/// One shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSummary {
    /// Its number.
    pub shard: u16,
    /// The node that serves it, or keeps it empty.
    pub owner: Option<i32>,
    /// The node that follows its journal.
    pub standby: Option<i32>,
    /// The number of its topics.
    pub topics: usize,
    /// The number of its groups.
    pub groups: usize,
    /// The traffic of its topics.
    pub bytes_per_second: u64,
}

impl Routes {
    fn node_of(&self, shard: u16) -> Option<i32> {
        Some(self.table.shards.get(self.live.get(&shard)?)?.node)
    }

    /// Returns the node of a shard that stays empty because of a hindrance.
    fn idle_node(&self, shard: u16) -> Option<i32> {
        let entry = self.table.shards.get(&shard)?;
        let is_idle = entry.phase == Phase::Starting && self.hindrance(entry.node).is_some();
        is_idle.then_some(entry.node)
    }

    /// Returns whether a node runs and has a shard, even an empty one.
    pub fn is_running(&self, node: i32) -> bool {
        self.running.contains(&node) && self.table.shard_at(node).is_some()
    }

    /// Returns why a running node gets no work.
    pub fn hindrance(&self, node: i32) -> Option<&Hindrance> {
        let shard = self.shard_at(node).filter(|_| self.running.contains(&node))?;
        self.table.announced(shard)?.hindrance.as_ref()
    }

    /// Returns the position of a node's listener of this name, if the node has announced one.
    pub fn listener(&self, node: i32, name: &str) -> Option<usize> {
        let listeners = &self.table.announced(self.shard_at(node)?)?.profile.listeners;
        listeners.iter().position(|one| one.name == name)
    }

    /// Returns the ties that leave no way to spread the traffic.
    pub fn knot(&self) -> Option<Knot> {
        load::knot(&self.table, &standing::receivers(&self.table, &self.live))
    }

    /// Iterates over the nodes that serve a shard. The first is shown as the controller.
    pub fn nodes(&self) -> impl Iterator<Item = i32> {
        self.live.iter().filter_map(|shard| self.node_of(*shard))
    }

    /// Iterates over the nodes that are gone, and whose topics and groups have not moved yet.
    pub fn lost_nodes(&self) -> impl Iterator<Item = i32> {
        let lost = self
            .table
            .shards
            .iter()
            .filter(|(shard, one)| one.phase != Phase::Starting && !self.live.contains(shard));
        lost.map(|(_, one)| one.node)
    }

    /// Returns the leader of a topic or the coordinator of a group; `None` while its node is being replaced.
    pub fn node(&self, item: Item<'_>) -> Option<i32> {
        match (self.table.shard_of(item), item) {
            (Some(shard), _) => self.node_of(shard),
            (None, Item::Topic(name)) => self.any_node(name),
            (None, Item::Group(_)) => self.nodes().next(),
        }
    }

    /// Returns a node for a name that any node could serve.
    pub fn any_node(&self, name: &str) -> Option<i32> {
        self.node_of(rules::by_hash(&self.live, name)?)
    }

    /// Returns the shard of a node, which may not serve it yet.
    pub fn shard_at(&self, node: i32) -> Option<u16> {
        self.table.shard_at(node)
    }

    /// Returns whether no state is between two shards, and every shard has its owner.
    pub fn is_settled(&self) -> bool {
        let has_owner = |shard: &u16| self.live.contains(shard) || self.idle_node(*shard).is_some();
        self.table.transfers.is_empty() && self.table.shards.keys().all(has_owner)
    }

    /// Returns the groups that are placed in a shard.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.table.groups.keys().map(String::as_str)
    }

    /// Returns the topics that are placed in a shard, or that a group has read lately. A name may repeat.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        let read = self.table.groups.values().flat_map(|entry| &entry.topics);
        self.table.topics.keys().chain(read).map(String::as_str)
    }

    /// Returns the topics that a group has read lately.
    pub fn topics_of(&self, group: &str) -> BTreeSet<String> {
        self.table
            .groups
            .get(group)
            .map(|entry| entry.topics.clone())
            .unwrap_or_default()
    }

    /// Describes the shards that are in use.
    pub fn shards(&self) -> Vec<ShardSummary> {
        Vec::from_iter(self.table.shards.keys().map(|&shard| {
            let topics = || self.table.topics.values().filter(|one| one.shard == shard);
            ShardSummary {
                shard,
                owner: self.node_of(shard).or_else(|| self.idle_node(shard)),
                standby: rules::standby(&self.live, shard).and_then(|next| self.node_of(next)),
                topics: topics().count(),
                bytes_per_second: topics().map(|one| load::rate_of(one.class)).sum(),
                groups: self
                    .table
                    .groups
                    .values()
                    .filter(|one| one.shard == shard)
                    .count(),
            }
        }))
    }
}
