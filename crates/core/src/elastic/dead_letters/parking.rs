//! Records that are given up: each waits for its letter, and is then skipped.

use crate::cursor::{Cursor, Plain};
use crate::elastic::Elastic;
use crate::elastic::delivery::search::{PendingLetter, Search};
use crate::elastic::delivery::span;
use crate::elastic::skip::NotSkipped;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::{Offset, TopicId};
use crate::limits::{LOOKALIKE_WAIT_MS_MAX, SKIPPED_RECORDS_MAX};

/// A record at which the members of a consumer group fail, or the first that may be one.
#[derive(Clone, Debug)]
pub struct FailingRecord {
    /// The group id.
    pub group: String,
    /// The topic and partition.
    pub key: (TopicId, i32),
    /// Its log offset.
    pub offset: Offset,
    /// The number of suspects, at most.
    pub suspects: u64,
    /// How many members have left without committing it.
    pub failures: i16,
    /// What happens to it next.
    pub state: FailingState,
    /// Why the latest attempt to write its letter or to skip it has failed.
    pub error: Option<String>,
}

/// The states of a [`FailingRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailingState {
    /// The suspects are delivered in portions.
    Sought,
    /// It waits for its letter.
    LetterDue,
    /// Its letter is durable, and it waits to be skipped.
    LetterWritten,
    /// It gets no letter, since most records seem to fail.
    Suspended,
}

impl Search {
    fn is_of(&self, record: &FailingRecord) -> bool {
        self.letter.is_some() && self.first() == Some((record.key, record.offset))
    }
}

impl Elastic {
    /// Describes the searches of a group.
    pub(crate) fn failing(&self, group: &str) -> Vec<FailingRecord> {
        let Some(watch) = self.dead_letters.groups.get(group) else {
            return Vec::new();
        };
        let describe = |search: &Search| {
            let (key, offset) = search.first().filter(|_| search.has_begun())?;
            Some(FailingRecord {
                group: group.to_owned(),
                key,
                offset,
                suspects: span::count(&search.suspects),
                failures: search.failures,
                state: match &search.letter {
                    Some(letter) if letter.is_written => FailingState::LetterWritten,
                    Some(_) => FailingState::LetterDue,
                    None if watch.is_proven(search) && watch.is_suspended(search) => FailingState::Suspended,
                    None => FailingState::Sought,
                },
                error: search.letter.as_ref().and_then(|letter| letter.error.clone()),
            })
        };
        self.delivery
            .suspects
            .of(group)
            .iter()
            .filter_map(describe)
            .collect()
    }

    /// Iterates over the records that are given up and not yet skipped.
    pub(crate) fn given_up(&self) -> impl Iterator<Item = FailingRecord> {
        let all = self
            .dead_letters
            .parking
            .iter()
            .flat_map(|group| self.failing(group));
        all.filter(|one| matches!(one.state, FailingState::LetterDue | FailingState::LetterWritten))
    }

    pub(crate) fn has_untried_letter(&self) -> bool {
        let groups = self.dead_letters.parking.iter();
        let searches = groups.flat_map(|id| self.delivery.suspects.of(id));
        searches
            .filter_map(|search| search.letter.as_ref())
            .any(|letter| !letter.is_written && letter.error.is_none())
    }

    /// Iterates over the groups, each with the number of its letters.
    pub(crate) fn letter_totals(&self) -> impl Iterator<Item = (&str, u64)> {
        self.dead_letters
            .groups
            .iter()
            .map(|(id, watch)| (id.as_str(), watch.letters))
    }

    fn letter(&mut self, record: &FailingRecord) -> Option<&mut PendingLetter> {
        let mut searches = self.delivery.suspects.of_mut(&record.group).iter_mut();
        searches.find(|search| search.is_of(record))?.letter.as_mut()
    }

    pub(crate) fn letter_written(&mut self, record: &FailingRecord) {
        if let Some(letter) = self.letter(record) {
            *letter = PendingLetter {
                is_written: true,
                error: None,
            };
        }
        if let Some(watch) = self.dead_letters.groups.get_mut(&record.group) {
            watch.letters += 1;
        }
    }

    /// Notes why a record goes on waiting, and warns if the reason is new.
    pub(crate) fn parking_failed(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        record: &FailingRecord,
        why: &str,
    ) {
        if self
            .letter(record)
            .is_some_and(|letter| letter.error.replace(why.to_owned()).as_deref() != Some(why))
        {
            group.warn(format!(
                "{} waits to be moved to the dead-letter topic: {why}",
                name(group, record.key, record.offset)
            ));
        }
    }
}

fn name(group: &GroupEdit<'_, '_>, tp: TopicPartition, offset: Offset) -> String {
    let topic = group.topics().by_id(tp.0).map_or("", |topic| topic.name);
    format!("the record at offset {offset} of {topic}-{}", tp.1)
}

impl Elastic {
    /// Skips a record if its letter is durable. `inherited` counts as the committed offset if the group has no cursor.
    pub(crate) fn park(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        record: &FailingRecord,
        inherited: Option<Plain>,
    ) -> Result<Rebalance, String> {
        let (tp, offset) = (record.key, record.offset);
        let mut searches = self.delivery.suspects.of(group.id).iter();
        let found = searches
            .find(|search| search.is_of(record) && search.letter.as_ref().is_some_and(|one| one.is_written));
        let Some(span) = found.and_then(|search| search.suspects.get(&tp)) else {
            return Ok(Rebalance::NotNeeded);
        };
        let (offsets, log_start) = (
            span.offsets.start..offset + 1,
            group.topics().log_start(tp.0, tp.1),
        );
        let unsplit = match group.view().cursor(tp) {
            Some(Cursor::Divided(_)) => None,
            Some(Cursor::Plain(committed)) => Some(committed.clone()),
            None => Some(inherited.clone().unwrap_or(Plain {
                offset: -1,
                ..Plain::default()
            })),
        };
        // Only markers and gaps lie between the members' position and the record.
        let is_next = |committed: &Plain| {
            offsets.contains(&committed.offset) || (committed.offset < log_start && !span.is_of_slice())
        };
        if let Some(committed) = unsplit.filter(is_next).filter(|_| {
            offset >= log_start && group.view().state.is_some() && group.topics().by_id(tp.0).is_some()
        }) {
            let commit_ms = group.now().wall_ms;
            group.store_past_skipped(
                tp,
                Plain {
                    offset,
                    leader_epoch: -1,
                    commit_ms,
                    ..committed
                },
            );
        }
        let rebalance = match self.skip_unannounced(group, tp, offset, inherited) {
            Ok(rebalance) => {
                let text = format!(
                    "{} has a dead letter after {} failures, and is skipped",
                    name(group, tp, offset),
                    record.failures
                );
                group.note_skip(tp, offset, &text);
                group.warn(text);
                rebalance
            }
            Err(NotSkipped::NotDivided) => {
                return Err("the members use an assignor of their own; stop them".to_owned());
            }
            Err(NotSkipped::NeedsSlices { committed, .. }) => {
                return Err(format!(
                    "the group must first commit the records from offset {committed} on"
                ));
            }
            Err(NotSkipped::TooMany) => {
                return Err(format!(
                    "the group has yet to pass {SKIPPED_RECORDS_MAX} skipped records"
                ));
            }
            // The record or the group's position is gone.
            Err(
                NotSkipped::Unknown
                | NotSkipped::NotNext(_)
                | NotSkipped::OutOfRange(_)
                | NotSkipped::Passed(_),
            ) => Rebalance::NotNeeded,
        };
        if let Some(watch) = self.dead_letters.groups.get_mut(group.id) {
            self.delivery
                .suspects
                .retain(group.id, |search| !search.is_of(record));
            if group.view().owners(tp).is_some() {
                watch
                    .passed
                    .insert(tp, (offsets, group.now().mono_ms + LOOKALIKE_WAIT_MS_MAX));
            }
            if self
                .delivery
                .suspects
                .of(group.id)
                .iter()
                .all(|search| search.letter.is_none())
            {
                self.dead_letters.parking.remove(group.id);
            }
        }
        Ok(rebalance)
    }
}
