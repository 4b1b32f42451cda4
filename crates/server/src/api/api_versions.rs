//! ApiVersions: what this broker speaks (KIP-35, KIP-511, KIP-584).
//!
//! Features are shown as a Kafka 4.1 shows them, as far as the broker keeps the promise.

use std::sync::Arc;

use anabranch_core::group::elastic::ClientSoftware;
use anabranch_wire::ErrorCode;
use anabranch_wire::api;
use anabranch_wire::frame::encode_response;
use anabranch_wire::msg::api_versions::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use anabranch_wire::msg::{ApiVersionsRequest, ApiVersionsResponse};

use super::groups::caller;
use crate::api::dispatch::Call;
use crate::broker::Broker;
use crate::net::connection::{Close, Pending, Reply};

/// Features: name, lowest and highest level known, level in force.
const FEATURES: [(&str, i16, i16, i16); 4] = [
    // 27 is the level of Kafka 4.1.
    ("metadata.version", 7, 27, 27),
    // 1: consumer groups of KIP-848.
    ("group.version", 0, 1, 1),
    // 2: transactions of KIP-890.
    ("transaction.version", 0, 2, 2),
    // 1: share groups of KIP-932.
    ("share.version", 0, 1, 1),
];

pub(crate) fn handle(call: Call<'_>, request: ApiVersionsRequest) -> Result<Pending, Close> {
    if call.version() >= 3 {
        let (name, version) = (request.client_software_name, request.client_software_version);
        let Some(software) = ClientSoftware::new(&name, &version) else {
            let error_code = call.code(ErrorCode::InvalidRequest);
            return call.now(&ApiVersionsResponse {
                error_code,
                ..Default::default()
            });
        };
        tracing::debug!(peer = %call.peer.addr, client = ?call.header.client_id, %software, "client software");
        call.peer.software = Some(software);
    }
    let caller = caller(&call);
    match &mut call.peer.session {
        // A stranger must not change what software a client id is taken for.
        Some(session) => session.introduction = Some(caller),
        None => call.broker.introduced(&caller),
    }
    call.now(&answer_of(call.broker, ErrorCode::None, call.version()))
}

/// The answer to a version that we do not know: in version 0, with the versions of this request alone, as on Kafka. Given
/// the whole list, franz-go does not try again, and so never tells its name.
pub(crate) fn unsupported(broker: &Arc<Broker>, correlation_id: i32) -> Result<Pending, Close> {
    broker.code(ErrorCode::UnsupportedVersion);
    let mut response = answer_of(broker, ErrorCode::UnsupportedVersion, 0);
    response
        .api_keys
        .retain(|one| one.api_key == api::ApiKey::ApiVersions.number());
    match encode_response(correlation_id, &response, 0) {
        Ok(chunks) => Ok(Pending::Ready(Reply {
            chunks,
            ..Reply::default()
        })),
        Err(_) => Err(Close::Unanswerable),
    }
}

fn answer_of(broker: &Broker, error: ErrorCode, version: i16) -> ApiVersionsResponse {
    let mut response = answer(error, version);
    broker.backend.restrict_apis(&mut response);
    response
}

fn answer(error: ErrorCode, version: i16) -> ApiVersionsResponse {
    let api_keys = api::advertised().map(|(key, versions)| ApiVersion {
        api_key: key.number(),
        min_version: *versions.start(),
        max_version: *versions.end(),
    });
    // A minimum of 0 cannot be read by clients before version 4 (KAFKA-17011).
    let shown = FEATURES.iter().filter(|(_, min, ..)| version >= 4 || *min > 0);
    ApiVersionsResponse {
        error_code: error.code(),
        api_keys: api_keys.collect(),
        supported_features: shown
            .map(|&(name, min_version, max_version, _)| SupportedFeatureKey {
                name: name.to_owned(),
                min_version,
                max_version,
            })
            .collect(),
        finalized_features_epoch: 0,
        finalized_features: FEATURES
            .iter()
            .map(|&(name, _, _, level)| FinalizedFeatureKey {
                name: name.to_owned(),
                max_version_level: level,
                min_version_level: level,
            })
            .collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_ascending_and_transactions_of_the_second_kind_are_promised() {
        let answer = answer(ErrorCode::None, 4);
        assert!(
            answer
                .api_keys
                .windows(2)
                .all(|pair| pair[0].api_key < pair[1].api_key)
        );
        assert!(
            answer
                .api_keys
                .iter()
                .all(|api| api.min_version <= api.max_version)
        );
        assert!(
            answer
                .finalized_features
                .iter()
                .any(|feature| feature.name == "transaction.version" && feature.max_version_level == 2)
        );
        assert!(
            answer
                .supported_features
                .iter()
                .any(|feature| feature.name == "group.version")
        );
    }

    #[test]
    fn old_clients_are_spared_features_whose_minimum_is_zero() {
        let answer = answer(ErrorCode::None, 3);
        assert!(
            answer
                .supported_features
                .iter()
                .all(|feature| feature.min_version > 0)
        );
    }
}
