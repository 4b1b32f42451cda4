//! Whether a member commits by a timer.
//!
//! The sign is that most of its latest commits are a multiple of the same whole seconds apart. Nothing else tells
//! librdkafka's automatic commits from the application's own. If the sign misleads, an outage counts as a long call,
//! which can cost the group one move to keepers.

use std::collections::VecDeque;

/// So many times between commits are kept.
const GAPS_KEPT: usize = 8;

/// A timer's commit arrives at most so many milliseconds early or late.
const JITTER_MS: u64 = 100;

#[derive(Clone, Debug, Default)]
pub(super) struct CommitTimer {
    gaps_ms: VecDeque<u64>,
}

impl CommitTimer {
    /// Notes a commit that came so many milliseconds after the one before.
    pub(super) fn committed(&mut self, gap_ms: u64) {
        if self.gaps_ms.len() == GAPS_KEPT {
            self.gaps_ms.pop_front();
        }
        self.gaps_ms.push_back(gap_ms);
    }

    /// Returns the timer's period in milliseconds, or `None` if the commits show no timer.
    pub(super) fn period_ms(&self) -> Option<u64> {
        let explains_most = |period_ms: &u64| {
            let ticks = self.gaps_ms.iter().filter(|gap_ms| {
                **gap_ms > JITTER_MS && gap_ms.saturating_add(JITTER_MS) % period_ms <= 2 * JITTER_MS
            });
            2 * ticks.count() > self.gaps_ms.len().max(2)
        };
        let rounded = self
            .gaps_ms
            .iter()
            .map(|ms| ms.saturating_add(500) / 1_000 * 1_000);
        rounded.filter(|ms| *ms > 0).filter(explains_most).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_shows_through_missed_ticks_and_the_commit_of_a_revocation() {
        let rows: [(&[u64], Option<u64>); 8] = [
            (&[5_000], None),
            (&[5_003, 4_990], Some(5_000)),
            (&[5_000, 5_000, 10_010, 20_020, 25_000], Some(5_000)),
            (&[5_000, 5_000, 5_000, 2_000, 3_000], Some(5_000)),
            (&[1_000, 3_000, 7_000], Some(1_000)),
            (&[2_300, 1_700, 3_050, 2_600], None),
            (&[40, 40, 40, 1_000], None),
            (
                &[1_000, 1_000, 1_000, 1_000, 1_400, 2_500, 1_600, 2_300, 1_700],
                None,
            ),
        ];
        for (gaps_ms, expected) in rows {
            let mut timer = CommitTimer::default();
            for gap_ms in gaps_ms {
                timer.committed(*gap_ms);
            }
            assert_eq!(timer.period_ms(), expected, "{gaps_ms:?}");
        }
    }
}
