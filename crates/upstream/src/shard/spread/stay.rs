//! The time that a group spends in a shard. Its requests and tasks end with it, as they would with the process.

use std::future::poll_fn;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::Poll;

use tokio::sync::watch;

use crate::kafka::unless;

#[derive(Default)]
struct Inner {
    /// Read during each step of the group's work.
    has_ended: RwLock<bool>,
    ended: watch::Sender<bool>,
}

/// Lets work on some groups proceed until one of them leaves the shard. Work must not enter a stay twice.
#[derive(Clone, Default)]
pub struct Stay(Vec<Arc<Inner>>);

impl Stay {
    /// Begins the stay of one group.
    pub(super) fn begin() -> Self {
        Self(vec![Arc::default()])
    }

    /// Adds a group. Callers add theirs in the order of their ids.
    pub(super) fn add(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.0.iter().any(|inner| Arc::strong_count(inner) > 1)
    }

    /// Waits for the steps that are running. No other begins.
    pub(super) fn end(&self) {
        for inner in &self.0 {
            *inner.has_ended.write().unwrap_or_else(PoisonError::into_inner) = true;
            inner.ended.send_replace(true);
        }
    }

    /// Takes one step, which must not block. Returns `None` if a group has left.
    pub fn step<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let guards = Vec::from_iter(
            self.0
                .iter()
                .map(|inner| inner.has_ended.read().unwrap_or_else(PoisonError::into_inner)),
        );
        guards.iter().all(|has_ended| !**has_ended).then(work)
    }

    /// Runs work to its end. Returns `None` if a group leaves first.
    pub async fn run<T>(&self, mut work: impl Future<Output = T> + Unpin) -> Option<T> {
        let mut ends = Vec::from_iter(self.0.iter().map(|inner| {
            let mut ended = inner.ended.subscribe();
            Box::pin(async move { ended.wait_for(|ended| *ended).await.is_ok() })
        }));
        let left = poll_fn(|cx| {
            if ends.iter_mut().any(|end| end.as_mut().poll(cx).is_ready()) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        let steps = poll_fn(|cx| {
            self.step(|| std::pin::Pin::new(&mut work).poll(cx))
                .unwrap_or(Poll::Pending)
        });
        unless(left, steps).await
    }
}
