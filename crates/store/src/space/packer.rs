//! Writes a file in the layout of a packed segment: frames without sequence numbers, group by group, then footer and header.

use std::io;
use std::sync::Arc;

use anabranch_ids::{LogId, Offset};
use bytes::Bytes;

use crate::buffer::Pool;
use crate::disk::DiskFile;
use crate::format::footer::{FooterBuilder, Summary, Trailer};
use crate::format::frame::{FRAME_PAYLOAD_MAX, FrameHeader, FrameKind, frame_bytes};
use crate::format::group::{GROUP_HEADER_BYTES, GroupHeader};
use crate::format::header::{SegmentHeader, SegmentKind};
use crate::format::{BLOCK_BYTES, ClusterId, batch, seed, whole_blocks};
use crate::index::Run;
use crate::read::BACKGROUND_IO_BYTES_MAX;
use crate::segment::Segment;
use crate::shared::Shared;
use crate::wal::committer::write_footer;
use crate::wal::pace::Pace;
use crate::wal::prepare::write_header;
use crate::wal::writer::GroupWriter;

/// Most bytes that wait in the page cache. Written all at once by the final sync, they would hold up the syncs of the log.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

/// A frame of the packed segment.
struct PackedFrame {
    log: LogId,
    run: Run,
    pieces: Vec<Bytes>,
}

/// Writes the packed segment, group by group.
pub(crate) struct Packer {
    pool: Arc<Pool>,
    cluster: ClusterId,
    group_bytes_max: usize,
    file: Arc<dyn DiskFile>,
    /// Of its writes, and of the reads for it.
    pub(super) pace: Pace,
    kind: SegmentKind,
    epoch: u64,
    seed: u32,
    position: u64,
    /// The position at the last sync; `None` with direct IO, which leaves nothing in the page cache.
    synced: Option<u64>,
    frames: Vec<PackedFrame>,
    bytes: usize,
    group_seq: u64,
    group_crc: u32,
    footer: FooterBuilder,
    /// Runs of the log that is being written.
    log: Option<LogId>,
    runs: Vec<Run>,
}

impl Packer {
    pub(crate) fn new(shared: &Shared, file: Arc<dyn DiskFile>, kind: SegmentKind, epoch: u64) -> Self {
        let seed = seed(&shared.cluster, epoch);
        Packer {
            pool: Arc::clone(&shared.pool),
            cluster: shared.cluster,
            group_bytes_max: match kind {
                SegmentKind::Clean => shared.options.group_bytes_max().min(BACKGROUND_IO_BYTES_MAX),
                _ => shared.options.group_bytes_max(),
            },
            file,
            pace: Pace::default(),
            kind,
            epoch,
            seed,
            position: BLOCK_BYTES as u64,
            synced: (!shared.options.direct_io).then_some(0),
            frames: Vec::new(),
            bytes: 0,
            group_seq: 0,
            group_crc: 0,
            footer: FooterBuilder::new(seed),
            log: None,
            runs: Vec::new(),
        }
    }

    /// Adds the batches of a run, without those that end below `floor`.
    pub(super) fn add_from(
        &mut self,
        floor: Offset,
        log: LogId,
        run: &Run,
        payload: Bytes,
    ) -> io::Result<()> {
        if run.base_offset >= floor {
            return self.add(log, run, payload);
        }
        for (at, found) in batch::walk(&payload).filter(|(_, found)| found.last_offset >= floor) {
            self.add(log, &Run::of_batch(&found), payload.slice(at..at + found.bytes))?;
        }
        Ok(())
    }

    /// Adds the batches of a run: to the last frame if they continue it and it has room. Only a clean file has
    /// frames with gaps in their offsets.
    pub(crate) fn add(&mut self, log: LogId, run: &Run, payload: Bytes) -> io::Result<()> {
        if let Some(frame) = self.frames.last_mut()
            && frame.log == log
            && (frame.run.last_offset + 1 == run.base_offset || self.kind == SegmentKind::Clean)
            && frame.run.payload_bytes as usize + payload.len() <= FRAME_PAYLOAD_MAX
        {
            frame.run.last_offset = run.last_offset;
            frame.run.payload_bytes += run.payload_bytes;
            frame.run.batches += run.batches;
            if run.max_timestamp > frame.run.max_timestamp {
                frame.run.max_timestamp = run.max_timestamp;
                frame.run.max_timestamp_base = run.max_timestamp_base;
            }
            self.bytes += payload.len();
            frame.pieces.push(payload);
            return Ok(());
        }
        if self.bytes + payload.len() > self.group_bytes_max {
            self.flush()?;
        }
        self.bytes += payload.len();
        self.frames.push(PackedFrame {
            log,
            run: *run,
            pieces: vec![payload],
        });
        Ok(())
    }

    /// Writes the frames gathered so far as one group.
    fn flush(&mut self) -> io::Result<()> {
        if self.frames.is_empty() {
            return Ok(());
        }
        let kind = FrameKind::Packed;
        let length = |frame: &PackedFrame| frame_bytes(kind, frame.run.payload_bytes as usize, 0);
        let bytes = whole_blocks(GROUP_HEADER_BYTES + self.frames.iter().map(length).sum::<usize>());
        let mut writer = GroupWriter::new(self.pool.take(bytes), self.seed);
        for mut frame in std::mem::take(&mut self.frames) {
            let at = writer.begin_frame() as u64;
            for piece in &frame.pieces {
                writer.push(piece);
            }
            writer.end_frame(&FrameHeader {
                kind,
                log: frame.log,
                payload_bytes: frame.run.payload_bytes,
                entries: frame.run.batches,
                first_lsn: 0,
                base_offset: frame.run.base_offset,
                last_offset: frame.run.last_offset,
            });
            frame.run.position = u32::try_from(self.position + at).map_err(io::Error::other)?;
            self.index(frame.log, frame.run);
        }
        self.group_seq += 1;
        let group = writer.finish(GroupHeader {
            group_seq: self.group_seq,
            first_lsn: 1,
            previous_crc: self.group_crc,
            ..GroupHeader::default()
        });
        self.pace
            .write_at(&*self.file, group.buffer.as_slice(), self.position)?;
        self.position += group.buffer.as_slice().len() as u64;
        self.group_crc = group.crc;
        self.bytes = 0;
        if self
            .synced
            .is_some_and(|synced| self.position - synced >= UNSYNCED_BYTES_MAX)
        {
            self.file.sync_data()?;
            self.synced = Some(self.position);
        }
        Ok(())
    }

    fn index(&mut self, log: LogId, run: Run) {
        if let Some(before) = self.log.filter(|before| *before != log) {
            self.footer.add(before, &self.runs);
            self.runs.clear();
        }
        self.log = Some(log);
        self.runs.push(run);
    }

    /// Writes what is gathered, the footer and the header, and syncs the file. The arguments are fields of the header.
    pub(crate) fn finish(
        mut self,
        seq: u64,
        replaces: (u64, u64),
        last_lsn: u64,
    ) -> io::Result<(Segment, Vec<Summary>)> {
        self.flush()?;
        if let Some(log) = self.log {
            self.footer.add(log, &self.runs);
        }
        let file_bytes = self.position + self.footer.bytes() as u64;
        let trailer = Trailer {
            epoch: self.epoch,
            first_lsn: 1,
            last_lsn,
            last_group_seq: self.group_seq,
            last_group_crc: self.group_crc,
            groups_end: u32::try_from(self.position).map_err(io::Error::other)?,
            ..Trailer::default()
        };
        let summaries = write_footer(self.footer, trailer, &*self.file, file_bytes)?;
        let header = SegmentHeader {
            cluster: self.cluster,
            seq,
            epoch: self.epoch,
            kind: self.kind,
            replaces,
            file_bytes,
            last_lsn,
        };
        write_header(&*self.file, &header)?;
        self.file.sync_data()?;
        Ok((Segment::of(&header, file_bytes, (1, last_lsn)), summaries))
    }
}
