//! The group coordinator's hooks, routed to the parts of [`Elastic`].

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::ErrorCode;

use super::Elastic;
use super::clients::{Certain, Family, Identity};
use super::delivery::FetchProgress;
use super::steering::Verdict;
use crate::cursor::{Fault, Plain, SliceOffset};
use crate::group::assign::{Plan, Problem};
use crate::group::hooks::{Committer, Event, Hooks, OwnershipReport, Rebalance, RemovalCause, SilentClient};
use crate::group::model::client::ClientSoftware;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::offsets::{find, none_committed};
use crate::group::state::Member;
use crate::group::{Caller, Connection, FetchAnswer, FetchedOffset, GroupChange, OffsetFetch, Topics};
use crate::ids::TopicId;
use crate::limits::HEARTBEAT_WHILE_IDLE_MS;

impl Hooks for Elastic {
    fn client_software(&self, caller: &Caller) -> Option<ClientSoftware> {
        self.clients.software(caller)
    }

    fn on_event(&mut self, group: &mut GroupEdit<'_, '_>, event: Event<'_>) {
        self.watch_failures(group, event);
        match event {
            Event::Joined { caller, member_id } => {
                self.delivery
                    .member_joined(group, &self.clients, caller.connection, member_id);
                self.clients.member_joined(group, caller, member_id);
                self.postponed.told(group.id, member_id);
                self.steering.rejoined(group.view(), member_id);
            }
            Event::Seen { caller, member_id } => self.clients.member_seen(group.id, caller, member_id),
            Event::MemberUpdating(member) => {
                super::clients::log_client_profile(group, member);
                self.starts.member_joining(group);
            }
            Event::AssignmentChanged { member_id, before } => {
                self.ownership.assignment_changed(group, member_id, before);
                self.delivery.assignment_changed(group, member_id, before);
                self.delivery.slow_start.assigned_by_kafka(group);
                let member = group.view().member(member_id);
                if member.is_some_and(|state| !before.partitions().is_subset(&state.current.partitions())) {
                    self.control.revoked(group, member_id);
                }
            }
            Event::MemberRemoved {
                member_id,
                held,
                session_expired,
                due_ms,
            } => {
                self.delivery.member_removed(
                    group,
                    &self.ownership,
                    member_id,
                    held,
                    session_expired,
                    due_ms,
                );
                self.failing
                    .hold_slow_records(group, &mut self.delivery, &mut self.ownership);
                self.ownership
                    .member_removed(group, member_id, held, session_expired);
                self.steering.member_removed(group, member_id, held);
                self.starts.forget_if_empty(group);
            }
            Event::MemberReplaced { old, new } => {
                self.delivery.member_replaced(group.id, old);
                self.ownership.member_replaced(group, old, new);
                self.steering.forget_member(group.id, old);
            }
            Event::ClientAssigns => self.ownership.end_splits(group, "a client leads the group now"),
            Event::DeletingOffsets(partitions) => {
                self.ownership.deleting_offsets(group, partitions);
                self.steering.forget_partitions(group.id, partitions);
            }
            Event::Recording(GroupChange::Gone { .. }) => self.forget_group(group.id),
            Event::Recording(change) => self.clients.observe(group.model(), change),
        }
        self.ownership.review_skips(group, &self.clients, event);
        self.forget_ended_splits();
    }

    fn withheld_partitions(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        topic: TopicId,
    ) -> BTreeSet<i32> {
        // A group that read its own dead letters would fail at each again.
        let letters = topics
            .dead_letter_topic(group.id)
            .and_then(|name| topics.by_name(name));
        match letters.filter(|letters| letters.id == topic) {
            Some(letters) => (0..letters.partitions).collect(),
            None => self.ownership.positions(group).closed_queues(topics, topic),
        }
    }

    fn assign(&mut self, group: &mut GroupEdit<'_, '_>, problem: &mut Problem) -> Plan {
        let view = group.view();
        let differs_from_kafka = view.split_topics().next().is_some()
            || self.ownership.has_placements(view.id)
            || view.is_adopted()
            || view.is_returning()
            || problem.topics.iter().any(|topic| topic.is_queued);
        let suspends_any = view.brakes().suspends_any();
        if differs_from_kafka && !view.brakes().is_suspended {
            self.starts.keep(group);
        }
        let _ = self.review_withheld(group, problem.topics.iter().map(|topic| topic.id));
        if suspends_any {
            super::brakes::hold_starts(group, &mut self.starts, &problem.topics);
        }
        self.postponed.assigned(group.id);
        self.control.plan_soon(group);
        let assignment = self.ownership.assign(group, problem);
        let is_planned = |member_id: &str| self.postponed.is_untold(group.id, member_id);
        self.delivery
            .review_draining(group, &assignment, &self.ownership, &is_planned);
        self.delivery.slow_start.assigned(group, &assignment);
        assignment
    }

    fn has_placements(&self, group: GroupView<'_>, topics: &dyn Topics) -> bool {
        self.ownership.has_placements(group.id)
            && super::control::concerns_planner(group, &self.ownership, topics)
    }

    /// A cooperative librdkafka consumer that subscribes to a topic it has no metadata of revokes its partitions,
    /// and rejoins only if it is the leader. An application may have changed the name that the library reports.
    fn must_be_leader(&self, member: &Member) -> bool {
        member.is_cooperative() && matches!(member.recognised().family, Family::Librdkafka | Family::Unknown)
    }

    fn may_take(&self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) -> bool {
        self.ownership.may_take_with_siblings(group, tp, member_id)
    }

    fn ownership_reported(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        member_id: &str,
        report: OwnershipReport<'_>,
    ) -> Rebalance {
        if let OwnershipReport::Join { before, owns_nothing } = report {
            if owns_nothing && !before.assigned.is_empty() {
                self.control.revoked(group, member_id);
            }
            // A client that keeps its positions over a rejoin has revoked nothing by it. Its proof is a heartbeat
            // in a generation without the partition.
            let member = group.view().member(member_id);
            let has_revoked =
                member.is_some_and(|state| state.member.recognised().habits().rejoin.proves_release());
            if !has_revoked && !self.ownership.is_planted(Fault::JoinTakenAsRelease) {
                return Rebalance::NotNeeded;
            }
            if owns_nothing {
                self.ownership.renew_chains(group, member_id, member_id, before);
            }
        }
        let rebalance = super::ownership::finish_yields(group, member_id);
        if rebalance == Rebalance::Needed {
            self.postponed.continued(group.id);
        }
        rebalance
    }

    fn postpones_assignment(&mut self, group: &GroupEdit<'_, '_>, member_id: &str) -> bool {
        let is_postponed = self.postpone(group, member_id);
        if !is_postponed {
            self.delivery.member_told_to_revoke(group, member_id);
        }
        is_postponed
    }

    fn defers_rejoin(&self, group: GroupView<'_>, member_id: &str, now_ms: u64) -> bool {
        let progress = |member: &Member, tp| {
            let signs = self.steering.signs(group, &self.ownership, member, tp, now_ms);
            let held = group.held_chain(tp, member_id);
            FetchProgress {
                // A member that works on what it had fetched before a restart of the broker has sent no Fetch since.
                is_in_slice: held.is_some_and(|(name, _)| {
                    self.steering.is_in_slice(group.id, tp, member_id, name)
                        || (signs.fetched_ms.is_none() && self.ownership.is_recovered(group.id, tp, name))
                }),
                advanced_ms: signs.advanced_ms,
                delivered_to: signs.delivered_to,
                is_waiting: signs.waits_at.is_some(),
                is_stalled: self.failing.is_stalled(group.id, member_id, tp, now_ms),
            }
        };
        self.delivery
            .awaits_commits((group, &self.ownership), member_id, now_ms, progress)
    }

    /// Java's cooperative consumer works on a poll between JoinGroup and SyncGroup, and sends no heartbeat then. A
    /// rebalance that Kafka would not have had must not cost it its place.
    fn awaits_sync(&self, group: GroupView<'_>, member_id: &str) -> bool {
        let is_split = group.consumer().is_some_and(|it| !it.shared.is_empty());
        let member = group.member(member_id).map(|state| &state.member);
        is_split
            && self.clients.is_connected(group.id, member_id)
            && member.is_some_and(|it| it.is_cooperative() && it.habits().family == Family::JavaClassic)
    }

    fn may_be_running(&self, group: &str, member_id: &str) -> bool {
        self.clients.may_be_running(group, member_id)
    }

    fn silent_client(&self, member: &Member) -> Option<SilentClient> {
        member.silent_client()
    }

    fn fetched_ms(&self, group: GroupView<'_>, member_id: &str, now_ms: u64) -> Option<u64> {
        let state = group.member(member_id)?;
        let signs = |tp| {
            self.steering
                .signs(group, &self.ownership, &state.member, tp, now_ms)
        };
        let partitions = state.current.partitions().into_iter();
        partitions.filter_map(|tp| signs(tp).fetched_ms).max()
    }

    fn is_at_skipped_record(&self, group: &str, member_id: &str) -> bool {
        self.delivery.skipped_ms(group, member_id).is_some()
    }

    fn uses_connection(&self, group: &str, member_id: &str, connection: Connection) -> bool {
        self.clients.is_used_by(connection, group, member_id)
    }

    fn removal_wait_ms(&self, group: GroupView<'_>, topics: &dyn Topics, member_id: &str) -> u64 {
        if !self.clients.may_be_running(group.id, member_id) {
            return 0;
        }
        self.delivery.removal_wait_ms(group, topics, member_id)
    }

    fn removal_due(&mut self, group: &GroupEdit<'_, '_>, member_id: &str, cause: RemovalCause) -> bool {
        let view = group.view();
        let Some(state) = view.member(member_id) else {
            return false;
        };
        let now_ms = group.now().mono_ms;
        let fetched_ms = self.fetched_ms(view, member_id, now_ms);
        if cause == RemovalCause::Leave {
            self.clients.member_leaves(view.id, member_id, now_ms);
        }
        self.delivery
            .member_absent(group, &self.ownership, state, cause, fetched_ms)
    }

    fn heartbeat_interval_ms(&self, group: GroupView<'_>, topics: &dyn Topics, configured_ms: i32) -> i32 {
        let Some(consumer) = group.consumer() else {
            return configured_ms;
        };
        if has_idle_member(group) && super::control::concerns_planner(group, &self.ownership, topics) {
            configured_ms.min(HEARTBEAT_WHILE_IDLE_MS)
        } else if consumer.shared.is_empty() {
            configured_ms
        } else {
            configured_ms.min(2 * HEARTBEAT_WHILE_IDLE_MS)
        }
    }

    fn has_carried_member(&self, caller: &Caller, group: &str) -> bool {
        self.clients.bound(caller.connection, group).next().is_some()
    }

    fn offset_of_tool(&self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition, sent: i64) -> i64 {
        // Kafka's tool looks a time up, and commits its offset. Taking another commit for that one only repeats records.
        if group.view().is_split(tp) && self.steering.was_found_by_time(tp, sent) {
            let offset =
                self.ownership
                    .rewind_target(group.view(), tp, sent, group.topics().log_start(tp.0, tp.1));
            if offset < sent {
                group.warn(format!(
                    "partition {} is rewound to offset {offset} instead of {sent}, so that its slowest slice skips no record",
                    tp.1
                ));
            }
            return offset;
        }
        let Some(offset) = self
            .ownership
            .reset_target(group.view(), group.topics(), tp, sent)
        else {
            return sent;
        };
        if group.view().is_split(tp) {
            group.notice(format!("slice offset {sent} is committed as log offset {offset}"));
        }
        offset
    }

    /// Handles a commit to a split partition, or of a slice offset.
    ///
    /// Others than members may commit only while the group has none. That ends the split.
    fn commit_offset(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        committer: Committer<'_>,
        tp: TopicPartition,
        commit: &Plain,
        rebalance: &mut Rebalance,
    ) -> Option<ErrorCode> {
        if !committer.is_transactional && self.drills.rejects(group.id, tp, commit.offset) {
            return Some(ErrorCode::RebalanceInProgress);
        }
        self.clients
            .note_commit_metadata(group.view(), committer.member_id, &commit.metadata);
        let owner = (tp, committer.member_id);
        if super::delivery::reset_by_commit(group, &mut self.ownership, owner, commit.offset) {
            return Some(ErrorCode::None);
        }
        if let Some(needed) = self
            .ownership
            .reset_by_only_member(group, tp, committer.member_id, commit)
        {
            *rebalance |= needed;
            self.forget_ended_splits();
            return Some(ErrorCode::None);
        }
        let verdict = self
            .steering
            .commit(group, &mut self.ownership, committer, tp, commit);
        if let Verdict::Handled(code, needed) = verdict {
            *rebalance |= needed;
            return Some(code);
        }
        let is_split = group.view().is_split(tp);
        let is_member = !committer.member_id.is_empty() && committer.group_has_members;
        // `None`: the offset is negative.
        let at = SliceOffset::from_wire(commit.offset);
        match at.map(|at| (at.slice(), at.offset())) {
            Some((Some(slice), offset)) if is_member => {
                let before = self.watched_in_slice(group.view(), tp, committer.member_id);
                self.delivery.commit_slice(
                    group,
                    &mut self.ownership,
                    committer,
                    tp,
                    (slice, offset),
                    commit,
                );
                let after = self.watched_in_slice(group.view(), tp, committer.member_id);
                if after < before {
                    self.note_progress(group, tp, committer.member_id, before - after);
                }
            }
            Some((Some(_), _)) => return Some(ErrorCode::InvalidRequest),
            Some((None, _)) | None if is_split => self.ownership.reset_offset(group, tp, commit.clone()),
            Some((None, _)) | None => {
                self.watch_commit(group, tp, committer.member_id, commit.offset);
                // Idle members have waited for a position to split at.
                if group.view().cursor(tp).is_none() && has_idle_member(group.view()) {
                    self.control.plan_soon(group);
                }
                self.delivery
                    .unsplit_commit(group, committer.member_id, tp, commit.offset);
                if is_member {
                    self.control.traffic.committed(group, tp, commit.offset);
                }
                *rebalance |= self.ownership.commit_with_skips(group, committer, tp, commit)?;
            }
        }
        self.forget_ended_splits();
        Some(ErrorCode::None)
    }

    fn renew_split(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) {
        self.ownership.edit_cursor(group, tp, |edit| {
            edit.renew();
        });
    }

    fn commit_without_member(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        offset: i64,
    ) -> bool {
        self.ownership.commit_of_leaver(group, tp, offset)
    }

    fn stage_offsets(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        committer: Committer<'_>,
        transactional_id: &str,
        offsets: &mut BTreeMap<TopicPartition, Plain>,
        rebalance: &mut Rebalance,
    ) -> Result<(), ErrorCode> {
        // An application that never clears its map of offsets repeats those of slices that it has given up.
        let view = group.view();
        offsets.retain(|tp, commit| {
            view.is_committable(*tp, commit.offset)
                || self.steering.last_commit(view.id, *tp, committer.member_id) != Some(commit.offset)
        });
        if view.has_transactional_slices() {
            let by = Certain::by_member_id(group.id, committer);
            *rebalance |= self
                .steering
                .confirm_seeks(group, &mut self.ownership, &by, offsets);
        }
        let result = self
            .ownership
            .stage_offsets(group, (committer, transactional_id), offsets, rebalance);
        self.forget_ended_splits();
        result
    }

    /// Gives a member that holds a split partition its position in its slice. If it has no slice yet, or the
    /// sender cannot be identified, the response makes the client retry. Everyone else gets one log offset.
    fn fetch_offsets(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        caller: &Caller,
        request: &OffsetFetch,
        response: &mut FetchAnswer,
    ) {
        let view = group.view();
        if view.has_transactional_slices() {
            self.clients.note_connection(caller.connection);
        }
        let asker = self.clients.asker(view, caller, request.member_id.as_deref());
        let positions = self.ownership.positions(view);
        let known = response
            .iter()
            .filter_map(|(topic, all)| Some((find(group.topics(), topic)?.id, all)));
        let asked = known.flat_map(|(topic, all)| all.iter().map(move |one| (topic, one.partition)));
        let likely = asker.likely_member_id(&asked.collect::<Vec<_>>());
        let new_owner = self
            .starts
            .screen_new_owner(group, &self.clients, caller, response);
        for (topic, partitions) in response {
            let Some(topic) = find(group.topics(), topic) else {
                continue;
            };
            // Whether the member starts where it is told shows only at the node that serves its fetches.
            if let Some(member_id) = likely.filter(|_| view.model.reach.leads(topic.name)) {
                for fetched in partitions.iter() {
                    let tp = (topic.id, fetched.partition);
                    if !view.is_split(tp) && self.clients.has_not_asked(view.id, member_id, tp) {
                        let log =
                            group.topics().log_start(tp.0, tp.1)..=group.topics().high_watermark(tp.0, tp.1);
                        let start = log.contains(&fetched.offset).then_some(fetched.offset);
                        self.steering.told_start(view.id, tp, member_id, start);
                    }
                }
            }
            for fetched in partitions
                .iter_mut()
                .filter(|one| view.is_split((topic.id, one.partition)))
            {
                let tp = (topic.id, fetched.partition);
                match asker.of(tp.0, tp.1) {
                    Identity::NotYet(error) => *fetched = none_committed(tp.1, error),
                    Identity::Member(member_id) if view.is_owner(tp, member_id) => {
                        *fetched = match positions.slice_position(tp, member_id) {
                            Some(at) => FetchedOffset {
                                offset: at.to_wire(),
                                metadata: super::offset_maps::portable_metadata(&fetched.metadata),
                                ..none_committed(tp.1, ErrorCode::None)
                            },
                            None => none_committed(tp.1, retry_error(view, member_id)),
                        };
                    }
                    Identity::Member(_) | Identity::Outsider => {
                        fetched.offset = positions.committed(tp).unwrap_or(fetched.offset);
                    }
                }
            }
        }
        if let Some(member_id) = likely.filter(|_| !new_owner.asks_again).map(str::to_owned) {
            self.clients.offsets_fetched(group, caller, &member_id, request);
        }
        self.starts.told(group, &new_owner.told);
    }
}

fn has_idle_member(group: GroupView<'_>) -> bool {
    group.members().nth(1).is_some() && group.members().any(|state| state.target.is_empty())
}

/// Returns the error that makes a member's client repeat its OffsetFetch.
fn retry_error(group: GroupView<'_>, member_id: &str) -> ErrorCode {
    let habits = group.member(member_id).map(|state| state.member.habits());
    habits.map_or(ErrorCode::UnstableOffsetCommit, |habits| habits.not_yet)
}
