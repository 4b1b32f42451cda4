//! How many members a group could use, by its work and by the speed that scrapes have shown. Pure.

use anabranch_core::elastic::{SlotCounts, Workload};
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::SLOTS;

use super::scrape::{Group, Place};
use super::stall_clock::StallClock;
use super::trend::OfPlace;
use crate::broker::progress::Basis;

/// The speed of a group is taken over at least so long: members commit every five seconds by default.
pub(super) const WINDOW_MS: u64 = 15_000;

/// The work of a group, summed over its partitions.
#[derive(Default)]
pub(super) struct Demand {
    unprocessed: u64,
    /// The unprocessed records that wait for no stalled member.
    movable: u64,
    /// The records that arrive for stalled members.
    stalled_per_s: f64,
    /// The records that arrive for what is set apart, and stay unread. Its backlog is in none of the above.
    apart_per_s: f64,
}

/// How fast records come and are worked off, over all topics of a group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Speed {
    before: Option<Sample>,
    arrivals_per_s: f64,
    /// The lower of that and the rate of the sample before; `None` until a rate is known. A burst is only backlog.
    steady_per_s: Option<f64>,
    /// Records a second for each member, used only while the core's estimator has no speed: for a lone member or a
    /// group with an assignor of its own, which the planner does not watch. `None` until a backlog was seen.
    pub(super) member_per_s: Option<f64>,
    /// For such a group too: its lag before the latest sample, or 0 if it has committed nothing in that sample.
    confirmed_backlog: u64,
}

/// How many members can have work. It falls only after [`WINDOW_MS`]: a group cannot be split while a newcomer has yet to
/// ask for its offsets, and an autoscaler would remove that member again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Room {
    pub(super) members: u64,
    lower_since_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    places: usize,
    /// The committed offsets, and the records that are done after them.
    committed: i64,
    end: i64,
    /// The records that are not set apart.
    lag: i64,
}

/// Returns the fraction of a partition's new records that some slots get. Without counts, all slots get equally many.
fn fraction(slots: &SlotSet, counts: Option<&SlotCounts>) -> f64 {
    match counts {
        Some(counts) => counts.total_of(slots) as f64 / counts.total().max(1) as f64,
        None => slots.len() as f64 / SLOTS as f64,
    }
}

impl Demand {
    /// Adds a partition, and returns its unprocessed records.
    pub(super) fn add(&mut self, place: &Place, trend: &OfPlace, counts: Option<&SlotCounts>) -> u64 {
        if let Some(lag) = place.apart() {
            self.unprocessed = self.unprocessed.saturating_add(lag.waiting);
            self.apart_per_s += trend.apart_per_s;
            if place.stalled.is_none() {
                self.movable = self.movable.saturating_add(lag.waiting);
            }
            return lag.readable();
        }
        let unprocessed = place.account.readable();
        self.unprocessed = self.unprocessed.saturating_add(unprocessed);
        if place.basis == Basis::Start {
            // No member can relieve the owner before its first commit.
            return unprocessed;
        }
        if trend.stall.is_some_and(StallClock::is_crash_loop) {
            self.stalled_per_s += trend.arrivals_per_s;
        } else if let Some(slots) = place.stalled.as_deref() {
            self.stalled_per_s += trend.arrivals_per_s * fraction(slots, counts);
            self.movable = self
                .movable
                .saturating_add(unprocessed.saturating_sub(place.stalled_records));
        } else {
            self.movable = self.movable.saturating_add(unprocessed);
        }
        unprocessed
    }
}

impl Room {
    pub(super) fn after(self, now_ms: u64, members: u64) -> Self {
        let since_ms = self.lower_since_ms.unwrap_or(now_ms);
        if members < self.members && now_ms.saturating_sub(since_ms) < WINDOW_MS {
            return Self {
                lower_since_ms: Some(since_ms),
                ..self
            };
        }
        Self {
            members,
            lower_since_ms: None,
        }
    }
}

impl Speed {
    pub(super) fn sampled_ms(&self) -> u64 {
        self.before.map_or(0, |sample| sample.at_ms)
    }

    pub(super) fn after(mut self, now_ms: u64, group: &Group) -> Self {
        // The committed offsets of a group that defers leave out the keepers' work, and jump at the end.
        let places = || {
            group
                .places
                .iter()
                .filter(|place| place.basis == Basis::Commit && place.deferred.is_none())
        };
        let sum = |value: fn(&Place) -> i64| places().map(value).fold(0, i64::saturating_add);
        let now = Sample {
            at_ms: now_ms,
            places: places().count(),
            committed: sum(|place| place.committed.saturating_add_unsigned(place.account.done)),
            end: sum(|place| place.end),
            lag: sum(|place| i64::try_from(place.account.waiting).unwrap_or(i64::MAX)),
        };
        // It is kept for when the members that it was measured on have gone.
        self.member_per_s = group.member_per_s.or(self.member_per_s);
        let Some(before) = self.before else {
            return Self {
                before: Some(now),
                ..self
            };
        };
        let took_ms = now_ms.saturating_sub(before.at_ms);
        let came = now.end - before.end;
        let worked = now.committed - before.committed;
        // Offsets that were reset, that are new or gone, say nothing about speed.
        if came < 0 || worked < 0 || before.places != now.places {
            return Self {
                before: Some(now),
                ..self
            };
        }
        if took_ms < WINDOW_MS {
            return self;
        }
        let took_s = took_ms as f64 / 1e3;
        let working = group.members.saturating_sub(group.idle.unwrap_or(0));
        let mut member_per_s = self.member_per_s;
        // A group that has processed all that was there may be only as fast as its producers: it could do more.
        if before.lag > worked && worked > 0 && working > 0 {
            let measured = worked as f64 / took_s / working as f64;
            member_per_s = Some(member_per_s.map_or(measured, |old| (old + measured) / 2.0));
        }
        let arrivals_per_s = came as f64 / took_s;
        let earlier_per_s = self.steady_per_s.map_or(arrivals_per_s, |_| self.arrivals_per_s);
        Self {
            before: Some(now),
            arrivals_per_s,
            steady_per_s: Some(arrivals_per_s.min(earlier_per_s)),
            member_per_s,
            confirmed_backlog: if worked > 0 { before.lag.unsigned_abs() } else { 0 },
        }
    }

    /// How many members would read what is there, and what comes, within a minute; no more than find work. Without a
    /// measured speed as many as there are, and one if there is none.
    ///
    /// No new member could take the records of a stalled one, so those keep the present members and ask for no more.
    /// A stall is recognised late, so the same holds for all records that their owners are not known to work on.
    /// While all members with work are stalled, neither the speed nor the room that was measured says anything.
    pub(super) fn desired(&self, group: &Group, demand: &Demand, room: u64) -> Option<u64> {
        if group.places.is_empty() {
            return None;
        }
        let present = group.members as u64;
        let working = group.members.saturating_sub(group.idle.unwrap_or(0));
        let is_stalled = group.stalled_members > 0;
        if group.brakes.is_suspended || (is_stalled && group.stalled_members >= working) {
            return Some(present);
        }
        let least = if is_stalled { present } else { 0 };
        let confirmed = group.confirmed_backlog.unwrap_or(self.confirmed_backlog);
        let confirmed_fraction = if present == 0 {
            1.0
        } else {
            (confirmed as f64 / demand.unprocessed.max(1) as f64).min(1.0)
        };
        if group.deferral.is_some() && group.keepers > 0 {
            let member_per_s = group.member_per_s.or(self.member_per_s);
            return Some(
                super::deferral::desired_members(group, member_per_s, confirmed_fraction, room).max(least),
            );
        }
        let lag = group
            .read_places()
            .map(|place| place.lag)
            .fold(0, i64::saturating_add);
        if lag <= 0 && self.arrivals_per_s <= 0.0 {
            return Some(0);
        }
        // Present members may be the reason why records wait with a suspended key, so the last one is not removed for them.
        let is_all_suspended = group.read_places().all(|place| place.account.readable() == 0);
        if present == 0 && lag > 0 && is_all_suspended {
            return Some(0);
        }
        let wanted = match group.member_per_s.or(self.member_per_s) {
            Some(member_per_s) => {
                let without_apart = |per_s: f64| (per_s - demand.apart_per_s).max(0.0);
                let all = Workload {
                    backlog: demand.unprocessed,
                    arrivals_per_s: without_apart(self.arrivals_per_s),
                    member_per_s,
                };
                let movable = Workload {
                    backlog: demand.movable,
                    arrivals_per_s: without_apart(self.arrivals_per_s - demand.stalled_per_s),
                    member_per_s,
                };
                let steady = Workload {
                    arrivals_per_s: without_apart(self.steady_per_s.unwrap_or(0.0)),
                    ..all
                };
                let apart = group.members_apart(|backlog| {
                    let loud = Workload {
                        backlog,
                        arrivals_per_s: 0.0,
                        member_per_s,
                    };
                    loud.members_needed()
                });
                // The quiet keys need a member of their own, however few they are.
                let reserved = group.keepers + apart + u64::from(apart > 0 && all.members_needed() == 0);
                let useful = movable
                    .members_needed()
                    .min((steady.members_needed() as f64 * confirmed_fraction).ceil() as u64)
                    .saturating_add(group.stalled_members as u64 + reserved);
                let wanted = all
                    .members_needed()
                    .saturating_add(reserved)
                    .min(useful.max(present))
                    .min(
                        group
                            .members_for_limit(member_per_s)
                            .saturating_add(group.keepers),
                    );
                group.with_retrying_member(wanted)
            }
            None => present,
        };
        Some(wanted.clamp(1, room.max(1)).max(least))
    }
}
