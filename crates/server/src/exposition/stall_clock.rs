//! For how long a committed offset has not moved although members should have moved it.
//!
//! The time in which a group is stopped is no stall, but the time between the attempts of a crash loop is. The two differ
//! only afterwards: the members of a crash loop return, and leave again at the same offset.

use super::scrape::Group;

/// A group that has been empty for so long is stopped. Kubernetes restarts a container within half of that.
const RESTART_MS_MAX: u64 = 600_000;

/// The wait at one offset. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct StallClock {
    /// When members were first and last known to be at the offset.
    first_ms: u64,
    last_ms: u64,
    /// Since when the group has had members at each scrape.
    present_since_ms: Option<u64>,
    /// How often the group has become empty at the offset.
    departures: u32,
}

impl StallClock {
    /// Continues or starts the clock of an offset with lag. `has_emptied`: the group has lost its last member since the
    /// scrape before. Returns `None` for a stopped group.
    pub(super) fn after(before: Option<Self>, now_ms: u64, group: &Group, has_emptied: bool) -> Option<Self> {
        let has_members = group.members > 0;
        let before = before.filter(|clock| {
            clock.present_since_ms.is_some() || now_ms.saturating_sub(clock.last_ms) < RESTART_MS_MAX
        });
        if !has_members && !has_emptied {
            return before;
        }
        let present_since_ms = before.and_then(|clock| clock.present_since_ms);
        Some(Self {
            first_ms: before.map_or(now_ms, |clock| clock.first_ms),
            last_ms: now_ms,
            present_since_ms: has_members.then_some(present_since_ms.unwrap_or(now_ms)),
            departures: before
                .map_or(0, |clock| clock.departures)
                .saturating_add(has_emptied.into()),
        })
    }

    pub(super) fn is_crash_loop(self) -> bool {
        self.departures > 1
    }

    pub(super) fn stalled_ms(self, now_ms: u64) -> u64 {
        if self.is_crash_loop() {
            return now_ms.saturating_sub(self.first_ms);
        }
        now_ms.saturating_sub(self.present_since_ms.unwrap_or(now_ms))
    }
}
