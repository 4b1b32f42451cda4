//! Fetch: what a reader may see, and reading it.
//!
//! ```text
//! look    (owner's lock): resolve topics, check epochs, bounds of each partition; of an offset with a slice id, its slice
//! read    (no lock):      up to the high watermark or the last stable offset, from memory; if that does not have it, all of it from the disk
//! reserve (owner's lock): records of slices are noted as handed out, before the answer leaves; if a slice has changed
//!                         meanwhile, all begins anew
//! ```
//!
//! The first batch of the first partition that has one is read whole, however large (KIP-74); what follows obeys
//! `bytes_max` and each partition's own limit. [`progress`] puts these steps in order.

pub mod idle_slices;
pub mod progress;
#[cfg(test)]
mod progress_test;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::SliceFetch;
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::log::{FetchBounds, Log};
use anabranch_core::meta::Topic;
use anabranch_core::node::{Node, TopicRef};
use anabranch_store::{ReadError, Store};
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::BatchIter;
use bytes::Bytes;

use self::idle_slices::IdleSlices;
use crate::first_record;
use crate::isolation::Stability;
use crate::slice_fetch::{OfSlice, Part, see_slice};
use crate::slices::{self, ScanCache, SourceError};

/// Most offsets that a [`Scan::Short`] passes over.
const SHORT_SCAN_OFFSETS: Offset = 256;

/// How much a read has to decompress, filter and compress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scan {
    /// Nothing: batches leave as they are stored.
    None,
    /// The last few records of its logs, as for a group that keeps up.
    Short,
    /// A part of a backlog.
    Long,
}

/// What is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// It is to wait until there is this much.
    pub bytes_min: usize,
    /// It gets no more than this, but for the first batch.
    pub bytes_max: usize,
    /// From where.
    pub topics: Vec<WantTopic>,
}

/// Partitions of one topic that are asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantTopic {
    /// The topic.
    pub place: Place,
    /// The partitions.
    pub partitions: Vec<Want>,
}

/// A topic as the client names it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Place {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

impl Place {
    /// The same, borrowed.
    pub fn as_ref(&self) -> TopicRef<'_> {
        match self {
            Self::Name(name) => TopicRef::Name(name),
            Self::Id(id) => TopicRef::Id(*id),
        }
    }
}

/// One partition that is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Want {
    /// The partition.
    pub partition: i32,
    /// The client's idea of the leader epoch, -1 if it has none.
    pub leader_epoch: i32,
    /// From where.
    pub offset: Offset,
    /// The partition's own limit.
    pub bytes_max: usize,
}

/// One look at a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Its log.
    pub log: LogId,
    /// What a reader may see of it.
    pub bounds: FetchBounds,
    /// Which of its records are asked for.
    pub part: Part,
    /// Of a slice: whether an empty response has the requested offset as its high watermark.
    pub shows_end: bool,
    /// Its transactions.
    pub stability: Stability,
    /// The most records in the response during a slow start, a search for a failing record, or a rate limit.
    pub records_max: Option<usize>,
}

impl Seen {
    /// Returns the offset below which this reader gets records.
    pub fn end(&self) -> Offset {
        match self.stability.is_read_committed {
            true => self.stability.last_stable_offset,
            false => self.bounds.high_watermark,
        }
    }
}

/// One look at everything that is asked for: one item per [`Want`], in order.
pub type Look = Vec<Result<Seen, ErrorCode>>;

/// What was read, per [`Want`].
pub type Reads = Vec<Result<Read, FetchError>>;

/// What was read of one partition.
#[derive(Debug, Default)]
pub struct Read {
    /// Batches, one behind the other.
    pub batches: Vec<Bytes>,
    /// Of a slice: which records they have.
    pub of_slice: Option<OfSlice>,
}

/// Why a partition was not read.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The look had refused it.
    #[error("refused with {0:?}")]
    Refused(ErrorCode),
    /// The store could not read it.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The records of a slice could not be read.
    #[error(transparent)]
    Slice(#[from] SourceError),
}

impl FetchError {
    /// The Kafka error code to answer with.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Refused(code) => *code,
            Self::Read(_) | Self::Slice(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// Where may be read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Memory alone: never blocks.
    Memory,
    /// Memory or disk: may block.
    Disk,
}

/// The back end that has the batches.
#[derive(Clone, Copy)]
pub(crate) enum Batches<'a> {
    /// The embedded log.
    Stored(&'a Store, Source),
    /// A cache of another cluster's logs. It knows by itself which batches are aborted.
    Cached(&'a dyn slices::Source),
}

impl Batches<'_> {
    pub(crate) fn may_wait(self) -> bool {
        matches!(self, Self::Stored(_, Source::Disk))
    }
}

impl Fetch {
    /// All partitions in order.
    pub fn wants(&self) -> impl Iterator<Item = &Want> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    /// Looks at all of them.
    pub fn look(&self, node: &Node) -> Look {
        self.look_with(node, &IdleSlices::default(), |_| None)
    }

    /// Looks at all but the idle ones. `found` returns the slice of the partition with this index, if that is located already.
    pub(crate) fn look_with(
        &self,
        node: &Node,
        idle: &IdleSlices<'_>,
        mut found: impl FnMut(usize) -> Option<SliceFetch>,
    ) -> Look {
        let mut look = Look::new();
        for wanted in &self.topics {
            let topic = node.find_topic(wanted.place.as_ref());
            for want in &wanted.partitions {
                let index = look.len();
                look.push(match idle.get(index) {
                    Some(seen) => Ok(seen.clone()),
                    None => topic.and_then(|topic| see(node, topic, want, found(index))),
                });
            }
        }
        look
    }

    /// Makes a look that of a `read_committed` consumer.
    pub fn read_committed(look: &mut Look) {
        for seen in look.iter_mut().flatten() {
            seen.stability.is_read_committed = true;
        }
    }

    /// Whether a slice is among what was seen.
    pub fn has_slices(look: &Look) -> bool {
        look.iter().flatten().any(|seen| seen.part != Part::Whole)
    }

    /// Iterates over the logs in which the request has reached the end.
    pub fn logs_at_end<'a>(&'a self, look: &'a Look) -> impl Iterator<Item = LogId> + 'a {
        let at_end = self.pairs(look).filter(|pair| is_at_end(*pair));
        let seen = at_end.filter_map(|(seen, _)| seen.as_ref().ok());
        seen.filter(|seen| !matches!(seen.part, Part::Later(_) | Part::Nothing))
            .map(|seen| seen.log)
    }

    /// Returns whether a slice was revoked between two looks. Its client cannot fetch the next one before this
    /// request has its response.
    pub fn has_lost_slice(before: &Look, now: &Look) -> bool {
        before.iter().zip(now).any(|pair| {
            matches!(pair, (Ok(before), Ok(now))
                if matches!((&before.part, &now.part), (Part::Slice(_) | Part::Later(_), Part::Nothing)))
        })
    }

    /// Whether there is nothing to read, and no error to tell.
    pub fn finds_nothing(&self, look: &Look) -> bool {
        !look.is_empty() && self.pairs(look).all(is_at_end)
    }

    /// How much may be read, bytes, the first batch aside; `None` if there is nothing to read anywhere.
    pub fn bytes_expected(&self, look: &Look) -> Option<usize> {
        let mut open = self
            .pairs(look)
            .filter(|pair| pair.0.is_ok() && !is_at_end(*pair))
            .peekable();
        open.peek()?;
        let bytes = open
            .map(|(_, want)| want.bytes_max)
            .fold(0, usize::saturating_add);
        Some(bytes.min(self.bytes_max))
    }

    /// Returns how much a read of this look has to scan.
    pub fn scan(&self, look: &Look) -> Scan {
        let offsets = self.pairs(look).filter_map(|(seen, want)| {
            let seen = seen.as_ref().ok()?;
            let from = match &seen.part {
                Part::Slice(slice) => slice.plan.scan_from,
                Part::First(_) => want.offset,
                Part::Whole if seen.records_max.is_some() => want.offset,
                Part::Whole | Part::WholeFrom(_) | Part::Later(_) | Part::Nothing => return None,
            };
            Some(seen.end().saturating_sub(from).max(0))
        });
        match offsets.fold(0, Offset::saturating_add) {
            0 => Scan::None,
            ..=SHORT_SCAN_OFFSETS => Scan::Short,
            _ => Scan::Long,
        }
    }

    /// What [`Self::read`] gives if there is nothing to read.
    pub fn nothing(&self, look: &Look) -> Reads {
        look.iter()
            .map(|seen| match seen {
                Ok(_) => Ok(Read::default()),
                Err(error) => Err(FetchError::Refused(*error)),
            })
            .collect()
    }

    /// Reads all partitions within the limits; `None` if the disk is needed and must not be used.
    pub fn read(&self, store: &Store, scans: &ScanCache, look: &Look, source: Source) -> Option<Reads> {
        self.read_each(Batches::Stored(store, source), scans, look, &mut || None)
    }

    /// Reads all partitions from a cache of another cluster's logs, which must not wait for that cluster. A partition
    /// whose batches it lacks is empty. Also returns whether there was such a partition.
    pub fn read_cached(&self, cache: &dyn slices::Source, scans: &ScanCache, look: &Look) -> (Reads, bool) {
        let mut has_missed = false;
        let reads = self.read_each(Batches::Cached(cache), scans, look, &mut || {
            has_missed = true;
            Some(Ok(Read::default()))
        });
        (reads.unwrap_or_default(), has_missed)
    }

    /// `missed` gives the result of a partition whose batches are not in memory; `None` ends the read.
    fn read_each(
        &self,
        from: Batches<'_>,
        scans: &ScanCache,
        look: &Look,
        missed: &mut dyn FnMut() -> Option<Result<Read, FetchError>>,
    ) -> Option<Reads> {
        let mut left = self.bytes_max;
        let mut is_first = true;
        let mut all = Vec::with_capacity(look.len());
        for (seen, want) in self.pairs(look) {
            let bytes_max = left.min(want.bytes_max);
            let read = match seen {
                Err(error) => Err(FetchError::Refused(*error)),
                Ok(_) if is_at_end((seen, want)) => Ok(Read::default()),
                Ok(_) if !is_first && bytes_max == 0 => Ok(Read::default()),
                Ok(seen) => match &seen.part {
                    Part::Slice(slice) => slice.read(from, scans, (seen, bytes_max)),
                    Part::First(_) => {
                        let limits = (seen.records_max.unwrap_or(1), bytes_max);
                        first_record::read(from, scans, (seen, want.offset), limits)
                    }
                    Part::Whole
                        if seen.records_max.is_some() && seen.stability.shows_only_committed(seen.end()) =>
                    {
                        let limits = (seen.records_max.unwrap_or(1), bytes_max);
                        first_record::read(from, scans, (seen, want.offset), limits)
                    }
                    Part::WholeFrom(at) => {
                        read_one(from, seen, (at.offset(), seen.end()), bytes_max, is_first)
                    }
                    Part::Whole | Part::Later(_) | Part::Nothing => {
                        read_one(from, seen, (want.offset, seen.end()), bytes_max, is_first)
                    }
                }
                .or_else(&mut *missed)?,
            };
            if let Ok(read) = &read {
                let bytes: usize = read.batches.iter().map(Bytes::len).sum();
                left = left.saturating_sub(bytes);
                is_first &= bytes == 0;
            }
            all.push(read);
        }
        Some(all)
    }

    /// Whether this is to be answered before its time is up. An error is answered at once, so that the client can act on it.
    pub fn is_enough(&self, reads: &Reads) -> bool {
        let mut slices = reads.iter().flatten().filter_map(|read| read.of_slice.as_ref());
        reads.is_empty()
            || slices.any(|slice| slice.is_enough(self.bytes_min))
            || reads.iter().any(Result::is_err)
            || size(reads) >= self.bytes_min.min(self.bytes_max.max(1))
    }

    /// Returns whether a read ended far below its limit although the partition has more. The store reads in parts, and
    /// waiting for new records would not make such a response larger.
    pub fn is_cut_short(&self, look: &Look, reads: &Reads) -> bool {
        self.pairs(look).zip(reads).any(|((seen, want), read)| {
            let (Ok(seen), Ok(read)) = (seen, read) else {
                return false;
            };
            let bytes: usize = read.batches.iter().map(Bytes::len).sum();
            let last = read
                .batches
                .last()
                .and_then(|slice| BatchIter::new(slice).map_while(Result::ok).last());
            matches!(seen.part, Part::Whole | Part::WholeFrom(_))
                && bytes < want.bytes_max / 2
                && last.is_some_and(|(_, header)| header.last_offset() + 1 < seen.end())
        })
    }

    fn pairs<'a>(
        &'a self,
        look: &'a Look,
    ) -> impl Iterator<Item = (&'a Result<Seen, ErrorCode>, &'a Want)> + 'a {
        look.iter().zip(self.wants())
    }
}

/// Bytes that were read.
pub fn size(reads: &Reads) -> usize {
    let batches = reads.iter().flatten().flat_map(|read| &read.batches);
    batches.map(Bytes::len).sum()
}

/// Whether the client's idea of the leader epoch is right; negative is none. FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH.
pub fn check_leader_epoch(log: &Log, epoch: i32) -> Result<(), ErrorCode> {
    match epoch {
        ..0 => Ok(()),
        _ if log.leader_epoch() < 0 => Ok(()),
        epoch if epoch < log.leader_epoch() => Err(ErrorCode::FencedLeaderEpoch),
        epoch if epoch > log.leader_epoch() => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

fn is_at_end((seen, want): (&Result<Seen, ErrorCode>, &Want)) -> bool {
    seen.as_ref().is_ok_and(|seen| match &seen.part {
        Part::Whole | Part::First(_) => want.offset >= seen.end(),
        Part::WholeFrom(at) => at.offset() >= seen.end(),
        Part::Later(_) | Part::Nothing => true,
        Part::Slice(slice) => slice.is_at_end(seen.bounds.high_watermark),
    })
}

/// Resolves and checks one partition.
fn see(node: &Node, topic: &Topic, want: &Want, found: Option<SliceFetch>) -> Result<Seen, ErrorCode> {
    let log = topic.log(want.partition).and_then(|log| node.log(log));
    let log = log.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if let Some(at) = SliceOffset::from_wire(want.offset).filter(|at| at.slice().is_some()) {
        // The epoch of the log says nothing about a slice, and clients ask with one that lags behind.
        return see_slice(node, log, (topic.id, want.partition), at, found);
    }
    check_leader_epoch(log, want.leader_epoch)?;
    Ok(Seen {
        log: log.id(),
        bounds: log.fetch_bounds(want.offset)?,
        part: Part::Whole,
        shows_end: false,
        stability: Stability::of(log),
        records_max: None,
    })
}

pub(crate) fn read_one(
    from: Batches<'_>,
    seen: &Seen,
    (offset, upto): (Offset, Offset),
    bytes_max: usize,
    at_least_one: bool,
) -> Option<Result<Read, FetchError>> {
    let whole = |batches| Read {
        batches,
        of_slice: None,
    };
    let (store, source) = match from {
        Batches::Stored(store, source) => (store, source),
        Batches::Cached(cache) => {
            return match cache.read(seen.log, offset, upto, bytes_max) {
                Ok(batches) if !at_least_one && batches.iter().map(Bytes::len).sum::<usize>() > bytes_max => {
                    Some(Ok(Read::default()))
                }
                Ok(batches) => Some(Ok(whole(batches))),
                Err(SourceError::NeedsDisk) => None,
                Err(error) => Some(Err(error.into())),
            };
        }
    };
    if let Some(batches) = store.try_read(seen.log, offset, upto, bytes_max, at_least_one) {
        return Some(Ok(whole(batches)));
    }
    match source {
        Source::Memory => None,
        Source::Disk => {
            let read = store.read(seen.log, offset, upto, bytes_max, at_least_one);
            Some(read.map(whole).map_err(FetchError::Read))
        }
    }
}
