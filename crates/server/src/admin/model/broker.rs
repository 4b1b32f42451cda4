//! The broker process: its disk, listeners and settings.

use serde::{Deserialize, Serialize};

use super::{Config, DiskSpace};

/// The running broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BrokerInfo {
    /// Its version.
    pub version: String,
    /// The cluster id that clients see.
    pub cluster_id: String,
    /// Its node id.
    pub node_id: i32,
    /// Milliseconds since it started.
    pub uptime_ms: u64,
    /// Open connections of Kafka clients.
    pub connections: u64,
    /// Whether ACLs are on.
    pub acls: bool,
    /// The listeners for Kafka clients, in the order of the configuration.
    pub listeners: Vec<ListenerInfo>,
    /// The data directory.
    pub data_dir: String,
    /// The setting `durability`: `durable` or `relaxed`. In front of Kafka it is `upstream`.
    pub durability: String,
    /// The size of the data directory's file system in bytes; null if it does not report one.
    pub disk_bytes: Option<u64>,
    /// The setting `disk.free.min.bytes`: with less free space, records are rejected.
    pub disk_free_min_bytes: u64,
    /// The free space.
    pub disk: DiskSpace,
}

/// A listener for Kafka clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListenerInfo {
    /// The bound address, as `HOST:PORT`.
    pub address: String,
    /// The `HOST:PORT` that clients are told to connect to; null if it is the address that they dialled.
    pub advertised: Option<String>,
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
    pub protocol: String,
    /// Its SASL mechanisms; empty without SASL.
    pub mechanisms: Vec<String>,
}

/// The settings of the broker that Kafka's DescribeConfigs returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BrokerConfigs {
    /// The settings. A secret has no value.
    pub configs: Vec<Config>,
}
