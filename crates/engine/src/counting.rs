//! Counting records by slot for the planner.
//!
//! A count at the moment of a decision may read only so much: what a [`Tally`] knows already is exact, the rest is a sample
//! of bounded size. Each count moves the tally of its log on a little if the log's end is near, so that a small backlog is soon
//! known to the last record.

mod lags;
mod start;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::cursor::Record;
use anabranch_core::elastic::{SlotCounts, Snapshot};
use anabranch_core::group::{CountWanted, Counts, Order, Ordered, PlanningPass, Topics};
use anabranch_core::ids::{LogId, Now, Offset, TopicId};
use anabranch_core::limits::{SURVEY_BYTES_MAX, TALLIES_MAX, TALLY_BYTES_MAX, TALLY_STEP_BYTES, reached};
use anabranch_core::log::AbortedRanges;
use anabranch_core::ordering::{Barrier, Deferral, SlotScheme};
use anabranch_core::sieve::Sieve;
use anabranch_core::slots::SlotSet;
use anabranch_store::Store;
use anabranch_wire::slot::{SLOTS, Slot};

pub use lags::LagTask;

use crate::journal::Appender;
use crate::slices::{self, CommittedOnly, FromDisk, ScanCache, SourceError, Tally};
use crate::{Engine, Outcome};
use start::{first_barriers, first_records};

/// Times that records are counted for one thought of the planner, or for one order to it.
const COUNTS_MAX: usize = 4;

/// What is to be counted, with the log it is in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountTask {
    wanted: CountWanted,
    log: LogId,
    log_start: Offset,
    high_watermark: Offset,
    /// Whether [`Counts::first_records`] is needed too.
    lists_records: bool,
    /// Whether [`Counts::first_barriers`] is needed too.
    finds_barriers: bool,
}

/// Returns the scheme that counts are kept under. It has no keepers, since their number changes no slot.
fn counted_scheme(scheme: &SlotScheme) -> SlotScheme {
    let ordinary = || scheme.ordinary().clone();
    let deferral = scheme
        .deferral()
        .and_then(|deferral| Deferral::new(ordinary(), deferral.boundary(), deferral.freed(), 0));
    deferral.map_or_else(ordinary, |deferral| SlotScheme::Deferred(Arc::new(deferral)))
}

impl CountTask {
    /// Returns the log that is counted.
    pub fn log(&self) -> LogId {
        self.log
    }

    /// Returns the result of this task, if `counted` has it.
    pub fn result(&self, counted: &Counted) -> Option<SlotCounts> {
        let wanted = &self.wanted;
        counted.records_from((wanted.topic, wanted.partition), wanted.from, &self.scheme())
    }

    fn scheme(&self) -> SlotScheme {
        counted_scheme(&self.wanted.scheme)
    }

    fn tally_key(&self) -> (LogId, SlotScheme) {
        (self.log, self.scheme())
    }
}

/// Keeps the tasks of at most `most` partitions: the preferred ones, and then those with the most records to count.
pub fn keep_fullest(tasks: &mut Vec<CountTask>, most: usize, is_preferred: impl Fn((TopicId, i32)) -> bool) {
    let mut ranks = BTreeMap::new();
    for task in &*tasks {
        let wanted = &task.wanted;
        let records = task.high_watermark - wanted.from.max(task.log_start);
        let rank = (is_preferred((wanted.topic, wanted.partition)), records);
        let highest = ranks.entry(task.log).or_insert(rank);
        *highest = rank.max(*highest);
    }
    let mut logs = Vec::from_iter(ranks);
    logs.sort_by_key(|(_, rank)| Reverse(*rank));
    logs.truncate(most);
    tasks.retain(|task| logs.iter().any(|(log, _)| *log == task.log));
}

/// Counted records, for one [`Thought`] of the planner.
#[derive(Debug, Default)]
pub struct Counted {
    counts: BTreeMap<((TopicId, i32), SlotScheme), ByStart>,
    first_records: BTreeMap<((TopicId, i32), SlotScheme), Vec<Record>>,
    first_barriers: BTreeMap<((TopicId, i32), SlotScheme), Vec<Barrier>>,
}

/// Counts of one partition by the offset that they begin at, each with the offset that it ends at.
type ByStart = BTreeMap<Offset, (Offset, SlotCounts)>;

impl Counts for Counted {
    /// The count from that offset, or from one that lies before it by no more than a fiftieth of the records behind it: while
    /// records are counted, members go on.
    fn records_from(&self, tp: (TopicId, i32), from: Offset, scheme: &SlotScheme) -> Option<SlotCounts> {
        // Most rounds have no counts, and the key of a deferral is dear to make.
        if self.counts.is_empty() {
            return None;
        }
        let scheme = counted_scheme(scheme);
        let of_partition = self.counts.get(&(tp, scheme))?;
        let (counted, (end, counts)) = of_partition.range(..=from).next_back()?;
        let missed = from - counted;
        let behind = end.saturating_sub(from).max(0);
        (missed <= behind / 50).then(|| counts.clone())
    }

    fn first_records(&self, tp: (TopicId, i32), scheme: &SlotScheme) -> Vec<Record> {
        self.first_records
            .get(&(tp, scheme.clone()))
            .cloned()
            .unwrap_or_default()
    }

    fn first_barriers(&self, tp: (TopicId, i32), scheme: &SlotScheme) -> Vec<Barrier> {
        let found = self.first_barriers.get(&(tp, scheme.clone()));
        found.cloned().unwrap_or_default()
    }
}

impl Counted {
    /// Takes further counts in.
    fn extend(&mut self, other: Self) {
        self.first_records.extend(other.first_records);
        self.first_barriers.extend(other.first_barriers);
        for (key, counts) in other.counts {
            self.counts.entry(key).or_default().extend(counts);
        }
    }
}

/// One thought of the planner, or one order to it: it is asked, what it wants to know first is counted, and it is asked again
/// with that, until it wants no more, or has had counts enough. Whoever runs it asks and counts, each where that is right:
///
/// ```text
/// while let Some(tasks) = thought.to_count(ask(thought.counted())) {
///     thought.learn(count(tasks));
/// }
/// ```
#[derive(Debug, Default)]
pub struct Thought {
    counted: Counted,
    counts: usize,
}

impl Thought {
    /// What was counted so far: what the planner is asked with.
    pub const fn counted(&self) -> &Counted {
        &self.counted
    }

    /// Asked so, it wants this. What is to be counted now; none: the thought is over.
    pub fn to_count(&self, wanted: Vec<CountTask>) -> Option<Vec<CountTask>> {
        (!wanted.is_empty() && self.counts < COUNTS_MAX).then_some(wanted)
    }

    /// That was counted. It is to be asked again, after the last count as well.
    pub fn learn(&mut self, more: Counted) {
        self.counted.extend(more);
        self.counts += 1;
    }
}

/// Tallies of the logs that are counted, one for each slot scheme in use.
#[derive(Debug, Default)]
pub struct Counting {
    tallies: BTreeMap<(LogId, SlotScheme), Tally>,
    aborted: BTreeMap<LogId, AbortedRanges>,
}

impl Counting {
    /// Sets the aborted transactions that the next counts leave out; see [`Engine::aborted_of`].
    pub fn leave_out(&mut self, aborted: BTreeMap<LogId, AbortedRanges>) {
        self.aborted = aborted;
    }

    /// Counts. Reads from the disk, so not under a lock.
    ///
    /// # Errors
    /// Those of reading a log, with its id; what was counted of others is lost, and may be asked for again.
    pub fn count(
        &mut self,
        store: &Store,
        scans: &ScanCache,
        tasks: &[CountTask],
    ) -> Result<Counted, (LogId, SourceError)> {
        self.count_from(&FromDisk(store), scans, tasks)
    }

    /// Forgets what was counted of a log that was truncated.
    pub fn forget(&mut self, log: LogId) {
        self.tallies.retain(|(counted, _), _| *counted != log);
    }

    /// Forgets what was counted of deleted logs, which would otherwise push the tallies of older logs out.
    pub fn retain_logs(&mut self, exists: impl Fn(LogId) -> bool) {
        self.tallies.retain(|(log, _), _| exists(*log));
    }

    /// Counts as [`Self::count`] does, from a source that may wait.
    ///
    /// # Errors
    /// As [`Self::count`].
    pub fn count_from(
        &mut self,
        source: &dyn slices::Source,
        scans: &ScanCache,
        tasks: &[CountTask],
    ) -> Result<Counted, (LogId, SourceError)> {
        let mut counted = Counted::default();
        let mut lowest: BTreeMap<(LogId, SlotScheme), Offset> = BTreeMap::new();
        for task in tasks {
            let low = lowest.entry(task.tally_key()).or_insert(task.wanted.from);
            *low = task.wanted.from.min(*low);
        }
        for task in tasks {
            let low = lowest.get(&task.tally_key()).copied().unwrap_or(task.wanted.from);
            let counts = self
                .count_one(source, scans, task, low)
                .map_err(|error| (task.log, error))?;
            let key = ((task.wanted.topic, task.wanted.partition), task.scheme());
            if task.lists_records {
                let records = first_records(source, scans, task).map_err(|error| (task.log, error))?;
                counted
                    .first_records
                    .entry(key.clone())
                    .or_default()
                    .extend(records);
            }
            if task.finds_barriers {
                let aborted = self.aborted.get(&task.log).cloned().unwrap_or_default();
                let found = first_barriers(&CommittedOnly(source, &aborted), scans, task);
                let barriers = found.map_err(|error| (task.log, error))?;
                counted
                    .first_barriers
                    .entry(key.clone())
                    .or_default()
                    .extend(barriers);
            }
            let value = (task.high_watermark, counts);
            counted
                .counts
                .entry(key)
                .or_default()
                .insert(task.wanted.from, value);
        }
        Ok(counted)
    }

    fn count_one(
        &mut self,
        source: &dyn slices::Source,
        scans: &ScanCache,
        task: &CountTask,
        lowest: Offset,
    ) -> Result<SlotCounts, SourceError> {
        let from = task.wanted.from.max(task.log_start);
        if from >= task.high_watermark {
            return Ok(SlotCounts::none());
        }
        let aborted = self.aborted.get(&task.log).cloned().unwrap_or_default();
        let source = CommittedOnly(source, &aborted);
        let tally = self.tally(task.tally_key(), lowest.max(task.log_start));
        scans.note(tally.catch_up(&source, task.high_watermark, TALLY_STEP_BYTES)?);
        let mut sieve = Sieve::empty(Offset::MAX).with_scheme(task.scheme());
        sieve.add(&SlotSet::all(), from);
        let counts = tally.remaining(&source, scans, &sieve, task.high_watermark, SURVEY_BYTES_MAX)?;
        Ok(to_planner(&counts, task.high_watermark - from))
    }

    fn tally(&mut self, key: (LogId, SlotScheme), lowest: Offset) -> &mut Tally {
        if !self.tallies.contains_key(&key) && reached::TALLIES_MAX.when(self.tallies.len() >= TALLIES_MAX) {
            self.tallies.pop_first();
        }
        let fresh =
            |key: &(LogId, SlotScheme)| Tally::by_scheme(key.0, key.1.clone(), lowest, TALLY_BYTES_MAX);
        let tally = self.tallies.entry(key).or_insert_with_key(fresh);
        tally.cover(lowest);
        tally
    }
}

/// The same counts as the planner takes them.
fn to_planner(counts: &slices::SlotCounts, records: Offset) -> SlotCounts {
    let each = (0..SLOTS).filter_map(|slot| Slot::new(u16::try_from(slot).ok()?));
    let by_slot = each.map(|slot| (slot, counts.of(slot)));
    if counts.is_exact() {
        return SlotCounts::exact(by_slot);
    }
    // From how far a half may be off (two standard errors) to the size of a sample that has that error.
    let half: SlotSet = (0..SLOTS)
        .step_by(2)
        .filter_map(|slot| Slot::new(u16::try_from(slot).ok()?))
        .collect();
    let of = u64::try_from(records).unwrap_or(0);
    let relative = of as f64 / counts.error(&half).max(1) as f64;
    SlotCounts::estimated(by_slot, ((relative * relative) as u64).clamp(1, of.max(1)), of)
}

impl<J: Appender> Engine<J> {
    /// Does the next portion of a planner's pass; see [`anabranch_core::group::Coordinator::plan`]. Once that is over,
    /// [`Self::tasks_of_pass`] are to be counted without the lock, and given to the next pass, which may come at once.
    pub fn plan(&mut self, now: Now, counted: &Counted, pass: &mut PlanningPass, work: usize) -> Outcome {
        self.group(now, |coordinator, topics, now| {
            ((), coordinator.plan(now, topics, counted, pass, work))
        })
        .1
    }

    /// Gives the planner an order; see [`anabranch_core::group::Coordinator::order`]. What it wants counted first comes as with [`Self::plan`].
    pub fn order(
        &mut self,
        now: Now,
        group: &str,
        counted: &Counted,
        order: (Order, bool),
    ) -> (Option<(Ordered, Vec<CountTask>)>, Outcome) {
        let (ordered, outcome) = self.group(now, |coordinator, topics, now| {
            coordinator.order(now, topics, group, counted, order)
        });
        let ordered = ordered.map(|ordered| {
            let tasks = self.for_planning(self.count_tasks(ordered.wanted.clone()));
            (ordered, tasks)
        });
        (ordered, outcome)
    }

    /// The group for operators; see [`anabranch_core::group::Coordinator::look_at`].
    pub fn look_at(&mut self, now: Now, group: &str, counted: &Counted) -> Option<Snapshot> {
        let (groups, topics) = self.node.groups_mut();
        groups.look_at(now, &topics, group, counted)
    }

    /// Returns what a standing split waits for; see [`anabranch_core::group::Coordinator::standing_wait`].
    pub fn standing_wait(
        &mut self,
        now: Now,
        group: &str,
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let (groups, topics) = self.node.groups_mut();
        groups.standing_wait(now, &topics, group, is_visible)
    }

    /// What is to be counted for an exact look at a group.
    pub fn count_tasks_of(&self, group: &str) -> Vec<CountTask> {
        let topics = self.node.partitions();
        self.count_tasks(self.node.groups().counts_of_divided(&topics, group))
    }

    /// What is to be counted, with the logs that it is in; what does not exist is left out.
    pub fn count_tasks(&self, wanted: impl IntoIterator<Item = CountWanted>) -> Vec<CountTask> {
        let partitions = self.node.partitions();
        let task = |wanted: CountWanted| {
            let log = self.log_of((wanted.topic, wanted.partition))?;
            Some(CountTask {
                log,
                log_start: partitions.log_start(wanted.topic, wanted.partition),
                high_watermark: partitions.log_end(wanted.topic, wanted.partition),
                lists_records: false,
                finds_barriers: false,
                wanted,
            })
        };
        wanted.into_iter().filter_map(task).collect()
    }

    /// Returns the counts that a pass of the planner has asked for.
    pub fn tasks_of_pass(&self, pass: PlanningPass) -> Vec<CountTask> {
        self.for_planning(self.count_tasks(pass.into_wanted()))
    }

    fn for_planning(&self, mut tasks: Vec<CountTask>) -> Vec<CountTask> {
        for task in &mut tasks {
            task.lists_records = self
                .node
                .groups()
                .is_count_of_unsplit(&task.wanted, task.log_start);
            task.finds_barriers = self
                .node
                .groups()
                .looks_for_barriers(&self.node.partitions(), &task.wanted);
        }
        tasks
    }

    /// Returns the aborted transactions of the logs that are to be counted, for [`Counting::leave_out`].
    pub fn aborted_of(&self, tasks: &[CountTask]) -> BTreeMap<LogId, AbortedRanges> {
        let logs = tasks.iter().filter_map(|task| self.node.log(task.log));
        logs.map(|log| (log.id(), log.aborted())).collect()
    }

    /// When [`Self::plan`] is to be called next, monotonic milliseconds, if nothing happens before.
    pub fn next_plan(&self) -> Option<u64> {
        self.node.groups().next_plan()
    }
}

#[cfg(test)]
#[path = "counting_test.rs"]
mod tests;
