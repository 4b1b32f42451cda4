//! The settings of upstream mode.

use std::path::PathBuf;
use std::time::Duration;

use anabranch_client::Address;

/// What the names of the state topics and of the nodes' groups begin with.
pub(crate) const RESERVED_PREFIX: &str = "_anabranch.";

/// Who decides what a client may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Auth {
    /// Kafka: a client's SASL login is relayed to it.
    #[default]
    Relay,
    /// This deployment's own users and ACLs, within the rights of the service account.
    Service,
}

/// The settings of a node, and of the Kafka cluster behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamConfig {
    /// Its bootstrap servers. Without any, the broker uses its embedded log.
    pub bootstrap: Vec<Address>,
    /// Nodes with one name form one deployment.
    pub name: String,
    /// The client properties of the service account.
    pub properties: Option<PathBuf>,
    /// Who decides what a client may do.
    pub auth: Auth,
    /// How many shards there are.
    pub shards: u16,
    /// Memory for upstream's batches, over all shards, in bytes.
    pub cache_bytes: usize,
    /// Disk space for those of split partitions, over all shards, in bytes.
    pub disk_bytes: u64,
    /// Bytes that a shard reads from Kafka per second at most; 0 is no limit.
    pub bytes_per_second: u64,
    /// Whether the service account writes for relayed SCRAM clients, within their permissions in Kafka.
    pub writes_for_scram: bool,
    /// Whether the operator has set the node id. Otherwise the default id stands for one that the node derives.
    pub has_node_id: bool,
    /// Whether the nodes share the work at one address. It has no effect with several [`Self::shards`].
    pub spreads: bool,
    /// How long a node that cannot share the work may be away before the others begin without it.
    pub spread_delay: Duration,
    /// The names of the listeners, in their order. One without a name goes by its protocol.
    pub listener_names: Vec<Option<String>>,
    /// The rack from whose replicas the node reads; `None` leaves that to `client.rack` of the service account.
    pub rack: Option<String>,
    /// Whether the start waits for a Kafka that cannot be reached, instead of failing.
    pub waits_for_kafka: bool,
}

impl Default for UpstreamConfig {
    fn default() -> Self {
        Self {
            bootstrap: Vec::new(),
            name: "default".to_owned(),
            properties: None,
            auth: Auth::Relay,
            shards: 1,
            cache_bytes: 1 << 30,
            disk_bytes: 8 << 30,
            bytes_per_second: 0,
            writes_for_scram: false,
            has_node_id: false,
            spreads: false,
            spread_delay: Duration::ZERO,
            listener_names: Vec::new(),
            rack: None,
            waits_for_kafka: false,
        }
    }
}

impl UpstreamConfig {
    /// Returns whether a cluster is named.
    pub fn is_on(&self) -> bool {
        !self.bootstrap.is_empty()
    }

    /// Returns whether something is set that a broker on its embedded log must not ignore.
    pub fn needs_cluster(&self) -> bool {
        let harmless = Self {
            has_node_id: self.has_node_id,
            spreads: self.spreads,
            spread_delay: self.spread_delay,
            listener_names: self.listener_names.clone(),
            rack: self.rack.clone(),
            waits_for_kafka: self.waits_for_kafka,
            ..Self::default()
        };
        *self != harmless
    }

    /// Returns the name of the topic that has the deployment's state.
    pub fn state_topic(&self) -> String {
        format!("{RESERVED_PREFIX}{}.state", self.name)
    }

    /// Returns the id of the nodes' group.
    pub fn nodes_group(&self) -> String {
        format!("{RESERVED_PREFIX}{}.nodes", self.name)
    }
}
