//! Checks that a group is faster with its splits than with whole partitions, as on Kafka.
//!
//! Members that contend for a lock or a connection can be slower together. But the records may also have become
//! costlier, so only a trial can tell: all slices merge at their [`homes`], and stay there unless that proves slower.
//!
//! ```text
//! Splitting -- two slow windows of a long backlog --> Merging -- all are whole --> Whole
//!     ^------------------- it takes too long ------------'                           |
//!     '------------------- it is slower; or its time is over, and a member needs help
//! ```
//!
//! A needless trial costs a minute or more. So there is none for a short backlog, nor for splits that have once been
//! clearly faster: a later loss is then that of an outage or of costlier records. Moments are monotonic milliseconds.

mod baseline;
mod homes;
#[cfg(test)]
mod tests;
mod window;

use std::collections::BTreeMap;

use crate::elastic::{Decision, DecisionLog, MemberId, PartitionView, Reading, Snapshot};
use crate::group::model::TopicPartition;
use baseline::Baseline;
use homes::Homes;
use window::{Measurement, Window};

/// The least time and the fewest records that show a speed.
const WINDOW_MS: u64 = 30_000;
const RECORDS_MIN: u64 = 60;

/// Splits have proved faster at so many times the speed with whole partitions.
const GAIN_MIN: f64 = 1.3;

/// The backlog must last so many times as long as a measurement; twice that if whole partitions were never measured.
const WINDOWS_MIN: u64 = 30;

/// Partitions stay whole for so long after the first trial, and twice as long after each further one.
const WHOLE_MS: u64 = WINDOWS_MIN * WINDOW_MS;

/// Members that have become so many times as fast since the measurement before may still be filling their caches.
const WARM_UP_FACTOR: f64 = 1.15;

/// Whole partitions are about as fast as the splits at this part of their speed.
const AS_FAST: f64 = 0.85;

/// A trial ends before its window does if whole partitions have at most this part of that speed.
const FAR_SLOWER: f64 = 0.6;

/// The check of one group.
#[derive(Debug, Default)]
pub(super) struct SplitCheck {
    homes: Homes,
    phase: Phase,
    window: Option<Window>,
    whole: Baseline,
    /// The result of the window before, if it spoke for a change.
    suspect_per_s: Option<f64>,
    /// Whether the splits of this backlog have proved faster, or are an operator's.
    is_settled: bool,
    /// Whether the latest trial has shown whole partitions to be as fast. The next one then needs no long backlog.
    is_confirmed: bool,
    /// The trials since splits last proved faster.
    trials: u32,
    /// When a member was last behind, and the number of partitions with a backlog then.
    behind: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Splitting { trial_from_ms: u64 },
    Merging(Trial),
    Whole(Trial),
}

impl Default for Phase {
    fn default() -> Self {
        Self::Splitting { trial_from_ms: 0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Trial {
    /// The records in a second with the splits.
    split_per_s: f64,
    /// The end of its present phase.
    until_ms: u64,
}

fn partitions(snapshot: &Snapshot) -> impl Iterator<Item = (TopicPartition, &PartitionView)> {
    snapshot.topics.iter().flat_map(|(id, topic)| {
        let all = topic.partitions.iter();
        all.map(|(partition, view)| ((*id, *partition), view))
    })
}

fn is_shared(view: &PartitionView) -> bool {
    matches!(&view.reading, Reading::Divided(split) if split.shares.len() > 1)
}

fn is_moving(view: &PartitionView) -> bool {
    view.awaits_yield || matches!(&view.reading, Reading::Divided(split) if split.has_loose())
}

/// Counts the partitions that a member which is behind has records of.
fn backlogs(snapshot: &Snapshot) -> u64 {
    let is_behind = |id: &String| snapshot.members.get(id).is_some_and(|it| it.progress.is_behind);
    let with_backlog = partitions(snapshot).filter(|(_, view)| match &view.reading {
        Reading::Plain(unsplit) => unsplit.remaining > 0 && unsplit.holder.as_ref().is_some_and(is_behind),
        Reading::Divided(split) => view.remaining() > 0 && split.shares.keys().any(is_behind),
    });
    with_backlog.count() as u64
}

/// Returns whether a trial would overrule the operator, or measure a pace that the broker sets.
fn is_ruled_out(snapshot: &Snapshot) -> bool {
    let has_own_thresholds = |tp: TopicPartition| {
        let settings = snapshot.topics.get(&tp.0).map(|topic| &topic.settings);
        settings.is_none_or(|settings| !settings.adaptive.split_records || !settings.is_budgeted)
    };
    snapshot.paused
        || !snapshot.memory.held_back.is_empty()
        || partitions(snapshot).any(|(tp, view)| is_shared(view) && has_own_thresholds(tp))
}

impl SplitCheck {
    /// Returns the number of members that the group can use while its partitions are to stay whole.
    pub(super) fn limit(&self) -> Option<u64> {
        let (_, backlogs) = self.behind.filter(|_| self.is_in_trial())?;
        Some(backlogs.max(1))
    }

    fn is_in_trial(&self) -> bool {
        !matches!(self.phase, Phase::Splitting { .. })
    }

    /// Notes the decisions of a planning round.
    pub(super) fn decided(&mut self, snapshot: &Snapshot, decisions: &[&Decision]) {
        self.homes.decided(snapshot, decisions);
    }

    /// Notes that an operator has split or merged a partition. The present backlog gets no trial.
    pub(super) fn overridden(&mut self) {
        self.enter(Phase::default());
        self.is_settled = true;
    }

    /// Notes a planning round. `may_merge` is false if the group's splits must not get a trial for another reason.
    pub(super) fn observe(&mut self, snapshot: &Snapshot, may_merge: bool) {
        let now_ms = snapshot.now.mono_ms;
        let is_behind = snapshot.members.values().any(|member| member.progress.is_behind);
        let has_shared = partitions(snapshot).any(|(_, view)| is_shared(view));
        let is_whole = !has_shared && !partitions(snapshot).any(|(_, view)| is_moving(view));
        // No member is behind for the moment in which the owners revoke.
        if is_behind {
            self.behind = Some((now_ms, backlogs(snapshot)));
        } else if self
            .behind
            .take_if(|(at_ms, _)| now_ms.saturating_sub(*at_ms) >= WINDOW_MS)
            .is_some()
        {
            self.is_settled = false;
            self.enter(self.phase);
        }
        match self.phase {
            Phase::Splitting { .. } if self.behind.is_none() => {}
            Phase::Splitting { trial_from_ms } if has_shared => {
                let may_begin = may_merge && now_ms >= trial_from_ms && !is_ruled_out(snapshot);
                self.whole.settle(snapshot);
                self.judge_splits(snapshot, may_begin);
            }
            Phase::Splitting { .. } if is_whole && is_behind => {
                self.enter(self.phase);
                self.whole.estimate(snapshot);
            }
            Phase::Splitting { .. } => {}
            Phase::Merging(trial) if is_whole => {
                let until_ms = now_ms.saturating_add(self.whole_ms());
                self.trials += 1;
                self.enter(Phase::Whole(Trial { until_ms, ..trial }));
            }
            Phase::Merging(trial) if now_ms >= trial.until_ms => self.give_up(now_ms),
            Phase::Merging(_) => {}
            Phase::Whole(trial) if now_ms >= trial.until_ms && needs_help(snapshot) => {
                self.enter(Phase::default());
            }
            Phase::Whole(trial) if is_whole && is_behind => self.judge_whole(snapshot, trial),
            Phase::Whole(_) => self.window = None,
        }
        self.homes.review(snapshot, self.is_in_trial());
    }

    fn judge_splits(&mut self, snapshot: &Snapshot, may_begin: bool) {
        let measured = self.measure(snapshot, WINDOW_MS);
        let Some(measured) = measured.filter(|it| it.records >= RECORDS_MIN) else {
            return;
        };
        self.window = None;
        let whole_per_s = self.whole.per_s();
        if whole_per_s.is_some_and(|whole| measured.per_s >= whole * GAIN_MIN) {
            self.is_settled = true;
            self.is_confirmed = false;
            self.trials = 0;
        }
        let is_no_faster = !self.is_settled && whole_per_s.is_none_or(|whole| measured.per_s < whole);
        let previous = std::mem::replace(&mut self.suspect_per_s, is_no_faster.then_some(measured.per_s));
        if let Some(previous) = previous
            && is_no_faster
            && measured.per_s < previous * WARM_UP_FACTOR
            && may_begin
            && (self.is_confirmed || self.is_long(snapshot, measured))
        {
            self.enter(Phase::Merging(Trial {
                split_per_s: f64::midpoint(measured.per_s, previous),
                until_ms: snapshot.now.mono_ms.saturating_add(WHOLE_MS),
            }));
        }
    }

    /// Returns whether a trial is short beside what is left of the backlog.
    fn is_long(&self, snapshot: &Snapshot, measured: Measurement) -> bool {
        let remaining: f64 = partitions(snapshot)
            .map(|(_, view)| view.remaining() as f64)
            .sum();
        let streams = snapshot.traffic.values();
        let arrivals_per_s: f64 = streams.map(|it| it.steady_per_min as f64 / 60.0).sum();
        let left_ms = remaining * 1e3 / (measured.per_s - arrivals_per_s).max(measured.per_s / 3.0);
        let windows = WINDOWS_MIN * if self.whole.per_s().is_some() { 1 } else { 2 };
        left_ms >= (windows * measured.ms.min(4 * WINDOW_MS)) as f64
    }

    fn judge_whole(&mut self, snapshot: &Snapshot, trial: Trial) {
        let Some(measured) = self.measure(snapshot, WINDOW_MS / 3) else {
            return;
        };
        let expected = trial.split_per_s * measured.ms as f64 / 1e3;
        // Two standard errors of so many records.
        let most_per_s = measured.per_s + 2.0 * trial.split_per_s / expected.sqrt();
        let is_far_slower = most_per_s < trial.split_per_s * FAR_SLOWER;
        if !is_far_slower && (measured.ms < WINDOW_MS || expected < RECORDS_MIN as f64) {
            return;
        }
        self.window = None;
        self.whole.measured(measured.per_s);
        let level = trial.split_per_s * AS_FAST;
        let is_slower = measured.per_s < level;
        self.is_confirmed = !is_slower;
        let previous = std::mem::replace(&mut self.suspect_per_s, is_slower.then_some(measured.per_s));
        if most_per_s < level || (is_slower && previous.is_some()) {
            self.give_up(snapshot.now.mono_ms);
        }
    }

    fn measure(&mut self, snapshot: &Snapshot, least_ms: u64) -> Option<Measurement> {
        let window = self.window.get_or_insert_with(|| Window::begin(snapshot));
        window.measure(snapshot, least_ms)
    }

    fn whole_ms(&self) -> u64 {
        WHOLE_MS << self.trials.min(8)
    }

    /// Ends a trial that was of no use. The next one waits the longer, the more there were.
    fn give_up(&mut self, now_ms: u64) {
        let trial_from_ms = now_ms.saturating_add(self.whole_ms() / 6);
        self.is_confirmed = false;
        self.enter(Phase::Splitting { trial_from_ms });
    }

    /// Begins a phase, and its measurements anew.
    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.window = None;
        self.suspect_per_s = None;
    }

    /// Returns the members at which quiet partitions are to merge. A trial has [targets](Self::merge_targets) instead.
    pub(super) fn homes(
        &self,
        snapshot: &Snapshot,
        log: Option<&DecisionLog>,
    ) -> BTreeMap<TopicPartition, MemberId> {
        if self.is_in_trial() {
            return BTreeMap::new();
        }
        self.homes.with_time(snapshot, log)
    }

    /// Returns the partitions that a trial keeps whole, each with the member that is to have it.
    pub(super) fn merge_targets(&self, snapshot: &Snapshot) -> Vec<(TopicPartition, MemberId)> {
        if !self.is_in_trial() {
            return Vec::new();
        }
        let roles = &snapshot.memory.roles;
        let has_roles = !roles.keepers.is_empty() || !roles.returns.is_empty();
        let in_trial = partitions(snapshot).filter(|(tp, view)| {
            let may_be_split = snapshot.limit(*tp).is_some_and(|limit| !limit.has_to_end());
            // Quiet partitions still go to keepers and back.
            let is_left_to_keepers =
                has_roles && matches!(view.reading, Reading::Plain(_)) && !roles.backlogs.contains(tp);
            may_be_split && !is_left_to_keepers
        });
        let targets = in_trial.filter_map(|(tp, view)| Some((tp, self.homes.of(tp, view)?.clone())));
        targets.collect()
    }
}

/// Returns whether a member is behind, and is not about to catch up.
fn needs_help(snapshot: &Snapshot) -> bool {
    let mut members = snapshot.members.values();
    members.any(|member| member.progress.is_behind && member.progress.backlog_ms >= 2 * WINDOW_MS)
}
