//! When a classic member of a broker-assigned group has to join again.

use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::Hooks;
use crate::group::step::Step;
use crate::group::timers::{NEVER, TimerKey, TimerKind};
use crate::group::topics::Topics;
use crate::ids::TopicId;

impl<H: Hooks> GroupCoordinator<H> {
    /// Whether the group waits for a classic member to rejoin, for a move or to get its client leader back. A late
    /// member stays late until it rejoins, also if its move was undone: nothing else shows the end of its batch.
    pub(super) fn blocks_rebalance(&self, topics: &dyn Topics, group: &str, member_id: &str) -> bool {
        let rejoin = TimerKey::new(group, member_id, TimerKind::Rejoin);
        self.must_rejoin(group, member_id)
            || self.delays_hand_back(topics, group, member_id)
            || self.timers.get(&rejoin) == Some(NEVER)
    }

    /// Returns whether the heartbeat of a member of either protocol leaves a change of its assignment for later.
    pub(super) fn is_postponed(&mut self, step: &mut Step<'_>, group: &str, member_id: &str) -> bool {
        self.must_rejoin(group, member_id)
            && self.with_hooks(step, group, |hooks, group| {
                hooks.defers_rejoin(group.view(), member_id, group.now().mono_ms)
                    || hooks.postpones_assignment(group, member_id)
            })
    }

    /// Returns whether a silent member has until its deadline for SyncGroup.
    pub(in crate::group) fn is_sync_awaited(&self, group: &str, member_id: &str) -> bool {
        self.timers
            .get(&TimerKey::new(group, member_id, TimerKind::Sync))
            .is_some_and(|at_ms| at_ms != NEVER)
            && self.hooks.awaits_sync(self.model.view(group), member_id)
    }

    /// Whether a member has to catch up with the group's epoch, so that a client can lead the group again.
    fn delays_hand_back(&self, topics: &dyn Topics, group: &str, member_id: &str) -> bool {
        let epoch = self.member(group, member_id).map(|state| state.current.epoch);
        epoch != self.consumer(group).map(|consumer| consumer.epoch) && self.wants_leader(topics, group)
    }

    /// Whether a classic member has to rejoin: it must give something up, or what it waits for has become free. A
    /// member whose assignment stays as it is is left alone, however often the epoch grows.
    pub(in crate::group) fn must_rejoin(&self, group: &str, member_id: &str) -> bool {
        let Some(state) = self.member(group, member_id) else {
            return false;
        };
        let (current, target) = (&state.current, &state.target);
        let wanted = |topic: &TopicId, partition: &i32| {
            target
                .get(topic)
                .is_some_and(|partitions| partitions.contains(partition))
        };
        // Eager members stop for a rejoin, so one that has work waits until everything it is to get is free.
        let takes_part = state.member.is_cooperative() || current.assigned.is_empty();
        let gives_up = !current.revoking.is_empty()
            || current
                .assigned
                .iter()
                .any(|(topic, held)| held.keys().any(|p| !wanted(topic, p)));
        let lacking = || {
            target.iter().flat_map(|(topic, partitions)| {
                let held = current.assigned.get(topic);
                let lacks = move |partition: &&i32| !held.is_some_and(|held| held.contains_key(partition));
                partitions
                    .iter()
                    .filter(lacks)
                    .map(move |partition| (*topic, *partition))
            })
        };
        let view = self.model.view(group);
        let is_free = |key| self.hooks.may_take(view, key, member_id);
        let gains = if takes_part {
            lacking().any(is_free)
        } else {
            let is_with_late_member = |key| {
                let mut owners = view.owners(key).into_iter().flatten();
                owners.any(|owner| self.is_late(group, owner))
            };
            lacking().any(is_free) && lacking().all(|key| is_free(key) || is_with_late_member(key))
        };
        gives_up || gains
    }
}
