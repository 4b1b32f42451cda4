//! Finds out for how long Kafka reads nothing from a connection after a throttled response (KIP-219).

use std::time::Duration;

use anabranch_wire::api::ApiKey;

/// Returns the throttle time of a response without its length. Returns `None` if it is not throttled, or is of an API
/// that consumers do not use.
pub(crate) fn throttle_time(key: ApiKey, version: i16, response: &[u8]) -> Option<Duration> {
    // From these versions on the time is the first field.
    let first_version = match key {
        ApiKey::ConsumerGroupHeartbeat => 0,
        ApiKey::Fetch
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup => 1,
        ApiKey::JoinGroup | ApiKey::ListOffsets => 2,
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => 3,
        _ => return None,
    };
    let mut body = response
        .get(size_of::<i32>()..)
        .filter(|_| version >= first_version)?;
    if key.api().response_header_version(version) > 0 {
        // The count of the header's tagged fields.
        body = body.strip_prefix(&[0])?;
    }
    let ms = u64::try_from(i32::from_be_bytes(*body.first_chunk()?)).ok()?;
    (ms > 0).then(|| Duration::from_millis(ms))
}
