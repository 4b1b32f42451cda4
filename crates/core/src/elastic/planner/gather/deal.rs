//! Cuts holdings so that members need the same time.
//!
//! One *level* says how much each member above it gives, and how much each one below it takes. All cuts of a plan aim
//! at that level, so that one revocation of each member reaches it. An owner that cannot revoke at the moment still
//! counts, so that the members which it needs are not given to others. `capacity` and `drift` say who takes part.

use std::collections::{BTreeMap, BTreeSet};

use super::candidates::Holding;
use super::{Gather, Place, is_unresponsive};
use crate::elastic::planner::decision::{Change, Outcome};
use crate::elastic::planner::inputs::{DivideInputs, IdleMember, NEEDY_MAX};
use crate::elastic::planner::load::Capacity;
use crate::elastic::planner::settings::Handover;
use crate::elastic::planner::snapshot::{MemberId, MemberState, MemberView, Reading};
use crate::elastic::planner::split;
use crate::elastic::planner::thresholds::by_time;
use crate::limits::SPLIT_WORK_MS;

/// A move must shorten its owner's time by this part of the level. The rest is left to a later one, which knows more.
const GAIN_OF_LEVEL: f64 = 0.2;

/// The bounds of that, in seconds.
const GAIN_MIN_S: f64 = 2.0;
const GAIN_MAX_S: f64 = 40.0;

/// It must also gain so many times the price of the last move.
pub(super) const PRICE_FACTOR: f64 = 3.0;

/// A member takes more seconds of work than this from one partition only. A client does not read its partitions in
/// step, so one of its slices would fall behind.
pub(super) const LONG_S: f64 = 240.0;

/// What a deal has come to.
#[derive(Default)]
pub(in crate::elastic::planner) struct Cuts {
    pub(in crate::elastic::planner) questions: Vec<DivideInputs>,
    /// The partitions to count. While there are any, no cut is made.
    pub(in crate::elastic::planner) uncounted: BTreeSet<Place>,
}

/// One member in the deal.
pub(super) struct Seat<'a> {
    pub(super) member: &'a MemberView,
    pub(super) capacity: Capacity,
    /// The seconds that it needs, with what this plan moves.
    pub(super) time_s: f64,
    pub(super) may_take: bool,
    /// What it could give, the largest last, each with its records and those that will arrive.
    pub(super) holdings: Vec<(Holding<'a>, f64)>,
    /// It has to wait before it gives anything.
    pub(super) waits: bool,
}

impl Seat<'_> {
    /// Returns the records that it has time for up to a level; negative above that.
    fn room(&self, level_s: f64) -> f64 {
        (level_s - self.time_s) / self.capacity.record_s
    }
}

/// What the cuts of a plan do to one partition.
#[derive(Default)]
struct Planned<'a> {
    takers: BTreeSet<&'a MemberId>,
    slice_ids: u32,
}

pub(super) struct Deal<'g, 'a> {
    pub(super) gather: &'g Gather<'a>,
    pub(super) seats: BTreeMap<&'a MemberId, Seat<'a>>,
    /// The partitions whose slices each member has, and that may have more records than it seems.
    pub(super) estimated: BTreeMap<&'a MemberId, Vec<Place>>,
    /// Whether all members above the level give once one does. Otherwise as few as possible are interrupted.
    pub(super) is_complete: bool,
    planned: BTreeMap<Place, Planned<'a>>,
    pub(super) cuts: Cuts,
}

impl<'g, 'a> Deal<'g, 'a> {
    pub(super) fn new(gather: &'g Gather<'a>) -> Self {
        Self {
            gather,
            seats: BTreeMap::new(),
            estimated: BTreeMap::new(),
            is_complete: false,
            planned: BTreeMap::new(),
            cuts: Cuts::default(),
        }
    }

    /// Returns the seconds by which a move must shorten the time of this owner.
    fn gain_s(&self, owner: &Seat<'_>, level_s: f64) -> f64 {
        let price_s = self
            .gather
            .price_s(owner.holdings.last().map(|(holding, _)| holding));
        (level_s * GAIN_OF_LEVEL)
            .clamp(GAIN_MIN_S, GAIN_MAX_S)
            .max(price_s * PRICE_FACTOR)
    }

    /// Returns the time at which what members can give equals what others can take.
    pub(super) fn level_s(&self) -> f64 {
        let surplus = |level_s: f64| -> f64 {
            let each = self.seats.values().map(|seat| match seat.room(level_s) {
                room if room > 0.0 => {
                    if seat.may_take {
                        room
                    } else {
                        0.0
                    }
                }
                room => room.max(-seat.holdings.iter().map(|(_, records)| records).sum::<f64>()),
            });
            each.sum()
        };
        let mut low = 0.0;
        let mut high = self.seats.values().map(|seat| seat.time_s).fold(0.0, f64::max);
        for _ in 0..40 {
            let middle = f64::midpoint(low, high);
            if surplus(middle) < 0.0 {
                low = middle;
            } else {
                high = middle;
            }
        }
        high
    }

    /// Cuts the holdings of the member with the longest time, one after the other.
    pub(super) fn run(mut self) -> Cuts {
        let mut giving: Option<&MemberId> = None;
        loop {
            let givers = self.seats.iter().filter(|(_, seat)| !seat.holdings.is_empty());
            let Some((&id, seat)) = givers.max_by(|a, b| a.1.time_s.total_cmp(&b.1.time_s)) else {
                break;
            };
            let level_s = self.level_s();
            let mut gain_s = self.gain_s(seat, level_s);
            if self.is_complete && giving.is_some() {
                // The takers are interrupted anyway.
                gain_s /= 3.0;
            }
            // Its revocation is paid for by the first cut.
            let needed_s = if giving == Some(id) { gain_s / 2.0 } else { gain_s };
            if seat.time_s - level_s < needed_s {
                break;
            }
            let largest = self.seats.get_mut(id).and_then(|seat| seat.holdings.pop());
            if largest.is_some_and(|(holding, records)| self.cut(holding, records, level_s, gain_s)) {
                giving = Some(id);
            } else if self.is_complete && giving.is_none() {
                // While the last slice stays behind, as with a hot key, no other needs to catch up.
                break;
            }
        }
        if !self.cuts.uncounted.is_empty() {
            self.cuts.questions.clear();
        }
        self.cuts
    }

    /// Chooses who takes how many of a holding's `records`, the member with most room first.
    fn takers(&self, holding: &Holding<'a>, records: f64, level_s: f64) -> Vec<(&'a MemberId, f64)> {
        let Some(owner) = self.seats.get(holding.owner) else {
            return Vec::new();
        };
        let settings = &holding.view.settings;
        // Under a threshold that is set, members without work are served by the number of records, and those with a
        // backlog when they are done.
        let by_number = |seat: &Seat<'_>| match seat.member.state {
            _ if settings.adaptive.split_records => false,
            MemberState::Idle => true,
            MemberState::Drained => !settings.adaptive.steal_records,
            _ => seat.capacity.backlog_s() * 1e3 >= SPLIT_WORK_MS as f64,
        };
        // Waiting for a second stalled member gains nothing.
        let is_stalled = is_unresponsive(self.gather.snapshot, holding.owner);
        let open = self
            .seats
            .iter()
            .filter(|(id, _)| !(is_stalled && self.gather.is_kept_waiting(id)));
        let open = open.filter(|(id, seat)| {
            **id != holding.owner && seat.may_take && seat.member.may_share(holding.topic) && !by_number(seat)
        });
        let mut open: Vec<_> = open.filter(|(_, seat)| seat.room(level_s) >= 0.5).collect();
        open.sort_by(|a, b| a.1.time_s.total_cmp(&b.1.time_s));
        let mut sharers: BTreeSet<&MemberId> = match holding
            .view
            .partitions
            .get(&holding.partition)
            .map(|view| &view.reading)
        {
            Some(Reading::Divided(split)) => super::sharing(split),
            _ => [holding.owner].into(),
        };
        sharers.extend(
            self.planned
                .get(&holding.place())
                .iter()
                .flat_map(|planned| &planned.takers),
        );
        let mut left = records.min(-owner.room(level_s));
        let mut takers = Vec::new();
        for (&id, seat) in open {
            let part = seat.room(level_s).min(left);
            // A crumb is not worth an assignment.
            let crumb_s = if self.has_own_takers(holding, level_s) {
                (level_s - seat.time_s) / 3.0
            } else {
                (level_s * GAIN_OF_LEVEL).min(GAIN_MAX_S) / 3.0
            };
            let is_crumb = part < (crumb_s / seat.capacity.record_s).min(records / 2.0);
            if takers.len() == NEEDY_MAX || (is_crumb && !takers.is_empty()) {
                break;
            }
            if sharers.len() < settings.slices_max as usize || sharers.contains(id) {
                sharers.insert(id);
                takers.push((id, part));
                left -= part;
            }
        }
        // What no other member can take is left to these too.
        if self.has_own_takers(holding, level_s) || left > 0.0 {
            self.even_out(owner, &mut takers, records);
        }
        takers
    }

    /// Returns whether the takers of a holding take no other in this plan.
    fn has_own_takers(&self, holding: &Holding<'_>, level_s: f64) -> bool {
        // In a standing split an owner has a slice of every partition, which may be more than there are takers.
        let has_more_slices = self.gather.snapshot.settings.is_standing
            && self
                .seats
                .get(holding.owner)
                .is_some_and(|owner| !owner.holdings.is_empty());
        !self.is_complete && ((holding.share.is_some() && !has_more_slices) || level_s > LONG_S)
    }

    /// Sets the parts of the takers so that they and the owner need the same time, as far as `records` go.
    fn even_out(&self, owner: &Seat<'_>, takers: &mut [(&MemberId, f64)], records: f64) {
        let seats = || {
            takers
                .iter()
                .filter_map(|(id, _)| self.seats.get(id))
                .chain([owner])
        };
        let per_s: f64 = seats().map(|seat| 1.0 / seat.capacity.record_s).sum();
        let level_s = seats()
            .map(|seat| seat.time_s / seat.capacity.record_s)
            .sum::<f64>()
            / per_s;
        let scale = (records / -owner.room(level_s)).min(1.0);
        for (id, part) in takers {
            *part = self
                .seats
                .get(id)
                .map_or(0.0, |seat| seat.room(level_s).max(0.0) * scale);
        }
    }

    /// Cuts a holding if that pays. Returns whether it did.
    fn cut(&mut self, holding: Holding<'a>, records: f64, level_s: f64, gain_s: f64) -> bool {
        let takers = self.takers(&holding, records, level_s);
        let Some(owner) = self.seats.get(holding.owner).filter(|_| !takers.is_empty()) else {
            return false;
        };
        let settings = &holding.view.settings;
        // Revocations are independent of each other, but without budgets the cooldown lies between any two splits.
        let takes_turns = settings.handover == Handover::Seamless || !settings.is_budgeted;
        let is_early = takers.iter().any(|(id, _)| self.gather.takes_in_ms(id) > 0);
        if owner.waits || is_early || (takes_turns && self.planned.contains_key(&holding.place())) {
            self.shift(holding.owner, &takers);
            self.seats
                .retain(|id, _| takers.iter().all(|(taker, _)| taker != id));
            return false;
        }
        // A hot key cannot be split, but it can go to a faster member.
        let done_s = |id: &MemberId| {
            self.seats
                .get(id)
                .map_or(f64::MAX, |seat| seat.time_s + records * seat.capacity.record_s)
        };
        let is_faster = |id: &MemberId| {
            self.seats
                .get(id)
                .is_some_and(|seat| seat.capacity.record_s < owner.capacity.record_s)
        };
        let whole = takers
            .iter()
            .filter(|(id, _)| is_faster(id))
            .map(|(id, _)| (*id, records))
            .min_by(|a, b| done_s(a.0).total_cmp(&done_s(b.0)));
        let moved = self
            .try_cut(&holding, records, &takers, gain_s)
            .or_else(|| self.try_cut(&holding, records, whole.as_slice(), 2.0 * gain_s))
            .or_else(|| self.isolate_hot_key(&holding, records, &takers));
        let Some(moved) = moved else {
            return false;
        };
        let planned = self.planned.entry(holding.place()).or_default();
        planned.takers.extend(moved.iter().map(|(id, _)| *id));
        planned.slice_ids += moved.len() as u32 + 1;
        self.shift(holding.owner, &moved);
        if self.has_own_takers(&holding, level_s) {
            self.seats
                .retain(|id, _| moved.iter().all(|(taker, _)| taker != id));
        }
        true
    }

    /// Plans one cut, or the count that it needs. Returns what each taker gets, or `None` if it does not pay.
    fn try_cut(
        &mut self,
        holding: &Holding<'a>,
        records: f64,
        takers: &[(&'a MemberId, f64)],
        gain_s: f64,
    ) -> Option<Vec<(&'a MemberId, f64)>> {
        if !self.pays(holding.owner, takers, records, gain_s) {
            return None;
        }
        let mut inputs = self.question(holding, records, takers);
        let choice = split::choose(&inputs).ok()?;
        let involved = takers.iter().map(|(id, _)| *id).chain([holding.owner]);
        self.cuts
            .uncounted
            .extend(involved.filter_map(|id| self.estimated.get(id)).flatten());
        let sides = choice.served.len() + 1;
        inputs.victim = self
            .gather
            .weigh(self.gather.snapshot, &inputs, 0, choice.how, sides);
        let Some(change) = decide(&mut inputs) else {
            self.cuts.uncounted.insert(holding.place());
            return Some(takers.to_vec());
        };
        let moved = self.moved(&change, records);
        let pinned = &self.gather.snapshot.memory.pinned;
        let mut given = change.moves.iter().filter(|one| one.to != *holding.owner);
        let is_pinned = given.any(|one| {
            pinned
                .iter()
                .any(|(place, slot)| *place == holding.place() && one.slots.contains(*slot))
        });
        if is_pinned || !self.pays(holding.owner, &moved, records, gain_s) {
            return None;
        }
        self.cuts.questions.push(inputs);
        Some(moved)
    }

    /// Plans a cut that leaves the owner its hot key and nothing else. That pays for any number of other records,
    /// since they would wait for that key's backlog.
    fn isolate_hot_key(
        &mut self,
        holding: &Holding<'a>,
        records: f64,
        takers: &[(&'a MemberId, f64)],
    ) -> Option<Vec<(&'a MemberId, f64)>> {
        let mut inputs = self.question(holding, records, takers);
        let how = split::choose(&inputs).ok()?.how;
        inputs.victim = self
            .gather
            .weigh(self.gather.snapshot, &inputs, 0, how, takers.len() + 1);
        let hot = inputs.victim.as_ref()?.hot_key()?;
        let wait_s = hot.records as f64 * self.seats.get(holding.owner)?.capacity.record_s;
        // The largest part gets the largest atom, and the owner wins a tie.
        inputs.candidates.first_mut()?.arrivals = inputs.needy.iter().map(|taker| taker.arrivals).max()?;
        let Outcome::Change(change) = split::decide(&inputs) else {
            return None;
        };
        let moved = self.moved(&change, records);
        if wait_s < GAIN_MAX_S || !self.pays(holding.owner, &moved, records, 0.0) {
            return None;
        }
        self.cuts.questions.push(inputs);
        Some(moved)
    }

    fn question(&self, holding: &Holding<'a>, records: f64, takers: &[(&MemberId, f64)]) -> DivideInputs {
        // In hundredths, since a slow member's part may be less than a record.
        let scaled = |part: f64| (part * 100.0).round() as u64;
        let needy = takers.iter().filter_map(|(id, part)| {
            let member = self.seats.get(id)?.member;
            Some(IdleMember {
                id: (*id).clone(),
                drained: member.state != MemberState::Idle,
                for_ms: if member.is_needy() {
                    self.gather.age(member.since_ms)
                } else {
                    0
                },
                arrivals: scaled(*part).max(1),
            })
        });
        let needy: Vec<IdleMember> = needy.collect();
        let mut candidate = self.gather.candidate(holding, &needy);
        candidate.arrivals = scaled(records - takers.iter().map(|(_, part)| part).sum::<f64>());
        candidate.facts.in_transit = false;
        candidate.hottest = candidate
            .hottest
            .filter(|hot| hot.others > 0 && candidate.slots > 1);
        let planned = self.planned.get(&holding.place());
        candidate.ids_left = candidate
            .ids_left
            .saturating_sub(planned.map_or(0, |planned| planned.slice_ids));
        by_time(&mut candidate, &holding.view.settings);
        DivideInputs {
            paused: false,
            needy,
            candidates: vec![candidate],
            more_candidates: 0,
            victim: None,
        }
    }

    /// Returns how many of a holding's `records` each receiver of a change gets.
    fn moved(&self, change: &Change, records: f64) -> Vec<(&'a MemberId, f64)> {
        let before = change.shares.first().map_or(0, |owner| owner.before).max(1) as f64;
        let receivers = change.shares.iter().skip(1).filter_map(|share| {
            let (id, _) = self.seats.get_key_value(&share.member)?;
            Some((*id, records * share.after as f64 / before))
        });
        receivers.collect()
    }

    /// Returns whether a cut ends the backlog sooner by enough. Hot keys can keep it from that.
    fn pays(&self, owner: &MemberId, moved: &[(&MemberId, f64)], records: f64, gain_s: f64) -> bool {
        let Some(owner) = self.seats.get(owner) else {
            return false;
        };
        let gain_s = gain_s.min(records * owner.capacity.record_s) / 2.0;
        let is_sooner = |(id, part): &(&MemberId, f64)| {
            self.seats
                .get(id)
                .is_some_and(|seat| seat.time_s + part * seat.capacity.record_s <= owner.time_s - gain_s)
        };
        let given: f64 = moved.iter().map(|(_, part)| part).sum();
        given > 0.0 && given * owner.capacity.record_s >= gain_s && moved.iter().all(is_sooner)
    }

    fn shift(&mut self, owner: &MemberId, moved: &[(&MemberId, f64)]) {
        let given: f64 = moved.iter().map(|(_, part)| part).sum();
        for (id, records) in moved.iter().copied().chain([(owner, -given)]) {
            if let Some(seat) = self.seats.get_mut(id) {
                seat.time_s += records * seat.capacity.record_s;
                // A member either gives or takes in one plan.
                if id == owner {
                    seat.may_take = false;
                } else {
                    seat.holdings.clear();
                }
            }
        }
    }
}

/// Returns the change that a cut makes, or `None` if its records are not counted.
///
/// An owner that loses a hot key keeps nothing. Otherwise it may be left the slot of its last record, which is that key.
fn decide(inputs: &mut DivideInputs) -> Option<Change> {
    let Outcome::Change(change) = split::decide(inputs) else {
        return None;
    };
    let hot = inputs.victim.as_ref()?.hot_key();
    let owner = inputs.candidates.first_mut()?;
    let kept = change.moves.iter().find(|one| one.to == owner.owner);
    if owner.arrivals > 0
        && kept
            .zip(hot)
            .is_some_and(|(kept, hot)| !kept.slots.contains(hot.slot))
    {
        owner.arrivals = 0;
        return decide(inputs);
    }
    Some(change)
}
