//! Reports what the seeks of members have cost a group that the broker has split.
//!
//! A member that seeks on assignment cannot always be told from a reader outside the group. Its commit, or its Fetch on
//! a connection that has read a slice, shows afterwards what it has skipped.

use super::fetches::{FetchContext, Screened};
use super::seeks::SteerKind;
use super::{Steering, name_of};
use crate::elastic::clients::{Certain, Clients};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::ids::Offset;

impl Steering {
    /// Notes a member's commit. Counts the records that it has skipped by a seek to the end, if the end of a split has
    /// brought about that assignment.
    pub(super) fn note_skip_on_assignment(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        tp: TopicPartition,
        member_id: &str,
        offset: Offset,
    ) {
        let view = group.view();
        if view.is_split(tp) {
            self.progress
                .get_or_default(view.id, tp, member_id)
                .committed_in_split = true;
            return;
        }
        let Some(state) = view.member(member_id).filter(|_| view.is_owner(tp, member_id)) else {
            return;
        };
        let follows_split = self.progress.take_commits_in_split(view.id, tp);
        let Some(start) = self.passed_start(view, ownership, tp, member_id, offset) else {
            return;
        };
        self.progress
            .get_or_default(view.id, tp, member_id)
            .has_sought_on_assignment = true;
        let ends = self.readers.like(&state.member, tp);
        let end = ends
            .filter_map(|(_, watched)| watched.last_end)
            .filter(|end| (start..=offset).contains(end))
            .max();
        if let Some(end) = end.filter(|_| follows_split) {
            count_skip_after_split(group, ownership, tp, member_id, end);
        }
    }

    /// Finds such a seek in a Fetch on a connection of the member. After slice offsets librdkafka may never commit it.
    pub(super) fn screen_skip_after_split(
        &mut self,
        clients: &Clients,
        fetch: &FetchContext<'_>,
    ) -> Option<Screened> {
        let tp = fetch.request.key;
        let offset = fetch.request.offset;
        let connection = fetch.caller.connection;
        if !self.readers.get(connection, tp)?.is_end(offset) {
            return None;
        }
        let by = clients.by_connection(connection).find(|by| {
            let group = fetch.model.view(by.group());
            !group.is_split(tp)
                && group.is_owner(tp, by.member_id())
                && self
                    .passed_start(group, fetch.ownership, tp, by.member_id(), offset)
                    .is_some()
        })?;
        if !self.progress.take_commits_in_split(by.group(), tp) {
            return None;
        }
        self.steer(by, fetch, SteerKind::SkipAfterSplit)
    }

    /// Returns the committed offset if a member was told to start there, nobody has fetched it, and `offset` is beyond it.
    fn passed_start(
        &self,
        group: GroupView<'_>,
        ownership: &Ownership,
        tp: TopicPartition,
        member_id: &str,
        offset: Offset,
    ) -> Option<Offset> {
        let start = self.progress.get(group.id, tp, member_id)?.unused_start?;
        (start < offset && ownership.positions(group).lowest(tp) == Some(start)).then_some(start)
    }
}

/// Counts the records that a member skips by going to the `end` of a partition whose split has just ended.
pub(super) fn count_skip_after_split(
    group: &mut GroupEdit<'_, '_>,
    ownership: &mut Ownership,
    tp: TopicPartition,
    member_id: &str,
    end: Offset,
) {
    let why = format!("member {member_id} has sought to the end at the assignment after a split");
    ownership.count_skip(group, tp, end, &why);
}

/// Warns if a member has been served the log from an offset while other members have read their slices.
pub(super) fn warn_of_shared_keys(
    group: &mut GroupEdit<'_, '_>,
    by: &Certain,
    tp: TopicPartition,
    from: Offset,
) {
    let member_id = by.member_id();
    let has_others = group.view().split_cursor(tp).is_some_and(|split| {
        let mut chains = split.chains();
        chains.any(|(_, chain)| chain.member() != member_id && chain.was_read())
    });
    if has_others {
        let name = name_of(group.topics(), tp);
        group.warn(format!(
            "records of {name} from offset {from} on may have been processed twice or out of order: member {member_id} \
             has left its slice, and a client with its client id has read all keys beside the other members"
        ));
    }
}
