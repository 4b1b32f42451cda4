//! Quotas through the sockets. The rates are so low that a debt outlasts a test, however slow the machine.

use std::time::{Duration, Instant};

use anabranch_core::security::Operation::Write;
use anabranch_core::security::ResourceType::Topic;
use anabranch_server::admin::model;
use anabranch_wire::msg::*;

use super::secured::{ann, grant, start};
use crate::common::group::*;
use crate::common::*;
use crate::divided::divided;

pub(crate) fn alteration(
    entity_type: &str,
    name: Option<&str>,
    key: &str,
    value: Option<f64>,
) -> AlterClientQuotasRequest {
    let entry = alter_client_quotas::EntryData {
        entity: vec![alter_client_quotas::EntityData {
            entity_type: entity_type.to_owned(),
            entity_name: name.map(str::to_owned),
        }],
        ops: vec![alter_client_quotas::OpData {
            key: key.to_owned(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        }],
    };
    AlterClientQuotasRequest {
        entries: vec![entry],
        validate_only: false,
    }
}

async fn limit(admin: &mut Client, client_id: &str, key: &str, value: Option<f64>) {
    let request = alteration("client-id", Some(client_id), key, value);
    assert_eq!(admin.call(1, &request).await.entries[0].error_code, 0);
}

/// Connects with the client id `limited`.
async fn limited(server: &TestServer) -> Client {
    let mut client = server.client().await;
    client.client_id = "limited".to_owned();
    client
}

#[tokio::test]
async fn quotas_are_checked_described_and_removed() {
    let server = TestServer::with(|_| {}).await;
    let mut admin = server.client().await;
    let set = alteration("user", None, "request_percentage", Some(12.5));
    let mut all = alteration("ip", None, "connection_creation_rate", Some(1.0));
    let twice = alteration("user", Some("ann"), "producer_byte_rate", Some(1.0)).entries;
    all.entries.extend([twice.clone(), twice, set.entries].concat());
    let described = async |admin: &mut Client| {
        admin
            .call(1, &DescribeClientQuotasRequest::default())
            .await
            .entries
            .unwrap()
    };
    for validate_only in [true, false] {
        assert_eq!(described(&mut admin).await, []);
        all.validate_only = validate_only;
        let results = admin.call(1, &all).await.entries;
        assert_eq!(
            Vec::from_iter(results.iter().map(|one| one.error_code)),
            [42, 42, 42, 0]
        );
    }
    let [entry] = &described(&mut admin).await[..] else {
        panic!("not one entity");
    };
    assert_eq!(
        (&*entry.entity[0].entity_type, &entry.entity[0].entity_name),
        ("user", &None)
    );
    assert_eq!(
        (&*entry.values[0].key, entry.values[0].value),
        ("request_percentage", 12.5)
    );
    admin
        .call(0, &alteration("user", None, "request_percentage", None))
        .await;
    assert_eq!(described(&mut admin).await, []);
}

#[tokio::test]
async fn a_producer_over_its_users_quota_is_acknowledged_with_a_throttle_time() {
    let server = start(http_too).await;
    let mut admin = server.client().await;
    admin.create_topic("t", 1, &[]).await;
    grant(&mut admin, &[(Topic, Write)]).await;
    admin
        .call(
            1,
            &alteration("user", Some("ann"), "producer_byte_rate", Some(10.0)),
        )
        .await;
    // With a denied topic, so that a rule changes the response too.
    let mut request = produce("t", 0, -1, batch(&[&"x".repeat(1_000)]));
    request
        .topic_data
        .extend(produce("other", 0, -1, batch(&["x"])).topic_data);
    let response = ann(&server).await.call(9, &request).await;
    let codes = response
        .responses
        .iter()
        .map(|one| one.partition_responses[0].error_code);
    assert_eq!(
        (response.throttle_time_ms, Vec::from_iter(codes)),
        (60_000, vec![0, 29])
    );
    assert_eq!(admin.call(9, &request).await.throttle_time_ms, 0);
    let metrics = http_with(server.http(), "GET /metrics", "Host: localhost\r\n", "").await;
    assert!(
        metrics.contains("anabranch_throttled_total{quota=\"producer_byte_rate\"} 1"),
        "{metrics}"
    );
}

#[tokio::test]
async fn a_client_that_ignores_the_throttle_time_is_not_read_until_it_is_over() {
    let server = TestServer::with(|_| {}).await;
    let mut admin = server.client().await;
    admin.create_topic("t", 1, &[]).await;
    limit(&mut admin, "limited", "producer_byte_rate", Some(1_000.0)).await;
    let (mut client, begun) = (limited(&server).await, Instant::now());
    // Without acknowledgement, and 300 ms beyond the burst.
    client
        .send(9, &produce("t", 0, 0, batch(&[&"x".repeat(11_300)])))
        .await;
    client.call(3, &ApiVersionsRequest::default()).await;
    assert!(begun.elapsed() >= Duration::from_millis(300));
}

#[tokio::test]
async fn a_consumer_gets_what_its_quota_allows_and_nothing_in_debt() {
    let server = TestServer::with(|_| {}).await;
    let mut admin = server.client().await;
    admin.create_topic("t", 1, &[]).await;
    for _ in 0..3 {
        admin.produce("t", 0, batch(&[&"x".repeat(1_000)])).await;
    }
    limit(&mut admin, "limited", "consumer_byte_rate", Some(10.0)).await;
    // Each on a new connection: the debt belongs to the client id.
    let fetched = async || {
        let response = limited(&server).await.call(12, &fetch("t", 0, 0, 15_000)).await;
        let partition = &response.responses[0].partitions[0];
        (
            values(partition).len(),
            partition.high_watermark,
            response.throttle_time_ms,
        )
    };
    assert_eq!([fetched().await, fetched().await], [(1, 3, 1_000), (0, 3, 1_000)]);
    limit(&mut admin, "limited", "consumer_byte_rate", None).await;
    assert_eq!(fetched().await, (3, 3, 0));
}

#[tokio::test]
async fn the_time_of_a_request_delays_the_next() {
    let server = TestServer::with(|_| {}).await;
    limit(
        &mut server.client().await,
        "limited",
        "request_percentage",
        Some(1e-9),
    )
    .await;
    let mut client = limited(&server).await;
    for expected in [0, 1_000] {
        assert_eq!(
            client
                .call(4, &ListGroupsRequest::default())
                .await
                .throttle_time_ms,
            expected
        );
    }
}

#[tokio::test]
async fn partitions_beyond_the_mutation_rate_are_rejected_or_delay_an_old_client() {
    let server = TestServer::with(|_| {}).await;
    limit(
        &mut server.client().await,
        "limited",
        "controller_mutation_rate",
        Some(0.01),
    )
    .await;
    let create = async |version, name| {
        let response = limited(&server)
            .await
            .call(version, &create_topic(name, 2, &[]))
            .await;
        (response.topics[0].error_code, response.throttle_time_ms > 0)
    };
    assert_eq!(
        [create(7, "a").await, create(7, "b").await, create(5, "c").await],
        [(0, false), (89, true), (0, true)]
    );
    let request = request::metadata(&["d"]);
    let response = limited(&server).await.call(12, &request).await;
    assert_eq!((response.topics[0].error_code, response.throttle_time_ms), (3, 0));
    let request = request::delete_topic("a");
    assert_eq!(
        limited(&server).await.call(5, &request).await.responses[0].error_code,
        89
    );
}

#[tokio::test]
async fn a_throttled_fetch_of_a_slice_delivers_nothing_and_loses_nothing() {
    let server = TestServer::with(http_too).await;
    let mut admin = server.client().await;
    let [(_member, at), _other] = divided(&server, LIBRDKAFKA).await;
    admin.create_topic("large", 1, &[]).await;
    admin.produce("large", 0, batch(&[&"x".repeat(1_000)])).await;
    limit(&mut admin, "limited", "consumer_byte_rate", Some(10.0)).await;
    limited(&server).await.fetch("large", 0, 0, 0).await;
    // A view is cached for a moment, by its query.
    let delivered = async |query: &str| {
        let response = http_with(
            server.http(),
            &format!("GET /api/v1/groups/g{query}"),
            "Host: localhost\r\n",
            "",
        )
        .await;
        let group: model::Group = serde_json::from_str(parts(&response).1).unwrap();
        group.partitions[0]
            .shares
            .iter()
            .map(|share| share.handed_out)
            .sum::<u64>()
    };
    let before = delivered("").await;
    let empty = limited(&server).await.fetch("t", 0, at.to_wire(), 0).await;
    assert_eq!((empty.error_code, values(&empty).len()), (0, 0));
    assert!(
        empty.high_watermark > at.to_wire(),
        "the client would report the end of the partition"
    );
    assert_eq!(delivered("?topic=t").await, before);
    limit(&mut admin, "limited", "consumer_byte_rate", None).await;
    let records = values(&limited(&server).await.fetch("t", 0, at.to_wire(), 0).await).len();
    assert!(records > 0 && delivered("?bands=1").await == before + records as u64);
}
