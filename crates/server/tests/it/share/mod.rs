//! Share groups. Most cases run on the embedded log and through a node.

mod added_partitions;
pub(crate) mod consumer;
mod failures;
mod in_kafka;
mod logs;

use std::net::SocketAddr;

use anabranch_wire::ErrorCode::{
    self, FencedMemberEpoch, GroupIdNotFound, InvalidConfig, InvalidRecordState, InvalidRequest,
    NonEmptyGroup,
};
use anabranch_wire::batch::{DecompressLimits, records};
use anabranch_wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use anabranch_wire::msg::*;

use crate::common::*;
use crate::upstream;
use consumer::*;

const ORDERED: (&str, &str) = ("elastic.share.order", "key");

async fn on_both(case: impl AsyncFn(SocketAddr)) {
    let server = TestServer::start().await;
    case(server.address()).await;
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    case(node.endpoint()).await;
}

/// Writes records with these keys to `t`, which the group reads from the start.
async fn prepare(address: SocketAddr, keys: &str, configs: &[(&str, &str)]) -> Client {
    let mut admin = Client::connect(address).await;
    admin.create_topic("t", 1, &[]).await;
    assert_eq!(admin.produce("t", 0, keyed(keys)).await.error_code, 0);
    for (name, value) in [("share.auto.offset.reset", "earliest")].iter().chain(configs) {
        assert_eq!(configure(&mut admin, name, value).await, 0);
    }
    admin
}

pub(crate) fn reset(start_offset: i64) -> AlterShareGroupOffsetsRequest {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition {
        partition_index: 0,
        start_offset,
    }];
    AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions,
        }],
    }
}

#[tokio::test]
async fn records_are_accepted_released_rejected_and_freed_with_their_connection() {
    on_both(async |address| {
        let mut admin = prepare(address, "aaaa", &[]).await;
        let (mut first, mut second) = (
            Consumer::join(address, "1").await,
            Consumer::join(address, "2").await,
        );
        assert_eq!(first.take(3).await, [(0, 1), (1, 1), (2, 1)]);
        assert_eq!(second.take(3).await, [(3, 1)]);
        assert_eq!(
            second.acknowledge(&[(2, 3, &[ACCEPT])]).await,
            InvalidRecordState.code()
        );
        assert_eq!(first.acknowledge(&[(0, 2, &[ACCEPT, RELEASE, REJECT])]).await, 0);
        assert_eq!(position(&mut admin).await, Some((1, 2)));
        assert_eq!(first.take(3).await, [(1, 2)]);
        drop(second);
        assert_eq!(first.take(3).await, [(3, 2)]);
    })
    .await;
}

#[tokio::test]
async fn a_group_starts_at_the_end_or_at_a_time_and_a_new_record_ends_its_wait() {
    for start in ["latest", "by_duration:PT1H"] {
        on_both(async |address| {
            let mut admin = prepare(address, "aa", &[("share.auto.offset.reset", start)]).await;
            let mut member = Consumer::join(address, "1").await;
            assert_eq!(member.poll(9, 0).await, []);
            let (records, _) = tokio::join!(member.poll(9, ENDLESS_MS), admin.produce("t", 0, keyed("b")));
            assert_eq!(records, [(2, 1)]);
        })
        .await;
    }
}

#[tokio::test]
async fn records_that_do_not_fit_are_not_counted_as_delivered() {
    let server = TestServer::start().await;
    prepare(server.address(), "zabc", &[ORDERED]).await;
    let mut member = Consumer::join(server.address(), "1").await;
    member.take(1).await;
    member.acknowledge(&[(0, 0, &[ACCEPT])]).await;
    let response = member
        .call(&[], |request| (request.max_records, request.max_bytes) = (9, 1))
        .await;
    let sent = fetch::PartitionData {
        records: Some(response.responses[0].partitions[0].records.clone()),
        ..Default::default()
    };
    assert_eq!(values(&sent), ["a"]);
    member.acknowledge(&[(1, 1, &[ACCEPT])]).await;
    assert_eq!(member.take(1).await, [(2, 1)]);
}

#[tokio::test]
async fn a_member_keeps_its_key_through_a_restart() {
    let server = TestServer::start().await;
    prepare(server.address(), "aab", &[ORDERED]).await;
    assert_eq!(
        Consumer::join(server.address(), "1").await.take(1).await,
        [(0, 1)]
    );
    let server = server.restart().await;
    key_is_still_held(server.address()).await;
}

#[tokio::test]
async fn a_member_keeps_its_key_through_a_takeover() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    prepare(node.endpoint(), "aab", &[ORDERED]).await;
    assert_eq!(Consumer::join(node.endpoint(), "1").await.take(1).await, [(0, 1)]);
    node.shutdown().await;
    let node = upstream::node(&kafka).await;
    until(async || node.owned_shards() == [0]).await;
    key_is_still_held(node.endpoint()).await;
}

async fn key_is_still_held(address: SocketAddr) {
    assert_eq!(Consumer::join(address, "2").await.take(9).await, [(2, 1)]);
    let mut holder = Consumer::join(address, "1").await;
    assert_eq!(holder.poll(9, 0).await, []);
    assert_eq!(holder.acknowledge(&[(0, 0, &[ACCEPT])]).await, 0);
    assert_eq!(holder.take(9).await, [(1, 1)]);
}

#[tokio::test]
async fn only_read_committed_leaves_out_open_and_aborted_transactions() {
    on_both(async |address| {
        let mut admin = prepare(address, "a", &[]).await;
        let abort = transact(&mut admin, 1..2).await;
        let mut member = Consumer::join(address, "1").await;
        assert_eq!([member.take(1).await, member.take(1).await], [[(0, 1)], [(1, 1)]]);
        configure(&mut admin, "share.isolation.level", "read_committed").await;
        member.acknowledge(&[(0, 1, &[ACCEPT, RELEASE])]).await;
        assert_eq!(member.poll(9, 0).await, []);
        admin.call(3, &abort).await;
        admin.produce("t", 0, keyed("b")).await;
        assert_eq!(member.take(9).await, [(3, 1)]);
    })
    .await;
}

#[tokio::test]
async fn a_key_waits_until_its_dead_letter_can_be_written() {
    on_both(async |address| {
        let configs = [
            ORDERED,
            ("errors.deadletterqueue.topic.name", "dlq.t"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ];
        let mut admin = prepare(address, "aa", &configs).await;
        assert_eq!(
            configure(&mut admin, configs[1].0, "t").await,
            InvalidConfig.code()
        );
        let mut member = Consumer::join(address, "1").await;
        member.take(1).await;
        member.acknowledge(&[(0, 0, &[REJECT])]).await;
        assert_eq!(member.poll(9, 100).await, []);
        admin
            .create_topic(
                "dlq.t",
                1,
                &[
                    ("errors.deadletterqueue.group.enable", "true"),
                    ("max.message.bytes", "1000"),
                ],
            )
            .await;
        assert_eq!(member.take(9).await, [(1, 1)]);
        member.acknowledge(&[(1, 1, &[ACCEPT])]).await;
        admin.produce("t", 0, batch(&[&"x".repeat(2_000)])).await;
        let mut letter = async |offset| {
            let batch = admin
                .fetch("dlq.t", 0, offset, 15_000)
                .await
                .records
                .unwrap()
                .into_bytes();
            let set = records(&batch, &DecompressLimits::of_size(1 << 20)).unwrap();
            let record = set.iter().next().unwrap().unwrap();
            let texts = [record.key, record.value]
                .into_iter()
                .chain(record.headers.take(6).map(|header| header.unwrap().value));
            Vec::from_iter(texts.map(|text| String::from_utf8_lossy(text.unwrap_or(b"-")))).join(" ")
        };
        assert_eq!(letter(0).await, "a a t 0 0 g 1 Offset rejected by client.");
        for count in 1..=5 {
            assert_eq!(member.take(9).await, [(2, count)]);
            member.acknowledge(&[(2, 2, &[RELEASE])]).await;
        }
        assert_eq!(
            letter(1).await,
            "- - t 0 2 g 5 Offset delivery count exceeded the threshold.",
            "too large to copy"
        );
    })
    .await;
}

#[tokio::test]
async fn only_an_empty_group_is_reset_reordered_or_deleted() {
    on_both(async |address| {
        let mut admin = prepare(address, "abc", &[]).await;
        let delete = DeleteGroupsRequest {
            groups_names: vec!["g".into()],
        };
        let topics = vec![delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
        }];
        let delete_offsets = DeleteShareGroupOffsetsRequest {
            group_id: "g".into(),
            topics,
        };
        let member = Consumer::join(address, "1").await;
        assert_eq!(admin.call(0, &reset(2)).await.error_code, NonEmptyGroup.code());
        assert_eq!(
            admin.call(0, &delete_offsets).await.error_code,
            NonEmptyGroup.code()
        );
        assert_eq!(
            admin.call(2, &delete).await.results[0].error_code,
            NonEmptyGroup.code()
        );
        assert_eq!(
            configure(&mut admin, ORDERED.0, ORDERED.1).await,
            InvalidConfig.code()
        );
        member.leave().await;
        assert_eq!(admin.call(0, &reset(2)).await.error_code, 0);
        assert_eq!(configure(&mut admin, ORDERED.0, ORDERED.1).await, 0);
        assert_eq!(position(&mut admin).await, Some((2, 1)));
        assert_eq!(admin.call(0, &delete_offsets).await.responses[0].error_code, 0);
        assert_eq!(position(&mut admin).await, None);
        let list = ListGroupsRequest {
            types_filter: vec!["share".into()],
            ..Default::default()
        };
        assert_eq!(admin.call(5, &list).await.groups[0].group_state, "Empty");
        assert_eq!(admin.call(2, &delete).await.results[0].error_code, 0);
        assert_eq!(admin.call(5, &list).await.groups, []);
    })
    .await;
}

#[tokio::test]
async fn a_group_id_has_one_type() {
    on_both(async |address| {
        let mut admin = prepare(address, "a", &[]).await;
        admin.call(8, &request::commit("other", 0, 1)).await;
        let join = ShareGroupHeartbeatRequest {
            group_id: "other".into(),
            ..heartbeat("1", 0)
        };
        assert_eq!(admin.call(1, &join).await.error_code, GroupIdNotFound.code());
        Consumer::join(address, "1").await;
        assert_eq!(
            admin.call(8, &request::commit("g", 0, 1)).await.topics[0].partitions[0].error_code,
            GroupIdNotFound.code()
        );
        let join = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "2".into(),
            rebalance_timeout_ms: 1_000,
            subscribed_topic_names: Some(vec!["t".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        assert_eq!(admin.call(1, &join).await.error_code, GroupIdNotFound.code());
        let protocols = vec![join_group::JoinGroupRequestProtocol {
            name: "p".into(),
            ..Default::default()
        }];
        let join = JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "connect".into(),
            protocols,
            ..Default::default()
        };
        assert_eq!(
            admin.call(5, &join).await.error_code,
            ErrorCode::InconsistentGroupProtocol.code()
        );
    })
    .await;
}

#[tokio::test]
async fn a_consumer_group_gets_no_dead_letter_topic() {
    let server = TestServer::start().await;
    let mut admin = prepare(server.address(), "a", &[]).await;
    admin.call(8, &request::commit("g", 0, 1)).await;
    assert_eq!(
        configure(&mut admin, ORDERED.0, ORDERED.1).await,
        InvalidConfig.code()
    );
}

#[tokio::test]
async fn malformed_ranges_wrong_epochs_and_limits_get_kafkas_errors() {
    let limits = [
        ("group.share.max.size", "2"),
        ("group.share.max.share.sessions", "1"),
    ];
    let server = TestServer::with(|config| {
        config
            .broker
            .extend(limits.map(|(name, value)| (name.to_owned(), value.to_owned())));
    })
    .await;
    let mut admin = prepare(server.address(), "abc", &[]).await;
    let (mut first, mut second) = (
        Consumer::join(server.address(), "1").await,
        Consumer::join(server.address(), "2").await,
    );
    first.take(9).await;
    let malformed: [&[Range<'_>]; 7] = [
        &[(1, 0, &[1])],
        &[(0, 1, &[1]), (1, 2, &[1])],
        &[(0, 0, &[])],
        &[(0, 2, &[1, 1])],
        &[(0, 0, &[4])],
        &[(0, 0, &[-1])],
        &[(i64::MIN, i64::MAX, &[1])],
    ];
    for ranges in malformed {
        assert_eq!(
            first.acknowledge(ranges).await,
            InvalidRequest.code(),
            "{ranges:?}"
        );
    }
    assert_eq!(
        first.acknowledge(&[(0, i64::MAX, &[ACCEPT])]).await,
        InvalidRecordState.code()
    );
    assert_eq!(position(&mut admin).await, Some((0, 3)));
    first.epoch += 1;
    assert_eq!(
        first.call(&[], |_| {}).await.error_code,
        ErrorCode::InvalidShareSessionEpoch.code()
    );
    for error in [
        ErrorCode::ShareSessionLimitReached,
        ErrorCode::ShareSessionNotFound,
    ] {
        assert_eq!(second.call(&[], |_| {}).await.error_code, error.code());
    }
    for (member, epoch, error) in [
        ("3", 0, ErrorCode::GroupMaxSizeReached),
        ("3", 1, ErrorCode::UnknownMemberId),
        ("1", 9, FencedMemberEpoch),
        ("", 0, InvalidRequest),
    ] {
        assert_eq!(
            admin.call(1, &heartbeat(member, epoch)).await.error_code,
            error.code()
        );
    }
    assert_eq!(
        configure(&mut admin, "share.delivery.count.limit", "11").await,
        InvalidConfig.code()
    );
}

#[tokio::test]
async fn the_http_api_and_the_metrics_show_what_holds_a_group_up() {
    let server = TestServer::with_http().await;
    prepare(
        server.address(),
        "aaab",
        &[ORDERED, ("errors.deadletterqueue.topic.name", "dlq.t")],
    )
    .await;
    let mut member = Consumer::join(server.address(), "1").await;
    member.take(1).await;
    let health = "/api/v1/groups/g/health";
    for (path, expected) in [
        (
            health,
            r#"key \"a\" has 2 records of t-0 after offset 0, which is at member 1 in delivery 1"#,
        ),
        (
            health,
            r#""host":"/127.0.0.1","locked":1}],"partitions":[{"topic":"t","partition":0,"start_offset":0,"lag":4,"locked":1,"#,
        ),
        ("/api/v1/groups/g/lag", r#""samples":"#),
        ("/api/v1/overview", r#""kind":"Share""#),
        (
            "/metrics",
            r#"anabranch_share_group_lag{consumergroup="g",topic="t"} 4"#,
        ),
    ] {
        let page = http_get(server.http(), path).await;
        assert!(page.contains(expected), "{page}");
    }
    let desired = r#"anabranch_group_desired_members{consumergroup="g"} 1"#;
    server.skip_to_next_sample();
    until(async || http_get(server.http(), "/metrics").await.contains(desired)).await;
    member.acknowledge(&[(0, 0, &[REJECT])]).await;
    until(async || {
        http_get(server.http(), health)
            .await
            .contains("dlq.t does not exist")
    })
    .await;
}
