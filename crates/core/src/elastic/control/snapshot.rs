//! Builds the planner's [`Snapshot`] of a group.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{Findings, LimitSources};
use super::member_load::Load;
use super::slice_view::{estimate, mean_log_records, slice_view};
use super::{Control, Revocations};
use crate::cursor::{ChainState, Divided, Pieces, Record, SliceId};
use crate::elastic::clients::{Admission, Clients, Family, member_eligibility};
use crate::elastic::delivery::Delivery;
use crate::elastic::enabled::SplitModes;
use crate::elastic::estimator::Work;
use crate::elastic::measurements::Audience;
use crate::elastic::ownership::{Ownership, largest_usable_id, places_by_load, whole_owner};
use crate::elastic::slot_schemes::slot_scheme;
use crate::elastic::steering::{ReadPosition, Steering};
use crate::elastic::{
    DividedView, ElasticSettings, Eligibility, Loose, MemberState, MemberView, Mode, PartitionView,
    PlainView, Progress, Reading, SlotCounts, Snapshot, TopicView, Transit,
};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::group::{LEAVE_FOR_A_WHILE, Subscriptions, Topics};
use crate::ids::{Now, Offset, TopicId};
use crate::ordering::{Barrier, SlotScheme};
use crate::slots::SlotSet;

/// A source of record counts by slot.
pub trait Counts {
    /// Returns the records of a partition by slot, from an offset to the end of its log; `None` if they were not counted.
    fn records_from(&self, tp: (TopicId, i32), from: Offset, scheme: &SlotScheme) -> Option<SlotCounts>;

    /// Returns the first of the records that were counted of a partition, with the one before them.
    fn first_records(&self, _tp: (TopicId, i32), _scheme: &SlotScheme) -> Vec<Record> {
        Vec::new()
    }

    /// Returns the first barrier of each cause among the first records that were counted, and the one before them.
    fn first_barriers(&self, _tp: (TopicId, i32), _scheme: &SlotScheme) -> Vec<Barrier> {
        Vec::new()
    }
}

/// The [`Counts`] of a caller that has counted nothing.
#[derive(Clone, Copy, Debug)]
pub struct Uncounted;

impl Counts for Uncounted {
    fn records_from(&self, _: (TopicId, i32), _: Offset, _: &SlotScheme) -> Option<SlotCounts> {
        None
    }
}

impl Control {
    /// Puts the measurements in place that a snapshot for this audience advances.
    pub(crate) fn begin_snapshot(&mut self, audience: Audience, group: &str, delivery: &mut Delivery) {
        self.traffic.groups.begin_snapshot(audience, group);
        delivery.estimators.groups.begin_snapshot(audience, group);
    }

    pub(crate) fn end_snapshot(&mut self, group: &str, delivery: &mut Delivery) {
        self.traffic.groups.end_snapshot(group);
        delivery.estimators.groups.end_snapshot(group);
    }

    /// Builds the snapshot of a broker-assigned group, and tells `delivery` in which state each member is. The snapshot
    /// lacks what [`Self::describe`] adds.
    pub(crate) fn measure(
        &mut self,
        group: &GroupEdit<'_, '_>,
        (clients, ownership, delivery): (&Clients, &Ownership, &mut Delivery),
        steering: &Steering,
        subscriptions: Subscriptions,
        counts: &dyn Counts,
    ) -> Snapshot {
        let (now, view) = (group.now(), group.view());
        let sources = Sources {
            group: view,
            now,
            topics: group.topics(),
            counts,
            control: self,
            ownership,
            delivery,
            steering,
            modes: super::split_modes(view, ownership, group.topics()),
            largest_id: largest_usable_id(view),
        };
        let mut snapshot = sources.without_members(&subscriptions);
        self.traffic.measure(group, ownership, &mut snapshot);
        let admission = Admission::of(view, group.topics());
        let indistinct = clients.indistinct(view);
        let mut loads = Load::of_members(view, &snapshot, (ownership, &self.traffic));
        let batch_records = delivery.estimators.batch_records(view.id);
        let usual_speed = delivery.estimators.usual_speed(Audience::Planner, view.id);
        for (id, topics) in subscriptions {
            let Some(member) = view.member(&id) else {
                continue;
            };
            let load = loads.remove(&id).unwrap_or_default();
            let state = match load.state() {
                _ if member.current.epoch == LEAVE_FOR_A_WHILE => MemberState::Away,
                // It may have been killed, and keys that it gets would wait for the end of its session.
                MemberState::Idle | MemberState::Drained if !clients.is_connected(view.id, &id) => {
                    MemberState::Away
                }
                state => state,
            };
            let work = Work {
                batch_records,
                usual_speed,
                may_commit_ahead: member.member.habits().family == Family::Librdkafka,
                ..load.work
            };
            let estimator = delivery.observe_member(now.mono_ms, view.id, &id, state, work);
            if estimator.is_held_back(now.mono_ms) {
                snapshot.memory.held_back.insert(id.clone());
            }
            if estimator.is_in_long_call(now.mono_ms, work) {
                snapshot.memory.in_long_call.insert(id.clone());
            }
            if let Some(records) = estimator.early_commit_records() {
                snapshot.memory.early_commits.insert(id.clone(), records);
            }
            // The size of a backlog is no reason for a split if the broker sets the pace.
            let is_paced = view.brakes().rate.is_some() || estimator.is_held_back(now.mono_ms);
            let unwatched = if is_paced { 0 } else { load.unwatched };
            let member = MemberView {
                state,
                since_ms: estimator.state_since_ms(),
                is_static: member.member.instance_id.is_some(),
                eligibility: match member_eligibility(view, member, &indistinct, admission) {
                    Ok(()) => Eligibility::Yes,
                    Err(why) => Eligibility::No(why.text),
                },
                topics,
                rate: estimator.latest_speed().map(|speed| speed.records_in(1_000)),
                commits: estimator.commits(),
                uncommitted_ms: estimator.uncommitted_since_ms(),
                progress: Progress {
                    unwatched_records: Some(unwatched.min(estimator.unprocessed_max())),
                    undelivered_records: load.undelivered,
                    ..estimator.progress(now.mono_ms, work)
                },
            };
            snapshot.members.insert(id, member);
        }
        let none = Revocations::default();
        let revocations = self.groups.get(view.id).map_or(&none, |state| &state.revocations);
        revocations.describe(view, ownership, &mut snapshot);
        snapshot.memory.timeouts = delivery.timeouts(view.id);
        delivery.draining.describe(view.id, &mut snapshot);
        self.describe_grants(view, &mut snapshot);
        self.describe_partitions(view, ownership, &mut snapshot);
        snapshot.estimate_loads();
        snapshot
    }

    /// Lets the planner's memory learn from a snapshot. A viewer's snapshot must not come here.
    pub(crate) fn learn(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        delivery: &mut Delivery,
        counts: &dyn Counts,
        snapshot: &Snapshot,
    ) {
        if let Some(state) = self.groups.get_mut(group.id) {
            let budgets = &mut state.gate.budgets;
            budgets.set_members(
                snapshot.now.mono_ms,
                snapshot.members.keys(),
                ownership.has_splits(group.id),
            );
            state.prices.observe(snapshot);
            state.moved_keys.observe(snapshot);
            state.standing.observe(snapshot);
        }
        let counted = |tp, scheme: &SlotScheme| counts.first_barriers(tp, scheme);
        let record_us = delivery.record_us(Audience::Planner, group.id);
        delivery
            .barriers
            .review(group, ownership, &counted, record_us, snapshot);
    }

    /// Adds the planner's memory and the limits to a snapshot.
    pub(crate) fn describe(
        &self,
        group: &GroupEdit<'_, '_>,
        clients: &Clients,
        ownership: &Ownership,
        findings: Findings,
        snapshot: &mut Snapshot,
    ) {
        let state = self.groups.get(group.id);
        snapshot.downstream_limit = self.downstream_limit(group.id);
        if let Some(state) = state {
            state.gate.budgets.describe(snapshot);
            state.prices.describe(snapshot);
            state.moved_keys.describe(snapshot);
            state.standing.describe(snapshot);
            state.keepers.describe(snapshot);
            let log = group.model().decisions().get(group.id);
            snapshot.memory.homes = state.split_check.homes(snapshot, log);
        }
        let limits = LimitSources {
            group: group.view(),
            topics: group.topics(),
            clients,
            ownership,
            split_check: state.map(|state| &state.split_check),
        };
        limits.collect(findings, snapshot);
        super::planted::falsify(snapshot, ownership);
    }

    /// Sets [`Snapshot::counted_ms`] and [`Snapshot::uncommitted`].
    fn describe_partitions(&self, group: GroupView<'_>, ownership: &Ownership, snapshot: &mut Snapshot) {
        for (topic, view) in &snapshot.topics {
            for tp in view.partitions.keys().map(|partition| (*topic, *partition)) {
                if group.is_split(tp) {
                    let counted_ms = self.splits.get(group.id, tp).and_then(|times| times.counted_ms);
                    snapshot.counted_ms.extend(counted_ms.map(|at_ms| (tp, at_ms)));
                } else if ownership.positions(group).lowest(tp).is_none() {
                    snapshot.uncommitted.insert(tp);
                }
            }
        }
    }
}

/// Everything that the views of topics and partitions are read from.
struct Sources<'a> {
    group: GroupView<'a>,
    now: Now,
    topics: &'a dyn Topics,
    counts: &'a dyn Counts,
    control: &'a Control,
    ownership: &'a Ownership,
    delivery: &'a Delivery,
    steering: &'a Steering,
    modes: SplitModes<'a>,
    largest_id: SliceId,
}

impl Sources<'_> {
    /// Builds a snapshot of the topics that members subscribe to or that the group has offsets in.
    fn without_members(&self, subscriptions: &Subscriptions) -> Snapshot {
        let group = self.group;
        let committed = group.state.into_iter().flat_map(|state| state.cursors.keys());
        let subscribed = subscriptions.values().flatten().copied();
        let ids: BTreeSet<TopicId> = subscribed.chain(committed.map(|(topic, _)| *topic)).collect();
        // Only the assignor places queues.
        let splits_queues = ids.iter().any(|id| self.splits_queues(*id));
        let mut settings = self.topics.elastic_group(group.id);
        settings.is_standing &= self.modes.is_enabled;
        Snapshot {
            now: self.now,
            settings,
            balanced_ms: self
                .control
                .groups
                .get(group.id)
                .and_then(|state| state.balanced_ms),
            dealt_by_number: !places_by_load(group) || splits_queues,
            paused: group.state.is_some_and(|state| state.paused),
            topics: ids
                .into_iter()
                .filter_map(|id| Some((id, self.topic(id)?)))
                .collect(),
            ..Snapshot::default()
        }
    }

    fn splits_queues(&self, topic: TopicId) -> bool {
        self.topics.read_queues(topic).is_some()
            && self.topics.elastic_mode(self.group.id, topic) == Mode::Queues
            && self.modes.of(topic) == Mode::Slices
    }

    fn topic(&self, topic: TopicId) -> Option<TopicView> {
        let (group, found) = (self.group, self.topics.by_id(topic)?);
        let closed = self.ownership.positions(group).closed_queues(self.topics, topic);
        let mut partitions = BTreeMap::new();
        for partition in 0..found.partitions {
            let tp = (topic, partition);
            // A closed queue matters only while it is split, since that has to end.
            if closed.contains(&partition) && !group.is_split(tp) {
                continue;
            }
            let (reading, is_moving) = match group.split_cursor(tp) {
                Some(split) => (Reading::Divided(self.split(tp, split)), false),
                None => {
                    let (owner, is_moving) = whole_owner(group, tp);
                    (Reading::Plain(self.unsplit(tp, owner)), is_moving)
                }
            };
            let mut sharing = group.sharers(tp).into_iter().flat_map(BTreeMap::values);
            let ids = self
                .ownership
                .id_supply(group, self.topics, (tp, self.largest_id), self.now.wall_ms);
            let view = PartitionView {
                reading,
                ids_left: ids.left,
                quiet_since_ms: self
                    .control
                    .splits
                    .get(group.id, tp)
                    .and_then(|split| split.quiet_since_ms)
                    .filter(|_| ids.allows_merge),
                awaits_yield: is_moving || sharing.any(|sharing| *sharing == Sharing::Yields),
            };
            partitions.insert(partition, view);
        }
        let state = self.control.groups.get(group.id);
        Some(TopicView {
            name: found.name.to_owned(),
            settings: ElasticSettings {
                mode: self.modes.of(topic),
                ..self.topics.elastic(group.id, topic)
            },
            divided_ms: state.and_then(|state| state.split_ms.get(&topic).copied()),
            partitions,
        })
    }

    fn unsplit(&self, tp: TopicPartition, holder: Option<String>) -> PlainView {
        let position = self.steering.position(self.group, self.ownership, tp);
        // Without a committed offset there is no position to split at.
        let ReadPosition::Committed(committed) = position else {
            return PlainView {
                holder,
                without_position: position.records_max(self.topics, tp) > 0,
                ..PlainView::default()
            };
        };
        let from = committed.max(self.topics.log_start(tp.0, tp.1));
        PlainView {
            holder,
            remaining: self.topics.records_from(tp.0, tp.1, from),
            counts: self
                .counts
                .records_from(tp, from, &slot_scheme(self.group, self.topics, tp))
                .map(SlotCounts::smoothed),
            ..PlainView::default()
        }
    }

    /// Returns up to which offset the slices of a partition have work: its end, or a barrier.
    fn end_of_slices(&self, tp: TopicPartition) -> Offset {
        let end = self.topics.log_end(tp.0, tp.1);
        let barrier = self.delivery.barriers.ahead_of_slices(self.group, tp);
        barrier.map_or(end, |barrier| end.min(barrier.offsets.start))
    }

    fn split(&self, tp: TopicPartition, split: &Divided) -> DividedView {
        let (group, now_ms) = (self.group, self.now.mono_ms);
        let end = self.end_of_slices(tp);
        let positions = self.ownership.positions(group);
        let searches = self.delivery.searches(group, self.ownership, tp);
        let count = |pieces: &Pieces| self.count_pieces(tp, pieces);
        let is_queue = self.splits_queues(tp.0);
        let is_sharer = |id: &String| group.sharers(tp).is_some_and(|sharers| sharers.contains_key(id));
        let grants = self.ownership.grants().of_partition(group.id, tp);
        let grants = Vec::from_iter(grants.filter(|(id, _)| is_sharer(id)));
        let mut view = DividedView {
            receivers: grants.iter().map(|(id, _)| (*id).clone()).collect(),
            one_position: self.ownership.may_unsplit(group, self.topics, tp)
                && positions.with_live(tp, |live| split.resume(live).len() <= 1),
            ..DividedView::default()
        };
        for chain in positions
            .chains(tp)
            .iter()
            .filter(|chain| chain.state == ChainState::Held)
        {
            let mut slice = slice_view(chain, split.slot_scheme(), end, &count);
            if let Some(chain) = split.chain(chain.chain) {
                slice.mean_log_records = mean_log_records(&chain.tail().pieces, slice.position..end);
            }
            if let Some(to) = positions.with_live(tp, |live| split.searched_to(live, chain.chain)) {
                slice.undelivered = slice.undelivered.min(end.abs_diff(to));
            }
            // A drained queue may never get another record, so its merge cannot wait for a further commit.
            slice.rewound &= !is_queue || slice.remaining > 0;
            slice.returned_ms = self.ownership.returned_ms(group.id, tp, &chain.member);
            let of_others = grants.iter().filter(|(id, _)| **id != chain.member);
            let granted = of_others.fold(SlotSet::empty(), |all, (_, slots)| all.union(slots));
            slice.is_leaving = !slice.slots.is_empty() && slice.slots.is_subset(&granted);
            if let Some(searches) = &searches {
                slice.holds_suspect = searches.holds_suspect(chain.chain);
                slice.is_stuck = searches.is_stuck(now_ms, chain.chain);
            }
            view.shares.insert(chain.member.clone(), slice);
            for transit in &chain.transits {
                let slots = transit.pieces.slots();
                view.transits.push(Transit {
                    target: self.ownership.grants().main_receiver(group.id, tp, &slots),
                    slots,
                    source: chain.member.clone(),
                    since_ms: transit.since_ms,
                    remaining: estimate(
                        split.slot_scheme(),
                        &transit.pieces,
                        end,
                        count(&transit.pieces).as_ref(),
                    ),
                });
            }
        }
        view.loose = self.unowned(tp, positions.with_live(tp, |live| split.grantable(live)));
        view
    }

    /// Returns the records of the pieces by slot, or `None` if they were not counted.
    fn count_pieces(&self, tp: TopicPartition, pieces: &Pieces) -> Option<SlotCounts> {
        let scheme = slot_scheme(self.group, self.topics, tp);
        let log_end = self.topics.log_end(tp.0, tp.1);
        let end = self.end_of_slices(tp);
        let mut each = pieces.iter().map(|(from, slots)| {
            let counts = self.counts.records_from(tp, from, &scheme)?;
            let counts = counts.smoothed().only(slots);
            Some(match end < log_end {
                true => counts.scaled(end.abs_diff(from.min(end)), log_end.abs_diff(from)),
                false => counts,
            })
        });
        let first = each.next().unwrap_or_else(|| Some(SlotCounts::none()))?;
        each.try_fold(first, |sum, counted| Some(sum.plus(&counted?)))
    }

    /// Sorts the slots without an owner into parts: each pending grant, and the rest.
    fn unowned(&self, tp: TopicPartition, mut left: Pieces) -> Vec<Loose> {
        left.remove(&self.ownership.held_slots(self.group, tp));
        let end = self.end_of_slices(tp);
        let times = self.control.splits.get(self.group.id, tp);
        let since_ms = times.and_then(|times| times.unowned_since_ms).unwrap_or(0);
        let scheme = slot_scheme(self.group, self.topics, tp);
        let mut parts = Vec::new();
        let mut take = |slots: &SlotSet, receiver: Option<&String>| {
            let pieces = left.restricted(slots);
            left.remove(slots);
            if pieces.is_empty() {
                return;
            }
            let counts = self.count_pieces(tp, &pieces);
            parts.push(Loose {
                slots: pieces.slots(),
                promised: receiver.cloned(),
                since_ms,
                remaining: estimate(&scheme, &pieces, end, counts.as_ref()),
                counts,
            });
        };
        for (member_id, slots) in self.ownership.grants().of_partition(self.group.id, tp) {
            take(slots, Some(member_id));
        }
        take(&SlotSet::all(), None);
        parts
    }
}
