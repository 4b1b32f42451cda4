use super::*;

/// Runs a member that commits every `interval_s` seconds, for so many. `arrived` and `done` count its records up to a second.
/// Returns the first second in which it is behind, and the measurement at the end.
fn run(
    seconds: u64,
    interval_s: u64,
    arrived: impl Fn(u64) -> u64,
    done: impl Fn(u64) -> u64,
) -> (Option<u64>, Lag) {
    let (mut lag, mut committed, mut behind_s) = (Lag::default(), 0, None);
    for second in 1..=seconds {
        if second % interval_s == 0 && done(second) > committed {
            lag.committed(second * 1_000, done(second) - committed);
            committed = done(second);
        }
        let work = Work {
            remaining: arrived(second) - committed,
            delivered: 0,
            oldest_ms: (1..=second)
                .find(|at| arrived(*at) > committed)
                .map(|at| at * 1_000),
            arrivals_per_min: (arrived(second) - arrived(second - 1)) * 60,
        };
        let interval_ms = (committed > 0).then_some(interval_s * 1_000);
        lag.observe(
            second * 1_000,
            Some(work).filter(|work| work.remaining > 0),
            interval_ms,
        );
        behind_s = behind_s.or((lag.is_behind() || lag.is_overdue()).then_some(second));
    }
    (behind_s, lag)
}

fn burst(records: u64) -> impl Fn(u64) -> u64 {
    move |second| if second == 0 { 0 } else { records }
}

#[test]
fn a_burst_is_judged_by_its_time_at_the_first_commit() {
    let done = |second| (second - 1) * 1_000;
    assert_eq!(run(9, 5, burst(9_000), done).0, None);
    let (behind_s, lag) = run(9, 5, burst(30_000), done);
    assert_eq!((behind_s, lag.record_us), (Some(5), Some(1_000)));
}

#[test]
fn a_minute_a_record_is_measured_at_the_first_commit() {
    let (behind_s, lag) = run(61, 61, burst(10), |second| second / 61);
    assert_eq!((behind_s, lag.record_us), (Some(61), Some(60_000_000)));
}

#[test]
fn a_member_that_keeps_up_is_not_measured_however_rarely_it_commits() {
    for interval_s in [1, 5, 60] {
        let (behind_s, lag) = run(200, interval_s, |second| second * 500, |second| second * 500 - 10);
        assert_eq!((behind_s, lag.record_us), (None, None));
    }
}

#[test]
fn a_fixed_delay_is_no_backlog_and_a_growing_one_is() {
    let arrived = |second| second * 10;
    assert_eq!(
        run(200, 5, arrived, |second| second.saturating_sub(30) * 10).0,
        None
    );
    assert_eq!(run(200, 5, arrived, |second| second * 5).0, Some(15));
}

#[test]
fn a_member_that_has_caught_up_is_not_behind() {
    let (behind_s, lag) = run(40, 5, burst(3_000), |second| (second * 100).min(3_000));
    assert_eq!(
        (behind_s, lag.is_behind(), lag.record_us),
        (Some(5), false, Some(10_000))
    );
}

#[test]
fn commits_that_stop_are_overdue_unless_few_records_wait() {
    let done = |second: u64| second.min(20) * 100;
    assert_eq!(run(60, 5, |second| second * 100, done).0, Some(41));
    assert_eq!(run(200, 5, |second| (second * 100).min(2_400), done).0, None);
}

#[test]
fn a_member_that_has_slowed_down_is_behind_only_once_a_record_has_waited_ten_seconds() {
    let arrived = |second| second * 100;
    let slow_until = |end: u64| {
        move |second: u64| {
            if (20..end).contains(&second) {
                2_000 + (second - 20) * 10
            } else {
                second * 100
            }
        }
    };
    assert_eq!(run(60, 1, arrived, slow_until(30)).0, None);
    assert_eq!(run(60, 1, arrived, slow_until(60)).0, Some(32));
}

#[test]
fn a_burst_beside_a_few_old_records_is_not_overdue() {
    let arrived = |second| if second < 50 { 105 } else { 805 };
    let done = |second: u64| {
        if second <= 50 {
            (second * 10).min(100)
        } else {
            (second * 100 - 4_900).min(800)
        }
    };
    assert_eq!(run(90, 1, arrived, done).0, None);
}

#[test]
fn small_polls_after_a_backlog_do_not_count_as_its_speed() {
    // From second 20 on, a poll takes 2 s for the two records that have arrived during the one before.
    let done = |second: u64| (second * 100).min(1_998 + second);
    let (_, lag) = run(100, 2, |second| burst(2_000)(second) + second, done);
    assert!(lag.record_us < Some(15_000), "{lag:?}");
    assert!(!lag.is_behind() && !lag.has_unmeasured_lag());
}

#[test]
fn the_time_in_which_records_are_withheld_shows_no_speed() {
    let work = Work {
        remaining: 5_000,
        oldest_ms: Some(1_000),
        ..Work::default()
    };
    let (_, mut lag) = run(10, 5, burst(6_000), |second| (second - 1) * 100);
    lag.withheld(14_500);
    lag.committed(15_000, 10);
    lag.observe(15_000, Some(work), Some(5_000));
    assert_eq!(lag.record_us, Some(10_000));
}

#[test]
fn a_recovery_counts_for_the_members_that_were_as_slow() {
    let recovery = Recovery {
        before_us: 100_000,
        record_us: 1_000,
    };
    for (per_s, expected) in [(10, (false, Some(1_000))), (100, (true, Some(10_000)))] {
        let (_, mut lag) = run(10, 5, burst(6_000), |second| (second - 1) * per_s);
        lag.recover(10_500, recovery);
        assert_eq!((lag.is_behind(), lag.record_us), expected);
    }
}

#[test]
fn a_short_response_after_a_long_one_is_no_recovery() {
    let mut lag = Lag {
        record_us: Some(50_000),
        ..Lag::default()
    };
    lag.by_fetches.is_working = true;
    let timed = |least_records| Timed {
        poll: Poll {
            records: 500,
            ms: 300,
        },
        least_records,
        was_busy: true,
        has_waited: false,
        is_full: true,
        is_trial: false,
        poll_ms: 0,
    };
    assert!(lag.timed(1_000, timed(1)).is_none());
    assert!(lag.timed(2_000, timed(500)).is_some());
}

#[test]
fn a_member_that_never_commits_is_not_overdue_while_it_fetches_what_arrives() {
    let mut lag = Lag::default();
    for second in 1..200_u64 {
        let work = Work {
            remaining: second * 5,
            delivered: (second * 5).saturating_sub(30),
            oldest_ms: Some(1_000),
            arrivals_per_min: 300,
        };
        lag.observe(second * 1_000, Some(work), None);
        assert!(!lag.is_overdue(), "{second}");
    }
}
