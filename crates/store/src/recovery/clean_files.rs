//! The clean files of a directory: which of them count, and what they prove.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::inventory::{Found, read_file_ends};
use crate::disk::{DirEntry, Disk};
use crate::error::OpenError;
use crate::format::ClusterId;
use crate::index::{CleanEntry, Index};
use crate::layout::{CleanName, Layout};
use crate::loss::Partition;
use crate::segment::Segment;

/// A clean file with an intact header and footer.
pub(crate) struct FoundClean {
    pub(crate) name: CleanName,
    pub(crate) found: Found,
}

fn io<'a>(path: &'a Path, action: &'static str) -> impl FnOnce(std::io::Error) -> OpenError + 'a {
    move |error| OpenError::from_io(path, action, error)
}

/// Lists the directory `clean`; `None` if nothing was ever compacted.
pub(crate) fn list(disk: &dyn Disk, layout: &Layout) -> Result<Option<Vec<DirEntry>>, OpenError> {
    match disk.list(&layout.clean) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(io(&layout.clean, "list")),
    }
}

/// Returns the names of the clean files that no other one replaces, by log and offset.
pub(crate) fn current(entries: &[DirEntry]) -> Vec<CleanName> {
    let mut names: Vec<_> = entries
        .iter()
        .filter_map(|entry| CleanName::parse(&entry.name))
        .collect();
    names.sort_unstable();
    let logs = names.chunk_by(|a, b| a.log == b.log);
    let kept = logs.flat_map(|log| {
        log.iter()
            .filter(|name| !log.iter().any(|other| other.replaces(name)))
    });
    kept.copied().collect()
}

/// Reads the header and the footer of a clean file.
pub(crate) fn read(
    disk: &dyn Disk,
    layout: &Layout,
    cluster: &ClusterId,
    name: CleanName,
) -> Result<FoundClean, OpenError> {
    let found = read_file_ends(disk, layout.clean_file(&name), cluster)?;
    if CleanName::of(&found.header) != Some(name) {
        return Err(found.damaged(0, "its header does not match its name"));
    }
    if found.footer.is_none() {
        return Err(found.damaged(found.file_bytes, "its footer fails the checksum"));
    }
    Ok(FoundClean { name, found })
}

/// Takes stock of the directory `clean`. Removes what a crash left unfinished, and files that a newer one replaces.
pub(super) fn take(
    disk: &dyn Disk,
    layout: &Layout,
    cluster: &ClusterId,
) -> Result<Vec<FoundClean>, OpenError> {
    let Some(entries) = list(disk, layout)? else {
        return Ok(Vec::new());
    };
    let names = current(&entries);
    let files = names.iter().map(|name| read(disk, layout, cluster, *name));
    let files = files.collect::<Result<Vec<_>, _>>()?;
    for pair in files.windows(2) {
        if pair[0].name.log == pair[1].name.log && pair[0].name.to > pair[1].name.from {
            let what = format!("its offsets overlap those of {}", pair[0].found.path.display());
            return Err(pair[1].found.damaged(0, what));
        }
    }
    // A process that was killed may have left a name that is visible but not yet durable.
    let sync = || disk.sync_dir(&layout.clean).map_err(io(&layout.clean, "sync"));
    sync()?;
    let is_obsolete = |entry: &&DirEntry| match CleanName::parse(&entry.name) {
        Some(name) => names.binary_search(&name).is_err(),
        None => entry.name.ends_with(".tmp"),
    };
    for entry in entries.iter().filter(is_obsolete) {
        let path = layout.clean.join(&entry.name);
        disk.remove(&path).map_err(io(&path, "remove"))?;
    }
    Ok(files)
}

/// Returns the files that were written after entry `lsn`, where the log breaks off, and reach beyond their partition's end
/// at that entry.
pub(super) fn stranded(files: &[FoundClean], lsn: u64, partitions: &[Partition]) -> Vec<PathBuf> {
    let fits = |name: &CleanName| {
        let mut partitions = partitions.iter();
        partitions.any(|partition| partition.log == name.log && name.to <= partition.offsets.end)
    };
    let later = files.iter().filter(|file| file.found.header.last_lsn > lsn);
    later
        .filter(|file| !fits(&file.name))
        .map(|file| file.found.path.clone())
        .collect()
}

/// Adds a file to the index.
pub(super) fn add(index: &mut Index, file: &FoundClean) {
    let found = &file.found;
    let segment = Segment::of(&found.header, found.file_bytes, (1, found.header.last_lsn));
    let summaries = found.footer.as_ref().map_or(&[][..], |(_, summaries)| summaries);
    let log = index.logs.entry(file.name.log).or_default();
    log.add_clean(CleanEntry::new(file.name, segment, summaries));
}

/// Fails if a file shows that entries after `last_lsn`, the end of the log, had been durable.
pub(super) fn check_log_reaches(files: &[FoundClean], last_lsn: u64) -> Result<(), OpenError> {
    let Some(file) = files.iter().find(|file| file.found.header.last_lsn > last_lsn) else {
        return Ok(());
    };
    let what = format!(
        "it was written when entry {} was durable, but the log in the directory wal ends with entry {last_lsn}",
        file.found.header.last_lsn
    );
    Err(file.found.damaged(0, what))
}
