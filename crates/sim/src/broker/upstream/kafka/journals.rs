//! Decides which writes to the state topic count, by `docs/format/state-topic.md` and without the journal's code.

use std::collections::BTreeMap;

use anabranch_wire::batch::{DecompressLimits, records};
use bytes::Buf;

use crate::broker::upstream::SHARDS;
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

#[derive(Default)]
pub(crate) struct Journals {
    /// The offset of each shard's latest claim, and the next sequence number.
    positions: [(i64, u64); SHARDS as usize],
    /// The writes of entries that count, and that their node has not acknowledged.
    unacknowledged: BTreeMap<Term, u64>,
    /// Entries and batches that the oracles were given.
    shown: u64,
}

impl Journals {
    pub(crate) fn is_fenced(&self, term: Term) -> bool {
        term.claim < self.positions[usize::from(term.shard)].0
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

    pub(super) fn stored(&mut self, ctx: &mut Ctx<'_>, shard: u16, offset: i64, batch: &[u8]) {
        let set = records(batch, &DecompressLimits::of_size(1 << 20)).expect("a node writes valid batches");
        let value = (&set)
            .into_iter()
            .flatten()
            .find_map(|record| record.value?.strip_prefix(b"anbr\x01"));
        let mut value = value.expect("a node writes format 1");
        let (kind, position) = (value.get_u8(), &mut self.positions[usize::from(shard)]);
        if kind == CLAIM {
            *position = (offset, 0);
            return ctx.world.trace(format_args!(
                "kafka: node {} claims shard {shard} at {offset}",
                value.get_i32()
            ));
        }
        let (flags, claim, sequence) = (value.get_u8(), value.get_i64(), value.get_u64());
        if claim != position.0 {
            return ctx.saw(Sight::VoidWriteStored);
        } else if sequence != position.1 {
            return ctx.saw(Sight::WriteStoredTwice);
        }
        position.1 += 1;
        if kind == RELEASE {
            ctx.saw(Sight::HandedOver);
        } else if kind == ENTRIES {
            assert_eq!(flags, WHOLE, "the entries of one write fit into a record");
            *self.unacknowledged.entry(Term { shard, claim }).or_default() += 1;
            let mut entries = Vec::new();
            while shard == 0
                && let Ok(length) = value.try_get_u32()
            {
                entries.push(Entry::State(value.copy_to_bytes(length as usize).into()));
            }
            self.show(ctx, entries);
        }
    }

    /// Gives the oracles what has become durable.
    pub(super) fn show(&mut self, ctx: &mut Ctx<'_>, entries: Vec<Entry>) {
        for entry in entries {
            self.shown += 1;
            ctx.oracle.replay.appended(self.shown, entry);
        }
        ctx.committed(self.shown, false);
    }
}
