//! Keeps a backlog from delaying the quiet partitions of its group.
//!
//! A group *mixes* at first: a member reads slices of a backlog beside its quiet partitions, and `delivery` keeps its
//! queue short. That rests on an estimate of its speed. Where the estimate fails or cannot be checked, the group
//! *separates* until the backlog is gone: *keepers* read the quiet partitions, and *helpers* the backlog. A member that
//! still has both gets no records of its slices meanwhile.
//!
//! - Here: what a planning round reads for that, and what it does with the result.
//! - `review`: the state of one group, and the pure function that decides.
//! - `holdings`: what each member holds.
//! - `backlogs`: which partitions have a backlog.
//! - `round`: both together.
//! - `harm`: whether the group has to separate.
//! - `phase`: for how long that holds.
//! - `choice`: who the keepers are, and what each gets. The planner makes the moves.
//! - `mixing`: members that cannot be separated.
//! - `long_queues`: members that get a quiet partition in a group that mixes.
//!
//! All moments are monotonic milliseconds.

mod backlogs;
mod choice;
mod harm;
mod holdings;
mod long_queues;
mod mixing;
mod phase;
mod review;
mod round;
mod separation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub(super) use review::Keepers;
pub use separation::{Separation, SeparationCause};

use super::Control;
use crate::elastic::Snapshot;
use crate::elastic::delivery::Delivery;
use crate::elastic::gate::Authority;
use crate::elastic::ownership::Ownership;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::TopicId;
use holdings::holdings;
use mixing::STRICTLY_WITHHELD_MS_MAX;
use round::Circumstances;

impl Control {
    /// Decides on the keepers in a planning round, and tells the planner and `delivery` the result.
    pub(crate) fn review_keepers(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        delivery: &mut Delivery,
        snapshot: &mut Snapshot,
        is_drill: bool,
    ) -> Rebalance {
        let Some(state) = self.groups.get_mut(group.id) else {
            return Rebalance::NotNeeded;
        };
        let circumstances = circumstances(group, ownership, delivery, snapshot, is_drill);
        let holdings = holdings(group, ownership, &self.traffic, snapshot);
        let mut review = state.keepers.review(snapshot, &holdings, &circumstances);
        if let Some(member_id) = review.mixes_against_setting {
            group.warn(format!(
                "{member_id} gets a backlog beside its quiet partitions although elastic.quiet.wait.ms is 0, because \
                 neither could be moved for {} s; it may have paused a partition",
                STRICTLY_WITHHELD_MS_MAX / 1_000
            ));
        }
        let backlogs = review.roles.backlogs.iter();
        let with_siblings = backlogs.flat_map(|tp| ownership.siblings().of(group.id, *tp));
        review.limits.backlogs.extend(with_siblings);
        delivery.set_quiet_limits(group.id, review.limits);
        if review.roles.backlogs.is_empty() {
            state.standing.backlogs_ended(snapshot.now.mono_ms);
        }
        snapshot.memory.roles = review.roles;
        let mut rebalance = Rebalance::NotNeeded;
        for slice in state.gate.admit(snapshot, Authority::Broker, review.long_queues) {
            group.notice(format!(
                "{} gets a quiet partition, so its slice of partition {} is revoked once to empty its queue",
                slice.member_id, slice.tp.1
            ));
            rebalance |= ownership.assign_again(group, &slice);
        }
        rebalance
    }

    /// Returns the keepers of a group, if it has any.
    pub(crate) fn separation(&self, group: &str) -> Option<&Separation> {
        self.groups.get(group)?.keepers.separation()
    }

    /// Returns whether the latest planning round found a backlog in a partition. Of siblings, name the first.
    pub(crate) fn has_backlog(&self, group: &str, tp: TopicPartition) -> bool {
        self.groups
            .get(group)
            .is_some_and(|state| state.keepers.has_backlog(tp))
    }

    /// Forgets the keepers of a group in which nothing can be split.
    pub(crate) fn forget_keepers(&mut self, group: &str) {
        if let Some(state) = self.groups.get_mut(group) {
            state.keepers = Keepers::default();
        }
    }
}

fn circumstances(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    delivery: &mut Delivery,
    snapshot: &Snapshot,
    is_drill: bool,
) -> Circumstances {
    let poll_gaps_ms = snapshot.members.keys().filter_map(|id| {
        let estimator = delivery.estimators.get(group.id, id)?;
        Some((id.clone(), estimator.poll_gaps.longest_ms(snapshot.now.mono_ms)?))
    });
    let members = group.view().members().map(|state| &state.member);
    let cooperative = members.filter(|member| member.is_cooperative());
    Circumstances {
        waits_ms: quiet_waits_ms(group, ownership, snapshot),
        poll_gaps_ms: poll_gaps_ms.collect(),
        costs: delivery.estimators.costs(group.id),
        cooperative: cooperative.map(|member| member.member_id.clone()).collect(),
        withheld: delivery.take_withheld(group.id),
        is_drill,
    }
}

fn quiet_waits_ms(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    snapshot: &Snapshot,
) -> BTreeMap<TopicId, u64> {
    let is_read = |topic: &&TopicId| {
        snapshot
            .members
            .values()
            .any(|member| member.topics.contains(topic))
    };
    let waits_ms = snapshot.topics.keys().filter(is_read).filter_map(|topic| {
        let siblings = ownership.siblings().of(group.id, (*topic, 0)).into_iter();
        let waits_ms = siblings.map(|(topic, _)| group.topics().quiet_wait_ms(group.id, topic));
        Some((*topic, waits_ms.min()?))
    });
    waits_ms.collect()
}
