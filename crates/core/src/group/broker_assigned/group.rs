//! The group as a whole: members come and go, the epoch grows, and with it the target assignment is made anew.
//!
//! Unlike in Kafka, the target never lags behind the group epoch: it is computed in the same step. So there is one
//! epoch, and a group is either reconciled or reconciling.

use std::collections::{BTreeMap, BTreeSet};

use super::EpochCause;
use crate::group::assign::{Assignor, Problem, Seeker, Topic};
use crate::group::coordinator::GroupCoordinator;
use crate::group::hooks::{Event, Hooks, OwnershipReport, Rebalance};
use crate::group::model::GroupView;
use crate::group::model::change::{GroupChange, header};
use crate::group::state::{
    ConsumerGroup, Kind, Member, MemberState, Partitions, Progress, Sharers, same_partitions,
};
use crate::group::step::Step;
use crate::group::timers::{TimerKey, TimerKind};
use crate::group::topics::Topics;
use crate::ids::TopicId;

/// The topics that each member subscribes to, by member id.
pub(crate) type Subscriptions = BTreeMap<String, BTreeSet<TopicId>>;

/// Compiled patterns kept before unused ones are looked for.
const REGEXES_KEPT: usize = 256;

impl<H: Hooks> GroupCoordinator<H> {
    /// The group, if it is one whose assignment the broker makes.
    pub(in crate::group) fn consumer(&self, group: &str) -> Option<&ConsumerGroup> {
        self.model.groups().get(group)?.consumer()
    }

    /// A member of such a group.
    pub(in crate::group) fn member(&self, group: &str, member_id: &str) -> Option<&MemberState> {
        self.consumer(group)?.members.get(member_id)
    }

    /// Makes the group one whose assignment the broker makes. It must be empty, mirrored, or such a group already. Epochs go
    /// on where the group's former kind stopped, so that a number never means two things.
    pub(in crate::group) fn ensure_consumer(&mut self, step: &mut Step<'_>, group: &str) {
        self.take_over(step, group);
        if self.consumer(group).is_some() {
            return;
        }
        let existing = self.model.groups().get(group);
        let epoch = match existing.map(|group| &group.kind) {
            Some(Kind::Classic(generation)) => generation.generation.max(0),
            _ => 0,
        };
        let empty_since_ms = existing.and_then(|group| group.empty_since_ms);
        self.timers.cancel_group(group);
        let fresh = ConsumerGroup {
            epoch,
            ..ConsumerGroup::default()
        };
        self.record(step, header(group, &fresh, empty_since_ms));
    }

    /// Puts a new or changed member down; returns whether it must be planned for anew.
    pub(in crate::group) fn put_member(&mut self, step: &mut Step<'_>, group: &str, member: Member) -> bool {
        let before = self.model.view(group).assignor();
        let old = self.member(group, &member.member_id).map(|state| &state.member);
        if old == Some(&member) {
            return false;
        }
        let wants_other = old.is_none_or(|old| old.topics != member.topics || old.regex != member.regex);
        self.evictions.joined(group);
        self.emit(step, group, Event::MemberUpdating(&member));
        self.record(
            step,
            GroupChange::Member {
                group: group.to_owned(),
                member,
            },
        );
        wants_other || self.model.view(group).assignor() != before
    }

    /// The next epoch: a new target for everybody.
    pub(in crate::group) fn next_epoch(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        modern: bool,
        cause: EpochCause,
    ) {
        if cause == EpochCause::Members {
            self.timers.cancel(&TimerKey::new(group, "", TimerKind::HandBack));
        }
        let mut problem = self.problem(step, group);
        self.note_new_reader(step.topics, group, &problem.topics);
        let view = self.model.view(group);
        for (_, member) in problem
            .members
            .iter_mut()
            .filter(|(id, _)| view.must_revoke_all(id))
        {
            member.topics.clear();
            member.previous.clear();
        }
        let mut plan = self.with_hooks(step, group, |hooks, group| hooks.assign(group, &mut problem));
        if self.model.view(group).passed().is_some() {
            return self.copy_header(step, group);
        }
        let Some(consumer) = self.consumer(group) else {
            return;
        };
        let mut topics_hash = hash_topics(&problem.topics, &consumer.shared);
        let view = self.model.view(group);
        self.skip_late_members(group, &problem, &mut plan);
        if view.is_returning() {
            // No member waits for a partition of one that is slow to revoke.
            let is_free = |tp| {
                !view
                    .owners(tp)
                    .into_iter()
                    .flatten()
                    .any(|id| view.must_revoke_all(id))
            };
            for (id, target) in &mut plan {
                target.retain(|topic, partitions| {
                    partitions.retain(|partition| is_free((*topic, *partition)));
                    !partitions.is_empty() && !view.must_revoke_all(id)
                });
            }
            topics_hash = 0;
        }
        if view.brakes().is_suspended {
            plan.values_mut().for_each(BTreeMap::clear);
        }
        let concerned = self.concerned_members(step.topics, group, &plan, cause);
        let epoch = consumer.epoch.saturating_add(1);
        let is_empty = consumer.members.is_empty();
        let targets: Vec<GroupChange> = plan
            .into_iter()
            .filter(|(id, partitions)| {
                consumer
                    .members
                    .get(id)
                    .is_some_and(|state| state.target != *partitions)
            })
            .map(|(member_id, partitions)| GroupChange::Target {
                group: group.to_owned(),
                member_id,
                partitions,
            })
            .collect();
        let empty_since_ms = is_empty.then_some(step.now.wall_ms);
        let fresh = ConsumerGroup {
            epoch,
            modern,
            topics_hash,
            ..ConsumerGroup::default()
        };
        self.record(step, header(group, &fresh, empty_since_ms));
        for target in targets {
            self.record(step, target);
        }
        for id in concerned {
            self.bind_to_timeout(step.now.mono_ms, group, &id);
        }
        self.expect_silences(group, cause);
        if is_empty {
            self.planned_topics.remove(group);
        } else {
            self.planned_topics
                .insert(group.to_owned(), partition_counts(&problem.topics));
        }
        if !self.has_members(group) {
            self.drop_unused_queue_offsets(step, group);
        }
    }

    /// Raises the group epoch, so that target assignments follow what the hooks have changed. If a client leads
    /// the group and those changes need the broker, it takes over.
    pub(crate) fn rebalance(&mut self, step: &mut Step<'_>, group: &str) {
        if self.is_mirrored(group) {
            return self.take_over_if_needed(step, group);
        }
        let is_kip848 = self.consumer(group).is_some_and(|consumer| consumer.modern);
        self.next_epoch(step, group, is_kip848, EpochCause::Broker);
    }

    /// Reports to the hooks that a request has shown what a member owns. Returns whether that raised the epoch.
    pub(super) fn report_ownership(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        member_id: &str,
        report: OwnershipReport<'_>,
    ) -> bool {
        let mut edit = self.model.edit(step, group);
        let is_needed = self.hooks.ownership_reported(&mut edit, member_id, report) == Rebalance::Needed;
        if is_needed {
            self.rebalance(step, group);
        }
        is_needed
    }

    /// Returns the existing topics that each member subscribes to, or `None` unless the broker assigns.
    pub(crate) fn subscriptions(&mut self, topics: &dyn Topics, group: &str) -> Option<Subscriptions> {
        let members = &self.model.view(group).consumer()?.members;
        let resolved = members.iter().map(|(id, state)| {
            let topics = self.regexes.resolve(&state.member, topics, &self.settings);
            (id.clone(), topics)
        });
        Some(resolved.collect())
    }

    /// Returns the input of the assignor.
    fn problem(&mut self, step: &Step<'_>, group: &str) -> Problem {
        let mut problem = Problem {
            topics: self.subscribed(step, group),
            ..Problem::default()
        };
        let Some(consumer) = self.model.groups().get(group).and_then(|group| group.consumer()) else {
            return problem;
        };
        for (id, state) in &consumer.members {
            let seeker = Seeker {
                instance_id: state.member.instance_id.clone(),
                topics: self.regexes.resolve(&state.member, step.topics, &self.settings),
                previous: state.target.clone(),
            };
            problem.members.insert(id.clone(), seeker);
        }
        problem
    }

    /// The existing topics that somebody in the group subscribes to, in the order of their names.
    fn subscribed(&mut self, step: &Step<'_>, group: &str) -> Vec<Topic> {
        let mut found: BTreeMap<&str, Topic> = BTreeMap::new();
        let consumer = self.model.groups().get(group).and_then(|group| group.consumer());
        for state in consumer
            .into_iter()
            .flat_map(|consumer| consumer.members.values())
        {
            for id in self.regexes.resolve(&state.member, step.topics, &self.settings) {
                if let Some(topic) = step.topics.by_id(id) {
                    found.entry(topic.name).or_insert_with(|| Topic {
                        id,
                        partitions: topic.partitions,
                        closed: BTreeSet::new(),
                        is_queued: step.topics.read_queues(id).is_some(),
                    });
                }
            }
        }
        let mut topics: Vec<Topic> = found.into_values().collect();
        for topic in &mut topics {
            topic.closed = self
                .hooks
                .withheld_partitions(self.model.view(group), step.topics, topic.id);
        }
        topics
    }

    /// One step of a member towards its target, given what it says it owns.
    pub(in crate::group) fn reconcile(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        member_id: &str,
        owned: Option<&Partitions>,
        subscription_changed: bool,
    ) {
        let Some(consumer) = self.model.groups().get(group).and_then(|group| group.consumer()) else {
            return;
        };
        let Some(state) = consumer.members.get(member_id) else {
            return;
        };
        let is_settled = state.current.progress == Progress::Stable && state.current.epoch == consumer.epoch;
        if is_settled {
            return;
        }
        let subscribed = self.regexes.resolve(&state.member, step.topics, &self.settings);
        let view = self.model.view(group);
        let around = super::reconcile::Surroundings {
            epoch: consumer.epoch,
            target: &state.target,
            subscribed: &subscribed,
            owned,
            taken: &|topic, partition| !self.hooks.may_take(view, (topic, partition), member_id),
            subscription_changed,
        };
        let current = super::reconcile::step(&state.current, &around);
        if current != state.current {
            let before = state.current.clone();
            self.record(
                step,
                GroupChange::Current {
                    group: group.to_owned(),
                    member_id: member_id.to_owned(),
                    current,
                },
            );
            self.emit(
                step,
                group,
                Event::AssignmentChanged {
                    member_id,
                    before: &before,
                },
            );
        }
    }

    /// Topics came, went or grew: groups that subscribe to them plan anew, and cursors of deleted topics go.
    pub(in crate::group) fn replan_after_topics(&mut self, step: &mut Step<'_>) {
        self.regexes.refresh();
        self.holds.topics_changed(step.now.mono_ms);
        let groups: Vec<String> = self
            .model
            .groups()
            .iter()
            .filter(|(_, group)| {
                group
                    .consumer()
                    .is_some_and(|consumer| !consumer.members.is_empty())
            })
            .map(|(id, _)| id.clone())
            .collect();
        for group in groups {
            self.replan_if_topics_differ(step, &group);
        }
    }

    /// Plans anew if what the group can be given is not what its plan was made from.
    pub(in crate::group) fn replan_if_topics_differ(&mut self, step: &mut Step<'_>, group: &str) {
        if self.model.view(group).is_changing_shard() {
            return;
        }
        if self.is_mirrored(group) {
            return self.refresh_mirror(step, group);
        }
        let topics = self.subscribed(step, group);
        if let Some(consumer) = self.consumer(group)
            && consumer.topics_hash != hash_topics(&topics, &consumer.shared)
        {
            // It is the broker that adds, opens and closes queues.
            let has_queues = topics.iter().any(|topic| topic.is_queued);
            let planned = self.planned_topics.get(group);
            let has_changed = planned.is_some_and(|planned| *planned != partition_counts(&topics));
            let cause = if has_changed && !has_queues {
                EpochCause::Topics
            } else {
                EpochCause::Broker
            };
            self.next_epoch(step, group, consumer.modern, cause);
        }
    }

    /// Returns whether a member of a suspended group may still process records, or commit those that it has.
    pub(crate) fn is_stopping(&self, group: &str, state: &MemberState) -> bool {
        let sync = TimerKey::new(group, &state.member.member_id, TimerKind::Sync);
        !state.current.partitions().is_empty() || self.timers.get(&sync).is_some()
    }

    /// Returns whether a group is suspended, and none of its members is at work. A tool may then set its offsets.
    pub(crate) fn has_stopped(&self, group: &str) -> bool {
        let view = self.model.view(group);
        let is_assigned_here =
            || view.passed().is_none() && view.consumer().is_some_and(|consumer| consumer.led.is_none());
        view.brakes().is_suspended
            && (!self.has_members(group)
                || (is_assigned_here() && !view.members().any(|state| self.is_stopping(group, state))))
    }

    /// Restarts the session of a member.
    pub(in crate::group) fn restart_session(&mut self, now_ms: u64, group: &str, member_id: &str) {
        let Some(state) = self.member(group, member_id) else {
            return;
        };
        let timeout = self.session_timeout_ms(group, &state.member);
        self.timers.set(
            TimerKey::new(group, member_id, TimerKind::Session),
            now_ms.saturating_add(timeout),
        );
    }

    /// Session timeout of a member, milliseconds: a classic one chooses, the others have the group's.
    pub(in crate::group) fn session_timeout_ms(&self, group: &str, member: &Member) -> u64 {
        let timeout = member
            .classic
            .as_ref()
            .map_or(self.timings(group).session_timeout_ms, |classic| {
                classic.session_timeout_ms
            });
        u64::try_from(timeout).unwrap_or(0)
    }

    pub(super) fn prune_regexes(&mut self) {
        if self.regexes.len() <= REGEXES_KEPT {
            return;
        }
        let used: BTreeSet<&str> = self
            .model
            .groups()
            .values()
            .filter_map(|group| group.consumer())
            .flat_map(|consumer| consumer.members.values())
            .filter_map(|state| state.member.regex.as_deref())
            .collect();
        self.regexes.prune(&used);
    }
}

impl GroupView<'_> {
    /// Returns the assignor that most members ask for. Members that ask for none do not count.
    pub(crate) fn assignor(self) -> Assignor {
        let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
        for assignor in self
            .members()
            .filter_map(|state| preferred_assignor(&state.member))
        {
            *votes.entry(assignor).or_default() += 1;
        }
        let most = votes.values().max().copied();
        votes
            .into_iter()
            .find(|(_, count)| Some(*count) == most)
            .map_or_else(Assignor::default, |(assignor, _)| assignor)
    }
}

fn partition_counts(topics: &[Topic]) -> Vec<(TopicId, i32)> {
    topics.iter().map(|topic| (topic.id, topic.partitions)).collect()
}

/// What a member asks for: a server assignor by name, else the first of its classic protocols that is known here.
fn preferred_assignor(member: &Member) -> Option<Assignor> {
    if let Some(name) = &member.assignor {
        return Assignor::of_server_name(name);
    }
    member
        .classic
        .as_ref()?
        .protocols
        .iter()
        .find_map(|name| Assignor::of_protocol(name))
}

/// FNV-1a over ids, partition counts, closed partitions and the mode: tells whether the topics are those the target was made
/// from. Of a topic in queue mode also over what is shared of it, which is from the time before: once it is not shared any more
/// it is a queue like the others, and they are to be dealt evenly.
fn hash_topics(topics: &[Topic], shared: &BTreeMap<(TopicId, i32), Sharers>) -> u64 {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut sorted: Vec<_> = topics.iter().collect();
    sorted.sort_unstable_by_key(|topic| topic.id);
    for topic in sorted {
        let bytes = |partition: &i32| partition.to_be_bytes();
        let closed = topic.closed.iter().flat_map(bytes);
        let shared = shared.range((topic.id, i32::MIN)..=(topic.id, i32::MAX));
        let shared = shared.flat_map(|((_, partition), _)| bytes(partition));
        let queued = topic.is_queued.then(|| std::iter::once(1).chain(shared));
        let all = topic.id.0.into_iter().chain(topic.partitions.to_be_bytes());
        for byte in all.chain(closed).chain(queued.into_iter().flatten()) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    hash
}

impl MemberState {
    /// Whether the member holds exactly what it shall, as far as anybody has told.
    pub(crate) fn is_reconciled(&self) -> bool {
        self.current.revoking.is_empty() && same_partitions(&self.current.assigned, &self.target)
    }
}
