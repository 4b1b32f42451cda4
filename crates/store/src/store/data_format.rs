//! The directory's data format, which says which releases may open it.

use std::sync::{Mutex, PoisonError};

use super::Store;
use crate::error::OpenError;
use crate::format::FORMAT_VERSION;
use crate::recovery::folder;

/// Two writers of `META` would share its temporary file.
static FINALIZING: Mutex<()> = Mutex::new(());

impl Store {
    /// Returns the directory's data format. Blocks on the disk.
    ///
    /// # Errors
    /// `META` cannot be read.
    pub fn data_format(&self) -> Result<u32, OpenError> {
        Ok(folder::read_meta(&*self.shared.disk, &self.shared.layout)?.version)
    }

    /// Raises the directory to the newest data format, atomically and durably, and returns that. Blocks on the disk.
    ///
    /// # Errors
    /// `META` cannot be read or written. The directory then has either format.
    pub fn finalize_format(&self) -> Result<u32, OpenError> {
        let _turn = FINALIZING.lock().unwrap_or_else(PoisonError::into_inner);
        let mut meta = folder::read_meta(&*self.shared.disk, &self.shared.layout)?;
        meta.version = FORMAT_VERSION;
        folder::write_meta(&*self.shared.disk, &self.shared.layout, &meta)?;
        Ok(meta.version)
    }
}
