//! What the planner knows of a group's keepers.
//!
//! In a group that has separated, a *keeper* reads only quiet partitions, and a *helper* only backlogs.
//! `control::keepers` decides that, and `gather::keepers` makes the moves.

use std::collections::{BTreeMap, BTreeSet};

use super::snapshot::MemberId;
use crate::group::model::TopicPartition;

/// A keeper gets quiet partitions for at most this part of its time.
pub const KEEPER_BUSY_MAX: f64 = 0.6;

/// Which partitions have a backlog, and which members are kept for the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::elastic) struct Roles {
    pub(in crate::elastic) backlogs: BTreeSet<TopicPartition>,
    /// Empty while the group mixes.
    pub(in crate::elastic) keepers: BTreeSet<MemberId>,
    /// Whether `elastic.quiet.wait.ms` is 0.
    pub(in crate::elastic) never_mixes: bool,
    pub(in crate::elastic) to_keepers: Vec<Transfer>,
    /// The moves that undo those, once there are no keepers.
    pub(in crate::elastic) returns: Vec<Transfer>,
}

/// A quiet partition, or a member's slice of one, that is to move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::elastic) struct Transfer {
    pub(in crate::elastic) tp: TopicPartition,
    pub(in crate::elastic) from: MemberId,
    pub(in crate::elastic) to: MemberId,
    /// Otherwise it waits for a move that interrupts its members anyway: a slice for its owner, or a merge.
    pub(in crate::elastic) is_due: bool,
}

impl Roles {
    /// Returns whether a member's role lets it read a partition. In a group that mixes, it may read all.
    pub(in crate::elastic) fn allows(&self, member_id: &str, tp: TopicPartition) -> bool {
        self.keepers.is_empty() || self.keepers.contains(member_id) != self.backlogs.contains(&tp)
    }
}

/// Groups transfers by a key.
pub(super) fn grouped<'t, K: Ord>(
    transfers: &[&'t Transfer],
    key: impl Fn(&'t Transfer) -> K,
) -> BTreeMap<K, Vec<&'t Transfer>> {
    let mut groups = BTreeMap::<K, Vec<&Transfer>>::new();
    for transfer in transfers {
        groups.entry(key(transfer)).or_default().push(transfer);
    }
    groups
}
