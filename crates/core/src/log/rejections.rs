//! Producers whose first batch in a log was rejected. That batch must come next, or a later one would overtake it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::{BatchFacts, SequenceError};
use crate::limits::{REFUSED_PRODUCER_MS, REFUSED_PRODUCERS_PER_LOG_MAX, reached};

#[derive(Clone, Copy, Debug)]
pub(super) struct Rejection {
    epoch: i16,
    sequence: i32,
    at_ms: u64,
}

/// The recent rejections of one log. Volatile.
#[derive(Clone, Debug, Default)]
pub(super) struct Rejections {
    pub(super) by_id: BTreeMap<i64, Rejection>,
    /// Covers the producer ids that were evicted for lack of room, with the time of the latest eviction.
    evicted: Option<(RangeInclusive<i64>, u64)>,
}

fn is_recent(at_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(at_ms) < REFUSED_PRODUCER_MS
}

impl Rejections {
    /// Checks that a batch of a producer whose next sequence number is not known overtakes no rejected one.
    pub(super) fn check(&self, now_ms: u64, batch: &BatchFacts) -> Result<(), SequenceError> {
        let (producer_id, found) = (batch.producer_id, batch.base_sequence);
        let applies = |one: &&Rejection| is_recent(one.at_ms, now_ms) && one.epoch == batch.producer_epoch;
        match self.by_id.get(&producer_id).filter(applies) {
            Some(one) if one.sequence != found => Err(SequenceError::OutOfOrder {
                producer_id,
                expected: one.sequence,
                found,
            }),
            None if found != 0 && self.evicted(now_ms).is_some_and(|ids| ids.contains(&producer_id)) => {
                Err(SequenceError::NoRoom {
                    producer_id,
                    limit: "refused.producers.per.log.max",
                })
            }
            _ => Ok(()),
        }
    }

    fn evicted(&self, now_ms: u64) -> Option<RangeInclusive<i64>> {
        let (ids, at_ms) = self.evicted.clone()?;
        is_recent(at_ms, now_ms).then_some(ids)
    }

    /// Remembers a rejected batch, unless an earlier one of its producer may be awaited.
    pub(super) fn note(&mut self, now_ms: u64, batch: &BatchFacts) {
        if self.check(now_ms, batch).is_err() {
            return;
        }
        let rejection = Rejection {
            epoch: batch.producer_epoch,
            sequence: batch.base_sequence,
            at_ms: now_ms,
        };
        self.by_id.insert(batch.producer_id, rejection);
        self.expire(now_ms);
        // A producer that begins at 0 can continue without its entry, so those go first.
        let order = |(_, one): &(&i64, &Rejection)| (one.sequence != 0, one.at_ms);
        if reached::REFUSED_PRODUCERS_PER_LOG_MAX.when(self.by_id.len() > REFUSED_PRODUCERS_PER_LOG_MAX)
            && let Some((&id, _)) = self.by_id.iter().min_by_key(order)
        {
            self.by_id.remove(&id);
            let (first, last) = self.evicted(now_ms).map_or((id, id), RangeInclusive::into_inner);
            self.evicted = Some((first.min(id)..=last.max(id), now_ms));
        }
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.by_id.retain(|_, one| is_recent(one.at_ms, now_ms));
    }
}
