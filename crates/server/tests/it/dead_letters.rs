//! Dead letters of consumer groups, on the embedded log and through a node.

mod healthy;

use std::net::SocketAddr;

use anabranch_wire::batch::{DecompressLimits, records};

use crate::common::group::{LIBRDKAFKA, Member, numbered};
use crate::common::*;
use crate::share::consumer::{configure, transact};
use crate::upstream;

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";
const ENABLED: [(&str, &str); 1] = [("errors.deadletterqueue.group.enable", "true")];
const RECORDS: i64 = 40;
const POISON: i64 = 17;

pub(crate) async fn prepare(address: SocketAddr, letters: &str) -> Client {
    let mut admin = Client::connect(address).await;
    admin.create_topic("t", 1, &[]).await;
    assert_eq!(admin.produce("t", 0, numbered(0..RECORDS)).await.error_code, 0);
    assert_eq!(configure(&mut admin, TOPIC_SETTING, letters).await, 0);
    admin
}

/// The wait of a Fetch whose member must leave before it has timed out: one that leaves later counts as paused.
const FETCH_WAIT_MS: i32 = 20_000;

/// Returns the offsets of a `read_uncommitted` response. Like a client, it passes a marker.
async fn fetched(client: &mut Client, from: i64) -> Vec<i64> {
    fetched_within(client, from, 20).await
}

async fn fetched_within(client: &mut Client, from: i64, wait_ms: i32) -> Vec<i64> {
    let mut texts = values(&client.fetch("t", 0, from, wait_ms).await);
    if matches!(&texts[..], [marker] if marker.starts_with('\0')) {
        texts = values(&client.fetch("t", 0, from + 1, wait_ms).await);
    }
    let all = texts.into_iter().filter_map(|value| value.parse().ok());
    all.filter(|offset| *offset >= from).collect()
}

/// Runs a member that commits after each response, and leaves at a record that `fails`. Returns its last response.
async fn fail_once(server: &impl Endpoint, fails: impl Fn(i64) -> bool) -> Vec<i64> {
    let (mut member, mut reader) = (
        Member::enter(server, LIBRDKAFKA).await,
        LIBRDKAFKA.connect(server).await,
    );
    soon(async {
        loop {
            member.follow().await;
            let Some(position) = member.position().await else {
                continue;
            };
            let offsets = fetched_within(&mut reader, position.max(0), FETCH_WAIT_MS).await;
            if offsets.iter().any(|offset| fails(*offset)) {
                member.client.call(1, &request::leave(&member.joined)).await;
                return offsets;
            }
            if let Some(last) = offsets.last() {
                member.commit(last + 1).await;
            }
        }
    })
    .await
}

/// Lets five members fail at one record, and returns how many records each had.
pub(crate) async fn fail_five_times(server: &impl Endpoint, poison: i64) -> Vec<usize> {
    let mut counts = Vec::new();
    for _ in 0..5 {
        counts.push(fail_once(server, |offset| offset == poison).await.len());
    }
    counts
}

pub(crate) async fn committed(admin: &mut Client) -> i64 {
    admin.call(5, &request::offset()).await.topics[0].partitions[0].committed_offset
}

async fn until_shown(server: &TestServer, path: &str, text: &str) {
    until(async || http_get(server.http(), path).await.contains(text)).await;
}

async fn park_one(server: &impl Endpoint) {
    let mut admin = prepare(server.endpoint(), "dlq.t").await;
    assert_eq!(fail_five_times(server, POISON).await, [40, 40, 3, 1, 1]);
    assert_eq!(committed(&mut admin).await, POISON);
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    until(async || committed(&mut admin).await == POISON + 1).await;
    let letters = admin.fetch("dlq.t", 0, 0, 5_000).await;
    assert_eq!(letters.high_watermark, 1);
    let batch = letters.records.unwrap().into_bytes();
    let set = records(&batch, &DecompressLimits::of_size(1 << 20)).unwrap();
    let headers = set.iter().next().unwrap().unwrap().headers.flatten();
    let texts = Vec::from_iter(
        headers
            .take(5)
            .map(|header| String::from_utf8_lossy(header.value.unwrap())),
    );
    assert_eq!(texts, ["t", "0", "17", "g", "5"]);
    assert_eq!(
        fail_once(server, |_| true).await,
        Vec::from_iter(POISON + 1..RECORDS)
    );
}

#[tokio::test]
async fn a_failing_record_is_singled_out_and_passed_only_after_its_letter() {
    park_one(&TestServer::start().await).await;
}

#[tokio::test]
async fn a_node_does_that_for_a_group_that_kafka_coordinates() {
    let kafka = upstream::kafka().await;
    park_one(&upstream::node(&kafka).await).await;
}

#[tokio::test]
async fn a_node_forgets_the_failing_record_of_a_group_that_leaves() {
    use upstream::spread::{draw_away, spreading};
    let kafka = upstream::kafka().await;
    let (first, second) = (spreading(&kafka).await, spreading(&kafka).await);
    prepare(first.endpoint(), "dlq.t").await;
    Box::pin(fail_five_times(&first, POISON)).await;
    let page = async || http_get(first.http_address().unwrap(), "/metrics").await;
    until(async || {
        page()
            .await
            .contains(r#"dead_letters_blocked{consumergroup="g"} 1"#)
    })
    .await;
    let _member = Member::enter(&first, LIBRDKAFKA).await;
    Box::pin(draw_away(&kafka, [&first, &second])).await;
    until(async || {
        !page()
            .await
            .contains(r#"dead_letters_blocked{consumergroup="g"}"#)
    })
    .await;
}

#[tokio::test]
async fn a_group_without_a_dead_letter_topic_gets_all_records_again() {
    let server = TestServer::start().await;
    prepare(server.address(), "").await;
    assert_eq!(fail_five_times(&server, POISON).await, [40; 5]);
}

#[tokio::test]
async fn a_record_waits_for_a_missing_topic_until_the_setting_is_removed_and_other_readers_do_not() {
    let server = TestServer::with_http().await;
    let mut admin = prepare(server.address(), "dlq.t").await;
    fail_five_times(&server, POISON).await;
    until_shown(
        &server,
        "/api/v1/groups/g/health",
        "offset 17 of t-0: the dead-letter topic dlq.t does not exist",
    )
    .await;
    let mut member = Member::enter(&server, LIBRDKAFKA).await;
    assert!(fetched(&mut member.client, POISON).await.is_empty());
    assert_eq!(fetched(&mut admin, POISON).await.len(), 23);
    assert_eq!(fetched(&mut LIBRDKAFKA.connect(&server).await, 0).await.len(), 40);
    assert_eq!(configure(&mut admin, TOPIC_SETTING, "").await, 0);
    assert_eq!(fetched(&mut member.client, POISON).await.len(), 23);
}

#[tokio::test]
async fn an_outage_causes_three_letters() {
    let server = TestServer::with_http().await;
    let mut admin = prepare(server.address(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    for offset in 0..3 {
        fail_five_times(&server, offset).await;
        until(async || committed(&mut admin).await == offset + 1).await;
    }
    fail_five_times(&server, 3).await;
    assert_eq!(fail_five_times(&server, 3).await, [1; 5]);
    until_shown(
        &server,
        "/api/v1/groups/g/health",
        "offset 3 of t-0, which gets no dead letter",
    )
    .await;
    until_shown(
        &server,
        "/metrics",
        r#"dead_letters_blocked{consumergroup="g"} 1"#,
    )
    .await;
    until_shown(&server, "/metrics", r#"dead_letters_total{consumergroup="g"} 3"#).await;
    fail_five_times(&server, POISON).await;
    until(async || committed(&mut admin).await == POISON + 1).await;
}

async fn park_uncommitted(server: &impl Endpoint) {
    let mut admin = prepare(server.endpoint(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    let abort = transact(&mut admin, 40..60).await;
    admin.call(3, &abort).await;
    transact(&mut admin, 61..80).await;
    for poison in [50, 70] {
        assert_eq!(fail_five_times(server, poison).await[3..], [1, 1]);
        until(async || committed(&mut admin).await == poison + 1).await;
    }
}

#[tokio::test]
async fn a_reader_of_aborted_and_open_transactions_gets_their_records_in_portions_too() {
    park_uncommitted(&TestServer::start().await).await;
    let kafka = upstream::kafka().await;
    park_uncommitted(&upstream::node(&kafka).await).await;
}

#[tokio::test]
async fn the_commit_of_a_marker_does_not_end_an_outage_at_a_node() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    let mut admin = prepare(node.endpoint(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    let mut end = transact(&mut admin, 40..43).await;
    end.committed = true;
    admin.call(3, &end).await;
    admin.call(8, &request::commit("g", 0, 40)).await;
    for offset in 40..43 {
        fail_five_times(&node, offset).await;
        until(async || committed(&mut admin).await == offset + 1).await;
    }
    let mut member = Member::enter(&node, LIBRDKAFKA).await;
    member.follow().await;
    assert!(fetched(&mut member.client, 43).await.is_empty());
    member.commit(43).await;
    member.commit(44).await;
    member.client.call(1, &request::leave(&member.joined)).await;
    admin.produce("t", 0, numbered(44..45)).await;
    for _ in 0..2 {
        assert_eq!(fail_five_times(&node, 44).await, [1; 5]);
    }
}

#[tokio::test]
async fn a_record_between_the_gaps_of_a_compacted_log_is_found() {
    let server = TestServer::with(|config| {
        config
            .broker
            .extend([("log.cleaner.backoff.ms".to_owned(), "10".to_owned())]);
    })
    .await;
    let mut admin = prepare(server.address(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    let mut newer = anabranch_wire::batch::BatchBuilder::new();
    for (key, offset) in (5..POISON).chain(POISON + 1..RECORDS).zip(RECORDS..) {
        newer.append(
            0,
            Some(key.to_string().as_bytes()),
            Some(offset.to_string().as_bytes()),
            &[],
        );
    }
    admin.produce("t", 0, newer.finish().unwrap()).await;
    for (name, value) in [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
        ("segment.ms", "1"),
    ] {
        admin.call(1, &request::set_config(2, "t", name, value)).await;
    }
    until(async || fetched(&mut admin, 5).await.starts_with(&[POISON, RECORDS])).await;
    assert_eq!(fail_five_times(&server, POISON).await[3..], [1, 1]);
    until(async || committed(&mut admin).await == POISON + 1).await;
    assert_eq!(admin.fetch("dlq.t", 0, 0, 0).await.high_watermark, 1);
}

#[tokio::test]
async fn committed_records_allow_more_letters_in_a_row() {
    let server = TestServer::start().await;
    let mut admin = prepare(server.address(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    for offset in POISON..POISON + 8 {
        fail_five_times(&server, offset).await;
        until(async || committed(&mut admin).await == offset + 1).await;
    }
    fail_five_times(&server, POISON + 8).await;
    assert_eq!(fail_five_times(&server, POISON + 8).await, [1; 5]);
}

#[tokio::test]
async fn redriven_records_in_a_row_are_no_outage() {
    let server = TestServer::start().await;
    let mut admin = prepare(server.address(), "dlq.t").await;
    admin.create_topic("dlq.t", 1, &ENABLED).await;
    admin.call(8, &request::commit("g", 0, RECORDS)).await;
    let mut batch = anabranch_wire::batch::BatchBuilder::new();
    let mark = [anabranch_wire::batch::HeaderField {
        key: "__dlq.redrive.group",
        value: Some(b"g"),
    }];
    for offset in RECORDS..RECORDS + 4 {
        batch.append(0, None, Some(offset.to_string().as_bytes()), &mark);
    }
    admin.produce("t", 0, batch.finish().unwrap()).await;
    for offset in RECORDS..RECORDS + 4 {
        fail_five_times(&server, offset).await;
        until(async || committed(&mut admin).await == offset + 1).await;
    }
}
