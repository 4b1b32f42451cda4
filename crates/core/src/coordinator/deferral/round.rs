//! The planning rounds of a group that defers. The layout stands in for the planner.

use super::{Coordinator, Initiator, Uncounted, note};
use crate::coordinator::proposals::{Proposals, Proposer};
use crate::coordinator::round::{Round, return_to_planner};
use crate::elastic::gate::Authority;
use crate::elastic::layout::{Goal, boundaries, stored_keepers};
use crate::elastic::{self, Cause, Kind, Snapshot};
use crate::group::hooks::Rebalance;
use crate::group::model::TopicPartition;
use crate::group::step::Step;

impl Coordinator {
    /// Runs the round of a group that defers. It continues with the planner if no member can read the slices.
    pub(in crate::coordinator) fn review_deferral(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
    ) -> Round {
        let view = self.model().view(group);
        let boundaries = boundaries(view);
        let is_starting = self.elastic().deferrals.is_starting(group);
        if is_starting && let Err(why) = self.check_here(group) {
            self.give_up_start(step, group, why);
            return Round::Ends;
        }
        if view.passed().is_some() {
            return self.forget_deferral(step, group, snapshot);
        }
        let switchover = self.elastic().deferrals.switchover(group);
        if let Some(switchover) = switchover.filter(|switchover| switchover.start().is_none()) {
            let revocation = self.sources(step.topics, group, snapshot).rest_of_switchover();
            self.revoke_consumers(step, group, snapshot, revocation, switchover.occasion.clone());
        }
        if self.elastic().deferrals.switchover(group).is_some()
            || self.begin_own_switchover(step, group, snapshot, &boundaries)
        {
            self.continue_switchover(step, group);
            return Round::Ends;
        }
        self.cancel_if_due(step, group, snapshot, &boundaries);
        let goal = self.goal(step, group, snapshot, &boundaries);
        let sources = self.sources(step.topics, group, snapshot);
        if sources.has_no_readers(&boundaries) {
            return Round::Continues;
        }
        let exceeds_limit = sources
            .group
            .split_cursors()
            .any(|(tp, _)| sources.exceeds_limit(tp));
        let has_to_end = sources
            .group
            .split_cursors()
            .any(|(tp, _)| sources.has_to_end(tp));
        let elastic = self.elastic_mut();
        elastic
            .control
            .set_planner_aside(group, &mut elastic.delivery, &boundaries);
        let has_moved = (exceeds_limit && self.lay_out(step, group, snapshot, &goal, Authority::Limit))
            || self.lay_out(step, group, snapshot, &goal, Authority::Broker);
        if !has_moved && has_to_end {
            self.end_merged_splits(step, group, snapshot);
        } else if !has_moved {
            self.ask_for_commits(step, group, snapshot, &boundaries);
        }
        Round::Ends
    }

    /// Returns what the layout of a group that defers is for now.
    pub(super) fn goal(
        &mut self,
        step: &Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        boundaries: &[TopicPartition],
    ) -> Goal {
        let sources = self.sources(step.topics, group, snapshot);
        let goal = Goal::during(boundaries, stored_keepers(sources.group, boundaries));
        let lagging = sources.lagging_without_boundary(self.elastic().deferrals.min_lag(group));
        let needs_keepers = self.elastic().trends.needs_keepers(group);
        let deferrals = &mut self.elastic_mut().deferrals;
        deferrals.complete(group, step.now.mono_ms, goal, lagging, needs_keepers)
    }

    /// Has the members revoke that have received their whole backlog and do not commit it.
    fn ask_for_commits(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        boundaries: &[TopicPartition],
    ) {
        let sources = self.sources(step.topics, group, snapshot);
        let has_keepers = stored_keepers(sources.group, boundaries) > 0;
        let delivered = sources.delivered_backlog(boundaries).filter(|_| has_keepers);
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let waits = elastic.deferrals.waits_mut(group.id);
            let due = waits.review_commits(group.now().mono_ms, delivered);
            let mut rebalance = Rebalance::NotNeeded;
            for slice in elastic.control.admit(group.id, snapshot, Authority::Broker, due) {
                waits.revokes_for_commit(&slice);
                rebalance |= elastic.ownership.assign_again(group, &slice);
            }
            if rebalance == Rebalance::Needed {
                group
                    .notice("members that do not commit the rest of their backlog revoke it once".to_owned());
            }
            rebalance
        });
    }

    /// Cleans up after boundaries that have gone with their splits, or lost their readers. The round ends if there were any.
    pub(in crate::coordinator) fn forget_deferral(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
    ) -> Round {
        // Only an operator may give a topic keepers when members subscribe to it again.
        self.inner.with_hooks(step, group, |elastic, group| {
            let is_unread =
                |tp: TopicPartition| !snapshot.members.values().any(|it| it.topics.contains(&tp.0));
            if group.view().passed().is_none() {
                elastic.ownership.set_keepers(group, 0, |tp, _| is_unread(tp));
            }
        });
        if !self.elastic().ownership.has_layout(group) {
            return Round::Continues;
        }
        self.change(step, group, |elastic, group| {
            let text = "the deferral has ended, because the group reads no split with a boundary any more";
            note(group, text.to_owned());
            return_to_planner(elastic, group)
        });
        Round::Ends
    }

    /// Gives up the keepers of a group that must not have any, or whose backlog would never reach the boundary.
    fn cancel_if_due(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        boundaries: &[TopicPartition],
    ) {
        let sources = self.sources(step.topics, group, snapshot);
        if stored_keepers(sources.group, boundaries) == 0 {
            return;
        }
        let is_left = !boundaries.iter().all(|tp| sources.has_reached(*tp));
        let is_held = is_left && sources.is_held_at_last_records(boundaries);
        let for_commits = "its members have committed the offsets of the backlog's last records, and pass those only with later ones";
        let reason = sources.reason_to_cancel(boundaries);
        let waits = self.elastic_mut().deferrals.waits_mut(group);
        let is_held = is_held || (is_left && waits.is_at_last_records(step.now.mono_ms));
        if let Some(why) = reason.or(is_held.then(|| for_commits.to_owned())) {
            self.store_keepers(
                step,
                group,
                0,
                format!("the group has no keepers any more, because {why}"),
            );
        }
    }

    /// Lays a group out, and tells its members. Returns whether anything moves.
    pub(in crate::coordinator) fn lay_out(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        goal: &Goal,
        authority: Authority,
    ) -> bool {
        // A member whose outage begins just now hears of these moves later, and a Java consumer is drained for them.
        let proposer = Proposer {
            authority,
            ..Proposer::planner(snapshot, &Uncounted)
        };
        self.lay_out_for(step, group, proposer, goal)
    }

    /// Proposes the moves of a layout. Returns whether anything moves.
    pub(super) fn lay_out_for(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        proposer: Proposer<'_>,
        goal: &Goal,
    ) -> bool {
        let snapshot = proposer.snapshot;
        let sources = self.sources(step.topics, group, snapshot);
        let layout = sources.lay_out(goal, proposer.authority);
        let new_records = goal.quiet_lag().unwrap_or_else(|| sources.records_left().new);
        let elastic = self.elastic_mut();
        elastic
            .trends
            .observe(group, snapshot, &layout.keepers, new_records);
        elastic
            .ownership
            .set_layout(group, layout.keepers, &layout.placed, goal.later_slots());
        let settled = if layout.proposals.is_empty() {
            layout.boundaries
        } else {
            0
        };
        elastic.deferrals.set_settled(group, settled);
        let proposals = Proposals::Layout {
            cause: goal.cause(),
            parts: layout.proposals,
        };
        self.start(step, group, proposer, proposals)
    }

    /// Has the planner return the splits that have to end to log offsets, once one member has all slots at one offset.
    fn end_merged_splits(&mut self, step: &mut Step<'_>, group: &str, snapshot: &Snapshot) {
        let mut snapshot = snapshot.clone();
        self.inner.with_hooks(step, group, |elastic, group| {
            elastic::sibling_view::combine_siblings(group, &elastic.ownership, &mut snapshot);
        });
        let mut decisions = elastic::plan(&snapshot).decisions;
        decisions.retain(|it| it.change.kind == Kind::Plain && matches!(it.cause, Cause::Limit(_)));
        let proposer = Proposer::planner(&snapshot, &Uncounted);
        self.start(step, group, proposer, Proposals::Plan(decisions));
    }
}
