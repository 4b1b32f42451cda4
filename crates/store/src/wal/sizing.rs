//! Chooses the size of segments. An idle broker holds small files, and a busy or large one has few files.

use std::collections::VecDeque;

use crate::options::Options;

/// Ticks over which the load is summed. A segment then lasts about this many ticks.
const WINDOW_TICKS: usize = 10;

/// A segment is sized for at least this fraction of the live bytes, so that slow writers do not pile up small files.
const LIVE_DIVISOR: u64 = 32;

/// For so many ticks after erasing has sealed a segment early, only the load counts. Larger segments would be filled with
/// zeros, and then be sealed early too. It is longer than the default time between two retention checks.
const EARLY_SEAL_TICKS: u64 = 600;

/// The recent load, and the segment size that follows from it.
#[derive(Debug)]
pub(crate) struct Sizing {
    min_bytes: u64,
    max_bytes: u64,
    /// Bytes written since the store was opened, at each of the last ticks, oldest first.
    marks: VecDeque<u64>,
    live_bytes: u64,
    /// Ticks since the store was opened.
    ticks: u64,
    /// The tick from which the live bytes count again.
    by_load_until: u64,
}

impl Sizing {
    pub(crate) fn new(options: &Options) -> Self {
        Sizing {
            min_bytes: options.smallest_segment_bytes(),
            max_bytes: options.segment_bytes,
            marks: VecDeque::from([0]),
            live_bytes: 0,
            ticks: 0,
            by_load_until: 0,
        }
    }

    /// Moves the window on. `written` counts from the opening of the store.
    pub(crate) fn tick(&mut self, written: u64) {
        self.ticks += 1;
        self.marks.push_back(written);
        if self.marks.len() > WINDOW_TICKS {
            self.marks.pop_front();
        }
    }

    /// Returns whether a whole window has passed, so that a low load is known to be low.
    pub(crate) fn is_settled(&self) -> bool {
        self.marks.len() == WINDOW_TICKS
    }

    /// Returns the ticks since the store was opened.
    pub(crate) fn ticks(&self) -> u64 {
        self.ticks
    }

    /// Notes that erasing is about to seal a segment before it is full.
    pub(crate) fn note_early_seal(&mut self) {
        self.by_load_until = self.ticks + EARLY_SEAL_TICKS;
    }

    pub(crate) fn set_live_bytes(&mut self, bytes: u64) {
        self.live_bytes = bytes;
    }

    /// Returns the bytes written within the window.
    pub(crate) fn recent_bytes(&self, written: u64) -> u64 {
        written.saturating_sub(self.marks.front().copied().unwrap_or(0))
    }

    /// Returns the size for a load of `load_bytes` per window: a power of two, or one of the two bounds.
    pub(crate) fn segment_bytes(&self, load_bytes: u64) -> u64 {
        let live_bytes = if self.ticks < self.by_load_until {
            0
        } else {
            self.live_bytes
        };
        let wanted = load_bytes.max(live_bytes / LIVE_DIVISOR).min(self.max_bytes);
        wanted.next_power_of_two().clamp(self.min_bytes, self.max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_size_follows_the_load_and_the_live_bytes_within_its_bounds() {
        let mut sizing = Sizing::new(&Options {
            segment_bytes: 96 * MIB,
            segment_bytes_min: Some(4 * MIB),
            ..Options::default()
        });
        let sizes = [0, 5 * MIB, 70 * MIB, u64::MAX].map(|load| sizing.segment_bytes(load) / MIB);
        assert_eq!(sizes, [4, 8, 96, 96]);
        sizing.set_live_bytes(1024 * MIB);
        assert_eq!(sizing.segment_bytes(0), 32 * MIB);
        sizing.note_early_seal();
        assert_eq!(sizing.segment_bytes(0), 4 * MIB);
        (0..EARLY_SEAL_TICKS).for_each(|_| sizing.tick(0));
        assert_eq!(sizing.segment_bytes(0), 32 * MIB);
    }

    #[test]
    fn a_burst_is_forgotten_after_one_window() {
        let mut sizing = Sizing::new(&Options::default());
        for _ in 0..WINDOW_TICKS {
            assert_eq!(sizing.recent_bytes(500), 500);
            sizing.tick(500);
        }
        assert!(sizing.is_settled());
        assert_eq!(sizing.recent_bytes(507), 7);
    }
}
