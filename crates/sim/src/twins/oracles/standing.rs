//! *Stays even*: a healthy standing group ends with even shares, and moves keys only after its members change.

use std::collections::BTreeMap;

use anabranch_core::elastic::{Reading, Snapshot};
use anabranch_wire::slot::SLOTS;

use crate::twins::history::History;
use crate::twins::time::Micros;

/// The most slots of one member, as a multiple of an even part.
const SHARE_MAX: f64 = 1.25;

/// The group is at rest so long after a join or leave: a session timeout, the broker's wait, and its moves.
const AT_REST_AFTER: Micros = 150_000_000;

/// What a standing group has come to.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::twins) struct Evenness {
    pub(in crate::twins) largest_share: f64,
    /// The revocations that follow no join or leave.
    pub(in crate::twins) calm_revocations: usize,
}

/// Returns how many slots each member has in all partitions.
pub(in crate::twins) fn slots_by_member(snapshot: &Snapshot) -> Vec<usize> {
    let mut slots = BTreeMap::from_iter(snapshot.members.keys().map(|id| (id, 0)));
    for partition in snapshot
        .topics
        .values()
        .flat_map(|topic| topic.partitions.values())
    {
        match &partition.reading {
            Reading::Plain(unsplit) => {
                if let Some(id) = &unsplit.holder {
                    *slots.entry(id).or_default() += SLOTS;
                }
            }
            Reading::Divided(split) => {
                for (id, slice) in &split.shares {
                    *slots.entry(id).or_default() += slice.slots.len();
                }
            }
        }
    }
    slots.into_values().collect()
}

impl Evenness {
    pub(in crate::twins) fn of(history: &History) -> Self {
        let slots = &history.final_slots;
        let most = slots.iter().copied().max().unwrap_or(0);
        let is_calm = |at: Micros| {
            let mut changes = history.membership_changes.iter();
            !changes.any(|change| (at - AT_REST_AFTER..=at).contains(change))
        };
        Self {
            largest_share: (most * slots.len()) as f64 / slots.iter().sum::<usize>().max(1) as f64,
            calm_revocations: history.revocations.iter().filter(|one| is_calm(one.at)).count(),
        }
    }

    pub(super) fn violation(self) -> Option<String> {
        (self.largest_share > SHARE_MAX || self.calm_revocations > 0).then(|| {
            format!(
                "the largest share is {:.2}, and {} revocations follow no join or leave",
                self.largest_share, self.calm_revocations
            )
        })
    }
}
