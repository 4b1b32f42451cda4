//! The requests of a drill; see [`crate::elastic::drill`].

use super::Coordinator;
use super::pauses::Initiator;
use super::proposals::{Proposals, Proposer};
use crate::elastic::control::AdminRequest;
use crate::elastic::gate::Authority;
use crate::group::Uncounted;
use crate::group::elastic::{DrillAction, DrillReport};
use crate::group::step::Step;
use crate::group::{Effects, Topics};
use crate::ids::Now;

impl Coordinator {
    /// Returns why an action of a drill is not possible in a group, as a sentence.
    pub(crate) fn drill_obstacle(&self, group: &str, action: DrillAction<'_>) -> Option<String> {
        let view = self.model().view(group);
        match action {
            DrillAction::Begin { .. } if view.consumer().is_none() => Some(format!(
                "there is no group {group:?} whose partitions the broker assigns"
            )),
            DrillAction::Begin { .. } if view.brakes().is_suspended => {
                Some("an operator has suspended the group; run `anabranch group continue` first".to_owned())
            }
            DrillAction::Begin { .. } if view.brakes().needs_broker() => {
                Some("a key, topic or partition of the group has a brake; lift that first".to_owned())
            }
            DrillAction::Begin { .. }
                if let Some(why) = self.policy(group).objection(AdminRequest::Drill) =>
            {
                Some(why.to_owned())
            }
            DrillAction::Begin { .. } if view.state.is_some_and(|state| state.paused) => {
                Some("an operator has paused the group; run `anabranch group resume` first".to_owned())
            }
            DrillAction::Hold(id) | DrillAction::HandOver(id) if view.member(id).is_none() => {
                Some(format!("the group has no member {id:?}"))
            }
            DrillAction::FailCommits if view.has_transactional_slices() => {
                Some("the group commits in transactions, which a drill does not fail".to_owned())
            }
            _ => None,
        }
    }

    /// Carries out an action. `topics` must have the settings of the drill.
    pub(crate) fn drill(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        action: DrillAction<'_>,
    ) -> (DrillReport, Effects) {
        let mut step = Step::new(now, topics);
        if matches!(action, DrillAction::Begin { .. }) {
            // A search that is under way could still find a loud key, and a group has one policy at a time.
            self.elastic_mut().tenants.forget_group(group);
        }
        self.change(&mut step, group, |elastic, group| elastic.drill(group, action));
        if let DrillAction::HandOver(member_id) = action
            && let Some(snapshot) = self.snapshot_for(Initiator::Operator, &mut step, group, &Uncounted)
        {
            let decisions = self.inner.with_hooks(&mut step, group, |elastic, group| {
                elastic.plan_hand_over(group, snapshot.clone(), member_id)
            });
            let proposer = Proposer {
                initiator: Initiator::Operator,
                authority: Authority::Operator,
                snapshot: &snapshot,
                counts: &Uncounted,
            };
            self.start(&mut step, group, proposer, Proposals::Plan(decisions));
        }
        let (model, elastic) = self.inner.parts_mut();
        (elastic.review_drill(model.view(group)), step.effects)
    }

    pub(crate) fn forget_drill(&mut self, group: &str) {
        self.elastic_mut().drills.remove(group);
    }
}
