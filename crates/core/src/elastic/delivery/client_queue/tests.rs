use std::collections::VecDeque;

use super::*;
use crate::ids::TopicId;

const TICK_MS: u64 = 10;
const BACKLOG: TopicPartition = (TopicId([1; 16]), 0);
const QUIET: TopicPartition = (TopicId([1; 16]), 1);

#[derive(Clone, Copy, Debug)]
enum Application {
    /// Takes one record after the other, and commits at this interval.
    Timer { commit_ms: u64 },
    /// Collects so many records, writes them, and commits.
    Sink { records: usize },
    /// Begins each record at once, needs so long for it, and commits every 5 s.
    Overlapping { record_ms: u64 },
}

/// A member with an endless backlog.
struct Member {
    queue: ClientQueue,
    expected: Expectation,
    application: Application,
    per_second: f64,
    now_ms: u64,
    /// When each unprocessed record was delivered.
    waiting: VecDeque<u64>,
    /// The records that the time so far suffices for.
    credit: f64,
    /// Those that are processed and not committed.
    done: u64,
}

impl Member {
    fn new(application: Application, per_second: f64, expected_rate: f64) -> Self {
        let expected = Expectation {
            rate: expected_rate,
            is_guess: false,
            interval_ms: 5_000,
            batch_records: 0,
        };
        Self {
            queue: ClientQueue::new(0, expected),
            expected,
            application,
            per_second,
            now_ms: 0,
            waiting: VecDeque::new(),
            credit: 0.0,
            done: 0,
        }
    }

    fn fetch(&mut self) {
        let demand = SliceDemand {
            tp: BACKLOG,
            uncommitted: self.waiting.len() as u64 + self.done,
            undelivered: 1e9,
        };
        self.queue
            .fetched(self.now_ms, [demand].into_iter(), || self.expected);
        let records = self.queue.room(BACKLOG) as usize;
        self.waiting.extend(std::iter::repeat_n(self.now_ms, records));
    }

    /// Works for one tick. Returns the records that are done by it, and whether a commit is due.
    fn work(&mut self) -> (usize, bool) {
        self.credit += self.per_second * TICK_MS as f64 / 1e3;
        let ready = self.waiting.len();
        let (records, commits) = match self.application {
            Application::Timer { commit_ms } => (ready, self.now_ms.is_multiple_of(commit_ms)),
            Application::Sink { records } if ready < records => (0, false),
            Application::Sink { records } if self.credit < records as f64 => return (0, false),
            Application::Sink { records } => (records, true),
            Application::Overlapping { record_ms } => {
                let over = self
                    .waiting
                    .partition_point(|at_ms| at_ms + record_ms <= self.now_ms);
                (over, self.now_ms.is_multiple_of(5_000))
            }
        };
        let records = records.min(self.credit as usize);
        self.credit = self.credit.fract();
        (records, commits)
    }

    /// Runs for some seconds. Returns the part of its speed that it has reached, and the longest wait in seconds.
    fn run(&mut self, seconds: u64) -> (f64, f64) {
        let mut processed = 0;
        let mut longest_ms = 0;
        for _ in 0..seconds * 1_000 / TICK_MS {
            if self.now_ms.is_multiple_of(250) {
                self.fetch();
            }
            self.now_ms += TICK_MS;
            let (records, commits) = self.work();
            let oldest_ms = self.waiting.drain(..records).next().unwrap_or(self.now_ms);
            longest_ms = longest_ms.max(self.now_ms - oldest_ms);
            processed += records;
            self.done += records as u64;
            if commits && self.done > 0 {
                let after = self.waiting.len() as u64;
                let before = after + std::mem::take(&mut self.done);
                self.queue.committed(self.now_ms, BACKLOG, before, after);
            }
        }
        let possible = self.per_second * seconds as f64;
        (processed as f64 / possible, longest_ms as f64 / 1e3)
    }
}

#[test]
fn a_member_works_at_full_speed_with_a_short_queue_whatever_was_expected() {
    for per_second in [5.0, 20.0, 2_000.0] {
        for commit_ms in [100, 1_000, 5_000] {
            for error in [0.02, 0.7, 1.0, 3.0] {
                let mut member =
                    Member::new(Application::Timer { commit_ms }, per_second, per_second * error);
                member.run(60);
                let (speed, wait_s) = member.run(60);
                let what =
                    format!("{per_second} a second, {error} times that expected, commits at {commit_ms} ms");
                assert!(speed > 0.98 && wait_s <= 2.5, "{what}: {speed}, {wait_s} s");
            }
        }
    }
}

#[test]
fn a_sink_gets_its_batches_and_waits_for_few() {
    let mut member = Member::new(Application::Sink { records: 1_000 }, 50.0, 50.0);
    member.run(200);
    let (speed, wait_s) = member.run(2_000);
    assert!(speed > 0.8 && wait_s < 60.0, "{speed}, {wait_s} s");
}

#[test]
fn calls_that_overlap_are_not_starved() {
    let mut member = Member::new(Application::Overlapping { record_ms: 4_000 }, 100.0, 100.0);
    member.run(200);
    let (speed, _) = member.run(600);
    assert!(speed > 0.5, "{speed}");
}

#[test]
fn a_guess_rises_until_a_sink_has_its_batch() {
    let mut member = Member::new(Application::Sink { records: 10_000 }, 10_000.0, 20.0);
    member.queue.is_guess = true;
    assert!(member.run(20).0 > 0.0);
}

#[test]
fn a_slice_without_a_backlog_is_served_while_the_queue_is_full() {
    let mut member = Member::new(Application::Timer { commit_ms: 5_000 }, 20.0, 20.0);
    member.run(20);
    let demands =
        [(BACKLOG, 1_000, 1e9), (QUIET, 2, 3.0)].map(|(tp, uncommitted, undelivered)| SliceDemand {
            tp,
            uncommitted,
            undelivered,
        });
    let expected = member.expected;
    member
        .queue
        .fetched(member.now_ms, demands.into_iter(), || expected);
    assert_eq!(member.queue.room(BACKLOG), 0);
    assert!(member.queue.room(QUIET) >= 3);
}

#[test]
fn commits_of_the_few_records_that_another_limit_lets_through_do_not_raise_the_rate() {
    let mut member = Member::new(Application::Timer { commit_ms: 200 }, 100.0, 100.0);
    let expected = member.expected;
    let demand = SliceDemand {
        tp: BACKLOG,
        uncommitted: 0,
        undelivered: 1e9,
    };
    for now_ms in (0..1_600).step_by(200) {
        member.queue.fetched(now_ms, [demand].into_iter(), || expected);
        assert!(member.queue.room(BACKLOG) <= 151, "at {now_ms} ms");
        member.queue.committed(now_ms + 190, BACKLOG, 1, 0);
    }
}
