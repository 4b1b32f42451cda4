//! Dead letters of consumer groups, on the embedded log and through a node.

use std::net::SocketAddr;

use anabranch_wire::batch::{DecompressLimits, records};

use crate::common::group::{LIBRDKAFKA, Member, numbered};
use crate::common::*;
use crate::share::consumer::configure;
use crate::upstream;

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";
const ENABLED: [(&str, &str); 1] = [("errors.deadletterqueue.group.enable", "true")];
const RECORDS: i64 = 40;
const POISON: i64 = 17;

async fn prepare(address: SocketAddr, letters: &str) -> Client {
    let mut admin = Client::connect(address).await;
    admin.create_topic("t", 1, &[]).await;
    assert_eq!(admin.produce("t", 0, numbered(0..RECORDS)).await.error_code, 0);
    assert_eq!(configure(&mut admin, TOPIC_SETTING, letters).await, 0);
    admin
}

async fn fetched(client: &mut Client, from: i64) -> Vec<i64> {
    let all = values(&client.fetch("t", 0, from, 20).await)
        .into_iter()
        .map(|value| value.parse().unwrap());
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
            let offsets = fetched(&mut reader, position.max(0)).await;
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
async fn fail_five_times(server: &impl Endpoint, poison: i64) -> Vec<usize> {
    let mut counts = Vec::new();
    for _ in 0..5 {
        counts.push(fail_once(server, |offset| offset == poison).await.len());
    }
    counts
}

async fn committed(admin: &mut Client) -> i64 {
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
