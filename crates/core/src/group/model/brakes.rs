//! The settings by which an operator slows a group down or stops it. They are stored with the group's other settings.

use std::collections::BTreeMap;

use super::braked_parts::{self, Part, PartBrake};
use super::state::MemberState;
use super::{GroupView, Model, TopicPartition};
use crate::config::Values;
use crate::group::TopicView;
use crate::slots::SlotSet;

static NONE: Brakes = Brakes {
    is_suspended: false,
    until_ms: None,
    rate: None,
    slices_max: None,
    parts: BTreeMap::new(),
    ahead_ms: None,
};

/// The brakes that are set on one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Brakes {
    /// Whether its members are assigned nothing.
    pub is_suspended: bool,
    /// When that ends by itself, in milliseconds since 1970.
    pub until_ms: Option<i64>,
    /// `None` without a limit.
    pub rate: Option<RateLimit>,
    /// The most members that share a partition; `None` if the topic or the broker decides.
    pub slices_max: Option<u64>,
    /// The keys, topics and partitions that have a brake of their own.
    pub parts: BTreeMap<Part, PartBrake>,
    /// [`RateLimit::ahead_ms`] for the limits of those; `None` if there are no parts.
    ahead_ms: Option<u64>,
}

/// How fast a group gets records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// For all members together; at least 1.
    pub records_per_second: u64,
    /// The members may have the records of so many milliseconds uncommitted.
    pub ahead_ms: u64,
}

impl RateLimit {
    /// Returns the records that the limit allows in a time.
    pub fn records_in(self, ms: u64) -> u64 {
        self.records_per_second.saturating_mul(ms).div_ceil(1_000)
    }
}

impl Brakes {
    /// The setting behind [`Self::is_suspended`].
    pub const SUSPENDED: &str = "elastic.suspended";
    /// The setting behind [`Self::until_ms`].
    pub const UNTIL: &str = "elastic.suspended.until.ms";
    /// The setting behind [`RateLimit::records_per_second`].
    pub const RATE: &str = "elastic.rate.records.per.second";
    /// The setting behind [`RateLimit::ahead_ms`].
    pub const AHEAD: &str = "elastic.rate.ahead.ms";
    /// The setting behind [`Self::slices_max`].
    pub const SLICES_MAX: &str = "elastic.slices.max";
    /// The setting behind the keys among [`Self::parts`].
    pub const KEYS: &str = "elastic.brakes.keys";
    /// The setting behind the topics and partitions among [`Self::parts`].
    pub const TOPICS: &str = "elastic.brakes.topics";
    pub(crate) const AHEAD_DEFAULT: &str = "30000";

    /// Reads a group's own settings.
    pub fn of(values: &Values) -> Self {
        let text = |name: &str| values.get(name).map(|value| value.trim());
        let number = |text: &str| text.parse::<u64>().ok().filter(|number| *number > 0);
        let ahead_ms = number(text(Self::AHEAD).unwrap_or(Self::AHEAD_DEFAULT));
        let rate = text(Self::RATE).and_then(number).zip(ahead_ms);
        let parts = braked_parts::read(values);
        let is_suspended = text(Self::SUSPENDED).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let until_ms = text(Self::UNTIL).and_then(|text| text.parse().ok());
        Self {
            is_suspended,
            until_ms: until_ms.filter(|until_ms| is_suspended && *until_ms > 0),
            rate: rate.map(|(records_per_second, ahead_ms)| RateLimit {
                records_per_second,
                ahead_ms,
            }),
            slices_max: text(Self::SLICES_MAX).and_then(number),
            ahead_ms: ahead_ms.filter(|_| !parts.is_empty()),
            parts,
        }
    }

    /// Returns the rate limit in records a second, if there is one.
    pub fn records_per_second(&self) -> Option<u64> {
        self.rate.map(|rate| rate.records_per_second)
    }

    /// Returns when the next suspension of the group or a part ends by itself, in milliseconds since 1970.
    pub fn next_end_ms(&self) -> Option<i64> {
        let of_parts = self.parts.values().filter_map(|brake| brake.until_ms);
        of_parts.chain(self.until_ms).min()
    }

    /// Writes the end of a suspension for people, as in `2027-01-31T12:00:00Z`.
    pub fn end_text(until_ms: i64) -> String {
        let time = jiff::Timestamp::from_second(until_ms / 1_000);
        time.map_or_else(|_| format!("{until_ms} ms since 1970"), |time| time.to_string())
    }

    /// Returns the brakes of one part.
    pub fn part(&self, part: &Part) -> PartBrake {
        self.parts.get(part).copied().unwrap_or_default()
    }

    /// Iterates over the suspended parts.
    pub fn suspended_parts(&self) -> impl Iterator<Item = &Part> {
        let suspended = self.parts.iter().filter(|(_, brake)| brake.is_suspended);
        suspended.map(|(part, _)| part)
    }

    /// Returns whether the group or a part of it is suspended.
    pub fn suspends_any(&self) -> bool {
        self.is_suspended || self.suspended_parts().next().is_some()
    }

    /// Returns whether a key is suspended.
    pub fn suspends_keys(&self) -> bool {
        self.suspended_parts().any(|part| part.key().is_some())
    }

    /// Returns whether a key is suspended or limited.
    pub fn has_keys(&self) -> bool {
        self.keys().next().is_some()
    }

    /// Iterates over the keys that are suspended or limited.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.parts.keys().filter_map(Part::key)
    }

    /// Iterates over the keys that have a rate limit, and are not suspended.
    pub(crate) fn limited_keys(&self) -> impl Iterator<Item = &[u8]> {
        let limited = self.parts.iter().filter(|(_, brake)| !brake.is_suspended);
        limited.filter_map(|(part, _)| part.key())
    }

    /// Returns whether the group or a part of it has a rate limit.
    pub fn limits_any(&self) -> bool {
        self.limits().next().is_some()
    }

    /// Returns whether only the broker can give the members the assignments that these brakes ask for.
    pub fn needs_broker(&self) -> bool {
        self.suspends_any() || self.has_keys()
    }

    /// Iterates over the rate limits: the group's, which has no part, and then those of its parts.
    pub(crate) fn limits(&self) -> impl Iterator<Item = (Option<&Part>, RateLimit)> {
        let of_parts = self.parts.iter().filter_map(|(part, brake)| {
            let limit = RateLimit {
                records_per_second: brake.records_per_second?,
                ahead_ms: self.ahead_ms?,
            };
            Some((Some(part), limit))
        });
        self.rate.map(|limit| (None, limit)).into_iter().chain(of_parts)
    }

    /// Returns whether a partition may have records that are suspended.
    pub(crate) fn suspends_some_of(&self, topic: &str, partition: i32) -> bool {
        let concerns = |part: &Part| part.key().is_some() || part.covers(topic, partition);
        self.is_suspended || self.suspended_parts().any(concerns)
    }
}

impl Model {
    pub(crate) fn set_brakes(&mut self, group: &str, brakes: Brakes) {
        self.brakes.remove(group);
        self.rate_limited.remove(group);
        self.suspended.remove(group);
        self.rate_limited
            .extend(brakes.limits_any().then(|| group.to_owned()));
        self.suspended
            .extend(brakes.suspends_any().then(|| group.to_owned()));
        if brakes != NONE {
            self.brakes.insert(group.to_owned(), brakes);
        }
    }

    /// Iterates over the groups that are suspended wholly or in part. They need not exist.
    pub(crate) fn suspended(&self) -> impl Iterator<Item = GroupView<'_>> {
        self.suspended.iter().map(|id| self.view(id))
    }

    /// Iterates over the existing groups that have a rate limit.
    pub(crate) fn rate_limited(&self) -> impl Iterator<Item = GroupView<'_>> {
        self.rate_limited.iter().filter_map(|id| self.existing(id))
    }
}

impl<'a> GroupView<'a> {
    pub(crate) fn brakes(self) -> &'a Brakes {
        self.model.brakes.get(self.id).unwrap_or(&NONE)
    }

    /// Returns the slots of a split partition that no member may get, because their keys are suspended.
    pub(crate) fn suspended_slots(self, tp: TopicPartition) -> SlotSet {
        self.slots_of(tp, self.brakes().suspended_parts().filter_map(Part::key))
    }

    /// Returns the slots of a split partition that have the keys with a rate limit.
    pub(crate) fn limited_slots(self, tp: TopicPartition) -> SlotSet {
        self.slots_of(tp, self.brakes().limited_keys())
    }

    fn slots_of(self, tp: TopicPartition, keys: impl Iterator<Item = &'a [u8]>) -> SlotSet {
        keys.filter_map(|key| self.split_cursor(tp)?.slot_scheme().slot_of_value(key))
            .collect()
    }
}

impl MemberState {
    /// Returns whether the member subscribes to a topic by name, or has or is to get a partition of it.
    pub(crate) fn reads(&self, topic: TopicView<'_>) -> bool {
        self.target.contains_key(&topic.id)
            || self.current.assigned.contains_key(&topic.id)
            || self.current.revoking.contains_key(&topic.id)
            || self.member.topics.iter().any(|name| name == topic.name)
    }
}
