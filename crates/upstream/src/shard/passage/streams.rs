//! Forwards the heartbeats of the streams protocol (KIP-1071).
//!
//! Kafka assigns tasks, not partitions, so such a group is never taken. Its copy only lists the members, as that of any
//! group without consumers does. By that list their commits pass, and a new owner knows that the group is in use.

use std::sync::atomic::Ordering;

use anabranch_core::Refused;
use anabranch_core::group::{JoinGroup, Observed, STREAMS};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::consumer::LEAVE;
use super::{Forwarder, UNAVAILABLE, await_commits, await_copies};
use crate::Failure;
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::description::is_unsupported;
use crate::shard::Host;
use crate::shard::group_lock::retriable;

/// Kafka's default. It runs only until a new owner has found that the group is passed through.
const SESSION_TIMEOUT_MS: i32 = 45_000;

/// Returns the error for a client whose request of the streams protocol got no response from Kafka.
pub fn streams_refusal(failure: &Failure) -> Refused {
    if is_unsupported(failure) {
        let text = format!(
            "the Kafka cluster behind this node lacks this request of the streams protocol: {failure}; \
             upgrade Kafka, or set group.protocol=classic"
        );
        return Refused::new(ErrorCode::UnsupportedVersion, text);
    }
    Refused::new(failure.code_or(UNAVAILABLE), failure.to_string())
}

fn fenced() -> Refused {
    Refused::new(
        ErrorCode::FencedMemberEpoch,
        "the member is not in the group: join with epoch 0",
    )
}

/// Sends a heartbeat in the client's version, or else as that client would send it to a Kafka with only version 0.
/// Such a Kafka rejects the offsets of tasks, and warm-up tasks, although its schema has those fields.
async fn send(
    cluster: &Cluster,
    version: i16,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, Failure> {
    let target = Target::Group(&request.group_id);
    match cluster
        .call(target, version..=version, request, 2 * TIMEOUT)
        .await
    {
        Err(failure) if version > 0 && is_unsupported(&failure) => {
            let older = StreamsGroupHeartbeatRequest {
                task_offsets: None,
                task_end_offsets: None,
                warmup_tasks: request.warmup_tasks.as_ref().map(|_| Vec::new()),
                ..request.clone()
            };
            cluster.call(target, 0..=0, &older, 2 * TIMEOUT).await
        }
        response => response,
    }
}

impl<H: Host> Forwarder<H> {
    /// Forwards a StreamsGroupHeartbeat under the client's own login, or else as the service account. Kafka creates the
    /// internal topics with the permissions of that login.
    ///
    /// # Errors
    /// The group is held, the member must join again, or Kafka has not responded.
    pub async fn streams_heartbeat(
        self,
        login: Option<&Cluster>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsGroupHeartbeatResponse, Refused> {
        let group = &request.group_id;
        let id = &request.member_id;
        let epoch = request.member_epoch;
        if epoch > 0 && !self.is_member(group, id) {
            return Err(fenced());
        }
        if self.entered.is_held() {
            return Err(self.refusal_while_held(group));
        }
        let _in_flight = (epoch == 0).then(|| self.begin_join());
        await_commits(&self.shard, group, self.caller.connection).await;
        let cluster = login.unwrap_or(&self.shard.locks.forwarding);
        let cluster = cluster.named(&self.caller.client_id);
        let response = send(&cluster, self.version, request).await;
        let response = response.map_err(|failure| streams_refusal(&failure))?;
        let _ = cluster.check(Target::Group(group), response.error_code);
        match self.check(group, id, response.error_code) {
            ErrorCode::None if epoch == LEAVE => self.forget(group, id),
            ErrorCode::None if epoch == 0 => {
                let join = JoinGroup {
                    group_id: group.clone(),
                    member_id: id.clone(),
                    instance_id: request.instance_id.clone(),
                    protocol_type: STREAMS.to_owned(),
                    session_timeout_ms: SESSION_TIMEOUT_MS,
                    ..JoinGroup::default()
                };
                self.change_members(group, Observed::Join(&self.caller, &join));
                // A new owner that does not know the member would make it drop its tasks.
                await_copies(&self.shard).await;
            }
            // Kafka's error for a group that a placeholder has made a classic one is fatal to clients.
            ErrorCode::GroupIdNotFound if epoch != 0 => return Err(fenced()),
            ErrorCode::GroupIdNotFound if self.may_be_locked(group).await => {
                return Err(retriable("the group is locked in Kafka".to_owned()));
            }
            _ => {}
        }
        Ok(response)
    }

    /// Returns why a member cannot join a held group. The error is final unless waiting helps.
    fn refusal_while_held(&self, group: &str) -> Refused {
        let fatal = |text| Refused::new(ErrorCode::GroupIdNotFound, text);
        self.shard.read(|node| {
            let groups = node.groups();
            if groups.has_members(group) && !groups.has_streams_members(group) {
                fatal(
                    "the group is not a streams group: it has members of another protocol; stop them, or choose another \
                     application.id",
                )
            } else if groups.brakes(group).suspends_any() {
                retriable("the group is suspended; its members wait for `anabranch group continue`".to_owned())
            } else if groups.has_own_state(group) && !self.entered.lock.is_forced.load(Ordering::Relaxed) {
                fatal(
                    "the group's former consumers have left a split, which the streams protocol cannot continue; let them \
                     finish it, or end it with `anabranch group release --force`, which repeats records",
                )
            } else {
                retriable("the group is moving to Kafka".to_owned())
            }
        })
    }
}
