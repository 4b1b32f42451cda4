//! Checks that a group is faster with its splits than with whole partitions, as on Kafka.
//!
//! Members that contend for a lock or a connection can be slower together. But the records may also have become
//! costlier, so only a trial can tell: all slices merge at their [`homes`], and stay there unless that proves slower.
//!
//! ```text
//! Splitting -- a long backlog has two slow windows,  --> Merging -- all are whole --> Whole
//!     ^        or one between two timeouts of members                                  |
//!     '------------- it is slower; or its time is over, it was not clearly faster, and a member needs help
//! ```
//!
//! A needless trial costs a minute or more. So there is none for a short backlog, nor for splits that have once been
//! clearly faster: a later loss is then that of an outage or of costlier records. That holds until the loss has used up
//! their whole gain. A merge is never given up, since the splits themselves may be what holds it up.
//!
//! Moments are monotonic milliseconds.

mod baseline;
mod homes;
#[cfg(test)]
mod tests;
mod timeouts;
mod window;

use std::collections::BTreeMap;

use crate::elastic::{Decision, DecisionLog, MemberId, PartitionView, Reading, Snapshot};
use crate::group::model::TopicPartition;
use baseline::Baseline;
use homes::Homes;
use timeouts::Timeouts;
use window::{Measurement, Window};

/// The least time and the fewest records that show a speed.
const WINDOW_MS: u64 = 30_000;
const RECORDS_MIN: u64 = 60;

/// Splits or whole partitions have proved faster at so many times the speed of the other.
const GAIN_MIN: f64 = 1.3;

/// The backlog must last so many times as long as a measurement; twice that if whole partitions were never measured.
const WINDOWS_MIN: u64 = 30;

/// Partitions stay whole for so long after the first trial, and twice as long after each further one.
const WHOLE_MS: u64 = WINDOWS_MIN * WINDOW_MS;

/// They stay whole for at least so many times as long as a window of the splits took, so that the trial has a result.
const WHOLE_WINDOWS_MIN: u64 = 3;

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
    splits: SplitRecord,
    timeouts: Timeouts,
    /// `None` until a trial has measured whole partitions in this backlog.
    verdict: Option<Verdict>,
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
    Whole { trial: Trial, until_ms: u64 },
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
    /// The length of the window that has shown that.
    window_ms: u64,
}

/// How the splits of the present backlog have done since the latest trial.
#[derive(Debug, Default)]
struct SplitRecord {
    is_operators: bool,
    /// Whether a window has proved them faster.
    has_gained: bool,
    best_per_s: f64,
    /// The sums over all windows.
    records: f64,
    ms: u64,
}

impl SplitRecord {
    fn add(&mut self, measured: Measurement) {
        self.best_per_s = self.best_per_s.max(measured.per_s);
        self.records += measured.per_s * measured.ms as f64 / 1e3;
        self.ms += measured.ms;
    }

    /// Returns whether slow windows are no reason for a trial.
    fn is_settled(&self, whole_per_s: Option<f64>) -> bool {
        let whole_records = whole_per_s.unwrap_or(0.0) * self.ms as f64 / 1e3;
        let has_lost_gain = self.ms >= WHOLE_MS && self.records < whole_records;
        self.is_operators || (self.has_gained && !has_lost_gain)
    }
}

/// What trials have shown about the present backlog.
#[derive(Clone, Copy, Debug)]
struct Verdict {
    /// Whether whole partitions were clearly faster. The backlog is then split again only if they become slower.
    is_whole_faster: bool,
    /// The group's records when a member was last behind.
    remaining: u64,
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

fn remaining(snapshot: &Snapshot) -> u64 {
    let each = partitions(snapshot).map(|(_, view)| view.remaining());
    each.fold(0, u64::saturating_add)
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
        self.split_again(0);
        self.splits.is_operators = true;
    }

    /// Notes a planning round. `may_merge` is false if the group's splits must not get a trial for another reason.
    pub(super) fn observe(&mut self, snapshot: &Snapshot, may_merge: bool) {
        let now_ms = snapshot.now.mono_ms;
        let is_behind = snapshot.members.values().any(|member| member.progress.is_behind);
        let has_shared = partitions(snapshot).any(|(_, view)| is_shared(view));
        let is_whole = !has_shared && !partitions(snapshot).any(|(_, view)| is_moving(view));
        self.note_backlog(snapshot, is_behind);
        let between_timeouts = self.timeouts.observe(snapshot, has_shared);
        let is_whole_faster = self.verdict.is_some_and(|verdict| verdict.is_whole_faster);
        match self.phase {
            Phase::Splitting { .. } if self.behind.is_none() => {}
            Phase::Splitting { trial_from_ms } if has_shared => {
                self.whole.settle(snapshot);
                let trial = self
                    .judge_splits(snapshot)
                    .or_else(|| self.judge_timeouts(snapshot, between_timeouts?));
                let may_begin = may_merge && now_ms >= trial_from_ms && !is_ruled_out(snapshot);
                if let Some(trial) = trial.filter(|_| may_begin) {
                    self.enter(Phase::Merging(trial));
                }
            }
            Phase::Splitting { .. } if is_whole && is_behind => {
                self.enter(self.phase);
                // The members' speeds of one round may still be those that they had with the splits.
                if self.verdict.is_none() {
                    self.whole.estimate(snapshot);
                }
            }
            Phase::Merging(trial) if is_whole => {
                let whole_ms = self
                    .whole_ms()
                    .max(trial.window_ms.saturating_mul(WHOLE_WINDOWS_MIN));
                let until_ms = now_ms.saturating_add(whole_ms);
                self.trials += 1;
                self.enter(Phase::Whole { trial, until_ms });
            }
            Phase::Splitting { .. } | Phase::Merging(_) => {}
            Phase::Whole { until_ms, .. }
                if now_ms >= until_ms && !is_whole_faster && needs_help(snapshot) =>
            {
                self.split_again(0);
            }
            Phase::Whole { trial, .. } if is_whole && is_behind => {
                self.judge_whole(snapshot, trial, is_whole_faster);
            }
            Phase::Whole { .. } => self.window = None,
        }
        self.homes.review(snapshot, self.is_in_trial());
    }

    /// Forgets what held for a backlog that has ended.
    fn note_backlog(&mut self, snapshot: &Snapshot, is_behind: bool) {
        let now_ms = snapshot.now.mono_ms;
        if is_behind {
            self.behind = Some((now_ms, backlogs(snapshot)));
            if let Some(verdict) = &mut self.verdict {
                verdict.remaining = remaining(snapshot);
            }
            return;
        }
        // No member is behind for the moment in which the owners revoke.
        let has_ended = |(at_ms, _): &mut (u64, u64)| now_ms.saturating_sub(*at_ms) >= WINDOW_MS;
        if self.behind.take_if(has_ended).is_some() {
            self.splits = SplitRecord::default();
            self.timeouts = Timeouts::default();
            self.enter(self.phase);
        }
        // Nor is a new owner before its first commits, which can take far longer. So the records have to be gone too.
        if self.behind.is_none() {
            self.verdict
                .take_if(|verdict| remaining(snapshot) <= verdict.remaining / 2);
        }
    }

    /// Measures the splits. Returns a trial if this window and the one before speak for it.
    fn judge_splits(&mut self, snapshot: &Snapshot) -> Option<Trial> {
        let measured = self.measure(snapshot, WINDOW_MS)?;
        if measured.records < RECORDS_MIN {
            return None;
        }
        self.window = None;
        self.splits.add(measured);
        let whole_per_s = self.whole.per_s();
        if whole_per_s.is_some_and(|whole| measured.per_s >= whole * GAIN_MIN) {
            self.splits.has_gained = true;
            self.is_confirmed = false;
            self.trials = 0;
        }
        let is_suspect = !self.splits.is_settled(whole_per_s) && self.is_no_faster(measured);
        let previous = std::mem::replace(&mut self.suspect_per_s, is_suspect.then_some(measured.per_s))?;
        let is_due =
            is_suspect && measured.per_s < previous * WARM_UP_FACTOR && self.is_long(snapshot, measured);
        is_due.then(|| Trial {
            split_per_s: f64::midpoint(measured.per_s, previous),
            window_ms: measured.ms,
        })
    }

    /// Returns a trial if the group was no faster between two timeouts. Members that time out may never end a window.
    fn judge_timeouts(&self, snapshot: &Snapshot, measured: Measurement) -> Option<Trial> {
        let is_due =
            !self.splits.is_operators && self.is_no_faster(measured) && self.is_long(snapshot, measured);
        is_due.then_some(Trial {
            split_per_s: measured.per_s,
            window_ms: measured.ms,
        })
    }

    fn is_no_faster(&self, measured: Measurement) -> bool {
        self.whole.per_s().is_none_or(|whole| measured.per_s < whole)
    }

    /// Returns whether a trial is short beside what is left of the backlog, or needs no long one.
    fn is_long(&self, snapshot: &Snapshot, measured: Measurement) -> bool {
        let remaining = remaining(snapshot) as f64;
        let streams = snapshot.traffic.values();
        let arrivals_per_s: f64 = streams.map(|it| it.steady_per_min as f64 / 60.0).sum();
        let left_ms = remaining * 1e3 / (measured.per_s - arrivals_per_s).max(measured.per_s / 3.0);
        let windows = WINDOWS_MIN * if self.whole.per_s().is_some() { 1 } else { 2 };
        self.is_confirmed || left_ms >= (windows * measured.ms.min(4 * WINDOW_MS)) as f64
    }

    fn judge_whole(&mut self, snapshot: &Snapshot, trial: Trial, is_whole_faster: bool) {
        // A few costly records must not undo a clear result.
        let least_ms = if is_whole_faster { WHOLE_MS } else { WINDOW_MS / 3 };
        let Some(measured) = self.measure(snapshot, least_ms) else {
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
        // Splits that were faster at some time may only have met a slow spell, which has ended since.
        let clearly_faster_per_s = self.splits.best_per_s.max(trial.split_per_s * GAIN_MIN);
        self.verdict = Some(Verdict {
            is_whole_faster: is_whole_faster || measured.per_s >= clearly_faster_per_s,
            remaining: remaining(snapshot),
        });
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
        self.split_again(trial_from_ms);
    }

    fn split_again(&mut self, trial_from_ms: u64) {
        self.splits = SplitRecord::default();
        self.timeouts.restart();
        if let Some(verdict) = &mut self.verdict {
            verdict.is_whole_faster = false;
        }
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
