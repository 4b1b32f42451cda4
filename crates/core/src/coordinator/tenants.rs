//! The planning rounds of a group with loud, failing or braked keys. The layout stands in for the planner.

use std::collections::BTreeSet;

use super::Coordinator;
use super::round::{Round, return_to_planner};
use crate::elastic::Snapshot;
use crate::elastic::gate::Authority;
use crate::elastic::tenants::{KeyLayout, KeySources, Tenants, sole_holders_of_freed_slots};
use crate::group::history::{Event, EventKind};
use crate::group::hooks::Rebalance;
use crate::group::step::Step;
use crate::group::{Brakes, CountWanted, Topics};

impl Coordinator {
    /// Returns whether the layout for keys stands in for the planner in a group.
    pub fn has_key_layout(&self, group: &str) -> bool {
        self.elastic().tenants.is_active(group)
    }

    /// Returns that layout, as of the latest planning round.
    pub fn key_layout(&self, topics: &dyn Topics, group: &str) -> Option<KeyLayout> {
        let elastic = self.elastic();
        elastic.tenants.report(KeySources {
            group: self.model().view(group),
            topics,
            ownership: &elastic.ownership,
            now_ms: 0,
        })
    }

    /// Has the assignment of a group follow what may have changed about the partitions that no member may get.
    pub(super) fn review_withheld(&mut self, step: &mut Step<'_>, group: &str) {
        if !self.model().view(group).brakes().suspends_any() {
            return;
        }
        let Some(subscriptions) = self.inner.subscriptions(step.topics, group) else {
            return;
        };
        self.change(step, group, |elastic, group| {
            let is_led = group
                .view()
                .consumer()
                .is_some_and(|consumer| consumer.led.is_some());
            let is_here = group.view().passed().is_none();
            let mut rebalance = elastic.review_withheld(group, subscriptions.into_values().flatten());
            rebalance |= Rebalance::needed_if(is_led && is_here);
            rebalance
        });
    }

    /// Takes the partitions that no member may get out of a snapshot for decisions.
    pub(super) fn leave_out_withheld(&self, group: &str, snapshot: &mut Snapshot) {
        for (topic, partition) in self.elastic().ownership.siblings().withheld(group) {
            if let Some(view) = snapshot.topics.get_mut(topic) {
                view.partitions.remove(partition);
            }
        }
    }

    /// Begins or ends the policy for tenants. A round in which it ends does nothing else.
    pub(super) fn update_policy(&mut self, step: &mut Step<'_>, group: &str, snapshot: &Snapshot) -> Round {
        if self.is_deferring(group) {
            self.elastic_mut().tenants.forget_group(group);
            return Round::Continues;
        }
        let was_active = self.has_key_layout(group);
        let is_active = self.with_keys(step, group, |keys, sources| keys.review(sources, snapshot));
        if is_active == was_active || self.model().view(group).passed().is_some() {
            return Round::Continues;
        }
        self.change(step, group, |elastic, group| {
            let text = if is_active {
                "loud, failing or braked keys are kept apart from all others"
            } else {
                "no keys are kept apart any more"
            };
            group.note(Event::new(EventKind::Pause, text));
            group.notice(text.to_owned());
            if is_active {
                elastic.trends.forget_group(group.id);
                elastic.deferrals.forget_group(group.id);
                return Rebalance::NotNeeded;
            }
            elastic.control.plan_soon(group);
            return_to_planner(elastic, group)
        });
        if is_active {
            return Round::Continues;
        }
        self.return_freed_slots(step, group, snapshot);
        Round::Ends
    }

    /// Runs the round of a group with loud, failing or braked keys. It continues only while a node cannot take the group from Kafka.
    pub(super) fn review_tenants(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
        authority: Authority,
    ) -> Round {
        if self.model().view(group).passed().is_some() {
            return self.want_for_keys(group);
        }
        if self.return_freed_slots(step, group, snapshot) {
            return Round::Ends;
        }
        let needs_keepers = self.elastic().trends.needs_keepers(group);
        let retriers = self.elastic().failing.retriers(group);
        let mut waiting = self.with_keys(step, group, |keys, sources| {
            keys.waiting_slices(sources, snapshot, &retriers)
        });
        let going_back = self.elastic().failing.going_back(group, step.now.mono_ms);
        waiting.retain(|(id, _)| !going_back.contains(id));
        let goal = self.with_keys(step, group, |keys, sources| {
            keys.goal(sources, snapshot, retriers, needs_keepers)
        });
        let (model, elastic) = self.inner.parts_mut();
        let split = Vec::from_iter(model.view(group).split_cursors().map(|(tp, _)| tp));
        elastic
            .control
            .set_planner_aside(group, &mut elastic.delivery, &split);
        elastic.delivery.let_slices_wait(step.now.mono_ms, group, waiting);
        let sources = self.sources(step.topics, group, snapshot);
        let exceeds_limit = split.iter().any(|tp| sources.exceeds_limit(*tp));
        if !(exceeds_limit && self.lay_out(step, group, snapshot, &goal, Authority::Limit)) {
            self.lay_out(step, group, snapshot, &goal, authority);
        }
        self.revoke_waiting_keys(step, group, snapshot);
        Round::Ends
    }

    /// Starts the moves that follow from an operator's change of the brakes on keys, which were those `before`.
    pub(super) fn lay_out_keys_for_operator(&mut self, step: &mut Step<'_>, group: &str, before: &Brakes) {
        self.with_keys(step, group, |keys, sources| keys.note_brakes(sources, before));
        let view = self.model().view(group);
        if view.brakes().is_suspended || view.is_returning() || view.members().next().is_none() {
            return;
        }
        if !self.inner.awaits_leader(group) {
            let mut snapshot = self.operators_snapshot(step, group);
            self.leave_out_withheld(group, &mut snapshot);
            if self.update_policy(step, group, &snapshot) == Round::Continues && self.has_key_layout(group) {
                let _ = self.review_tenants(step, group, &snapshot, Authority::Operator);
            }
        }
    }

    /// Begins a search for loud keys if one is due, and returns what it needs counted.
    pub(super) fn search_loud_keys(
        &mut self,
        step: &Step<'_>,
        group: &str,
        next_round_ms: u64,
    ) -> BTreeSet<CountWanted> {
        self.with_keys(step, group, |keys, sources| {
            keys.begin_search(sources, next_round_ms)
        })
    }

    /// Has a node take a group from Kafka for its layout, if that can be done now.
    fn want_for_keys(&mut self, group: &str) -> Round {
        let is_settled = self.is_settled(group);
        let passed = self.model_mut().passed_mut(group);
        let Some(passed) =
            passed.filter(|passed| is_settled && passed.has_committed && passed.obstacle.is_none())
        else {
            return Round::Continues;
        };
        passed.is_wanted = true;
        Round::Ends
    }

    /// Gives the slots of continued keys to members that the layout leaves out. Returns whether one has to revoke for that.
    fn return_freed_slots(&mut self, step: &mut Step<'_>, group: &str, snapshot: &Snapshot) -> bool {
        let holders = sole_holders_of_freed_slots(snapshot);
        let has_any = !holders.is_empty();
        let control = &mut self.elastic_mut().control;
        for holder in control.admit(group, snapshot, Authority::Operator, holders) {
            self.change(step, group, |elastic, group| {
                elastic.ownership.assign_again(group, &holder)
            });
        }
        has_any
    }

    pub(super) fn with_keys<T>(
        &mut self,
        step: &Step<'_>,
        group: &str,
        call: impl FnOnce(&mut Tenants, KeySources<'_>) -> T,
    ) -> T {
        let (model, elastic) = self.inner.parts_mut();
        let sources = KeySources {
            group: model.view(group),
            topics: step.topics,
            ownership: &elastic.ownership,
            now_ms: step.now.mono_ms,
        };
        call(&mut elastic.tenants, sources)
    }
}
