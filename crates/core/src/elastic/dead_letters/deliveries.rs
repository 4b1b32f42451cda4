//! What one member may have been delivered and has not committed.
//!
//! The cursor knows that of a slice. A Fetch of a log offset names no group, so for an unsplit partition every connection
//! counts that has the member's client id, host and library. That errs towards too many records, which delays a letter.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::conduct::Conduct;
use crate::cursor::{Cursor, Record};
use crate::elastic::delivery::span::{self, Span, Spans};
use crate::elastic::ownership::Ownership;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::{Connection, Topics};
use crate::ids::Offset;
use crate::limits::SLOW_SUSPECTS_MAX;

/// The state that positions are read from.
#[derive(Clone, Copy)]
pub(super) struct Cursors<'a> {
    pub(super) group: GroupView<'a>,
    pub(super) ownership: &'a Ownership,
    pub(super) topics: &'a dyn Topics,
}

impl Cursors<'_> {
    /// Returns the committed offset of an unsplit partition, if it is in the log.
    pub(super) fn committed(self, tp: TopicPartition) -> Option<Offset> {
        match self.group.cursor(tp)? {
            Cursor::Plain(plain) => Some(plain.offset).filter(|at| *at >= self.topics.log_start(tp.0, tp.1)),
            Cursor::Divided(_) => None,
        }
    }

    fn in_slice(self, tp: TopicPartition, member_id: &str, listed_max: usize) -> Option<Span> {
        let (name, _) = self.group.held_chain(tp, member_id)?;
        let (split, live) = self.ownership.split(self.group, tp)?;
        let count = Some(split.outstanding(live, name)).filter(|count| *count > 0)?;
        let records = Vec::from_iter(split.in_hand(live, name).take(listed_max));
        if records.len() as u64 == count {
            return Span::of_slice(records);
        }
        let lowest = split.outside_offset(live);
        Some(Span {
            offsets: lowest..self.topics.log_end(tp.0, tp.1),
            count,
            records: Vec::new(),
            next_in_slice: Some(records.first().map_or(lowest, |first| first.offset)),
        })
    }
}

/// One connection that fetches an unsplit partition.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The lowest offset that it has fetched.
    start: Offset,
    /// It has got no record below this offset; `None` before its first.
    first: Option<Offset>,
    /// It may have any record from `start` to below this offset.
    unlisted_end: Offset,
    /// The later records that it has, ascending.
    records: Vec<Record>,
    /// It began ahead of the group, or another connection is the member's in this partition.
    pub(super) is_outsider: bool,
    is_closed: bool,
    /// It has fetched records again: a response was lost, or the application went back.
    has_gone_back: bool,
    /// Since when it has got no records, in monotonic milliseconds.
    pub(super) withheld_since_ms: Option<u64>,
}

impl Reader {
    /// Notes that it may have any record at these offsets.
    pub(super) fn served(&mut self, offsets: Range<Offset>) {
        self.note_first(offsets.start);
        self.unlisted_end = self.unlisted_end.max(offsets.end);
        self.records.clear();
    }

    fn note_first(&mut self, offset: Offset) {
        self.first = Some(offset.min(self.first.unwrap_or(offset)));
    }

    fn end(&self) -> Offset {
        self.records
            .last()
            .map_or(self.unlisted_end, |last| last.offset + 1)
    }

    fn uncommitted(&self, cursors: Cursors<'_>, tp: TopicPartition, listed_max: usize) -> Option<Span> {
        let from = cursors.committed(tp).unwrap_or(self.start);
        let listed = &self.records[self.records.partition_point(|one| one.offset < from)..];
        // An earlier connection has fetched what lies below `start`. The log's count leaves out aborted records.
        let own_from = self.start.max(from);
        let unlisted = cursors.topics.records_between(tp.0, tp.1, from, own_from)
            + self.unlisted_end.max(own_from).abs_diff(own_from);
        let count = Some(unlisted + listed.len() as u64).filter(|count| *count > 0)?;
        let records = if unlisted == 0 && listed.len() <= listed_max {
            listed.to_vec()
        } else {
            Vec::new()
        };
        Some(Span {
            offsets: from..self.end(),
            count,
            records,
            next_in_slice: None,
        })
    }
}

/// The deliveries to one member. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    readers: BTreeMap<TopicPartition, BTreeMap<Connection, Reader>>,
    /// The connections that have fetched the member's slice, or suspects at its position.
    pub(super) connections: BTreeSet<Connection>,
    /// The most uncommitted records that it may have, while suspects are among them.
    pub(super) portion: Option<u64>,
    /// Until then it is expected to fetch suspects, and gets no other records. `None` before its first Fetch.
    pub(super) expected_until_ms: Option<u64>,
    /// The partition from which suspects are being read for it.
    pub(super) turn: Option<Turn>,
    /// When it last committed a record, or a search last began to give it suspects.
    pub(super) active_ms: u64,
    /// Since when a search has withheld its other partitions.
    pub(super) withheld_since_ms: Option<u64>,
    /// Until then those have their turn, and the suspects wait.
    pub(super) others_until_ms: u64,
    /// Whether a Fetch waits for its next commit.
    pub(super) is_waiting: bool,
    pub(super) conduct: Conduct,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    pub(super) tp: TopicPartition,
    pub(super) portion: u64,
    pub(super) until_ms: u64,
}

impl Deliveries {
    /// Notes a Fetch of a log offset: the connection has no record from that offset on.
    pub(super) fn fetched(
        &mut self,
        tp: TopicPartition,
        connection: Connection,
        offset: Offset,
        committed: Option<Offset>,
    ) {
        let readers = self.readers.entry(tp).or_default();
        // An owner begins at the committed offset, unless it has lost its connection.
        let is_ahead = committed.is_some_and(|committed| offset > committed)
            && !readers.values().any(|one| one.is_closed);
        let reader = readers.entry(connection).or_insert_with(|| Reader {
            start: offset,
            unlisted_end: offset,
            is_outsider: is_ahead,
            ..Reader::default()
        });
        reader.is_outsider &= !(reader.start > offset && committed == Some(offset));
        reader.has_gone_back |= offset < reader.end();
        (reader.start, reader.unlisted_end) = (reader.start.min(offset), reader.unlisted_end.min(offset));
        reader
            .records
            .truncate(reader.records.partition_point(|one| one.offset < offset));
        let has_own = readers
            .iter()
            .any(|(id, one)| !one.is_closed && self.connections.contains(id));
        for (id, reader) in readers.iter_mut().filter(|_| has_own) {
            reader.is_outsider = !self.connections.contains(id);
        }
        if self.connections.contains(&connection) {
            readers.retain(|_, one| !one.is_closed);
        }
    }

    pub(super) fn reader(&mut self, tp: TopicPartition, connection: Connection) -> Option<&mut Reader> {
        self.readers.get_mut(&tp)?.get_mut(&connection)
    }

    /// Iterates over the offsets at which the member may have begun to read a partition.
    pub(super) fn first_fetched(&self, tp: TopicPartition) -> impl Iterator<Item = Offset> {
        let all = self.readers.get(&tp).into_iter().flat_map(BTreeMap::values);
        all.filter(|one| !one.is_outsider).map(|one| one.start)
    }

    pub(super) fn has_gone_back(&self, tp: TopicPartition) -> bool {
        let mut all = self.readers.get(&tp).into_iter().flat_map(BTreeMap::values);
        all.any(|one| !one.is_outsider && one.has_gone_back)
    }

    /// Returns whether only this connection can be the member's in a partition.
    pub(super) fn is_only_reader(&self, tp: TopicPartition, connection: Connection) -> bool {
        let all = self.readers.get(&tp).into_iter().flat_map(BTreeMap::keys);
        all.filter(|id| self.connections.contains(id)).eq([&connection])
    }

    /// Returns whether the member has fetched from the start of these offsets on, and got no record among them. A node
    /// cannot tell markers from records in any other way.
    pub(super) fn had_no_record(&self, tp: TopicPartition, offsets: Range<Offset>) -> bool {
        let all = self.readers.get(&tp).into_iter().flat_map(BTreeMap::values);
        let mut readers = all.filter(|one| one.start <= offsets.start).peekable();
        readers.peek().is_some() && readers.all(|one| one.first.is_none_or(|first| first >= offsets.end))
    }

    /// Notes the records of a limited response. `committed` is `None` for a slice.
    pub(super) fn delivered(
        &mut self,
        tp: TopicPartition,
        connection: Connection,
        records: &[Record],
        committed: Option<Offset>,
    ) {
        if let Some(turn) = self.turn.take_if(|turn| turn.tp == tp) {
            self.portion = Some(turn.portion);
        }
        if let Some(reader) = self.reader(tp, connection) {
            let end = reader.end();
            if let Some(first) = records.first() {
                reader.note_first(first.offset);
            }
            reader.records.retain(|one| Some(one.offset) >= committed);
            reader
                .records
                .extend(records.iter().filter(|one| one.offset >= end));
        }
    }

    /// Keeps what a closed connection was delivered, since a crash closes it before the member is removed. Of each
    /// partition one closed reader stays, which stands for all.
    pub(super) fn connection_closed(&mut self, connection: Connection) {
        self.conduct.connection_closed(connection);
        let is_own = self.connections.remove(&connection);
        for readers in self.readers.values_mut() {
            let Some(mut reader) = readers
                .remove(&connection)
                .filter(|one| is_own || !one.is_outsider)
            else {
                continue;
            };
            for former in readers.values().filter(|one| one.is_closed) {
                reader.start = reader.start.min(former.start);
                reader.served(reader.start..reader.end().max(former.end()));
            }
            readers.retain(|_, one| !one.is_closed);
            (reader.is_closed, reader.is_outsider) = (true, false);
            readers.insert(connection, reader);
        }
    }

    pub(super) fn retain_partitions(&mut self, is_kept: impl Fn(TopicPartition) -> bool) {
        self.readers.retain(|tp, _| is_kept(*tp));
        self.conduct.retain_partitions(is_kept);
    }

    /// Returns the member's uncommitted records.
    pub(super) fn uncommitted(&self, cursors: Cursors<'_>, member_id: &str) -> Spans {
        self.spans(cursors, member_id, SLOW_SUSPECTS_MAX)
    }

    /// Counts the member's uncommitted records in some partitions.
    pub(super) fn count(
        &self,
        cursors: Cursors<'_>,
        member_id: &str,
        concerns: impl Fn(TopicPartition) -> bool,
    ) -> u64 {
        let mut spans = self.spans(cursors, member_id, 0);
        spans.retain(|tp, _| concerns(*tp));
        span::count(&spans)
    }

    fn spans(&self, cursors: Cursors<'_>, member_id: &str, listed_max: usize) -> Spans {
        let unsplit = self
            .readers
            .iter()
            .filter(|(tp, _)| !cursors.group.is_split(**tp));
        let unsplit = unsplit.filter_map(|(tp, readers)| {
            let own = readers
                .iter()
                .filter(|(id, one)| !one.is_outsider || self.connections.contains(id));
            let each = own.filter_map(|(_, one)| one.uncommitted(cursors, *tp, listed_max));
            Some((*tp, each.max_by_key(|span| span.count)?))
        });
        let split = cursors.group.split_cursors();
        let split = split.filter_map(|(tp, _)| Some((tp, cursors.in_slice(tp, member_id, listed_max)?)));
        unsplit.chain(split).collect()
    }
}
