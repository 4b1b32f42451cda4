//! Who assigns in a group of classic consumers: a client leader, unless the group needs the broker (ADR 0004).
//!
//! It needs the broker while a subscribed partition is split or placed by load, a subscribed topic is in queue
//! mode, a member speaks the consumer protocol, or the members have no assignor in common. The broker then *takes
//! over* from the mirror, in any phase: members keep their ids, generation and partitions. When the need is over it
//! *hands back* by opening a join phase. Kafka would not have opened it, so it removes nobody: if a member is slow, the broker
//! takes over again until the members change.

use std::collections::BTreeSet;

use anabranch_wire::ErrorCode;

use super::{Barrier, BarrierMember, Phase};
use crate::Refused;
use crate::cursor::{Cursor, Fault};
use crate::elastic::{Mode, RecordOrder};
use crate::group::api::{ConsumerHeartbeat, JoinGroup, SyncGroup};
use crate::group::broker_assigned::{EpochCause, by_name};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::Hooks;
use crate::group::join::CONSUMER;
use crate::group::model::change::GroupChange;
use crate::group::protocol::{encode_assignment, encode_subscription};
use crate::group::state::{ConsumerGroup, Generation, GenerationMember, MemberState};
use crate::group::step::Step;
use crate::group::timers::{NEVER, TimerKey, TimerKind};
use crate::group::topics::Topics;

impl<H: Hooks> GroupCoordinator<H> {
    /// Takes over or hands back if that is due. Call it before each classic request.
    pub(in crate::group) fn review_assigner(&mut self, step: &mut Step<'_>, group: &str) {
        let Some(consumer) = self.consumer(group) else {
            return;
        };
        if consumer.led.is_some() {
            // All other needs arise in steps that look for them.
            if !consumer.shared.is_empty() {
                self.take_over(step, group);
            }
        } else {
            self.hand_back_if_due(step, group);
        }
        self.answer_adopted(step, group);
    }

    /// Hands back if the group is at rest and does not need the broker. Returns whether it has.
    pub(crate) fn hand_back_if_due(&mut self, step: &mut Step<'_>, group: &str) -> bool {
        let is_due = self
            .consumer(group)
            .is_some_and(|consumer| self.is_at_rest(group, consumer))
            && self.wants_leader(step.topics, group);
        if is_due {
            self.hand_back(step, group);
        }
        is_due
    }

    /// Rejects a ConsumerGroupHeartbeat to a group with a client leader, unless it joins and the broker can take over.
    pub(in crate::group) fn check_leader(&self, request: &ConsumerHeartbeat) -> Result<(), Refused> {
        let group = request.group_id.as_str();
        if self.has_opaque_leader(group) {
            let text = format!("group {group:?} has members whose own leader assigns partitions");
            return Err(Refused::new(ErrorCode::GroupIdNotFound, text));
        }
        if self.is_mirrored(group) && request.member_epoch != 0 {
            let text = format!(
                "member {} is not in group {group:?}: join with epoch 0",
                request.member_id
            );
            return Err(Refused::new(ErrorCode::UnknownMemberId, text));
        }
        Ok(())
    }

    /// Whether the group has members at a barrier that the broker cannot take over.
    pub(in crate::group) fn has_opaque_leader(&self, group: &str) -> bool {
        let barrier = self.barriers.get(group);
        barrier.is_some_and(|barrier| !barrier.members.is_empty()) && !self.is_mirrored(group)
    }

    /// Takes over a mirrored group if it needs the broker.
    pub(in crate::group) fn take_over_if_needed(&mut self, step: &mut Step<'_>, group: &str) {
        if self.is_mirrored(group) && self.needs_broker(step.topics, group) {
            self.take_over(step, group);
        }
    }

    /// Whether the broker assigns in a group that could go back to the barrier.
    ///
    /// A marked group does so only for a member's own assignor. Its application is known to suffer from rebalances
    /// that Kafka would not have made.
    pub(in crate::group) fn wants_leader(&self, topics: &dyn Topics, group: &str) -> bool {
        let view = self.model.view(group);
        let has_own_assignor = || view.members().any(|state| state.member.own_assignor().is_some());
        let was_undone = || self.timers.is_set(&TimerKey::new(group, "", TimerKind::HandBack));
        self.consumer(group).is_some_and(|consumer| {
            consumer.led.is_none()
                && ((view.never_split().is_none() && !was_undone()) || has_own_assignor())
                && consumer.shared.is_empty()
                && !common_protocols(consumer).is_empty()
                && !self.needs_broker(topics, group)
        })
    }

    /// Whether a consumer with a known assignor, subscribed to `names`, can join only if the broker assigns.
    pub(in crate::group) fn joiner_needs_broker(
        &self,
        topics: &dyn Topics,
        request: &JoinGroup,
        names: &[String],
    ) -> bool {
        let group = request.group_id.as_str();
        // Kafka rejects a member that has no protocol in common with the others.
        let clashes = self
            .barriers
            .get(group)
            .is_some_and(|barrier| !barrier.supports(request));
        let is_on = |name: &str| {
            let topic = topics.by_name(name).map(|topic| topic.id).unwrap_or_default();
            topics.elastic_mode(group, topic) != Mode::Off
                && topics.record_order(group, topic) != RecordOrder::Partition
        };
        self.always_assigns()
            || self.model.view(group).brakes().needs_broker()
            || names.iter().any(|name| {
                self.is_topic_split(topics, group, name)
                    || follows_queues(topics, group, name)
                    || (clashes && is_on(name))
            })
    }

    fn is_topic_split(&self, topics: &dyn Topics, group: &str, name: &str) -> bool {
        let (Some(topic), Some(state)) = (topics.by_name(name), self.model.groups().get(group)) else {
            return false;
        };
        let mut cursors = state.cursors.range((topic.id, i32::MIN)..=(topic.id, i32::MAX));
        cursors.any(|(_, cursor)| matches!(cursor, Cursor::Divided(_)))
    }

    fn needs_broker(&self, topics: &dyn Topics, group: &str) -> bool {
        let view = self.model.view(group);
        let subscribed: BTreeSet<&String> = view.members().flat_map(|state| &state.member.topics).collect();
        let must = self.always_assigns()
            || view.is_returning()
            || view.brakes().needs_broker()
            || view
                .consumer()
                .is_some_and(|consumer| !consumer.shared.is_empty())
            || subscribed
                .iter()
                .any(|name| self.is_topic_split(topics, group, name));
        // An application's own assignor goes before the broker's placements and queues.
        must || (!view.members().any(|state| state.member.own_assignor().is_some())
            && (view.is_adopted()
                || self.hooks.has_placements(view, topics)
                || subscribed.iter().any(|name| follows_queues(topics, group, name))))
    }

    /// Whether all members have their target assignments in one generation. Cooperative assignors disregard what a
    /// member owns from an older one, and would give it to another member before it is revoked.
    fn is_at_rest(&self, group: &str, consumer: &ConsumerGroup) -> bool {
        let rests = |(id, state): (&String, &MemberState)| {
            state.member.is_classic()
                && state.current.epoch == consumer.epoch
                && state.is_reconciled()
                && self
                    .timers
                    .get(&TimerKey::new(group, id, TimerKind::Sync))
                    .is_none()
        };
        consumer.shared.is_empty()
            && !self.parked.has_group(group)
            && self.timers.overdue_in(group).next().is_none()
            && consumer.members.iter().all(rests)
    }

    /// Ends the barrier of a group that is mirrored or has no members.
    pub(in crate::group) fn take_over(&mut self, step: &mut Step<'_>, group: &str) {
        let barrier = self.barriers.remove(group).unwrap_or_default();
        for id in &barrier.pending {
            self.timers.cancel_member(group, id);
            self.pending_ids.offer(id);
        }
        for kind in [TimerKind::JoinPhase, TimerKind::SyncPhase] {
            self.timers.cancel(&TimerKey::new(group, "", kind));
        }
        if !self.is_mirrored(group) {
            return;
        }
        let change = GroupChange::Led {
            group: group.to_owned(),
            generation: None,
        };
        self.record(step, change);
        if barrier.members.is_empty() {
            return;
        }
        step.notice(
            group,
            "the broker assigns partitions now, in place of the group's leader".to_owned(),
        );
        let is_kafkas = barrier.phase == Phase::Joining && !barrier.is_hand_back();
        let cause = if is_kafkas {
            EpochCause::Members
        } else {
            EpochCause::Broker
        };
        self.next_epoch(step, group, false, cause);
        let now_ms = step.now.mono_ms;
        for (id, player) in &barrier.members {
            let session = self.timers.get(&TimerKey::new(group, id, TimerKind::Session));
            if session.is_none() || player.is_new || player.join.is_some() || player.sync.is_some() {
                self.restart_session(now_ms, group, id);
            }
            // It may have heard of the hand-back, and stopped its heartbeats.
            if barrier.is_hand_back() && barrier.phase == Phase::Joining && player.join.is_none() {
                self.begin_silence(now_ms, group, id);
            }
            if let Some(token) = player.join {
                self.adopt_join(now_ms, token, player.last_join(group, id), player.is_new);
            }
            if let Some(token) = player.sync {
                let request = SyncGroup {
                    group_id: group.to_owned(),
                    generation_id: barrier.generation,
                    member_id: id.clone(),
                    protocol_type: Some(CONSUMER.to_owned()),
                    protocol_name: barrier.protocol.clone(),
                    ..SyncGroup::default()
                };
                self.adopt_sync(now_ms, token, request);
            }
        }
    }

    /// Returns whether a deadline is the session of a running member whose client may stop its heartbeats at a rebalance.
    pub(super) fn may_be_silenced(&self, key: &TimerKey) -> bool {
        let state = self.member(&key.group, &key.member);
        key.kind == TimerKind::Session
            && self.is_mirrored(&key.group)
            && self.hooks.may_be_running(&key.group, &key.member)
            && state.is_some_and(|state| self.hooks.silent_client(&state.member).is_some())
    }

    /// Handles the end of a phase or a session. Returns whether it was in a hand-back, and removes nobody.
    pub(super) fn undo_hand_back(&mut self, step: &mut Step<'_>, key: &TimerKey) -> bool {
        let group = key.group.as_str();
        if !self.barriers.get(group).is_some_and(Barrier::is_hand_back)
            || self.planted.is(Fault::RemovedForOwnMove)
        {
            return false;
        }
        if self.is_mirrored(group) {
            self.timers
                .set(TimerKey::new(group, "", TimerKind::HandBack), NEVER);
            self.take_over(step, group);
        } else {
            // A member has changed to an assignor of its own.
            self.at_barrier(step, group, |barrier, context| {
                barrier.hand_back_until = None;
                context.set("", key.kind, barrier.rebalance_timeout_ms());
            });
        }
        true
    }

    /// Opens a join phase with the members of a broker-assigned group that is at rest.
    fn hand_back(&mut self, step: &mut Step<'_>, group: &str) {
        let Some(consumer) = self.consumer(group) else {
            return;
        };
        let states = || consumer.members.values();
        // A cooperative rebalance takes two generations. A member's own assignor needs a leader, as on Kafka.
        let generations = 1 + i32::from(states().any(|state| state.member.is_cooperative()));
        let is_own_move = states().all(|state| state.member.own_assignor().is_none());
        let members = consumer.members.iter();
        let barrier = Barrier {
            phase: Phase::Stable,
            generation: consumer.epoch,
            protocol_type: CONSUMER.to_owned(),
            protocol: common_protocols(consumer).first().map(|name| (*name).to_owned()),
            members: members
                .map(|(id, state)| (id.clone(), to_barrier(state, step.topics)))
                .collect(),
            has_changed: true,
            hand_back_until: is_own_move.then(|| consumer.epoch.saturating_add(generations)),
            ..Barrier::default()
        };
        for id in barrier.members.keys() {
            for kind in [TimerKind::Rejoin, TimerKind::Release, TimerKind::Change] {
                self.timers.cancel(&TimerKey::new(group, id, kind));
            }
        }
        self.silences.forget_group(group);
        step.notice(group, "a client leads the group again".to_owned());
        let change = GroupChange::Led {
            group: group.to_owned(),
            generation: Some(Generation {
                settled: false,
                ..barrier.to_generation()
            }),
        };
        self.record(step, change);
        self.barriers.insert(group.to_owned(), barrier);
        self.at_barrier(step, group, Barrier::prepare);
    }
}

/// Whether the group's queues follow its members, which only the broker's assignment does.
fn follows_queues(topics: &dyn Topics, group: &str, name: &str) -> bool {
    topics.by_name(name).is_some_and(|topic| {
        topics.read_queues(topic.id).is_some() && topics.elastic_mode(group, topic.id) != Mode::Off
    })
}

/// Returns the protocols that all members list; none if there is no member, or one of the consumer protocol.
pub(in crate::group) fn common_protocols(consumer: &ConsumerGroup) -> BTreeSet<&str> {
    let mut common: Option<BTreeSet<&str>> = None;
    for state in consumer.members.values() {
        let Some(classic) = &state.member.classic else {
            return BTreeSet::new();
        };
        let names = classic.protocols.iter().map(String::as_str);
        common = Some(
            names
                .filter(|name| common.as_ref().is_none_or(|all| all.contains(name)))
                .collect(),
        );
    }
    common.unwrap_or_default()
}

/// Returns a member as the barrier keeps it. Its metadata is made up from its subscription until it rejoins.
fn to_barrier(state: &MemberState, topics: &dyn Topics) -> BarrierMember {
    let member = &state.member;
    let classic = member.classic.clone().unwrap_or_default();
    let metadata = encode_subscription(member.topics.iter().map(String::as_str));
    let seat = GenerationMember {
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic
            .protocols
            .into_iter()
            .map(|name| (name, metadata.clone()))
            .collect(),
        assignment: encode_assignment(&by_name(&state.current.assigned, topics)),
    };
    BarrierMember {
        seat,
        ..BarrierMember::default()
    }
}
