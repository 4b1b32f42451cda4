//! How the CLI gets from a broker's Kafka address to its HTTP listener.
//!
//! It sends a DescribeConfigs for the default broker resource with exactly the [`KEYS`]. That needs a login but no ACL, as the
//! addresses in Metadata do, and Kafka responds with no entries. Since ports may be mapped, the CLI then compares the id
//! with the [`ID_HEADER`] of `/healthz`.

use std::net::SocketAddr;
use std::sync::OnceLock;

use anabranch_client::Address;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::Incoming;
use anabranch_wire::msg::describe_configs::{DescribeConfigsResourceResult, DescribeConfigsResult};
use anabranch_wire::msg::{DescribeConfigsRequest, DescribeConfigsResponse};
use ring::digest::{SHA256, digest};

use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};

/// The id, the URL of this broker's HTTP listener, and that of the shard's owner, which differs at a standby.
pub const KEYS: [&str; 3] = [
    "anabranch.instance.id",
    "anabranch.admin.url",
    "anabranch.owner.admin.url",
];

/// The header of `/healthz` that has the id.
pub const ID_HEADER: &str = "anabranch-instance-id";

/// What a broker tells about itself.
pub(crate) struct Discovery {
    /// Random, since a restored copy has the cluster id of its original. All nodes have the same for one shard.
    pub(crate) id: String,
    /// The scheme and address of the HTTP listener.
    http: OnceLock<(&'static str, SocketAddr)>,
}

impl Discovery {
    /// `shard` is the cluster id in upstream mode.
    pub(crate) fn new(shard: Option<&str>) -> Self {
        let random = crate::support::clock::fresh_id();
        let hash = digest(&SHA256, shard.map_or(&random[..], str::as_bytes));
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

/// Responds to the CLI's request. Returns `None` for any other.
pub(crate) fn respond(call: &Call<'_>, incoming: &Incoming) -> Option<Result<Pending, Close>> {
    if call.header.api_key != ApiKey::DescribeConfigs {
        return None;
    }
    let request: DescribeConfigsRequest = incoming.decode().ok()?;
    let [resource] = &request.resources[..] else {
        return None;
    };
    if !resource.resource_name.is_empty() || *resource.configuration_keys.as_ref()? != KEYS {
        return None;
    }
    let http = call.broker.discovery.http.get();
    let own = http.map(|(scheme, bound)| {
        let host = if bound.ip().is_unspecified() {
            call.peer.advertised.host.clone()
        } else {
            bound.ip().to_string()
        };
        let port = bound.port();
        format!("{scheme}://{}", Address { host, port })
    });
    let standby = call.broker.upstream.as_ref().filter(|shard| !shard.is_owner);
    let owner = standby
        .map(crate::backend::upstream::shown::cluster)
        .and_then(|cluster| {
            let address = cluster.shards.get(usize::from(cluster.shard))?.http.as_ref()?;
            Some(format!(
                "{}://{address}",
                http.map_or("http", |(scheme, _)| scheme)
            ))
        });
    let values = [Some(call.broker.discovery.id.clone()), own.clone(), owner.or(own)];
    let entry = |(name, value): (&str, _)| DescribeConfigsResourceResult {
        name: name.to_owned(),
        value,
        read_only: true,
        ..Default::default()
    };
    let result = DescribeConfigsResult {
        resource_type: resource.resource_type,
        configs: KEYS.into_iter().zip(values).map(entry).collect(),
        ..Default::default()
    };
    Some(call.now(&DescribeConfigsResponse {
        results: vec![result],
        ..Default::default()
    }))
}
