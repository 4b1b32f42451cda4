//! Creating, configuring and deleting topics, producing, and describing the broker over HTTP.

use anabranch_wire::msg::{AlterClientQuotasRequest, alter_client_quotas};
use serde_json::{Value, json};

use crate::common::*;

/// Posts to `/api/v1/topics/PATH`. Returns the status and the document.
async fn post(server: &TestServer, path: &str, body: Value) -> (u16, Value) {
    let response = http_post(
        server.http(),
        &format!("/api/v1/topics/{path}"),
        &body.to_string(),
    )
    .await;
    let (status, body) = parts(&response);
    (status, serde_json::from_str(body).unwrap())
}

async fn get(server: &TestServer, path: &str) -> Value {
    serde_json::from_str(parts(&http_get(server.http(), &format!("/api/v1/{path}")).await).1).unwrap()
}

/// Returns the value and the source of a setting.
fn setting(described: &Value, name: &str) -> Value {
    let configs = described["configs"].as_array().unwrap();
    let found = configs.iter().find(|one| one["name"] == name).unwrap();
    json!([found["value"], found["source"]])
}

#[tokio::test]
async fn a_topic_is_created_changed_and_deleted() {
    let server = TestServer::with_http().await;
    let new = json!({"partitions": 2, "configs": {"retention.ms": "1000", "cleanup.policy": "compact"}});
    assert_eq!(post(&server, "t/create", new).await.0, 200);
    let changes = json!({"set": {"max.message.bytes": "200"}, "unset": ["retention.ms"]});
    assert_eq!(post(&server, "t/configure", changes).await.0, 200);
    assert_eq!(post(&server, "t/partitions", json!({"count": 3})).await.0, 200);
    for (path, body, status, cause) in [
        ("t/create", json!({}), 409, "exists"),
        ("a%2Fb/create", json!({}), 400, "not '/'"),
        ("u/create", json!({"partitions": 0}), 400, "partitions"),
        ("u/create", json!({"partition": 2}), 422, "unknown field"),
        (
            "t/configure",
            json!({"set": {"max.message.bytes": "1", "retention.ms": "x"}}),
            400,
            "retention.ms",
        ),
        ("u/configure", json!({}), 404, "u"),
        ("t/partitions", json!({"count": 3}), 400, "must be larger"),
        ("t/delete", json!({"id": "00"}), 409, "created again"),
        ("t/produce", json!({"key": "k"}), 422, "value"),
        ("t/produce", json!({"value": "v"}), 400, "key"),
        (
            "t/produce",
            json!({"key": "k", "value": "v".repeat(200)}),
            400,
            "200",
        ),
        (
            "t/produce",
            json!({"key": "k", "value": "v", "partition": 3}),
            404,
            "no partition 3",
        ),
        ("u/produce", json!({"value": "v"}), 404, "no topic"),
    ] {
        let (found, error) = post(&server, path, body).await;
        let message = error["error"]["message"].as_str().unwrap_or_default();
        assert!(
            found == status && message.contains(cause),
            "{path}: {found} {error}"
        );
    }
    let topic = get(&server, "topics/t").await;
    assert_eq!(topic["partition_count"], 3);
    assert_eq!(setting(&topic, "max.message.bytes"), json!(["200", "topic"]));
    assert_ne!(setting(&topic, "retention.ms")[1], "topic");
    assert_eq!(post(&server, "t/delete", json!({"id": topic["id"]})).await.0, 200);
    assert_eq!(get(&server, "overview?limit=9").await["topics"], json!([]));
}

#[tokio::test]
async fn a_record_goes_to_the_partition_of_its_key_and_counts_against_quotas() {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 7, &[]).await;
    let record = json!({"key": "foobar", "value": "ä", "headers": [{"name": "h"}]});
    // Kafka's murmur2 of "foobar" is -790332482.
    let partition = (-790_332_482 & i32::MAX) % 7;
    let sent = post(&server, "t/produce", record).await;
    assert_eq!(sent, (200, json!({"partition": partition, "offset": 0})));
    assert_eq!(values(&client.fetch("t", partition, 0, 0).await), ["ä"]);
    post(&server, "t/produce", json!({"key": "foobar", "value": null})).await;
    let (_, found) = post(&server, "t/search", json!({})).await;
    assert_eq!(found["records"][0]["value"], Value::Null);
    assert_eq!(
        found["records"][1]["headers"],
        json!([{"name": "h", "value": null}])
    );

    let limit = |key: &str, value| alter_client_quotas::OpData {
        key: key.to_owned(),
        value,
        remove: false,
    };
    let entries = vec![alter_client_quotas::EntryData {
        entity: vec![alter_client_quotas::EntityData {
            entity_type: "client-id".to_owned(),
            entity_name: Some("anabranch-http".to_owned()),
        }],
        ops: vec![
            limit("producer_byte_rate", 1.0),
            limit("controller_mutation_rate", 0.01),
        ],
    }];
    let request = AlterClientQuotasRequest {
        entries,
        validate_only: false,
    };
    assert_eq!(client.call(1, &request).await.entries[0].error_code, 0);
    for expected in [200, 429] {
        assert_eq!(
            post(&server, "t/produce", json!({"value": "v".repeat(999)}))
                .await
                .0,
            expected
        );
        assert_eq!(
            post(&server, &format!("t{expected}/create"), json!({"partitions": 9}))
                .await
                .0,
            expected
        );
    }
}

#[tokio::test]
async fn without_acls_no_change_comes_from_another_machine_or_another_site() {
    let server = TestServer::with_http().await;
    server.client().await.create_topic("t", 1, &[]).await;
    let described: Value = serde_json::from_str(include_str!("../../../../docs/openapi.json")).unwrap();
    let paths = described["paths"].as_object().unwrap();
    let posts = paths.iter().filter(|(_, methods)| methods["post"].is_object());
    let lines = Vec::from_iter(posts.map(|(path, _)| format!("POST {}", path.replace(['{', '}'], ""))));
    assert!(lines.len() >= 14, "{lines:?}");
    for line in lines.iter().map(|line| line.replace("/topic/", "/t/")) {
        let status = async |head: &str| parts(&http_with(server.http(), &line, head, "{}").await).0;
        assert_eq!(
            status("Host: localhost\r\nOrigin: http://other.example\r\n").await,
            403,
            "{line}"
        );
        assert_eq!(
            status("Host: localhost\r\nSec-Fetch-Site: same-site\r\n").await,
            403,
            "{line}"
        );
        assert_eq!(status("Host: other.example\r\n").await, 421, "{line}");
        let expected = if line.ends_with("/search") { 200 } else { 403 };
        assert_eq!(
            status("Host: localhost\r\nX-Forwarded-For: 192.0.2.7\r\n").await,
            expected,
            "{line}"
        );
    }
}

#[tokio::test]
async fn the_broker_describes_its_listeners_disk_and_settings() {
    let server = TestServer::with(|config| {
        http_too(config);
        config.broker.insert("num.partitions".to_owned(), "5".to_owned());
    })
    .await;
    let broker = get(&server, "broker").await;
    let listener = json!({"address": server.address().to_string(), "advertised": null, "protocol": "PLAINTEXT", "mechanisms": []});
    assert_eq!(broker["listeners"], json!([listener]));
    assert_eq!(broker["cluster_id"], server.running.cluster_id());
    assert!(broker["disk_bytes"].as_u64() > Some(0), "{broker}");
    assert_eq!(
        setting(&get(&server, "broker/configs").await, "num.partitions"),
        json!(["5", "file"])
    );
    assert_eq!(get(&server, "cluster").await["error"]["code"], "not-found");
}
