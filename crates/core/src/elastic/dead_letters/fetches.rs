//! How much a Fetch gets during a search.

use std::ops::Range;

use super::Watch;
use super::deliveries::{Cursors, Turn};
use super::search::Search;
use crate::cursor::{Record, Sieve, SliceOffset};
use crate::elastic::Elastic;
use crate::elastic::delivery::SliceFetch;
use crate::group::model::{Model, TopicPartition};
use crate::group::{Caller, Connection, PartitionRequest, Topics};
use crate::ids::Offset;
use crate::limits::{LOOKALIKE_WAIT_MS_MAX, SLOW_SEARCH_MS, STRAY_FETCH_MS};

/// The limit that a search for a failing record puts on one partition of a Fetch. The strictest is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SearchLimit {
    /// No records.
    Nothing,
    /// At most so many records.
    Records(u64),
    /// The records of the slice below this offset.
    Below(Offset),
    /// No limit.
    All,
}

/// The records that an application gets from one partition of a response.
#[derive(Clone, Debug)]
pub enum Sent<'a> {
    /// Exactly these, ascending.
    Records(&'a [Record]),
    /// Any at these log offsets, and certainly the last.
    Offsets(Range<Offset>),
}

/// One partition of a Fetch that may be a member's.
struct Read<'a> {
    cursors: Cursors<'a>,
    member_id: &'a str,
    connection: Connection,
    tp: TopicPartition,
    from: Offset,
    /// `None` for an unsplit partition.
    sieve: Option<&'a Sieve>,
    now_ms: u64,
    until_ms: u64,
}

impl Read<'_> {
    /// Returns the search whose suspects the read comes to first, and at which offset.
    fn nearest<'s>(&self, searches: &'s [Search]) -> Option<(Offset, &'s Search)> {
        let begun = searches.iter().filter(|search| search.has_begun());
        let ahead = begun.filter_map(|search| {
            Some((
                search.suspects.get(&self.tp)?.next(self.from, self.sieve)?,
                search,
            ))
        });
        ahead.min_by_key(|(at, _)| *at)
    }
}

impl Elastic {
    /// Notes one partition of a Fetch that reads at `at`, and returns its limit.
    pub(crate) fn search_limit(
        &mut self,
        (model, topics): (&Model, &dyn Topics),
        caller: &Caller,
        request: PartitionRequest,
        at: SliceOffset,
        now_ms: u64,
    ) -> SearchLimit {
        let (tp, mut limit) = (request.key, SearchLimit::All);
        let log = || topics.log_start(tp.0, tp.1)..=topics.high_watermark(tp.0, tp.1);
        for id in self.dead_letters.by_topic.get(&tp.0).into_iter().flatten() {
            let cursors = Cursors {
                group: model.view(id),
                ownership: &self.ownership,
                topics,
            };
            let fetcher = self.clients.likely_fetcher(cursors.group, caller, (tp, at));
            let (Some(watch), Some(member_id)) = (self.dead_letters.groups.get_mut(id), fetcher) else {
                continue;
            };
            let read = Read {
                cursors,
                member_id,
                connection: caller.connection,
                tp,
                from: at.offset(),
                sieve: None,
                now_ms,
                until_ms: request.until_ms,
            };
            if at.slice().is_none() {
                // A member that has crashed stays the owner until its session ends.
                let may_be_own = self.clients.is_connected(id, member_id)
                    || watch
                        .deliveries(member_id)
                        .connections
                        .contains(&caller.connection);
                if may_be_own && log().contains(&read.from) {
                    limit = limit.min(watch.limit_unsplit(&read));
                }
            } else if watch.searches.iter().any(Search::has_begun)
                && let SliceFetch::Read(slice) = self.delivery.locate(model, &self.ownership, tp, at)
                && let Some((split, live)) = self.ownership.split(cursors.group, tp)
            {
                let (plan, from) = (&slice.plan, slice.plan.scan_from.max(*log().start()));
                let in_hand = split.positions_in_hand(live, plan.chain);
                // A response was lost, or the client went back: it gets the same records again.
                let repeated = in_hand
                    .filter(|one| one.slice == plan.slice && one.offset >= from)
                    .last();
                watch.deliveries(member_id).connections.insert(caller.connection);
                limit = match repeated {
                    Some(last) => SearchLimit::Below(last.offset + 1),
                    None => watch.limit(&Read {
                        from,
                        sieve: Some(&plan.sieve),
                        ..read
                    }),
                };
            }
        }
        limit
    }

    /// Notes the records of a response.
    pub(crate) fn search_delivered(
        &mut self,
        (model, topics): (&Model, &dyn Topics),
        caller: &Caller,
        tp: TopicPartition,
        at: SliceOffset,
        sent: &Sent<'_>,
    ) {
        for id in self.dead_letters.by_topic.get(&tp.0).into_iter().flatten() {
            let cursors = Cursors {
                group: model.view(id),
                ownership: &self.ownership,
                topics,
            };
            if let Some(member_id) = self.clients.likely_fetcher(cursors.group, caller, (tp, at))
                && let Some(watch) = self.dead_letters.groups.get_mut(id)
                && let Some(deliveries) = watch.members.get_mut(member_id)
            {
                match sent {
                    Sent::Records(records) => {
                        deliveries.delivered(tp, caller.connection, records, cursors.committed(tp));
                    }
                    Sent::Offsets(offsets) => {
                        if let Some(reader) = deliveries.reader(tp, caller.connection) {
                            reader.served(offsets.clone());
                        }
                    }
                }
            }
        }
    }
}

impl Watch {
    /// Limits a Fetch of a log offset. One that may be another client's is held back only for a bounded time.
    fn limit_unsplit(&mut self, read: &Read<'_>) -> SearchLimit {
        let (tp, connection) = (read.tp, read.connection);
        let is_stale = |(offsets, until_ms): &(Range<Offset>, u64)| {
            offsets.contains(&read.from) && read.now_ms < *until_ms
        };
        if self.passed.get(&tp).is_some_and(is_stale) {
            return SearchLimit::Nothing;
        }
        let nearest = read.nearest(&self.searches);
        let is_at_position =
            nearest.is_some_and(|(at, _)| read.cursors.committed(tp).unwrap_or(at) == read.from);
        let deliveries = self.deliveries(read.member_id);
        deliveries
            .connections
            .extend(is_at_position.then_some(connection));
        deliveries.fetched(tp, connection, read.from, read.cursors.committed(tp));
        let is_outsider = deliveries
            .reader(tp, connection)
            .is_some_and(|reader| reader.is_outsider);
        let is_only_reader = deliveries.is_only_reader(tp, connection);
        let mut limit = if is_outsider {
            SearchLimit::All
        } else {
            self.limit(read)
        };
        if let Some(reader) = self.deliveries(read.member_id).reader(tp, connection) {
            if limit != SearchLimit::Nothing || is_only_reader {
                reader.withheld_since_ms = None;
            } else if read.now_ms
                >= *reader.withheld_since_ms.get_or_insert(read.now_ms) + LOOKALIKE_WAIT_MS_MAX
            {
                limit = SearchLimit::All;
            }
        }
        limit
    }

    /// Keeps a member to one portion of suspects at a time, over all its partitions.
    fn limit(&mut self, read: &Read<'_>) -> SearchLimit {
        let (group, now_ms) = (read.cursors.group, read.now_ms);
        let deliveries = self.members.get_mut(read.member_id);
        let Some(deliveries) = deliveries.filter(|_| self.searches.iter().any(Search::has_begun)) else {
            return SearchLimit::All;
        };
        let is_own = |search: &Search| {
            search.has_begun()
                && search.letter.is_none()
                && search
                    .suspects
                    .keys()
                    .any(|tp| group.is_owner(*tp, read.member_id))
        };
        let uncommitted = deliveries.count(read.cursors, read.member_id);
        if uncommitted == 0 {
            (deliveries.portion, deliveries.waiting_since_ms) = (None, None);
        }
        // A member that is stuck has left by now. This one polls, and commits only after more records.
        let poll_ms = group
            .member(read.member_id)
            .map_or(0, |state| state.member.rebalance_timeout_ms.unsigned_abs());
        if deliveries
            .waiting_since_ms
            .take_if(|since_ms| now_ms > *since_ms + u64::from(poll_ms) + SLOW_SEARCH_MS)
            .is_some()
        {
            self.searches.retain(|search| !is_own(search));
            deliveries.portion = None;
        }
        deliveries
            .turn
            .take_if(|turn| turn.tp == read.tp || now_ms > turn.until_ms);
        let expected_until_ms = deliveries.expected_until_ms.get_or_insert_with(|| {
            let is_unsplit = |search: &Search| search.suspects.keys().any(|tp| !group.is_split(*tp));
            if self
                .searches
                .iter()
                .any(|search| is_own(search) && is_unsplit(search))
            {
                now_ms + STRAY_FETCH_MS
            } else {
                0
            }
        });
        let limit = match read.nearest(&self.searches) {
            Some((at, search)) if at == read.from && search.letter.is_some() => return SearchLimit::Nothing,
            Some((at, search)) if at == read.from => {
                let until_ms = read.until_ms.max(now_ms).saturating_add(STRAY_FETCH_MS);
                let portion = search.portion().min(deliveries.portion.unwrap_or(u64::MAX));
                *expected_until_ms = until_ms;
                if uncommitted < portion && deliveries.turn.is_none() {
                    deliveries.turn = Some(Turn {
                        tp: read.tp,
                        portion,
                        until_ms,
                    });
                    SearchLimit::Records(portion - uncommitted)
                } else {
                    SearchLimit::Nothing
                }
            }
            _ if deliveries.portion.is_some() || deliveries.turn.is_some() => SearchLimit::Nothing,
            Some((at, _)) if read.sieve.is_some() => SearchLimit::Below(at),
            Some((at, _)) => SearchLimit::Records(at.abs_diff(read.from)),
            None if now_ms < *expected_until_ms => SearchLimit::Nothing,
            None => SearchLimit::All,
        };
        if limit == SearchLimit::Nothing {
            deliveries.waiting_since_ms.get_or_insert(now_ms);
        }
        limit
    }
}
