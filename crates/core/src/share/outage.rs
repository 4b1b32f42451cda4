//! Tells a record that fails by itself from an outage, in which all records of a partition fail.
//!
//! A record fails by itself if another was delivered and accepted after its first failure. Without that evidence only a few
//! records in a row become dead letters. The others are *spared*: they repeat their last delivery, one record at a time, until
//! a member accepts any.
//!
//! A rejected record must not be delivered again. So after many rejections in a row the partition is *slowed* instead: it
//! delivers single records, with growing pauses. All of this is volatile, so a restart allows a few more letters.

use std::collections::BTreeMap;

use super::ShareSettings;
use crate::ids::Offset;

/// The time between two deliveries of spared records of one partition.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// Each pause of a slowed partition is one such interval longer, up to this.
const PAUSE_MS_MAX: u64 = 60_000;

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
    rejections: Rejections,
}

/// The rejections since the last accepted record.
#[derive(Debug, Default)]
struct Rejections {
    count: u64,
    pause_ms: u64,
    paused_until_ms: Option<u64>,
}

impl Outage {
    pub(super) fn now(&self) -> Moment {
        self.now
    }

    pub(super) fn spared(&self) -> usize {
        self.spared.len()
    }

    pub(super) fn note_rejection(&mut self) {
        self.rejections.count += 1;
    }

    pub(super) fn is_slowed(&self, settings: &ShareSettings) -> bool {
        settings.dead_letter_topic.is_some() && self.rejections.count >= settings.outage_rejections_max
    }

    /// Returns the most records that may be locked now.
    pub(super) fn locks_max(&self, settings: &ShareSettings) -> usize {
        if self.is_slowed(settings) {
            usize::from(self.paused_until_ms().is_none())
        } else {
            usize::MAX
        }
    }

    pub(super) fn paused_until_ms(&self) -> Option<u64> {
        self.rejections.paused_until_ms
    }

    pub(super) fn begin_pause(&mut self, now_ms: u64) {
        self.rejections.pause_ms = PAUSE_MS_MAX.min(self.rejections.pause_ms + PROBE_INTERVAL_MS);
        self.rejections.paused_until_ms = Some(now_ms + self.rejections.pause_ms);
    }

    /// Returns whether a pause has ended now.
    pub(super) fn end_pause(&mut self, now_ms: u64) -> bool {
        self.rejections
            .paused_until_ms
            .take_if(|until_ms| *until_ms <= now_ms)
            .is_some()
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
        self.rejections = Rejections::default();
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
