use super::*;
use crate::elastic::measurements::Audience;

fn speed(records: u64, ms: u64) -> Option<Speed> {
    Period { ms, records }.speed()
}

impl Estimator {
    fn record_us(&self) -> Option<u64> {
        self.speed.smoothed().map(Speed::record_us)
    }
}

/// Runs a member that commits every `interval_s` seconds, for so many. `arrived` and `done` count its records up to a second.
/// Returns the first second in which it is behind, and the measurement at the end.
fn run(
    seconds: u64,
    interval_s: u64,
    arrived: impl Fn(u64) -> u64,
    done: impl Fn(u64) -> u64,
) -> (Option<u64>, Estimator) {
    let mut member = Estimator::new(0);
    let mut committed = 0;
    let mut behind_s = None;
    for second in 1..=seconds {
        if second % interval_s == 0 && done(second) > committed {
            member.committed(second * 1_000, done(second) - committed);
            committed = done(second);
        }
        let work = Work {
            remaining: arrived(second) - committed,
            delivered: 0,
            oldest_ms: (1..=second)
                .find(|at| arrived(*at) > committed)
                .map(|at| at * 1_000),
            arrivals_per_min: (arrived(second) - arrived(second - 1)) * 60,
            ..Work::default()
        };
        let state = if work.remaining > 0 {
            MemberState::Busy
        } else {
            MemberState::Drained
        };
        member.observe(second * 1_000, state, work);
        behind_s = behind_s.or((member.lag.is_behind() || member.lag.is_overdue()).then_some(second));
    }
    (behind_s, member)
}

fn burst(records: u64) -> impl Fn(u64) -> u64 {
    move |second| if second == 0 { 0 } else { records }
}

#[test]
fn a_burst_is_judged_by_its_time_at_the_first_commit() {
    let done = |second| (second - 1) * 1_000;
    assert_eq!(run(9, 5, burst(9_000), done).0, None);
    let (behind_s, member) = run(9, 5, burst(30_000), done);
    assert_eq!((behind_s, member.record_us()), (Some(5), Some(1_000)));
}

#[test]
fn a_minute_a_record_is_measured_at_the_first_commit() {
    let (behind_s, member) = run(61, 61, burst(10), |second| second / 61);
    assert_eq!((behind_s, member.record_us()), (Some(61), Some(60_000_000)));
}

#[test]
fn a_member_that_keeps_up_is_not_measured_however_rarely_it_commits() {
    for interval_s in [1, 5, 60] {
        let (behind_s, member) = run(200, interval_s, |second| second * 500, |second| second * 500 - 10);
        assert_eq!((behind_s, member.record_us()), (None, None));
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
    let (behind_s, member) = run(40, 5, burst(3_000), |second| (second * 100).min(3_000));
    assert_eq!(
        (behind_s, member.lag.is_behind(), member.record_us()),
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
    let (_, member) = run(100, 2, |second| burst(2_000)(second) + second, done);
    assert!(member.record_us() < Some(15_000), "{member:?}");
    assert!(!member.lag.is_behind() && !member.lag.is_unmeasured());
}

#[test]
fn the_time_in_which_records_are_withheld_shows_no_speed() {
    let work = Work {
        remaining: 5_000,
        oldest_ms: Some(1_000),
        ..Work::default()
    };
    let (_, mut member) = run(10, 5, burst(6_000), |second| (second - 1) * 100);
    member.withheld(14_500);
    member.committed(15_000, 10);
    member.observe(15_000, MemberState::Busy, work);
    assert_eq!(member.record_us(), Some(10_000));
}

#[test]
fn a_recovery_counts_for_the_members_that_were_as_slow() {
    let recovery = Recovery::between(speed(1, 100), speed(1, 1), 4).unwrap();
    for (per_s, expected) in [(10, (false, Some(1_000))), (100, (true, Some(10_000)))] {
        let (_, mut member) = run(10, 5, burst(6_000), |second| (second - 1) * per_s);
        member.recover(10_500, recovery);
        assert_eq!((member.lag.is_behind(), member.record_us()), expected);
    }
}

#[test]
fn a_short_response_after_a_long_one_is_no_recovery() {
    let mut member = Estimator::new(0);
    let timed = |least_records| Timed {
        poll: Period {
            records: 500,
            ms: 300,
        },
        least_records,
        was_busy: true,
        has_waited: false,
        is_full: true,
        is_confirmed: true,
        is_trial: false,
        poll_cost_ms: 0,
        costs: None,
    };
    let poll = Period {
        ms: 2_000,
        records: 40,
    };
    member.polled(2_000, Timed { poll, ..timed(40) });
    member.observe(2_000, MemberState::Busy, backlog());
    assert_eq!(member.record_us(), Some(50_000));
    assert!(member.polled(3_000, timed(1)).is_none());
    assert!(member.polled(4_000, timed(500)).is_some());
}

#[test]
fn a_member_that_never_commits_is_not_overdue_while_it_fetches_what_arrives() {
    let mut member = Estimator::new(0);
    for second in 1..200_u64 {
        let work = Work {
            remaining: second * 5,
            delivered: (second * 5).saturating_sub(30),
            oldest_ms: Some(1_000),
            arrivals_per_min: 300,
            ..Work::default()
        };
        member.observe(second * 1_000, MemberState::Busy, work);
        assert!(!member.lag.is_overdue(), "{second}");
    }
}

fn backlog() -> Work {
    Work {
        remaining: 10_000,
        has_unsplit_records: true,
        ..Work::default()
    }
}

#[test]
fn nothing_is_known_of_a_new_member() {
    let mut group = Estimators::default();
    group.get_or_start(0, "g", "a").assigned(0);
    let pace = group.pace("g", "a");
    assert_eq!((pace.speed, pace.interval_ms), (None, None));
    assert_eq!(group.stalled_ms(600_000, "g", "a"), None);
}

#[test]
fn time_without_records_counts_neither_for_the_speed_nor_for_the_interval() {
    let mut member = Estimator::new(0);
    for start_ms in [0, 60_000, 120_000] {
        member.delivered(start_ms);
        member.committed(start_ms + 1_000, 200);
        member.observe(start_ms + 1_500, MemberState::Drained, Work::default());
        assert_eq!(member.latest_speed(), speed(200, 1_000));
        assert_eq!(member.uncommitted_since_ms(), None);
    }
    assert_eq!(member.commits().interval_ms, Some(1_000));
}

#[test]
fn the_partitions_of_one_request_are_one_commit() {
    let mut member = Estimator::new(0);
    for now_ms in [5_000, 5_000, 10_000, 10_000] {
        member.committed(now_ms, 2_500);
    }
    assert_eq!(member.latest_speed(), speed(1, 1));
    assert_eq!(
        (member.commits().seen, member.commits().interval_ms),
        (2, Some(5_000))
    );
}

#[test]
fn the_speed_for_delivery_rises_at_once_and_falls_slowly() {
    for (records, expected_us) in [(5_000, 1_000), (50, 10_000)] {
        let (_, mut member) = run(10, 5, burst(60_000), |second| (second - 1) * 100);
        member.committed(15_000, records);
        assert_eq!(member.pace().speed.map(Speed::record_us), Some(expected_us));
    }
}

#[test]
fn the_steady_interval_rises_only_with_the_second_late_commit() {
    let mut member = Estimator::new(0);
    member.delivered(0);
    let intervals = [10, 20, 2_520, 2_530, 5_030, 7_530].map(|now_ms| {
        member.committed(now_ms, 1);
        member.pace().steady_interval_ms()
    });
    assert!(intervals[..5] == [10; 5] && intervals[5] > 1_000, "{intervals:?}");
}

#[test]
fn delivery_and_the_diagnosis_read_the_same_stall() {
    for (interval_ms, stall_ms) in [(10, 2_000), (5_000, 15_000), (60_000, 180_000)] {
        let mut group = Estimators::default();
        group.observe(0, "g", "a", MemberState::Busy, backlog());
        for nth in 1..=2 {
            group.get_or_start(0, "g", "a").committed(nth * interval_ms, nth);
        }
        let due_ms = 2 * interval_ms + stall_ms;
        for (now_ms, state) in [(due_ms - 1, MemberState::Busy), (due_ms, MemberState::Stuck)] {
            let member = group.observe(now_ms, "g", "a", state, backlog());
            assert_eq!(member.commits().stall_after_ms(), Some(stall_ms));
            assert_eq!(group.stalled_ms(now_ms, "g", "a").is_some(), now_ms == due_ms);
        }
    }
}

#[test]
fn a_batch_that_is_not_full_and_a_new_sink_are_not_stalled() {
    let mut member = Estimator::new(0);
    member.observe(0, MemberState::Busy, backlog());
    let is_stalled = |work| member.progress(30_000, work).is_stalled;
    assert!(is_stalled(backlog()));
    assert!(!is_stalled(Work {
        batch_records: 20_000,
        ..backlog()
    }));
    assert!(!is_stalled(Work {
        has_stream: true,
        ..backlog()
    }));
}

#[test]
fn the_planner_sees_a_stall_after_two_intervals_or_two_polls() {
    for (poll_ms, due_ms) in [(0, 20_000), (8_000, 26_000)] {
        let (_, mut member) = run(10, 5, burst(60_000), |second| second * 100);
        member.poll_ms = poll_ms;
        assert!(!member.progress(due_ms - 1, backlog()).is_stalled);
        assert!(member.progress(due_ms, backlog()).is_stalled);
    }
}

#[test]
fn one_commit_of_skipped_records_changes_no_speed_and_two_do() {
    let record_us = |fast_s: u64| {
        let done = |second: u64| (second - 1) * 20 + second.saturating_sub(20).min(fast_s) * 5_000;
        run(22, 1, burst(100_000), done).1.record_us().unwrap()
    };
    assert_eq!(record_us(1), 50_000);
    assert!(record_us(2) < 5_000);
}

/// Returns the microseconds for a record of two equal members, after the first has got through a response at once.
fn speeds_after_a_fast_response(is_confirmed: bool) -> [u64; 2] {
    let timed = |ms| Timed {
        poll: Period { ms, records: 40 },
        least_records: 40,
        was_busy: true,
        has_waited: false,
        is_full: true,
        is_confirmed,
        is_trial: false,
        poll_cost_ms: 0,
        costs: None,
    };
    let mut group = Estimators::default();
    for id in ["a", "b"] {
        group.polled(2_000, "g", id, timed(2_000));
        group.observe(2_000, "g", id, MemberState::Busy, backlog());
    }
    group.polled(2_004, "g", "a", timed(4));
    ["a", "b"].map(|id| group.get("g", id).unwrap().record_us().unwrap())
}

#[test]
fn fetches_change_the_speed_of_no_other_member() {
    assert_eq!(speeds_after_a_fast_response(true), [100, 50_000]);
}

#[test]
fn a_client_that_fills_its_buffer_has_not_recovered() {
    assert_eq!(speeds_after_a_fast_response(false), [50_000, 50_000]);
}

#[test]
fn an_outage_slows_a_measured_member_as_it_does_a_new_one() {
    let record_us = |down_s: u64| {
        let done = |second: u64| (second.min(down_s) - 1 + second.saturating_sub(down_s + 30)) * 20;
        run(down_s + 31, 1, burst(100_000), done).1.record_us().unwrap()
    };
    assert!(record_us(1) > 500_000 && record_us(4) > 500_000);
}

/// A librdkafka member that has kept up with a light stream for 20 s, and commits by a timer of 5 s.
struct Caller {
    member: Estimator,
    now_ms: u64,
    work: Work,
}

impl Caller {
    fn new(usual_speed: Option<Speed>) -> Self {
        let mut caller = Self {
            member: Estimator::new(0),
            now_ms: 0,
            work: Work {
                remaining: 1,
                usual_speed,
                may_commit_ahead: true,
                ..backlog()
            },
        };
        for _ in 0..4 {
            caller.commit_after(5, 10);
        }
        caller
    }

    /// Gives it a backlog, 2 s before its next tick.
    fn with_backlog(mut self) -> Self {
        self.wait(3);
        self.work.remaining = 20_000;
        self.work.oldest_ms = Some(self.now_ms);
        self
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.member.observe(self.now_ms, MemberState::Busy, self.work);
            self.now_ms += 1_000;
        }
    }

    fn commit_after(&mut self, seconds: u64, records: u64) {
        self.wait(seconds);
        self.member.committed(self.now_ms, records);
        self.member.observe(self.now_ms, MemberState::Busy, self.work);
    }

    /// Returns the milliseconds of a record by its smoothed and its latest speed.
    fn record_ms(&self) -> [Option<u64>; 2] {
        [self.member.speed.smoothed(), self.member.latest_speed()].map(|it| Some(it?.record_us() / 1_000))
    }
}

#[test]
fn the_silence_after_a_first_call_corrects_its_speed() {
    let mut caller = Caller::new(None).with_backlog();
    caller.commit_after(2, 500);
    assert!(caller.member.lag.is_behind());
    caller.wait(7);
    assert!(!caller.member.is_in_long_call(caller.now_ms, caller.work));
    caller.wait(12);
    assert!(caller.member.is_in_long_call(caller.now_ms, caller.work));
    assert_eq!(caller.record_ms(), [Some(36); 2]);
    caller.commit_after(1, 500);
    assert_eq!(caller.record_ms(), [Some(40); 2]);
}

#[test]
fn a_first_call_is_compared_with_the_speed_of_the_group() {
    let mut caller = Caller::new(speed(1, 40)).with_backlog();
    caller.commit_after(2, 500);
    assert_eq!(caller.record_ms(), [None, Some(40)]);
    caller.commit_after(20, 500);
    assert_eq!(caller.record_ms(), [Some(40); 2]);
}

#[test]
fn a_member_that_is_really_faster_than_its_group_shows_that_with_two_like_commits() {
    let mut caller = Caller::new(speed(1, 40)).with_backlog();
    caller.commit_after(2, 400);
    caller.commit_after(5, 1_000);
    caller.commit_after(5, 1_000);
    assert_eq!(caller.record_ms(), [Some(5); 2]);
}

#[test]
fn a_call_that_is_longer_than_those_before_it_changes_no_speed() {
    let mut caller = Caller::new(None).with_backlog();
    caller.commit_after(2, 50);
    caller.commit_after(5, 125);
    caller.commit_after(5, 125);
    caller.commit_after(5, 450);
    assert_eq!(caller.record_ms(), [Some(40); 2]);
    assert_eq!(caller.member.lag.worked().records, 250);
}

#[test]
fn a_burst_that_one_call_takes_is_no_recovery() {
    let mut caller = Caller::new(None).with_backlog();
    caller.commit_after(2, 50);
    caller.commit_after(5, 125);
    caller.work.oldest_ms = None;
    caller.commit_after(5, 10);
    caller.commit_after(5, 2_000);
    assert_eq!(caller.record_ms(), [Some(40); 2]);
}

#[test]
fn neither_a_rebalance_nor_a_client_that_commits_after_its_work_is_in_a_long_call() {
    let mut caller = Caller::new(None).with_backlog();
    caller.commit_after(2, 500);
    caller.wait(10);
    let java = Work {
        may_commit_ahead: false,
        ..caller.work
    };
    assert!(!caller.member.is_in_long_call(caller.now_ms, java));
    caller.member.interrupted(caller.now_ms);
    assert!(!caller.member.is_in_long_call(caller.now_ms, caller.work));
}

#[test]
fn the_longest_call_of_a_group_counts_until_it_is_long_ago() {
    let mut group = Estimators::default();
    for (id, commits_ms) in [("a", [5_000, 25_000]), ("b", [20_000, 25_000])] {
        for now_ms in commits_ms {
            group.get_or_start(0, "g", id).committed(now_ms, 500);
        }
    }
    assert_eq!(group.recent_wait_ms(Audience::Planner, 84_999, "g"), Some(20_000));
    assert_eq!(group.recent_wait_ms(Audience::Planner, 85_000, "g"), None);
}
