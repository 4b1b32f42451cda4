//! What the HTTP API says of a group with an ordering key, on both back ends.

use std::net::SocketAddr;

use anabranch_wire::batch::BatchBuilder;
use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::upstream;

async fn get(http: SocketAddr, route: &str) -> Value {
    serde_json::from_str(parts(&http_get(http, &format!("/api/v1/groups/g/{route}")).await).1).unwrap()
}

async fn order_by(client: &mut Client, key: &str) {
    let response = client
        .call(1, &request::set_config(32, "g", "elastic.order.by", key))
        .await;
    assert_eq!(response.responses[0].error_code, 0);
}

/// Has a member commit offset 100 of 1,100 records. The first 200 are no documents, and the others have one id.
async fn check(server: &impl Endpoint, http: SocketAddr) {
    let mut client = Client::connect(server.endpoint()).await;
    client.create_topic("t", 1, &[]).await;
    let mut documents = BatchBuilder::new();
    for time_ms in 200..1_100 {
        documents.append(time_ms, None, Some(br#"{"id":7}"#), &[]);
    }
    for batch in [numbered(0..200), documents.finish().unwrap()] {
        assert_eq!(client.produce("t", 0, batch).await.error_code, 0);
    }
    order_by(&mut client, "value:/id").await;
    let mut member = Member::enter(server, LIBRDKAFKA).await;
    member.client.fetch("t", 0, 0, 0).await;
    member.commit(100).await;

    let health = get(http, "health").await;
    assert_eq!(health["ordering"][0], "The ordering key is value:/id in t.");
    assert_eq!(health["records_without_ordering_key"], 100);
    assert_eq!(
        health["hot_keys"][0]["text"],
        "ordering key \"7\" (value:/id) has about 90 % of the 1,000 unread records of t-0"
    );
    let route = "ordering?topic=t&partition=0&offset=200";
    assert_eq!(get(http, route).await["record"]["value"]["text"], "7");

    order_by(&mut client, "value:/typo").await;
    let health = get(http, "health").await;
    assert_eq!(health["records_without_ordering_key"], 1_000);
    assert_eq!(health["hot_keys"][0]["is_missing"], true);
    assert_eq!(
        get(http, route).await["record"]["text"],
        "The record lacks its ordering key (value:/typo: there is no such field)."
    );
}

#[tokio::test]
async fn hot_values_and_missing_fields_are_reported() {
    let server = TestServer::with_http().await;
    check(&server, server.http()).await;
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    let http = node.http_address().unwrap();
    check(&node, http).await;
    // A node does not know what Kafka lets a remote user read.
    let remote = "Host: localhost\r\nX-Forwarded-For: 192.0.2.7\r\n";
    let page = http_with(
        http,
        "GET /api/v1/groups/g/ordering?topic=t&partition=0&offset=200",
        remote,
        "",
    )
    .await;
    assert!(
        page.contains("\"holds\":true") && !page.contains("\"record\""),
        "{page}"
    );
}
