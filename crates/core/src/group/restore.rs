//! Groups at the first start from a backup.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;

use super::coordinator::GroupCoordinator;
use super::hooks::Hooks;
use super::step::Step;

impl Step<'_> {
    /// Returns the error for a ConsumerGroupHeartbeat in a group that does not exist. Kafka's is fatal for clients, so once
    /// a restore may have lost the group, the member is made to join again.
    pub(super) fn missing_group_error(&self) -> ErrorCode {
        match self.topics.leader_epoch() {
            0 => ErrorCode::GroupIdNotFound,
            _ => ErrorCode::UnknownMemberId,
        }
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Removes all members of all groups, as the end of their sessions would.
    pub(crate) fn remove_all_members(&mut self, step: &mut Step<'_>) {
        for group in self.model.groups().keys().cloned().collect::<Vec<_>>() {
            self.remove_members_of(step, &group);
        }
    }

    /// Removes all members of one group.
    pub(crate) fn remove_members_of(&mut self, step: &mut Step<'_>, group: &str) {
        if self.barriers.contains_key(group) {
            self.empty_barrier(step, group);
        } else if let Some(consumer) = self.consumer(group) {
            let members: BTreeSet<String> = consumer.members.keys().cloned().collect();
            self.timers.cancel_group(group);
            self.remove_members(step, group, &members);
        }
    }
}
