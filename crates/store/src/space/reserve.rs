//! The reserve: a file that holds disk space for the work that gets a full disk back into service.
//!
//! Free space is no reserve, since any other program can take it. The file is cut shorter when a write has failed for lack
//! of space, and grows again as soon as there is some. Its content means nothing, so it is never synced, and a start
//! removes it like any unfinished file.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::{Access, Disk, DiskFile};
use crate::error::is_out_of_space;
use crate::format::BLOCK_BYTES;

/// Attempts to grow the file, each with half the bytes of the last: file systems need some of their free space themselves.
const GROW_ATTEMPTS: u32 = 3;

type Slot = Option<Arc<dyn DiskFile>>;

/// The reserve file.
pub(crate) struct Reserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Locked while space is lent, so that the file does not take it back before it is used.
    file: Mutex<Slot>,
    held: AtomicU64,
}

impl Reserve {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Reserve {
            disk,
            path,
            file: Mutex::new(None),
            held: AtomicU64::new(0),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the length of the file.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// Brings the file as near to `target` bytes as the free space allows.
    pub(crate) fn resize(&self, target: u64) {
        if self.held_bytes() != target {
            self.resize_locked(&mut self.lock(), target);
        }
    }

    fn resize_locked(&self, slot: &mut Slot, target: u64) {
        if let Err(error) = self.try_resize(slot, target)
            && !is_out_of_space(&error)
        {
            tracing::warn!(file = %self.path.display(), %error, "cannot resize the reserve");
        }
        // A failed allocation may have got part of its space.
        if let Some(Ok(bytes)) = slot.as_ref().map(|file| file.len()) {
            self.held.store(bytes, Ordering::Relaxed);
        }
    }

    fn try_resize(&self, slot: &mut Slot, target: u64) -> io::Result<()> {
        let file = match slot {
            Some(file) => file,
            None => slot.insert(self.disk.create(&self.path, Access::Write)?),
        };
        let held = self.held_bytes();
        if target <= held {
            return file.set_len(target);
        }
        let free = self.disk.free_bytes(&self.path)?;
        for attempt in 0..GROW_ATTEMPTS {
            let more = (target - held).min(free) >> attempt;
            let more = more - more % BLOCK_BYTES as u64;
            if more == 0 {
                break;
            }
            match file.allocate(held + more) {
                Err(error) if is_out_of_space(&error) => {}
                other => return other,
            }
        }
        Ok(())
    }

    /// Repeats a write that has failed for lack of space: first with `bytes` of the reserve, then with all but `keep` bytes
    /// of it. Takes back what is left over. Returns `None` if there was nothing to lend, or it was not enough.
    pub(crate) fn lend<T>(&self, bytes: u64, keep: u64, write: &mut dyn FnMut() -> Option<T>) -> Option<T> {
        let mut slot = self.lock();
        let before = self.held_bytes();
        let mut written = None;
        for target in [
            before.saturating_sub(bytes.next_multiple_of(BLOCK_BYTES as u64)),
            0,
        ] {
            let target = target.max(keep);
            if written.is_none() && target < self.held_bytes() {
                self.resize_locked(&mut slot, target);
                written = write();
            }
        }
        if self.held_bytes() < before {
            self.resize_locked(&mut slot, before);
        }
        written
    }
}
