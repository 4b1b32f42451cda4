//! The nodes and shards of a deployment in upstream mode.

use serde::{Deserialize, Serialize};

/// The deployment, as one shard of one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Cluster {
    /// The bootstrap servers of the Kafka cluster.
    pub upstream: Vec<String>,
    /// The setting `upstream.name`.
    pub name: String,
    /// The id of the node that responds.
    pub node_id: i32,
    /// The shard whose port this is.
    pub shard: u16,
    /// What this node is for that shard: `owner` or `standby`.
    pub role: String,
    /// The live nodes, in the order of their ids.
    pub nodes: Vec<ClusterNode>,
    /// All shards.
    pub shards: Vec<ClusterShard>,
}

/// A live node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClusterNode {
    /// Its broker id.
    pub id: i32,
    /// The address of its first listener, for shard 0.
    pub kafka: String,
    /// Its HTTP address, for shard 0; null if it has none.
    pub http: Option<String>,
    /// The shards that are assigned to it.
    pub shards: Vec<u16>,
}

/// A shard, with the addresses at which its owner serves it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClusterShard {
    /// Its number.
    pub shard: u16,
    /// The id of the node that it is assigned to; null if there is none.
    pub owner: Option<i32>,
    /// The address for Kafka clients.
    pub kafka: Option<String>,
    /// The HTTP address.
    pub http: Option<String>,
}

/// Whether Kafka or the node coordinates a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Custody {
    /// Kafka: `free` without members at the node, `passed` with some, `taking` while the node takes them over. The node:
    /// `held`, and during a release `merging` and then `returning`.
    pub state: String,
    /// The members of a passed group that do not connect through this shard.
    pub direct_members: usize,
    /// Why a passed group cannot be taken, or a held one cannot be given back while it has members.
    pub obstacle: Option<String>,
    /// The number of split partitions.
    pub split_partitions: usize,
    /// About so many committed records are delivered again if the group resumes in Kafka now.
    pub repeated_records: u64,
}
