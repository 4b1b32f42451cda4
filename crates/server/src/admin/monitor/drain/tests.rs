//! Drain times from made-up samples.

use super::*;

const LIMITED: Component = Component::Limited {
    part: 0,
    records_per_second: 5,
};

/// Returns samples that are 5 s apart, in which all records are old.
pub(super) fn recent(lags: &[(Component, &[u64])]) -> Recent {
    let sample = |number: usize| Sample {
        lag: LagSample {
            time_ms: number as i64 * 5_000,
            ..LagSample::default()
        },
        components: Components::from_iter(lags.iter().map(|(component, records)| {
            let lag = ComponentLag {
                records: records[number],
                is_old: true,
                slots: 0,
            };
            (*component, lag)
        })),
    };
    Recent {
        samples: (0..lags[0].1.len()).map(sample).collect(),
        disturbed_ms: None,
    }
}

impl Recent {
    fn with_young_waiting(mut self) -> Self {
        for sample in &mut self.samples {
            sample.components.get_mut(&Component::Waiting).unwrap().is_old = false;
        }
        self
    }

    fn seconds(&self) -> Option<Option<u64>> {
        let drain = self.forecast(false)?;
        Some(drain.empty_in_ms.map(|ms| (ms + 500) / 1_000))
    }
}

#[test]
fn the_time_is_that_in_which_the_lag_falls() {
    let old = |lags: &[u64]| Recent::of_waiting(lags.iter().copied()).seconds();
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
    assert_eq!(Recent::default().forecast(true), Some(NOT_CATCHING_UP));
}

#[test]
fn a_growing_lag_has_no_end_at_any_moment_between_rare_commits() {
    let lags = Vec::from_iter((0..40).map(|number| 9_000 + 150 * number - 600 * (number / 6)));
    for window in lags.windows(SAMPLES_MAX) {
        let recent = Recent::of_waiting(window.iter().copied());
        assert_eq!(recent.seconds(), Some(None), "{window:?}");
    }
}

#[test]
fn a_group_that_keeps_up_has_no_forecast_and_a_split_begins_a_new_one() {
    let steady = Recent::of_waiting([150, 140, 160, 130, 120]).with_young_waiting();
    assert_eq!(steady.seconds(), None);
    let mut all = Recent::of_waiting([3_000, 3_500, 4_000, 3_900, 3_800, 3_700]);
    assert_eq!(all.seconds(), Some(None));
    all.samples[2].lag.splits = 2;
    assert_eq!(all.seconds(), Some(Some(185)));
}

#[test]
fn a_limited_key_takes_the_time_of_its_limit_whatever_the_other_keys_do() {
    let limited: &[u64] = &[4_000, 3_975, 3_950, 3_925];
    let between_commits = recent(&[(LIMITED, limited), (Component::Waiting, &[150, 140, 190, 280])]);
    assert_eq!(between_commits.with_young_waiting().seconds(), Some(Some(785)));
    let draining = recent(&[
        (LIMITED, limited),
        (Component::Waiting, &[9_000, 7_000, 5_000, 3_000]),
    ]);
    assert_eq!(draining.seconds(), Some(Some(785)));
    let prefetched = recent(&[(LIMITED, &[4_400, 4_200, 4_000, 3_925])]);
    assert_eq!(prefetched.seconds(), Some(Some(785)));
    let flooded = recent(&[(LIMITED, &[3_925, 3_950, 3_975, 4_000])]);
    assert_eq!(flooded.seconds(), Some(None));
}

#[test]
fn a_last_record_that_is_never_committed_does_not_hide_the_time() {
    let all = recent(&[
        (LIMITED, &[4_000, 3_975, 3_950, 3_925]),
        (Component::Waiting, &[1; 4]),
    ]);
    assert_eq!(all.seconds(), Some(Some(785)));
}

#[test]
fn a_member_that_nobody_relieves_decides_once_its_slots_stay() {
    // Three members do 20 records a second each.
    let mut all = recent(&[
        (Component::Later, &[2_640, 2_340, 2_040, 1_740]),
        (Component::Member(7), &[2_000, 1_900, 1_800, 1_700]),
    ]);
    assert_eq!(all.seconds(), Some(Some(85)));
    let first = all.samples[0].components.get_mut(&Component::Member(7));
    first.unwrap().slots = 1;
    assert_eq!(all.seconds(), None);
}

#[test]
fn the_measurement_begins_again_when_the_members_have_followed_a_skip_or_a_reset() {
    let lags = [750, 750, 750, 750, 740, 640, 540, 440];
    let after = |samples: usize| Recent {
        disturbed_ms: Some(9_000),
        ..Recent::of_waiting(lags[..samples].iter().copied())
    };
    for samples in 2..lags.len() {
        assert_eq!(after(samples).seconds(), None, "{samples}");
        assert!(after(samples).is_settling());
    }
    assert_eq!(after(lags.len()).seconds(), Some(Some(22)));
    assert!(!after(lags.len()).is_settling());
}
