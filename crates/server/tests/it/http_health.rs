//! The diagnosis of a group, its lag over time and single records, on both back ends.

use std::net::SocketAddr;
use std::time::Duration;

use anabranch_wire::batch::BatchBuilder;
use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, values_at};
use crate::upstream;

/// Returns a member of an enabled group at offset 100 of 1,100 records, of which the last 900 have one key.
pub(crate) async fn behind_a_hot_key(server: &impl Endpoint) -> Member {
    enable(server).await;
    let mut client = Client::connect(server.endpoint()).await;
    client.create_topic("t", 1, &[("retention.ms", "-1")]).await;
    let mut hot = BatchBuilder::new();
    for time_ms in 200..1_100 {
        hot.append(time_ms, Some(b"tenant-big"), Some(b"v"), &[]);
    }
    for batch in [numbered(0..200), hot.finish().unwrap()] {
        assert_eq!(client.produce("t", 0, batch).await.error_code, 0);
    }
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    member.client.fetch("t", 0, 0, 0).await;
    // These show its interval, so a stall is reported after 15 s and not after a minute.
    for offset in [98, 99, 100] {
        member.commit(offset).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    member
}

/// Returns a member at offset 100 of 1,000 records, of which the tenant `acme` has 900.
pub(crate) async fn behind_a_tenant(server: &impl Endpoint) -> Member {
    let mut client = Client::connect(server.endpoint()).await;
    client.create_topic("t", 1, &[("retention.ms", "-1")]).await;
    let mut batch = BatchBuilder::new();
    for number in 0..1_000 {
        let tenant = ["north", "south"].get(number % 20).unwrap_or(&"acme");
        let value = format!(r#"{{"tenant": "{tenant}"}}"#);
        let key = (number % 100).to_string();
        batch.append(0, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    }
    assert_eq!(
        client.produce("t", 0, batch.finish().unwrap()).await.error_code,
        0
    );
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    member.client.fetch("t", 0, 0, 0).await;
    member.commit(100).await;
    member
}

async fn get(http: SocketAddr, route: &str) -> Value {
    serde_json::from_str(parts(&http_get(http, &format!("/api/v1/{route}")).await).1).unwrap()
}

async fn check_a_stall(server: &(impl Endpoint + TestClock), http: SocketAddr) -> Member {
    let mut member = behind_a_hot_key(server).await;
    until(async || {
        server.tick().await;
        member.follow().await;
        get(http, "overview").await["groups"][0]["stalled_ms"].is_u64()
    })
    .await;
    let health = get(http, "groups/g/health").await;
    let summary = health["summary"].as_str().unwrap();
    assert!(
        summary.ends_with(
            "at offset 100 of t-0 (member rdkafka), with 1,000 unread records. The record at offset 100 has key \"100\"."
        ),
        "{summary}"
    );
    assert_eq!(health["stalls"][0]["may_suspend_key"], true);
    let shown = &get(http, "groups/g").await["members"][0];
    assert!(shown["state"] == "stuck" && shown["rate"] == 0.0, "{shown}");
    assert_eq!(
        get(http, "topics/t/record?partition=0&offset=100").await["value"]["text"],
        "100"
    );
    assert_eq!(
        get(http, "topics/t/record?partition=0&offset=1100").await["error"]["code"],
        "not-found"
    );
    let history = get(http, "groups/g/lag").await;
    let last = history["samples"].as_array().unwrap().last().unwrap();
    assert_eq!(last["lag"], 1_000);
    assert_eq!(last["lag_ms"], last["time_ms"].as_i64().unwrap() - 199);

    member.commit(101).await;
    assert_eq!(
        get(http, "groups/g/health").await["summary"],
        "Group g is limited by a hot key: key \"tenant-big\" has about 90 % of the 999 unread records of t-0."
    );
    member
}

#[tokio::test]
async fn a_stall_is_reported_until_the_next_commit() {
    let embedded = async {
        let server = TestServer::with_http().await;
        check_a_stall(&server, server.http()).await;
    };
    let in_front = async {
        let kafka = upstream::kafka().await;
        let node = upstream::node(&kafka).await;
        let http = node.http_address().unwrap();
        let _member = check_a_stall(&node, http).await;
        // A node does not know what Kafka lets a remote user read.
        let remote = "Host: localhost\r\nX-Forwarded-For: 192.0.2.7\r\n";
        let health = http_with(http, "GET /api/v1/groups/g/health", remote, "").await;
        assert!(
            health.contains("one key in slot") && !health.contains("tenant-big"),
            "{health}"
        );
        let record = http_with(
            http,
            "GET /api/v1/topics/t/record?partition=0&offset=100",
            remote,
            "",
        )
        .await;
        assert_eq!(parts(&record).0, 403);
    };
    tokio::join!(Box::pin(embedded), Box::pin(in_front));
}

/// Starts a member at the beginning or the end of 200 records, and writes more. The member commits nothing.
async fn check_a_start(server: &(impl Endpoint + TestClock), http: SocketAddr, offset: i64) {
    let mut client = Client::connect(server.endpoint()).await;
    client.create_topic("t", 1, &[]).await;
    client.produce("t", 0, numbered(0..200)).await;
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    member.client.call(7, &request::list_offsets("t", -1)).await;
    member.client.fetch("t", 0, offset, 0).await;
    client.produce("t", 0, numbered(200..300)).await;
    member.client.fetch("t", 0, 200, 0).await;
    until(async || {
        server.tick().await;
        member.follow().await;
        get(http, "groups/g/health").await["stalls"][0].is_object()
    })
    .await;
    let health = get(http, "groups/g/health").await;
    assert!(
        health["condition"] == "no-offsets" && health["stalls"][0]["offset"] == offset,
        "{health}"
    );
}

#[tokio::test]
async fn without_a_committed_offset_the_first_fetched_record_is_named() {
    let embedded = async {
        let server = TestServer::with_http().await;
        check_a_start(&server, server.http(), 200).await;
    };
    let in_front = async {
        let kafka = upstream::kafka().await;
        let node = upstream::node(&kafka).await;
        check_a_start(&node, node.http_address().unwrap(), 0).await;
    };
    tokio::join!(Box::pin(embedded), Box::pin(in_front));
}

#[tokio::test]
async fn records_that_were_sent_before_a_restart_are_unread_right_after_it() {
    let server = TestServer::start().await;
    let mut members = divided(&server, LIBRDKAFKA).await;
    for (member, at) in &mut members {
        let sent = values_at(&mut member.client, at.to_wire(), 20_000).await;
        assert!(!sent.is_empty());
    }
    let server = server.restart_with_http().await;
    let health = get(server.http(), "groups/g/health").await;
    assert_eq!(health["unread"], RECORDS, "{health}");
}
