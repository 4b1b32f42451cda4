//! The switchovers in which a group gets or loses boundaries.

use std::collections::{BTreeMap, BTreeSet};

use super::{Coordinator, Initiator, Uncounted, count, note};
use crate::coordinator::proposals::Proposer;
use crate::cursor::Fault;
use crate::elastic::Snapshot;
use crate::elastic::deferral::{Occasion, Start};
use crate::elastic::gate::{Authority, Revocation};
use crate::elastic::layout::{Goal, boundaries, stored_keepers};
use crate::elastic::ownership::Ownership;
use crate::group::deferral::{DeferralRequest, NotDeferred};
use crate::group::hooks::Rebalance;
use crate::group::model::TopicPartition;
use crate::group::state::Sharing;
use crate::group::step::Step;

impl Coordinator {
    /// Gives up a switchover, if there is one, because the group is suspended. Its members get nothing either way.
    pub(in crate::coordinator) fn give_up_switchover(&mut self, step: &mut Step<'_>, group: &str) {
        match self.elastic().deferrals.switchover(group) {
            Some(switchover) if switchover.start().is_some() => {
                self.give_up_start(step, group, NotDeferred::Suspended);
            }
            Some(_) => self.give_up_own_switchover(step, group, "the group is suspended"),
            None => {}
        }
    }

    /// Begins a switchover if the backlog is committed or siblings lack a boundary, and the gate allows it. Returns whether it
    /// has.
    pub(super) fn begin_own_switchover(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        boundaries: &[TopicPartition],
    ) -> bool {
        let sources = self.sources(step.topics, group, snapshot);
        let is_done = |tp: &TopicPartition| sources.has_reached(*tp) && !sources.is_unsplitting(*tp);
        // The end raises the committed offset, and a node may not do that while Kafka has a group without members.
        let occasion = if !self.has_members(group) || sources.ownership.is_planted(Fault::BoundaryStays) {
            None
        } else if boundaries.iter().all(is_done) {
            Some(Occasion::End)
        } else {
            let siblings = self.joinable_siblings(step, group, snapshot);
            (!siblings.is_empty()).then_some(Occasion::Siblings)
        };
        let Some(occasion) = occasion else {
            self.elastic_mut().deferrals.waits_mut(group).need_no_switchover();
            return false;
        };
        let revocation = sources.revocation(boundaries.iter().copied());
        let waits = self.elastic_mut().deferrals.waits_mut(group);
        let is_for_siblings = matches!(occasion, Occasion::Siblings);
        let has_begun = waits.need_switchover(snapshot, &revocation)
            && self.revoke_consumers(step, group, snapshot, revocation, occasion);
        if has_begun && is_for_siblings {
            // A new topic would lose its position with its first record, and the members would have revoked in vain.
            let siblings = self.joinable_siblings(step, group, snapshot);
            self.inner.with_hooks(step, group, |_, group| {
                Ownership::start_empty_logs(group, &siblings);
            });
        }
        has_begun
    }

    /// Has the owners revoke that the gate allows now, for a switchover of the broker's own. Returns whether there are any.
    pub(super) fn revoke_consumers(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        revocation: Revocation,
        occasion: Occasion,
    ) -> bool {
        let view = self.model().view(group);
        let ownership = &self.elastic().ownership;
        let is_left = |tp: TopicPartition, id: &String| {
            let sharing = view.sharers(tp).and_then(|sharers| sharers.get(id));
            sharing != Some(&Sharing::Yields) || !ownership.is_in_switchover(group, tp.0)
        };
        let parts = revocation.into_parts(|tp| ownership.siblings().first(group, tp), is_left);
        let control = &mut self.elastic_mut().control;
        let permitted = control.admit(group, snapshot, Authority::Broker, parts);
        if permitted.is_empty() {
            return false;
        }
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            elastic
                .deferrals
                .begin_switchover(group.id, group.now().mono_ms, occasion);
            let mut rebalance = Rebalance::NotNeeded;
            for revocation in &permitted {
                rebalance |= elastic.ownership.begin_switchover(group, revocation);
            }
            rebalance
        });
        true
    }

    fn joinable_siblings(
        &self,
        step: &Step<'_>,
        group: &str,
        snapshot: &Snapshot,
    ) -> BTreeSet<TopicPartition> {
        let sources = self.sources(step.topics, group, snapshot);
        let min_lag = self.elastic().deferrals.min_lag(group);
        let siblings = sources.joinable_siblings(&boundaries(sources.group), min_lag);
        match self.check_led(step.topics, &siblings) {
            Ok(()) => siblings,
            Err(_) => BTreeSet::new(),
        }
    }

    /// Changes the slot schemes if all members have revoked, or gives up if it is too late.
    pub(super) fn continue_switchover(&mut self, step: &mut Step<'_>, group: &str) {
        let Some(switchover) = self.elastic().deferrals.switchover(group).cloned() else {
            return;
        };
        if switchover.start().is_some() {
            self.change(step, group, |elastic, group| {
                elastic.ownership.revoke_for_switchover(group)
            });
        }
        let view = self.model().view(group);
        let owners = self.elastic().ownership.owners_in_switchover(view);
        // A start is rejected for such offsets. At the end they name slices that it would retire.
        let has_staged =
            switchover.start().is_none() && view.state.is_some_and(|state| !state.pending.is_empty());
        if owners.is_empty() && !has_staged {
            match switchover.occasion {
                Occasion::Start(start) => {
                    if let Err(why) = self.set_boundaries(step, group, &start) {
                        self.give_up_start(step, group, why);
                    }
                }
                Occasion::Siblings => self.join_siblings(step, group),
                Occasion::End => self.remove_boundaries(step, group),
            }
        } else if step.now.mono_ms >= switchover.until_ms {
            let ids = BTreeSet::from_iter(owners.iter().map(|(_, id)| id.as_str()));
            let awaited = self.awaited_members(group, ids.into_iter());
            let awaited = awaited.unwrap_or_else(|| "a transaction is open".to_owned());
            match switchover.start() {
                Some(_) => self.give_up_start(step, group, NotDeferred::NotRevoked(awaited)),
                None => self.give_up_own_switchover(step, group, &awaited),
            }
        }
    }

    pub(super) fn give_up_start(&mut self, step: &mut Step<'_>, group: &str, why: NotDeferred) {
        self.change(step, group, |elastic, group| {
            // The reason may name topics, which not every reader of the history may know.
            note(group, "the start of a deferral was given up".to_owned());
            group.notice(format!("the group cannot defer: {why}"));
            elastic.deferrals.start_failed(group.id, why);
            if boundaries(group.view()).is_empty() {
                elastic.ownership.drop_layout(group.id)
            } else {
                elastic.ownership.end_switchover(group.id)
            }
        });
    }

    fn give_up_own_switchover(&mut self, step: &mut Step<'_>, group: &str, why: &str) {
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let what = match elastic
                .deferrals
                .switchover(group.id)
                .map(|switchover| &switchover.occasion)
            {
                Some(Occasion::Siblings) => "the boundary of a co-partitioned topic",
                _ => "the end of the deferral",
            };
            let seconds = elastic.deferrals.switchover_failed(group.id, group.now().mono_ms) / 1_000;
            note(group, format!("{what} is tried again in {seconds} s: {why}"));
            elastic.ownership.end_switchover(group.id)
        });
    }

    /// Sets the boundaries at the present ends of the logs, and gives the members their roles. If that needs more topics
    /// than it has, the switchover goes on with them.
    fn set_boundaries(&mut self, step: &mut Step<'_>, group: &str, asked: &Start) -> Result<(), NotDeferred> {
        let topics = step.topics;
        let snapshot = self.operators_snapshot(step, group);
        let sources = self.sources(topics, group, &snapshot);
        let is_running = !boundaries(sources.group).is_empty();
        // Members may have left since the request, which only lowers the number of keepers for now.
        let planned = sources.plan_start(DeferralRequest {
            keepers: None,
            min_lag: asked.min_lag,
        });
        let lagging = match planned {
            Err(NotDeferred::NoLag { .. }) if is_running => BTreeSet::new(),
            planned => planned?.lagging,
        };
        self.check_led(topics, &lagging)?;
        // A topic may have begun to lag since the request, or have become co-partitioned with one that does.
        if !lagging
            .iter()
            .all(|tp| sources.ownership.is_in_switchover(group, tp.0))
        {
            let revocation = sources.revocation(lagging.iter().copied());
            self.switch_over_for_operator(step, group, &snapshot, revocation);
            return Ok(());
        }
        let ends = BTreeMap::from_iter(lagging.iter().map(|tp| (*tp, topics.log_end(tp.0, tp.1))));
        let result = self.inner.with_hooks(step, group, |elastic, group| {
            Ownership::start_empty_logs(group, &lagging);
            elastic
                .ownership
                .set_boundaries(group, &ends, asked.keepers.into())
        });
        result.map_err(|(tp, why)| self.sources(topics, group, &snapshot).without_boundary(tp, &why))?;
        // The history names no figure of the topics, which not every reader may know.
        let text = format!(
            "an operator has deferred {} backlog, with {}",
            if is_running { "a further" } else { "the" },
            count(asked.keepers.into(), "keeper"),
        );
        self.store_keepers(step, group, asked.keepers, text);
        self.deal_new_slots(step, group, None);
        Ok(())
    }

    /// Gives the siblings of partitions with a boundary one at their committed offsets.
    fn join_siblings(&mut self, step: &mut Step<'_>, group: &str) {
        let snapshot = self.operators_snapshot(step, group);
        let mut siblings = self.joinable_siblings(step, group, &snapshot);
        siblings.retain(|tp| self.elastic().ownership.is_in_switchover(group, tp.0));
        let is_joined = !siblings.is_empty()
            && self.inner.with_hooks(step, group, |elastic, group| {
                Ownership::start_empty_logs(group, &siblings);
                let view = group.view();
                let positions = elastic.ownership.positions(view);
                let offsets = siblings
                    .iter()
                    .filter_map(|tp| Some((*tp, positions.lowest(*tp)?)));
                let offsets = BTreeMap::from_iter(offsets);
                let keepers = stored_keepers(view, &boundaries(view));
                elastic
                    .ownership
                    .set_boundaries(group, &offsets, keepers.into())
                    .is_ok()
            });
        if !is_joined {
            return self.give_up_own_switchover(step, group, "it has changed meanwhile");
        }
        self.inner.with_hooks(step, group, |_, group| {
            note(
                group,
                "the keepers read all records of a topic that has become co-partitioned".to_owned(),
            );
        });
        self.deal_new_slots(step, group, None);
    }

    /// Removes the boundaries, and leaves the group to the planner with all slots distributed.
    fn remove_boundaries(&mut self, step: &mut Step<'_>, group: &str) {
        let view = self.model().view(group);
        let mut boundaries = boundaries(view);
        boundaries.retain(|tp| self.elastic().ownership.is_in_switchover(group, tp.0));
        let goal = Goal::after(&boundaries, stored_keepers(view, &boundaries));
        let result = self.inner.with_hooks(step, group, |elastic, group| {
            // These first: no boundary that outlasts the deferral may have keepers, also after a crash.
            elastic
                .ownership
                .set_keepers(group, 0, |tp, _| !boundaries.contains(&tp));
            let text = "the deferral has ended, because the backlog has reached the boundaries";
            let result = elastic.ownership.end_boundaries(group, &boundaries);
            result.map(|()| note(group, text.to_owned()))
        });
        if let Err((_, why)) = result {
            return self.give_up_own_switchover(step, group, &format!("in one partition {why}"));
        }
        self.deal_new_slots(step, group, Some(goal));
        self.change(step, group, |elastic, group| {
            elastic.trends.forget_group(group.id);
            elastic.deferrals.forget_group(group.id);
            elastic.ownership.end_layout(group.view())
        });
    }

    /// Ends a switchover in which the slot schemes have changed. No member has anything to revoke. `after` is the goal if the
    /// deferral has ended.
    fn deal_new_slots(&mut self, step: &mut Step<'_>, group: &str, after: Option<Goal>) {
        let boundaries = boundaries(self.model().view(group));
        self.inner.with_hooks(step, group, |elastic, group| {
            elastic.forget_ended_splits();
            elastic.trends.forget_group(group.id);
            elastic.deferrals.switchover_ended(group.id);
            elastic
                .control
                .set_planner_aside(group.id, &mut elastic.delivery, &boundaries);
            elastic.ownership.end_switchover_with_new_slots(group);
        });
        let snapshot = self.operators_snapshot(step, group);
        if self.model().view(group).members().next().is_some() {
            let goal = after.unwrap_or_else(|| self.goal(step, group, &snapshot, &boundaries));
            let proposer = Proposer {
                initiator: Initiator::Switchover,
                authority: Authority::Operator,
                snapshot: &snapshot,
                counts: &Uncounted,
            };
            self.lay_out_for(step, group, proposer, &goal);
            self.change(step, group, |elastic, group| {
                elastic.ownership.drop_unused_sharers(group);
                Rebalance::Needed
            });
        }
    }
}
