//! Kafka's group coordinator: the model of all groups, their deadlines, and requests that wait.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::api::Caller;
use super::broker_assigned::{Holds, Parked, PendingIds, Regexes, Silences};
use super::client_assigned::{Barrier, Phase};
use super::evictions::Evictions;
use super::history;
use super::hooks::{Event, Hooks};
use super::model::change::GroupChange;
use super::model::{GroupEdit, Model};
use super::offsets::kept_offsets::KeptOffsets;
use super::offsets::reset_fences::ResetFences;
use super::queue_offsets::NewReaders;
use super::settings::GroupSettings;
use super::step::{Effects, Step};
use super::timers::{TimerKey, TimerKind, Timers};
use super::topics::Topics;
use crate::config::ConsumerGroupSettings;
use crate::cursor::Planted;
use crate::ids::{Now, TopicId};
use crate::limits::reached;

/// Membership, assignment and committed offsets of all groups, extended by the hooks `H`.
///
/// Only the model is durable; the other fields are rebuilt after a restart.
#[derive(Debug, Default)]
pub(crate) struct GroupCoordinator<H> {
    pub(super) model: Model,
    pub(super) hooks: H,
    pub(super) settings: GroupSettings,
    /// Groups with timings of their own for members of the consumer protocol.
    own_settings: BTreeMap<String, ConsumerGroupSettings>,
    pub(super) barriers: BTreeMap<String, Barrier>,
    pub(super) timers: Timers,
    pub(super) regexes: Regexes,
    pub(super) holds: Holds,
    pub(super) silences: Silences,
    /// The partition counts of the topics from which the target assignment of each group with members was made.
    pub(super) planned_topics: BTreeMap<String, Vec<(TopicId, i32)>>,
    pub(super) pending_ids: PendingIds,
    pub(super) parked: Parked,
    pub(crate) new_readers: NewReaders,
    pub(super) reset_fences: ResetFences,
    pub(crate) kept_offsets: KeptOffsets,
    pub(crate) evictions: Evictions,
    /// Notices about subscriptions that were given already: members repeat their JoinGroup.
    given: BTreeSet<(String, String)>,
    /// The fault that a simulator has injected.
    pub(super) planted: Planted,
    /// Treats every group of known consumers as one that needs the broker, and holds no JoinGroup.
    #[cfg(test)]
    pub(crate) always_assigns: bool,
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Creates a coordinator of the groups in `model`. Their sessions start with [`Self::restart_sessions`].
    pub(crate) fn new(settings: GroupSettings, model: Model) -> Self
    where
        H: Default,
    {
        Self {
            model,
            settings,
            ..Self::default()
        }
    }

    /// Injects a fault, for simulators.
    #[cfg(any(test, feature = "planted-faults"))]
    pub(crate) fn plant(&mut self, planted: Planted) {
        self.planted = planted;
    }

    /// Always false in the shipped broker. Tests of the broker-assigned machine use it to get there without a split.
    #[cfg(not(test))]
    pub(super) fn always_assigns(&self) -> bool {
        false
    }

    #[cfg(test)]
    pub(super) fn always_assigns(&self) -> bool {
        self.always_assigns
    }

    pub(crate) fn model(&self) -> &Model {
        &self.model
    }

    pub(crate) fn hooks(&self) -> &H {
        &self.hooks
    }

    /// Returns the model and the hooks, for calls that are not requests of Kafka's group protocols.
    pub(crate) fn parts_mut(&mut self) -> (&mut Model, &mut H) {
        (&mut self.model, &mut self.hooks)
    }

    /// Lets the hooks change a group.
    pub(crate) fn with_hooks<T>(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        call: impl FnOnce(&mut H, &mut GroupEdit<'_, '_>) -> T,
    ) -> T {
        call(&mut self.hooks, &mut self.model.edit(step, group))
    }

    /// Reports an event to the hooks.
    pub(super) fn emit(&mut self, step: &mut Step<'_>, group: &str, event: Event<'_>) {
        self.reset_fences.on_event(self.model.view(group), event);
        self.kept_offsets.on_event(self.model.view(group), event);
        self.silences.on_event(step.now.mono_ms, group, event);
        self.hooks.on_event(&mut self.model.edit(step, group), event);
        // A member that joins takes the connection from the one that its client was before.
        if matches!(event, Event::Joined { .. }) {
            self.stop_awaiting_disconnected();
        }
    }

    /// The settings in force.
    pub(crate) fn settings(&self) -> &GroupSettings {
        &self.settings
    }

    /// Changes the settings; running deadlines keep their length.
    pub(crate) fn set_settings(&mut self, settings: GroupSettings) {
        self.settings = settings;
    }

    /// Gives one group timings of its own, or takes them back; running deadlines keep their length.
    pub(crate) fn set_own_settings(&mut self, group: &str, settings: Option<ConsumerGroupSettings>) {
        match settings {
            Some(settings) => self.own_settings.insert(group.to_owned(), settings),
            None => self.own_settings.remove(group),
        };
    }

    /// Timings of the members of a group that speak the consumer protocol.
    pub(crate) fn timings(&self, group: &str) -> ConsumerGroupSettings {
        let of_broker = ConsumerGroupSettings {
            session_timeout_ms: self.settings.consumer_session_timeout_ms,
            heartbeat_interval_ms: self.settings.heartbeat_interval_ms,
        };
        self.own_settings.get(group).copied().unwrap_or(of_broker)
    }

    /// Applies a change and adds it to the effects, for the journal.
    pub(super) fn record(&mut self, step: &mut Step<'_>, change: GroupChange) {
        self.emit(step, change.group(), Event::Recording(&change));
        self.model.record(step, change);
    }

    /// After a recovery: every member gets its session anew at full length, nobody is expelled and nothing is
    /// assigned. Members that were releasing partitions get their time for that anew as well.
    pub(crate) fn restart_sessions(&mut self, now: Now) {
        self.timers = Timers::default();
        self.silences = Silences::default();
        self.barriers.clear();
        self.parked = Parked::default();
        self.start_sessions(now, &|_| true);
    }

    /// Drops the deadlines and waiting requests of a group that another shard coordinates from now on.
    pub(crate) fn abandon(&mut self, group: &str) {
        self.timers.cancel_group(group);
        self.barriers.remove(group);
        self.parked.forget_group(group);
        self.silences.forget_group(group);
        self.planned_topics.remove(group);
        self.reset_fences.forget_group(group);
        self.kept_offsets.forget_group(group);
        for state in self.model.view(group).members() {
            self.holds.forget(group, &state.member.member_id);
        }
    }

    /// Keeps the members of a recovered group from undoing an earlier reset.
    pub(crate) fn recover_reset_fences(&mut self, topics: &dyn Topics, group: &str) {
        self.reset_fences.recover(self.model.view(group), topics);
        self.kept_offsets.recover(self.model.view(group), topics);
    }

    /// Starts the deadlines of the recovered groups that `concerns` selects.
    pub(crate) fn start_sessions(&mut self, now: Now, concerns: &dyn Fn(&str) -> bool) {
        let mut members = Vec::new();
        for (id, group) in self.model.groups().iter().filter(|(id, _)| concerns(id)) {
            let Some(barrier) = Barrier::of(&group.kind) else {
                let ids = group
                    .consumer()
                    .into_iter()
                    .flat_map(|consumer| consumer.members.keys());
                members.extend(ids.map(|member| (id.clone(), member.clone())));
                continue;
            };
            for (member, player) in &barrier.members {
                let key = TimerKey::new(id, member, TimerKind::Session);
                self.timers.set(
                    key,
                    now.mono_ms.saturating_add(to_ms(player.seat.session_timeout_ms)),
                );
            }
            if barrier.phase == Phase::Joining {
                let key = TimerKey::new(id, "", TimerKind::JoinPhase);
                self.timers
                    .set(key, now.mono_ms.saturating_add(barrier.rebalance_timeout_ms()));
            }
            if !barrier.is_deserted() {
                self.barriers.insert(id.clone(), barrier);
            }
        }
        for (group, member) in members {
            self.restart_session(now.mono_ms, &group, &member);
            self.watch_release(now.mono_ms, &group, &member);
            self.bind_recovered(now.mono_ms, &group, &member);
        }
        self.timers.note_recovered(concerns);
    }

    /// Gives the group's present session timeout to the members of the consumer protocol that have been silent since the
    /// recovery, if it is longer than `former_ms`. A node learns the timeout from Kafka only after the recovery.
    pub(crate) fn lengthen_first_sessions(&mut self, group: &str, former_ms: i32) {
        let Ok(by_ms) = u64::try_from(self.timings(group).session_timeout_ms - former_ms) else {
            return;
        };
        for state in self
            .model
            .view(group)
            .members()
            .filter(|state| !state.member.is_classic())
        {
            let session = TimerKey::new(group, &state.member.member_id, TimerKind::Session);
            self.timers.lengthen_recovered(session, by_ms);
        }
    }

    /// Shortens the sessions of the members like `caller` that have been silent since the recovery.
    pub(crate) fn end_session_grace(&mut self, now: Now, group: &str, caller: &Caller, grace_ms: u64) {
        for member in self.members(now, group) {
            if member.client_id == caller.client_id && member.client_host == caller.host {
                let session = TimerKey::new(group, &member.member_id, TimerKind::Session);
                self.timers.shorten_recovered(session, 0, grace_ms);
            }
        }
    }

    /// Ends the sessions of the members that have been silent since the recovery at `until_ms`, as far as their grace allows.
    pub(crate) fn limit_session_grace(&mut self, group: &str, grace_ms: u64, until_ms: u64) {
        for session in Vec::from_iter(self.timers.recovered_sessions(group).cloned()) {
            self.timers.shorten_recovered(session, until_ms, grace_ms);
        }
    }

    /// Returns whether a member is overdue, or has been silent since the recovery or for longer than between two heartbeats.
    /// Kafka advises a third of the session for that time at most.
    pub(crate) fn awaits_member(&self, now: Now, group: &str) -> bool {
        self.timers.recovered_sessions(group).next().is_some()
            || self.timers.overdue_in(group).next().is_some()
            || !self.silences.told(group).is_empty()
            || self.model.view(group).members().any(|state| {
                let session_ms = self.session_timeout_ms(group, &state.member);
                let left_ms_min = session_ms.saturating_sub(SILENCE_MS_MIN.max(session_ms / 3));
                let key = TimerKey::new(group, &state.member.member_id, TimerKind::Session);
                let ends_ms = self.timers.get(&key);
                ends_ms.is_some_and(|ends_ms| ends_ms.saturating_sub(now.mono_ms) < left_ms_min)
            })
    }

    /// Topics were created, deleted or grew: subscriptions are looked at anew. Call it after every such change.
    pub(crate) fn topics_changed(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        let mut step = Step::new(now, topics);
        self.replan_after_topics(&mut step);
        self.drop_cursors_of_deleted_topics(&mut step);
        step.effects
    }

    /// When [`Self::handle_timeouts`] wants to be called next, monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.timers.next()
    }

    /// Handles all deadlines that have passed.
    pub(crate) fn handle_timeouts(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        let mut step = Step::new(now, topics);
        let mut expelled: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let mut retried = Vec::new();
        while let Some(key) = self.timers.pop_due(now.mono_ms) {
            if key.kind == TimerKind::Parked {
                retried.push(key.group);
            } else if key.kind == TimerKind::Silence {
                self.check_silences(&step, &key.group);
            } else if self.barriers.contains_key(&key.group) {
                self.barrier_timer(&mut step, &key);
            } else if key.kind == TimerKind::Session && self.is_sync_awaited(&key.group, &key.member) {
                self.restart_session(now.mono_ms, &key.group, &key.member);
            } else if !self.becomes_late(&mut step, &key) && !self.outlives_deadline(&mut step, &key) {
                // A consumer that closes leaves and disconnects, which is no timeout.
                if key.kind != TimerKind::Leave || self.hooks.may_be_running(&key.group, &key.member) {
                    step.notice(
                        &key.group,
                        format!("member {} is expelled: {}", key.member, reason(key.kind)),
                    );
                }
                expelled.entry(key.group).or_default().insert(key.member);
            }
        }
        // So far the notices are those of missed deadlines.
        for notice in step.effects.notices.clone() {
            let event = history::Event::new(history::EventKind::Timeout, &notice.text);
            self.model.edit(&mut step, &notice.group).note(event);
        }
        for (group, members) in expelled {
            self.remove_members(&mut step, &group, &members);
        }
        for group in retried {
            self.retry_parked(&mut step, &group);
        }
        step.effects
    }

    /// Refuses group ids that Kafka or our bounds refuse.
    pub(super) fn check_group_id(&self, group: &str) -> Result<(), ErrorCode> {
        if group.is_empty()
            || reached::GROUP_ID_BYTES_MAX.when(group.len() > self.settings.group_id_bytes_max)
        {
            return Err(ErrorCode::InvalidGroupId);
        }
        Ok(())
    }

    /// Rejects the ids under which no offsets can be committed.
    pub(super) fn check_offsets_group(&self, topics: &dyn Topics, group: &str) -> Result<(), ErrorCode> {
        if topics.is_share_group(group) {
            return Err(ErrorCode::GroupIdNotFound);
        }
        self.check_group_id(group)
    }

    /// Gives a notice unless it was given already.
    pub(super) fn notice_once(&mut self, step: &mut Step<'_>, group: &str, text: String) {
        if self.given.len() >= NOTICES_REMEMBERED_MAX {
            self.given.clear();
        }
        if self.given.insert((group.to_owned(), text.clone())) {
            step.notice(group, text);
        }
    }

    /// Whether one more group may exist.
    pub(super) fn has_room_for(&self, group: &str) -> bool {
        // A barrier exists before its group is stored, from the first member id that is given out.
        let groups = self.model.groups().len().max(self.barriers.len());
        self.model.groups().contains_key(group)
            || self.barriers.contains_key(group)
            || !reached::GROUPS_MAX.when(groups >= self.settings.groups_max)
    }
}

/// No shorter silence counts as a missed heartbeat, in milliseconds.
const SILENCE_MS_MIN: u64 = 10_000;

/// Notices that are remembered as given; more are forgotten, and may come again.
const NOTICES_REMEMBERED_MAX: usize = 1_024;

fn reason(kind: TimerKind) -> &'static str {
    match kind {
        TimerKind::Session => "it was not heard of for its session timeout",
        TimerKind::Release => "it did not release its partitions within its rebalance timeout",
        TimerKind::Rejoin => "it had to rejoin and did not within its rebalance timeout",
        TimerKind::Sync => "it joined and did not sync within its rebalance timeout",
        TimerKind::Leave => "it left, and neither rejoined nor disconnected while it was waited for",
        TimerKind::Pending => "it did not come back with the member id it was given",
        TimerKind::JoinPhase
        | TimerKind::SyncPhase
        | TimerKind::Parked
        | TimerKind::Change
        | TimerKind::Silence
        | TimerKind::HandBack => "the rebalance timeout has passed",
    }
}

/// Milliseconds from a protocol field; negative ones count as 0.
pub(super) fn to_ms(value: i32) -> u64 {
    u64::try_from(value).unwrap_or(0)
}
