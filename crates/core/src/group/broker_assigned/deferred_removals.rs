//! Members that stay in their group after a missed deadline or a leave, because they may still be working on a batch.
//!
//! Such a member keeps its assignment, so that no other member gets its keys. The deadline that it has missed is *overdue*:
//! it is set again, to the end of the wait. A leave counts as a deadline that nothing meets. The wait ends when the member
//!
//! - meets that deadline, and so stays a member;
//! - joins again after a leave, or under a new member id on the same connection;
//! - has closed its connections, other than for being idle;
//! - has been overdue for [`Hooks::removal_wait_ms`].
//!
//! For a member that the broker has [silenced](super::silent_members), the last two have rules of their own.
//!
//! The wait is volatile. After a restart of the broker the member has one session timeout, like all others.

use std::collections::BTreeSet;

use crate::group::api::{Connection, OffsetCommit};
use crate::group::coordinator::{GroupCoordinator, to_ms};
use crate::group::hooks::{Hooks, RemovalCause};
use crate::group::step::Step;
use crate::group::timers::{TimerKey, TimerKind};

impl<H: Hooks> GroupCoordinator<H> {
    /// Handles a deadline of a member that has just passed. Returns whether the member stays for now.
    pub(in crate::group) fn outlives_deadline(&mut self, step: &mut Step<'_>, key: &TimerKey) -> bool {
        if self.timers.is_overdue(key) {
            return false;
        }
        let silence_ms = self.silence_wait_at(step, key);
        if silence_ms > 0 && !self.has_left(&key.group, &key.member) {
            let what = "has sent no heartbeat since the broker changed its assignment,";
            self.await_member(step, key, silence_ms, what);
            return true;
        }
        let cause = match key.kind {
            TimerKind::Session => RemovalCause::SessionTimeout {
                silent_ms: self.silent_ms(step, key),
            },
            _ => RemovalCause::RebalanceTimeout,
        };
        self.has_left(&key.group, &key.member) || self.defer_removal(step, key, cause)
    }

    /// Returns how many milliseconds ago a member whose session has just ended has missed its first heartbeat. The interval of
    /// a classic member is not known, so its whole session counts.
    fn silent_ms(&self, step: &Step<'_>, key: &TimerKey) -> u64 {
        let Some(state) = self.member(&key.group, &key.member) else {
            return 0;
        };
        let session_ms = self.session_timeout_ms(&key.group, &state.member);
        if state.member.is_classic() {
            return session_ms;
        }
        let interval_ms = self.interval_ms(step.topics, (&key.group, &key.member), i32::MAX);
        session_ms.saturating_sub(to_ms(interval_ms))
    }

    /// Handles a member's own leave. Returns whether it keeps its assignment for now.
    pub(super) fn outlives_leave(&mut self, step: &mut Step<'_>, group: &str, member_id: &str) -> bool {
        let key = TimerKey::new(group, member_id, TimerKind::Leave);
        self.defer_removal(step, &key, RemovalCause::Leave)
    }

    fn defer_removal(&mut self, step: &mut Step<'_>, key: &TimerKey, cause: RemovalCause) -> bool {
        let Some(wait_ms) = self.wait_for(step, &key.group, &key.member, cause) else {
            return false;
        };
        let what = match cause {
            RemovalCause::Leave => "has left",
            RemovalCause::SessionTimeout { .. } | RemovalCause::RebalanceTimeout => "has timed out",
        };
        self.await_member(step, key, wait_ms, what);
        true
    }

    /// Returns for how many milliseconds a deadline may be overdue because the broker has silenced its member.
    fn silence_wait_at(&self, step: &Step<'_>, key: &TimerKey) -> u64 {
        if key.kind == TimerKind::Session {
            self.silence_wait_ms(step.now.mono_ms, step.topics, &key.group, &key.member)
        } else {
            0
        }
    }

    /// Makes a deadline overdue. `what` says what the member has done, for the notice.
    fn await_member(&mut self, step: &mut Step<'_>, key: &TimerKey, wait_ms: u64, what: &str) {
        let now_ms = step.now.mono_ms;
        let earlier_ms = self.timers.overdue_since_ms(&key.group, &key.member);
        let until_ms = earlier_ms.unwrap_or(now_ms).saturating_add(wait_ms);
        self.timers.postpone(key.clone(), now_ms, until_ms);
        if earlier_ms.is_none() {
            let text = format!(
                "member {} {what} and may still be working on a batch; it keeps its assignment until it rejoins or \
                 disconnects, for at most {wait_ms} ms (elastic.removed.wait.ms)",
                key.member
            );
            step.notice(&key.group, text);
        }
    }

    /// Reports to the hooks that Kafka would take a member's partitions now. Returns for how many milliseconds it may keep
    /// them, or `None` if not at all.
    pub(super) fn wait_for(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        member_id: &str,
        cause: RemovalCause,
    ) -> Option<u64> {
        let wait_ms = self
            .hooks
            .removal_wait_ms(self.model.view(group), step.topics, member_id);
        let is_awaited = wait_ms > 0
            && self.with_hooks(step, group, |hooks, group| {
                hooks.removal_due(group, member_id, cause)
            });
        is_awaited.then_some(wait_ms)
    }

    /// Returns whether a member has left, and is only waited for.
    pub(in crate::group) fn has_left(&self, group: &str, member_id: &str) -> bool {
        self.timers
            .is_overdue(&TimerKey::new(group, member_id, TimerKind::Leave))
    }

    /// Removes a member that has left and now joins again. Its batch is over, and it begins as a new member.
    pub(super) fn finish_leave(&mut self, step: &mut Step<'_>, group: &str, member_id: &str) {
        if self.has_left(group, member_id) {
            self.remove_members(step, group, &BTreeSet::from([member_id.to_owned()]));
        }
    }

    /// Makes the removal of each member due that is waited for and whose process has ended.
    pub(crate) fn stop_awaiting_disconnected(&mut self) {
        let is_gone = |key: &&TimerKey| {
            let is_silenced =
                key.kind == TimerKind::Session && self.silences.is_told(&key.group, &key.member);
            !is_silenced && !self.hooks.may_be_running(&key.group, &key.member)
        };
        for key in Vec::from_iter(self.timers.overdue().filter(is_gone).cloned()) {
            self.timers.postpone(key, 0, 0);
        }
    }

    /// Moves the ends of a group's waits to where the hooks want them now.
    pub(crate) fn review_waits(&mut self, step: &Step<'_>, group: &str) {
        self.end_lateness_at_skips(step.now.mono_ms, group);
        for key in Vec::from_iter(self.timers.overdue_in(group).cloned()) {
            let view = self.model.view(group);
            let wait_ms = self.hooks.removal_wait_ms(view, step.topics, &key.member);
            let wait_ms = wait_ms.max(self.silence_wait_at(step, &key));
            if let Some(since_ms) = self.timers.overdue_since_ms(group, &key.member) {
                self.timers
                    .postpone(key, since_ms, since_ms.saturating_add(wait_ms));
            }
        }
    }

    /// Returns the members of a group that are waited for, each with the end of its wait in monotonic milliseconds.
    pub(crate) fn overdue_members(&self, group: &str) -> Vec<(String, u64)> {
        let keys = self.timers.overdue_in(group);
        let mut members =
            Vec::from_iter(keys.filter_map(|key| Some((key.member.clone(), self.timers.get(key)?))));
        members.dedup_by(|later, first| later.0 == first.0);
        members
    }

    /// Returns whether a member that is waited for uses a connection.
    pub(crate) fn is_connection_awaited(&self, connection: Connection) -> bool {
        self.timers
            .overdue()
            .any(|key| self.hooks.uses_connection(&key.group, &key.member, connection))
    }

    /// Adds the member id to a commit that lacks it, and comes from a member that has left or from a static one of a split group.
    /// Returns `None` for any other commit.
    ///
    /// librdkafka forgets its id if it closes or times out during a revocation, and then commits. Kafka's response to a static
    /// member is fatal to it, but on Kafka no split would have caused that revocation or that timeout.
    pub(crate) fn commit_with_member_id(
        &self,
        connection: Connection,
        request: &OffsetCommit,
    ) -> Option<OffsetCommit> {
        if !request.member_id.is_empty() || request.generation_or_epoch < 0 {
            return None;
        }
        let group = self.model.view(&request.group_id);
        let overdue = self.timers.overdue_in(&request.group_id);
        let leavers = overdue
            .filter(|key| key.kind == TimerKind::Leave)
            .map(|key| &key.member);
        let is_split = group
            .consumer()
            .is_some_and(|consumer| !consumer.shared.is_empty() || group.split_topics().next().is_some());
        let instances = group
            .members()
            .map(|state| &state.member)
            .filter(|member| {
                is_split && member.instance_id.is_some() && member.instance_id == request.instance_id
            })
            .map(|member| &member.member_id);
        let member_id = leavers
            .chain(instances)
            .find(|id| self.hooks.uses_connection(&request.group_id, id, connection))?;
        Some(OffsetCommit {
            member_id: member_id.clone(),
            ..request.clone()
        })
    }
}
