//! Tells a record that fails by itself from an outage, in which all records of a partition fail.
//!
//! A record fails by itself if another was delivered and accepted after its first failure. Without that evidence only a few
//! records in a row become dead letters. The others are *spared*: they repeat their last delivery, one record at a time, until
//! a member accepts any. All of this is volatile, so a restart allows a few more letters.

use std::collections::BTreeMap;

use crate::ids::Offset;

/// The time between two deliveries of spared records of one partition.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// A count of failures, which orders deliveries and failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u64);

#[derive(Debug, Default)]
pub(super) struct Outage {
    now: Moment,
    /// The latest delivery of a record that was then accepted.
    worked_at: Moment,
    first_failures: BTreeMap<Offset, Moment>,
    /// Records that were given up without evidence since the last accepted one.
    letters: u64,
    /// When the retry delay of each spared record ends, in monotonic milliseconds.
    spared: BTreeMap<Offset, u64>,
}

impl Outage {
    pub(super) fn now(&self) -> Moment {
        self.now
    }

    pub(super) fn spared(&self) -> usize {
        self.spared.len()
    }

    pub(super) fn note_failure(&mut self, offset: Offset) {
        self.now.0 += 1;
        self.first_failures.entry(offset).or_insert(self.now);
    }

    /// Notes that a record has failed while its member accepted a later one of the same request.
    pub(super) fn note_lone_failure(&mut self, offset: Offset) {
        self.first_failures.insert(offset, Moment::default());
    }

    /// Ends an outage. Returns the spared records, each with the end of its retry delay.
    pub(super) fn note_success(&mut self, delivered_at: Moment) -> BTreeMap<Offset, u64> {
        (self.worked_at, self.letters) = (self.worked_at.max(delivered_at), 0);
        std::mem::take(&mut self.spared)
    }

    /// Decides on a record at the delivery limit. Returns the time of its next delivery; `None` if it is given up.
    pub(super) fn spare(
        &mut self,
        offset: Offset,
        letters_max: u64,
        now_ms: u64,
        backoff_ms: u64,
    ) -> Option<u64> {
        if self
            .first_failures
            .get(&offset)
            .is_some_and(|at| *at <= self.worked_at)
        {
            return None;
        }
        if self.letters < letters_max {
            self.letters += 1;
            return None;
        }
        self.spared.insert(offset, now_ms + backoff_ms);
        Some(now_ms + backoff_ms.max(PROBE_INTERVAL_MS * self.spared.len() as u64))
    }

    pub(super) fn forget(&mut self, offset: Offset) {
        if self.first_failures.remove(&offset).is_some() {
            self.spared.remove(&offset);
        }
    }
}
