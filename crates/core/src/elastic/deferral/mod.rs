//! `group defer`: the *keepers* read the records from a boundary on, while the other members drain the backlog below it.
//!
//! ```text
//!           defer              all have revoked           the backlog is committed        all have revoked
//! planner --------> switchover ----------------> layout -------------------------> switchover ----------------> planner
//!    ^                  |                          ^                                   |
//!    '--- after 15 s ---'                          '----------- after 15 s ------------'
//! ```
//!
//! The boundaries and the number of keepers are in the cursors ([`crate::ordering::Deferral`]), and the roles follow from
//! who holds which slots. Everything here is volatile. A restart in a switchover is like its timeout: the members get back
//! what they had.
//!
//! A repeated command has such a switchover too, to add boundaries, and so does the broker for a new co-partitioned topic.
//!
//! - Here: the switchover, and the goal of the [layout](super::layout).
//! - `waits`: when the broker may begin a switchover, and what the end waits for.
//! - `conditions`: which groups may defer, and which partitions get a boundary.
//! - `limits`: the roles of a plan, within `elastic.slices.max`.
//! - `report` and `status`: what operators are told.
//!
//! The steps of a round are in `coordinator::deferral`.

mod conditions;
mod limits;
pub(crate) mod report;
mod status;
mod waits;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use conditions::Start;
pub(crate) use status::report;
pub(crate) use waits::Awaited;

use report::NotDeferred;
use waits::Waits;

use super::layout::{Goal, MIN_LAG_DEFAULT};
use crate::group::model::TopicPartition;

/// A switchover is given up after so long. [`NotDeferred::NotRevoked`] names this time.
const SWITCHOVER_MS_MAX: u64 = 15_000;

/// A partition without a boundary returns to the keepers when it has not lagged for so long. The lag of a busy one rises
/// between any two commits, and must not move it back and forth.
const LAGGING_MS: u64 = 60_000;

/// A round costs time for each boundary. While nothing is to move, the rounds of a group are one interval apart for so many
/// of them, and at most [`INTERVALS_MAX`].
const BOUNDARIES_PER_INTERVAL: usize = 50;
const INTERVALS_MAX: usize = 5;

/// The groups that defer, or whose start has failed. All times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Deferrals {
    groups: BTreeMap<String, GroupDeferral>,
}

#[derive(Debug, Default)]
struct GroupDeferral {
    switchover: Option<Switchover>,
    failure: Option<NotDeferred>,
    /// The least lag of the latest command, in records.
    min_lag: u64,
    /// Until when each partition without a boundary counts as lagging.
    lagging_until_ms: BTreeMap<TopicPartition, u64>,
    /// The boundaries of the latest round if that had nothing to move, and otherwise 0.
    settled_boundaries: usize,
    waits: Waits,
}

/// The wait until no member reads the partitions whose slot scheme is to change.
#[derive(Clone, Debug)]
pub(crate) struct Switchover {
    pub(crate) occasion: Occasion,
    since_ms: u64,
    pub(crate) until_ms: u64,
}

/// What a switchover is for.
#[derive(Clone, Debug)]
pub(crate) enum Occasion {
    /// An operator sets boundaries.
    Start(Start),
    /// Partitions that have become co-partitioned with a boundary get one at their committed offset.
    Siblings,
    End,
}

impl Switchover {
    pub(crate) fn start(&self) -> Option<&Start> {
        match &self.occasion {
            Occasion::Start(start) => Some(start),
            Occasion::Siblings | Occasion::End => None,
        }
    }
}

impl Deferrals {
    pub(crate) fn switchover(&self, group: &str) -> Option<&Switchover> {
        self.groups.get(group)?.switchover.as_ref()
    }

    pub(crate) fn is_starting(&self, group: &str) -> bool {
        self.switchover(group)
            .is_some_and(|switchover| switchover.start().is_some())
    }

    /// Returns the milliseconds until a group's next planning round, given the usual ones. It has to give a switchover up in time.
    pub(crate) fn next_round_ms(&self, group: &str, now_ms: u64, usual_ms: u64) -> u64 {
        let Some(state) = self.groups.get(group) else {
            return usual_ms;
        };
        match &state.switchover {
            Some(switchover) if now_ms < switchover.until_ms => usual_ms.min(switchover.until_ms - now_ms),
            None if !state.waits.is_switchover_due() => {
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

    /// Begins a switchover, or notes that more members revoke for it. A start keeps its deadline. In a switchover of the broker's
    /// own, members revoke one by one, so its deadline moves until the switchover is twice as long.
    pub(crate) fn begin_switchover(&mut self, group: &str, now_ms: u64, occasion: Occasion) {
        let state = self.group_mut(group);
        let since_ms = state
            .switchover
            .as_ref()
            .map_or(now_ms, |switchover| switchover.since_ms);
        let length_ms = SWITCHOVER_MS_MAX << state.waits.doublings();
        let until_ms = match (&occasion, &state.switchover) {
            (Occasion::Start(_), Some(running)) if running.start().is_some() => running.until_ms,
            (Occasion::Start(_), _) => now_ms.saturating_add(SWITCHOVER_MS_MAX),
            (Occasion::Siblings | Occasion::End, _) => now_ms
                .min(since_ms.saturating_add(length_ms))
                .saturating_add(length_ms),
        };
        state.switchover = Some(Switchover {
            occasion,
            since_ms,
            until_ms,
        });
        state.failure = None;
    }

    /// Notes that a start was given up.
    pub(crate) fn start_failed(&mut self, group: &str, why: NotDeferred) {
        let state = self.group_mut(group);
        state.switchover = None;
        state.failure = Some(why);
    }

    /// Notes that a switchover of the broker's own was given up. Returns the milliseconds until the next attempt.
    pub(crate) fn switchover_failed(&mut self, group: &str, now_ms: u64) -> u64 {
        let state = self.group_mut(group);
        let first_ms = match state.switchover.take() {
            Some(switchover)
                if matches!(switchover.occasion, Occasion::Siblings) && now_ms < switchover.until_ms =>
            {
                waits::SIBLINGS_RETRY_MS
            }
            _ => waits::RETRY_MS,
        };
        state.waits.switchover_failed(now_ms, first_ms)
    }

    /// Notes that a switchover has changed the slots, so that all but the operator's least lag is outdated.
    pub(crate) fn switchover_ended(&mut self, group: &str) {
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
        needs_keepers: bool,
    ) -> Goal {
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
        deferrals.begin_switchover("g", 0, Occasion::End);
        assert_eq!(deferrals.next_round_ms("g", 0, 1_000), 1_000);
        assert_eq!(deferrals.next_round_ms("g", 14_700, 1_000), 300);
    }
}
