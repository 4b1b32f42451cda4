//! The key at which a group is stalled or fails is a tenant's name. Only a user who may read the topic learns it.

use anabranch_core::security::Operation::{Describe, Read};
use anabranch_core::security::ResourceType::{Cluster, Group, Topic};
use anabranch_wire::batch::BatchBuilder;
use serde_json::Value;

use super::http::{ROUTES, basic};
use super::secured::*;
use crate::common::group::*;
use crate::common::*;

const KEY: &str = "tenant-acme";

async fn get(server: &TestServer, path: &str) -> String {
    let head = format!("Host: localhost\r\n{}", basic(PASSWORD));
    http_with(server.http(), &format!("GET {path}"), &head, "").await
}

async fn health(server: &TestServer) -> Value {
    serde_json::from_str(parts(&get(server, "/api/v1/groups/g/health").await).1).unwrap()
}

#[tokio::test]
async fn a_failing_key_is_named_only_with_read_on_the_topic() {
    let server = start(http_too).await;
    let mut admin = Client::connect(server.endpoint()).await;
    enable(&server).await;
    // With one slice the key stays in place, so it is both failing and the key of a stall.
    let settings = [("retention.ms", "-1"), ("elastic.slices.max", "1")];
    admin.create_topic("t", 1, &settings).await;
    let mut bad = BatchBuilder::new();
    bad.append(3, Some(KEY.as_bytes()), Some(b"a job"), &[]);
    for batch in [numbered(0..3), bad.finish().unwrap(), numbered(4..10)] {
        admin.produce("t", 0, batch).await;
    }
    let mut member = Member::enter(&server, LIBRDKAFKA).await;
    member.client.fetch("t", 0, 0, 0).await;
    member.commit(3).await;
    let mut other = member.admit(&server).await;

    grant(&mut admin, &[(Group, Describe), (Topic, Read)]).await;
    until(async || {
        server.tick().await;
        member.follow().await;
        other.follow().await;
        member.client.fetch("t", 0, 3, 0).await;
        let health = health(&server).await;
        health["stalls"][0]["key"]["text"] == KEY && health["failing_keys"][0]["key"]["text"] == KEY
    })
    .await;
    let named = health(&server).await;
    assert_eq!(named["condition"], "stalled", "{named}");
    assert_eq!(named["stalls"][0]["is_failing"], true);
    assert_eq!(named["failing_keys"][0]["state"], "in-place");
    assert_eq!(named["failing_keys"][0]["records"], 7);

    grant(
        &mut admin,
        &[(Group, Describe), (Topic, Describe), (Cluster, Describe)],
    )
    .await;
    let described = health(&server).await;
    assert_eq!(described["stalls"][0]["offset"], 3, "{described}");
    assert_eq!(described["stalls"][0]["may_suspend_key"], Value::Null);
    assert_eq!(described["failing_keys"][0]["offset"], 3, "{described}");
    let reads = ROUTES
        .iter()
        .filter(|(method, path, _)| *method == "GET" && !path.contains("/events"));
    for (_, path, _) in reads {
        let path = path.replace("{group}", "g").replace("{topic}", "t");
        let response = get(&server, &path).await;
        assert!(!response.contains(KEY), "{path}: {response}");
    }

    grant(&mut admin, &[(Group, Describe)]).await;
    assert_eq!(health(&server).await["failing_keys"], Value::Null);
}
