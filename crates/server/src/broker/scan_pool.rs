//! Bounds the threads that scan and compress backlogs, and measures how busy they are.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The time after which the past has about a third of its weight in the load.
const MEMORY: Duration = Duration::from_secs(5);

/// From this load on, most reads wait for a thread.
const SATURATED: f64 = 0.85;

/// Gives turns on blocking threads, in the order of arrival.
pub(crate) struct ScanPool {
    threads: usize,
    turns: Arc<Semaphore>,
    load: Mutex<Load>,
}

/// The right to use one thread, until it is dropped.
pub(crate) struct ScanTurn {
    _permit: Option<OwnedSemaphorePermit>,
}

/// A moving average of the threads in use.
struct Load {
    threads: f64,
    at: Instant,
}

impl Load {
    /// Adds a scan that took `time` and ends `now`. Returns the average.
    fn add(&mut self, now: Instant, time: Duration) -> f64 {
        let weight = |age: Duration| (-age.div_duration_f64(MEMORY)).exp();
        self.threads = self.threads * weight(now.saturating_duration_since(self.at)) + (1.0 - weight(time));
        self.at = now;
        self.threads
    }
}

impl ScanPool {
    /// Creates a pool with a thread for each core, and with at least two, since one may wait for the disk.
    pub(super) fn new() -> Self {
        let threads = std::thread::available_parallelism().map_or(1, usize::from).max(2);
        Self {
            threads,
            turns: Arc::new(Semaphore::new(threads)),
            load: Mutex::new(Load {
                threads: 0.0,
                at: Instant::now(),
            }),
        }
    }

    pub(crate) async fn turn(&self) -> ScanTurn {
        ScanTurn {
            _permit: Arc::clone(&self.turns).acquire_owned().await.ok(),
        }
    }

    /// Ends a turn whose scan was given to a thread at `began`.
    pub(crate) fn finish(&self, _turn: ScanTurn, began: Instant) {
        self.add(began.elapsed());
    }

    fn add(&self, time: Duration) -> f64 {
        self.load
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .add(Instant::now(), time)
    }

    /// Returns the fraction of the last seconds for which the threads were in use.
    pub(crate) fn load(&self) -> f64 {
        self.add(Duration::ZERO) / self.threads as f64
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.load() >= SATURATED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_work_saturates_a_thread() {
        let start = Instant::now();
        let after = |seconds: u32, busy_ms| {
            let mut load = Load {
                threads: 0.0,
                at: start,
            };
            for step in 1..=seconds * 10 {
                load.add(
                    start + step * Duration::from_millis(100),
                    Duration::from_millis(busy_ms),
                );
            }
            load
        };
        assert!(after(3, 100).threads < SATURATED && after(10, 100).threads > SATURATED);
        assert!((after(60, 50).threads - 0.5).abs() < 0.01);
        assert!(after(10, 100).add(start + 6 * MEMORY, Duration::ZERO) < 0.1);
    }
}
