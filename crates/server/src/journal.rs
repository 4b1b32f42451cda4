//! Where the engine's entries go: to the embedded log, or to a queue for the state topic in Kafka.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_core::ids::Lsn;
use anabranch_engine::Journal;
use anabranch_store::{Batch, Store};
use anabranch_upstream::journal::put_entry;
use tokio::sync::Notify;

/// The journal of a broker.
#[derive(Debug)]
pub(crate) struct BrokerJournal {
    /// In upstream mode it is in memory and stays empty.
    pub(crate) store: Arc<Store>,
    /// Only in upstream mode.
    pub(crate) queue: Option<Arc<Queue>>,
}

impl BrokerJournal {
    pub(crate) fn embedded(store: Store) -> Self {
        Self {
            store: Arc::new(store),
            queue: None,
        }
    }

    fn embedded_store(&self) -> &Store {
        assert!(self.queue.is_none(), "a node in upstream mode stores no records");
        &self.store
    }
}

impl Journal for BrokerJournal {
    fn store(&self) -> &Store {
        &self.store
    }

    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        match &self.queue {
            Some(queue) => queue.push(Some(&bytes)),
            None => self.store.append_state(bytes),
        }
    }

    fn append_batch(&self, batch: Batch) -> Lsn {
        self.embedded_store().append_batch(batch)
    }

    fn append_bundle(&self, states: Vec<Vec<u8>>, batches: Vec<Batch>) -> Lsn {
        self.embedded_store().append_bundle(states, batches)
    }
}

/// State entries that wait for the next write to Kafka. LSNs count from the takeover.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    waiting: Mutex<(Vec<u8>, Lsn)>,
    pub(crate) pushed: Notify,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, (Vec<u8>, Lsn)> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an entry. Without one it only takes an LSN, so that a write which renews the lease is waited for too.
    pub(crate) fn push(&self, entry: Option<&[u8]>) -> Lsn {
        let (payload, last) = &mut *self.lock();
        last.0 += 1;
        if let Some(entry) = entry {
            put_entry(payload, entry);
            self.pushed.notify_one();
        }
        *last
    }

    /// Returns all that waits, and the last LSN.
    pub(crate) fn take(&self) -> (Vec<u8>, Lsn) {
        let (payload, last) = &mut *self.lock();
        (std::mem::take(payload), *last)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().0.is_empty()
    }
}
