//! The flow control window: how many records of its slices a member may have delivered and uncommitted.
//!
//! Delivered records cannot move to another member, and a fence opens only when they are committed. Client
//! libraries buffer all that they are sent, however slow the application is. So the window is what the member
//! processes until its next commit, plus one second ([`HANDED_OUT_AHEAD_MS`]): it never waits for the broker, and
//! gets no more than that.
//!
//! A revocation needs no fence, so under `revoke` a far larger window applies as well (`flow_control`).
//!
//! The window follows the member's [`Pace`], of which each partition gets its fraction, with two exceptions:
//!
//! - A member that fills its window and has processed all of it at its next commit could have done more. Its
//!   window doubles.
//! - A member that does not commit may be slow, stuck, or collecting records for one large commit. It gets what it
//!   would have processed since its last commit, and the longer that lasts, the less its measured speed counts. A
//!   client that never commits is held back at first, but not for good.
//!
//! After a member of the group has timed out, both windows have a cap (`batch_cap`).

use super::batch_cap::{BatchCap, BatchLimit};
use crate::cursor::SliceId;
use crate::elastic::estimator::{Pace, Period};
use crate::limits::{
    HANDED_OUT_AHEAD_MS, HANDED_OUT_RECORDS_MIN, HANDED_OUT_RECORDS_START, MEASURED_OVER_MS_MIN,
    SLOW_SEARCH_MS,
};

/// A part of the window that is not worth an answer of its own, as one in so many.
const GRAIN: u64 = 8;

/// The window of one member in one partition. Times are monotonic milliseconds.
#[derive(Clone, Debug)]
pub(in crate::elastic) struct Flow {
    window: u64,
    /// The partition's fraction of the records that the member commits.
    fraction: f64,
    /// Since when it has had something to do, or its last commit, whichever is later.
    since_ms: u64,
    usage: Usage,
    /// When the window was last raised without a commit.
    raised_ms: u64,
    /// The records of the latest response.
    pub(super) response_records: u64,
    cap: Option<BatchCap>,
    /// The member has polled since this time, as it has committed a record that was delivered then.
    pub(super) polled_ms: Option<u64>,
    /// The delivery that is to show its next poll.
    watched: Option<WatchedRecord>,
}

/// A delivered record that is not committed yet.
#[derive(Clone, Copy, Debug)]
struct WatchedRecord {
    delivered_ms: u64,
    /// The uncommitted records before it.
    after_records: u64,
}

/// How a member has used its window since that was last sized.
#[derive(Clone, Copy, Debug)]
struct Usage {
    since_ms: u64,
    /// [`Pace::committed_records`] at that time.
    committed_before: u64,
    /// The records that it has committed in this partition.
    records: u64,
    /// Whether it ran out of records, or left many that it might have had.
    is_bound: bool,
}

impl Usage {
    fn new(now_ms: u64, pace: Pace) -> Self {
        Self {
            since_ms: now_ms,
            committed_before: pace.committed_records,
            records: 0,
            is_bound: false,
        }
    }
}

impl Flow {
    /// Creates the window of a member that has committed nothing of the partition yet.
    pub(super) fn new(now_ms: u64, pace: Pace) -> Self {
        let mut flow = Self {
            window: HANDED_OUT_RECORDS_START,
            fraction: 1.0,
            since_ms: now_ms,
            usage: Usage::new(now_ms, pace),
            raised_ms: now_ms,
            response_records: 0,
            cap: None,
            polled_ms: None,
            watched: None,
        };
        flow.window = flow.wanted(0, pace).unwrap_or(flow.window);
        flow
    }

    /// Returns how many more records a member with `outstanding` uncommitted ones may get; 0 until it commits.
    pub(super) fn room(&self, outstanding: u64) -> u64 {
        let room = self.window.saturating_sub(outstanding);
        if outstanding > 0 && room <= self.window / GRAIN {
            return 0;
        }
        room.max(1)
    }

    /// Returns [`Self::room`] if the window has at least `least_window` records, as far as the cap allows.
    pub(super) fn capped_room(&self, outstanding: u64, least_window: u64) -> u64 {
        let room = self
            .room(outstanding)
            .max(least_window.saturating_sub(outstanding));
        self.cap
            .as_ref()
            .map_or(room, |cap| room.min(cap.room(outstanding)))
    }

    /// Starts or ends the cap, for a read of `chain`.
    pub(super) fn limit_batches(&mut self, limit: Option<BatchLimit>, chain: SliceId, pace: Pace) {
        let running = self.cap.take().filter(|cap| cap.chain == chain);
        self.cap = limit.map(|limit| running.unwrap_or_else(|| BatchCap::new(limit, chain, pace.speed)));
    }

    pub(super) fn cap(&self) -> Option<&BatchCap> {
        self.cap.as_ref()
    }

    /// Returns for how many milliseconds a member with uncommitted records has committed none.
    pub(super) fn silent_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.since_ms)
    }

    /// Notes a delivery to a member that had `before` uncommitted records.
    pub(super) fn delivered(&mut self, now_ms: u64, before: u64, pace: Pace) {
        if before == 0 || self.watched.is_none() {
            self.watched = Some(WatchedRecord {
                delivered_ms: now_ms,
                after_records: before,
            });
        }
        if before == 0 {
            self.since_ms = now_ms;
            self.usage = Usage::new(now_ms, pace);
        }
    }

    /// Notes a commit that lowered the uncommitted records from `before` to `after`. `pace` includes it.
    pub(super) fn committed(&mut self, now_ms: u64, before: u64, after: u64, pace: Pace) {
        let commit = Period {
            ms: self.silent_ms(now_ms),
            records: before.saturating_sub(after),
        };
        if let Some(watched) = self.watched.take() {
            match watched.after_records.checked_sub(commit.records) {
                Some(after_records) => {
                    self.watched = Some(WatchedRecord {
                        after_records,
                        ..watched
                    });
                }
                None => self.polled_ms = Some(watched.delivered_ms),
            }
        }
        if let Some(cap) = &mut self.cap {
            cap.committed(commit);
        }
        self.since_ms = now_ms;
        self.usage.records = self.usage.records.saturating_add(before.saturating_sub(after));
        let ran_dry = self.room(before) == 0 && after <= before / GRAIN;
        self.usage.is_bound |= ran_dry || before < self.window / 2;
        if ran_dry {
            self.window = self.window.saturating_mul(2);
        }
        if now_ms.saturating_sub(self.usage.since_ms) >= MEASURED_OVER_MS_MIN {
            self.resize(now_ms, pace);
        }
    }

    fn resize(&mut self, now_ms: u64, pace: Pace) {
        let usage = std::mem::replace(&mut self.usage, Usage::new(now_ms, pace));
        let all_records = pace.committed_records.saturating_sub(usage.committed_before);
        if usage.records > 0 {
            // Up at once, down slowly: too large a window costs a later handover, too small a one costs speed.
            let fraction = usage.records as f64 / all_records.max(usage.records) as f64;
            self.fraction = fraction.max(fraction.midpoint(self.fraction));
        }
        let wanted = self.wanted(0, pace).unwrap_or(self.window);
        // One that could have done more, or had no need of more, has not shown what it wants.
        self.window = if usage.is_bound {
            self.window.max(wanted)
        } else {
            wanted
        };
    }

    /// Widens the full window of a member that does not commit. Returns whether it may get more records now.
    pub(super) fn review(&mut self, now_ms: u64, outstanding: u64, pace: Pace) -> bool {
        let silent_ms = self.silent_ms(now_ms);
        let is_lifted = self
            .cap
            .as_mut()
            .is_some_and(|cap| cap.review(silent_ms, outstanding));
        self.widen(now_ms, outstanding, pace) || is_lifted
    }

    fn widen(&mut self, now_ms: u64, outstanding: u64, pace: Pace) -> bool {
        if self.room(outstanding) > 0 {
            return false;
        }
        let silent_ms = self.silent_ms(now_ms);
        let wanted = match self.wanted(silent_ms, pace) {
            Some(wanted) => wanted,
            None if now_ms.saturating_sub(self.raised_ms.max(self.since_ms)) < HANDED_OUT_AHEAD_MS => {
                return false;
            }
            None => self.window.saturating_mul(2),
        };
        if wanted <= self.window {
            return false;
        }
        self.window = wanted;
        self.raised_ms = now_ms;
        self.room(outstanding) > 0
    }

    /// The window for a member that has not committed for so long. Commits come as regularly as timers do: a quarter is for
    /// late ones. `None`: its speed is not known.
    fn wanted(&self, silent_ms: u64, pace: Pace) -> Option<u64> {
        let interval_ms = pace.commit_interval_ms();
        let usual_ms = interval_ms.saturating_add(interval_ms / 4);
        let doubtful_ms = silent_ms.saturating_mul(silent_ms) / SLOW_SEARCH_MS;
        let ms = usual_ms.max(silent_ms.saturating_add(doubtful_ms));
        let records = pace.speed?.records_in(ms.saturating_add(HANDED_OUT_AHEAD_MS));
        Some(((records as f64 * self.fraction) as u64).max(HANDED_OUT_RECORDS_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::elastic::estimator::{Estimator, Period};

    fn pace(records: u64, ms: u64) -> Pace {
        Pace {
            speed: Period { ms, records }.speed(),
            interval_ms: Some(1_000),
            ..Pace::default()
        }
    }

    /// A client that takes whatever it is given, works at a fixed speed, and commits what is done by a timer.
    struct Client {
        flow: Flow,
        estimator: Estimator,
        /// The pace of the other members.
        usual: Pace,
        per_second: u64,
        commit_ms: u64,
        outstanding: u64,
        /// Of these, done and not committed.
        done: u64,
        idle_ms: u64,
        most: u64,
    }

    const TICK_MS: u64 = 10;

    impl Client {
        fn new(pace: Pace, per_second: u64, commit_ms: u64) -> Self {
            Self {
                flow: Flow::new(0, pace),
                estimator: Estimator::new(0),
                usual: pace,
                per_second,
                commit_ms,
                outstanding: 0,
                done: 0,
                idle_ms: 0,
                most: 0,
            }
        }

        fn pace(&self) -> Pace {
            self.estimator.pace().or(self.usual)
        }

        /// Runs it, and forgets what was seen before. Says how many records it did.
        fn run(&mut self, from_ms: u64, to_ms: u64) -> u64 {
            (self.idle_ms, self.most) = (0, 0);
            let mut all = 0;
            for now_ms in (from_ms..to_ms).step_by(TICK_MS as usize) {
                let room = self.flow.room(self.outstanding);
                if room > 0 {
                    let before = self.outstanding;
                    self.outstanding += room;
                    self.estimator.delivered(now_ms);
                    self.flow.delivered(now_ms, before, self.pace());
                }
                self.most = self.most.max(self.outstanding);
                let could = self.per_second * TICK_MS / 1_000;
                let does = could.min(self.outstanding - self.done);
                self.done += does;
                all += does;
                self.idle_ms += if does < could { TICK_MS } else { 0 };
                if self.commit_ms > 0 && now_ms % self.commit_ms == 0 && self.done > 0 {
                    let before = self.outstanding;
                    self.outstanding -= self.done;
                    self.estimator.committed(now_ms, self.done);
                    self.done = 0;
                    self.flow.committed(now_ms, before, self.outstanding, self.pace());
                }
                if now_ms % 1_000 == 0 {
                    self.flow.review(now_ms, self.outstanding, self.pace());
                }
            }
            all
        }
    }

    #[test]
    fn nobody_waits_for_the_broker_and_nobody_has_much_more_than_until_the_next_commit() {
        for per_second in [200, 1_000, 20_000] {
            for commit_ms in [10, 200, 1_000, 5_000] {
                let mut client = Client::new(Pace::default(), per_second, commit_ms);
                client.run(0, 120_000);
                let done = client.run(120_000, 150_000);
                let what = format!("{per_second} a second, a commit every {commit_ms} ms");
                assert_eq!((client.idle_ms, done), (0, per_second * 30), "{what}");
                let most = per_second * (commit_ms * 3 / 2 + 1_500) / 1_000;
                assert!(
                    client.most <= most.max(HANDED_OUT_RECORDS_MIN),
                    "{what}: {} of {most}",
                    client.most
                );
            }
        }
    }

    #[test]
    fn a_member_of_unknown_speed_that_commits_every_five_seconds_is_at_full_speed_soon() {
        let mut client = Client::new(Pace::default(), 10_000, 5_000);
        let done = client.run(0, 20_000);
        assert!(done > 100_000, "{done} of 200,000");
        client.run(20_000, 40_000);
        assert_eq!(client.idle_ms, 0);
    }

    #[test]
    fn the_partitions_of_a_member_share_its_speed() {
        let mut pace = pace(4_000, 1_000);
        let mut flow = Flow::new(0, pace);
        let whole = flow.room(0);
        for second in 1..=20 {
            pace.committed_records += 4_000;
            flow.committed(second * 1_000, flow.room(0), flow.room(0) - 1_000, pace);
        }
        assert_eq!(flow.room(0), whole / 4);
    }

    #[test]
    fn the_pace_of_others_is_believed_at_first() {
        let pace = pace(1_000, 1_000);
        let mut client = Client::new(pace, 1_000, 1_000);
        client.run(0, 10_000);
        assert_eq!(client.idle_ms, 0);
        assert!(client.most <= 2_500, "{}", client.most);
    }

    #[test]
    fn a_member_that_works_and_does_not_commit_goes_on() {
        let pace = pace(1_000, 1_000);
        let mut client = Client::new(pace, 1_000, 0);
        client.run(0, 10_000);
        let done = client.run(10_000, 40_000);
        assert_eq!(done, 30_000, "as fast as it was believed to be");
        let mut faster = Client::new(pace, 10_000, 0);
        faster.run(0, 600_000);
        let done = faster.run(600_000, 660_000);
        assert_eq!(done, 600_000, "in the end as fast as it is");
        let mut unknown = Client::new(Pace::default(), 1_000, 0);
        unknown.run(0, 10_000);
        unknown.run(10_000, 40_000);
        assert_eq!(unknown.idle_ms, 0);
    }

    #[test]
    fn a_member_that_is_stuck_is_handed_what_it_would_have_done() {
        let mut client = Client::new(Pace::default(), 1_000, 1_000);
        client.run(0, 10_000);
        client.per_second = 0;
        client.run(10_000, 20_000);
        assert!(client.most < 16_000, "{}", client.most);
    }

    #[test]
    fn a_member_that_becomes_slower_is_handed_less() {
        let mut client = Client::new(Pace::default(), 10_000, 1_000);
        client.run(0, 10_000);
        client.per_second = 100;
        client.run(10_000, 400_000);
        client.run(400_000, 410_000);
        assert!(client.most <= 300, "{}", client.most);
    }

    #[test]
    fn a_member_that_had_little_to_read_has_not_shown_that_it_is_slow() {
        let mut flow = Flow::new(0, pace(10_000, 1_000));
        let window = flow.room(0);
        for second in 1..=60 {
            flow.delivered(second * 1_000, 0, pace(10, 500));
            flow.committed(second * 1_000 + 500, 10, 0, pace(10, 500));
        }
        assert_eq!(flow.room(0), window);
    }

    #[test]
    fn a_crumb_is_no_answer_and_an_empty_hand_always_gets_something() {
        let pace = pace(1, 1_000_000);
        let flow = Flow::new(0, pace);
        assert_eq!(flow.room(0), HANDED_OUT_RECORDS_MIN);
        assert_eq!(flow.room(HANDED_OUT_RECORDS_MIN - 1), 0);
        assert_eq!(flow.room(HANDED_OUT_RECORDS_MIN / 2), HANDED_OUT_RECORDS_MIN / 2);
    }
}
