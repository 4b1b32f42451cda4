//! How many records a member gets at a time in key order.
//!
//! A member goes on with its poll after the locks have expired, while others get the same keys. So a poll must end well
//! within the lock. The first has one record, and each later one is sized by the time that the last one took.

/// A poll is to take at most one in so many parts of the lock.
const LOCK_PARTS: u64 = 4;

/// A poll has at most so many times the records that the member has finished in one.
const GROWTH: u64 = 8;

/// The size of one session's polls.
#[derive(Debug)]
pub(super) struct PollSize {
    records_max: u64,
    last: Option<Poll>,
}

/// The latest response with records. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
struct Poll {
    sent_ms: u64,
    acknowledged_ms: Option<u64>,
    /// The accepted and rejected records. A release can be quick because no work was done.
    finished: u64,
}

impl Default for PollSize {
    fn default() -> Self {
        Self {
            records_max: 1,
            last: None,
        }
    }
}

impl PollSize {
    /// Notes a response with records.
    pub(super) fn sent(&mut self, now_ms: u64) {
        self.last = Some(Poll {
            sent_ms: now_ms,
            acknowledged_ms: None,
            finished: 0,
        });
    }

    /// Notes acknowledgements, also those that come after their locks have expired.
    pub(super) fn acknowledged(&mut self, now_ms: u64, finished: u64) {
        if let Some(poll) = &mut self.last {
            poll.acknowledged_ms = Some(now_ms);
            poll.finished = poll.finished.saturating_add(finished);
        }
    }

    /// Returns the most records of the next poll. Call it when the member holds none.
    pub(super) fn next(&mut self, lock_ms: u64) -> usize {
        if let Some(poll) = self.last.take() {
            let budget_ms = lock_ms / LOCK_PARTS;
            let took_ms = poll
                .acknowledged_ms
                .map_or(u64::MAX, |at_ms| at_ms.saturating_sub(poll.sent_ms));
            if poll.finished > 0 || took_ms > budget_ms {
                let fitting = poll.finished.saturating_mul(budget_ms) / took_ms.max(1);
                let tried = self.records_max.max(poll.finished.saturating_mul(GROWTH));
                self.records_max = fitting.min(tried).max(1);
            }
        }
        usize::try_from(self.records_max).unwrap_or(usize::MAX)
    }
}
