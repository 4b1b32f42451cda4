//! Copies a directory while a broker writes to it, without the broker's help. The copy is what a crash would have left.
//!
//! ```text
//! round: read the newest snapshot -> list the segments -> copy the sealed ones that the copy lacks
//!        -> copy the intact groups of the active one
//! ```
//!
//! The active segment comes last, so the copy has every entry that caused a segment to be freed before the listing. If the
//! broker frees, packs or reuses a listed file before it is copied, another round follows and copies only the difference.
//! `META` is written at the very end: no broker starts on an unfinished copy.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::{Progress, io};
use crate::buffer::{Buffer, HUGE_PAGE_BYTES};
use crate::disk::{Access, Disk, DiskFile};
use crate::error::{CREATE, OpenError};
use crate::format::header::SegmentHeader;
use crate::format::{BLOCK_BYTES, ClusterId};
use crate::layout::{Layout, WalFile, parse_snapshot_name, parse_wal_name};
use crate::recovery::folder;
use crate::recovery::inventory::{Found, read_segment};
use crate::recovery::scan::{Chain, Scanner};
use crate::snapshot::{read_file, write_file};

/// Rounds after which a backup gives up.
const ROUNDS_MAX: usize = 50;

/// Why no backup was made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The target has content.
    #[error("{} is not empty: choose a new or an empty directory for the backup", .0.display())]
    NotEmpty(PathBuf),
    /// No round saw a consistent set of files.
    #[error(
        "no consistent set of files in {} after {ROUNDS_MAX} attempts: the broker frees them faster than they are \
         copied, or some are missing. Use a faster target, or stop the broker and run `anabranch verify`",
        .0.display()
    )]
    Unsettled(PathBuf),
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] OpenError),
}

/// The files of the source at about one moment.
struct Listing {
    snapshot: Option<(u64, Vec<u8>)>,
    sealed: Vec<Found>,
    active: Found,
}

/// A backup in progress.
struct Backup<'a> {
    disk: &'a dyn Disk,
    source: Layout,
    target: Layout,
    cluster: ClusterId,
    /// The segments in the target by number, each with its epoch if it is a whole sealed one.
    copied: BTreeMap<u64, Option<u64>>,
    buffer: Buffer,
    progress: Progress<'a>,
    done_bytes: u64,
    total_bytes: u64,
}

/// Copies the directory `source`, in use or not, to the new or empty directory `target`, durably. The copy has every entry
/// that was committed before the call.
///
/// # Errors
/// [`BackupError`]. The target then has no `META`.
pub fn backup(
    source: &Path,
    target: &Path,
    disk: &dyn Disk,
    progress: Progress<'_>,
) -> Result<(), BackupError> {
    let (source, target) = (Layout::new(source), Layout::new(target));
    let cluster = folder::read_meta(disk, &source)?.cluster;
    disk.create_dir_all(&target.root)
        .map_err(io(&target.root, CREATE))?;
    let content = disk.list(&target.root).map_err(io(&target.root, "list"))?;
    if content.iter().any(|entry| entry.name != "lost+found") {
        return Err(BackupError::NotEmpty(target.root));
    }
    for directory in [&target.wal, &target.snapshots] {
        disk.create_dir_all(directory).map_err(io(directory, CREATE))?;
    }
    let mut backup = Backup {
        disk,
        source,
        target,
        cluster,
        copied: BTreeMap::new(),
        buffer: Buffer::zeroed(HUGE_PAGE_BYTES),
        progress,
        done_bytes: 0,
        total_bytes: 0,
    };
    for _ in 0..ROUNDS_MAX {
        if let Some(listing) = unless_gone(backup.list())?.flatten()
            && backup.copy(&listing)?
        {
            return Ok(backup.finish(&listing)?);
        }
    }
    Err(BackupError::Unsettled(backup.source.root))
}

/// Turns the error for a file that does not exist (any more) into `None`.
fn unless_gone<T>(result: Result<T, OpenError>) -> Result<Option<T>, OpenError> {
    match result {
        Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

impl Backup<'_> {
    fn snapshots(&self) -> Result<Vec<u64>, OpenError> {
        let directory = &self.source.snapshots;
        let entries = self.disk.list(directory).map_err(io(directory, "list"))?;
        Ok(entries
            .iter()
            .filter_map(|entry| parse_snapshot_name(&entry.name))
            .collect())
    }

    /// Lists the source; `None` if the broker changed it meanwhile in a way that matters.
    fn list(&self) -> Result<Option<Listing>, OpenError> {
        let newest = self.snapshots()?.pop();
        let read = |lsn| {
            let file = self.source.snapshot(lsn);
            let bytes = read_file(self.disk, &file).map_err(io(&file, "read"))?;
            Ok::<_, OpenError>((lsn, bytes))
        };
        let snapshot = newest.map(read).transpose()?;
        let mut sealed = Vec::new();
        for entry in self
            .disk
            .list(&self.source.wal)
            .map_err(io(&self.source.wal, "list"))?
        {
            let WalFile::Segment(seq) = parse_wal_name(&entry.name) else {
                continue;
            };
            let read = || read_segment(self.disk, &self.source, &self.cluster, seq);
            // A file that is reused or cut under the first attempt looks corrupt; by the second it has left its name.
            sealed.push(read().or_else(|_| read())?);
        }
        // The last two are the active and the prepared segment, or a sealed and the active one.
        let mut last_two = sealed.len().saturating_sub(2)..sealed.len();
        let Some(active) = last_two.find(|&nth| sealed[nth].footer.is_none()) else {
            return Ok(None);
        };
        sealed.truncate(active + 1);
        // The entries after a snapshot stay only until the oldest kept snapshot is a newer one.
        let is_covered = self.snapshots()?.first().copied() <= newest;
        Ok(sealed.pop().filter(|_| is_covered).map(|active| Listing {
            snapshot,
            sealed,
            active,
        }))
    }

    /// Makes the target's segments those of a listing. Returns false if one of them has gone from the source.
    fn copy(&mut self, listing: &Listing) -> Result<bool, OpenError> {
        let wanted: BTreeMap<u64, u64> = listing
            .sealed
            .iter()
            .map(|found| (found.header.seq, found.header.epoch))
            .collect();
        let is_stale =
            |seq: &u64, epoch: &mut Option<u64>| epoch.is_none() || wanted.get(seq) != epoch.as_ref();
        for (seq, _) in self.copied.extract_if(.., is_stale) {
            let path = self.target.segment(seq);
            self.disk.remove(&path).map_err(io(&path, "remove"))?;
        }
        let lacking: Vec<&Found> = listing
            .sealed
            .iter()
            .filter(|found| !self.copied.contains_key(&found.header.seq))
            .collect();
        let bytes: u64 = lacking.iter().map(|found| found.file_bytes).sum();
        self.total_bytes = self.done_bytes + bytes + listing.active.file_bytes;
        let mut is_whole = true;
        for found in lacking {
            is_whole &= self.copy_segment(found, false)?;
        }
        Ok(is_whole && self.copy_segment(&listing.active, true)?)
    }

    /// Returns whether a file still holds the listed segment. Its header is the first thing to change when it is reused.
    fn holds(&mut self, file: &dyn DiskFile, found: &Found) -> Result<bool, OpenError> {
        let block = &mut self.buffer.as_mut_slice()[..BLOCK_BYTES];
        file.read_at(block, 0).map_err(io(&found.path, "read"))?;
        Ok(SegmentHeader::decode(block).is_ok_and(|header| header.epoch == found.header.epoch))
    }

    /// Copies a segment; the active one without a footer, even if it has one by now. Returns false if it has gone.
    fn copy_segment(&mut self, found: &Found, is_active: bool) -> Result<bool, OpenError> {
        let Some(file) = unless_gone(found.open(self.disk, Access::ReadDirect))? else {
            return Ok(false);
        };
        if !self.holds(&*file, found)? {
            return Ok(false);
        }
        // The active segment may have grown for a large entry.
        let file_bytes = file.len().map_err(io(&found.path, "read"))?;
        let end = if is_active {
            groups_end(&*file, found, file_bytes)?
        } else {
            file_bytes
        };
        let path = self.target.segment(found.header.seq);
        let copy = self
            .disk
            .create(&path, Access::Write)
            .map_err(io(&path, CREATE))?;
        self.copied.insert(found.header.seq, None);
        for position in (0..end).step_by(HUGE_PAGE_BYTES) {
            let len =
                usize::try_from(end - position).map_or(HUGE_PAGE_BYTES, |left| left.min(HUGE_PAGE_BYTES));
            let part = &mut self.buffer.as_mut_slice()[..len];
            file.read_at(part, position).map_err(io(&found.path, "read"))?;
            copy.write_at(part, position).map_err(io(&path, "write"))?;
            (self.progress)(self.done_bytes + position + len as u64, self.total_bytes);
        }
        self.done_bytes += file_bytes;
        // The broker counts on the space of its active segment being reserved.
        copy.allocate(file_bytes)
            .and_then(|()| copy.sync_data())
            .map_err(io(&path, "write"))?;
        let is_whole = self.holds(&*file, found)?;
        if is_whole && !is_active {
            self.copied.insert(found.header.seq, Some(found.header.epoch));
        }
        Ok(is_whole)
    }

    /// Writes the snapshot and the small files, `META` last.
    fn finish(&self, listing: &Listing) -> Result<(), OpenError> {
        let (disk, source, target) = (self.disk, &self.source, &self.target);
        if let Some((lsn, bytes)) = &listing.snapshot {
            let file = target.snapshot(*lsn);
            write_file(disk, &file, &[bytes]).map_err(io(&file, "write"))?;
        }
        let parent = target
            .root
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty());
        for directory in [target.wal.as_path(), target.root.as_path()]
            .into_iter()
            .chain(parent)
        {
            disk.sync_dir(directory).map_err(io(directory, "sync"))?;
        }
        for name in [Layout::lost, Layout::started, Layout::meta] {
            let (from, to) = (name(source), name(target));
            if let Some(bytes) = unless_gone(read_file(disk, &from).map_err(io(&from, "read")))? {
                write_file(disk, &to, &[&bytes]).map_err(io(&to, "write"))?;
            }
        }
        Ok(())
    }
}

/// Returns where the intact groups of the active segment end. Fails if that is at corruption.
fn groups_end(file: &dyn DiskFile, found: &Found, file_bytes: u64) -> Result<u64, OpenError> {
    let read = || io(&found.path, "read");
    let mut scanner = Scanner::new(file, file_bytes, found.seed);
    let (mut end, mut chain) = (BLOCK_BYTES as u64, None);
    while let Some(group) = scanner.group(end, chain).map_err(read())? {
        (end, chain) = (group.end(), Some(Chain::after(&group.header, group.crc)));
    }
    let next_lsn = chain.map_or(0, |chain: Chain| chain.last_lsn + 1);
    if scanner.proof_of(next_lsn, end).map_err(read())?.is_some() {
        // A later group exists, so the one at `end` is complete by now.
        let mut again = Scanner::new(file, file_bytes, found.seed);
        if again.group(end, chain).map_err(read())?.is_none() {
            return Err(found.damaged(end, "an acknowledged commit group is not intact"));
        }
    }
    Ok(end)
}
