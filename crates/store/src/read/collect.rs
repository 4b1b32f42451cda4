//! Gathers the batches of one read.
//!
//! A slice of a buffer keeps all of that buffer in memory for as long as its response is in flight, and the response budget
//! counts only the slice. So batches that are a small part of their buffer are copied.

use anabranch_ids::Offset;
use bytes::Bytes;

use super::Range;
use crate::format::{BLOCK_BYTES, batch};
use crate::index::Run;

/// Collects slices of runs until the range is exhausted.
pub(super) struct Collector {
    pub(super) range: Range,
    bytes: usize,
    slices: Vec<Bytes>,
    /// Copies of small slices, which follow `slices` and become one.
    copied: Vec<u8>,
    /// After the last offset collected.
    pub(super) next: Offset,
}

impl Collector {
    pub(super) fn new(range: Range) -> Self {
        Collector {
            range,
            bytes: 0,
            slices: Vec::new(),
            copied: Vec::new(),
            next: range.from,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Takes what it wants of a run, as a copy if `is_sparse`. Returns false when it wants no more.
    pub(super) fn add(&mut self, run: &Run, payload: &Bytes, is_sparse: bool) -> bool {
        let room = self.range.max_bytes.saturating_sub(self.bytes);
        if run.base_offset >= self.range.from && run.last_offset < self.range.upto && payload.len() <= room {
            self.push(payload, 0..payload.len(), is_sparse);
            self.next = run.last_offset.saturating_add(1);
            return true;
        }
        let (mut start, mut end) = (None, 0);
        let mut whole = true;
        for (position, found) in batch::walk(payload) {
            if found.last_offset < self.range.from {
                continue;
            }
            let from = *start.get_or_insert(position);
            let first = self.is_empty() && position == from;
            let fits = position + found.bytes - from <= room || (first && self.range.at_least_one);
            if found.last_offset >= self.range.upto || !fits {
                whole = false;
                break;
            }
            end = position + found.bytes;
            self.next = found.last_offset.saturating_add(1);
        }
        if let Some(start) = start.filter(|&start| start < end) {
            self.push(payload, start..end, is_sparse);
        }
        whole
    }

    fn push(&mut self, payload: &Bytes, part: std::ops::Range<usize>, is_sparse: bool) {
        self.bytes += part.len();
        if part.len() < BLOCK_BYTES {
            self.copied.extend_from_slice(&payload[part]);
            return;
        }
        self.flush();
        self.slices.push(if is_sparse {
            Bytes::copy_from_slice(&payload[part])
        } else {
            payload.slice(part)
        });
    }

    fn flush(&mut self) {
        if !self.copied.is_empty() {
            let copied = std::mem::take(&mut self.copied);
            self.slices.push(copied.into_boxed_slice().into());
        }
    }

    pub(super) fn finish(mut self) -> Vec<Bytes> {
        self.flush();
        self.slices
    }
}
