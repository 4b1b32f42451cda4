//! Records that a member was delivered and has not committed.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_wire::slot::Slot;

use crate::cursor::{Record, Sieve};
use crate::group::model::TopicPartition;
use crate::ids::Offset;
use crate::ordering::SlotScheme;

/// Uncommitted records of one partition.
#[derive(Clone, Debug)]
pub(in crate::elastic) struct Span {
    pub(in crate::elastic) offsets: Range<Offset>,
    /// Their number at most.
    pub(in crate::elastic) count: u64,
    /// All of them, ascending; empty if they are not known one by one.
    pub(in crate::elastic) records: Vec<Record>,
    /// In a slice: the offset of the one that its member was to process next. `None` in an unsplit partition.
    pub(in crate::elastic) next_in_slice: Option<Offset>,
}

pub(in crate::elastic) type Spans = BTreeMap<TopicPartition, Span>;

pub(in crate::elastic) fn count(spans: &Spans) -> u64 {
    spans.values().map(|span| span.count).fold(0, u64::saturating_add)
}

impl Span {
    /// Lists records of a slice, which come in the order in which its member works on them. Returns `None` without any.
    pub(in crate::elastic) fn of_slice(mut records: Vec<Record>) -> Option<Self> {
        let next_in_slice = Some(records.first()?.offset);
        records.sort_unstable();
        Some(Self {
            offsets: records.first()?.offset..records.last()?.offset + 1,
            count: records.len() as u64,
            records,
            next_in_slice,
        })
    }

    pub(in crate::elastic) fn is_of_slice(&self) -> bool {
        self.next_in_slice.is_some()
    }

    fn contains(&self, record: Record) -> bool {
        let listed = self
            .records
            .binary_search_by_key(&record.offset, |one| one.offset);
        self.offsets.contains(&record.offset) && (self.records.is_empty() || listed.is_ok())
    }

    pub(super) fn intersection(&self, former: &Self) -> Option<Self> {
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
            next_in_slice: self.next_in_slice,
        })
    }

    /// Returns whether a read of `held` comes to these records. That of an unsplit partition goes by their offsets alone.
    pub(super) fn is_read_with(&self, held: &Self) -> bool {
        match held.is_of_slice() {
            true => held.intersection(self).is_some(),
            false => self.offsets.start < held.offsets.end && held.offsets.start < self.offsets.end,
        }
    }

    /// Returns the offset at which a read from `from` on comes to these records. `sieve` is that of its slice.
    pub(in crate::elastic) fn next(&self, from: Offset, sieve: Option<&Sieve>) -> Option<Offset> {
        // A read of an unsplit partition names no group, so it lists the slots of the records' keys.
        let has_slots =
            |sieve: &Sieve| self.is_of_slice() || sieve.scheme().keeps_order_of(&SlotScheme::BY_KEY);
        if let Some(sieve) = sieve.filter(|sieve| !self.records.is_empty() && has_slots(sieve)) {
            let mut ahead = self.records[self.records.partition_point(|one| one.offset < from)..].iter();
            return ahead
                .find(|record| may_keep(sieve, **record))
                .map(|record| record.offset);
        }
        let end = self.offsets.end.min(sieve.map_or(Offset::MAX, Sieve::to));
        Some(from.max(self.offsets.start)).filter(|next| *next < end)
    }
}

/// Returns whether a listed record may be in a slice. It may have been listed before a boundary was set, or before a key
/// got an own slot.
fn may_keep(sieve: &Sieve, record: Record) -> bool {
    let scheme = sieve.scheme();
    let keeps = |slot: Slot| match scheme.deferral() {
        Some(deferral) if record.offset < deferral.boundary() => {
            sieve.keeps(deferral.place(slot, record.offset), record.offset)
        }
        Some(_) | None => sieve.keeps(slot, record.offset),
    };
    keeps(record.slot)
        || scheme.own_slots().is_some_and(|own| {
            let shared = own.shared(record.slot);
            let mut of_home = own.entries().filter(|entry| own.shared(entry.home) == shared);
            keeps(shared) || of_home.any(|entry| keeps(entry.slot))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ordering::slot_of;

    #[test]
    fn suspects_of_an_unsplit_partition_may_be_in_any_slice_of_an_ordering_key() {
        let suspect = Record {
            offset: 5,
            slot: slot_of(Some(b"key")),
        };
        let span = Span {
            next_in_slice: None,
            ..Span::of_slice(vec![suspect]).unwrap()
        };
        let mut sieve = Sieve::empty(Offset::MAX);
        sieve.add(&[slot_of(Some(b"id"))].into_iter().collect(), 0);
        assert_eq!(span.next(0, Some(&sieve)), None);
        let sieve = sieve.with_scheme(SlotScheme::Ordered("header:id".parse().unwrap()));
        assert_eq!(span.next(0, Some(&sieve)), Some(5));
    }
}
