//! Where the engine appends its entries.

use std::sync::Arc;

use anabranch_core::ids::Lsn;
use anabranch_store::{Batch, Store};

/// Queues the engine's entries in order. It need not have a store.
pub trait Appender {
    /// Queues a state entry.
    fn append_state(&self, bytes: Vec<u8>) -> Lsn;
    /// Queues a batch. Only an engine that serves Produce calls it.
    fn append_batch(&self, batch: Batch) -> Lsn;
    /// Queues entries that become durable together. Only transactions and a restore call it.
    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn;
    /// Returns the LSN of the last queued entry.
    fn last(&self) -> Lsn;
}

/// Where entries are appended: the store itself, or something that also looks at what goes in.
pub trait Journal {
    /// The store behind it.
    fn store(&self) -> &Store;

    /// Queues a state entry, see [`Store::append_state`].
    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        self.store().append_state(bytes)
    }

    /// Queues a batch, see [`Store::append_batch`].
    fn append_batch(&self, batch: Batch) -> Lsn {
        self.store().append_batch(batch)
    }

    /// Queues entries for one commit group, see [`Store::append_bundle`].
    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        self.store().append_bundle(states, batches)
    }
}

impl Journal for Arc<Store> {
    fn store(&self) -> &Store {
        self
    }
}

impl<J: Journal> Appender for J {
    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        Journal::append_state(self, bytes)
    }

    fn append_batch(&self, batch: Batch) -> Lsn {
        Journal::append_batch(self, batch)
    }

    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        Journal::append_bundle(self, states, batches)
    }

    fn last(&self) -> Lsn {
        self.store().last()
    }
}

impl<A: Appender + ?Sized> Appender for Arc<A> {
    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        A::append_state(self, bytes)
    }

    fn append_batch(&self, batch: Batch) -> Lsn {
        A::append_batch(self, batch)
    }

    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        A::append_bundle(self, states, batches)
    }

    fn last(&self) -> Lsn {
        A::last(self)
    }
}
