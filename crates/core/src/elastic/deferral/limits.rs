//! What `elastic.slices.max` means for a deferral: which members it leaves without a slice.

use std::collections::BTreeSet;

use super::report::NotDeferred;
use crate::cursor::choose_freed;
use crate::elastic::MemberId;
use crate::elastic::gate::Authority;
use crate::elastic::layout::{Extent, Goal, Sources};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ordering::{Deferral, SlotScheme};
use crate::slots::SlotSet;

/// The roles that a request would give.
#[derive(Clone, Debug)]
pub(crate) struct PlannedRoles {
    pub(super) keepers: BTreeSet<MemberId>,
    /// The members that would get nothing to read, keepers among them.
    pub(super) idle: BTreeSet<MemberId>,
}

/// Returns the lowest `elastic.slices.max` of some partitions, if the group has more members than that.
pub(super) fn slices_max(
    group: GroupView<'_>,
    topics: &dyn Topics,
    partitions: impl Iterator<Item = TopicPartition>,
) -> Option<u32> {
    let ids = BTreeSet::from_iter(partitions.map(|tp| tp.0));
    let limits = ids.into_iter().map(|id| topics.elastic(group.id, id).slices_max);
    limits
        .min()
        .filter(|most| (*most as usize) < group.members().count())
}

impl Sources<'_> {
    /// Checks that a keeper and another member may share a partition.
    pub(crate) fn check_limit(&self, tp: TopicPartition) -> Result<(), NotDeferred> {
        if self.topics.elastic(self.group.id, tp.0).slices_max >= 2 {
            return Ok(());
        }
        Err(NotDeferred::Unfit(format!(
            "elastic.slices.max allows {} only one member, so it can have no keeper; `anabranch group limit` changes that",
            self.name(tp)
        )))
    }

    /// Lays the group out as if these partitions had a boundary, and returns who would read what.
    pub(crate) fn planned_roles(&self, deferred: &[TopicPartition], keepers: u16) -> PlannedRoles {
        let odd = SlotSet::from_iter(SlotSet::all().iter().skip(1).step_by(2));
        let freed = choose_freed(&odd).ok();
        let boundary = freed.and_then(|freed| Deferral::new(SlotScheme::BY_KEY, 0, &freed, keepers.into()));
        let mut problem = self.problem(&Goal::during(deferred, keepers), Authority::Operator);
        let all = problem.partitions.iter_mut();
        for (_, partition) in all.filter(|(tp, _)| deferred.contains(tp)) {
            // The start takes all slots from their members, and a cancelled deferral gets keepers again.
            if partition.deferral.is_none_or(|deferral| deferral.keepers() == 0) {
                partition.deferral = boundary.as_ref();
                partition.holders.clear();
                partition.backlog = SlotSet::all();
            }
        }
        let roles = problem.roles();
        let layout = problem.lay_out(&roles, Extent::Even);
        let pools = problem.deferring_pools().into_iter();
        let members = pools.flat_map(|pool| pool.members);
        let idle = members.filter(|id| !layout.values().any(|holders| holders.contains_key(*id)));
        PlannedRoles {
            idle: idle.cloned().collect(),
            keepers: roles.keepers,
        }
    }
}
