//! Puts the questions together: picks out of the snapshot what an answer depends on, and keeps in mind what earlier answers
//! of the same plan have changed.

use std::collections::{BTreeMap, BTreeSet};

use super::cause::Cause;
use super::cut::{Weights, weigh};
use super::decision::{Change, Decision, How, WhyNot};
use super::grant;
use super::inputs::{
    BALANCE_ITEMS_MAX, BALANCE_MEMBERS_MAX, BalanceInputs, CANDIDATES_MAX, Candidate, DivideInputs,
    GrantInputs, IdleMember, Item, ItemTopic, Load, NEEDY_MAX, PartitionRef, RECEIVERS_MAX, Receiver,
    ReturnInputs,
};
use super::settings::Handover;
use super::snapshot::{DividedView, Loose, MemberId, MemberState, Reading, Snapshot, TopicView, Transit};
use super::split::{obstacle, refuses};
use super::thresholds::{by_time, goes_by_number, part_records};
use crate::ids::TopicId;
use crate::slots::SlotSet;
pub(super) use deal::Cuts;
pub(in crate::elastic) use in_flight::is_unresponsive;

mod candidates;
mod capacity;
mod cooldowns;
mod deal;
mod drift;
pub(super) mod even;
mod in_flight;
mod keepers;
mod merges;
mod standing;

/// A partition, for the planner.
pub(super) type Place = (TopicId, i32);

/// The snapshot, and what the plan so far does to it.
pub(super) struct Gather<'a> {
    snapshot: &'a Snapshot,
    /// Records that each member has to process, and how many shares and partitions it holds.
    loads: BTreeMap<&'a str, (u64, u32)>,
    /// Members that this plan has given something.
    served: BTreeSet<MemberId>,
    /// Partitions that this plan changes, or that wait to be counted.
    held: BTreeSet<Place>,
    /// Whole partitions that this plan has assigned.
    assigned: BTreeMap<Place, MemberId>,
    /// Members that this plan moves something from or to, and those at either end of a fence or of slots without an owner.
    moved: BTreeSet<MemberId>,
    /// Whether the speed of any member is known.
    has_speed: bool,
    /// Members whose pending slots are with an unresponsive member.
    kept_waiting: BTreeSet<&'a str>,
    /// How many slots of leavers this plan has given to each member of a standing split.
    inherited: BTreeMap<&'a str, usize>,
}

impl<'a> Gather<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let mut loads: BTreeMap<&str, (u64, u32)> = BTreeMap::new();
        let mut add = |member: &'a str, records: u64, items: u32| {
            let load = loads.entry(member).or_default();
            load.0 = load.0.saturating_add(records);
            load.1 = load.1.saturating_add(items);
        };
        let (mut kept_waiting, mut moved) = (BTreeSet::new(), BTreeSet::new());
        for (id, member) in &snapshot.members {
            let mut sources = member.progress.waits_for.iter();
            if sources.any(|source| is_unresponsive(snapshot, source)) {
                kept_waiting.insert(id.as_str());
            }
        }
        for partition in snapshot
            .topics
            .values()
            .flat_map(|topic| topic.partitions.values())
        {
            match &partition.reading {
                Reading::Plain(plain) => {
                    if let Some(holder) = &plain.holder {
                        add(holder, plain.remaining, 1);
                    }
                }
                Reading::Divided(divided) => {
                    for (member, share) in &divided.shares {
                        add(member, share.remaining, 1);
                    }
                    let is_late = |transit: &&Transit| is_unresponsive(snapshot, &transit.source);
                    moved.extend(divided.transits.iter().map(|transit| transit.source.clone()));
                    let late = divided.transits.iter().filter(is_late);
                    kept_waiting.extend(late.filter_map(|transit| transit.target.as_deref()));
                    let coming = divided.transits.iter().filter(|transit| !is_late(transit));
                    let coming = coming.map(|transit| (&transit.target, transit.remaining));
                    let promised = divided
                        .loose
                        .iter()
                        .map(|loose| (&loose.promised, loose.remaining));
                    for (target, remaining) in coming.chain(promised) {
                        if let Some(target) = target {
                            add(target, remaining, 0);
                            moved.insert(target.clone());
                        }
                    }
                }
            }
        }
        Self {
            snapshot,
            loads,
            served: BTreeSet::new(),
            held: BTreeSet::new(),
            assigned: BTreeMap::new(),
            moved,
            has_speed: snapshot.usual_record_s().is_some(),
            kept_waiting,
            inherited: BTreeMap::new(),
        }
    }

    /// Returns the decision for a change that its cause leaves no choice about.
    fn decision(&self, cause: Cause, change: Change) -> Decision {
        Decision::new(self.snapshot.now.wall_ms, cause, change, None)
    }

    /// Keeps a change in mind.
    pub(super) fn changed(&mut self, change: &Change) {
        for moved in &change.moves {
            self.held.insert((moved.of.topic, moved.of.partition));
            self.moved.extend(moved.from.iter().chain([&moved.to]).cloned());
            if moved.how == How::Assign {
                let place = (moved.of.topic, moved.of.partition);
                self.assigned.insert(place, moved.to.clone());
            }
        }
        let whole = change.moves.iter().any(|moved| moved.how == How::Assign);
        for share in &change.shares {
            let gained = change
                .moves
                .iter()
                .filter(|moved| moved.to == share.member)
                .count() as u32;
            let lost = change
                .moves
                .iter()
                .filter(|moved| moved.from.as_ref() == Some(&share.member))
                .count() as u32;
            if let Some((member, _)) = self.snapshot.members.get_key_value(&share.member) {
                let load = self.loads.entry(member).or_default();
                load.0 = load.0.saturating_add(share.after).saturating_sub(share.before);
                if whole {
                    load.1 = load.1.saturating_add(gained).saturating_sub(lost);
                }
            }
            if share.after > share.before {
                self.served.insert(share.member.clone());
            }
        }
    }

    /// Nobody else is to be served by this member's wait.
    pub(super) fn served(&mut self, member: &str) {
        self.served.insert(member.to_owned());
    }

    pub(super) fn hold(&mut self, place: Place) {
        self.held.insert(place);
    }

    pub(super) fn is_held(&self, place: Place) -> bool {
        self.held.contains(&place)
    }

    fn is_moved(&self, member: &str) -> bool {
        self.moved.contains(member)
    }

    fn load(&self, member: &str) -> (u64, u32) {
        self.loads.get(member).copied().unwrap_or_default()
    }

    fn age(&self, since_ms: u64) -> u64 {
        self.snapshot.now.mono_ms.saturating_sub(since_ms)
    }

    /// Members without work that nothing is on its way to, longest without it first.
    fn needy(&self) -> Vec<IdleMember> {
        let mut needy: Vec<IdleMember> = self
            .snapshot
            .members
            .iter()
            .filter(|(id, member)| member.is_needy() && self.load(id).0 == 0 && !self.served.contains(*id))
            .filter(|(id, member)| !self.is_in_a_move(member) && !self.is_keeper(id))
            .map(|(id, member)| IdleMember {
                id: id.clone(),
                drained: member.state == MemberState::Drained,
                for_ms: self.age(member.since_ms),
                arrivals: 0,
            })
            .collect();
        needy.sort_by(|a, b| b.for_ms.cmp(&a.for_ms).then_with(|| a.id.cmp(&b.id)));
        needy
    }

    pub(super) fn give_back(
        &self,
        topic: TopicId,
        view: &TopicView,
        partition: i32,
        transit: &Transit,
    ) -> ReturnInputs {
        let settings = &view.settings;
        // A source that has nothing left to do will commit nothing more, so that the last of its commits never has a successor
        // that would prove it.
        let source = self.snapshot.members.get(&transit.source);
        let done = source.filter(|source| source.is_needy());
        let is_silent = done.is_some_and(|source| self.age(source.since_ms) >= settings.split_cooldown_ms);
        let timeout_ms = if is_silent {
            settings.fence_timeout_ms.min(settings.split_cooldown_ms)
        } else {
            settings.fence_timeout_ms
        };
        ReturnInputs {
            of: of(topic, view, partition),
            slots: transit.slots.clone(),
            source: transit.source.clone(),
            target: transit.target.clone(),
            remaining: transit.remaining,
            for_ms: self.age(transit.since_ms),
            fence_timeout_ms: timeout_ms,
        }
    }

    pub(super) fn grant(
        &self,
        topic: TopicId,
        view: &TopicView,
        partition: i32,
        divided: &DividedView,
        loose: &Loose,
    ) -> GrantInputs {
        let takers = self.snapshot.members.iter();
        let takers = takers.filter(|(_, member)| member.takes() && member.may_share(topic));
        let mut receivers: Vec<Receiver> = takers
            .map(|(id, _)| Receiver {
                id: id.clone(),
                load: self.load(id).0,
                slots: divided.shares.get(id).map_or(0, |share| share.slots.len() as u32),
            })
            .collect();
        receivers.retain(|receiver| !self.has_other_role(&receiver.id, (topic, partition)));
        receivers.sort_by(|a, b| (a.load, a.slots, &a.id).cmp(&(b.load, b.slots, &b.id)));
        let slices_max = self.snapshot.limits.of((topic, partition), view).members_max();
        let has_room = sharers(divided) < slices_max;
        self.choose_receivers(&mut receivers, view.settings.handover, has_room);
        receivers.truncate(RECEIVERS_MAX);
        let mut inputs = GrantInputs {
            of: of(topic, view, partition),
            slots: loose.slots.clone(),
            remaining: loose.remaining,
            weights: None,
            for_ms: self.age(loose.since_ms),
            receivers,
            sharers: sharers(divided),
            slices_max,
            split_min_remaining: part_records(
                self.snapshot.median_record_us(),
                &view.settings,
                loose.remaining,
            ),
        };
        let sides = grant::takers(&inputs).len();
        if sides > 1 {
            inputs.weights = loose
                .counts
                .as_ref()
                .map(|counts| weigh(&loose.slots, counts, sides));
        }
        inputs
    }

    /// The next question about dividing; none: there is nobody to divide for.
    pub(super) fn divide(&self, snapshot: &Snapshot) -> Option<DivideInputs> {
        let mut needy = self.needy();
        needy.truncate(NEEDY_MAX);
        if needy.is_empty() {
            return None;
        }
        let all = self.holdings(|of| !self.held.contains(&of) && !self.is_kept(of));
        // A group that has read everything, each member its part, is not asked why nobody has work.
        if needy.iter().all(|needy| needy.drained) && all.first().is_none_or(|largest| largest.remaining == 0)
        {
            return None;
        }
        let mut candidates: Vec<Candidate> = Vec::new();
        let mut blocked = 0;
        for holding in &all {
            if candidates.len() == CANDIDATES_MAX {
                break;
            }
            let mut candidate = self.candidate(holding, &needy);
            if !self.goes_by_number(holding) {
                // It is dealt by capacity, and here only to name what stands in the way.
                if snapshot
                    .members
                    .get(holding.owner)
                    .is_some_and(|owner| owner.progress.is_behind && holding.remaining > 0)
                {
                    by_time(&mut candidate, &holding.view.settings);
                } else if matches!(obstacle(&candidate), None | Some(WhyNot::Cooldown { .. })) {
                    // Its owner keeps up, so no minimum and no cooldown decides.
                    continue;
                }
                let mut takers = std::mem::take(&mut candidate.takers);
                takers.retain(|(at, is_new)| {
                    needy
                        .get(usize::from(*at))
                        .is_some_and(|one| refuses(&candidate, one, *is_new))
                });
                candidate.takers = takers;
            }
            if candidate.takers.is_empty() {
                continue;
            }
            // Shares that cannot be divided are there to be named; they must not crowd out one that can.
            if candidate.is_stalled || obstacle(&candidate).is_some() {
                blocked += 1;
                if blocked > CANDIDATES_MAX / 2 {
                    continue;
                }
            }
            candidates.push(candidate);
        }
        Some(DivideInputs {
            paused: snapshot.paused,
            more_candidates: all.len().saturating_sub(candidates.len()) as u32,
            needy,
            candidates,
            victim: None,
        })
    }

    fn goes_by_number(&self, holding: &candidates::Holding<'_>) -> bool {
        let owner = self.snapshot.members.get(holding.owner);
        // A split that exists goes on without a speed too.
        let has_no_speed = |owner: &super::MemberView| {
            // A stalled member cannot revoke, and may only be in a callback.
            !self.has_speed
                || (owner.progress.is_stalled && holding.view.settings.handover == Handover::Seamless)
        };
        owner.is_some_and(|owner| {
            goes_by_number(&holding.view.settings, owner) || (holding.share.is_some() && has_no_speed(owner))
        })
    }

    /// Weighs the victim: what a release can move, or, if the owner gives everything up, all of it.
    pub(super) fn weigh(
        &self,
        snapshot: &Snapshot,
        inputs: &DivideInputs,
        number: usize,
        how: How,
        sides: usize,
    ) -> Option<Weights> {
        let candidate = inputs.candidates.get(number)?;
        let topic = snapshot.topics.get(&candidate.of.topic)?;
        match &topic.partitions.get(&candidate.of.partition)?.reading {
            Reading::Plain(plain) => {
                let counts = plain.counts.as_ref()?;
                Some(weigh(&SlotSet::all(), counts, sides))
            }
            Reading::Divided(divided) => {
                let share = divided.shares.get(&candidate.owner)?;
                let counts = share.counts.as_ref()?;
                Some(match how {
                    How::Release => weigh(&share.slots, &counts.movable, sides),
                    _ => weigh(&share.slots, &counts.movable.plus(&counts.handed_out), sides),
                })
            }
        }
    }
}

fn of(topic: TopicId, view: &TopicView, partition: i32) -> PartitionRef {
    PartitionRef {
        topic,
        name: view.name.clone(),
        partition,
    }
}

/// How many members share a partition, those that slots are on their way to included.
fn sharers(divided: &DividedView) -> u32 {
    let mut members = sharing(divided);
    members.extend(&divided.receivers);
    members.len() as u32
}

/// Those members.
pub(super) fn sharing(divided: &DividedView) -> BTreeSet<&MemberId> {
    let holders = divided.shares.keys();
    let coming = divided
        .transits
        .iter()
        .filter_map(|transit| transit.target.as_ref());
    let promised = divided.loose.iter().filter_map(|loose| loose.promised.as_ref());
    holders.chain(coming).chain(promised).collect()
}
