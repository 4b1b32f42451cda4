//! Keeps what splitting would gain in each group, as of its latest planning round.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::elastic::enabled::{SplitModes, is_enabled};
use crate::elastic::ownership::Ownership;
use crate::elastic::{Gain, Mode};
use crate::group::Topics;
use crate::group::model::GroupView;
use crate::group::state::MemberState;

/// The groups that would gain.
#[derive(Debug, Default)]
pub(crate) struct Gains {
    groups: BTreeMap<String, Gain>,
}

impl Gains {
    /// Iterates over the groups in the order of their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Gain)> {
        self.groups.iter().map(|(group, gain)| (group.as_str(), gain))
    }

    pub(crate) fn set(&mut self, group: &str, gain: Option<Gain>) {
        match gain {
            Some(gain) => self.groups.insert(group.to_owned(), gain),
            None => self.groups.remove(group),
        };
    }

    /// Drops the groups with ids after `after` and up to `last`, but for `watched`, which is sorted.
    pub(crate) fn retain(&mut self, (after, last): (Option<&str>, Option<&str>), watched: &[String]) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let within = self
            .groups
            .range::<str, _>((from, last.map_or(Bound::Unbounded, Bound::Included)));
        let ids = within.map(|(group, _)| group);
        let gone: Vec<_> = ids
            .filter(|group| watched.binary_search(group).is_err())
            .cloned()
            .collect();
        for group in gone {
            self.groups.remove(&group);
        }
    }
}

/// A member may have time for a backlog if its own unread records are at most this fraction of it.
const LITTLE_WORK_DIVISOR: u64 = 10;

/// Returns whether a group is not enabled and has one member. The planner does not watch it, but it may gain.
pub(crate) fn is_lone_member(group: GroupView<'_>, topics: &dyn Topics) -> bool {
    group
        .consumer()
        .is_some_and(|consumer| consumer.members.len() == 1)
        && !group.is_changing_shard()
        && !group.brakes().is_suspended
        && !is_enabled(group, topics)
}

/// Returns whether a member has unread records in a topic that is not split, and is alone or beside one that has far
/// fewer. This is much cheaper than the snapshot that a [`Gain`] needs.
pub(crate) fn may_gain(group: GroupView<'_>, ownership: &Ownership, topics: &dyn Topics) -> bool {
    let positions = ownership.positions(group);
    let modes = SplitModes::new(group, topics);
    let unread = |member: &MemberState, only_off: bool| {
        let read = member.target.iter();
        let read = read.filter(|(topic, _)| !only_off || modes.of(**topic) == Mode::Off);
        read.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
            .map(|tp| positions.unread(topics, tp))
            .fold(0, u64::saturating_add)
    };
    let most = group
        .members()
        .map(|member| unread(member, true))
        .max()
        .unwrap_or(0);
    let has_time = |member| unread(member, false) <= most / LITTLE_WORK_DIVISOR;
    most > 0 && (group.members().nth(1).is_none() || group.members().any(has_time))
}
