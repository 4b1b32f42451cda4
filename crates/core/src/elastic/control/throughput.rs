//! Checks whether more members made a group faster. If not, something that they share is the limit, such as a database.

use std::collections::BTreeMap;

use crate::elastic::planner::ROUGH_RECORDS_MAX;
use crate::elastic::{MemberState, MemberView, Reading, Snapshot};

/// The least time and the fewest records that show the throughput of a group.
const WINDOW_MS: u64 = 15_000;
const RECORDS_MIN: u64 = 100;

/// A throughput that is less than so many times another is no higher.
const GAIN_MIN: f64 = 1.15;

/// So many times as many members must show a gain.
const MORE_MEMBERS: f64 = 1.75;

/// A limit is tried again after this time, in milliseconds.
const LIMIT_MS: u64 = 600_000;

/// How many members were at work on average, and the records that they processed in a second together.
#[derive(Clone, Copy, Debug)]
struct Level {
    members: f64,
    per_s: f64,
}

/// The members of a new split have so many milliseconds to show that they are behind.
const BASELINE_KEPT_MS: u64 = 60_000;

/// What the owners of a backlog did before its split. Members that were idle before get their slices at once, so no
/// window may have shown that. It can rest on few records, and so only bears on advice, never on a move.
#[derive(Clone, Copy, Debug)]
struct Baseline {
    level: Level,
    /// Whether it may rest on a part of a call. If members commit long calls in advance, it is then far too fast.
    is_rough: bool,
    /// When a member was last behind, and when the group was last as fast as `level`.
    behind_ms: u64,
    matched_ms: u64,
    /// The fewest members that have been no faster than that, although they were clearly more.
    saturated_at: Option<u64>,
}

impl Baseline {
    /// Returns `None` unless each partition has one reader, and the speed of all members with a backlog is known.
    fn of(snapshot: &Snapshot) -> Option<Self> {
        let mut partitions = snapshot
            .topics
            .values()
            .flat_map(|topic| topic.partitions.values());
        if partitions.any(|one| one.awaits_yield || matches!(&one.reading, Reading::Divided(split) if split.shares.len() != 1 || split.has_loose())) { return None; }
        let mut level = Level {
            members: 0.0,
            per_s: 0.0,
        };
        let mut is_rough = false;
        for member in snapshot.members.values().filter(|member| is_working(member)) {
            is_rough |= member.progress.measured_records <= ROUGH_RECORDS_MAX;
            level.members += 1.0;
            level.per_s += 1e6 / member.progress.record_us?.max(1) as f64;
        }
        let now_ms = snapshot.now.mono_ms;
        (level.members > 0.0).then_some(Self {
            level,
            is_rough,
            behind_ms: now_ms,
            matched_ms: now_ms,
            saturated_at: None,
        })
    }

    /// Compares a window with it. Returns `None` once more members have proved faster, or the work has changed for long.
    fn compare(mut self, level: Level, now_ms: u64) -> Option<Self> {
        if level.per_s * GAIN_MIN >= self.level.per_s {
            self.matched_ms = now_ms;
        }
        if level.members >= self.level.members * MORE_MEMBERS {
            let members = level.members.round() as u64;
            self.saturated_at =
                (!level.gains_on(self.level)).then(|| members.min(self.saturated_at.unwrap_or(members)));
        }
        (level.per_s < self.level.per_s * MORE_MEMBERS && now_ms.saturating_sub(self.matched_ms) < LIMIT_MS)
            .then_some(self)
    }
}

impl Level {
    /// Returns whether this is clearly faster than `other`. Each further step of members must show its own gain.
    fn gains_on(self, other: Self) -> bool {
        let steps = (self.members / other.members.max(1.0)).log(MORE_MEMBERS).max(1.0);
        self.per_s >= other.per_s * GAIN_MIN.powf(steps)
    }
}

/// Returns whether a member is at work on a backlog.
fn is_working(member: &MemberView) -> bool {
    member.state == MemberState::Busy
        && (member.progress.is_behind || member.progress.has_lag || member.commits.seen == 0)
}

/// The milliseconds that each member has worked, and the records that it has processed in them.
type Worked = BTreeMap<String, (u64, u64)>;

/// The throughput of one group during its present backlog. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Throughput {
    /// When the present window began, and what the members had worked then.
    window: Option<(u64, Worked)>,
    /// The planning rounds in it, and the sum of the members that were at work on a backlog in each.
    rounds: u64,
    working: u64,
    /// The fewest members that were as fast as any number has been.
    best: Option<Level>,
    limited_since_ms: Option<u64>,
    baseline: Option<Baseline>,
}

impl Throughput {
    pub(super) fn observe(&mut self, snapshot: &Snapshot) {
        let now_ms = snapshot.now.mono_ms;
        let is_old = |since_ms: u64| now_ms.saturating_sub(since_ms) >= LIMIT_MS;
        let is_behind = snapshot.members.values().any(|member| member.progress.is_behind);
        self.baseline
            .take_if(|baseline| now_ms.saturating_sub(baseline.behind_ms) >= BASELINE_KEPT_MS);
        if let Some(baseline) = self.baseline.as_mut().filter(|_| is_behind) {
            baseline.behind_ms = now_ms;
        }
        self.baseline = Baseline::of(snapshot).or(self.baseline);
        self.baseline
            .take_if(|baseline| baseline.is_rough && !snapshot.memory.in_long_call.is_empty());
        if !is_behind || self.limited_since_ms.is_some_and(is_old) {
            *self = Self {
                baseline: self.baseline,
                ..Self::default()
            };
            return;
        }
        let Some(level) = self.end_window(snapshot) else {
            return;
        };
        let best = *self.best.get_or_insert(level);
        self.baseline = self.baseline.and_then(|baseline| baseline.compare(level, now_ms));
        if level.gains_on(best) {
            (self.best, self.limited_since_ms) = (Some(level), None);
        } else if level.members >= best.members.max(1.0) * MORE_MEMBERS {
            self.limited_since_ms.get_or_insert(now_ms);
        } else if self.limited_since_ms.is_none() && level.members <= best.members * GAIN_MIN {
            // The same members may have become slower, which more of them can make up for.
            self.best = Some(level);
        }
    }

    /// Returns the level of the present window if that is long enough, and begins the next.
    fn end_window(&mut self, snapshot: &Snapshot) -> Option<Level> {
        let now_ms = snapshot.now.mono_ms;
        let worked = || {
            snapshot
                .members
                .iter()
                .map(|(id, member)| (id, (member.progress.worked_ms, member.progress.worked_records)))
        };
        let begin = || {
            (
                now_ms,
                worked().map(|(id, worked)| (id.clone(), worked)).collect(),
            )
        };
        let working = snapshot.members.values().filter(|member| is_working(member));
        self.working += working.count() as u64;
        self.rounds += 1;
        let (since_ms, before) = self.window.get_or_insert_with(begin);
        let passed_ms = now_ms.saturating_sub(*since_ms);
        let (ms, records) = worked().fold((0, 0), |sum: (u64, u64), (id, (ms, records))| {
            let before = before.get(id).copied().unwrap_or_default();
            (
                sum.0 + ms.saturating_sub(before.0),
                sum.1 + records.saturating_sub(before.1),
            )
        });
        if passed_ms < WINDOW_MS || records < RECORDS_MIN {
            return None;
        }
        self.window = Some(begin());
        // A member is not measured just after a move. It counts all the same, at the speed of the others.
        let members = std::mem::take(&mut self.working) as f64 / std::mem::take(&mut self.rounds) as f64;
        Some(Level {
            members,
            per_s: members * records as f64 * 1e3 / ms.max(1) as f64,
        })
    }

    /// Returns a number of members that are no faster than the owners were before the split.
    pub(super) fn saturated_at(&self) -> Option<u64> {
        self.baseline?.saturated_at
    }

    /// Returns the number of members beyond which the group has not become faster.
    pub(super) fn limit(&self) -> Option<u64> {
        self.limited_since_ms
            .and(self.best)
            .map(|best| (best.members.round() as u64).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::elastic::{Commits, Eligibility, MemberState, MemberView, Progress};

    #[derive(Default)]
    struct Group {
        throughput: Throughput,
        snapshot: Snapshot,
    }

    impl Group {
        /// Runs so many members that are behind, and that do so many records a second together.
        fn run(&mut self, seconds: u64, members: u64, per_s: u64) -> Option<u64> {
            self.snapshot
                .members
                .retain(|id, _| id.parse::<u64>().unwrap() < members);
            for _ in 0..seconds {
                self.snapshot.now.mono_ms += 1_000;
                for number in 0..members {
                    let member = self
                        .snapshot
                        .members
                        .entry(number.to_string())
                        .or_insert_with(behind);
                    member.progress.worked_ms += 1_000;
                    member.progress.worked_records += per_s / members;
                }
                self.throughput.observe(&self.snapshot);
            }
            self.throughput.limit()
        }
    }

    fn behind() -> MemberView {
        MemberView {
            state: MemberState::Busy,
            since_ms: 0,
            is_static: false,
            eligibility: Eligibility::Yes,
            topics: [].into(),
            rate: None,
            commits: Commits::default(),
            uncommitted_ms: None,
            progress: Progress {
                is_behind: true,
                ..Progress::default()
            },
        }
    }

    #[test]
    fn members_that_gain_nothing_show_a_limit_until_it_rises() {
        let mut group = Group::default();
        assert_eq!(group.run(61, 2, 20), None);
        assert_eq!(group.run(60, 4, 40), None);
        assert_eq!(group.run(60, 8, 40), Some(4));
        assert_eq!(group.run(60, 4, 40), Some(4));
        assert_eq!(group.run(60, 4, 80), None);
    }

    #[test]
    fn a_limit_shows_while_members_are_added_one_by_one() {
        let mut group = Group::default();
        let limits = [2, 3, 4, 5, 6].map(|members| group.run(16, members, 60));
        assert_eq!(limits[4], Some(2));
    }

    #[test]
    fn the_owners_speed_before_a_split_shows_a_limit_for_as_long_as_it_lasts() {
        for (per_s, saturated_at) in [(12, Some(6)), (36, None)] {
            let mut group = Group::default();
            group.run(1, 2, 12);
            for member in group.snapshot.members.values_mut() {
                member.progress.record_us = Some(166_000);
            }
            group.run(1, 2, 12);
            // No member is behind while the owners revoke.
            group.run(5, 0, 0);
            assert_eq!(group.run(1_000, 6, per_s), None);
            assert_eq!(group.throughput.saturated_at(), saturated_at);
        }
    }

    #[test]
    fn long_calls_are_compared_only_with_a_speed_that_was_measured_on_whole_ones() {
        for (measured_records, saturated_at) in [(ROUGH_RECORDS_MAX, None), (500, Some(4))] {
            let mut group = Group::default();
            group.run(1, 1, 100);
            for member in group.snapshot.members.values_mut() {
                member.progress.record_us = Some(10_000);
                member.progress.measured_records = measured_records;
            }
            group.run(1, 1, 100);
            group.run(5, 0, 0);
            group.snapshot.memory.in_long_call.insert("1".to_owned());
            group.run(100, 4, 100);
            assert_eq!(group.throughput.saturated_at(), saturated_at);
        }
    }

    #[test]
    fn a_limit_is_tried_again() {
        let mut group = Group::default();
        group.run(61, 2, 20);
        assert_eq!(group.run(60, 4, 20), Some(2));
        assert_eq!(group.run(600, 2, 20), None);
    }
}
