//! The mark of a backup, which stays until the owner has fenced the clients that know a later state.

use super::{Store, lock};
use crate::error::OpenError;
use crate::recovery::folder;

impl Store {
    /// Returns whether the directory is a backup, or has lost its end, and [`Self::finish_restore`] is still to be called.
    ///
    /// # Errors
    /// `META` cannot be read.
    pub fn is_restoring(&self) -> Result<bool, OpenError> {
        let meta = folder::read_meta(&*self.shared.disk, &self.shared.layout)?;
        Ok(meta.backup_lsn.is_some())
    }

    /// Syncs all queued entries, and then removes the mark. Blocks on the disk. A store without threads must have
    /// committed the entries.
    ///
    /// # Errors
    /// The entries or `META` cannot be written. The next start then restores again.
    pub fn finish_restore(&self) -> Result<(), OpenError> {
        let (disk, layout, last) = (&*self.shared.disk, &self.shared.layout, self.last());
        if !self.threads.is_empty() {
            self.wait_committed(last);
        }
        if self.committed() < last || !lock(&self.committer).sync() {
            let error = std::io::Error::other(self.poisoned().unwrap_or("entries are not committed"));
            return Err(OpenError::from_io(&layout.wal, "write", error));
        }
        let mut meta = folder::read_meta(disk, layout)?;
        meta.backup_lsn = None;
        folder::write_meta(disk, layout, &meta)
    }
}
