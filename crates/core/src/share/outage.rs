//! Tells records that fail by themselves from an outage, in which most records of a partition fail.
//!
//! Each accepted record outweighs three that had begun to fail before it was delivered. Once all of those are outweighed,
//! they fail by themselves. Without that evidence only a few records become dead letters at the delivery limit. The others
//! are *spared*: they repeat their last delivery, one record at a time.
//!
//! A rejection is the application's own verdict, and always makes a letter. Only a group that asks for it is *slowed* after
//! many in a row: it gets single records, with growing pauses. All of this is volatile, so a restart allows a few more letters.

use std::collections::BTreeMap;

use super::ShareSettings;
use crate::ids::Offset;
use crate::limits::DEAD_LETTERS_PER_SUCCESS_MAX;

/// The time between two deliveries of spared records of one partition.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// Each pause of a slowed partition is one such interval longer, up to this.
const PAUSE_MS_MAX: u64 = 60_000;

/// So many rejections in a row are reported for a group that has no limit.
const REJECTIONS_REPORTED: u64 = 100;

/// A count of the records that have failed, which orders deliveries and failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(u64);

/// Records that a member has accepted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accepted {
    pub(super) records: u64,
    /// The member began to work on them after this.
    pub(super) delivered_at: Moment,
    /// Whether they had failed before.
    pub(super) is_retry: bool,
}

#[derive(Debug, Default)]
pub(super) struct Outage {
    now: Moment,
    /// Accepted records outweigh the failures up to this.
    outweighed: Moment,
    /// The latest delivery of an accepted record before which all failures are outweighed.
    worked_at: Moment,
    first_failures: BTreeMap<Offset, Moment>,
    /// Records that were given up without evidence since `worked_at` last rose.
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

    /// Returns the rejections since the last accepted record, if they have reached the group's threshold.
    pub(super) fn rejected_in_a_row(&self, settings: &ShareSettings) -> Option<u64> {
        let threshold = settings.outage_rejections_max.unwrap_or(REJECTIONS_REPORTED);
        Some(self.rejections.count)
            .filter(|count| settings.dead_letter_topic.is_some() && *count >= threshold)
    }

    pub(super) fn is_slowed(&self, settings: &ShareSettings) -> bool {
        settings.outage_rejections_max.is_some() && self.rejected_in_a_row(settings).is_some()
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
        self.first_failures.entry(offset).or_insert_with(|| {
            self.now.0 += 1;
            self.now
        });
    }

    /// Notes that a record has been a dead letter before, and so needs no evidence to become one again.
    pub(super) fn note_redriven(&mut self, offset: Offset) {
        self.first_failures.insert(offset, Moment::default());
    }

    /// Notes accepted records. If the outage may be over, returns the spared records, each with the end of its retry delay.
    pub(super) fn note_success(&mut self, accepted: Accepted) -> BTreeMap<Offset, u64> {
        self.rejections = Rejections::default();
        let weight = accepted.records * DEAD_LETTERS_PER_SUCCESS_MAX as u64;
        let reach = accepted.delivered_at.min(Moment(self.outweighed.0 + weight));
        self.outweighed = self.outweighed.max(reach);
        if (self.worked_at.0 + 1..=self.outweighed.0).contains(&accepted.delivered_at.0) {
            self.worked_at = accepted.delivered_at;
            self.letters = 0;
        } else if !accepted.is_retry {
            return BTreeMap::new();
        }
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
