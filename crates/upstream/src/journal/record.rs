//! The records of a state topic. Their bytes are described in `docs/format/state-topic.md`.

use anabranch_core::data_format::{AUTOMATIC, NEWEST};
use bytes::{Buf, BufMut, Bytes};

const MAGIC: &[u8; 4] = b"anbr";

/// The only record of format 2. A node that reads only format 1 stops at it.
const RETIRED: &[u8] = b"anbr\x02\x04";

const CLAIM: u8 = 0;
/// The kind of a record that has nothing but its format.
const FINALIZED: u8 = 5;
const FIRST: u8 = 1;
const LAST: u8 = 2;

/// Returns the format byte of a record, here or in the directory, at a data format. An older node stops at a newer one.
pub(crate) fn format_byte(data_format: u32) -> u8 {
    if data_format > AUTOMATIC {
        data_format as u8
    } else {
        1
    }
}

/// Checks that this version reads a record with this format byte.
pub(crate) fn check_format_byte(byte: u8) -> Result<(), String> {
    if byte == 1 || (AUTOMATIC + 1..=NEWEST).contains(&u32::from(byte)) {
        return Ok(());
    }
    Err(format!(
        "a record has format {byte}, which this version does not read: upgrade this node"
    ))
}

/// Returns the data format that a readable record shows its journal to have at least.
pub(super) fn data_format(value: &[u8]) -> u32 {
    let byte = value.strip_prefix(MAGIC).and_then(<[u8]>::first);
    byte.map_or(0, |byte| u32::from(*byte)).max(AUTOMATIC)
}

/// Returns the record that raises a journal to the newest data format. It fences no owner, so any node may append it.
pub(crate) fn finalized() -> Vec<u8> {
    [&MAGIC[..], &[format_byte(NEWEST), FINALIZED]].concat()
}

/// What a write holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// State entries; none if it only renews the lease.
    Entries = 1,
    /// The whole state.
    Snapshot = 2,
    /// Nothing: the owner has stopped responding to clients, and its lease is over.
    Release = 3,
}

/// One record of a write. A write takes effect only with all its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) kind: Kind,
    /// The offset of the writer's claim.
    pub(super) term: i64,
    /// Counts the records of a term, from 0.
    pub(super) sequence: u64,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    pub(super) payload: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    /// Starts a term. Has the id of the node.
    Claim(i32),
    Part(Part),
    /// The state has moved to the shards of a directory. No later record counts.
    Retired,
}

impl Record {
    pub(super) fn encode(&self, data_format: u32) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &[format_byte(data_format)]].concat();
        match self {
            Self::Retired => return RETIRED.to_vec(),
            Self::Claim(node) => {
                bytes.put_u8(CLAIM);
                bytes.put_i32(*node);
            }
            Self::Part(part) => {
                bytes.put_u8(part.kind as u8);
                bytes.put_u8((u8::from(part.is_first) * FIRST) | (u8::from(part.is_last) * LAST));
                bytes.put_i64(part.term);
                bytes.put_u64(part.sequence);
                bytes.put_slice(&part.payload);
            }
        }
        bytes
    }

    /// Returns `None` for a record that no node has written, or that has nothing but its format.
    ///
    /// # Errors
    /// The record is a node's, and this version cannot read it.
    pub(super) fn decode(value: &[u8]) -> Result<Option<Self>, String> {
        if value == RETIRED {
            return Ok(Some(Self::Retired));
        }
        let Some(mut rest) = value.strip_prefix(MAGIC) else {
            return Ok(None);
        };
        let short = |_| "a record is cut short".to_owned();
        check_format_byte(rest.try_get_u8().map_err(short)?)?;
        let kind = match rest.try_get_u8().map_err(short)? {
            CLAIM => return Ok(Some(Self::Claim(rest.try_get_i32().map_err(short)?))),
            1 => Kind::Entries,
            2 => Kind::Snapshot,
            3 => Kind::Release,
            FINALIZED => return Ok(None),
            kind => return Err(format!("a record is of the unknown kind {kind}")),
        };
        let flags = rest.try_get_u8().map_err(short)?;
        Ok(Some(Self::Part(Part {
            kind,
            term: rest.try_get_i64().map_err(short)?,
            sequence: rest.try_get_u64().map_err(short)?,
            is_first: flags & FIRST != 0,
            is_last: flags & LAST != 0,
            payload: Bytes::copy_from_slice(rest),
        })))
    }
}

/// Appends a state entry to the payload of a write.
pub fn put_entry(payload: &mut Vec<u8>, entry: &[u8]) {
    payload.put_u32(entry.len() as u32);
    payload.put_slice(entry);
}

/// Splits the payload of a write into its state entries.
pub(super) fn entries(mut payload: Bytes) -> Result<Vec<Bytes>, String> {
    let mut entries = Vec::new();
    while !payload.is_empty() {
        match payload.try_get_u32().map(|length| length as usize) {
            Ok(length) if length <= payload.len() => entries.push(payload.split_to(length)),
            _ => return Err("a state entry is cut short".to_owned()),
        }
    }
    Ok(entries)
}
