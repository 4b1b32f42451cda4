//! What a split must not make a group skip, on both back ends: records without a commit, beside deleted ones, or before a rewind.

use std::net::SocketAddr;

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;
use serde_json::{Value, json};

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, divided_with, listed, values_at, wire};
use crate::upstream::{kafka, node};

/// Runs a test with the Kafka address and the HTTP address of each back end.
pub(crate) async fn on_both(test: impl AsyncFn(SocketAddr, SocketAddr)) {
    let server = TestServer::with_http().await;
    test(server.address(), server.http()).await;
    let kafka = kafka().await;
    let node = node(&kafka).await;
    test(node.endpoint(), node.http_address().unwrap()).await;
}

/// Returns where a member with `auto.offset.reset=latest` begins partition 1, which has no commit.
async fn begin_at_end(member: &mut Member) -> i64 {
    let mut asked = request::offset();
    asked.topics.as_mut().unwrap()[0].partition_indexes = vec![1];
    assert_eq!(
        member.client.call(5, &asked).await.topics[0].partitions[0].committed_offset,
        -1
    );
    let end = end_of_second(&mut member.client).await;
    member.client.fetch("t", 1, end, 0).await;
    end
}

async fn end_of_second(client: &mut Client) -> i64 {
    let mut lookup = request::list_offsets("t", -1);
    lookup.topics[0].partitions[0].partition_index = 1;
    client.call(7, &lookup).await.topics[0].partitions[0].offset
}

/// Joins, and as the leader takes both partitions. Returns whether that succeeded.
async fn join_with_both(member: &mut Member) -> bool {
    let request = join("g", &member.joined.member_id, "range", subscription("t"));
    member.joined = member.client.call(5, &request).await;
    if member.joined.error_code == ErrorCode::UnknownMemberId.code() {
        member.joined.member_id.clear();
    }
    let both = anabranch_core::group::protocol::encode_assignment(&[("t".to_owned(), vec![0, 1])]);
    let request = SyncGroupRequest {
        group_id: "g".to_owned(),
        generation_id: member.joined.generation_id,
        member_id: member.joined.member_id.clone(),
        assignments: vec![sync_group::SyncGroupRequestAssignment {
            member_id: member.joined.member_id.clone(),
            assignment: both.clone(),
        }],
        ..Default::default()
    };
    member.joined.error_code == 0 && member.client.call(3, &request).await.assignment == both
}

/// Has the operator's request revoke the partitions of a lone member, while records arrive in the one without a commit.
async fn assert_begins_where_it_began(address: SocketAddr, revoke: impl AsyncFn()) {
    let mut admin = Client::connect(address).await;
    admin.create_topic("t", 2, &[]).await;
    admin.produce("t", 0, numbered(0..10)).await;
    admin.produce("t", 1, numbered(0..7)).await;
    let mut member = Member::enter(&address, LIBRDKAFKA).await;
    until(async || join_with_both(&mut member).await).await;
    member.position().await;
    member.commit(1).await;
    assert_eq!(begin_at_end(&mut member).await, 7);
    revoke().await;
    until(async || {
        member
            .client
            .call(3, &request::heartbeat(&member.joined))
            .await
            .error_code
            != 0
    })
    .await;
    admin.produce("t", 1, numbered(7..9)).await;
    until(async || join_with_both(&mut member).await).await;
    assert_eq!(begin_at_end(&mut member).await, 7);
    assert_eq!(end_of_second(&mut member.client).await, 9);
}

#[tokio::test]
async fn a_partition_without_a_commit_keeps_its_start_when_the_broker_revokes_another() {
    on_both(async |address, http| {
        let skip = async || {
            http_post(
                http,
                "/api/v1/groups/g/skip",
                r#"{"topic":"t","partition":0,"offset":1}"#,
            )
            .await;
        };
        assert_begins_where_it_began(address, skip).await;
    })
    .await;
}

#[tokio::test]
async fn a_partition_without_a_commit_keeps_its_start_through_a_release() {
    for body in ["{}", r#"{"force":true}"#] {
        let kafka = kafka().await;
        let node = node(&kafka).await;
        let http = node.http_address().unwrap();
        enable(&node).await;
        let release = async || {
            http_post(http, "/api/v1/groups/g/split", r#"{"topic":"t","partition":0}"#).await;
            http_post(http, "/api/v1/groups/g/release", body).await;
        };
        assert_begins_where_it_began(node.endpoint(), release).await;
    }
}

/// Reads and commits a slice up to offset 3,000 or further. Returns the log offsets of its records.
async fn run_ahead(member: &mut Member, at: SliceOffset) -> Vec<i64> {
    let mut read = Vec::<i64>::new();
    let mut next = at.to_wire();
    while read.last() < Some(&3_000) {
        let found = values_at(&mut member.client, next, 20_000).await;
        read.extend(found.iter().map(|value| value.parse::<i64>().unwrap()));
        next = wire(at.slice(), read.last().unwrap() + 1);
        member.commit(next).await;
    }
    read
}

#[tokio::test]
async fn a_slice_that_retention_has_overtaken_alone_resumes_at_the_log_start_and_the_loss_is_reported() {
    on_both(async |address, http| {
        let [(mut fast, ahead), (mut slow, behind)] = divided(&address, LIBRDKAFKA).await;
        run_ahead(&mut fast, ahead).await;
        let delete = DeleteRecordsRequest {
            timeout_ms: 30_000,
            ..request::delete_records("t", 1_000)
        };
        Client::connect(address).await.call(1, &delete).await;
        until(async || listed(&mut slow.client, -2, -1).await.1 == wire(behind.slice(), 1_000)).await;
        let overtaken = slow.client.fetch("t", 0, behind.to_wire(), 0).await;
        assert_eq!(overtaken.error_code, ErrorCode::OffsetOutOfRange.code());
        let reset = listed(&mut slow.client, -1, -1).await.1;
        assert_eq!(reset, wire(behind.slice(), 1_000));
        let first: i64 = values_at(&mut slow.client, reset, 20_000).await[0]
            .parse()
            .unwrap();
        assert!((1_000..1_020).contains(&first), "{first}");
        assert_eq!(
            listed(&mut slow.client, -1, -1).await.1,
            wire(behind.slice(), RECORDS)
        );

        let health: Value =
            serde_json::from_str(parts(&http_get(http, "/api/v1/groups/g/health").await).1).unwrap();
        let lost = health["lost_records"].as_u64().unwrap();
        assert!((400..600).contains(&lost), "{health}");
        assert!(
            health["summary"]
                .as_str()
                .unwrap()
                .contains(&format!("lost about {lost} records of t")),
            "{health}"
        );
        let series =
            format!("anabranch_group_lost_records_total{{consumergroup=\"g\",topic=\"t\"}} {lost}\n");
        until(async || http_get(http, "/metrics").await.contains(&series)).await;
    })
    .await;
}

#[tokio::test]
async fn retention_keeps_what_a_running_split_needs_until_its_members_have_left() {
    let server = TestServer::with(|config| {
        config
            .broker
            .insert("log.retention.check.interval.ms".to_owned(), "20".to_owned());
    })
    .await;
    let [(mut fast, ahead), (slow, _)] = divided_with(&server, LIBRDKAFKA, &[("retention.ms", "-1")]).await;
    run_ahead(&mut fast, ahead).await;
    let mut admin = server.client().await;
    // The check that empties the second topic has seen the setting of the first.
    admin.create_topic("unread", 1, &[("retention.ms", "-1")]).await;
    let start_of = async |admin: &mut Client, topic| {
        admin.call(7, &request::list_offsets(topic, -2)).await.topics[0].partitions[0].offset
    };
    for topic in ["t", "unread"] {
        let response = admin
            .call(1, &request::set_config(2, topic, "retention.bytes", "0"))
            .await;
        assert_eq!(response.responses[0].error_code, 0);
    }
    for end in 1..=2 {
        admin.produce("unread", 0, numbered(0..1)).await;
        until(async || start_of(&mut admin, "unread").await == end).await;
    }
    assert_eq!(start_of(&mut admin, "t").await, 0);
    for mut member in [slow, fast] {
        member.client.call(1, &request::leave(&member.joined)).await;
    }
    until(async || start_of(&mut admin, "t").await == RECORDS).await;
}

#[tokio::test]
async fn a_rewind_to_a_time_skips_nothing_and_a_reset_to_its_offset_says_what_it_skips() {
    on_both(async |address, http| {
        let [(mut fast, ahead), (slow, _)] = divided(&address, LIBRDKAFKA).await;
        let read = run_ahead(&mut fast, ahead).await;
        for mut member in [slow, fast] {
            member.client.call(1, &request::leave(&member.joined)).await;
        }
        let plan = async |query: &str| {
            let path = format!("/api/v1/groups/g/reset-plan?topic=t&partition=0&{query}");
            let step: Value = serde_json::from_str(parts(&http_get(http, &path).await).1).unwrap();
            json!([
                step["new_offset"],
                step["skipped_records"],
                step["repeated_records"]
            ])
        };
        let plans = [
            plan("offset=1500").await,
            plan("offset=1500&by_time=true").await,
            plan("offset=4000&by_time=true").await,
        ];

        // These are the requests of kafka-consumer-groups.sh.
        let mut tool = Client::connect(address).await;
        let found = listed(&mut tool, 1_500, -1).await.1;
        assert_eq!(
            tool.call(7, &request::commit("g", 0, found)).await.topics[0].partitions[0].error_code,
            0
        );
        assert_eq!(
            Member::enter(&address, LIBRDKAFKA).await.position().await,
            Some(0)
        );

        let before = read.partition_point(|offset| *offset < 1_500);
        let expected = [
            json!([1_500, 1_500 - before, read.len() - before]),
            json!([0, 0, read.len()]),
            json!([4_000, 4_000 - read.len(), 0]),
        ];
        assert_eq!(plans, expected);
    })
    .await;
}
