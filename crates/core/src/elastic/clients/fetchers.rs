//! Which members and connections fetch a partition.

use std::collections::BTreeSet;

use super::Clients;
use crate::cursor::{ChainState, SliceId, SliceOffset};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::Member;
use crate::group::{Caller, Connection};

impl Clients {
    /// Returns the member of a group that may have sent a Fetch. That is enough to delay or shorten the response
    /// and to estimate the member's speed, but never to decide which records it gets.
    pub(in crate::elastic) fn likely_fetcher<'a>(
        &self,
        group: GroupView<'a>,
        caller: &Caller,
        (tp, at): (TopicPartition, SliceOffset),
    ) -> Option<&'a str> {
        match (at.slice(), group.split_cursor(tp)) {
            (Some(id), Some(split)) => {
                let (_, chain) = split.chain_with(id)?;
                (chain.state() == ChainState::Held).then(|| chain.member())
            }
            (None, None) => {
                let owner = &group.member(group.owners(tp)?.first()?)?.member;
                self.is_like(owner, caller).then_some(owner.member_id.as_str())
            }
            (Some(_), None) | (None, Some(_)) => None,
        }
    }

    /// Returns whether a request has the client id, address and library of a member.
    pub(in crate::elastic) fn is_like(&self, member: &Member, caller: &Caller) -> bool {
        // Some clients name their software on their first connection only.
        super::is_same_client(member, caller)
            && self
                .software(caller)
                .is_none_or(|software| member.client.software == Some(software))
    }

    /// Returns whether a connection has ever fetched a slice.
    pub(crate) fn has_fetched_slices(&self, connection: Connection) -> bool {
        let state = self.connections.get(&connection);
        state.is_some_and(|state| !state.last_fetches.is_empty())
    }

    /// Notes a Fetch of a whole partition. Returns whether the connection's Fetch of it before was of a slice.
    pub(crate) fn whole_fetched(&mut self, connection: Connection, tp: TopicPartition) -> bool {
        let state = self.connections.get_mut(&connection);
        state.is_some_and(|state| state.last_fetches.note_whole(tp))
    }

    /// Returns the slices of a partition that are the last that an open connection has fetched.
    pub(in crate::elastic) fn last_fetched_slices(&self, tp: TopicPartition) -> BTreeSet<SliceId> {
        let connections = self.connections.values();
        connections
            .filter_map(|state| state.last_fetches.last(tp.0, tp.1))
            .collect()
    }
}
