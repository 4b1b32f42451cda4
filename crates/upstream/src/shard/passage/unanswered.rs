//! New members whose join has reached Kafka without a response reaching the node.
//!
//! Kafka lists such a member, and the copy does not. It must not pass for a direct one: a pod that is killed during a
//! rebalance would then keep its group from being suspended.

use std::collections::BTreeMap;

use anabranch_core::group::JoinGroup;
use tokio::time::Instant;

use crate::description::{DescribedMember, Description};

/// The instance id of each such member, or else its member id, and until when Kafka may keep it.
#[derive(Default)]
pub(super) struct UnansweredJoins(BTreeMap<String, Instant>);

fn name_of(join: &JoinGroup) -> &String {
    join.instance_id.as_ref().unwrap_or(&join.member_id)
}

impl UnansweredJoins {
    /// Notes that a join is about to be forwarded.
    pub(super) fn sent(&mut self, join: &JoinGroup, until: Instant) {
        if !name_of(join).is_empty() {
            self.0.insert(name_of(join).clone(), until);
        }
    }

    pub(super) fn answered(&mut self, join: &JoinGroup) {
        self.0.remove(name_of(join));
    }

    /// Forgets the members that Kafka does not have. Call it only while no join is in flight.
    pub(super) fn retain(&mut self, now: Instant, found: &Description) {
        let is_in_kafka = |name: &String| {
            let mut members = found.members.iter();
            members.any(|member| member.instance.as_ref().unwrap_or(&member.id) == name)
        };
        self.0.retain(|name, until| now < *until && is_in_kafka(name));
    }

    pub(super) fn includes(&self, member: &DescribedMember) -> bool {
        self.0
            .contains_key(member.instance.as_ref().unwrap_or(&member.id))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
