//! How fast records arrive for a member.
//!
//! Some producers write in bursts. Two bursts show a rate, and one does not: it is left out, as the planner leaves it out.

use std::ops::Range;

/// A steady rate is that of so many seconds.
const WINDOW_S: f64 = 20.0;

/// In a burst records come at least so many times as fast as on average.
const BURST_FACTOR: f64 = 3.0;

/// A shorter pause does not end a burst.
const BURST_PAUSE_S: f64 = 1.0;

/// A burst has at least so many offsets, and one in [`BURSTS_MAX`] of all. More bursts are as good as a steady flow.
const BURST_OFFSETS_MIN: f64 = 20.0;
const BURSTS_MAX: f64 = 8.0;

/// Bursts have ceased when the next one is late by this factor.
const LATE_FACTOR: f64 = 1.5;

/// Records that came at once, and of which it is not known whether they will come again.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Burst {
    /// How far the end offsets rose.
    pub offsets: f64,
    /// The seconds since then.
    pub age_s: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Arrivals {
    /// Offsets in a second.
    pub(crate) per_s: f64,
    pub(crate) lone_burst: Option<Burst>,
}

impl Arrivals {
    /// Measures the arrivals. `arrived` has, for each round, the offsets that have been added since the first.
    pub(crate) fn of(times: &[f64], arrived: &[f64]) -> Self {
        let Some(last) = times.len().checked_sub(1) else {
            return Self::default();
        };
        let rate =
            |from: usize, to: usize| (arrived[to] - arrived[from]) / (times[to] - times[from]).max(1.0);
        let window = times.partition_point(|time| *time < times[last] - WINDOW_S);
        let steady = |from: usize| Self {
            per_s: rate(from.max(window), last),
            lone_burst: None,
        };
        match &bursts(times, arrived)[..] {
            [] => steady(0),
            [only] => {
                let offsets = arrived[only.end] - arrived[only.start];
                let other_s = times[last] - (times[only.end] - times[only.start]);
                Self {
                    per_s: (arrived[last] - offsets) / other_s.max(1.0),
                    lone_burst: Some(Burst {
                        offsets,
                        age_s: times[last] - times[only.end],
                    }),
                }
            }
            all @ [first, .., latest] => {
                let period_s = (times[latest.end] - times[first.end]) / (all.len() - 1) as f64;
                if times[last] - times[latest.end] > LATE_FACTOR * period_s + BURST_PAUSE_S {
                    return steady(latest.end);
                }
                Self {
                    per_s: rate(first.end, latest.end),
                    lone_burst: None,
                }
            }
        }
    }
}

/// Returns the round before each burst, and its last one.
fn bursts(times: &[f64], arrived: &[f64]) -> Vec<Range<usize>> {
    let last = times.len() - 1;
    let mean_per_s = arrived[last] / times[last].max(1.0);
    let mut runs: Vec<Range<usize>> = Vec::new();
    for round in 1..=last {
        let usual = mean_per_s * (times[round] - times[round - 1]);
        if arrived[round] - arrived[round - 1] <= BURST_FACTOR * usual {
            continue;
        }
        match runs.last_mut() {
            Some(run) if times[round - 1] - times[run.end] < BURST_PAUSE_S => run.end = round,
            _ => runs.push(round - 1..round),
        }
    }
    // A producer that sends once a second is dense all the time.
    let is_short = |run: &Range<usize>| (times[run.end] - times[run.start]) * BURST_FACTOR <= times[last];
    let least = (arrived[last] / BURSTS_MAX).max(BURST_OFFSETS_MIN);
    runs.retain(|run| is_short(run) && arrived[run.end] - arrived[run.start] >= least);
    runs
}
