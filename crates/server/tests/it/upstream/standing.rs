//! A standing split of a group that Kafka coordinates.

use std::time::{Duration, Instant};

use super::passage::custody;
use super::*;
use crate::common::group::*;

/// Has both members heartbeat, and the owner of the partition fetch at its end.
async fn poll(owner: &mut Member, other: &mut Member) {
    tokio::join!(owner.follow(), other.follow());
    owner.position().await;
    owner.client.fetch("t", 0, 100, 20).await;
}

/// A group that commits in transactions would fail if the node took it, and only a commit shows that it does not.
#[tokio::test]
async fn an_idle_standing_group_is_taken_only_after_a_commit_through_the_node() {
    let kafka = spread::with_topics(&["t"]).await;
    let mut direct = kafka.client().await;
    direct.produce("t", 0, numbered(0..100)).await;
    direct.call(7, &request::commit("g", 0, 100)).await;
    let node = node(&kafka).await;
    for (name, value) in [
        ("elastic.order", "key"),
        ("elastic.split.standing", "true"),
        ("elastic.interval.ms", "100"),
    ] {
        let request = request::set_config(32, "g", name, value);
        let response = client(&node).await.call(1, &request).await;
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }
    let mut owner = Member::enter(&node, LIBRDKAFKA).await;
    let mut other = owner.admit(&node).await;

    // The planner looks at the group many times meanwhile.
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(4) {
        poll(&mut owner, &mut other).await;
        assert_eq!(custody(&node).await.state, "passed");
    }

    owner.commit(100).await;
    until(async || {
        poll(&mut owner, &mut other).await;
        custody(&node).await.state == "held"
    })
    .await;
}
