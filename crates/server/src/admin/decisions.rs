//! Decisions as documents of the administration API.

use anabranch_core::elastic::{self, Change, Entry, Inputs, StoredEntry};
use anabranch_core::group::Ordered;
use anabranch_core::queues::{self, Blocked, Why};

use super::model::{Decision, Decisions, Move, Verdict};
use super::view::runs;
use super::visibility::Visibility;
use crate::broker::{Broker, Core};

/// A decision where the core keeps it.
enum Kept<'a> {
    /// Of a group: its id, and how often it was said again since.
    Group(&'a str, &'a StoredEntry, u64),
    /// Of the queues of a topic, with its name.
    Queues(&'a str, u64, &'a queues::Decision),
}

impl Kept<'_> {
    fn seq(&self) -> u64 {
        match self {
            Self::Group(_, stored, _) => stored.number(),
            Self::Queues(_, number, _) => *number,
        }
    }

    /// Returns whether all topics that the decision is about are visible.
    fn is_visible(&self, visible: &Visibility) -> bool {
        match self {
            Self::Group(_, stored, _) => match &*stored.decode() {
                Entry::Decided(decision) => shows_decision(visible, decision),
                Entry::Refused { refusal, .. } => shows_refusal(visible, refusal),
            },
            Self::Queues(topic, ..) => visible.topic(topic),
        }
    }

    fn to_document(&self, core: &Core, visible: &Visibility) -> Decision {
        match self {
            Self::Group(id, stored, again) => match &*stored.decode() {
                Entry::Decided(decision) => {
                    let settled = core.node().groups().settled(id, stored.number());
                    Decision {
                        result: settled.map(|settled| settled.ended.code().to_owned()),
                        handover_ms: settled.map(|settled| settled.handover_ms),
                        ..decided(id, stored.number(), decision)
                    }
                }
                Entry::Refused { refusal, times, .. } => visible.redacted(
                    core.node(),
                    refused(id, stored.number(), refusal, times.saturating_add(*again)),
                ),
            },
            Self::Queues(topic, number, decision) => queue_decision(topic, *number, decision, visible),
        }
    }
}

fn shows_decision(visible: &Visibility, decision: &elastic::Decision) -> bool {
    decision
        .change
        .moves
        .iter()
        .all(|one| visible.topic(&one.of.name))
}

fn shows_refusal(visible: &Visibility, refusal: &elastic::Refusal) -> bool {
    let place = match &refusal.inputs {
        Inputs::Slow(inputs) => Some(&inputs.offer.of),
        Inputs::Grant(inputs) => Some(&inputs.of),
        _ => refusal.about.as_ref().map(|(place, _)| place),
    };
    place.is_none_or(|place| visible.topic(&place.name))
}

/// Returns the visible part of what the planner made of an admin request.
pub(super) fn of_request(core: &Core, visible: &Visibility, group: &str, ordered: &Ordered) -> Decisions {
    let decisions = ordered
        .decisions
        .iter()
        .filter(|one| shows_decision(visible, one));
    let refusals = ordered.refusals.iter().filter(|one| shows_refusal(visible, one));
    let refusals = refusals.map(|one| visible.redacted(core.node(), refused(group, 0, one, 1)));
    Decisions {
        decisions: decisions
            .map(|one| decided(group, 0, one))
            .chain(refusals)
            .collect(),
        next: None,
    }
}

/// Returns the visible decisions and refusals about a group, also if only its history is left.
pub(super) fn of_group(core: &Core, visible: &Visibility, group: &str) -> Vec<Decision> {
    let entries = core.node().groups().stored_decisions(group);
    let kept = entries.map(|(stored, again)| Kept::Group(group, stored, again));
    kept.filter(|kept| kept.is_visible(visible))
        .map(|kept| kept.to_document(core, visible))
        .collect()
}

/// What was decided about the queues of a topic.
pub(super) fn of_queues(core: &Core, visible: &Visibility, topic: &str) -> Vec<Decision> {
    let all = kept_of_queues(core).filter(|kept| matches!(kept, Kept::Queues(name, ..) if *name == topic));
    all.map(|kept| kept.to_document(core, visible)).collect()
}

fn kept_of_queues(core: &Core) -> impl Iterator<Item = Kept<'_>> {
    let state = core.node().state();
    let named = state.queue_logs().iter().filter_map(move |(id, log)| {
        let name = state.topic_by_id(*id)?.name.as_str();
        Some((name, log))
    });
    named.flat_map(|(name, log)| {
        let entries = log.entries();
        entries.map(move |(number, decision)| Kept::Queues(name, number, decision))
    })
}

/// The decisions behind `after`, of one group or of all, in the order in which they were taken. Only those that are
/// answered are made into documents: the logs of many groups have a hundred thousand.
pub(super) fn list(
    broker: &Broker,
    visible: &Visibility,
    group: Option<&str>,
    after: Option<u64>,
    limit: usize,
) -> Decisions {
    let decisions: Vec<Decision> = broker.with(|core| {
        let core = &*core;
        let groups = core.node().groups();
        let wanted = groups
            .groups_with_decisions()
            .filter(|id| group.is_none_or(|group| group == *id) && visible.group(id));
        let of_groups = wanted.flat_map(|id| {
            let entries = groups.stored_decisions(id);
            entries.map(move |(stored, again)| Kept::Group(id, stored, again))
        });
        let of_queues = kept_of_queues(core).filter(|kept| match kept {
            Kept::Queues(_, _, decision) => {
                group.is_none_or(|group| group == decision.why.group().unwrap_or_default())
            }
            Kept::Group(..) => true,
        });
        let numbered = of_groups.chain(of_queues).map(|kept| (kept.seq(), kept));
        let mut found: Vec<(u64, Kept<'_>)> = numbered
            .filter(|(seq, _)| after.is_none_or(|after| *seq > after))
            .collect();
        found.sort_by_key(|(seq, _)| *seq);
        // Without a place to go on from, the newest are wanted; else those that follow it.
        let shown = found.into_iter().filter(|(_, kept)| kept.is_visible(visible));
        let mut found: Vec<_> = match after {
            None => shown.rev().take(limit).collect(),
            Some(_) => shown.take(limit).collect(),
        };
        found.sort_by_key(|(seq, _)| *seq);
        found
            .iter()
            .map(|(_, kept)| kept.to_document(core, visible))
            .collect()
    });
    let next = decisions.last().map(|decision| decision.seq).or(after);
    Decisions {
        decisions,
        next: Some(next.unwrap_or(0)),
    }
}

/// A decision about the queues of a topic as a document.
fn queue_decision(topic: &str, number: u64, decision: &queues::Decision, visible: &Visibility) -> Decision {
    let mut decision = decision.clone();
    let shown_group = decision
        .why
        .group()
        .filter(|id| visible.group(id))
        .unwrap_or_default()
        .to_owned();
    if let Why::LargestGroup { group, .. }
    | Why::Unread(Blocked { group, .. })
    | Why::Forced(Some(Blocked { group, .. })) = &mut decision.why
    {
        *group = visible.group_id(group);
    }
    let counts = |(write, read): (u32, u32)| {
        vec![
            ("write".to_owned(), u64::from(write)),
            ("read".to_owned(), u64::from(read)),
        ]
    };
    Decision {
        seq: number,
        time_ms: decision.at_ms,
        group: shown_group,
        topic: topic.to_owned(),
        partition: -1,
        kind: decision.kind.code().to_owned(),
        outcome: Verdict::Decided,
        reason: decision.why.code().to_owned(),
        cause: None,
        text: decision.sentence(),
        from: None,
        to: Vec::new(),
        slots: 0,
        moves: Vec::new(),
        before: counts(decision.before),
        after: counts(decision.after),
        result: None,
        handover_ms: None,
        count: 1,
    }
}

/// A decision as a document.
fn decided(group: &str, number: u64, decision: &elastic::Decision) -> Decision {
    let change: &Change = &decision.change;
    let place = change.moves.first().map(|one| &one.of);
    let mut to: Vec<String> = change.moves.iter().map(|one| one.to.clone()).collect();
    to.sort_unstable();
    to.dedup();
    let moved = change
        .moves
        .iter()
        .filter(|one| one.from.as_ref() != Some(&one.to));
    let before = change
        .shares
        .iter()
        .map(|share| (share.member.clone(), share.before));
    let after = change
        .shares
        .iter()
        .map(|share| (share.member.clone(), share.after));
    Decision {
        seq: number,
        time_ms: decision.at_ms,
        group: group.to_owned(),
        topic: place.map_or_else(String::new, |place| place.name.clone()),
        partition: place.map_or(-1, |place| place.partition),
        kind: change.kind.code().to_owned(),
        outcome: Verdict::Decided,
        reason: change.why.code().to_owned(),
        cause: Some(decision.cause.code().to_owned()),
        text: decision.sentence(),
        from: change.moves.iter().find_map(|one| one.from.clone()),
        to,
        slots: moved.map(|one| one.slots.len() as u32).sum(),
        moves: change.moves.iter().map(one_move).collect(),
        before: before.collect(),
        after: after.collect(),
        result: None,
        handover_ms: None,
        count: 1,
    }
}

fn one_move(one: &elastic::Move) -> Move {
    Move {
        topic: one.of.name.clone(),
        partition: one.of.partition,
        from: one.from.clone(),
        to: one.to.clone(),
        slot_runs: runs(&one.slots),
    }
}

/// A refusal as a document.
fn refused(group: &str, number: u64, refusal: &elastic::Refusal, times: u64) -> Decision {
    let place = refusal.about.as_ref();
    Decision {
        seq: number,
        time_ms: refusal.at_ms,
        group: group.to_owned(),
        topic: place.map_or_else(String::new, |(place, _)| place.name.clone()),
        partition: place.map_or(-1, |(place, _)| place.partition),
        kind: "none".to_owned(),
        outcome: Verdict::Refused,
        reason: refusal.why_not.code().to_owned(),
        cause: None,
        text: refusal.sentence(),
        from: place.map(|(_, owner)| owner.clone()),
        to: Vec::new(),
        slots: 0,
        moves: Vec::new(),
        before: Vec::new(),
        after: Vec::new(),
        result: None,
        handover_ms: None,
        count: times,
    }
}
