//! Which broker gets a request, and what is retried.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::encode_response;
use anabranch_wire::msg::create_topics::CreatableTopicResult;
use anabranch_wire::msg::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use anabranch_wire::msg::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use anabranch_wire::msg::{
    ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse, FindCoordinatorResponse,
    ListGroupsRequest, ListGroupsResponse, ListOffsetsRequest, ListOffsetsResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};

use super::mock::{Asked, Cluster, config};
use crate::router::{Router, Target};
use crate::{Client, Config, ErrorKind, Route};

fn unless(is_right: bool, code: ErrorCode) -> i16 {
    if is_right { 0 } else { code.code() }
}

#[tokio::test]
async fn a_request_follows_the_controller() {
    let cluster = Cluster::start(3, |asked| match asked.key {
        ApiKey::Metadata => asked.reply(&asked.metadata(if asked.earlier == 0 { 1 } else { 2 })),
        ApiKey::CreateTopics => asked.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult {
                error_code: unless(asked.node == 2, ErrorCode::NotController),
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => asked.usual(),
    });
    let (mut client, request) = (cluster.client().await, CreateTopicsRequest::default());
    // Spawning shows that a call can move between threads.
    let call = async move {
        client
            .call(Route::Controller, 2..=5, &request, |got| got.topics[0].error_code)
            .await
    };
    assert_eq!(tokio::spawn(call).await.unwrap().unwrap().topics[0].error_code, 0);
    assert_eq!(cluster.receivers(ApiKey::CreateTopics), [1, 2]);
}

#[tokio::test]
async fn a_request_waits_for_the_coordinator_and_follows_it() {
    let cluster = Cluster::start(3, |asked| match asked.key {
        ApiKey::FindCoordinator => asked.reply(&FindCoordinatorResponse {
            error_code: unless(asked.earlier > 0, ErrorCode::CoordinatorNotAvailable),
            host: "127.0.0.1".to_owned(),
            port: asked.addresses[asked.earlier.min(2)].port.into(),
            ..Default::default()
        }),
        ApiKey::OffsetFetch => asked.reply(&OffsetFetchResponse {
            error_code: unless(asked.node == 2, ErrorCode::NotCoordinator),
            ..Default::default()
        }),
        _ => asked.usual(),
    });
    let (mut client, request) = (cluster.client().await, OffsetFetchRequest::default());
    let response = client
        .call(Route::Group("g"), 2..=7, &request, |got| got.error_code)
        .await;
    assert_eq!(response.unwrap().error_code, 0);
    assert_eq!(cluster.receivers(ApiKey::OffsetFetch), [1, 2]);
}

/// Partition 0 is on node 0. Partition 1 is on node 2, but the first metadata with topics says node 1.
fn moving_leader(asked: &Asked<'_>) -> Option<Vec<u8>> {
    match asked.key {
        ApiKey::Metadata => {
            let partition = |(partition_index, leader_id)| MetadataResponsePartition {
                partition_index,
                leader_id,
                ..Default::default()
            };
            let mut metadata = asked.metadata(0);
            metadata.topics.push(MetadataResponseTopic {
                name: Some("t".to_owned()),
                partitions: [(0, 0), (1, if asked.earlier < 2 { 1 } else { 2 })]
                    .map(partition)
                    .to_vec(),
                ..Default::default()
            });
            asked.reply(&metadata)
        }
        ApiKey::ListOffsets => {
            let request: ListOffsetsRequest = asked.request.decode().unwrap();
            let partitions = request.topics[0]
                .partitions
                .iter()
                .map(|one| ListOffsetsPartitionResponse {
                    partition_index: one.partition_index,
                    error_code: unless(
                        asked.node == 2 * one.partition_index,
                        ErrorCode::NotLeaderOrFollower,
                    ),
                    offset: 100 + i64::from(asked.node),
                    ..Default::default()
                });
            asked.reply(&ListOffsetsResponse {
                topics: vec![ListOffsetsTopicResponse {
                    name: "t".to_owned(),
                    partitions: partitions.collect(),
                }],
                ..Default::default()
            })
        }
        _ => asked.usual(),
    }
}

#[tokio::test]
async fn offsets_come_from_each_leader_and_only_moved_partitions_are_asked_again() {
    let cluster = Cluster::start(3, moving_leader);
    let times = BTreeMap::from([0, 1, 2].map(|partition| (("t".to_owned(), partition), -1)));
    let offsets = cluster.client().await.list_offsets(&times).await.unwrap();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(
        Vec::from_iter(offsets.into_values()),
        [Ok(100), Ok(102), Err(unknown)]
    );
    assert_eq!(cluster.receivers(ApiKey::ListOffsets), [0, 1, 2]);
}

#[tokio::test]
async fn a_lost_read_is_repeated_and_a_lost_change_is_not() {
    let cluster = Cluster::start(2, |asked| match asked.key {
        ApiKey::ListGroups if asked.earlier > 0 => asked.reply(&ListGroupsResponse::default()),
        _ => asked.usual(),
    });
    let mut client = cluster.client().await;
    let read = client
        .call(Route::Node(1), 0..=5, &ListGroupsRequest::default(), |_| 0)
        .await;
    assert!(read.is_ok(), "{read:?}");
    assert_eq!(cluster.receivers(ApiKey::ListGroups), [1, 1]);
    for route in [Route::Controller, Route::Any] {
        let change = client
            .call(route, 2..=5, &CreateTopicsRequest::default(), |_| 0)
            .await;
        assert_eq!(
            change.unwrap_err().kind,
            ErrorKind::Unconfirmed(ApiKey::CreateTopics)
        );
    }
    assert_eq!(cluster.receivers(ApiKey::CreateTopics), [0, 0]);
}

#[tokio::test]
async fn one_attempt_reports_whether_its_request_left() {
    let brokers = Cluster::start(3, moving_leader);
    let router = Router::new(&brokers.addresses, config(), 4..=12, 1);
    let request = CreateTopicsRequest::default();
    let call = |target| router.call(target, 2..=5, &request, config().timeout);
    assert!(call(Target::Any).await.unwrap_err().was_sent);
    assert!(!call(Target::Group("g")).await.unwrap_err().was_sent);
    assert!(!call(Target::Broker(7)).await.unwrap_err().was_sent);
    assert_eq!(brokers.receivers(ApiKey::CreateTopics), [0]);
}

#[tokio::test]
async fn an_old_broker_is_asked_for_its_versions_again() {
    let cluster = Cluster::start(1, |asked| match asked.request.header.api_version {
        3 if asked.key == ApiKey::ApiVersions => {
            let response = ApiVersionsResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                ..Default::default()
            };
            let frame = encode_response(asked.request.header.correlation_id, &response, 0);
            Some(frame.unwrap().to_bytes().to_vec())
        }
        _ => asked.usual(),
    });
    let mut client = cluster.client().await;
    assert_eq!(cluster.receivers(ApiKey::ApiVersions), [0, 0]);
    let too_new = client
        .call(Route::Any, 90..=99, &ListGroupsRequest::default(), |_| 0)
        .await;
    assert_eq!(
        too_new.unwrap_err().kind,
        ErrorKind::Unsupported(ApiKey::ListGroups)
    );
}

#[tokio::test]
async fn a_response_that_is_too_large_or_not_ours_is_an_error() {
    let cluster = Cluster::start(1, |asked| match (asked.key, asked.earlier) {
        (ApiKey::ListGroups, 0) => Some(i32::MAX.to_be_bytes().to_vec()),
        (ApiKey::ListGroups, _) => Some(vec![0, 0, 0, 4, 9, 9, 9, 9]),
        _ => asked.usual(),
    });
    let mut client = cluster.client().await;
    for reason in ["claims 2147483647 bytes", "correlation id"] {
        let response = client
            .call(Route::Any, 0..=5, &ListGroupsRequest::default(), |_| 0)
            .await;
        let error = response.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_broken_bootstrap_server_is_passed_over_and_a_silent_one_times_out() {
    let cluster = Cluster::start(3, |asked| match asked.node {
        0 => None,
        1 => asked.usual(),
        _ => Some(Vec::new()),
    });
    assert_eq!(
        Client::connect(&cluster.addresses, config())
            .await
            .unwrap()
            .nodes()
            .len(),
        3
    );
    let impatient = Config {
        timeout: Duration::from_millis(100),
        ..config()
    };
    let errors = Client::connect(&cluster.addresses[2..], impatient)
        .await
        .err()
        .unwrap();
    assert_eq!(errors[0].kind, ErrorKind::Timeout);
}
