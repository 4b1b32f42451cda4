//! What the requests of one member show of why it has not committed a record.
//!
//! An application that pauses a partition, as for a retry topic, keeps its first record uncommitted through every restart. It
//! differs from one that fails at the record in that it stops fetching the partition, and lives on. If that is taken for a
//! failure, a good record is skipped. If a failure is taken for a pause, the record comes again, as on Kafka.

use std::collections::BTreeMap;

use crate::elastic::delivery::span::{Span, Spans};
use crate::group::Connection;
use crate::group::model::TopicPartition;
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;

/// A member has stopped fetching a partition so long after its last Fetch has timed out, in milliseconds.
const SILENCE_MS: u64 = 1_000;

/// The last heartbeat of a member that exceeds `max.poll.interval.ms` is within so many milliseconds of that.
const NOTICE_MS: u64 = 5_000;

/// Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Conduct {
    /// Its `max.poll.interval.ms`.
    poll_interval_ms: u64,
    /// The connection of its latest group request, while that is open.
    connection: Option<Connection>,
    /// When that request came.
    seen_ms: u64,
    partitions: BTreeMap<TopicPartition, Fetches>,
    /// Whether it has committed a record since it began to fetch its latest partition.
    pub(super) has_progress: bool,
    /// When it last committed a record, and when it first got records after that.
    committed_ms: Option<u64>,
    served_ms: Option<u64>,
    /// The one record that it got while it had no other, unless it has committed or soon got more.
    single: Option<Single>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Fetches {
    /// When the latest one was looked at.
    looked_ms: u64,
    /// When it times out.
    until_ms: u64,
    /// When one last got records.
    delivered_ms: u64,
}

#[derive(Debug)]
struct Single {
    tp: TopicPartition,
    span: Span,
    delivered_ms: u64,
    /// It got no other record before this time.
    alone_until_ms: u64,
}

impl Conduct {
    /// Notes a group request.
    pub(super) fn seen(&mut self, now_ms: u64, connection: Connection, poll_interval_ms: u64) {
        self.seen_ms = now_ms;
        self.connection = Some(connection);
        self.poll_interval_ms = poll_interval_ms;
    }

    pub(super) fn connection_closed(&mut self, connection: Connection) {
        self.connection.take_if(|own| *own == connection);
    }

    pub(super) fn retain_partitions(&mut self, is_kept: impl Fn(TopicPartition) -> bool) {
        self.partitions.retain(|tp, _| is_kept(*tp));
        self.single.take_if(|single| !is_kept(single.tp));
    }

    /// Notes one partition of a Fetch that waits until `until_ms`.
    pub(super) fn fetched(&mut self, now_ms: u64, tp: TopicPartition, until_ms: u64) {
        self.has_progress &= self.partitions.contains_key(&tp);
        let fetches = self.partitions.entry(tp).or_default();
        fetches.looked_ms = now_ms;
        fetches.until_ms = until_ms.max(now_ms);
    }

    /// Notes that the latest Fetch of a partition gets records.
    pub(super) fn delivered(&mut self, tp: TopicPartition) {
        if let Some(fetches) = self.partitions.get_mut(&tp) {
            fetches.delivered_ms = fetches.looked_ms;
            self.served_ms.get_or_insert(fetches.looked_ms);
            self.single
                .take_if(|single| fetches.looked_ms < single.alone_until_ms);
        }
    }

    /// Notes that the record of that Fetch is the member's only one, and stays so until `alone_until_ms`.
    pub(super) fn delivered_alone(&mut self, tp: TopicPartition, span: Span, alone_until_ms: u64) {
        self.single = self.partitions.get(&tp).map(|fetches| Single {
            tp,
            span,
            delivered_ms: fetches.looked_ms,
            alone_until_ms,
        });
    }

    /// Notes the commit of a record.
    pub(super) fn committed(&mut self, now_ms: u64) {
        (self.committed_ms, self.served_ms) = (Some(now_ms), None);
        self.has_progress = true;
        self.single = None;
    }

    /// Returns for how many milliseconds a member with records has committed none, if that is its `max.poll.interval.ms`.
    ///
    /// This is the client's own limit, not the estimator's stall. A consumer that hangs at its first record of an
    /// unsplit partition leaves the group by it, without ever having shown a commit interval.
    pub(super) fn timed_out_ms(&self, now_ms: u64) -> Option<u64> {
        let held_ms = now_ms.saturating_sub(self.served_ms.or(self.committed_ms)?);
        // A timer may have committed once more after the last poll.
        let is_over = (1..=held_ms + COMMIT_INTERVAL_ASSUMED_MS).contains(&self.poll_interval_ms);
        (is_over && held_ms > COMMIT_INTERVAL_ASSUMED_MS).then_some(held_ms)
    }

    /// Returns those of a departed member's uncommitted records at which it may have failed.
    pub(super) fn blame(mut self, now_ms: u64, mut held: Spans, session_expired: bool) -> Spans {
        // It has left before any later record could have taken it too long.
        if let Some(single) = self.single.take()
            && held.contains_key(&single.tp)
            && self.has_timed_out(now_ms, single.delivered_ms)
            && self.seen_ms + NOTICE_MS < single.alone_until_ms + self.poll_interval_ms
        {
            return [(single.tp, single.span)].into();
        }
        // A client also stops fetching while it works through many records, and a search among those skips none.
        held.retain(|tp, span| span.count > 1 || !self.has_paused(now_ms, *tp, session_expired));
        held
    }

    /// Returns whether it had stopped fetching a partition, and lived on.
    pub(super) fn has_paused(&self, now_ms: u64, tp: TopicPartition, session_expired: bool) -> bool {
        let Some(fetches) = self.partitions.get(&tp) else {
            return false;
        };
        let silent_from_ms = fetches.until_ms + SILENCE_MS;
        let has_died = session_expired || self.connection.is_none();
        let alive_ms = if has_died { self.seen_ms } else { now_ms };
        let mut all = self.partitions.values();
        all.any(|other| other.looked_ms > silent_from_ms)
            || (alive_ms > silent_from_ms && !self.has_timed_out(now_ms, fetches.delivered_ms))
    }

    /// Returns whether its heartbeats end just when a poll at this time has taken it too long.
    fn has_timed_out(&self, now_ms: u64, polled_ms: u64) -> bool {
        let timeout_ms = polled_ms + self.poll_interval_ms;
        now_ms + SILENCE_MS >= timeout_ms && self.seen_ms.abs_diff(timeout_ms) <= NOTICE_MS
    }
}
