//! Who sent a request, and whether its group may be split.
//!
//! Most clients do not say who they are in the requests where it matters (OffsetFetch, ListOffsets, Fetch), and
//! each library has habits that decide what the broker can do with it.
//!
//! - `client_profile`: one row per client library, with the versions that may hold slices, and its habits.
//! - `eligibility`: whether a group may be split, and if not, why; `stateful_groups`: signs in its id and topics;
//!   `transactional`: signs in a group that commits in transactions.
//! - `framework`: the frameworks whose default client id tells more than their library does.
//! - Here: which members use each connection. A connection is *bound* to a member by each group request that the
//!   coordinator accepts from that member on it.
//! - `certain`: the proof that a request is a member's.
//! - `former_holders`: the members that have lost a slice without revoking it.
//! - `absence`: the members that have been without a connection for so long that they are presumed dead.
//! - `introductions`: the software that clients reported, for those of their connections on which they report none.
//! - `throttled`: the clients whose fetches a quota has delayed.
//! - `timeouts`: what a member's departure shows; `idle_connections`: what the end of its connections does.
//! - `asker`: which member sent an OffsetFetch; `pending_offset_fetch`: which ones the broker still expects.
//! - `numbering`: the offsets in a response to ListOffsets; `last_fetch`: the slices that a connection has fetched.
//!
//! Only a member's [`ClientFacts`](crate::group::elastic::ClientFacts) are durable. The rest is bounded, and is
//! rebuilt as clients reconnect.

mod absence;
mod admission;
mod asker;
mod certain;
mod client_profile;
mod eligibility;
mod fetchers;
mod former_holders;
mod framework;
mod idle_connections;
mod introductions;
mod last_fetch;
mod numbering;
mod pending_offset_fetch;
mod signs;
mod stateful_groups;
mod throttled;
mod timeouts;
mod transactional;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

pub(super) use admission::Admission;
pub use asker::{Asker, Identity};
pub(crate) use certain::Certain;
pub use client_profile::{Family, Habits, Recognised, Rejoin, Since, recognise};
#[cfg(test)]
pub(super) use eligibility::Indistinct;
pub use eligibility::{Ineligible, Reason};
pub(super) use eligibility::{check_rights, member_eligibility};
pub(super) use former_holders::FormerHolder;
pub(super) use numbering::END_OF_ANY_SLICE;
pub use numbering::Numbering;
pub(super) use stateful_groups::check_stateless;
pub(super) use transactional::Obstacle;

use crate::cursor::SliceId;
use crate::group::model::client::ClientSoftware;
use crate::group::model::{GroupEdit, GroupView, Model, TopicPartition};
use crate::group::offsets::find;
use crate::group::state::Member;
use crate::group::{Caller, Connection, GroupChange, OffsetFetch};
use crate::limits::{
    CONNECTION_MEMBERS_MAX, CONNECTIONS_KNOWN_MAX, MEMBER_RECONNECT_AFTER_RESTART_MS, MEMBER_RECONNECT_MS,
    STRAY_FETCH_MS,
};
use absence::Absences;
use introductions::{Fingerprint, Introductions};
use last_fetch::LastFetches;
use pending_offset_fetch::{Pending, PendingOffsetFetches};

/// Group id and member id.
type MemberKey = (String, String);

/// What the broker knows of open connections and of the members that use them.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    connections: BTreeMap<Connection, ConnectionState>,
    /// For each member that is bound to one: the newest of these when it last sent a group request.
    seen_beside: BTreeMap<MemberKey, Connection>,
    /// To how many of these each member is bound.
    connection_counts: BTreeMap<MemberKey, usize>,
    absences: Absences,
    former_holders: former_holders::FormerHolders,
    idle: idle_connections::IdleConnections,
    /// The members that have a position to fetch. One that has paused may never do so.
    unstarted: Absences,
    /// The time of the latest planning round, in monotonic milliseconds.
    planned_ms: u64,
    introductions: Introductions,
    pending_fetches: PendingOffsetFetches,
    pub(crate) throttled: throttled::Throttled,
    /// The ids of the members that have committed an offset map, by group. Some may have left.
    with_offset_maps: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct ConnectionState {
    /// Whether the client sent ApiVersions here, with or without the name of its software.
    introduced: bool,
    /// Its entry in `introductions`.
    noted: Option<(Fingerprint, Option<ClientSoftware>)>,
    /// The members that are bound to the connection, the latest last. They may have left their groups since.
    bound: Vec<MemberKey>,
    /// The group of the last member that has fetched its committed offsets here.
    asked_in: Option<String>,
    /// The members whose slices it has fetched, the latest last.
    slice_holders: Vec<Certain>,
    last_fetches: LastFetches,
}

impl Clients {
    /// Returns the state after a restart of the broker, in which no member is bound yet.
    pub(crate) fn after_restart(model: &Model) -> Self {
        Self {
            pending_fetches: PendingOffsetFetches::after_restart(model),
            ..Self::default()
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.with_offset_maps.remove(group);
    }

    /// Takes the members of a group from another shard as those after a restart.
    pub(crate) fn group_arrived(&mut self, group: GroupView<'_>) {
        self.pending_fetches.recover(group);
    }

    /// Forgets the members of a group that goes to another shard. Their connections may stay open.
    pub(crate) fn group_leaves(&mut self, view: GroupView<'_>) {
        for state in view.members() {
            let (group, member_id) = (view.id.to_owned(), state.member.member_id.clone());
            self.observe(view.model, &GroupChange::MemberGone { group, member_id });
        }
        let mut unbound = Vec::new();
        for state in self.connections.values_mut() {
            unbound.extend(state.bound.extract_if(.., |(group, _)| group == view.id));
            state.slice_holders.retain(|holder| holder.group() != view.id);
        }
        unbound.into_iter().for_each(|member| self.unbind(member));
    }

    /// Notes the software that a client reported in ApiVersions.
    pub(crate) fn introduced(&mut self, caller: &Caller) {
        let noted = self.introductions.note(caller);
        let connection = self.connection(caller.connection);
        connection.introduced = true;
        let before = connection.noted.take();
        connection.noted = noted.map(|key| (key, caller.software.clone()));
        if let Some((key, software)) = before {
            self.introductions.parted(key, software.as_ref());
        }
    }

    /// Notes that a connection is open, although its client may have sent no ApiVersions.
    pub(super) fn note_connection(&mut self, connection: Connection) {
        self.connection(connection);
    }

    pub(crate) fn connection_closed(&mut self, model: &Model, connection: Connection) {
        if let Some(mut state) = self.connections.remove(&connection) {
            let mut fetchers = std::mem::take(&mut state.slice_holders);
            fetchers.retain(|by| model.view(by.group()).member(by.member_id()).is_some());
            let bound = state.bound.clone();
            self.forget(state);
            self.note_closed(&fetchers, bound);
        }
    }

    /// Notes a Fetch of a slice that exists. Returns the group id and member id of the slice's owner, which has
    /// now shown that it got its position.
    pub(crate) fn slice_fetched<'a>(
        &mut self,
        model: &'a Model,
        connection: Connection,
        tp: TopicPartition,
        slice: SliceId,
    ) -> Option<(&'a str, &'a str)> {
        self.connection(connection).last_fetches.note(tp.0, tp.1, slice);
        let group = model.group_of_slice(tp, slice)?;
        let (_, chain) = group.split_cursor(tp)?.chain_with(slice)?;
        self.pending_fetches.fetched(group.id, chain.member(), [tp]);
        self.absences.end(group.id, chain.member());
        self.idle.forget(group.id, chain.member());
        Some((group.id, chain.member()))
    }

    /// Returns the software that the caller reported on this connection, or else the software that it must be.
    pub(super) fn software(&self, caller: &Caller) -> Option<ClientSoftware> {
        let connection = self.connections.get(&caller.connection);
        if connection.is_some_and(|connection| connection.introduced) || caller.software.is_some() {
            return caller.software.clone();
        }
        self.introductions.guess(caller).cloned()
    }

    /// Returns whether a member has not sent OffsetFetch for a partition since it was last assigned.
    pub(super) fn has_not_asked(&self, group: &str, member_id: &str, tp: TopicPartition) -> bool {
        let pending = self.pending_fetches.of_member(group, member_id);
        matches!(pending, Pending::Partitions(_)) && pending.may_include(&tp)
    }

    /// Returns whether a member may have yet to send its first OffsetFetch for a partition since it was assigned.
    pub(super) fn may_still_ask(&self, group: &str, member_id: &str, tp: TopicPartition) -> bool {
        self.pending_fetches.of_member(group, member_id).may_include(&tp)
    }

    /// Notes a change that is about to be made to a group.
    pub(super) fn observe(&mut self, model: &Model, change: &GroupChange) {
        self.pending_fetches.observe(model, change);
        if let GroupChange::MemberGone { group, member_id } = change {
            self.former_holders
                .member_gone(model.view(group), member_id, self.planned_ms);
            self.absences.end(group, member_id);
            self.idle.forget(group, member_id);
        }
        if let GroupChange::MemberGone { group, member_id } | GroupChange::Current { group, member_id, .. } =
            change
        {
            self.unstarted.end(group, member_id);
        }
    }

    /// Notes which members of a group have no connection at `now_ms`. Call it in each planning round.
    pub(crate) fn note_absences(&mut self, group: GroupView<'_>, now_ms: u64) {
        self.planned_ms = now_ms;
        for member_id in group.members().map(|state| &state.member.member_id) {
            match self.pending_fetches.of_member(group.id, member_id) {
                Pending::Partitions(Some(_)) => {
                    self.unstarted
                        .note((group.id.to_owned(), member_id.clone()), now_ms, STRAY_FETCH_MS);
                }
                Pending::Partitions(None) | Pending::Unknown => self.unstarted.end(group.id, member_id),
            }
            if !self.is_connected(group.id, member_id) {
                let grace_ms = match self.pending_fetches.of_member(group.id, member_id) {
                    Pending::Unknown => MEMBER_RECONNECT_AFTER_RESTART_MS,
                    Pending::Partitions(_) => MEMBER_RECONNECT_MS,
                };
                self.absences
                    .note((group.id.to_owned(), member_id.clone()), now_ms, grace_ms);
            }
        }
    }

    /// Returns whether a member has been without a connection for longer than a client needs to reconnect.
    pub(super) fn is_presumed_dead(&self, group: &str, member_id: &str) -> bool {
        self.absences.is_overdue(group, member_id)
    }

    /// Returns whether any member of a group is bound to an open connection.
    pub(crate) fn has_connected_member(&self, group: GroupView<'_>) -> bool {
        group
            .members()
            .any(|state| self.is_connected(group.id, &state.member.member_id))
    }

    /// Binds a connection to a member that has joined on it. A KIP-848 member then fetches all its positions
    /// again, and so does an eager one, unless its client is known to keep them. That client keeps them under a new
    /// member id too, so what it has asked on this connection counts.
    pub(super) fn member_joined(&mut self, group: &mut GroupEdit<'_, '_>, caller: &Caller, member_id: &str) {
        self.bind(caller, group.id, member_id, true);
        self.former_holders.member_joined(group.id, member_id);
        let Some(state) = group.view().member(member_id) else {
            return;
        };
        let member = &state.member;
        let keeps_all = member.recognised().habits().rejoin == Rejoin::Keeps;
        if !member.is_classic() || !(keeps_all || member.is_cooperative()) {
            self.pending_fetches
                .expect_all(group.id, member_id, &state.current.assigned);
        } else if keeps_all && self.connection(caller.connection).asked_in.as_deref() == Some(group.id) {
            note_asks_position(group, member_id);
        }
    }

    /// Binds a connection to a member that has sent another group request on it.
    pub(super) fn member_seen(&mut self, group: &str, caller: &Caller, member_id: &str) {
        self.bind(caller, group, member_id, false);
    }

    /// Notes a member's OffsetFetch for partitions of its assignment: in memory for which ones, and durably that
    /// it sends any.
    pub(super) fn offsets_fetched(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        caller: &Caller,
        member_id: &str,
        request: &OffsetFetch,
    ) {
        let view = group.view();
        let Some(state) = view.member(member_id) else {
            return;
        };
        let mut own = Vec::new();
        for (topic, partitions) in request.topics.iter().flatten() {
            if let Some(topic) = find(group.topics(), topic)
                && let Some(assigned) = state.current.assigned.get(&topic.id)
            {
                let partitions = partitions
                    .iter()
                    .filter(|partition| assigned.contains_key(partition));
                own.extend(partitions.map(|partition| (topic.id, *partition)));
            }
        }
        if own.is_empty() {
            return;
        }
        // The response may be lost. For a split partition, only a Fetch of the slice shows that it has arrived.
        own.retain(|tp| !view.is_split(*tp));
        self.pending_fetches.fetched(view.id, member_id, own);
        if let Some(connection) = self.connections.get_mut(&caller.connection) {
            connection.asked_in = Some(view.id.to_owned());
        }
        note_asks_position(group, member_id);
    }

    /// Returns the state of a connection, evicting the oldest one if there are too many.
    fn connection(&mut self, connection: Connection) -> &mut ConnectionState {
        if !self.connections.contains_key(&connection)
            && crate::limits::reached::CONNECTIONS_KNOWN_MAX
                .when(self.connections.len() >= CONNECTIONS_KNOWN_MAX)
            && let Some((_, oldest)) = self.connections.pop_first()
        {
            self.forget(oldest);
        }
        self.connections.entry(connection).or_default()
    }

    fn forget(&mut self, connection: ConnectionState) {
        for member in connection.bound {
            self.unbind(member);
        }
        if let Some((key, software)) = connection.noted {
            self.introductions.parted(key, software.as_ref());
        }
    }

    /// Binds a connection to a member. One that joins replaces the others of its group: a client that lost its
    /// member id comes back as a new member, while the old one stays in the group until its session expires.
    fn bind(&mut self, caller: &Caller, group: &str, member_id: &str, joins: bool) {
        self.pending_fetches.member_seen(group, member_id);
        self.absences.end(group, member_id);
        self.idle.request_sent(group, member_id, self.planned_ms);
        self.note_connection(caller.connection);
        if let Some((newest, _)) = self.connections.last_key_value() {
            self.seen_beside
                .insert((group.to_owned(), member_id.to_owned()), *newest);
        }
        let bound = &mut self.connection(caller.connection).bound;
        if bound.iter().any(|(g, m)| g == group && m == member_id) {
            return;
        }
        let mut replaced = match joins {
            true => bound.extract_if(.., |(g, _)| g == group).collect(),
            false => Vec::new(),
        };
        if crate::limits::reached::CONNECTION_MEMBERS_MAX.when(bound.len() >= CONNECTION_MEMBERS_MAX) {
            replaced.push(bound.remove(0));
        }
        let member = (group.to_owned(), member_id.to_owned());
        bound.push(member.clone());
        *self.connection_counts.entry(member).or_default() += 1;
        for member in replaced {
            self.idle.forget(&member.0, &member.1);
            self.unbind(member);
        }
    }

    fn unbind(&mut self, member: MemberKey) {
        if let Entry::Occupied(mut count) = self.connection_counts.entry(member) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                self.seen_beside.remove(&count.remove_entry().0);
            }
        }
    }

    /// Returns whether a member is bound to an open connection. A dead one is not, although it stays a member
    /// until its session expires.
    pub(crate) fn is_connected(&self, group: &str, member_id: &str) -> bool {
        self.connection_counts
            .contains_key(&(group.to_owned(), member_id.to_owned()))
    }

    /// Returns whether a member has used a connection of its own since this one was opened, and so has not moved to it.
    fn has_stayed(&self, group: &str, member_id: &str, connection: Connection) -> bool {
        let key = (group.to_owned(), member_id.to_owned());
        self.seen_beside
            .get(&key)
            .is_some_and(|newest| *newest >= connection)
    }

    /// Iterates over the ids of a group's members that are bound to a connection.
    pub(super) fn bound<'a>(
        &'a self,
        connection: Connection,
        group: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let state = self.connections.get(&connection).into_iter();
        state
            .flat_map(|state| &state.bound)
            .filter(move |(of, _)| of == group)
            .map(|(_, member_id)| member_id.as_str())
    }
}

/// Records that a member asks for its committed offsets, unless that is known.
fn note_asks_position(group: &mut GroupEdit<'_, '_>, member_id: &str) {
    let state = group.view().member(member_id);
    if let Some(state) = state.filter(|state| !state.member.client.asks_position) {
        let mut member = state.member.clone();
        member.client.asks_position = true;
        let id = group.id.to_owned();
        group.record(GroupChange::Member { group: id, member });
    }
}

/// Logs which client library a member is taken for, if the member is new or that is about to change.
pub(super) fn log_client_profile(group: &mut GroupEdit<'_, '_>, member: &Member) {
    let old = group.view().member(&member.member_id);
    if old.is_none_or(|old| old.member.recognised() != member.recognised()) {
        group.notice(client_profile::introduction(member));
    }
}

pub(super) fn is_same_client(member: &Member, caller: &Caller) -> bool {
    member.client_id == caller.client_id && member.client_host == caller.host
}

#[cfg(test)]
impl Clients {
    pub(super) fn connections_known(&self) -> usize {
        self.connections.len()
    }

    /// Returns whether `connection_counts` agrees with the connections.
    pub(super) fn is_consistent(&self) -> bool {
        let mut counted: BTreeMap<MemberKey, usize> = BTreeMap::new();
        for member in self.connections.values().flat_map(|state| &state.bound) {
            *counted.entry(member.clone()).or_default() += 1;
        }
        counted == self.connection_counts
    }

    pub(super) fn members_on(&self, connection: Connection) -> usize {
        self.connections
            .get(&connection)
            .map_or(0, |state| state.bound.len())
    }
}
