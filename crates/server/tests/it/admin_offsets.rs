//! Offsets that operators and tools name, on both back ends.

use std::net::SocketAddr;

use anabranch_wire::msg::*;
use serde_json::{Value, json};

use crate::common::group::*;
use crate::common::*;
use crate::divided::{divided, divided_unevenly, wire};
use crate::upstream::{kafka, node};

async fn post(http: SocketAddr, route: &str, body: Value) -> (u16, Value) {
    let response = http_post(http, &format!("/api/v1/{route}"), &body.to_string()).await;
    let (status, body) = parts(&response);
    (status, serde_json::from_str(body).unwrap())
}

async fn skip(http: SocketAddr, offset: i64) -> (u16, Value) {
    post(
        http,
        "groups/g/skip",
        json!({"topic": "t", "partition": 0, "offset": offset}),
    )
    .await
}

pub(crate) async fn leave(mut member: Member) {
    let request = request::leave(&member.joined);
    assert_eq!(member.client.call(1, &request).await.error_code, 0);
}

/// Returns the first two records at an offset, whose values are their log offsets.
async fn first_two(client: &mut Client, at: i64) -> [i64; 2] {
    let found = crate::divided::values_at(client, at, 20_000).await;
    [0, 1].map(|index| found[index].parse().unwrap())
}

#[tokio::test]
async fn a_member_that_retries_a_skipped_record_gets_the_next() {
    let (server, kafka) = (TestServer::with_http().await, kafka().await);
    let node = node(&kafka).await;
    for (address, http) in [
        (server.address(), server.http()),
        (node.endpoint(), node.http_address().unwrap()),
    ] {
        let [(mut member, at), _other] = divided(&address, LIBRDKAFKA).await;
        let [bad, next] = first_two(&mut member.client, at.to_wire()).await;
        for offset in [wire(at.slice(), bad), bad] {
            let (status, body) = skip(http, offset).await;
            assert_eq!((status, &body["offset"]), (200, &json!(bad)), "{body}");
        }
        assert_eq!(member.position().await, Some(wire(at.slice(), bad + 1)));
        assert_eq!(
            first_two(&mut member.client, wire(at.slice(), bad)).await[0],
            next
        );
        assert_eq!(skip(http, 4_000).await.0, 409);
        let elsewhere = json!({"topic": "none", "partition": 0, "offset": 0});
        assert_eq!(post(http, "groups/g/skip", elsewhere).await.0, 404);
    }
}

#[tokio::test]
async fn a_record_is_skipped_after_the_last_member_of_an_unsplit_group_has_left() {
    let (server, kafka) = (TestServer::with_http().await, kafka().await);
    let node = node(&kafka).await;
    for (address, http) in [
        (server.address(), server.http()),
        (node.endpoint(), node.http_address().unwrap()),
    ] {
        let mut admin = Client::connect(address).await;
        admin.create_topic("t", 1, &[]).await;
        admin.produce("t", 0, numbered(0..10)).await;
        enable(&address).await;
        assert_eq!(skip(http, 4).await.0, 404, "it has committed nothing");
        let mut member = Member::enter(&address, LIBRDKAFKA).await;
        member.commit(4).await;
        leave(member).await;
        // In upstream mode this waits until Kafka has the group back.
        admin
            .call(
                7,
                &OffsetFetchRequest {
                    group_id: "g".to_owned(),
                    ..Default::default()
                },
            )
            .await;
        for (offset, expected) in [(3, 409), (4, 200), (6, 200)] {
            let (status, body) = skip(http, offset).await;
            assert_eq!(status, expected, "{body}");
        }
        let mut member = Member::enter(&address, LIBRDKAFKA).await;
        let at = member.position().await.unwrap();
        assert_eq!(first_two(&mut member.client, at).await, [5, 7]);
    }
}

#[tokio::test]
async fn tools_commit_and_delete_by_slice_offsets_that_lose_nothing() {
    let (server, kafka) = (TestServer::with_http().await, kafka().await);
    let node = node(&kafka).await;
    for address in [server.address(), node.endpoint()] {
        let [(first, at), (second, _)] = divided_unevenly(&address).await;
        leave(first).await;
        leave(second).await;
        let mut tool = Client::connect(address).await;
        for (offset, expected) in [(50, (42, 1, -1)), (1, (0, 0, 1))] {
            let offset = wire(at.slice(), offset);
            let commit = request::commit("g", 0, offset);
            let error = tool.call(7, &commit).await.topics[0].partitions[0].error_code;
            let delete = DeleteRecordsRequest {
                timeout_ms: 30_000,
                ..request::delete_records("t", offset)
            };
            let deleted = tool.call(1, &delete).await.topics.remove(0).partitions.remove(0);
            assert_eq!((error, deleted.error_code, deleted.low_watermark), expected);
        }
    }
}

#[tokio::test]
async fn the_http_api_takes_slice_offsets() {
    let server = TestServer::with_http().await;
    let [(first, at), (second, _)] = divided(&server, LIBRDKAFKA).await;
    leave(first).await;
    leave(second).await;
    let (http, logged) = (server.http(), wire(at.slice(), 50));
    let page = http_get(
        http,
        &format!("/api/v1/topics/t/messages?limit=1&offset={logged}"),
    )
    .await;
    assert!(page.contains(r#""offset":50,"#), "{page}");
    let search = json!({"offset": logged, "oldest_first": true, "limit": 1});
    assert_eq!(
        post(http, "topics/t/search", search).await.1["records"][0]["offset"],
        50
    );
    let reset = async |offset: i64| {
        post(
            http,
            "groups/g/reset",
            json!({"topic": "t", "to": {"offset": offset}}),
        )
        .await
    };
    assert_eq!(reset(logged).await.1["error"]["code"], "slice-offset");
    assert_eq!(reset(wire(at.slice(), 1)).await.1["steps"][0]["new_offset"], 1);
}

#[tokio::test]
async fn a_former_members_slice_offset_never_becomes_the_offset_of_the_partition() {
    let server = TestServer::start().await;
    let kafka = kafka().await;
    let node = node(&kafka).await;
    let mut found = Vec::new();
    for address in [server.address(), node.endpoint()] {
        let [(slow, slow_at), (mut fast, fast_at)] = divided_unevenly(&address).await;
        leave(slow).await;
        fast.client.call(1, &request::leave(&fast.joined)).await;
        let mut other = Client::connect(address).await;
        other.create_topic("u", 1, &[]).await;
        // The first would end the split, and the second meets an unsplit partition.
        for offset in [slow_at.to_wire(), wire(fast_at.slice(), 900)] {
            let nameless = request::commit("g", 0, offset);
            let mut named = nameless.clone();
            named.member_id.clone_from(&fast.joined.member_id);
            named.topics.extend(request::commit("g", 0, 0).topics);
            named.topics[1].name = "u".to_owned();
            let mut topics = other.call(7, &named).await.topics;
            topics.extend(fast.client.call(7, &nameless).await.topics);
            topics.sort_by_key(|topic| topic.name.clone());
            let errors = Vec::from_iter(topics.iter().map(|topic| topic.partitions[0].error_code));
            let stored = other.call(7, &request::offset()).await;
            found.push((errors, stored.topics[0].partitions[0].committed_offset));
            other.call(7, &request::commit("g", 0, 0)).await;
        }
    }
    let unknown = anabranch_wire::ErrorCode::UnknownMemberId.code();
    assert_eq!(found, vec![(vec![unknown, unknown, 0], 0); 4]);
}

#[tokio::test]
async fn no_further_record_is_skipped_for_a_member_that_has_not_followed_a_skip() {
    let server = TestServer::with_http().await;
    let http = server.http();
    let mut member = crate::http_health::behind_a_hot_key(&server).await;
    assert_eq!(skip(http, 100).await.0, 200);
    let mut health = Value::Null;
    until(async || {
        server.tick().await;
        // Its client still sends heartbeats, but the application does not poll.
        member.client.call(3, &request::heartbeat(&member.joined)).await;
        let response = http_get(http, "/api/v1/groups/g/health").await;
        health = serde_json::from_str(parts(&response).1).unwrap();
        health["stalls"][0]["offset"] == 101
    })
    .await;
    assert_eq!(health["stalls"][0]["needs_restart"], true, "{health}");
    assert!(
        health["action"]
            .as_str()
            .unwrap()
            .starts_with("Restart the member rdkafka."),
        "{health}"
    );
    assert_eq!(skip(http, 100).await.0, 200, "a repetition does no harm");
    let (status, body) = skip(http, 101).await;
    assert_eq!(
        (status, &body["error"]["code"]),
        (409, &json!("needs-restart")),
        "{body}"
    );
    member.follow().await;
    member.follow().await;
    assert_eq!(member.position().await, Some(101));
    assert_eq!(skip(http, 101).await.0, 200);
}
