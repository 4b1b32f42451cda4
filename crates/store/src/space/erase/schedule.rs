//! Finds the files that have dead batches, and knows when each is due.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anabranch_ids::{LogId, Offset};

use crate::error::ReadError;
use crate::format::batch;
use crate::index::{LogIndex, Run, Span};
use crate::read::Stretch;
use crate::segment::Segment;
use crate::shared::{Shared, State};

/// A file is due so many ticks after dead batches were first seen in it. Deletions that come together cost one copy.
const DELAY_TICKS: u64 = 45;

/// A file that erasing has written is not due for so many ticks.
const REST_TICKS: u64 = 3_600;

/// What a file holds of a log whose floor is above its first offset there.
struct Front {
    log: LogId,
    floor: Offset,
    segment: Arc<Segment>,
    runs: Runs,
}

enum Runs {
    Sealed(Span),
    /// The log's first run in the active segment.
    Active(Run),
}

impl Front {
    /// Returns the fronts of a log in the shared log and in its clean files.
    fn of(state: &State, log: LogId, index: &LogIndex) -> impl Iterator<Item = Front> {
        let sealed = |span: Option<&Span>, floor: Offset| {
            let span = span.filter(|span| span.summary.first_offset < floor)?;
            Some(Front {
                log,
                floor,
                segment: Arc::clone(&span.segment),
                runs: Runs::Sealed(span.clone()),
            })
        };
        let active = index.active.first().filter(|run| run.base_offset < index.floor());
        let active = active.map(|run| Front {
            log,
            floor: index.floor(),
            segment: Arc::clone(&state.active),
            runs: Runs::Active(*run),
        });
        let clean = sealed(index.clean_spans().next(), index.start);
        [clean, sealed(index.spans.front(), index.floor()), active]
            .into_iter()
            .flatten()
    }

    /// Returns whether the first batch ends below the floor. May read from the disk.
    fn has_dead_batch(&self, shared: &Shared) -> Result<bool, ReadError> {
        let first = match &self.runs {
            Runs::Active(run) => Some(*run),
            Runs::Sealed(span) => shared.files.entries(span)?.first().copied(),
        };
        let Some(run) = first else { return Ok(false) };
        if run.last_offset < self.floor || run.batches == 1 {
            return Ok(run.last_offset < self.floor);
        }
        let runs = [(Arc::clone(&self.segment), run)];
        let payloads = Stretch::of(&runs, 0).map_or(Ok(Vec::new()), |stretch| {
            shared.files.payloads(self.log, &stretch, None)
        })?;
        let first = payloads.first().and_then(|payload| batch::view(payload));
        Ok(first.is_some_and(|first| first.last_offset < self.floor))
    }
}

/// When files are to be erased. A file is known by its epoch, which stays the same when it is sealed.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// The tick of the last update.
    now: u64,
    /// For each file with dead batches, the tick from which it is due.
    due_at: HashMap<u64, u64>,
    /// For each file that erasing has written within the last hour, the tick at which that hour ends.
    rests_until: HashMap<u64, u64>,
    /// The floors that were found to lie within the first batch of a log in a file.
    within_batch: HashMap<(LogId, u64), Offset>,
}

impl Schedule {
    /// Looks for dead batches. May read from the disk.
    pub(in crate::space) fn update(&mut self, shared: &Shared) {
        let now = shared.preparer.sizing().ticks();
        let prepared = shared.preparer.ready();
        let mut epochs = Vec::new();
        let mut fronts = Vec::new();
        {
            let state = shared.read_state();
            let all = state.sealed.values().chain([&state.active]).chain(&prepared);
            epochs.extend(
                all.filter(|segment| segment.has_leftovers())
                    .map(|segment| segment.epoch),
            );
            epochs.extend(state.index.has_dropped_runs().then_some(state.active.epoch));
            for (log, index) in &state.index.logs {
                fronts.extend(Front::of(&state, *log, index));
            }
        }
        let before = std::mem::take(&mut self.due_at);
        let due_at = |epoch: u64| {
            let rest = self.rests_until.get(&epoch).copied().unwrap_or(0);
            before.get(&epoch).copied().unwrap_or(rest.max(now + DELAY_TICKS))
        };
        self.due_at
            .extend(epochs.into_iter().map(|epoch| (epoch, due_at(epoch))));
        // In a fixed order, so that a simulation can be replayed.
        fronts.sort_unstable_by_key(|front| (front.log, front.segment.epoch));
        let checked = std::mem::take(&mut self.within_batch);
        for front in fronts {
            let epoch = front.segment.epoch;
            let key = (front.log, front.segment.epoch);
            // What cannot be read counts as dead. Packing reports it.
            let is_dead = before.contains_key(&epoch)
                || self.due_at.contains_key(&epoch)
                || (checked.get(&key) != Some(&front.floor) && front.has_dead_batch(shared).unwrap_or(true));
            if is_dead {
                self.due_at.insert(epoch, due_at(epoch));
            } else {
                self.within_batch.insert(key, front.floor);
            }
        }
        self.now = now;
        self.rests_until.retain(|_, until| *until > now);
        shared
            .files_to_erase
            .store(self.due_at.len() as u64, Ordering::Relaxed);
    }

    /// Returns whether a file's dead batches are to be erased now.
    pub(in crate::space) fn is_due(&self, segment: &Segment) -> bool {
        let due_at = self.due_at.get(&segment.epoch);
        due_at.is_some_and(|at| *at <= self.now) && !segment.unpackable.load(Ordering::Relaxed)
    }

    /// Returns whether any file is due.
    pub(super) fn has_due(&self) -> bool {
        self.due_at.values().any(|at| *at <= self.now)
    }

    /// Notes that erasing has just written a file.
    pub(super) fn note_written(&mut self, epoch: u64) {
        self.rests_until.insert(epoch, self.now + REST_TICKS);
    }
}
