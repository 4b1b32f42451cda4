//! Members that stop their heartbeats because the broker has changed their assignment.
//!
//! franz-go with KIP-848 sends none from a changed assignment until its batch is done, and kafka-go none from
//! REBALANCE_IN_PROGRESS. On Kafka nothing would have changed, so that silence is no failure, and the end of the session is
//! [deferred](super::deferred_removals).
//!
//! ```text
//! an epoch of the broker --> Untold -- a response tells of it --> Told -- a heartbeat or a join --> Untold, or settled
//! ```
//!
//! A member that was told is waited for while its process seems to run, and for a bounded time. A change of the members
//! still binds it to its rebalance timeout. All of this is volatile.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::{EpochCause, to_partitions};
use crate::group::api::ConsumerHeartbeat;
use crate::group::coordinator::{GroupCoordinator, to_ms};
use crate::group::hooks::{Event, Hooks, SilentClient};
use crate::group::state::{Current, Progress, same_partitions};
use crate::group::step::Step;
use crate::group::timers::{TimerKey, TimerKind};
use crate::group::topics::Topics;
use crate::limits::{MEMBER_RECONNECT_MS, SILENT_WAIT_MS_MIN};

/// How often the connections of silent members are checked, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 1_000;

/// By default a member is waited for so many times its rebalance timeout.
const WAIT_TIMEOUTS: u64 = 3;

/// How long after its last use franz-go closes a connection, in milliseconds: after one to two times its idle timeout, which is
/// 20 or 30 s by default. TCP keepalive ends the connection of a dead host later.
const IDLE_CLOSE_MS: RangeInclusive<u64> = 18_000..=70_000;

/// The members that a move of the broker may silence, by group and member id.
#[derive(Debug, Default)]
pub(in crate::group) struct Silences {
    groups: BTreeMap<String, BTreeMap<String, Phase>>,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Untold,
    Told(Silence),
}

/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
struct Silence {
    /// When the member last sent a request.
    active_ms: u64,
    /// When it last had a connection; `None` if it has had none since a recovery.
    connected_ms: Option<u64>,
}

impl Silence {
    /// Returns whether the process of a member without a connection may be running.
    fn outlasts_connections(self, client: SilentClient, now_ms: u64) -> bool {
        let closes_idle = client == SilentClient::ClosesIdleConnections;
        self.connected_ms.is_some_and(|connected_ms| {
            now_ms.saturating_sub(connected_ms) < MEMBER_RECONNECT_MS
                || (closes_idle && IDLE_CLOSE_MS.contains(&connected_ms.saturating_sub(self.active_ms)))
        })
    }
}

impl Silences {
    fn get(&self, group: &str, member_id: &str) -> Option<Phase> {
        self.groups.get(group)?.get(member_id).copied()
    }

    fn get_mut(&mut self, group: &str, member_id: &str) -> Option<&mut Phase> {
        self.groups.get_mut(group)?.get_mut(member_id)
    }

    fn set(&mut self, group: &str, member_id: &str, phase: Phase) {
        let members = self.groups.entry(group.to_owned()).or_default();
        members.insert(member_id.to_owned(), phase);
    }

    pub(super) fn is_told(&self, group: &str, member_id: &str) -> bool {
        matches!(self.get(group, member_id), Some(Phase::Told(_)))
    }

    /// Returns the ids of a group's members that were told of a move, and have sent no heartbeat since.
    pub(in crate::group) fn told(&self, group: &str) -> Vec<String> {
        let members = self.groups.get(group).into_iter().flatten();
        let told = members.filter(|(_, phase)| matches!(phase, Phase::Told(_)));
        told.map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn forget(&mut self, group: &str, member_id: &str) {
        if let Some(members) = self.groups.get_mut(group) {
            members.remove(member_id);
            if members.is_empty() {
                self.groups.remove(group);
            }
        }
    }

    pub(in crate::group) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }

    pub(in crate::group) fn on_event(&mut self, now_ms: u64, group: &str, event: Event<'_>) {
        match event {
            Event::Seen { member_id, .. } => {
                if let Some(Phase::Told(silence)) = self.get_mut(group, member_id) {
                    silence.active_ms = now_ms;
                    silence.connected_ms = Some(now_ms);
                }
            }
            Event::Joined { member_id, .. } => {
                if let Some(phase) = self.get_mut(group, member_id) {
                    *phase = Phase::Untold;
                }
            }
            Event::MemberRemoved { member_id, .. } | Event::MemberReplaced { old: member_id, .. } => {
                self.forget(group, member_id);
            }
            _ => {}
        }
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    fn silent_client(&self, group: &str, member_id: &str) -> Option<SilentClient> {
        self.hooks.silent_client(&self.member(group, member_id)?.member)
    }

    /// Notes a new group epoch. In a split group a change of the members also reaches KIP-848 members that Kafka would
    /// have left alone.
    pub(super) fn expect_silences(&mut self, group: &str, cause: EpochCause) {
        let Some(consumer) = self.consumer(group).filter(|consumer| consumer.led.is_none()) else {
            return;
        };
        let is_split = !consumer.shared.is_empty();
        let moved = consumer
            .members
            .iter()
            .filter(|(_, state)| cause == EpochCause::Broker || (is_split && !state.member.is_classic()));
        for id in Vec::from_iter(moved.map(|(id, _)| id.clone())) {
            self.expect_silence(group, &id);
        }
    }

    /// Notes that the next change of a member's assignment is the broker's.
    pub(in crate::group) fn expect_silence(&mut self, group: &str, member_id: &str) {
        if self.silences.get(group, member_id).is_none() && self.silent_client(group, member_id).is_some() {
            self.silences.set(group, member_id, Phase::Untold);
        }
    }

    /// Notes that a member which may be in a batch is told of a change. Does nothing unless that is the broker's.
    pub(in crate::group) fn begin_silence(&mut self, now_ms: u64, group: &str, member_id: &str) {
        if self.silences.get(group, member_id).is_some() {
            self.watch_silence(now_ms, (group, member_id), Some(now_ms));
        }
    }

    /// Notes a recovered member of a group that the broker has moved. If it has to revoke, it may be silent already,
    /// and is waited for once it has a connection.
    pub(super) fn recover_silence(&mut self, now_ms: u64, group: &str, member_id: &str, is_revoking: bool) {
        self.expect_silence(group, member_id);
        if is_revoking && self.silences.get(group, member_id).is_some() {
            self.watch_silence(now_ms, (group, member_id), None);
        }
    }

    fn watch_silence(&mut self, now_ms: u64, (group, member_id): (&str, &str), connected_ms: Option<u64>) {
        let silence = Silence {
            active_ms: now_ms,
            connected_ms,
        };
        self.silences.set(group, member_id, Phase::Told(silence));
        let check = TimerKey::new(group, "", TimerKind::Silence);
        self.timers.set_if_absent(check, now_ms + CHECK_INTERVAL_MS);
    }

    /// Notes a ConsumerGroupHeartbeat that has taken a member on from its assignment `before`.
    pub(in crate::group) fn review_silence(
        &mut self,
        now_ms: u64,
        member_id: &str,
        request: &ConsumerHeartbeat,
        before: &Current,
    ) {
        let group = request.group_id.as_str();
        let state = self.member(group, member_id);
        let Some(state) = state.filter(|_| self.silences.get(group, member_id).is_some()) else {
            return;
        };
        let current = &state.current;
        let is_changed = current.assigned != before.assigned;
        let has_missed_response = self.silences.is_told(group, member_id)
            && request
                .owned
                .as_ref()
                .is_some_and(|owned| !same_partitions(&current.assigned, &to_partitions(owned)));
        let is_settled = current.progress == Progress::Stable && state.is_reconciled();
        if request.member_epoch < 0 {
            self.silences.forget(group, member_id);
        } else if (is_changed && !before.assigned.is_empty()) || has_missed_response {
            self.begin_silence(now_ms, group, member_id);
        } else if is_settled {
            self.silences.forget(group, member_id);
        } else {
            self.silences.set(group, member_id, Phase::Untold);
        }
    }

    /// Notes that a Heartbeat tells a classic member to rejoin. One that hears that twice does not fall silent at it.
    pub(super) fn review_classic_silence(&mut self, now_ms: u64, group: &str, member_id: &str) {
        let has_work = self
            .member(group, member_id)
            .is_some_and(|state| !state.current.assigned.is_empty());
        if self.silences.is_told(group, member_id) {
            self.silences.forget(group, member_id);
        } else if has_work {
            self.begin_silence(now_ms, group, member_id);
        }
    }

    /// Returns until when a silent member has fetched on a connection that is open. That shows its process only if its client
    /// closes the connection to its coordinator.
    fn fetches_until_ms(&self, now_ms: u64, group: &str, member_id: &str) -> Option<u64> {
        self.silent_client(group, member_id)
            .filter(|client| *client == SilentClient::ClosesIdleConnections)?;
        self.hooks.fetched_ms(self.model.view(group), member_id, now_ms)
    }

    /// Notes which silent members of a group have connections, and ends the waits for those that have failed.
    pub(in crate::group) fn check_silences(&mut self, step: &Step<'_>, group: &str) {
        let now_ms = step.now.mono_ms;
        let told = self.silences.told(group);
        for id in &told {
            let fetched_ms = self.fetches_until_ms(now_ms, group, id);
            let is_connected = fetched_ms.is_some() || self.hooks.may_be_running(group, id);
            if is_connected && let Some(Phase::Told(silence)) = self.silences.get_mut(group, id) {
                silence.active_ms = silence.active_ms.max(fetched_ms.unwrap_or(0));
                silence.connected_ms = Some(now_ms);
            }
        }
        self.review_waits(step, group);
        if !told.is_empty() {
            let check = TimerKey::new(group, "", TimerKind::Silence);
            self.timers.set(check, now_ms + CHECK_INTERVAL_MS);
        }
    }

    /// Returns for how many milliseconds beyond its session a member that the broker has silenced keeps its assignment.
    /// Returns 0 for any other member, and for one whose process has ended.
    pub(crate) fn silence_wait_ms(&self, now_ms: u64, topics: &dyn Topics, group: &str, id: &str) -> u64 {
        let Some(Phase::Told(silence)) = self.silences.get(group, id) else {
            return 0;
        };
        let Some((state, client)) = self.member(group, id).zip(self.silent_client(group, id)) else {
            return 0;
        };
        let may_be_running = self.hooks.may_be_running(group, id)
            || self.fetches_until_ms(now_ms, group, id).is_some()
            || silence.outlasts_connections(client, now_ms);
        if !may_be_running || self.hooks.is_at_skipped_record(group, id) {
            return 0;
        }
        let default_ms = SILENT_WAIT_MS_MIN.max(WAIT_TIMEOUTS * to_ms(state.member.rebalance_timeout_ms));
        let held = state.current.assigned.keys().chain(state.current.revoking.keys());
        held.map(|topic| topics.removed_wait_ms(group, *topic).unwrap_or(default_ms))
            .min()
            .unwrap_or(0)
    }
}
