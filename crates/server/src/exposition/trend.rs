//! What one look cannot tell: since when an offset stands still, how fast a group works, how old its oldest record is.
//!
//! [`Trends`] compares a scrape with those before it. It reads no clock and no disk: the moment comes with the scrape, and
//! what must be read from the disk comes in later ([`Trends::learn`]), for the next scrape. It remembers one entry for each
//! committed offset that there is, and nothing of what is gone.

use std::collections::BTreeMap;

use anabranch_core::elastic::SlotCounts;
use anabranch_core::ids::{LogId, Now, Offset};

use super::demand::{Demand, Room, Speed, WINDOW_MS};
use super::scrape::{Group, Place, Scrape};
use super::stall_clock::StallClock;
use crate::broker::bottleneck::Bottleneck;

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

/// A committed offset over time.
#[derive(Clone, Copy, Debug)]
pub(super) struct OfPlace {
    /// See [`Place::position`].
    position: Offset,
    /// `None` without lag, and while the group is stopped.
    pub(super) stall: Option<StallClock>,
    /// The end offset when the group's [`Speed`] was last sampled, and the records per second that had arrived until then.
    sampled_end: Offset,
    pub(super) arrivals_per_s: f64,
    /// The records that were set apart at that time, and by how many a second those had grown.
    sampled_apart: u64,
    pub(super) apart_per_s: f64,
    /// The newest timestamp of the batch at that offset, or at an earlier one.
    known: Option<(Offset, i64)>,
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
    /// By group and topic: the age of the oldest record at which a suspension or a failing key holds a committed
    /// offset, if that is known.
    pub(super) suspended_lag_s: BTreeMap<(String, String), f64>,
    /// What was not in memory.
    pub(super) wanted: Vec<Wanted>,
}

impl Outlook {
    /// Adds the ages that the trends of [`held_records`](super::apart::held_records) show.
    pub(super) fn add_suspended(&mut self, suspended: Self) {
        let ages = suspended.topics.into_iter();
        self.suspended_lag_s
            .extend(ages.filter_map(|(labels, topic)| Some((labels, topic.lag_s()?))));
    }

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
                if group.brakes.is_suspended || place.may_stand() {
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
                if place.has_unread() {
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

impl OfPlace {
    /// Continues a partition's trend. `sampled_ms` is the time that a new sample of the speed covers, or 0.
    fn after(
        before: Option<Self>,
        sampled_ms: u64,
        place: &Place,
        timestamp: impl Fn(&Place) -> Option<i64>,
    ) -> Self {
        let stood = before.filter(|before| place.lag > 0 && before.position == place.position());
        let older = before.and_then(|before| before.known);
        // An offset that went back has older records before it.
        let older = older.filter(|(offset, _)| *offset <= place.from());
        let known = match older {
            Some((offset, _)) if offset == place.from() => older,
            _ if place.lag == 0 => None,
            _ => timestamp(place).map(|at| (dated_offset(place), at)).or(older),
        };
        let sampled_end = before.map_or(place.end, |before| before.sampled_end);
        let apart = place
            .apart()
            .map_or(0, |lag| lag.slowed() + lag.failing + lag.suspended);
        let sampled_apart = before.map_or(apart, |before| before.sampled_apart);
        let (arrivals_per_s, apart_per_s) = if sampled_ms >= WINDOW_MS {
            let arrived = (place.end - sampled_end).max(0).unsigned_abs();
            let per_s = |records: u64| records as f64 * 1e3 / sampled_ms as f64;
            (
                per_s(arrived),
                per_s(apart.saturating_sub(sampled_apart).min(arrived)),
            )
        } else {
            before.map_or((0.0, 0.0), |before| (before.arrivals_per_s, before.apart_per_s))
        };
        Self {
            position: place.position(),
            sampled_apart: if sampled_ms > 0 { apart } else { sampled_apart },
            apart_per_s,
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

#[cfg(test)]
#[path = "trend_test.rs"]
mod tests;
