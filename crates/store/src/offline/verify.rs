//! Checks a stopped directory without changing it: a dry run of a start, then every checksum that a start skips.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use anabranch_ids::{LogId, Offset};

use super::dry_disk::DryDisk;
use super::{Progress, io, lock_error};
use crate::disk::{Access, Disk, DiskFile};
use crate::error::{Damage, OpenError};
use crate::format::footer::{Summary, decode_runs};
use crate::format::frame::Frame;
use crate::format::header::SegmentKind;
use crate::format::meta::Meta;
use crate::format::{BLOCK_BYTES, ClusterId};
use crate::layout::{CleanName, Layout, WalFile, parse_snapshot_name, parse_wal_name};
use crate::loss::{Accepted, Loss, Partition};
use crate::recovery::inventory::{self, Found};
use crate::recovery::scan::{Chain, Scanner};
use crate::recovery::{self, Replay, clean_files, folder};
use crate::snapshot;

/// The result of [`verify`].
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Segments, clean files and snapshots that were checked.
    pub files: u64,
    /// Their length.
    pub bytes: u64,
    /// Whether a broker would start on the directory.
    pub starts: bool,
    /// Every partition, by topic and index. If a start fails at corruption, as far as the log could be replayed.
    pub partitions: Vec<PartitionReport>,
    /// The missing files and records.
    pub loss: Option<Loss>,
    /// One sentence for each corrupt place.
    pub corruption: Vec<String>,
}

/// What [`verify`] found for a partition.
#[derive(Clone, Debug)]
pub struct PartitionReport {
    /// The partition and its offsets.
    pub partition: Partition,
    /// Offsets that cannot be read, because they or their index fail a checksum.
    pub corrupt: Vec<Range<Offset>>,
    /// Offsets that no file holds.
    pub missing: Vec<Range<Offset>>,
    /// Offsets whose loss the operator has accepted.
    pub accepted: Vec<Range<Offset>>,
}

impl Report {
    /// Returns whether nothing is corrupt or missing, apart from accepted losses.
    pub fn is_intact(&self) -> bool {
        self.starts && self.loss.is_none() && self.corruption.is_empty()
    }

    /// Notes an error that is a finding about the directory; returns any other.
    fn note(&mut self, error: OpenError) -> Result<(), OpenError> {
        let sentence = match error {
            OpenError::Lost(loss) => {
                self.loss = Some(*loss);
                return Ok(());
            }
            OpenError::Damaged { file, position, what } => Damage { file, position, what }.to_string(),
            OpenError::Replay { .. } => error.to_string(),
            other => return Err(other),
        };
        if !self.corruption.contains(&sentence) {
            self.corruption.push(sentence);
        }
        Ok(())
    }
}

/// A file with batches.
enum DataFile {
    Segment(u64),
    Clean(CleanName),
}

/// Offsets by log, in order.
type Ranges = BTreeMap<LogId, Vec<Range<Offset>>>;

fn add(ranges: &mut Ranges, log: LogId, range: Range<Offset>) {
    let ranges = ranges.entry(log).or_default();
    match ranges.last_mut() {
        Some(last) if last.end == range.start => last.end = range.end,
        _ => ranges.push(range),
    }
}

/// Checks every checksum of a directory, and that no record is missing. Writes nothing.
///
/// # Errors
/// The directory is in use, has no readable `META`, or cannot be read. Corruption is part of the report.
pub fn verify(
    root: &Path,
    disk: &dyn Disk,
    replay: &mut dyn Replay,
    progress: Progress<'_>,
) -> Result<Report, OpenError> {
    let layout = Layout::new(root);
    let Meta {
        cluster, backup_lsn, ..
    } = folder::read_meta(disk, &layout)?;
    let _guard = disk
        .lock_shared(&layout.lock())
        .map_err(|error| lock_error(&layout, error))?;
    let disk = &DryDisk(disk);
    let mut report = Report::default();
    match dry_start(disk, &layout, cluster, backup_lsn, replay) {
        Ok(warnings) => (report.starts, report.corruption) = (true, warnings),
        Err(error) => report.note(error)?,
    }
    check_snapshots(disk, &layout, &cluster, &mut report)?;

    let entries = disk.list(&layout.wal).map_err(io(&layout.wal, "list"))?;
    let segments = entries
        .iter()
        .filter_map(|entry| match parse_wal_name(&entry.name) {
            WalFile::Segment(seq) => Some((DataFile::Segment(seq), entry.bytes)),
            _ => None,
        });
    let entries = clean_files::list(disk, &layout)?.unwrap_or_default();
    let current = clean_files::current(&entries);
    let clean = entries.iter().filter_map(|entry| {
        let name = CleanName::parse(&entry.name).filter(|name| current.binary_search(name).is_ok())?;
        Some((DataFile::Clean(name), entry.bytes))
    });
    let files = clean.chain(segments);
    let total = report.bytes + files.clone().map(|(_, bytes)| bytes).sum::<u64>();
    let mut corrupt = Ranges::new();
    for (file, bytes) in files {
        let before = report.bytes;
        let mut reached = |position| progress(before + position, total);
        let found = match file {
            DataFile::Segment(seq) => inventory::read_segment(disk, &layout, &cluster, seq),
            DataFile::Clean(name) => clean_files::read(disk, &layout, &cluster, name).map(|file| file.found),
        };
        let checked = found.and_then(|found| check_segment(disk, &found, &mut corrupt, &mut reached));
        reached(bytes);
        (report.files, report.bytes) = (report.files + 1, before + bytes);
        if let Err(error) = checked {
            report.note(error)?;
        }
    }
    // If the file is corrupt, the dry start has reported that.
    let accepted = Accepted::load(disk, &layout).unwrap_or_default();
    report.partitions = by_partition(replay.partitions(), &corrupt, report.loss.as_ref(), &accepted);
    Ok(report)
}

/// Runs the recovery of a start, and returns its warnings.
fn dry_start(
    disk: &dyn Disk,
    layout: &Layout,
    cluster: ClusterId,
    backup_lsn: Option<u64>,
    replay: &mut dyn Replay,
) -> Result<Vec<String>, OpenError> {
    let snapshots = snapshot::load(disk, layout, &cluster)?;
    let found = inventory::take(disk, layout, &cluster)?;
    let (rebuild, _) = recovery::rebuild(
        disk,
        layout,
        Access::Read,
        (&found, &snapshots),
        backup_lsn,
        replay,
    )?;
    let pending =
        |warning: &String| warning.replace("was damaged and is rebuilt", "is damaged; a start rebuilds it");
    Ok(rebuild.warnings.iter().map(pending).collect())
}

fn check_snapshots(
    disk: &dyn Disk,
    layout: &Layout,
    cluster: &ClusterId,
    report: &mut Report,
) -> Result<(), OpenError> {
    let entries = disk
        .list(&layout.snapshots)
        .map_err(io(&layout.snapshots, "list"))?;
    for lsn in entries
        .iter()
        .filter_map(|entry| parse_snapshot_name(&entry.name))
    {
        let file = layout.snapshot(lsn);
        let bytes = snapshot::read_file(disk, &file).map_err(io(&file, "read"))?;
        report.files += 1;
        report.bytes += bytes.len() as u64;
        if let Err(problem) = snapshot::check(&bytes, cluster, lsn) {
            let what = problem.map_or_else(|what| what, |version| format!("it has format version {version}"));
            report.note(OpenError::Damaged {
                file,
                position: 0,
                what,
            })?;
        }
    }
    Ok(())
}

/// Checks a sealed segment, and adds the offsets that cannot be read to `corrupt`. A start scans the other segments.
fn check_segment(
    disk: &dyn Disk,
    found: &Found,
    corrupt: &mut Ranges,
    reached: &mut dyn FnMut(u64),
) -> Result<(), OpenError> {
    let Some((trailer, summaries)) = &found.footer else {
        return Ok(());
    };
    let file = found.open(disk, Access::Read)?;
    let mut scanner = Scanner::new(&*file, found.file_bytes, found.seed);
    let (mut position, mut chain) = (BLOCK_BYTES as u64, None);
    while position < u64::from(trailer.groups_end) {
        let Some(group) = scanner.group(position, chain).map_err(io(&found.path, "read"))? else {
            break;
        };
        (position, chain) = (group.end(), Some(Chain::after(&group.header, group.crc)));
        reached(position);
    }
    let error = if position < u64::from(trailer.groups_end) {
        found.damaged(position, "a commit group in a sealed segment is not intact")
    } else if found.entries_are_intact(disk)? || is_newest_footer(disk, found)? {
        return Ok(());
    } else {
        found.damaged(
            u64::from(trailer.entries_position),
            "its index fails the checksum",
        )
    };
    for summary in summaries {
        find_unreadable(&*file, found, summary, corrupt).map_err(io(&found.path, "read"))?;
    }
    Err(error)
}

/// Returns whether no later segment is sealed. A start checks that footer itself, since a crash may leave half of it.
fn is_newest_footer(disk: &dyn Disk, found: &Found) -> Result<bool, OpenError> {
    if found.header.kind == SegmentKind::Clean {
        return Ok(false);
    }
    let root = found.path.parent().and_then(Path::parent).unwrap_or(&found.path);
    let all = inventory::take(disk, &Layout::new(root), &found.header.cluster)?;
    let newest = all.segments.iter().rfind(|other| other.footer.is_some());
    Ok(newest.is_some_and(|newest| newest.header.seq == found.header.seq))
}

/// Reads a log's frames through the index, as a fetch does.
fn find_unreadable(
    file: &dyn DiskFile,
    found: &Found,
    summary: &Summary,
    corrupt: &mut Ranges,
) -> std::io::Result<()> {
    let mut bytes = vec![0; summary.entries_bytes()];
    file.read_at(&mut bytes, u64::from(summary.entries_position))?;
    if crc32c::crc32c_append(found.seed, &bytes) != summary.entries_crc {
        add(
            corrupt,
            summary.log,
            summary.first_offset..summary.last_offset + 1,
        );
        return Ok(());
    }
    for run in decode_runs(&bytes) {
        bytes.resize(run.frame_bytes(found.header.kind), 0);
        file.read_at(&mut bytes, u64::from(run.position))?;
        if Frame::decode(&bytes, found.seed).is_none() {
            add(corrupt, summary.log, run.base_offset..run.last_offset + 1);
        }
    }
    Ok(())
}

fn by_partition(
    partitions: Vec<Partition>,
    corrupt: &Ranges,
    loss: Option<&Loss>,
    accepted: &Accepted,
) -> Vec<PartitionReport> {
    let mut missing = Ranges::new();
    for (partition, hole) in loss.iter().flat_map(|loss| &loss.holes) {
        add(&mut missing, partition.log, hole.clone());
    }
    let report = |partition: Partition| {
        let (log, start) = (partition.log, partition.offsets.start);
        let live = |range: Range<Offset>| (range.end > start).then(|| range.start.max(start)..range.end);
        let corrupt = corrupt.get(&log).into_iter().flatten().cloned();
        PartitionReport {
            partition,
            corrupt: corrupt.filter_map(live).collect(),
            missing: missing.remove(&log).unwrap_or_default(),
            accepted: accepted.of(log).filter_map(live).collect(),
        }
    };
    partitions.into_iter().map(report).collect()
}
