//! The nodes and shards of a deployment in upstream mode.

use serde::{Deserialize, Serialize};

use crate::security::kafka_users::Granted;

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
    /// The ties that keep the traffic from being spread; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub knot: Option<ClusterKnot>,
}

/// The data format of a broker, or of a deployment in upstream mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DataFormat {
    /// The format in use. Every release that supports it can run.
    pub current: u32,
    /// The newest format of the responding broker's release. Finalizing the upgrade makes it the current one.
    pub supported: u32,
}

/// Topics that groups tie to one node, which then has over one and a half times its part of the traffic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClusterKnot {
    /// The id of that node.
    pub node: i32,
    /// The topics' part of all traffic, in percent.
    pub percent: u8,
    /// The topics.
    pub topics: Vec<String>,
    /// The groups that are tied to several of them.
    pub groups: Vec<String>,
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
    /// Why it gets no work: `drained`, `stopping`, `unfit`, `unreached`, `crashing` or `unwritable`; absent if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hindrance: Option<String>,
    /// The same in a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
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
    /// The id of the node that follows its state; absent if there is none, or if all nodes do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<i32>,
    /// The number of topics that are placed in it; absent without automatic placement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<usize>,
    /// The number of groups that are placed in it; absent without automatic placement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<usize>,
    /// About so many bytes a second are fetched from and produced to its topics; absent without automatic placement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

/// The sender of an HTTP request, as the node that has authenticated it describes it to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Requester {
    /// `None` if the request needed no login.
    pub(crate) user: Option<String>,
    pub(crate) peer: std::net::SocketAddr,
    pub(crate) sees_records: bool,
    /// The user's permissions, if Kafka decides them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) granted: Option<Granted>,
}

/// What an HTTP request is about.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Subject {
    Topic(String),
    Group(String),
}

/// An authorized HTTP request that may be another node's to serve.
pub(crate) struct Addressed {
    pub(crate) subject: Subject,
    pub(crate) requester: Requester,
    /// Returns whether the requester's login still holds.
    pub(crate) is_valid: Box<dyn Fn() -> bool + Send + Sync>,
    /// Returns whether the permissions in `requester` are still the user's.
    pub(crate) is_unchanged: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Whether Kafka or the node coordinates a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    /// So many of those are in topics that its members have dropped. No member merges them, so only a forced release succeeds.
    #[serde(default)]
    pub dropped_records: u64,
}
