//! A mutex that measures how long it is waited for and held, and that long work can pass on between its portions.
//!
//! At `log.level=trace`, each long hold is logged with the place that took the lock.

use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

use crate::metrics::Counter;

/// Upper bounds of the buckets, microseconds; beyond the last lies one more.
pub(crate) const BUCKETS_US: [u64; 13] = [
    1, 10, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 100_000, 1_000_000,
];

/// Holds from this length on are traced.
const TRACED: Duration = Duration::from_micros(200);
/// How long, and how often at most, long work sleeps for those who wait.
const NAP: Duration = Duration::from_micros(50);
const NAPS_MAX: usize = 8;

/// Durations by bucket. Most are shorter than a microsecond.
#[derive(Debug, Default)]
pub(crate) struct Times {
    pub(crate) buckets: [Counter; BUCKETS_US.len() + 1],
    pub(crate) sum_ns: Counter,
}

impl Times {
    fn observe(&self, took: Duration) {
        let ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.buckets[BUCKETS_US.partition_point(|us| us * 1_000 < ns)].inc();
        self.sum_ns.add(ns);
    }
}

pub(crate) struct TimedLock<T> {
    inner: Mutex<T>,
    waiting: AtomicUsize,
    pub(crate) waits: Times,
    pub(crate) holds: Times,
}

pub(crate) struct Guard<'a, T> {
    inner: MutexGuard<'a, T>,
    holds: &'a Times,
    since: Instant,
    /// If holds are traced: who locked, and [`time_without_a_core`] then.
    trace: Option<(&'static Location<'static>, Duration)>,
}

impl<T> TimedLock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            inner: Mutex::new(value),
            waiting: AtomicUsize::new(0),
            waits: Times::default(),
            holds: Times::default(),
        }
    }

    /// Locks. If a holder has panicked, `on_poison` is called first.
    #[track_caller]
    pub(crate) fn lock(&self, on_poison: impl FnOnce()) -> Guard<'_, T> {
        let (locked, asked) = match self.inner.try_lock() {
            Ok(guard) => (Ok(guard), None),
            Err(TryLockError::Poisoned(poisoned)) => (Err(poisoned), None),
            Err(TryLockError::WouldBlock) => {
                let asked = Instant::now();
                self.waiting.fetch_add(1, Ordering::Relaxed);
                let locked = self.inner.lock();
                self.waiting.fetch_sub(1, Ordering::Relaxed);
                (locked, Some(asked))
            }
        };
        let inner = locked.unwrap_or_else(|poisoned| {
            on_poison();
            poisoned.into_inner()
        });
        let trace = match tracing::enabled!(tracing::Level::TRACE) {
            true => Some((Location::caller(), time_without_a_core())),
            false => None,
        };
        let since = Instant::now();
        self.waits
            .observe(asked.map_or(Duration::ZERO, |asked| since - asked));
        Guard {
            inner,
            holds: &self.holds,
            since,
            trace,
        }
    }

    /// Returns whether a thread waits for the lock.
    pub(crate) fn is_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Lets those who wait go first, for a bounded time. A mutex is not fair: who locks again at once would pass them.
    pub(crate) fn let_others_pass(&self) {
        for _ in 0..NAPS_MAX {
            if !self.is_wanted() {
                return;
            }
            std::thread::sleep(NAP);
        }
    }
}

/// Returns how long this thread has waited for a core since it began; zero where the system does not tell.
fn time_without_a_core() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(text.split(' ').nth(1).and_then(|ns| ns.parse().ok()).unwrap_or(0))
}

impl<T> Drop for Guard<'_, T> {
    fn drop(&mut self) {
        let held = self.since.elapsed();
        self.holds.observe(held);
        if let Some((at, before)) = self.trace.filter(|_| held >= TRACED) {
            let running = held.saturating_sub(time_without_a_core().saturating_sub(before));
            let (held_us, running_us) = (held.as_micros(), running.as_micros());
            tracing::trace!(%at, held_us, running_us, "the lock was held for long");
        }
    }
}

impl<T> Deref for Guard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_and_the_wait_for_it_are_counted() {
        let lock = TimedLock::new(0);
        let guard = lock.lock(|| unreachable!());
        std::thread::scope(|scope| {
            scope.spawn(|| *lock.lock(|| unreachable!()) += 1);
            while !lock.is_wanted() {
                std::thread::yield_now();
            }
            // It gives up although the other still waits.
            lock.let_others_pass();
            drop(guard);
        });
        for times in [&lock.waits, &lock.holds] {
            assert_eq!(times.buckets.iter().map(Counter::get).sum::<u64>(), 2);
            assert!(u128::from(times.sum_ns.get()) >= NAP.as_nanos() * NAPS_MAX as u128);
        }
        assert_eq!(lock.waits.buckets[0].get(), 1, "the first did not wait");
    }

    #[test]
    fn a_panic_under_the_lock_is_told_to_the_next_holder() {
        let lock = TimedLock::new(());
        let panicking = || {
            let _guard = lock.lock(|| ());
            panic!("on purpose");
        };
        assert!(std::thread::scope(|scope| scope.spawn(panicking).join()).is_err());
        let mut is_told = false;
        drop(lock.lock(|| is_told = true));
        assert!(is_told);
    }
}
