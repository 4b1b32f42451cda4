//! A member of a group with long batches that leaves and stays connected, as its operator sees it.

use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, split_backlog, values_at};
use crate::share::consumer::configure;

/// A tenth of the members' rebalance timeout.
const LONG_BATCH: Duration = Duration::from_secs(6);
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

async fn is_awaited(server: &TestServer, member_id: &str) -> bool {
    let response = http_get(server.http(), "/api/v1/groups/g/health").await;
    let health: Value = serde_json::from_str(parts(&response).1).unwrap();
    let summary = health["summary"].as_str().unwrap();
    summary.contains(&format!("The broker waits for {member_id} at 127.0.0.1,"))
}

/// Sends heartbeats for at least so long, and does not follow their responses.
async fn stay_connected(members: &mut [&mut Member], duration: Duration) {
    let end = Instant::now() + duration;
    while Instant::now() < end {
        for member in members.iter_mut() {
            member.client.call(3, &request::heartbeat(&member.joined)).await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn a_member_that_is_waited_for_is_named_and_not_closed_as_idle_and_goes_when_it_disconnects() {
    let server = TestServer::with(|config| {
        http_too(config);
        config.limits.idle_timeout = IDLE_TIMEOUT;
    })
    .await;
    let mut admin = server.client().await;
    for (name, value) in [("elastic.order", "key"), ("elastic.split.min.remaining", "100")] {
        assert_eq!(configure(&mut admin, name, value).await, 0, "{name}");
    }
    admin.create_topic("t", 1, &[]).await;
    admin.produce("t", 0, numbered(0..RECORDS)).await;
    let [(mut slow, at), (mut other, _)] = split_backlog(&server, LIBRDKAFKA).await;
    assert!(!values_at(&mut slow.client, at.to_wire(), 0).await.is_empty());
    stay_connected(&mut [&mut slow, &mut other], LONG_BATCH).await;
    slow.commit(at.to_wire() + 100).await;

    let member_id = slow.joined.member_id.clone();
    assert!(!is_awaited(&server, &member_id).await);
    let left = slow.client.call(1, &request::leave(&slow.joined)).await;
    assert_eq!(left.error_code, 0);
    stay_connected(&mut [&mut other], IDLE_TIMEOUT + Duration::from_secs(1)).await;
    assert!(is_awaited(&server, &member_id).await);

    drop(slow);
    soon(async {
        while is_awaited(&server, &member_id).await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}
