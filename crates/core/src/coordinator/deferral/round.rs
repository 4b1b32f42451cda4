//! The planning rounds of a group that defers. The layout stands in for the planner.

use std::collections::{BTreeMap, BTreeSet};

use super::{Coordinator, Initiator, Uncounted, count, note};
use crate::cursor::Fault;
use crate::elastic::control::Control;
use crate::elastic::deferral::{Authority, Goal, Start, boundaries, stored_keepers};
use crate::elastic::gate::Permitted;
use crate::elastic::ownership::Ownership;
use crate::elastic::{self, Kind, Snapshot};
use crate::group::deferral::{DeferralRequest, NotDeferred};
use crate::group::hooks::Rebalance;
use crate::group::model::TopicPartition;
use crate::group::step::Step;

impl Coordinator {
    /// Runs the round of a group that defers. Returns `false` if the planner is to decide instead.
    pub(in crate::coordinator) fn review_deferral(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
    ) -> bool {
        let view = self.model().view(group);
        let boundaries = boundaries(view);
        let is_starting = self.elastic().deferrals.is_starting(group);
        if is_starting && let Err(why) = self.check_here(group) {
            self.give_up_start(step, group, why);
            return true;
        }
        if view.passed().is_some() || (boundaries.is_empty() && !is_starting) {
            return self.forget_deferral(step, group);
        }
        if self.elastic().deferrals.pause(group).is_some()
            || self.begin_end(step, group, snapshot, &boundaries)
        {
            self.continue_pause(step, group);
            return true;
        }
        self.cancel_if_due(step, group, snapshot, &boundaries);
        let sources = self.sources(step.topics, group, snapshot);
        if sources.has_no_readers(&boundaries) {
            return false;
        }
        let goal = Goal::during(&boundaries, stored_keepers(sources.group, &boundaries));
        let exceeds_limit = sources
            .group
            .split_cursors()
            .any(|(tp, _)| sources.exceeds_limit(tp));
        let has_to_end = sources
            .group
            .split_cursors()
            .any(|(tp, _)| sources.has_to_end(tp));
        let elastic = self.inner.parts_mut().1;
        elastic
            .control
            .set_planner_aside(group, &mut elastic.delivery, &boundaries);
        let has_moved = (exceeds_limit && self.lay_out(step, group, snapshot, &goal, Authority::Limit))
            || self.lay_out(step, group, snapshot, &goal, Authority::Broker);
        if !has_moved && has_to_end {
            self.end_merged_splits(step, group, snapshot);
        }
        true
    }

    /// Gives up a pause, if there is one, because the group is suspended. Its members get nothing either way.
    pub(in crate::coordinator) fn give_up_pause(&mut self, step: &mut Step<'_>, group: &str) {
        match self.elastic().deferrals.pause(group) {
            Some(pause) if pause.start.is_some() => self.give_up_start(step, group, NotDeferred::Suspended),
            Some(_) => self.give_up_end(step, group, "the group is suspended"),
            None => {}
        }
    }

    /// Cleans up after boundaries that have gone with their splits. Returns whether there were any.
    fn forget_deferral(&mut self, step: &mut Step<'_>, group: &str) -> bool {
        let had_layout = self.elastic().ownership.has_layout(group);
        if had_layout {
            self.change(step, group, |elastic, group| {
                let text =
                    "the deferral has ended, because the group reads no split with a boundary any more";
                note(group, text.to_owned());
                elastic.deferrals.forget_group(group.id);
                elastic
                    .control
                    .set_planner_aside(group.id, &mut elastic.delivery, &[]);
                let rebalance = elastic.ownership.end_layout(group.view());
                Rebalance::needed_if(rebalance == Rebalance::Needed && group.view().passed().is_none())
            });
        }
        had_layout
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
        let delivered =
            (is_left && sources.is_backlog_delivered(boundaries)).then(|| sources.records_left().backlog);
        let reason = sources.reason_to_cancel(boundaries);
        let deferrals = &mut self.inner.parts_mut().1.deferrals;
        let awaits_records = deferrals.awaits_later_records(group, step.now.mono_ms, delivered) || is_held;
        let for_commits =
            "its members have the whole backlog, and commit its last records only with later ones";
        if let Some(why) = reason.or(awaits_records.then(|| for_commits.to_owned())) {
            self.store_keepers(
                step,
                group,
                0,
                format!("the group has no keepers any more, because {why}"),
            );
        }
    }

    /// Begins the pause at the end if the backlog is done, and the gate allows it. Returns whether it has.
    fn begin_end(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        boundaries: &[TopicPartition],
    ) -> bool {
        let sources = self.sources(step.topics, group, snapshot);
        // The end raises the committed offset, and a node may not do that while Kafka has a group without members.
        let is_due = self.has_members(group)
            && boundaries
                .iter()
                .all(|tp| sources.has_reached(*tp) && !sources.is_unsplitting(*tp))
            && self.elastic().deferrals.may_try_end(group, step.now.mono_ms)
            && !sources.ownership.is_planted(Fault::BoundaryStays);
        if !is_due {
            return false;
        }
        let revocation = sources.revocation(boundaries.iter().copied());
        let control = &mut self.inner.parts_mut().1.control;
        let Some(revocation) = control
            .admit_for_deferral(group, snapshot, vec![revocation])
            .pop()
        else {
            return false;
        };
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            elastic.deferrals.begin_pause(group.id, group.now().mono_ms, None);
            elastic.ownership.pause(group, &revocation)
        });
        true
    }

    /// Changes the slot schemes if all members have revoked, or gives up if it is too late.
    pub(super) fn continue_pause(&mut self, step: &mut Step<'_>, group: &str) {
        let Some(pause) = self.elastic().deferrals.pause(group).cloned() else {
            return;
        };
        self.change(step, group, |elastic, group| {
            elastic.ownership.revoke_paused(group)
        });
        let view = self.model().view(group);
        let owners = self.elastic().ownership.paused_owners(view);
        // A start is rejected for such offsets. At the end they name slices that it would retire.
        let has_staged = pause.start.is_none() && view.state.is_some_and(|state| !state.pending.is_empty());
        if owners.is_empty() && !has_staged {
            match pause.start {
                Some(start) => {
                    if let Err(why) = self.set_boundaries(step, group, &start) {
                        self.give_up_start(step, group, why);
                    }
                }
                None => self.remove_boundaries(step, group),
            }
        } else if step.now.mono_ms >= pause.until_ms {
            let ids = BTreeSet::from_iter(owners.iter().map(|(_, id)| id.as_str()));
            let awaited = self.awaited_members(group, ids.into_iter());
            let awaited = awaited.unwrap_or_else(|| "a transaction is open".to_owned());
            match pause.start {
                Some(_) => self.give_up_start(step, group, NotDeferred::NotRevoked(awaited)),
                None => self.give_up_end(step, group, &awaited),
            }
        }
    }

    pub(super) fn give_up_start(&mut self, step: &mut Step<'_>, group: &str, why: NotDeferred) {
        self.change(step, group, |elastic, group| {
            // The reason may name topics, which not every reader of the history may know.
            note(group, "the start of a deferral was given up".to_owned());
            group.notice(format!("the group cannot defer: {why}"));
            elastic.deferrals.start_failed(group.id, why);
            elastic.ownership.drop_layout(group.id)
        });
    }

    fn give_up_end(&mut self, step: &mut Step<'_>, group: &str, why: &str) {
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let seconds = elastic.deferrals.end_failed(group.id, group.now().mono_ms) / 1_000;
            note(
                group,
                format!("the end of the deferral is tried again in {seconds} s: {why}"),
            );
            elastic.ownership.lift_pause(group.id)
        });
    }

    /// Sets the boundaries at the present ends of the logs, and gives the members their roles. If that needs more topics
    /// than are paused, the pause goes on with them.
    fn set_boundaries(&mut self, step: &mut Step<'_>, group: &str, asked: &Start) -> Result<(), NotDeferred> {
        let topics = step.topics;
        let snapshot = self.operators_snapshot(step, group);
        let sources = self.sources(topics, group, &snapshot);
        // Members may have left since the request, which only lowers the number of keepers for now.
        let start = sources.plan_start(DeferralRequest {
            keepers: None,
            min_lag: asked.min_lag,
        })?;
        self.check_led(topics, &start.lagging)?;
        // A topic may have begun to lag since the request, or have become co-partitioned with one that does.
        if !start
            .lagging
            .iter()
            .all(|tp| sources.ownership.is_paused(group, tp.0))
        {
            let revocation = sources.revocation(start.lagging.iter().copied());
            self.pause_for_operator(step, group, &snapshot, revocation);
            return Ok(());
        }
        let ends = BTreeMap::from_iter(start.lagging.iter().map(|tp| (*tp, topics.log_end(tp.0, tp.1))));
        let result = self.inner.with_hooks(step, group, |elastic, group| {
            Ownership::start_empty_logs(group, &start.lagging);
            elastic
                .ownership
                .set_boundaries(group, &ends, asked.keepers.into())
        });
        result.map_err(|(tp, why)| self.sources(topics, group, &snapshot).without_boundary(tp, &why))?;
        let boundaries = Vec::from_iter(start.lagging);
        let text = format!(
            "an operator has deferred a backlog of about {} in {}, with {}",
            count(start.backlog, "record"),
            count(boundaries.len() as u64, "partition"),
            count(asked.keepers.into(), "keeper"),
        );
        self.deal_new_slots(
            step,
            group,
            &Goal::during(&boundaries, asked.keepers),
            &boundaries,
            text,
        );
        Ok(())
    }

    /// Removes the boundaries, and leaves the group to the planner with all slots distributed.
    fn remove_boundaries(&mut self, step: &mut Step<'_>, group: &str) {
        let view = self.model().view(group);
        let mut boundaries = boundaries(view);
        boundaries.retain(|tp| self.elastic().ownership.is_paused(group, tp.0));
        let goal = Goal::after(&boundaries, stored_keepers(view, &boundaries));
        let result = self.inner.with_hooks(step, group, |elastic, group| {
            elastic.ownership.end_boundaries(group, &boundaries)
        });
        if let Err((_, why)) = result {
            return self.give_up_end(step, group, &format!("in one partition {why}"));
        }
        let text = "the deferral has ended, because the backlog has reached the boundaries".to_owned();
        self.deal_new_slots(step, group, &goal, &[], text);
        self.change(step, group, |elastic, group| {
            elastic.deferrals.forget_group(group.id);
            elastic.ownership.end_layout(group.view())
        });
    }

    /// Lifts a pause in which the slot schemes have changed. No member has anything to revoke.
    fn deal_new_slots(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        goal: &Goal,
        boundaries: &[TopicPartition],
        text: String,
    ) {
        self.inner.with_hooks(step, group, |elastic, group| {
            note(group, text);
            elastic.forget_ended_splits();
            elastic.deferrals.forget_group(group.id);
            elastic
                .control
                .set_planner_aside(group.id, &mut elastic.delivery, boundaries);
            elastic.ownership.lift_pause_for_new_slots(group);
        });
        let snapshot = self.operators_snapshot(step, group);
        if self.model().view(group).members().next().is_some() {
            let _ = self.start_moves(step, group, &snapshot, goal, Authority::Operator);
            self.change(step, group, |elastic, group| {
                elastic.ownership.drop_unused_sharers(group);
                Rebalance::Needed
            });
        }
    }

    /// Lays a group out, and tells its members. Returns whether anything moves.
    pub(super) fn lay_out(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        goal: &Goal,
        authority: Authority,
    ) -> bool {
        let rebalance = self.start_moves(step, group, snapshot, goal, authority);
        // A member whose outage begins just now hears of these moves later, and a Java consumer is drained for them.
        self.change_for(Initiator::Planner, step, group, |_, _| {
            rebalance.unwrap_or(Rebalance::NotNeeded)
        });
        rebalance.is_some()
    }

    /// Starts those moves of a layout that are permitted. Returns `None` if there are none.
    fn start_moves(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        goal: &Goal,
        authority: Authority,
    ) -> Option<Rebalance> {
        let sources = self.sources(step.topics, group, snapshot);
        let layout = sources.lay_out(goal, authority);
        let new_records = sources.records_left().new;
        let elastic = self.inner.parts_mut().1;
        elastic
            .deferrals
            .observe(group, snapshot, &layout.keepers, new_records);
        elastic
            .ownership
            .set_layout(group, layout.keepers, &layout.placed);
        let control = &mut elastic.control;
        let permitted = match authority {
            Authority::Broker => control.admit_for_deferral(group, snapshot, layout.proposals),
            Authority::Operator | Authority::Limit => {
                let each = layout.proposals.into_iter();
                each.map(|it| control.exempt_for_deferral(group, snapshot, it))
                    .collect()
            }
        };
        let change = Some(Permitted::of_layout(permitted)).filter(|it| !it.moves.is_empty())?;
        let sources = self.sources(step.topics, group, snapshot);
        let decisions = Vec::from_iter(change.moves.iter().filter_map(|one| sources.decision(one)));
        Some(self.inner.with_hooks(step, group, |elastic, group| {
            let sources = BTreeSet::from_iter(change.moves.iter().filter_map(|one| one.from.as_deref()));
            if !sources.is_empty() {
                let names = Vec::from_iter(sources).join(", ");
                group.notice(format!(
                    "the layout of the deferral takes slots or partitions from {names}"
                ));
            }
            let mut numbered = Vec::new();
            for decision in decisions {
                let change = decision.change.clone();
                numbered.push((Control::record_decision(group, decision), change));
            }
            let rebalance = elastic.control.apply(group, &mut elastic.ownership, &change);
            elastic.ownership.plant_early_release(group, &change.moves);
            for (number, change) in numbered {
                elastic.ownership.track_handover(group, number, &change);
            }
            rebalance
        }))
    }

    /// Has the planner return the splits that have to end to log offsets, once one member has all slots at one offset.
    fn end_merged_splits(&mut self, step: &mut Step<'_>, group: &str, snapshot: &Snapshot) {
        let mut snapshot = snapshot.clone();
        self.inner.with_hooks(step, group, |elastic, group| {
            elastic::sibling_view::combine_siblings(group, &elastic.ownership, &mut snapshot);
        });
        let mut decisions = elastic::plan(&snapshot).decisions;
        decisions.retain(|it| it.change.kind == Kind::Plain && it.change.why == elastic::Why::SwitchedOff);
        for decision in self
            .inner
            .parts_mut()
            .1
            .control
            .admit(group, &snapshot, decisions)
        {
            self.apply_decision(Initiator::Planner, step, group, decision, &Uncounted);
        }
    }
}
