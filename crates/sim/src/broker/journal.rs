//! The journal as the engine sees it in a simulation: the real store, and a note of what went in for the oracles.
//! In upstream mode the store stays empty, and the notes are what is written to Kafka.

use std::cell::{Cell, RefCell};

use anabranch_core::ids::Lsn;
use anabranch_core::log::BatchFacts;
use anabranch_engine::Journal;
use anabranch_store::{Batch, Store};
use anabranch_wire::batch::BatchHeader;

use crate::oracle::replay::Entry;

/// The store of a process.
#[derive(Debug)]
pub(super) struct Watched {
    store: Store,
    /// What was appended and no oracle has heard of.
    news: RefCell<Vec<(Lsn, Entry)>>,
    /// In upstream mode, the last LSN.
    unstored: Option<Cell<Lsn>>,
}

impl Watched {
    pub(super) fn new(store: Store) -> Self {
        Self {
            store,
            news: RefCell::default(),
            unstored: None,
        }
    }

    /// Returns the journal of upstream mode. Its LSNs count from the takeover.
    pub(super) fn unstored(store: Store) -> Self {
        Self {
            unstored: Some(Cell::default()),
            ..Self::new(store)
        }
    }

    /// Returns a new LSN in upstream mode.
    pub(super) fn take_lsn(&self) -> Lsn {
        let last = self.unstored.as_ref().expect("the store gives no LSNs here");
        last.set(Lsn(last.get().0 + 1));
        last.get()
    }

    /// What was appended since the last call.
    pub(super) fn news(&self) -> Vec<(Lsn, Entry)> {
        self.news.take()
    }

    pub(super) fn into_store(self) -> Store {
        self.store
    }

    fn note(&self, lsn: Lsn, entry: Entry) -> Lsn {
        self.news.borrow_mut().push((lsn, entry));
        lsn
    }
}

impl Journal for Watched {
    fn store(&self) -> &Store {
        &self.store
    }

    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        let lsn = match self.unstored {
            Some(_) => self.take_lsn(),
            None => self.store.append_state(bytes.clone()),
        };
        self.note(lsn, Entry::State(bytes))
    }

    fn append_batch(&self, batch: Batch) -> Lsn {
        let entry = entry_of(&batch);
        self.note(self.store.append_batch(batch), entry)
    }

    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        let entries = states.iter().cloned().map(Entry::State);
        let entries: Vec<Entry> = entries.chain(batches.iter().map(entry_of)).collect();
        let last = self.store.append_bundle(states, batches);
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
