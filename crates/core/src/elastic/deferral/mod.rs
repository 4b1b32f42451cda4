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
//! A repeated command pauses in the same way to add boundaries, and so does the broker for a new co-partitioned topic.
//!
//! - Here: the pause, and what the planning rounds have seen of both lags.
//! - `waits`: when the broker may begin a pause, and what the end waits for.
//! - `conditions`: which groups may defer, and which partitions get a boundary.
//! - `layout`: who is to read which slots.
//! - `sources` and `moves`: the layout's view of a group, and the moves that follow from it.
//! - `limits`: the roles of a plan, within `elastic.slices.max`.
//! - `report` and `status`: what operators are told.
//!
//! The steps of a round are in `coordinator::deferral`.

mod conditions;
mod layout;
mod limits;
mod moves;
pub(crate) mod report;
mod sources;
mod status;
mod waits;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use conditions::{Lags, Start, boundaries, stored_keepers};
pub(crate) use layout::KeySides;
pub(crate) use sources::{Authority, Goal, Sources};
pub(crate) use status::report;
pub(crate) use waits::Awaited;

use report::{MIN_LAG_DEFAULT, NotDeferred};
use waits::Waits;

use super::{MemberId, Snapshot};
use crate::group::model::TopicPartition;

/// A pause is given up after so long. [`NotDeferred::NotRevoked`] names this time.
const PAUSE_MS_MAX: u64 = 15_000;

/// A partition without a boundary returns to the keepers when it has not lagged for so long. The lag of a busy one rises
/// between any two commits, and must not move it back and forth.
const LAGGING_MS: u64 = 60_000;

/// A round costs time for each boundary. While nothing is to move, the rounds of a group are one interval apart for so many
/// of them, and at most [`INTERVALS_MAX`].
const BOUNDARIES_PER_INTERVAL: usize = 50;
const INTERVALS_MAX: usize = 5;

/// The lag of the new records is compared between windows of this length.
pub(crate) const WINDOW_MS: u64 = 10_000;

/// The groups that defer, or whose start has failed. All times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Deferrals {
    groups: BTreeMap<String, GroupDeferral>,
}

#[derive(Debug, Default)]
struct GroupDeferral {
    pause: Option<Pause>,
    failure: Option<NotDeferred>,
    /// The least lag of the latest command, in records.
    min_lag: u64,
    /// Until when each partition without a boundary counts as lagging.
    lagging_until_ms: BTreeMap<TopicPartition, u64>,
    /// The boundaries of the latest round if that had nothing to move, and otherwise 0.
    settled_boundaries: usize,
    waits: Waits,
    trend: Trend,
}

/// The wait until no member reads the partitions whose slot scheme is to change.
#[derive(Clone, Debug)]
pub(crate) struct Pause {
    pub(crate) occasion: Occasion,
    since_ms: u64,
    pub(crate) until_ms: u64,
}

/// What a pause is for.
#[derive(Clone, Debug)]
pub(crate) enum Occasion {
    /// An operator sets boundaries.
    Start(Start),
    /// Partitions that have become co-partitioned with a boundary get one at their committed offset.
    Siblings,
    End,
}

impl Pause {
    pub(crate) fn start(&self) -> Option<&Start> {
        match &self.occasion {
            Occasion::Start(start) => Some(start),
            Occasion::Siblings | Occasion::End => None,
        }
    }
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
        self.pause(group).is_some_and(|pause| pause.start().is_some())
    }

    /// Returns the milliseconds until a group's next planning round, given the usual ones. It has to give a pause up in time.
    pub(crate) fn next_round_ms(&self, group: &str, now_ms: u64, usual_ms: u64) -> u64 {
        let Some(state) = self.groups.get(group) else {
            return usual_ms;
        };
        match &state.pause {
            Some(pause) if now_ms < pause.until_ms => usual_ms.min(pause.until_ms - now_ms),
            None if !state.waits.is_pause_due() => {
                let intervals = (state.settled_boundaries / BOUNDARIES_PER_INTERVAL).clamp(1, INTERVALS_MAX);
                usual_ms.saturating_mul(intervals as u64)
            }
            _ => usual_ms,
        }
    }

    /// Notes the boundaries of a round that had nothing to move, or 0.
    pub(crate) fn set_settled(&mut self, group: &str, boundaries: usize) {
        self.group_mut(group).settled_boundaries = boundaries;
    }

    pub(crate) fn failure(&self, group: &str) -> Option<&NotDeferred> {
        self.groups.get(group)?.failure.as_ref()
    }

    /// Begins a pause, or notes that more members revoke for it. A start keeps its deadline. In a pause of the broker's
    /// own, members revoke one by one, so its deadline moves until the pause is twice as long.
    pub(crate) fn begin_pause(&mut self, group: &str, now_ms: u64, occasion: Occasion) {
        let state = self.group_mut(group);
        let since_ms = state.pause.as_ref().map_or(now_ms, |pause| pause.since_ms);
        let length_ms = PAUSE_MS_MAX << state.waits.doublings();
        let until_ms = match (&occasion, &state.pause) {
            (Occasion::Start(_), Some(running)) if running.start().is_some() => running.until_ms,
            (Occasion::Start(_), _) => now_ms.saturating_add(PAUSE_MS_MAX),
            (Occasion::Siblings | Occasion::End, _) => now_ms
                .min(since_ms.saturating_add(length_ms))
                .saturating_add(length_ms),
        };
        state.pause = Some(Pause {
            occasion,
            since_ms,
            until_ms,
        });
        state.failure = None;
    }

    /// Notes that a start was given up.
    pub(crate) fn start_failed(&mut self, group: &str, why: NotDeferred) {
        let state = self.group_mut(group);
        state.pause = None;
        state.failure = Some(why);
    }

    /// Notes that a pause of the broker's own was given up. Returns the milliseconds until the next attempt.
    pub(crate) fn pause_failed(&mut self, group: &str, now_ms: u64) -> u64 {
        let state = self.group_mut(group);
        let first_ms = match state.pause.take() {
            Some(pause) if matches!(pause.occasion, Occasion::Siblings) && now_ms < pause.until_ms => {
                waits::SIBLINGS_RETRY_MS
            }
            _ => waits::RETRY_MS,
        };
        state.waits.pause_failed(now_ms, first_ms)
    }

    /// Notes that a pause has changed the slots, so that all but the operator's least lag is outdated.
    pub(crate) fn pause_ended(&mut self, group: &str) {
        let state = self.group_mut(group);
        *state = GroupDeferral {
            min_lag: state.min_lag,
            ..GroupDeferral::default()
        };
    }

    /// Notes an operator's request that was accepted.
    pub(crate) fn commanded(&mut self, group: &str, min_lag: u64) {
        let state = self.group_mut(group);
        state.min_lag = min_lag;
        state.failure = None;
    }

    /// Returns the lag with which a partition without a boundary leaves the keepers, in records.
    pub(crate) fn min_lag(&self, group: &str) -> u64 {
        let asked = self.groups.get(group).map_or(0, |state| state.min_lag);
        asked.max(MIN_LAG_DEFAULT)
    }

    /// Completes a goal. `lagging` has the partitions without a boundary that have [`Self::min_lag`] now.
    pub(crate) fn complete(
        &mut self,
        group: &str,
        now_ms: u64,
        mut goal: Goal,
        lagging: BTreeSet<TopicPartition>,
    ) -> Goal {
        let needs_keepers = self.needs_keepers(group);
        let state = self.group_mut(group);
        let until_ms = now_ms.saturating_add(LAGGING_MS);
        state.lagging_until_ms.retain(|_, until_ms| now_ms < *until_ms);
        state
            .lagging_until_ms
            .extend(lagging.into_iter().map(|tp| (tp, until_ms)));
        goal.lagging = state.lagging_until_ms.keys().copied().collect();
        goal.needs_help = needs_keepers || state.waits.is_long(now_ms);
        goal
    }

    pub(crate) fn waits_mut(&mut self, group: &str) -> &mut Waits {
        &mut self.group_mut(group).waits
    }

    /// Returns what the end of a deferral waits for, beside a backlog that has yet to be delivered.
    pub(crate) fn awaited(&self, group: &str, now_ms: u64) -> Vec<Awaited> {
        let state = self.groups.get(group);
        state.map_or_else(Vec::new, |state| state.waits.awaited(now_ms))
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

    pub(crate) fn needs_keepers(&self, group: &str) -> bool {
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
    fn only_a_large_group_with_nothing_to_move_has_fewer_rounds() {
        let mut deferrals = Deferrals::default();
        for (settled_boundaries, expected_ms) in [(0, 1_000), (99, 1_000), (100, 2_000), (9_000, 5_000)] {
            deferrals.set_settled("g", settled_boundaries);
            assert_eq!(deferrals.next_round_ms("g", 0, 1_000), expected_ms);
        }
        deferrals.begin_pause("g", 0, Occasion::End);
        assert_eq!(deferrals.next_round_ms("g", 0, 1_000), 1_000);
        assert_eq!(deferrals.next_round_ms("g", 14_700, 1_000), 300);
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
