//! Keeps the backlog of a slice from delaying the member's other partitions.
//!
//! librdkafka has one queue for all its partitions, so a new record waits for all that were delivered before it. A
//! member that holds more than one partition therefore gets its slices only as fast as it works; `client_queue` has
//! the rules. Records of unsplit partitions are never held back.
//!
//! These members are not limited:
//!
//! - One that holds nothing else. It may be a sink that collects large batches. A cooperative member is limited all the
//!   same while the group has quiet partitions, since it would keep its queue if it got one of them.
//! - A Java consumer with the default `fetch.min.bytes`, unless it holds a quiet partition. It has at most three
//!   responses, which `slow_start` keeps short.
//! - One that retention is about to overtake, since it keeps only what it has fetched.
//! - One in a group of unknown speed, while no records arrive for it. The limit would be a guess that helps no record.
//!
//! A *quiet partition* is an unsplit one without a backlog, in a group that has recently got records in such a partition.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::SLOTS;

use super::client_queue::{ClientQueue, Expectation, SliceDemand};
use super::{Delivery, FetchAttempt, FetchVerdict, Limiter, SliceFetch};
use crate::cursor::SliceOffset;
use crate::elastic::clients::Family;
use crate::elastic::estimator::{Estimator, Estimators, Speed};
use crate::elastic::ownership::Ownership;
use crate::elastic::{Reading, Snapshot};
use crate::group::Topics;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::{MemberState, partitions_of};
use crate::group::step::Step;
use crate::ids::Offset;
use crate::limits::{
    COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_RECORDS_MIN, HANDED_OUT_RECORDS_START, QUEUED_AHEAD_MS,
};

/// A Fetch that finds the queue full looks again after so many milliseconds.
const RETRY_MS: u64 = QUEUED_AHEAD_MS / 6;

/// A record in a partition without a backlog lets others be expected for so many milliseconds.
const ARRIVALS_EXPECTED_MS: u64 = 300_000;

/// The queue of a classic Java consumer is longer by so many times the cost of a poll, which is then a small part.
const POLLS_AHEAD: u64 = 6;

/// A classic Java consumer's new records also wait for its next Fetch, so its queue is shorter by so many milliseconds.
const UNFETCHED_MS: f64 = QUEUED_AHEAD_MS as f64 / 3.0;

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
    /// When records last arrived in an unsplit partition without a backlog, in monotonic milliseconds.
    quiet_arrival_ms: Option<u64>,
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
        let has_quiet_arrival = snapshot.traffic.iter().any(|((topic, partition), traffic)| {
            let view = snapshot
                .topics
                .get(topic)
                .and_then(|it| it.partitions.get(partition));
            traffic.latest_per_min > 0
                && view.is_some_and(|view| {
                    matches!(view.reading, Reading::Plain(_)) && view.remaining() < HANDED_OUT_RECORDS_START
                })
        });
        if has_quiet_arrival {
            queues.quiet_arrival_ms = Some(snapshot.now.mono_ms);
        }
        queues.members.retain(|id, _| snapshot.members.contains_key(id));
    }

    fn has_quiet_partitions(&self, now_ms: u64, group: &str) -> bool {
        let arrival_ms = self.groups.get(group).and_then(|queues| queues.quiet_arrival_ms);
        arrival_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < ARRIVALS_EXPECTED_MS)
    }

    /// Returns whether a member holds an unsplit partition in a group that has quiet ones.
    pub(super) fn holds_quiet_partition(
        &self,
        now_ms: u64,
        group: GroupView<'_>,
        state: &MemberState,
    ) -> bool {
        self.has_quiet_partitions(now_ms, group.id)
            && partitions_of(&state.current.assigned).any(|tp| !group.is_split(tp))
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

/// Returns the group, the member and the demand of a verdict that reads a slice.
fn demand_of<'a>(
    model: &'a Model,
    topics: &dyn Topics,
    ownership: &Ownership,
    verdict: &FetchVerdict,
) -> Option<(GroupView<'a>, &'a MemberState, SliceDemand)> {
    let Some(SliceFetch::Read(read)) = &verdict.slice else {
        return None;
    };
    let tp = verdict.request.key;
    let group = model.view(model.groups().get_key_value(&read.group)?.0);
    let split = group.split_cursor(tp)?;
    let chain = split.chain(read.plan.chain)?;
    let state = group.member(chain.member())?;
    // A client that goes back has dropped what it had of the slice.
    let uncommitted = ownership.positions(group).with_live(tp, |live| {
        if split.is_repeated(live, &read.plan) {
            0
        } else {
            split.outstanding(live, read.plan.chain)
        }
    });
    let offsets = topics.log_end(tp.0, tp.1).saturating_sub(read.plan.scan_from);
    let fraction = chain.tail().pieces.slots().len().max(1) as f64 / SLOTS as f64;
    let demand = SliceDemand {
        tp,
        uncommitted,
        undelivered: offsets.max(0) as f64 * fraction,
    };
    Some((group, state, demand))
}

impl Delivery {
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
            if let Some((group, state, demand)) = demand_of(model, step.topics, ownership, verdict) {
                let key = (group.id, state.member.member_id.as_str());
                let (_, requests) = by_member.entry(key).or_insert((state, Vec::new()));
                requests.push(SliceRequest { verdict, demand });
            }
        }
        for ((group, _), (state, requests)) in by_member {
            if !self.has_queue_limit(step.now.mono_ms, model.view(group), state, fetch) {
                continue;
            }
            let Some(queue) = self.fetched_queue(step.now.mono_ms, model.view(group), state, &requests)
            else {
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

    /// Returns whether a member's slices could delay its other partitions.
    fn has_queue_limit(
        &self,
        now_ms: u64,
        group: GroupView<'_>,
        state: &MemberState,
        fetch: FetchAttempt<'_>,
    ) -> bool {
        let member = &state.member;
        let has_others = partitions_of(&state.current.assigned).nth(1).is_some();
        match member.habits().family {
            Family::JavaClassic | Family::JavaConsumer if fetch.wants_large_responses => has_others,
            Family::JavaClassic | Family::JavaConsumer => {
                self.queues.holds_quiet_partition(now_ms, group, state)
            }
            _ => {
                has_others || (member.is_cooperative() && self.queues.has_quiet_partitions(now_ms, group.id))
            }
        }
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
        let has_quiet_partitions = self.queues.has_quiet_partitions(now_ms, group.id);
        let queues = self.queues.groups.entry(group.id.to_owned()).or_default();
        let held = || partitions_of(&state.current.assigned);
        if !queues.members.contains_key(member_id) {
            let first = expected(held().any(|tp| !group.is_split(tp)));
            if first.is_guess && !has_quiet_partitions && !held().any(|tp| queues.streams.contains(&tp)) {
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
