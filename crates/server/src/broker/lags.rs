//! Brings the two lags of a deferral, or of keys that are set apart, up to date before they are shown. Nothing is read for a group that has not moved.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::Broker;
use crate::support::on_thread;

/// How long a status or a scrape waits for the counts, since it must respond while the disk or Kafka is stalled.
pub(crate) const STATUS_WAIT: Duration = Duration::from_millis(500);

/// How long the plan of a deferral waits for them.
pub(crate) const PLAN_WAIT: Duration = Duration::from_secs(3);

/// Counts for at most `wait`. A partition that is not reached keeps its former count, and is the first next time.
pub(crate) async fn refresh(broker: &Arc<Broker>, groups: Vec<String>, wait: Duration) {
    if groups.is_empty() {
        return;
    }
    let deadline = Instant::now() + wait;
    let counting = async {
        let turn = Arc::clone(&broker.lag_turn).lock_owned().await;
        let broker = Arc::clone(broker);
        on_thread(move || {
            let _turn = turn;
            for group in groups {
                count(&broker, &group, deadline);
            }
        })
        .await
    };
    // A late count serves the next request.
    let _ = tokio::time::timeout(wait, counting).await;
}

/// Does [`refresh`] for all groups with two lags.
pub(crate) async fn refresh_all(broker: &Arc<Broker>) {
    let groups = broker.with(|core| {
        let groups = core.node().groups();
        let mut all = groups.groups_with_boundaries();
        all.extend(groups.groups_with_keys_apart(&core.node().partitions()));
        Vec::from_iter(all.into_iter().map(str::to_owned))
    });
    refresh(broker, groups, STATUS_WAIT).await;
}

/// Does [`refresh`] for all groups that defer.
pub(crate) async fn refresh_deferrals(broker: &Arc<Broker>) {
    let groups = broker.with(|core| {
        let groups = core.node().groups().groups_with_boundaries();
        Vec::from_iter(groups.into_iter().map(str::to_owned))
    });
    refresh(broker, groups, STATUS_WAIT).await;
}

/// Makes the counts of a group until the deadline, but at least one, so that no group is left out for good.
fn count(broker: &Broker, group: &str, deadline: Instant) {
    let records = broker.backend.records();
    for task in broker.with(|core| core.engine.lag_tasks(group)) {
        let mut counting = broker.counting.lock().unwrap_or_else(PoisonError::into_inner);
        let counted = counting.count_lag(&*records, &broker.scans, &task);
        drop(counting);
        match counted {
            Ok(counted) => {
                let (mut core, now) = broker.lock_for_groups();
                core.engine.note_lag(now, group, task, &counted);
            }
            Err(error) => tracing::debug!(group, %error, "the lag of a split partition cannot be counted"),
        }
        if Instant::now() >= deadline {
            break;
        }
    }
}
