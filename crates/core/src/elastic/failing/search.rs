//! The search for the record at which a member keeps going back, in one partition.
//!
//! A member that fetches an offset again which it has been sent has gone back to it. A record listener goes back to the
//! record that has failed, and a batch listener to the start of its batch. So each return gets one *portion*, and no more
//! records until the member has shown whether it gets past that:
//!
//! | the member | the suspects | the next portion |
//! |---|---|---|
//! | has gone back to one offset for a while | are unknown | one record |
//! | goes back to the portion's start | are the portion | half of them |
//! | goes back to its end, or to a later suspect | are those from there on | half of them |
//! | goes back twice to a record that it has alone, or once after a long back-off | the record is found | none |
//! | goes back elsewhere | are forgotten | none |
//!
//! While the suspects are unknown, they are at most [`FIRST_SUSPECTS`], and among those that it had at its earliest attempt.
//! A member that does not go back in its usual time gets all records again, so a wrong suspicion costs that time once.
//! Offsets are as on the wire, and moments are monotonic milliseconds.

use crate::cursor::SliceOffset;
use crate::ids::Offset;

/// The second portion of a batch listener has so many records: half of a default poll of a Java consumer.
const FIRST_SUSPECTS: usize = 256;

/// A record is found when the member has gone back to it so often while it had no other.
const FAILURES_ALONE: u8 = 2;

/// Once is enough if an attempt takes so many milliseconds. Another would cost more than the move for a wrong suspicion.
const LONG_CYCLE_MS: u64 = 2_500;

/// A search ends without a result after so many portions.
const PORTIONS_MAX: u32 = 32;

/// A client needs so many milliseconds to show a return: the default wait of the Fetch that it has sent before.
const FETCH_WAIT_MS: u64 = 500;

/// The longest time for which a member is kept to one portion, in milliseconds.
const PATIENCE_MS_MAX: u64 = 120_000;

/// One record of a response, with the value of its ordering key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Suspect {
    pub(super) offset: Offset,
    pub(super) key: Option<Vec<u8>>,
}

/// The records that a member has got for one return.
#[derive(Debug)]
struct Portion {
    /// Ascending, and at least one.
    offsets: Vec<Offset>,
    first_key: Option<Vec<u8>>,
    /// The first offset that was delivered after it.
    next: Option<Offset>,
}

impl Portion {
    fn end(&self) -> Offset {
        self.offsets.last().map_or(0, |last| last + 1)
    }
}

/// Where one connection keeps going back in one partition.
#[derive(Debug)]
pub(super) struct Search {
    /// The offset of its latest return.
    at: Offset,
    /// The end of what was delivered since.
    delivered_to: Offset,
    /// When the first of that was delivered.
    delivered_ms: u64,
    /// When it first went back, and when last.
    pub(super) since_ms: u64,
    returned_ms: u64,
    /// The time from a delivery to the next return.
    cycle_ms: u64,
    /// Whether that time has just grown, as with an exponential back-off.
    is_slowing: bool,
    /// The end of the records that it had when it first certainly went back.
    first_end: Option<Offset>,
    /// When it got the latest portion that it has passed.
    pub(super) passed_ms: Option<u64>,
    portion: Option<Portion>,
    pub(super) portions: u32,
    /// Ascending; empty while they are unknown.
    suspects: Vec<Offset>,
    failures_alone: u8,
    /// Whether its record is known, or cannot be found.
    pub(super) is_over: bool,
}

impl Search {
    /// Begins with a Fetch that seems to go back to an offset.
    pub(super) fn new(at: Offset, now_ms: u64) -> Self {
        Self {
            at,
            delivered_to: at,
            delivered_ms: now_ms,
            since_ms: now_ms,
            returned_ms: now_ms,
            cycle_ms: 0,
            is_slowing: false,
            first_end: None,
            passed_ms: None,
            portion: None,
            portions: 0,
            suspects: Vec::new(),
            failures_alone: 0,
            is_over: false,
        }
    }

    /// Returns whether a Fetch at an offset goes back.
    pub(super) fn is_return(&self, at: Offset) -> bool {
        at < self.delivered_to
    }

    /// Notes a Fetch that [goes back](Self::is_return). Returns the record if that has found it.
    pub(super) fn returned(&mut self, at: Offset, now_ms: u64) -> Option<Suspect> {
        let portion = self.portion.take();
        let has_passed =
            |portion: &Portion| at >= portion.end() && at <= portion.next.unwrap_or(at).max(portion.end());
        let mut found = None;
        if at == self.at {
            let cycle_ms = now_ms.saturating_sub(self.delivered_ms);
            self.is_slowing = self.is_certain() && cycle_ms > self.cycle_ms * 4 / 3 + FETCH_WAIT_MS / 2;
            self.cycle_ms = cycle_ms;
            self.first_end.get_or_insert(self.delivered_to);
            found = portion.and_then(|portion| self.failed_at(portion));
        } else if portion.as_ref().is_some_and(has_passed) || self.suspects.contains(&at) {
            self.suspects.retain(|offset| *offset >= at);
            self.failures_alone = 0;
            self.is_over = false;
            // It may have given a single record up.
            if portion.is_some_and(|portion| portion.offsets.len() > 1 && at >= portion.end()) {
                self.passed_ms = Some(self.delivered_ms);
            }
        } else {
            *self = Self::new(at, now_ms);
        }
        self.at = at;
        self.delivered_to = at;
        self.returned_ms = now_ms;
        self.is_over |= found.is_some() || self.portions >= PORTIONS_MAX;
        found
    }

    fn failed_at(&mut self, portion: Portion) -> Option<Suspect> {
        // It may have failed at the later records, without a commit in between.
        if portion.next.is_some() {
            return None;
        }
        self.suspects = portion.offsets;
        let [offset] = self.suspects[..] else {
            return None;
        };
        self.failures_alone += 1;
        (self.failures_alone >= FAILURES_ALONE || self.cycle_ms >= LONG_CYCLE_MS).then_some(Suspect {
            offset,
            key: portion.first_key,
        })
    }

    /// Notes a response with records from `first` to below `end`.
    pub(super) fn delivered(&mut self, first: Offset, end: Offset, now_ms: u64) {
        if self.is_at_return() {
            self.delivered_ms = now_ms;
        } else if let Some(portion) = &mut self.portion {
            portion.next.get_or_insert(first);
        }
        self.delivered_to = self.delivered_to.max(end);
    }

    /// Notes that the response which was just [delivered](Self::delivered) is a portion.
    pub(super) fn got_portion(&mut self, offsets: Vec<Offset>, first_key: Option<Vec<u8>>) {
        self.portions += 1;
        self.portion = Some(Portion {
            offsets,
            first_key,
            next: None,
        });
    }

    /// Returns whether the connection has got no records since it went back.
    pub(super) fn is_at_return(&self) -> bool {
        self.delivered_to == self.at
    }

    /// Returns whether it has gone back to records that are known to be delivered.
    fn is_certain(&self) -> bool {
        self.first_end.is_some()
    }

    /// Returns whether it may get a portion now, in a group whose keys fail after so many milliseconds.
    pub(super) fn is_due(&self, failing_ms: u64, now_ms: u64) -> bool {
        self.is_certain() && self.is_at_return() && now_ms >= self.since_ms + failing_ms / 2
    }

    /// Returns its place among the searches of one member, the least first. One with suspects is finished before the others
    /// go on, since the member may go back in those only for its sake.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        (
            self.is_over,
            self.suspects.is_empty(),
            self.portions,
            self.since_ms,
        )
    }

    /// Returns the number of records in its next portion.
    pub(super) fn portion_len(&self) -> usize {
        let offsets_left = self.first_end.and_then(|end| usize::try_from(end - self.at).ok());
        match (self.suspects.len(), offsets_left) {
            _ if self.is_over || self.portions == 0 => 1,
            (0, None | Some(0)) => FIRST_SUSPECTS,
            (0, Some(offsets)) => offsets.div_ceil(2).min(FIRST_SUSPECTS),
            (suspects, _) => suspects.div_ceil(2),
        }
    }

    /// Returns the end of its portion, once that is delivered.
    pub(super) fn portion_end(&self) -> Option<Offset> {
        self.portion.as_ref().map(Portion::end)
    }

    /// Returns within how many milliseconds after a delivery the member would go back again.
    pub(super) fn patience_ms(&self) -> u64 {
        let halves = if self.is_slowing { 5 } else { 3 };
        (self.cycle_ms * halves / 2 + FETCH_WAIT_MS).clamp(2 * FETCH_WAIT_MS, PATIENCE_MS_MAX)
    }

    /// Returns whether the member has gone back so lately that it may still be failing.
    pub(super) fn is_going_back(&self, now_ms: u64) -> bool {
        now_ms < self.returned_ms + 3 * self.patience_ms()
    }

    /// Returns whether it has certainly gone back, and may still be failing.
    pub(super) fn is_stalled(&self, now_ms: u64) -> bool {
        self.is_certain() && self.is_going_back(now_ms)
    }

    /// Returns the log offset to which it goes back, if it [is stalled](Self::is_stalled).
    pub(super) fn stalled_at(&self, now_ms: u64) -> Option<Offset> {
        let at = SliceOffset::from_wire(self.at).filter(|_| self.is_stalled(now_ms));
        at.map(SliceOffset::offset)
    }

    /// Returns whether the member has stopped going back: it has `committed` the record, or has let more time pass than an
    /// application does between two attempts.
    pub(super) fn has_expired(&self, committed: Option<Offset>, now_ms: u64) -> bool {
        !self.is_going_back(now_ms)
            && (committed > Some(self.at) || now_ms >= self.returned_ms + PATIENCE_MS_MAX)
    }
}
