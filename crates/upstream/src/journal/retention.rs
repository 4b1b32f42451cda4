//! Watches what Kafka keeps of a state partition, so that its writer can store the state again in time.

use std::time::Duration;

use anabranch_wire::ErrorCode;
use tokio::sync::watch;

use super::topic_settings::{Retention, corrections, setting_list, settings};
use super::{Medium, Partition};
use crate::kafka::unless;
use crate::topics::{self, Configs};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The pause before each lookup of a topic that may have been deleted.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(3);

/// Asks ListOffsets for the record with the largest timestamp. Before version 7 it gets the first record.
const MAX_TIMESTAMP: i64 = -3;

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

    /// Resolves when Kafka has twice in a row reported the topic missing, or replaced by another of its name.
    pub(crate) async fn deleted(&self) {
        let mut reports = 0;
        while reports < 2 {
            self.cluster.runtime.wait(LOOKUP_INTERVAL).await;
            let described = self
                .cluster
                .describe(std::slice::from_ref(&self.topic.name))
                .await;
            let found = described.ok().and_then(|mut response| response.topics.pop());
            let is_deleted = found.is_some_and(|topic| match crate::error_code(topic.error_code) {
                ErrorCode::None => topic.topic_id != self.topic.id,
                error => error == ErrorCode::UnknownTopicOrPartition,
            });
            reports = if is_deleted { reports + 1 } else { 0 };
        }
    }

    /// Asks Kafka for the newest timestamp in the partition's segments, which includes records below the log start
    /// offset. Returns whether it is now known if new records need a date.
    async fn learn_dating(&self) -> bool {
        let dating = &self.cluster.shared.dating;
        let key = (self.topic.id, self.index);
        if dating.is_dated(key) {
            return true;
        }
        let asked = [((self.topic.name.clone(), self.index), MAX_TIMESTAMP)].into();
        let Some((_, Ok((_, newest_ms)))) = topics::list_offsets(&self.cluster, &asked, false)
            .await
            .pop_first()
        else {
            return false;
        };
        dating.note_stored(key, newest_ms);
        true
    }

    async fn report(&self, sender: &watch::Sender<Kept>, warns: bool) {
        let (name, replicas) = (&self.topic.name, self.topic.replicas);
        let (keys, mut reported) = (settings(replicas).map(|setting| setting.key), Configs::new());
        let mut knows_dating = false;
        loop {
            let mut kept = *sender.borrow();
            if !knows_dating && kept.retention.time.is_some() {
                knows_dating = self.learn_dating().await;
            }
            self.cluster.runtime.wait(CHECK_INTERVAL).await;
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
