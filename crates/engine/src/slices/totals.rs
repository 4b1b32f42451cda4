//! What reading and counting slices has cost since the start, for metrics.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::scan_cache::Cost;

/// Ticks over which the amplification is taken.
const RECENT_TICKS: usize = 60;

/// Counters that only grow; each is exact, but they say nothing about each other at one instant.
#[derive(Debug, Default)]
pub(super) struct Totals {
    read: AtomicU64,
    opened: AtomicU64,
    delivered: AtomicU64,
    /// The totals at the last ticks, oldest first.
    recent: Mutex<VecDeque<Cost>>,
}

impl Totals {
    pub(super) fn add(&self, cost: Cost) {
        for (total, more) in [
            (&self.read, cost.read),
            (&self.opened, cost.opened),
            (&self.delivered, cost.delivered),
        ] {
            total.fetch_add(more, Ordering::Relaxed);
        }
    }

    pub(super) fn tick(&self) {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.len() >= RECENT_TICKS {
            recent.pop_front();
        }
        recent.push_back(self.get());
    }

    /// Returns one part of the recent cost for each byte delivered.
    pub(super) fn amplification(&self, part: fn(Cost) -> u64) -> Option<f64> {
        let before = *self
            .recent
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .front()?;
        let now = self.get();
        let delivered = now.delivered.saturating_sub(before.delivered);
        (delivered > 0).then(|| part(now).saturating_sub(part(before)) as f64 / delivered as f64)
    }

    pub(super) fn get(&self) -> Cost {
        Cost {
            read: self.read.load(Ordering::Relaxed),
            opened: self.opened.load(Ordering::Relaxed),
            delivered: self.delivered.load(Ordering::Relaxed),
        }
    }
}
