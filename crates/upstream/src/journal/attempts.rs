//! How this node's latest writes to the topics of the state have ended.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::LEASE;
use crate::{Failure, lock};

/// No step of a takeover lies for so long between two writes.
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Latest {
    stored_at: Option<Instant>,
    /// Whether a later write has begun.
    is_outstanding: bool,
    failure: Option<Failure>,
}

/// The latest write to each partition, by its topic's name and its index.
#[derive(Default)]
pub(crate) struct Attempts(Mutex<BTreeMap<(String, i32), Latest>>);

impl Attempts {
    fn with<T>(&self, topic: &str, index: i32, work: impl FnOnce(&mut Latest) -> T) -> T {
        work(lock(&self.0).entry((topic.to_owned(), index)).or_default())
    }

    pub(super) fn begin(&self, topic: &str, index: i32) {
        self.with(topic, index, |latest| latest.is_outstanding = true);
    }

    pub(super) fn end(&self, topic: &str, index: i32, now: Instant, failure: Option<Failure>) {
        self.with(topic, index, |latest| {
            if failure.is_none() {
                latest.stored_at = Some(now);
                latest.is_outstanding = false;
            }
            latest.failure = failure;
        });
    }

    /// Returns why this node does not write a partition; `None` if it does, or is between two writes of a takeover.
    pub(crate) fn obstacle(&self, topic: &str, index: i32, now: Instant) -> Option<String> {
        self.with(topic, index, |latest| {
            let pause = if latest.is_outstanding { LEASE } else { PAUSE_MAX };
            if latest.stored_at.is_some_and(|at| now < at + pause) {
                return None;
            }
            Some(match &latest.failure {
                Some(failure) => failure.to_string(),
                None if latest.is_outstanding => "Kafka does not respond to its write".to_owned(),
                None => "it cannot read the state, or cannot write the directory".to_owned(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::ErrorCode;

    use super::*;

    #[test]
    fn a_node_is_stuck_once_a_write_outlasts_its_lease_or_none_follows_for_a_minute() {
        let attempts = Attempts::default();
        let now = Instant::now();
        let is_stuck_after = |time| attempts.obstacle("t", 0, now + time).is_some();
        assert!(is_stuck_after(Duration::ZERO));
        attempts.begin("t", 0);
        attempts.end("t", 0, now, None);
        assert_eq!([LEASE, PAUSE_MAX].map(is_stuck_after), [false, true]);
        attempts.begin("t", 0);
        assert_eq!([LEASE / 2, LEASE].map(is_stuck_after), [false, true]);
        attempts.end("t", 0, now, Some(Failure::Rejected(ErrorCode::InvalidTimestamp)));
        let why = attempts.obstacle("t", 0, now + LEASE).unwrap();
        assert!(why.contains("clock"), "{why}");
    }
}
