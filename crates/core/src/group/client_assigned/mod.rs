//! Groups with a client leader: all classic groups, except consumers that need the broker to assign (`takeover`).
//!
//! The barrier of Kafka's classic protocol. Members join and are parked until everybody is there (`join`); then a
//! generation is complete, one of them is the leader and gets everybody's metadata; it makes the plan and hands it in
//! with its SyncGroup, which ends the waiting of the others' (`sync`). Leaving, expiry and new members start over
//! (`phases`). The plan is passed on as it is. The broker reads it only if it knows the assignor (`mirror`).
//!
//! The working state is volatile, as in Kafka. Durable is each generation, at its beginning (unsettled) and with its
//! plan (settled): an unsettled one comes back as a join phase.

mod join;
mod mirror;
mod phases;
mod sync;
mod takeover;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

pub(super) use takeover::common_protocols;

use super::api::{Caller, JoinAnswer, JoinGroup, JoinedMember, Reply, SyncAnswer, Token};
use super::coordinator::GroupCoordinator;
use super::hooks::Hooks;
use super::settings::GroupSettings;
use super::state::{Generation, GenerationMember, Kind};
use super::step::Step;
use super::timers::{TimerKey, TimerKind, Timers};
use crate::limits::RELEASE_PAUSE_MS_MAX;

/// Where a group stands between two generations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// No members.
    #[default]
    Empty,
    /// Waits for everybody to join.
    Joining,
    /// Waits for the leader's plan.
    Syncing,
    /// Everybody has an assignment.
    Stable,
}

/// The working state of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Barrier {
    pub(super) phase: Phase,
    pub(super) generation: i32,
    pub(super) protocol_type: String,
    pub(super) protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) members: BTreeMap<String, BarrierMember>,
    /// Ids handed out to members that have not come back with them.
    pending: BTreeSet<String>,
    /// Members of this generation that have not synced yet.
    unsynced: BTreeSet<String>,
    /// The join phase began with an empty group: wait a little for company.
    is_first: bool,
    /// Somebody came since the wait began, and how long it may still be prolonged.
    company: bool,
    prolong_ms: u64,
    /// The generation is to be made durable.
    save: bool,
    /// A member came, went or joined again since the mirror was last updated.
    has_changed: bool,
    /// The members that have sent LeaveGroup since then.
    leavers: BTreeSet<String>,
    /// The last generation that the broker's hand-back may need; `None` once the members have changed.
    hand_back_until: Option<i32>,
}

/// A member with its parked requests.
#[derive(Clone, Debug, Default)]
pub(super) struct BarrierMember {
    pub(super) seat: GenerationMember,
    join: Option<Token>,
    sync: Option<Token>,
    /// It does not know its id yet, so it cannot heartbeat.
    is_new: bool,
    /// It joined without an id and was not asked to come again: only its parked request knows it.
    is_anonymous: bool,
    /// The sender and version of its latest JoinGroup; `None` after a restart.
    joined_as: Option<(Caller, i16)>,
    /// The mirror has what that request said.
    is_mirrored: bool,
}

/// What a step of a barrier needs from outside.
struct BarrierContext<'a, 'b> {
    group: &'a str,
    step: &'a mut Step<'b>,
    timers: &'a mut Timers,
    settings: &'a GroupSettings,
}

impl BarrierContext<'_, '_> {
    fn set(&mut self, member: &str, kind: TimerKind, after_ms: u64) {
        let at = self.step.now.mono_ms.saturating_add(after_ms);
        self.timers.set(TimerKey::new(self.group, member, kind), at);
    }

    fn cancel(&mut self, member: &str, kind: TimerKind) {
        self.timers.cancel(&TimerKey::new(self.group, member, kind));
    }
}

impl Barrier {
    /// The working state after a restart.
    fn restored(generation: &Generation) -> Self {
        let member = |(id, seat): (&String, &GenerationMember)| {
            (
                id.clone(),
                BarrierMember {
                    seat: seat.clone(),
                    ..BarrierMember::default()
                },
            )
        };
        let phase = match (generation.members.is_empty(), generation.settled) {
            (true, _) => Phase::Empty,
            (false, true) => Phase::Stable,
            (false, false) => Phase::Joining,
        };
        Self {
            phase,
            generation: generation.generation,
            protocol_type: generation.protocol_type.clone(),
            protocol: generation.protocol.clone(),
            leader: generation.leader.clone(),
            members: generation.members.iter().map(member).collect(),
            ..Self::default()
        }
    }

    /// The working state of a stored group after a restart, if a client leads it.
    pub(super) fn of(kind: &Kind) -> Option<Self> {
        match kind {
            Kind::Simple => None,
            Kind::Classic(generation) => Some(Self::restored(generation)),
            Kind::Consumer(consumer) => {
                let mut generation = consumer.led.clone()?;
                if !generation.settled {
                    // Only the mirror records who leaves during a join phase.
                    generation
                        .members
                        .retain(|id, _| consumer.members.contains_key(id));
                    generation
                        .leader
                        .take_if(|id| !generation.members.contains_key(id));
                }
                Some(Self::restored(&generation))
            }
        }
    }

    /// Nobody is a member or about to be one.
    pub(super) fn is_deserted(&self) -> bool {
        self.members.is_empty() && self.pending.is_empty()
    }

    /// Longest rebalance timeout among the members, milliseconds.
    pub(super) fn rebalance_timeout_ms(&self) -> u64 {
        let longest = self
            .members
            .values()
            .map(|player| player.seat.rebalance_timeout_ms)
            .max();
        super::coordinator::to_ms(longest.unwrap_or(0))
    }

    /// Whether the present rebalance is one that only the broker has begun.
    fn is_hand_back(&self) -> bool {
        let next = self
            .generation
            .saturating_add(i32::from(self.phase == Phase::Joining));
        self.hand_back_until.is_some_and(|last| next <= last)
    }

    /// Returns how many milliseconds a join or sync phase lasts. A hand-back is undone before members have paused for long.
    fn phase_ms(&self) -> u64 {
        let most_ms = if self.is_hand_back() {
            RELEASE_PAUSE_MS_MAX
        } else {
            u64::MAX
        };
        self.rebalance_timeout_ms().min(most_ms)
    }

    fn to_generation(&self) -> Generation {
        Generation {
            generation: self.generation,
            settled: matches!(self.phase, Phase::Stable | Phase::Empty),
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self
                .members
                .iter()
                .map(|(id, player)| (id.clone(), player.seat.clone()))
                .collect(),
        }
    }

    fn holder(&self, instance: &str) -> Option<&String> {
        let holds = |player: &BarrierMember| player.seat.instance_id.as_deref() == Some(instance);
        self.members
            .iter()
            .find(|(_, player)| holds(player))
            .map(|(id, _)| id)
    }

    /// Whether a request may speak for a member (KIP-345).
    pub(super) fn check_member(&self, id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.holder(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(holder) if holder != id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    fn restart_session(&self, context: &mut BarrierContext<'_, '_>, id: &str) {
        if let Some(player) = self.members.get(id) {
            context.set(
                id,
                TimerKind::Session,
                super::coordinator::to_ms(player.seat.session_timeout_ms),
            );
        }
    }

    /// Protocols that every member supports.
    fn common_protocols(&self) -> BTreeSet<&str> {
        let mut all = self.members.values().map(|player| names(&player.seat));
        let Some(first) = all.next() else {
            return BTreeSet::new();
        };
        all.fold(first, |common, names| {
            common.intersection(&names).copied().collect()
        })
    }

    /// The protocol that most members prefer among the common ones; the first by name if votes are equal.
    fn elect_protocol(&self) -> Option<String> {
        let common = self.common_protocols();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for player in self.members.values() {
            let vote = player
                .seat
                .protocols
                .iter()
                .map(|(name, _)| name.as_str())
                .find(|n| common.contains(n));
            if let Some(name) = vote {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().max().copied()?;
        votes
            .into_iter()
            .find(|(_, count)| *count == most)
            .map(|(name, _)| name.to_owned())
    }

    /// What a member is told about the generation; the leader also sees everybody's metadata.
    fn generation_for(&self, id: &str) -> JoinAnswer {
        let is_leader = self.leader.as_deref() == Some(id);
        JoinAnswer {
            error: ErrorCode::None,
            generation_id: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            member_id: id.to_owned(),
            members: if is_leader { self.roll() } else { Vec::new() },
        }
    }

    fn roll(&self) -> Vec<JoinedMember> {
        let chosen = self.protocol.as_deref();
        let joined = |(id, player): (&String, &BarrierMember)| JoinedMember {
            member_id: id.clone(),
            instance_id: player.seat.instance_id.clone(),
            metadata: player
                .seat
                .protocols
                .iter()
                .find(|(name, _)| Some(name.as_str()) == chosen)
                .map(|(_, metadata)| metadata.clone())
                .unwrap_or_default(),
        };
        self.members.iter().map(joined).collect()
    }
}

fn names(seat: &GenerationMember) -> BTreeSet<&str> {
    seat.protocols.iter().map(|(name, _)| name.as_str()).collect()
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Whether the group has members with a leader of their own.
    pub(in crate::group) fn is_barrier_occupied(&self, group: &str) -> bool {
        match self.barriers.get(group) {
            Some(barrier) => !barrier.is_deserted(),
            None => self.model.groups().get(group).is_some_and(
                |group| matches!(&group.kind, Kind::Classic(generation) if !generation.members.is_empty()),
            ),
        }
    }

    /// Runs one step of a group's barrier, and makes durable what it wants to be.
    fn at_barrier<T>(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        act: impl FnOnce(&mut Barrier, &mut BarrierContext<'_, '_>) -> T,
    ) -> T {
        let mut barrier = self.take_barrier(group);
        let before = barrier.phase;
        let mut context = BarrierContext {
            group,
            step,
            timers: &mut self.timers,
            settings: &self.settings,
        };
        let result = act(&mut barrier, &mut context);
        self.save_barrier(step, group, &mut barrier, before);
        if !barrier.is_deserted() {
            self.barriers.insert(group.to_owned(), barrier);
        }
        result
    }

    /// The working state of a group; one without a former generation goes on from the epoch it has.
    fn take_barrier(&mut self, group: &str) -> Barrier {
        if let Some(barrier) = self.barriers.remove(group) {
            return barrier;
        }
        let stored = self.model.groups().get(group);
        stored
            .and_then(|group| Barrier::of(&group.kind))
            .unwrap_or_else(|| Barrier {
                generation: self.consumer(group).map_or(0, |consumer| consumer.epoch),
                ..Barrier::default()
            })
    }

    /// The client of a parked request has disconnected. Its request is forgotten; a member that was never told its
    /// id can not come back as the same, so it goes, and the others do not wait for it.
    pub(crate) fn disconnected(
        &mut self,
        now: crate::ids::Now,
        topics: &dyn super::topics::Topics,
        token: Token,
    ) -> super::step::Effects {
        let mut step = Step::new(now, topics);
        self.parked.forget(token);
        let parked = |player: &BarrierMember| player.join == Some(token) || player.sync == Some(token);
        let found = self.barriers.iter().find_map(|(group, barrier)| {
            let (id, _) = barrier.members.iter().find(|(_, player)| parked(player))?;
            Some((group.clone(), id.clone()))
        });
        if let Some((group, id)) = found {
            self.at_barrier(&mut step, &group, |barrier, context| {
                barrier.forget_request(context, &id, token);
            });
        }
        step.effects
    }

    /// Removes all members of a group with a client leader.
    pub(super) fn empty_barrier(&mut self, step: &mut Step<'_>, group: &str) {
        self.at_barrier(step, group, |barrier, context| {
            for id in barrier.members.keys().cloned().collect::<Vec<_>>() {
                barrier.remove_member(context, &id);
            }
        });
    }

    /// A deadline of a group with a client leader.
    pub(super) fn barrier_timer(&mut self, step: &mut Step<'_>, key: &TimerKey) {
        let ends_phase = matches!(key.kind, TimerKind::JoinPhase | TimerKind::SyncPhase);
        if (ends_phase || self.may_be_silenced(key)) && self.undo_hand_back(step, key) {
            return;
        }
        self.at_barrier(step, &key.group, |barrier, context| match key.kind {
            TimerKind::Session => barrier.session_over(context, &key.member),
            TimerKind::Pending => barrier.pending_over(context, &key.member),
            TimerKind::JoinPhase => barrier.join_phase_over(context),
            TimerKind::SyncPhase => barrier.sync_phase_over(context),
            TimerKind::Release
            | TimerKind::Rejoin
            | TimerKind::Sync
            | TimerKind::Leave
            | TimerKind::Change
            | TimerKind::HandBack
            | TimerKind::Silence
            | TimerKind::Parked => {}
        });
    }
}

/// Answers a parked request that another one of the same member has replaced.
fn replaced_join(token: Token, id: &str) -> Reply {
    let answer = super::join::refused_join(ErrorCode::RebalanceInProgress, id);
    Reply {
        token,
        answer: super::api::Answer::Join(answer),
    }
}

fn refused_sync(error: ErrorCode) -> SyncAnswer {
    SyncAnswer {
        error,
        ..SyncAnswer::default()
    }
}

/// The rebalance timeout of a request; version 0 has none, and the session timeout is used.
fn rebalance_timeout_ms(request: &JoinGroup) -> i32 {
    match request.rebalance_timeout_ms {
        timeout if timeout > 0 => timeout,
        _ => request.session_timeout_ms,
    }
}
