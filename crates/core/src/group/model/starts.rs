//! Where a group began the partitions in which it has no committed offset. `elastic::starts` has the rules.

use std::collections::BTreeMap;

use super::TopicPartition;
use super::codec::{Read, get_map};
use crate::codec::{Decoder, Encoder};
use crate::cursor::Cursor;
use crate::ids::{Offset, TopicId};

/// The start offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starts {
    /// The end of each partition when its owner learned that there is no offset to resume at.
    pub(crate) offsets: BTreeMap<TopicPartition, Offset>,
    /// Until when assignments follow from a rebalance that the broker has caused, in wall-clock milliseconds.
    pub(crate) kept_until_ms: Option<i64>,
}

/// A change of [`Starts`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartsChange {
    /// The offsets that change; `None` removes one.
    pub(crate) offsets: BTreeMap<TopicPartition, Option<Offset>>,
    pub(crate) kept_until_ms: Option<i64>,
}

impl Starts {
    /// Returns whether a rebalance that the broker has caused may still be in progress.
    pub(crate) fn are_kept(&self, wall_ms: i64) -> bool {
        Some(wall_ms) < self.kept_until_ms
    }

    pub(super) fn apply(&mut self, change: &StartsChange) {
        self.kept_until_ms = change.kept_until_ms;
        for (tp, offset) in &change.offsets {
            match offset {
                Some(offset) => self.offsets.insert(*tp, *offset),
                None => self.offsets.remove(tp),
            };
        }
    }

    /// Forgets a start that a commit has reached.
    pub(super) fn committed(&mut self, tp: TopicPartition, cursor: &Cursor) {
        if self
            .offsets
            .get(&tp)
            .is_some_and(|start| *start <= cursor.outside_view(None).offset)
        {
            self.offsets.remove(&tp);
        }
    }

    /// Returns the change that builds this state from nothing; `None` if it is empty.
    pub(super) fn rebuild(&self) -> Option<StartsChange> {
        (*self != Self::default()).then(|| StartsChange {
            offsets: self
                .offsets
                .iter()
                .map(|(tp, offset)| (*tp, Some(*offset)))
                .collect(),
            kept_until_ms: self.kept_until_ms,
        })
    }
}

impl StartsChange {
    pub(super) fn put(&self, e: &mut Encoder) {
        e.list(&self.offsets, |e, ((topic, partition), offset)| {
            e.id(&topic.0);
            e.ivar(i64::from(*partition));
            e.opt(*offset, Encoder::ivar);
        });
        e.opt(self.kept_until_ms, Encoder::ivar);
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            offsets: get_map(d, |d| {
                Ok(((TopicId(d.id()?), d.ivar32()?), d.opt(Decoder::ivar)?))
            })?,
            kept_until_ms: d.opt(Decoder::ivar)?,
        })
    }
}
