//! Work on a data directory without a server: the store's offline tools, with the broker's state as their owner.

use std::path::Path;

use anabranch_core::node::Options;
use anabranch_engine::Recovery;
use anabranch_store::{RealDisk, offline};

pub use anabranch_store::offline::{BackupError, PartitionReport, Progress, Report};
pub use anabranch_store::{Loss, OpenError};

fn recovery() -> Result<Recovery, OpenError> {
    Recovery::new(Options::default()).map_err(|refused| OpenError::Option {
        name: "defaults",
        problem: refused.to_string(),
    })
}

/// Returns the data format of a directory, in use or not.
///
/// # Errors
/// `META` cannot be read, or is of a later release.
pub fn data_format(directory: &Path) -> Result<u32, OpenError> {
    offline::data_format(directory, &RealDisk)
}

/// Checks every checksum of a stopped directory, and that no record is missing. Writes nothing.
///
/// # Errors
/// The directory is in use or cannot be read. Corruption is part of the report.
pub fn verify(directory: &Path, progress: Progress<'_>) -> Result<Report, OpenError> {
    offline::verify(directory, &RealDisk, &mut recovery()?, progress)
}

/// Copies a directory, in use or not, to a new or empty one.
///
/// # Errors
/// [`BackupError`].
pub fn backup(directory: &Path, target: &Path, progress: Progress<'_>) -> Result<(), BackupError> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
    // The copy has the same password verifiers, so it is no more open than the original. The store reports failures.
    if let (Ok(original), true) = (std::fs::metadata(directory), directory.join("META").exists()) {
        let mode = original.permissions().mode() | 0o700;
        let _ = std::fs::DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(target);
    }
    offline::backup(directory, target, &RealDisk, progress)
}

/// Lets a broker start on a directory without the files that are missing from it. Returns `None` if none is.
///
/// # Errors
/// The directory is in use, is corrupt, or cannot be written.
pub fn accept_loss(directory: &Path) -> Result<Option<Loss>, OpenError> {
    offline::accept_loss(directory, &RealDisk, &mut recovery()?)
}
