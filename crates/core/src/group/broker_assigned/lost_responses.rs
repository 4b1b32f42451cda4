//! Heartbeat responses that librdkafka never sees.
//!
//! librdkafka gives up on a ConsumerGroupHeartbeat after one heartbeat interval.
//! KIP-848 asks for a full request after a timeout, but librdkafka sends an ordinary one. Such a member would
//! never learn of the assignment in the lost response, and a new epoch in it would get the member fenced. So the broker
//! repeats the assignment in every response, which librdkafka ignores if it has it, and accepts the previous epoch.

use super::holds::is_built_on_librdkafka;
use crate::group::api::ConsumerHeartbeat;
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::Hooks;
use crate::group::state::MemberState;
use crate::group::topics::Topics;

/// Kafka's default of `group.consumer.heartbeat.interval.ms`.
const KAFKAS_INTERVAL_MS: i32 = 5_000;

impl<H: Hooks> GroupCoordinator<H> {
    /// Returns a member's heartbeat interval in milliseconds, which should be no more than `wanted_ms`.
    ///
    /// librdkafka gets Kafka's default unless the operator has set one. If responses took longer than a shorter interval,
    /// it would see none, not even one that restores the interval.
    pub(super) fn interval_ms(&self, topics: &dyn Topics, (group, id): (&str, &str), wanted_ms: i32) -> i32 {
        let timings = self.timings(group);
        let configured_ms = timings.heartbeat_interval_ms;
        if self
            .member(group, id)
            .is_some_and(MemberState::may_lose_responses)
        {
            return match topics.has_default_heartbeat_interval(group) {
                true => KAFKAS_INTERVAL_MS
                    .min(timings.session_timeout_ms / 3)
                    .max(configured_ms),
                false => configured_ms,
            };
        }
        self.hooks
            .heartbeat_interval_ms(self.model.view(group), topics, configured_ms)
            .min(wanted_ms)
    }
}

impl MemberState {
    /// Returns whether the member's library goes on after a lost response as if nothing had changed.
    pub(super) fn may_lose_responses(&self) -> bool {
        !self.member.is_classic()
            && self
                .member
                .client
                .software
                .as_ref()
                .is_some_and(is_built_on_librdkafka)
    }

    /// Returns whether a heartbeat without news shows that the member has missed the response that raised its epoch.
    /// That is safe to repeat: an epoch rises only when the member has nothing to revoke.
    pub(super) fn has_lost_epoch(&self, request: &ConsumerHeartbeat) -> bool {
        self.may_lose_responses()
            && request.member_epoch == self.current.previous_epoch
            && (1..self.current.epoch).contains(&request.member_epoch)
            && request.instance_id == self.member.instance_id
            && request.owned.is_none()
            && request.topic_names.is_none()
            && request.topic_regex.is_none()
    }
}
