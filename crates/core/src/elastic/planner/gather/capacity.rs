//! Deals backlogs to the members that have no work or time for more, so that all will be done at the same moment.
//!
//! A member's *time* is what its backlog and the records that arrive meanwhile take it. `deal` makes the cuts.

use std::collections::BTreeSet;

use super::candidates::Holding;
use super::deal::{Cuts, Deal, PRICE_FACTOR, Seat};
use super::{Gather, is_unresponsive};
use crate::elastic::planner::decision::WhyNot;
use crate::elastic::planner::settings::{Handover, Mode};
use crate::elastic::planner::snapshot::{MemberId, MemberState, MemberView, ShareView, Snapshot};
use crate::elastic::planner::split::obstacle;
use crate::elastic::planner::thresholds::{RECORDS_MIN, handover_ms, step_ms};
use crate::limits::{LOAD_HORIZON_MS, MOVE_COOLDOWN_MS_MIN, SPLIT_FIRST_WORK_MS, SPLIT_WORK_MS};

/// A move is taken to make a member pause for at least so many seconds, when an owner would catch up without it.
const PAUSE_ASSUMED_S: f64 = 15.0;

/// No member counts as busier for that, since its load is only an estimate.
const BUSY_MAX: f64 = 0.85;

/// Members that join less than so many milliseconds apart are served by one cut, for up to [`SPLIT_WORK_MS`].
const JOINS_APART_MS: u64 = 1_000;

/// A member of a standing split that cannot keep up gives keys as if it were so many times slower. What arrives in
/// its small slices is known only roughly, and it would not get rid of its lag if it were left fully busy.
const RELIEF_MARGIN: f64 = 1.5;

/// A group is busy if its members need at least this part of their time for their own records.
const BUSY_MIN: f64 = 0.3;

impl Snapshot {
    /// Returns the members that are left to catch up by themselves, because the others are busy.
    pub(in crate::elastic) fn catching_up_alone(&self) -> BTreeSet<MemberId> {
        let has_backlog = self.members.values().any(|member| member.progress.is_behind);
        let Some(usual_s) = self.usual_record_s().filter(|_| has_backlog) else {
            return BTreeSet::new();
        };
        let gather = Gather::new(self);
        let deal = Deal::of_members(&gather, usual_s);
        let others_busy = deal.others_busy();
        let alone = deal.seats.iter().filter(|(_, seat)| {
            others_busy >= BUSY_MIN
                && seat.member.progress.is_behind
                && seat.capacity.busy() < 1.0
                && seat.backlog_to_move_s(0.0, others_busy) * 1e3 < SPLIT_FIRST_WORK_MS as f64
        });
        alone.map(|(id, _)| (*id).clone()).collect()
    }
}

impl Gather<'_> {
    /// Returns the cuts for members that have no work, or time for more.
    pub(in crate::elastic::planner) fn deal_by_capacity(&self) -> Cuts {
        match self.snapshot.usual_record_s() {
            Some(usual_s) if !self.snapshot.paused && !self.are_members_joining() => {
                Deal::by_capacity(self, usual_s).run()
            }
            _ => Cuts::default(),
        }
    }

    pub(super) fn are_members_joining(&self) -> bool {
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
            && !self.is_keeper(id)
            && self.takes_in_ms(id) <= MOVE_COOLDOWN_MS_MIN
            && !is_unresponsive(snapshot, id)
            && (member.is_needy() || snapshot.unrevocable.keys().all(|(holder, _, _)| holder != id))
    }
}

impl Seat<'_> {
    /// Returns the seconds of its backlog that count as a reason for a move.
    fn backlog_to_move_s(&self, price_s: f64, others_busy: f64) -> f64 {
        let busy = self.capacity.busy();
        // Lag that the last move may have caused is no reason for another.
        let backlog_s = self.capacity.backlog_s() - PRICE_FACTOR * price_s * busy.min(1.0);
        if self.capacity.is_overloaded(&self.member.progress) {
            return backlog_s;
        }
        // It catches up by itself. A move makes the others pause, and the busier they are, the longer they need to make
        // up for that.
        let pause_s = price_s.max(PAUSE_ASSUMED_S) + step_ms(self.member) as f64 / 1e3;
        backlog_s / busy.max(1.0) - pause_s * others_busy / (1.0 - others_busy)
    }
}

impl<'g, 'a> Deal<'g, 'a> {
    /// Seats the members, without their holdings.
    fn of_members(gather: &'g Gather<'a>, usual_s: f64) -> Self {
        let snapshot = gather.snapshot;
        let mut deal = Self::new(gather);
        // The records of a member that is in a move are not where they will be.
        let settled = snapshot
            .members
            .iter()
            .filter(|(id, member)| member.takes() && !gather.is_in_a_move(member) && !gather.is_moved(id));
        for (id, member) in settled {
            let mut capacity = member.capacity(usual_s, gather.load(id).0);
            let is_overwhelmed = member.progress.is_behind
                && (capacity.is_overloaded(&member.progress) || snapshot.memory.stay_behind.contains(id));
            if snapshot.settings.is_standing && is_overwhelmed && capacity.busy() >= 1.0 {
                capacity.record_s *= RELIEF_MARGIN;
            }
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
        deal
    }

    fn by_capacity(gather: &'g Gather<'a>, usual_s: f64) -> Self {
        let snapshot = gather.snapshot;
        let mut deal = Self::of_members(gather, usual_s);
        if deal.seats.values().all(|seat| !seat.may_take) {
            deal.seats.clear();
        }
        let horizon_s = deal.horizon_s();
        for seat in deal.seats.values_mut() {
            let start_s = handover_ms(snapshot, seat.member) as f64 / 1e3;
            seat.time_s = seat.capacity.backlog_s().max(start_s) + seat.capacity.busy() * horizon_s;
        }
        let others_busy = deal.others_busy();
        for holding in gather.holdings(|place| !gather.is_held(place) && !gather.is_kept(place)) {
            // Another member would be held back just as much.
            if !snapshot.memory.held_back.contains(holding.owner) {
                deal.add_holding(holding, horizon_s, others_busy);
            }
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

    /// Returns the part of their time that members need for their own records, on average. Unless one is idle,
    /// all count that are not overloaded: those that seem to have most time may only have been lucky.
    fn others_busy(&self) -> f64 {
        let has_idle = self
            .seats
            .values()
            .any(|seat| seat.member.state == MemberState::Idle);
        let others = || {
            self.seats.values().filter(|seat| {
                seat.may_take || !(has_idle || seat.capacity.is_overloaded(&seat.member.progress))
            })
        };
        let busy: f64 = others().map(|seat| seat.capacity.busy().min(1.0)).sum();
        (busy / others().count().max(1) as f64).min(BUSY_MAX)
    }

    fn add_holding(&mut self, holding: Holding<'a>, horizon_s: f64, others_busy: f64) {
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
            self.cuts.uncounted.extend(has_needy.then_some(place));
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
        // The others' pause counts only against a member that catches up by itself.
        let stays_behind = gather.snapshot.memory.stay_behind.contains(holding.owner);
        let others_busy = if stays_behind { 0.0 } else { others_busy };
        let own_s = seat.backlog_to_move_s(gather.price_s(Some(&holding)), others_busy);
        let is_short = own_s * 1e3 < least_ms as f64 || gather.load(holding.owner).0 < RECORDS_MIN;
        if is_short || holding.view.settings.mode != Mode::Slices || progress.unwatched_records != Some(0) {
            return;
        }
        let mut candidate = gather.candidate(&holding, &[]);
        // A hot key is no obstacle, since it can leave a slow member.
        candidate.hottest = None;
        let is_waiting = gather
            .snapshot
            .unrevocable
            .contains_key(&(holding.owner.clone(), place.0, place.1));
        // Members are kept free for an owner only at first. It may have paused, or read a retry topic.
        let is_new = holding.share.is_some() || gather.age(seat.member.since_ms) < LOAD_HORIZON_MS;
        let is_gated = candidate.rules.cooldown_ms > holding.view.settings.split_cooldown_ms;
        let waits = match obstacle(&candidate) {
            _ if is_gated && progress.cooldown_ms > MOVE_COOLDOWN_MS_MIN => return,
            _ if candidate.is_stalled && !(candidate.plain && progress.is_behind) => return,
            // Its uncommitted records may all be processed.
            None if holding.share.is_some()
                && !progress.is_behind
                && !progress.has_lag
                && capacity.busy() > 0.0 =>
            {
                return;
            }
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
}
