//! The stages of a move that has been proposed: the gate, the decision log, and `ownership`.
//!
//! `coordinator::proposals` calls them in that order.

use super::Control;
use crate::elastic::gate::{Authority, Batch, Interrupts, Permitted};
use crate::elastic::ownership::Ownership;
use crate::elastic::{Decision, How, Kind, Snapshot};
use crate::group::GroupChange;
use crate::group::hooks::Rebalance;
use crate::group::model::GroupEdit;

impl Control {
    /// Returns those proposals that may begin now.
    pub(crate) fn admit<P: Interrupts>(
        &mut self,
        group: &str,
        snapshot: &Snapshot,
        authority: Authority,
        proposals: Vec<P>,
    ) -> Vec<Permitted<P>> {
        self.group_mut(group).gate.admit(snapshot, authority, proposals)
    }

    /// Shows the admitted decisions of a plan to the parts that learn from them, or that would undo an operator's.
    pub(crate) fn note_admitted(
        &mut self,
        group: &str,
        snapshot: &Snapshot,
        authority: Authority,
        permitted: &[Permitted<Decision>],
    ) {
        let state = self.group_mut(group);
        let admitted = Vec::from_iter(permitted.iter().map(|decision| &**decision));
        if authority == Authority::Operator {
            for decision in admitted {
                if matches!(decision.change.kind, Kind::Split | Kind::Steal) {
                    state.keepers.overridden();
                }
                state.split_check.overridden();
            }
            return;
        }
        state.prices.decided(snapshot, &admitted);
        state.moved_keys.decided(snapshot, &admitted);
        state.standing.decided(snapshot, &admitted);
        let is_for_keepers = admitted.iter().any(|decision| decision.cause.is_for_keepers());
        if is_for_keepers && !snapshot.memory.roles.keepers.is_empty() {
            state.keepers.moved();
            state.standing.moved_for_keepers();
        }
        state.split_check.decided(snapshot, &admitted);
    }

    /// Adds a decision to the decision log. Returns its id.
    pub(crate) fn record_decision(group: &mut GroupEdit<'_, '_>, decision: Decision) -> u64 {
        group.notice(decision.sentence());
        let number = group.model().decisions().next_number(decision.at_ms);
        let decision = decision.for_data_format(group.topics().data_format());
        group.record(GroupChange::Decided {
            group: group.id.to_owned(),
            decision: Box::new(decision),
        });
        number
    }

    /// Starts a batch of moves, and the cooldowns that follow from it.
    pub(crate) fn apply(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        batch: &Permitted<Batch>,
    ) -> Rebalance {
        let now_ms = group.now().mono_ms;
        let state = self.group_mut(group.id);
        let mut kinds = batch.decisions.iter().map(|decision| decision.change.kind);
        let is_split = kinds.any(|kind| matches!(kind, Kind::Split | Kind::Steal | Kind::Isolate));
        for one in &batch.moves {
            if is_split {
                state.split_ms.insert(one.of.topic, now_ms);
            }
            if one.how == How::Assign {
                state.balanced_ms = Some(now_ms);
            }
        }
        for one in batch.moves.iter().filter(|one| one.how == How::Grant) {
            let tp = (one.of.topic, one.of.partition);
            // Otherwise members that keep leaving would prolong the time of a receiver that has paused.
            if ownership
                .grants()
                .main_receiver(group.id, tp, &one.slots)
                .is_some()
            {
                self.splits.get_or_default(group.id, tp).granted_ms = now_ms;
            }
        }
        ownership.apply_batch(group, batch)
    }
}
