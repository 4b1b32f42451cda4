//! How the CLI gets from a broker's Kafka address to its HTTP listener, and to the facts that some commands need.
//!
//! It sends a DescribeConfigs for the default broker resource with exactly the [`KEYS`]. That needs a login but no ACL, as the
//! addresses in Metadata do, and Kafka responds with no entries. Since ports may be mapped, the CLI then compares the id
//! with the [`ID_HEADER`] of `/healthz`.

use std::net::SocketAddr;
use std::sync::OnceLock;

use anabranch_core::config::Values;
use anabranch_core::group::{Brakes, FileLimits};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The id, the URL of this broker's HTTP listener, and that of the shard's owner, which differs at a standby.
pub const KEYS: [&str; 3] = [
    "anabranch.instance.id",
    "anabranch.admin.url",
    "anabranch.owner.admin.url",
];

/// Further entries of the response: the data format in use, and the newest that the broker supports.
pub const FORMAT_KEYS: [&str; 2] = ["anabranch.data.format", "anabranch.data.format.supported"];

/// The settings that `group redrive` must know of a topic. A DescribeConfigs for exactly these keys needs only Describe on
/// the topic. The first is no setting: it keeps the requests of all other programs under Kafka's rule.
pub const REDRIVE_KEYS: [&str; 4] = [
    "anabranch.redrive",
    "cleanup.policy",
    "elastic.mode",
    "max.message.bytes",
];

/// A DescribeConfigs for exactly this key of a group gets its [`GroupStatus`] as JSON.
pub const GROUP_STATUS_KEY: &str = "anabranch.group.status";

/// What `group list` and `group apply` must know of a group beside its own settings. They work without the HTTP listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupStatus {
    /// Whether this broker has a consumer group of that id.
    pub exists: bool,
    /// The `elastic.order` in force; `partition` if the group is not enabled.
    pub order: String,
    /// The order that its topics and the broker give it while it has none of its own.
    pub inherited_order: String,
    /// Whether it reads a topic whose mode is `slices` only by the group's own `elastic.mode`.
    pub needs_own_mode: bool,
    /// Whether it defers its backlog.
    pub is_deferring: bool,
    /// Whether it has a backlog that enabling it would split.
    pub would_gain: bool,
    /// Whether `elastic.mode=off` gives a group back to Kafka at this broker.
    pub can_be_released: bool,
    /// The names of its own settings that this broker stores. A node has the others from Kafka.
    pub stored_settings: Vec<String>,
}

/// A DescribeConfigs for exactly this key of a group gets its [`LimitOrigins`] as JSON, without the limits on keys.
pub const LIMITS_KEY: &str = "anabranch.group.limits";

/// A DescribeConfigs for exactly these keys also gets those. They name tenants, so it needs AlterConfigs on the group.
pub const LIMITS_WITH_KEYS: [&str; 2] = [LIMITS_KEY, Brakes::KEYS];

/// Which brakes of a group are those of its file, and which are an operator's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitOrigins {
    /// The limits of the file that was applied last, by the names of their settings.
    pub listed: Values,
    /// Those of them that an operator has neither lifted nor raised.
    pub holding: Values,
    /// Whether the file has limits on keys, which both leave out.
    pub hides_keys: bool,
    /// An operator's limit of the whole group, in records a second.
    pub operators_rate: Option<u64>,
    /// An operator's brakes on topics and partitions, as the value of their setting.
    pub operators_topics: String,
    /// Whether an operator has put a brake on a key.
    pub has_operators_keys: bool,
}

impl LimitOrigins {
    /// Reads a group's own settings.
    pub fn of(own: &Values) -> Self {
        let brakes = Brakes::of(own);
        let file = FileLimits::of(own);
        let mut parts = file.operators_parts(&brakes);
        let has_operators_keys = parts.keys().any(|part| part.key().is_some());
        parts.retain(|part, _| part.key().is_none());
        Self {
            listed: file.to_table(),
            holding: file.holding(&brakes).to_table(),
            hides_keys: false,
            operators_rate: file.operators_limit(&brakes, None),
            operators_topics: Brakes::parts_text(&parts),
            has_operators_keys,
        }
    }
}

/// The header of `/healthz` that has the id.
pub const ID_HEADER: &str = "anabranch-instance-id";

/// What a broker tells about itself.
pub(crate) struct Discovery {
    /// Random, since a restored copy has the cluster id of its original. All nodes have the same for one shard.
    pub(crate) id: String,
    /// The scheme and address of the HTTP listener.
    pub(crate) http: OnceLock<(&'static str, SocketAddr)>,
}

impl Discovery {
    pub(crate) fn new(instance: &[u8]) -> Self {
        let hash = digest(&SHA256, instance);
        let id = hash
            .as_ref()
            .first_chunk()
            .map_or(0, |bytes| u128::from_be_bytes(*bytes));
        Self {
            id: format!("{id:032x}"),
            http: OnceLock::new(),
        }
    }

    /// Notes the HTTP listener. Call it before Kafka connections are accepted.
    pub(crate) fn set_http(&self, config: &crate::Config, address: Option<SocketAddr>) {
        let scheme = if config.security.http_tls.is_some() {
            "https"
        } else {
            "http"
        };
        if let Some(address) = address {
            self.http.get_or_init(|| (scheme, address));
        }
    }
}
