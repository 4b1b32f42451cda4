//! Finds the members that a split could make skip records, before it begins.
//!
//! A seek to the end on assignment is undone only if the broker knows whose Fetch it is. Among members that share their
//! client id and host it does not, so their group is not split while one of them may be such a seeker.

use std::collections::BTreeMap;

use super::Steering;
use super::fetches::FetchContext;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::{Member, partitions_of};

impl Steering {
    /// Notes a Fetch at which members were told to start. Unless that is an end which was looked up, they have not sought.
    pub(super) fn note_start(&mut self, fetch: &FetchContext<'_>) {
        let tp = fetch.request.key;
        for (group, member_id) in self.progress.fetched_at(tp, fetch.request.offset) {
            let is_shown = fetch.model.view(&group).member(&member_id).is_some_and(|state| {
                state.member.client_id == fetch.caller.client_id
                    && state.member.client_host == fetch.caller.host
                    && !self.is_listed_end(&state.member, tp, fetch.request.offset)
            });
            self.progress
                .get_or_default(&group, tp, &member_id)
                .starts_as_told |= is_shown;
        }
    }

    /// Returns a member that may seek on assignment, and whose fetches look like those of another member.
    pub(crate) fn indistinct_seeker<'a>(&self, group: GroupView<'a>) -> Option<&'a Member> {
        let mut by_client = BTreeMap::<_, Vec<_>>::new();
        for state in group.members() {
            let client = (&state.member.client_id, &state.member.client_host);
            by_client.entry(client).or_default().push(state);
        }
        by_client.retain(|_, alike| alike.len() > 1);
        if by_client.is_empty() {
            return None;
        }
        let seekers = self.progress.seekers(group.id);
        let seeker = by_client.into_values().flatten().find(|state| {
            seekers.contains(state.member.member_id.as_str())
                || partitions_of(&state.current.assigned)
                    .any(|tp| self.may_seek_to_end(group, &state.member, tp))
        });
        seeker.map(|state| &state.member)
    }

    /// Returns whether the owner of an unsplit partition may have looked up its end in order to go there.
    fn may_seek_to_end(&self, group: GroupView<'_>, member: &Member, tp: TopicPartition) -> bool {
        let progress = self.progress.get(group.id, tp, &member.member_id);
        // A library that checks its start looks up the end at every assignment.
        let is_cleared = group.is_split(tp)
            || member.habits().checks_start
            || progress.is_some_and(|progress| progress.starts_as_told);
        !is_cleared
            && (progress.is_some_and(|progress| progress.has_listed_end)
                || self
                    .readers
                    .like(member, tp)
                    .any(|(_, watched)| watched.last_end.is_some()))
    }
}
