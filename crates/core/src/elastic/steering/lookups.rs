//! What a member's lookups of a time mean beyond the connection that they came on.

use super::Steering;
use crate::group::Connection;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::Member;
use crate::ids::Offset;

/// The offsets that the latest lookups by time have returned. A client may ask again before it commits the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FoundTimes([Option<Offset>; 3]);

impl FoundTimes {
    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.0.contains(&Some(offset))
    }

    fn push(&mut self, offset: Offset) {
        self.0 = [self.0[1], self.0[2], Some(offset)];
    }
}

/// Returns whether a group reads a partition, or is about to.
fn reads(group: GroupView<'_>, tp: TopicPartition) -> bool {
    group.owners(tp).is_some()
        || group.cursor(tp).is_some()
        || group.members().any(|state| state.target.contains_key(&tp.0))
}

impl Steering {
    /// Notes the offset that a lookup by time has returned.
    pub(crate) fn time_found(&mut self, connection: Connection, tp: TopicPartition, offset: Offset) {
        if let Some(watched) = self.readers.get_mut(connection, tp) {
            watched.found_times.push(offset);
        }
    }

    /// Returns whether a lookup by time has returned an offset on any open connection.
    pub(in crate::elastic) fn was_found_by_time(&self, tp: TopicPartition, offset: Offset) -> bool {
        self.readers
            .all(tp)
            .any(|watched| watched.found_times.contains(offset))
    }

    /// Returns whether a lookup by time has returned an offset to a client like a member.
    pub(super) fn is_found_time(
        &self,
        group: &str,
        member: &Member,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let closed = self
            .progress
            .get(group, tp, &member.member_id)
            .map(|progress| progress.found_times);
        let open = self
            .readers
            .like(member, tp)
            .map(|(_, watched)| watched.found_times);
        open.chain(closed).any(|found| found.contains(offset))
    }

    /// Passes what a closing connection has looked up on to its members: a seek to a time goes on at the next
    /// connection.
    pub(super) fn keep_lookups(&mut self, model: &Model, connection: Connection) {
        let notes: Vec<_> = self.readers.listed_by(connection).collect();
        if notes.is_empty() {
            return;
        }
        for group in model.views() {
            let members = group.members().map(|state| &state.member);
            for member in members.filter(|member| self.readers.is_like(connection, member)) {
                for &(tp, watched) in notes.iter().filter(|(tp, _)| reads(group, *tp)) {
                    let progress = self.progress.get_or_default(group.id, tp, &member.member_id);
                    progress.has_listed_end |= watched.last_end.is_some();
                    for offset in watched.found_times.0.into_iter().flatten() {
                        progress.found_times.push(offset);
                    }
                }
            }
        }
    }

    /// Returns whether a member's seek to a time has ended its chain, and it still waits at that log offset.
    pub(super) fn waits_at_time(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let member = group.member(member_id).map(|state| &state.member);
        let mut connections = member
            .into_iter()
            .flat_map(|member| self.readers.like(member, tp));
        group.held_chain(tp, member_id).is_none()
            && connections.any(|(_, watched)| {
                watched.has_listed_time && watched.fetch.is_some_and(|(request, _)| request.offset == offset)
            })
    }
}
