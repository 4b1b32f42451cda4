//! The plan: asks the questions in order, and keeps in mind what the answers change.

use super::cause::Cause;
use super::decide;
use super::decision::{Decision, Outcome, Refusal};
use super::gather::{Cuts, Gather};
use super::inputs::{DivideInputs, Inputs};
use super::snapshot::{DividedView, Eligibility, MemberId, Reading, Snapshot, TopicView};
use super::split;
use super::thresholds::part_records;
use crate::ids::TopicId;

/// Most questions about whole partitions in one plan.
const BALANCE_ROUNDS_MAX: usize = 64;

/// What to do about a group now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The changes, to be made in this order.
    pub decisions: Vec<Decision>,
    /// Why members without work, or slots without a holder, get nothing.
    pub refusals: Vec<Refusal>,
    /// What has to be counted before more can be decided. Count, and plan again at once.
    pub uncounted: Vec<Uncounted>,
    /// How many members would have something to do, if they were there: for whoever starts and stops them. Hot keys are not
    /// looked for.
    pub useful_members: u32,
}

/// Records that have to be counted by slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Uncounted {
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: i32,
    /// Whose share, or plain partition; none: the loose slots.
    pub member: Option<MemberId>,
}

/// Plans for one group: a pure function of the snapshot.
pub fn plan(snapshot: &Snapshot) -> Plan {
    let mut planning = Planning {
        gather: Gather::new(snapshot),
        at_ms: snapshot.now.wall_ms,
        plan: Plan {
            useful_members: useful_members(snapshot),
            ..Plan::default()
        },
    };
    planning.give_back(snapshot);
    planning.give_away(snapshot);
    planning.merge_excess(snapshot);
    for place in &snapshot.memory.roles.backlogs {
        planning.adopt(planning.gather.relieve_keepers(*place));
    }
    planning.place(snapshot);
    planning.cut(Cause::Load, planning.gather.deal_by_capacity());
    planning.divide(snapshot);
    if !snapshot.paused {
        planning.cut(Cause::Standing, planning.gather.deal_standing());
        planning.keep_together(snapshot);
    }
    planning.calm_down(snapshot);
    planning.adopt(planning.gather.move_quiet(&planning.plan.decisions));
    planning.plan
}

struct Planning<'a> {
    gather: Gather<'a>,
    at_ms: i64,
    plan: Plan,
}

impl<'a> Planning<'a> {
    /// Asks a question about the members' load.
    fn ask(&mut self, inputs: Inputs) -> Outcome {
        self.ask_for(Cause::Load, inputs)
    }

    /// Asks; a change is noted, and its effect on loads and partitions kept in mind.
    fn ask_for(&mut self, cause: Cause, inputs: Inputs) -> Outcome {
        let outcome = decide(&inputs);
        if let Outcome::Change(change) = &outcome {
            self.adopt([Decision::new(self.at_ms, cause, change.clone(), Some(inputs))]);
        }
        outcome
    }

    /// Adds decisions to the plan, and keeps their effect in mind.
    fn adopt(&mut self, decisions: impl IntoIterator<Item = Decision>) {
        for decision in decisions {
            self.gather.changed(&decision.change);
            self.plan.decisions.push(decision);
        }
    }

    fn refuse(&mut self, outcome: Outcome, inputs: Inputs) {
        if let Outcome::Refused { why_not, about } = outcome {
            let at_ms = self.at_ms;
            self.plan.refusals.push(Refusal {
                at_ms,
                why_not,
                about,
                inputs,
            });
        }
    }

    /// Returns the split partitions that do not wait for a revocation.
    fn decidable<'s>(&self, snapshot: &'s Snapshot) -> Vec<(TopicId, &'s TopicView, i32, &'s DividedView)> {
        divided(snapshot)
            .filter(|(topic, _, partition, _)| !self.gather.awaits_revocation((*topic, *partition)))
            .collect()
    }

    /// Slots whose fence does not open go back.
    fn give_back(&mut self, snapshot: &Snapshot) {
        for (topic, view, partition, divided) in self.decidable(snapshot) {
            for transit in &divided.transits {
                if snapshot.members.contains_key(&transit.source) {
                    let inputs = self.gather.give_back(topic, view, partition, transit);
                    self.ask(Inputs::Return(Box::new(inputs)));
                }
            }
        }
    }

    /// Slots without a holder are given away.
    fn give_away(&mut self, snapshot: &Snapshot) {
        for (topic, view, partition, divided) in self.decidable(snapshot) {
            for loose in &divided.loose {
                if self.gather.is_promised((topic, partition), loose) {
                    continue;
                }
                let offer = self.gather.grant(topic, view, partition, divided, loose);
                for offer in self.gather.inherit(offer, divided) {
                    let inputs = Inputs::Grant(Box::new(offer));
                    match self.ask(inputs.clone()) {
                        Outcome::Uncounted(_) => self.count(topic, partition, None),
                        outcome => self.refuse(outcome, inputs),
                    }
                }
            }
        }
    }

    /// Merges slices until no more members share a partition than `elastic.slices.max` allows.
    fn merge_excess(&mut self, snapshot: &Snapshot) {
        for (topic, view, partition, split) in self.decidable(snapshot) {
            if !self.gather.is_held((topic, partition)) {
                self.adopt(self.gather.excess_merges((topic, partition), view, split));
            }
        }
    }

    /// Whole partitions are placed.
    fn place(&mut self, snapshot: &Snapshot) {
        for _ in 0..BALANCE_ROUNDS_MAX {
            let Some(inputs) = self.gather.balance(snapshot) else {
                return;
            };
            if !matches!(self.ask(Inputs::Balance(Box::new(inputs))), Outcome::Change(_)) {
                return;
            }
        }
    }

    /// Makes the cuts of a deal, or asks for its counts.
    fn cut(&mut self, cause: Cause, cuts: Cuts) {
        for inputs in cuts.questions {
            self.ask_for(cause, Inputs::Divide(Box::new(inputs)));
        }
        for (topic, partition) in cuts.uncounted {
            self.gather.hold((topic, partition));
            self.count(topic, partition, None);
        }
    }

    /// Deals the slots of partitions whose slices have drifted apart.
    fn keep_together(&mut self, snapshot: &'a Snapshot) {
        for (topic, view, partition, split) in self.decidable(snapshot) {
            self.cut(
                Cause::Load,
                self.gather.deal_by_speed((topic, partition), view, split),
            );
        }
    }

    /// Shares are divided for members without work: step (a) of the operation, and on, until nobody is without work or
    /// nothing can be divided.
    fn divide(&mut self, snapshot: &Snapshot) {
        loop {
            let Some(mut inputs) = self.gather.divide(snapshot) else {
                return;
            };
            let mut choice = split::choose(&inputs).ok();
            if let Some(first) = &choice
                && self.gather.add_finishing(&mut inputs, first.victim)
            {
                choice = split::choose(&inputs).ok();
            }
            if let Some(choice) = choice {
                let sides = choice.served.len() + 1;
                inputs.victim = self
                    .gather
                    .weigh(snapshot, &inputs, choice.victim, choice.how, sides);
                self.serve(&inputs, &choice.served);
                if inputs.victim.is_none() {
                    self.count_candidate(&inputs, choice.victim);
                    continue;
                }
            } else {
                let doubtful = self.gather.underestimated(&inputs);
                if !doubtful.is_empty() {
                    return self.plan.uncounted.extend(doubtful);
                }
            }
            let asked = Inputs::Divide(Box::new(inputs));
            match self.ask(asked.clone()) {
                Outcome::Change(_) => {}
                outcome => return self.refuse(outcome, asked),
            }
        }
    }

    fn serve(&mut self, inputs: &DivideInputs, served: &[usize]) {
        for needy in served.iter().filter_map(|at| inputs.needy.get(*at)) {
            self.gather.served(&needy.id);
        }
    }

    fn count_candidate(&mut self, inputs: &DivideInputs, number: usize) {
        if let Some(candidate) = inputs.candidates.get(number) {
            let of = (candidate.of.topic, candidate.of.partition);
            self.gather.hold(of);
            self.count(of.0, of.1, Some(candidate.owner.clone()));
        }
    }

    fn count(&mut self, topic: TopicId, partition: i32, member: Option<MemberId>) {
        self.plan.uncounted.push(Uncounted {
            topic,
            partition,
            member,
        });
    }

    /// Quiet partitions flow together, and become plain.
    fn calm_down(&mut self, snapshot: &Snapshot) {
        for (topic, view, partition, divided) in divided(snapshot) {
            let is_moving = view
                .partitions
                .get(&partition)
                .is_some_and(|one| one.awaits_yield);
            if is_moving || self.gather.is_held((topic, partition)) {
                continue;
            }
            self.adopt(self.gather.fold(topic, view, partition, divided));
        }
    }
}

/// All divided partitions, in order.
fn divided(snapshot: &Snapshot) -> impl Iterator<Item = (TopicId, &TopicView, i32, &DividedView)> {
    snapshot.topics.iter().flat_map(|(topic, view)| {
        view.partitions
            .iter()
            .filter_map(move |(number, partition)| match &partition.reading {
                Reading::Divided(divided) => Some((*topic, view, *number, divided)),
                Reading::Plain(_) => None,
            })
    })
}

/// One member for each partition with something to read, and more where more parts would be worth dividing.
fn useful_members(snapshot: &Snapshot) -> u32 {
    let mut useful = 0u32;
    let record_us = snapshot.median_record_us();
    for (topic, view) in &snapshot.topics {
        let blocked = snapshot
            .members
            .values()
            .any(|member| member.topics.contains(topic) && member.eligibility != Eligibility::Yes);
        let whole = blocked || snapshot.limits.of_topic(*topic, view).has_to_end();
        for (number, partition) in &view.partitions {
            // A split that ends for a change of the order is followed by one in the new order.
            let whole = whole || snapshot.limits.of((*topic, *number), view).needs_one_member();
            let parts =
                partition.remaining() / part_records(record_us, &view.settings, partition.remaining());
            let parts = u32::try_from(parts)
                .unwrap_or(u32::MAX)
                .min(view.settings.slices_max);
            let readers = if whole { 1 } else { parts.max(1) };
            useful = useful.saturating_add(if partition.remaining() > 0 { readers } else { 0 });
        }
    }
    useful.max(1)
}
