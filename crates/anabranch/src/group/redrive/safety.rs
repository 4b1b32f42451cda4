//! Decides whether the record of a letter can go back without changing what other readers take for true.

use std::collections::{BTreeMap, BTreeSet};

use super::letter::{Letter, copy_of};
use super::reader::Reader;
use super::topics::Topic;
use crate::client::TopicPartition;
use crate::failure::Outcome;
use crate::record::Record;

/// Why a record is not sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    Malformed,
    NotOfGroup,
    TopicGone,
    Deleted,
    Aborted,
    OpenTransaction,
    UnknownTransaction,
    Superseded,
    TooLarge(usize),
    /// With the broker's words.
    Rejected(String),
}

impl Reason {
    pub(super) fn text(&self) -> String {
        match self {
            Self::Malformed => "its headers name no record",
            Self::NotOfGroup => "it names no partition of the group",
            Self::TopicGone => "its topic was deleted, or deleted and created again",
            Self::Deleted => "it has no copy, and its record is deleted",
            Self::Aborted => "its transaction was aborted",
            Self::OpenTransaction => "a transaction in its partition is still open",
            Self::UnknownTransaction => "its transaction was not committed, and its record is deleted",
            Self::Superseded => "its topic is compacted, and it is not the latest record of its key",
            Self::TooLarge(max) => return format!("it does not fit the topic's max.message.bytes of {max}"),
            Self::Rejected(why) => return format!("the broker rejects it: {why}"),
        }
        .to_owned()
    }

    /// Returns whether no later run could send it, to any topic.
    pub(super) fn is_final(&self, has_record: bool) -> bool {
        match self {
            Self::Malformed | Self::Deleted | Self::Aborted | Self::UnknownTransaction => true,
            Self::NotOfGroup | Self::TopicGone => !has_record,
            Self::OpenTransaction | Self::Superseded | Self::TooLarge(_) | Self::Rejected(_) => false,
        }
    }
}

/// A reader of each isolation level.
pub(super) struct Readers {
    pub(super) all: Reader,
    pub(super) committed: Reader,
}

/// One partition that letters name.
pub(super) struct Source<'a> {
    pub(super) at: &'a TopicPartition,
    /// Its topic; `None` unless that exists and the group reads the partition. A letter cannot reach any other.
    pub(super) topic: Option<&'a Topic>,
    /// Whether the operator has named the topic that the records go to.
    pub(super) has_target: bool,
    /// Whether they go to this topic.
    pub(super) goes_back: bool,
}

/// The result for the letters of one partition.
#[derive(Default)]
pub(super) struct Verdicts {
    /// Why a record is not sent, by the offset of its letter.
    pub(super) reasons: BTreeMap<i64, Reason>,
    /// In a compacted topic: the offset below which the other records are the latest of their keys.
    pub(super) latest_below: Option<i64>,
}

impl Source<'_> {
    fn is_compacted(&self) -> bool {
        self.goes_back && self.topic.is_some_and(|topic| topic.is_compacted)
    }

    /// Returns whether a letter may be of the topic that has its name now.
    fn is_current(&self, letter: &Letter) -> bool {
        let is_own = |topic: &Topic| {
            letter
                .topic_id
                .as_ref()
                .is_none_or(|id| *id == topic.description.id)
        };
        self.topic.is_some_and(is_own)
    }

    /// Checks letters of this partition, and gives those without a copy their records.
    pub(super) fn check(&self, readers: &Readers, letters: &mut [&mut Letter]) -> Outcome<Verdicts> {
        let may_be_uncommitted = |letter: &Letter| letter.was_uncommitted || letter.topic_id.is_none();
        let needs_original = |letter: &Letter| {
            self.is_current(letter)
                && (letter.record.is_none() || may_be_uncommitted(letter) || self.is_compacted())
        };
        let needed = letters.iter().filter(|letter| needs_original(letter));
        let originals = readers.all.pick(
            self.at,
            &needed.map(|letter| letter.source_offset).collect(),
            copy_of,
        )?;
        let mut verdicts = Verdicts::default();
        let mut in_doubt = BTreeMap::new();
        for letter in &mut *letters {
            let original = originals
                .get(&letter.source_offset)
                .filter(|_| self.is_current(letter));
            match self.adopt(letter, original) {
                Err(reason) => _ = verdicts.reasons.insert(letter.offset, reason),
                Ok(true) if may_be_uncommitted(letter) => {
                    _ = in_doubt.insert(letter.offset, letter.source_offset);
                }
                Ok(_) => {}
            }
        }
        self.check_transactions(&readers.committed, &in_doubt, &mut verdicts)?;
        if self.is_compacted() {
            self.check_latest(&readers.all, letters, &mut verdicts)?;
        }
        Ok(verdicts)
    }

    /// Completes a letter from the record at its offset. Returns whether that is its record.
    fn adopt(&self, letter: &mut Letter, found: Option<&Record>) -> Result<bool, Reason> {
        if let Some(original) = found.filter(|found| letter.is_for(found)) {
            letter.source_timestamp_ms = original.timestamp_ms;
            letter.record.get_or_insert_with(|| original.clone());
            return Ok(true);
        }
        let is_gone = !self.is_current(letter) || found.is_some();
        if is_gone && !(self.has_target && letter.record.is_some()) {
            Err(if self.topic.is_some() {
                Reason::TopicGone
            } else {
                Reason::NotOfGroup
            })
        } else if letter.record.is_none() {
            Err(Reason::Deleted)
        } else if letter.was_uncommitted {
            Err(Reason::UnknownTransaction)
        } else if self.is_compacted() {
            Err(Reason::Superseded)
        } else {
            Ok(false)
        }
    }

    /// Leaves the records that `read_committed` readers do not see. `in_doubt` has their offsets, by those of their letters.
    fn check_transactions(
        &self,
        committed: &Reader,
        in_doubt: &BTreeMap<i64, i64>,
        verdicts: &mut Verdicts,
    ) -> Outcome {
        if in_doubt.is_empty() {
            return Ok(());
        }
        let stable = committed.end(self.at)?;
        let decided = BTreeSet::from_iter(in_doubt.values().copied().filter(|offset| *offset < stable));
        let visible = committed.pick(self.at, &decided, |_| ())?;
        for (letter, offset) in in_doubt
            .iter()
            .filter(|(_, offset)| !visible.contains_key(offset))
        {
            let reason = if *offset < stable {
                Reason::Aborted
            } else {
                Reason::OpenTransaction
            };
            verdicts.reasons.insert(*letter, reason);
        }
        Ok(())
    }

    /// Leaves the records of a compacted partition that a later value or a tombstone has replaced.
    fn check_latest(&self, reader: &Reader, letters: &[&mut Letter], verdicts: &mut Verdicts) -> Outcome {
        let open = Vec::from_iter(
            letters
                .iter()
                .filter(|letter| !verdicts.reasons.contains_key(&letter.offset)),
        );
        let Some(from) = open.iter().map(|letter| letter.source_offset).min() else {
            return Ok(());
        };
        let mut latest =
            BTreeMap::from_iter(open.iter().map(|letter| (letter.key().map(<[u8]>::to_vec), -1)));
        let end = reader.end(self.at)?;
        reader.read(self.at, from..end, |record| {
            if let Some(offset) = latest.get_mut(&record.key.map(<[u8]>::to_vec)) {
                *offset = record.offset;
            }
        })?;
        for letter in open {
            if latest[&letter.key().map(<[u8]>::to_vec)] != letter.source_offset {
                verdicts.reasons.insert(letter.offset, Reason::Superseded);
            }
        }
        verdicts.latest_below = Some(end);
        Ok(())
    }
}
