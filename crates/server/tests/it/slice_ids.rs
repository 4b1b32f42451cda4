//! What the operator sees of a group that runs out of small slice ids, on both back ends.

use anabranch_core::cursor::SliceOffset;
use serde_json::Value;

use crate::common::group::*;
use crate::common::*;
use crate::divided::divided;
use crate::losses::on_both;

#[tokio::test]
async fn health_and_metrics_show_a_shortage_before_the_ids_are_gone() {
    on_both(async |address, http| {
        let [(mut member, _), (mut other, _)] = divided(&address, LIBRDKAFKA).await;
        let series = "anabranch_group_slice_ids_left{consumergroup=\"g\",topic=\"t\"} ";
        assert!(!http_get(http, "/metrics").await.contains(series));
        // An eager member gets another id at each join.
        until(async || {
            member.join().await;
            other.follow().await;
            let at = member.position().await.and_then(SliceOffset::from_wire);
            at.and_then(SliceOffset::slice).is_some_and(|id| id.get() >= 100)
        })
        .await;
        let mut health = Value::Null;
        until(async || {
            let response = http_get(http, "/api/v1/groups/g/health").await;
            health = serde_json::from_str(parts(&response).1).unwrap();
            health["summary"]
                .as_str()
                .unwrap()
                .contains("Slice ids are short in t-0")
        })
        .await;
        let action = health["action"].as_str().unwrap();
        assert!(action.contains("ids return by themselves"), "{health}");
        until(async || {
            let metrics = http_get(http, "/metrics").await;
            let left = metrics.lines().find_map(|line| line.strip_prefix(series));
            // It counts the ids that return, besides the fewer than 32 that are usable now.
            left.is_some_and(|left| (96..127).contains(&left.parse::<u32>().unwrap()))
        })
        .await;
    })
    .await;
}
