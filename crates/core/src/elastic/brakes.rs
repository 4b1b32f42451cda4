//! What a suspension and a new rate limit mean for the parts of [`Elastic`].
//!
//! A suspended group is assigned as if its members subscribed to nothing. Split cursors stay, without owners. Its
//! [starts](super::starts) are kept without a deadline, which also shows after a crash that it has yet to continue.
//! That holds for a suspension of a part too, which [`super::withheld`] and `ownership::suspended` carry out.

use std::collections::BTreeSet;

use super::Elastic;
use super::ownership::{start_at, start_if_empty};
use super::starts::{StartLookups, record};
use super::withheld::{self, Withheld};
use crate::cursor::{Fault, SliceOffset};
use crate::group::assign::Topic;
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::state::{MemberState, StartsChange};
use crate::group::{Caller, Part, PartitionRequest, RateLimit, Topics};
use crate::ids::TopicId;
use crate::limits::COMMIT_INTERVAL_ASSUMED_MS;

const NO_DEADLINE: Option<i64> = Some(i64::MAX);

impl GroupView<'_> {
    /// Returns whether the group was assigned as a suspended one, and has not continued since.
    pub(crate) fn was_suspended(self) -> bool {
        self.state
            .is_some_and(|state| state.starts.kept_until_ms == NO_DEADLINE)
    }
}

/// Keeps the starts of a suspended group, and adds those that its members would have looked up by now.
pub(super) fn hold_starts(group: &mut GroupEdit<'_, '_>, lookups: &mut StartLookups, subscribed: &[Topic]) {
    let Some(state) = group.view().state else { return };
    let all = subscribed
        .iter()
        .flat_map(|topic| (0..topic.partitions).map(|partition| (topic.id, partition)));
    let unknown = all.filter(|tp| !state.cursors.contains_key(tp) && !state.starts.offsets.contains_key(tp));
    let change = StartsChange {
        offsets: unknown.map(|tp| (tp, lookups.end_or_await(group, tp))).collect(),
        kept_until_ms: NO_DEADLINE,
    };
    record(group, change);
}

/// Gives the starts of a group that has continued the deadline of any rebalance that the broker causes.
pub(crate) fn release_starts(group: &mut GroupEdit<'_, '_>, lookups: &mut StartLookups) {
    let until_ms = lookups.deadlines.extend(group.view(), group.now());
    let change = StartsChange {
        kept_until_ms: Some(until_ms),
        ..StartsChange::default()
    };
    record(group, change);
}

/// Returns whether the members' records are more than a rate limit delivers in two commit intervals.
fn is_too_much(records: impl Iterator<Item = u64>, records_per_second: u64) -> bool {
    records.fold(0, u64::saturating_add)
        > records_per_second.saturating_mul(2 * COMMIT_INTERVAL_ASSUMED_MS / 1_000)
}

/// Returns whether a limit of the group, which has no part, or of a topic or partition, applies to a whole partition.
fn is_covered(part: Option<&Part>, topics: &dyn Topics, tp: TopicPartition) -> bool {
    part.is_none_or(|part| {
        topics
            .by_id(tp.0)
            .is_some_and(|topic| part.covers(topic.name, tp.1))
    })
}

impl Elastic {
    /// Finds the partitions of the subscribed topics that no member may get. The group needs an epoch if those change.
    pub(crate) fn review_withheld(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        subscribed: impl Iterator<Item = TopicId>,
    ) -> Rebalance {
        let view = group.view();
        let is_assigned = !view.brakes().is_suspended && view.passed().is_none();
        if !view.brakes().suspends_any() || !is_assigned {
            return self.ownership.set_withheld(group.id, BTreeSet::new());
        }
        let subscribed = BTreeSet::from_iter(subscribed);
        let mut found = withheld::find(view, group.topics(), &self.clients, &self.ownership, &subscribed);
        found.retain(|tp, why| *why != Withheld::NoCommit || !self.commit_start(group, *tp));
        let mut partitions = BTreeSet::from_iter(found.into_keys());
        if group.view().brakes().suspends_keys() {
            let view = group.view();
            let unowned = view.split_cursors().filter(|(tp, _)| view.owners(*tp).is_none());
            partitions.extend(
                unowned
                    .map(|(tp, _)| tp)
                    .filter(|tp| self.ownership.ids_left(group, *tp) == 0),
            );
        }
        self.ownership.set_withheld(group.id, partitions)
    }

    /// Gives a partition without a commit an offset to be split at, if it is certain where the group has begun. Returns
    /// whether it has one now.
    fn commit_start(&self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) -> bool {
        let view = group.view();
        if group.topics().has_unknown_bounds(tp.0, tp.1) {
            return false;
        }
        if self.ownership.planted().is(Fault::SuspendedRecordPassed) {
            start_at(group, tp, group.topics().log_end(tp.0, tp.1));
            return true;
        }
        let log_start = group.topics().log_start(tp.0, tp.1);
        let for_latest = view
            .state
            .and_then(|state| state.starts.offsets.get(&tp).copied());
        match (self.steering.certain_start(view, &self.clients, tp), for_latest) {
            (Some(offset), Some(end)) => start_at(group, tp, offset.min(end).max(log_start)),
            // Both reset policies begin there.
            (_, Some(end)) if end <= log_start => start_at(group, tp, log_start),
            _ => start_if_empty(group, tp),
        }
        self.ownership.positions(group.view()).committed(tp).is_some()
    }

    /// Forgets what was measured before a suspension, whose length would pass for a commit interval.
    pub(crate) fn forget_measurements(&mut self, group: &str) {
        self.delivery.estimators.forget_group(group);
        self.control.forget_group(group);
    }

    /// Returns whether a group may have fetched more, here or from other nodes, than a rate limit would have delivered in
    /// two commit intervals.
    pub(crate) fn may_have_prefetched(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        part: Option<&Part>,
        limit: RateLimit,
        now_ms: u64,
    ) -> bool {
        let each = group
            .members()
            .map(|state| self.prefetched_max(group, topics, part, state, now_ms));
        is_too_much(each, limit.records_per_second)
    }

    /// Counts a member's delivered and uncommitted records. Another node may have delivered all of a partition that the
    /// member has not fetched here.
    fn prefetched_max(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        part: Option<&Part>,
        state: &MemberState,
        now_ms: u64,
    ) -> u64 {
        let is_unseen = |tp: &TopicPartition| {
            group.model.reach.led_topics.is_some() && !group.is_split(*tp) && {
                let signs = self
                    .steering
                    .signs(group, &self.ownership, &state.member, *tp, now_ms);
                signs.delivered_to.is_none()
            }
        };
        let mut covered = state.current.partitions();
        covered.retain(|tp| is_covered(part, topics, *tp));
        let unseen = covered.iter().copied().filter(is_unseen);
        let lags = unseen.filter_map(|tp| {
            let committed = self.ownership.positions(group).lowest(tp)?;
            u64::try_from(topics.high_watermark(tp.0, tp.1).saturating_sub(committed)).ok()
        });
        let delivered = covered
            .iter()
            .filter_map(|tp| self.uncommitted_in(group, &state.member, *tp, now_ms));
        lags.chain(delivered).fold(0, u64::saturating_add)
    }

    /// Returns whether a Fetch could bring suspended records to a member that has yet to revoke: Kafka still coordinates its
    /// group, or it owns an unsplit partition while a key is suspended.
    ///
    /// A Fetch names no group, so it is served if it may as well be another group's.
    pub(crate) fn awaits_suspension(
        &self,
        model: &Model,
        topics: &dyn Topics,
        caller: &Caller,
        request: PartitionRequest,
    ) -> bool {
        let tp = request.key;
        let is_suspended = |group: GroupView<'_>| {
            let topic = topics.by_id(tp.0);
            topic.is_some_and(|topic| group.brakes().suspends_some_of(topic.name, tp.1))
        };
        let is_exposed = |group: GroupView<'_>| {
            let is_whole = !group.is_split(tp) && group.owners(tp).is_some();
            group.passed().is_some()
                || (group.brakes().suspends_keys() && is_whole && !SliceOffset::has_slice(request.offset))
        };
        let may_be_of = |group: GroupView<'_>| {
            let mut alike = group
                .members()
                .filter(|state| self.clients.is_like(&state.member, caller));
            topics
                .by_id(tp.0)
                .is_some_and(|topic| alike.any(|state| state.reads(topic)))
        };
        model
            .suspended()
            .any(|group| is_exposed(group) && is_suspended(group) && may_be_of(group))
            && !model
                .views()
                .any(|group| !is_suspended(group) && may_be_of(group))
    }

    /// Has members revoke their partitions and get them again, if a new limit would not reach them for long otherwise.
    pub(crate) fn drop_prefetched(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        part: Option<&Part>,
        limit: RateLimit,
    ) -> Rebalance {
        let view = group.view();
        let now_ms = group.now().mono_ms;
        let mut rebalance = Rebalance::NotNeeded;
        if view.passed().is_some() || !self.may_have_prefetched(view, group.topics(), part, limit, now_ms) {
            return rebalance;
        }
        let mut held = Vec::new();
        for state in view
            .members()
            .filter(|state| self.prefetched_max(view, group.topics(), part, state, now_ms) > 0)
        {
            let id = &state.member.member_id;
            // A partition that is about to be split is revoked anyway.
            let is_settled = |tp: &_| {
                view.cursor(*tp).is_some()
                    && is_covered(part, group.topics(), *tp)
                    && (view.sharers(*tp).is_none() || view.held_chain(*tp, id).is_some())
            };
            held.extend(
                state
                    .current
                    .partitions()
                    .into_iter()
                    .filter(is_settled)
                    .map(|tp| (tp, id.clone())),
            );
        }
        for (tp, member_id) in held {
            rebalance |= self.ownership.reassign(group, tp, &member_id);
        }
        rebalance
    }
}
