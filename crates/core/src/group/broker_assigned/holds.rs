//! Changes that come in a burst reach a member of the consumer protocol as one.
//!
//! While a member is held, its heartbeats change its subscription and leave its assignment as it is. There are two reasons:
//!
//! - **librdkafka has called `subscribe()`**, which sends a heartbeat at once. If the response revokes partitions and the
//!   application calls `unsubscribe()` before they are released, the library leaves the group but stays in its steady state,
//!   where it ignores a `subscribe()` during the leave for good. Kafka's response takes some milliseconds, by which time
//!   calls that follow each other are over; ours can come between them.
//! - **Topics have just changed**, and the member subscribes by a pattern. Kafka resolves patterns in batches, so topics that
//!   are created together come with one assignment.

use std::collections::BTreeMap;

use crate::Refused;
use crate::group::api::{ConsumerHeartbeat, ConsumerHeartbeatAnswer};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::Hooks;
use crate::group::model::client::ClientSoftware;
use crate::group::state::{MemberState, Progress};
use crate::group::step::Step;

/// How long a member is held, in milliseconds.
pub(super) const HOLD_MS: u64 = 200;

/// The members that are held. Volatile, with at most one entry for each member.
#[derive(Debug, Default)]
pub(in crate::group) struct Holds {
    /// When each hold ends, by group and member id. The first heartbeat after that removes the entry and is never held, so
    /// an application that subscribes before every poll still gets its partitions.
    until_ms: BTreeMap<(String, String), u64>,
    topics_changed_ms: Option<u64>,
}

impl Holds {
    /// Notes that topics were created, deleted or grew.
    pub(super) fn topics_changed(&mut self, now_ms: u64) {
        self.topics_changed_ms = Some(now_ms);
    }

    /// Ends the hold of a member that is gone.
    pub(in crate::group) fn forget(&mut self, group: &str, member_id: &str) {
        self.until_ms.remove(&(group.to_owned(), member_id.to_owned()));
    }

    /// Returns for how many more milliseconds the sender of this heartbeat is held, or `None` if it is reconciled now.
    fn remaining_ms(
        &mut self,
        now_ms: u64,
        group_epoch: i32,
        state: &MemberState,
        request: &ConsumerHeartbeat,
    ) -> Option<i32> {
        let key = (request.group_id.clone(), state.member.member_id.clone());
        let running = self.until_ms.remove(&key);
        if !can_wait(group_epoch, state, request) {
            return None;
        }
        let until_ms = running.or_else(|| {
            self.expects_more(now_ms, state, request)
                .then(|| now_ms.saturating_add(HOLD_MS))
        })?;
        let remaining_ms = until_ms.checked_sub(now_ms).filter(|ms| *ms > 0)?;
        self.until_ms.insert(key, until_ms);
        i32::try_from(remaining_ms).ok()
    }

    fn expects_more(&self, now_ms: u64, state: &MemberState, request: &ConsumerHeartbeat) -> bool {
        // A full request, which librdkafka repeats until it has its first partitions, names the subscription anyway.
        let is_full = request.rebalance_timeout_ms != -1;
        let subscribes = !is_full && (request.topic_names.is_some() || request.topic_regex.is_some());
        let software = state.member.client.software.as_ref();
        let is_librdkafka = software.is_some_and(is_built_on_librdkafka);
        let topics_are_changing = self
            .topics_changed_ms
            .is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < HOLD_MS);
        (subscribes && is_librdkafka) || (topics_are_changing && state.member.regex.is_some())
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Responds to a recorded heartbeat whose member is held, or whose move is postponed. Returns `None` if the member is
    /// reconciled now. With `repeats` it may have missed its present assignment.
    pub(super) fn answer_unchanged(
        &mut self,
        step: &mut Step<'_>,
        id: &str,
        request: &ConsumerHeartbeat,
        repeats: bool,
    ) -> Option<Result<ConsumerHeartbeatAnswer, Refused>> {
        let group = request.group_id.as_str();
        let held_ms = self.held_ms(step.now.mono_ms, id, request);
        if held_ms.is_none() && (request.member_epoch == 0 || !self.is_postponed(step, group, id)) {
            return None;
        }
        self.restart_session(step.now.mono_ms, group, id);
        let mut answer = self.answer(step.topics, (group, id), repeats && held_ms.is_none(), request);
        if let (Ok(answer), Some(held_ms)) = (&mut answer, held_ms) {
            answer.heartbeat_interval_ms = self.interval_ms(step.topics, (group, id), held_ms);
        }
        Some(answer)
    }

    /// Returns [`Holds::remaining_ms`] for a member whose heartbeat has been recorded.
    fn held_ms(&mut self, now_ms: u64, id: &str, request: &ConsumerHeartbeat) -> Option<i32> {
        let consumer = self.model.groups().get(&request.group_id)?.consumer()?;
        let state = consumer.members.get(id)?;
        self.holds.remaining_ms(now_ms, consumer.epoch, state, request)
    }
}

/// Whether the member has a step to take that can be put off. A join has none before it, and a release is reported
/// only once.
fn can_wait(group_epoch: i32, state: &MemberState, request: &ConsumerHeartbeat) -> bool {
    let current = &state.current;
    let has_step = match current.progress {
        Progress::Stable => current.epoch != group_epoch,
        Progress::Unreleased => true,
        Progress::Unrevoked => false,
    };
    has_step && request.member_epoch > 0 && request.member_epoch == current.epoch
}

/// Confluent's bindings for Go and .NET give only their own name.
pub(super) fn is_built_on_librdkafka(software: &ClientSoftware) -> bool {
    software.librdkafka_version().is_some() || software.name().starts_with("confluent-kafka-")
}
