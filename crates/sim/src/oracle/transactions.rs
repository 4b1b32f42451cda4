//! Transactions are atomic, `read_committed` shows exactly the committed records, and a group that commits its offsets in
//! transactions commits each record's output once, in the order of its slot.
//!
//! All transactions write to the topic [`OUTPUT`]. Their outcomes are taken from the markers in the journal.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::batch::{BatchHeader, BatchIter, DecompressLimits, records};
use bytes::Bytes;

use super::commits::Key;
use super::placement::Strand;
use super::{Verdict, Violation};

/// The topic that transactions write to.
pub const OUTPUT: &str = "output";

/// The sentence about outcomes.
pub const ATOMIC: &str = "a transaction is committed whole or not at all, as its producer was told";
/// The sentence about readers.
pub const ISOLATED: &str =
    "read_committed shows no aborted or open record, and the latest committed one of each key";
/// The sentence about groups.
pub const ONCE: &str = "each record's output is committed once, and in the order of its slot";

/// A record that a transaction is to write.
#[derive(Clone, Debug)]
pub struct Output {
    /// Its partition.
    pub partition: i32,
    /// Its key.
    pub key: u8,
    /// The record that it is made from: group and partition, log offset and slot.
    pub input: Option<(Key, i64, Strand)>,
}

/// The number of a transaction, and the index of an output in it.
pub type OutputId = (u32, u32);

/// What a `read_committed` Fetch has found.
#[derive(Clone, Debug)]
pub struct StableRead {
    /// The offset that was asked for.
    pub from: i64,
    /// The last stable offset.
    pub last_stable_offset: i64,
    /// The aborted transactions, by producer id and first offset.
    pub aborted: Vec<(i64, i64)>,
    /// Whole batches.
    pub batches: Vec<Bytes>,
}

#[derive(Debug)]
struct Transaction {
    outputs: Vec<Output>,
    /// The indexes of its outputs that a marker has committed.
    committed: BTreeSet<u32>,
    is_told_aborted: bool,
}

#[derive(Debug, Default)]
struct Partition {
    end: i64,
    /// The records of each producer's open transaction.
    open: BTreeMap<i64, Vec<(i64, OutputId)>>,
    committed: BTreeMap<i64, OutputId>,
    /// The offset of each key's latest committed record.
    latest: BTreeMap<u8, i64>,
}

/// All transactions, and what is durable of them.
#[derive(Debug, Default)]
pub struct Transactions {
    all: Vec<Transaction>,
    partitions: BTreeMap<i32, Partition>,
    /// The transactions that have got a commit marker since [`Self::check_whole`].
    marked: BTreeSet<u32>,
    /// The input records whose output is committed.
    done: BTreeMap<Key, BTreeSet<i64>>,
    /// The offsets of the input and of the output that were committed last in each slot.
    last: BTreeMap<(Key, Strand), (i64, i64)>,
    /// Whether the topic is compacted.
    pub is_compacted: bool,
}

/// Returns the value of an output.
pub fn value((number, index): OutputId) -> Vec<u8> {
    [number.to_be_bytes(), index.to_be_bytes()].concat().repeat(4)
}

/// The content of a batch.
enum Content {
    Marker {
        is_commit: bool,
    },
    /// Each with its distance from the batch's base offset.
    Outputs(Vec<(i64, OutputId)>),
}

fn content(batch: &[u8], header: &BatchHeader) -> Result<Content, Violation> {
    let unreadable = || Violation::new(ATOMIC, format!("{header:?} has content that nobody sent"));
    let limits = DecompressLimits {
        bytes_max: 1 << 20,
        ratio_max: 1_000,
    };
    let set = records(batch, &limits).map_err(|_| unreadable())?;
    let mut outputs = Vec::new();
    for record in &set {
        let record = record.map_err(|_| unreadable())?;
        if header.is_control() {
            let is_commit = record.key == Some(&[0, 0, 0, 1]);
            return Ok(Content::Marker { is_commit });
        }
        let bytes = record.value.unwrap_or_default();
        let raw = u64::from_be_bytes(*bytes.first_chunk().ok_or_else(unreadable)?);
        let id = ((raw >> 32) as u32, raw as u32);
        if bytes != value(id) {
            return Err(unreadable());
        }
        outputs.push((set.offset_of(&record) - header.base_offset, id));
    }
    Ok(Content::Outputs(outputs))
}

impl Transactions {
    /// Notes a transaction that is about to begin, and returns its number.
    pub fn begin(&mut self, outputs: Vec<Output>) -> u32 {
        self.all.push(Transaction {
            outputs,
            committed: BTreeSet::new(),
            is_told_aborted: false,
        });
        self.all.len() as u32 - 1
    }

    /// Checks what the producer of a transaction was told.
    pub fn told(&mut self, number: u32, is_committed: bool) -> Verdict {
        let transaction = &mut self.all[number as usize];
        transaction.is_told_aborted = !is_committed;
        let expected = if is_committed {
            transaction.outputs.len()
        } else {
            0
        };
        match transaction.committed.len() == expected {
            true => Ok(()),
            false => Err(Violation::new(ATOMIC, format!("{number} is {transaction:?}"))),
        }
    }

    /// Notes a durable batch.
    pub fn stored(&mut self, partition: i32, base_offset: i64, batch: &[u8]) -> Verdict {
        let header = BatchHeader::parse(batch).map_err(|error| Violation::new(ATOMIC, error.to_string()))?;
        let log = self.partitions.entry(partition).or_default();
        log.end = base_offset + i64::from(header.record_count);
        match content(batch, &header)? {
            Content::Outputs(outputs) => {
                let placed = outputs.into_iter().map(|(delta, id)| (base_offset + delta, id));
                log.open.entry(header.producer_id).or_default().extend(placed);
            }
            Content::Marker { is_commit } => {
                let decided = log.open.remove(&header.producer_id).filter(|_| is_commit);
                for (offset, id) in decided.into_iter().flatten() {
                    self.commit(partition, offset, id)?;
                }
            }
        }
        Ok(())
    }

    fn commit(&mut self, partition: i32, offset: i64, id @ (number, index): OutputId) -> Verdict {
        let transaction = &mut self.all[number as usize];
        if !transaction.committed.insert(index) || transaction.is_told_aborted {
            let detail = format!("{id:?} is committed at {offset} of partition {partition}: {transaction:?}");
            return Err(Violation::new(ATOMIC, detail));
        }
        self.marked.insert(number);
        let output = &transaction.outputs[index as usize];
        let log = self.partitions.entry(partition).or_default();
        log.committed.insert(offset, id);
        let latest = log.latest.entry(output.key).or_default();
        *latest = offset.max(*latest);
        let Some((key, input, slot)) = &output.input else {
            return Ok(());
        };
        let last = self.last.insert((key.clone(), *slot), (*input, offset));
        let is_new = self.done.entry(key.clone()).or_default().insert(*input);
        if is_new && last.is_none_or(|last| last.0 < *input && last.1 < offset) {
            return Ok(());
        }
        let detail = format!(
            "{key:?}: transaction {number} commits the output of {input} at {offset}; its slot had come to {last:?}"
        );
        Err(Violation::new(ONCE, detail).about(key))
    }

    /// Checks, at a point up to which the journal is durable, that no transaction is committed in part.
    pub fn check_whole(&mut self) -> Verdict {
        for number in std::mem::take(&mut self.marked) {
            let transaction = &self.all[number as usize];
            if transaction.committed.len() != transaction.outputs.len() {
                return Err(Violation::new(ATOMIC, format!("{number} is {transaction:?}")));
            }
        }
        Ok(())
    }

    /// Checks that each record of a range, which a group has committed, has its output.
    pub fn check_outputs(&self, key: &Key, start: i64, end: i64) -> Verdict {
        let done = self.done.get(key);
        match (start..end).find(|offset| done.is_none_or(|done| !done.contains(offset))) {
            None => Ok(()),
            Some(offset) => Err(Violation::new(ONCE, format!("{key:?}: {offset} has no output")).about(key)),
        }
    }

    /// Filters what was read as the Java consumer does, and checks the rest. Returns the offset to read on from.
    pub fn read(&self, partition: i32, read: &StableRead) -> Result<i64, Violation> {
        let none = Partition::default();
        let log = self.partitions.get(&partition).unwrap_or(&none);
        let wrong = |what: String| {
            let detail = format!("partition {partition} from {}: {what}", read.from);
            Violation::new(ISOLATED, detail)
        };
        let firsts = log.open.values().filter_map(|open| open.first());
        let stable = firsts.map(|(offset, _)| *offset).min().unwrap_or(log.end);
        let (shown, next) = filter(read)?;
        if read.last_stable_offset != stable
            || next > stable.max(read.from)
            || (next == read.from && next < stable)
        {
            let told = read.last_stable_offset;
            return Err(wrong(format!(
                "it ends at {next}; the last stable offset is {stable}, and shown as {told}"
            )));
        }
        if let Some(found) = shown
            .iter()
            .find(|(offset, id)| log.committed.get(offset) != Some(id))
        {
            return Err(wrong(format!("{found:?} is not committed")));
        }
        let is_replaced = |offset: i64, (number, index): OutputId| {
            let key = self.all[number as usize].outputs[index as usize].key;
            self.is_compacted && log.latest[&key] > offset
        };
        let mut committed = log.committed.range(read.from..next);
        match committed.find(|(offset, id)| !shown.contains_key(offset) && !is_replaced(**offset, **id)) {
            Some(found) => Err(wrong(format!("{found:?} is missing"))),
            None => Ok(next),
        }
    }
}

/// Returns the records that a consumer passes on, and the offset after the last batch.
fn filter(read: &StableRead) -> Result<(BTreeMap<i64, OutputId>, i64), Violation> {
    let (mut shown, mut next) = (BTreeMap::new(), read.from);
    let (mut listed, mut aborting) = (read.aborted.iter().peekable(), BTreeSet::new());
    let all = read.batches.concat();
    for found in BatchIter::new(&all) {
        let (at, header) = found.map_err(|error| Violation::new(ISOLATED, error.to_string()))?;
        while let Some((producer_id, _)) = listed.next_if(|(_, first)| *first <= header.last_offset()) {
            aborting.insert(*producer_id);
        }
        next = next.max(header.next_offset());
        match content(&all[at..at + header.size()], &header)? {
            Content::Marker { is_commit: false } => drop(aborting.remove(&header.producer_id)),
            Content::Outputs(outputs) if !aborting.contains(&header.producer_id) => {
                let placed = outputs
                    .into_iter()
                    .map(|(delta, id)| (header.base_offset + delta, id));
                shown.extend(placed.filter(|(offset, _)| *offset >= read.from));
            }
            Content::Marker { .. } | Content::Outputs(_) => {}
        }
    }
    Ok((shown, next))
}

#[cfg(test)]
mod tests {
    use anabranch_wire::batch::{BatchBuilder, end_marker};

    use anabranch_wire::slot::Slot;

    use super::*;
    use crate::message::Tp;

    fn key() -> Key {
        ("g".to_owned(), Tp::default())
    }

    /// Begins a transaction with one output for each input, each in a partition of its own, and stores those.
    fn write(oracle: &mut Transactions, offset: i64, inputs: &[i64]) -> Bytes {
        let output = |(partition, input): (i32, &i64)| Output {
            partition,
            key: 0,
            input: Some((key(), *input, Strand::of(1, Slot::new(partition as u16).unwrap()))),
        };
        let number = oracle.begin((0..).zip(inputs).map(output).collect());
        let batch = |index: u32| {
            let mut builder = BatchBuilder::new();
            builder.base_offset(offset).producer(7, 0, 0).transactional(true);
            builder.append(0, Some(&[0]), Some(&value((number, index))), &[]);
            builder.finish().unwrap()
        };
        for index in 0..inputs.len() as u32 {
            oracle.stored(index as i32, offset, &batch(index)).unwrap();
        }
        batch(0)
    }

    fn end(oracle: &mut Transactions, partition: i32, offset: i64, is_commit: bool) -> Verdict {
        oracle.stored(partition, offset, &end_marker(7, 0, is_commit, 0).1)
    }

    #[test]
    fn a_commit_in_part_is_noticed() {
        let mut oracle = Transactions::default();
        write(&mut oracle, 0, &[0, 1]);
        end(&mut oracle, 0, 1, true).unwrap();
        assert!(oracle.check_whole().is_err() && oracle.told(0, true).is_err());
        assert!(oracle.check_outputs(&key(), 0, 2).is_err());
        end(&mut oracle, 1, 1, true).unwrap();
        oracle.told(0, true).unwrap();
        oracle.check_outputs(&key(), 0, 2).unwrap();
        assert!(oracle.told(0, false).is_err());
    }

    #[test]
    fn output_that_is_committed_twice_or_out_of_order_is_noticed() {
        for second in [5, 4] {
            let mut oracle = Transactions::default();
            write(&mut oracle, 0, &[5]);
            end(&mut oracle, 0, 1, true).unwrap();
            write(&mut oracle, 2, &[second]);
            assert_eq!(end(&mut oracle, 0, 3, true).unwrap_err().invariant, ONCE);
        }
    }

    #[test]
    fn an_open_or_aborted_record_that_is_shown_and_a_committed_one_that_is_not_are_noticed() {
        for is_commit in [false, true] {
            let mut oracle = Transactions::default();
            let batch = write(&mut oracle, 0, &[0]);
            let read = |last_stable_offset, is_listed: bool| StableRead {
                from: 0,
                last_stable_offset,
                aborted: Vec::from_iter(is_listed.then_some((7, 0))),
                batches: vec![batch.clone()],
            };
            assert!(oracle.read(0, &read(1, false)).is_err());
            end(&mut oracle, 0, 1, is_commit).unwrap();
            assert_eq!(oracle.read(0, &read(2, !is_commit)), Ok(1));
            assert!(oracle.read(0, &read(2, is_commit)).is_err());
        }
    }
}
