//! Commit metadata survives splits and merges. Every client of a run commits the same text in a partition, so once that
//! is durable, every read of the committed offset must return it. The exception is the copy that Kafka has of a split
//! partition's offset, whose metadata is a node's mark.

use std::collections::BTreeMap;

use anabranch_core::group::{FetchedOffset, GroupChange};
use anabranch_core::node::Node;

use super::commits::Key;
use super::{Verdict, Violation};

/// The sentence.
pub const SENTENCE: &str = "commit metadata survives splits and merges";

/// Returns the metadata that clients commit in a partition.
pub fn of_partition(partition: i32) -> String {
    format!("p{partition}")
}

/// The step since which each committed offset has had metadata.
#[derive(Debug, Default)]
pub struct Metadata {
    since: BTreeMap<Key, u64>,
}

impl Metadata {
    /// Notes a durable change. `node` is the state after it.
    pub fn changed(&mut self, node: &Node, change: &GroupChange, step: u64) {
        match change {
            GroupChange::Cursors { group, cursors } => {
                for (topic, partition, _) in cursors {
                    let tp = (*topic, *partition);
                    let cursor = node.groups().cursor_of(group, tp);
                    if cursor.is_some_and(|cursor| !cursor.outside_view(None).metadata.is_empty()) {
                        self.since.entry((group.clone(), tp)).or_insert(step);
                    }
                }
            }
            GroupChange::CursorsGone { group, partitions } => {
                self.since
                    .retain(|(of, tp), _| of != group || !partitions.contains(tp));
            }
            GroupChange::Gone { .. } => self.since.retain(|(of, _), _| of != change.group()),
            _ => {}
        }
    }

    /// Checks what an OffsetFetch that was sent at step `began` has returned.
    ///
    /// # Errors
    /// The metadata is lost, or of another partition.
    pub fn read(&self, key: &Key, found: &FetchedOffset, began: u64) -> Verdict {
        let is_stored = found.offset >= 0 && self.since.get(key).is_some_and(|since| *since < began);
        let is_mark = found.metadata.starts_with("anabranch:")
            && found.metadata.ends_with(&format!(":{}", found.offset));
        if !is_stored || is_mark || found.metadata == of_partition(key.1.1) {
            return Ok(());
        }
        Err(Violation::new(SENTENCE, format!("{key:?}: {found:?}")).about(key))
    }
}
