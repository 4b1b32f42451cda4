//! Connections, the positions of groups, and fetches of slices.

use std::collections::BTreeMap;
use std::ops::{Range, RangeBounds};

use anabranch_wire::ErrorCode;

use super::Coordinator;
use crate::cursor::{ChainView, Cursor, ReadPlan, Record, Refusal, Reserved, SliceId, SliceIds, SliceOffset};
use crate::elastic::delivery;
use crate::elastic::ownership::Positions;
use crate::group::elastic::{
    Asker, BarrierSearch, Ineligible, Numbering, Reason, SliceFetch, SliceIdShortage, SliceRecall,
    SplitRevision,
};
use crate::group::model::TopicPartition;
use crate::group::{Caller, Connection, Effects, QueueReader, Topics};
use crate::ids::{Now, Offset, TopicId};
use crate::queues::Blocked;

impl Coordinator {
    /// Notes a client's ApiVersions request. `caller.software` is `None` if that version cannot carry it.
    pub fn introduced(&mut self, caller: &Caller) {
        self.inner.parts_mut().1.clients.introduced(caller);
    }

    /// Forgets a connection. Call it for every one that closes. That can bring [`Coordinator::next_deadline`] nearer.
    pub fn connection_closed(&mut self, connection: Connection) {
        let (model, elastic) = self.inner.parts_mut();
        elastic.clients.connection_closed(model, connection);
        elastic.dead_letters.connection_closed(connection);
        elastic.failing.connection_closed(model);
        elastic.delivery.connection_closed(connection);
        elastic.steering.connection_closed(model, connection);
        self.inner.stop_awaiting_disconnected();
    }

    /// Returns whether any member of a broker-assigned group has an open connection. Members that were killed have
    /// none, although they stay in the group until their sessions expire.
    pub fn has_connected_member(&self, group: &str) -> bool {
        self.elastic()
            .clients
            .has_connected_member(self.model().view(group))
    }

    /// Finds who asks for the committed offsets of a group. `named` is the member id in the request.
    pub fn asker(&self, group: &str, caller: &Caller, named: Option<&str>) -> Asker<'_> {
        match self.model().existing(group) {
            Some(group) => self.elastic().clients.asker(group, caller, named),
            None => Asker::Unbound(Vec::new()),
        }
    }

    /// Checks whether a topic may be split among the members of a group.
    ///
    /// # Errors
    /// The first reason against it.
    pub fn eligibility(&self, topics: &dyn Topics, group: &str, topic: TopicId) -> Result<(), Ineligible> {
        self.elastic()
            .clients
            .eligibility(topics, self.model().view(group), topic)?;
        self.seek_refusal(topics, group).map_or(Ok(()), |text| {
            Err(Ineligible {
                reason: Reason::Sign,
                member: None,
                text,
            })
        })
    }

    /// Finds how to number the offsets of a partition in the response to a request that carries none.
    ///
    /// # Errors
    /// None: a caller that is no member for certain gets log offsets.
    pub fn numbering(&self, caller: &Caller, key: TopicPartition) -> Result<Numbering, ErrorCode> {
        let elastic = self.elastic();
        Ok(elastic.clients.numbering(
            (self.model(), &elastic.ownership),
            caller,
            key,
            |group, member_id, chain| elastic.steering.fetches_until_ms(group, key, member_id, chain),
        ))
    }

    /// Returns the largest id that names or named a slice of a partition, in any group.
    pub fn largest_slice(&self, key: TopicPartition) -> Option<SliceId> {
        self.model().slice_ids(key).and_then(SliceIds::largest)
    }

    /// Iterates over the topics in which a group can use fewer than half of the small slice ids, each with its worst
    /// partition.
    pub fn slice_id_shortages(
        &self,
        group: &str,
    ) -> impl Iterator<Item = (TopicId, &SliceIdShortage)> + use<'_> {
        self.elastic().ownership.shortages(self.model().view(group))
    }

    /// Iterates over the groups that may have [`Self::slice_id_shortages`].
    pub fn groups_short_of_slice_ids(&self) -> impl Iterator<Item = &str> {
        self.elastic().ownership.groups_short_of_ids()
    }

    /// Returns the group whose state a Fetch of this slice would change, if there is one.
    pub fn group_of_slice(&self, key: TopicPartition, slice: SliceId) -> Option<&str> {
        self.model().group_of_slice(key, slice).map(|group| group.id)
    }

    /// Returns a group's cursor in a partition.
    pub fn cursor_of(&self, group: &str, key: TopicPartition) -> Option<&Cursor> {
        self.groups().get(group)?.cursors.get(&key)
    }

    /// Returns the committed offset as clients outside the group see it.
    pub fn committed(&self, group: &str, key: TopicPartition) -> Option<Offset> {
        self.positions(group).committed(key)
    }

    /// Iterates over the partitions in `keys` that have a [committed](Coordinator::committed) offset, in order,
    /// each with its cursor and that offset.
    pub fn committed_in<'a>(
        &'a self,
        group: &'a str,
        keys: impl RangeBounds<TopicPartition>,
    ) -> impl Iterator<Item = (TopicPartition, &'a Cursor, Offset)> {
        self.positions(group).committed_in(keys)
    }

    /// Returns the slice chains of a partition; none if it is unsplit.
    pub fn chains(&self, group: &str, key: TopicPartition) -> Vec<ChainView> {
        self.positions(group).chains(key)
    }

    /// Counts the records of a partition from a group's lowest position on, durable or not. Counts all of them if
    /// the group has committed nothing.
    pub fn unread(&self, topics: &dyn Topics, group: &str, key: (TopicId, i32)) -> u64 {
        self.positions(group).unread(topics, key)
    }

    /// Returns the first of the queues `ids` in which a group has unread records. A group counts if it is among
    /// the `readers`, or has committed an offset of the topic after `oldest_ms` (wall clock).
    pub fn unread_queue(
        &self,
        topics: &dyn Topics,
        topic: TopicId,
        ids: Range<u32>,
        readers: &BTreeMap<String, QueueReader>,
        oldest_ms: i64,
    ) -> Option<Blocked> {
        let ownership = &self.elastic().ownership;
        ownership.unread_queue(self.model(), topics, topic, ids, readers, oldest_ms)
    }

    /// Finds where a Fetch of a slice offset reads. Changes nothing.
    pub fn locate_slice(&self, key: TopicPartition, at: SliceOffset) -> SliceFetch {
        self.locate_bounded(key, at).0
    }

    /// Returns whether an empty response to a Fetch of a slice has the requested offset as its high watermark, which
    /// clients take for the end of the partition. `found` is the result of [`Coordinator::locate_slice`].
    pub fn slice_shows_end(
        &self,
        key: TopicPartition,
        at: SliceOffset,
        found: &SliceFetch,
        log_end: Offset,
    ) -> bool {
        let (model, ownership) = (self.model(), &self.elastic().ownership);
        at.slice()
            .is_some_and(|id| delivery::shows_end(model, ownership, (key, id), found, log_end))
    }

    /// Returns the revision of a partition's split, or `None` if the group has none there.
    pub fn split_revision(&self, group: &str, key: TopicPartition) -> Option<SplitRevision> {
        let group = self.model().view(group);
        Some(SplitRevision::of(group, group.split_cursor(key)?))
    }

    /// Notes a Fetch of a slice that exists. It waits for records until `until_ms`, in monotonic milliseconds.
    pub fn slice_fetched(
        &mut self,
        connection: Connection,
        key: (TopicId, i32),
        slice: SliceId,
        until_ms: u64,
    ) {
        let (model, elastic) = self.inner.parts_mut();
        if let Some((group, member_id)) = elastic.clients.slice_fetched(model, connection, key, slice) {
            elastic.steering.slice_fetched(group, key, member_id, until_ms);
        }
    }

    /// Reserves the records that were read for a Fetch, and the offset at which the read ended, before the response
    /// leaves; see [`crate::cursor::Step::reserve`].
    pub fn reserve_slice(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        plan: &ReadPlan,
        read: (&[Record], Offset),
    ) -> (Result<Reserved, Refusal>, Effects) {
        self.edit(now, topics, group, |elastic, group| {
            let reserved = elastic
                .delivery
                .reserve(group, &mut elastic.ownership, key, plan, read)?;
            let sent = read.0.partition_point(|record| record.offset < reserved.end);
            elastic
                .drills
                .delivered(group.view(), key, plan, read.0.split_at(sent).0);
            Ok(reserved)
        })
    }

    /// Gives a chain a fresh slice if its member went back while slots wait at its fence. Returns `None` if there
    /// is nothing to do. Call it when all records of a response are reserved, since it ends the slice that was read.
    ///
    /// Only commits in a fresh slice open that fence. By the next planning round the member may have been sent the
    /// rest of its records, which leaves none for such a slice. Java's KIP-848 consumer goes back in a few of a
    /// hundred fetches.
    pub fn refresh_fenced(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        chain: SliceId,
    ) -> Option<Effects> {
        let ((), effects) = self.edit(now, topics, group, |elastic, group| {
            delivery::refresh_fenced(group, &mut elastic.ownership, key, chain);
        });
        (!effects.changes.is_empty()).then_some(effects)
    }

    /// Remembers that a slice has no records up to `to`, so that the next Fetch need not scan that range.
    pub fn note_searched(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        plan: &ReadPlan,
        to: Offset,
    ) {
        let ((), effects) = self.edit(now, topics, group, |elastic, group| {
            delivery::note_searched(group, &mut elastic.ownership, key, plan, to);
        });
        debug_assert!(effects.changes.is_empty(), "what was searched is volatile");
    }

    /// Remembers that there is no barrier from the first offset of a search up to `end`.
    pub fn note_barrier_free(
        &mut self,
        group: &str,
        key: TopicPartition,
        search: &BarrierSearch,
        end: Offset,
    ) {
        let (model, elastic) = self.inner.parts_mut();
        if model.view(group).is_split(key) {
            elastic.delivery.barrier_free.note(group, key, search, end);
        }
    }

    /// Returns the ranges that must be read again after a restart, before slots can move.
    pub fn recalls_wanted(&self) -> Vec<SliceRecall> {
        let wanted = self.elastic().ownership.recalls_wanted(self.model());
        let wanted = wanted.map(|(group, key, recall)| SliceRecall {
            group: group.to_owned(),
            key,
            recall,
        });
        wanted.collect()
    }

    /// Takes all records of a range from [`Coordinator::recalls_wanted`], in order.
    pub fn recall_slice(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        wanted: &SliceRecall,
        records: &[Record],
    ) -> Effects {
        let ((), effects) = self.edit(now, topics, &wanted.group, |elastic, group| {
            delivery::recall_slice(group, &mut elastic.ownership, wanted, records);
        });
        effects
    }

    fn positions<'a>(&'a self, group: &'a str) -> Positions<'a> {
        self.elastic().ownership.positions(self.model().view(group))
    }

    /// Returns those of the members that are `stalled` in a partition which seem to wait for offsets of other slices.
    pub fn stalled_at_gaps(&self, group: &str, key: TopicPartition, stalled: &[&str]) -> Vec<String> {
        let elastic = self.elastic();
        let cursor = elastic.ownership.split(self.model().view(group), key);
        cursor.map_or_else(Vec::new, |cursor| {
            elastic
                .delivery
                .gaps
                .stalled_at_gaps((group, key), cursor, stalled)
        })
    }

    /// Returns whether a connection has ever fetched a slice. Only then does it need [`Self::whole_fetched`].
    pub fn has_fetched_slices(&self, connection: Connection) -> bool {
        self.elastic().clients.has_fetched_slices(connection)
    }

    /// Notes a Fetch of a whole partition. Returns whether the connection's Fetch of it before was of a slice.
    pub fn whole_fetched(&mut self, connection: Connection, key: TopicPartition) -> bool {
        self.inner.parts_mut().1.clients.whole_fetched(connection, key)
    }
}
