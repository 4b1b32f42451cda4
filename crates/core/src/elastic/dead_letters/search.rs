//! The records that members had uncommitted when they failed, and how each failure narrows them.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::cursor::{Record, Sieve};
use crate::group::model::TopicPartition;
use crate::ids::Offset;
use crate::limits::DEAD_LETTER_SEARCHES_MAX;

/// Suspects are delivered in so many portions. Each costs a commit, and five failures single out one record of a million.
const PORTIONS: u64 = 16;

/// Uncommitted records of one partition.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) offsets: Range<Offset>,
    /// Their number at most.
    pub(super) count: u64,
    /// All of them, ascending; empty if they are not known one by one.
    pub(super) records: Vec<Record>,
    pub(super) is_of_slice: bool,
}

pub(super) type Spans = BTreeMap<TopicPartition, Span>;

pub(super) fn count(spans: &Spans) -> u64 {
    spans.values().map(|span| span.count).fold(0, u64::saturating_add)
}

impl Span {
    fn contains(&self, record: Record) -> bool {
        let listed = self
            .records
            .binary_search_by_key(&record.offset, |one| one.offset);
        self.offsets.contains(&record.offset) && (self.records.is_empty() || listed.is_ok())
    }

    fn intersection(&self, former: &Self) -> Option<Self> {
        let offsets = self.offsets.start.max(former.offsets.start)..self.offsets.end.min(former.offsets.end);
        let (listed, other) = if self.records.is_empty() {
            (former, self)
        } else {
            (self, former)
        };
        let records = Vec::from_iter(listed.records.iter().copied().filter(|one| other.contains(*one)));
        let count = if listed.records.is_empty() {
            self.count
                .min(former.count)
                .min(offsets.end.abs_diff(offsets.start))
        } else {
            records.len() as u64
        };
        (count > 0 && !offsets.is_empty()).then_some(Self {
            offsets,
            count,
            records,
            is_of_slice: self.is_of_slice,
        })
    }

    /// Returns the offset at which a read from `from` on comes to these records. `sieve` is that of its slice.
    pub(super) fn next(&self, from: Offset, sieve: Option<&Sieve>) -> Option<Offset> {
        if let Some(sieve) = sieve.filter(|_| !self.records.is_empty()) {
            let mut ahead = self.records[self.records.partition_point(|one| one.offset < from)..].iter();
            return ahead
                .find(|one| sieve.keeps(one.slot, one.offset))
                .map(|one| one.offset);
        }
        let end = self.offsets.end.min(sieve.map_or(Offset::MAX, Sieve::to));
        Some(from.max(self.offsets.start)).filter(|next| *next < end)
    }
}

/// The records that were uncommitted in each of a series of failures.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) suspects: Spans,
    pub(super) failures: i16,
    /// In so many of the latest failures the member had only one record.
    pub(super) failures_alone: i16,
    /// The commits that have moved the group in each unsplit partition of the suspects since the latest failure.
    commits: BTreeMap<TopicPartition, u64>,
    /// `Some` once that record is given up.
    pub(super) letter: Option<PendingLetter>,
}

#[derive(Debug, Default)]
pub(super) struct PendingLetter {
    pub(super) is_written: bool,
    pub(super) error: Option<String>,
}

impl Search {
    /// Returns whether the suspects are delivered in portions. One departure is most likely a deployment.
    pub(super) fn has_begun(&self) -> bool {
        self.failures > 1
    }

    pub(super) fn portion(&self) -> u64 {
        count(&self.suspects).div_ceil(PORTIONS)
    }

    /// Returns the first suspect, as far as it is known.
    pub(super) fn first(&self) -> Option<(TopicPartition, Offset)> {
        let (tp, span) = self.suspects.first_key_value()?;
        Some((
            *tp,
            span.records.first().map_or(span.offsets.start, |one| one.offset),
        ))
    }

    fn common(&self, held: &Spans) -> Spans {
        let each = held
            .iter()
            .filter_map(|(tp, span)| Some((*tp, span.intersection(self.suspects.get(tp)?)?)));
        each.collect()
    }

    pub(super) fn note_commit(&mut self, tp: TopicPartition) {
        if self.suspects.contains_key(&tp) {
            *self.commits.entry(tp).or_default() += 1;
        }
    }

    /// Returns whether a failure with some of the suspects continues the series. Clients fetch far ahead in an unsplit
    /// partition, so there the second failure must be near the position of the first: a timer or a rebalance can cause one
    /// commit on the way to the same record.
    fn is_continued_by(&self, held: &Spans) -> bool {
        self.has_begun()
            || held.iter().any(|(tp, span)| {
                self.suspects.contains_key(tp)
                    && (span.is_of_slice || self.commits.get(tp).is_none_or(|count| *count <= 1))
            })
    }
}

/// Notes that a member has failed with these records. Returns the search that this begins or narrows.
pub(super) fn note_failure(searches: &mut Vec<Search>, held: Spans) -> Option<&mut Search> {
    let overlaps = |search: &Search| !search.common(&held).is_empty();
    if held.is_empty()
        || searches
            .iter()
            .any(|search| search.letter.is_some() && overlaps(search))
    {
        return None;
    }
    let is_alone = count(&held) == 1 && held.values().all(|span| span.records.len() == 1);
    let formers = searches
        .iter()
        .filter(|search| overlaps(search) && search.is_continued_by(&held));
    let former = formers.max_by_key(|search| search.failures);
    let (suspects, failures, alone) = match former {
        Some(former) => (former.common(&held), former.failures, former.failures_alone),
        None => (held, 0, 0),
    };
    searches.retain(|search| search.common(&suspects).is_empty());
    if crate::limits::reached::DEAD_LETTER_SEARCHES_MAX.when(searches.len() >= DEAD_LETTER_SEARCHES_MAX) {
        let open = (0..searches.len()).filter(|at| searches[*at].letter.is_none());
        searches.remove(open.min_by_key(|at| searches[*at].failures)?);
    }
    searches.push(Search {
        suspects,
        failures: failures.saturating_add(1),
        failures_alone: if is_alone { alone.saturating_add(1) } else { 0 },
        commits: BTreeMap::new(),
        letter: None,
    });
    searches.last_mut()
}
