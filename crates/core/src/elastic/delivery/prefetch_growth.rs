//! Measures whether a reader under a rate limit gets records faster than its application processes them.
//!
//! A client that prefetches takes all that the limit allows. Only its commits show the application: each leaves more
//! records uncommitted than the one before. A commit that merely comes late leaves the same number every time.

/// Two commits are compared if they are at least so many milliseconds apart.
const WINDOW_MS_MIN: u64 = 4_000;

/// Records that have waited for fewer milliseconds may be the batch in work.
const WAITED_MS_MIN: u64 = 1_000;

/// What a commit has left of the delivered records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Remainder {
    pub(super) records: u64,
    /// How long ago the oldest of them was delivered, in milliseconds.
    pub(super) waited_ms: u64,
}

/// The growth of one reader's prefetched records.
#[derive(Debug, Default)]
pub(super) struct PrefetchGrowth {
    /// When the commit was seen that the next is compared with, and the records that it left.
    baseline: Option<(u64, u64)>,
    records_per_second: f64,
}

impl PrefetchGrowth {
    /// Notes a commit at a time in monotonic milliseconds.
    pub(super) fn committed(&mut self, now_ms: u64, left: Remainder) {
        if left.waited_ms < WAITED_MS_MIN {
            self.records_per_second = 0.0;
        }
        if let Some((since_ms, before)) = self.baseline {
            let window_ms = now_ms.saturating_sub(since_ms);
            if window_ms < WINDOW_MS_MIN {
                return;
            }
            if left.waited_ms >= WAITED_MS_MIN {
                // One record may be in work.
                let added = left.records.saturating_sub(before + 1);
                self.records_per_second = added as f64 * 1e3 / window_ms as f64;
            }
        }
        self.baseline = Some((now_ms, left.records));
    }

    /// Returns how many more records a second were delivered than processed; 0 until a commit has shown that.
    pub(super) fn records_per_second(&self) -> f64 {
        self.records_per_second
    }
}
