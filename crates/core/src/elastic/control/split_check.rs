//! Checks that the members of a split are faster together than its former owner was alone.
//!
//! Members that contend for a lock or a connection can be slower. But the records may also have become costlier, so
//! only a trial can tell: the slices merge at that owner, and stay there while it is about as fast as all were. A
//! trial is made only where it is short beside the backlog. All moments are monotonic milliseconds.

use std::collections::BTreeMap;

use crate::elastic::estimator::Period;
use crate::elastic::{Decision, DividedView, How, MemberId, MemberView, Reading, Snapshot};
use crate::group::model::TopicPartition;

/// The least time and the fewest records that show a speed.
const WINDOW_MS: u64 = 30_000;
const RECORDS_MIN: u64 = 60;

/// A split has proved faster at so many times the speed of its former owner.
const GAIN_MIN: f64 = 1.3;

/// The owner must have become so many times as slow by the split.
const SLOWDOWN_MIN: f64 = 1.5;

/// Its former speed counts as at most so many times as high, if it was measured on few records.
const DOUBT_MAX: f64 = 1.5;

/// The backlog must last so many times as long as a measurement, and the split is tried again after as long.
const WINDOWS_MIN: u64 = 30;

/// Members that have become so many times as fast since the measurement before may still be filling their caches.
const WARM_UP_FACTOR: f64 = 1.15;

/// One member is about as fast as all at this part of their speed.
const AS_FAST: f64 = 0.85;

/// The partition must have at least this part of the group's backlog, or other work would blur the result.
const BACKLOG_PART_MIN: f64 = 0.8;

const NO_FASTER: &str = "its members were no faster together than one alone, so something that they share \
    is the limit; the broker splits it again later, or when that member proves slower";

/// The check of one partition. It ends when the split has proved faster, or the backlog is over.
#[derive(Debug)]
pub(super) struct SplitCheck {
    tp: TopicPartition,
    owner: MemberId,
    /// What the owner did alone.
    alone: Period,
    /// When the present measurement began, and what each member had worked then.
    since_ms: u64,
    worked: BTreeMap<MemberId, Period>,
    /// The records in a second that the measurement before it has shown, or 0.
    previous_per_s: f64,
    merge: Option<Merge>,
    merges: u32,
}

#[derive(Clone, Copy, Debug)]
struct Merge {
    /// The records that all members processed in a second before it.
    together_per_s: f64,
    until_ms: u64,
}

fn per_s(period: Period) -> f64 {
    period.records as f64 * 1e3 / period.ms.max(1) as f64
}

impl SplitCheck {
    /// Starts a check if a decision splits a partition that one member has read at a known speed.
    pub(super) fn start(snapshot: &Snapshot, decision: &Decision) -> Option<Self> {
        let first = decision.change.moves.first()?;
        let tp = (first.of.topic, first.of.partition);
        let is_first = match &snapshot.partition(tp)?.reading {
            Reading::Plain(_) => first.how == How::Divide,
            Reading::Divided(split) => split.shares.len() == 1 && first.how == How::Regrant,
        };
        let adaptive = snapshot.topics.get(&tp.0)?.settings.adaptive;
        if !is_first
            || decision.is_for_keepers()
            || !adaptive.split_records
            || !adaptive.cooldown
            || snapshot.settings.is_standing
        {
            return None;
        }
        let (owner, member) = snapshot.members.get_key_value(first.from.as_ref()?)?;
        let records = member.progress.measured_records.max(1);
        let mut check = Self {
            tp,
            owner: owner.clone(),
            alone: Period {
                ms: member.progress.record_us?.saturating_mul(records) / 1_000,
                records,
            },
            since_ms: 0,
            worked: BTreeMap::new(),
            previous_per_s: 0.0,
            merge: None,
            merges: 0,
        };
        check.measure_again(snapshot);
        Some(check)
    }

    pub(super) fn partition(&self) -> TopicPartition {
        self.tp
    }

    /// Returns whether the slices are to be with one member.
    pub(super) fn is_merged(&self) -> bool {
        self.merge.is_some()
    }

    /// Notes a planning round. Returns `None` if the check has ended.
    pub(super) fn observe(mut self, snapshot: &Snapshot) -> Option<Self> {
        let view = snapshot.partition(self.tp)?;
        let all = snapshot
            .topics
            .values()
            .flat_map(|topic| topic.partitions.values());
        let backlog: f64 = all.map(|partition| partition.remaining() as f64).sum();
        // A partition also seems quiet for the moment in which its slots have no owner.
        let is_over = |since_ms: u64| snapshot.now.mono_ms.saturating_sub(since_ms) >= WINDOW_MS;
        if view.quiet_since_ms.is_some_and(is_over)
            || view.remaining() as f64 <= backlog * BACKLOG_PART_MIN
            || snapshot.settings.is_standing
        {
            return None;
        }
        let split = match (&view.reading, self.merge) {
            (Reading::Divided(split), _) => split,
            // A merged partition gets log offsets again when its members are replaced.
            (Reading::Plain(unsplit), Some(merge)) => {
                if let Some(holder) = unsplit.holder.as_ref().filter(|id| **id != self.owner) {
                    self.owner.clone_from(holder);
                    self.measure_again(snapshot);
                }
                return self.judge_merge(snapshot, merge);
            }
            (Reading::Plain(_), None) => {
                self.measure_again(snapshot);
                return (view.awaits_yield || self.merges > 0).then_some(self);
            }
        };
        if !snapshot.members.contains_key(&self.owner) {
            let holders = split
                .shares
                .iter()
                .filter(|(id, _)| snapshot.members.contains_key(*id));
            if let Some((id, _)) = holders.max_by_key(|(_, slice)| slice.slots.len()) {
                self.owner.clone_from(id);
            }
            self.measure_again(snapshot);
            return Some(self);
        }
        match self.merge {
            None if split.shares.len() > 1 => self.judge_split(snapshot, split, view.remaining()),
            Some(merge) if split.shares.len() == 1 => self.judge_merge(snapshot, merge),
            Some(merge) if snapshot.now.mono_ms >= merge.until_ms => None,
            _ => {
                self.measure_again(snapshot);
                Some(self)
            }
        }
    }

    fn judge_split(mut self, snapshot: &Snapshot, split: &DividedView, remaining: u64) -> Option<Self> {
        let now_ms = snapshot.now.mono_ms;
        let holders = split.shares.iter().filter(|(_, slice)| slice.remaining > 0);
        let periods = Vec::from_iter(holders.map(|(id, _)| self.period(snapshot, id)));
        let records: u64 = periods.iter().map(|period| period.records).sum();
        let window_ms = now_ms.saturating_sub(self.since_ms);
        if window_ms < WINDOW_MS || records < RECORDS_MIN || periods.iter().any(|period| period.ms == 0) {
            return Some(self);
        }
        let together_per_s: f64 = periods.into_iter().map(per_s).sum();
        let alone_per_s =
            per_s(self.alone) * (1.0 + (self.alone.records as f64).sqrt().recip()).min(DOUBT_MAX);
        let own = self.period(snapshot, &self.owner);
        let trial_s = (WINDOW_MS as f64 / 1e3).max(RECORDS_MIN as f64 / together_per_s);
        // The sum of the speeds is too high if the members have worked in different parts of the window.
        let of_window = Period {
            ms: window_ms,
            records,
        };
        if together_per_s.min(per_s(of_window)) >= alone_per_s * GAIN_MIN {
            return None;
        }
        let is_long = remaining as f64 / per_s(self.alone) >= trial_s * WINDOWS_MIN as f64;
        // A later measurement may differ: a stream lets the backlog grow, and members come and go.
        if together_per_s >= alone_per_s
            || own.ms == 0
            || per_s(own) * SLOWDOWN_MIN > per_s(self.alone)
            || (self.merges == 0 && !is_long)
        {
            self.measure_again(snapshot);
            return Some(self);
        }
        if !self.end_window(snapshot, together_per_s) {
            return Some(self);
        }
        let merged_ms = window_ms
            .saturating_mul(WINDOWS_MIN)
            .saturating_mul(2_u64.saturating_pow(self.merges));
        self.merges += 1;
        self.merge = Some(Merge {
            together_per_s,
            until_ms: now_ms.saturating_add(merged_ms),
        });
        Some(self)
    }

    fn judge_merge(mut self, snapshot: &Snapshot, merge: Merge) -> Option<Self> {
        let own = self.period(snapshot, &self.owner);
        let of_all = own.ms as f64 / 1e3 * merge.together_per_s;
        let is_measured = own.ms >= WINDOW_MS && of_all >= RECORDS_MIN as f64;
        if is_measured && self.end_window(snapshot, per_s(own)) {
            if own.records as f64 + 2.0 * of_all.sqrt() < of_all * AS_FAST {
                return None;
            }
            self.alone = own;
        }
        if snapshot.now.mono_ms >= merge.until_ms {
            self.merge = None;
        }
        Some(self)
    }

    /// Ends a measurement with this result, and returns whether the speed has stopped rising.
    fn end_window(&mut self, snapshot: &Snapshot, per_s: f64) -> bool {
        let is_steady = per_s < self.previous_per_s * WARM_UP_FACTOR;
        self.measure_again(snapshot);
        self.previous_per_s = per_s;
        is_steady
    }

    fn measure_again(&mut self, snapshot: &Snapshot) {
        self.previous_per_s = 0.0;
        self.since_ms = snapshot.now.mono_ms;
        self.worked = snapshot
            .members
            .iter()
            .map(|(id, member)| (id.clone(), worked(member)))
            .collect();
    }

    /// Returns what a member has worked in the present measurement.
    fn period(&self, snapshot: &Snapshot, id: &str) -> Period {
        let now = snapshot.members.get(id).map(worked).unwrap_or_default();
        let before = self.worked.get(id).copied().unwrap_or_default();
        Period {
            ms: now.ms.saturating_sub(before.ms),
            records: now.records.saturating_sub(before.records),
        }
    }

    /// Adds to a snapshot where the slices are to merge, and keeps the partition from being split meanwhile.
    pub(super) fn describe(&self, snapshot: &mut Snapshot) {
        let topic = snapshot.topics.get_mut(&self.tp.0).filter(|_| self.is_merged());
        if let Some(view) = topic.and_then(|topic| topic.partitions.get_mut(&self.tp.1)) {
            view.excluded = Some(NO_FASTER.to_owned());
            snapshot.merge_at.insert(self.tp, self.owner.clone());
        }
    }
}

fn worked(member: &MemberView) -> Period {
    Period {
        ms: member.progress.worked_ms,
        records: member.progress.worked_records,
    }
}
