//! Copies a directory while a broker writes to it, without the broker's help. The copy is what a crash would have left.
//!
//! ```text
//! round: read the newest snapshot -> list the segments and the clean files
//!        -> copy the clean files and sealed segments that the copy lacks -> copy the intact groups of the active one
//! ```
//!
//! The active segment comes last, so the copy has every entry that caused a segment to be freed before the listing. If the
//! broker frees, packs or reuses a listed file before it is copied, another round follows and copies only the difference.
//! With clean files, the active segment is copied only as far as it reached when they were listed: a later entry may speak
//! of a later file.
//! `META` is written at the very end: no broker starts on an unfinished copy. It names the last entry, so that a lost
//! end is not taken for a torn write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::{Progress, io};
use crate::buffer::{Buffer, HUGE_PAGE_BYTES};
use crate::disk::{Access, Disk, DiskFile};
use crate::error::{CREATE, OpenError};
use crate::format::header::SegmentHeader;
use crate::format::{BLOCK_BYTES, ClusterId};
use crate::layout::{CleanName, Layout, WalFile, parse_snapshot_name, parse_wal_name};
use crate::recovery::inventory::{Found, read_segment};
use crate::recovery::scan::{Chain, Scanner};
use crate::recovery::{clean_files, folder};
use crate::snapshot::{read_file, write_file};

/// Rounds after which a backup gives up.
const ROUNDS_MAX: usize = 50;

/// Why no backup was made.
#[derive(Debug, thiserror::Error)]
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

/// A position after a group, and what the next group must follow.
type GroupsEnd = (u64, Option<Chain>);

const FIRST_GROUP: GroupsEnd = (BLOCK_BYTES as u64, None);

/// How much of a segment is copied.
#[derive(Clone, Copy)]
enum Extent {
    Whole,
    IntactGroups,
    Upto(GroupsEnd),
}

/// The files of the source at about one moment.
struct Listing {
    snapshot: Option<(u64, Vec<u8>)>,
    sealed: Vec<Found>,
    active: Found,
    /// The clean files, and where the groups of the active segment ended then; `None` if nothing was ever compacted.
    clean: Option<(Vec<CleanName>, GroupsEnd)>,
}

/// A backup in progress.
struct Backup<'a> {
    disk: &'a dyn Disk,
    source: Layout,
    target: Layout,
    cluster: ClusterId,
    /// The segments in the target by number, each with its epoch if it is a whole sealed one.
    copied: BTreeMap<u64, Option<u64>>,
    /// The clean files in the target.
    copied_clean: BTreeSet<CleanName>,
    /// The last entry in the copy of the active segment; 0 if that has none.
    active_lsn: u64,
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
        copied_clean: BTreeSet::new(),
        active_lsn: 0,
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
        let Some(active) = sealed.pop().filter(|_| is_covered) else {
            return Ok(None);
        };
        let clean = match clean_files::list(self.disk, &self.source)? {
            Some(_) => match self.list_clean(&active)? {
                Some(clean) => Some(clean),
                None => return Ok(None),
            },
            None => None,
        };
        Ok(Some(Listing {
            snapshot,
            sealed,
            active,
            clean,
        }))
    }

    /// Returns the clean files and the end of the active segment's groups at one moment; `None` if either moved on.
    fn list_clean(&self, active: &Found) -> Result<Option<(Vec<CleanName>, GroupsEnd)>, OpenError> {
        let names = || {
            let entries = clean_files::list(self.disk, &self.source)?;
            Ok::<_, OpenError>(clean_files::current(&entries.unwrap_or_default()))
        };
        let file = active.open(self.disk, Access::ReadDirect)?;
        let scan = |from| {
            groups_end(
                &*file,
                active,
                file.len().map_err(io(&active.path, "read"))?,
                from,
            )
        };
        // Most of the scan comes first, so that the files must stand still only for the rest.
        let scanned = scan(FIRST_GROUP)?;
        let before = names()?;
        let end = scan(scanned)?;
        let is_settled = names()? == before;
        let read = || read_segment(self.disk, &self.source, &self.cluster, active.header.seq);
        let again = read().or_else(|_| read())?;
        let is_active = again.header.epoch == active.header.epoch && again.footer.is_none();
        Ok((is_settled && is_active).then_some((before, end)))
    }

    /// Makes the target's clean files those named. Returns false if one of them has gone from the source.
    fn copy_clean(&mut self, names: &[CleanName]) -> Result<bool, OpenError> {
        let directory = &self.target.clean;
        self.disk
            .create_dir_all(directory)
            .map_err(io(directory, CREATE))?;
        for name in self
            .copied_clean
            .extract_if(.., |name| names.binary_search(name).is_err())
        {
            let path = self.target.clean_file(&name);
            self.disk.remove(&path).map_err(io(&path, "remove"))?;
        }
        let mut is_whole = true;
        for name in names {
            if self.copied_clean.contains(name) {
                continue;
            }
            let source = self.source.clean_file(name);
            let opened = self.disk.open(&source, Access::ReadDirect);
            let Some(file) = unless_gone(opened.map_err(io(&source, "open")))? else {
                is_whole = false;
                continue;
            };
            let bytes = file.len().map_err(io(&source, "read"))?;
            self.total_bytes += bytes;
            let target = self.target.clean_file(name);
            self.copy_bytes((&*file, &source), &target, bytes, bytes)?;
            self.copied_clean.insert(*name);
        }
        Ok(is_whole)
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
        let (mut is_whole, mut active) = (true, Extent::IntactGroups);
        if let Some((names, end)) = &listing.clean {
            (is_whole, active) = (self.copy_clean(names)?, Extent::Upto(*end));
        }
        for found in lacking {
            is_whole &= self.copy_segment(found, Extent::Whole)?;
        }
        is_whole = is_whole && self.copy_segment(&listing.active, active)?;
        // The first compaction may have begun since the listing.
        Ok(is_whole && (listing.clean.is_some() || clean_files::list(self.disk, &self.source)?.is_none()))
    }

    /// Returns whether a file still holds the listed segment. Its header is the first thing to change when it is reused.
    fn holds(&mut self, file: &dyn DiskFile, found: &Found) -> Result<bool, OpenError> {
        let block = &mut self.buffer.as_mut_slice()[..BLOCK_BYTES];
        file.read_at(block, 0).map_err(io(&found.path, "read"))?;
        Ok(SegmentHeader::decode(block).is_ok_and(|header| header.epoch == found.header.epoch))
    }

    /// Copies a segment; the active one without a footer, even if it has one by now. Returns false if it has gone.
    fn copy_segment(&mut self, found: &Found, extent: Extent) -> Result<bool, OpenError> {
        let Some(file) = unless_gone(found.open(self.disk, Access::ReadDirect))? else {
            return Ok(false);
        };
        if !self.holds(&*file, found)? {
            return Ok(false);
        }
        // The active segment may have grown for a large entry.
        let file_bytes = file.len().map_err(io(&found.path, "read"))?;
        let (end, chain) = match extent {
            Extent::Whole => (file_bytes, None),
            Extent::IntactGroups => groups_end(&*file, found, file_bytes, FIRST_GROUP)?,
            Extent::Upto(end) => end,
        };
        // The active segment is copied last.
        self.active_lsn = chain.map_or(0, |chain| chain.last_lsn);
        let path = self.target.segment(found.header.seq);
        self.copied.insert(found.header.seq, None);
        self.copy_bytes((&*file, &found.path), &path, end, file_bytes)?;
        let is_whole = self.holds(&*file, found)?;
        if is_whole && matches!(extent, Extent::Whole) {
            self.copied.insert(found.header.seq, Some(found.header.epoch));
        }
        Ok(is_whole)
    }

    /// Makes `path` a durable file of `file_bytes` that begins with the first `end` bytes of `file`.
    fn copy_bytes(
        &mut self,
        (file, source): (&dyn DiskFile, &Path),
        path: &Path,
        end: u64,
        file_bytes: u64,
    ) -> Result<(), OpenError> {
        let copy = self.disk.create(path, Access::Write).map_err(io(path, CREATE))?;
        for position in (0..end).step_by(HUGE_PAGE_BYTES) {
            let len =
                usize::try_from(end - position).map_or(HUGE_PAGE_BYTES, |left| left.min(HUGE_PAGE_BYTES));
            let part = &mut self.buffer.as_mut_slice()[..len];
            file.read_at(part, position).map_err(io(source, "read"))?;
            copy.write_at(part, position).map_err(io(path, "write"))?;
            (self.progress)(self.done_bytes + position + len as u64, self.total_bytes);
        }
        self.done_bytes += file_bytes;
        // The broker counts on the space of its active segment being reserved.
        copy.allocate(file_bytes)
            .and_then(|()| copy.sync_data())
            .map_err(io(path, "write"))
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
        let clean = listing.clean.as_ref().map(|_| target.clean.as_path());
        for directory in clean
            .into_iter()
            .chain([target.wal.as_path(), target.root.as_path()])
            .chain(parent)
        {
            disk.sync_dir(directory).map_err(io(directory, "sync"))?;
        }
        for name in [Layout::lost, Layout::started] {
            let (from, to) = (name(source), name(target));
            if let Some(bytes) = unless_gone(read_file(disk, &from).map_err(io(&from, "read")))? {
                write_file(disk, &to, &[&bytes]).map_err(io(&to, "write"))?;
            }
        }
        let footers = listing.sealed.iter().filter_map(|found| found.footer.as_ref());
        let lsn = footers.fold(self.active_lsn, |lsn, (trailer, _)| lsn.max(trailer.last_lsn));
        let mut meta = folder::read_meta(disk, source)?;
        // The copy of a backup that has lost its end must not pass for whole.
        meta.backup_lsn = meta.backup_lsn.max(Some(lsn));
        folder::write_meta(disk, target, &meta)
    }
}

/// Returns where the intact groups of the active segment end, searching from `from` on. Fails if that is at corruption.
fn groups_end(
    file: &dyn DiskFile,
    found: &Found,
    file_bytes: u64,
    from: GroupsEnd,
) -> Result<GroupsEnd, OpenError> {
    let read = || io(&found.path, "read");
    let mut scanner = Scanner::new(file, file_bytes, found.seed);
    let (mut end, mut chain) = from;
    while let Some(group) = scanner.group(end, chain).map_err(read())? {
        (end, chain) = (group.end(), Some(Chain::after(&group.header, group.crc)));
    }
    if from != FIRST_GROUP {
        // The scan before this one has looked for corruption.
        return Ok((end, chain));
    }
    let next_lsn = chain.map_or(0, |chain: Chain| chain.last_lsn + 1);
    // The header of the torn group itself proves nothing.
    let after = end + BLOCK_BYTES as u64;
    if scanner.proof_of(next_lsn, after).map_err(read())?.is_some() {
        // A later group exists, so the one at `end` is complete by now.
        let mut again = Scanner::new(file, file_bytes, found.seed);
        if again.group(end, chain).map_err(read())?.is_none() {
            return Err(found.damaged(end, "an acknowledged commit group is not intact"));
        }
    }
    Ok((end, chain))
}
