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
