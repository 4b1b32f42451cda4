//! The connections that go back, and how much each of their fetches gets.
//!
//! An application that fails at a record goes back in all partitions of its poll. So one partition of a connection has a
//! portion at a time, and the others in which it has gone back wait meanwhile. That goes on now and then after the records are
//! found, since a batch listener passes a record that has recovered only in a batch without another that fails.
//!
//! The searches follow their member to its next connection, since franz-go closes one whenever it goes back.

use std::collections::{BTreeMap, BTreeSet};

use super::search::{Search, Suspect};
use crate::cursor::SliceOffset;
use crate::elastic::MemberId;
use crate::group::Connection;
use crate::group::model::TopicPartition;
use crate::ids::{Offset, TopicId};

/// A partition counts as fetched for so many milliseconds after a Fetch.
const FETCHING_MS: u64 = 1_000;

/// A member that goes back in several partitions gets each record that was found alone once in so many milliseconds.
const ALONE_AGAIN_MS: u64 = 30_000;

/// One member within one assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Assignee {
    pub(super) group: String,
    pub(super) member_id: MemberId,
    pub(super) epoch: i32,
}

/// One connection that has gone back. Moments are monotonic milliseconds.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) assignee: Assignee,
    partitions: BTreeMap<TopicPartition, Partition>,
    attempt: Option<Attempt>,
}

#[derive(Debug)]
struct Partition {
    search: Search,
    /// `elastic.failing.key.ms`.
    failing_ms: u64,
    fetched_ms: u64,
    /// When its latest attempt began, or else its search.
    attempted_ms: u64,
}

/// The time in which a connection has one portion, or is about to get it.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    tp: TopicPartition,
    until_ms: u64,
}

/// All connections that have gone back lately.
#[derive(Debug, Default)]
pub(super) struct Readers {
    connections: BTreeMap<Connection, Reader>,
    /// The topics of their searches, and perhaps of ended ones.
    topics: BTreeSet<TopicId>,
}

impl Readers {
    pub(super) fn get(&self, connection: Connection) -> Option<&Reader> {
        self.connections.get(&connection)
    }

    pub(super) fn get_mut(&mut self, connection: Connection) -> Option<&mut Reader> {
        self.connections.get_mut(&connection)
    }

    pub(super) fn watches(&self, topic: TopicId) -> bool {
        self.topics.contains(&topic)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    /// Begins a search, unless the member has one in that partition. Its searches are this connection's from now on.
    pub(super) fn begin(
        &mut self,
        connection: Connection,
        assignee: Assignee,
        tp: TopicPartition,
        search: Search,
        failing_ms: u64,
    ) {
        if self.get(connection).is_none_or(|it| it.assignee != assignee) {
            let former = self
                .connections
                .extract_if(.., |_, it| it.assignee == assignee)
                .last();
            self.forget(connection);
            self.connections
                .extend(former.map(|(_, reader)| (connection, reader)));
        }
        let reader = self.connections.entry(connection).or_insert(Reader {
            assignee,
            partitions: BTreeMap::new(),
            attempt: None,
        });
        reader.partitions.entry(tp).or_insert(Partition {
            fetched_ms: search.since_ms,
            attempted_ms: search.since_ms,
            search,
            failing_ms,
        });
        self.topics.insert(tp.0);
    }

    /// Iterates over the searches of a group, each with its member and partition.
    pub(super) fn of_group(&self, group: &str) -> impl Iterator<Item = (&MemberId, TopicPartition, &Search)> {
        let own = self.connections.values();
        let own = own.filter(move |reader| reader.assignee.group == group);
        own.flat_map(|reader| {
            let each = reader.partitions.iter();
            each.map(|(tp, own)| (&reader.assignee.member_id, *tp, &own.search))
        })
    }

    /// Forgets the searches of a group for which `is_over` holds.
    pub(super) fn forget_searches(
        &mut self,
        group: &str,
        is_over: impl Fn(&Assignee, TopicPartition, &Search) -> bool,
    ) {
        let mut has_changed = false;
        self.connections.retain(|_, reader| {
            if reader.assignee.group == group {
                let ended = reader
                    .partitions
                    .extract_if(.., |tp, own| is_over(&reader.assignee, *tp, &own.search));
                has_changed |= ended.count() > 0;
            }
            !reader.partitions.is_empty()
        });
        if has_changed {
            self.list_topics();
        }
    }

    pub(super) fn forget(&mut self, connection: Connection) {
        if self.connections.remove(&connection).is_some() {
            self.list_topics();
        }
    }

    /// Forgets the members for which `is_gone` holds.
    pub(super) fn forget_members(&mut self, is_gone: impl Fn(&Assignee) -> bool) {
        let gone = self
            .connections
            .extract_if(.., |_, reader| is_gone(&reader.assignee));
        if gone.count() > 0 {
            self.list_topics();
        }
    }

    fn list_topics(&mut self) {
        let all = self.connections.values().flat_map(|it| it.partitions.keys());
        self.topics = all.map(|tp| tp.0).collect();
    }
}

impl Reader {
    pub(super) fn search(&self, tp: TopicPartition) -> Option<&Search> {
        self.partitions.get(&tp).map(|own| &own.search)
    }

    /// Notes one partition of a Fetch. `is_known` says that a failing record is at that offset. Returns the record that the
    /// Fetch has found, with the moment from which its key counts as failing.
    pub(super) fn fetched(
        &mut self,
        tp: TopicPartition,
        at: SliceOffset,
        is_known: bool,
        now_ms: u64,
    ) -> Option<Finding> {
        let own = self.partitions.get_mut(&tp)?;
        own.fetched_ms = now_ms;
        if !own.search.is_return(at.to_wire()) {
            return None;
        }
        self.attempt.take_if(|attempt| attempt.tp == tp);
        let record = own.search.returned(at.to_wire(), now_ms);
        own.search.is_over |= is_known;
        Some(Finding {
            record: record?,
            since_ms: own.search.since_ms,
            due_ms: own.search.since_ms.saturating_add(own.failing_ms),
        })
    }

    /// Ends the attempt whose time is over or whose portion is committed, and begins the next that is due. `committed`
    /// returns the member's position in a partition.
    pub(super) fn review(&mut self, now_ms: u64, committed: impl Fn(TopicPartition) -> Option<Offset>) {
        if let Some(attempt) = self.attempt
            && let Some(own) = self.partitions.get_mut(&attempt.tp)
        {
            let end = own.search.portion_end();
            if now_ms < attempt.until_ms && (end.is_none() || committed(attempt.tp) < end) {
                return;
            }
            // There is no record to deliver, or another limit holds it back.
            own.search.is_over |= end.is_none();
        }
        let stalled = self
            .partitions
            .values()
            .filter(|own| own.search.is_stalled(now_ms));
        let has_several = stalled.count() > 1;
        let due = self.partitions.iter_mut().filter(|(_, own)| {
            let is_wanted =
                !own.search.is_over || (has_several && now_ms >= own.attempted_ms + ALONE_AGAIN_MS);
            is_wanted && own.search.is_due(own.failing_ms, now_ms) && now_ms <= own.fetched_ms + FETCHING_MS
        });
        let next = due.min_by_key(|(_, own)| own.search.rank());
        self.attempt = next.map(|(tp, own)| {
            own.attempted_ms = now_ms;
            Attempt {
                tp: *tp,
                until_ms: now_ms + own.search.patience_ms(),
            }
        });
    }

    /// Returns the most records for one partition of a Fetch; `None` if it gets all.
    pub(super) fn records_max(&self, tp: TopicPartition) -> Option<usize> {
        let search = self.search(tp)?;
        match (self.attempt?.tp == tp, search.is_at_return()) {
            (true, true) => Some(search.portion_len()),
            (true, false) | (false, true) => Some(0),
            (false, false) => None,
        }
    }

    /// Notes a response with records from `first` to below `end`.
    pub(super) fn delivered(&mut self, tp: TopicPartition, first: Offset, end: Offset, now_ms: u64) {
        if let Some(own) = self.partitions.get_mut(&tp) {
            own.search.delivered(first, end, now_ms);
        }
    }

    /// Returns whether the next response of a partition is a portion.
    pub(super) fn awaits_portion(&self, tp: TopicPartition) -> bool {
        self.records_max(tp).is_some_and(|records| records > 0)
    }

    /// Notes that the response which was just delivered is the [awaited](Self::awaits_portion) portion.
    pub(super) fn got_portion(&mut self, offsets: Vec<Offset>, first_key: Option<Vec<u8>>, now_ms: u64) {
        if let Some(attempt) = &mut self.attempt
            && let Some(own) = self.partitions.get_mut(&attempt.tp)
        {
            own.search.got_portion(offsets, first_key);
            attempt.until_ms = now_ms + own.search.patience_ms();
        }
    }
}

/// A record at which a member keeps failing. Moments are monotonic milliseconds.
#[derive(Debug)]
pub(super) struct Finding {
    /// Its offset is as on the wire.
    pub(super) record: Suspect,
    pub(super) since_ms: u64,
    /// From then on its key counts as failing.
    pub(super) due_ms: u64,
}
