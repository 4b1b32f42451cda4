//! A split on request that deals slots evenly by their number, and so needs no backlog.

use super::{Gather, Place};
use crate::elastic::planner::cut::weigh;
use crate::elastic::planner::{
    Cause, Decision, DivideInputs, IdleMember, Inputs, NEEDY_MAX, Outcome, Plan, Reading, Refusal,
    SlotCounts, Snapshot, decide,
};
use crate::slots::SlotSet;

/// Plans to deal the slice of `source` among all members. Without a source, it deals the partition's widest slice
/// among its owner and the members that have none. The plan is empty if there is no such slice or member.
pub(in crate::elastic) fn split_evenly(
    snapshot: &Snapshot,
    place: Place,
    source: Option<&str>,
    cause: Cause,
) -> Plan {
    let mut plan = Plan::default();
    let Some(inputs) = Gather::new(snapshot).even_parts(place, source) else {
        return plan;
    };
    let inputs = Inputs::Divide(Box::new(inputs));
    let at_ms = snapshot.now.wall_ms;
    match decide(&inputs) {
        // The slice is too narrow to cut.
        Outcome::Change(change) if change.shares.len() < 2 => {}
        Outcome::Change(change) => plan
            .decisions
            .push(Decision::new(at_ms, cause, change, Some(inputs))),
        Outcome::Refused { why_not, about } => plan.refusals.push(Refusal {
            at_ms,
            why_not,
            about,
            inputs,
        }),
        // The inputs have their weights.
        Outcome::Uncounted(_) => {}
    }
    plan
}

impl Gather<'_> {
    fn even_parts(&self, place: Place, source: Option<&str>) -> Option<DivideInputs> {
        let mut holdings = self.holdings(|of| of == place);
        holdings.retain(|holding| source.is_none_or(|source| holding.owner == source));
        let widest = holdings
            .iter()
            .max_by_key(|holding| holding.share.map(|slice| slice.slots.len()))?;
        let (slots, holders) = match &widest.view.partitions.get(&place.1)?.reading {
            Reading::Plain(_) => (SlotSet::all(), [].into()),
            Reading::Divided(split) => (widest.share?.slots.clone(), super::sharing(split)),
        };
        let receivers = self.snapshot.members.iter().filter(|(id, member)| {
            let is_wanted = *id != widest.owner && (source.is_some() || !holders.contains(id));
            is_wanted
                && self.snapshot.memory.roles.allows(id, place)
                && member.takes()
                && member.topics.contains(&place.0)
        });
        let needy = Vec::from_iter(receivers.take(NEEDY_MAX).map(|(id, _)| IdleMember {
            id: id.clone(),
            drained: false,
            for_ms: 0,
            arrivals: 0,
        }));
        let mut candidate = self.without_backlog(widest, &needy);
        candidate.rules.cooldown_ms = 0;
        (!needy.is_empty()).then(|| DivideInputs {
            paused: false,
            victim: Some(weigh(&slots, &SlotCounts::none(), needy.len() + 1)),
            needy,
            candidates: vec![candidate],
            more_candidates: 0,
        })
    }
}
