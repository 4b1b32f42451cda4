//! No route of the HTTP port shows a topic, a group or a transactional id that its principal may not describe.

use anabranch_core::security::Operation::{All, Describe, DescribeConfigs, Read};
use anabranch_core::security::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use anabranch_core::security::{PatternType, Permission};
use anabranch_wire::msg::*;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::http::{ROUTES, basic};
use super::secured::*;
use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided};
use crate::transactions::Producer;

/// Returns the response for `ann`; of an event stream, one event of each kind.
async fn request(server: &TestServer, method: &str, path: &str) -> String {
    let head = format!("Host: localhost\r\n{}", basic(PASSWORD));
    if !path.contains("/events") {
        let body = r#"{"topic":"t","partition":0,"offset":-1,"to":"earliest","dry_run":true}"#;
        let body = if method == "POST" { body } else { "" };
        return http_with(server.http(), &format!("{method} {path}"), &head, body).await;
    }
    let mut stream = TcpStream::connect(server.http()).await.unwrap();
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\n{head}\r\n").as_bytes())
        .await
        .unwrap();
    hear(&mut stream, |text| {
        text.contains("\"next\":") || text.contains("\"forbidden\"")
    })
    .await
}

async fn document(server: &TestServer, route: &str) -> Value {
    let response = request(server, "GET", &format!("/api/v1/{route}")).await;
    assert_eq!(parts(&response).0, 200, "{response}");
    serde_json::from_str(parts(&response).1).unwrap()
}

/// Returns the routes whose response has one of `signs`. A rejection may repeat the name that was asked for.
async fn routes_showing(server: &TestServer, signs: &[&str]) -> Vec<&'static str> {
    let mut showing = Vec::new();
    for (method, route, _) in ROUTES {
        let path = route
            .replace("{group}", "g")
            .replace("{topic}/delete", "t-none/delete")
            .replace("{topic}", "t");
        let response = request(server, method, &path).await;
        if parts(&response).0 != 403 && signs.iter().any(|sign| response.contains(sign)) {
            showing.push(route.trim_start_matches("/api/v1"));
        }
    }
    showing
}

/// Allows everything on the cluster and on all resources of `kinds`, except on one that is `denied`.
async fn allow(admin: &mut Client, kinds: &[ResourceType], denied: Option<(ResourceType, &str)>) {
    grant(admin, &[(Cluster, All)]).await;
    let rule = |kind, name: &str, effect: Permission| create_acls::AclCreation {
        resource_name: name.to_owned(),
        resource_pattern_type: PatternType::Literal as i8,
        permission_type: effect as i8,
        ..permission((kind, All))
    };
    let mut creations = Vec::from_iter(kinds.iter().map(|kind| rule(*kind, "*", Permission::Allow)));
    creations.extend(denied.map(|(kind, name)| rule(kind, name, Permission::Deny)));
    admin.call(3, &CreateAclsRequest { creations }).await;
}

/// Checks that `routes` show a resource, and that no route does once it is denied or not allowed.
async fn check(server: &TestServer, resource: (ResourceType, &str), signs: &[&str], routes: &[&str]) {
    let (mut admin, mut kinds) = (server.client().await, vec![Topic, Group, TransactionalId]);
    allow(&mut admin, &kinds, None).await;
    let mut showing = routes_showing(server, signs).await;
    assert!(
        routes.iter().all(|route| showing.contains(route)),
        "{resource:?}: {showing:?}"
    );
    allow(&mut admin, &kinds, Some(resource)).await;
    assert_eq!(routes_showing(server, signs).await, [""; 0], "{resource:?}");
    // A scraper needs no rule for each topic and group.
    showing.retain(|route| *route == "/metrics");
    kinds.retain(|kind| *kind != resource.0);
    allow(&mut admin, &kinds, None).await;
    assert_eq!(routes_showing(server, signs).await, showing, "{resource:?}");
}

#[tokio::test]
async fn no_route_shows_a_hidden_resource() {
    let server = start(http_too).await;
    let _members = divided(&server, SARAMA).await;
    let mut producer = Producer::start(&server, false, 900_000).await;
    producer.send("open", 1).await;
    let routes = [
        "/metrics",
        "/overview",
        "/decisions",
        "/events",
        "/topics/{topic}",
        "/groups/{group}/offsets",
        "/groups/{group}/history",
    ];
    check(&server, (Group, "g"), &["\"g\"", "sarama"], &routes).await;
    check(&server, (Topic, "t"), &["\"t\"", " t-0"], &routes).await;
    check(
        &server,
        (TransactionalId, "tx"),
        &["\"tx\""],
        &["/overview", "/events"],
    )
    .await;
}

#[tokio::test]
async fn the_queues_of_a_topic_name_no_hidden_group() {
    let server = start(http_too).await;
    let mut admin = server.client().await;
    admin.create_topic("t", 4, &[("elastic.mode", "queues")]).await;
    let mut first = Member::enter(&server, LIBRDKAFKA).await;
    let _second = first.admit(&server).await;
    grant(&mut admin, &[(Topic, Describe)]).await;
    until(async || {
        document(&server, "decisions")
            .await
            .to_string()
            .contains("group, (hidden), has 2")
    })
    .await;
    let routes = [
        "/decisions",
        "/topics/{topic}/queues",
        "/topics/{topic}/queues/wish",
    ];
    check(&server, (Group, "g"), &["\"g\"", ", g,"], &routes).await;
}

#[tokio::test]
async fn a_team_sees_its_own_resources_without_a_rule_on_the_cluster() {
    let server = start(http_too).await;
    let mut admin = server.client().await;
    let _members = divided(&server, SARAMA).await;
    admin
        .create_topic("other", 4, &[("elastic.mode", "queues")])
        .await;
    grant(&mut admin, &[(Group, Describe), (Topic, Describe)]).await;
    for route in ["decisions?group=g", "decisions?limit=1"] {
        assert_eq!(document(&server, route).await["decisions"][0]["group"], "g");
    }
    let overview = document(&server, "overview").await;
    assert_eq!(overview["totals"]["partitions"], 1);
    assert_eq!(overview["groups"][0]["lag"], RECORDS);
    assert_eq!(overview["disk"]["free_bytes"], Value::Null);
    assert_eq!(document(&server, "topics/t").await["configs"], json!([]));
    grant(&mut admin, &[(Topic, Describe), (Topic, DescribeConfigs)]).await;
    assert_ne!(document(&server, "topics/t").await["configs"], json!([]));
    grant(&mut admin, &[(Group, Describe)]).await;
    assert_eq!(document(&server, "overview").await["groups"][0]["lag"], 0);
}

#[tokio::test]
async fn a_hot_key_is_named_only_to_a_reader_of_its_topic() {
    let server = start(http_too).await;
    let mut admin = server.client().await;
    let _member = crate::http_health::behind_a_hot_key(&server).await;
    for (operation, has_topic, has_key) in [
        (Read, true, true),
        (Describe, true, false),
        (DescribeConfigs, false, false),
    ] {
        grant(&mut admin, &[(Group, Describe), (Topic, operation)]).await;
        let health = document(&server, "groups/g/health").await.to_string();
        let shown = ["t-0", "\"unread\":1000", "tenant-big"].map(|sign| health.contains(sign));
        assert_eq!(shown, [has_topic, has_topic, has_key], "{health}");
    }
}

#[tokio::test]
async fn a_tenant_is_named_only_to_a_reader_of_its_topic() {
    let server = start(http_too).await;
    let mut admin = server.client().await;
    let _member = crate::http_health::behind_a_tenant(&server).await;
    for (operation, is_named) in [(Read, true), (Describe, false), (DescribeConfigs, false)] {
        grant(&mut admin, &[(Group, Describe), (Topic, operation)]).await;
        let signs = document(&server, "groups/g/signs").await.to_string();
        assert_eq!(signs.contains("acme"), is_named, "{signs}");
    }
}

#[tokio::test]
async fn a_suspended_key_is_named_only_to_a_reader_of_its_topic() {
    let server = start(http_too).await;
    let mut admin = server.client().await;
    let _member = crate::http_health::behind_a_hot_key(&server).await;
    let suspension = request::set_config(32, "g", "elastic.brakes.keys", "tenant-big=suspended");
    assert_eq!(admin.call(1, &suspension).await.responses[0].error_code, 0);
    for (operation, has_key) in [(Read, true), (Describe, false), (DescribeConfigs, false)] {
        grant(&mut admin, &[(Group, Describe), (Topic, operation)]).await;
        let health = document(&server, "groups/g/health").await;
        assert_eq!(health["apart"]["keys"][0]["state"], "suspended", "{health}");
        assert_eq!(health.to_string().contains("tenant-big"), has_key, "{health}");
    }
}
