//! Whether the keepers of a group fall behind. Moments are monotonic milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use crate::elastic::{MemberId, Snapshot};

/// The lag of the keepers is compared between windows of this length.
pub(crate) const WINDOW_MS: u64 = 10_000;

/// Whether the lag of the keepers grows. It rises between any two commits, so only its lowest values count.
#[derive(Debug, Default)]
struct Trend {
    window_until_ms: u64,
    lowest: Option<u64>,
    lowest_before: Option<u64>,
    is_rising: bool,
    is_keeper_behind: bool,
}

impl Trend {
    fn observe(&mut self, now_ms: u64, lag: u64) {
        if now_ms >= self.window_until_ms {
            self.is_rising = self.lowest_before.is_some() && self.lowest > self.lowest_before;
            self.lowest_before = self.lowest.take();
            self.window_until_ms = now_ms.saturating_add(WINDOW_MS);
        }
        self.lowest = Some(self.lowest.map_or(lag, |lowest| lowest.min(lag)));
    }
}

/// The trend of each group that has a layout.
#[derive(Debug, Default)]
pub(crate) struct Trends {
    groups: BTreeMap<String, Trend>,
}

impl Trends {
    /// Notes the keepers of a planning round, and their lag in records.
    pub(crate) fn observe(
        &mut self,
        group: &str,
        snapshot: &Snapshot,
        keepers: &BTreeSet<MemberId>,
        lag: u64,
    ) {
        let trend = self.groups.entry(group.to_owned()).or_default();
        let mut views = keepers.iter().filter_map(|id| snapshot.members.get(id));
        trend.is_keeper_behind = views.any(|view| view.progress.is_behind);
        trend.observe(snapshot.now.mono_ms, lag);
    }

    /// Returns whether the lag of a group's keepers grows.
    pub(crate) fn is_rising(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|trend| trend.is_rising)
    }

    pub(crate) fn needs_keepers(&self, group: &str) -> bool {
        let trend = self.groups.get(group);
        trend.is_some_and(|trend| trend.is_rising && trend.is_keeper_behind)
    }

    /// Forgets the lag that other keepers or other slots had.
    pub(crate) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rising_floor_is_a_growing_lag() {
        // Records that arrive and that are processed in a second, with a commit every five seconds.
        for (arriving, processed, is_rising) in [(100, 100, false), (100, 90, true), (90, 100, false)] {
            let mut trend = Trend::default();
            for second in 0..45 {
                trend.observe(
                    second * 1_000,
                    1_000 + second * arriving - second / 5 * 5 * processed,
                );
            }
            assert_eq!(trend.is_rising, is_rising, "{arriving} {processed}");
        }
    }
}
