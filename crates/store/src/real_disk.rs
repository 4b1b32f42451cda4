//! [`Disk`] kept with the operating system.

use std::fs::{File, OpenOptions};
use std::hash::{BuildHasher, Hasher};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, FlockOperation};

use crate::disk::{Access, DirEntry, Disk, DiskFile, LockError, LockGuard};

/// The operating system's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

struct RealFile(File);

struct RealLock(#[expect(dead_code, reason = "the lock lives as long as the open file")] File);

impl LockGuard for RealLock {}

impl RealDisk {
    fn open_with(path: &Path, options: &mut OpenOptions, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        options.read(true);
        if access.is_direct() {
            match open_direct(path, options) {
                // tmpfs and some network file systems refuse the flag: the same code then goes through the cache.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                other => return Ok(Arc::new(RealFile(other?))),
            }
        }
        Ok(Arc::new(RealFile(options.open(path)?)))
    }
}

#[cfg(not(target_vendor = "apple"))]
fn open_direct(path: &Path, options: &OpenOptions) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;

    let direct = i32::try_from(rustix::fs::OFlags::DIRECT.bits()).unwrap_or(0);
    options.clone().custom_flags(direct).open(path)
}

/// macOS has no `O_DIRECT`; `F_NOCACHE` keeps a file out of the page cache.
#[cfg(target_vendor = "apple")]
fn open_direct(path: &Path, options: &OpenOptions) -> io::Result<File> {
    let file = options.open(path)?;
    // A file system that rejects it goes through the cache.
    let _ = rustix::fs::fcntl_nocache(&file, true);
    Ok(file)
}

fn flock(file: &mut File, operation: FlockOperation) -> Result<(), LockError> {
    match rustix::fs::flock(&*file, operation) {
        Ok(()) => Ok(()),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut text = String::new();
            let pid = file
                .read_to_string(&mut text)
                .ok()
                .and_then(|_| text.trim().parse().ok());
            Err(LockError::Held(pid))
        }
        Err(errno) => Err(LockError::Io(errno.into())),
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Self::open_with(path, OpenOptions::new().write(access.writes()), access)
    }

    fn create(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Self::open_with(
            path,
            OpenOptions::new().write(true).create(true).truncate(true),
            access,
        )
    }

    fn create_private(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        use std::os::unix::fs::OpenOptionsExt;

        // An existing file would keep its mode.
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?,
        };
        self.open(path, access)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        std::fs::create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            let meta = entry.metadata()?;
            entries.push(DirEntry {
                name: entry.file_name().to_string_lossy().into_owned(),
                is_dir: meta.is_dir(),
                bytes: if meta.is_dir() { 0 } else { meta.len() },
            });
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(LockError::Io)?;
        flock(&mut file, FlockOperation::NonBlockingLockExclusive)?;
        let note = |file: &mut File| {
            file.set_len(0)?;
            file.rewind()?;
            writeln!(file, "{}", std::process::id())
        };
        note(&mut file).map_err(LockError::Io)?;
        Ok(Box::new(RealLock(file)))
    }

    fn lock_shared(&self, path: &Path) -> Result<Option<Box<dyn LockGuard>>, LockError> {
        let mut file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(LockError::Io)?,
        };
        flock(&mut file, FlockOperation::NonBlockingLockShared)?;
        Ok(Some(Box::new(RealLock(file))))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn random(&self) -> u64 {
        // Each state carries fresh keys from the system's generator.
        std::collections::hash_map::RandomState::new()
            .build_hasher()
            .finish()
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        self.0.read_exact_at(buf, position)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> io::Result<()> {
        self.0.write_all_at(buf, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        // On macOS the standard library calls `F_FULLFSYNC` for this and for `sync_all`: `fsync` leaves data in the drive's cache.
        self.0.sync_data()
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        // On macOS the call below also truncates a longer file.
        if cfg!(target_vendor = "apple") && self.len()? >= bytes {
            return Ok(());
        }
        match rustix::fs::fallocate(&self.0, FallocateFlags::empty(), 0, bytes) {
            Ok(()) => Ok(()),
            // Without fallocate the space is reserved by whoever writes the file with zeros.
            Err(errno) if [rustix::io::Errno::OPNOTSUPP, rustix::io::Errno::NOTSUP].contains(&errno) => {
                if self.len()? < bytes {
                    self.0.set_len(bytes)?;
                }
                Ok(())
            }
            Err(errno) => Err(errno.into()),
        }
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.0.set_len(bytes)
    }
}
