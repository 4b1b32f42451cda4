//! Makes the counts that the account of a group's records rests on, before it is shown. Nothing is read for a group that
//! has not moved.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::Broker;
use super::backend::KafkaOffsets;
use super::stopped::StoppedGroups;
use crate::support::on_thread;

/// How long a status or a scrape waits for the counts, since it must respond while the disk or Kafka is stalled.
pub(crate) const STATUS_WAIT: Duration = Duration::from_millis(500);

/// How long the plan of a deferral waits for them.
pub(crate) const PLAN_WAIT: Duration = Duration::from_secs(3);

/// Counts of all groups that reach their deadline are followed by this pause, since the planner's counts wait for them.
const PAUSE: Duration = Duration::from_secs(2);

/// Counts for at most `wait`. A partition that is not reached keeps its former count, and is the first next time.
pub(crate) async fn refresh(broker: &Arc<Broker>, group: &str, wait: Duration) {
    if broker.with(|core| core.node().groups().counted_groups().contains(group)) {
        count_groups(broker, vec![group.to_owned()], wait, None).await;
    }
}

/// Does [`refresh`] for all groups, unless that has just taken long.
pub(crate) async fn refresh_all(broker: &Arc<Broker>) {
    let groups = broker.with(|core| {
        let groups = core.node().groups().counted_groups();
        Vec::from_iter(groups.into_iter().map(str::to_owned))
    });
    if !groups.is_empty() {
        count_groups(broker, groups, STATUS_WAIT, Some(PAUSE)).await;
    }
}

/// Counts for at most `wait`. With a `pause`, it does nothing for so long after such counts have reached their deadline.
async fn count_groups(broker: &Arc<Broker>, groups: Vec<String>, wait: Duration, pause: Option<Duration>) {
    let deadline = Instant::now() + wait;
    let counting = async {
        let mut overdue_at = Arc::clone(&broker.lag_turn).lock_owned().await;
        if pause
            .zip(*overdue_at)
            .is_some_and(|(pause, at)| at.elapsed() < pause)
        {
            return;
        }
        let broker = Arc::clone(broker);
        on_thread(move || {
            let stopped = StoppedGroups::of(&broker);
            for group in groups {
                count(&broker, &group, stopped.offsets(&group), deadline);
            }
            if pause.is_some() {
                *overdue_at = Some(Instant::now()).filter(|now| *now >= deadline);
            }
        })
        .await;
    };
    // A late count serves the next request.
    let _ = tokio::time::timeout(wait, counting).await;
}

/// Makes the counts of a group until the deadline, but at least one, so that no group is left out for good.
fn count(broker: &Broker, group: &str, in_kafka: &KafkaOffsets, deadline: Instant) {
    let records = broker.backend.records();
    for task in broker.with(|core| core.engine.lag_tasks(group, in_kafka)) {
        let mut counting = broker.counting.lock().unwrap_or_else(PoisonError::into_inner);
        let counted = counting.count_lag(&*records, &broker.scans, &task);
        drop(counting);
        match counted {
            Ok(counted) => {
                let (mut core, now) = broker.lock_for_groups();
                core.engine.note_lag(now, group, task, &counted);
            }
            Err(error) => tracing::debug!(group, %error, "the lag of a partition cannot be counted"),
        }
        if Instant::now() >= deadline {
            break;
        }
    }
}
