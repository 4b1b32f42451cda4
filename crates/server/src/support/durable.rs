//! Who waits for the disk: answers leave only after what they depend on is durable.
//!
//! ```text
//! connection: front answer needs lsn 17 -> Gate::poll -> registers (17, waker)
//! commit thread: group up to lsn 40 is on disk -> Durable::advance(40) -> wakes all with lsn <= 40, in one batch
//! ```
//!
//! A connection registers its *front* answer only: everything behind it has a later turn anyway. So a group that
//! completes a thousand pipelined produces of a connection costs one wake-up.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use anabranch_core::ids::Lsn;

/// Why a wait for durability ended without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failed {
    /// The store failed for good: nothing that is not durable yet will ever be.
    #[error("the store has failed; nothing is acknowledged any more")]
    Store,
    /// The wait was too long. The entry is still queued, and is written when there is space.
    #[error(
        "the disk is full and the reserve is used up; the change may still take effect. Free space, then retry"
    )]
    DiskFull,
}

/// How far the log is durable, and who waits for more.
#[derive(Default)]
pub(crate) struct Durable {
    committed: AtomicU64,
    failed: AtomicBool,
    /// How often the waiters have been expired.
    expiries: AtomicU64,
    waiters: Mutex<BinaryHeap<Reverse<Waiter>>>,
    /// Says whether responses may leave now. Waiters ask it again at the next [`Self::advance`].
    lease: Option<Box<dyn Fn() -> bool + Send + Sync>>,
}

#[derive(Debug)]
struct Waiter {
    lsn: u64,
    waker: Waker,
}

impl PartialEq for Waiter {
    fn eq(&self, other: &Self) -> bool {
        self.lsn == other.lsn
    }
}

impl Eq for Waiter {}

impl PartialOrd for Waiter {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Waiter {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.lsn.cmp(&other.lsn)
    }
}

impl Durable {
    /// Starts with everything up to `committed` durable.
    pub(crate) fn new(committed: Lsn) -> Self {
        Self {
            committed: AtomicU64::new(committed.0),
            ..Self::default()
        }
    }

    /// Starts with nothing durable, and without a lease lets pass only what depends on no entry.
    pub(crate) fn leased(holds: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            lease: Some(Box::new(holds)),
            ..Self::default()
        }
    }

    /// Returns whether what depends on this entry may be shown now.
    fn lets_pass(&self, lsn: Lsn) -> bool {
        let lease = self.lease.as_ref();
        self.committed() >= lsn && lease.is_none_or(|holds| !self.has_failed() && (lsn == Lsn(0) || holds()))
    }

    /// The last durable entry.
    pub(crate) fn committed(&self) -> Lsn {
        Lsn(self.committed.load(Ordering::Acquire))
    }

    /// Whether the store has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Waits until `lsn` is durable.
    pub(crate) async fn reached(&self, lsn: Lsn) -> Result<(), Failed> {
        let mut gate = Gate::default();
        std::future::poll_fn(|cx| gate.poll(self, lsn, cx)).await
    }

    /// Notes that everything up to `upto` is durable and wakes who waited for it.
    pub(crate) fn advance(&self, upto: Lsn) {
        let mut due = Vec::new();
        {
            // Stored under the lock: a waiter that registers afterwards sees the new value.
            let mut waiters = self.waiters.lock().unwrap_or_else(PoisonError::into_inner);
            self.committed.fetch_max(upto.0, Ordering::AcqRel);
            while waiters.peek().is_some_and(|Reverse(waiter)| waiter.lsn <= upto.0) {
                due.extend(waiters.pop().map(|Reverse(waiter)| waiter.waker));
            }
        }
        due.into_iter().for_each(Waker::wake);
    }

    /// Notes that the store has failed and wakes everybody, to be told so.
    pub(crate) fn fail(&self) {
        self.wake_all(|| self.failed.store(true, Ordering::Release));
    }

    /// Ends all present waits with [`Failed::DiskFull`]. Later ones wait as usual.
    pub(crate) fn expire_waiters(&self) {
        self.wake_all(|| {
            self.expiries.fetch_add(1, Ordering::AcqRel);
        });
    }

    /// Wakes all waiters, after `note` has run under their lock.
    fn wake_all(&self, note: impl FnOnce()) {
        let waiters = {
            let mut waiters = self.waiters.lock().unwrap_or_else(PoisonError::into_inner);
            note();
            std::mem::take(&mut *waiters)
        };
        waiters
            .into_iter()
            .for_each(|Reverse(waiter)| waiter.waker.wake());
    }
}

/// One waiter's place in the queue; to be polled by one task only, since it registers once per LSN.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    registered: Option<Lsn>,
    /// [`Durable::expiries`] when it registered.
    expiries: u64,
}

impl Gate {
    /// Ready once `lsn` is durable.
    pub(crate) fn poll(&mut self, durable: &Durable, lsn: Lsn, cx: &Context<'_>) -> Poll<Result<(), Failed>> {
        if durable.lets_pass(lsn) {
            return Poll::Ready(Ok(()));
        }
        // With a lease a waiter can be woken and still have to wait.
        if self.registered == Some(lsn) && !durable.has_failed() && durable.lease.is_none() {
            if durable.expiries.load(Ordering::Acquire) != self.expiries {
                return Poll::Ready(Err(Failed::DiskFull));
            }
            return Poll::Pending;
        }
        let mut waiters = durable.waiters.lock().unwrap_or_else(PoisonError::into_inner);
        if durable.lets_pass(lsn) {
            return Poll::Ready(Ok(()));
        }
        if durable.has_failed() {
            return Poll::Ready(Err(Failed::Store));
        }
        waiters.push(Reverse(Waiter {
            lsn: lsn.0,
            waker: cx.waker().clone(),
        }));
        self.registered = Some(lsn);
        self.expiries = durable.expiries.load(Ordering::Acquire);
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::task::Wake;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_group_wakes_each_waiter_it_covers_once() {
        let durable = Durable::new(Lsn(10));
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let cx = Context::from_waker(&waker);
        let mut gates: Vec<Gate> = (0..4).map(|_| Gate::default()).collect();
        assert_eq!(gates[0].poll(&durable, Lsn(10), &cx), Poll::Ready(Ok(())));
        for (gate, lsn) in gates.iter_mut().zip([11, 12, 13, 20]) {
            assert_eq!(gate.poll(&durable, Lsn(lsn), &cx), Poll::Pending);
            assert_eq!(gate.poll(&durable, Lsn(lsn), &cx), Poll::Pending);
        }
        durable.advance(Lsn(13));
        assert_eq!(count.0.load(Ordering::SeqCst), 3);
        assert_eq!(gates[2].poll(&durable, Lsn(13), &cx), Poll::Ready(Ok(())));
        assert_eq!(gates[3].poll(&durable, Lsn(20), &cx), Poll::Pending);
    }

    #[test]
    fn no_state_passes_without_a_lease_and_a_renewal_wakes_the_waiters() {
        static HOLDS: AtomicBool = AtomicBool::new(false);
        let durable = Durable::leased(|| HOLDS.load(Ordering::SeqCst));
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let (cx, mut gate) = (Context::from_waker(&waker), Gate::default());
        for (lsn, holds) in [(1, false), (2, true)] {
            assert_eq!(gate.poll(&durable, Lsn(0), &cx), Poll::Ready(Ok(())));
            assert_eq!(gate.poll(&durable, Lsn(1), &cx), Poll::Pending);
            HOLDS.store(holds, Ordering::SeqCst);
            durable.advance(Lsn(lsn));
            assert_eq!(count.0.load(Ordering::SeqCst) as u64, lsn);
        }
        assert_eq!(gate.poll(&durable, Lsn(1), &cx), Poll::Ready(Ok(())));
        durable.fail();
        assert_eq!(gate.poll(&durable, Lsn(0), &cx), Poll::Ready(Err(Failed::Store)));
    }

    #[tokio::test]
    async fn a_failure_reaches_every_waiter_but_not_what_was_durable() {
        let durable = Arc::new(Durable::new(Lsn(1)));
        let waiting = tokio::spawn({
            let durable = Arc::clone(&durable);
            async move { durable.reached(Lsn(2)).await }
        });
        while durable.waiters.lock().unwrap().is_empty() {
            tokio::task::yield_now().await;
        }
        durable.fail();
        assert_eq!(waiting.await.unwrap(), Err(Failed::Store));
        assert_eq!(durable.reached(Lsn(1)).await, Ok(()));
        assert_eq!(durable.reached(Lsn(3)).await, Err(Failed::Store));
    }
}
