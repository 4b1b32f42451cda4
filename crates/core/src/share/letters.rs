//! Records that wait for their dead letter. Such a record is finished only when its letter is durable.

use super::partition::HeadState;
use super::progress::Cause;
use super::{LogView, PartitionKey, ShareFault, ShareSettings, Shares};
use crate::ids::Offset;
use crate::log::Log;

/// The header in which `anabranch group redrive` names the group that a record is sent back for.
pub const REDRIVE_GROUP_HEADER: &str = "__dlq.redrive.group";

/// Letters of one partition that are written together.
const LETTERS_MAX: usize = 256;

/// The pause after a failed write.
const RETRY_MS: u64 = 1_000;

/// One record that was given up.
#[derive(Clone, Copy, Debug)]
pub struct Letter {
    /// Its offset.
    pub offset: Offset,
    /// How often it was delivered.
    pub deliveries: i16,
    /// Why it was given up.
    pub cause: &'static str,
}

/// The letters that are due for one partition.
#[derive(Clone, Debug)]
pub struct Letters {
    /// The group id.
    pub group: String,
    /// The topic of the records.
    pub source: String,
    /// Their log.
    pub view: LogView,
    /// The same log as `read_committed` readers see it.
    pub committed: LogView,
    /// The dead-letter topic.
    pub target: String,
    /// Whether a letter has the key, value and headers of its record.
    pub copies_records: bool,
    /// The records, ascending.
    pub records: Vec<Letter>,
}

impl Letters {
    /// Addresses one letter; `None` if the group has no dead-letter topic.
    pub(crate) fn single(
        group: &str,
        settings: ShareSettings,
        source: &str,
        log: &Log,
        letter: Letter,
    ) -> Option<Self> {
        Some(Self {
            group: group.to_owned(),
            source: source.to_owned(),
            view: LogView::new(log, settings.is_read_committed),
            committed: LogView::new(log, true),
            copies_records: settings.copies_records,
            target: settings.dead_letter_topic?,
            records: vec![letter],
        })
    }
}

impl Shares<'_> {
    /// Returns the partitions with records that wait for a letter, each with its group id.
    pub fn parking(&mut self) -> Vec<(String, PartitionKey)> {
        let of_groups = self.all.groups.iter().flat_map(|(id, group)| {
            let parking = group
                .partitions
                .iter()
                .filter(|(_, partition)| !partition.index.parking.is_empty());
            parking.map(|(key, _)| (id.clone(), *key))
        });
        let parking = Vec::from_iter(of_groups);
        self.all.may_have_letters = !parking.is_empty();
        parking
    }

    /// Returns the letters to write for a partition now. If its group no longer has a dead-letter topic, or the records
    /// are letters in that topic already, they are finished without them.
    pub fn letters_due(&mut self, id: &str, key: PartitionKey) -> Option<Letters> {
        let (partition, settings) = (self.partition(id, key)?, self.settings(id));
        if partition
            .letter_failure
            .as_ref()
            .is_some_and(|(_, retry_ms)| self.now.mono_ms < *retry_ms)
        {
            return None;
        }
        let letter = |&offset| {
            let head = &partition.heads[&offset];
            let cause = match head.state {
                HeadState::Parking(Cause::Rejected) => "Offset rejected by client.",
                _ => "Offset delivery count exceeded the threshold.",
            };
            Letter {
                offset,
                deliveries: head.deliveries,
                cause,
            }
        };
        let log = self.context.log(key)?;
        let letters = Letters {
            group: id.to_owned(),
            source: self.context.state.topic_by_id(key.0)?.name.clone(),
            view: LogView::new(log, settings.is_read_committed),
            committed: LogView::new(log, true),
            copies_records: settings.copies_records,
            target: settings.dead_letter_topic.unwrap_or_default(),
            records: partition
                .index
                .parking
                .iter()
                .take(LETTERS_MAX)
                .map(letter)
                .collect(),
        };
        let needs_letters = !letters.target.is_empty() && letters.target != letters.source;
        if !needs_letters || self.has_fault(ShareFault::LetterNotAwaited) {
            self.letters_written(&letters, letters.records.len());
        }
        (needs_letters && !letters.records.is_empty()).then_some(letters)
    }

    /// Notes that a delivered record has been a dead letter of the group. No outage spares it.
    pub fn note_redriven(&mut self, id: &str, key: PartitionKey, offset: Offset) {
        let group = self.all.groups.get_mut(id);
        let partition = group.and_then(|group| group.partitions.get_mut(&key));
        if let Some(partition) = partition.filter(|partition| partition.heads.contains_key(&offset)) {
            partition.outage.note_redriven(offset);
        }
    }

    /// Finishes the first `count` records, whose letters are durable.
    pub fn letters_written(&mut self, letters: &Letters, count: usize) {
        self.edit(
            &letters.group,
            letters.view.key,
            &self.settings(&letters.group),
            |edit| {
                edit.partition.letter_failure = None;
                for letter in letters.records.iter().take(count) {
                    if edit.partition.index.parking.contains(&letter.offset) {
                        edit.complete(letter.offset);
                    }
                }
            },
        );
    }

    /// Notes why letters could not be written; their records go on waiting. Returns whether the reason is new.
    pub fn letters_failed(&mut self, letters: &Letters, why: &str) -> bool {
        let group = self.all.groups.get_mut(&letters.group);
        group
            .and_then(|group| group.partitions.get_mut(&letters.view.key))
            .is_some_and(|partition| {
                let before = partition
                    .letter_failure
                    .replace((why.to_owned(), self.now.mono_ms + RETRY_MS));
                before.is_none_or(|(before, _)| before != why)
            })
    }
}

impl super::ShareGroups {
    /// Returns whether a record may be waiting for its letter.
    pub fn may_have_letters(&self) -> bool {
        self.may_have_letters
    }
}
