//! Members that are late for a move which the broker has begun.
//!
//! On Kafka the rebalance timeout binds only when the members or their topics change, and many clients allow a batch more time
//! than that. So it binds only a member that such a change concerns, and counts from that change. Any other member that lets it
//! pass is *late*: its deadline becomes [`NEVER`], and it stays for as long as its session does.
//!
//! A late member holds up only what it owns. Partitions that were to go to it go to others, and an eager member does not wait
//! for one that it owns before it takes the rest.
//!
//! All of this is volatile. After a restart the timeout binds only in groups in which the broker has moved nothing.

use std::collections::BTreeSet;

use crate::cursor::Fault;
use crate::group::assign::{Assignor, Plan, Problem};
use crate::group::coordinator::{GroupCoordinator, to_ms};
use crate::group::history::EventKind;
use crate::group::hooks::Hooks;
use crate::group::model::TopicPartition;
use crate::group::state::{MemberState, Partitions, Progress};
use crate::group::step::Step;
use crate::group::timers::{NEVER, TimerKey, TimerKind};
use crate::group::topics::Topics;

/// The deadlines that last one rebalance timeout.
const DEADLINES: [TimerKind; 3] = [TimerKind::Release, TimerKind::Rejoin, TimerKind::Sync];

/// Why a group gets a new epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum EpochCause {
    /// A member has joined, left or changed its subscription.
    Members,
    /// A subscribed topic was created, deleted or has grown.
    Topics,
    /// Kafka would not have rebalanced.
    Broker,
}

fn each(partitions: &Partitions) -> impl Iterator<Item = TopicPartition> {
    let topics = partitions.iter();
    topics.flat_map(|(topic, numbers)| numbers.iter().map(|number| (*topic, *number)))
}

fn has(partitions: &Partitions, (topic, number): TopicPartition) -> bool {
    partitions.get(&topic).is_some_and(|set| set.contains(&number))
}

impl<H: Hooks> GroupCoordinator<H> {
    /// Returns the members that Kafka would wait for in the rebalance that leads to `plan`.
    pub(super) fn concerned_members(
        &self,
        topics: &dyn Topics,
        group: &str,
        plan: &Plan,
        cause: EpochCause,
    ) -> Vec<String> {
        if cause == EpochCause::Broker || self.is_mirrored(group) {
            return Vec::new();
        }
        let all_rejoin = cause == EpochCause::Members && self.wants_leader(topics, group);
        let is_concerned = |id: &str, target: &Partitions, state: &MemberState| {
            if !state.member.is_classic() {
                return each(&state.target).any(|tp| !has(target, tp));
            }
            let is_joining =
                || state.current.epoch == 0 || self.timers.is_set(&TimerKey::new(group, id, TimerKind::Sync));
            *target != state.target
                || all_rejoin
                || (cause == EpochCause::Members && (self.must_rejoin(group, id) || is_joining()))
        };
        let concerned = plan.iter().filter(|(id, target)| {
            self.member(group, id)
                .is_some_and(|state| is_concerned(id, target, state))
        });
        concerned.map(|(id, _)| id.clone()).collect()
    }

    /// Makes the rebalance timeout bind a member. What it owes to a move of the broker is due one such timeout from now.
    pub(super) fn bind_to_timeout(&mut self, now_ms: u64, group: &str, id: &str) {
        let mark = TimerKey::new(group, id, TimerKind::Change);
        let Some(state) = self.member(group, id).filter(|_| !self.timers.is_set(&mark)) else {
            return;
        };
        let due_ms = now_ms.saturating_add(to_ms(state.member.rebalance_timeout_ms));
        self.timers.set(mark, NEVER);
        for kind in DEADLINES {
            let key = TimerKey::new(group, id, kind);
            let running = self.timers.get(&key).filter(|_| !self.timers.is_overdue(&key));
            if running.is_some_and(|at_ms| at_ms == NEVER || at_ms < due_ms) {
                self.timers.set(key, due_ms);
            }
        }
    }

    /// Makes the rebalance timeout bind a recovered member that has to revoke, unless the broker may have asked for that.
    pub(in crate::group) fn bind_recovered(&mut self, now_ms: u64, group: &str, id: &str) {
        let view = self.model.view(group);
        let history = self.model.histories().get(group);
        // A suspension that has ended, or a deferral that was given up, leaves no other trace.
        let was_commanded = history.is_some_and(|history| {
            history.contains(EventKind::Pause) || history.contains(EventKind::Deferral)
        });
        let has_moved = self.model.decisions().get(group).is_some()
            || was_commanded
            || view.brakes().needs_broker()
            || view
                .consumer()
                .is_some_and(|consumer| !consumer.shared.is_empty() || consumer.topics_hash == 0);
        let is_revoking = view
            .member(id)
            .is_some_and(|state| state.current.progress == Progress::Unrevoked);
        if has_moved {
            self.recover_silence(now_ms, group, id, is_revoking);
        } else if is_revoking {
            self.bind_to_timeout(now_ms, group, id);
        }
    }

    /// Notes that a member has done all that the changes so far have asked of it, if it has.
    pub(super) fn unbind_if_settled(&mut self, group: &str, id: &str) {
        let is_settled = self
            .member(group, id)
            .is_some_and(|state| state.current.revoking.is_empty());
        if is_settled {
            self.timers.cancel(&TimerKey::new(group, id, TimerKind::Change));
        }
    }

    /// Handles a deadline that has just passed. Returns whether its member is only late, and stays.
    pub(in crate::group) fn becomes_late(&mut self, step: &mut Step<'_>, key: &TimerKey) -> bool {
        let group = key.group.as_str();
        let id = key.member.as_str();
        let view = self.model.view(group);
        if !DEADLINES.contains(&key.kind)
            || self.timers.is_overdue(key)
            || self.timers.is_set(&TimerKey::new(group, id, TimerKind::Change))
            || self.hooks.is_at_skipped_record(group, id)
            || self.has_left(group, id)
            || self.planted.is(Fault::RemovedForOwnMove)
        {
            return false;
        }
        let Some(state) = view.member(id) else {
            return false;
        };
        let is_to_gain = !self.whole_gains(group, state, &state.target).is_empty();
        if !self.is_late(group, id) {
            let text = format!(
                "member {id} has not followed a move of the broker within its rebalance timeout; it keeps its assignment, \
                 and the move waits"
            );
            step.notice(group, text);
        }
        self.timers.set(key.clone(), NEVER);
        if is_to_gain {
            self.rebalance(step, group);
        }
        true
    }

    /// Assigns again if a member that was late has caught up, and was skipped for everything. One that has other work may begin
    /// its next long batch, so it gets no more before the next epoch.
    pub(super) fn review_return(&mut self, step: &mut Step<'_>, group: &str, id: &str) {
        let is_idle = self
            .member(group, id)
            .is_some_and(|state| state.target.is_empty());
        if is_idle && !self.is_late(group, id) {
            self.rebalance(step, group);
        }
    }

    pub(super) fn is_late(&self, group: &str, id: &str) -> bool {
        let is_open = |kind| self.timers.get(&TimerKey::new(group, id, kind)) == Some(NEVER);
        DEADLINES.into_iter().any(is_open)
    }

    /// Returns the ids of a group's late members.
    pub(crate) fn late_members(&self, group: &str) -> BTreeSet<String> {
        let keys = self.timers.endless_in(group);
        keys.filter(|key| DEADLINES.contains(&key.kind))
            .map(|key| key.member.clone())
            .collect()
    }

    /// Makes the deadlines of the late members due whose records an operator has skipped.
    pub(super) fn end_lateness_at_skips(&mut self, now_ms: u64, group: &str) {
        for key in Vec::from_iter(self.timers.endless_in(group).cloned()) {
            if DEADLINES.contains(&key.kind) && self.hooks.is_at_skipped_record(group, &key.member) {
                self.timers.set(key, now_ms);
            }
        }
    }

    /// Returns the partitions of `target` that a member would get whole, and that another can take in its place.
    fn whole_gains(&self, group: &str, state: &MemberState, target: &Partitions) -> Vec<TopicPartition> {
        let view = self.model.view(group);
        let owned = state.current.partitions();
        // Range keeps the partitions of one number together.
        let is_range = view.assignor() == Assignor::Range;
        let stays = |tp: &TopicPartition| {
            owned.contains(tp)
                || view.sharers(*tp).is_some()
                || view.is_split(*tp)
                || (is_range && owned.iter().any(|own| own.1 == tp.1))
        };
        each(target).filter(|tp| !stays(tp)).collect()
    }

    /// Gives the partitions that a plan would bring a late member to their present owners, or else to other subscribers.
    pub(super) fn skip_late_members(&self, group: &str, problem: &Problem, plan: &mut Plan) {
        let view = self.model.view(group);
        let late = self.late_members(group);
        for id in &late {
            let Some((state, target)) = view.member(id).zip(plan.get(id)) else {
                continue;
            };
            for tp @ (topic, number) in self.whole_gains(group, state, target) {
                let members = problem.members.iter();
                let others = Vec::from_iter(members.filter_map(|(other, seeker)| {
                    (seeker.topics.contains(&topic) && !late.contains(other)).then_some(other)
                }));
                let by_number = (number.unsigned_abs() as usize).checked_rem(others.len());
                let owner = others.iter().position(|other| view.is_owner(tp, other));
                let Some(heir) = owner.or(by_number).map(|at| others[at]) else {
                    continue;
                };
                if let Some(target) = plan.get_mut(id) {
                    target.entry(topic).or_default().remove(&number);
                    target.retain(|_, numbers| !numbers.is_empty());
                }
                let gained = plan.entry(heir.clone()).or_default();
                gained.entry(topic).or_default().insert(number);
            }
        }
    }
}
