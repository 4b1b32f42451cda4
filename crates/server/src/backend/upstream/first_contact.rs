//! A node's first request to Kafka, and its wait for a Kafka that is down or has too few brokers.

use std::sync::Arc;
use std::time::Duration;

use anabranch_upstream::cluster::{Cluster, metadata_request};
use anabranch_upstream::journal::{Inspection, TopicSpec};
use anabranch_wire::msg::MetadataResponse;
use tokio::time::Instant;

use super::check::{self, Unusable};
use super::{NodeError, UpstreamConfig};
use crate::security::certificates::Certificates;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Describes the cluster. With `waits` it retries for as long as Kafka cannot be reached or cannot place the replicas of a
/// new state topic, and reloads `certificates` before each retry: they may be renewed during the wait.
///
/// # Errors
/// [`NodeError::Upstream`] with the reason why the node cannot start.
pub(super) async fn describe(
    cluster: &Cluster,
    upstream: &UpstreamConfig,
    waits: bool,
    certificates: &Arc<Certificates>,
) -> Result<MetadataResponse, NodeError> {
    let state = TopicSpec::exact(&upstream.state_topic(), upstream.shards);
    let mut warn_at = Instant::now();
    loop {
        let why = match check::describe(cluster, &metadata_request(&[])).await {
            Ok(described) => match state.inspect(cluster).await {
                Ok(Inspection::Unplaceable(why)) => why,
                // The shards report what else is wrong with the topic.
                _ => return Ok(described),
            },
            Err(unusable) => {
                let why = format!("{unusable}; `anabranch doctor` with the same flags checks it");
                if !matches!(unusable, Unusable::Failed(failure) if failure.is_transient()) {
                    return Err(NodeError::Upstream(why));
                }
                why
            }
        };
        if !waits {
            return Err(NodeError::Upstream(format!(
                "{why}, and upstream.start.wait=true waits for Kafka"
            )));
        }
        if Instant::now() >= warn_at {
            tracing::warn!("the node waits, and is not ready: {why}");
            warn_at = Instant::now() + WARNING_INTERVAL;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        Arc::clone(certificates).reload_now().await;
    }
}
