//! Where the engine's entries go: a queue for the state topic in Kafka.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anabranch_core::ids::Lsn;
use anabranch_engine::journal::Appender;
use anabranch_store::Batch;
use anabranch_upstream::journal::put_entry;
use tokio::sync::Notify;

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

impl Appender for Queue {
    fn append_state(&self, bytes: Vec<u8>) -> Lsn {
        self.push(Some(&bytes))
    }

    fn append_batch(&self, _: Batch) -> Lsn {
        unreachable!("Produce is forwarded to Kafka")
    }

    fn append_bundle(&self, _: Vec<Vec<u8>>, _: Vec<Batch>) -> Lsn {
        unreachable!("transactions are forwarded to Kafka")
    }

    fn last(&self) -> Lsn {
        self.lock().1
    }
}
