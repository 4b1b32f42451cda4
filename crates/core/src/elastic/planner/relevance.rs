//! Which refusals belong in a group's history. An idle member beside healthy partitions is refused all day.

use super::decision::{Refusal, WhyNot};
use super::inputs::{Candidate, Inputs};
use super::snapshot::{MemberView, Reading, Snapshot};
use super::thresholds::goes_by_number;

impl Refusal {
    /// Returns whether records wait because of it: their partition is behind, or their slots have no owner.
    pub(crate) fn concerns_backlog(&self, snapshot: &Snapshot) -> bool {
        let inputs = match &self.inputs {
            Inputs::Divide(inputs) => inputs,
            Inputs::Grant(inputs) => return inputs.remaining > 0,
            _ => return true,
        };
        let mut behind = inputs
            .candidates
            .iter()
            .filter(|candidate| is_behind(snapshot, candidate, &self.why_not));
        if let Some((partition, owner)) = &self.about {
            return behind.any(|candidate| candidate.of == *partition && candidate.owner == *owner);
        }
        let could_get_help = |owner: &MemberView| {
            let mut idle = inputs
                .needy
                .iter()
                .filter_map(|idle| snapshot.members.get(&idle.id));
            idle.any(|idle| !idle.topics.is_disjoint(&owner.topics))
        };
        let mut owners = snapshot.members.values().filter(|member| !member.is_needy());
        behind.next().is_some() || owners.any(|owner| owner.progress.is_behind && could_get_help(owner))
    }
}

fn is_behind(snapshot: &Snapshot, candidate: &Candidate, why_not: &WhyNot) -> bool {
    let Some(owner) = snapshot.members.get(&candidate.owner) else {
        return false;
    };
    // What excludes a member can also keep its commits from showing its speed.
    let may_be_unmeasured = matches!(
        why_not,
        WhyNot::Excluded { .. } | WhyNot::Ineligible { .. } | WhyNot::NeverCommits
    );
    let Some(topic) = snapshot.topics.get(&candidate.of.topic) else {
        return false;
    };
    let reading = topic
        .partitions
        .get(&candidate.of.partition)
        .map(|partition| &partition.reading);
    if matches!(reading, Some(Reading::Plain(unsplit)) if unsplit.without_position) {
        return may_be_unmeasured;
    }
    let has_enough_records = (may_be_unmeasured || goes_by_number(&topic.settings, owner))
        && candidate.remaining >= topic.settings.split_min_remaining;
    candidate.remaining > 0 && (owner.progress.is_behind || candidate.is_stalled || has_enough_records)
}
