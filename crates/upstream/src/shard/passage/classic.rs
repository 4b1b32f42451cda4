//! Forwards the requests of the classic group protocol.
//!
//! Each join also lists the placeholder's assignor, as its last choice. Kafka admits a member only if all others list
//! one of its assignors. So it admits the placeholder exactly when the group has no direct member, and none after it.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_core::group::protocol::{Subscription, encode_subscription, without_topic};
use anabranch_core::group::{Assignor, JoinGroup, Observed};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::join_group::JoinGroupRequestProtocol;
use anabranch_wire::msg::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};

use super::{Forwarder, NO_GENERATION, UNAVAILABLE, observe};
use crate::cluster::TIMEOUT;
use crate::description::{self, DescribedMember};
use crate::shard::Host;
use crate::shard::group_lock::REFUSAL_TIME;

/// Kafka's default of `max.poll.interval.ms`. Other members may hold up a rebalance for so long.
const USUAL_REBALANCE_MS: i32 = 300_000;

fn rebalance_time(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.max(USUAL_REBALANCE_MS).unsigned_abs().into()) + 2 * TIMEOUT
}

fn rejected_join(error: ErrorCode, member_id: String) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: error.code(),
        member_id,
        protocol_name: Some(String::new()),
        ..Default::default()
    }
}

fn owns_partitions(join: &JoinGroup) -> bool {
    let subscription = join
        .protocols
        .first()
        .and_then(|(_, metadata)| Subscription::parse(metadata).ok());
    join.protocol_type == "consumer"
        && subscription.is_some_and(|one| one.owned.iter().any(|(_, partitions)| !partitions.is_empty()))
}

impl<H: Host> Forwarder<H> {
    /// Returns whether a member has an assignor in common with the others here, apart from the placeholder's.
    fn shares_assignor(&self, join: &JoinGroup) -> bool {
        let mut common = BTreeSet::from_iter(join.protocols.iter().map(|(name, _)| name));
        self.shard.read(|node| {
            let consumer = node
                .groups()
                .groups()
                .get(&join.group_id)
                .and_then(|group| group.consumer());
            let members = consumer
                .into_iter()
                .flat_map(|consumer| consumer.members.values());
            let others = members.filter(|state| state.member.member_id != join.member_id);
            for classic in others.filter_map(|state| state.member.classic.as_ref()) {
                common.retain(|name| classic.protocols.contains(name));
            }
        });
        !common.is_empty()
    }

    /// Returns whether a member was removed here, and joins with the partitions that it had. That is true only once.
    fn take_unnoticed_removal(&self, join: &JoinGroup) -> bool {
        owns_partitions(join)
            && !self.is_member(&join.group_id, &join.member_id)
            && self.passage().verified.remove(&join.member_id)
    }

    /// Forwards a JoinGroup.
    pub async fn join(self, mut request: JoinGroupRequest) -> JoinGroupResponse {
        let (_in_flight, own) = (self.begin_join(), self.shard.settings.placeholder_name());
        let letters = self
            .shard
            .read(|node| node.share_settings(&request.group_id).dead_letter_topic);
        if let Some(letters) = letters.filter(|_| request.protocol_type == "consumer") {
            for protocol in &mut request.protocols {
                if let Some(shortened) = without_topic(&protocol.metadata, &letters) {
                    protocol.metadata = shortened;
                }
            }
        }
        let protocols = request.protocols.iter();
        let mut join = JoinGroup {
            version: self.version,
            group_id: request.group_id.clone(),
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            member_id: request.member_id.clone(),
            instance_id: request.group_instance_id.clone(),
            protocol_type: request.protocol_type.clone(),
            protocols: Vec::from_iter(protocols.map(|one| (one.name.clone(), one.metadata.clone()))),
        };
        let is_known = |(name, _): &(String, _)| Assignor::of_protocol(name).is_some();
        if join.protocol_type == "consumer"
            && join.protocols.first().is_some_and(is_known)
            && self.shares_assignor(&join)
        {
            request.protocols.push(JoinGroupRequestProtocol {
                name: own.clone(),
                metadata: encode_subscription(std::iter::empty()),
            });
        }
        let (group, time) = (&request.group_id, rebalance_time(request.rebalance_timeout_ms));
        if !self.is_member(group, &join.member_id) && !owns_partitions(&join) {
            self.passage().unanswered.sent(&join, self.shard.now() + 2 * time);
        }
        let response = match self.send_interruptible(group, &request, time).await {
            Ok(response) => response,
            Err(failure) => return rejected_join(failure.code_or(UNAVAILABLE), join.member_id),
        };
        self.passage().unanswered.answered(&join);
        let error = self.check(group, &join.member_id, response.error_code);
        if error == ErrorCode::InconsistentGroupProtocol && self.may_be_locked(group).await {
            self.shard.runtime.wait(REFUSAL_TIME).await;
            return rejected_join(ErrorCode::CoordinatorLoadInProgress, join.member_id);
        }
        if !error.is_ok() {
            return response;
        }
        join.member_id.clone_from(&response.member_id);
        let has_assignor = response.protocol_name != Some(own);
        if !has_assignor && !self.shares_assignor(&join) {
            // Without the added assignor Kafka would have rejected the member. Its session ends it at the latest.
            let member = DescribedMember {
                id: join.member_id,
                instance: join.instance_id,
                assignment: Vec::new(),
            };
            let _ = description::remove(&self.shard.locks.cluster, group, &[&member]).await;
            return rejected_join(ErrorCode::InconsistentGroupProtocol, String::new());
        }
        // Its positions may be among records that Kafka has lost. It drops them when its SyncGroup fails.
        if has_assignor && self.take_unnoticed_removal(&join) {
            return response;
        }
        self.change_members(group, Observed::Join(&self.caller, &join));
        self.passage().verified.insert(join.member_id.clone());
        self.passage().rejoining.remove(&join.member_id);
        if has_assignor {
            return response;
        }
        self.may_be_locked(group).await;
        self.shard.runtime.wait(REFUSAL_TIME).await;
        rejected_join(ErrorCode::CoordinatorLoadInProgress, join.member_id)
    }

    /// Forwards a SyncGroup.
    pub async fn sync(self, mut request: SyncGroupRequest) -> SyncGroupResponse {
        let (group, member_id) = (&request.group_id, &request.member_id);
        if !self.is_member(group, member_id) {
            request.generation_id = NO_GENERATION;
        }
        let response = self.send_interruptible(group, &request, rebalance_time(0)).await;
        let response = response.unwrap_or_else(|_| SyncGroupResponse {
            error_code: UNAVAILABLE.code(),
            ..Default::default()
        });
        if self.check(group, member_id, response.error_code).is_ok() {
            let (generation, assignment) = (request.generation_id, &response.assignment);
            observe(
                &self.shard,
                group,
                Observed::Sync {
                    member_id,
                    generation,
                    assignment,
                },
            );
            self.await_first_assignment(group, member_id).await;
        }
        response
    }

    /// Forwards a Heartbeat.
    pub async fn heartbeat(self, mut request: HeartbeatRequest) -> HeartbeatResponse {
        let (group, member_id) = (&request.group_id, &request.member_id);
        let is_member = self.is_member(group, member_id);
        if !is_member {
            request.generation_id = NO_GENERATION;
        }
        let response = self.send(group, &request, TIMEOUT).await;
        let mut response = response.unwrap_or_else(|_| HeartbeatResponse {
            error_code: UNAVAILABLE.code(),
            ..Default::default()
        });
        match self.check(group, member_id, response.error_code) {
            ErrorCode::IllegalGeneration | ErrorCode::FencedInstanceId => {}
            // A member that was removed here must stop even if Kafka cannot be reached.
            _ if !is_member => response.error_code = ErrorCode::UnknownMemberId.code(),
            ErrorCode::None if self.passage().rejoining.contains(member_id) => {
                response.error_code = ErrorCode::RebalanceInProgress.code();
            }
            ErrorCode::None => {
                observe(&self.shard, group, Observed::Heartbeat(&self.caller, member_id));
                let epoch = self.member(group, member_id, |state| state.current.epoch);
                let verified = &mut self.passage().verified;
                if epoch.is_none_or(|epoch| epoch == request.generation_id) {
                    verified.insert(member_id.clone());
                } else if !verified.contains(member_id) {
                    // The former owner has not journaled the member's assignment.
                    response.error_code = ErrorCode::RebalanceInProgress.code();
                }
            }
            _ => {}
        }
        response
    }

    /// Forwards a LeaveGroup.
    pub async fn leave(self, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let group = &request.group_id;
        let response = self.send(group, &request, 2 * TIMEOUT).await;
        let response = response.unwrap_or_else(|failure| LeaveGroupResponse {
            error_code: failure.code_or(UNAVAILABLE).code(),
            ..Default::default()
        });
        if self.check(group, &request.member_id, response.error_code).is_ok() {
            let left = response.members.iter().filter(|one| one.error_code == 0);
            for member_id in left.map(|one| &one.member_id).chain([&request.member_id]) {
                self.forget(group, member_id);
            }
        }
        response
    }
}
