//! Members whose commits have to catch up before they revoke a partition.
//!
//! Java's cooperative consumer commits when it rejoins, goes on polling, and then revokes without another commit. What it
//! has polled in between would be delivered again. So such a member gets no more records of a partition that it has to
//! yield, and is told to rejoin when it has committed those that it has. It is waited for as long as its commits advance,
//! up to [`DRAIN_MS_MAX`], and not at all if it has fetched far more than it gets through in that time. One that has
//! nothing left to do and commits rarely is not waited for either. Only the time for one flow control window is left to
//! a member that has to stop, or for which a partition waits unread.
//!
//! An eager or KIP-848 Java consumer that commits after each poll waits in the same way for the planner's moves. Only its
//! last commit shows that it does not keep a failed batch, which it would retry after the revocation.
//!
//! A whole partition that the planner gives to another member is drained as a yielded one is. A partition that stays
//! with its member is not, so it does not wait.

use std::collections::{BTreeMap, BTreeSet};

use super::Delivery;
use crate::cursor::SliceOffset;
use crate::elastic::Snapshot;
use crate::elastic::clients::{Clients, Family};
use crate::elastic::estimator::{Estimator, Estimators};
use crate::elastic::ownership::Ownership;
use crate::group::assign::Plan;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::state::{Member, MemberState, Sharing, partitions_of};
use crate::group::{Caller, Connection};
use crate::ids::Offset;
use crate::limits::{COMMIT_INTERVAL_ASSUMED_MS, HANDED_OUT_AHEAD_MS, LOOKALIKE_WAIT_MS_MAX};

/// A member that commits this often does so after each poll, and loses little time by waiting for that.
const EACH_POLL_INTERVAL_MS_MAX: u64 = COMMIT_INTERVAL_ASSUMED_MS / 2;

/// The longest wait for a member that works through what it has fetched, in milliseconds.
const DRAIN_MS_MAX: u64 = 120_000;

/// The members that are waited for, by group and member id.
#[derive(Debug, Default)]
pub(crate) struct Draining {
    groups: BTreeMap<String, BTreeMap<String, Wait>>,
}

/// Times are monotonic milliseconds.
#[derive(Clone, Debug)]
struct Wait {
    /// The member epoch. The next wait has another.
    epoch: i32,
    since_ms: u64,
    until_ms: u64,
    /// For so long after each commit with progress the wait goes on beyond `until_ms`; `None` if it may not.
    extension_ms: Option<u64>,
    /// [`records_per_offset`] at the start.
    records_per_offset: f64,
    /// How long a member that has nothing left to do is given for its next commit.
    patience_ms: u64,
    held: BTreeMap<TopicPartition, Held>,
    /// The unsplit partitions that go to other members.
    leaving: BTreeSet<TopicPartition>,
}

/// The first Fetch of a partition that got no records.
#[derive(Clone, Copy, Debug)]
struct Held {
    connection: Connection,
    arrived_ms: u64,
    /// When the next one arrived. Java fetches only in a poll, so the application was then done with the partition's records.
    idle_since_ms: Option<u64>,
}

impl Wait {
    /// Notes a Fetch that arrived at `arrived_ms`. Returns whether it gets no records.
    fn holds(&mut self, tp: TopicPartition, connection: Connection, arrived_ms: u64, now_ms: u64) -> bool {
        let held = self.held.entry(tp).or_insert(Held {
            connection,
            arrived_ms,
            idle_since_ms: None,
        });
        // It may be another reader's, which must not wait for long. But a member's poll can take longer than that.
        let since_ms = match held.connection == connection {
            true if held.arrived_ms == arrived_ms => now_ms,
            true => *held.idle_since_ms.get_or_insert(arrived_ms),
            false => self.since_ms,
        };
        now_ms.saturating_sub(since_ms) < LOOKALIKE_WAIT_MS_MAX
    }

    /// Returns whether the member has processed its records of a partition, and has had time to commit them.
    fn has_idled(&self, tp: TopicPartition, now_ms: u64) -> bool {
        let idle_since_ms = self.held.get(&tp).and_then(|held| held.idle_since_ms);
        idle_since_ms.is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= self.patience_ms)
    }

    /// Returns when the wait ends at the latest.
    fn limit_ms(&self) -> u64 {
        match self.extension_ms {
            Some(_) => self.since_ms.saturating_add(DRAIN_MS_MAX),
            None => self.until_ms,
        }
    }

    /// Returns whether the wait goes on for a member whose latest commit with progress came at `advanced_ms`.
    fn is_extended(&self, advanced_ms: Option<u64>, now_ms: u64) -> bool {
        let from_ms = advanced_ms.unwrap_or(0).max(self.since_ms);
        self.extension_ms
            .is_some_and(|ms| now_ms < from_ms.saturating_add(ms).min(self.limit_ms()))
    }

    /// Returns whether the `left` offsets after a commit during the wait take half as long again as the wait
    /// had left then.
    fn is_futile(&self, estimator: &Estimator, left: u64) -> bool {
        let commit_ms = estimator.commits().last_ms.filter(|at_ms| *at_ms > self.since_ms);
        let records = (left as f64 * self.records_per_offset) as u64;
        let needed_ms = estimator.pace().speed.map(|speed| speed.ms_for(records));
        commit_ms.is_some_and(|at_ms| needed_ms > Some(self.limit_ms().saturating_sub(at_ms) * 3 / 2))
    }
}

/// Returns the least fraction of the uncommitted offsets that are records, in some partitions. The others are
/// transaction markers and aborted records.
fn records_per_offset(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    partitions: impl Iterator<Item = TopicPartition>,
) -> f64 {
    let topics = group.topics();
    let fractions = partitions.filter_map(|tp| {
        let from = ownership.positions(group.view()).lowest(tp)?;
        let offsets = topics.log_end(tp.0, tp.1).saturating_sub(from);
        (offsets > 0).then(|| topics.records_from(tp.0, tp.1, from) as f64 / offsets as f64)
    });
    fractions.fold(1.0, f64::min)
}

/// Counts a member's uncommitted records in the slices that it has to yield.
fn uncommitted_sum(group: GroupView<'_>, ownership: &Ownership, member_id: &str) -> u64 {
    yields_of(group, member_id)
        .filter_map(|tp| {
            let (name, _) = group.held_chain(tp, member_id)?;
            Some(ownership.positions(group).uncommitted(tp, name))
        })
        .fold(0, u64::saturating_add)
}

/// Returns the milliseconds for the work of a full flow control window and one more commit.
///
/// A response can hold more than that. Then `work_ms`, the time of the uncommitted records, counts half as much again,
/// unless it does not fit into the longest wait.
fn wait_ms(interval_ms: u64, work_ms: Option<u64>) -> u64 {
    let usual = |interval_ms: u64| interval_ms * 5 / 2 + HANDED_OUT_AHEAD_MS;
    let longest_ms = usual(COMMIT_INTERVAL_ASSUMED_MS);
    let work_ms = work_ms.filter(|ms| *ms <= longest_ms).unwrap_or(0);
    (work_ms * 3 / 2 + interval_ms).clamp(usual(interval_ms), longest_ms)
}

/// Iterates over the partitions that their owners have to yield, each with that member's id.
fn yields(group: GroupView<'_>) -> impl Iterator<Item = (TopicPartition, &str)> {
    let shared = group.consumer().into_iter().flat_map(|consumer| &consumer.shared);
    let returning = group
        .consumer()
        .filter(|_| group.is_returning() || group.brakes().is_suspended)
        .into_iter();
    let owned = returning.flat_map(|consumer| &consumer.owners);
    let all = owned.flat_map(|(tp, owners)| owners.iter().map(|id| (*tp, id.as_str())));
    all.filter(move |(_, id)| group.must_revoke_all(id))
        .chain(shared.flat_map(move |(tp, sharers)| {
            let yielding = sharers
                .iter()
                .filter(move |(id, sharing)| **sharing == Sharing::Yields && group.is_owner(*tp, id));
            yielding.map(|(id, _)| (*tp, id.as_str()))
        }))
}

/// Iterates over the partitions that one member has to yield.
fn yields_of<'a>(group: GroupView<'a>, member_id: &'a str) -> impl Iterator<Item = TopicPartition> {
    yields(group)
        .filter(move |(_, id)| *id == member_id)
        .map(|(tp, _)| tp)
}

/// Returns the unshared partitions with records that a new assignment takes from a member.
fn leaving(group: &GroupEdit<'_, '_>, state: &MemberState, assignment: &Plan) -> BTreeSet<TopicPartition> {
    let view = group.view();
    let topics = group.topics();
    let target = assignment.get(&state.member.member_id);
    let stays = |tp: TopicPartition| {
        let partitions = target.and_then(|target| target.get(&tp.0));
        partitions.is_some_and(|partitions| partitions.contains(&tp.1))
    };
    // The fetches of other topics go to other nodes.
    let is_led = |tp: TopicPartition| {
        topics
            .by_id(tp.0)
            .is_some_and(|it| view.model.reach.leads(it.name))
    };
    let has_records = |tp: TopicPartition| topics.log_start(tp.0, tp.1) < topics.log_end(tp.0, tp.1);
    partitions_of(&state.current.assigned)
        .filter(|tp| !stays(*tp) && view.sharers(*tp).is_none() && is_led(*tp) && has_records(*tp))
        .collect()
}

/// Returns whether a new assignment gives a member a partition that no member reads meanwhile.
fn gains_unread(group: GroupView<'_>, member_id: &str, assignment: &Plan) -> bool {
    let mut target = assignment.get(member_id).into_iter().flatten();
    target.any(|(topic, all)| all.iter().any(|number| group.owners((*topic, *number)).is_none()))
}

impl Draining {
    /// Lists the members to wait for under a new assignment. `is_planned` tells those that revoke only for the planner.
    pub(super) fn review(
        &mut self,
        edit: &GroupEdit<'_, '_>,
        assignment: &Plan,
        estimators: &Estimators,
        ownership: &Ownership,
        is_planned: &dyn Fn(&str) -> bool,
    ) {
        let group = edit.view();
        let now_ms = edit.now().mono_ms;
        let before = self.groups.remove(group.id).unwrap_or_default();
        // A split that has to end does not wait, and a transaction commits the offsets with the work.
        if group.must_end_splits().is_some() || group.has_transactional_slices() {
            return;
        }
        let yielding = BTreeSet::from_iter(yields(group).map(|(_, id)| id));
        for state in group.members() {
            let (member, epoch) = (&state.member, state.current.epoch);
            let running = before.get(&member.member_id).filter(|wait| wait.epoch == epoch);
            let is_planned = is_planned(&member.member_id);
            let is_yielding = yielding.contains(member.member_id.as_str());
            let is_java = matches!(member.habits().family, Family::JavaClassic | Family::JavaConsumer);
            if !is_java || !(is_yielding || is_planned || running.is_some()) {
                continue;
            }
            let mut leaving = leaving(edit, state, assignment);
            // A join or a leave takes partitions as on Kafka.
            leaving.retain(|tp| is_planned || running.is_some_and(|wait| wait.leaving.contains(tp)));
            if !is_yielding && leaving.is_empty() {
                continue;
            }
            let estimator = estimators.get(group.id, &member.member_id);
            let measured_ms = estimator.and_then(|estimator| estimator.commits().interval_ms);
            let mut interval_ms = measured_ms.unwrap_or(u64::MAX).min(COMMIT_INTERVAL_ASSUMED_MS);
            let revokes_without_commit = member.is_classic() && member.is_cooperative();
            if !revokes_without_commit && running.is_none() {
                if interval_ms > EACH_POLL_INTERVAL_MS_MAX || !is_planned {
                    continue;
                }
                // The wait must outlast the two responses that it has, and the silence after a failure in the second.
                interval_ms += HANDED_OUT_AHEAD_MS;
            }
            let drained = yields_of(group, &member.member_id).chain(leaving.iter().copied());
            let mut wait = running.cloned().unwrap_or_else(|| Wait {
                epoch,
                records_per_offset: records_per_offset(edit, ownership, drained),
                since_ms: now_ms,
                // One poll may take longer than the usual time between two commits.
                extension_ms: Some(
                    wait_ms(interval_ms, None).max(measured_ms.unwrap_or(0).saturating_mul(2)),
                ),
                patience_ms: match measured_ms.unwrap_or(COMMIT_INTERVAL_ASSUMED_MS) {
                    ms if ms > 2 * COMMIT_INTERVAL_ASSUMED_MS => 0,
                    ms => ms.max(COMMIT_INTERVAL_ASSUMED_MS) + HANDED_OUT_AHEAD_MS,
                },
                held: BTreeMap::new(),
                leaving: BTreeSet::new(),
                until_ms: now_ms.saturating_add(if group.is_returning() {
                    // Its partitions are unsplit, so the member may have fetched far ahead.
                    2 * LOOKALIKE_WAIT_MS_MAX
                } else {
                    let records = uncommitted_sum(group, ownership, &member.member_id);
                    let speed = estimator.and_then(Estimator::latest_speed);
                    wait_ms(interval_ms, speed.map(|speed| speed.ms_for(records)))
                }),
            });
            wait.leaving = leaving;
            let must_stop = group.brakes().needs_broker() || group.is_returning();
            if !revokes_without_commit || must_stop || gains_unread(group, &member.member_id, assignment) {
                wait.extension_ms = None;
            }
            self.groups
                .entry(group.id.to_owned())
                .or_default()
                .insert(member.member_id.clone(), wait);
        }
    }

    /// Keeps the planner from taking a member for overdue that may not have been asked to revoke yet.
    pub(in crate::elastic) fn describe(&self, group: &str, snapshot: &mut Snapshot) {
        for (id, wait) in self.groups.get(group).into_iter().flatten() {
            let member = snapshot.members.get_mut(id);
            if let Some(since_ms) = member.and_then(|member| member.progress.revoking_since_ms.as_mut()) {
                *since_ms = wait.until_ms.min(snapshot.now.mono_ms);
            }
        }
    }

    /// Returns whether a member is waited for.
    pub(crate) fn includes(&self, group: &str, member_id: &str) -> bool {
        self.groups
            .get(group)
            .is_some_and(|waits| waits.contains_key(member_id))
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }

    /// Returns whether a Fetch gets no records, so that its member's commits can catch up.
    pub(crate) fn holds(
        &mut self,
        (model, clients): (&Model, &Clients),
        caller: &Caller,
        (tp, at): (TopicPartition, SliceOffset),
        (arrived_ms, now_ms): (u64, u64),
    ) -> bool {
        self.groups.iter_mut().any(|(id, waits)| {
            let group = model.view(id);
            let Some(member_id) = clients.likely_fetcher(group, caller, (tp, at)) else {
                return false;
            };
            let sharing = group.sharers(tp).and_then(|sharers| sharers.get(member_id));
            let is_yielded =
                sharing == Some(&Sharing::Yields) || group.is_returning() || group.brakes().is_suspended;
            waits
                .get_mut(member_id)
                .filter(|wait| is_yielded || (wait.leaving.contains(&tp) && group.is_owner(tp, member_id)))
                .is_some_and(|wait| {
                    wait.holds(tp, caller.connection, arrived_ms, now_ms)
                        || (group.is_returning() && now_ms < wait.until_ms + LOOKALIKE_WAIT_MS_MAX)
                })
        })
    }
}

/// What a member's latest fetches of one partition show.
pub(in crate::elastic) struct FetchProgress {
    /// Whether it reads the slice that it holds.
    pub(in crate::elastic) is_in_slice: bool,
    /// In an unsplit partition: the end of what it was delivered, and whether its latest Fetch got no records.
    pub(in crate::elastic) delivered_to: Option<Offset>,
    pub(in crate::elastic) is_waiting: bool,
    /// Whether it keeps going back to a record that fails, and so has none to commit.
    pub(in crate::elastic) is_stalled: bool,
    /// When it last committed a higher offset, in monotonic milliseconds.
    pub(in crate::elastic) advanced_ms: Option<u64>,
}

impl Delivery {
    /// Returns whether a member is still expected to commit records of a partition that it has to revoke.
    pub(in crate::elastic) fn awaits_commits(
        &self,
        (group, ownership): (GroupView<'_>, &Ownership),
        member_id: &str,
        now_ms: u64,
        progress: impl Fn(&Member, TopicPartition) -> FetchProgress,
    ) -> bool {
        let waits = self.draining.groups.get(group.id);
        let wait = waits
            .and_then(|waits| waits.get(member_id))
            .filter(|wait| now_ms < wait.limit_ms());
        let Some((wait, state)) = wait
            .zip(group.member(member_id))
            .filter(|(_, state)| state.current.revoking.is_empty())
        else {
            return false;
        };
        let positions = ownership.positions(group);
        let estimator = self.estimators.get(group.id, member_id);
        let is_futile = |left| estimator.is_some_and(|estimator| wait.is_futile(estimator, left));
        let leaving = wait
            .leaving
            .iter()
            .copied()
            .filter(|tp| group.is_owner(*tp, member_id));
        let drained = yields_of(group, member_id).chain(leaving);
        let drained = Vec::from_iter(drained.map(|tp| (tp, progress(&state.member, tp))));
        let advanced_ms = drained.iter().filter_map(|(_, it)| it.advanced_ms).max();
        let is_late = now_ms >= wait.until_ms;
        if is_late && !wait.is_extended(advanced_ms, now_ms) {
            return false;
        }
        let mut busy = drained
            .into_iter()
            .filter(|(tp, it)| !it.is_stalled && !wait.has_idled(*tp, now_ms));
        busy.any(|(tp, progress)| {
            if group.is_split(tp) {
                let chain = group.held_chain(tp, member_id);
                let left = chain.map_or(0, |(name, _)| positions.uncommitted(tp, name));
                return left > 0 && progress.is_in_slice && !(is_late && is_futile(left));
            }
            match positions.lowest(tp).zip(progress.delivered_to) {
                Some((lowest, end)) if lowest < end => {
                    group.is_returning() || !is_futile(end.abs_diff(lowest))
                }
                // Unless its latest Fetch got no records, it may have more than that offset shows.
                Some(_) => !progress.is_waiting,
                None => true,
            }
        })
    }
}
