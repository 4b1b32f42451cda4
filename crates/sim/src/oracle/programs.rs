//! What programs do with what they are given, and may do to the oracles: whoever takes a record, or does not want it, has had
//! it.

use anabranch_core::cursor::{ChainState, Cursor};
use anabranch_wire::slot::Slot;

use super::commits::Key;
use super::exemptions::Exemption;
use super::work::Worker;
use super::{Oracles, log_offset, slice_of, watch};
use crate::message::Tp;
use crate::sights::Sight;

impl Oracles {
    /// A program takes a record, among others: what becomes of it is the program's affair from now on.
    pub fn handed(&mut self, worker: &Worker<'_>, tp: Tp, offset: i64) {
        if self.replay.is_member(worker.group, worker.member) {
            let at = log_offset(offset);
            let key = (worker.group.to_owned(), tp);
            self.delivery.processed(&key, at, at + 1);
            self.replays.delivered(&key, at);
        }
    }

    /// A program does not want what it would read from `from` on, below `upto`.
    pub fn passed_over(&mut self, worker: &Worker<'_>, tp: Tp, from: i64, upto: i64) {
        let Some(records) = self.replay.truth().of(tp) else {
            return;
        };
        let slice = slice_of(from);
        let is_read =
            |(at, _): &(i64, Slot)| slice.is_none_or(|slice| self.slices.has(tp, slice, records, *at));
        let passed: Vec<i64> = records
            .range(log_offset(from), log_offset(upto))
            .filter(is_read)
            .map(|(at, _)| at)
            .collect();
        passed.into_iter().for_each(|at| self.handed(worker, tp, at));
        if slice.is_some() {
            self.note_sought_past((worker.group.to_owned(), tp), log_offset(from)..log_offset(upto));
        }
    }

    /// Notes a seek to the `end` in the assignment callback. The application wants nothing before it, unless only the broker
    /// has caused the assignment: on Kafka there would have been no such seek.
    pub fn sought_end(&mut self, worker: &Worker<'_>, tp: Tp, (told, end): (i64, i64), checks_start: bool) {
        let key = (worker.group.to_owned(), tp);
        let is_member = |member: &str| self.replay.is_member(worker.group, member);
        self.story.add(self.step, Some(&key), || {
            format!("{} seeks to the end, {}", worker.member, log_offset(end))
        });
        let in_log = Some(end).filter(|end| slice_of(told).is_some() && slice_of(*end).is_none());
        self.commits.rewinds.stands_at_end(worker.client, &key, in_log);
        if in_log.is_some() {
            self.deferrals.left_slice(worker.group, self.step);
        }
        if slice_of(told).is_some() && self.steering.is_caused_by_broker(&key, worker.member, is_member) {
            self.sights.push(Sight::SoughtEndInSplit);
            self.excuse_batch_at(&key, log_offset(told));
            if checks_start {
                let skipped = log_offset(told)..log_offset(end);
                self.steering.undone_seeks.push((key, skipped));
                self.excuse_resets();
            }
        } else {
            if slice_of(told).is_some() {
                self.exemptions.note(Exemption::SeekToEnd);
            }
            self.delivery.processed(&key, 0, log_offset(end));
            self.began_at_end(worker.group, tp.0);
        }
    }

    /// Lets a seek to the end skip records if the position of a member that checks it against the log start was deleted:
    /// the broker cannot tell that from `auto.offset.reset=latest`.
    pub(super) fn excuse_resets(&mut self) {
        self.steering.undone_seeks.retain(|(key, range)| {
            let is_reset = range.start < watch::start_of(self.replay.node(), &self.log_start, key.1);
            if is_reset {
                self.exemptions.note(Exemption::SeekToEndAsReset);
                self.delivery.processed(key, 0, range.end);
            }
            !is_reset
        });
    }

    /// Returns whether a group commits its last offsets, and has only one uncommitted record per owner in a partition.
    pub fn has_committed_last_offsets(&self, key: &Key, start: i64, end: i64) -> bool {
        let group = self.replay.groups().groups().get(&key.0);
        let group = group.filter(|_| self.outside.last_offset_groups.contains(&key.0));
        match (
            group.and_then(|group| group.cursors.get(&key.1)),
            self.replay.truth().in_group(key),
        ) {
            (Some(Cursor::Plain(plain)), _) => plain.offset == end - 1,
            (Some(Cursor::Divided(split)), Some(records)) => {
                let is_open =
                    |(offset, slot): &(i64, Slot)| self.progress.resume(key, *slot) <= Some(*offset);
                records.range(start, end).filter(is_open).count() <= split.chains().count()
            }
            _ => false,
        }
    }

    /// Whether a member that was told this position may find that it is none any more: its records were deleted, or the
    /// cursor has changed its form, or the slice is not the member's now.
    pub fn is_begun_anew(&self, group: &str, tp: Tp, member: &str, told: i64) -> bool {
        if log_offset(told) < watch::start_of(self.replay.node(), &self.log_start, tp) {
            return true;
        }
        let found = self.replay.groups().groups().get(group);
        let cursor = found.and_then(|group| group.cursors.get(&tp));
        match (slice_of(told), cursor) {
            (Some(id), Some(Cursor::Divided(divided))) => !divided
                .chain_with(id)
                .is_some_and(|(_, chain)| chain.member() == member && chain.state() == ChainState::Held),
            (None, Some(Cursor::Divided(_))) | (Some(_), _) => true,
            (None, _) => false,
        }
    }
}
