//! Finds the record at which the members of a consumer group fail, if the group has a dead-letter topic (ADR 0027).
//!
//! The [search](super::delivery::search) narrows the uncommitted records of members that leave. A record is given up when it
//! was a suspect in as many failures as the delivery limit, and the member's only record in the last two. It then waits for
//! its letter, and is skipped once that is durable.
//!
//! - `deliveries`: what each member has; `conduct`: whether it has failed at that; `fetches`: what it gets next.
//! - `allowance`: how many letters the group may get; `parking`: the skip.
//!
//! All state is volatile: after a restart the record is found again, and may get a second letter.

mod allowance;
mod conduct;
mod deliveries;
mod fetches;
mod parking;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use fetches::{SearchLimit, Sent};
pub use parking::{FailingRecord, FailingState};

use super::Elastic;
use super::delivery::search::{Departure, PendingLetter, Search};
use crate::group::hooks::Event;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::{Connection, Topics};
use crate::ids::{Offset, TopicId};
use crate::limits::reached;
use allowance::Allowance;
use deliveries::{Cursors, Deliveries};

/// The groups with a dead-letter topic. An entry outlives its group, which a node forgets when the last member has failed.
#[derive(Debug, Default)]
pub(crate) struct DeadLetters {
    groups: BTreeMap<String, Watch>,
    by_topic: BTreeMap<TopicId, BTreeSet<String>>,
    /// The groups in which a record may wait for its letter.
    parking: BTreeSet<String>,
}

/// One such group.
#[derive(Debug, Default)]
struct Watch {
    delivery_limit: i16,
    members: BTreeMap<String, Deliveries>,
    allowance: Allowance,
    /// The offsets at which an owner that has yet to revoke would fetch a skipped record, and until when that is withheld.
    passed: BTreeMap<TopicPartition, (Range<Offset>, u64)>,
    letters: u64,
    /// Whether it has given up a record, and no member has left with records since that was skipped.
    has_given_up: bool,
}

impl DeadLetters {
    pub(crate) fn watches(&self, topic: TopicId) -> bool {
        self.by_topic.contains_key(&topic)
    }

    pub(crate) fn connection_closed(&mut self, connection: Connection) {
        for deliveries in self
            .groups
            .values_mut()
            .flat_map(|watch| watch.members.values_mut())
        {
            deliveries.connection_closed(connection);
        }
    }
}

impl Watch {
    fn deliveries(&mut self, member_id: &str) -> &mut Deliveries {
        self.members.entry(member_id.to_owned()).or_default()
    }

    fn is_proven(&self, search: &Search) -> bool {
        search.failures >= self.delivery_limit && search.failures_alone >= 2
    }

    /// Returns whether a proven record gets no letter, since most records seem to fail.
    fn is_suspended(&self, search: &Search) -> bool {
        !search.is_redriven && search.first().is_some_and(|(tp, _)| self.allowance.is_spent(tp))
    }

    /// Gives up the record of a search if it is proven. Returns a warning if the search has just begun, or if it would give up one
    /// record too many.
    fn conclude(&mut self, search: &mut Search, topics: &dyn Topics) -> Option<String> {
        let (tp, offset) = search.first()?;
        let place = format!("offset {offset} of {}-{}", topics.by_id(tp.0)?.name, tp.1);
        if !self.is_proven(search) {
            return (search.has_begun() && search.failures == 2).then(|| {
                format!("two members have left without committing {place}; their records are delivered in portions, to find one that fails")
            });
        }
        if reached::DEAD_LETTERS_IN_A_ROW_MAX.when(self.is_suspended(search)) {
            return Some(format!(
                "the record at {place} gets no dead letter: most recent records have failed; check the services that the application needs"
            ));
        }
        search.letter = Some(PendingLetter::default());
        self.has_given_up = true;
        if !search.is_redriven {
            self.allowance.spend(tp);
        }
        None
    }
}

impl Cursors<'_> {
    /// Returns whether a search has a suspect that is neither committed, skipped nor deleted.
    fn has_suspects(self, search: &Search) -> bool {
        search.suspects.iter().any(|(tp, span)| {
            let lowest = self.ownership.positions(self.group).lowest(*tp).unwrap_or(0);
            let from = lowest
                .max(self.topics.log_start(tp.0, tp.1))
                .max(span.offsets.start);
            let from = self.group.first_unskipped(*tp, from);
            let ends_with_record = !span.is_of_slice() || !span.records.is_empty();
            from < span.offsets.end
                && (ends_with_record || self.topics.records_between(tp.0, tp.1, from, span.offsets.end) > 0)
        })
    }
}

impl Elastic {
    /// Drops the state of a group that has no dead-letter topic any more, or that leaves this broker.
    pub(crate) fn forget_dead_letters(&mut self, group: &str) {
        let all = &mut self.dead_letters;
        if all.groups.remove(group).is_some() {
            all.parking.remove(group);
            all.by_topic.retain(|_, groups| {
                groups.remove(group);
                !groups.is_empty()
            });
            self.delivery
                .suspects
                .retain(group, |search| !search.is_for_letter);
        }
    }

    /// Follows the members of a group that has a dead-letter topic. Call it before a departure frees the member's slices.
    pub(super) fn watch_failures(&mut self, group: &mut GroupEdit<'_, '_>, event: Event<'_>) {
        let view = group.view();
        let now_ms = group.now().mono_ms;
        match event {
            Event::Joined { caller, member_id } | Event::Seen { caller, member_id }
                if self.review_watch(group) =>
            {
                let has_joined = matches!(event, Event::Joined { .. });
                self.watch_member(group, caller.connection, member_id, has_joined);
            }
            // The copy of a group that Kafka coordinates has no sessions.
            Event::MemberRemoved {
                member_id,
                session_expired,
                due_ms,
                ..
            } => self.member_departed(
                group,
                member_id,
                session_expired && view.passed().is_none(),
                due_ms,
            ),
            Event::MemberReplaced { old, .. } => self.member_departed(group, old, true, now_ms),
            // Kafka assigns the partitions of a dead member to another before the node learns of its removal.
            Event::AssignmentChanged { member_id, before } => {
                let has_lost = || {
                    before
                        .partitions()
                        .iter()
                        .any(|tp| !view.is_owner(*tp, member_id))
                };
                if view.passed().is_some() && !self.clients.is_connected(view.id, member_id) && has_lost() {
                    self.member_departed(group, member_id, true, now_ms);
                } else if self.review_watch(group) {
                    self.watch_assignment(group, member_id);
                }
            }
            _ => {}
        }
    }

    /// Follows a group's delivery limit, and ends its finished searches. Returns whether it has a dead-letter topic.
    fn review_watch(&mut self, group: &GroupEdit<'_, '_>) -> bool {
        let Some(delivery_limit) = group.topics().dead_letter_limit(group.id) else {
            return false;
        };
        let watch = self.dead_letters.groups.entry(group.id.to_owned()).or_default();
        watch.delivery_limit = delivery_limit;
        let cursors = Cursors {
            group: group.view(),
            ownership: &self.ownership,
            topics: group.topics(),
        };
        self.delivery
            .suspects
            .retain(group.id, |search| cursors.has_suspects(search));
        true
    }

    /// Notes a group request of a member.
    fn watch_member(
        &mut self,
        group: &GroupEdit<'_, '_>,
        connection: Connection,
        member_id: &str,
        has_joined: bool,
    ) {
        self.watch_assignment(group, member_id);
        let watch = self.dead_letters.groups.get_mut(group.id);
        let (Some(watch), Some(state)) = (watch, group.view().member(member_id)) else {
            return;
        };
        if has_joined && !state.member.is_cooperative() {
            watch.members.remove(member_id);
        }
        let poll_interval_ms = u64::from(state.member.rebalance_timeout_ms.unsigned_abs());
        let conduct = &mut watch.deliveries(member_id).conduct;
        conduct.seen(group.now().mono_ms, connection, poll_interval_ms);
    }

    /// Follows the partitions that a member owns.
    fn watch_assignment(&mut self, group: &GroupEdit<'_, '_>, member_id: &str) {
        let view = group.view();
        let all = &mut self.dead_letters;
        let assigned = view.member(member_id).map(|state| state.current.assigned.keys());
        for topic in assigned.into_iter().flatten() {
            all.by_topic.entry(*topic).or_default().insert(view.id.to_owned());
        }
        let watch = all.groups.get_mut(view.id);
        if let Some(deliveries) = watch.and_then(|watch| watch.members.get_mut(member_id)) {
            deliveries.retain_partitions(|tp| view.is_owner(tp, member_id));
        }
    }

    /// Adds a departure to the search, and gives up the record that it proves. `due_ms` is when the member left or timed out.
    fn member_departed(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        member_id: &str,
        session_expired: bool,
        due_ms: u64,
    ) {
        let has_topic = self.review_watch(group);
        let Some(watch) = self.dead_letters.groups.get_mut(group.id).filter(|_| has_topic) else {
            return;
        };
        let now_ms = group.now().mono_ms;
        let cursors = Cursors {
            group: group.view(),
            ownership: &self.ownership,
            topics: group.topics(),
        };
        let deliveries = watch.members.remove(member_id).unwrap_or_default();
        let uncommitted = deliveries.uncommitted(cursors, member_id);
        let has_progress = deliveries.conduct.has_progress;
        let is_among_failures = self.delivery.suspects.has_failing_record(group.id)
            || (!uncommitted.is_empty() && std::mem::take(&mut watch.has_given_up));
        let partitions = Vec::from_iter(uncommitted.keys().copied());
        let has_paused = partitions
            .iter()
            .any(|tp| deliveries.conduct.has_paused(due_ms, *tp, session_expired));
        let has_put_off = has_paused || partitions.iter().any(|tp| deliveries.has_gone_back(*tp));
        let timed_out_ms = deliveries.conduct.timed_out_ms(due_ms).filter(|_| !has_paused);
        let held = deliveries.conduct.blame(due_ms, uncommitted, session_expired);
        // The two failures that prove a record must follow each other, or enough restarts would prove any.
        for search in self.delivery.suspects.of_mut(group.id) {
            let is_excused = |tp| search.suspects.contains_key(tp) && !held.contains_key(tp);
            if partitions.iter().any(is_excused) {
                search.failures_alone = 0;
            }
        }
        let stalls = held
            .keys()
            .filter_map(|tp| self.delivery.stalled_ms(due_ms, group.id, *tp, member_id));
        let departure = Departure {
            stalled_ms: stalls.max().or(timed_out_ms),
            held,
            session_expired,
            has_progress,
            has_put_off,
            is_among_failures,
            is_for_letter: true,
        };
        let Some(search) = self.delivery.suspects.member_left(now_ms, group.id, &departure) else {
            return;
        };
        let warning = watch.conclude(search, group.topics());
        if search.letter.is_some() {
            self.dead_letters.parking.insert(group.id.to_owned());
        }
        if let Some(warning) = warning {
            group.warn(warning);
        }
    }

    /// Counts the uncommitted records in a member's slices of a partition; 0 unless its group has a dead-letter topic.
    pub(super) fn watched_in_slice(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> u64 {
        let chain = self
            .dead_letters
            .groups
            .get(group.id)
            .and_then(|_| group.held_chain(tp, member_id));
        chain.map_or(0, |(name, _)| {
            self.ownership.positions(group).uncommitted(tp, name)
        })
    }

    /// Notes a commit of a log offset, before it is stored.
    pub(super) fn watch_commit(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        offset: Offset,
    ) {
        let Some(watch) = self.dead_letters.groups.get_mut(group.id) else {
            return;
        };
        if member_id.is_empty() {
            self.delivery
                .suspects
                .retain(group.id, |search| !search.suspects.contains_key(&tp));
            watch.passed.remove(&tp);
        }
        let committed = self.ownership.positions(group.view()).lowest(tp);
        // Any of the connections may be the member's. In doubt a first commit starts no search, and earns no letter.
        if committed.is_none()
            && let Some(one) = watch.members.get_mut(member_id)
            && let Some(from) = one.first_fetched(tp).min().filter(|from| *from < offset)
            && !one.had_no_record(tp, from..offset)
        {
            one.conduct.has_progress = true;
            self.delivery.suspects.note_commit(group.id, tp);
        }
        let first_fetched = || watch.members.get(member_id)?.first_fetched(tp).max();
        let from = committed.or_else(first_fetched).unwrap_or(offset).max(0);
        if from >= offset {
            return;
        }
        self.delivery.suspects.note_commit(group.id, tp);
        let passes_only_markers = watch
            .members
            .get(member_id)
            .is_some_and(|one| one.had_no_record(tp, from..offset));
        let records = group.topics().records_between(tp.0, tp.1, from, offset);
        if !passes_only_markers && records > 0 {
            self.note_progress(group, tp, member_id, records);
        }
    }

    /// Notes that a member has committed records, and wakes its fetches that wait for that.
    pub(super) fn note_progress(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        member_id: &str,
        records: u64,
    ) {
        let Some(watch) = self.dead_letters.groups.get_mut(group.id) else {
            return;
        };
        // An outage may be over, and its failures prove nothing.
        if watch.allowance.earn(tp, records) {
            for search in self.delivery.suspects.of_mut(group.id) {
                search.failures_alone = 0;
            }
        }
        let Some(deliveries) = watch.members.get_mut(member_id) else {
            return;
        };
        deliveries.conduct.committed(group.now().mono_ms);
        deliveries.active_ms = group.now().mono_ms;
        if std::mem::take(&mut deliveries.is_waiting) {
            let owned = group
                .view()
                .member(member_id)
                .map(|state| state.current.partitions());
            group.effects().moved.extend(owned.into_iter().flatten());
        }
    }
}
