//! When the planner runs for a group, what it sees, and the record of what it decides.
//!
//! - Here: the schedule, the times that cooldowns and merge delays count from, and entries of the decision log.
//! - `snapshot`, `slice_view` and `member_load`: the planner's view of a group.
//! - `takeover_plan`: the plan for which a node takes a group from Kafka.
//! - `gains`: what splitting would gain in groups that are not split.
//! - `hot_keys`: hot keys that must not move again.
//! - `keepers`: which members are kept for the partitions without a backlog.
//! - `limits`: why partitions may not be split freely.
//! - `moves`: the way of a move through the gate and the decision log to `ownership`.
//! - `policy`: what distributes the slots, and which requests that excludes.
//! - `price`: what the latest moves have cost.
//! - `revocations`: since when members have been asked to revoke.
//! - `split_check`: whether a group is faster with its splits than with whole partitions, and where slices merge.
//! - `standing`: when a standing split is evened out.
//! - `throughput`: whether more members made a group faster.
//! - `traffic`: when and how fast records arrive in each partition, and how they spread over its slots.
//! - `admin`: an operator's requests.
//!
//! The steps of one planning round are in `coordinator::round`, because the group
//! epoch may have to be raised between them.

mod admin;
mod gains;
mod hot_keys;
mod keepers;
mod limits;
mod member_load;
mod moves;
mod planted;
mod policy;
mod price;
mod revocations;
mod slice_view;
mod snapshot;
mod split_check;
mod standing;
mod takeover_plan;
mod throughput;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};

pub use admin::{Order, Ordered};
pub(crate) use gains::{is_lone_member, may_gain};
pub use keepers::{Separation, SeparationCause};
pub(crate) use limits::Findings;
pub(crate) use policy::{AdminRequest, Policy};
pub(super) use slice_view::estimate;
pub use snapshot::{Counts, Uncounted};
pub(crate) use takeover_plan::TakeoverPlan;

use super::enabled::SplitModes;
use super::gate::Gate;
use super::ownership::Ownership;
use super::partition_map::PartitionMap;
use super::slot_schemes::slot_scheme;
use super::{DecisionLog, Mode, Reading, Refusal, Snapshot, StoredEntry};
use crate::cursor::{Cursor, Fault, Pieces};
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::{GroupChange, Topics};
use crate::ids::{Now, Offset, TopicId};
use crate::ordering::SlotScheme;
use revocations::Revocations;
use split_check::SplitCheck;

/// Records to count before the planner can decide: those of a partition, by slot, from an offset to the log end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CountWanted {
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: i32,
    /// The first offset to count.
    pub from: Offset,
    /// What gives the records their slots in the group.
    pub scheme: SlotScheme,
}

/// The volatile state of planning for all groups. All times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Control {
    groups: BTreeMap<String, GroupPlanning>,
    splits: PartitionMap<SplitTimes>,
    pub(crate) gains: gains::Gains,
    pub(crate) traffic: traffic::Traffic,
    /// The earliest `next_round_ms` of the groups that the planner watches.
    next_round_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct GroupPlanning {
    /// When the next round is due; `None`: at once.
    next_round_ms: Option<u64>,
    /// When each topic was last split.
    split_ms: BTreeMap<TopicId, u64>,
    /// When the planner last placed a whole partition.
    balanced_ms: Option<u64>,
    /// How often each refusal in the decision log was repeated, by its id.
    repeats: BTreeMap<u64, u64>,
    takeover_plan: Option<Box<TakeoverPlan>>,
    gate: Gate,
    moved_keys: hot_keys::MovedKeys,
    standing: standing::Standing,
    keepers: keepers::Keepers,
    prices: price::Prices,
    revocations: Revocations,
    split_check: SplitCheck,
    throughput: throughput::Throughput,
}

#[derive(Debug, Default)]
struct SplitTimes {
    /// Since when the partition has had no remaining records, or one member would have kept up.
    quiet_since_ms: Option<u64>,
    /// Since when it has had slots without an owner.
    unowned_since_ms: Option<u64>,
    /// When the planner last replaced a receiver of such slots.
    granted_ms: u64,
    /// When a planning round last had its records counted.
    counted_ms: Option<u64>,
}

impl Control {
    /// Returns when the next planning round is due, or `None` if the planner watches no group.
    pub(crate) fn next_round_ms(&self) -> Option<u64> {
        self.next_round_ms
    }

    /// Makes a planning round for the group due at once.
    pub(crate) fn plan_soon(&mut self, group: &mut GroupEdit<'_, '_>) {
        if let Some(state) = self.groups.get_mut(group.id) {
            state.next_round_ms = None;
        }
        group.effects().plan_soon = true;
    }

    pub(crate) fn is_due(&self, group: &str, now: Now) -> bool {
        let at_ms = self.groups.get(group).and_then(|state| state.next_round_ms);
        at_ms.is_none_or(|at_ms| at_ms <= now.mono_ms)
    }

    /// Returns whether something has asked for a group's round since the last one.
    pub(crate) fn is_urgent(&self, group: &str) -> bool {
        self.groups
            .get(group)
            .is_none_or(|state| state.next_round_ms.is_none())
    }

    /// Schedules the next round of a group.
    pub(crate) fn schedule(&mut self, group: &str, at_ms: u64) {
        self.group_mut(group).next_round_ms = Some(at_ms);
    }

    /// Returns when the earliest round of these groups is due.
    pub(crate) fn earliest_round_ms(&self, groups: &[String]) -> Option<u64> {
        let rounds = groups
            .iter()
            .filter_map(|group| self.groups.get(group)?.next_round_ms);
        rounds.min()
    }

    /// Sets [`Self::next_round_ms`].
    pub(crate) fn set_next_round(&mut self, at_ms: Option<u64>) {
        self.next_round_ms = at_ms;
    }

    /// Updates the times that a snapshot shows to have started or ended, and drops what is kept about deleted
    /// topics and about entries that have left the decision log.
    pub(crate) fn observe(&mut self, group: GroupView<'_>, ownership: &Ownership, snapshot: &Snapshot) {
        let log = group.model.decisions().get(group.id);
        let since = |before: Option<u64>, is_so: bool| is_so.then(|| before.unwrap_or(snapshot.now.mono_ms));
        for (id, topic) in &snapshot.topics {
            for (partition, view) in &topic.partitions {
                if let Reading::Divided(split) = &view.reading {
                    let tp = (*id, *partition);
                    // A merge in a stream could separate records of co-partitioned topics that a member joins.
                    let is_alone = || ownership.siblings().of(group.id, tp).len() == 1;
                    let is_quiet = view.remaining() == 0
                        || (is_alone() && snapshot.one_member_suffices(tp, &topic.settings, split, log));
                    let times = self.splits.get_or_default(group.id, tp);
                    times.quiet_since_ms = since(times.quiet_since_ms, is_quiet);
                    times.unowned_since_ms = since(times.unowned_since_ms, split.has_loose());
                    if split.is_counted() {
                        times.counted_ms = Some(snapshot.now.mono_ms);
                    }
                }
            }
        }
        let oldest = log.and_then(|log| log.stored().next()).map(StoredEntry::number);
        let state = self.group_mut(group.id);
        state.revocations.observe(snapshot);
        if snapshot.limits.merge_targets().next().is_none() {
            state.throughput.observe(snapshot);
        } else {
            // Its limit must not delay the next split if the merge proves slower.
            state.throughput = throughput::Throughput::default();
        }
        // A merge in a stream could separate the records of co-partitioned topics.
        let has_siblings = ownership.siblings().of_splits(group).next().is_some();
        let may_merge = !has_siblings && group.brakes().rate.is_none();
        state.split_check.observe(snapshot, may_merge);
        state
            .split_ms
            .retain(|topic, _| snapshot.topics.contains_key(topic));
        state
            .repeats
            .retain(|number, _| oldest.is_some_and(|oldest| *number >= oldest));
    }

    /// Fills in [`Snapshot::granted_ms`].
    fn describe_grants(&self, group: GroupView<'_>, snapshot: &mut Snapshot) {
        for (tp, _) in group.split_cursors() {
            let times = self.splits.get(group.id, tp);
            let at_ms = times.and_then(|times| Some(times.unowned_since_ms?.max(times.granted_ms)));
            snapshot
                .granted_ms
                .insert(tp, at_ms.unwrap_or(snapshot.now.mono_ms));
        }
    }

    /// Returns the number of members beyond which a group has not become faster, while that holds.
    pub(crate) fn downstream_limit(&self, group: &str) -> Option<u64> {
        let state = self.groups.get(group)?;
        state.split_check.limit().or(state.throughput.limit())
    }

    /// Returns a number of members that are no faster than the owners were before the split.
    pub(crate) fn saturated_at(&self, group: &str) -> Option<u64> {
        self.groups.get(group)?.throughput.saturated_at()
    }

    /// Sets the plan that waits for a group's takeover, and returns the one before.
    pub(crate) fn replace_takeover_plan(
        &mut self,
        group: &str,
        plan: Option<TakeoverPlan>,
    ) -> Option<TakeoverPlan> {
        let state = self.groups.get_mut(group)?;
        std::mem::replace(&mut state.takeover_plan, plan.map(Box::new)).map(|plan| *plan)
    }

    /// Notes that a member has revoked partitions.
    pub(crate) fn revoked(&mut self, group: &GroupEdit<'_, '_>, member_id: &str) {
        if let Some((state, consumer)) = self.groups.get_mut(group.id).zip(group.view().consumer()) {
            let now_ms = group.now().mono_ms;
            let budgets = &mut state.gate.budgets;
            budgets.set_members(now_ms, consumer.members.keys(), !consumer.shared.is_empty());
            budgets.revoked(now_ms, member_id, !consumer.shared.is_empty());
        }
    }

    /// Adds a refusal to the decision log if it is new. A repeat is only counted.
    pub(crate) fn record_refusal(&mut self, group: &mut GroupEdit<'_, '_>, refusal: Refusal) {
        let log = group.model().decisions().get(group.id);
        if let Some(number) = log.and_then(|log| log.repeated(&refusal)) {
            group.count_unlogged_refusal(&refusal.why_not);
            let repeats = self.group_mut(group.id).repeats.entry(number).or_default();
            *repeats = repeats.saturating_add(1);
            return;
        }
        group.record(GroupChange::Refused {
            group: group.id.to_owned(),
            refusal: Box::new(refusal),
        });
    }

    /// Iterates over a group's decision log, oldest first: each entry, and how often a refusal was repeated.
    pub(crate) fn decisions<'a>(
        &'a self,
        model: &'a Model,
        group: &str,
    ) -> impl DoubleEndedIterator<Item = (&'a StoredEntry, u64)> + use<'a> {
        let entries = model.decisions().get(group).map(DecisionLog::stored);
        let repeats = self.groups.get(group).map(|state| &state.repeats);
        entries.into_iter().flatten().map(move |stored| {
            let repeats = repeats.and_then(|repeats| repeats.get(&stored.number()));
            (stored, repeats.copied().unwrap_or(0))
        })
    }

    /// Pauses or resumes the planner for a group. Resuming also clears the mark of a group that is not split.
    /// Returns whether the group exists.
    pub(crate) fn set_paused(&mut self, group: &mut GroupEdit<'_, '_>, paused: bool) -> bool {
        if !paused && group.view().never_split().is_some() {
            group.record(GroupChange::NeverSplit {
                group: group.id.to_owned(),
                reason: None,
            });
            self.plan_soon(group);
        }
        let was_paused = group.view().state.map(|state| state.paused);
        if was_paused == Some(!paused) {
            group.record(GroupChange::Paused {
                group: group.id.to_owned(),
                paused,
            });
            self.plan_soon(group);
        }
        was_paused.is_some()
    }

    pub(super) fn forget_split(&mut self, group: &str, tp: TopicPartition) {
        self.splits.remove(group, tp);
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
        self.splits.remove_group(group);
        self.gains.set(group, None);
        self.traffic.forget_group(group);
    }

    fn group_mut(&mut self, group: &str) -> &mut GroupPlanning {
        self.groups.entry(group.to_owned()).or_default()
    }
}

/// Returns whether the planner watches a group: a broker-assigned one with several members, a split, or a brake on a part.
pub(crate) fn is_watched(group: GroupView<'_>, ownership: &Ownership) -> bool {
    let consumer = group
        .consumer()
        .filter(|_| !group.is_changing_shard() && !group.brakes().is_suspended);
    let has_brake = group.brakes().needs_broker() && group.members().next().is_some();
    consumer.is_some_and(|consumer| consumer.members.len() > 1 || has_brake || has_splits(group, ownership))
}

/// Returns whether there can be anything to decide: a partition of the group is split, or one of its topics may be.
pub(crate) fn concerns_planner(group: GroupView<'_>, ownership: &Ownership, topics: &dyn Topics) -> bool {
    if has_splits(group, ownership) {
        return true;
    }
    // Every partition that is not shared is in a member's target assignment.
    let read: BTreeSet<&TopicId> = group.members().flat_map(|state| state.target.keys()).collect();
    let modes = split_modes(group, ownership, topics);
    read.into_iter().any(|topic| modes.of(*topic) == Mode::Slices)
}

/// Returns the modes that the planner goes by.
fn split_modes<'a>(group: GroupView<'a>, ownership: &Ownership, topics: &'a dyn Topics) -> SplitModes<'a> {
    let mut modes = SplitModes::new(group, topics);
    modes.is_enabled |= ownership.planted().is(Fault::SplitsWithoutEnabling);
    modes
}

/// Returns the counts that make a snapshot of these partitions and their siblings exact: one for each offset at which
/// slots resume.
pub(crate) fn counts_wanted(
    group: GroupView<'_>,
    ownership: &Ownership,
    topics: &dyn Topics,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> BTreeSet<CountWanted> {
    let mut wanted = BTreeSet::new();
    let partitions = partitions.into_iter();
    for tp @ (topic, partition) in partitions.flat_map(|tp| ownership.siblings().of(group.id, tp)) {
        let scheme = slot_scheme(group, topics, tp);
        let mut want = |from| {
            wanted.insert(CountWanted {
                topic,
                partition,
                from,
                scheme: scheme.clone(),
            })
        };
        match group.cursor(tp) {
            None => {}
            Some(Cursor::Plain(unsplit)) => {
                want(unsplit.offset.max(topics.log_start(topic, partition)));
            }
            Some(Cursor::Divided(split)) => ownership.positions(group).with_live(tp, |live| {
                let (chains, unowned) = (split.view(live), split.grantable(live));
                let owned = chains.iter().flat_map(|chain| {
                    let in_transit = chain.transits.iter().map(|transit| &transit.pieces);
                    in_transit.chain([&chain.movable])
                });
                for (from, _) in owned.chain([&unowned]).flat_map(Pieces::iter) {
                    want(from);
                }
            }),
        }
    }
    wanted
}

/// Returns whether a partition of the group is split or about to be.
fn has_splits(group: GroupView<'_>, ownership: &Ownership) -> bool {
    group
        .consumer()
        .is_some_and(|consumer| !consumer.shared.is_empty())
        || ownership.has_splits(group.id)
        || ownership.has_layout(group.id)
}
