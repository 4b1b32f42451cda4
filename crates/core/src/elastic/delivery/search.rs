//! The search for a bad record: one that stalls or crashes the members of a group.
//!
//! No request says which record a member is processing. When a member leaves, the record is among those that it had
//! uncommitted: the *suspects*. The next owner gets a *portion* of them at a time, and each further departure narrows them
//! to one portion.
//!
//! ```text
//!   a member stalled and left ----------------------------------------------------> Sought --+
//!                                                                                   ^  ^     | the next one leaves:
//!   any other departure --> Noted -- the next one leaves at the same records -------+  +-----+ fewer suspects
//!                             '----- it had committed only elsewhere --> Starved ---' the next one commits none of them
//! ```
//!
//! One departure is most likely a deployment, and one expired session a dead machine. A member that has committed since it
//! got the suspects was getting its work done. Once a member has failed at a portion, the group loses that benefit of the doubt.
//!
//! A search ends in one of two ways: `failing` sets the record's key aside, and `dead_letters` skips
//! the record. A wrong suspicion costs a bounded amount of time, and has no effect on order or loss.

use std::collections::BTreeMap;

use super::span::{self, Spans};
use crate::cursor::Record;
use crate::group::model::TopicPartition;
use crate::ids::Offset;
use crate::limits::{DEAD_LETTER_SEARCHES_MAX, SLOW_SEARCH_MS, SLOW_SEARCHES_MAX, SLOW_WAIT_MS_MAX, reached};

/// The searches of all groups, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    groups: BTreeMap<String, Vec<Search>>,
}

/// How the suspects of a search are delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Stage {
    /// Like any records.
    Noted,
    /// Before those of other partitions, so that the next member shows whether it gets past them.
    Starved,
    /// In portions.
    Sought,
}

/// The records that were uncommitted in each of a series of failures. Times are monotonic milliseconds.
#[derive(Debug)]
pub(in crate::elastic) struct Search {
    /// Never none.
    pub(in crate::elastic) suspects: Spans,
    pub(in crate::elastic) stage: Stage,
    pub(in crate::elastic) failures: i16,
    /// In so many of the latest failures the member had only one record.
    pub(in crate::elastic) failures_alone: i16,
    /// When the first portion was due after the latest failure.
    pub(in crate::elastic) begun_ms: Option<u64>,
    /// Whether the group has a dead-letter topic. Such a search outlives the split and the last member.
    pub(in crate::elastic) is_for_letter: bool,
    /// Whether the only suspect has been a dead letter of the group before.
    pub(in crate::elastic) is_redriven: bool,
    /// `Some` once that record is given up.
    pub(in crate::elastic) letter: Option<PendingLetter>,
    /// Whether a member has stalled at a portion.
    pub(super) is_confirmed: bool,
    /// Whether a slice is not split while its member has a portion.
    pub(super) delays_splits: bool,
    /// Whether they are of one slot, which has yet to be reported.
    has_result: bool,
    /// When the last member left.
    pub(super) gone_ms: u64,
    /// Whether a commit has cleared some of the suspects since.
    has_moved: bool,
    /// How long that one had stalled; `None` if it had not.
    stalled_ms: Option<u64>,
}

#[derive(Debug, Default)]
pub(in crate::elastic) struct PendingLetter {
    pub(in crate::elastic) is_written: bool,
    pub(in crate::elastic) error: Option<String>,
}

/// A member that left with uncommitted records.
#[derive(Debug)]
pub(in crate::elastic) struct Departure {
    pub(in crate::elastic) held: Spans,
    /// How long it had committed none of its records, in milliseconds; `None` if it had not stalled.
    pub(in crate::elastic) stalled_ms: Option<u64>,
    pub(in crate::elastic) session_expired: bool,
    /// Whether it has committed records since it began to read its unsplit partitions.
    pub(in crate::elastic) has_progress: bool,
    /// Whether it had paused a partition of these records, or fetched some of them again.
    pub(in crate::elastic) has_put_off: bool,
    /// Whether the group has a failing record, or this is the first departure after one.
    pub(in crate::elastic) is_among_failures: bool,
    pub(in crate::elastic) is_for_letter: bool,
}

impl Departure {
    /// Returns whether it needs no second departure to begin a search.
    fn begins_search(&self) -> bool {
        let has_stalled = self.stalled_ms.is_some() && !self.session_expired;
        let may_be_done = self.has_put_off || (self.has_progress && !self.session_expired);
        has_stalled || (self.is_among_failures && !may_be_done)
    }
}

impl Search {
    pub(in crate::elastic) fn has_begun(&self) -> bool {
        self.stage == Stage::Sought
    }

    fn is_live(&self) -> bool {
        self.has_begun() || self.is_confirmed
    }

    /// Returns the first suspect, as far as it is known.
    pub(in crate::elastic) fn first(&self) -> Option<(TopicPartition, Offset)> {
        let (tp, span) = self.suspects.first_key_value()?;
        Some((
            *tp,
            span.records.first().map_or(span.offsets.start, |one| one.offset),
        ))
    }

    /// Returns the suspects in a partition, if they are known one by one.
    pub(super) fn records(&self, tp: TopicPartition) -> &[Record] {
        self.suspects.get(&tp).map_or(&[], |span| &span.records)
    }

    /// Returns the first suspect once, if all are of one slot.
    pub(super) fn take_result(&mut self) -> Option<(TopicPartition, Record)> {
        let has_result = std::mem::take(&mut self.has_result);
        let (tp, span) = self.suspects.first_key_value().filter(|_| has_result)?;
        Some((*tp, *span.records.first()?))
    }

    /// Returns about the `max.poll.interval.ms` of the last member that left, within bounds.
    pub(in crate::elastic) fn patience_ms(&self) -> u64 {
        self.stalled_ms
            .unwrap_or(0)
            .clamp(SLOW_SEARCH_MS, SLOW_WAIT_MS_MAX)
    }

    fn common(&self, held: &Spans) -> Spans {
        let each = held
            .iter()
            .filter_map(|(tp, span)| Some((*tp, span.intersection(self.suspects.get(tp)?)?)));
        each.collect()
    }

    /// Returns whether some of these records may be its portion. It would give the same portion again unless it is replaced.
    fn may_have_served(&self, held: &Spans) -> bool {
        let is_served = |(tp, span): (&TopicPartition, &span::Span)| {
            self.suspects.get(tp).is_some_and(|own| own.is_read_with(span))
        };
        self.is_for_letter && self.has_begun() && self.letter.is_none() && held.iter().any(is_served)
    }

    /// Returns the stage after a departure with some of the suspects; `None` if that does not continue the series.
    fn stage_after(&self, departure: &Departure) -> Option<Stage> {
        let common = self.common(&departure.held);
        // In a busy group every member commits elsewhere, also one that got the suspects first and failed at them.
        let has_had_turn = self.stage == Stage::Starved && !self.has_moved && !departure.has_put_off;
        let is_same_place = common.iter().any(|(tp, span)| match span.next_in_slice {
            Some(next) => self.suspects[tp].next_in_slice == Some(next),
            // A commit has taken its partition out of the suspects.
            None => !departure.has_progress || has_had_turn,
        });
        let has_stalled_again = self.stalled_ms.is_some() && departure.stalled_ms.is_some();
        if common.is_empty() {
            None
        } else if self.is_live() || is_same_place || has_stalled_again {
            Some(Stage::Sought)
        } else {
            common
                .values()
                .any(|span| !span.is_of_slice())
                .then_some(Stage::Starved)
        }
    }
}

impl Suspects {
    pub(in crate::elastic) fn of(&self, group: &str) -> &[Search] {
        self.groups.get(group).map_or(&[], Vec::as_slice)
    }

    pub(in crate::elastic) fn of_mut(&mut self, group: &str) -> &mut [Search] {
        self.groups.get_mut(group).map_or(&mut [], Vec::as_mut_slice)
    }

    /// Ends the searches of a group for which `is_kept` returns `false`.
    pub(in crate::elastic) fn retain(&mut self, group: &str, is_kept: impl FnMut(&mut Search) -> bool) {
        if let Some(searches) = self.groups.get_mut(group) {
            searches.retain_mut(is_kept);
            if searches.is_empty() {
                self.groups.remove(group);
            }
        }
    }

    /// Notes a departure. Returns the search that it begins or continues.
    pub(in crate::elastic) fn member_left(
        &mut self,
        now_ms: u64,
        group: &str,
        departure: &Departure,
    ) -> Option<&mut Search> {
        let held = &departure.held;
        let is_given_up = |search: &Search| search.letter.is_some() && !search.common(held).is_empty();
        if held.is_empty() || self.of(group).iter().any(is_given_up) {
            return None;
        }
        let searches = self.groups.entry(group.to_owned()).or_default();
        let continued = (0..searches.len()).filter_map(|at| Some((at, searches[at].stage_after(departure)?)));
        // Searches may overlap. The member's portion came from the one that covers most of it.
        let continued = continued.max_by_key(|(at, _)| {
            let search = &searches[*at];
            let covered = search.is_live().then(|| span::count(&search.common(held)));
            (covered, search.failures)
        });
        let former = continued.map(|(at, _)| searches.remove(at));
        let stage = match continued {
            _ if departure.begins_search() => Stage::Sought,
            Some((_, stage)) => stage,
            None => Stage::Noted,
        };
        let former = former.as_ref();
        // Commits have taken whole partitions out of the suspects, and two failures may be at different records. So a search
        // for a letter begins with all that is held.
        let narrows =
            |former: &&Search| former.is_live() || stage == Stage::Starved || !departure.is_for_letter;
        let suspects = former
            .filter(narrows)
            .map_or_else(|| held.clone(), |former| former.common(held));
        // A deployment does not end the memory of a stall.
        let is_plain = stage == Stage::Noted && departure.stalled_ms.is_none();
        searches.retain(|search| {
            let is_replaced = !search.common(&suspects).is_empty() || search.may_have_served(held);
            !is_replaced || (is_plain && search.stalled_ms.is_some())
        });
        make_room(searches, &suspects)?;
        let is_alone = span::count(held) == 1 && held.values().all(|span| span.records.len() == 1);
        let is_failure = stage != Stage::Starved;
        searches.push(Search {
            has_result: former.is_some_and(Search::is_live) && is_one_slot(&suspects),
            suspects,
            stage,
            failures: former.map_or(1, |former| former.failures.saturating_add(i16::from(is_failure))),
            failures_alone: if is_alone && is_failure {
                former.map_or(1, |former| former.failures_alone.saturating_add(1))
            } else {
                0
            },
            begun_ms: None,
            is_for_letter: departure.is_for_letter,
            is_redriven: former.is_some_and(|former| former.is_redriven),
            letter: None,
            is_confirmed: false,
            delays_splits: true,
            gone_ms: now_ms,
            has_moved: false,
            stalled_ms: departure.stalled_ms,
        });
        searches.last_mut()
    }

    /// Returns whether a member has failed at a portion of a search that may end in a letter.
    pub(in crate::elastic) fn has_failing_record(&self, group: &str) -> bool {
        let mut searches = self.of(group).iter();
        searches.any(|search| search.is_for_letter && search.has_begun() && search.failures > 2)
    }

    /// Counts the records of a partition, not all below `from`, that a member has just left uncommitted.
    pub(super) fn left_uncommitted(&self, group: &str, tp: TopicPartition, from: Offset) -> u64 {
        let noted = self
            .of(group)
            .iter()
            .filter(|search| search.is_for_letter && !search.has_begun());
        let spans = noted.filter_map(|search| search.suspects.get(&tp));
        let ahead = spans.filter(|span| from < span.offsets.end);
        ahead.map(|span| span.count).max().unwrap_or(0)
    }

    /// Notes a commit that moves a group in an unsplit partition. That clears its records there, unless they are sought.
    pub(in crate::elastic) fn note_commit(&mut self, group: &str, tp: TopicPartition) {
        self.retain(group, |search| {
            if !search.has_begun() {
                search.has_moved |= search.suspects.remove(&tp).is_some();
            }
            !search.suspects.is_empty()
        });
    }
}

/// Returns whether the suspects are records of one slot in a slice.
fn is_one_slot(suspects: &Spans) -> bool {
    suspects.len() == 1
        && suspects.values().all(|span| {
            let first = span.records.first().filter(|_| span.is_of_slice());
            first.is_some_and(|first| span.records.iter().all(|one| one.slot == first.slot))
        })
}

/// Ends the oldest search with the fewest failures if a limit is reached. Returns `None` if all wait for their letters.
fn make_room(searches: &mut Vec<Search>, suspects: &Spans) -> Option<()> {
    let is_rival = |search: &Search| !search.is_for_letter && search.suspects.keys().eq(suspects.keys());
    let rivals = searches.iter().filter(|search| is_rival(search)).count();
    let is_partition_full = reached::SLOW_SEARCHES_MAX.when(rivals >= SLOW_SEARCHES_MAX);
    if is_partition_full || reached::DEAD_LETTER_SEARCHES_MAX.when(searches.len() >= DEAD_LETTER_SEARCHES_MAX)
    {
        let may_end = |search: &Search| search.letter.is_none() && (!is_partition_full || is_rival(search));
        let open = (0..searches.len()).filter(|at| may_end(&searches[*at]));
        let weakest = open.min_by_key(|at| (searches[*at].is_live(), searches[*at].failures))?;
        searches.remove(weakest);
    }
    Some(())
}
