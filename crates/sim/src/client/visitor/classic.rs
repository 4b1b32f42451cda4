//! The classic group protocol of a member of the moving group.

use anabranch_core::group::protocol::{Subscription, decode_assignment, encode_assignment};
use anabranch_core::group::{Heartbeat, JoinAnswer, JoinGroup, LeaveGroup, Leaver, SyncGroup};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::{ConsumerProtocolSubscription, TopicPartition};
use bytes::Bytes;

use super::{HEARTBEAT_MS, Membership, Position};
use crate::client::member::{REBALANCE_MS, SESSION_MS};
use crate::message::{Answer, Request};
use crate::oracle::moves::{GROUP, PARTITION, Protocol, TOPIC};
use crate::run::Ctx;

/// The group request that is due.
#[derive(Debug, Default)]
pub(super) enum Stage {
    #[default]
    Join,
    /// With the leader's assignments.
    Sync(Vec<(String, Bytes)>),
    Heartbeat,
}

/// Gives the partition to any member, or to none while another one owns it.
fn assign(ctx: &mut Ctx<'_>, joined: &JoinAnswer) -> Vec<(String, Bytes)> {
    let owns = |metadata| Subscription::parse(metadata).is_ok_and(|one| !one.owned.is_empty());
    let owner = joined.members.iter().find(|member| owns(&member.metadata));
    let chosen = match owner {
        Some(_) => owner.filter(|_| ctx.world.rng.percent(60)),
        None => ctx.world.rng.pick(&joined.members),
    };
    Vec::from_iter(joined.members.iter().map(|member| {
        let own = (Some(member) == chosen).then(|| (TOPIC.to_owned(), vec![PARTITION.1]));
        (member.member_id.clone(), encode_assignment(own.as_slice()))
    }))
}

impl Membership {
    pub(super) fn classic_request(&mut self, protocol: Protocol, instance_id: Option<String>) -> Request {
        let (group_id, member_id, generation_id) = (GROUP.to_owned(), self.id.clone(), self.epoch);
        match &self.stage {
            _ if self.epoch < 0 => Request::Leave(LeaveGroup {
                group_id,
                members: vec![Leaver {
                    member_id,
                    instance_id,
                }],
            }),
            Stage::Heartbeat => Request::Heartbeat(Heartbeat {
                group_id,
                generation_id,
                member_id,
                instance_id,
            }),
            Stage::Sync(assignments) => Request::Sync(SyncGroup {
                group_id,
                generation_id,
                member_id,
                instance_id,
                assignments: assignments.clone(),
                ..SyncGroup::default()
            }),
            Stage::Join => {
                if protocol == Protocol::Eager {
                    self.set_assigned(false);
                }
                let owned = (self.position != Position::Unassigned).then(|| TopicPartition {
                    topic: TOPIC.to_owned(),
                    partitions: vec![PARTITION.1],
                });
                let subscription = ConsumerProtocolSubscription {
                    topics: vec![TOPIC.to_owned()],
                    owned_partitions: Vec::from_iter(owned),
                    ..Default::default()
                };
                let metadata = subscription.to_bytes(1).expect("the topic's name is short");
                Request::Join(JoinGroup {
                    version: 9,
                    group_id,
                    session_timeout_ms: SESSION_MS,
                    rebalance_timeout_ms: REBALANCE_MS,
                    member_id,
                    instance_id,
                    protocol_type: "consumer".to_owned(),
                    protocols: Vec::from_iter(protocol.assignor().map(|name| (name.to_owned(), metadata))),
                })
            }
        }
    }

    /// Takes the response to a JoinGroup, a SyncGroup or a Heartbeat. Returns whether it is a success.
    pub(super) fn classic_response(&mut self, ctx: &mut Ctx<'_>, answer: &Answer, sent_ms: u64) -> bool {
        let error = match answer {
            Answer::Joined(joined) => joined.error,
            Answer::Synced(synced, _) => synced.error,
            Answer::Heartbeat(error) => *error,
            _ => return false,
        };
        match (error, answer) {
            (ErrorCode::MemberIdRequired, Answer::Joined(joined)) => self.id.clone_from(&joined.member_id),
            (ErrorCode::None, Answer::Joined(joined)) => {
                (self.id, self.epoch) = (joined.member_id.clone(), joined.generation_id);
                self.stage = Stage::Sync(if joined.skip_assignment {
                    Vec::new()
                } else {
                    assign(ctx, joined)
                });
            }
            (ErrorCode::None, Answer::Synced(synced, _)) => {
                let is_assigned = decode_assignment(&synced.assignment).is_some_and(|all| !all.is_empty());
                let revokes = !is_assigned && self.position != Position::Unassigned;
                self.stage = if revokes { Stage::Join } else { Stage::Heartbeat };
                self.set_assigned(is_assigned);
            }
            (ErrorCode::None, _) => self.next_heartbeat_ms = sent_ms + HEARTBEAT_MS,
            (ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId, _) => *self = Self::default(),
            (ErrorCode::IllegalGeneration, _) => {
                self.stage = Stage::Join;
                self.set_assigned(false);
            }
            (ErrorCode::RebalanceInProgress, _) | (_, Answer::Synced(..)) => self.stage = Stage::Join,
            _ => {}
        }
        error.is_ok()
    }
}
