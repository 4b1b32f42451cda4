//! Keeps what splitting would gain in each group, as of its latest planning round.
//!
//! The planner takes no snapshots of a group whose mode is `off`, and rates are measured only by snapshots. So it
//! takes them while a member is idle beside a backlog, and once more afterwards, which ends the measurement.

use std::collections::BTreeMap;

use crate::elastic::ownership::Ownership;
use crate::elastic::{Gain, Mode, Snapshot};
use crate::group::Topics;
use crate::group::model::GroupView;
use crate::group::state::MemberState;

/// The groups that have an idle member beside a backlog, with the gain if it is worth reporting.
#[derive(Debug, Default)]
pub(crate) struct Gains {
    groups: BTreeMap<String, Option<Gain>>,
}

impl Gains {
    /// Iterates over the groups that would gain, in the order of their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Gain)> {
        let groups = self.groups.iter();
        groups.filter_map(|(group, gain)| Some((group.as_str(), gain.as_ref()?)))
    }

    /// Returns whether the group had an idle member beside a backlog in its latest round.
    pub(crate) fn is_measuring(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Notes a round's snapshot. `is_idle` is [`is_idle_beside_backlog`] of the group.
    pub(crate) fn observe(&mut self, group: &str, snapshot: &Snapshot, is_idle: bool) {
        if is_idle {
            self.groups.insert(group.to_owned(), snapshot.gain());
        } else {
            self.groups.remove(group);
        }
    }

    /// Drops all groups but these, which are sorted.
    pub(crate) fn retain(&mut self, watched: &[String]) {
        self.groups
            .retain(|group, _| watched.binary_search(group).is_ok());
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.groups.remove(group);
    }
}

/// Returns whether a member has no unread records while another has some in a topic whose mode is `off`.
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
