//! The model Kafka's coordinator for the moving group in the consumer protocol (KIP-848), with its one partition.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_group_describe as describe;
use anabranch_wire::msg::consumer_group_heartbeat::{Assignment, TopicPartitions};
use anabranch_wire::msg::*;

use super::classic::DIRECT;
use crate::client::member::SESSION_MS;
use crate::oracle::moves::PARTITION;
use crate::run::Ctx;

#[derive(Default)]
struct Member {
    epoch: i32,
    previous_epoch: i32,
    heard_ms: u64,
    is_assigned: bool,
}

#[derive(Default)]
pub(super) struct Consumers {
    members: BTreeMap<String, Member>,
    epoch: i32,
    target: Option<String>,
    /// The member that is assigned the partition, or has not revoked it yet.
    owner: Option<String>,
}

impl Consumers {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn next_epoch(&mut self, ctx: &mut Ctx<'_>) {
        self.epoch += 1;
        self.owner.take_if(|id| !self.members.contains_key(id));
        self.target = ctx
            .world
            .rng
            .pick(&Vec::from_iter(self.members.keys().cloned()))
            .cloned();
    }

    pub(super) fn expire(&mut self, ctx: &mut Ctx<'_>) {
        let (now_ms, session_ms) = (ctx.world.elapsed_ms(), u64::from(SESSION_MS.unsigned_abs()));
        if self
            .members
            .extract_if(.., |_, member| now_ms >= member.heard_ms + session_ms)
            .count()
            > 0
        {
            self.next_epoch(ctx);
        }
    }

    pub(super) fn check_commit(&self, id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.epoch == epoch {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// Lets the direct consumer join, stay or leave. Returns whether it owns the partition.
    pub(super) fn direct(&mut self, ctx: &mut Ctx<'_>, is_member: bool) -> bool {
        let epoch = self.members.get(DIRECT).map_or(0, |member| member.epoch);
        let request = ConsumerGroupHeartbeatRequest {
            member_id: DIRECT.to_owned(),
            member_epoch: if is_member { epoch } else { -1 },
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        self.heartbeat(ctx, &request).is_ok()
            && self.members.get(DIRECT).is_some_and(|member| member.is_assigned)
    }

    pub(super) fn heartbeat(
        &mut self,
        ctx: &mut Ctx<'_>,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
        let (id, epoch) = (&request.member_id, request.member_epoch);
        let mut response = ConsumerGroupHeartbeatResponse {
            member_epoch: epoch,
            ..Default::default()
        };
        if epoch < 0 {
            self.members.remove(id).ok_or(ErrorCode::UnknownMemberId)?;
            self.next_epoch(ctx);
            return Ok(response);
        }
        if epoch == 0 && !self.members.contains_key(id) {
            self.members.insert(id.clone(), Member::default());
            self.next_epoch(ctx);
        }
        let member = self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        if ![0, member.epoch, member.previous_epoch].contains(&epoch) {
            return Err(ErrorCode::FencedMemberEpoch);
        }
        let (was_assigned, is_target) = (member.is_assigned, self.target.as_ref() == Some(id));
        if is_target {
            self.owner.get_or_insert_with(|| id.clone());
        } else if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
            self.owner.take_if(|owner| owner == id);
        }
        let owns = self.owner.as_ref() == Some(id);
        (member.is_assigned, member.heard_ms) = (is_target && owns, ctx.world.elapsed_ms());
        if (is_target || !owns) && member.epoch != self.epoch {
            member.previous_epoch = std::mem::replace(&mut member.epoch, self.epoch);
        }
        let assigned = member.is_assigned.then(|| TopicPartitions {
            topic_id: PARTITION.0.0,
            partitions: vec![PARTITION.1],
        });
        let is_full = request.subscribed_topic_names.is_some();
        response.member_epoch = member.epoch;
        response.assignment = (is_full || member.is_assigned != was_assigned).then(|| Assignment {
            topic_partitions: Vec::from_iter(assigned),
        });
        Ok(response)
    }

    pub(super) fn describe(&self) -> ConsumerGroupDescribeResponse {
        let members = self.members.iter().map(|(id, member)| {
            let assigned = member.is_assigned.then(|| describe::TopicPartitions {
                topic_id: PARTITION.0.0,
                partitions: vec![PARTITION.1],
                ..Default::default()
            });
            describe::Member {
                member_id: id.clone(),
                assignment: describe::Assignment {
                    topic_partitions: Vec::from_iter(assigned),
                },
                ..Default::default()
            }
        });
        let is_stable = self.owner == self.target && self.members.values().all(|one| one.epoch == self.epoch);
        let group = describe::DescribedGroup {
            error_code: if self.is_empty() {
                ErrorCode::GroupIdNotFound.code()
            } else {
                0
            },
            group_state: if is_stable { "Stable" } else { "Reconciling" }.to_owned(),
            members: members.collect(),
            ..Default::default()
        };
        ConsumerGroupDescribeResponse {
            groups: vec![group],
            ..Default::default()
        }
    }
}
