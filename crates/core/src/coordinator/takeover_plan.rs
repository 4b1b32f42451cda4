//! Carries the plan for which a group is taken from Kafka through the takeover.

use std::collections::BTreeMap;

use super::Coordinator;
use super::pauses::Initiator;
use super::proposals::{Proposals, Proposer};
use crate::cursor::Record;
use crate::elastic::control::TakeoverPlan;
use crate::elastic::slot_schemes::slot_scheme;
use crate::elastic::{Decision, Move, SlotCounts, Snapshot};
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Counts, Topics};
use crate::ids::{Offset, TopicId};
use crate::limits::LOAD_HORIZON_MS;
use crate::ordering::SlotScheme;

fn moves(decisions: &[Decision]) -> impl Iterator<Item = &Move> {
    decisions.iter().flat_map(|decision| &decision.change.moves)
}

/// Stands in for the counts of a planning round that has ended.
struct FirstRecords(BTreeMap<TopicPartition, Vec<Record>>);

impl Counts for FirstRecords {
    fn records_from(&self, _: (TopicId, i32), _: Offset, _: &SlotScheme) -> Option<SlotCounts> {
        None
    }

    fn first_records(&self, tp: TopicPartition, _: &SlotScheme) -> Vec<Record> {
        self.0.get(&tp).cloned().unwrap_or_default()
    }
}

impl Coordinator {
    /// Keeps the decisions for which a group of the consumer protocol is to be taken.
    pub(super) fn keep_plan(
        &mut self,
        topics: &dyn Topics,
        group: &str,
        snapshot: &Snapshot,
        decisions: Vec<Decision>,
        counts: &dyn Counts,
    ) {
        let view = self.model().view(group);
        let siblings = self.elastic().ownership.siblings();
        let moved = || moves(&decisions).map(|one| siblings.of(group, (one.of.topic, one.of.partition)));
        let is_carried = view.members().all(|state| !state.member.is_classic());
        let first_records = |tp| (tp, counts.first_records(tp, &slot_scheme(view, topics, tp)));
        let first_records = is_carried.then(|| moved().flatten().map(first_records).collect());
        let plan = first_records.map(|first_records| TakeoverPlan {
            snapshot: snapshot.clone(),
            decisions,
            first_records,
        });
        self.elastic_mut().control.replace_takeover_plan(group, plan);
    }

    /// Applies the plan for which a group has just been taken, unless the group has changed since.
    pub(super) fn resume_plan(&mut self, step: &mut Step<'_>, group: &str) {
        let plan = self.elastic_mut().control.replace_takeover_plan(group, None);
        let Some(mut plan) = plan.filter(|plan| self.is_still_valid(step, group, plan)) else {
            return;
        };
        plan.snapshot.now = step.now;
        let counts = FirstRecords(plan.first_records);
        for decision in &mut plan.decisions {
            decision.at_ms = step.now.wall_ms;
        }
        let proposer = Proposer {
            initiator: Initiator::Takeover,
            ..Proposer::planner(&plan.snapshot, &counts)
        };
        self.start(step, group, proposer, Proposals::Plan(plan.decisions));
    }

    /// Notes that the sources of these moves have revoked for them already, in the takeover.
    pub(super) fn note_revoked_for_takeover(&mut self, step: &mut Step<'_>, group: &str, moves: &[Move]) {
        self.inner.with_hooks(step, group, |elastic, group| {
            for (one, owner) in moves.iter().filter_map(|one| Some((one, one.from.as_ref()?))) {
                let tp = (one.of.topic, one.of.partition);
                for sibling in elastic.ownership.siblings().of(group.id, tp) {
                    elastic.ownership.keep_last_slot(group, sibling, owner);
                }
                elastic.control.revoked(group, owner);
            }
        });
    }

    fn is_still_valid(&mut self, step: &Step<'_>, group: &str, plan: &TakeoverPlan) -> bool {
        let subscriptions = self.inner.subscriptions(step.topics, group);
        let view = self.model().view(group);
        let planned = plan
            .snapshot
            .members
            .iter()
            .map(|(id, member)| (id, &member.topics));
        let may_move = |one: &Move| {
            let topic = one.of.topic;
            let settings = plan.snapshot.topics.get(&topic).map(|view| &view.settings);
            self.allows_splits(step.topics, group, topic)
                && self.eligibility(step.topics, group, topic).is_ok()
                && settings
                    .is_some_and(|then| then.slices_max <= step.topics.elastic(group, topic).slices_max)
        };
        step.now.mono_ms.saturating_sub(plan.snapshot.now.mono_ms) < LOAD_HORIZON_MS
            && self.has_revoked_all(group)
            && !view.brakes().needs_broker()
            && view.state.is_some_and(|state| !state.paused)
            && subscriptions.as_ref().is_some_and(|now| now.iter().eq(planned))
            && moves(&plan.decisions).all(may_move)
    }
}
