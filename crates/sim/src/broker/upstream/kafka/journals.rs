//! Decides which writes to a journal count, by `docs/format/state-topic.md` and without the journal's code.

use std::collections::BTreeMap;

use anabranch_core::meta::Command;
use bytes::Buf;

use super::directory::FIRST_JOURNAL;
use crate::broker::upstream::node::Term;
use crate::oracle::replay::Entry;
use crate::oracle::{Verdict, Violation};
use crate::run::Ctx;
use crate::sights::Sight;

/// The sentence about the journal.
const REPLAYED: &str = "every write that a node takes for durable is in the replay";

const CLAIM: u8 = 0;
const ENTRIES: u8 = 1;
const RELEASE: u8 = 3;
/// The flags of a record that is a whole write.
const WHOLE: u8 = 3;
/// After this record no other counts.
const RETIRED: &[u8] = b"anbr\x02\x04";

#[derive(Default)]
pub(crate) struct Journals {
    /// The offset of each journal's latest claim, and the next sequence number.
    positions: BTreeMap<u16, (i64, u64)>,
    /// The writes of entries that count, and that their node has not acknowledged.
    unacknowledged: BTreeMap<Term, u64>,
}

impl Journals {
    pub(crate) fn is_fenced(&self, term: Term) -> bool {
        let position = self.positions.get(&term.journal);
        position.is_some_and(|(claim, _)| term.claim < *claim)
    }

    /// Checks a write that a node takes for durable.
    pub(crate) fn acknowledge(&mut self, term: Term) -> Verdict {
        let left = self.unacknowledged.entry(term).or_default();
        let void = || {
            Violation::new(
                REPLAYED,
                format!("the owner of {term:?} acknowledges a void write"),
            )
        };
        *left = left.checked_sub(1).ok_or_else(void)?;
        Ok(())
    }

    /// Takes a record. Returns its writer and its entries, if it is a write of entries that counts.
    pub(super) fn stored(
        &mut self,
        ctx: &mut Ctx<'_>,
        journal: u16,
        offset: i64,
        record: &[u8],
    ) -> Option<(Term, Vec<Vec<u8>>)> {
        let position = self.positions.entry(journal).or_default();
        if record == RETIRED {
            *position = (i64::MAX, 0);
            return None;
        }
        let mut value = record.strip_prefix(b"anbr")?;
        assert!(matches!(value.get_u8(), 1 | 11), "a node writes format 1 or 11");
        let kind = value.get_u8();
        if kind == CLAIM {
            *position = (offset, 0).max(*position);
            ctx.world.trace(format_args!(
                "kafka: node {} claims journal {journal} at {offset}",
                value.get_i32()
            ));
            return None;
        }
        let (flags, claim, sequence) = (value.get_u8(), value.get_i64(), value.get_u64());
        if claim != position.0 {
            ctx.saw(Sight::VoidWriteStored);
            return None;
        } else if sequence != position.1 {
            ctx.saw(Sight::WriteStoredTwice);
            return None;
        }
        position.1 += 1;
        if kind == RELEASE {
            ctx.saw(Sight::HandedOver);
        }
        if kind != ENTRIES {
            return None;
        }
        assert_eq!(flags, WHOLE, "the entries of one write fit into a record");
        let term = Term { journal, claim };
        // In a directory the first write of a term comes before the engine, so no broker hears of it.
        if journal < FIRST_JOURNAL || sequence > 0 {
            *self.unacknowledged.entry(term).or_default() += 1;
        }
        let mut entries = Vec::new();
        while let Ok(length) = value.try_get_u32() {
            entries.push(value.copy_to_bytes(length as usize).into());
        }
        Some((term, entries))
    }
}

/// Gives the oracles what has become durable.
pub(super) fn show(ctx: &mut Ctx<'_>, entries: impl IntoIterator<Item = Entry>) {
    let mut lsn = ctx.oracle.replay.upto();
    for entry in entries {
        lsn += 1;
        ctx.oracle.replay.appended(lsn, entry);
    }
    ctx.committed(lsn, false);
}

/// Gives the oracles changes that are in no journal.
pub(crate) fn show_commands(ctx: &mut Ctx<'_>, commands: &[Command]) {
    show(ctx, commands.iter().map(|command| Entry::State(command.encode())));
}
