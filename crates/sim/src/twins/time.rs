//! Simulated time, and the queue of events. Time 0 is the start of the load; members start before it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A moment or a duration in microseconds.
pub(super) type Micros = i64;

/// When the broker starts.
pub(super) const ORIGIN: Micros = -40_000_000;

/// Converts seconds to microseconds.
pub(super) fn micros(seconds: f64) -> Micros {
    (seconds * 1e6).round() as Micros
}

/// Converts microseconds to seconds.
pub(super) fn seconds(micros: Micros) -> f64 {
    micros as f64 / 1e6
}

/// Events in the order of their times. Those of one time keep the order in which they were added.
pub(super) struct EventQueue<E> {
    /// Time, sequence number, and index into `events`.
    order: BinaryHeap<Reverse<(Micros, u64, usize)>>,
    events: Vec<Option<E>>,
    free: Vec<usize>,
    added: u64,
}

impl<E> EventQueue<E> {
    pub(super) fn new() -> Self {
        Self {
            order: BinaryHeap::new(),
            events: Vec::new(),
            free: Vec::new(),
            added: 0,
        }
    }

    pub(super) fn push(&mut self, at: Micros, event: E) {
        let index = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[index] = Some(event);
        self.added += 1;
        self.order.push(Reverse((at, self.added, index)));
    }

    /// Returns the time of the first event, or `Micros::MAX` if there is none.
    pub(super) fn next_time(&self) -> Micros {
        self.order.peek().map_or(Micros::MAX, |Reverse((at, ..))| *at)
    }

    pub(super) fn pop(&mut self) -> Option<E> {
        let Reverse((_, _, index)) = self.order.pop()?;
        self.free.push(index);
        self.events[index].take()
    }
}
