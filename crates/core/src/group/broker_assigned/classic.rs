//! Members of the classic protocol in a group that the broker assigns: no client leader, no barrier.
//!
//! As Apache Kafka 4 treats classic members of a group of the consumer protocol, with each request mapped onto the
//! member state machine:
//! - JoinGroup is answered without waiting for others (but see `parked`): no leader, no members, the member's own
//!   first protocol, and as generation the *member's* epoch. It also says what the member owns: an eager member
//!   nothing, a cooperative one what its subscription lists. A client that works properly only as a leader is named
//!   the leader of a group of itself, and its assignment is ignored.
//! - SyncGroup answers with what the member holds.
//! - Heartbeat says REBALANCE_IN_PROGRESS only to a member that must give something up, or for which something has
//!   become free. (Kafka tells every member at each new epoch; telling only those concerned keeps the others at
//!   work.) Told, it has its rebalance timeout to rejoin; joined, the same time to sync (but see `late_members`).
//! - OffsetCommit restarts the session, as in Kafka's classic groups.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;

use super::EpochCause;
use crate::group::api::{
    Caller, Connection, Heartbeat, JoinAnswer, JoinGroup, JoinedMember, LeaveAnswer, LeaveGroup, Leaver,
    SyncAnswer, SyncGroup,
};
use crate::group::assign::is_eager;
use crate::group::coordinator::{GroupCoordinator, to_ms};
use crate::group::hooks::{Event, Hooks, OwnershipReport};
use crate::group::ids::member_id;
use crate::group::join::CONSUMER;
use crate::group::model::client::ClientFacts;
use crate::group::protocol::{Subscription, encode_assignment};
use crate::group::state::{ClassicMember, Held, Member, MemberState, Partitions, Progress};
use crate::group::step::Step;
use crate::group::timers::{TimerKey, TimerKind};
use crate::group::topics::Topics;
use crate::limits::reached;

/// From this version on, a new dynamic member must come again with the id it is given (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;

impl<H: Hooks> GroupCoordinator<H> {
    /// JoinGroup.
    pub(in crate::group) fn join_consumer(
        &mut self,
        step: &mut Step<'_>,
        fresh: [u8; 16],
        caller: &Caller,
        request: &JoinGroup,
    ) -> Result<JoinAnswer, ErrorCode> {
        let group = request.group_id.as_str();
        let subscription = read_subscription(request)?;
        self.check_room(request)?;
        let is_new = request.member_id.is_empty();
        let id = if is_new {
            let prefix = request.instance_id.as_ref().unwrap_or(&caller.client_id);
            member_id(prefix, fresh)
        } else {
            request.member_id.clone()
        };
        if is_new && request.instance_id.is_none() && request.version >= MEMBER_ID_REQUIRED_SINCE {
            self.pending_ids.offer(&id);
            return Ok(JoinAnswer {
                error: ErrorCode::MemberIdRequired,
                generation_id: -1,
                member_id: id,
                ..JoinAnswer::default()
            });
        }
        self.finish_leave(step, group, &id);
        self.check_static(group, &id, is_new, request.instance_id.as_deref())?;
        if !is_new && self.member(group, &id).is_none() && !self.pending_ids.take(&id) {
            // It was expelled and has not noticed: its partitions may be somebody else's by now, and others further than it.
            return Err(ErrorCode::UnknownMemberId);
        }
        let owned = owned_by(request, &subscription, step.topics);
        self.ensure_consumer(step, group);
        self.take_instance(step, group, &id, request.instance_id.as_deref());
        let modern = self
            .consumer(group)
            .is_some_and(|consumer| consumer.modern && !consumer.members.is_empty());
        let old = self.member(group, &id).map(|state| state.member.clone());
        let member = to_member(old.as_ref(), &id, caller, request, &subscription);
        let subscription_changed =
            old.is_none_or(|old| old.topics != member.topics || old.regex != member.regex);
        if self.put_member(step, group, member) {
            self.next_epoch(step, group, modern, EpochCause::Members);
        }
        let before = self.member(group, &id).map(|state| state.current.clone());
        self.reconcile(step, group, &id, Some(&owned), subscription_changed);
        let report = OwnershipReport::Join {
            before: &before.unwrap_or_default(),
            owns_nothing: owned.is_empty(),
        };
        if self.report_ownership(step, group, &id, report) {
            self.reconcile(step, group, &id, Some(&owned), false);
        }
        let was_late = self.is_late(group, &id);
        self.joined(step.now.mono_ms, group, &id);
        if was_late {
            self.review_return(step, group, &id);
        }
        self.emit(
            step,
            group,
            Event::Joined {
                caller,
                member_id: &id,
            },
        );
        Ok(self.join_answer(id, request))
    }

    fn join_answer(&self, id: String, request: &JoinGroup) -> JoinAnswer {
        let (state, first) = (self.member(&request.group_id, &id), request.protocols.first());
        let leads = state.is_some_and(|state| self.hooks.must_be_leader(&state.member));
        let itself = first.filter(|_| leads).map(|(_, metadata)| JoinedMember {
            member_id: id.clone(),
            instance_id: request.instance_id.clone(),
            metadata: metadata.clone(),
        });
        JoinAnswer {
            generation_id: state.map_or(-1, |state| state.current.epoch),
            protocol_type: Some(CONSUMER.to_owned()),
            protocol_name: first.map(|(name, _)| name.clone()),
            leader: if leads { id.clone() } else { String::new() },
            members: itself.into_iter().collect(),
            member_id: id,
            ..JoinAnswer::default()
        }
    }

    /// The deadlines of a member that has joined: its session, and the time it has to sync.
    fn joined(&mut self, now_ms: u64, group: &str, id: &str) {
        let Some(state) = self.member(group, id) else {
            return;
        };
        let sync_at = now_ms.saturating_add(to_ms(state.member.rebalance_timeout_ms));
        self.restart_session(now_ms, group, id);
        // A cooperative member that keeps rejoining without releasing what it must has only this much time in all.
        let releases = self
            .member(group, id)
            .is_some_and(|state| state.current.progress == Progress::Unrevoked);
        let release = TimerKey::new(group, id, TimerKind::Release);
        if releases {
            self.timers.set_if_absent(release, sync_at);
        } else {
            self.timers.cancel(&release);
        }
        self.timers.cancel(&TimerKey::new(group, id, TimerKind::Rejoin));
        self.timers
            .set(TimerKey::new(group, id, TimerKind::Sync), sync_at);
    }

    fn check_room(&self, request: &JoinGroup) -> Result<(), ErrorCode> {
        let Some(consumer) = self.consumer(&request.group_id) else {
            return Ok(());
        };
        let known = consumer.members.contains_key(&request.member_id)
            || request
                .instance_id
                .as_ref()
                .is_some_and(|id| consumer.instances.contains_key(id));
        if !known && reached::GROUP_MEMBERS_MAX.when(consumer.members.len() >= self.settings.size_max) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        Ok(())
    }

    /// KIP-345: a static member that names its member id must be the one who holds the instance id.
    fn check_static(
        &self,
        group: &str,
        id: &str,
        is_new: bool,
        instance: Option<&str>,
    ) -> Result<(), ErrorCode> {
        let Some(instance) = instance else { return Ok(()) };
        if is_new {
            return Ok(());
        }
        match self
            .consumer(group)
            .and_then(|consumer| consumer.instances.get(instance))
        {
            None => Err(ErrorCode::UnknownMemberId),
            Some(holder) if holder != id => Err(ErrorCode::FencedInstanceId),
            Some(_) => Ok(()),
        }
    }

    /// A static member that comes without a member id takes over what its instance id had; nobody else notices.
    pub(in crate::group) fn take_instance(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        id: &str,
        instance: Option<&str>,
    ) {
        let holder = instance.and_then(|instance| self.consumer(group)?.instances.get(instance).cloned());
        if let Some(holder) = holder
            && holder != id
        {
            self.replace_member(step, group, &holder, id);
        }
    }

    /// SyncGroup.
    pub(in crate::group) fn sync_consumer(
        &mut self,
        step: &Step<'_>,
        request: &SyncGroup,
    ) -> Result<SyncAnswer, ErrorCode> {
        let (group, id) = (request.group_id.as_str(), request.member_id.as_str());
        let state = self.classic_member(group, id, request.instance_id.as_deref(), request.generation_id)?;
        // Any of them may have been elected at the barrier, before the broker took over.
        let mut protocols = state.member.classic.iter().flat_map(|classic| &classic.protocols);
        let other_type = request
            .protocol_type
            .as_ref()
            .is_some_and(|name| name != CONSUMER);
        let other_name = request
            .protocol_name
            .as_ref()
            .is_some_and(|name| !protocols.any(|own| own == name));
        if other_type || other_name {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // A member that is about to release something gets an answer: only with it can it release.
        let releases = state.current.progress == Progress::Unrevoked;
        let assignment = encode_assignment(&by_name(&state.current.assigned, step.topics));
        let must_rejoin = self.must_rejoin(group, id);
        if must_rejoin && !releases {
            self.tell_to_rejoin(step.now.mono_ms, group, id);
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.timers.cancel(&TimerKey::new(group, id, TimerKind::Sync));
        self.unbind_if_settled(group, id);
        self.restart_session(step.now.mono_ms, group, id);
        Ok(SyncAnswer {
            error: ErrorCode::None,
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
        })
    }

    /// Heartbeat.
    pub(in crate::group) fn heartbeat_consumer(
        &mut self,
        step: &mut Step<'_>,
        request: &Heartbeat,
    ) -> ErrorCode {
        let now = step.now;
        let (group, id) = (request.group_id.as_str(), request.member_id.as_str());
        let member = self.classic_member(group, id, request.instance_id.as_deref(), request.generation_id);
        if let Err(error) = member {
            return error;
        }
        self.restart_session(now.mono_ms, group, id);
        self.report_ownership(step, group, id, OwnershipReport::Heartbeat);
        let must_rejoin = self.blocks_rebalance(step.topics, group, id);
        if must_rejoin && !self.is_postponed(step, group, id) {
            self.tell_to_rejoin(now.mono_ms, group, id);
            self.review_classic_silence(now.mono_ms, group, id);
            return ErrorCode::RebalanceInProgress;
        }
        self.timers.cancel(&TimerKey::new(group, id, TimerKind::Rejoin));
        let is_idle = !must_rejoin && !self.timers.is_set(&TimerKey::new(group, id, TimerKind::Sync));
        if is_idle && self.member(group, id).is_some_and(MemberState::is_reconciled) {
            self.unbind_if_settled(group, id);
            self.silences.forget(group, id);
        } else if self.silences.is_told(group, id) {
            self.silences.forget(group, id);
        }
        ErrorCode::None
    }

    /// Restarts the session of a classic member whose OffsetCommit was accepted.
    ///
    /// Its response cannot tell the member to rejoin, so commits alone could keep the others waiting for ever. A member
    /// that blocks a rebalance gets its session timeout to send a heartbeat, and then its rebalance timeout.
    pub(in crate::group) fn classic_member_committed(&mut self, step: &Step<'_>, group: &str, id: &str) {
        let Some(state) = self.member(group, id).filter(|state| state.member.is_classic()) else {
            return;
        };
        // The sessions of a group that is passed through are Kafka's.
        if self.model.view(group).passed().is_some() {
            return;
        }
        let rejoin_at = step
            .now
            .mono_ms
            .saturating_add(self.session_timeout_ms(group, &state.member))
            .saturating_add(to_ms(state.member.rebalance_timeout_ms));
        self.restart_session(step.now.mono_ms, group, id);
        let rejoin = TimerKey::new(group, id, TimerKind::Rejoin);
        if self.blocks_rebalance(step.topics, group, id) {
            self.timers.set_if_absent(rejoin, rejoin_at);
        } else {
            self.timers.cancel(&rejoin);
        }
    }

    /// From the first time it is told, a member has its rebalance timeout to rejoin.
    fn tell_to_rejoin(&mut self, now_ms: u64, group: &str, id: &str) {
        let Some(state) = self.member(group, id) else {
            return;
        };
        let at = now_ms.saturating_add(to_ms(state.member.rebalance_timeout_ms));
        self.timers
            .set_if_sooner(TimerKey::new(group, id, TimerKind::Rejoin), at);
    }

    /// The member that a classic request names, if it may speak.
    fn classic_member(
        &self,
        group: &str,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<&MemberState, ErrorCode> {
        let consumer = self.consumer(group).ok_or(ErrorCode::UnknownMemberId)?;
        if let Some(instance) = instance {
            let holder = consumer
                .instances
                .get(instance)
                .ok_or(ErrorCode::UnknownMemberId)?;
            if holder != id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        let state = consumer.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if !state.member.is_classic() || self.has_left(group, id) {
            return Err(ErrorCode::UnknownMemberId);
        }
        if state.current.epoch != generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(state)
    }

    /// LeaveGroup, for any members of a group that the broker assigns (operators remove members with it, too).
    pub(in crate::group) fn leave_as_classic(
        &mut self,
        step: &mut Step<'_>,
        connection: Connection,
        request: &LeaveGroup,
    ) -> LeaveAnswer {
        let group = request.group_id.as_str();
        if self.consumer(group).is_none() {
            return LeaveAnswer {
                error: ErrorCode::UnknownMemberId,
                members: Vec::new(),
            };
        }
        let mut leaving = BTreeSet::new();
        let mut members = Vec::with_capacity(request.members.len().min(64));
        for leaver in &request.members {
            let error = match self.find_leaver(group, leaver) {
                Ok(id) => {
                    leaving.insert(id);
                    ErrorCode::None
                }
                Err(error) => error,
            };
            members.push((leaver.clone(), error));
        }
        leaving.retain(|id| {
            let is_own = self.hooks.uses_connection(group, id, connection);
            !(is_own && self.outlives_leave(step, group, id))
        });
        self.remove_members(step, group, &leaving);
        LeaveAnswer {
            error: ErrorCode::None,
            members,
        }
    }

    fn find_leaver(&self, group: &str, leaver: &Leaver) -> Result<String, ErrorCode> {
        let consumer = self.consumer(group).ok_or(ErrorCode::UnknownMemberId)?;
        let id = match &leaver.instance_id {
            None => &leaver.member_id,
            Some(instance) => {
                let holder = consumer
                    .instances
                    .get(instance)
                    .ok_or(ErrorCode::UnknownMemberId)?;
                if !leaver.member_id.is_empty() && *holder != leaver.member_id {
                    return Err(ErrorCode::FencedInstanceId);
                }
                holder
            }
        };
        if consumer.members.contains_key(id) {
            Ok(id.clone())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }
}

/// The first protocol's metadata; Kafka, too, takes all protocols to carry the same subscription.
fn read_subscription(request: &JoinGroup) -> Result<Subscription, ErrorCode> {
    let (_, metadata) = request
        .protocols
        .first()
        .ok_or(ErrorCode::InconsistentGroupProtocol)?;
    Subscription::parse(metadata).map_err(|_| ErrorCode::InconsistentGroupProtocol)
}

pub(in crate::group) fn to_member(
    old: Option<&Member>,
    id: &str,
    caller: &Caller,
    request: &JoinGroup,
    subscription: &Subscription,
) -> Member {
    // Version 0 has no rebalance timeout: the session timeout is used for both, as in Kafka.
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        timeout if timeout > 0 => timeout,
        _ => request.session_timeout_ms,
    };
    Member {
        member_id: id.to_owned(),
        instance_id: request.instance_id.clone(),
        rack_id: subscription
            .rack_id
            .clone()
            .or_else(|| old.and_then(|old| old.rack_id.clone())),
        client_id: caller.client_id.clone(),
        client_host: caller.host.clone(),
        client: ClientFacts::of(old, caller, request.version),
        rebalance_timeout_ms,
        topics: subscription.topics.iter().cloned().collect(),
        regex: None,
        assignor: None,
        classic: Some(ClassicMember {
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols.iter().map(|(name, _)| name.clone()).collect(),
        }),
    }
}

/// What the joining member still works on. With an eager protocol in its list a client gives up everything before
/// it joins, whatever its subscription lists.
pub(in crate::group) fn owned_by(
    request: &JoinGroup,
    subscription: &Subscription,
    topics: &dyn Topics,
) -> Partitions {
    let mut owned = Partitions::new();
    if request.protocols.iter().any(|(name, _)| is_eager(name)) {
        return owned;
    }
    for (name, partitions) in &subscription.owned {
        if let Some(topic) = topics.by_name(name) {
            owned.entry(topic.id).or_default().extend(partitions);
        }
    }
    owned
}

/// Assigned partitions by topic name; a topic deleted meanwhile has none, and its partitions are left out.
pub(in crate::group) fn by_name(assigned: &Held, topics: &dyn Topics) -> Vec<(String, Vec<i32>)> {
    let named = |(id, held): (&crate::ids::TopicId, &std::collections::BTreeMap<i32, i32>)| {
        let topic = topics.by_id(*id)?;
        Some((topic.name.to_owned(), held.keys().copied().collect()))
    };
    let mut named: Vec<_> = assigned.iter().filter_map(named).collect();
    named.sort();
    named
}
