//! Entries that are durable together or not at all.

use anabranch_ids::Lsn;

use super::Store;
use crate::wal::{Batch, Entry};

impl Store {
    /// Queues state entries and then batches for one commit group, however large that makes it. Returns the LSN of the last.
    ///
    /// # Panics
    /// If there is no state entry.
    pub fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        let mut states = states.into_iter();
        let first = states.next().expect("a bundle begins with a state entry");
        let head = Entry::Bundle(first, states.len() + batches.len());
        let rest = states
            .map(Entry::State)
            .chain(batches.into_iter().map(Entry::Batch));
        self.shared.queue.push_all([head].into_iter().chain(rest))
    }
}
