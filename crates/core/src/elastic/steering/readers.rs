//! What each connection has fetched and looked up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::lookalikes::Wait;
use super::lookups::FoundTimes;
use super::reconnects::Reconnect;
use super::slice_readers::Visit;
use crate::cursor::{SliceId, SliceOffset};
use crate::elastic::clients::Clients;
use crate::elastic::delivery::{PartitionRequest, Ramp, RampPart, Restriction};
use crate::group::model::TopicPartition;
use crate::group::model::client::ClientSoftware;
use crate::group::state::Member;
use crate::group::{Caller, Connection};
use crate::ids::{Offset, TopicId};
use crate::limits::{CLIENT_ID_BYTES_REMEMBERED_MAX, FETCHES_WATCHED_MAX, reached};

/// What a ListOffsets asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetLookup {
    /// The earliest offset, as it was returned.
    Start(Offset),
    /// The latest offset, as an offset in the log.
    End(Offset),
    /// The offset of a time.
    Time,
}

/// The connections that read, by id and by client id and address.
#[derive(Debug, Default)]
pub(super) struct Readers {
    connections: BTreeMap<Connection, Reader>,
    by_client: BTreeMap<(String, String), BTreeSet<Connection>>,
    /// Partitions of all connections together.
    watched: usize,
}

#[derive(Debug)]
pub(super) struct Reader {
    client: (String, String),
    software: Option<ClientSoftware>,
    /// When its latest Fetch arrived, of any partition.
    pub(super) fetched_ms: u64,
    partitions: BTreeMap<TopicPartition, Watched>,
    ramp: Ramp,
}

/// One partition on one connection.
#[derive(Debug, Default)]
pub(super) struct Watched {
    /// The latest Fetch, with the log end that it saw.
    pub(super) fetch: Option<(PartitionRequest, Offset)>,
    /// Whether that Fetch is below the one before it, or repeats one that may have got records, perhaps on a
    /// connection that is closed.
    pub(super) seems_to_go_back: bool,
    /// Why that Fetch got less than it could read.
    pub(super) restriction: Option<Restriction>,
    /// The offset of the latest Fetch that got a long response of the log, and where that ended.
    pub(super) response: Option<(Offset, Offset)>,
    /// When the latest Fetch of another offset arrived.
    pub(super) fetched_elsewhere_ms: Option<u64>,
    /// Whether the latest Fetch would pass over records of a slice that were deleted unread.
    pub(super) is_out_of_range: bool,
    /// The first Fetch, if it was at the log start or at an end that was looked up. Any other may continue a closed
    /// connection.
    pub(super) first_fetch: Option<PartitionRequest>,
    /// The chain that was served last.
    pub(super) chain: Option<SliceId>,
    /// The latest offset that was fetched as the holder of a slice.
    pub(super) held_at: Option<SliceOffset>,
    /// The lowest log offset that it was served beside each chain whose holder it may belong to.
    pub(super) log_read_from: BTreeMap<SliceId, Offset>,
    pub(super) wait: Option<Wait>,
    /// The chain that was assigned again while this connection waited.
    pub(super) reassigned: Option<SliceId>,
    /// Whether one member got all slots while it waited.
    pub(super) was_merged: bool,
    /// Whether it has not read the log since then, as a script would have.
    pub(super) is_unserved_since_merge: bool,
    /// A log offset, and the slice offset that is served for it.
    pub(super) redirect: Option<(Offset, SliceOffset)>,
    pub(super) visit: Option<Visit>,
    pub(super) reconnect: Reconnect,
    /// The earliest offset, if it was looked up.
    pub(super) start: Option<Offset>,
    /// The first and the last end offset that were looked up since a Fetch asked for another offset.
    pub(super) ends: Option<RangeInclusive<Offset>>,
    /// The latest offset that was looked up last.
    pub(super) last_end: Option<Offset>,
    /// Since when a Fetch at the end may be that of a member which skips an unsplit partition.
    pub(super) bystander_since_ms: Option<u64>,
    /// The end offset at which the broker last tried to prevent that.
    pub(super) kept_unread_at: Option<Offset>,
    pub(super) has_listed_time: bool,
    pub(super) found_times: FoundTimes,
    ramp: RampPart,
}

impl Watched {
    /// Returns whether the client may have sought to an offset as the end of the partition.
    pub(super) fn is_end(&self, offset: Offset) -> bool {
        self.ends.as_ref().is_some_and(|ends| ends.contains(&offset))
    }

    /// Returns whether its fetches wait for a member's slice, or for a reassignment.
    pub(super) fn is_withheld(&self) -> bool {
        self.wait.map_or(self.reassigned.is_some(), |wait| !wait.is_over)
    }

    fn listed(&mut self, listed: OffsetLookup) {
        match listed {
            OffsetLookup::Start(offset) => self.start = Some(offset),
            OffsetLookup::End(end) => {
                self.ends = Some(self.ends.as_ref().map_or(end, |ends| end.min(*ends.start()))..=end);
                self.last_end = Some(end);
            }
            OffsetLookup::Time => self.has_listed_time = true,
        }
    }
}

impl Readers {
    /// Returns the state of a partition on the caller's connection, or `None` if there is no room for it.
    pub(super) fn watch(
        &mut self,
        clients: &Clients,
        caller: &Caller,
        tp: TopicPartition,
    ) -> Option<&mut Watched> {
        if self.get(caller.connection, tp).is_none() {
            if reached::FETCHES_WATCHED_MAX.when(self.watched >= FETCHES_WATCHED_MAX)
                || caller.client_id.len() > CLIENT_ID_BYTES_REMEMBERED_MAX
            {
                return None;
            }
            self.watched += 1;
        }
        let reader = self.connections.entry(caller.connection).or_insert_with(|| {
            let client = (caller.client_id.clone(), caller.host.clone());
            self.by_client
                .entry(client.clone())
                .or_default()
                .insert(caller.connection);
            Reader {
                client,
                software: clients.software(caller),
                fetched_ms: 0,
                partitions: BTreeMap::new(),
                ramp: Ramp::default(),
            }
        });
        Some(reader.partitions.entry(tp).or_default())
    }

    /// Notes the response to a ListOffsets.
    pub(super) fn listed(
        &mut self,
        clients: &Clients,
        caller: &Caller,
        tp: TopicPartition,
        listed: OffsetLookup,
    ) {
        if let Some(watched) = self.watch(clients, caller, tp) {
            watched.listed(listed);
        }
    }

    pub(super) fn get(&self, connection: Connection, tp: TopicPartition) -> Option<&Watched> {
        self.connections.get(&connection)?.partitions.get(&tp)
    }

    pub(super) fn get_mut(&mut self, connection: Connection, tp: TopicPartition) -> Option<&mut Watched> {
        self.connections.get_mut(&connection)?.partitions.get_mut(&tp)
    }

    pub(super) fn ramp(
        &mut self,
        connection: Connection,
        tp: TopicPartition,
    ) -> Option<(&mut Ramp, &mut RampPart)> {
        let reader = self.connections.get_mut(&connection)?;
        Some((&mut reader.ramp, &mut reader.partitions.get_mut(&tp)?.ramp))
    }

    /// Iterates over what all connections have asked of a partition.
    pub(super) fn all(&self, tp: TopicPartition) -> impl Iterator<Item = &Watched> {
        self.connections
            .values()
            .filter_map(move |reader| reader.partitions.get(&tp))
    }

    /// Iterates over the waits of all connections for a partition.
    pub(super) fn waits_mut(&mut self, tp: TopicPartition) -> impl Iterator<Item = &mut Wait> {
        let readers = self.connections.values_mut();
        readers.filter_map(move |reader| reader.partitions.get_mut(&tp)?.wait.as_mut())
    }

    /// Notes that a Fetch has arrived on a connection.
    pub(super) fn fetched(&mut self, connection: Connection, arrived_ms: u64) {
        if let Some(reader) = self.connections.get_mut(&connection) {
            reader.fetched_ms = arrived_ms;
        }
    }

    /// Returns whether a connection has a member's client id, address and software.
    pub(super) fn is_like(&self, connection: Connection, member: &Member) -> bool {
        self.connections
            .get(&connection)
            .is_some_and(|reader| reader.is_like(member))
    }

    pub(super) fn is_waiting(&self, connection: Connection) -> bool {
        self.connections.get(&connection).is_some_and(Reader::is_waiting)
    }

    /// Iterates over the connections that may be a member's and have asked for a partition.
    pub(super) fn like<'a>(
        &'a self,
        member: &'a Member,
        tp: TopicPartition,
    ) -> impl Iterator<Item = (&'a Reader, &'a Watched)> {
        self.connections_like(member)
            .filter_map(move |(_, reader)| Some((reader, reader.partitions.get(&tp)?)))
    }

    /// Iterates over what a member's own connections have asked of a partition.
    pub(super) fn of_member<'a>(
        &'a self,
        clients: &'a Clients,
        group: &'a str,
        member: &'a Member,
        tp: TopicPartition,
    ) -> impl Iterator<Item = &'a Watched> {
        // A member of sarama shares its connection with the other consumers of its client.
        self.connections_like(member)
            .filter(move |(connection, _)| {
                !member.habits().checks_start && clients.is_used_by(*connection, group, &member.member_id)
            })
            .filter_map(move |(_, reader)| reader.partitions.get(&tp))
    }

    fn connections_like<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = (Connection, &'a Reader)> {
        let client = (member.client_id.clone(), member.client_host.clone());
        let connections = self.by_client.get(&client).into_iter().flatten();
        connections
            .filter_map(|connection| Some((*connection, self.connections.get(connection)?)))
            .filter(|(_, reader)| reader.is_like(member))
    }

    /// Iterates over the partitions in which a connection has looked up a time or the end.
    pub(super) fn listed_by(
        &self,
        connection: Connection,
    ) -> impl Iterator<Item = (TopicPartition, &Watched)> {
        let reader = self.connections.get(&connection);
        let partitions = reader.into_iter().flat_map(|reader| &reader.partitions);
        partitions
            .filter(|(_, watched)| watched.has_listed_time || watched.last_end.is_some())
            .map(|(tp, watched)| (*tp, watched))
    }

    pub(super) fn forget_topics(&mut self, topics: &BTreeSet<TopicId>) {
        for reader in self.connections.values_mut() {
            let gone = reader.partitions.extract_if(.., |tp, _| topics.contains(&tp.0));
            self.watched -= gone.count();
        }
    }

    pub(super) fn forget(&mut self, connection: Connection) {
        let Some(reader) = self.connections.remove(&connection) else {
            return;
        };
        self.watched -= reader.partitions.len();
        if let Some(client) = self.by_client.get_mut(&reader.client) {
            client.remove(&connection);
            if client.is_empty() {
                self.by_client.remove(&reader.client);
            }
        }
    }
}

impl Reader {
    /// Returns whether the connection waits for a member's slice, or is being taken there, in any partition.
    pub(super) fn is_waiting(&self) -> bool {
        self.partitions
            .values()
            .any(|watched| watched.reassigned.is_some() || watched.wait.is_some_and(|wait| !wait.is_over))
    }

    /// Some clients name their software on their first connection only.
    fn is_like(&self, member: &Member) -> bool {
        self.client.0 == member.client_id
            && self.client.1 == member.client_host
            && (self.software.is_none() || self.software == member.client.software)
    }
}
