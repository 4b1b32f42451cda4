//! Makes a directory with missing files one that a start accepts. Deletes no record.
//!
//! Holes are listed in the file `LOST`. If the log breaks off, the segments after the break are renamed, and a new segment
//! continues from the last usable entry. That segment comes last, so after a crash in between a start is still rejected.
//! A directory whose log has lost its end is marked like a backup, since clients may have seen that end.

use std::path::Path;
use std::sync::Arc;

use super::{io, lock_error};
use crate::buffer::Pool;
use crate::disk::{Access, Disk};
use crate::error::{CREATE, OpenError};
use crate::format::group::GroupHeader;
use crate::format::header::{SegmentHeader, SegmentKind};
use crate::format::meta::Meta;
use crate::format::{BLOCK_BYTES, ClusterId, seed};
use crate::layout::Layout;
use crate::loss::{Accepted, Cutoff, Loss};
use crate::recovery::clean_files::FoundClean;
use crate::recovery::{self, Replay, folder, inventory};
use crate::snapshot;
use crate::wal::prepare::write_header;
use crate::wal::writer::GroupWriter;

/// Length of the segment that continues the log; the broker soon replaces it with one of its own size.
const SEGMENT_BYTES: u64 = 64 << 10;

/// Accepts the loss for which a start on this directory is rejected, and returns it; `None` if nothing is missing.
///
/// # Errors
/// The directory is in use, is corrupt, or cannot be written.
pub fn accept_loss(root: &Path, disk: &dyn Disk, replay: &mut dyn Replay) -> Result<Option<Loss>, OpenError> {
    let layout = Layout::new(root);
    let meta = folder::read_meta(disk, &layout)?;
    let _guard = disk
        .lock(&layout.lock())
        .map_err(|error| lock_error(&layout, error))?;
    let found = inventory::take(disk, &layout, &meta.cluster)?;
    let snapshots = snapshot::load(disk, &layout, &meta.cluster)?;
    let end_at = |lsn| {
        let backup_lsn = Some(lsn);
        folder::write_meta(disk, &layout, &Meta { backup_lsn, ..meta })
    };
    let loss = match recovery::rebuild(disk, &layout, Access::Write, (&found, &snapshots), None, replay) {
        Ok((_, end)) if Some(end.chain.last_lsn) < meta.backup_lsn => {
            end_at(end.chain.last_lsn)?;
            let cutoff = Cutoff {
                lsn: end.chain.last_lsn,
                segment: end.next_seq - 1,
                partitions: replay.partitions(),
                stranded: Vec::new(),
            };
            return Ok(Some(Loss {
                directory: root.to_owned(),
                cutoff: Some(cutoff),
                ..Loss::default()
            }));
        }
        Ok(_) => return Ok(None),
        Err(OpenError::Lost(loss)) => *loss,
        Err(error) => return Err(error),
    };
    if !loss.holes.is_empty() {
        Accepted::load(disk, &layout)?.store(disk, &layout, &loss)?;
    }
    if let Some(cutoff) = &loss.cutoff {
        // A number is left out, so that the new segment is not expected to follow the one before it.
        let seq = found.segments.last().map_or(0, |last| last.header.seq) + 2;
        end_at(cutoff.lsn)?;
        set_aside(disk, &layout, cutoff)?;
        backdate_clean_files(disk, &found.clean, cutoff)?;
        continue_log(disk, &layout, meta.cluster, (seq, found.next_epoch), cutoff.lsn)
            .map_err(io(&layout.segment(seq), CREATE))?;
    }
    Ok(Some(loss))
}

/// Renames the stranded segments, the last one first.
fn set_aside(disk: &dyn Disk, layout: &Layout, cutoff: &Cutoff) -> Result<(), OpenError> {
    for path in cutoff.stranded.iter().rev() {
        disk.rename(path, &path.with_extension("seg.stranded"))
            .and_then(|()| disk.sync_dir(path.parent().unwrap_or(&layout.wal)))
            .map_err(io(path, "rename"))?;
    }
    Ok(())
}

/// Has the clean files that stay name no entry after the break, since a start takes that as proof of corruption.
fn backdate_clean_files(disk: &dyn Disk, files: &[FoundClean], cutoff: &Cutoff) -> Result<(), OpenError> {
    for found in files.iter().map(|file| &file.found) {
        if found.header.last_lsn > cutoff.lsn && !cutoff.stranded.contains(&found.path) {
            let header = SegmentHeader {
                last_lsn: cutoff.lsn,
                ..found.header.clone()
            };
            let file = found.open(disk, Access::Write)?;
            write_header(&*file, &header)
                .and_then(|()| file.sync_data())
                .map_err(io(&found.path, "write"))?;
        }
    }
    Ok(())
}

/// Writes a segment whose only group is empty and says that the log stands at `lsn`.
fn continue_log(
    disk: &dyn Disk,
    layout: &Layout,
    cluster: ClusterId,
    (seq, epoch): (u64, u64),
    lsn: u64,
) -> std::io::Result<()> {
    let path = layout.unfinished("next");
    let file = disk.create(&path, Access::Write)?;
    file.allocate(SEGMENT_BYTES)?;
    let header = SegmentHeader {
        cluster,
        seq,
        epoch,
        kind: SegmentKind::Plain,
        replaces: (seq, seq),
        file_bytes: SEGMENT_BYTES,
        last_lsn: 0,
    };
    write_header(&*file, &header)?;
    let buffer = Arc::new(Pool::default()).take(BLOCK_BYTES);
    let group = GroupWriter::new(buffer, seed(&cluster, epoch)).finish(GroupHeader {
        group_seq: 1,
        first_lsn: lsn + 1,
        durable_lsn: lsn,
        ..GroupHeader::default()
    });
    file.write_at(group.buffer.as_slice(), BLOCK_BYTES as u64)?;
    file.sync_data()?;
    disk.rename(&path, &layout.segment(seq))?;
    disk.sync_dir(&layout.wal)
}
