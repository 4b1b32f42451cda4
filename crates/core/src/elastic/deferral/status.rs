//! Builds the reports of a deferral that is planned or running.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{PlannedRoles, slices_max};
use super::report::{DeferralMember, DeferralPartition, DeferralPhase, DeferralReport, DeferralRole};
use super::{Deferrals, Occasion, Start, Switchover};
use crate::elastic::MemberId;
use crate::elastic::layout::{
    Lags, boundaries, deferral_of, holders, partitions_of, stays, stored_keepers, topics_read,
};
use crate::elastic::ownership::Ownership;
use crate::elastic::steering::ReadPosition;
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;
use crate::ordering::Deferral;
use crate::slots::SlotSet;

/// Which sides a member holds slots of.
#[derive(Clone, Copy, Default)]
struct Sides {
    new: bool,
    backlog: bool,
    whole: bool,
}

/// Returns the report of a group, or `None` unless it defers or is starting to. It names no member that is waited for.
pub(crate) fn report(lags: Lags<'_>, deferrals: &Deferrals, needs_keepers: bool) -> Option<DeferralReport> {
    let group = lags.group;
    let switchover = deferrals.switchover(group.id);
    if let Some(start) = switchover.and_then(Switchover::start) {
        return Some(DeferralReport {
            phase: DeferralPhase::Starting,
            ..start.report(lags)
        });
    }
    let boundaries = boundaries(group);
    if boundaries.is_empty() {
        return None;
    }
    let keepers = stored_keepers(group, &boundaries);
    let is_read = group.members().next().is_some() && !group.brakes().is_suspended;
    let phase = if switchover.is_some_and(|switchover| matches!(switchover.occasion, Occasion::End)) {
        DeferralPhase::Ending
    } else if keepers == 0 {
        DeferralPhase::Cancelled
    } else if is_read && !boundaries.iter().all(|tp| has_keepers(group, *tp)) {
        DeferralPhase::Assigning
    } else {
        DeferralPhase::Running
    };
    let partitions = partitions(lags);
    Some(DeferralReport {
        phase,
        keepers,
        members: present_roles(group, lags.ownership, &partitions),
        partitions,
        slices_max: slices_max(group, lags.topics, boundaries.into_iter()),
        needs_keepers: keepers > 0 && is_read && needs_keepers,
        waits_for: None,
    })
}

impl Start {
    /// Returns the report of a dry run.
    pub(crate) fn report(&self, lags: Lags<'_>) -> DeferralReport {
        let Lags { group, topics, .. } = lags;
        let mut partitions = partitions(lags);
        for partition in partitions.iter_mut().filter(|it| self.lagging.contains(&it.key)) {
            partition.boundary = Some(topics.log_end(partition.key.0, partition.key.1));
            partition.backlog = std::mem::take(&mut partition.new_records);
        }
        let deferred = partitions.iter().filter(|it| it.boundary.is_some());
        let deferred = Vec::from_iter(deferred.map(|it| it.key));
        let mut report = DeferralReport {
            phase: DeferralPhase::Planned,
            keepers: self.keepers,
            members: Vec::new(),
            slices_max: slices_max(group, topics, deferred.into_iter()),
            partitions,
            needs_keepers: false,
            waits_for: None,
        };
        report.plan_roles(group, topics, &self.roles);
        report
    }
}

impl DeferralReport {
    /// Sets the roles of a plan. A member that shares no topic with a keeper reads as before.
    pub(crate) fn plan_roles(&mut self, group: GroupView<'_>, topics: &dyn Topics, roles: &PlannedRoles) {
        let keepers = &roles.keepers;
        let deferred = self.partitions.iter().filter(|it| it.boundary.is_some());
        let deferred = BTreeSet::<TopicId>::from_iter(deferred.map(|it| it.key.0));
        let mut kept = Vec::from_iter(deferred.into_iter().filter_map(|id| topics.by_id(id)));
        kept.retain(|topic| {
            let mut states = keepers.iter().filter_map(|id| group.member(id));
            states.any(|state| state.reads(*topic))
        });
        let members = group.members().map(|state| {
            let role = if roles.idle.contains(&state.member.member_id) && self.slices_max.is_some() {
                DeferralRole::Idle
            } else if keepers.contains(&state.member.member_id) {
                DeferralRole::Keeper
            } else if kept.iter().any(|topic| state.reads(*topic)) {
                DeferralRole::Backlog
            } else {
                DeferralRole::Both
            };
            DeferralMember {
                member_id: state.member.member_id.clone(),
                role,
            }
        });
        self.members = members.collect();
    }
}

fn partitions(lags: Lags<'_>) -> Vec<DeferralPartition> {
    let Lags { group, topics, .. } = lags;
    let all = partitions_of(topics, topics_read(group, topics)).map(|key| {
        let left = lags.counted(key);
        let position = (!group.is_split(key)).then(|| lags.position(key));
        let lag_max = match position {
            Some(unknown @ ReadPosition::Unknown { .. }) => Some(unknown.records_max(topics, key)),
            _ => None,
        };
        let is_unread = position == Some(ReadPosition::Unknown { reached: None });
        DeferralPartition {
            key,
            boundary: deferral_of(group, key).map(Deferral::boundary),
            backlog: left.backlog,
            new_records: if is_unread { 0 } else { left.new },
            lag_max: lag_max.filter(|records| *records > 0),
        }
    });
    all.collect()
}

/// Returns whether each slot of the new records is with a member that goes on reading it.
fn has_keepers(group: GroupView<'_>, tp: TopicPartition) -> bool {
    let mut read = SlotSet::empty();
    for id in group.owners(tp).into_iter().flatten() {
        if let Some((_, chain)) = group.held_chain(tp, id).filter(|_| stays(group, tp, id)) {
            read.insert_all(&chain.slots());
        }
    }
    deferral_of(group, tp).is_some_and(|deferral| deferral.freed().is_subset(&read))
}

fn present_roles(
    group: GroupView<'_>,
    ownership: &Ownership,
    partitions: &[DeferralPartition],
) -> Vec<DeferralMember> {
    let mut sides: BTreeMap<MemberId, Sides> = BTreeMap::new();
    for tp in partitions.iter().map(|partition| partition.key) {
        for (id, slots) in holders(group, ownership, tp) {
            let own = sides.entry(id).or_default();
            match deferral_of(group, tp) {
                Some(deferral) => {
                    own.new |= !slots.is_disjoint(deferral.freed());
                    own.backlog |= !slots.is_subset(deferral.freed());
                }
                None => own.whole = true,
            }
        }
    }
    let members = group.members().map(|state| {
        let id = &state.member.member_id;
        let own = sides.get(id).copied().unwrap_or_default();
        let role = match (own.new, own.backlog) {
            (true, true) => DeferralRole::Both,
            (true, false) => DeferralRole::Keeper,
            (false, true) => DeferralRole::Backlog,
            (false, false) if !own.whole => DeferralRole::Idle,
            (false, false) if ownership.is_keeper(group.id, id) => DeferralRole::Keeper,
            (false, false) => DeferralRole::Both,
        };
        DeferralMember {
            member_id: id.clone(),
            role,
        }
    });
    members.collect()
}
