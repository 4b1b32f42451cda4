//! Heartbeat responses that librdkafka never sees.
//!
//! librdkafka gives up on a ConsumerGroupHeartbeat after one heartbeat interval, and the broker shortens that interval in
//! elastic groups. KIP-848 asks for a full request after a timeout, but librdkafka sends an ordinary one. Such a member would
//! never learn of the assignment in the lost response, and a new epoch in it would get the member fenced. So the broker
//! repeats the assignment in every response, which librdkafka ignores if it has it, and accepts the previous epoch.

use super::holds::is_built_on_librdkafka;
use crate::group::api::ConsumerHeartbeat;
use crate::group::state::MemberState;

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
