//! The two clocks that the engine goes by.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anabranch_core::ids::Now;
use tokio::sync::Notify;

/// The time by which a test has advanced the monotonic clock of a broker. Outside tests it stays zero.
#[derive(Debug, Default)]
pub(crate) struct SkippedTime {
    total_ms: AtomicU64,
    grown: Notify,
}

impl SkippedTime {
    /// Skips more time, and wakes the tasks in [`Clock::sleep_until`].
    pub(crate) fn add(&self, time: Duration) {
        self.total_ms.fetch_add(millis(time), Ordering::SeqCst);
        self.grown.notify_waiters();
    }

    fn total(&self) -> Duration {
        Duration::from_millis(self.total_ms.load(Ordering::SeqCst))
    }
}

/// Reads the time for the core, which has no clock of its own.
#[derive(Debug)]
pub(crate) struct Clock {
    start: Instant,
    pub(crate) skipped: Arc<SkippedTime>,
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self::with_skipped(Arc::default())
    }

    /// Returns a clock that is ahead by the skipped time, which the shards of a node share.
    pub(crate) fn with_skipped(skipped: Arc<SkippedTime>) -> Self {
        Self {
            start: Instant::now(),
            skipped,
        }
    }

    /// Now, monotonic and by the wall.
    pub(crate) fn now(&self) -> Now {
        Now {
            mono_ms: millis(self.start.elapsed() + self.skipped.total()),
            wall_ms: wall_ms(),
        }
    }

    /// The instant of a monotonic time of the core.
    pub(crate) fn instant(&self, mono_ms: u64) -> tokio::time::Instant {
        let far = Duration::from_secs(365 * 24 * 3_600);
        let after = Duration::from_millis(mono_ms).min(self.start.elapsed() + far);
        tokio::time::Instant::from_std(self.start + after - self.skipped.total())
    }

    /// Sleeps until a monotonic time of the core. Skipped time counts.
    pub(crate) async fn sleep_until(&self, mono_ms: u64) {
        loop {
            // Created before the skipped time is read, so that no skip is missed.
            let grown = self.skipped.grown.notified();
            if tokio::time::timeout_at(self.instant(mono_ms), grown)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Sleeps for a duration. Skipped time counts.
    pub(crate) async fn sleep(&self, time: Duration) {
        self.sleep_until(self.now().mono_ms.saturating_add(millis(time)))
            .await;
    }
}

/// Milliseconds since 1970 UTC; 0 if the clock is set before that.
pub(crate) fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Sixteen bytes that nobody can foresee: ids of topics, members and so on.
pub(crate) fn fresh_id() -> [u8; 16] {
    let mut id = [0; 16];
    // The system's generator fails only where the system cannot run a server anyway.
    getrandom::fill(&mut id).expect("the operating system gives random bytes");
    id
}
