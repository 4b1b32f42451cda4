//! A record whose key the broker cannot know keeps its order with all others, as on Kafka.
//!
//! Such a *barrier* is a record without its key, or one in a batch that cannot be opened. The first kind is not judged if
//! the operator has accepted it, has declared that no order is needed, or has asked the group to defer.

use std::ops::Range;

use anabranch_core::elastic::SignKind;

use super::boundary::Side;
use super::commits::Key;
use super::exemptions::Exemption;
use super::progress::Facts;
use super::truth::Barrier;
use super::work::Worker;
use super::{Oracles, Verdict, Violation, slices};
use crate::plan::{Keys, Plan};
use crate::record::{BARRIER_IDS, KEYED_IDS};
use crate::sights::Sight;

/// The sentence.
pub const SENTENCE: &str = "a record of an unknown key is first delivered after all earlier records and before all later ones, and alone";

impl Oracles {
    /// Numbers the records of a run so that it has the keys and the barriers of its plan.
    pub(crate) fn expect_barriers(&mut self, plan: &Plan) {
        match plan.keys {
            Keys::Present => self.ledger.base += KEYED_IDS,
            Keys::Barriers => {
                self.ledger.base += BARRIER_IDS;
                self.work.orders_missing_keys =
                    !plan.accepted.contains(&SignKind::MissingKeys) && !plan.broker.ignores_keys();
            }
            Keys::OftenMissing => {}
        }
    }

    /// Returns whether undone records may wait at a barrier, or have done so until the run's time was over. A group that commits
    /// the offsets of its last records never shows that it is done with those before it.
    pub fn has_waited_at_barrier(&self, violation: &Violation) -> bool {
        let is_concerned = |(group, _): &Key| self.outside.last_offset_groups.contains(group);
        let is_waiting = violation.invariant == super::delivery::DRAINED
            && violation.about.as_ref().is_some_and(is_concerned)
            && self.replay.truth().has_unopened_batch();
        is_waiting || self.exemptions.count(Exemption::WaitAtBarrier) > 0
    }

    /// Notes that a member seeks over these log offsets of its slice, for [`Self::check_unfiltered`].
    pub(super) fn note_sought_past(&mut self, key: Key, offsets: Range<i64>) {
        let Some(records) = self.replay.truth().of(key.1) else {
            return;
        };
        let later = records
            .barriers()
            .range(offsets.start..)
            .map(|(offset, _)| *offset);
        let passed: Vec<i64> = later.take_while(|offset| *offset < offsets.end).collect();
        self.work.sought_past.entry(key).or_default().extend(passed);
    }

    /// Notes that a member seeks away from a log offset, and is taken back. If that is within a batch that cannot be opened,
    /// its client does not drop the earlier records of that batch.
    pub(super) fn excuse_batch_at(&mut self, key: &Key, position: i64) {
        let Some(records) = self.replay.truth().of(key.1) else {
            return;
        };
        let is_unopened = |offset: &i64| records.barriers().get(offset) == Some(&Barrier::Unopened);
        let earlier = (0..=position).rev().take_while(is_unopened).skip(1);
        for offsets in [&mut self.work.sought_past, &mut self.work.taken_back] {
            offsets.entry(key.clone()).or_default().extend(earlier.clone());
        }
    }

    /// Checks the log offsets of records that have come with a batch that cannot be opened, although their slots are beyond
    /// them. Only a seek or the reset of a key takes a slot there.
    pub(super) fn check_unfiltered(&mut self, key: &Key, offsets: &[i64]) -> Verdict {
        let sought_past = self.work.sought_past.get(key);
        for offset in offsets {
            if self.tenants.was_reset_across(key, *offset) {
                self.exemptions.note(Exemption::BatchAfterKeyReset);
                continue;
            }
            if sought_past.is_none_or(|all| !all.contains(offset)) {
                let detail =
                    format!("{key:?}: the record at {offset} comes again, and no member has sought past it");
                return Err(Violation::new(slices::RECORDS, detail));
            }
            self.exemptions.note(Exemption::BatchAfterSeek);
        }
        Ok(())
    }

    /// Checks the record at the log offset `at`, which a member begins in a slice.
    pub(super) fn check_barriers(&mut self, worker: &Worker<'_>, key: &Key, at: i64, side: Side) -> Verdict {
        let Some(records) = self
            .replay
            .truth()
            .of(key.1)
            .filter(|records| !records.barriers().is_empty())
        else {
            return Ok(());
        };
        let Facts { delivery, start, .. } = self.facts(records, key.1);
        if at < start {
            return Ok(());
        }
        let needs_keys = self.work.orders_missing_keys && !self.deferrals.watches(&key.0);
        let first = match side {
            Side::New(boundary) => boundary.max(start),
            Side::Both | Side::Backlog => start,
        };
        let taken_back = self
            .work
            .taken_back
            .get(key)
            .map(Vec::as_slice)
            .unwrap_or_default();
        let barriers = records.barriers().range(first..);
        let barriers = barriers.filter(|(offset, _)| !taken_back.contains(*offset));
        let barriers = barriers.filter(|(_, barrier)| needs_keys || **barrier == Barrier::Unopened);
        let own = barriers
            .clone()
            .find(|(offset, _)| **offset == at)
            .map(|(_, barrier)| *barrier);
        let wrong = |what: String| {
            let detail = format!(
                "{key:?}: client {} begins the record at {at}, {what}",
                worker.client
            );
            Err(Violation::new(SENTENCE, detail))
        };
        let mut earlier = barriers.clone().take_while(|(offset, _)| **offset < at);
        if let Some((offset, barrier)) = earlier.find(|(offset, _)| !delivery.has(key, **offset)) {
            return wrong(format!(
                "and nobody was given the one at {offset}, which is {barrier:?}"
            ));
        }
        let is_member = |member: &str| self.replay.is_member(worker.group, member);
        for (client, offset, other_side) in self.work.others_in_hand(key, worker.client, is_member) {
            let is_barrier = barriers.clone().any(|(barrier, _)| *barrier == offset);
            if (own.is_some() || is_barrier) && offset >= start && !other_side.is_across(side) {
                return wrong(format!("while client {client} has the one at {offset} in hand"));
            }
        }
        let Some(own) = own else { return Ok(()) };
        if let Some((offset, _)) = records
            .range(first, at)
            .find(|(offset, _)| !delivery.has(key, *offset))
        {
            return wrong(format!(
                "which is {own:?}, and nobody was given the one at {offset}"
            ));
        }
        self.sights.push(match own {
            Barrier::Keyless => Sight::KeylessInMergedSlice,
            Barrier::Unopened => Sight::UnopenedInMergedSlice,
        });
        Ok(())
    }
}
