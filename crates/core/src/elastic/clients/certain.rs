//! The proof that a request is a member's. Whatever moves a cursor or marks a group for a client takes one.
//!
//! | evidence | constructor |
//! |---|---|
//! | the member id in a commit that the coordinator has accepted | [`Certain::by_member_id`] |
//! | a slice id that the member was given | [`Certain::by_slice_id`] |
//! | a connection that has shown one of those | [`Clients::by_connection`] |
//!
//! No constructor sees a client id, an address or a library.

use super::Clients;
use crate::cursor::{ChainState, SliceId};
use crate::group::Connection;
use crate::group::hooks::Committer;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::limits::CONNECTION_MEMBERS_MAX;

/// The member that has sent a request, for certain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Certain {
    group: String,
    member_id: String,
    /// Whether the request is a commit, or a Fetch of the log start that was looked up.
    is_deliberate: bool,
}

impl Certain {
    /// Proves the sender of an accepted commit. One that names no member speaks for the group, as an operator does.
    pub(in crate::elastic) fn by_member_id(group: &str, committer: Committer<'_>) -> Self {
        Self::new(group, committer.member_id, true)
    }

    /// Proves the sender of a Fetch in a slice. Returns `None` if no member holds that slice.
    pub(in crate::elastic) fn by_slice_id(model: &Model, tp: TopicPartition, id: SliceId) -> Option<Self> {
        let group = model.group_of_slice(tp, id)?;
        let (_, chain) = group.split_cursor(tp)?.chain_with(id)?;
        (chain.state() == ChainState::Held).then(|| Self::new(group.id, chain.member(), false))
    }

    #[cfg(test)]
    pub(in crate::elastic) fn for_test() -> Self {
        Self::new("g", "", true)
    }

    fn new(group: &str, member_id: &str, is_deliberate: bool) -> Self {
        Self {
            group: group.to_owned(),
            member_id: member_id.to_owned(),
            is_deliberate,
        }
    }

    /// Adds that the member has looked up the log start, and has gone there from its slice.
    pub(in crate::elastic) fn seeking_start(self) -> Self {
        Self {
            is_deliberate: true,
            ..self
        }
    }

    pub(crate) fn group(&self) -> &str {
        &self.group
    }

    pub(in crate::elastic) fn member_id(&self) -> &str {
        &self.member_id
    }

    /// Returns whether the request may end a group's splits. That repeats the output of committed transactions, so
    /// there a Fetch alone is not enough.
    pub(in crate::elastic) fn may_end_splits(&self, group: GroupView<'_>) -> bool {
        self.group == group.id && (self.is_deliberate || !group.has_transactional_slices())
    }
}

impl Clients {
    /// Notes that a connection has shown a member's slice id.
    pub(in crate::elastic) fn slice_id_shown(&mut self, connection: Connection, by: &Certain) {
        let shown = &mut self.connection(connection).slice_holders;
        if shown.last() != Some(by) {
            shown.retain(|other| other != by);
            if shown.len() >= CONNECTION_MEMBERS_MAX {
                shown.remove(0);
            }
            shown.push(by.clone());
        }
    }

    /// Iterates over the members whose slice id or member id a connection has shown, the latest first. They may have
    /// left their groups since.
    pub(in crate::elastic) fn by_connection(&self, connection: Connection) -> impl Iterator<Item = Certain> {
        self.connections.get(&connection).into_iter().flat_map(|state| {
            let bound = state.bound.iter().rev();
            let bound = bound.map(|(group, member_id)| Certain::new(group, member_id, false));
            state.slice_holders.iter().rev().cloned().chain(bound)
        })
    }
}
