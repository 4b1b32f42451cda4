//! The settings by which an operator slows a group down or stops it. They are stored with the group's other settings.

use super::state::MemberState;
use super::{GroupView, Model};
use crate::config::Values;
use crate::group::TopicView;

/// The brakes that are set on one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Brakes {
    /// Whether its members are assigned nothing.
    pub is_suspended: bool,
    /// `None` without a limit.
    pub rate: Option<RateLimit>,
    /// The most members that share a partition; `None` if the topic or the broker decides.
    pub slices_max: Option<u64>,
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
    /// The setting behind [`RateLimit::records_per_second`].
    pub const RATE: &str = "elastic.rate.records.per.second";
    /// The setting behind [`RateLimit::ahead_ms`].
    pub const AHEAD: &str = "elastic.rate.ahead.ms";
    /// The setting behind [`Self::slices_max`].
    pub const SLICES_MAX: &str = "elastic.slices.max";
    pub(crate) const AHEAD_DEFAULT: &str = "30000";

    /// Reads a group's own settings.
    pub(crate) fn of(values: &Values) -> Self {
        let text = |name: &str| values.get(name).map(|value| value.trim());
        let number = |text: &str| text.parse::<u64>().ok().filter(|number| *number > 0);
        let rate = text(Self::RATE)
            .and_then(number)
            .zip(number(text(Self::AHEAD).unwrap_or(Self::AHEAD_DEFAULT)));
        Self {
            is_suspended: text(Self::SUSPENDED).is_some_and(|value| value.eq_ignore_ascii_case("true")),
            rate: rate.map(|(records_per_second, ahead_ms)| RateLimit {
                records_per_second,
                ahead_ms,
            }),
            slices_max: text(Self::SLICES_MAX).and_then(number),
        }
    }

    /// Returns the rate limit in records a second, if there is one.
    pub fn records_per_second(self) -> Option<u64> {
        self.rate.map(|rate| rate.records_per_second)
    }
}

impl Model {
    pub(crate) fn set_brakes(&mut self, group: &str, brakes: Brakes) {
        self.brakes.remove(group);
        self.rate_limited.remove(group);
        self.suspended.remove(group);
        if brakes != Brakes::default() {
            self.brakes.insert(group.to_owned(), brakes);
        }
        self.rate_limited.extend(brakes.rate.map(|_| group.to_owned()));
        self.suspended
            .extend(brakes.is_suspended.then(|| group.to_owned()));
    }

    /// Iterates over the suspended groups, which need not exist.
    pub(crate) fn suspended(&self) -> impl Iterator<Item = GroupView<'_>> {
        self.suspended.iter().map(|id| self.view(id))
    }

    /// Iterates over the existing groups that have a rate limit.
    pub(crate) fn rate_limits(&self) -> impl Iterator<Item = (GroupView<'_>, RateLimit)> {
        let groups = self.rate_limited.iter().filter_map(|id| self.existing(id));
        groups.filter_map(|group| Some((group, group.brakes().rate?)))
    }
}

impl GroupView<'_> {
    pub(crate) fn brakes(self) -> Brakes {
        self.model.brakes.get(self.id).copied().unwrap_or_default()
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
