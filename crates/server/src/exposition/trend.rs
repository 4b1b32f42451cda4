//! What one look cannot tell: since when an offset stands still, how fast a group works, how old its oldest record is.
//!
//! [`Trends`] compares a scrape with those before it. It reads no clock and no disk: the moment comes with the scrape, and
//! what must be read from the disk comes in later ([`Trends::learn`]), for the next scrape. It remembers one entry for each
//! committed offset that there is, and nothing of what is gone.

use std::collections::BTreeMap;

use anabranch_core::elastic::{SlotCounts, Workload};
use anabranch_core::ids::{LogId, Now, Offset};

use super::scrape::{Group, Place, Scrape};
use super::stall_clock::StallClock;
use super::unprocessed::fraction;
use crate::broker::bottleneck::Bottleneck;
use crate::broker::progress::Basis;

/// The speed of a group is taken over at least so long: members commit every five seconds by default.
const WINDOW_MS: u64 = 15_000;

/// A partition of a topic.
type Key = (String, i32);

/// What scrapes leave for those that follow.
#[derive(Debug, Default)]
pub(crate) struct Trends {
    groups: BTreeMap<String, OfGroup>,
}

#[derive(Debug, Default)]
struct OfGroup {
    places: BTreeMap<Key, OfPlace>,
    speed: Speed,
    room: Room,
    /// Share of the hottest slot among the unread records of a topic, as last counted.
    hottest: BTreeMap<String, f64>,
    /// How the records of split partitions are spread over their slots, as last counted.
    counts: BTreeMap<LogId, SlotCounts>,
    members: usize,
    empty_since_ms: Option<i64>,
}

/// The work of a group, summed over its partitions.
#[derive(Default)]
struct Demand {
    unprocessed: u64,
    /// The unprocessed records that wait for no stalled member.
    movable: u64,
    /// The records that arrive for stalled members.
    stalled_per_s: f64,
}

/// A committed offset over time.
#[derive(Clone, Copy, Debug)]
struct OfPlace {
    committed: Offset,
    /// `None` without lag, and while the group is stopped.
    stall: Option<StallClock>,
    /// The end offset when the group's [`Speed`] was last sampled, and the records per second that had arrived until then.
    sampled_end: Offset,
    arrivals_per_s: f64,
    /// The newest timestamp of the batch at that offset, or at an earlier one.
    known: Option<(Offset, i64)>,
}

/// How fast records come and are worked off, over all topics of a group.
#[derive(Clone, Copy, Debug, Default)]
struct Speed {
    before: Option<Sample>,
    arrivals_per_s: f64,
    /// The lower of that and the rate of the sample before; `None` until a rate is known. A burst is only backlog.
    steady_per_s: Option<f64>,
    /// Records a second for each member, used only while the core's estimator has no speed: for a lone member or a
    /// group with an assignor of its own, which the planner does not watch. `None` until a backlog was seen.
    member_per_s: Option<f64>,
    /// For such a group too: its lag before the latest sample, or 0 if it has committed nothing in that sample.
    confirmed_backlog: u64,
}

/// How many members can have work. It falls only after [`WINDOW_MS`]: a group cannot be split while a newcomer has yet to
/// ask for its offsets, and an autoscaler would remove that member again.
#[derive(Clone, Copy, Debug, Default)]
struct Room {
    members: u64,
    lower_since_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    places: usize,
    committed: i64,
    end: i64,
    lag: i64,
}

/// What is to be known about a batch, from the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) group: String,
    pub(super) key: Key,
    pub(super) log: LogId,
    pub(super) from: Offset,
    pub(super) end: Offset,
    /// See [`dated_offset`].
    dated: Offset,
}

/// What follows from a scrape and those before it.
#[derive(Debug, Default)]
pub(super) struct Outlook {
    /// By group and topic.
    pub(super) topics: BTreeMap<(String, String), OfTopic>,
    /// Members that each group should have, unless it has committed nothing.
    pub(super) desired: BTreeMap<String, u64>,
    /// The groups that the broker itself holds up.
    pub(super) bottlenecks: Vec<(String, Bottleneck)>,
    /// By group and topic: the age of the oldest new record of a group that defers, if that is known.
    pub(super) new_lag_s: BTreeMap<(String, String), f64>,
    /// What was not in memory.
    pub(super) wanted: Vec<Wanted>,
}

impl Outlook {
    /// Notes that the broker holds a group up, and asks for no more members than it has.
    pub(super) fn note_bottleneck(&mut self, group: &Group, cause: Bottleneck) {
        self.bottlenecks.push((group.id.clone(), cause));
        if let Some(desired) = self.desired.get_mut(&group.id) {
            *desired = (*desired).min(group.members as u64);
        }
    }
}

/// What is told about a topic of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct OfTopic {
    is_unread: bool,
    oldest_s: Option<f64>,
    /// For how long a committed offset has not moved that should.
    pub(super) stuck_s: f64,
    pub(super) unprocessed: u64,
    pub(super) hottest: Option<f64>,
}

impl Trends {
    /// Compares a scrape with those before it. `timestamp` gives the newest timestamp of the batch at an offset of a log, if
    /// that is in memory.
    pub(super) fn look(
        &mut self,
        now: Now,
        scrape: &Scrape,
        timestamp: impl Fn(&Place) -> Option<i64>,
    ) -> Outlook {
        let mut former = std::mem::take(&mut self.groups);
        let mut outlook = Outlook::default();
        let mut wanted_again = Vec::new();
        for group in &scrape.groups {
            let before = former.remove(&group.id);
            let has_emptied = before.as_ref().is_some_and(|before| before.has_emptied(group));
            let mut before = before.unwrap_or_default();
            let mut trend = OfGroup {
                places: BTreeMap::new(),
                speed: before.speed.after(now.mono_ms, group),
                room: before.room.after(now.mono_ms, group.room),
                hottest: before.hottest,
                counts: BTreeMap::new(),
                members: group.members,
                empty_since_ms: group.empty_since_ms,
            };
            let sampled_ms = trend.speed.sampled_ms().saturating_sub(before.speed.sampled_ms());
            let mut demand = Demand::default();
            for place in &group.places {
                if !place.basis.is_read() {
                    // Its series stay, at 0.
                    let labels = (group.id.clone(), place.topic.clone());
                    outlook.topics.entry(labels).or_default();
                    continue;
                }
                let key = (place.topic.clone(), place.partition);
                let split_log = place.log.filter(|_| place.division.is_some());
                let counts = split_log.and_then(|log| before.counts.remove(&log));
                let before = before.places.get(&key).copied();
                let mut one = OfPlace::after(before, sampled_ms, place, &timestamp);
                if group.brakes.is_suspended || place.awaits_turn || place.after_backlog().is_some() {
                    one.stall = None;
                } else if place.lag > 0 {
                    one.stall = StallClock::after(one.stall, now.mono_ms, group, has_emptied);
                }
                let seen = outlook.topics.entry((group.id.clone(), key.0.clone()));
                let hottest = trend.hottest.get(&key.0).copied();
                let topic = seen.or_insert_with(|| OfTopic {
                    hottest,
                    ..OfTopic::default()
                });
                let unprocessed = demand.add(place, &one, counts.as_ref());
                topic.unprocessed = topic.unprocessed.saturating_add(unprocessed);
                trend.counts.extend(split_log.zip(counts));
                if place.lag > 0 && place.after_backlog().is_none_or(|lags| lags.new_records > 0) {
                    topic.add(&one, now);
                    let offset = one.known.map(|(offset, _)| offset);
                    if offset < Some(dated_offset(place)) {
                        outlook.wanted.extend(Wanted::of(group, place));
                    } else if offset < Some(place.from()) {
                        wanted_again.extend(Wanted::of(group, place));
                    }
                }
                trend.places.insert(key, one);
            }
            let desired = trend.speed.desired(group, &demand, trend.room.members);
            outlook
                .desired
                .extend(desired.map(|desired| (group.id.clone(), desired)));
            self.groups.insert(group.id.clone(), trend);
        }
        outlook.wanted.extend(wanted_again);
        outlook
    }

    /// Takes in the newest timestamp of the batch at an offset.
    pub(super) fn learn(&mut self, wanted: &Wanted, timestamp: i64) {
        let group = self.groups.get_mut(&wanted.group);
        if let Some(place) = group.and_then(|group| group.places.get_mut(&wanted.key)) {
            place.known = Some((wanted.dated, timestamp));
        }
    }

    /// Takes in the hottest slots of a group's topics in the place of what was known of them.
    pub(super) fn learn_hottest(&mut self, group: &str, shares: BTreeMap<String, f64>) {
        if let Some(group) = self.groups.get_mut(group) {
            group.hottest = shares;
        }
    }

    /// Takes in how the records of a group's split partitions are spread over their slots.
    pub(super) fn learn_counts(&mut self, group: &str, counts: BTreeMap<LogId, SlotCounts>) {
        if let Some(group) = self.groups.get_mut(group) {
            group.counts = counts;
        }
    }
}

impl OfGroup {
    /// Returns whether a group has lost its last member since this scrape, perhaps one that no scrape has seen.
    fn has_emptied(&self, group: &Group) -> bool {
        group.members == 0 && (self.members > 0 || group.empty_since_ms > self.empty_since_ms)
    }
}

impl Demand {
    /// Adds a partition, and returns its unprocessed records.
    fn add(&mut self, place: &Place, trend: &OfPlace, counts: Option<&SlotCounts>) -> u64 {
        let unprocessed = place.unprocessed(None, counts);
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
                .saturating_add(place.unprocessed(Some(slots), counts));
        } else {
            self.movable = self.movable.saturating_add(unprocessed);
        }
        unprocessed
    }
}

impl OfPlace {
    /// Continues a partition's trend. `sampled_ms` is the time that a new sample of the speed covers, or 0.
    fn after(
        before: Option<Self>,
        sampled_ms: u64,
        place: &Place,
        timestamp: impl Fn(&Place) -> Option<i64>,
    ) -> Self {
        let stood = before.filter(|before| place.lag > 0 && before.committed == place.committed);
        let older = before.and_then(|before| before.known);
        // An offset that went back has older records before it.
        let older = older.filter(|(offset, _)| *offset <= place.from());
        let known = match older {
            Some((offset, _)) if offset == place.from() => older,
            _ if place.lag == 0 => None,
            _ => timestamp(place).map(|at| (dated_offset(place), at)).or(older),
        };
        let sampled_end = before.map_or(place.end, |before| before.sampled_end);
        let arrivals_per_s = if sampled_ms >= WINDOW_MS {
            (place.end - sampled_end).max(0) as f64 * 1e3 / sampled_ms as f64
        } else {
            before.map_or(0.0, |before| before.arrivals_per_s)
        };
        Self {
            committed: place.committed,
            stall: stood.and_then(|before| before.stall),
            sampled_end: if sampled_ms > 0 { place.end } else { sampled_end },
            arrivals_per_s,
            known,
        }
    }
}

impl OfTopic {
    /// A partition with unread records.
    fn add(&mut self, place: &OfPlace, now: Now) {
        let stuck_s = place.stall.map_or(0, |clock| clock.stalled_ms(now.mono_ms)) as f64 / 1e3;
        self.stuck_s = self.stuck_s.max(stuck_s);
        // A timestamp is the producer's word: it may lie in the future.
        let age = place
            .known
            .map(|(_, at)| now.wall_ms.saturating_sub(at).max(0) as f64 / 1e3);
        self.oldest_s = self.oldest_s.into_iter().chain(age).reduce(f64::max);
        self.is_unread = true;
    }

    /// Age of the oldest unread record; 0 if there is none, `None` if that is not known yet.
    pub(super) fn lag_s(&self) -> Option<f64> {
        match self.is_unread {
            true => self.oldest_s,
            false => Some(0.0),
        }
    }
}

impl Wanted {
    fn of(group: &Group, place: &Place) -> Option<Self> {
        Some(Self {
            group: group.id.clone(),
            key: (place.topic.clone(), place.partition),
            log: place.log?,
            from: place.from(),
            end: place.end,
            dated: dated_offset(place),
        })
    }
}

/// Returns the offset under which the timestamp of a place's oldest unread record is kept. If that record may yet be
/// removed, the offset is an earlier one, so that each scrape looks again.
fn dated_offset(place: &Place) -> Offset {
    place.from() - i64::from(place.may_lose_first_unread)
}

impl Room {
    fn after(self, now_ms: u64, members: u64) -> Self {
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
    fn sampled_ms(&self) -> u64 {
        self.before.map_or(0, |sample| sample.at_ms)
    }

    fn after(mut self, now_ms: u64, group: &Group) -> Self {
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
            committed: sum(|place| place.committed),
            end: sum(|place| place.end),
            lag: sum(|place| place.lag),
        };
        // It is kept for when the members that it was measured on have gone.
        self.member_per_s = group.member_per_s.or(self.member_per_s);
        let Some(before) = self.before else {
            return Self {
                before: Some(now),
                ..self
            };
        };
        let (took_ms, came) = (now_ms.saturating_sub(before.at_ms), now.end - before.end);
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
    fn desired(&self, group: &Group, demand: &Demand, room: u64) -> Option<u64> {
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
        let wanted = match group.member_per_s.or(self.member_per_s) {
            Some(member_per_s) => {
                let all = Workload {
                    backlog: demand.unprocessed,
                    arrivals_per_s: self.arrivals_per_s,
                    member_per_s,
                };
                let movable = Workload {
                    backlog: demand.movable,
                    arrivals_per_s: (self.arrivals_per_s - demand.stalled_per_s).max(0.0),
                    member_per_s,
                };
                let steady = Workload {
                    arrivals_per_s: self.steady_per_s.unwrap_or(0.0),
                    ..all
                };
                let useful = movable
                    .members_needed()
                    .min((steady.members_needed() as f64 * confirmed_fraction).ceil() as u64)
                    .saturating_add(group.stalled_members as u64 + group.keepers);
                all.members_needed()
                    .saturating_add(group.keepers)
                    .min(useful.max(present))
                    .min(
                        group
                            .members_for_limit(member_per_s)
                            .saturating_add(group.keepers),
                    )
            }
            None => present,
        };
        Some(wanted.clamp(1, room.max(1)).max(least))
    }
}

#[cfg(test)]
#[path = "trend_test.rs"]
mod tests;
