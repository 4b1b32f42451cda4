//! The one drain time of a group, which the console, `top` and `group explain` show. Pure.
//!
//! It extends the measured lag, so arrivals and limits count, and a lag that grows never has an end. What faster slices
//! have committed is left out, since their members will relieve the slowest one.

use crate::admin::model::LagSample;
use crate::admin::outlook::Drain;

/// The samples that a forecast is made from: from a quarter of a minute to a minute.
const SAMPLES_MIN: usize = 4;
pub(super) const SAMPLES_MAX: usize = 13;

/// While no unread record is older, the lag may be only what arrives between two commits.
const YOUNG_MS: u64 = 30_000;

const NOT_CATCHING_UP: Drain = Drain { empty_in_ms: None };

/// Returns the latest samples, from the last change of the members or the splits on, or from the burst that has
/// more than doubled the lag. What was measured before says nothing about the time after.
fn since_last_change(samples: &[LagSample]) -> &[LagSample] {
    let recent = &samples[samples.len().saturating_sub(SAMPLES_MAX)..];
    let is_change = |pair: &[LagSample]| {
        let sample = &pair[1];
        sample.joined > 0
            || sample.left > 0
            || sample.splits != 0
            || sample.lag > pair[0].lag.saturating_mul(2)
    };
    &recent[recent.windows(2).rposition(is_change).map_or(0, |at| at + 1)..]
}

/// Returns the records in a millisecond by which the lag grows, by least squares, since commits come in steps.
fn slope(samples: &[LagSample]) -> f64 {
    let time = |sample: &LagSample| (sample.time_ms - samples[0].time_ms) as f64;
    let mean = samples.iter().map(time).sum::<f64>() / samples.len() as f64;
    let growth = |sample: &LagSample| sample.lag as f64 - samples[0].lag as f64;
    let covariance: f64 = samples
        .iter()
        .map(|sample| (time(sample) - mean) * growth(sample))
        .sum();
    covariance
        / samples
            .iter()
            .map(|sample| (time(sample) - mean).powi(2))
            .sum::<f64>()
}

/// Returns whether the lag is higher than after the last change, even if that was too recent for a forecast.
pub(in crate::admin) fn has_grown(samples: &[LagSample]) -> bool {
    matches!(since_last_change(samples), [first, .., last] if last.lag > first.lag)
}

/// Returns when the backlog of a group will be gone; `None` if the samples do not show that. A group `is_stopped`
/// if it is suspended or stalled, or has no members.
pub(in crate::admin) fn forecast(samples: &[LagSample], is_stopped: bool) -> Option<Drain> {
    if is_stopped {
        return Some(NOT_CATCHING_UP);
    }
    let samples = &Vec::from_iter(since_last_change(samples).iter().map(|sample| LagSample {
        lag: sample.lag - sample.committed_ahead,
        ..*sample
    }));
    let (first, last) = samples.first().zip(samples.last())?;
    // A lag that has not moved at all may wait for a rare commit.
    if samples.len() < SAMPLES_MIN || last.lag == 0 || samples.iter().all(|sample| sample.lag == last.lag) {
        return None;
    }
    let only_falls = samples.windows(2).all(|pair| pair[1].lag <= pair[0].lag);
    if !only_falls && last.lag_ms.is_some_and(|age_ms| age_ms < YOUNG_MS) {
        return None;
    }
    let per_ms = slope(samples);
    // Arrivals between two rare commits make the lag swing, so its lows and highs must both have fallen.
    let (earlier, later) = samples.split_at(samples.len() / 2);
    let lags = |half: &[LagSample]| Vec::from_iter(half.iter().map(|sample| sample.lag));
    let earlier = lags(earlier);
    let later = lags(later);
    let has_fallen = later.iter().min() < earlier.iter().min() && later.iter().max() < earlier.iter().max();
    if per_ms < 0.0 && last.lag < first.lag && (only_falls || has_fallen) {
        return Some(Drain {
            empty_in_ms: Some((last.lag as f64 / -per_ms) as u64),
        });
    }
    Some(NOT_CATCHING_UP)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(lags: impl IntoIterator<Item = u64>, age_ms: u64) -> Vec<LagSample> {
        let sample = |(number, lag): (i64, u64)| LagSample {
            time_ms: number * 5_000,
            lag,
            lag_ms: Some(age_ms),
            ..LagSample::default()
        };
        (0..).zip(lags).map(sample).collect()
    }

    fn seconds(samples: &[LagSample]) -> Option<Option<u64>> {
        forecast(samples, false).map(|drain| drain.empty_in_ms.map(|ms| (ms + 500) / 1_000))
    }

    #[test]
    fn the_time_is_that_in_which_the_lag_falls() {
        let old = |lags: &[u64]| seconds(&samples(lags.iter().copied(), 600_000));
        assert_eq!(old(&[3_150, 3_100, 3_050, 3_000]), Some(Some(300)));
        assert_eq!(
            old(&[0, 0, 3_150, 3_100, 3_050, 3_000]),
            Some(Some(300)),
            "after a burst"
        );
        assert_eq!(old(&[3_000, 3_050, 3_100, 3_150]), Some(None));
        assert_eq!(old(&[3_000, 3_050, 2_990, 3_000]), Some(None), "steady");
        assert_eq!(old(&[3_100, 3_050, 3_000]), None, "too few samples");
        assert_eq!(old(&[3_000; 9]), None, "no commit yet");
        assert_eq!(forecast(&[], true), Some(NOT_CATCHING_UP));
    }

    #[test]
    fn a_growing_lag_has_no_end_at_any_moment_between_rare_commits() {
        let lags = (0..40).map(|number| 9_000 + 150 * number - 600 * (number / 6));
        let all = samples(lags, 600_000);
        for end in SAMPLES_MAX..all.len() {
            assert_eq!(seconds(&all[..end]), Some(None), "{end}");
        }
    }

    #[test]
    fn a_group_that_keeps_up_has_no_forecast_and_a_split_begins_a_new_one() {
        assert_eq!(seconds(&samples([150, 140, 160, 130, 120], 4_000)), None);
        let mut all = samples([3_000, 3_500, 4_000, 3_900, 3_800, 3_700], 600_000);
        assert_eq!(seconds(&all), Some(None));
        all[2].splits = 2;
        assert_eq!(seconds(&all), Some(Some(185)));
    }

    #[test]
    fn uneven_slices_drain_at_the_speed_of_all_members() {
        // Three members do 20 records a second each. The slowest slice has half of the keys.
        let mut all = samples([3_900, 3_700, 3_500, 3_300], 600_000);
        for (number, sample) in (0..).zip(&mut all) {
            sample.committed_ahead = 100 * number;
        }
        assert_eq!(seconds(&all), Some(Some(50)));
    }
}
