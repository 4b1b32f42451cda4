//! The FindCoordinator requests of a connection that have no response yet. A Fetch in front of one stops waiting.
//!
//! Responses keep their order, so a parked Fetch would delay the lookup for its whole `max_wait_ms`. librdkafka retries
//! a commit 100 ms after it has asked for the coordinator. If the response comes later, the library resets its
//! connection to the coordinator, fails the commit and asks again, which can go on for longer than a session.
//!
//! No other request ends a wait: a client that pipelines Fetches, or commits on the same connection, would spin.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// Counts those requests. A connection shares it with its Fetches.
#[derive(Debug, Default)]
pub(crate) struct CoordinatorLookups {
    count: AtomicUsize,
    arrival: Notify,
}

impl CoordinatorLookups {
    /// Notes a request that was read.
    pub(super) fn begin(&self) {
        self.count.fetch_add(1, Ordering::AcqRel);
        self.arrival.notify_waiters();
    }

    /// Notes a response that has left the pipeline.
    pub(super) fn end(&self) {
        let before = self.count.fetch_sub(1, Ordering::AcqRel);
        debug_assert!(before > 0, "a lookup ends that has not begun");
    }

    /// Resolves when there is such a request. A Fetch runs only in front of the pipeline, so the request is after it.
    pub(crate) async fn pending(&self) {
        let arrival = self.arrival.notified();
        if self.count.load(Ordering::Acquire) == 0 {
            arrival.await;
        }
    }
}
