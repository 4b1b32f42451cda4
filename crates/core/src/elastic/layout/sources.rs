//! Shows a group to the layout.

use std::collections::{BTreeMap, BTreeSet};

use super::MIN_LAG_DEFAULT;
use super::partitions::{Lags, deferral_of, partitions_of, topics_read};
use super::problem::{Holders, KeySides, Partition, Problem, Reader, Readiness, Retriers};
use crate::cursor::{ChainState, Divided, Fault};
use crate::elastic::clients::{Admission, Clients};
use crate::elastic::gate::{Authority, Occupancy};
use crate::elastic::ownership::{Ownership, places_by_load, whole_owner};
use crate::elastic::planner::{Purpose, is_unresponsive};
use crate::elastic::steering::Steering;
use crate::elastic::{Cause, Eligibility, MemberId, MemberState, MemberView, Snapshot, SplitLimit};
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Sharing;
use crate::ids::TopicId;
use crate::limits::STANDING_SLICES_MAX;
use crate::ordering::{Deferral, RecordsLeft};
use crate::slots::SlotSet;

/// Free slots wait for so long for a receiver that is away or may have paused, in milliseconds.
const ABSENT_RECEIVER_MS: u64 = 10_000;

/// Everything that is read of a group in one step.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) group: GroupView<'a>,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) ownership: &'a Ownership,
    pub(crate) clients: &'a Clients,
    pub(crate) steering: &'a Steering,
    /// It has each of co-partitioned topics by itself, and is empty unless the broker can assign the group.
    pub(crate) snapshot: &'a Snapshot,
}

/// What a layout is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Goal {
    /// The partitions that have a boundary, or have just lost it.
    pub(in crate::elastic) deferred: BTreeSet<TopicPartition>,
    keepers: u16,
    /// After the end: so many members share a partition that keeps up.
    width_at_end: Option<usize>,
    /// The partitions that lag and have no boundary.
    pub(in crate::elastic) lagging: BTreeSet<TopicPartition>,
    /// Whether the members without a backlog are to help with the new records.
    pub(in crate::elastic) needs_help: bool,
    keys: Option<KeyGoal>,
}

/// The goal of a group that keeps keys apart. All its partitions count as deferred.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyGoal {
    sides: BTreeMap<TopicPartition, KeySides>,
    /// The records from the keepers' slowest slots on.
    lag: u64,
    retriers: Retriers,
}

impl Goal {
    /// Returns the goal of keeping these slots from the keepers, whose own have this lag. With 0 keepers the layout
    /// chooses their number.
    pub(crate) fn of_keys(
        sides: BTreeMap<TopicPartition, KeySides>,
        retriers: Retriers,
        keepers: u16,
        lag: u64,
    ) -> Self {
        let partitions = Vec::from_iter(sides.keys().copied());
        Self {
            keys: Some(KeyGoal { sides, lag, retriers }),
            ..Self::during(&partitions, keepers)
        }
    }

    /// Returns the lag of the keepers' slots, if keys are kept apart.
    pub(crate) fn quiet_lag(&self) -> Option<u64> {
        self.keys.as_ref().map(|keys| keys.lag)
    }

    /// Returns the slots of the keys that are for the other members, in the partitions that have some.
    pub(crate) fn later_slots(&self) -> BTreeMap<TopicPartition, SlotSet> {
        let all = self.keys.iter().flat_map(|keys| &keys.sides);
        let each = all.map(|(tp, sides)| (*tp, sides.later.union(&sides.failing)));
        each.filter(|(_, slots)| !slots.is_empty()).collect()
    }

    /// Returns the cause of the moves towards this goal.
    pub(crate) fn cause(&self) -> Cause {
        self.keys.as_ref().map_or(Cause::Deferral, |_| Cause::Tenants)
    }

    pub(crate) fn during(boundaries: &[TopicPartition], keepers: u16) -> Self {
        Self {
            deferred: boundaries.iter().copied().collect(),
            keepers,
            width_at_end: None,
            lagging: BTreeSet::new(),
            needs_help: false,
            keys: None,
        }
    }

    /// Returns the layout that the planner begins with. So many members as have kept up with the new records go on
    /// sharing each partition.
    pub(crate) fn after(boundaries: &[TopicPartition], keepers: u16) -> Self {
        Self {
            width_at_end: Some(if keepers == 0 { usize::MAX } else { keepers.into() }),
            ..Self::during(boundaries, 0)
        }
    }

    fn topics(&self) -> BTreeSet<TopicId> {
        self.deferred.iter().map(|tp| tp.0).collect()
    }
}

/// Returns who has the slots of a partition, or is about to get them.
pub(in crate::elastic) fn holders(
    group: GroupView<'_>,
    ownership: &Ownership,
    tp: TopicPartition,
) -> Holders {
    let Some(split) = group.split_cursor(tp) else {
        return Holders::from_iter(whole_owner(group, tp).0.map(|id| (id, SlotSet::all())));
    };
    let mut holders = Holders::from_iter(held_slots(split).map(|(id, slots)| (id.to_owned(), slots)));
    // Only a sharer ever takes its grant. A suspension drops the sharers, and leaves their grants.
    let is_sharer = |id: &String| group.sharers(tp).is_some_and(|sharers| sharers.contains_key(id));
    let grants = ownership.grants().of_partition(group.id, tp);
    for (id, pending) in grants.filter(|(id, _)| is_sharer(id)) {
        holders.values_mut().for_each(|slots| slots.remove_all(pending));
        holders.entry(id.clone()).or_default().insert_all(pending);
    }
    holders.retain(|_, slots| !slots.is_empty());
    holders
}

pub(in crate::elastic) fn held_slots(split: &Divided) -> impl Iterator<Item = (&str, SlotSet)> {
    let held = split.chains().filter(|(_, it)| it.state() == ChainState::Held);
    held.map(|(_, chain)| (chain.member(), chain.slots()))
}

/// Returns whether a member owns a partition, and has not been asked to revoke it.
pub(in crate::elastic) fn stays(group: GroupView<'_>, tp: TopicPartition, id: &str) -> bool {
    let is_wanted = match group.sharers(tp) {
        Some(sharers) => sharers.get(id) == Some(&Sharing::Holds),
        None => group
            .member(id)
            .is_some_and(|state| state.target.get(&tp.0).is_some_and(|all| all.contains(&tp.1))),
    };
    is_wanted && group.is_owner(tp, id)
}

impl<'a> Sources<'a> {
    pub(in crate::elastic) fn readers(
        &self,
        deferred_topics: BTreeSet<TopicId>,
        keepers: u16,
        authority: Authority,
    ) -> Problem<'a> {
        let snapshot = self.snapshot;
        let fit = snapshot
            .members
            .iter()
            .filter(|(id, _)| self.objection(id).is_none());
        let readers = fit.map(|(id, view)| {
            let readiness = match view.takes() {
                false => Readiness::Absent,
                true if is_unresponsive(snapshot, id) => Readiness::Slow,
                true => Readiness::Ready,
            };
            let owned = self.group.member(id).map(|state| state.current.partitions());
            let mut kept = owned
                .into_iter()
                .flatten()
                .filter(|tp| stays(self.group, *tp, id));
            let may_yield = match authority {
                Authority::Broker => kept.all(|tp| snapshot.may_give(Purpose::Deferral, id, tp)),
                Authority::Operator => view.state != MemberState::Away || kept.next().is_none(),
                Authority::Limit => true,
            };
            let reader = Reader {
                topics: view.topics.clone(),
                readiness,
                may_yield,
            };
            (id.clone(), reader)
        });
        Problem {
            readers: readers.collect(),
            partitions: BTreeMap::new(),
            deferred_topics,
            keepers: keepers.into(),
            needs_help: false,
            retriers: Retriers::default(),
        }
    }

    /// Returns the topics of all members that read one of these, or share a topic with one that does.
    pub(crate) fn topics_around(
        &self,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> BTreeSet<TopicId> {
        let problem = self.readers(partitions.map(|tp| tp.0).collect(), 0, Authority::Limit);
        let pools = problem.deferring_pools().into_iter();
        let mut topics = BTreeSet::from_iter(pools.flat_map(|pool| pool.topics));
        topics.extend(&problem.deferred_topics);
        topics
    }

    pub(crate) fn all_lags(&self) -> Lags<'_> {
        Lags {
            group: self.group,
            topics: self.topics,
            ownership: self.ownership,
            steering: self.steering,
        }
    }

    /// Returns the records from the slowest slot of each side on. This needs no count, so planning rounds go by it.
    pub(in crate::elastic) fn lags(&self, tp: TopicPartition) -> RecordsLeft {
        self.all_lags().by(tp, Ownership::lag_bound)
    }

    /// Sums [`Self::lags`] over the whole group.
    pub(crate) fn records_left(&self) -> RecordsLeft {
        let all = partitions_of(self.topics, topics_read(self.group, self.topics));
        all.map(|tp| self.lags(tp))
            .fold(RecordsLeft::default(), |sum, one| RecordsLeft {
                backlog: sum.backlog.saturating_add(one.backlog),
                new: sum.new.saturating_add(one.new),
            })
    }

    /// Returns why a member may hold no slice. A new member has yet to ask for its offsets, which is no reason.
    pub(in crate::elastic) fn objection(&self, id: &MemberId) -> Option<String> {
        let Eligibility::No(text) = &self.snapshot.members.get(id)?.eligibility else {
            return None;
        };
        let state = self.group.member(id)?;
        let is_new = !state.current.assigned.is_empty() && !state.member.client.asks_position;
        let is_admitted = Admission::of(self.group, self.topics)
            .check(&state.member)
            .is_ok();
        (!is_new || !is_admitted).then(|| text.clone())
    }

    /// Returns whether the position of a group in a partition is certain.
    pub(in crate::elastic) fn has_position(&self, tp: TopicPartition) -> bool {
        self.ownership.positions(self.group).is_certain(self.topics, tp)
    }

    /// Returns whether more members share a partition than a limit or the end of its split allows.
    pub(crate) fn exceeds_limit(&self, tp: TopicPartition) -> bool {
        holders(self.group, self.ownership, tp).len() > self.members_max(tp)
    }

    pub(crate) fn occupancy(&self, tp: TopicPartition) -> Occupancy {
        // The planner names co-partitioned topics by the first, also where that one's partition is withheld.
        let siblings = self.ownership.siblings().of(self.group.id, tp);
        let read = siblings.first().filter(|_| !siblings.contains(&tp));
        Occupancy {
            holders: holders(self.group, self.ownership, *read.unwrap_or(&tp)),
            members_max: self.members_max(tp),
        }
    }

    /// Returns the limit that allows the fewest members, among those of a partition and its siblings.
    pub(super) fn lowest_limit(&self, tp: TopicPartition) -> Option<SplitLimit<'a>> {
        let siblings = self.ownership.siblings().of(self.group.id, tp).into_iter();
        let limits = siblings.chain([tp]).filter_map(|tp| self.snapshot.limit(tp));
        limits.min_by_key(|limit| limit.members_max())
    }

    /// Returns how many members may share a partition and its siblings.
    pub(in crate::elastic) fn members_max(&self, tp: TopicPartition) -> usize {
        self.lowest_limit(tp)
            .map_or(1, |limit| limit.members_max().max(1) as usize)
    }

    pub(in crate::elastic) fn problem(&self, goal: &Goal, authority: Authority) -> Problem<'a> {
        let mut problem = self.readers(goal.topics(), goal.keepers, authority);
        problem.needs_help = goal.needs_help;
        if let Some(keys) = &goal.keys {
            problem.retriers = keys.retriers.clone();
        }
        let around = self.topics_around(goal.deferred.iter().copied());
        let group = self.group;
        let letters = self.topics.dead_letter_topic(group.id);
        let read = self.snapshot.topics.iter();
        let read = read.filter(|(_, topic)| Some(topic.name.as_str()) != letters);
        for tp in partitions_of(self.topics, read.map(|(id, _)| *id).collect()) {
            let siblings = self.ownership.siblings().of(group.id, tp);
            let rank = |tp: &&TopicPartition| (deferral_of(group, **tp).is_none(), !group.is_split(**tp));
            // An assignor that fixes the places of partitions gets them back at the end, and only it places queues.
            let is_placed = around.contains(&tp.0)
                && (group.sharers(tp).is_none() || goal.keys.is_some())
                && self.topics.read_queues(tp.0).is_none()
                && (goal.width_at_end.is_none() || places_by_load(group));
            if siblings.iter().min_by_key(rank) == Some(&tp) && (group.is_split(tp) || is_placed) {
                let mut partition = self.partition(goal, &siblings, tp, around.contains(&tp.0));
                if let Some(keys) = &goal.keys {
                    self.add_sides(&mut partition, keys, &siblings, tp);
                }
                problem.partitions.insert(tp, partition);
            }
        }
        problem.overlook_failures();
        problem
    }

    fn partition(
        &self,
        goal: &Goal,
        siblings: &[TopicPartition],
        tp: TopicPartition,
        is_around: bool,
    ) -> Partition<'a> {
        let group = self.group;
        let deferral = deferral_of(group, tp);
        let holders = self.holders_at_work(tp);
        let lag = siblings.iter().map(|tp| self.lags(*tp).total()).sum();
        let sides = |tp: &TopicPartition| deferral_of(group, *tp).map(|it| (it.freed(), it.keepers() > 0));
        let are_alike = siblings
            .iter()
            .all(|sibling| goal.deferred.contains(sibling) && sides(sibling) == sides(&tp));
        let widest = (STANDING_SLICES_MAX / goal.deferred.len().max(1)).max(2);
        let keeps_up = lag < MIN_LAG_DEFAULT && !self.snapshot.settings.is_standing;
        let wanted = match goal.width_at_end {
            _ if !is_around => holders.len().max(1),
            _ if !are_alike => 1,
            Some(width) if keeps_up => width.min(widest),
            _ => widest,
        };
        let allowed = if self.ownership.planted().is(Fault::LayoutIgnoresLimit) {
            widest
        } else {
            self.members_max(tp)
        };
        let width = wanted.min(allowed);
        let views = siblings.iter().filter_map(|tp| self.snapshot.partition(*tp));
        let ids_left = views.map(|view| view.ids_left as usize).min().unwrap_or(0);
        let lacks_ids = group.is_split(tp) && ids_left < width.min(self.snapshot.members.len()) + 2;
        let mut backlog = SlotSet::empty();
        for sibling in siblings {
            backlog.insert_all(&self.backlog_left(goal, *sibling));
        }
        let is_mixed = self.ownership.planted().is(Fault::SidesMixed);
        Partition {
            deferral,
            keys: None,
            is_movable: (is_around && !lacks_ids) || holders.len() > allowed,
            holders,
            width: if is_mixed { 1 } else { width },
            lag,
            backlog,
        }
    }

    /// Completes a partition of a group that keeps keys apart.
    fn add_sides(
        &self,
        partition: &mut Partition<'_>,
        goal: &KeyGoal,
        siblings: &[TopicPartition],
        tp: TopicPartition,
    ) {
        let group = self.group;
        let mut sides = KeySides::default();
        for own in siblings.iter().filter_map(|tp| goal.sides.get(tp)) {
            sides.later.insert_all(&own.later);
            sides.behind.insert_all(&own.behind);
            sides.limited.insert_all(&own.limited);
            sides.failing.insert_all(&own.failing);
            sides.held.insert_all(&own.held);
            sides.is_first_behind |= own.is_first_behind;
        }
        let view = self.snapshot.partition(tp);
        if !group.is_split(tp) {
            let pending = self.ownership.grants().of_partition(group.id, tp);
            let pending = Holders::from_iter(pending.map(|(id, slots)| (id.clone(), slots.clone())));
            if group.sharers(tp).is_some() && !pending.is_empty() {
                partition.holders = pending;
            }
            partition.is_movable &=
                group.sharers(tp).is_none() && view.is_some_and(|view| !view.awaits_yield);
            let has_ids = view.is_some_and(|view| view.ids_left as usize >= self.snapshot.members.len() + 2);
            let is_limited = self
                .snapshot
                .limit(tp)
                .is_some_and(SplitLimit::keeps_slots_in_place);
            // A split needs a committed offset, which only an empty sibling gets with the move.
            let positions = self.ownership.positions(group);
            let has_commit = siblings.iter().any(|tp| positions.committed(*tp).is_some());
            if !has_ids || is_limited || !has_commit || !siblings.iter().all(|tp| self.has_position(*tp)) {
                partition.width = 1;
            }
        } else if siblings.iter().any(|tp| !group.is_split(*tp)) {
            // A move that an unsplit sibling cannot follow gives all back to one member, which would never get to work.
            let may_follow = |tp: &TopicPartition| {
                self.has_position(*tp) && partition.holders.keys().all(|id| stays(group, *tp, id))
            };
            partition.is_movable &= !partition.holders.is_empty() && siblings.iter().all(may_follow);
        }
        if partition.width > 1 {
            // Each side needs a member, however many partitions there are.
            partition.width = partition
                .width
                .max(sides.later.len() + 1 + usize::from(!sides.failing.is_empty()))
                .min(self.members_max(tp));
        }
        for slots in partition.holders.values_mut() {
            slots.remove_all(&sides.held);
        }
        partition.holders.retain(|_, slots| !slots.is_empty());
        partition.backlog = sides.later.clone();
        partition.keys = Some(sides);
    }

    /// Returns the slots of a partition that a keeper must not get.
    fn backlog_left(&self, goal: &Goal, tp: TopicPartition) -> SlotSet {
        let boundary = deferral_of(self.group, tp).map(Deferral::boundary);
        match self.ownership.split(self.group, tp) {
            Some((split, live)) if boundary > Some(self.topics.log_start(tp.0, tp.1)) => {
                split.backlog_left(live)
            }
            _ if goal.lagging.contains(&tp) => SlotSet::all(),
            _ => SlotSet::empty(),
        }
    }

    /// Does [`holders`], but leaves out the free slots that wait for a member which does not take them.
    fn holders_at_work(&self, tp: TopicPartition) -> Holders {
        let snapshot = self.snapshot;
        let mut holders = holders(self.group, self.ownership, tp);
        let Some((split, live)) = self.ownership.split(self.group, tp) else {
            return holders;
        };
        let since_ms = snapshot.granted_ms.get(&tp).copied();
        let is_late =
            since_ms.is_some_and(|ms| snapshot.now.mono_ms.saturating_sub(ms) >= ABSENT_RECEIVER_MS);
        holders.retain(|id, slots| {
            let takes = snapshot.members.get(id).is_some_and(MemberView::takes);
            if is_late && (!takes || is_unresponsive(snapshot, id)) {
                slots.remove_all(&split.grantable(live).slots());
            }
            !slots.is_empty()
        });
        holders
    }
}
