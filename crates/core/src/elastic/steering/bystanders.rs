//! A seek to the end in an unsplit partition, after a revocation that was about another one.
//!
//! An eager member revokes all its partitions when the broker moves slots of one. If it seeks to the end at every
//! assignment, it would skip the backlog of the others. No response can take a client back in the log, but one can
//! take it forward into a slice. So the member gets the whole partition as one slice, from its committed offset.

use super::fetches::Screened;
use super::readers::PartitionRequest;
use super::{Steering, name_of};
use crate::elastic::clients::Clients;
use crate::elastic::ownership::Ownership;
use crate::group::Connection;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::ids::Offset;
use crate::limits::STRAY_FETCH_MS;

/// A member that would skip unread records of an unsplit partition.
#[derive(Clone, Debug)]
pub(crate) struct Bystander {
    pub(crate) group: String,
    member_id: String,
    tp: TopicPartition,
}

impl Steering {
    /// Screens a Fetch at the end offset that its connection has looked up. Returns `None` if it is no such skip.
    pub(super) fn screen_bystander(
        &mut self,
        model: &Model,
        (clients, ownership): (&Clients, &Ownership),
        connection: Connection,
        request: PartitionRequest,
        log_start: Offset,
    ) -> Option<Screened> {
        let tp = request.key;
        if let Some(known) = &self.readers.get(connection, tp)?.bystander {
            let group = model.view(&known.group);
            let at = ownership.positions(group).slice_position(tp, &known.member_id)?;
            let (chain, _) = group.held_chain(tp, &known.member_id)?;
            self.progress
                .get_or_default(group.id, tp, &known.member_id)
                .fetched = Some((chain, request.arrived_ms));
            return Some(Screened::Redirect(at));
        }
        let would_skip = |group: GroupView<'_>| {
            let member = &group.member(group.owners(tp)?.first()?)?.member;
            let committed = ownership.positions(group).committed(tp)?;
            let progress = self.progress.get(group.id, tp, &member.member_id);
            let has_not_started = progress.is_some_and(|progress| progress.unused_start.is_some())
                || clients.has_not_asked(group.id, &member.member_id, tp);
            let skips = !group.is_split(tp)
                && has_not_started
                && (log_start..request.offset).contains(&committed)
                && !member.is_cooperative()
                && self.readers.is_like(connection, member);
            skips.then(|| Bystander {
                group: group.id.to_owned(),
                member_id: member.member_id.clone(),
                tp,
            })
        };
        let found = ownership
            .revoking_groups()
            .find_map(|id| would_skip(model.view(id)))?;
        let is_certain = self.readers.is_of(connection, &found.group, &found.member_id);
        let watched = self.readers.get_mut(connection, tp)?;
        if is_certain {
            watched.bystander = Some(found.clone());
            return Some(Screened::Bystander(found));
        }
        // The member fetches its slice of the other partition at about the same time, on the same connection.
        let since_ms = *watched.stray_since_ms.get_or_insert(request.arrived_ms);
        (request.arrived_ms < since_ms.saturating_add(STRAY_FETCH_MS)).then_some(Screened::Withhold)
    }

    /// Gives a member the partition that it would skip as one slice.
    pub(crate) fn keep_unread(
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        bystander: &Bystander,
    ) {
        let (tp, member_id) = (bystander.tp, &bystander.member_id);
        let outcome = match ownership.make_whole_slice(group, tp, member_id) {
            true => "it gets them all the same, because the broker caused the assignment",
            false => "it skips them, because no slice id is free",
        };
        let name = name_of(group.topics(), tp);
        group.notice(format!(
            "member {member_id} seeks past unread records of {name} on assignment; {outcome}"
        ));
    }
}
