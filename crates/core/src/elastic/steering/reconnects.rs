//! A Fetch on a connection that has shown no slice id, which may be that of a member that has reconnected.
//!
//! The whole log would give such a member the keys of others, and suspended ones. So the request waits:
//!
//! | it names | and may come from | it waits until |
//! |---|---|---|
//! | a slice that has ended | a member that has not revoked that slice | the member has revoked, or has joined again |
//! | a slice that has ended | a member of which the broker knows too little | a member would have heard of its removal |
//! | a log offset | a member that has no connection for its slice | the member fetches on another connection |
//! | the offset of a time, or any while a key is suspended | any holder, whose connection may have broken unnoticed | the same |
//!
//! A member that has sought does not fetch its slice, so one without a connection is assigned again at the same positions. If
//! the waiting connection then fetches the new slice, the seek was the member's for certain, and takes effect.

use std::collections::BTreeSet;

use super::Steering;
use super::fetches::{FetchContext, History, Screened};
use super::lookalikes::{Holder, is_alone};
use super::reassignment::Reassignment;
use super::seeks::SteerKind;
use crate::cursor::{SliceId, SliceOffset};
use crate::elastic::clients::{Certain, Clients, END_OF_ANY_SLICE, FormerHolder};
use crate::group::model::GroupView;
use crate::limits::{CONSUMING_SIGN_MS, LOOKALIKE_WAIT_MS_MAX, STRAY_FETCH_MS};

/// A removed member that reaches the broker hears of its removal within so many milliseconds.
const REMOVAL_NEWS_MS: u64 = 10_000;

/// What one connection has shown of itself in one partition. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Reconnect {
    /// When it first fetched a log offset of a partition with slice ids.
    log_since_ms: Option<u64>,
    /// The members that have fetched on another connection since, so that it is not theirs.
    other_members: BTreeSet<MemberKey>,
    pub(super) seek: Option<PossibleSeek>,
    /// The chain that was assigned again for such a seek, until the connection fetches a slice.
    reassigned: Option<SliceId>,
    ended_slice: Option<EndedSliceWait>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MemberKey {
    group: String,
    member_id: String,
}

/// A withheld Fetch of a log offset.
#[derive(Debug)]
pub(super) struct PossibleSeek {
    to: SliceOffset,
    /// The members that may have sent it, each with the chain that it held.
    senders: BTreeSet<(MemberKey, SliceId)>,
}

#[derive(Clone, Copy, Debug)]
struct EndedSliceWait {
    slice: SliceId,
    since_ms: u64,
    /// When its latest request ends.
    until_ms: u64,
    is_over: bool,
}

impl MemberKey {
    fn new(group: &str, member_id: &str) -> Self {
        Self {
            group: group.to_owned(),
            member_id: member_id.to_owned(),
        }
    }
}

impl Steering {
    /// Returns whether a Fetch of a slice offset has to wait, because it may be a former holder's.
    pub(super) fn awaits_former_holder(&mut self, clients: &Clients, fetch: &FetchContext<'_>) -> bool {
        let request = fetch.request;
        let tp = request.key;
        let Some(slice) = fetch.at.slice().filter(|slice| *slice != END_OF_ANY_SLICE) else {
            return false;
        };
        let splitting = fetch.ownership.groups_splitting(tp);
        match clients.former_holder(fetch.model, splitting, fetch.caller, tp, slice) {
            FormerHolder::Alike => return true,
            FormerHolder::Other => return false,
            FormerHolder::Possible => {}
        }
        let Some(watched) = self.readers.get_mut(fetch.caller.connection, tp) else {
            return true;
        };
        // A process that has stood still has sent no heartbeat either, so its wait begins again.
        let before = watched.reconnect.ended_slice.filter(|wait| {
            wait.slice == slice
                && (wait.is_over || request.arrived_ms <= wait.until_ms.saturating_add(STRAY_FETCH_MS))
        });
        let since_ms = before.map_or(request.arrived_ms, |wait| wait.since_ms);
        let is_over = request.arrived_ms >= since_ms.saturating_add(REMOVAL_NEWS_MS);
        watched.reconnect.ended_slice = Some(EndedSliceWait {
            slice,
            since_ms,
            until_ms: request.until_ms,
            is_over,
        });
        !is_over
    }

    /// Notes a Fetch of a log offset, and which members have shown by now that its connection is not theirs.
    pub(super) fn note_other_members(&mut self, fetch: &FetchContext<'_>) {
        let tp = fetch.request.key;
        let connection = fetch.caller.connection;
        let owners = self.owners_like(fetch.model, fetch.ownership, connection, tp);
        let Some(watched) = self.readers.get_mut(connection, tp) else {
            return;
        };
        let reconnect = &mut watched.reconnect;
        reconnect.seek.take_if(|seek| seek.to != fetch.at);
        // The last requests of a broken connection may arrive after the first of the next one.
        let since_ms = *reconnect.log_since_ms.get_or_insert(fetch.request.arrived_ms);
        let later_ms = since_ms.saturating_add(CONSUMING_SIGN_MS);
        for (group, member_id) in owners {
            let progress = self.progress.get(group.id, tp, member_id);
            let last = progress.and_then(|progress| progress.fetched.as_ref());
            if last.is_some_and(|last| last.connection != connection && last.request.arrived_ms >= later_ms) {
                reconnect
                    .other_members
                    .insert(MemberKey::new(group.id, member_id));
            }
        }
        reconnect
            .other_members
            .retain(|key| fetch.model.view(&key.group).member(&key.member_id).is_some());
    }

    /// Returns whether a member has shown that the connection of a Fetch is not its own.
    pub(super) fn is_other_member(&self, fetch: &FetchContext<'_>, group: &str, member_id: &str) -> bool {
        let watched = self.readers.get(fetch.caller.connection, fetch.request.key);
        let mut others = watched
            .iter()
            .flat_map(|watched| &watched.reconnect.other_members);
        others.any(|key| key.group == group && key.member_id == member_id)
    }

    /// Returns whether a Fetch of a log offset has to wait for a member, whoever else may have sent it: the log has a
    /// suspended key, or a client like the member has looked the offset up by a time.
    pub(super) fn needs_proof(
        &self,
        fetch: &FetchContext<'_>,
        group: GroupView<'_>,
        member_id: &str,
    ) -> bool {
        let request = fetch.request;
        let member = group.member(member_id);
        group.brakes().suspends_keys()
            || member
                .is_some_and(|state| self.is_found_time(group.id, &state.member, request.key, request.offset))
    }

    /// Returns whether a member has had no connection for longer than a reconnect takes, so that a Fetch need not wait for it.
    /// Its process may only have stood still. If it has looked up the end, it would then read the keys of all from there.
    pub(super) fn is_taken_for_dead(
        &self,
        clients: &Clients,
        fetch: &FetchContext<'_>,
        group: GroupView<'_>,
        member_id: &str,
    ) -> bool {
        let request = fetch.request;
        let may_be_at_end = || {
            let progress = self.progress.get(group.id, request.key, member_id);
            let member = group.member(member_id).map(|state| &state.member);
            member.is_some_and(|member| {
                !member.habits().checks_start
                    && (progress.is_some_and(|progress| progress.has_listed_end)
                        || self.is_listed_end(member, request.key, request.offset))
            })
        };
        clients.is_presumed_dead(group.id, member_id) && !may_be_at_end()
    }

    /// Returns whether a Fetch of a log offset is where the owner in a group that has not split the partition may be.
    ///
    /// While one of the `holders` like it has yet to fetch its slice, the Fetch may also be its seek on assignment. Beside
    /// other members it would then share their keys, at any offset. Alone it would skip records by a start at the end.
    /// A restart forgets which ends were looked up, so the first offset of a connection may then be one.
    pub(super) fn fits_unsplit_group(&self, fetch: &FetchContext<'_>, holders: &[Holder<'_>]) -> bool {
        let tp = fetch.request.key;
        let offset = fetch.request.offset;
        let connection = fetch.caller.connection;
        let watched = self.readers.get(connection, tp);
        let mut unconfirmed = holders.iter().filter(|holder| holder.is_unconfirmed).peekable();
        if unconfirmed
            .clone()
            .any(|holder| !is_alone(holder.group, tp, holder.chain))
        {
            return false;
        }
        let may_be_seek = unconfirmed.peek().is_some();
        let is_recovered =
            unconfirmed.any(|holder| fetch.ownership.is_recovered(holder.group.id, tp, holder.name));
        let may_be_end = watched.is_some_and(|watched| {
            watched.is_end(offset) || (is_recovered && watched.fetched_elsewhere_ms.is_none())
        });
        let mut unsplit = fetch.model.views().filter(|group| !group.is_split(tp));
        unsplit.any(|group| {
            let owners = group.owners(tp).into_iter().flatten();
            let mut owners = owners.filter_map(|id| group.member(id));
            owners.any(|state| self.readers.is_like(connection, &state.member))
                && match fetch.ownership.positions(group).committed(tp) {
                    Some(committed) if committed >= fetch.log_start => {
                        offset == committed || (offset > committed && !may_be_end)
                    }
                    Some(_) | None => !(may_be_end && may_be_seek),
                }
        })
    }

    /// Decides about a Fetch of a log offset that may be the seek of a member on a new connection. Returns `None` if
    /// there is no such member to wait for.
    pub(super) fn screen_reconnect(
        &mut self,
        clients: &Clients,
        fetch: &FetchContext<'_>,
        history: History,
    ) -> Option<Screened> {
        let tp = fetch.request.key;
        let connection = fetch.caller.connection;
        let reconnect = &self.readers.get(connection, tp)?.reconnect;
        let since_ms = reconnect.log_since_ms?;
        let has_waited = |ms: u64| history.is_new && fetch.request.arrived_ms >= since_ms.saturating_add(ms);
        let mut senders = BTreeSet::new();
        let mut due = None;
        for (group, member_id) in self.owners_like(fetch.model, fetch.ownership, connection, tp) {
            let (Some((name, chain)), Some(state)) =
                (group.held_chain(tp, member_id), group.member(member_id))
            else {
                continue;
            };
            // A member that seeks to a time at every assignment never fetches a slice, so it is assigned again only once.
            let is_first_time = reconnect.reassigned.is_none_or(|before| before == name)
                && self.is_found_time(group.id, &state.member, tp, fetch.request.offset);
            let holder = self.holder(fetch, group, name, chain);
            // Members of sarama and kafka-go cannot seek.
            if state.member.habits().checks_start
                || self.is_other_member(fetch, group.id, member_id)
                || (holder.may_be_elsewhere() && !is_first_time && !holder.may_have_sought_back(fetch))
            {
                continue;
            }
            let last = self.progress.fetched(group.id, tp, member_id, name);
            let is_fetching = last.is_some_and(|last| {
                last.connection != connection && self.readers.get(last.connection, tp).is_some()
            });
            let reassignment = Reassignment::of_holder(group, tp, member_id)
                .filter(|_| !is_fetching && clients.is_connected(group.id, member_id));
            let waits = self.needs_proof(fetch, group, member_id)
                || (!is_fetching
                    && !clients.is_presumed_dead(group.id, member_id)
                    && (reassignment.is_some()
                        || fetch.request.arrived_ms < since_ms.saturating_add(LOOKALIKE_WAIT_MS_MAX))
                    && !self.fits_unsplit_group(fetch, &[]));
            if waits {
                senders.insert((MemberKey::new(group.id, member_id), name));
                due = due.or(reassignment.zip(has_waited(STRAY_FETCH_MS).then_some(name)));
            }
        }
        if senders.is_empty() {
            return None;
        }
        let reconnect = &mut self.readers.get_mut(connection, tp)?.reconnect;
        let seek = reconnect.seek.get_or_insert(PossibleSeek {
            to: fetch.at,
            senders: BTreeSet::new(),
        });
        seek.senders.extend(senders);
        let Some((reassignment, name)) = due else {
            return Some(Screened::Withhold);
        };
        reconnect.reassigned = Some(name);
        Some(Screened::Reassign(reassignment))
    }

    /// Returns the seek that a member's connection had to wait with, now that it fetches the slice of a new assignment. A seek
    /// beyond all that was delivered is lost with the old assignment, as on Kafka.
    pub(super) fn proven_seek(&mut self, by: &Certain, fetch: &FetchContext<'_>) -> Option<Screened> {
        let tp = fetch.request.key;
        let watched = self.readers.get_mut(fetch.caller.connection, tp)?;
        watched.reconnect.reassigned = None;
        let seek = watched.reconnect.seek.take()?;
        let group = fetch.model.view(by.group());
        let (name, _) = group.held_chain(tp, by.member_id())?;
        let member = MemberKey::new(by.group(), by.member_id());
        let (split, live) = fetch.ownership.split(group, tp)?;
        let mut senders = seek.senders.iter();
        if !senders.any(|(sender, chain)| *sender == member && *chain != name)
            || split.furthest_read(live) <= Some(seek.to.offset())
        {
            return None;
        }
        let earlier = FetchContext {
            at: seek.to,
            ..*fetch
        };
        self.steer(by.clone(), &earlier, SteerKind::Seek)
    }
}
