//! Share groups behind the broker's lock, and the task that writes their dead letters.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::ids::Lsn;
use anabranch_core::share::{Letters, PartitionView, ShareSettings, Shares};
use anabranch_engine::share::letter_batch;
use anabranch_wire::ErrorCode;
use tokio::time::{sleep, timeout};

use super::{Broker, EngineHost};
use crate::support::on_thread;

const SETTINGS_INTERVAL: Duration = Duration::from_secs(10);

/// The pause while no letter can be written.
const LETTERS_PAUSE: Duration = Duration::from_millis(100);

/// A share group as the metrics and the HTTP API see it.
pub(crate) struct ShareView {
    pub(crate) id: String,
    pub(crate) state: &'static str,
    pub(crate) members: usize,
    pub(crate) settings: ShareSettings,
    /// Each with the name of its topic.
    pub(crate) partitions: Vec<(String, PartitionView)>,
}

impl EngineHost {
    /// Changes share groups. Returns with the entry that a response must wait for.
    #[track_caller]
    pub(crate) fn share<T>(&self, work: impl FnOnce(&mut Shares<'_>) -> T) -> (T, Lsn) {
        let (mut core, now) = self.lock_for_groups();
        let (result, outcome) = core.engine.share(now, work);
        (result, self.pass_on(&mut core, outcome))
    }

    /// Describes a share group; `None` if there is none of this id.
    pub(crate) fn share_view(&self, id: &str) -> Option<ShareView> {
        let core = self.lock();
        let node = core.node();
        let (group, settings) = (node.shares().groups().get(id)?, node.share_settings(id));
        let partitions = Vec::from_iter(group.positions().filter_map(|(key, _)| {
            let topic = node.topic_by_id(key.0)?;
            Some((
                topic.name.clone(),
                node.shares().view(id, &settings, node.log(topic.log(key.1)?)?)?,
            ))
        }));
        Some(ShareView {
            id: id.to_owned(),
            state: group.state(),
            members: group.members().len(),
            settings,
            partitions,
        })
    }

    /// Describes all share groups, and gives up the lock after each.
    pub(crate) fn share_views(&self) -> impl Iterator<Item = ShareView> {
        let ids = self.with(|core| Vec::from_iter(core.node().shares().groups().keys().cloned()));
        ids.into_iter().filter_map(|id| {
            self.let_others_pass();
            self.share_view(&id)
        })
    }

    /// Stops locking records, and waits briefly for those that members hold.
    pub(crate) async fn drain_shares(&self, wait_max: Duration) {
        self.share(|shares| shares.stop_acquiring());
        let acknowledged = async {
            while self.with(|core| core.node().shares().has_locks()) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let _ = timeout(wait_max.min(self.shared.limits.shutdown_timeout), acknowledged).await;
    }
}

/// Warns once of each setting of share groups that a consumer group has.
pub(super) async fn misplaced_settings(broker: Arc<Broker>) {
    let mut known = std::collections::BTreeSet::new();
    loop {
        sleep(SETTINGS_INTERVAL).await;
        let found = broker.with(|core| core.node().misplaced_share_settings());
        for (group, name) in found.difference(&known) {
            tracing::warn!(%group, "{name} has no effect: it applies only to share groups, and this is a consumer group");
        }
        known = found;
    }
}

/// Writes the dead letters of all groups.
pub(super) async fn dead_letters(broker: Arc<Broker>) {
    loop {
        let (parking, _) = broker.share(|shares| shares.parking());
        if parking.is_empty() {
            broker.letters_wanted.notified().await;
            continue;
        }
        let mut has_written = false;
        for (group, key) in parking {
            let (Some(letters), after) = broker.share(|shares| shares.letters_due(&group, key)) else {
                continue;
            };
            // Otherwise a crash could leave a letter of a record that is then delivered again.
            if broker.shared.durable.reached(after).await.is_err() {
                break;
            }
            match write(&broker, letters.clone()).await {
                Ok(count) => {
                    broker.share(|shares| shares.letters_written(&letters, count));
                    has_written = true;
                }
                Err(why) if broker.share(|shares| shares.letters_failed(&letters, &why)).0 => {
                    tracing::warn!(
                        group,
                        "records of {}-{} wait for their dead letters: {why}",
                        letters.source,
                        key.1
                    );
                }
                Err(_) => {}
            }
        }
        if !has_written {
            sleep(LETTERS_PAUSE).await;
        }
    }
}

/// Makes the first letters durable, and returns their count. A record that is too large for the topic is not copied.
pub(super) async fn write(broker: &Arc<Broker>, mut letters: Letters) -> Result<usize, String> {
    loop {
        let (reader, due) = (Arc::clone(broker), letters.clone());
        let built = on_thread(move || {
            letter_batch(
                &*reader.backend.records(),
                &reader.scans,
                &due,
                reader.clock.now().wall_ms,
            )
        });
        let (batch, count) = built.await.ok_or("the read was interrupted")??;
        let Err(refused) = broker
            .backend
            .write_letters(&letters.target, letters.view.key.1, batch)
            .await
        else {
            return Ok(count);
        };
        match refused.code() {
            ErrorCode::MessageTooLarge if count > 1 => letters.records.truncate(count / 2),
            ErrorCode::MessageTooLarge if letters.copies_records => {
                letters.records.truncate(1);
                letters.copies_records = false;
            }
            _ => return Err(refused.message().to_owned()),
        }
    }
}
