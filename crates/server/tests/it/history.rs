//! The history of a group over HTTP, on both back ends.

use std::net::SocketAddr;

use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{divided, values_at, wire};
use crate::losses::on_both;

async fn get(http: SocketAddr, route: &str) -> Value {
    let response = http_get(http, &format!("/api/v1/groups/g/{route}")).await;
    serde_json::from_str(parts(&response).1).unwrap()
}

/// Returns the term that answers a question.
async fn owner(http: SocketAddr, query: &str) -> Value {
    let owners = get(http, &format!("owners?{query}")).await;
    assert_eq!(owners["partitions"][0]["result"], "found", "{owners}");
    let terms = owners["partitions"][0]["terms"].as_array().unwrap();
    terms
        .iter()
        .find(|term| term["is_match"] == true)
        .unwrap()
        .clone()
}

#[tokio::test]
async fn the_member_that_had_a_record_is_named_after_it_has_left() {
    on_both(async |address, http| {
        let mut members = divided(&address, LIBRDKAFKA).await;
        let mut committed = Vec::new();
        for (member, at) in &mut members {
            let first: i64 = values_at(&mut member.client, at.to_wire(), 20_000).await[0]
                .parse()
                .unwrap();
            member.commit(wire(at.slice(), first + 1)).await;
            committed.push((member.joined.member_id.clone(), first, wire(at.slice(), first)));
        }
        for (member, _) in members {
            crate::admin_offsets::leave(member).await;
        }
        for (id, offset, in_slice) in committed {
            let term = owner(http, &format!("offset={offset}")).await;
            assert_eq!(term["member"], id);
            assert_eq!(owner(http, &format!("offset={in_slice}")).await, term);
            assert_eq!(
                owner(http, &format!("offset={offset}&at_ms={}", term["since_ms"])).await,
                term
            );
        }
        let history = get(http, "history").await;
        for kind in ["join", "decision", "assign", "revoke", "leave"] {
            let entries = history["entries"].as_array().unwrap();
            assert!(
                entries.iter().any(|entry| entry["kind"] == kind),
                "{kind}: {history}"
            );
        }
        assert_eq!(get(http, "history?limit=1").await["has_earlier"], true);
        for (query, result) in [("key=k&at_ms=1000", "before-history"), ("key=k", "no-owner")] {
            assert_eq!(
                get(http, &format!("owners?{query}")).await["partitions"][0]["result"],
                result
            );
        }
        for (query, words) in [
            ("", "name an offset or a key"),
            ("offset=99999999", "it ends before"),
            ("offset=-1", "no offset -1"),
            ("key=k&partition=1", "partition"),
            ("key=k&topic=other", "other"),
            ("key=k&at_ms=9223372036854775807", "future"),
        ] {
            let error = get(http, &format!("owners?{query}")).await;
            assert!(
                error["error"]["message"].to_string().contains(words),
                "{query}: {error}"
            );
        }
    })
    .await;
}
