//! Work on a data directory without opening it as a store: verify it, copy it, or accept that files of it are lost.

mod accept;
mod backup;
mod dry_disk;
mod verify;

pub use accept::accept_loss;
pub use backup::{BackupError, backup};
pub use verify::{PartitionReport, Report, verify};

use std::path::Path;

use crate::disk::LockError;
use crate::error::OpenError;
use crate::layout::Layout;

/// Receives the bytes that are done and the bytes in all.
pub type Progress<'a> = &'a mut dyn FnMut(u64, u64);

/// Returns the data format of a directory, in use or not.
///
/// # Errors
/// `META` cannot be read, or is of a later release.
pub fn data_format(directory: &Path, disk: &dyn crate::Disk) -> Result<u32, OpenError> {
    Ok(crate::recovery::folder::read_meta(disk, &Layout::new(directory))?.version)
}

fn io<'a>(path: &'a Path, action: &'static str) -> impl FnOnce(std::io::Error) -> OpenError + 'a {
    move |error| OpenError::from_io(path, action, error)
}

fn lock_error(layout: &Layout, error: LockError) -> OpenError {
    match error {
        LockError::Held(pid) => OpenError::Locked {
            folder: layout.root.clone(),
            pid,
        },
        LockError::Io(error) => OpenError::from_io(&layout.lock(), "lock", error),
    }
}
