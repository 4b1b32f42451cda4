//! An operator's requests to the planner: a dry run, a split or a merge.

use std::collections::BTreeSet;

use super::{CountWanted, counts_wanted};
use crate::elastic::ownership::Ownership;
use crate::elastic::sibling_view::combine_siblings;
use crate::elastic::{self, Adaptive, Cause, Decision, Kind, Refusal, Snapshot};
use crate::group::model::{GroupEdit, TopicPartition};

/// An admin request to the planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Do what the planner would do now.
    Plan,
    /// Split a partition for the idle members, however small its backlog and however recent its last split. If that moves
    /// nothing, split it evenly for the members that have no slice of it.
    Split(TopicPartition),
    /// Merge the slices of a partition, however busy it is.
    Merge(TopicPartition),
}

/// The result of an admin request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ordered {
    /// The decisions. They were applied, unless the request was a dry run.
    pub decisions: Vec<Decision>,
    /// The planner's refusals.
    pub refusals: Vec<Refusal>,
    /// The records to count first. If there are any, nothing was applied: count them and repeat the request.
    pub wanted: BTreeSet<CountWanted>,
}

impl Order {
    /// Asks the planner what to do about this request. Applies nothing. A drill splits evenly whatever the
    /// backlog.
    pub(crate) fn plan(
        self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        mut snapshot: Snapshot,
        is_drill: bool,
    ) -> Ordered {
        let cause = if is_drill { Cause::Drill } else { Cause::Operator };
        let is_ordered = matches!(self, Self::Split(_));
        combine_siblings(group, ownership, &mut snapshot);
        let first = |tp| ownership.siblings().first(group.id, tp);
        let order = match self {
            Self::Plan => Self::Plan,
            Self::Split(tp) => Self::Split(first(tp)),
            Self::Merge(tp) => Self::Merge(first(tp)),
        };
        lift_limits(&mut snapshot, order);
        let mut plan = if is_drill && is_ordered {
            elastic::Plan::default()
        } else {
            elastic::plan(&snapshot)
        };
        if let Self::Merge(_) = order {
            plan.refusals
                .retain(|refusal| !matches!(refusal.inputs, elastic::Inputs::Divide(_)));
        }
        if let Self::Split(tp) | Self::Merge(tp) = order {
            plan.decisions.retain(|decision| {
                let mut moves = decision.change.moves.iter();
                moves.any(|one| (one.of.topic, one.of.partition) == tp)
            });
            // Slots without an owner, and those whose fence stays shut, would have moved without the request.
            let is_requested = |decision: &&mut Decision| {
                decision.cause == Cause::Load && !matches!(decision.change.kind, Kind::Merge | Kind::Return)
            };
            for decision in plan.decisions.iter_mut().filter(is_requested) {
                decision.cause = cause;
            }
        }
        if let Self::Split(tp) = order
            && plan.decisions.is_empty()
            && plan.uncounted.is_empty()
        {
            exclude_without_commit(group, ownership, &mut snapshot, tp);
            let even = elastic::split_evenly(&snapshot, tp, None, cause);
            if even != elastic::Plan::default() {
                plan = even;
            }
        }
        let uncounted = plan.uncounted.iter().map(|one| (one.topic, one.partition));
        Ordered {
            wanted: counts_wanted(group.view(), ownership, group.topics(), uncounted),
            decisions: plan.decisions,
            refusals: plan.refusals,
        }
    }
}

/// Keeps a partition from being split while neither it nor a sibling has a committed offset.
fn exclude_without_commit(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    snapshot: &mut Snapshot,
    tp: TopicPartition,
) {
    let mut siblings = ownership.siblings().of(group.id, tp).into_iter();
    if siblings.all(|tp| ownership.positions(group.view()).committed(tp).is_none()) {
        snapshot.limits.add_no_commit(tp);
    }
}

/// Lets an admin request override thresholds, cooldowns, a pause and doubts about a revocation, and nothing else.
fn lift_limits(snapshot: &mut Snapshot, order: Order) {
    let tp = match order {
        Order::Plan => return,
        Order::Split(tp) | Order::Merge(tp) => tp,
    };
    snapshot.paused = false;
    snapshot.settings.is_standing = false;
    snapshot.unrevocable.clear();
    if !snapshot.memory.roles.never_mixes {
        snapshot.memory.roles.keepers.clear();
    }
    let Some(topic) = snapshot.topics.get_mut(&tp.0) else {
        return;
    };
    snapshot.limits.lift_trial(tp);
    topic.settings.split_min_remaining = 1;
    topic.settings.split_cooldown_ms = 0;
    topic.settings.steal_min_remaining = 1;
    topic.settings.steal_min_ms = 0;
    topic.settings.adaptive = Adaptive::default();
    topic.settings.is_budgeted = false;
    topic.divided_ms = None;
    if let Order::Merge(_) = order
        && let Some(partition) = topic.partitions.get_mut(&tp.1)
    {
        topic.settings.merge_delay_ms = 0;
        // Otherwise a member that has caught up would steal first, which keeps the merge from being planned.
        topic.settings.split_min_remaining = u64::MAX;
        topic.settings.steal_min_remaining = u64::MAX;
        partition.quiet_since_ms = Some(snapshot.now.mono_ms);
    }
}
