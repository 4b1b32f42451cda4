//! The longest recent time between two fetches of a member that sends them only when its application polls.

/// All moments are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::elastic) struct PollGaps {
    fetched_ms: Option<u64>,
    committed_ms: u64,
    /// The longest gap before the latest commit, and since.
    before_ms: u64,
    since_ms: u64,
}

impl PollGaps {
    pub(in crate::elastic) fn fetched(&mut self, now_ms: u64) {
        let earlier_ms = self.fetched_ms.replace(now_ms).unwrap_or(now_ms);
        self.since_ms = self.since_ms.max(now_ms.saturating_sub(earlier_ms));
    }

    pub(super) fn committed(&mut self, now_ms: u64) {
        if std::mem::replace(&mut self.committed_ms, now_ms) != now_ms {
            self.before_ms = std::mem::take(&mut self.since_ms);
        }
    }

    /// Returns the longest gap since the commit before the latest; `None` if the member's fetches show no polls.
    pub(in crate::elastic) fn longest_ms(&self, now_ms: u64) -> Option<u64> {
        Some(
            now_ms
                .saturating_sub(self.fetched_ms?)
                .max(self.before_ms)
                .max(self.since_ms),
        )
    }
}
