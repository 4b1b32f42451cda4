//! Each reason for which a Fetch gets no more records reaches the group's health. `upstream::brakes` has the suspension.

use std::time::Duration;

use anabranch_testkit::Wait;
use anabranch_wire::batch::BatchIter;
use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::dead_letters::{fail_five_times, prepare};
use crate::divided::{RECORDS, divided, divided_with, values_at, wire};
use crate::security::quotas::alteration;
use crate::share::consumer::configure;

const JAVA: Library = Library {
    client_id: "consumer-g-1",
    software: Some(("apache-kafka-java", "4.3.1")),
    join_version: 5,
};

async fn health(server: &TestServer) -> Value {
    let response = http_get(server.http(), "/api/v1/groups/g/health").await;
    serde_json::from_str(parts(&response).1).unwrap()
}

/// Repeats `act` until the group's health names a reason, and returns that entry.
async fn until_held(server: &TestServer, reason: &str, mut act: impl AsyncFnMut()) -> Value {
    let wait = Wait::begin(format!("the reason {reason} in the group's health"));
    loop {
        act().await;
        let health = health(server).await;
        let mut entries = health["held_back"].as_array().into_iter().flatten();
        if let Some(entry) = entries.find(|entry| entry["reason"] == reason) {
            return entry.clone();
        }
        wait.check();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Fetches "t" without a slow start, and moves `at` past the records.
async fn read_on(client: &mut Client, at: &mut i64) {
    let mut request = fetch("t", 0, *at, 20);
    request.min_bytes = 2;
    let mut response = client.call(12, &request).await;
    let records = response.responses[0].partitions[0].records.take();
    let bytes = records.unwrap_or_default().into_bytes();
    if let Some(batch) = BatchIter::new(&bytes).last() {
        *at = batch.unwrap().1.next_offset();
    }
}

/// Starts a broker on which group "g" has these settings.
async fn server_with(settings: &[(&str, &str)]) -> TestServer {
    let server = TestServer::with_http().await;
    let mut admin = server.client().await;
    for (name, value) in settings {
        assert_eq!(configure(&mut admin, name, value).await, 0, "{name}");
    }
    server
}

async fn write_backlog(server: &TestServer, topic: &str) {
    let mut producer = server.client().await;
    producer.create_topic(topic, 1, &[]).await;
    let produced = producer.produce(topic, 0, numbered(0..RECORDS)).await;
    assert_eq!(produced.error_code, 0);
}

/// Returns the only member of a group that has committed the start of a backlog.
async fn alone_behind(server: &TestServer, library: Library, assignor: &'static str) -> Member {
    write_backlog(server, "t").await;
    let mut member = Member::enter_with(server, library, assignor, &["t"]).await;
    member.position().await;
    member.commit(0).await;
    member
}

fn assert_gets_nothing(entry: &Value, member: &Member) {
    assert_eq!(entry["withheld"], true, "{entry}");
    let members = entry["members"].as_array().unwrap();
    assert!(
        members.iter().any(|id| *id == *member.joined.member_id),
        "{entry}"
    );
}

#[tokio::test]
async fn a_member_that_gets_all_it_asks_for_has_no_entry() {
    let server = server_with(&[("elastic.order", "key")]).await;
    let mut member = alone_behind(&server, LIBRDKAFKA, "range").await;
    read_on(&mut member.client, &mut 0).await;
    let health = health(&server).await;
    assert!(
        health["unread"] == RECORDS && health["held_back"].is_null(),
        "{health}"
    );
}

#[tokio::test]
async fn a_fetch_outside_the_slice_waits_for_its_position_until_the_member_reads_its_own() {
    let server = server_with(&[("elastic.order", "key")]).await;
    let [(mut member, at), _other] = divided(&server, LIBRDKAFKA).await;
    let entry = until_held(&server, "position", async || {
        read_on(&mut member.client, &mut 5).await;
    })
    .await;
    assert_gets_nothing(&entry, &member);
    read_on(&mut member.client, &mut at.to_wire()).await;
    let health = health(&server).await;
    assert!(!health["held_back"].to_string().contains("position"), "{health}");
}

#[tokio::test]
async fn a_cooperative_java_member_drains_before_it_revokes() {
    let server = server_with(&[]).await;
    let mut member = alone_behind(&server, JAVA, "cooperative-sticky").await;
    let mut at = 0;
    read_on(&mut member.client, &mut at).await;
    let response = http_post(server.http(), "/api/v1/groups/g/suspend", "{}").await;
    assert_eq!(parts(&response).0, 200, "{response}");
    let entry = until_held(&server, "draining", async || {
        read_on(&mut member.client, &mut at).await;
    })
    .await;
    assert_gets_nothing(&entry, &member);
}

#[tokio::test]
async fn a_failing_record_is_withheld_until_its_dead_letter_is_written() {
    let server = server_with(&[]).await;
    prepare(server.address(), "dlq.t").await;
    fail_five_times(&server, 17).await;
    let mut member = Member::enter(&server, LIBRDKAFKA).await;
    member.position().await;
    let entry = until_held(&server, "failing-record", async || {
        read_on(&mut member.client, &mut 17).await;
    })
    .await;
    assert_gets_nothing(&entry, &member);
}

#[tokio::test]
async fn a_first_response_is_short() {
    let server = server_with(&[("elastic.order", "key")]).await;
    let mut member = alone_behind(&server, JAVA, "range").await;
    let entry = until_held(&server, "slow-start", async || {
        drop(member.client.fetch("t", 0, 0, 0).await);
    })
    .await;
    assert_eq!(
        entry["text"],
        "The broker now gives 1 member fewer records of t-0, because a short poll lets a member commit and revoke soon."
    );
}

#[tokio::test]
async fn a_member_that_does_not_commit_fills_its_window() {
    let server = server_with(&[("elastic.order", "key")]).await;
    let settings = [("elastic.handover", "seamless")];
    let [(mut member, at), _other] = divided_with(&server, LIBRDKAFKA, &settings).await;
    let mut at = at.to_wire();
    let entry = until_held(&server, "window", async || {
        read_on(&mut member.client, &mut at).await;
    })
    .await;
    assert_eq!(entry["routine"], true, "{entry}");
    assert!(
        entry["text"].to_string().contains("no further records"),
        "{entry}"
    );
    assert_gets_nothing(&entry, &member);
}

#[tokio::test]
async fn the_records_of_a_member_that_has_stalled_and_left_come_in_portions() {
    let server = server_with(&[("elastic.order", "key")]).await;
    let [(mut stalled, at), (mut heir, _)] = divided(&server, LIBRDKAFKA).await;
    for value in &values_at(&mut stalled.client, at.to_wire(), 20_000).await[..3] {
        stalled
            .commit(wire(at.slice(), value.parse::<i64>().unwrap() + 1))
            .await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    until(async || {
        server.tick().await;
        heir.follow().await;
        stalled.follow().await;
        let group = http_get(server.http(), "/api/v1/groups/g").await;
        group.contains(r#""stuck""#)
    })
    .await;
    stalled.client.call(1, &request::leave(&stalled.joined)).await;
    until_held(&server, "slow-record", async || {
        heir.follow().await;
        if let Some(mut at) = heir.position().await {
            read_on(&mut heir.client, &mut at).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_drill_holds_slices_back() {
    let server = server_with(&[("elastic.order", "key")]).await;
    let [(mut member, at), _other] = divided(&server, LIBRDKAFKA).await;
    for action in ["begin", "hold-all"] {
        let body = format!(r#"{{"id":1,"action":"{action}"}}"#);
        let response = http_post(server.http(), "/api/v1/groups/g/drill", &body).await;
        assert_eq!(parts(&response).0, 200, "{response}");
    }
    let mut at = at.to_wire();
    let entry = until_held(&server, "drill", async || {
        read_on(&mut member.client, &mut at).await;
    })
    .await;
    assert_gets_nothing(&entry, &member);
}

#[tokio::test]
async fn a_rate_limit_is_named() {
    let server = server_with(&[("elastic.rate.records.per.second", "1")]).await;
    let mut member = alone_behind(&server, LIBRDKAFKA, "range").await;
    let mut at = 0;
    let entry = until_held(&server, "rate-limit", async || {
        read_on(&mut member.client, &mut at).await;
    })
    .await;
    assert_eq!(entry["members"][0], *member.joined.member_id);
}

#[tokio::test]
async fn a_quota_is_named() {
    let server = server_with(&[]).await;
    let member = alone_behind(&server, LIBRDKAFKA, "range").await;
    let quota = alteration(
        "client-id",
        Some(LIBRDKAFKA.client_id),
        "consumer_byte_rate",
        Some(100.0),
    );
    assert_eq!(
        server.client().await.call(1, &quota).await.entries[0].error_code,
        0
    );
    let entry = until_held(&server, "quota", async || {
        read_on(&mut LIBRDKAFKA.connect(&server).await, &mut 0).await;
    })
    .await;
    assert_gets_nothing(&entry, &member);
}

/// The member may hang at the record, or be a sink that would commit if it had a full batch.
#[tokio::test]
async fn a_stall_at_the_prefetch_limit_names_both_causes_and_the_record() {
    let limit = [
        ("elastic.rate.records.per.second", "100"),
        ("elastic.rate.ahead.ms", "1000"),
    ];
    let server = server_with(&limit).await;
    let mut member = alone_behind(&server, LIBRDKAFKA, "range").await;
    // These show its interval, so a stall is reported after 15 s and not after a minute.
    for offset in 1..=3 {
        member.commit(offset).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut at = 3;
    let entry = until_held(&server, "prefetch-limit", async || {
        read_on(&mut member.client, &mut at).await;
    })
    .await;
    assert_gets_nothing(&entry, &member);
    let wait = Wait::begin("the group to count as stalled");
    loop {
        member.follow().await;
        read_on(&mut member.client, &mut at).await;
        let health = health(&server).await;
        if health["condition"] == "stalled" {
            assert_eq!(health["stalls"][0]["offset"], 3, "{health}");
            assert!(
                health["action"].to_string().contains("Its log shows which"),
                "{health}"
            );
            assert!(
                health["action"]
                    .as_str()
                    .unwrap()
                    .contains("elastic.rate.ahead.ms"),
                "{health}"
            );
            return;
        }
        wait.check();
        server.tick().await;
    }
}

#[tokio::test]
async fn no_more_members_are_advised_if_the_only_partition_with_a_backlog_has_its_maximum() {
    let server = server_with(&[("elastic.order", "key"), ("elastic.slices.max", "1")]).await;
    let mut producer = server.client().await;
    producer.create_topic("t", 3, &[]).await;
    producer.produce("t", 0, numbered(0..RECORDS)).await;
    let mut member = Member::enter(&server, LIBRDKAFKA).await;
    member.position().await;
    member.commit(0).await;
    let health = health(&server).await;
    assert!(
        health["action"].to_string().contains("raise elastic.slices.max"),
        "{health}"
    );
}
