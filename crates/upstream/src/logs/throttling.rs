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

/// What a response from Kafka belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    /// A long poll at the ends of logs.
    Poll,
    /// A load of earlier batches.
    Load,
}

/// The node's own limit on reads. Up to half of it goes to long polls first, or new records would wait for every large
/// load of a backlog to be paid for.
#[derive(Debug)]
pub(super) struct ReadRate {
    /// 0 is no limit.
    bytes_per_second: u64,
    /// When all bytes that were read so far are paid for.
    paid_at: Instant,
    /// When those of long polls are paid for at half the rate; never later than `paid_at`.
    polls_paid_at: Instant,
}

impl ReadRate {
    pub(super) fn new(bytes_per_second: u64, now: Instant) -> Self {
        Self {
            bytes_per_second,
            paid_at: now,
            polls_paid_at: now,
        }
    }

    /// Counts a response. Returns when the next read of its kind may start.
    fn pay(&mut self, now: Instant, read: Read, bytes: usize) -> Instant {
        if self.bytes_per_second == 0 {
            return self.paid_at;
        }
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        self.paid_at = now.max(self.paid_at) + cost;
        if read == Read::Load {
            return self.paid_at;
        }
        self.polls_paid_at = self.paid_at.min(now.max(self.polls_paid_at) + 2 * cost);
        self.polls_paid_at
    }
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
    pub(super) async fn pause(&self, broker: i32, read: Read, bytes: usize, throttle_time_ms: i32) {
        let now = self.now();
        let unmuted_at = now + Duration::from_millis(u64::try_from(throttle_time_ms).unwrap_or(0));
        let resume_at = crate::lock(&self.rate).pay(now, read, bytes).max(unmuted_at);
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_does_not_hold_up_a_small_stream_and_a_large_stream_gets_no_more_than_the_rate() {
        let now = Instant::now();
        let after = |ms| now + Duration::from_millis(ms);
        let mut rate = ReadRate::new(1_000, now);
        assert_eq!(rate.pay(now, Read::Load, 4_000), after(4_000));
        assert_eq!(rate.pay(now, Read::Poll, 0), now);
        assert_eq!(rate.pay(now, Read::Poll, 100), after(200));
        assert_eq!(rate.pay(now, Read::Load, 0), after(4_100));

        let mut rate = ReadRate::new(1_000, now);
        assert_eq!(rate.pay(now, Read::Poll, 1_000), after(1_000));
        assert_eq!(rate.pay(after(1_000), Read::Poll, 1_000), after(2_000));
        assert_eq!(ReadRate::new(0, now).pay(now, Read::Load, 1_000), now);
    }
}
