//! Keeps the backlog of a slice from delaying the member's quiet partitions: those without a backlog.
//!
//! librdkafka has one queue for all its partitions, so a new record waits for all that were delivered before it. A
//! member that holds a quiet partition therefore gets its slices only as fast as it works; `client_queue` has
//! the rules. Once `control::keepers` has separated its group, it gets none of a backlog. Records of unsplit
//! partitions are never held back. A slice beside a failing key waits in the same way while its member has no time left.
//!
//! In a group that mixes, these members are not limited although they hold a quiet partition:
//!
//! - A Java consumer with the default `fetch.min.bytes`, while no records arrive in quiet partitions. It has at most
//!   three responses, which `slow_start` keeps short.
//! - One that retention is about to overtake, since it keeps only what it has fetched.
//! - One in a group of unknown speed, while no records arrive for it. The limit would be a guess that helps no record.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::SLOTS;

use super::client_queue::{ClientQueue, Expectation, LACK_MS, SliceDemand};
use super::{Delivery, FetchAttempt, FetchVerdict, Limiter, SliceFetch};
use crate::cursor::SliceOffset;
use crate::elastic::Snapshot;
use crate::elastic::clients::Family;
use crate::elastic::estimator::{Estimator, Estimators, Speed};
use crate::elastic::ownership::Ownership;
use crate::group::Topics;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{MemberState, partitions_of};
use crate::group::step::Step;
use crate::ids::Offset;
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_RECORDS_MIN, QUEUED_AHEAD_MS};

/// A Fetch that finds the queue full looks again after so many milliseconds.
const RETRY_MS: u64 = QUEUED_AHEAD_MS / 6;

/// The queue of a classic Java consumer is longer by so many times the cost of a poll, which is then a small part.
const POLLS_AHEAD: u64 = 6;

/// A classic Java consumer's new records also wait for its next Fetch, so its queue is shorter by so many milliseconds.
const UNFETCHED_MS: f64 = QUEUED_AHEAD_MS as f64 / 3.0;

/// Slices wait for at most so many milliseconds after the latest planning round.
const WAIT_MS: u64 = 10_000;

/// The queues of all members that are limited.
#[derive(Debug, Default)]
pub(super) struct ClientQueues {
    groups: BTreeMap<String, GroupQueues>,
}

#[derive(Debug, Default)]
struct GroupQueues {
    members: BTreeMap<String, ClientQueue>,
    /// The partitions in which records arrive steadily, as of the latest planning round.
    streams: BTreeSet<TopicPartition>,
    limits: QuietLimits,
    /// The members that have got no records of a slice since then, because the group is separated.
    withheld: BTreeSet<String>,
    /// When slices last had to wait for healthy partitions, in monotonic milliseconds.
    waited_ms: Option<u64>,
}

/// What the latest planning round has found of a group's backlogs and keepers.
#[derive(Debug, Default)]
pub(in crate::elastic) struct QuietLimits {
    pub(in crate::elastic) backlogs: BTreeSet<TopicPartition>,
    /// Whether records have recently arrived in another partition.
    pub(in crate::elastic) has_quiet_arrivals: bool,
    /// Until when no member gets a backlog's slice beside a quiet partition, in monotonic milliseconds. Each round
    /// prolongs it, since only the planner can end such a member's wait.
    pub(in crate::elastic) separated_until_ms: Option<u64>,
    /// The members for which that does not hold.
    pub(in crate::elastic) mixing: BTreeSet<String>,
    /// The members that read a backlog alone, as on Kafka, because all others are keepers. No limit helps them.
    pub(in crate::elastic) unaided: BTreeSet<String>,
    /// Until when each of these members gets no records of a partition with a failing key, in monotonic milliseconds.
    pub(in crate::elastic) waiting: BTreeMap<(String, TopicPartition), u64>,
}

impl QuietLimits {
    /// Iterates over the quiet partitions that a member holds beside another partition.
    fn quiet_of<'a>(&'a self, state: &'a MemberState) -> impl Iterator<Item = TopicPartition> + 'a {
        let held = || partitions_of(&state.current.assigned).chain(partitions_of(&state.current.revoking));
        let has_several = held().nth(1).is_some() && !self.unaided.contains(&state.member.member_id);
        held().filter(move |tp| has_several && !self.backlogs.contains(tp))
    }

    /// Returns why a member gets no records of its slice. One with all keys of the partition reads it as on Kafka.
    fn withholds(
        &self,
        now_ms: u64,
        group: GroupView<'_>,
        state: &MemberState,
        tp: TopicPartition,
    ) -> Option<Limiter> {
        let member_id = &state.member.member_id;
        if !self.waiting.is_empty() && self.waiting.get(&(member_id.clone(), tp)) > Some(&now_ms) {
            return Some(Limiter::HealthyFirst);
        }
        let is_separated = Some(now_ms) < self.separated_until_ms
            && self.backlogs.contains(&tp)
            && !self.mixing.contains(member_id)
            && !group.is_returning()
            && self.quiet_of(state).next().is_some()
            && group
                .held_chain(tp, member_id)
                .is_some_and(|(_, chain)| !chain.slots().is_all());
        is_separated.then_some(Limiter::Separation)
    }
}

/// One slice of a Fetch.
struct SliceRequest<'a> {
    verdict: &'a mut FetchVerdict,
    demand: SliceDemand,
}

impl ClientQueues {
    /// Notes the partitions with a stream, and forgets members that are gone.
    pub(super) fn observe(&mut self, group: &str, snapshot: &Snapshot) {
        let queues = self.groups.entry(group.to_owned()).or_default();
        let streams = snapshot.traffic.iter().filter(|(_, it)| it.steady_per_min > 0);
        queues.streams = streams.map(|(tp, _)| *tp).collect();
        queues.members.retain(|id, _| snapshot.members.contains_key(id));
    }

    fn limits(&self, group: &str) -> Option<&QuietLimits> {
        Some(&self.groups.get(group)?.limits)
    }

    /// Returns whether a member holds a quiet partition in which records may arrive. The slices of a standing split
    /// count once a backlog is known, since any of them could be it.
    pub(super) fn expects_quiet_records(&self, group: GroupView<'_>, state: &MemberState) -> bool {
        self.limits(group.id).is_some_and(|limits| {
            limits.has_quiet_arrivals
                && limits
                    .quiet_of(state)
                    .any(|tp| !limits.backlogs.is_empty() || !group.is_split(tp))
        })
    }

    pub(super) fn is_unaided(&self, group: &str, member_id: &str) -> bool {
        self.limits(group)
            .is_some_and(|limits| limits.unaided.contains(member_id))
    }

    pub(super) fn get_mut(&mut self, group: &str, member_id: &str) -> Option<&mut ClientQueue> {
        self.groups.get_mut(group)?.members.get_mut(member_id)
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

/// Returns what is expected of a member. `has_unsplit_load` says that its commits so far were not of slices, so that
/// those records will go on taking their part of its time.
fn expectation(estimators: &Estimators, group: &str, member_id: &str, has_unsplit_load: bool) -> Expectation {
    let pace = estimators.pace(group, member_id);
    let estimator = estimators.get(group, member_id);
    let keeping_up = estimator.and_then(Estimator::keeping_up_speed);
    let load = keeping_up.map_or(0.0, Speed::per_second);
    let measured = estimators.backlog_speed(group, member_id);
    let rate = match measured.map(Speed::per_second) {
        Some(rate) if has_unsplit_load => (rate - load).max(rate / 4.0),
        Some(rate) => rate,
        None => (2.0 * load).max(HANDED_OUT_RECORDS_MIN as f64 * 1e3 / COMMIT_INTERVAL_ASSUMED_MS as f64),
    };
    Expectation {
        rate,
        is_guess: measured.is_none(),
        interval_ms: pace.commit_interval_ms(),
        batch_records: estimators.batch_records(group),
    }
}

/// Returns the milliseconds by which a member's queue is longer than usual; negative if it is shorter.
///
/// Java's KIP-848 consumer fetches in the background, so the time between its fetches does not show the cost of a poll.
fn extra_ms(state: &MemberState, estimator: Option<&Estimator>) -> f64 {
    if state.member.habits().family != Family::JavaClassic {
        return 0.0;
    }
    let poll_cost_ms = estimator.map_or(0, Estimator::poll_cost_ms);
    poll_cost_ms.saturating_mul(POLLS_AHEAD) as f64 - UNFETCHED_MS
}

/// Returns the group and the member of a verdict that reads a slice. Notes in it whether that is a repeat.
fn reader_of<'a>(
    model: &'a Model,
    ownership: &Ownership,
    verdict: &mut FetchVerdict,
) -> Option<(GroupView<'a>, &'a MemberState)> {
    let Some(SliceFetch::Read(read)) = &verdict.slice else {
        return None;
    };
    let tp = verdict.request.key;
    let group = model.view(model.groups().get_key_value(&read.group)?.0);
    let split = group.split_cursor(tp)?;
    let state = group.member(split.chain(read.plan.chain)?.member())?;
    let positions = ownership.positions(group);
    verdict.is_repeated = positions.with_live(tp, |live| split.is_repeated(live, &read.plan));
    Some((group, state))
}

/// Returns the demand of a verdict that reads a slice of a group.
fn demand_of(
    group: GroupView<'_>,
    topics: &dyn Topics,
    ownership: &Ownership,
    verdict: &FetchVerdict,
) -> Option<SliceDemand> {
    let Some(SliceFetch::Read(read)) = &verdict.slice else {
        return None;
    };
    let tp = verdict.request.key;
    let split = group.split_cursor(tp)?;
    // A client that goes back has dropped what it had of the slice.
    let uncommitted = if verdict.is_repeated {
        0
    } else {
        ownership.positions(group).uncommitted(tp, read.plan.chain)
    };
    let unread = read.plan.scan_from..topics.log_end(tp.0, tp.1).max(read.plan.scan_from);
    let of_one_slot = unread.end.abs_diff(unread.start);
    let slots = split.chain(read.plan.chain)?.tail().pieces.slots();
    let weight = split.slot_scheme().weigh(&slots, unread, i64::abs_diff);
    Some(SliceDemand {
        tp,
        uncommitted,
        undelivered: weight.max(of_one_slot) as f64 / SLOTS as f64,
    })
}

impl Delivery {
    pub(in crate::elastic) fn set_quiet_limits(&mut self, group: &str, limits: QuietLimits) {
        self.queues.groups.entry(group.to_owned()).or_default().limits = limits;
    }

    /// Gives these members no records of these partitions until the next [`Self::set_quiet_limits`].
    pub(crate) fn let_slices_wait(
        &mut self,
        now_ms: u64,
        group: &str,
        slices: BTreeSet<(String, TopicPartition)>,
    ) {
        let queues = self.queues.groups.entry(group.to_owned()).or_default();
        if !slices.is_empty() {
            queues.waited_ms = Some(now_ms);
        }
        let limits = &mut queues.limits;
        // A Java consumer would otherwise get a long backlog of the slice as soon as it has caught up.
        limits.has_quiet_arrivals |= queues.waited_ms.is_some_and(|ms| now_ms < ms + LACK_MS);
        limits.waiting = slices
            .into_iter()
            .map(|slice| (slice, now_ms + WAIT_MS))
            .collect();
    }

    /// Returns the members whose slices were withheld for their quiet partitions since the last call.
    pub(in crate::elastic) fn take_withheld(&mut self, group: &str) -> BTreeSet<String> {
        let queues = self.queues.groups.get_mut(group);
        queues
            .map(|queues| std::mem::take(&mut queues.withheld))
            .unwrap_or_default()
    }

    /// Lowers the verdicts on the slices of one Fetch to the room in their members' queues. `may_expire_soon` says
    /// whether retention is about to pass an offset that a group reads.
    pub(crate) fn limit_queues(
        &mut self,
        (model, ownership): (&Model, &Ownership),
        step: &Step<'_>,
        fetch: FetchAttempt<'_>,
        verdicts: &mut [FetchVerdict],
        may_expire_soon: impl Fn(&str, TopicPartition, Offset) -> bool,
    ) {
        let mut by_member = BTreeMap::new();
        for verdict in verdicts {
            if let Some((group, state)) = reader_of(model, ownership, verdict) {
                let key = (group.id, state.member.member_id.as_str());
                let (_, requests) = by_member.entry(key).or_insert((state, Vec::new()));
                requests.push(verdict);
            }
        }
        let now_ms = step.now.mono_ms;
        for ((group, member_id), (state, mut requests)) in by_member {
            let limits = self.queues.limits(group);
            let reason = |tp| limits?.withholds(now_ms, model.view(group), state, tp);
            let mut withheld_for = None;
            requests.retain_mut(|verdict| {
                let Some(limiter) = reason(verdict.request.key) else {
                    return true;
                };
                verdict.withhold(fetch.caller, limiter);
                verdict.fills_queue = true;
                verdict.retry_ms = Some(fetch.real_ms.saturating_add(RETRY_MS));
                self.estimators
                    .report(now_ms, group, member_id, |estimator| estimator.withheld(now_ms));
                withheld_for = Some(limiter);
                false
            });
            if withheld_for == Some(Limiter::HealthyFirst)
                && let Some(queue) = self.queues.get_mut(group, member_id)
            {
                queue.lacks_time(now_ms);
            }
            let is_separating = withheld_for == Some(Limiter::Separation);
            if is_separating || !self.has_queue_limit(model.view(group), state, fetch) {
                if let Some(queues) = self.queues.groups.get_mut(group) {
                    queues.members.remove(member_id);
                    queues
                        .withheld
                        .extend(is_separating.then(|| member_id.to_owned()));
                }
                continue;
            }
            let requests = Vec::from_iter(requests.into_iter().filter_map(|verdict| {
                let demand = demand_of(model.view(group), step.topics, ownership, verdict)?;
                Some(SliceRequest { verdict, demand })
            }));
            let Some(queue) = self.fetched_queue(now_ms, model.view(group), state, &requests) else {
                continue;
            };
            for SliceRequest { verdict, demand } in requests {
                let room = usize::try_from(queue.room(demand.tp)).unwrap_or(usize::MAX);
                let offset = verdict.position().map_or(0, SliceOffset::offset);
                if room >= verdict.room() || may_expire_soon(group, demand.tp, offset) {
                    continue;
                }
                verdict.limiter = Some(Limiter::Window);
                verdict.fills_queue = true;
                if room == 0 {
                    verdict.withhold(fetch.caller, Limiter::Window);
                    verdict.retry_ms = Some(fetch.real_ms.saturating_add(RETRY_MS));
                } else if let Some(SliceFetch::Read(read)) = &mut verdict.slice {
                    read.records_max = room;
                }
            }
        }
    }

    /// Returns whether a member's slices could delay a quiet partition.
    fn has_queue_limit(&self, group: GroupView<'_>, state: &MemberState, fetch: FetchAttempt<'_>) -> bool {
        let is_java = matches!(
            state.member.habits().family,
            Family::JavaClassic | Family::JavaConsumer
        );
        if is_java && !fetch.wants_large_responses {
            return self.queues.expects_quiet_records(group, state);
        }
        self.queues
            .limits(group.id)
            .is_some_and(|limits| limits.quiet_of(state).next().is_some())
    }

    /// Notes a member's Fetch in its queue. Returns `None` while it is not limited.
    fn fetched_queue(
        &mut self,
        now_ms: u64,
        group: GroupView<'_>,
        state: &MemberState,
        requests: &[SliceRequest<'_>],
    ) -> Option<&ClientQueue> {
        let member_id = &state.member.member_id;
        let expected =
            |has_unsplit_load| expectation(&self.estimators, group.id, member_id, has_unsplit_load);
        let extra_ms = extra_ms(state, self.estimators.get(group.id, member_id));
        let queues = self.queues.groups.entry(group.id.to_owned()).or_default();
        let held = || partitions_of(&state.current.assigned);
        if !queues.members.contains_key(member_id) {
            let first = expected(held().any(|tp| !group.is_split(tp)));
            if first.is_guess
                && !queues.limits.has_quiet_arrivals
                && !held().any(|tp| queues.streams.contains(&tp))
            {
                return None;
            }
            queues
                .members
                .insert(member_id.clone(), ClientQueue::new(now_ms, first));
        }
        let queue = queues.members.get_mut(member_id)?;
        queue.retain(|tp| group.held_chain(tp, member_id).is_some());
        queue.set_extra_ms(extra_ms);
        queue.fetched(now_ms, requests.iter().map(|it| it.demand), || expected(false));
        Some(queue)
    }
}
