//! Deals backlogs by capacity, so that all members will be done at the same time.
//!
//! A member's *time* is what its backlog and the records that arrive meanwhile take it. One *level* for the whole group
//! says how much each member above it gives, and how much each one below it takes. All cuts of a plan aim at that level.
//! An owner that cannot revoke at the moment still counts, so that the members which it needs are not given to others.

use std::collections::{BTreeMap, BTreeSet};

use super::candidates::Holding;
use super::{Gather, Place, is_unresponsive};
use crate::elastic::planner::decision::{Change, Outcome, WhyNot};
use crate::elastic::planner::inputs::{DivideInputs, IdleMember, NEEDY_MAX};
use crate::elastic::planner::load::Capacity;
use crate::elastic::planner::plan::Uncounted;
use crate::elastic::planner::settings::{Handover, Mode};
use crate::elastic::planner::snapshot::{MemberId, MemberState, MemberView, Reading, ShareView};
use crate::elastic::planner::split::{self, obstacle};
use crate::elastic::planner::thresholds::{RECORDS_MIN, by_time, handover_ms};
use crate::limits::{LOAD_HORIZON_MS, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

/// A move must shorten its owner's time by this part of the level. The rest is left to a later one, which knows more.
const GAIN_OF_LEVEL: f64 = 0.2;

/// And by so many seconds.
const GAIN_MIN_S: f64 = 2.0;

/// A member is slow if its records take so many times as long as usual.
const SLOW_FACTOR: f64 = 1.5;

/// Members that join less than so many milliseconds apart are served by one cut, for up to [`SPLIT_WORK_MS`].
const JOINS_APART_MS: u64 = 1_000;

/// One member in the deal.
struct Seat<'a> {
    member: &'a MemberView,
    capacity: Capacity,
    /// The seconds that it needs, with what this plan moves.
    time_s: f64,
    may_take: bool,
    /// What it could give, the largest last, each with its records and those that will arrive.
    holdings: Vec<(Holding<'a>, f64)>,
    /// It has to wait before it gives anything.
    waits: bool,
}

impl Seat<'_> {
    /// Returns the records that it has time for up to a level; negative above that.
    fn room(&self, level_s: f64) -> f64 {
        (level_s - self.time_s) / self.capacity.record_s
    }
}

struct Deal<'g, 'a> {
    gather: &'g Gather<'a>,
    usual_s: f64,
    seats: BTreeMap<&'a MemberId, Seat<'a>>,
    /// The partitions that are cut. Each changes once in a plan.
    changed: BTreeSet<Place>,
    /// The partitions whose slices each member has, and that may have more records than it seems.
    estimated: BTreeMap<&'a MemberId, Vec<Place>>,
    cuts: Vec<DivideInputs>,
    uncounted: BTreeSet<Place>,
}

impl<'a> Gather<'a> {
    /// Returns the cuts to make, or else the records to count first.
    pub(in crate::elastic::planner) fn deal_by_capacity(&self) -> (Vec<DivideInputs>, Vec<Uncounted>) {
        let usual_s = self.snapshot.usual_record_s();
        let Some(mut deal) = usual_s
            .filter(|_| !self.snapshot.paused && !self.are_members_joining())
            .map(|usual_s| Deal::new(self, usual_s))
        else {
            return Default::default();
        };
        deal.run();
        if deal.uncounted.is_empty() {
            return (deal.cuts, Vec::new());
        }
        let uncounted = deal.uncounted.into_iter().map(|(topic, partition)| Uncounted {
            topic,
            partition,
            member: None,
        });
        (Vec::new(), uncounted.collect())
    }

    fn are_members_joining(&self) -> bool {
        let idle = self
            .snapshot
            .members
            .values()
            .filter(|member| member.state == MemberState::Idle);
        let ages = || idle.clone().map(|member| self.age(member.since_ms));
        ages().any(|ms| ms < JOINS_APART_MS)
            && !ages().any(|ms| (SPLIT_WORK_MS..2 * SPLIT_WORK_MS).contains(&ms))
    }

    /// Returns whether a member can get slots without being disturbed in a pause, a stall or another move.
    fn may_be_dealt(&self, id: &MemberId, member: &MemberView) -> bool {
        let snapshot = self.snapshot;
        let working = || {
            snapshot
                .members
                .values()
                .filter(|one| one.progress.is_behind)
                .count() as u64
        };
        let is_in_vain = snapshot
            .downstream_limit
            .is_some_and(|limit| !member.progress.is_behind && working() >= limit);
        member.could_take_work()
            && !is_in_vain
            && !is_unresponsive(snapshot, id)
            && (member.is_needy() || snapshot.unrevocable.keys().all(|(holder, _, _)| holder != id))
    }
}

impl<'g, 'a> Deal<'g, 'a> {
    fn new(gather: &'g Gather<'a>, usual_s: f64) -> Self {
        let snapshot = gather.snapshot;
        let mut deal = Self {
            gather,
            usual_s,
            seats: BTreeMap::new(),
            changed: BTreeSet::new(),
            estimated: BTreeMap::new(),
            cuts: Vec::new(),
            uncounted: BTreeSet::new(),
        };
        // The records of a member that is in a move are not where they will be.
        let settled = snapshot
            .members
            .iter()
            .filter(|(id, member)| member.takes() && !gather.is_in_a_move(member) && !gather.is_moved(id));
        for (id, member) in settled {
            let capacity = member.capacity(usual_s, gather.load(id).0);
            let seat = Seat {
                member,
                capacity,
                time_s: 0.0,
                may_take: gather.may_be_dealt(id, member),
                holdings: Vec::new(),
                waits: false,
            };
            deal.seats.insert(id, seat);
        }
        if deal.seats.values().all(|seat| !seat.may_take) {
            deal.seats.clear();
        }
        let horizon_s = deal.horizon_s();
        for seat in deal.seats.values_mut() {
            let start_s = handover_ms(snapshot, seat.member) as f64 / 1e3;
            seat.time_s = seat.capacity.backlog_s().max(start_s) + seat.capacity.busy() * horizon_s;
        }
        for holding in gather.holdings(|place| !gather.is_held(place)) {
            deal.add_holding(holding, horizon_s);
        }
        for seat in deal.seats.values_mut() {
            seat.holdings.sort_by(|a, b| a.1.total_cmp(&b.1));
        }
        deal
    }

    /// Returns for how many seconds arrivals count: until the group could have caught up, within bounds.
    fn horizon_s(&self) -> f64 {
        let capacities = || self.seats.values().map(|seat| seat.capacity);
        let spare_per_s: f64 = capacities().map(|one| (1.0 - one.busy()) / one.record_s).sum();
        let backlog: f64 = capacities().map(|one| one.backlog).sum();
        let usual_s = LOAD_HORIZON_MS as f64 / 1e3;
        (backlog / spare_per_s.max(f64::MIN_POSITIVE)).clamp(usual_s / 2.0, usual_s * 2.0)
    }

    fn add_holding(&mut self, holding: Holding<'a>, horizon_s: f64) {
        let (gather, place) = (self.gather, (holding.topic, holding.partition));
        let has_needy = self
            .seats
            .values()
            .any(|seat| seat.may_take && seat.member.is_needy());
        let Some(seat) = self.seats.get_mut(holding.owner) else {
            return;
        };
        let (capacity, progress) = (seat.capacity, &seat.member.progress);
        let unknown = holding.share.map_or(0, |slice| slice.underestimate_max);
        if unknown as f64 * capacity.record_s * 1e3 >= SPLIT_WORK_MS as f64 {
            self.estimated.entry(holding.owner).or_default().push(place);
            // With few keys, a few slots have all of a backlog.
            self.uncounted.extend(has_needy.then_some(place));
        }
        // A split that exists has been paid for. A first one has to be worth more.
        let is_splitting = holding
            .view
            .divided_ms
            .is_some_and(|at_ms| gather.age(at_ms) < LOAD_HORIZON_MS);
        let least_ms = match holding.share.is_some() || (progress.is_behind && is_splitting) {
            true => SPLIT_WORK_MS.max(2 * handover_ms(gather.snapshot, seat.member)),
            false => SPLIT_FIRST_WORK_MS,
        };
        let is_short =
            capacity.backlog_s() * 1e3 < least_ms as f64 || gather.load(holding.owner).0 < RECORDS_MIN;
        if is_short || holding.view.settings.mode != Mode::Slices || progress.unwatched_records != Some(0) {
            return;
        }
        let mut candidate = gather.candidate(&holding, &[]);
        // A hot key cannot be split, but it can leave a slow member.
        candidate
            .hottest
            .take_if(|_| capacity.record_s > self.usual_s * SLOW_FACTOR);
        let is_waiting = gather
            .snapshot
            .unrevocable
            .contains_key(&(holding.owner.clone(), place.0, place.1));
        // Members are kept free for an owner only at first. It may have paused, or read a retry topic.
        let is_new = holding.share.is_some() || gather.age(seat.member.since_ms) < LOAD_HORIZON_MS;
        let waits = match obstacle(&candidate) {
            _ if candidate.is_stalled && !(candidate.plain && progress.is_behind) => return,
            None if holding.share.is_some() || progress.is_behind => false,
            None if is_new => true,
            Some(WhyNot::Cooldown { .. }) => true,
            Some(WhyNot::Ineligible { .. }) if is_waiting && is_new => true,
            // Revocations are independent of each other.
            Some(WhyNot::InTransit) => {
                holding.share.is_none() || holding.view.settings.handover != Handover::Revoke
            }
            _ => return,
        };
        seat.waits |= waits
            && (holding.remaining.saturating_mul(2) >= gather.load(holding.owner).0 || !progress.is_behind);
        if waits && !seat.waits {
            return;
        }
        let steady_per_min = gather
            .snapshot
            .traffic
            .get(&place)
            .map_or(0, |traffic| traffic.steady_per_min);
        let share = holding.share.map_or(1.0, ShareView::share_of_arrivals);
        let unprocessed = capacity.backlog / gather.load(holding.owner).0.max(1) as f64;
        let records =
            holding.remaining as f64 * unprocessed + steady_per_min as f64 / 60.0 * share * horizon_s;
        seat.holdings.push((holding, records));
    }

    /// Returns the time at which what members can give equals what others can take.
    fn level_s(&self) -> f64 {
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
        let (mut low, mut high) = (
            0.0,
            self.seats.values().map(|seat| seat.time_s).fold(0.0, f64::max),
        );
        for _ in 0..30 {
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
    fn run(&mut self) {
        let mut giving: Option<&MemberId> = None;
        loop {
            let givers = self.seats.iter().filter(|(_, seat)| !seat.holdings.is_empty());
            let Some((&id, seat)) = givers.max_by(|a, b| a.1.time_s.total_cmp(&b.1.time_s)) else {
                return;
            };
            let level_s = self.level_s();
            let gain_s = (level_s * GAIN_OF_LEVEL).max(GAIN_MIN_S);
            // Its revocation is paid for by the first cut.
            let needed_s = if giving == Some(id) { gain_s / 2.0 } else { gain_s };
            if seat.time_s - level_s < needed_s {
                return;
            }
            let Some(seat) = self.seats.get_mut(id) else {
                return;
            };
            let Some((holding, records)) = seat.holdings.pop() else {
                return;
            };
            if self.cut(holding, records, level_s, gain_s) {
                giving = Some(id);
            }
        }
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
        let mut left = records.min(-owner.room(level_s));
        let mut takers = Vec::new();
        for (&id, seat) in open {
            let part = seat.room(level_s).min(left);
            // A crumb is not worth an assignment.
            let is_crumb = part * seat.capacity.record_s
                < (level_s * GAIN_OF_LEVEL / 3.0).min(records * seat.capacity.record_s / 2.0);
            if takers.len() == NEEDY_MAX || (is_crumb && !takers.is_empty()) {
                break;
            }
            if sharers.len() < settings.slices_max as usize || sharers.contains(id) {
                sharers.insert(id);
                takers.push((id, part));
                left -= part;
            }
        }
        // Other slices of the partition are not cut in this plan, and what nobody else can take is left to these too.
        if holding.share.is_some() || left > 0.0 {
            self.even_out(owner, &mut takers, records);
        }
        takers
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
        let (gather, place) = (self.gather, (holding.topic, holding.partition));
        let Some(owner) = self.seats.get(holding.owner).filter(|_| !takers.is_empty()) else {
            return false;
        };
        if owner.waits || self.changed.contains(&place) {
            self.shift(holding.owner, &takers);
            self.seats
                .retain(|id, _| takers.iter().all(|(taker, _)| taker != id));
            return false;
        }
        let mut inputs = self.question(&holding, records, &takers);
        let Ok(choice) = split::choose(&inputs) else {
            return false;
        };
        let involved = takers.iter().map(|(id, _)| *id).chain([holding.owner]);
        let estimated: Vec<Place> = involved
            .filter_map(|id| self.estimated.get(id))
            .flatten()
            .copied()
            .collect();
        self.uncounted.extend(estimated);
        inputs.victim = gather.weigh(gather.snapshot, &inputs, 0, choice.how, choice.served.len() + 1);
        let Outcome::Change(change) = split::decide(&inputs) else {
            self.uncounted.insert(place);
            self.changed.insert(place);
            self.shift(holding.owner, &takers);
            return true;
        };
        let moved = self.moved(&change, records);
        if !self.pays(holding.owner, &moved, records, gain_s) {
            return false;
        }
        self.changed.insert(place);
        self.shift(holding.owner, &moved);
        self.cuts.push(inputs);
        true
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
        (candidate.facts.in_transit, candidate.hottest) = (
            false,
            candidate
                .hottest
                .filter(|hot| hot.others > 0 && candidate.slots > 1),
        );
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
