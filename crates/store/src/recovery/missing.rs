//! Finds files that are missing. No crash can cause any of these findings, since the writer keeps three rules:
//!
//! | rule | if it does not hold |
//! |---|---|
//! | A segment is sealed only after the next one is durable, and the newest sealed one is never freed | the log breaks off |
//! | Every entry after the oldest snapshot stays | the log breaks off |
//! | A batch is freed only after the entry that deletes it, or the clean file that replaces it, is durable | a partition has a hole |

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use anabranch_ids::Offset;

use super::inventory::Found;
use super::scan::Scanner;
use crate::disk::{Access, Disk};
use crate::error::{CREATE, OpenError, is_out_of_space};
use crate::format::BLOCK_BYTES;
use crate::format::header::SegmentKind;
use crate::index::{Index, LogIndex};
use crate::layout::Layout;
use crate::loss::{Accepted, Cutoff, Loss, Partition, uncovered};
use crate::snapshot::Loaded;

/// Where the log breaks off.
pub(super) struct Break {
    /// How many of the segments come before it.
    pub(super) usable: usize,
    /// The last entry that the snapshot or those segments hold.
    pub(super) lsn: u64,
}

/// Returns where the log breaks off for lack of a file; `None` if it does not, or if corruption hides the answer.
pub(super) fn find_break(
    disk: &dyn Disk,
    layout: &Layout,
    segments: &[Found],
    snapshots: &Loaded,
) -> Result<Option<Break>, OpenError> {
    let snapshot_lsn = snapshots.newest.as_ref().map_or(0, |(lsn, _)| *lsn);
    let (mut lsn, mut next_seq) = (snapshot_lsn, 1);
    for (usable, found) in segments.iter().enumerate() {
        if found.header.kind == SegmentKind::Packed {
            if found.header.last_lsn > snapshot_lsn {
                return Ok(None);
            }
            continue;
        }
        if found.header.seq != next_seq && first_lsn(disk, found)?.is_none_or(|first| first > lsn + 1) {
            // If a snapshot is corrupt, that is the cause to report.
            return Ok(snapshots.damaged.is_empty().then_some(Break { usable, lsn }));
        }
        let Some((trailer, _)) = &found.footer else {
            return Ok(None);
        };
        (lsn, next_seq) = (lsn.max(trailer.last_lsn), found.header.seq + 1);
    }
    let is_broken = match segments.last() {
        // With half a footer, the segment is still the active one.
        Some(last) => last.header.kind == SegmentKind::Packed || last.entries_are_intact(disk)?,
        None => snapshots.newest.is_some() || is_started(disk, layout),
    };
    let usable = segments.len();
    Ok(is_broken.then_some(Break { usable, lsn }))
}

/// Returns the entry that a segment starts with; `None` if it has no intact group at its start.
fn first_lsn(disk: &dyn Disk, found: &Found) -> Result<Option<u64>, OpenError> {
    if let Some((trailer, _)) = &found.footer {
        return Ok(Some(trailer.first_lsn));
    }
    let file = found.open(disk, Access::Read)?;
    let mut scanner = Scanner::new(&*file, found.file_bytes, found.seed);
    let group = scanner
        .group(BLOCK_BYTES as u64, None)
        .map_err(|error| OpenError::from_io(&found.path, "read", error))?;
    Ok(group.map(|group| group.header.first_lsn))
}

fn is_started(disk: &dyn Disk, layout: &Layout) -> bool {
    disk.open(&layout.started(), Access::Read).is_ok()
}

/// Notes that the directory has a durable segment, so that an empty `wal` is never taken for an unfinished creation.
pub(super) fn mark_started(disk: &dyn Disk, layout: &Layout) -> Result<(), OpenError> {
    if is_started(disk, layout) {
        return Ok(());
    }
    let file = layout.started();
    let created = disk.create(&file, Access::Write);
    match created.and_then(|_| disk.sync_dir(&layout.root)) {
        // A full disk must not prevent the start; the next one tries again.
        Err(error) if !is_out_of_space(&error) => Err(OpenError::from_io(&file, CREATE, error)),
        _ => Ok(()),
    }
}

/// Returns the offsets of a log that are stored, in order, each range with its segment (`u64::MAX` for the active one,
/// 0 for a clean file).
fn stored(log: Option<&LogIndex>) -> impl Iterator<Item = (Range<Offset>, u64)> + '_ {
    log.into_iter().flat_map(|log| {
        let clean = log.clean.iter().map(|file| (file.name.from..file.name.to, 0));
        let sealed = log.spans.iter().map(|span| {
            let offsets = span.summary.first_offset..span.summary.last_offset + 1;
            (offsets, span.segment.seq)
        });
        let active = log.active.iter();
        let shared = sealed.chain(active.map(|run| (run.base_offset..run.last_offset + 1, u64::MAX)));
        let live = shared.map(|(offsets, seq)| (offsets.start.max(log.clean_point)..offsets.end, seq));
        clean.chain(live.filter(|(offsets, _)| !offsets.is_empty()))
    })
}

/// Returns the ranges of segment numbers that no file stands for, up to the last file.
fn absent(segments: &[Found]) -> Vec<RangeInclusive<u64>> {
    let mut ranges = Vec::new();
    let mut next = 1;
    for found in segments {
        if next < found.header.replaces.0 {
            ranges.push(next..=found.header.replaces.0 - 1);
        }
        next = found.header.seq + 1;
    }
    ranges
}

/// Compares the index with the owner's partitions. Returns `None` if nothing is missing beyond what was accepted.
pub(super) fn assess(
    layout: &Layout,
    segments: &[Found],
    broken: Option<&Break>,
    (index, partitions): (&Index, Vec<Partition>),
    accepted: &Accepted,
) -> Option<Loss> {
    let (usable, stranded) = segments.split_at(broken.map_or(segments.len(), |broken| broken.usable));
    let absent = absent(usable);
    let mut suspects = BTreeSet::new();
    let (mut holes, mut clean_files) = (Vec::new(), Vec::new());
    for partition in &partitions {
        let stored = || stored(index.logs.get(&partition.log));
        for hole in uncovered(&partition.offsets, stored().map(|(offsets, _)| offsets)) {
            for hole in uncovered(&hole, accepted.of(partition.log)) {
                let before = stored()
                    .take_while(|(offsets, _)| offsets.start < hole.start)
                    .last();
                let after = stored().find(|(offsets, _)| offsets.start > hole.start);
                let between = before.map_or(0, |(_, seq)| seq)..after.map_or(u64::MAX, |(_, seq)| seq);
                let clean_point = index.logs.get(&partition.log).map_or(0, |log| log.clean_point);
                if hole.start < clean_point {
                    clean_files.push((partition.log, hole.start..hole.end.min(clean_point)));
                }
                if hole.end > clean_point {
                    suspects.extend((0..absent.len()).filter(|&nth| between.contains(absent[nth].start())));
                }
                holes.push((partition.clone(), hole));
            }
        }
    }
    let cutoff = broken.map(|broken| Cutoff {
        lsn: broken.lsn,
        segment: usable.last().map_or(1, |found| found.header.seq + 1),
        partitions,
        stranded: stranded.iter().map(|found| found.path.clone()).collect(),
    });
    (cutoff.is_some() || !holes.is_empty()).then(|| Loss {
        directory: layout.root.clone(),
        segments: suspects.into_iter().map(|nth| absent[nth].clone()).collect(),
        clean_files,
        holes,
        cutoff,
    })
}
