//! A seek to the end in an unsplit partition, after a revocation that was about another one.
//!
//! An eager member revokes all its partitions when the broker moves slots of one. If it seeks to the end at every
//! assignment, it would skip the backlog of the others. No response can take a client back in the log, but one can
//! take it forward into a slice. So the member gets the whole partition as one slice, from its committed offset.

use super::fetches::{FetchContext, Screened};
use super::seeks::SteerKind;
use super::{Steering, name_of};
use crate::elastic::clients::{Certain, Clients};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;
use crate::limits::{LOOKALIKE_WAIT_MS_MAX, STRAY_FETCH_MS};

impl Steering {
    /// Screens a Fetch at the end offset that its connection has looked up. Returns `None` if it is no such skip.
    pub(super) fn screen_bystander(
        &mut self,
        clients: &Clients,
        fetch: &FetchContext<'_>,
    ) -> Option<Screened> {
        let (request, connection, tp) = (fetch.request, fetch.caller.connection, fetch.request.key);
        let watched = self.readers.get_mut(connection, tp)?;
        let since_ms = watched.bystander_since_ms.take().unwrap_or(request.arrived_ms);
        if !watched.is_end(request.offset) {
            return None;
        }
        let (group, member_id) = fetch.ownership.revoking_groups().find_map(|id| {
            let group = fetch.model.view(id);
            let member = &group.member(group.owners(tp)?.first()?)?.member;
            let committed = fetch.ownership.positions(group).committed(tp)?;
            let progress = self.progress.get(group.id, tp, &member.member_id);
            let has_not_started = progress.is_some_and(|progress| progress.unused_start.is_some())
                || clients.has_not_asked(group.id, &member.member_id, tp);
            let skips = !group.is_split(tp)
                && has_not_started
                && (fetch.log_start..request.offset).contains(&committed)
                && !member.is_cooperative()
                && self.readers.is_like(connection, member);
            skips.then_some((group, member.member_id.as_str()))
        })?;
        let mut shown = clients.by_connection(connection);
        if let Some(by) = shown.find(|by| by.group() == group.id && by.member_id() == member_id) {
            // Without a free slice id the partition stays unsplit, and the second look serves the request.
            let tried = self
                .readers
                .get_mut(connection, tp)?
                .kept_unread_at
                .replace(request.offset);
            return self
                .steer(by, fetch, SteerKind::SkipUnsplit)
                .filter(|_| tried != Some(request.offset));
        }
        // The member is served its slice of the other partition on the same connection.
        let patience_ms = if self.readers.is_waiting(connection) {
            LOOKALIKE_WAIT_MS_MAX
        } else {
            STRAY_FETCH_MS
        };
        self.readers.get_mut(connection, tp)?.bystander_since_ms = Some(since_ms);
        (request.arrived_ms < since_ms.saturating_add(patience_ms)).then_some(Screened::Withhold)
    }

    /// Returns whether a member commits the end offset at which [`Self::screen_bystander`] holds a Fetch back.
    pub(super) fn commits_skip(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let member = group.member(member_id).filter(|_| group.is_owner(tp, member_id));
        let mut connections = member
            .into_iter()
            .flat_map(|state| self.readers.like(&state.member, tp));
        connections.any(|(reader, watched)| {
            watched.bystander_since_ms.is_some() && watched.is_end(offset) && reader.is_waiting()
        })
    }
}

/// Gives a member the partition as one slice, in which it would skip to the offset `to`.
pub(super) fn keep_unread(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    by: &Certain,
    to: Offset,
) {
    let member_id = by.member_id();
    if !ownership.make_whole_slice(group, tp, member_id) {
        let why =
            format!("member {member_id} seeks past them on assignment, and no slice id is free to undo that");
        return ownership.count_skip(group, tp, to, &why);
    }
    let name = name_of(group.topics(), tp);
    group.notice(format!(
        "member {member_id} seeks past unread records of {name} on assignment; it gets them all the same, because the broker caused the assignment"
    ));
}
