//! The reads of a ShareFetch, which run outside the owner's lock.

use std::ops::Range;

use anabranch_core::ids::{LogId, Offset};
use anabranch_core::share::{Plan, Scanned, TimeTask};
use anabranch_wire::batch::BatchIter;

use super::redriven_for;
use crate::slices::{Picked, ScanCache, ShareReader, Source, SourceError};

/// A plan, with the size of its response.
#[derive(Debug)]
pub struct Job {
    pub(super) plan: Plan,
    pub(super) bytes_max: usize,
    pub(super) backlog: Option<Backlog>,
}

/// The parts of logs that a fetch could get, and the size for which it waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Backlog {
    pub(super) parts: Vec<(LogId, Range<Offset>)>,
    pub(super) bytes_min: usize,
}

impl Backlog {
    fn is_short(&self, source: &dyn Source) -> Result<bool, SourceError> {
        let mut missing = self.bytes_min;
        for (log, offsets) in &self.parts {
            let mut from = offsets.start;
            while missing > 0 && from < offsets.end {
                let slices = source.read(*log, from, offsets.end, missing)?;
                from = offsets.end;
                for (_, header) in slices
                    .iter()
                    .flat_map(|slice| BatchIter::new(slice).map_while(Result::ok))
                {
                    (from, missing) = (header.next_offset(), missing.saturating_sub(header.size()));
                }
            }
        }
        Ok(missing > 0)
    }
}

/// The results of a [`Job`], in the order of its plan. A missing result counts as a failure.
#[derive(Debug, Default)]
pub struct Done {
    pub(super) is_backlog_short: bool,
    pub(super) reads: Vec<Result<Picked, SourceError>>,
    /// The group for which a redrive has sent the record of a last delivery. Such a record comes alone.
    pub(super) redriven_for: Option<String>,
    pub(super) scans: Vec<Result<Scanned, SourceError>>,
    /// For each of [`Job::lookups`]: the first offset at its time or else the log's end; `None` after a failure.
    pub starts: Vec<Option<Offset>>,
}

impl Job {
    /// Returns the most bytes that it reads, unless one record is larger.
    pub fn bytes_expected(&self) -> usize {
        if self.plan.reads.is_empty() {
            0
        } else {
            self.bytes_max
        }
    }

    /// Returns the times that the owner must look up for [`Done::starts`].
    pub fn lookups(&self) -> &[TimeTask] {
        &self.plan.lookups
    }

    /// Does what is missing in `done`. Returns `false` if the rest needs a source that may wait.
    pub fn run(&self, source: &dyn Source, cache: &ScanCache, done: &mut Done) -> bool {
        match self.backlog.as_ref().map(|backlog| backlog.is_short(source)) {
            Some(Err(SourceError::NeedsDisk)) => return false,
            // The read of the records reports any other error.
            result => done.is_backlog_short = matches!(result, Some(Ok(true))),
        }
        let mut bytes: usize = done.reads.iter().flatten().map(|picked| picked.bytes).sum();
        for task in self.plan.reads.iter().skip(done.reads.len()) {
            let wanted = Vec::from_iter(task.records.iter().map(|record| record.offset));
            let picked = ShareReader::new(source, cache, &task.view).pick(
                &wanted,
                self.bytes_max.saturating_sub(bytes),
                bytes == 0,
            );
            match &picked {
                Ok(picked) => {
                    bytes += picked.bytes;
                    if task.is_last_delivery {
                        done.redriven_for = redriven_for(&picked.batches);
                    }
                }
                Err(SourceError::NeedsDisk) => return false,
                Err(error) => tracing::warn!(log = %task.view.log, %error, "cannot read for a share group"),
            }
            done.reads.push(picked);
        }
        for task in self.plan.scans.iter().skip(done.scans.len()) {
            let scanned = ShareReader::new(source, cache, &task.view).scan(task);
            match &scanned {
                Ok(_) => {}
                Err(SourceError::NeedsDisk) => return false,
                Err(error) => tracing::warn!(log = %task.view.log, %error, "cannot scan for a share group"),
            }
            done.scans.push(scanned);
        }
        true
    }
}
