//! Has the next segment file ready before it is needed, so that a commit never waits for space and never runs out of it.
//!
//! A prepared segment is a freed one, whose blocks were written before, or a fresh file. A fresh file is filled with zeros
//! while commit groups are small: overwriting written blocks syncs about twice as fast as writing reserved ones. With large
//! groups that does not count, and the filling would only take time from the disk. If commits need the file while it is still
//! being filled, they get it as it is.
//!
//! Its size follows the load ([`Sizing`]), and is at most half of the space that records may still take ([`Budget`]).

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::pace::{Commits, Pace};
use super::sizing::Sizing;
use crate::buffer::{Buffer, HUGE_PAGE_BYTES};
use crate::disk::{Access, Disk, DiskFile};
use crate::error::is_out_of_space;
use crate::format::header::{SegmentHeader, SegmentKind};
use crate::format::{BLOCK_BYTES, ClusterId};
use crate::layout::Layout;
use crate::options::Options;
use crate::segment::Segment;
use crate::space::budget::{Budget, Purpose};

/// How long to wait before space is looked for again after there was none.
const RETRY_MS: u64 = 500;
/// Zeros written at a time. A commit that needs the file waits for one such write.
const FILL_BYTES: usize = HUGE_PAGE_BYTES;

/// A segment file that can be written to.
#[derive(Clone)]
pub(crate) struct Prepared {
    pub(crate) segment: Arc<Segment>,
    pub(crate) file: Arc<dyn DiskFile>,
}

/// What the next segment will be used for, as far as the last one tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) seq: u64,
    pub(crate) small_groups: bool,
    /// Bytes that wait in the queue.
    pub(crate) queued_bytes: u64,
}

enum Slot {
    /// This segment is to be made.
    Wanted(Wanted),
    /// Somebody is making it.
    Working,
    /// It is there.
    Ready(Prepared),
    /// The last try failed.
    Failed(Wanted),
    /// Nothing is wanted yet.
    Idle,
    /// Nothing will be made any more.
    Stopped,
}

/// Makes segment files, one ahead.
pub(crate) struct Preparer {
    disk: Arc<dyn Disk>,
    layout: Layout,
    cluster: ClusterId,
    segment_bytes: u64,
    access: Access,
    smallest_segment_bytes: u64,
    preformat: bool,
    budget: Arc<Budget>,
    sizing: Mutex<Sizing>,
    commits: Arc<Commits>,
    slot: Mutex<Slot>,
    changed: Condvar,
    /// A commit waits: stop filling.
    hurry: AtomicBool,
    /// The store is closing: no more waiting for space that is not there.
    closing: AtomicBool,
    next_epoch: AtomicU64,
    /// A commit needs the next segment and does not have it.
    awaited: AtomicBool,
    /// A snapshot waits for entries to be committed.
    snapshot_waits: AtomicBool,
}

/// What a new preparer starts from.
pub(crate) struct PreparerStart {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) layout: Layout,
    pub(crate) cluster: ClusterId,
    pub(crate) access: Access,
    pub(crate) next_epoch: u64,
    pub(crate) budget: Arc<Budget>,
}

impl Preparer {
    pub(crate) fn new(start: PreparerStart, options: &Options) -> Self {
        Preparer {
            disk: start.disk,
            layout: start.layout,
            cluster: start.cluster,
            segment_bytes: options.segment_bytes,
            access: start.access,
            smallest_segment_bytes: options.smallest_segment_bytes(),
            preformat: options.preformat,
            budget: start.budget,
            sizing: Mutex::new(Sizing::new(options)),
            commits: Arc::default(),
            slot: Mutex::new(Slot::Idle),
            changed: Condvar::new(),
            hurry: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            next_epoch: AtomicU64::new(start.next_epoch),
            awaited: AtomicBool::new(false),
            snapshot_waits: AtomicBool::new(false),
        }
    }

    pub(crate) fn sizing(&self) -> MutexGuard<'_, Sizing> {
        self.sizing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a commit group towards the load.
    pub(crate) fn written(&self, bytes: u64) {
        self.commits.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the pace of a task that has to move `lead` bytes for each that is committed.
    pub(crate) fn pace(&self, lead: u64) -> Pace {
        Pace::new(&self.commits, lead)
    }

    /// Moves the window of the load on.
    pub(crate) fn tick(&self) {
        self.sizing().tick(self.commits.bytes.load(Ordering::Relaxed));
    }

    /// Returns the bytes that were written recently.
    pub(crate) fn recent_bytes(&self) -> u64 {
        self.sizing()
            .recent_bytes(self.commits.bytes.load(Ordering::Relaxed))
    }

    /// Returns the size that a segment should have now.
    pub(crate) fn wanted_bytes(&self, queued_bytes: u64) -> u64 {
        let load_bytes = self.recent_bytes() + queued_bytes;
        let wanted = self.sizing().segment_bytes(load_bytes);
        let affordable = self.budget.available_bytes().unwrap_or(0) / 2;
        let affordable = affordable - affordable % BLOCK_BYTES as u64;
        wanted.min(affordable).max(self.smallest_segment_bytes)
    }

    /// Notes whether a snapshot waits for entries to be committed.
    pub(crate) fn set_snapshot_waits(&self, waits: bool) {
        self.snapshot_waits.store(waits, Ordering::Relaxed);
    }

    /// Notes whether a commit lacks the room for its group.
    pub(crate) fn set_awaited(&self, awaited: bool) {
        self.awaited.store(awaited, Ordering::Relaxed);
    }

    /// Returns whether a commit lacks the room for its group.
    pub(crate) fn is_awaited(&self) -> bool {
        self.awaited.load(Ordering::Relaxed)
    }

    /// Returns how much of the reserve the log may take now.
    pub(crate) fn purpose(&self) -> Purpose {
        if self.is_awaited() && self.snapshot_waits.load(Ordering::Relaxed) {
            Purpose::SegmentForSnapshot
        } else {
            Purpose::Segment
        }
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, slot: Slot) {
        let mut current = self.slot();
        if !matches!(*current, Slot::Stopped) {
            *current = slot;
        }
        drop(current);
        self.changed.notify_all();
    }

    /// A number that no use of a segment had before.
    pub(crate) fn fresh_epoch(&self) -> u64 {
        self.next_epoch.fetch_add(1, Ordering::Relaxed)
    }

    /// Asks for a segment to be made.
    pub(crate) fn want(&self, wanted: Wanted) {
        self.set(Slot::Wanted(wanted));
    }

    /// Hands in a segment that an earlier run had prepared.
    pub(crate) fn found(&self, prepared: Prepared) {
        self.set(Slot::Ready(prepared));
    }

    /// The segment that was asked for, once it is there; `None` when the store stops, or the last attempt failed.
    pub(crate) fn wait(&self) -> Option<Prepared> {
        let mut slot = self.slot();
        loop {
            match std::mem::replace(&mut *slot, Slot::Idle) {
                Slot::Ready(prepared) => return Some(prepared),
                Slot::Stopped => {
                    *slot = Slot::Stopped;
                    return None;
                }
                other => *slot = other,
            }
            if matches!(*slot, Slot::Failed(_)) {
                return None;
            }
            self.hurry.store(true, Ordering::Relaxed);
            slot = self.changed.wait(slot).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// The segment that was asked for, if it is there.
    pub(crate) fn try_take(&self) -> Option<Prepared> {
        let mut slot = self.slot();
        match std::mem::replace(&mut *slot, Slot::Idle) {
            Slot::Ready(prepared) => Some(prepared),
            other => {
                *slot = other;
                None
            }
        }
    }

    /// Makes the segment that is asked for, if one is. The thread of the store calls this in a loop, manual mode once
    /// before each group.
    pub(crate) fn work(&self) {
        let wanted = {
            let mut slot = self.slot();
            let (Slot::Wanted(wanted) | Slot::Failed(wanted)) = *slot else {
                return;
            };
            *slot = Slot::Working;
            wanted
        };
        // Space that has come back goes to the reserve first.
        self.budget.refill();
        let bytes = self.wanted_bytes(wanted.queued_bytes);
        let made = self.make_with_space(wanted.seq, bytes, self.preformat && wanted.small_groups);
        let failed_before = self.budget.set_segment_failed(made.is_err());
        self.budget.measure();
        match made {
            Ok(prepared) => self.set(Slot::Ready(prepared)),
            Err(error) => {
                if !failed_before {
                    tracing::warn!(segment = wanted.seq, %error, "cannot prepare the next segment; trying again");
                }
                self.set(Slot::Failed(wanted));
            }
        }
    }

    /// Returns the segment that is ready, if one is.
    pub(crate) fn ready(&self) -> Option<Arc<Segment>> {
        match &*self.slot() {
            Slot::Ready(prepared) => Some(Arc::clone(&prepared.segment)),
            _ => None,
        }
    }

    /// Returns the length of the segment that is ready; `None` if none is.
    pub(crate) fn ready_bytes(&self) -> Option<u64> {
        self.ready().map(|segment| segment.file_bytes)
    }

    /// Cuts the segment that is ready to `bytes`, if it is longer, and clears what an earlier use has left in it. Needs no
    /// free space.
    pub(crate) fn shrink(&self, bytes: u64) {
        let prepared = {
            let mut slot = self.slot();
            let prepared = match &*slot {
                Slot::Ready(ready) if ready.segment.file_bytes > bytes || ready.segment.has_leftovers() => {
                    ready.clone()
                }
                _ => return,
            };
            *slot = Slot::Working;
            self.hurry.store(false, Ordering::Relaxed);
            prepared
        };
        let bytes = bytes.min(prepared.segment.file_bytes);
        let seq = prepared.segment.seq;
        let path = self.layout.unfinished("next");
        let cut = || {
            // A file that is shorter than its header says is corrupt, so it must not have a segment's name meanwhile.
            self.disk.rename(&self.layout.segment(seq), &path)?;
            self.disk.sync_dir(&self.layout.wal)?;
            prepared.file.set_len(bytes)?;
            // Where overwriting needs space, as on a file system that copies on write, a later round tries again.
            let has_leftovers =
                prepared.segment.has_leftovers() && !self.fill(&*prepared.file, bytes).unwrap_or(false);
            self.finish(seq, &path, prepared.file)
                .inspect(|made| made.segment.set_leftovers(has_leftovers))
        };
        match cut() {
            Ok(prepared) => self.set(Slot::Ready(prepared)),
            Err(error) => {
                tracing::warn!(segment = seq, %error, "cannot shrink the next segment; making a new one");
                let _ = self.disk.remove(&path);
                self.want(Wanted {
                    seq,
                    small_groups: true,
                    queued_bytes: 0,
                });
            }
        }
        self.budget.measure();
    }

    /// The body of the preparing thread: until [`Self::stop`].
    pub(crate) fn run(&self) {
        self.commits.has_threads.store(true, Ordering::Relaxed);
        loop {
            let slot = self.slot();
            let slot = match *slot {
                Slot::Stopped => return,
                Slot::Wanted(_) => slot,
                Slot::Failed(_) => {
                    let pause = Duration::from_millis(RETRY_MS);
                    self.changed
                        .wait_timeout(slot, pause)
                        .unwrap_or_else(PoisonError::into_inner)
                        .0
                }
                Slot::Working | Slot::Ready(_) | Slot::Idle => {
                    self.changed.wait(slot).unwrap_or_else(PoisonError::into_inner)
                }
            };
            drop(slot);
            self.work();
        }
    }

    /// From now on, a lack of space ends the committing.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`Self::close`] was called.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }

    /// Ends all waiting.
    pub(crate) fn stop(&self) {
        *self.slot() = Slot::Stopped;
        self.hurry.store(true, Ordering::Relaxed);
        self.changed.notify_all();
    }

    /// Makes a segment file at once, so that a start does not wait for zeros to be written.
    pub(crate) fn make_unfilled(&self, seq: u64) -> io::Result<Prepared> {
        self.make_with_space(seq, self.smallest_segment_bytes, false)
    }

    /// Makes a segment file of `bytes`. If there is no space for that, makes one of the smallest size, from the reserve if
    /// need be.
    fn make_with_space(&self, seq: u64, bytes: u64, fill: bool) -> io::Result<Prepared> {
        let smallest = self.smallest_segment_bytes;
        if bytes > smallest {
            match self.make(seq, bytes, fill) {
                Err(error) if is_out_of_space(&error) => {}
                other => return other,
            }
        }
        let make = || self.make(seq, smallest, fill);
        self.budget
            .with_space(self.purpose(), smallest, is_out_of_space, make)
    }

    /// Makes a segment file: from a freed one or from nothing; its header and name are durable.
    fn make(&self, seq: u64, bytes: u64, fill: bool) -> io::Result<Prepared> {
        self.hurry.store(false, Ordering::Relaxed);
        let spare = (bytes == self.segment_bytes).then(|| self.take_spare()).flatten();
        let is_reused = spare.is_some();
        let (path, file) = match spare {
            Some(spare) => spare,
            None => self.fresh_file(bytes, fill)?,
        };
        let made = self.finish(seq, &path, file);
        if made.is_err() {
            // Whatever state it is in, it is no segment yet; the error that counts is the one above.
            let _ = self.disk.remove(&path);
        }
        made.inspect(|made| made.segment.set_leftovers(is_reused))
    }

    fn finish(&self, seq: u64, path: &std::path::Path, file: Arc<dyn DiskFile>) -> io::Result<Prepared> {
        let file_bytes = file.len()?;
        let epoch = self.fresh_epoch();
        let header = SegmentHeader {
            cluster: self.cluster,
            seq,
            epoch,
            kind: SegmentKind::Plain,
            replaces: (seq, seq),
            file_bytes,
            last_lsn: 0,
        };
        write_header(&*file, &header)?;
        file.sync_data()?;
        self.disk.rename(path, &self.layout.segment(seq))?;
        self.disk.sync_dir(&self.layout.wal)?;
        let segment = Segment::new(&self.cluster, seq, epoch, SegmentKind::Plain, file_bytes, (1, 0));
        Ok(Prepared {
            segment: Arc::new(segment),
            file,
        })
    }

    /// A freed file that opens and has the right length. Others are removed.
    fn take_spare(&self) -> Option<(PathBuf, Arc<dyn DiskFile>)> {
        loop {
            let spare = self.budget.take_spare(0)?;
            let path = self.layout.spare(spare);
            match self.disk.open(&path, self.access) {
                Ok(file) if file.len().is_ok_and(|len| len == self.segment_bytes) => {
                    return Some((path, file));
                }
                _ => drop(self.disk.remove(&path)),
            }
        }
    }

    fn fresh_file(&self, bytes: u64, fill: bool) -> io::Result<(PathBuf, Arc<dyn DiskFile>)> {
        let path = self.layout.unfinished("next");
        let file = self.disk.create(&path, self.access)?;
        let reserved = file.allocate(bytes);
        if reserved.is_ok() {
            self.budget.measure();
        }
        let filled = reserved.and_then(|()| if fill { self.fill(&*file, bytes) } else { Ok(false) });
        if let Err(error) = filled {
            // Gives back what was reserved; the error that counts is the one above.
            let _ = self.disk.remove(&path);
            return Err(error);
        }
        Ok((path, file))
    }

    /// Writes zeros, until a commit needs the file. Returns whether they reach its end.
    fn fill(&self, file: &dyn DiskFile, file_bytes: u64) -> io::Result<bool> {
        let zeros = Buffer::zeroed(usize::try_from(file_bytes).map_or(FILL_BYTES, |all| all.min(FILL_BYTES)));
        let (mut at, mut pace) = (0, self.pace(0));
        while at < file_bytes && !self.hurry.load(Ordering::Relaxed) {
            let left = usize::try_from(file_bytes - at).map_or(FILL_BYTES, |left| left.min(FILL_BYTES));
            at += pace.request(left, |len| {
                file.write_at(&zeros.as_slice()[..len], at).map(|()| len as u64)
            })?;
        }
        Ok(at >= file_bytes)
    }
}

/// Writes a segment's first block.
pub(crate) fn write_header(file: &dyn DiskFile, header: &SegmentHeader) -> io::Result<()> {
    let mut block = Buffer::zeroed(BLOCK_BYTES);
    let bytes = header.encode();
    block.as_mut_slice()[..bytes.len()].copy_from_slice(&bytes);
    file.write_at(block.as_slice(), 0)
}
