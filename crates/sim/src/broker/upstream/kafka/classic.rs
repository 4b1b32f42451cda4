//! One group of the classic protocol in the model Kafka.

use std::collections::BTreeMap;

use anabranch_core::group::protocol::decode_assignment;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::join_group::JoinGroupResponseMember;
use anabranch_wire::msg::*;
use bytes::Bytes;

use super::Ticket;
use crate::run::Ctx;

/// The member id of the moving group's direct consumer. It joins each rebalance at once, and leads only if it is alone.
pub(super) const DIRECT: &str = "~direct";

#[derive(Default)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) protocols: Vec<String>,
    pub(super) metadata: Bytes,
    pub(super) assignment: Bytes,
    pub(super) session_ms: u64,
    pub(super) heard_ms: u64,
    /// Its JoinGroup or SyncGroup that waits, by the group's phase.
    pub(super) waiting: Option<Ticket>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Joining,
    Syncing,
    Stable,
}

#[derive(Default)]
pub(super) struct Group {
    /// By instance id, or by member id without one. The first is the leader.
    pub(super) members: BTreeMap<String, Member>,
    pub(super) generation: i32,
    pub(super) phase: Phase,
}

impl Group {
    /// Returns the first of these protocols that all members list.
    pub(super) fn common(&self, protocols: &[String]) -> Option<String> {
        let is_common = |name: &&String| {
            self.members
                .values()
                .all(|member| member.protocols.contains(name))
        };
        protocols.iter().find(is_common).cloned()
    }

    /// Lets the direct consumer join, stay or leave. Returns whether it owns the partition.
    pub(super) fn direct(&mut self, ctx: &mut Ctx<'_>, assignor: &str, is_wanted: bool) -> bool {
        let protocols = vec![assignor.to_owned()];
        if !is_wanted {
            self.remove(ctx, |id, _| id == DIRECT);
        } else if !self.members.contains_key(DIRECT) && self.common(&protocols).is_some() {
            self.begin_rebalance(ctx);
            let member = Member {
                id: DIRECT.to_owned(),
                protocols,
                session_ms: u32::MAX.into(),
                ..Member::default()
            };
            self.members.insert(DIRECT.to_owned(), member);
        }
        self.members.get(DIRECT).is_some_and(|member| {
            let is_assigned = decode_assignment(&member.assignment).is_some_and(|all| !all.is_empty());
            self.members.len() == 1 || (self.phase == Phase::Stable && is_assigned)
        })
    }

    /// Finds the sender of a request, and renews its session.
    pub(super) fn member(
        &mut self,
        ctx: &Ctx<'_>,
        instance: Option<&String>,
        id: &str,
        generation: i32,
    ) -> Result<&mut Member, ErrorCode> {
        let is_sender = |(key, member): &(&String, &mut Member)| {
            instance.map_or(member.id == id, |instance| instance == *key)
        };
        match self.members.iter_mut().find(is_sender).map(|(_, member)| member) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.id != id => Err(ErrorCode::FencedInstanceId),
            Some(_) if generation != self.generation => Err(ErrorCode::IllegalGeneration),
            Some(member) => {
                member.heard_ms = ctx.world.elapsed_ms();
                Ok(member)
            }
        }
    }

    pub(super) fn check_not(&self, phase: Phase) -> Result<(), ErrorCode> {
        if self.phase == phase {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    pub(super) fn begin_rebalance(&mut self, ctx: &mut Ctx<'_>) {
        if std::mem::take(&mut self.phase) == Phase::Syncing {
            self.end_syncs(ctx, ErrorCode::RebalanceInProgress);
        }
    }

    pub(super) fn end_syncs(&mut self, ctx: &mut Ctx<'_>, error: ErrorCode) {
        for member in self.members.values_mut() {
            if let Some(ticket) = member.waiting.take() {
                member.heard_ms = ctx.world.elapsed_ms();
                ticket.respond(
                    &SyncGroupResponse {
                        error_code: error.code(),
                        assignment: member.assignment.clone(),
                        ..Default::default()
                    },
                    ctx,
                );
            }
        }
    }

    /// Responds to the joins that wait: at once in a stable group, and otherwise when all members have joined.
    pub(super) fn end_joins(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase == Phase::Joining {
            if self
                .members
                .values()
                .any(|member| member.waiting.is_none() && member.id != DIRECT)
            {
                return;
            }
            (self.generation, self.phase) = (self.generation + 1, Phase::Syncing);
        }
        let protocol_name = self
            .members
            .values()
            .next()
            .and_then(|leader| self.common(&leader.protocols));
        let all = Vec::from_iter(self.members.values().map(|member| JoinGroupResponseMember {
            member_id: member.id.clone(),
            metadata: member.metadata.clone(),
            ..Default::default()
        }));
        for (index, member) in self.members.values_mut().enumerate() {
            let Some(ticket) = member.waiting.take() else {
                continue;
            };
            member.heard_ms = ctx.world.elapsed_ms();
            let response = JoinGroupResponse {
                generation_id: self.generation,
                protocol_name: protocol_name.clone(),
                leader: all[0].member_id.clone(),
                skip_assignment: self.phase == Phase::Stable,
                member_id: member.id.clone(),
                members: if index == 0 { all.clone() } else { Vec::new() },
                ..Default::default()
            };
            ticket.respond(&response, ctx);
        }
    }

    pub(super) fn remove(&mut self, ctx: &mut Ctx<'_>, is_removed: impl Fn(&str, &Member) -> bool) {
        if self
            .members
            .extract_if(.., |instance, member| is_removed(instance, member))
            .count()
            > 0
        {
            self.begin_rebalance(ctx);
            self.end_joins(ctx);
        }
    }
}
