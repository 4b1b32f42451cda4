//! What the HTTP API says of a group with an ordering key, on both back ends.

use std::net::SocketAddr;

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::batch::BatchBuilder;
use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::{divided, upstream};

async fn get(http: SocketAddr, route: &str) -> Value {
    serde_json::from_str(parts(&http_get(http, &format!("/api/v1/groups/g/{route}")).await).1).unwrap()
}

async fn order_by(client: &mut Client, key: &str) {
    let response = client
        .call(1, &request::set_config(32, "g", "elastic.order.by", key))
        .await;
    assert_eq!(response.responses[0].error_code, 0);
}

async fn accept_missing_keys(client: &mut Client) {
    let request = request::set_config(32, "g", "elastic.accept", "missing-keys");
    assert_eq!(client.call(1, &request).await.responses[0].error_code, 0);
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

    let signs = get(http, "signs").await;
    let first = signs["signs"][0].as_str().unwrap();
    assert!(
        first.contains("missing in 200 of 1,100") && signs["passes_strict"] == false,
        "{signs}"
    );
    assert!(
        signs["first_item"]
            .to_string()
            .contains("only the order of its ordering key")
    );
    let rejected = get(http, "signs?order_by=header:id").await;
    assert!(
        rejected["rejection"].to_string().contains("They have value:/id"),
        "{rejected}"
    );

    order_by(&mut client, "value:/typo").await;
    let health = get(http, "health").await;
    assert_eq!(health["records_without_ordering_key"], 1_000);
    assert_eq!(health["hot_keys"][0]["is_missing"], true);
    assert_eq!(
        get(http, route).await["record"]["text"],
        "The record lacks its ordering key (value:/typo: there is no such field)."
    );
}

/// Returns the texts of the history's entries about order.
async fn order_entries(http: SocketAddr) -> Vec<String> {
    let history = get(http, "history").await;
    let entries = history["entries"].as_array().unwrap().iter();
    let of_order = entries.filter(|entry| entry["kind"] == "order");
    of_order.map(|entry| entry["text"].to_string()).collect()
}

/// Splits records of which every hundredth lacks the ordering key. Then the group begins to read a topic whose
/// `id` is that of the event, and one without keys or an ordering key.
async fn check_later(server: &impl Endpoint, http: SocketAddr) {
    let mut client = Client::connect(server.endpoint()).await;
    for (topic, records) in [("t", divided::RECORDS), ("events", 600), ("keyless", 600)] {
        client.create_topic(topic, 1, &[]).await;
        let mut batch = BatchBuilder::new();
        for number in 0..records {
            let key = (topic == "events").then(|| (number % 50).to_string());
            let value = match topic {
                "t" if number % 100 == 0 => "{}".to_owned(),
                "t" => format!(r#"{{"id":{}}}"#, number % 500),
                _ => format!(r#"{{"id":{number}}}"#),
            };
            batch.append(0, key.as_deref().map(str::as_bytes), Some(value.as_bytes()), &[]);
        }
        assert_eq!(
            client.produce(topic, 0, batch.finish().unwrap()).await.error_code,
            0
        );
    }
    order_by(&mut client, "t=value:/id;keyless=key;value:/id").await;
    accept_missing_keys(&mut client).await;
    let mut members = divided::split_backlog(server, LIBRDKAFKA).await;
    let metric = "anabranch_group_missing_ordering_key_records_total{consumergroup=\"g\",topic=\"t\"} ";
    let mut missing = 0;
    for (member, at) in &mut members {
        let delivered = values(&member.client.fetch("t", 0, at.to_wire(), 20_000).await);
        missing += delivered.iter().filter(|value| *value == "{}").count();
    }
    assert!(missing > 0);
    assert!(
        http_get(http, "/metrics")
            .await
            .contains(&format!("{metric}{missing}\n"))
    );
    let sentence = format!("value:/id was missing in {missing} record");
    assert!(
        get(http, "health").await["ordering"]
            .to_string()
            .contains(&sentence)
    );
    until(async || order_entries(http).await.concat().contains(&sentence)).await;
    assert_eq!(order_entries(http).await.len(), 1);

    for topic in ["events", "keyless"] {
        client.fetch(topic, 0, 0, 0).await;
        members[0].0.commit_in(topic, 0).await;
    }
    let parts = [
        "opic events is not split until it has an entry of its own",
        "separates the records of 50 record keys in the sample of events",
        "the ordering key key is missing in 600 of 600 sampled records of keyless",
    ];
    for part in parts {
        until(async || order_entries(http).await.concat().contains(part)).await;
        let explained = get(http, "health").await["ordering"].to_string();
        assert!(explained.contains(part), "{part}: {explained}");
    }
}

/// Splits Protobuf records by their first field. Every hundredth is the second message of its schema.
async fn check_second_message(server: &impl Endpoint, http: SocketAddr) {
    let mut client = Client::connect(server.endpoint()).await;
    client.create_topic("t", 1, &[]).await;
    let mut batch = BatchBuilder::new();
    for number in 0..divided::RECORDS {
        let indexes: &[u8] = if number % 100 == 50 { &[2, 2] } else { &[0] };
        let id = format!("{:03}", number % 500);
        let value = [&[0_u8, 0, 0, 0, 1][..], indexes, &[10, 3], id.as_bytes()].concat();
        batch.append(0, None, Some(&value), &[]);
    }
    client.produce("t", 0, batch.finish().unwrap()).await;
    order_by(&mut client, "value:#1").await;
    accept_missing_keys(&mut client).await;
    for (member, at) in &mut divided::split_backlog(server, LIBRDKAFKA).await {
        let delivered = divided::values_at(&mut member.client, at.to_wire(), 20_000).await;
        assert!(!delivered.is_empty());
    }
    let sentence = "has a second Protobuf message type for the ordering key value:#1";
    until(async || {
        get(http, "health").await["ordering"]
            .to_string()
            .contains(sentence)
    })
    .await;
    assert!(order_entries(http).await.concat().contains(sentence));
    let metric = "anabranch_group_missing_ordering_key_records_total{consumergroup=\"g\",topic=\"t\"} ";
    let page = http_get(http, "/metrics").await;
    let counted = page
        .lines()
        .find_map(|line| line.strip_prefix(metric)?.parse().ok());
    assert!(
        counted.is_some_and(|count: i64| (1..=divided::RECORDS / 100).contains(&count)),
        "{counted:?}"
    );
}

/// Writes a record without a key during a split, and lets both members work until all records are delivered.
async fn check_merge(server: &impl Endpoint, http: SocketAddr) {
    const KEYLESS: i64 = divided::RECORDS;
    const END: i64 = KEYLESS + 20;
    let mut members = divided::divided(server, LIBRDKAFKA).await;
    let mut client = Client::connect(server.endpoint()).await;
    let mut keyless = BatchBuilder::new();
    keyless.append(0, None, Some(KEYLESS.to_string().as_bytes()), &[]);
    for batch in [keyless.finish().unwrap(), numbered(KEYLESS + 1..END)] {
        assert_eq!(client.produce("t", 0, batch).await.error_code, 0);
    }
    let mut delivered: Vec<i64> = Vec::new();
    until(async || {
        for (member, _) in &mut members {
            member.follow().await;
            let position = member.position().await.and_then(SliceOffset::from_wire);
            let Some(at) = position.filter(|at| at.slice().is_some()) else {
                continue;
            };
            let values = divided::values_at(&mut member.client, at.to_wire(), 20).await;
            let offsets = Vec::from_iter(values.iter().map(|value| value.parse::<i64>().unwrap()));
            if let Some(last) = offsets.last() {
                member
                    .commit(SliceOffset::new(at.slice(), last + 1).unwrap().to_wire())
                    .await;
            }
            delivered.extend(offsets);
        }
        delivered.len() as i64 >= END
    })
    .await;
    delivered[..KEYLESS as usize].sort_unstable();
    assert_eq!(delivered, Vec::from_iter(0..END));
    let entries = order_entries(http).await.concat();
    assert!(
        entries.contains(&format!("merge at offset {KEYLESS}")),
        "{entries}"
    );
}

#[tokio::test]
async fn a_record_without_a_key_comes_after_all_earlier_records_and_before_all_later_ones() {
    crate::losses::on_both(async |address, http| check_merge(&address, http).await).await;
}

#[tokio::test]
async fn records_of_a_second_protobuf_message_count_as_lacking_the_ordering_key() {
    crate::losses::on_both(async |address, http| check_second_message(&address, http).await).await;
}

#[tokio::test]
async fn missing_keys_and_later_topics_leave_a_trace() {
    let server = TestServer::with_http().await;
    check_later(&server, server.http()).await;
}

#[tokio::test]
async fn missing_keys_and_later_topics_leave_a_trace_on_a_node() {
    let kafka = upstream::kafka().await;
    let node = upstream::node(&kafka).await;
    check_later(&node, node.http_address().unwrap()).await;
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
    let page = http_with(http, "GET /api/v1/groups/g/signs", remote, "").await;
    assert!(
        page.contains("you may not read it") && !page.contains("sampled"),
        "{page}"
    );
}

#[tokio::test]
async fn a_topic_has_at_most_four_ordering_keys_among_the_groups_that_name_or_read_it() {
    let server = TestServer::start().await;
    let _reader_of_t = crate::http_health::behind_a_tenant(&server).await;
    let mut client = Client::connect(server.endpoint()).await;
    for (group, setting, is_stored) in [
        ("a", "t=header:a", true),
        ("b", "t=header:b", true),
        ("c", "t=header:c", true),
        ("reads-nothing", "header:x", true),
        ("g", "header:g", true),
        ("d", "t=header:d", false),
        ("d", "t=header:x", false),
        ("d", "u=header:d", true),
        ("d", "t=header:g", true),
        ("d", "t=header:a", true),
        // A group's own former key does not count, unless another group has it too.
        ("c", "t=header:e", true),
        ("a", "t=header:f", false),
        ("g", "t=header:b;header:g", true),
        ("a", "t=header:f", true),
    ] {
        let request = request::set_config(32, group, "elastic.order.by", setting);
        let response = client.call(1, &request).await;
        assert_eq!(
            response.responses[0].error_code == 0,
            is_stored,
            "{group}: {setting}"
        );
    }
}
