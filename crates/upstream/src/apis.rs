//! The APIs that a node needs of Kafka, with the versions in which it can send each.

use std::ops::RangeInclusive;

use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::{ApiVersionsRequest, ApiVersionsResponse};

use crate::Failure;
use crate::cluster::{Cluster, TIMEOUT, Target};

type Versions = RangeInclusive<i16>;

/// Metadata has topic ids from version 10.
pub(crate) const METADATA: Versions = 10..=12;
/// Fetch has topic ids from version 13.
pub(crate) const FETCH: Versions = 13..=15;
pub(crate) const PRODUCE: Versions = 7..=13;
pub(crate) const LIST_OFFSETS: Versions = 5..=11;
pub(crate) const DESCRIBE_CONFIGS: Versions = 1..=4;
pub(crate) const JOIN_GROUP: Versions = 5..=9;
pub(crate) const SYNC_GROUP: Versions = 3..=5;
pub(crate) const HEARTBEAT: Versions = 3..=4;
pub(crate) const LEAVE_GROUP: Versions = 3..=5;
pub(crate) const DESCRIBE_GROUPS: Versions = 4..=5;
pub(crate) const OFFSET_COMMIT: Versions = 7..=10;
pub(crate) const OFFSET_FETCH: Versions = 7..=7;
pub(crate) const DELETE_RECORDS: Versions = 0..=2;
pub(crate) const OFFSET_FOR_LEADER_EPOCH: Versions = 3..=4;

const REQUIRED: [(ApiKey, Versions); 12] = [
    (ApiKey::Metadata, METADATA),
    (ApiKey::Fetch, FETCH),
    (ApiKey::Produce, PRODUCE),
    (ApiKey::ListOffsets, LIST_OFFSETS),
    (ApiKey::DescribeConfigs, DESCRIBE_CONFIGS),
    (ApiKey::JoinGroup, JOIN_GROUP),
    (ApiKey::SyncGroup, SYNC_GROUP),
    (ApiKey::Heartbeat, HEARTBEAT),
    (ApiKey::LeaveGroup, LEAVE_GROUP),
    (ApiKey::DescribeGroups, DESCRIBE_GROUPS),
    (ApiKey::OffsetCommit, OFFSET_COMMIT),
    (ApiKey::OffsetFetch, OFFSET_FETCH),
];

/// A node starts without these. Each has what its absence costs.
const WANTED: [(ApiKey, Versions, &str); 2] = [
    (
        ApiKey::DeleteRecords,
        DELETE_RECORDS,
        "only retention shortens the topics of the state",
    ),
    (
        ApiKey::OffsetForLeaderEpoch,
        OFFSET_FOR_LEADER_EPOCH,
        "a node cannot check its cache after a change of leader",
    ),
];

/// Returns a request for a broker's versions.
pub fn request() -> ApiVersionsRequest {
    let client = anabranch_client::Config::default();
    ApiVersionsRequest {
        client_software_name: client.software_name,
        client_software_version: client.software_version,
    }
}

/// Asks a broker for its versions.
///
/// # Errors
/// [`Failure`]
pub async fn offered(cluster: &Cluster, broker: Target<'_>) -> Result<ApiVersionsResponse, Failure> {
    let response = cluster.call(broker, 0..=3, &request(), TIMEOUT).await?;
    Failure::check(response.error_code).map(|()| response)
}

/// Returns why no node can run in front of a broker with these versions; `None` if one can.
pub fn obstacle(offered: &ApiVersionsResponse) -> Option<String> {
    let gaps = Vec::from_iter(
        REQUIRED
            .iter()
            .filter_map(|(key, needed)| gap(offered, *key, needed)),
    );
    let lacks_ids = REQUIRED[..2]
        .iter()
        .any(|(key, needed)| gap(offered, *key, needed).is_some());
    let cause = if lacks_ids {
        "it does not fetch by topic id, as Kafka does since 3.1, and a node needs that to notice a topic that is created again"
    } else {
        "it lacks requests that a node needs"
    };
    (!gaps.is_empty()).then(|| {
        format!(
            "no node can run in front of this cluster: {cause}. It has {}",
            gaps.join("; ")
        )
    })
}

/// Returns what a node cannot do in front of a broker with these versions, although it starts.
pub fn drawbacks(offered: &ApiVersionsResponse) -> Vec<String> {
    let drawback = |(key, needed, cost): &(ApiKey, Versions, &str)| {
        Some(format!("{cost}: Kafka has {}", gap(offered, *key, needed)?))
    };
    WANTED.iter().filter_map(drawback).collect()
}

/// Names both ranges of versions if they have none in common.
fn gap(offered: &ApiVersionsResponse, key: ApiKey, needed: &Versions) -> Option<String> {
    let Some(api) = offered.api_keys.iter().find(|api| api.api_key == key.number()) else {
        return Some(format!("no {key}"));
    };
    (api.max_version < *needed.start() || api.min_version > *needed.end()).then(|| {
        format!(
            "{key} v{} to v{}, not v{} to v{}",
            api.min_version,
            api.max_version,
            needed.start(),
            needed.end()
        )
    })
}
