//! The records of the directory's partition. Any node writes; a write counts if it names the table's present version.

use std::collections::BTreeMap;

use anabranch_core::codec::{CodecError, Decoder, Encoder};
use anabranch_core::node::{Subjects, differences, subjects_between};
use bytes::{Buf, BufMut};

use super::table::{Change, Table};
use crate::journal::{PART_BYTES_MAX, RECORD_OVERHEAD_BYTES, check_format_byte, format_byte};

const MAGIC: &[u8; 4] = b"anbd";

const SNAPSHOT: u8 = 1;
const LAST: u8 = 2;

/// The version that a write was decided on, and its node and checksum.
pub(super) type WriteId = (u64, u64);

/// A write of settings that has counted.
pub(super) struct SettingsWrite {
    pub(super) id: WriteId,
    /// The subjects that its request has asked for.
    pub(super) subjects: Subjects,
}

/// Returns the write that a record of [`encode`] belongs to.
pub(super) fn id_of(record: &[u8]) -> WriteId {
    let mut numbers = &record[MAGIC.len() + 2..];
    (numbers.get_u64(), numbers.get_u64())
}

/// Returns the records of one write by `node`, on the table of version `base`.
pub(super) fn encode(node: i32, base: u64, is_snapshot: bool, changes: &[Change]) -> Vec<Vec<u8>> {
    let mut e = Encoder::new();
    e.list(changes, |e, change| change.put(e));
    let payload = e.into_bytes();
    let checksum = crc32c::crc32c(&payload);
    let finalized = changes.iter().filter_map(|change| match change {
        Change::Finalized(format) => Some(*format),
        _ => None,
    });
    let format = format_byte(finalized.max().unwrap_or(0));
    Vec::from_iter(
        (0..)
            .step_by(PART_BYTES_MAX)
            .zip(payload.chunks(PART_BYTES_MAX))
            .map(|(at, part): (usize, _)| {
                let flags =
                    (u8::from(is_snapshot) * SNAPSHOT) | (u8::from(at + part.len() == payload.len()) * LAST);
                let mut record = [&MAGIC[..], &[format, flags]].concat();
                record.put_u64(base);
                record.put_i32(node);
                record.put_u32(checksum);
                record.put_u64(at as u64);
                record.put_slice(part);
                record
            }),
    )
}

/// Folds records into the table.
#[derive(Default)]
pub(super) struct Reader {
    pub(super) table: Table,
    pub(super) next_offset: i64,
    /// Whether the partition's first records were deleted.
    is_trimmed: bool,
    /// Writes are missing, so only the table's version is right until a snapshot counts.
    pub(super) needs_snapshot: bool,
    /// Whether any record was of a write on a version above 0.
    has_later_write: bool,
    /// The first offset and the payload so far of each write on the present version, by node and checksum.
    open: BTreeMap<u64, (i64, Vec<u8>)>,
    /// The first offset and the size of the latest snapshot.
    snapshot: Option<(i64, usize)>,
    bytes_since_snapshot: usize,
    /// The records below this offset are no longer needed, even by a reader that lags.
    pub(super) trim_to: Option<i64>,
    /// Those that have counted since the owner of the reader last took them.
    pub(super) settings_writes: Vec<SettingsWrite>,
}

impl Reader {
    pub(super) fn starting_at(next_offset: i64) -> Self {
        Self {
            next_offset,
            is_trimmed: next_offset > 0,
            needs_snapshot: next_offset > 0,
            ..Self::default()
        }
    }

    /// Returns the offset at which the latest snapshot begins.
    pub(super) fn snapshot_offset(&self) -> Option<i64> {
        self.snapshot.map(|(offset, _)| offset)
    }

    /// Returns whether the partition can be the one that a state topic was retired for. That has a void record from before
    /// the retirement, and no write on a table that it lacks.
    pub(super) fn is_original(&self) -> bool {
        self.table.version > 0 || (self.next_offset > 0 && !self.has_later_write)
    }

    pub(super) fn is_snapshot_due(&self, after_bytes: usize) -> bool {
        self.bytes_since_snapshot >= after_bytes.max(4 * self.snapshot.map_or(0, |(_, bytes)| bytes))
    }

    /// Takes the next record. The error says why the partition cannot be used.
    pub(super) fn take(&mut self, offset: i64, value: &[u8]) -> Result<(), String> {
        if offset != self.next_offset {
            return Err(format!(
                "offset {offset} follows where {} was due",
                self.next_offset
            ));
        }
        self.next_offset += 1;
        self.bytes_since_snapshot += value.len() + RECORD_OVERHEAD_BYTES;
        let Some(mut rest) = value.strip_prefix(MAGIC) else {
            return Ok(());
        };
        let short = |_| "a record is cut short".to_owned();
        check_format_byte(rest.try_get_u8().map_err(short)?)?;
        let flags = rest.try_get_u8().map_err(short)?;
        let mut number = || rest.try_get_u64().map_err(short);
        let (base, write, at) = (number()?, number()?, number()?);
        self.has_later_write |= base > 0;
        // A write that is ahead shows that the version came from a void write, or that there was none.
        if self.is_trimmed && base > self.table.version {
            self.table.version = base;
            self.needs_snapshot = true;
            self.open.clear();
        }
        if base != self.table.version {
            return Ok(());
        }
        if at == 0 {
            self.open.entry(write).or_insert((offset, Vec::new()));
        }
        let Some((first, payload)) = self
            .open
            .get_mut(&write)
            .filter(|(_, payload)| payload.len() as u64 == at)
        else {
            return Ok(());
        };
        payload.extend_from_slice(rest);
        if flags & LAST == 0 {
            return Ok(());
        }
        let mut d = Decoder::new(payload);
        let changes = d
            .list(Change::get)
            .and_then(|changes| d.finish().map(|()| changes));
        let changes = changes
            .map_err(|error: CodecError| format!("the write at offset {first} cannot be read: {error}"))?;
        if flags & SNAPSHOT != 0 {
            self.trim_to = self
                .snapshot
                .replace((*first, payload.len()))
                .map(|(before, _)| before);
            self.bytes_since_snapshot = 0;
            self.needs_snapshot = false;
        }
        if !self.needs_snapshot {
            self.apply((base, write), flags & SNAPSHOT != 0, changes);
        }
        self.table.version = base.saturating_add(1);
        self.open.clear();
        Ok(())
    }

    /// Applies a write that counts. One that lists no subjects, as of 0.9.0, has asked for those that it changes.
    fn apply(&mut self, id: WriteId, is_snapshot: bool, changes: Vec<Change>) {
        let requested = changes.iter().find_map(|change| match change {
            Change::Requested(subjects) => Some(subjects.clone()),
            _ => None,
        });
        let replaced = is_snapshot.then(|| std::mem::take(&mut self.table).settings);
        let mut changed = Subjects::new();
        for change in changes {
            if let (Change::Setting(key, new), None, None) = (&change, &requested, &replaced) {
                let old = self.table.settings.get(key).map(Vec::as_slice);
                changed.extend(subjects_between(key, old, new.as_deref()));
            }
            self.table.apply(change);
        }
        if let (None, Some(replaced)) = (&requested, &replaced) {
            for (key, old, new) in differences(replaced.iter(), self.table.settings.iter()) {
                changed.extend(subjects_between(key, old, new));
            }
        }
        let subjects = requested.or((!changed.is_empty()).then_some(changed));
        self.settings_writes
            .extend(subjects.map(|subjects| SettingsWrite { id, subjects }));
    }
}
