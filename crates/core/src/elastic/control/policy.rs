//! Which policy distributes a group's slots, and which requests of an operator that excludes.

use super::{Control, GroupPlanning};
use crate::elastic::delivery::{Delivery, QuietLimits};
use crate::group::model::TopicPartition;

/// What distributes the slots of a group. It follows from the group's state, and is never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// The planner, by the members' load.
    ByLoad,
    /// The requests of a drill. The planner only keeps records flowing.
    Drill,
    /// The even layout, with keepers for the records beyond a boundary.
    Deferral,
    /// The even layout, with keepers for the keys that are neither loud nor braked.
    Tenants,
}

/// A request of an operator that not every policy can follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdminRequest {
    /// `group split`, `group merge` or `group plan`.
    Move,
    /// `group drill`.
    Drill,
    /// `group defer`.
    Defer,
    /// The suspension of a key, topic or partition, or the limit of a key.
    BrakePart,
}

impl Policy {
    /// Returns why this policy rejects a request, as a clause.
    #[expect(
        clippy::match_same_arms,
        reason = "a table, in which a new policy has to face each request"
    )]
    pub(crate) fn objection(self, request: AdminRequest) -> Option<&'static str> {
        use AdminRequest::{BrakePart, Defer, Drill, Move};
        match (self, request) {
            (Self::ByLoad, Move | Drill | Defer | BrakePart) => None,
            (Self::Drill, Move | Drill) => None,
            (Self::Drill, Defer) => Some("a drill is running in it"),
            (Self::Drill, BrakePart) => Some("a drill is running in the group"),
            (Self::Deferral, Defer) => None,
            (Self::Deferral, Move | Drill | BrakePart) => {
                Some("the group defers a backlog; wait until that has ended")
            }
            (Self::Tenants, Defer | BrakePart) => None,
            (Self::Tenants, Move | Drill) => {
                Some("the group keeps loud or failing keys apart; wait until they have caught up")
            }
        }
    }
}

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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_policy_rejects_exactly_the_requests_that_would_work_against_it() {
        use AdminRequest::{BrakePart, Defer, Drill, Move};
        for (policy, rejected) in [
            (Policy::ByLoad, &[][..]),
            (Policy::Drill, &[Defer, BrakePart]),
            (Policy::Deferral, &[Move, Drill, BrakePart]),
            (Policy::Tenants, &[Move, Drill]),
        ] {
            for request in [Move, Drill, Defer, BrakePart] {
                let is_rejected = policy.objection(request).is_some();
                assert_eq!(is_rejected, rejected.contains(&request), "{policy:?} {request:?}");
            }
        }
    }
}
