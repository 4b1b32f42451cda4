//! What a deferral needs of a group's planning while its layout stands in for the planner.

use super::{Control, GroupPlanning};
use crate::elastic::Snapshot;
use crate::elastic::delivery::{Delivery, QuietLimits};
use crate::elastic::gate::{Permitted, Proposal};
use crate::group::model::TopicPartition;

impl Control {
    /// Forgets all that the planner has learned of a group, which does not hold for this layout nor after it. The budgets
    /// stay. A slice with a boundary is no quiet partition, so it limits no queue.
    pub(crate) fn set_planner_aside(
        &mut self,
        group: &str,
        delivery: &mut Delivery,
        boundaries: &[TopicPartition],
    ) {
        let state = self.group_mut(group);
        let before = std::mem::take(state);
        *state = GroupPlanning {
            next_round_ms: before.next_round_ms,
            repeats: before.repeats,
            gate: before.gate,
            revocations: before.revocations,
            ..GroupPlanning::default()
        };
        let limits = QuietLimits {
            backlogs: boundaries.iter().copied().collect(),
            ..QuietLimits::default()
        };
        delivery.set_quiet_limits(group, limits);
    }

    /// Returns those proposals of a deferral that may begin now.
    pub(crate) fn admit_for_deferral<P: Proposal>(
        &mut self,
        group: &str,
        snapshot: &Snapshot,
        proposals: Vec<P>,
    ) -> Vec<Permitted<P>> {
        self.group_mut(group).gate.admit(snapshot, proposals)
    }

    /// Permits a proposal that follows from an operator's request, and keeps it out of the budgets.
    pub(crate) fn exempt_for_deferral<P: Proposal>(
        &mut self,
        group: &str,
        snapshot: &Snapshot,
        proposal: P,
    ) -> Permitted<P> {
        let interruptions = proposal.interruptions(snapshot);
        let budgets = &mut self.group_mut(group).gate.budgets;
        budgets.exempt_members(interruptions.iter().map(|it| it.from));
        Permitted::for_operator(proposal)
    }
}
