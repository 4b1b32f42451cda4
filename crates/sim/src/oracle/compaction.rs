//! In a compacted topic the latest value of each key survives: a record is missing only if a later durable one has its key,
//! or if it is a tombstone; and no deleted key returns.

use std::collections::BTreeMap;

use anabranch_wire::batch::{BatchIter, DecompressLimits, records};
use bytes::Bytes;

use super::{Verdict, Violation};
use crate::message::Tp;

/// The sentence.
pub const SENTENCE: &str =
    "compaction keeps the latest value of each key at its offset, and brings no deleted key back";

/// A key and its value; `None` is a tombstone.
type Entry = (Vec<u8>, Option<Vec<u8>>);

#[derive(Debug, Default)]
struct Table {
    /// Every durable record, by offset.
    history: BTreeMap<i64, Entry>,
    latest: BTreeMap<Vec<u8>, i64>,
}

/// What the journal has of the compacted partitions.
#[derive(Debug, Default)]
pub struct Tables(BTreeMap<Tp, Table>);

fn wrong(tp: Tp, detail: &str) -> Violation {
    Violation::new(SENTENCE, format!("{tp:?}: {detail}"))
}

/// Returns the records of whole batches, with their offsets.
fn entries(tp: Tp, batches: &[Bytes]) -> Result<Vec<(i64, Entry)>, Violation> {
    let unreadable = |error| wrong(tp, &format!("a batch cannot be read: {error}"));
    let mut entries = Vec::new();
    for bytes in batches {
        for batch in BatchIter::new(bytes) {
            let (at, header) = batch.map_err(unreadable)?;
            let set = records(&bytes[at..], &DecompressLimits::of_size(1 << 20)).map_err(unreadable)?;
            for record in &set {
                let record = record.map_err(unreadable)?;
                let key = record.key.unwrap_or_default().to_vec();
                entries.push((set.offset_of(&record), (key, record.value.map(<[u8]>::to_vec))));
            }
            if entries.last().map(|(offset, _)| *offset) != Some(header.last_offset()) {
                return Err(wrong(
                    tp,
                    &format!("the batch at {} ends without a record", header.base_offset),
                ));
            }
        }
    }
    Ok(entries)
}

impl Tables {
    /// Notes a batch, as it was sent, that is durable from `base_offset` on.
    pub fn stored(&mut self, tp: Tp, base_offset: i64, batch: &Bytes) -> Verdict {
        let table = self.0.entry(tp).or_default();
        for (delta, entry) in entries(tp, std::slice::from_ref(batch))? {
            table.latest.insert(entry.0.clone(), base_offset + delta);
            table.history.insert(base_offset + delta, entry);
        }
        Ok(())
    }

    /// Checks that a batch which was acknowledged at `base_offset` is durable there.
    pub fn acked(&self, tp: Tp, base_offset: i64, batch: &Bytes) -> Verdict {
        let is_stored = |(delta, entry): &(i64, Entry)| {
            self.0
                .get(&tp)
                .and_then(|table| table.history.get(&(base_offset + delta)))
                == Some(entry)
        };
        match entries(tp, std::slice::from_ref(batch))?.iter().all(is_stored) {
            true => Ok(()),
            false => Err(wrong(
                tp,
                &format!("other records than those acknowledged are at {base_offset}"),
            )),
        }
    }

    /// Checks what a read from `from` on has returned while the log ended at `end`. Returns the offset after it, and how
    /// many offsets it has passed over.
    pub fn read(&self, tp: Tp, (from, end): (i64, i64), batches: &[Bytes]) -> Result<(i64, u64), Violation> {
        let Some(table) = self.0.get(&tp) else {
            return Ok((from, 0));
        };
        let (mut next, mut gaps) = (from, 0);
        for (offset, entry) in entries(tp, batches)?
            .into_iter()
            .skip_while(|(offset, _)| *offset < from)
        {
            if offset < next || table.history.get(&offset) != Some(&entry) {
                return Err(wrong(
                    tp,
                    &format!("after {next} comes offset {offset} with {entry:?}"),
                ));
            }
            for (gone, (key, value)) in table.history.range(next..offset) {
                if value.is_some() && table.latest.get(key) == Some(gone) {
                    return Err(wrong(
                        tp,
                        &format!("offset {gone}, the latest of its key, is gone"),
                    ));
                }
                gaps += 1;
            }
            next = offset + 1;
        }
        if next == from && from < end {
            return Err(wrong(
                tp,
                &format!("a reader at {from} does not get to the end {end}"),
            ));
        }
        Ok((next, gaps))
    }

    /// Checks all that a partition holds from `start` to `end`. Returns whether a deleted key has gone without a trace.
    pub fn audit(&self, tp: Tp, (start, end): (i64, i64), batches: &[Bytes]) -> Result<bool, Violation> {
        if self.read(tp, (start, end), batches)?.0 < end {
            return Err(wrong(tp, &format!("the last record before {end} is gone")));
        }
        let live = entries(tp, batches)?
            .into_iter()
            .filter(|(offset, _)| *offset >= start);
        let found: BTreeMap<Vec<u8>, i64> = live.map(|(offset, (key, _))| (key, offset)).collect();
        let mut has_expired = false;
        for (key, latest) in self.0.get(&tp).into_iter().flat_map(|table| &table.latest) {
            match found.get(key) {
                Some(offset) if offset != latest => {
                    return Err(wrong(
                        tp,
                        &format!("the value at {offset} is back; its key was last written at {latest}"),
                    ));
                }
                None => has_expired |= *latest >= start,
                Some(_) => {}
            }
        }
        Ok(has_expired)
    }
}

#[cfg(test)]
mod tests {
    use anabranch_wire::batch::BatchBuilder;

    use super::*;

    #[test]
    fn a_lost_value_a_returned_key_and_a_missing_end_are_noticed() {
        let history = [("a", Some("1")), ("b", Some("1")), ("a", None), ("c", Some("1"))];
        let batch = |nth: usize, base_offset: usize| {
            let mut builder = BatchBuilder::new();
            builder.base_offset(base_offset as i64);
            let (key, value) = history[nth];
            builder.append(0, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
            builder.finish().unwrap()
        };
        let (tp, mut tables) = (Tp::default(), Tables::default());
        (0..4).for_each(|nth| tables.stored(tp, nth as i64, &batch(nth, 0)).unwrap());
        let audit = |kept: &[usize]| {
            let batches: Vec<_> = kept.iter().map(|nth| batch(*nth, *nth)).collect();
            tables.audit(tp, (0, 4), &batches).ok()
        };
        assert_eq!(
            [audit(&[0, 1, 2, 3]), audit(&[1, 2, 3]), audit(&[1, 3])],
            [Some(false), Some(false), Some(true)]
        );
        assert_eq!([audit(&[2, 3]), audit(&[0, 1, 3]), audit(&[1, 2])], [None; 3]);
        assert!(tables.read(tp, (0, 4), &[batch(1, 0)]).is_err());
        assert!(tables.acked(tp, 1, &batch(1, 0)).is_ok() && tables.acked(tp, 3, &batch(1, 0)).is_err());
    }
}
