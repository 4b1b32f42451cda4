//! Reading a log whose runs are small and lie between those of other logs.
//!
//! Read one by one, such runs cost a block each; read with their gaps, each log costs the whole segment. So segments are
//! divided into *windows*, and the logs share them:
//!
//! ```text
//! a miss -> add the cost of this log's blocks to the window's account
//!            | a small part of the window: read only those blocks
//!            | otherwise: read the window into the read cache, for all logs
//! ```
//!
//! A read goes through about one window and then returns. That keeps the partitions of a consumer close together in the
//! segment, so that each window is read once. Its batches are copied out: no response keeps a window in memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use anabranch_ids::LogId;
use bytes::Bytes;

use super::cache::Place;
use super::files::{READ_BYTES_MAX, Stretch};
use crate::buffer::{HUGE_PAGE_BYTES, class_of};
use crate::error::ReadError;
use crate::format::BLOCK_BYTES;
use crate::index::Run;
use crate::segment::Segment;
use crate::shared::Shared;

/// The log under which windows are kept in the read cache.
const ALL_LOGS: LogId = LogId(u32::MAX);
/// The read cache has room for at least this many windows.
const WINDOWS_MIN: usize = 16;
/// Most windows that have an account; the oldest goes first.
const ACCOUNTS_MAX: usize = 256;

/// Bytes that were read piecemeal, by segment epoch and start of the window.
#[derive(Debug, Default)]
pub(crate) struct Accounts(Mutex<VecDeque<((u64, usize), usize)>>);

impl Accounts {
    /// Adds `bytes` to a window's account. Returns true, and closes the account, once it reaches `limit`.
    fn charge(&self, epoch: u64, window: &Range<usize>, bytes: usize, limit: usize) -> bool {
        let mut accounts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (epoch, window.start);
        let known = accounts.iter().rposition(|(other, _)| *other == key);
        let sum = bytes + known.and_then(|at| accounts.remove(at)).map_or(0, |(_, sum)| sum);
        if sum >= limit {
            return true;
        }
        if accounts.len() >= ACCOUNTS_MAX {
            accounts.pop_front();
        }
        accounts.push_back((key, sum));
        false
    }
}

impl Stretch<'_> {
    /// Returns the length of the blocks that hold it.
    fn block_bytes(&self) -> usize {
        self.end.next_multiple_of(BLOCK_BYTES) - (self.start - self.start % BLOCK_BYTES)
    }
}

/// Returns whether reading the first of these runs, with those near it, would cost more than 1.8 bytes per byte.
pub(super) fn is_sparse(runs: &[(Arc<Segment>, Run)]) -> bool {
    Stretch::of(runs, READ_BYTES_MAX).is_some_and(|stretch| {
        let payload: usize = stretch
            .runs
            .iter()
            .map(|(_, run)| run.payload_bytes as usize)
            .sum();
        stretch.block_bytes() * 5 > payload * 9
    })
}

/// Divides runs into the stretches that are read at once.
fn stretches(runs: &[(Arc<Segment>, Run)]) -> impl Iterator<Item = Stretch<'_>> {
    let mut left = runs;
    std::iter::from_fn(move || {
        let stretch = Stretch::of(left, READ_BYTES_MAX)?;
        left = &left[stretch.runs.len()..];
        Some(stretch)
    })
}

impl Shared {
    /// Returns the length of a window.
    pub(super) fn window_bytes(&self) -> usize {
        let share = self.read_cache.bytes_max() / WINDOWS_MIN;
        1 << share.clamp(BLOCK_BYTES, HUGE_PAGE_BYTES).ilog2()
    }

    /// Returns the window in which a run starts.
    fn window_of(&self, segment: &Segment, run: &Run) -> Range<usize> {
        let bytes = self.window_bytes();
        let start = run.position as usize / bytes * bytes;
        start..(start + bytes).min(usize::try_from(segment.file_bytes).unwrap_or(usize::MAX))
    }

    fn cached_window(&self, segment: &Segment, window: &Range<usize>) -> Option<Bytes> {
        self.read_cache
            .get(segment.epoch, ALL_LOGS, u32::try_from(window.start).ok()?)
    }

    /// Returns the verified batches of a run, if a window in memory has them. One of the active segment may predate the run.
    pub(super) fn in_window(&self, log: LogId, segment: &Segment, run: &Run) -> Option<Bytes> {
        let window = self.window_of(segment, run);
        let bytes = self.cached_window(segment, &window)?;
        self.files.verified(log, segment, run, &bytes, window.start).ok()
    }

    /// Returns how many bytes of a window are read piecemeal before all of it is: fewer if the one before was worth reading.
    fn piecemeal_bytes_max(&self, segment: &Segment, window: &Range<usize>) -> usize {
        let before = window.start.checked_sub(self.window_bytes());
        match before.and_then(|start| self.cached_window(segment, &(start..window.start))) {
            Some(_) => window.len() / 16,
            None => window.len() / 4,
        }
    }

    /// Reads a window into the read cache. Returns `None` without room or after an error, which a direct read then reports.
    fn load_window(&self, segment: &Segment, window: &Range<usize>) -> Option<Bytes> {
        let turn = self.read_cache.begin(Place {
            epoch: segment.epoch,
            log: ALL_LOGS,
            positions: window.clone(),
        });
        if turn.waited
            && let Some(bytes) = self.cached_window(segment, window)
        {
            return Some(bytes);
        }
        let room = self.read_cache.room(class_of(window.len()))?;
        let bytes = self.files.unverified(segment, window, Some(room)).ok()?;
        let kept = vec![(u32::try_from(window.start).ok()?, bytes.clone())];
        self.read_cache.insert(segment.epoch, ALL_LOGS, kept);
        Some(bytes)
    }

    /// Reads the first of these runs and the others in its window. Returns their batches, as far as they are intact, and
    /// the length of the window.
    pub(super) fn load_sparse(
        &self,
        log: LogId,
        runs: &[(Arc<Segment>, Run)],
    ) -> Result<(Vec<Bytes>, usize), ReadError> {
        let Some((segment, first)) = runs.first() else {
            return Ok((Vec::new(), 0));
        };
        let window = self.window_of(segment, first);
        let is_inside = |(other, run): &&(Arc<Segment>, Run)| {
            other.epoch == segment.epoch
                && run.position as usize + run.frame_bytes(segment.kind) <= window.end
        };
        let inside = runs.iter().take_while(is_inside).count();
        // A run that crosses the end of its window is read alone.
        let runs = &runs[..inside.max(1)];
        let cost = stretches(runs).map(|stretch| stretch.block_bytes()).sum();
        let mut payloads = Vec::new();
        if inside > 0
            && self.window_accounts.charge(
                segment.epoch,
                &window,
                cost,
                self.piecemeal_bytes_max(segment, &window),
            )
            && let Some(bytes) = self.load_window(segment, &window)
        {
            let verified =
                |(_, run): &(_, Run)| self.files.verified(log, segment, run, &bytes, window.start).ok();
            payloads.extend(runs.iter().map_while(verified));
        }
        for stretch in stretches(&runs[payloads.len()..]) {
            let read = match self.files.payloads(log, &stretch, None) {
                Ok(read) => read,
                Err(error) if payloads.is_empty() => return Err(error),
                Err(_) => break,
            };
            let is_whole = read.len() == stretch.runs.len();
            payloads.extend(read);
            if !is_whole {
                break;
            }
        }
        Ok((payloads, window.len()))
    }
}
