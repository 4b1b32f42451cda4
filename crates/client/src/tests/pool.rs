//! A broker that is slow to accept connections, or mutes them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::MetadataRequest;

use super::mock::{Asked, Cluster, config};
use crate::router::{Router, Target};

const MINUTE: Duration = Duration::from_secs(60);

/// Lets each connection after the first `PROMPT` wait for 2.5 s.
fn throttled<const PROMPT: usize>(asked: &Asked<'_>) -> Option<Vec<u8>> {
    if asked.key == ApiKey::ApiVersions && asked.earlier >= PROMPT {
        std::thread::sleep(Duration::from_millis(2_500));
    }
    asked.usual()
}

fn router(cluster: &Cluster) -> Arc<Router> {
    Arc::new(Router::new(&cluster.addresses, config(), 10..=12, 64))
}

async fn succeeds(router: Arc<Router>, timeout: Duration) -> bool {
    router
        .call(Target::Any, 10..=12, &MetadataRequest::default(), timeout)
        .await
        .is_ok()
}

#[tokio::test]
async fn a_burst_of_requests_shares_the_connections_that_there_are() {
    let cluster = Cluster::start(1, throttled::<1>);
    let router = router(&cluster);
    assert!(succeeds(Arc::clone(&router), MINUTE).await);
    let began = Instant::now();
    let calls = Vec::from_iter((0..40).map(|_| tokio::spawn(succeeds(Arc::clone(&router), MINUTE))));
    for call in calls {
        assert!(call.await.unwrap());
    }
    let connections = cluster.receivers(ApiKey::ApiVersions).len();
    // The pool opens four at once, and four more every 2 s while those hang.
    let rounds = 1 + began.elapsed().as_secs() as usize / 2;
    assert!(connections <= 1 + 4 * rounds, "{connections} in {rounds} rounds");
}

#[tokio::test]
async fn a_connection_that_comes_too_late_for_its_request_serves_the_next() {
    // Only the first connection is ever accepted.
    let cluster = Cluster::start(1, |asked| {
        if asked.key == ApiKey::ApiVersions && asked.earlier > 0 {
            std::thread::sleep(10 * MINUTE);
        }
        throttled::<0>(asked)
    });
    let router = router(&cluster);
    let first = tokio::spawn(succeeds(Arc::clone(&router), MINUTE));
    while cluster.receivers(ApiKey::ApiVersions).is_empty() {
        assert!(!first.is_finished(), "the request has opened no connection");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // A timeout drops the request in the same way.
    first.abort();
    assert!(
        succeeds(router, MINUTE).await,
        "the next request waits for a connection of its own"
    );
}

#[tokio::test]
async fn a_relayed_login_waits_for_its_connection() {
    let cluster = Cluster::start(1, throttled::<0>);
    assert!(router(&cluster).connect_without_login().await.is_ok());
    assert_eq!(cluster.receivers(ApiKey::ApiVersions).len(), 1);
}

#[tokio::test]
async fn a_muted_connection_serves_only_the_client_id_that_was_throttled() {
    let cluster = Cluster::start(1, |asked| {
        if asked.key != ApiKey::Metadata || asked.request.header.client_id.as_deref() != Some("greedy") {
            return asked.usual();
        }
        let mut response = asked.metadata(0);
        response.throttle_time_ms = 600_000;
        asked.reply(&response)
    });
    let router = router(&cluster);
    for (client_id, connections) in [
        ("greedy", 1),
        ("greedy", 1),
        ("calm", 2),
        ("greedy", 2),
        ("other", 2),
    ] {
        assert!(succeeds(router.named(client_id).into(), MINUTE).await);
        assert_eq!(cluster.receivers(ApiKey::ApiVersions).len(), connections);
    }
}
