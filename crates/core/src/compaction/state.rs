//! The durable state of compaction, its changes, and their bytes.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::{LogId, Offset, TopicId};
use crate::meta::Topic;

/// Most passes that are remembered for the tombstones of one log.
const MARKS_MAX: usize = 32;

const HOLD: u8 = 48;
const CLEANED: u8 = 49;

/// A change of [`Compaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// These topics, and no others, are not compacted until the operator turns cleaning on.
    Hold(Vec<TopicId>),
    /// A pass over a log has ended.
    Cleaned(Cleaned),
}

/// The result of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleaned {
    /// The log.
    pub log: LogId,
    /// Its clean point: below it each key has one record at most.
    pub upto: Offset,
    /// The offset of the first tombstone that is left below it.
    pub first_tombstone: Option<Offset>,
    /// Whether more was cleanable than the pass could take.
    pub is_partial: bool,
    /// When the pass ended, wall clock in milliseconds.
    pub at_ms: i64,
}

impl Change {
    /// Returns whether a kind of state entry is one of these changes.
    pub(crate) fn has_tag(tag: u8) -> bool {
        matches!(tag, HOLD | CLEANED)
    }

    /// Writes the kind and the fields.
    pub(crate) fn put(&self, e: &mut Encoder) {
        match self {
            Self::Hold(topics) => {
                e.u8(HOLD);
                e.list(topics, |e, topic| e.id(&topic.0));
            }
            Self::Cleaned(cleaned) => {
                e.u8(CLEANED);
                e.uvar(u64::from(cleaned.log.0));
                e.ivar(cleaned.upto);
                e.opt(cleaned.first_tombstone, Encoder::ivar);
                e.bool(cleaned.is_partial);
                e.ivar(cleaned.at_ms);
            }
        }
    }

    /// Reads the fields of the kind `tag`.
    pub(crate) fn get(tag: u8, d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        Ok(match tag {
            HOLD => Self::Hold(d.list(|d| d.id().map(TopicId))?),
            _ => Self::Cleaned(Cleaned {
                log: LogId(d.uvar32()?),
                upto: d.ivar()?,
                first_tombstone: d.opt(Decoder::ivar)?,
                is_partial: d.bool()?,
                at_ms: d.ivar()?,
            }),
        })
    }
}

/// What the passes over one log have led to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CleanedLog {
    pub(crate) upto: Offset,
    /// When a pass last moved `upto` to the end of what was cleanable, wall clock in milliseconds; 0 if none has.
    pub(crate) moved_ms: i64,
    pub(crate) first_tombstone: Option<Offset>,
    /// Ascending offsets, each with the time since which all tombstones below it have been below the clean point.
    marks: Vec<(Offset, i64)>,
}

impl CleanedLog {
    fn note(&mut self, cleaned: &Cleaned) {
        if cleaned.upto > self.upto && !cleaned.is_partial {
            self.moved_ms = cleaned.at_ms;
        }
        self.upto = self.upto.max(cleaned.upto);
        self.first_tombstone = cleaned.first_tombstone;
        if self.marks.last().is_none_or(|(upto, _)| *upto < self.upto) {
            self.marks.push((self.upto, cleaned.at_ms));
        }
        let first = cleaned.first_tombstone.unwrap_or(Offset::MAX);
        self.marks.retain(|(upto, _)| *upto > first);
        if self.marks.len() > MARKS_MAX {
            // The tombstones of a dropped mark go with those of the next. The first stays, so that it does expire.
            let spread = |nth: &usize| self.marks[nth + 1].1.abs_diff(self.marks[nth - 1].1);
            if let Some(nth) = (1..self.marks.len() - 1).min_by_key(spread) {
                self.marks.remove(nth);
            }
        }
    }

    /// Returns the offset below which tombstones have been covered for `retention_ms` at the time `clock_ms`.
    pub(crate) fn expired_below(&self, clock_ms: i64, retention_ms: i64) -> Offset {
        let is_expired = |(_, at_ms): &&(Offset, i64)| clock_ms.saturating_sub(*at_ms) >= retention_ms;
        self.marks.iter().rfind(is_expired).map_or(0, |(upto, _)| *upto)
    }
}

/// The durable state of compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compaction {
    /// `None` until a version that compacts has started on the directory.
    held: Option<BTreeSet<TopicId>>,
    logs: BTreeMap<LogId, CleanedLog>,
}

impl Compaction {
    /// Returns the compacted topics of an older data format that wait for `log.cleaner.enable=true`; `None` before they
    /// were determined.
    pub fn held(&self) -> Option<&BTreeSet<TopicId>> {
        self.held.as_ref()
    }

    /// Iterates over the logs that were compacted, each with its clean point.
    pub fn clean_points(&self) -> impl Iterator<Item = (LogId, Offset)> + '_ {
        self.logs.iter().map(|(log, cleaned)| (*log, cleaned.upto))
    }

    pub(crate) fn log(&self, log: LogId) -> Option<&CleanedLog> {
        self.logs.get(&log)
    }

    pub(crate) fn apply(&mut self, change: &Change) {
        match change {
            Change::Hold(topics) => self.held = Some(topics.iter().copied().collect()),
            Change::Cleaned(cleaned) => self.logs.entry(cleaned.log).or_default().note(cleaned),
        }
    }

    /// Forgets a topic that is deleted.
    pub(crate) fn forget(&mut self, topic: &Topic) {
        if let Some(held) = &mut self.held {
            held.remove(&topic.id);
        }
        for log in &topic.logs {
            self.logs.remove(log);
        }
    }

    pub(crate) fn put(&self, e: &mut Encoder) {
        e.opt(self.held.as_ref(), |e, held| {
            e.list(held, |e, topic| e.id(&topic.0));
        });
        e.list(&self.logs, |e, (log, cleaned)| {
            e.uvar(u64::from(log.0));
            e.ivar(cleaned.upto);
            e.ivar(cleaned.moved_ms);
            e.opt(cleaned.first_tombstone, Encoder::ivar);
            e.list(&cleaned.marks, |e, (upto, at_ms)| {
                e.ivar(*upto);
                e.ivar(*at_ms);
            });
        });
    }

    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let held = d.opt(|d| d.list(|d| d.id().map(TopicId)))?;
        let logs = d.list(|d| {
            let log = LogId(d.uvar32()?);
            let cleaned = CleanedLog {
                upto: d.ivar()?,
                moved_ms: d.ivar()?,
                first_tombstone: d.opt(Decoder::ivar)?,
                marks: d.list(|d| Ok::<_, CodecError>((d.ivar()?, d.ivar()?)))?,
            };
            Ok::<_, CodecError>((log, cleaned))
        })?;
        Ok(Self {
            held: held.map(BTreeSet::from_iter),
            logs: logs.into_iter().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Command;

    #[test]
    fn both_kinds_have_the_bytes_of_the_format_page() {
        let page = include_str!("../../../../docs/format/state.md");
        let cleaned = Cleaned {
            log: LogId(7),
            upto: 2_000,
            first_tombstone: Some(1_500),
            is_partial: false,
            at_ms: 1_700_000_000_004,
        };
        let hold = Change::Hold(vec![TopicId(*b"0123456789abcdef")]);
        for (name, change) in [("HoldCompaction", hold), ("Cleaned", Change::Cleaned(cleaned))] {
            let command = Command::Compaction(change);
            let bytes = command.encode();
            let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            assert!(
                page.contains(&format!("| {name} | `{}` |", hex.join(" "))),
                "{name}: {hex:?}"
            );
            assert!((0..bytes.len()).all(|cut| Command::decode(&bytes[..cut]).is_err()));
            assert_eq!(Command::decode(&bytes), Ok(command));
        }
    }

    #[test]
    fn many_passes_leave_few_marks_and_no_tombstone_expires_early() {
        let mut state = Compaction::default();
        for pass in 1..=1_000 {
            state.apply(&Change::Cleaned(Cleaned {
                log: LogId(1),
                upto: pass * 10,
                first_tombstone: Some(3),
                is_partial: false,
                at_ms: pass * 1_000,
            }));
        }
        let log = state.log(LogId(1)).unwrap();
        assert_eq!(log.marks.len(), MARKS_MAX);
        assert_eq!(log.expired_below(5_999, 5_000), 0);
        for pass in 1..=1_000 {
            let below = log.expired_below(pass * 1_000 + 5_000, 5_000);
            assert!(
                (10.max(pass * 10 - 1_000)..=pass * 10).contains(&below),
                "{pass}: {below}"
            );
        }
        let mut e = Encoder::new();
        state.put(&mut e);
        assert_eq!(Compaction::get(&mut Decoder::new(&e.into_bytes())), Ok(state));
    }
}
