//! Checks whether more members made a group faster. If not, something that they share is the limit, such as a database.

use crate::elastic::{MemberState, MemberView, Snapshot};

/// Fewer records do not show the throughput of a group.
const RECORDS_MIN: u64 = 50;

/// A throughput that is less than so many times another is no higher.
const GAIN_MIN: f64 = 1.15;

/// The members' speeds follow a change of their number within this time, in milliseconds.
const SETTLE_MS: u64 = 20_000;

/// A limit is tried again after this time, in milliseconds.
const LIMIT_MS: u64 = 600_000;

/// The members that are behind, and the records that they process in a second together.
#[derive(Clone, Copy, Debug)]
struct Level {
    members: u64,
    per_s: f64,
}

/// The throughput of one group during its present backlog. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Throughput {
    /// The fewest members that were as fast as any number has been.
    best: Option<Level>,
    /// Since when more members than those have been at work.
    more_since_ms: Option<u64>,
    limited_since_ms: Option<u64>,
}

impl Throughput {
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        let now_ms = snapshot.now.mono_ms;
        let behind = || {
            snapshot
                .members
                .values()
                .filter(|member| member.progress.is_behind)
        };
        let is_old = |since_ms: u64| now_ms.saturating_sub(since_ms) >= LIMIT_MS;
        if behind().next().is_none() || self.limited_since_ms.is_some_and(is_old) {
            *self = Self::default();
            return;
        }
        if behind()
            .map(|member| member.progress.measured_records)
            .sum::<u64>()
            < RECORDS_MIN
        {
            return;
        }
        let per_s = |member: &MemberView| Some(1e6 / member.progress.record_us?.max(1) as f64);
        let busy = snapshot
            .members
            .values()
            .filter(|member| member.state == MemberState::Busy);
        // Those that have just got work count as fast as the others.
        let unmeasured = busy.filter(|member| member.progress.record_us.is_none()).count();
        let members = (behind().count() + unmeasured) as u64;
        let level = Level {
            members,
            per_s: behind().filter_map(per_s).sum::<f64>() / behind().count() as f64 * members as f64,
        };
        let best = self.best.get_or_insert(level);
        let is_faster = level.per_s >= best.per_s * GAIN_MIN;
        if level.members <= best.members {
            // What the members share may have become faster.
            self.limited_since_ms.take_if(|_| is_faster);
            self.more_since_ms = None;
            let is_whole =
                level.members == best.members && snapshot.members.values().all(|member| !member.is_needy());
            if self.limited_since_ms.is_none() && (is_whole || is_faster) {
                *best = level;
            }
        } else if now_ms.saturating_sub(*self.more_since_ms.get_or_insert(now_ms)) < SETTLE_MS {
        } else if is_faster {
            *self = Self {
                best: Some(level),
                ..Self::default()
            };
        } else if level.members * 2 >= best.members * 3 {
            self.limited_since_ms.get_or_insert(now_ms);
        }
    }

    /// Returns the number of members beyond which the group has not become faster.
    pub(super) fn limit(&self) -> Option<u64> {
        self.limited_since_ms.and(self.best).map(|best| best.members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::elastic::{Commits, Eligibility, Progress};

    /// Observes for a minute so many members that are behind, and do so many records a second together.
    fn run(throughput: &mut Throughput, minute: u64, members: u64, per_s: u64) -> Option<u64> {
        let member = MemberView {
            state: MemberState::Busy,
            since_ms: 0,
            is_static: false,
            eligibility: Eligibility::Yes,
            topics: [].into(),
            rate: None,
            commits: Commits::default(),
            uncommitted_ms: None,
            progress: Progress {
                record_us: Some(1_000_000 * members / per_s),
                measured_records: 100,
                is_behind: true,
                ..Progress::default()
            },
        };
        let mut snapshot = Snapshot::default();
        snapshot
            .members
            .extend((0..members).map(|number| (number.to_string(), member.clone())));
        for second in 0..60 {
            snapshot.now.mono_ms = (minute * 60 + second) * 1_000;
            throughput.observe(&snapshot);
        }
        throughput.limit()
    }

    #[test]
    fn members_that_gain_nothing_show_a_limit_until_it_rises() {
        let mut throughput = Throughput::default();
        assert_eq!(run(&mut throughput, 0, 2, 20), None);
        assert_eq!(run(&mut throughput, 1, 4, 40), None);
        assert_eq!(run(&mut throughput, 2, 8, 42), Some(4));
        assert_eq!(run(&mut throughput, 3, 4, 40), Some(4));
        assert_eq!(run(&mut throughput, 4, 4, 80), None);
    }

    #[test]
    fn a_limit_is_tried_again() {
        let mut throughput = Throughput::default();
        run(&mut throughput, 0, 2, 20);
        assert_eq!(run(&mut throughput, 1, 4, 20), Some(2));
        assert_eq!(run(&mut throughput, 12, 2, 20), None);
    }
}
