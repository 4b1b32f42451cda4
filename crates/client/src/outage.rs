//! Logins that keep failing: the pauses between the attempts, and when the failures count as lasting.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tokio::time::Instant;

use crate::ErrorKind;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Failures that are further apart than this are not one outage.
const OUTAGE_GAP: Duration = Duration::from_secs(10);

/// An outage is reported after this time.
const OUTAGE_MIN: Duration = Duration::from_secs(30);

/// The failures since the last success.
pub(crate) struct Outage {
    began_at: Instant,
    failed_at: Instant,
    reason: String,
    backoff: Duration,
    next_attempt_at: Instant,
}

impl Outage {
    /// Continues an `earlier` outage with a failure at `now`, or begins one.
    pub(crate) fn after_failure(earlier: Option<Self>, reason: &str, now: Instant) -> Self {
        let ongoing = earlier.filter(|outage| outage.is_ongoing(now));
        let mut outage = Self {
            began_at: ongoing.as_ref().map_or(now, |outage| outage.began_at),
            failed_at: now,
            reason: reason.to_owned(),
            backoff: ongoing.map_or(BACKOFF_MIN, |outage| outage.backoff),
            next_attempt_at: now,
        };
        outage.postpone(now);
        outage
    }

    /// Returns whether a failure at `now` would belong to this outage.
    pub(crate) fn is_ongoing(&self, now: Instant) -> bool {
        now < self.failed_at + OUTAGE_GAP
    }

    /// Returns the time from the first failure to the last.
    pub(crate) fn duration(&self) -> Duration {
        self.failed_at.duration_since(self.began_at)
    }

    /// Returns whether the failures have gone on for 30 s up to `now`.
    pub(crate) fn is_lasting(&self, now: Instant) -> bool {
        self.duration() >= OUTAGE_MIN && self.is_ongoing(now)
    }

    /// Allows one attempt after each pause, and gives the others the last failure.
    pub(crate) fn admit(&mut self, now: Instant) -> Result<(), ErrorKind> {
        if now < self.next_attempt_at {
            return Err(ErrorKind::LoginInterrupted(self.reason.clone()));
        }
        self.backoff = (2 * self.backoff).min(BACKOFF_MAX);
        self.postpone(now);
        Ok(())
    }

    fn postpone(&mut self, now: Instant) {
        let jitter = (RandomState::new().hash_one(now) % 1_000) as f64 / 2_000.0;
        self.next_attempt_at = now + self.backoff.mul_f64(0.5 + jitter);
    }
}
