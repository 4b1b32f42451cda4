//! When to read offsets, and for how long.

use anabranch_core::limits::LOAD_HORIZON_MS;

use crate::history::{GroupHistory, History};
use crate::load::GroupLoad;
use crate::sample::Samples;

/// How long a member's next commit is waited for: twice the longest commit interval that the planner expects.
pub(crate) const PATIENCE_S: f64 = 2.0 * LOAD_HORIZON_MS as f64 / 1e3;

/// The time between two rounds is this part of the watch, and at least [`PERIOD_MIN_S`].
const ROUNDS: f64 = 80.0;
const PERIOD_MIN_S: f64 = 0.25;

/// How often assignments are read.
const MEMBERS_PERIOD_S: f64 = 5.0;

/// How long groups are watched.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Schedule {
    least_s: f64,
    most_s: f64,
}

impl Schedule {
    /// Watches for 20 s, and then for as long as a member has not committed often enough to be judged.
    pub const UNTIL_KNOWN: Self = Self {
        least_s: 20.0,
        most_s: 2.0 * PATIENCE_S,
    };

    /// Watches for this time, whatever it shows.
    pub fn exactly(seconds: f64) -> Self {
        Self {
            least_s: seconds,
            most_s: seconds,
        }
    }

    /// Returns the shortest watch.
    pub fn least_s(self) -> f64 {
        self.least_s
    }

    /// Returns the longest watch.
    pub fn most_s(self) -> f64 {
        self.most_s
    }

    /// Returns whether the latest round, which has just begun, also reads the groups' members.
    pub fn reads_members(self, history: &History) -> bool {
        let [.., before, now] = history.times[..] else {
            return false;
        };
        let period = |time_s: f64| (time_s / MEMBERS_PERIOD_S) as u64;
        period(before) != period(now) || (before..=now).contains(&self.least_s)
    }

    /// Returns the time of the next round, or `None` if the watch is over. `given_rate` is as for [`GroupLoad::of`].
    pub fn next_round_s<'a>(
        self,
        history: &History,
        groups: impl IntoIterator<Item = &'a GroupHistory>,
        given_rate: Option<f64>,
    ) -> Option<f64> {
        let now_s = history.seconds();
        let next_s = now_s + (now_s.max(self.least_s) / ROUNDS).max(PERIOD_MIN_S);
        if now_s < self.least_s {
            return Some(next_s.min(self.least_s));
        }
        let samples = Samples::default();
        let needs_time = |group| GroupLoad::of(history, group, given_rate, &samples).needs_time;
        (now_s < self.most_s && groups.into_iter().any(needs_time)).then_some(next_s.min(self.most_s))
    }
}
