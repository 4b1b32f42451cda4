//! What the store knows in memory of a segment file.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::format::header::{SegmentHeader, SegmentKind};
use crate::format::{self, ClusterId};
use crate::layout::CleanName;

/// A segment. Shared between the index, the readers and those who free and pack.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) seq: u64,
    /// Which use of the file; what caches are keyed by.
    pub(crate) epoch: u64,
    /// What its checksums start from.
    pub(crate) seed: u32,
    pub(crate) kind: SegmentKind,
    /// The name of a clean file; `None` for a segment of the shared log.
    pub(crate) clean: Option<CleanName>,
    /// The first of the segments that it stands for; its own number if it was not packed.
    pub(crate) replaces_from: u64,
    /// Length of the file.
    pub(crate) file_bytes: u64,
    /// First and last entry; `(1, 0)` while it is being written, and if it has none.
    pub(crate) lsns: (u64, u64),
    /// Bytes of batches that are not yet below their log's start. Meaningful once sealed.
    pub(crate) live_bytes: AtomicU64,
    /// Set, under the index's lock, before the file is given away. A reader who failed looks here and tries again.
    pub(crate) retired: AtomicBool,
    /// Set when packing met damage in it: its bytes stay where they are.
    pub(crate) unpackable: AtomicBool,
    /// Its live bytes when this process packed it; `u64::MAX` for other segments.
    pub(crate) packed_bytes: AtomicU64,
    /// Set if the file has dead batches that no span of the index covers, or may have some from an earlier use.
    has_leftovers: AtomicBool,
}

impl Segment {
    pub(crate) fn new(
        cluster: &ClusterId,
        seq: u64,
        epoch: u64,
        kind: SegmentKind,
        file_bytes: u64,
        lsns: (u64, u64),
    ) -> Self {
        Segment {
            seq,
            epoch,
            seed: format::seed(cluster, epoch),
            kind,
            clean: None,
            replaces_from: seq,
            file_bytes,
            lsns,
            live_bytes: AtomicU64::new(0),
            retired: AtomicBool::new(false),
            unpackable: AtomicBool::new(false),
            packed_bytes: AtomicU64::new(u64::MAX),
            has_leftovers: AtomicBool::new(false),
        }
    }

    /// Returns the segment that a header describes.
    pub(crate) fn of(header: &SegmentHeader, file_bytes: u64, lsns: (u64, u64)) -> Self {
        Segment {
            clean: CleanName::of(header),
            replaces_from: header.replaces.0,
            ..Segment::new(
                &header.cluster,
                header.seq,
                header.epoch,
                header.kind,
                file_bytes,
                lsns,
            )
        }
    }

    /// The same file, with other length or entries.
    pub(crate) fn with(&self, file_bytes: u64, lsns: (u64, u64)) -> Self {
        Segment {
            seq: self.seq,
            epoch: self.epoch,
            seed: self.seed,
            kind: self.kind,
            clean: self.clean,
            replaces_from: self.replaces_from,
            file_bytes,
            lsns,
            live_bytes: AtomicU64::new(0),
            retired: AtomicBool::new(false),
            unpackable: AtomicBool::new(false),
            packed_bytes: AtomicU64::new(u64::MAX),
            has_leftovers: AtomicBool::new(self.has_leftovers()),
        }
    }

    /// Returns whether the file may have dead batches outside the spans and runs of the index.
    pub(crate) fn has_leftovers(&self) -> bool {
        self.has_leftovers.load(Ordering::Relaxed)
    }

    pub(crate) fn set_leftovers(&self, has_leftovers: bool) {
        self.has_leftovers.store(has_leftovers, Ordering::Relaxed);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }
}
