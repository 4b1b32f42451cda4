//! A *stretch*: consecutive batches of about 64 KiB, copied out of what the store gave.
//!
//! The copy costs a fraction of the walk, and without it a cached batch would keep the whole read or commit group alive
//! that it came in, so that the cache's budget would bound nothing. A stretch is opened, that is, decompressed and walked,
//! when the first reader gets to it, and by that reader alone; the others find it open.

use std::ops::Range;
use std::sync::OnceLock;

use anabranch_core::ids::Offset;
use anabranch_core::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use anabranch_core::ordering::OrderingKey;
use anabranch_wire::batch::{
    BatchError, BatchHeader, BatchIter, Compression, DecompressLimits, Encoding, HEADER_LEN, IndexedBatch,
};
use bytes::Bytes;

use super::barriers::Spans;
use super::ordered_log::OrderedLog;
use super::scan_cache::Cost;
use super::source::{Source, SourceError};

/// Bytes of batches that make a stretch; a larger batch is one alone.
const STRETCH_BYTES: usize = 64 << 10;
/// The bytes of a batch, and for each of its records, from which on its index is at most half its size.
const CHEAP_BATCH_BYTES: usize = 768;
const CHEAP_RECORD_BYTES: usize = 32;

/// What is in a stored batch.
#[derive(Debug)]
pub(super) enum Content {
    /// Records, found.
    Records(IndexedBatch),
    /// Control records: of no slot.
    Control,
    /// Records that cannot be read.
    Unreadable(BatchError),
}

/// A batch that was opened.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) header: BatchHeader,
    pub(super) stored: Bytes,
    pub(super) content: Content,
    pub(super) spans: Spans,
    /// The compression that its records have in the log. A batch from the spill has none itself.
    pub(super) codec: Encoding,
}

impl Opened {
    /// Opens one stored batch. What is wrong with its records is a content like any other.
    pub(super) fn new(header: BatchHeader, stored: Bytes, key: Option<&OrderingKey>) -> Self {
        let limits = DecompressLimits::of_size(DECOMPRESSED_BATCH_BYTES_MAX);
        let mut spans = Spans::default();
        let content = if header.is_control() {
            Content::Control
        } else {
            let index = spans.index(&header, &stored, &limits, key);
            index.map_or_else(Content::Unreadable, Content::Records)
        };
        Self {
            header,
            codec: Encoding::of(&header, &stored),
            stored,
            content,
            spans,
        }
    }

    /// Opens a batch that no other reader shares. An aborted one stays closed, and has no records, like a control batch.
    pub(super) fn for_counting(
        source: &dyn Source,
        header: BatchHeader,
        stored: Bytes,
        key: Option<&OrderingKey>,
    ) -> Self {
        match source.is_aborted(&header) {
            true => Self {
                header,
                stored,
                content: Content::Control,
                spans: Spans::default(),
                codec: Encoding::NONE,
            },
            false => Self::new(header, stored, key),
        }
    }

    /// Bytes of its records, decompressed: what looking through it costs.
    pub(super) fn body_bytes(&self) -> usize {
        match &self.content {
            Content::Records(index) => index.body_bytes(),
            Content::Control | Content::Unreadable(_) => self.stored.len(),
        }
    }

    fn memory_bytes(&self) -> usize {
        let index = match &self.content {
            Content::Records(index) => index.memory_bytes(),
            Content::Control | Content::Unreadable(_) => 0,
        };
        size_of::<Self>() + index + self.spans.memory_bytes()
    }
}

/// Consecutive batches.
#[derive(Debug)]
pub(super) struct Stretch {
    pub(super) first: Offset,
    last: Offset,
    pub(super) bytes: Bytes,
    ordering_key: Option<OrderingKey>,
    batches: OnceLock<Box<[Opened]>>,
}

impl Stretch {
    /// Returns the stretch that stands for `offsets`, whether or not its batches have all of them.
    pub(super) fn new(offsets: Range<Offset>, bytes: Bytes, key: Option<&OrderingKey>) -> Self {
        Self {
            first: offsets.start,
            last: offsets.end.saturating_sub(1),
            bytes,
            ordering_key: key.cloned(),
            batches: OnceLock::new(),
        }
    }

    /// Returns its batches, opened. Who is first pays for that, and is told how much memory it took; others get 0.
    pub(super) fn open(&self, cost: &mut Cost) -> (&[Opened], usize) {
        self.open_excerpt(&[], cost)
    }

    /// Does [`Self::open`] for batches from the spill, which have `codecs` in the log.
    pub(super) fn open_excerpt(&self, codecs: &[Encoding], cost: &mut Cost) -> (&[Opened], usize) {
        let mut codecs = codecs.iter().copied();
        let mut memory_bytes = 0;
        let batches = self.batches.get_or_init(|| {
            let open = |(at, header): (usize, BatchHeader)| {
                let stored = self.bytes.slice(at..at + header.size());
                let mut batch = Opened::new(header, stored, self.ordering_key.as_ref());
                batch.codec = codecs.next().unwrap_or(batch.codec);
                cost.opened += batch.body_bytes() as u64;
                memory_bytes += batch.memory_bytes();
                batch
            };
            BatchIter::new(&self.bytes).flatten().map(open).collect()
        });
        (batches, memory_bytes)
    }

    /// Returns whether opening it takes little memory beside its bytes: nothing is compressed, and records are not tiny.
    pub(super) fn opens_cheaply(&self) -> bool {
        BatchIter::new(&self.bytes).flatten().all(|(_, header)| {
            let records = usize::try_from(header.record_count).unwrap_or(usize::MAX);
            header.compression() == Ok(Compression::None)
                && records <= header.size().saturating_sub(CHEAP_BATCH_BYTES) / CHEAP_RECORD_BYTES
        })
    }

    /// Returns its batches; none unless it is open.
    pub(super) fn batches(&self) -> &[Opened] {
        self.batches.get().map_or(&[], |batches| batches)
    }

    pub(super) fn is_open(&self) -> bool {
        self.batches.get().is_some()
    }

    /// Returns the bytes of its batches, decompressed; `None` unless it is open and all of them can be read.
    pub(super) fn record_bytes(&self) -> Option<usize> {
        let bytes = |batch: &Opened| match batch.content {
            Content::Unreadable(_) => None,
            Content::Records(_) | Content::Control => Some(HEADER_LEN + batch.body_bytes()),
        };
        self.batches.get()?.iter().map(bytes).sum()
    }

    /// The offset behind its last batch.
    pub(super) fn next_offset(&self) -> Offset {
        self.last.saturating_add(1)
    }
}

/// Cuts batches into stretches. Each is copied to memory of its own when the iterator gets to it.
pub(super) fn cut(
    log: OrderedLog<'_>,
    offset: Offset,
    slice: &Bytes,
) -> Result<impl Iterator<Item = Stretch>, SourceError> {
    let mut parts: Vec<(Range<usize>, Range<Offset>)> = Vec::new();
    for found in BatchIter::new(slice) {
        let (at, header) = found.map_err(|error| SourceError::NoBatch {
            log: log.id.log,
            offset,
            error,
        })?;
        let end = at + header.size();
        match parts.last_mut() {
            Some((bytes, offsets)) if end - bytes.start <= STRETCH_BYTES => {
                (bytes.end, offsets.end) = (end, header.next_offset());
            }
            _ => parts.push((at..end, header.base_offset..header.next_offset())),
        }
    }
    let copy = |bytes| Bytes::copy_from_slice(slice.get(bytes).unwrap_or_default());
    Ok(parts
        .into_iter()
        .map(move |(bytes, offsets)| Stretch::new(offsets, copy(bytes), log.key)))
}
