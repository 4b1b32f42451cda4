//! Records that a split group has lost, because they were deleted or skipped before it had committed them.
//!
//! The slots of those records are not known, so the counts take all slots to have equally many.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_wire::slot::SLOTS;

use super::Ownership;
use crate::cursor::Pieces;
use crate::elastic::slot_schemes::slot_scheme;
use crate::group::history::EventKind;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::{Offset, TopicId};

/// The lost records of each group and topic, since the start of the process.
pub(super) type Losses = BTreeMap<String, BTreeMap<TopicId, u64>>;

/// What deletions have done to one split.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    /// The log start up to which losses are counted.
    counted: Offset,
    /// Whether the last one has passed every slice, as it would have passed a single consumer.
    has_passed_all: bool,
}

/// Estimates the records in a range of the log that slots have yet to process.
fn unprocessed(group: &GroupEdit<'_, '_>, tp: TopicPartition, resume: &Pieces, range: Range<Offset>) -> u64 {
    let topics = group.topics();
    let between = |from: Offset, to: Offset| {
        // Of a part that is deleted already only the offsets are known.
        let kept = topics.log_start(tp.0, tp.1).clamp(from, to);
        kept.abs_diff(from) + topics.records_between(tp.0, tp.1, kept, to)
    };
    let scheme = slot_scheme(group.view(), topics, tp);
    let each = resume.iter();
    let weights = each.map(|(from, slots)| scheme.weigh(slots, from.max(range.start)..range.end, between));
    weights.fold(0, u64::saturating_add).div_ceil(SLOTS as u64)
}

impl Ownership {
    /// Counts and logs what a split loses when its log begins at `log_start`.
    pub(in crate::elastic) fn count_deleted(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        log_start: Offset,
    ) {
        let Some((cursor, split)) = group
            .view()
            .split_cursor(tp)
            .zip(self.splits.get_mut(group.id, tp))
        else {
            return;
        };
        let deleted = split.deletions.counted..log_start;
        if deleted.is_empty() {
            return;
        }
        let resume = cursor.resume(&split.live);
        let has_members = group.view().members().next().is_some();
        // Nothing is known of a deletion from before the split, or from before a restart, while members read on.
        let is_known = group.topics().log_start(tp.0, tp.1) < log_start || !has_members;
        // What the members of a stopped group had fetched has gone with them.
        let fetched = cursor.furthest_read(&split.live).filter(|_| has_members);
        split.deletions = Deletions {
            counted: log_start,
            has_passed_all: is_known && resume.highest().max(fetched) < Some(log_start),
        };
        let records = unprocessed(group, tp, &resume, deleted);
        let why =
            format!("the log is deleted up to offset {log_start}, and the group had not committed them");
        self.add_loss(group, tp, records, &why);
    }

    /// Counts and logs what a member skips by resetting its offset from a deleted position to `to`.
    pub(in crate::elastic) fn count_reset(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        to: Offset,
    ) {
        let why =
            format!("the position of member {member_id} was deleted, and it has reset its offset to {to}");
        self.count_skip_in_slice(group, tp, member_id, to, &why);
    }

    /// Counts and logs the records below `to` that a member skips in its own slots. `why` is a clause.
    pub(in crate::elastic) fn count_skip_in_slice(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        to: Offset,
        why: &str,
    ) {
        let view = group.view();
        if let Some(((name, chain), (_, live))) = view.held_chain(tp, member_id).zip(self.split(view, tp)) {
            let resume = chain.resume(name, live);
            self.add_skipped(group, tp, &resume, to, why);
        }
    }

    /// Counts and logs the records below `to` that a whole group skips. Call it before the cursor moves.
    pub(in crate::elastic) fn count_skip(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        to: Offset,
        why: &str,
    ) {
        let resume = self.positions(group.view()).resume(tp);
        self.add_skipped(group, tp, &resume, to, why);
    }

    fn add_skipped(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        resume: &Pieces,
        to: Offset,
        why: &str,
    ) {
        let log_start = group.topics().log_start(tp.0, tp.1);
        let from = resume.lowest().unwrap_or(to).max(log_start);
        // A commit can be beyond the end of the log.
        let upto = to.min(group.topics().high_watermark(tp.0, tp.1));
        if from < upto {
            let records = unprocessed(group, tp, resume, from..upto);
            let why = format!("{why}; to process them, rewind the group to offset {from}");
            self.add_loss(group, tp, records, &why);
        }
    }

    /// Counts and logs lost records. `why` is a clause.
    pub(crate) fn add_loss(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        records: u64,
        why: &str,
    ) {
        if let Some(topic) = group.topics().by_id(tp.0).filter(|_| records > 0) {
            let total = self
                .losses
                .entry(group.id.to_owned())
                .or_default()
                .entry(tp.0)
                .or_default();
            *total = total.saturating_add(records);
            let text = format!(
                "about {records} records of {}-{} are lost: {why}",
                topic.name, tp.1
            );
            group.note_in(EventKind::Loss, tp, &text);
            group.warn(text);
        }
    }

    /// Returns whether an overtaken slice resumes at the log start even with `auto.offset.reset=latest`.
    pub(in crate::elastic) fn resumes_at_log_start(&self, group: &str, tp: TopicPartition) -> bool {
        self.splits
            .get(group, tp)
            .is_some_and(|split| !split.deletions.has_passed_all)
    }

    /// Iterates over the groups and topics with lost records.
    pub(crate) fn losses(&self) -> impl Iterator<Item = (&str, TopicId, u64)> {
        self.losses
            .iter()
            .flat_map(|(group, topics)| topics.iter().map(|(topic, lost)| (group.as_str(), *topic, *lost)))
    }
}
