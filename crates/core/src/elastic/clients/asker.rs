//! Which member sent an OffsetFetch.
//!
//! ```text
//! the request names a member ------------------------------------> that member, or one that has left
//!   | no
//! a member of the group is bound to the connection --------------> that member
//!   | none
//! a member with the same client id and address was assigned the
//! partition, and has not fetched its offset, or has not fetched
//! its slice since (the response may be lost) --------------------> retry; the member will be bound by then
//!   | none
//! a client outside the group: it gets log offsets
//! ```
//!
//! After a restart of the broker a member is bound by its first heartbeat. Until then, an OffsetFetch that could be
//! its own has to be retried. A member that is presumed dead (`absence`) makes other clients retry only
//! for a slice that it has yet to fetch. One that leaves its position unused for a while and still sends heartbeats on
//! its own connection makes none retry.
//!
//! A member of a group that commits in transactions also asks after each abort, often on a new connection. With a log
//! offset it would repeat committed output. So there a lookalike retries until the member has shown which connection is its own.
//! The first transaction may abort too, so in any group that also holds while the holder of a slice has no connection.

use anabranch_wire::ErrorCode;

use super::pending_offset_fetch::Pending;
use super::{Clients, is_same_client};
use crate::group::Caller;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::{Held, Member, MemberState};
use crate::ids::TopicId;

/// Who asks for the committed offsets of a group.
#[derive(Debug)]
pub enum Asker<'a> {
    /// A member.
    Member(&'a MemberState),
    /// One of several members that share the connection.
    Several(Vec<&'a MemberState>),
    /// A client that names a member that the group does not have (any more).
    Gone,
    /// A client that names no member, on a connection that none is bound to, and the members it could be.
    Unbound(Vec<Lookalike<'a>>),
}

/// A member that an unbound request could come from.
#[derive(Debug)]
pub struct Lookalike<'a> {
    member: &'a Member,
    assigned: &'a Held,
    pending: Pending<'a>,
    is_connected: bool,
    is_presumed_dead: bool,
    /// It may have moved to this connection, and ask where to go back to after an abort.
    may_rewind: bool,
}

/// Who asks for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity<'a> {
    /// This member, by id.
    Member(&'a str),
    /// The broker cannot tell yet. The error makes the client retry.
    NotYet(ErrorCode),
    /// No member.
    Outsider,
}

impl Clients {
    /// Finds who asks for the committed offsets of a group. `named` is the member id in the request.
    pub(crate) fn asker<'a>(
        &'a self,
        group: GroupView<'a>,
        caller: &Caller,
        named: Option<&str>,
    ) -> Asker<'a> {
        let Some(consumer) = group.consumer() else {
            return Asker::Unbound(Vec::new());
        };
        if let Some(id) = named.filter(|id| !id.is_empty()) {
            return consumer.members.get(id).map_or(Asker::Gone, Asker::Member);
        }
        let bound = self.bound(caller.connection, group.id);
        let bound: Vec<&MemberState> = bound.filter_map(|id| consumer.members.get(id)).collect();
        match bound[..] {
            [] => {}
            [state] => return Asker::Member(state),
            _ => return Asker::Several(bound),
        }
        let members = consumer
            .members
            .values()
            .map(|state| (&state.member, &state.current.assigned));
        let is_reconnecting_holder = |id: &str| {
            !self.is_connected(group.id, id)
                && group
                    .split_cursors()
                    .any(|(tp, _)| group.held_chain(tp, id).is_some())
        };
        let awaits_slice = |id: &str| {
            group
                .split_cursors()
                .any(|(tp, _)| group.held_chain(tp, id).is_some() && self.has_not_asked(group.id, id, tp))
        };
        let is_dead = |member: &Member| self.is_presumed_dead(group.id, &member.member_id);
        let lookalikes = members
            .filter(|(member, _)| is_same_client(member, caller) && !member.recognised().names_itself())
            .filter(|(member, _)| !is_dead(member) || awaits_slice(&member.member_id))
            .filter(|(member, _)| {
                !(self.unstarted.is_overdue(group.id, &member.member_id)
                    && self.has_stayed(group.id, &member.member_id, caller.connection))
            })
            .map(|(member, assigned)| Lookalike {
                member,
                assigned,
                pending: self.pending_fetches.of_member(group.id, &member.member_id),
                is_connected: self.is_connected(group.id, &member.member_id),
                is_presumed_dead: is_dead(member),
                may_rewind: !is_dead(member)
                    && (group.has_transactional_slices() || is_reconnecting_holder(&member.member_id))
                    && !self.has_stayed(group.id, &member.member_id, caller.connection),
            });
        Asker::Unbound(lookalikes.collect())
    }
}

impl<'a> Asker<'a> {
    /// Who asks for one partition.
    pub fn of(&self, topic: TopicId, partition: i32) -> Identity<'_> {
        match self {
            Self::Member(state) => Identity::Member(&state.member.member_id),
            Self::Several(states) => one_that_holds(states, topic, partition),
            // Only families that take this error well name themselves.
            Self::Gone => Identity::NotYet(ErrorCode::UnstableOffsetCommit),
            Self::Unbound(lookalikes) => lookalikes
                .iter()
                .find(|one| one.may_rewind || one.pending.may_include(&(topic, partition)))
                .map_or(Identity::Outsider, |one| {
                    Identity::NotYet(one.member.habits().not_yet)
                }),
        }
    }

    /// Returns the id of the member, or of a lookalike that has lost its connection: the only one, or the only one that is
    /// assigned any of the partitions `asked`. Such a member asks on one that it is not bound to yet, and does not ask again.
    pub(in crate::elastic) fn likely_member_id(&self, asked: &[TopicPartition]) -> Option<&'a str> {
        let member = match self {
            Self::Unbound(lookalikes) => {
                let owns = |one: &&Lookalike<'a>| {
                    let is_own = |tp: &TopicPartition| {
                        one.assigned
                            .get(&tp.0)
                            .is_some_and(|held| held.contains_key(&tp.1))
                    };
                    lookalikes.len() == 1 || asked.iter().any(is_own)
                };
                let mut owners = lookalikes.iter().filter(owns);
                match (owners.next(), owners.next()) {
                    (Some(one), None) if !one.is_connected && !one.is_presumed_dead => one.member,
                    _ => return None,
                }
            }
            _ => &self.member()?.member,
        };
        Some(&member.member_id)
    }

    /// The member, if there is no doubt.
    pub fn member(&self) -> Option<&'a MemberState> {
        match self {
            Self::Member(state) => Some(state),
            Self::Several(_) | Self::Gone | Self::Unbound(_) => None,
        }
    }
}

/// Members on one connection are never given slices of one partition, so at most one of them holds it.
fn one_that_holds<'a>(states: &[&'a MemberState], topic: TopicId, partition: i32) -> Identity<'a> {
    let holds = |held: &Held| held.get(&topic).is_some_and(|held| held.contains_key(&partition));
    let mut holders = states
        .iter()
        .filter(|state| holds(&state.current.assigned) || holds(&state.current.revoking));
    match (holders.next(), holders.next()) {
        (None, _) => Identity::Outsider,
        (Some(state), None) => Identity::Member(&state.member.member_id),
        (Some(state), Some(_)) => Identity::NotYet(state.member.habits().not_yet),
    }
}
