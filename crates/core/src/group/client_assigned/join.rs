//! JoinGroup at the barrier.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;
use bytes::Bytes;

use super::{Barrier, BarrierContext, BarrierMember, Phase, rebalance_timeout_ms, replaced_join};
use crate::group::api::{Caller, JoinGroup, Token};
use crate::group::coordinator::{GroupCoordinator, to_ms};
use crate::group::hooks::{Event, Hooks};
use crate::group::ids::member_id;
use crate::group::join::refused_join;
use crate::group::state::GenerationMember;
use crate::group::step::Step;
use crate::group::timers::TimerKind;
use crate::limits::reached;

/// From this version on, a new dynamic member must come again with the id it is given (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// From this version on, a leader may be told that it need not make a plan (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

impl<H: Hooks> GroupCoordinator<H> {
    /// JoinGroup.
    pub(in crate::group) fn join_barrier(
        &mut self,
        step: &mut Step<'_>,
        fresh: [u8; 16],
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) {
        let group = request.group_id.as_str();
        let joined = self.at_barrier(step, group, |barrier, context| {
            barrier.join(context, fresh, token, caller, request)
        });
        match joined {
            Ok(id) if self.member(group, &id).is_some() => {
                let member_id = id.as_str();
                self.emit(step, group, Event::Joined { caller, member_id });
            }
            Ok(_) => {}
            Err(error @ ErrorCode::GroupMaxSizeReached) => step.reply_join(token, refused_join(error, "")),
            Err(error) => step.reply_join(token, refused_join(error, &request.member_id)),
        }
    }
}

impl Barrier {
    /// Returns the sender's member id.
    fn join(
        &mut self,
        context: &mut BarrierContext<'_, '_>,
        fresh: [u8; 16],
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) -> Result<String, ErrorCode> {
        let id = request.member_id.as_str();
        if reached::GROUP_MEMBERS_MAX.when(!self.accepts(id, context.settings.size_max)) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if !self.supports(request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if id.is_empty() {
            return Ok(self.join_new(context, fresh, token, caller, request));
        }
        if self.pending.contains(id) {
            if request.instance_id.is_some() {
                return Err(ErrorCode::InvalidRequest);
            }
            self.pending.remove(id);
            context.cancel(id, TimerKind::Pending);
            self.add(context, id, token, caller, request);
            return Ok(id.to_owned());
        }
        self.check_member(id, request.instance_id.as_deref())?;
        self.join_again(context, token, caller, request)?;
        Ok(id.to_owned())
    }

    /// Somebody without a member id. Returns the one that it is given.
    fn join_new(
        &mut self,
        context: &mut BarrierContext<'_, '_>,
        fresh: [u8; 16],
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) -> String {
        let prefix = request.instance_id.as_ref().unwrap_or(&caller.client_id);
        let id = member_id(prefix, fresh);
        let holder = request
            .instance_id
            .as_ref()
            .and_then(|instance| self.holder(instance).cloned());
        if let Some(holder) = holder {
            self.replace(context, &holder, &id, token, caller, request);
        } else if request.instance_id.is_none() && request.version >= MEMBER_ID_REQUIRED_SINCE {
            self.pending.insert(id.clone());
            context.set(&id, TimerKind::Pending, to_ms(request.session_timeout_ms));
            context
                .step
                .reply_join(token, refused_join(ErrorCode::MemberIdRequired, &id));
        } else {
            self.add(context, &id, token, caller, request);
            if let Some(player) = self.members.get_mut(&id) {
                player.is_anonymous = request.instance_id.is_none() && player.join.is_some();
            }
        }
        id
    }

    /// A member that the group knows.
    fn join_again(
        &mut self,
        context: &mut BarrierContext<'_, '_>,
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) -> Result<(), ErrorCode> {
        let id = request.member_id.as_str();
        let Some(player) = self.members.get(id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        let same = player.seat.protocols == request.protocols;
        let is_leader = self.leader.as_deref() == Some(id);
        match self.phase {
            Phase::Empty => return Err(ErrorCode::UnknownMemberId),
            // It did not get the answer to its first try, or nothing of it has changed.
            Phase::Syncing if same => context.step.reply_join(token, self.generation_for(id)),
            Phase::Stable if same && !is_leader => context.step.reply_join(token, self.generation_for(id)),
            // A leader joins again to have everything assigned anew.
            Phase::Joining | Phase::Syncing | Phase::Stable => {
                self.update(context, id, token, caller, request);
                self.rebalance_or_complete(context);
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        context: &mut BarrierContext<'_, '_>,
        id: &str,
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) {
        self.end_hand_back(context);
        if self.members.is_empty() {
            self.protocol_type.clone_from(&request.protocol_type);
        }
        if self.phase == Phase::Joining && self.is_first {
            self.company = true;
        }
        let seat = GenerationMember {
            instance_id: request.instance_id.clone(),
            client_id: caller.client_id.clone(),
            client_host: caller.host.clone(),
            rebalance_timeout_ms: rebalance_timeout_ms(request),
            session_timeout_ms: request.session_timeout_ms,
            protocols: copy_protocols(request),
            assignment: Bytes::new(),
        };
        let player = BarrierMember {
            seat,
            join: Some(token),
            is_new: true,
            joined_as: Some((caller.clone(), request.version)),
            ..BarrierMember::default()
        };
        self.has_changed = true;
        if self.leader.is_none() {
            self.leader = Some(id.to_owned());
        }
        self.members.insert(id.to_owned(), player);
        // It cannot heartbeat while its request is parked, and may have gone away meanwhile.
        context.set(
            id,
            TimerKind::Session,
            to_ms(context.settings.new_member_join_timeout_ms),
        );
        self.rebalance_or_complete(context);
    }

    /// Takes over what a known member now says, and parks its request.
    fn update(
        &mut self,
        context: &mut BarrierContext<'_, '_>,
        id: &str,
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) {
        let Some(player) = self.members.get_mut(id) else {
            return;
        };
        self.has_changed = true;
        player.is_mirrored = false;
        player.joined_as = Some((caller.clone(), request.version));
        player.seat.protocols = copy_protocols(request);
        player.seat.rebalance_timeout_ms = rebalance_timeout_ms(request);
        player.seat.session_timeout_ms = request.session_timeout_ms;
        if let Some(old) = player.join.replace(token)
            && old != token
        {
            context.step.effects.replies.push(replaced_join(old, id));
        }
    }

    /// A static member is back under a new id (KIP-345). In a stable group nobody else need notice.
    fn replace(
        &mut self,
        context: &mut BarrierContext<'_, '_>,
        old: &str,
        new: &str,
        token: Token,
        caller: &Caller,
        request: &JoinGroup,
    ) {
        let Some(mut player) = self.members.remove(old) else {
            return;
        };
        for kind in [TimerKind::Session, TimerKind::Pending] {
            context.cancel(old, kind);
        }
        if let Some(parked) = player.join.take() {
            context
                .step
                .reply_join(parked, refused_join(ErrorCode::FencedInstanceId, old));
        }
        if let Some(parked) = player.sync.take() {
            context
                .step
                .reply_sync(parked, super::refused_sync(ErrorCode::FencedInstanceId));
        }
        player.seat.client_id.clone_from(&caller.client_id);
        player.seat.client_host.clone_from(&caller.host);
        self.members.insert(new.to_owned(), player);
        if self.unsynced.remove(old) {
            self.unsynced.insert(new.to_owned());
        }
        let was_leader = self.leader.as_deref() == Some(old);
        if was_leader {
            self.leader = Some(new.to_owned());
        }
        self.update(context, new, token, caller, request);
        self.restart_session(context, new);
        match self.phase {
            Phase::Stable if self.elect_protocol() == self.protocol => {
                if let Some(player) = self.members.get_mut(new) {
                    player.join = None;
                }
                self.save = true;
                let mut answer = self.generation_for(new);
                if was_leader && request.version >= SKIP_ASSIGNMENT_SINCE {
                    answer.skip_assignment = true;
                } else if was_leader {
                    // It must not make a plan that nobody waits for: name the leader it was.
                    answer.leader = old.to_owned();
                    answer.members.clear();
                }
                context.step.reply_join(token, answer);
            }
            Phase::Stable | Phase::Syncing => self.prepare(context),
            Phase::Joining | Phase::Empty => self.complete_if_all_joined(context),
        }
    }

    /// Whether there is room for the sender.
    fn accepts(&self, id: &str, size_max: usize) -> bool {
        let waiting = self
            .members
            .values()
            .filter(|player| player.join.is_some())
            .count();
        let room = |taken: usize| taken + self.pending.len() < size_max || self.pending.contains(id);
        match self.phase {
            Phase::Empty => room(0),
            Phase::Joining => {
                self.members.get(id).is_some_and(|player| player.join.is_some()) || room(waiting)
            }
            Phase::Syncing | Phase::Stable => self.members.contains_key(id) || room(self.members.len()),
        }
    }

    /// Whether the sender has the group's protocol type, and a protocol that all members have.
    pub(super) fn supports(&self, request: &JoinGroup) -> bool {
        if self.members.is_empty() {
            return true;
        }
        let common: BTreeSet<&str> = self.common_protocols();
        self.protocol_type == request.protocol_type
            && request
                .protocols
                .iter()
                .any(|(name, _)| common.contains(name.as_str()))
    }
}

/// The request's metadata is a slice of a receive buffer, all of which it would keep in memory.
fn copy_protocols(request: &JoinGroup) -> Vec<(String, Bytes)> {
    let copy = |(name, metadata): &(String, Bytes)| (name.clone(), Bytes::copy_from_slice(metadata));
    request.protocols.iter().map(copy).collect()
}
