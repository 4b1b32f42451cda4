//! Whole partitions that the planner has placed by load.
//!
//! The assignor balances the number of partitions. When the planner finds that members have unequal work, it moves
//! a partition, which then stays with its new member whatever the assignor says. The placement ends when the
//! member leaves, unsubscribes or shares the partition, or when the topic goes to queue mode. Placements are
//! volatile: after a restart the next epoch balances by number again, and the planner decides again.
//!
//! Groups whose assignor keeps partitions together (range) or fixes their order are left alone, except that quiet
//! partitions go to keepers while another is split. Such a placement remembers the member to which it returns.

use std::collections::BTreeSet;

use crate::elastic::partition_map::PartitionMap;
use crate::group::assign::{Assignor, Plan, Problem};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Partitions;
use crate::ids::TopicId;

/// The member with which each partition was placed.
#[derive(Debug, Default)]
pub(super) struct Placements {
    members: PartitionMap<String>,
    /// The member that would have each partition that was moved to a keeper.
    homes: PartitionMap<String>,
}

impl Placements {
    pub(super) fn place(&mut self, group: &str, tp: TopicPartition, member_id: &str) {
        member_id.clone_into(self.members.get_or_default(group, tp));
    }

    /// Notes whom a partition leaves for a keeper, unless it comes from another keeper.
    pub(super) fn leaves_home(&mut self, group: &str, tp: TopicPartition, member_id: &str) {
        if self.home(group, tp).is_none() {
            member_id.clone_into(self.homes.get_or_default(group, tp));
        }
    }

    pub(super) fn forget_home(&mut self, group: &str, tp: TopicPartition) {
        self.homes.remove(group, tp);
    }

    pub(super) fn home(&self, group: &str, tp: TopicPartition) -> Option<&String> {
        self.homes.get(group, tp)
    }

    pub(super) fn has_group(&self, group: &str) -> bool {
        self.members.has_group(group)
    }

    pub(super) fn is_placed_with(&self, group: &str, tp: TopicPartition, member_id: &str) -> bool {
        self.members.get(group, tp).is_some_and(|id| id == member_id)
    }

    /// Moves the placed partitions to their members in an assignment, and drops the placements that have ended.
    /// In a group that `defers` they hold whatever its assignor.
    pub(super) fn apply(
        &mut self,
        group: GroupView<'_>,
        problem: &Problem,
        assignment: &mut Plan,
        defers: bool,
    ) {
        if !self.members.has_group(group.id) {
            return;
        }
        let by_load = places_by_load(group);
        let has_split = super::sharers::shared(group).next().is_some();
        let mut moves = Vec::new();
        let queued = problem.topics.iter().filter(|topic| topic.is_queued);
        let queued: BTreeSet<TopicId> = queued.map(|topic| topic.id).collect();
        self.members.retain(group.id, |(topic, partition), member_id| {
            let member = problem.members.get(member_id);
            let subscribes = member.is_some_and(|member| member.topics.contains(&topic));
            let chosen = assignment
                .iter()
                .find(|(_, assigned)| has(assigned, (topic, partition)));
            let chosen = chosen.map(|(id, _)| id.clone()).filter(|id| id != member_id);
            let tp = (topic, partition);
            // One that is on its way home stays placed, so that its handover can be followed.
            let is_away = self.homes.get(group.id, tp).is_some()
                || (chosen.is_none() && !group.is_owner(tp, member_id));
            let may_place = by_load || defers || (has_split && is_away);
            let is_kept = may_place && subscribes && !queued.contains(&topic) && take_out(assignment, tp);
            if !is_kept || (!by_load && chosen.is_none()) {
                self.homes.remove(group.id, tp);
            } else if let Some(chosen) = chosen.as_ref().filter(|_| !by_load) {
                chosen.clone_into(self.homes.get_or_default(group.id, tp));
            }
            if is_kept {
                let assigned = assignment.entry(member_id.clone()).or_default();
                assigned.entry(topic).or_default().insert(partition);
                moves.extend(chosen.filter(|_| by_load).map(|from| (from, member_id.clone())));
            }
            is_kept
        });
        // The assignor may have evened out the same two members by another partition. With both, they would only swap roles.
        for (from, to) in moves {
            let previous = problem.members.get(&from).into_iter().flat_map(|member| {
                member
                    .previous
                    .iter()
                    .filter(|(topic, _)| member.topics.contains(topic) && !queued.contains(topic))
            });
            let mut previous =
                previous.flat_map(|(topic, all)| all.iter().map(|partition| (*topic, *partition)));
            let is_second = |tp: &TopicPartition| {
                self.members.get(group.id, *tp).is_none()
                    && assignment.get(&to).is_some_and(|assigned| has(assigned, *tp))
            };
            if let Some(tp) = previous.find(is_second) {
                take_out(assignment, tp);
                assignment
                    .entry(from)
                    .or_default()
                    .entry(tp.0)
                    .or_default()
                    .insert(tp.1);
            }
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.members.remove_group(group);
        self.homes.remove_group(group);
    }
}

fn has(assigned: &Partitions, (topic, partition): TopicPartition) -> bool {
    assigned
        .get(&topic)
        .is_some_and(|partitions| partitions.contains(&partition))
}

/// Removes a partition from an assignment. Returns whether a member had it.
pub(super) fn take_out(assignment: &mut Plan, (topic, partition): TopicPartition) -> bool {
    assignment.values_mut().any(|assigned| {
        let had_it = assigned
            .get_mut(&topic)
            .is_some_and(|partitions| partitions.remove(&partition));
        if had_it {
            assigned.retain(|_, partitions| !partitions.is_empty());
        }
        had_it
    })
}

/// Returns whether the planner may place whole partitions of a group.
pub(in crate::elastic) fn places_by_load(group: GroupView<'_>) -> bool {
    group.assignor() == Assignor::Sticky
}

/// Returns the member that is to own a partition whole, and whether the partition is still moving.
pub(in crate::elastic) fn whole_owner(group: GroupView<'_>, tp: TopicPartition) -> (Option<String>, bool) {
    let mut members = group
        .consumer()
        .into_iter()
        .flat_map(|consumer| &consumer.members);
    let target = members.find(|(_, state)| {
        state
            .target
            .get(&tp.0)
            .is_some_and(|target| target.contains(&tp.1))
    });
    let owners = group.owners(tp);
    match target {
        // It is about to be split, and in the targets of its receivers.
        Some(_) if group.sharers(tp).is_some_and(|sharers| sharers.len() > 1) && owners.is_some() => {
            (owners.and_then(BTreeSet::first).cloned(), true)
        }
        Some((id, _)) => {
            let has_it = owners.is_some_and(|owners| owners.len() == 1 && owners.contains(id));
            (Some(id.clone()), !has_it)
        }
        None => (
            owners.and_then(|owners| owners.first()).cloned(),
            owners.is_some(),
        ),
    }
}
