//! Whether the bounds and the cached batches of one partition are recent enough for a client's Fetch.
//!
//! A leader *confirms* a partition by a response with its bounds, under the known topic id and leader epoch. The age of
//! a confirmation counts from when its request was sent.

use std::time::Duration;

use anabranch_core::ids::Offset;
use tokio::time::Instant;

/// The age of the oldest confirmation that a Fetch is served with. At half of it the next one is requested.
const AGE_MAX: Duration = Duration::from_secs(1);

/// A leader that does not respond is asked for so long after the last Fetch.
const WANTED_FOR: Duration = Duration::from_secs(10);

/// After a loss of records, no Fetch above the first lost offset is served for so long. By then a heartbeat has told the
/// members of groups to join again. They would otherwise reset their positions, or read new records out of order.
const LOSS_PAUSE: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug)]
struct Wanted {
    /// The request must be sent at this time or later.
    sent_at: Instant,
    since: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Freshness {
    confirmed_at: Option<Instant>,
    /// The highest base offset of a forwarded write, and when the last write was acknowledged.
    written: Option<(Offset, Instant)>,
    wanted: Option<Wanted>,
    /// The first offset of the last loss, and when it was found.
    lost: Option<(Offset, Instant)>,
}

impl Freshness {
    pub(super) fn note_written(&mut self, now: Instant, base_offset: Offset) {
        let highest = self
            .written
            .map_or(base_offset, |(offset, _)| offset.max(base_offset));
        self.written = Some((highest, now));
    }

    /// Checks a Fetch that arrived at `arrived`. Returns `None` if it may be served, and otherwise since when the
    /// leader owes a confirmation. A Fetch that `needs_latest` accepts none from before its arrival.
    pub(super) fn check(
        &mut self,
        arrived: Instant,
        last_stable: Offset,
        needs_latest: bool,
    ) -> Option<Instant> {
        let before = |age| arrived.checked_sub(age).unwrap_or(arrived);
        let needed = match self.written {
            _ if needs_latest => arrived,
            Some((offset, at)) if offset >= last_stable => at.clamp(before(AGE_MAX), arrived),
            _ => before(AGE_MAX),
        };
        self.want(arrived, needed.max(before(AGE_MAX / 2)));
        self.wanted
            .filter(|_| self.confirmed_at < Some(needed))
            .map(|wanted| wanted.since)
    }

    pub(super) fn note_lost(&mut self, now: Instant, from: Offset) {
        self.lost = Some((from, now));
    }

    /// Returns since when a Fetch at `offset` is held back after a loss; `None` if it is not.
    pub(super) fn paused_since(&self, now: Instant, offset: Offset) -> Option<Instant> {
        let (from, at) = self.lost?;
        (offset > from && now < at + LOSS_PAUSE).then_some(at)
    }

    /// Voids the last confirmation, after a sign of another leader or topic.
    pub(super) fn revoke(&mut self, now: Instant) {
        self.confirmed_at = None;
        self.want(now, now);
    }

    fn want(&mut self, now: Instant, sent_at: Instant) {
        if self.confirmed_at < Some(sent_at) {
            let wanted = self.wanted.get_or_insert(Wanted { sent_at, since: now });
            wanted.sent_at = wanted.sent_at.max(sent_at);
        }
    }

    /// Returns whether the leader is to be asked.
    pub(super) fn is_wanted(&mut self, now: Instant) -> bool {
        self.wanted.take_if(|wanted| wanted.sent_at + WANTED_FOR < now);
        self.wanted.is_some()
    }

    /// Takes the response to a request of `sent_at`. Returns whether a Fetch may be waiting for it.
    pub(super) fn confirm(&mut self, now: Instant, sent_at: Instant) -> bool {
        self.confirmed_at = self.confirmed_at.max(Some(sent_at));
        let wanted = self.wanted.take();
        self.wanted = wanted
            .filter(|wanted| wanted.sent_at > sent_at)
            .map(|wanted| Wanted { since: now, ..wanted });
        wanted.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock() -> impl Fn(u64) -> Instant {
        let zero = Instant::now() + AGE_MAX;
        move |ms| zero + Duration::from_millis(ms)
    }

    #[test]
    fn a_loss_pauses_the_readers_that_are_beyond_it() {
        let (at, mut freshness) = (clock(), Freshness::default());
        freshness.note_lost(at(0), 9);
        let paused =
            [(10, 9), (10, 10), (8_000, 10)].map(|(ms, offset)| freshness.paused_since(at(ms), offset));
        assert_eq!(paused, [None, Some(at(0)), None]);
    }

    #[test]
    fn a_confirmation_lasts_a_second_and_is_renewed_before_that() {
        let (at, mut freshness) = (clock(), Freshness::default());
        assert_eq!(freshness.check(at(0), 9, false), Some(at(0)));
        assert!(freshness.confirm(at(300), at(0)));
        assert_eq!(freshness.check(at(400), 9, false), None);
        assert!(!freshness.is_wanted(at(400)));
        assert_eq!(freshness.check(at(600), 9, false), None);
        assert!(freshness.is_wanted(at(600)));
        assert_eq!(freshness.check(at(1_001), 9, false), Some(at(600)));
        assert!(!freshness.is_wanted(at(20_000)));
    }

    #[test]
    fn a_write_needs_bounds_that_cover_it_or_were_requested_after_it() {
        let (at, mut freshness) = (clock(), Freshness::default());
        freshness.confirm(at(0), at(0));
        freshness.note_written(at(10), 9);
        assert_eq!(freshness.check(at(20), 12, false), None);
        freshness.confirm(at(20), at(5));
        assert!(freshness.check(at(20), 9, false).is_some());
        freshness.confirm(at(40), at(21));
        freshness.note_written(at(30), 12);
        assert_eq!(
            freshness.check(at(20), 9, false),
            None,
            "later writes do not hold it up"
        );
    }
}
