//! The account of disk space: what is free, what spare segments and the reserve hold, and who may use it.
//!
//! | user | may take |
//! |---|---|
//! | records | free space and spares, down to [`Options::free_bytes_min`] |
//! | compaction | free space and spares, as long as the reserve is whole |
//! | the next segment, for state entries | those, and the reserve's segments but for the last |
//! | the next segment, while a snapshot waits for it | the last one too |
//! | snapshots and packing, which give space back | everything |
//!
//! Three segments are enough to write state entries for ever: snapshots free the oldest while the newest fills. If the log
//! outruns the snapshots, it stops with entries queued, and the next snapshot needs those on disk. The last segment is kept
//! for that case.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::reserve::Reserve;
use crate::disk::Disk;
use crate::format::BLOCK_BYTES;
use crate::layout::Layout;
use crate::options::Options;

/// Segments of the smallest size in the reserve.
const RESERVE_SEGMENTS: u64 = 4;

/// Room for the header of a snapshot, and for a state that has grown since the last one.
const SNAPSHOT_SLACK_BYTES: u64 = 4 * BLOCK_BYTES as u64;

/// What a write is for, which decides how much of the reserve it may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A segment file.
    Segment,
    /// A segment file without which a snapshot cannot be written.
    SegmentForSnapshot,
    /// A snapshot or a packed segment.
    Reclaim,
}

/// The space of the data directory. Reading it takes no lock and no IO.
pub(crate) struct Budget {
    disk: Arc<dyn Disk>,
    layout: Layout,
    segment_bytes: u64,
    smallest_segment_bytes: u64,
    free_bytes_min: u64,
    free_bytes: AtomicU64,
    /// Numbers in the names of freed files that can be used again, and how many they are.
    spares: Mutex<Vec<u64>>,
    spare_count: AtomicU64,
    reserve: Option<Reserve>,
    snapshot_bytes: AtomicU64,
    pack_bytes: AtomicU64,
    /// The last attempt to make a segment failed.
    segment_failed: AtomicBool,
    /// The last attempt to lengthen a segment for a large entry failed.
    enlarge_failed: AtomicBool,
}

impl Budget {
    pub(crate) fn new(disk: &Arc<dyn Disk>, layout: &Layout, options: &Options, spares: Vec<u64>) -> Self {
        let reserve = || Reserve::new(Arc::clone(disk), layout.unfinished("reserve"));
        let budget = Budget {
            disk: Arc::clone(disk),
            layout: layout.clone(),
            segment_bytes: options.segment_bytes,
            smallest_segment_bytes: options.smallest_segment_bytes(),
            free_bytes_min: options.free_bytes_min(),
            free_bytes: AtomicU64::new(u64::MAX),
            spare_count: AtomicU64::new(spares.len() as u64),
            spares: Mutex::new(spares),
            reserve: options.reserve.then(reserve),
            snapshot_bytes: AtomicU64::new(0),
            pack_bytes: AtomicU64::new(0),
            segment_failed: AtomicBool::new(false),
            enlarge_failed: AtomicBool::new(false),
        };
        budget.measure();
        budget
    }

    /// Asks the file system how much is free.
    pub(crate) fn measure(&self) {
        match self.disk.free_bytes(&self.layout.wal) {
            Ok(bytes) => self.free_bytes.store(bytes, Ordering::Relaxed),
            Err(error) => tracing::warn!(%error, "cannot tell the free space"),
        }
    }

    /// Returns the free bytes at the last measurement.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// Returns the bytes that records may still take; `None` if space is low.
    pub(crate) fn available_bytes(&self) -> Option<u64> {
        if self.is_exhausted() {
            return None;
        }
        let spares = self.spare_count.load(Ordering::Relaxed) * self.segment_bytes;
        self.free_bytes()
            .saturating_add(spares)
            .checked_sub(self.wanted_free_bytes())
    }

    /// Returns whether compaction may write `bytes` more. It may while space is low, since it gives space back, and then
    /// each call asks the file system.
    pub(crate) fn has_room_to_compact(&self, bytes: u64) -> bool {
        if self.available_bytes().is_some() {
            return true;
        }
        self.remove_spares(0);
        self.measure();
        let missing = self.reserve_target().saturating_sub(self.reserve_bytes());
        !self.is_exhausted() && self.free_bytes() >= missing + bytes
    }

    /// Returns whether freed files should go back to the file system instead of being kept as spares.
    pub(crate) fn is_short(&self) -> bool {
        self.is_exhausted() || self.free_bytes() < self.wanted_free_bytes()
    }

    fn wanted_free_bytes(&self) -> u64 {
        let missing = self.reserve_target().saturating_sub(self.reserve_bytes());
        self.free_bytes_min.saturating_add(missing)
    }

    /// Notes whether a segment could be made. Returns whether the attempt before had failed.
    pub(crate) fn set_segment_failed(&self, failed: bool) -> bool {
        self.segment_failed.swap(failed, Ordering::Relaxed)
    }

    /// Notes whether a segment could be lengthened.
    pub(crate) fn set_enlarge_failed(&self, failed: bool) {
        self.enlarge_failed.store(failed, Ordering::Relaxed);
    }

    /// Returns whether the log got no space at its last attempt.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.segment_failed.load(Ordering::Relaxed) || self.enlarge_failed.load(Ordering::Relaxed)
    }

    fn lock_spares(&self) -> MutexGuard<'_, Vec<u64>> {
        self.spares.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a freed file for later. Its new name is already durable.
    pub(crate) fn add_spare(&self, seq: u64) {
        let mut spares = self.lock_spares();
        spares.push(seq);
        self.spare_count.store(spares.len() as u64, Ordering::Relaxed);
    }

    /// Takes the file that was freed first, if more than `keep` are kept. So none keeps its dead batches for long.
    pub(crate) fn take_spare(&self, keep: usize) -> Option<u64> {
        let mut spares = self.lock_spares();
        let spare = (spares.len() > keep).then(|| spares.remove(0));
        self.spare_count.store(spares.len() as u64, Ordering::Relaxed);
        spare
    }

    /// Returns how many freed files are kept.
    pub(crate) fn spares(&self) -> usize {
        self.lock_spares().len()
    }

    /// Removes the spares beyond `keep`. Returns whether there were any.
    pub(crate) fn remove_spares(&self, keep: usize) -> bool {
        let mut removed = false;
        while let Some(spare) = self.take_spare(keep) {
            let path = self.layout.spare(spare);
            if let Err(error) = self.disk.remove(&path) {
                tracing::warn!(file = %path.display(), %error, "cannot remove a spare segment");
            }
            removed = true;
        }
        if removed {
            self.measure();
        }
        removed
    }

    /// Returns the bytes that the reserve holds.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve.as_ref().map_or(0, Reserve::held_bytes)
    }

    /// Notes the size of the newest snapshot. The reserve has room for two.
    pub(crate) fn set_snapshot_bytes(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Notes how much room the reserve needs for a packed segment.
    pub(crate) fn set_pack_bytes(&self, bytes: u64) {
        // In coarse steps, so that the file is not resized after every write.
        let step = self.smallest_segment_bytes.next_multiple_of(BLOCK_BYTES as u64);
        self.pack_bytes.store(bytes - bytes % step, Ordering::Relaxed);
    }

    /// Returns the part of the reserve that no segment may take. Snapshots and packing never need it at the same time.
    fn reclaim_bytes(&self) -> u64 {
        let snapshots = 2 * (self.snapshot_bytes.load(Ordering::Relaxed) + SNAPSHOT_SLACK_BYTES);
        let bytes = snapshots.max(self.pack_bytes.load(Ordering::Relaxed));
        bytes.next_multiple_of(BLOCK_BYTES as u64)
    }

    fn reserve_target(&self) -> u64 {
        match self.reserve {
            Some(_) => RESERVE_SEGMENTS * self.smallest_segment_bytes + self.reclaim_bytes(),
            None => 0,
        }
    }

    /// Gives the reserve its size, as far as there is space, and measures what is left.
    pub(crate) fn refill(&self) {
        if let Some(reserve) = &self.reserve {
            reserve.resize(self.reserve_target());
        }
        self.measure();
    }

    /// Runs a write of about `bytes`. While it fails for lack of space, as `is_full` tells, repeats it without the spares
    /// and then with space from the reserve. A failed write must leave nothing behind.
    pub(crate) fn with_space<T, E>(
        &self,
        purpose: Purpose,
        bytes: u64,
        is_full: impl Fn(&E) -> bool,
        mut write: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut result = write();
        if result.as_ref().is_err_and(&is_full) && self.remove_spares(0) {
            result = write();
        }
        let Some(reserve) = self
            .reserve
            .as_ref()
            .filter(|_| result.as_ref().is_err_and(&is_full))
        else {
            return result;
        };
        let keep = match purpose {
            Purpose::Segment => self.reclaim_bytes() + self.smallest_segment_bytes,
            Purpose::SegmentForSnapshot => self.reclaim_bytes(),
            Purpose::Reclaim => 0,
        };
        let mut again = || Some(write()).filter(|result| !result.as_ref().is_err_and(&is_full));
        let result = reserve.lend(bytes, keep, &mut again).unwrap_or(result);
        self.measure();
        result
    }
}
