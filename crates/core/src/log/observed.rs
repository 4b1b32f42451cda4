//! The bounds of a log that another cluster stores (upstream mode).

use super::{Log, OFFSET_MAX};
use crate::ids::Offset;

/// The bounds of a partition, as its leader reported them. Each is at least the one before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObservedBounds {
    /// The log start offset.
    pub start: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The highest offset that the leader is known to accept in a Fetch.
    pub end: Offset,
}

impl ObservedBounds {
    /// Returns the later of each bound. Reports of several requests arrive in any order.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        let start = self.start.max(other.start).clamp(0, OFFSET_MAX);
        let last_stable = self.last_stable.max(other.last_stable).clamp(start, OFFSET_MAX);
        let high_watermark = self
            .high_watermark
            .max(other.high_watermark)
            .clamp(last_stable, OFFSET_MAX);
        Self {
            start,
            last_stable,
            high_watermark,
            end: self.end.max(other.end).clamp(high_watermark, OFFSET_MAX),
        }
    }
}

impl Log {
    /// Replaces the bounds. Such a log has no leader epoch: ours and the other cluster's would contradict each other.
    pub(crate) fn observe(&mut self, bounds: ObservedBounds) {
        let bounds = bounds.merged(ObservedBounds::default());
        if bounds.high_watermark < self.high_watermark {
            self.forget_recordless();
        }
        (self.start, self.decided_start) = (bounds.start, bounds.start);
        (self.high_watermark, self.next_offset) = (bounds.high_watermark, bounds.end);
        self.observed_stable = Some(bounds.last_stable);
        self.epochs = super::LeaderEpochs::NONE;
        self.has_unknown_bounds = false;
    }

    /// Lets the log seem to have one record until its leader reports. If it looked empty, a split could skip it.
    pub(crate) fn observe_unknown(&mut self) {
        self.observe(ObservedBounds {
            last_stable: 1,
            ..ObservedBounds::default()
        });
        self.has_unknown_bounds = true;
    }

    /// Returns whether another cluster stores the log, and its leader has not reported yet.
    pub fn has_unknown_bounds(&self) -> bool {
        self.has_unknown_bounds
    }
}
