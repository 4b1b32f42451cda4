//! `group defer`: the *keepers* read the records from a boundary on, while the other members drain the backlog below it.
//!
//! ```text
//!            defer         all have revoked                the backlog is committed      all have revoked
//! planner ---------> pause ----------------> fixed layout -------------------------> pause ----------------> planner
//!    ^                 |                           ^                                   |
//!    '--- after 15 s --'                           '----------- after 15 s ------------'
//! ```
//!
//! The boundaries and the number of keepers are in the cursors ([`crate::ordering::Deferral`]), and the roles follow from
//! who holds which slots. Everything here is volatile. A restart in a pause is like its timeout: the members get back
//! what they had.
//!
//! - Here: the pause, and what the planning rounds have seen of both lags.
//! - `conditions`: which groups may defer, and which partitions get a boundary.
//! - `layout`: who is to read which slots.
//! - `sources` and `moves`: the layout's view of a group, and the moves that follow from it.
//! - `report` and `status`: what operators are told.
//!
//! The steps of a round are in `coordinator::deferral`.

mod conditions;
mod layout;
mod moves;
pub(crate) mod report;
mod sources;
mod status;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use conditions::{Lags, Start, boundaries, stored_keepers};
pub(crate) use sources::{Authority, Goal, Sources};
pub(crate) use status::report;

use report::NotDeferred;

use super::{MemberId, Snapshot};

/// A pause is given up after so long. [`NotDeferred::NotRevoked`] names this time.
const PAUSE_MS_MAX: u64 = 15_000;

/// The wait after an end that was given up. It doubles with each further one, up to [`RETRY_DOUBLINGS_MAX`] times.
const RETRY_MS: u64 = 60_000;
const RETRY_DOUBLINGS_MAX: u32 = 4;

/// The rest of a backlog may be delivered and uncommitted for so long before its members get new records too.
const UNCOMMITTED_MS_MAX: u64 = 60_000;

/// The lag of the new records is compared between windows of this length.
const WINDOW_MS: u64 = 10_000;

/// The groups that defer, or whose start has failed. All times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Deferrals {
    groups: BTreeMap<String, GroupDeferral>,
}

#[derive(Debug, Default)]
struct GroupDeferral {
    pause: Option<Pause>,
    failure: Option<NotDeferred>,
    failed_ends: u32,
    next_end_ms: u64,
    /// The records of a backlog that is all delivered, and since when that number has not changed.
    uncommitted: Option<(u64, u64)>,
    trend: Trend,
}

/// The wait until no member reads the partitions whose slot scheme is to change.
#[derive(Clone, Debug)]
pub(crate) struct Pause {
    /// `None` at the end of a deferral.
    pub(crate) start: Option<Start>,
    pub(crate) until_ms: u64,
}

/// Whether the lag of the new records grows. It rises between any two commits, so only its lowest values count.
#[derive(Debug, Default)]
struct Trend {
    window_until_ms: u64,
    lowest: Option<u64>,
    lowest_before: Option<u64>,
    is_rising: bool,
    is_keeper_behind: bool,
}

impl Trend {
    fn observe(&mut self, now_ms: u64, lag: u64) {
        if now_ms >= self.window_until_ms {
            self.is_rising = self.lowest_before.is_some() && self.lowest > self.lowest_before;
            self.lowest_before = self.lowest.take();
            self.window_until_ms = now_ms.saturating_add(WINDOW_MS);
        }
        self.lowest = Some(self.lowest.map_or(lag, |lowest| lowest.min(lag)));
    }
}

impl Deferrals {
    pub(crate) fn pause(&self, group: &str) -> Option<&Pause> {
        self.groups.get(group)?.pause.as_ref()
    }

    pub(crate) fn is_starting(&self, group: &str) -> bool {
        self.pause(group).is_some_and(|pause| pause.start.is_some())
    }

    /// Returns the milliseconds after which a planning round has to give a pause up.
    pub(crate) fn pause_left_ms(&self, group: &str, now_ms: u64) -> Option<u64> {
        let left_ms = self.pause(group)?.until_ms.checked_sub(now_ms)?;
        (left_ms > 0).then_some(left_ms)
    }

    pub(crate) fn failure(&self, group: &str) -> Option<&NotDeferred> {
        self.groups.get(group)?.failure.as_ref()
    }

    /// Begins a pause. One that is running keeps its deadline.
    pub(crate) fn begin_pause(&mut self, group: &str, now_ms: u64, start: Option<Start>) {
        let state = self.group_mut(group);
        let running = state.pause.as_ref().map(|pause| pause.until_ms);
        let until_ms = running.unwrap_or(now_ms.saturating_add(PAUSE_MS_MAX));
        state.pause = Some(Pause { start, until_ms });
        state.failure = None;
    }

    /// Notes that a start was given up.
    pub(crate) fn start_failed(&mut self, group: &str, why: NotDeferred) {
        *self.group_mut(group) = GroupDeferral {
            failure: Some(why),
            ..GroupDeferral::default()
        };
    }

    /// Notes that an end was given up. Returns the milliseconds until the next attempt.
    pub(crate) fn end_failed(&mut self, group: &str, now_ms: u64) -> u64 {
        let state = self.group_mut(group);
        let wait_ms = RETRY_MS << state.failed_ends.min(RETRY_DOUBLINGS_MAX);
        state.pause = None;
        state.failed_ends = state.failed_ends.saturating_add(1);
        state.next_end_ms = now_ms.saturating_add(wait_ms);
        wait_ms
    }

    pub(crate) fn may_try_end(&self, group: &str, now_ms: u64) -> bool {
        self.groups
            .get(group)
            .is_none_or(|state| state.next_end_ms <= now_ms)
    }

    /// Notes the size of a backlog that is all delivered, or `None`. Returns whether its members seem to commit it only
    /// together with later records, as those do that commit by count.
    ///
    /// A wrong guess costs the keepers a little before the end. Without it such a deferral would never end.
    pub(crate) fn awaits_later_records(&mut self, group: &str, now_ms: u64, backlog: Option<u64>) -> bool {
        let state = self.group_mut(group);
        let unchanged = state.uncommitted.filter(|(before, _)| Some(*before) == backlog);
        state.uncommitted = unchanged.or(backlog.map(|records| (records, now_ms)));
        unchanged.is_some_and(|(_, since_ms)| now_ms.saturating_sub(since_ms) >= UNCOMMITTED_MS_MAX)
    }

    /// Notes what a planning round has seen of the new records and their keepers.
    pub(crate) fn observe(
        &mut self,
        group: &str,
        snapshot: &Snapshot,
        keepers: &BTreeSet<MemberId>,
        lag: u64,
    ) {
        let trend = &mut self.group_mut(group).trend;
        let mut views = keepers.iter().filter_map(|id| snapshot.members.get(id));
        trend.is_keeper_behind = views.any(|view| view.progress.is_behind);
        trend.observe(snapshot.now.mono_ms, lag);
    }

    fn needs_keepers(&self, group: &str) -> bool {
        self.groups
            .get(group)
            .is_some_and(|state| state.trend.is_rising && state.trend.is_keeper_behind)
    }

    /// Forgets the lag that another number of keepers had.
    pub(crate) fn keepers_changed(&mut self, group: &str) {
        self.group_mut(group).trend = Trend::default();
    }

    pub(crate) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }

    fn group_mut(&mut self, group: &str) -> &mut GroupDeferral {
        self.groups.entry(group.to_owned()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivered_backlog_awaits_later_records_after_a_minute_without_a_commit() {
        let mut deferrals = Deferrals::default();
        // The second, the backlog if it is all delivered, and the result.
        let table = [
            (0, None, false),
            (100, None, false),
            (110, Some(40), false),
            (160, Some(7), false),
            (219, Some(7), false),
            (220, Some(7), true),
            (230, None, false),
        ];
        for (second, backlog, expected) in table {
            assert_eq!(
                deferrals.awaits_later_records("g", second * 1_000, backlog),
                expected,
                "{second}"
            );
        }
    }

    #[test]
    fn only_a_rising_floor_is_a_growing_lag() {
        // Records that arrive and that are processed in a second, with a commit every five seconds.
        for (arriving, processed, is_rising) in [(100, 100, false), (100, 90, true), (90, 100, false)] {
            let mut trend = Trend::default();
            for second in 0..45 {
                trend.observe(
                    second * 1_000,
                    1_000 + second * arriving - second / 5 * 5 * processed,
                );
            }
            assert_eq!(trend.is_rising, is_rising, "{arriving} {processed}");
        }
    }
}
