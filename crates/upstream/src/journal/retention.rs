//! Watches what Kafka keeps of a state partition, so that its writer can store the state again in time.

use std::time::Duration;

use tokio::sync::watch;

use super::topic_settings::{Retention, corrections, setting_list, settings};
use super::{Medium, Partition};
use crate::kafka::unless;
use crate::topics::{self, Configs};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// What Kafka was last seen to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kept {
    pub(crate) retention: Retention,
    /// The log start offset.
    start: i64,
}

impl Kept {
    /// Returns whether a reader would miss state, if the latest snapshot begins at this offset.
    pub(crate) fn has_lost(self, snapshot_offset: Option<i64>) -> bool {
        self.start > snapshot_offset.unwrap_or(0)
    }
}

impl Partition {
    /// Starts a task that asks Kafka until the receiver is dropped. If it `warns`, it logs settings that can lose state.
    pub(crate) fn watch_retention(&self, warns: bool) -> watch::Receiver<Kept> {
        let (retention, partition) = (self.topic.retention, self.clone());
        let (sender, receiver) = watch::channel(Kept { retention, start: 0 });
        self.cluster
            .runtime
            .detach(async move { unless(sender.closed(), partition.report(&sender, warns)).await });
        receiver
    }

    async fn report(&self, sender: &watch::Sender<Kept>, warns: bool) {
        let (name, replicas) = (&self.topic.name, self.topic.replicas);
        let (keys, mut reported) = (settings(replicas).map(|setting| setting.key), Configs::new());
        loop {
            self.cluster.runtime.wait(CHECK_INTERVAL).await;
            let mut kept = *sender.borrow();
            let described = topics::configs(&self.cluster, std::slice::from_ref(name), &keys).await;
            if let Some(Ok(configs)) = described.ok().and_then(|mut all| all.remove(name)) {
                kept.retention = Retention::of(&configs);
                let needed = corrections(&configs, replicas);
                if warns && needed != reported && !needed.is_empty() {
                    tracing::warn!(
                        "the settings of the topic {name} have changed so that it could lose state, and no node can start; set {} on it",
                        setting_list(&needed)
                    );
                }
                reported = needed;
            }
            if let Ok((start, _)) = self.bounds().await {
                kept.start = start;
            }
            sender.send_if_modified(|before| std::mem::replace(before, kept) != kept);
        }
    }
}
