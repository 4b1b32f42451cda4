//! Keeps what splitting would gain in each group, as of its latest planning round.

use std::collections::BTreeMap;
use std::ops::Bound;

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

/// Returns whether a member has no unread records while another has some in a topic whose mode is `off`.
/// This is much cheaper than the snapshot that a [`Gain`] needs.
pub(crate) fn is_idle_beside_backlog(
    group: GroupView<'_>,
    ownership: &Ownership,
    topics: &dyn Topics,
) -> bool {
    let positions = ownership.positions(group);
    let has_unread = |member: &MemberState, only_off: bool| {
        member.target.iter().any(|(topic, partitions)| {
            (!only_off || topics.elastic_mode(group.id, *topic) == Mode::Off)
                && partitions
                    .iter()
                    .any(|partition| positions.unread(topics, (*topic, *partition)) > 0)
        })
    };
    group.members().any(|member| !has_unread(member, false))
        && group.members().any(|member| has_unread(member, true))
}
