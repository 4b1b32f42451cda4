//! Keeps the slices of a partition together, by dealing its slots in proportion to the members' speeds.
//!
//! A slice that falls behind is the first that retention overtakes, and a release has to wait for it. So once the
//! slices have drifted apart, those that are behind give slots to those that are ahead. The parts are sized so that all
//! reach the same offset after [`MEET_IN_S`], or the end of the backlog together if that comes sooner. A member reads its
//! oldest records first, so the oldest slots catch up at once with the fastest members.

use anabranch_wire::slot::SLOTS;

use super::candidates::Holding;
use super::deal::{Cuts, Deal, LONG_S, Seat};
use super::{Gather, Place, is_unresponsive};
use crate::elastic::planner::load::{Capacity, STANDARD_ERRORS};
use crate::elastic::planner::snapshot::{DividedView, MemberView, TopicView};
use crate::elastic::planner::split::obstacle;
use crate::elastic::planner::thresholds::step_ms;

/// Slices have drifted apart if the last is so many seconds behind their average.
const DRIFT_S: f64 = 10.0;

/// After so many seconds they are to be together again. It is longer than a cooldown, since they then drift the other way.
const MEET_IN_S: f64 = 300.0;

/// The drift that unequal speeds will cause in this part of that time counts already.
const FORECAST_PART: f64 = 0.2;

/// A speed that was measured for fewer milliseconds may be that of a member's start. One default commit interval suffices.
const FORECAST_AFTER_MS: u64 = 4_000;

/// A member with so many revocations in the last hour is left alone, which keeps some for the end of the backlog.
const REVOCATIONS_MAX: u64 = 15;

/// A move waits until the members that are ready can make this part of the correction.
const READY_MIN: f64 = 0.7;

/// It also waits while a member that cannot give needs so many seconds more than all that can.
const UNREADY_S_MAX: f64 = 60.0;

/// Slices that cannot be brought together are counted again after so many milliseconds.
const COUNT_AFTER_MS: u64 = 3_000;

/// One slice and its member.
struct Reader<'a> {
    holding: Holding<'a>,
    member: &'a MemberView,
    /// With the slice's backlog alone, and slowed by the member's other partitions.
    capacity: Capacity,
    /// The slice's part of the partition's records.
    fraction: f64,
    /// Whether the member has more records in other partitions, so that it is not known when it reads this one.
    is_elsewhere: bool,
}

impl Reader<'_> {
    /// Returns the seconds that the slice falls behind the average in each second, beyond what chance explains.
    ///
    /// It is 0 once the first cut has been corrected, since members that refill a cache would look slow after each move.
    fn drift_rate(&self, totals: Totals) -> f64 {
        let progress = &self.member.progress;
        if progress.sustained_ms < FORECAST_AFTER_MS || progress.revocations_in_hour > 1 {
            return 0.0;
        }
        // It may have warmed up since.
        let latest_s = progress.record_us.unwrap_or(u64::MAX) as f64 / 1e6;
        let pace = totals.fraction / (self.capacity.record_s.min(latest_s) * self.fraction * totals.per_s);
        let error = STANDARD_ERRORS / (progress.sustained_records.max(1) as f64).sqrt();
        (1.0 - pace * (1.0 + error)).max(0.0)
    }
}

/// The sums over the readers of a partition.
#[derive(Clone, Copy, Default)]
struct Totals {
    readers: f64,
    per_s: f64,
    arrivals_per_s: f64,
    backlog: f64,
    fraction: f64,
}

impl Totals {
    fn of(readers: &[Reader<'_>]) -> Self {
        readers.iter().fold(Self::default(), |sum, one| Self {
            readers: sum.readers + 1.0,
            per_s: sum.per_s + one.capacity.record_s.recip(),
            arrivals_per_s: sum.arrivals_per_s + one.capacity.arrivals_per_s,
            backlog: sum.backlog + one.capacity.backlog,
            fraction: sum.fraction + one.fraction,
        })
    }

    /// Returns after how many seconds the slices are to meet.
    fn horizon_s(self) -> f64 {
        (self.backlog / (self.per_s - self.arrivals_per_s).max(f64::MIN_POSITIVE)).min(MEET_IN_S)
    }
}

impl<'a> Gather<'a> {
    /// Returns the cuts that bring the slices of a partition together.
    pub(in crate::elastic::planner) fn deal_by_speed(
        &self,
        place: Place,
        view: &'a TopicView,
        split: &'a DividedView,
    ) -> Cuts {
        // Under a threshold that is set, a member takes more only when it is done.
        let is_adaptive = view.settings.adaptive.split_records && view.settings.adaptive.steal_records;
        if split.shares.len() < 2
            || split.has_loose()
            || !is_adaptive
            || self.is_held(place)
            || self.is_kept(place)
        {
            return Cuts::default();
        }
        let readers = self.readers(place, view, split);
        let totals = Totals::of(&readers);
        if !readers.iter().any(|one| self.is_late(one, totals)) {
            return Cuts::default();
        }
        if !split.is_counted() {
            let is_due = self
                .snapshot
                .counted_ms
                .get(&place)
                .is_none_or(|at_ms| self.age(*at_ms) >= COUNT_AFTER_MS);
            return Cuts {
                uncounted: is_due.then_some(place).into_iter().collect(),
                ..Cuts::default()
            };
        }
        let mut deal = Deal::new(self);
        deal.is_complete = true;
        for one in readers
            .iter()
            .filter(|one| !one.is_elsewhere || self.is_late(one, totals))
        {
            deal.seats.insert(one.holding.owner, self.seat(one, totals));
        }
        let givers = deal.seats.values().filter(|seat| !seat.holdings.is_empty());
        let longest_s = givers.map(|seat| seat.time_s).fold(0.0, f64::max);
        let possible_s = longest_s - deal.level_s();
        for (id, seat) in &mut deal.seats {
            seat.may_take &= self.may_take(id, seat.member);
        }
        let is_ready = longest_s - deal.level_s() >= possible_s * READY_MIN
            && deal
                .seats
                .values()
                .all(|seat| seat.time_s <= longest_s + UNREADY_S_MAX);
        if is_ready { deal.run() } else { Cuts::default() }
    }

    /// Returns whether a slice is far enough behind the average to be cut, and can be.
    fn is_late(&self, reader: &Reader<'a>, totals: Totals) -> bool {
        let drift_s =
            (reader.capacity.backlog / reader.fraction * totals.fraction - totals.backlog) / totals.per_s;
        // Commits show a position late, and slow records vary.
        let unsure_s =
            step_ms(reader.member) as f64 / 2e3 + 2.0 * (DRIFT_S * totals.readers / totals.per_s).sqrt();
        // Each revocation asks for a second more, so that they last for the hour.
        let cost_s = self.price_s(Some(&reader.holding)) + reader.member.progress.revocations_in_hour as f64;
        let forecast_s = reader.drift_rate(totals) * totals.horizon_s() * FORECAST_PART;
        drift_s + forecast_s >= DRIFT_S + unsure_s + cost_s && self.may_give(reader)
    }

    /// Returns a reader with the time that it needs up to the offset where the slices are to meet.
    fn seat(&self, reader: &Reader<'a>, totals: Totals) -> Seat<'a> {
        let horizon_s = totals.horizon_s();
        // It is negative if they meet among records that have yet to arrive.
        let offsets_left_then = (totals.backlog - horizon_s * totals.per_s) / totals.fraction;
        let mut capacity = reader.capacity;
        let records = (capacity.backlog - reader.fraction * offsets_left_then).max(0.0);
        // A slow member's few records vary more. Its small slice costs little if it is ahead, and much if it is behind.
        let margin_s = (horizon_s * capacity.record_s).sqrt();
        if reader.is_elsewhere {
            // It counts as so slow that it gives all.
            capacity.record_s *= SLOTS as f64;
        }
        Seat {
            member: reader.member,
            capacity,
            time_s: records * capacity.record_s + margin_s,
            may_take: !reader.is_elsewhere,
            holdings: Vec::from_iter(self.may_give(reader).then_some((reader.holding, records))),
            waits: false,
        }
    }

    fn may_take(&self, id: &str, member: &MemberView) -> bool {
        // The revocation of a receiver waits until it consumes this partition, but not for its others.
        let is_revocable =
            self.load(id).1 == 1 || self.snapshot.unrevocable.keys().all(|(holder, ..)| holder != id);
        is_revocable
            && !self.is_keeper(id)
            && self.takes_in_ms(id) == 0
            && member.progress.revocations_in_hour < REVOCATIONS_MAX
            && !is_unresponsive(self.snapshot, id)
    }

    /// Returns the slices that are their members' main backlog, or a long second one.
    fn readers(&self, place: Place, view: &'a TopicView, split: &'a DividedView) -> Vec<Reader<'a>> {
        let snapshot = self.snapshot;
        let usual_s = snapshot.usual_sustained_record_s();
        let steady_per_s = snapshot
            .traffic
            .get(&place)
            .map_or(0, |traffic| traffic.steady_per_min) as f64
            / 60.0;
        let readers = split.shares.iter().filter_map(|(owner, slice)| {
            let member = snapshot.members.get(owner)?;
            let is_settled = member.takes() && !self.is_in_a_move(member) && !self.is_moved(owner);
            let elsewhere = self.load(owner).0.saturating_sub(slice.remaining);
            let own_s = member.progress.sustained_record_s(usual_s?);
            let is_elsewhere = elsewhere >= slice.remaining;
            let is_long = slice.remaining as f64 * own_s > LONG_S;
            if !is_settled || (is_elsewhere && !is_long) || slice.mean_log_records == 0 {
                return None;
            }
            let fraction = slice.remaining as f64 / slice.mean_log_records as f64;
            let other_per_s =
                member.progress.steady_per_min as f64 / 60.0 - steady_per_s * slice.share_of_arrivals();
            let record_s = own_s / (1.0 - other_per_s * own_s).clamp(0.25, 1.0);
            let unseen = (member.progress.unseen_ms as f64 / 1e3 / record_s).min(slice.handed_out as f64);
            Some(Reader {
                holding: Holding {
                    topic: place.0,
                    view,
                    partition: place.1,
                    owner,
                    share: Some(slice),
                    remaining: slice.remaining,
                },
                member,
                capacity: Capacity {
                    record_s,
                    backlog: (slice.remaining as f64 - unseen).max(0.0),
                    arrivals_per_s: steady_per_s * fraction,
                },
                fraction,
                is_elsewhere,
            })
        });
        readers.collect()
    }

    fn may_give(&self, reader: &Reader<'a>) -> bool {
        let mut candidate = self.candidate(&reader.holding, &[]);
        candidate.hottest = None;
        let holds_suspect = reader.holding.share.is_some_and(|slice| slice.holds_suspect);
        reader.member.progress.is_behind
            && !holds_suspect
            && reader.member.progress.revocations_in_hour < REVOCATIONS_MAX
            && !candidate.is_stalled
            && obstacle(&candidate).is_none()
    }
}
