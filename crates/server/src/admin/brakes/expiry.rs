//! Frees the keys that wait at a barrier for a suspended key, before retention deletes their records too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::{BlockedPartition, expiring_age};
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::share::{LogView, TimeTask};
use tokio::time::{Instant, sleep};

use crate::admin::messages::read_off_worker;
use crate::admin::model::ResetStep;
use crate::admin::reset_plan::add_counts;
use crate::broker::retention::{RetentionLimits, Uncommitted};
use crate::broker::{Broker, unread};
use crate::support::clock::wall_ms;

const INTERVAL: Duration = Duration::from_secs(1);

/// The longest time between two reads of a barrier's age.
const READ_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The records from a barrier on may take this fraction of `retention.bytes`.
const BYTES_USED_MAX: f64 = 0.9;

/// A blocked partition, with its log.
struct Blocked {
    partition: BlockedPartition,
    log: LogId,
    view: LogView,
    limits: RetentionLimits,
}

/// When the age of a barrier is read next, unless the retention changes.
struct NextRead {
    at: Instant,
    retention: Duration,
}

pub(crate) async fn run(broker: Arc<Broker>) {
    let mut next_reads = BTreeMap::<(LogId, Offset, String), NextRead>::new();
    loop {
        sleep(INTERVAL).await;
        let mut earlier = std::mem::take(&mut next_reads);
        for blocked in find_blocked(&broker) {
            let mut to = blocked.expiring_by_size(&broker);
            if let Some(retention) = blocked.limits.time {
                let partition = &blocked.partition;
                let name = (blocked.log, partition.barrier, partition.group.clone());
                let now = Instant::now();
                let pending = earlier.remove(&name);
                let pending = pending.filter(|next| now < next.at && next.retention == retention);
                if pending.is_none() {
                    to = to.max(blocked.expiring_by_age(&broker, retention).await);
                }
                let at = now + READ_INTERVAL_MAX.min(retention / 100);
                next_reads.insert(name, pending.unwrap_or(NextRead { at, retention }));
            }
            if let Some(to) = to {
                blocked.give_up(&broker, to).await;
            }
        }
    }
}

fn find_blocked(broker: &Broker) -> Vec<Blocked> {
    broker.with(|core| {
        let node = core.node();
        let groups = node.groups();
        let partitions = groups
            .suspending_keys()
            .flat_map(|id| groups.blocked_partitions(id));
        Vec::from_iter(partitions.filter_map(|partition| {
            let log = node.topic_by_id(partition.key.0)?.log(partition.key.1)?;
            Some(Blocked {
                partition,
                log,
                view: LogView::new(node.log(log)?, false),
                limits: RetentionLimits::of(broker, node, log),
            })
        }))
    })
}

impl Blocked {
    /// Returns the offset after the records that `retention.bytes` is about to delete, if the barrier is one of them.
    fn expiring_by_size(&self, broker: &Broker) -> Option<Offset> {
        let waiting = Uncommitted {
            log: self.log,
            start: self.view.start,
            from: self.partition.barrier,
            end: self.view.end,
        };
        let used = self.limits.bytes_used(broker, waiting)?;
        (used >= BYTES_USED_MAX).then(|| waiting.from + 1 + (waiting.end - waiting.from) / 10)
    }

    /// Returns the same for `retention.ms`. Returns `None` too if the log cannot be read now.
    async fn expiring_by_age(&self, broker: &Arc<Broker>, retention: Duration) -> Option<Offset> {
        let age_ms = i64::try_from(expiring_age(retention).as_millis()).ok()?;
        let time_ms = wall_ms().saturating_sub(age_ms);
        let log = self.log;
        let offsets = self.partition.barrier..self.view.end;
        let header = read_off_worker(Arc::clone(broker), move |broker| {
            Ok(unread::oldest(broker, log, offsets.start, offsets.end, true).header())
        });
        // A search by time would take records without a timestamp for the oldest.
        if !(0..time_ms).contains(&header.await.ok()??.max_timestamp) {
            return None;
        }
        let task = TimeTask {
            view: self.view.clone(),
            time_ms,
        };
        let first_younger = Arc::clone(&broker.backend).offset_at(task).await.ok()?;
        Some(first_younger.unwrap_or(self.view.end)).filter(|to| *to > self.partition.barrier)
    }

    async fn give_up(&self, broker: &Arc<Broker>, to: Offset) {
        let partition = &self.partition;
        let scheme = broker.with(|core| {
            let node = core.node();
            node.groups()
                .slot_scheme(&node.partitions(), &partition.group, partition.key)
        });
        let mut step = ResetStep {
            new_offset: to,
            log_end: self.view.end,
            ..ResetStep::default()
        };
        let resume = partition.resume.raised(self.view.start);
        add_counts(broker, partition.key, &resume, &scheme, &mut step).await;
        broker.group(|groups, topics, now| {
            let effects = groups.give_up_suspended(now, topics, partition, to, step.skipped_records);
            ((), effects)
        });
    }
}
