//! The journal as the engine sees it in a simulation: the real store, and a note of what went in for the oracles.
//! In upstream mode it is the shard's queue, and the model Kafka informs the oracles.

use std::cell::RefCell;
use std::sync::Arc;

use anabranch_core::ids::Lsn;
use anabranch_core::log::BatchFacts;
use anabranch_engine::journal::Appender;
use anabranch_store::{Batch, Store};
use anabranch_upstream::shard::Queue;
use anabranch_wire::batch::BatchHeader;

use crate::oracle::replay::Entry;

/// The journal of a process.
#[derive(Debug)]
pub(crate) enum Watched {
    /// With what was appended and no oracle has heard of.
    Stored(Box<Store>, RefCell<Vec<(Lsn, Entry)>>),
    /// In the default layout, with what was appended and not reported yet.
    Queued(Arc<Queue>, Option<RefCell<Vec<Vec<u8>>>>),
}

impl Watched {
    pub(super) fn new(store: Store) -> Self {
        Self::Stored(Box::new(store), RefCell::default())
    }

    pub(super) fn store(&self) -> &Store {
        match self {
            Self::Stored(store, _) => store,
            Self::Queued(..) => unreachable!("a node in upstream mode has no store"),
        }
    }

    /// What was appended since the last call.
    pub(super) fn news(&self) -> Vec<(Lsn, Entry)> {
        match self {
            Self::Stored(_, news) => news.take(),
            Self::Queued(..) => Vec::new(),
        }
    }

    /// Returns the state entries that a node in the default layout has appended since the last call.
    pub(super) fn take_appended(&self) -> Vec<Vec<u8>> {
        match self {
            Self::Queued(_, Some(appended)) => appended.take(),
            _ => Vec::new(),
        }
    }

    pub(super) fn close(self) {
        if let Self::Stored(store, _) = self {
            store.close();
        }
    }

    fn note(&self, lsn: Lsn, entry: Entry) -> Lsn {
        if let Self::Stored(_, news) = self {
            news.borrow_mut().push((lsn, entry));
        }
        lsn
    }
}

impl Appender for Watched {
    fn last(&self) -> Lsn {
        match self {
            Self::Stored(store, _) => store.last(),
            Self::Queued(queue, _) => queue.last(),
        }
    }

    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        match self {
            Self::Stored(store, _) => self.note(store.append_state(bytes.clone()), Entry::State(bytes)),
            Self::Queued(queue, appended) => {
                if let Some(appended) = appended {
                    appended.borrow_mut().push(bytes.clone());
                }
                queue.append_state(bytes)
            }
        }
    }

    fn append_batch(&self, batch: Batch) -> Lsn {
        let entry = entry_of(&batch);
        self.note(self.store().append_batch(batch), entry)
    }

    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        let entries = states.iter().cloned().map(Entry::State);
        let entries: Vec<Entry> = entries.chain(batches.iter().map(entry_of)).collect();
        let last = self.store().append_bundle(states, batches);
        for (lsn, entry) in (last.0 + 1 - entries.len() as u64..).zip(entries) {
            self.note(Lsn(lsn), entry);
        }
        last
    }
}

/// Returns a batch as recovery will read it: from the header, but for the offset, which is patched on the way to the disk.
fn entry_of(batch: &Batch) -> Entry {
    let header = BatchHeader::parse(&batch.bytes).expect("only checked batches are appended");
    Entry::Batch(
        batch.log,
        batch.base_offset,
        BatchFacts::from(&header),
        batch.bytes.clone(),
    )
}
