//! What transactions mean for one log: the last stable offset, aborted ranges, and which offsets are records.
//!
//! A transactional batch opens a range. The entry that ends its transaction closes it, and the marker, which follows in the
//! same bundle, takes the next offset. The range holds readers back until that marker is durable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::aborted::{AbortedRange, AbortedRanges};
use super::skipped::Skipped;
use super::{BatchFacts, Log};
use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::{LogId, Offset};

/// The batches of an open transaction in one log.
#[derive(Clone, Copy, Debug)]
struct OpenRange {
    first: Offset,
    end: Offset,
    records: i64,
}

/// The state of a log that has had a transactional batch.
#[derive(Clone, Debug, Default)]
pub(super) struct LogTransactions {
    /// By producer id.
    open: BTreeMap<i64, OpenRange>,
    /// First offset and marker of ended transactions whose marker is not durable yet, oldest marker first.
    ending: VecDeque<(Offset, Offset)>,
    /// The first offsets of both.
    unstable: BTreeSet<Offset>,
    aborted: AbortedRanges,
    /// The end of the last batch that is committed, or outside any transaction.
    settled_end: Offset,
    skipped: Skipped,
}

/// The transactions of a log at one moment, for a snapshot. It shares the aborted ranges with the log.
#[derive(Debug)]
pub(crate) struct TransactionsImage {
    log: LogId,
    all: LogTransactions,
    /// The log's decided start: by the time the snapshot is used, the deletions in it are durable.
    start: Offset,
}

impl Log {
    /// Returns the first offset that a reader of committed records cannot see yet.
    pub fn last_stable_offset(&self) -> Offset {
        match self.transactions.as_ref().and_then(|all| all.unstable.first()) {
            Some(first) => (*first).max(self.start).min(self.high_watermark),
            None => self.observed_stable.unwrap_or(self.high_watermark),
        }
    }

    /// Returns the aborted transactions. They are complete below the [last stable offset](Self::last_stable_offset).
    pub fn aborted(&self) -> AbortedRanges {
        let all = self.transactions.as_ref();
        all.map(|all| all.aborted.clone()).unwrap_or_default()
    }

    /// Iterates over the open transactions with records here: producer id and first offset.
    pub fn open_transactions(&self) -> impl Iterator<Item = (i64, Offset)> {
        let open = self.transactions.iter().flat_map(|all| &all.open);
        open.map(|(producer_id, range)| (*producer_id, range.first))
    }

    /// Counts the records in `from..upto`, without markers and aborted records. It is an estimate where those are mixed
    /// with others, but exactly 0 if no record follows `from`, and at least 1 if the last record is in the range.
    pub fn records_between(&self, from: Offset, upto: Offset) -> u64 {
        let from = from.max(self.start);
        let mut records = upto.saturating_sub(from);
        if let Some(all) = self.transactions.as_ref().filter(|_| records > 0) {
            let open = all.open.values().filter(|range| range.first < upto);
            let data_end = open.map(|range| range.end).fold(all.settled_end, Offset::max);
            if from >= data_end {
                return 0;
            }
            records -= all.skipped.below(upto) - all.skipped.below(from);
            records = records.max(i64::from(data_end <= upto));
        }
        u64::try_from(records).unwrap_or(0)
    }

    /// Notes a batch that was just given the offsets from `base_offset` to the end of the log.
    pub(super) fn track_batch(&mut self, batch: &BatchFacts, base_offset: Offset) {
        let end = self.next_offset;
        if !batch.is_transactional {
            if let Some(all) = &mut self.transactions {
                all.settled_end = end;
            }
        } else if !batch.is_marker() {
            let all = self.transactions.get_or_insert_with(|| {
                Box::new(LogTransactions {
                    settled_end: base_offset,
                    ..LogTransactions::default()
                })
            });
            let range = all.open.entry(batch.producer_id).or_insert(OpenRange {
                first: base_offset,
                end,
                records: 0,
            });
            range.end = end;
            range.records += end - base_offset;
            all.unstable.insert(range.first);
        }
    }

    /// Closes a producer's range. Its marker must be the next batch of this log.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, is_commit: bool) {
        let marker = self.next_offset;
        let Some(all) = &mut self.transactions else { return };
        let Some(range) = all.open.remove(&producer_id) else {
            return;
        };
        all.ending.push_back((range.first, marker));
        if is_commit {
            all.settled_end = all.settled_end.max(range.end);
            all.skipped.add(marker, marker + 1, 1);
        } else {
            all.aborted.push(AbortedRange {
                producer_id,
                first: range.first,
                marker,
            });
            all.skipped.add(range.first, marker + 1, range.records + 1);
        }
    }

    /// Lets the last stable offset follow the markers that are below the high watermark.
    pub(super) fn stabilize(&mut self) {
        let Some(all) = &mut self.transactions else { return };
        while let Some(&(first, marker)) = all.ending.front()
            && marker < self.high_watermark
        {
            all.ending.pop_front();
            all.unstable.remove(&first);
        }
    }

    /// Forgets the aborted transactions whose marker is below `offset`. None of their batches may be readable any more.
    pub(crate) fn forget_aborted_below(&mut self, offset: Offset) {
        if let Some(all) = &mut self.transactions {
            all.aborted.forget_below(offset);
        }
    }

    /// Returns what a snapshot needs; `None` if the log has never had a transactional batch.
    pub(crate) fn transactions_image(&self) -> Option<TransactionsImage> {
        Some(TransactionsImage {
            log: self.id(),
            all: self.transactions.as_deref()?.clone(),
            start: self.decided_start,
        })
    }

    pub(crate) fn get_transactions(&mut self, d: &mut Decoder<'_>) -> Result<(), CodecError> {
        let end = self.next_offset;
        let number = |d: &mut Decoder<'_>, max: Offset| match d.ivar()? {
            found if (0..=max).contains(&found) => Ok(found),
            _ => Err(d.invalid("a transaction lies outside its log")),
        };
        let mut all = LogTransactions {
            settled_end: number(d, end)?,
            ..LogTransactions::default()
        };
        d.list(|d| {
            let producer_id = d.ivar()?;
            let (first, end, records) = (number(d, end)?, number(d, end)?, number(d, end)?);
            all.open.insert(producer_id, OpenRange { first, end, records });
            all.unstable.insert(first);
            Ok::<_, CodecError>(())
        })?;
        let mut marker = 0;
        d.list(|d| {
            let producer_id = d.ivar()?;
            marker += number(d, end - marker)?;
            let first = marker - number(d, marker)?;
            all.aborted.push(AbortedRange {
                producer_id,
                first,
                marker,
            });
            Ok::<_, CodecError>(())
        })?;
        all.skipped = Skipped::get(d)?;
        self.transactions = Some(Box::new(all));
        Ok(())
    }
}

impl TransactionsImage {
    /// Writes the log's id, and then what [`Log::get_transactions`] reads.
    pub(crate) fn put(&self, e: &mut Encoder) {
        let all = &self.all;
        e.uvar(u64::from(self.log.0));
        e.ivar(all.settled_end);
        e.list(&all.open, |e, (producer_id, range)| {
            for number in [*producer_id, range.first, range.end, range.records] {
                e.ivar(number);
            }
        });
        let kept = || all.aborted.iter().filter(|range| range.marker >= self.start);
        e.len(kept().count());
        let mut before = 0;
        for range in kept() {
            e.ivar(range.producer_id);
            e.ivar(range.marker - before);
            e.ivar(range.marker - range.first);
            before = range.marker;
        }
        all.skipped.put(e);
    }
}
