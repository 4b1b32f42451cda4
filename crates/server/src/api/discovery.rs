//! The DescribeConfigs by which the CLI finds the HTTP listener; see [`crate::discovery`].

use anabranch_client::Address;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::Incoming;
use anabranch_wire::msg::describe_configs::{DescribeConfigsResourceResult, DescribeConfigsResult};
use anabranch_wire::msg::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::api::dispatch::Call;
use crate::discovery::{FORMAT_KEYS, KEYS};
use crate::net::connection::{Close, Pending};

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
    let standby = call.broker.backend.cluster().filter(|one| one.role == "standby");
    let owner = standby.and_then(|cluster| {
        let address = cluster
            .shards
            .iter()
            .find(|one| one.shard == cluster.shard)?
            .http
            .as_ref()?;
        Some(format!(
            "{}://{address}",
            http.map_or("http", |(scheme, _)| scheme)
        ))
    });
    let values = [Some(call.broker.discovery.id.clone()), own.clone(), owner.or(own)];
    let formats = [
        call.broker.backend.data_format(),
        anabranch_core::data_format::NEWEST,
    ];
    let formats = FORMAT_KEYS
        .into_iter()
        .zip(formats.map(|format| Some(format.to_string())));
    let entry = |(name, value): (&str, _)| DescribeConfigsResourceResult {
        name: name.to_owned(),
        value,
        read_only: true,
        ..Default::default()
    };
    let result = DescribeConfigsResult {
        resource_type: resource.resource_type,
        configs: KEYS.into_iter().zip(values).chain(formats).map(entry).collect(),
        ..Default::default()
    };
    Some(call.now(&DescribeConfigsResponse {
        results: vec![result],
        ..Default::default()
    }))
}
