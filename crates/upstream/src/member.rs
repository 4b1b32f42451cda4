//! A static member of a group in Kafka's classic protocol, with a protocol of our own.

use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::join_group::JoinGroupRequestProtocol;
use anabranch_wire::msg::leave_group::MemberIdentity;
use anabranch_wire::msg::sync_group::SyncGroupRequestAssignment;
use anabranch_wire::msg::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use bytes::Bytes;

use crate::Failure;
use crate::apis;
use crate::cluster::{Cluster, TIMEOUT, Target};

/// How long Kafka waits for the other members in a rebalance.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(6);

/// Longer than that, and than any usual `group.initial.rebalance.delay.ms`.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Member {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) group: String,
    pub(crate) instance: String,
    pub(crate) protocol_type: &'static str,
    pub(crate) protocol: String,
    pub(crate) session: Duration,
    /// Empty before the first join.
    pub(crate) id: String,
    pub(crate) generation: i32,
}

impl Member {
    pub(crate) fn target(&self) -> Target<'_> {
        Target::Group(&self.group)
    }

    /// Checks an error code. A member that Kafka no longer knows joins as a new one next time.
    pub(crate) fn check(&mut self, code: i16) -> Result<(), Failure> {
        if code == ErrorCode::UnknownMemberId.code() || code == ErrorCode::FencedInstanceId.code() {
            self.id.clear();
        }
        self.cluster.check(self.target(), code)
    }

    /// Joins. Without an id it replaces whichever member has its instance id.
    pub(crate) async fn join(&mut self, metadata: Bytes) -> Result<JoinGroupResponse, Failure> {
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: self.session.as_millis() as i32,
            rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis() as i32,
            member_id: self.id.clone(),
            group_instance_id: Some(self.instance.clone()),
            protocol_type: self.protocol_type.to_owned(),
            protocols: vec![JoinGroupRequestProtocol {
                name: self.protocol.clone(),
                metadata,
            }],
            reason: None,
        };
        let response = self
            .cluster
            .call(self.target(), apis::JOIN_GROUP, &request, JOIN_TIMEOUT)
            .await?;
        self.check(response.error_code)?;
        (self.id, self.generation) = (response.member_id.clone(), response.generation_id);
        Ok(response)
    }

    /// Sends the assignments, if it is the leader, and returns its own.
    pub(crate) async fn sync(&mut self, assignments: Vec<(String, Bytes)>) -> Result<Bytes, Failure> {
        let assignment = |(member_id, assignment)| SyncGroupRequestAssignment {
            member_id,
            assignment,
        };
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: Some(self.instance.clone()),
            protocol_type: Some(self.protocol_type.to_owned()),
            protocol_name: Some(self.protocol.clone()),
            assignments: assignments.into_iter().map(assignment).collect(),
        };
        let response = self
            .cluster
            .call(self.target(), apis::SYNC_GROUP, &request, JOIN_TIMEOUT)
            .await?;
        self.check(response.error_code)?;
        Ok(response.assignment)
    }

    pub(crate) async fn heartbeat(&mut self, timeout: Duration) -> Result<(), Failure> {
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: Some(self.instance.clone()),
        };
        let response = self
            .cluster
            .call(self.target(), apis::HEARTBEAT, &request, timeout)
            .await?;
        self.check(response.error_code)
    }

    /// Leaves. It names its id, so that it cannot remove a successor.
    pub(crate) async fn leave(&mut self) -> Result<(), Failure> {
        if self.id.is_empty() {
            return Ok(());
        }
        let request = LeaveGroupRequest {
            group_id: self.group.clone(),
            members: vec![MemberIdentity {
                member_id: self.id.clone(),
                group_instance_id: Some(self.instance.clone()),
                reason: None,
            }],
            ..Default::default()
        };
        let response = self
            .cluster
            .call(self.target(), apis::LEAVE_GROUP, &request, TIMEOUT)
            .await?;
        self.check(response.error_code)?;
        self.id.clear();
        Ok(())
    }
}
