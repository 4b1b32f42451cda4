//! Compresses what a filter has left of some batches.
//!
//! A few records compress badly, so consecutive batches are merged first where no consumer can tell: each record keeps
//! its offset, timestamp, leader epoch, producer and sequence number.

use std::borrow::Cow;

use zstd::zstd_safe::CParameter;

use super::compress::Compression;
use super::encoding::Encoding;
use super::header::{BatchHeader, BatchIter, HEADER_LEN, LENGTH_END, seal};
use super::varint::{self, Cursor};

/// Fewer bytes of records are not worth an encoder's start and its frame.
const RECORD_BYTES_MIN: usize = 512;

/// How far the offsets and base timestamps of merged batches may be apart, so that deltas keep to 32 bits.
const DISTANCE_MAX: u64 = 1 << 30;

/// Fast levels, since every response is compressed. Level 1 of gzip has only fixed codes, and saves far less.
const ZSTD_LEVEL: i32 = 1;
const GZIP_LEVEL: i32 = 2;

/// For fewer bytes of records, zstd spends most of its time on its Huffman table. The negative level builds none.
const SHORT_RUN_BYTES: usize = 4 << 10;
const ZSTD_SHORT_RUN_LEVEL: i32 = -1;

/// Returns the records of uncompressed `batches`, whose offsets ascend, as batches in `encoding`. Batches that would not
/// shrink or do not parse are returned as they are, so the result is never longer.
pub fn merge_and_encode(batches: &[u8], encoding: Encoding) -> Vec<u8> {
    let mut encoder = Encoder {
        encoding,
        zstd: None,
        body: Vec::new(),
    };
    let mut out = Vec::with_capacity(batches.len());
    let mut done = 0;
    let mut headers = BatchIter::new(batches).map_while(Result::ok).peekable();
    while let Some((start, first)) = headers.next() {
        done = start + first.size();
        while let Some((_, next)) = headers.next_if(|(_, next)| continues(&first, next)) {
            done += next.size();
        }
        let run = batches.get(start..done).unwrap_or_default();
        if encoder.append(run, &mut out).is_none() {
            out.extend_from_slice(run);
        }
    }
    out.extend_from_slice(batches.get(done..).unwrap_or_default());
    out.shrink_to_fit();
    out
}

/// Returns whether the records of `next` mean the same under the header of `first`.
fn continues(first: &BatchHeader, next: &BatchHeader) -> bool {
    let offsets = next.base_offset.wrapping_sub(first.base_offset) as i32;
    let sequence = first.base_sequence.wrapping_add(offsets) & i32::MAX;
    next.attributes == first.attributes
        && next.leader_epoch == first.leader_epoch
        && next.producer_id == first.producer_id
        && next.producer_epoch == first.producer_epoch
        && (!first.has_producer_id() || next.base_sequence == sequence)
        && (!first.is_log_append_time() || next.max_timestamp == first.max_timestamp)
        && next.last_offset().abs_diff(first.base_offset) < DISTANCE_MAX
        && next.base_timestamp.abs_diff(first.base_timestamp) < DISTANCE_MAX
}

/// Returns the records of a run of batches, and a header for them all that lacks its length and checksum.
fn merge(run: &[u8]) -> Option<(BatchHeader, Cow<'_, [u8]>)> {
    let mut merged = BatchHeader::parse(run).ok()?;
    if merged.is_control() || merged.compression() != Ok(Compression::None) {
        return None;
    }
    if merged.size() == run.len() {
        return Some((merged, run.get(HEADER_LEN..)?.into()));
    }
    merged.record_count = 0;
    let mut body = Vec::with_capacity(run.len() + run.len() / 16);
    for (at, header) in BatchIter::new(run).map_while(Result::ok) {
        let offset_shift = i32::try_from(header.base_offset.checked_sub(merged.base_offset)?).ok()?;
        let time_shift = header.base_timestamp.checked_sub(merged.base_timestamp)?;
        let mut records = Cursor {
            rest: run.get(at + HEADER_LEN..at + header.size())?,
        };
        while !records.rest.is_empty() {
            let length = records.take_i32()?;
            let mut record = Cursor {
                rest: records.take(length)?,
            };
            let attributes = record.take_u8()?;
            let time_delta = record.take_i64()?.checked_add(time_shift)?;
            let offset_delta = i64::from(record.take_i32()?.checked_add(offset_shift)?);
            let length = 1 + varint::len(time_delta) + varint::len(offset_delta) + record.rest.len();
            varint::put(&mut body, i32::try_from(length).ok()?.into());
            body.push(attributes);
            varint::put(&mut body, time_delta);
            varint::put(&mut body, offset_delta);
            body.extend_from_slice(record.rest);
        }
        merged.record_count = merged.record_count.checked_add(header.record_count)?;
        merged.last_offset_delta = header.last_offset_delta.checked_add(offset_shift)?;
        merged.max_timestamp = merged.max_timestamp.max(header.max_timestamp);
    }
    Some((merged, body.into()))
}

struct Encoder {
    encoding: Encoding,
    /// Kept between runs, since its tables cost more than a short run does.
    zstd: Option<zstd::bulk::Compressor<'static>>,
    /// The compressed records of the latest run.
    body: Vec<u8>,
}

impl Encoder {
    /// Appends a run of batches as one compressed batch. Returns `None`, and appends nothing, if the run is too short,
    /// would not shrink, or cannot be compressed.
    fn append(&mut self, run: &[u8], out: &mut Vec<u8>) -> Option<()> {
        if run.len() < HEADER_LEN + RECORD_BYTES_MIN {
            return None;
        }
        let (mut header, records) = merge(run)?;
        if self.encoding.compression() == Compression::Zstd {
            if self.zstd.is_none() {
                self.zstd = zstd::bulk::Compressor::new(ZSTD_LEVEL).ok();
            }
            let level = if records.len() < SHORT_RUN_BYTES {
                ZSTD_SHORT_RUN_LEVEL
            } else {
                ZSTD_LEVEL
            };
            let zstd = self.zstd.as_mut()?;
            zstd.set_parameter(CParameter::CompressionLevel(level)).ok()?;
            self.body.clear();
            self.body.reserve(zstd::zstd_safe::compress_bound(records.len()));
            zstd.compress_to_buffer(&records, &mut self.body).ok()?;
        } else {
            self.body = self.encoding.compress(Some(GZIP_LEVEL), &records).ok()?;
        }
        if HEADER_LEN + self.body.len() >= run.len() {
            return None;
        }
        header.batch_length = i32::try_from(HEADER_LEN - LENGTH_END + self.body.len()).ok()?;
        header.attributes |= i16::from(self.encoding.compression().id());
        let mut raw = [0; HEADER_LEN];
        header.write_to(&mut raw);
        let start = out.len();
        out.extend_from_slice(&raw);
        out.extend_from_slice(&self.body);
        seal(out.get_mut(start..).unwrap_or_default());
        Some(())
    }
}

#[cfg(test)]
#[path = "merge_test.rs"]
mod tests;
