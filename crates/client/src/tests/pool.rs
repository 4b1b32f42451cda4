//! A broker that is slow to accept connections.

use std::sync::Arc;
use std::time::Duration;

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
    let calls = Vec::from_iter((0..40).map(|_| tokio::spawn(succeeds(Arc::clone(&router), MINUTE))));
    for call in calls {
        assert!(call.await.unwrap());
    }
    let connections = cluster.receivers(ApiKey::ApiVersions).len();
    assert!(connections < 20, "{connections}");
}

#[tokio::test]
async fn a_connection_that_comes_too_late_for_its_request_serves_the_next() {
    let cluster = Cluster::start(1, throttled::<0>);
    let router = router(&cluster);
    let mut attempts = 1;
    while !succeeds(Arc::clone(&router), Duration::from_secs(1)).await {
        attempts += 1;
        assert!(attempts < 20, "each attempt waits for a connection of its own");
    }
}

#[tokio::test]
async fn a_relayed_login_waits_for_its_connection() {
    let cluster = Cluster::start(1, throttled::<0>);
    assert!(router(&cluster).connect_without_login().await.is_ok());
    assert_eq!(cluster.receivers(ApiKey::ApiVersions).len(), 1);
}
