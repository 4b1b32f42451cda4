//! One planning round of a group.
//!
//! ```text
//! repair -> measure -> limits -> one policy proposes -> gate -> log -> ownership
//! ```
//!
//! The snapshot has the measurements and the limits. `proposals` has the last three stages.

use std::collections::BTreeSet;

use super::Coordinator;
use super::pauses::Initiator;
use super::proposals::{Proposals, Proposer};
use crate::elastic::control::{self, Policy};
use crate::elastic::enabled::clear_gap_mark;
use crate::elastic::gate::Authority;
use crate::elastic::pauses::PauseGuard;
use crate::elastic::sibling_view::combine_siblings;
use crate::elastic::{self, Elastic, Snapshot, WhyNot};
use crate::group::hooks::Rebalance;
use crate::group::model::GroupEdit;
use crate::group::step::Step;
use crate::group::{CountWanted, Counts};

/// How a round goes on after one of its stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Round {
    /// Nothing is left to decide, or the stage has changed the group, so that the snapshot is out of date.
    Ends,
    Continues,
}

impl Coordinator {
    /// Runs one planning round. Returns the records to count before the next.
    pub(super) fn plan_group(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        counts: &dyn Counts,
    ) -> BTreeSet<CountWanted> {
        if self.repair(step, group) == Round::Ends {
            return BTreeSet::new();
        }
        let Some(snapshot) = self.measure(step, group, counts) else {
            return BTreeSet::new();
        };
        if self.merge_at_barriers(step, group, &snapshot) == Round::Ends {
            return BTreeSet::new();
        }
        self.review_failing_keys(step, group, &snapshot);
        if self.update_policy(step, group, &snapshot) == Round::Ends {
            return BTreeSet::new();
        }
        let round = match self.policy(group) {
            Policy::Deferral => self.review_deferral(step, group, &snapshot),
            Policy::Tenants => match self.review_tenants(step, group, &snapshot, Authority::Broker) {
                Round::Ends => Round::Ends,
                Round::Continues => self.forget_deferral(step, group, &snapshot),
            },
            Policy::ByLoad | Policy::Drill => self.forget_deferral(step, group, &snapshot),
        };
        match round {
            Round::Ends => BTreeSet::new(),
            Round::Continues => self.review_load(step, group, snapshot, counts),
        }
    }

    /// Returns what distributes the slots of a group now.
    pub(crate) fn policy(&self, group: &str) -> Policy {
        if self.is_deferring(group) {
            Policy::Deferral
        } else if self.has_key_layout(group) {
            Policy::Tenants
        } else if self.elastic().drills.is_in_charge(group) {
            Policy::Drill
        } else {
            Policy::ByLoad
        }
    }

    /// Completes what earlier rounds, departures and restarts have left undone.
    fn repair(&mut self, step: &mut Step<'_>, group: &str) -> Round {
        self.inner.review_waits(step, group);
        self.review_withheld(step, group);
        if !control::concerns_planner(self.model().view(group), &self.elastic().ownership, step.topics) {
            let elastic = self.elastic_mut();
            elastic.delivery.slow_start.forget_group(group);
            elastic.delivery.barriers.forget_group(group);
            elastic.control.forget_keepers(group);
            elastic.tenants.forget_group(group);
            elastic.ownership.forget_shortages(group);
            self.forget_failing_keys(group);
            return Round::Ends;
        }
        if self.model().view(group).is_returning() {
            self.forget_failing_keys(group);
        }
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let silent = PauseGuard::of(elastic, group).map_or_else(Vec::new, PauseGuard::silent_receivers);
            elastic.ownership.review_ids(group, &elastic.clients);
            elastic.ownership.set_silent_receivers(group.id, &silent);
            elastic.ownership.repair(group)
        });
        self.inner.with_hooks(step, group, |elastic, group| {
            elastic.clients.note_absences(group.view(), group.now().mono_ms);
            elastic.delivery.review(group, &mut elastic.ownership);
            elastic.ownership.settle_handovers(group);
            elastic.age_starts(group);
            clear_gap_mark(group);
        });
        if self.inner.awaits_leader(group) || self.model().view(group).is_returning() {
            return Round::Ends;
        }
        Round::Continues
    }

    /// Returns the snapshot that the policies decide by, and shows it to the parts that learn from rounds.
    fn measure(&mut self, step: &mut Step<'_>, group: &str, counts: &dyn Counts) -> Option<Snapshot> {
        let mut snapshot = self.snapshot(step, group, counts)?;
        self.leave_out_withheld(group, &mut snapshot);
        self.inner.with_hooks(step, group, |elastic, group| {
            elastic
                .control
                .observe(group.view(), &elastic.ownership, &snapshot);
            elastic.delivery.limit_fetches(group, &snapshot);
            elastic
                .ownership
                .set_held_up(group.id, snapshot.held_up_receivers());
        });
        Some(snapshot)
    }

    /// Lets the planner decide by the members' load. Returns the records to count.
    fn review_load(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        mut snapshot: Snapshot,
        counts: &dyn Counts,
    ) -> BTreeSet<CountWanted> {
        self.inner.with_hooks(step, group, |elastic, group| {
            combine_siblings(group, &elastic.ownership, &mut snapshot);
        });
        if self.review_keepers(step, group, &mut snapshot) == Round::Ends {
            return BTreeSet::new();
        }
        let mut plan = elastic::plan(&snapshot);
        self.elastic()
            .failing
            .spare_searches(group, &mut plan.decisions, snapshot.now.mono_ms);
        if self.defer_plan(step, group, &snapshot, &mut plan, counts) {
            return BTreeSet::new();
        }
        // The backlogs that this round moves or counts are no candidates for the members that are left.
        let is_moving = !plan.decisions.is_empty() || !plan.uncounted.is_empty();
        let proposer = Proposer::planner(&snapshot, counts);
        self.start(step, group, proposer, Proposals::Plan(plan.decisions));
        self.inner.with_hooks(step, group, |elastic, group| {
            for refusal in plan.refusals {
                if refusal.concerns_backlog(&snapshot)
                    && !(is_moving && refusal.why_not == WhyNot::NothingToServe)
                {
                    elastic.control.record_refusal(group, refusal);
                } else {
                    group.count_unlogged_refusal(&refusal.why_not);
                }
            }
            // Counting reads the log, and no member would take what is decided.
            if !elastic.clients.has_connected_member(group.view()) {
                return BTreeSet::new();
            }
            let uncounted = plan.uncounted.iter().map(|one| (one.topic, one.partition));
            let for_hot_key = snapshot.uncounted_for_hot_key();
            let traffic = &mut elastic.control.traffic;
            let uncounted = uncounted
                .chain(for_hot_key.filter(|tp| traffic.take_count(group.id, *tp, snapshot.now.mono_ms)));
            control::counts_wanted(group.view(), &elastic.ownership, group.topics(), uncounted)
        })
    }
}

/// Ends the even layout of a deferral or of tenants. The planner then begins without a memory.
pub(super) fn return_to_planner(elastic: &mut Elastic, group: &GroupEdit<'_, '_>) -> Rebalance {
    elastic.trends.forget_group(group.id);
    elastic.deferrals.forget_group(group.id);
    elastic
        .control
        .set_planner_aside(group.id, &mut elastic.delivery, &[]);
    let rebalance = elastic.ownership.end_layout(group.view());
    Rebalance::needed_if(rebalance == Rebalance::Needed && group.view().passed().is_none())
}
