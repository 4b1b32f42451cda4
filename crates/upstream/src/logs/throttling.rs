//! The pauses that Kafka's quotas and the node's own rate impose on reads, and the logs whose readers they hold up.

use std::time::Duration;

use anabranch_core::ids::LogId;
use tokio::time::Instant;

use super::Logs;
use super::table::Table;

/// How long a pause or a reader's wait counts. Kafka throttles in waves of its quota window, by default 11 s.
const REMEMBERED_FOR: Duration = Duration::from_secs(15);

/// A shorter pause holds no reader up.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Why reads from Kafka pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Throttle {
    /// A quota of Kafka's for the service account or its client id.
    Quota,
    /// [`Sizes::bytes_per_second`](super::Sizes::bytes_per_second).
    Rate,
}

impl Table {
    /// Returns why reads from a broker have paused recently.
    pub(super) fn throttle_at(&self, now: Instant, broker: i32) -> Option<Throttle> {
        let (cause, resume_at) = *self.pauses.get(&broker)?;
        (now < resume_at + REMEMBERED_FOR).then_some(cause)
    }
}

impl Logs {
    /// Returns why the readers of a log have recently waited for its batches; `None` unless reads were throttled.
    pub fn throttle(&self, log: LogId) -> Option<Throttle> {
        let now = self.now();
        let table = self.table();
        let partition = table.partitions.get(&log)?;
        let has_waited = now < partition.missed_at? + REMEMBERED_FOR;
        table
            .throttle_at(now, partition.source(false)?)
            .filter(|_| has_waited)
    }

    /// Waits after a broker's response with `bytes` of records, for as long as Kafka and the configured rate demand.
    pub(super) async fn pause(&self, broker: i32, bytes: usize, throttle_time_ms: i32) {
        let now = self.now();
        let unmuted_at = now + Duration::from_millis(u64::try_from(throttle_time_ms).unwrap_or(0));
        let resume_at = self.pay(bytes).max(unmuted_at);
        if resume_at >= now + PAUSE_MIN {
            let cause = if resume_at == unmuted_at {
                Throttle::Quota
            } else {
                Throttle::Rate
            };
            let mut table = self.table();
            if cause == Throttle::Quota && table.throttle_at(now, broker).is_none() {
                tracing::warn!(
                    "Kafka's broker {broker} throttles this node's reads; all its groups share the quota of the \
                     service account and its client id, so raise that quota"
                );
            }
            table.pauses.insert(broker, (cause, resume_at));
        }
        if resume_at > self.now() {
            self.cluster.runtime.wait_until(resume_at).await;
        }
    }

    /// Returns when the next read may start.
    fn pay(&self, bytes: usize) -> Instant {
        let mut paid_at = crate::lock(&self.paid_at);
        if self.bytes_per_second > 0 {
            let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
            *paid_at = self.now().max(*paid_at) + cost;
        }
        *paid_at
    }
}
