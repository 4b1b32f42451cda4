//! `cargo xtask test --busy`: makes the machine slow, to find the tests that need a fast one.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use anyhow::{Context, Result};

use crate::step::say;

/// Is set for the steps of such a run, which then lower no priority.
pub(crate) const BUSY_VARIABLE: &str = "XTASK_BUSY";

const LOOPS_PER_CORE: usize = 3;

/// Loops that spin until this is dropped. They are threads, so they also end if xtask is killed.
pub(super) struct BusyLoops {
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl BusyLoops {
    pub(super) fn start() -> Result<BusyLoops> {
        let count = LOOPS_PER_CORE * thread::available_parallelism().map_or(1, NonZero::get);
        let mut loops = BusyLoops {
            is_over: Arc::default(),
            threads: Vec::new(),
        };
        for _ in 0..count {
            let is_over = Arc::clone(&loops.is_over);
            let spin = move || {
                while !is_over.load(Ordering::Relaxed) {
                    std::hint::black_box(());
                }
            };
            let thread = thread::Builder::new().name("busy".into()).spawn(spin);
            loops.threads.push(thread.context("cannot start a busy loop")?);
        }
        say(&format!("==> {count} busy loops run beside the remaining steps"));
        Ok(loops)
    }
}

impl Drop for BusyLoops {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_core_has_three_loops_until_they_are_dropped() {
        let loops = BusyLoops::start().unwrap();
        let flag = Arc::downgrade(&loops.is_over);
        assert_eq!(
            loops.threads.len(),
            3 * thread::available_parallelism().unwrap().get()
        );
        assert!(!loops.threads.iter().any(JoinHandle::is_finished));
        drop(loops);
        assert_eq!(flag.strong_count(), 0, "a loop still runs");
    }
}
