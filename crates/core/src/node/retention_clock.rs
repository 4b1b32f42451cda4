//! The clock that retention goes by: never ahead of the wall clock, and slow to follow it into a time that it has not seen.
//!
//! It remembers the latest time at which it agreed with the wall clock. Up to there it returns at once, so a wall clock that
//! was set back for a while does not hold retention back. Times that it only passed while it chased a wall clock that had
//! jumped ahead do not count.

use crate::ids::Now;
use crate::limits;
use crate::log::retention;

/// Volatile; [`RetentionClock::to_note_ms`] is noted in the state from time to time.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetentionClock {
    /// What it showed when it was last read, as `wall_ms`, and when that was.
    read: Now,
    /// The latest time at which it agreed with the wall clock, and when that was.
    reached: Now,
    /// Before this monotonic time a wall clock that goes back is taken as a correction of the first start.
    provisional_until_ms: u64,
}

impl RetentionClock {
    /// Goes on from the time that was noted. A new data directory has none: there the wall clock of the start is believed,
    /// and not that of the first reading, before which it may have jumped.
    pub(super) fn resume(noted_ms: Option<i64>, started: Now) -> Self {
        let read = Now {
            wall_ms: noted_ms.unwrap_or(started.wall_ms),
            ..started
        };
        let provisional_until_ms = match noted_ms {
            Some(_) => 0,
            None => started.mono_ms.saturating_add(limits::RETENTION_CLOCK_NOTE_MS),
        };
        Self {
            read,
            reached: read,
            provisional_until_ms,
        }
    }

    /// Reads the clock, in wall milliseconds.
    pub(super) fn advance(&mut self, now: Now) -> i64 {
        let elapsed_ms = now.mono_ms.saturating_sub(self.read.mono_ms);
        let wall_ms = retention::clock(self.to_note_ms(), elapsed_ms, now.wall_ms);
        self.read = Now { wall_ms, ..now };
        let is_correction = now.mono_ms < self.provisional_until_ms
            || now.mono_ms.saturating_sub(self.reached.mono_ms) > limits::RETENTION_CLOCK_SETBACK_MS_MAX;
        if wall_ms == now.wall_ms && (wall_ms >= self.reached.wall_ms || is_correction) {
            self.reached = now;
        }
        wall_ms
    }

    /// Returns the time from which the clock goes on, also after a restart.
    pub(super) fn to_note_ms(self) -> i64 {
        self.read.wall_ms.max(self.reached.wall_ms)
    }

    /// Returns how far it was behind the wall clock `wall_ms` when it was last read, in milliseconds.
    pub(super) fn lag_ms(self, wall_ms: i64) -> i64 {
        wall_ms.saturating_sub(self.read.wall_ms).max(0)
    }

    /// Returns how far the wall clock `wall_ms` is before the time that was reached, in milliseconds.
    pub(super) fn setback_ms(self, wall_ms: i64) -> i64 {
        self.reached.wall_ms.saturating_sub(wall_ms).max(0)
    }

    /// Returns the earliest time with which anything may be dated. While the wall clock is set back, that goes on from the
    /// time that was reached.
    pub(super) fn earliest_date_ms(self, now: Now) -> i64 {
        if self.setback_ms(self.read.wall_ms) == 0 || self.setback_ms(now.wall_ms) == 0 {
            return self.read.wall_ms;
        }
        let elapsed_ms = now.mono_ms.saturating_sub(self.reached.mono_ms);
        self.reached.wall_ms.saturating_add_unsigned(elapsed_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTED: i64 = 1_800_000_000_000;
    const YEAR: i64 = 365 * 86_400_000;

    fn at(mono_ms: u64, skew_ms: i64) -> Now {
        Now {
            mono_ms,
            wall_ms: NOTED.saturating_add_unsigned(mono_ms) + skew_ms,
        }
    }

    #[test]
    fn it_returns_at_once_from_the_past_and_dates_go_on_meanwhile() {
        let mut clock = RetentionClock::resume(Some(NOTED), at(0, -YEAR));
        assert_eq!(clock.advance(at(1_000, -YEAR)), at(1_000, -YEAR).wall_ms);
        assert_eq!((clock.to_note_ms(), clock.setback_ms(NOTED - 5)), (NOTED, 5));
        assert_eq!(clock.earliest_date_ms(at(1_500, -YEAR)), NOTED + 1_500);
        assert_eq!(clock.advance(at(2_000, 0)), NOTED + 2_000);
    }

    #[test]
    fn it_does_not_return_to_where_a_jump_ahead_had_led_it() {
        let mut clock = RetentionClock::resume(Some(NOTED), at(0, 0));
        assert_eq!(clock.advance(at(100_000, YEAR)), NOTED + 2_400_000);
        assert_eq!(clock.advance(at(101_000, 0)), NOTED + 101_000);
        assert_eq!(clock.advance(at(102_000, YEAR)), NOTED + 125_000);
    }

    #[test]
    fn a_first_start_in_the_future_can_be_corrected() {
        let mut clock = RetentionClock::resume(None, at(0, YEAR));
        clock.advance(at(0, YEAR));
        clock.advance(at(1_000, 0));
        assert_eq!(clock.advance(at(2_000, YEAR)), NOTED + 25_000);

        let mut clock = RetentionClock::resume(Some(NOTED + YEAR), at(0, 0));
        let later = at(limits::RETENTION_CLOCK_SETBACK_MS_MAX + 1, 0);
        clock.advance(later);
        assert_eq!(clock.to_note_ms(), later.wall_ms);
    }
}
