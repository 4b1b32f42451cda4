//! A *chunk*: the records of consecutive batches in a file, sorted by slot, so that a slice reads only its own.
//!
//! ```text
//! chunk     = section (headers), section (slot 0), ... section (slot 4095)
//! section   = nothing, or its entries and their CRC-32C, seeded with the section's position in the file
//! headers   : number of the batch's first record u32, batch header
//! slot      : number of the record u32, its length u32, [batch header], record
//! ```
//!
//! Records are numbered in log order. Every reader reads the section of headers, so the header of a batch with few records
//! goes with each of them instead. The file never outlives the process, so this is no stored format.

use std::io;

use anabranch_core::slots::SlotSet;
use anabranch_store::DiskFile;
use anabranch_wire::batch::{BatchHeader, Encoding, HEADER_LEN, IndexedBatch, join_records};
use anabranch_wire::slot::{SLOTS, SlotRule};

/// A batch of at most this many records has its header in their entries.
const FEW_RECORDS: usize = 8;
/// Set in the length of a record whose header follows.
const HAS_HEADER: u32 = 1 << 31;
/// A batch header here is followed by a byte, which is 1 if the batch has raw snappy.
const MARKED_HEADER_LEN: usize = HEADER_LEN + 1;
const WORD: usize = size_of::<u32>();

/// Where the sections of a chunk lie.
#[derive(Debug)]
pub(super) struct Sections {
    /// Of the chunk in its file.
    position: u64,
    /// The start of each section within the chunk, and the end of the last.
    edges: Box<[u32]>,
}

/// Lays out batches with less than 1 GiB of records as a chunk at `position`.
pub(super) fn encode(batches: &[&IndexedBatch], rule: SlotRule, position: u64) -> (Vec<u8>, Sections) {
    let mut sizes = vec![0; 1 + SLOTS];
    for batch in batches {
        let own_header = if batch.len() <= FEW_RECORDS {
            MARKED_HEADER_LEN
        } else {
            sizes[0] += WORD + MARKED_HEADER_LEN;
            0
        };
        for (slot, raw) in batch.raw_records(rule) {
            sizes[1 + slot.index()] += 2 * WORD + own_header + raw.len();
        }
    }
    let mut edges = vec![0];
    for size in sizes {
        let checksum = if size > 0 { WORD } else { 0 };
        edges.push(edges[edges.len() - 1] + size + checksum);
    }
    let mut bytes = vec![0; edges[1 + SLOTS]];
    let mut ends = edges.clone();
    let mut put = |section: usize, part: &[u8]| {
        let at = ends[section];
        bytes[at..at + part.len()].copy_from_slice(part);
        ends[section] += part.len();
    };
    let mut number = 0_u32;
    for batch in batches {
        let header = &marked_header(batch);
        let has_few = batch.len() <= FEW_RECORDS;
        if !has_few {
            put(0, &number.to_le_bytes());
            put(0, header);
        }
        for (slot, raw) in batch.raw_records(rule) {
            let section = 1 + slot.index();
            let length = raw.len() as u32 | if has_few { HAS_HEADER } else { 0 };
            put(section, &number.to_le_bytes());
            put(section, &length.to_le_bytes());
            if has_few {
                put(section, header);
            }
            put(section, raw);
            number += 1;
        }
    }
    for (&start, &end) in edges.iter().zip(&ends).filter(|(start, end)| start < end) {
        let checksum = checksum(position + start as u64, &bytes[start..end]);
        bytes[end..end + WORD].copy_from_slice(&checksum.to_le_bytes());
    }
    let edges = edges.into_iter().map(|edge| edge as u32).collect();
    (bytes, Sections { position, edges })
}

fn marked_header(batch: &IndexedBatch) -> [u8; MARKED_HEADER_LEN] {
    let mut marked = [0; MARKED_HEADER_LEN];
    marked[..HEADER_LEN].copy_from_slice(&batch.stored()[..HEADER_LEN]);
    marked[HEADER_LEN] = u8::from(Encoding::of(batch.header(), batch.stored()) == Encoding::RawSnappy);
    marked
}

fn checksum(position: u64, entries: &[u8]) -> u32 {
    crc32c::crc32c_append(position as u32, entries)
}

/// A record that was read back.
struct Entry<'a> {
    number: u32,
    header: &'a [u8],
    raw: &'a [u8],
}

/// The records of some slots of a chunk.
#[derive(Debug)]
pub(super) struct SlotRecords {
    /// Uncompressed batches, in log order.
    pub(super) batches: Vec<u8>,
    /// The compression that each of them has in the log.
    pub(super) codecs: Vec<Encoding>,
    pub(super) read_bytes: usize,
}

impl Sections {
    /// Reads the records of some slots.
    ///
    /// # Errors
    /// Those of the file, and `InvalidData` if a checksum is wrong.
    pub(super) fn read(&self, file: &dyn DiskFile, slots: &SlotSet) -> io::Result<SlotRecords> {
        let edge = |section: usize| self.edges[section] as usize;
        let mut runs = Vec::from([(0, 1)]);
        for (first, last) in slots.runs() {
            match runs.last_mut() {
                Some((_, end)) if edge(*end) == edge(1 + first.index()) => *end = 2 + last.index(),
                _ => runs.push((1 + first.index(), 2 + last.index())),
            }
        }
        let mut bytes = vec![0; runs.iter().map(|(first, end)| edge(*end) - edge(*first)).sum()];
        let mut sections = Vec::new();
        let mut rest = bytes.as_mut_slice();
        for (first, end) in runs.into_iter().filter(|(first, end)| edge(*first) < edge(*end)) {
            let (run, after) = rest.split_at_mut(edge(end) - edge(first));
            rest = after;
            file.read_at(run, self.position + edge(first) as u64)?;
            let run: &[u8] = run;
            for section in first..end {
                let whole = &run[edge(section) - edge(first)..edge(section + 1) - edge(first)];
                let Some((entries, stored)) = whole.split_last_chunk() else {
                    continue;
                };
                if checksum(self.position + edge(section) as u64, entries) != u32::from_le_bytes(*stored) {
                    return Err(damaged());
                }
                sections.push((section, entries));
            }
        }
        let mut entries = parse(&sections).ok_or_else(damaged)?;
        entries.sort_unstable_by_key(|entry| entry.number);
        let mut batches =
            Vec::with_capacity(edge(1) + entries.iter().map(|entry| entry.raw.len()).sum::<usize>());
        let mut codecs = Vec::new();
        for batch in entries.chunk_by(|one, next| one.header == next.header) {
            let header = BatchHeader::peek(batch[0].header).map_err(|_| damaged())?;
            codecs.push(match batch[0].header[HEADER_LEN] {
                0 => Encoding::Standard(header.compression().map_err(|_| damaged())?),
                _ => Encoding::RawSnappy,
            });
            join_records(&header, batch.iter().map(|entry| entry.raw), &mut batches);
        }
        Ok(SlotRecords {
            batches,
            codecs,
            read_bytes: bytes.len(),
        })
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is damaged")
}

/// Returns the records of sections, which are in their order; `None` if one does not parse.
fn parse<'a>(sections: &[(usize, &'a [u8])]) -> Option<Vec<Entry<'a>>> {
    let word = |rest: &mut &[u8]| Some(u32::from_le_bytes(rest.split_off(..WORD)?.try_into().ok()?));
    let mut headers: Vec<(u32, &[u8])> = Vec::new();
    let mut entries = Vec::new();
    for &(section, mut rest) in sections {
        while !rest.is_empty() {
            let number = word(&mut rest)?;
            if section == 0 {
                headers.push((number, rest.split_off(..MARKED_HEADER_LEN)?));
                continue;
            }
            let length = word(&mut rest)?;
            let header = if length & HAS_HEADER == 0 {
                let after = headers.partition_point(|(first, _)| *first <= number);
                headers.get(after.checked_sub(1)?)?.1
            } else {
                rest.split_off(..MARKED_HEADER_LEN)?
            };
            let raw = rest.split_off(..(length & !HAS_HEADER) as usize)?;
            entries.push(Entry { number, header, raw });
        }
    }
    Some(entries)
}
