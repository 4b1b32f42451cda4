//! A view of a disk that discards every change, so that the recovery of a start can run as a dry run.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::disk::{Access, DirEntry, Disk, DiskFile, LockError, LockGuard};

/// Reads from the disk inside, and opens its files for reading only.
pub(super) struct DryDisk<'a>(pub(super) &'a dyn Disk);

struct DryFile(Arc<dyn DiskFile>);

impl Disk for DryDisk<'_> {
    fn open(&self, path: &Path, _access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(DryFile(self.0.open(path, Access::Read)?)))
    }

    fn create(&self, _path: &Path, _access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn create_dir_all(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.list(path)
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        Err(LockError::Io(io::ErrorKind::ReadOnlyFilesystem.into()))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.0.free_bytes(path)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}

impl DiskFile for DryFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.0.read_at(buf, position)
    }

    fn write_at(&self, _buf: &[u8], _position: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
}
