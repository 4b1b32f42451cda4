//! The members of a separated group that get their slices beside a quiet partition, since nothing else would move their
//! records. All moments are monotonic milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use super::round::Round;
use crate::elastic::MemberId;
use crate::limits::LOAD_HORIZON_MS;

/// A member gets its slices again if the planner cannot begin to separate it for so long, as when it has paused.
pub(super) const WITHHELD_MS_MAX: u64 = 15_000;

/// The same in a group that never mixes.
pub(super) const STRICTLY_WITHHELD_MS_MAX: u64 = 2 * LOAD_HORIZON_MS;

#[derive(Debug, Default)]
pub(super) struct Mixing {
    /// Since when each member has been waiting for the planner to separate its partitions.
    waiting_since_ms: BTreeMap<MemberId, u64>,
    /// The members that mix against `elastic.quiet.wait.ms=0`, as of the latest planning round.
    against_setting: BTreeSet<MemberId>,
}

impl Mixing {
    /// Returns the members that have waited too long for their move. A wait begins when a Fetch is `withheld`, since
    /// a member loses nothing in a long poll.
    pub(super) fn overdue(
        &mut self,
        round: &Round<'_>,
        is_separated: bool,
        withheld: &BTreeSet<MemberId>,
    ) -> BTreeSet<MemberId> {
        let now_ms = round.snapshot.now.mono_ms;
        let before = std::mem::take(&mut self.waiting_since_ms);
        let limit_ms = if round.never_mixes() {
            STRICTLY_WITHHELD_MS_MAX
        } else {
            WITHHELD_MS_MAX
        };
        // The budget has room again in a known time.
        let awaits_budget = round.never_mixes() && !round.snapshot.memory.out_of_budget.is_empty();
        for quiet in round.quiet().filter(|_| is_separated && !awaits_budget) {
            let is_waiting = before.contains_key(quiet.owner) || withheld.contains(quiet.owner);
            if is_waiting
                && round.slice_readers.contains(quiet.owner)
                && quiet.member.progress.revoking_since_ms.is_none()
            {
                let since_ms = before.get(quiet.owner).copied().unwrap_or(now_ms);
                self.waiting_since_ms.insert(quiet.owner.clone(), since_ms);
            }
        }
        let waits = self.waiting_since_ms.iter();
        let overdue = waits.filter(|(_, since_ms)| now_ms.saturating_sub(**since_ms) >= limit_ms);
        overdue.map(|(id, _)| id.clone()).collect()
    }

    /// Notes the members that mix against the setting. Returns one of them if there was none before.
    pub(super) fn first_against_setting(&mut self, members: BTreeSet<MemberId>) -> Option<MemberId> {
        let before = std::mem::replace(&mut self.against_setting, members);
        self.against_setting
            .first()
            .filter(|_| before.is_empty())
            .cloned()
    }
}
