//! The one drain time of a group, which the console, `top` and `group explain` show. Pure.
//!
//! It extends the measured lag, so arrivals and limits count, and a lag that grows never has an end. Each [`Component`] of
//! the lag is extended by itself, and the one that takes longest decides. Suspended records are left out.

use anabranch_core::group::history::EventKind;

use super::components::{Component, ComponentLag, Components};
use crate::admin::model::LagSample;
use crate::admin::outlook::Drain;

/// The samples that a forecast is made from: from a quarter of a minute to a minute.
const SAMPLES_MIN: usize = 4;
pub(super) const SAMPLES_MAX: usize = 13;

/// While no unread record is older, the lag may be only what arrives between two commits.
pub(super) const YOUNG_MS: i64 = 30_000;

/// The events after which a group works at another pace, or from another offset.
pub(super) const DISTURBANCES: [EventKind; 5] = [
    EventKind::Skip,
    EventKind::Reset,
    EventKind::Stall,
    EventKind::Pause,
    EventKind::Deferral,
];

/// Members need so many milliseconds to follow such an event, and to commit again.
const SETTLE_MS: i64 = 10_000;

/// A component with fewer records, and less than a tenth of all, keeps no group from catching up.
const FEW_RECORDS: u64 = 100;

const NOT_CATCHING_UP: Drain = Drain { empty_in_ms: None };

/// A sample of a group's lag, with its components.
#[derive(Clone, Debug, Default)]
pub(in crate::admin) struct Sample {
    pub(super) lag: LagSample,
    pub(super) components: Components,
}

/// The latest samples of a group.
#[derive(Clone, Debug, Default)]
pub(in crate::admin) struct Recent {
    pub(super) samples: Vec<Sample>,
    /// The time of its latest disturbance, in milliseconds since 1970.
    pub(super) disturbed_ms: Option<i64>,
}

/// The lag of one or two components at one time.
#[derive(Clone, Copy)]
struct Point {
    time_ms: i64,
    lag: ComponentLag,
}

/// Where the lag of a component is heading. The greatest decides for its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Course {
    KeepsUp,
    EndsInMs(u64),
    Unknown,
    Endless,
}

impl Recent {
    /// Returns the samples of a lag without components, which are 5 s apart.
    #[cfg(test)]
    pub(in crate::admin) fn of_waiting(lags: impl IntoIterator<Item = u64>) -> Self {
        tests::recent(&[(Component::Waiting, &Vec::from_iter(lags))])
    }

    /// Returns whether a disturbance is too recent for any measurement.
    pub(in crate::admin) fn is_settling(&self) -> bool {
        self.disturbed_ms.is_some() && self.settled().len() < SAMPLES_MIN
    }

    /// Returns whether the lag is higher than after the last change, even if that was too recent for a forecast.
    pub(in crate::admin) fn has_grown(&self) -> bool {
        let points = self.points(&[Component::Waiting, Component::Later]);
        matches!(points[..], [first, .., last] if last.lag.records > first.lag.records)
    }

    /// Returns when the records that members may get will be gone; `None` if the samples do not show that. A group
    /// `is_stopped` if it is suspended or stalled, or has no members.
    pub(in crate::admin) fn forecast(&self, is_stopped: bool) -> Option<Drain> {
        if is_stopped {
            return Some(NOT_CATCHING_UP);
        }
        let last = &self.samples.last()?.components;
        let distinct = last
            .iter()
            .filter(|(component, _)| !matches!(component, Component::Member(_)));
        let all = distinct.map(|(_, lag)| lag.records).fold(0, u64::saturating_add);
        // Members help each other with these two. Beside a backlog, the records between two commits are only noise.
        let keeps_up = last.get(&Component::Waiting).is_none_or(|lag| !lag.is_old);
        let shared: &[Component] = if keeps_up && last.contains_key(&Component::Later) {
            &[Component::Later]
        } else {
            &[Component::Waiting, Component::Later]
        };
        let mut slowest = course(&self.points(shared), all);
        for (component, lag) in last {
            let own = || course(&self.points(&[*component]), all);
            slowest = slowest.max(match *component {
                Component::Waiting | Component::Later => continue,
                Component::Member(_) => own(),
                Component::Limited {
                    records_per_second, ..
                } => match own() {
                    // Members work off what they have fetched ahead, but get the rest no faster than the limit allows.
                    Course::EndsInMs(ms) => {
                        Course::EndsInMs(ms.max(lag.records.saturating_mul(1_000) / records_per_second))
                    }
                    other => other,
                },
            });
        }
        match slowest {
            Course::KeepsUp | Course::Unknown => None,
            Course::EndsInMs(ms) => Some(Drain {
                empty_in_ms: Some(ms),
            }),
            Course::Endless => Some(NOT_CATCHING_UP),
        }
    }

    /// Returns the samples from the time on at which the members had followed the latest disturbance.
    fn settled(&self) -> &[Sample] {
        let from_ms = self
            .disturbed_ms
            .map_or(i64::MIN, |at_ms| at_ms.saturating_add(SETTLE_MS));
        let earlier = self
            .samples
            .iter()
            .rposition(|sample| sample.lag.time_ms < from_ms);
        &self.samples[earlier.map_or(0, |at| at + 1)..]
    }

    /// Returns the sum of some components, from the last change of the members or the splits on, or from the burst that
    /// has more than doubled it. What was measured before says nothing about the time after.
    fn points(&self, components: &[Component]) -> Vec<Point> {
        let mut points = Vec::<Point>::new();
        for sample in self.settled() {
            let mut lag = ComponentLag::default();
            for own in components.iter().filter_map(|own| sample.components.get(own)) {
                lag.add(*own);
            }
            let has_jumped = points.last().is_some_and(|before| {
                lag.records > before.lag.records.saturating_mul(2) || lag.slots != before.lag.slots
            });
            if has_jumped || sample.lag.joined > 0 || sample.lag.left > 0 || sample.lag.splits != 0 {
                points.clear();
            }
            points.push(Point {
                time_ms: sample.lag.time_ms,
                lag,
            });
        }
        points
    }
}

/// Returns the records in a millisecond by which the lag grows, by least squares, since commits come in steps.
fn slope(points: &[Point]) -> f64 {
    let time = |point: &Point| (point.time_ms - points[0].time_ms) as f64;
    let mean = points.iter().map(time).sum::<f64>() / points.len() as f64;
    let growth = |point: &Point| point.lag.records as f64 - points[0].lag.records as f64;
    let covariance: f64 = points
        .iter()
        .map(|point| (time(point) - mean) * growth(point))
        .sum();
    let variance: f64 = points.iter().map(|point| (time(point) - mean).powi(2)).sum();
    covariance / variance
}

/// Judges the points of a component in a group with `all` unread records.
fn course(points: &[Point], all: u64) -> Course {
    let Some(last) = points.last().map(|point| point.lag) else {
        return Course::Unknown;
    };
    let lags = Vec::from_iter(points.iter().map(|point| point.lag.records));
    let only_falls = lags.windows(2).all(|pair| pair[1] <= pair[0]);
    if last.records == 0 || (!last.is_old && !only_falls) {
        return Course::KeepsUp;
    }
    let is_minor = last.records < FEW_RECORDS.min(all / 10);
    // A lag that has not moved at all may wait for a rare commit.
    if lags.len() < SAMPLES_MIN || lags.iter().all(|lag| *lag == last.records) {
        return if is_minor || !last.is_old {
            Course::KeepsUp
        } else {
            Course::Unknown
        };
    }
    let per_ms = slope(points);
    // Arrivals between two rare commits make the lag swing, so its lows and highs must both have fallen.
    let (earlier, later) = lags.split_at(lags.len() / 2);
    let has_fallen = later.iter().min() < earlier.iter().min() && later.iter().max() < earlier.iter().max();
    if per_ms < 0.0 && last.records < lags[0] && (only_falls || has_fallen) {
        Course::EndsInMs((last.records as f64 / -per_ms) as u64)
    } else if is_minor {
        Course::KeepsUp
    } else {
        Course::Endless
    }
}

#[cfg(test)]
mod tests;
