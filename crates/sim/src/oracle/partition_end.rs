//! Partition EOF is that of the whole partition: a member is shown the end only when no record waits in another slice.
//!
//! A record cannot have been delivered in another slice unless some other Fetch has seen it in the log, or a client
//! has committed beyond it. One that an operator has discarded does not wait.

use std::collections::BTreeMap;

use anabranch_core::cursor::{ChainState, Cursor, SliceId};
use anabranch_core::node::Node;
use foldhash::HashMap;

use super::{Oracles, Verdict, Violation, slice_of, watch};
use crate::message::{Got, Tp};

/// The sentence.
pub const SENTENCE: &str =
    "a member is shown the end of a partition only when all its records were delivered";

/// How far the readers of each partition may have got.
#[derive(Debug, Default)]
pub struct Reach {
    /// By the slice id that they have named; `None` for log offsets and for commits.
    ends: HashMap<Tp, BTreeMap<Option<SliceId>, i64>>,
}

impl Reach {
    /// Notes that a Fetch of a slice, or of the log, has seen the log up to `end`.
    pub fn seen(&mut self, tp: Tp, slice: Option<SliceId>, end: i64) {
        let reached = self.ends.entry(tp).or_default().entry(slice).or_default();
        *reached = end.max(*reached);
    }

    /// Notes that a client has sent a commit of a log offset, or of that offset in a slice.
    pub fn committed(&mut self, tp: Tp, offset: i64) {
        self.seen(tp, None, offset);
    }

    fn beside(&self, tp: Tp, slice: SliceId) -> i64 {
        let ends = self.ends.get(&tp).into_iter().flatten();
        let others = ends.filter(|(id, _)| **id != Some(slice));
        others.map(|(_, end)| *end).max().unwrap_or(0)
    }
}

impl Oracles {
    /// Checks the response to a Fetch that has seen the log up to `end`.
    ///
    /// # Errors
    /// It makes the holder of a slice signal EOF, and a record of another slice was never delivered.
    pub fn check_end(&self, node: &Node, got: &Got, end: i64) -> Verdict {
        let shows_end = got.error.is_ok() && got.batches.is_empty() && got.high_watermark == got.asked;
        let Some(id) = slice_of(got.asked).filter(|id| shows_end && is_held(node, got.tp, *id)) else {
            return Ok(());
        };
        let from = self.reach.beside(got.tp, id);
        let from = from.max(watch::start_of(node, &self.log_start, got.tp));
        let Some(records) = self.replay.truth().of(got.tp).filter(|_| from < end) else {
            return Ok(());
        };
        let mut unseen = records.range(from, end);
        let is_discarded = |offset| {
            let record = records.all().find(|(at, ..)| *at == offset);
            let value = record.and_then(|(_, id, _)| crate::record::ordering_key(id));
            value.is_some_and(|value| self.tenants.has_discarded(got.tp, value, offset))
        };
        match unseen
            .find(|(offset, _)| !self.slices.has(got.tp, id, records, *offset) && !is_discarded(*offset))
        {
            None => Ok(()),
            Some((offset, _)) => {
                let detail = format!(
                    "{:?}: slice {} is at the end, and no other has seen {offset}",
                    got.tp,
                    id.get()
                );
                Err(Violation::new(SENTENCE, detail))
            }
        }
    }
}

fn is_held(node: &Node, tp: Tp, id: SliceId) -> bool {
    let groups = node.groups();
    let cursor = groups
        .group_of_slice(tp, id)
        .and_then(|group| groups.cursor_of(group, tp));
    let Some(Cursor::Divided(split)) = cursor else {
        return false;
    };
    split
        .chain_with(id)
        .is_some_and(|(_, chain)| chain.state() == ChainState::Held)
}
