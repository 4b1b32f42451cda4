//! The one way in which moves begin, whoever proposes them: the gate, the decision log, `ownership`, the handover.

use std::collections::BTreeSet;

use super::Coordinator;
use super::pauses::Initiator;
use crate::elastic::control::Control;
use crate::elastic::gate::{Authority, Batch, Permitted, Relayout, within_limits};
use crate::elastic::{Cause, Decision, Snapshot};
use crate::group::step::Step;
use crate::group::{Counts, Topics};

/// What a policy, an operator or a drill wants to move.
pub(super) enum Proposals {
    /// Each decision raises the group epoch by itself.
    Plan(Vec<Decision>),
    /// All moves raise it once.
    Layout { cause: Cause, parts: Vec<Relayout> },
}

/// Who proposes moves, and from what.
#[derive(Clone, Copy)]
pub(super) struct Proposer<'a> {
    pub(super) initiator: Initiator,
    pub(super) authority: Authority,
    pub(super) snapshot: &'a Snapshot,
    pub(super) counts: &'a dyn Counts,
}

impl<'a> Proposer<'a> {
    /// Returns the planner of a round.
    pub(super) fn planner(snapshot: &'a Snapshot, counts: &'a dyn Counts) -> Self {
        Self {
            initiator: Initiator::Planner,
            authority: Authority::Broker,
            snapshot,
            counts,
        }
    }
}

impl Coordinator {
    /// Starts those proposals that the gate admits. Returns whether anything moves.
    pub(super) fn start(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        proposer: Proposer<'_>,
        proposals: Proposals,
    ) -> bool {
        let batches = self.admit(step.topics, group, proposer, proposals);
        for batch in &batches {
            let numbers = self.inner.with_hooks(step, group, |_, group| {
                if let Some(summary) = summary_of_layout(batch) {
                    group.notice(summary);
                }
                let decisions = batch.decisions.iter().cloned();
                Vec::from_iter(decisions.map(|decision| Control::record_decision(group, decision)))
            });
            let changes = || batch.decisions.iter().map(|decision| &decision.change);
            self.change_for(proposer.initiator, step, group, |elastic, group| {
                for change in changes() {
                    let first_records = |tp, scheme: &_| proposer.counts.first_records(tp, scheme);
                    elastic.ownership.note_first_records(group, change, first_records);
                }
                let mut rebalance = elastic.control.apply(group, &mut elastic.ownership, batch);
                for change in changes().filter(|_| proposer.initiator == Initiator::Operator) {
                    rebalance |= elastic.interrupt_receivers(group, change);
                }
                rebalance
            });
            self.inner.with_hooks(step, group, |elastic, group| {
                for (number, change) in numbers.into_iter().zip(changes()) {
                    elastic.ownership.track_handover(group, number, change);
                }
            });
            if proposer.initiator == Initiator::Takeover {
                self.note_revoked_for_takeover(step, group, &batch.moves);
            }
        }
        !batches.is_empty()
    }

    /// Returns the proposals that pass the gate, in the batches in which they begin.
    fn admit(
        &mut self,
        topics: &dyn Topics,
        group: &str,
        proposer: Proposer<'_>,
        proposals: Proposals,
    ) -> Vec<Permitted<Batch>> {
        let Proposer {
            authority, snapshot, ..
        } = proposer;
        let sources = self.sources(topics, group, snapshot);
        let occupancy = |tp| sources.occupancy(tp);
        match proposals {
            Proposals::Plan(decisions) => {
                let decisions = within_limits(decisions, occupancy);
                let control = &mut self.elastic_mut().control;
                let permitted = control.admit(group, snapshot, authority, decisions);
                control.note_admitted(group, snapshot, authority, &permitted);
                permitted.into_iter().map(Permitted::into_batch).collect()
            }
            Proposals::Layout { cause, parts } => {
                let parts = within_limits(parts, occupancy);
                let permitted = self
                    .elastic_mut()
                    .control
                    .admit(group, snapshot, authority, parts);
                let sources = self.sources(topics, group, snapshot);
                let batch = Permitted::join(cause, permitted, |one| sources.decision(cause, authority, one));
                Vec::from_iter(batch)
            }
        }
    }
}

/// Returns the line for the broker's log that names the members from which a layout takes something. The decision log
/// lacks its moves of whole partitions.
fn summary_of_layout(batch: &Batch) -> Option<String> {
    let purpose = match batch.cause {
        Cause::Deferral => "of the deferral",
        Cause::Tenants => "for loud, failing or braked keys",
        _ => return None,
    };
    let sources = BTreeSet::from_iter(batch.moves.iter().filter_map(|one| one.from.as_deref()));
    let names = Vec::from_iter(sources).join(", ");
    (!names.is_empty()).then(|| format!("the layout {purpose} takes slots or partitions from {names}"))
}
