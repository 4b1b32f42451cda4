//! Whoever is no member of a group sees one plain committed offset, whatever becomes of the cursor inside: the lowest at
//! which any slot is resumed, or a little above, if nothing lies in between.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::Cursor;

use super::commits::{Key, NONE};
use super::progress::{Facts, Progress};
use super::{Verdict, Violation};

/// The sentence.
pub const SENTENCE: &str = "who is no member sees a plain offset: all below it is done, and it is no lower than where the group goes on";

/// What was durable at some step, and from then on.
#[derive(Clone, Copy, Debug)]
struct Shown {
    step: u64,
    /// The lowest offset at which a slot is resumed.
    lowest: i64,
    /// Then nothing but this is to be told.
    is_plain: bool,
}

/// What was durable when, of each cursor that was ever divided.
#[derive(Debug, Default)]
pub struct Outside {
    /// Groups that commit the offset of their last record, and so keep a lag of 1.
    pub last_offset_groups: BTreeSet<String>,
    shown: BTreeMap<Key, Vec<Shown>>,
    /// Steps of named resets.
    resets: BTreeMap<Key, u64>,
    /// The highest offset that was committed before the first split.
    highest_unsplit: BTreeMap<Key, i64>,
}

impl Outside {
    /// What is durable from this step on.
    pub fn durable(&mut self, key: &Key, cursor: Option<&Cursor>, step: u64, is_reset: bool) {
        let shown = Shown {
            step,
            lowest: cursor.map_or(NONE, |cursor| cursor.outside_view(None).offset),
            is_plain: matches!(cursor, Some(Cursor::Plain(_))),
        };
        self.shown.entry(key.clone()).or_default().push(shown);
        if is_reset {
            self.resets.insert(key.clone(), step);
        }
    }

    /// Notes a durable commit in a partition that has never been split.
    pub(super) fn committed_unsplit(&mut self, key: &Key, offset: i64) {
        let highest = self.highest_unsplit.entry(key.clone()).or_insert(offset);
        *highest = offset.max(*highest);
    }

    /// Returns whether a cursor may have come as far as an offset, and gone back since.
    pub(super) fn may_have_reached(&self, key: &Key, offset: i64) -> bool {
        let mut history = self.shown.get(key).into_iter().flatten();
        self.resets.contains_key(key)
            || self
                .highest_unsplit
                .get(key)
                .is_some_and(|highest| *highest >= offset)
            || history.any(|shown| shown.lowest >= offset)
    }

    /// Somebody asked at step `began` and was told this.
    pub fn read(
        &self,
        key: &Key,
        found: i64,
        began: u64,
        progress: &Progress,
        facts: Option<&Facts<'_>>,
    ) -> Verdict {
        let history = self.shown.get(key).map_or(&[][..], Vec::as_slice);
        // Who asked before the first division may be told what was committed then; the oracle of commits knew that.
        let Some(before) = history.partition_point(|shown| shown.step < began).checked_sub(1) else {
            return Ok(());
        };
        let since = &history[before..];
        let least = since.iter().map(|shown| shown.lowest).min();
        if least.is_some_and(|least| found < least) {
            let detail =
                format!("{key:?}: {found} was told, where {least:?} is the least since step {began}");
            return Err(Violation::new(SENTENCE, detail));
        }
        let is_plain = since.iter().all(|shown| shown.is_plain);
        if is_plain && since.iter().all(|shown| shown.lowest != found) {
            let detail = format!("{key:?}: {found} was told, and plain since step {began} it was {since:?}");
            return Err(Violation::new(SENTENCE, detail));
        }
        let was_reset = self.resets.get(key).is_some_and(|step| *step >= began);
        // A group may have committed less afterwards, and be divided from there.
        let was_plain = since.iter().any(|shown| shown.is_plain && shown.lowest == found);
        let (false, false, Some(facts)) = (was_reset, was_plain, facts) else {
            return Ok(());
        };
        for (offset, slot) in facts.records.range(facts.start, found) {
            // The record at the very position is left out for members that commit their last offset. One that commits
            // the offset of its next record looks the same.
            if progress.resume(key, slot).is_some_and(|resume| offset > resume) {
                let detail = format!(
                    "{key:?}: {found} was told, and slot {} is resumed at {:?}, with a record at {offset}",
                    slot.get(),
                    progress.resume(key, slot)
                );
                return Err(Violation::new(SENTENCE, detail));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Tp;
    use crate::oracle::delivery::Delivery;
    use crate::oracle::exemptions::Exemptions;
    use crate::oracle::progress::Causes;
    use crate::oracle::rewinds::Rewinds;
    use crate::oracle::truth::Truth;
    use anabranch_core::cursor::{CursorChange, Edit, Plain};

    #[test]
    fn what_was_true_at_some_moment_since_the_question_may_be_told_and_nothing_else() {
        let (key, mut outside) = (("g".to_owned(), Tp::default()), Outside::default());
        let plain = |offset| {
            Cursor::Plain(Plain {
                offset,
                ..Plain::default()
            })
        };
        outside.durable(&key, Some(&plain(5)), 10, false);
        outside.durable(&key, Some(&plain(8)), 20, false);
        let progress = Progress::default();
        let read = |outside: &Outside, found, began| outside.read(&key, found, began, &progress, None);
        let before = |found, began| read(&outside, found, began);
        before(3, 9).unwrap();
        before(5, 15).unwrap();
        before(5, 20).unwrap();
        before(8, 30).unwrap();
        assert!(before(5, 30).is_err());
        assert!(before(4, 15).is_err());
        before(4, 5).unwrap();
        assert!(before(9, 30).is_err(), "higher than it ever was");
        assert!(before(7, 15).is_err(), "between two that it was");
        outside.durable(&key, None, 40, false);
        outside.durable(&key, Some(&plain(12)), 50, false);
        read(&outside, 12, 60).unwrap();
        assert!(read(&outside, 13, 60).is_err());
    }

    #[test]
    fn what_was_committed_before_a_group_went_back_and_was_divided_may_be_told_to_who_had_asked() {
        let key = ("g".to_owned(), Tp::default());
        let (mut outside, mut progress) = (Outside::default(), Progress::default());
        let (mut truth, delivery) = (Truth::default(), Delivery::default());
        truth.add(key.1, 0, &[1, 1]);
        let facts = Facts {
            records: truth.of(key.1).unwrap(),
            delivery: &delivery,
            start: 0,
        };
        let kept = |offset| Plain {
            offset,
            ..Plain::default()
        };
        let divide = CursorChange {
            version: 1,
            edit: Edit::Divide { kept: kept(0) },
        };
        let mut cursor = Cursor::Plain(kept(0));
        divide.apply(&mut cursor);
        let mut causes = Causes {
            rewinds: &mut Rewinds::default(),
            must_end: None,
            may_delete: false,
            used: &mut Exemptions::default(),
        };
        progress
            .edited(&key, &[divide], &cursor, &mut causes, &facts)
            .unwrap();
        outside.durable(&key, Some(&Cursor::Plain(kept(2))), 10, false);
        outside.durable(&key, Some(&Cursor::Plain(kept(0))), 20, false);
        outside.durable(&key, Some(&cursor), 30, false);
        let read = |began| outside.read(&key, 2, began, &progress, Some(&facts));
        read(15).unwrap();
        assert!(read(25).is_err(), "then it was past");
        read(5).unwrap();
    }
}
