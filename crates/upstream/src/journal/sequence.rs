//! Decides which records of a state partition count. Readers and the writer apply the same rule.
//!
//! A record counts if its term is the latest claim before it and its sequence number is the next one. So a write that
//! Kafka stored twice counts once, and whatever a former owner writes after a claim is void.
//!
//! Retention can make a partition begin anywhere. A reader then takes term and sequence number from the records, and its
//! state from the next snapshot.

use anabranch_core::data_format::AUTOMATIC;
use bytes::Bytes;

use super::record::{Kind, Part, Record, entries};

/// Whether a reader has the state that further entries apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Base {
    /// Records were deleted, and no snapshot has come since.
    Missing,
    /// The first records of a snapshot have come.
    Arriving,
    Complete,
}

/// The position in a state partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sequence {
    pub(super) next_offset: i64,
    /// The offset of the latest claim; `None` before the first.
    pub(super) term: Option<i64>,
    pub(super) next_sequence: u64,
    /// The log start offset. The claims of lower terms were deleted.
    start: i64,
    base: Base,
    is_retired: bool,
    /// Whether a snapshot names a claim that the partition has never had.
    pub(super) has_foreign_snapshot: bool,
}

impl Sequence {
    pub(super) fn starting_at(offset: i64) -> Self {
        Self {
            next_offset: offset,
            term: None,
            next_sequence: 0,
            start: offset,
            base: if offset > 0 { Base::Missing } else { Base::Complete },
            is_retired: false,
            has_foreign_snapshot: false,
        }
    }

    /// Returns whether the records that have counted make up the whole state.
    pub(super) fn is_complete(&self) -> bool {
        self.base == Base::Complete
    }

    /// Takes the next record, and returns it if it counts.
    ///
    /// # Errors
    /// Records are missing.
    pub(super) fn take(&mut self, offset: i64, record: Option<Record>) -> Result<Option<Record>, String> {
        if offset != self.next_offset {
            return Err(format!(
                "offset {offset} follows where {} was due",
                self.next_offset
            ));
        }
        self.next_offset += 1;
        // A record that is ahead shows that the position came from a void record, or that there was none.
        if let Some(Record::Part(part)) = &record
            && !self.is_retired
            && part.term < self.start
            && (Some(part.term), part.sequence) > (self.term, self.next_sequence)
        {
            self.term = Some(part.term);
            self.next_sequence = part.sequence;
            self.base = Base::Missing;
        }
        match &record {
            _ if self.is_retired => return Ok(None),
            Some(Record::Retired) => (self.term, self.is_retired) = (None, true),
            Some(Record::Claim(_)) => (self.term, self.next_sequence) = (Some(offset), 0),
            Some(Record::Part(part))
                if self.term == Some(part.term) && self.next_sequence == part.sequence =>
            {
                self.next_sequence += 1;
            }
            Some(Record::Part(part)) if part.kind == Kind::Snapshot && self.term.is_none() => {
                self.has_foreign_snapshot = true;
                return Ok(None);
            }
            _ => return Ok(None),
        }
        self.base = match &record {
            _ if self.is_complete() => Base::Complete,
            Some(Record::Part(part))
                if part.kind == Kind::Snapshot && (part.is_first || self.base == Base::Arriving) =>
            {
                if part.is_last {
                    Base::Complete
                } else {
                    Base::Arriving
                }
            }
            Some(Record::Part(_)) => return Ok(None),
            _ => Base::Missing,
        };
        Ok(record)
    }
}

/// The state that the records lead to, still encoded.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The latest snapshot.
    pub snapshot: Option<Bytes>,
    /// The state entries after it.
    pub entries: Vec<Bytes>,
    /// About how many bytes Kafka stores after it.
    pub stored_bytes: usize,
    /// The node that claimed last, if the claim is not trimmed.
    pub claimant: Option<i32>,
    /// Whether the node that wrote last may still respond to clients.
    pub is_leased: bool,
    /// Whether the state has moved to the shards of a directory.
    pub(crate) is_retired: bool,
    /// See [`Self::data_format`]; 0 before the first record.
    format: u32,
    /// The offset at which the latest snapshot begins.
    pub(super) snapshot_offset: Option<i64>,
    /// The first offset and the payload of a write whose last part has not come.
    open: Option<(i64, Vec<u8>)>,
}

impl Contents {
    /// Returns the data format: the highest that any record has.
    pub fn data_format(&self) -> u32 {
        self.format.max(AUTOMATIC)
    }

    pub(crate) fn raise_data_format(&mut self, format: u32) {
        if !self.is_retired {
            self.format = self.format.max(format);
        }
    }

    /// Returns whether no owner has written to the journal yet.
    pub fn is_unwritten(&self) -> bool {
        self.stored_bytes == 0 && self.snapshot.is_none() && self.snapshot_offset.is_none()
    }

    /// Takes a record that counts.
    pub(super) fn take(&mut self, offset: i64, record: Record) -> Result<(), String> {
        let Part {
            kind,
            is_first,
            is_last,
            payload,
            ..
        } = match record {
            Record::Claim(node) => {
                (self.claimant, self.open) = (Some(node), None);
                return Ok(());
            }
            Record::Retired => {
                self.is_retired = true;
                return Ok(());
            }
            Record::Part(part) => part,
        };
        self.is_leased = kind != Kind::Release;
        self.stored_bytes += payload.len() + super::RECORD_OVERHEAD_BYTES;
        if is_first {
            self.open = Some((offset, Vec::new()));
        }
        let (_, whole) = self.open.as_mut().ok_or("a write lacks its first record")?;
        whole.extend_from_slice(&payload);
        match (self.open.take_if(|_| is_last), kind) {
            (Some((_, whole)), Kind::Entries) => self.entries.extend(entries(whole.into())?),
            (Some((first, whole)), Kind::Snapshot) => {
                self.snapshot = (!whole.is_empty()).then(|| whole.into());
                self.snapshot_offset = Some(first);
                (self.entries, self.stored_bytes) = (Vec::new(), 0);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::put_entry;
    use super::*;

    fn part(
        kind: Kind,
        (term, sequence): (i64, u64),
        (is_first, is_last): (bool, bool),
        payload: &[u8],
    ) -> Vec<u8> {
        let payload = Bytes::copy_from_slice(payload);
        Record::Part(Part {
            kind,
            term,
            sequence,
            is_first,
            is_last,
            payload,
        })
        .encode(AUTOMATIC)
    }

    fn write(at: (i64, u64), entry: &str) -> Vec<u8> {
        let mut payload = Vec::new();
        put_entry(&mut payload, entry.as_bytes());
        part(Kind::Entries, at, (true, true), &payload)
    }

    fn replay(start: i64, values: &[Vec<u8>]) -> Result<Contents, String> {
        let (mut sequence, mut contents) = (Sequence::starting_at(start), Contents::default());
        for (offset, value) in (start..).zip(values) {
            if let Some(record) = sequence.take(offset, Record::decode(value)?)? {
                contents.take(offset, record)?;
            }
        }
        if !sequence.is_complete() {
            return Err(super::super::NO_SNAPSHOT.to_owned());
        }
        Ok(contents)
    }

    #[test]
    fn repeats_foreign_records_and_the_writes_of_a_former_owner_are_void() {
        let claim = |node| Record::Claim(node).encode(AUTOMATIC);
        let values = [
            claim(1),
            write((0, 0), "a"),
            write((0, 0), "a"),
            b"typed into a console producer".to_vec(),
            write((0, 1), "b"),
            part(Kind::Snapshot, (0, 2), (true, false), b"half"),
            claim(2),
            part(Kind::Snapshot, (0, 3), (false, true), b"too late"),
            write((6, 0), "c"),
            write((0, 4), "deposed"),
        ];
        let contents = replay(0, &values).unwrap();
        assert_eq!(contents.entries, ["a", "b", "c"]);
        assert_eq!(
            (contents.snapshot, contents.claimant, contents.is_leased),
            (None, Some(2), true)
        );
    }

    #[test]
    fn a_claim_does_not_end_the_lease_before_it_but_a_release_does() {
        let mut values = vec![
            Record::Claim(1).encode(AUTOMATIC),
            write((0, 0), "a"),
            Record::Claim(2).encode(AUTOMATIC),
        ];
        assert!(replay(0, &values).unwrap().is_leased);
        values.insert(2, part(Kind::Release, (0, 1), (true, true), b""));
        assert!(!replay(0, &values).unwrap().is_leased);
    }

    #[test]
    fn nothing_counts_after_a_journal_is_retired() {
        let claim = Record::Claim(1).encode(AUTOMATIC);
        let values = [
            claim.clone(),
            write((0, 0), "a"),
            b"anbr\x02\x04".to_vec(),
            write((0, 1), "b"),
            claim,
            write((4, 0), "c"),
        ];
        let contents = replay(0, &values).unwrap();
        assert_eq!((contents.is_retired, contents.entries), (true, vec!["a".into()]));
    }

    #[test]
    fn a_trimmed_partition_must_have_a_whole_snapshot() {
        let values = [
            part(Kind::Snapshot, (3, 40), (true, false), b"sta"),
            part(Kind::Snapshot, (3, 41), (false, true), b"te"),
            write((3, 42), "a"),
        ];
        let contents = replay(50, &values).unwrap();
        assert_eq!(
            (contents.snapshot.unwrap(), contents.entries),
            ("state".into(), vec!["a".into()])
        );
        for start in 1..3 {
            assert!(
                replay(50, &values[start..])
                    .unwrap_err()
                    .contains("without a snapshot")
            );
        }
    }

    #[test]
    fn a_partition_that_begins_anywhere_gives_the_state_of_its_last_snapshot_or_an_error() {
        let snapshot = |at, text: &str| part(Kind::Snapshot, at, (true, true), text.as_bytes());
        let values = [
            Record::Claim(1).encode(AUTOMATIC),
            snapshot((0, 0), "first"),
            write((0, 1), "a"),
            // Kafka stores a repeated write late.
            snapshot((0, 0), "first"),
            write((0, 2), "b"),
            Record::Claim(2).encode(AUTOMATIC),
            snapshot((0, 3), "deposed"),
            write((5, 0), "c"),
            part(Kind::Snapshot, (5, 1), (true, false), b"la"),
            part(Kind::Snapshot, (5, 2), (false, true), b"st"),
            snapshot((0, 3), "deposed"),
            write((5, 3), "d"),
        ];
        for start in 0..=values.len() {
            let replayed = replay(start as i64, &values[start..]).map(|all| (all.snapshot, all.entries));
            let expected = (start <= 8).then(|| (Some("last".into()), vec!["d".into()]));
            assert_eq!(replayed.ok(), expected, "from {start}");
        }
        for start in 2..8 {
            assert!(replay(start as i64, &values[start..8]).is_err(), "from {start}");
        }
    }

    #[test]
    fn the_bytes_of_format_1_are_read_and_a_newer_format_is_rejected() {
        let stored = b"anbr\x01\x01\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01a".to_vec();
        assert_eq!(
            replay(0, &[b"anbr\x01\0\0\0\0\x07".to_vec(), stored])
                .unwrap()
                .entries,
            ["a"]
        );
        assert!(
            replay(0, &[b"anbr\x02".to_vec()])
                .unwrap_err()
                .contains("upgrade this node")
        );
    }
}
