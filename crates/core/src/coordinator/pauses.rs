//! Which moves wait for a member that may have paused. `elastic::pauses` has the rules.

use super::Coordinator;
use crate::elastic::Elastic;
use crate::group::hooks::Rebalance;
use crate::group::model::GroupEdit;
use crate::group::step::Step;
use crate::group::{Order, Topics};
use crate::ids::Now;

/// The source of a move. Only those of the planner wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Initiator {
    Planner,
    Operator,
    /// A plan that waited for a takeover. No member has a partition then, so none can have paused one.
    Takeover,
    /// The layout at the end of a switchover. No member has anything to revoke, and the caller raises the group epoch.
    Switchover,
}

impl Initiator {
    pub(super) fn of(order: Order) -> Self {
        match order {
            Order::Plan => Self::Planner,
            Order::Split(_) | Order::Merge(_) => Self::Operator,
        }
    }
}

impl Coordinator {
    /// Returns whether a member with partitions has neither fetched nor committed for longer than is usual for it.
    pub fn has_gone_silent(&self, now: Now, topics: &dyn Topics, group: &str, member_id: &str) -> bool {
        let group = self.model().view(group);
        self.elastic()
            .silent_since_ms(group, topics, member_id, now.mono_ms)
            .is_some()
    }

    /// Does [`Self::change`], and notes whether the members may hear of it later.
    pub(super) fn change_for(
        &mut self,
        initiator: Initiator,
        step: &mut Step<'_>,
        group: &str,
        call: impl FnOnce(&mut Elastic, &mut GroupEdit<'_, '_>) -> Rebalance,
    ) {
        self.change(step, group, |elastic, group| {
            let rebalance = call(elastic, group);
            if rebalance == Rebalance::Needed && initiator == Initiator::Planner {
                elastic.postponed.planned(group.view());
            }
            Rebalance::needed_if(rebalance == Rebalance::Needed && initiator != Initiator::Switchover)
        });
    }
}
