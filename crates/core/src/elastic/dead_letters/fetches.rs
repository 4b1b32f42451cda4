//! How much a Fetch gets during a search.

use std::ops::Range;

use super::Watch;
use super::deliveries::{Cursors, Deliveries, Turn};
use crate::cursor::{Record, Sieve, SliceOffset};
use crate::elastic::Elastic;
use crate::elastic::delivery::SliceFetch;
use crate::elastic::delivery::search::{Search, Stage};
use crate::elastic::delivery::span;
use crate::group::model::{Model, TopicPartition};
use crate::group::{Caller, Connection, PartitionRequest, Topics};
use crate::ids::Offset;
use crate::limits::{DEAD_LETTER_ISOLATION_MS, DEAD_LETTER_SEARCH_MS, LOOKALIKE_WAIT_MS_MAX, STRAY_FETCH_MS};

/// Suspects are delivered in so many portions. Each costs a commit, and five failures single out one record of a million.
const PORTIONS: u64 = 16;

/// The turn of a member's other partitions lasts so many milliseconds, and each gets so many records at a time.
const OTHERS_TURN_MS: u64 = 1_500;
const OTHERS_RECORDS: u64 = 100;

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

impl Search {
    /// Returns whether it limits fetches. A member that commits only after many records must not wait for good.
    fn limits(&self, now_ms: u64) -> bool {
        let is_sought = self.has_begun()
            && self
                .begun_ms
                .is_none_or(|begun_ms| now_ms < begun_ms + DEAD_LETTER_SEARCH_MS);
        self.is_for_letter && (is_sought || self.letter.is_some())
    }
}

impl Read<'_> {
    /// Returns at which offset the read first comes to suspects, and the index of their search.
    fn nearest(&self, searches: &[Search]) -> Option<(Offset, usize)> {
        let limiting = searches
            .iter()
            .zip(0..)
            .filter(|(search, _)| search.limits(self.now_ms));
        let ahead = limiting.filter_map(|(search, index)| {
            Some((search.suspects.get(&self.tp)?.next(self.from, self.sieve)?, index))
        });
        ahead.min()
    }

    /// Returns whether the member owns an unsplit partition with suspects of a search.
    fn is_expected_by(&self, search: &Search) -> bool {
        let group = self.cursors.group;
        let mut partitions = search.suspects.keys();
        partitions.any(|tp| group.is_owner(*tp, self.member_id) && !group.is_split(*tp))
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
                    limit = limit.min(watch.limit_unsplit(self.delivery.suspects.of_mut(id), &read));
                }
            } else if self
                .delivery
                .suspects
                .of(id)
                .iter()
                .any(|search| search.limits(now_ms))
                && let (SliceFetch::Read(slice), _) = self.delivery.locate(model, &self.ownership, tp, at)
                && let Some((split, live)) = self.ownership.split(cursors.group, tp)
            {
                let (plan, from) = (&slice.plan, slice.plan.scan_from.max(*log().start()));
                let in_hand = split.positions_in_hand(live, plan.chain);
                watch
                    .deliveries(member_id)
                    .conduct
                    .fetched(now_ms, tp, read.until_ms);
                // A response was lost, or the client went back: it gets the same records again.
                let repeated = in_hand
                    .filter(|one| one.slice == plan.slice && one.offset >= from)
                    .last();
                let deliveries = watch.deliveries(member_id);
                deliveries.connections.insert(caller.connection);
                limit = match repeated {
                    Some(last) => SearchLimit::Below(last.offset + 1),
                    None => deliveries.limit(
                        self.delivery.suspects.of_mut(id),
                        &Read {
                            from,
                            sieve: Some(&plan.sieve),
                            ..read
                        },
                    ),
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
                if !deliveries
                    .reader(tp, caller.connection)
                    .is_some_and(|reader| reader.is_outsider)
                {
                    deliveries.conduct.delivered(tp);
                }
                match sent {
                    Sent::Records(records) => {
                        deliveries.delivered(tp, caller.connection, records, cursors.committed(tp));
                        if records.len() == 1
                            && deliveries.count(cursors, member_id, |_| true) == 1
                            && let Some(span) = deliveries.uncommitted(cursors, member_id).remove(&tp)
                        {
                            deliveries.conduct.delivered_alone(
                                tp,
                                span,
                                deliveries.active_ms + DEAD_LETTER_ISOLATION_MS,
                            );
                        }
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

    /// Notes whether a record that is the only suspect of a search is one that a redrive has sent. `group_of` returns the group
    /// that the record names for that.
    pub(crate) fn check_redriven(
        &mut self,
        tp: TopicPartition,
        offset: Offset,
        group_of: &dyn Fn() -> Option<String>,
    ) {
        for id in self.dead_letters.by_topic.get(&tp.0).into_iter().flatten() {
            for search in self.delivery.suspects.of_mut(id) {
                if search.first() == Some((tp, offset)) && span::count(&search.suspects) == 1 {
                    search.is_redriven = group_of().as_ref() == Some(id);
                }
            }
        }
    }
}

impl Watch {
    /// Limits a Fetch of a log offset. One that may be another client's is held back only for a bounded time.
    fn limit_unsplit(&mut self, searches: &mut [Search], read: &Read<'_>) -> SearchLimit {
        let (tp, connection) = (read.tp, read.connection);
        let is_stale = |(offsets, until_ms): &(Range<Offset>, u64)| {
            offsets.contains(&read.from) && read.now_ms < *until_ms
        };
        if self.passed.get(&tp).is_some_and(is_stale) {
            return SearchLimit::Nothing;
        }
        let nearest = read.nearest(searches);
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
            deliveries.conduct.fetched(read.now_ms, tp, read.until_ms);
            deliveries.limit(searches, read)
        };
        if let Some(reader) = deliveries.reader(tp, connection) {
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
}

impl Deliveries {
    /// Keeps a member to one portion of suspects at a time, and to nothing else, so that its next failure is certainly one of
    /// the portion. Its other partitions get a turn between two portions, and all their records if it commits nothing.
    fn limit(&mut self, searches: &mut [Search], read: &Read<'_>) -> SearchLimit {
        let now_ms = read.now_ms;
        let is_limited = searches.iter().any(|search| search.limits(now_ms));
        let goes_first = |search: &Search| {
            (search.limits(now_ms) || search.stage == Stage::Starved)
                && search.letter.is_none()
                && read.is_expected_by(search)
        };
        let is_expected = searches.iter().any(goes_first);
        if !is_limited && !is_expected {
            self.withheld_since_ms = None;
            return SearchLimit::All;
        }
        let uncommitted = self.count(read.cursors, read.member_id, |_| true);
        if uncommitted == 0 {
            self.portion = None;
        }
        self.turn
            .take_if(|turn| turn.tp == read.tp || now_ms > turn.until_ms);
        let expected_until_ms =
            *self
                .expected_until_ms
                .get_or_insert(if is_expected { now_ms + STRAY_FETCH_MS } else { 0 });
        let is_starved =
            |search: &Search| search.stage == Stage::Starved && search.suspects.contains_key(&read.tp);
        let has_suspects = self.portion.is_some() || self.turn.is_some();
        let limit = match read.nearest(searches) {
            Some((at, index)) if at == read.from => self.limit_suspects(searches, index, read, uncommitted),
            _ if has_suspects && !self.is_stuck(now_ms) && now_ms >= self.others_until_ms => {
                self.withhold(now_ms)
            }
            Some((at, _)) if read.sieve.is_some() => SearchLimit::Below(at),
            Some((at, _)) => SearchLimit::Records(at.abs_diff(read.from)),
            None if now_ms < self.others_until_ms => {
                match self.count(read.cursors, read.member_id, |tp| tp == read.tp) {
                    0 => SearchLimit::Records(OTHERS_RECORDS),
                    _ => SearchLimit::Nothing,
                }
            }
            None if searches.iter().any(is_starved) => SearchLimit::All,
            // Starved records only have to come first.
            None if uncommitted > 0 && (!is_limited || self.is_stuck(now_ms)) => SearchLimit::All,
            None if now_ms < expected_until_ms => self.withhold(now_ms),
            None => SearchLimit::All,
        };
        self.is_waiting |= limit == SearchLimit::Nothing;
        limit
    }

    /// Returns whether it has held records for a few commit intervals without committing any.
    fn is_stuck(&self, now_ms: u64) -> bool {
        now_ms >= self.active_ms + DEAD_LETTER_ISOLATION_MS
    }

    fn withhold(&mut self, now_ms: u64) -> SearchLimit {
        self.withheld_since_ms.get_or_insert(now_ms);
        SearchLimit::Nothing
    }

    /// Limits a read that begins at the suspects of one search, for a member with so many uncommitted records in all.
    fn limit_suspects(
        &mut self,
        searches: &mut [Search],
        index: usize,
        read: &Read<'_>,
        uncommitted: u64,
    ) -> SearchLimit {
        let of_any_search = self.count(read.cursors, read.member_id, |tp| {
            let mut limiting = searches.iter().filter(|search| search.limits(read.now_ms));
            limiting.any(|search| search.suspects.contains_key(&tp))
        });
        let search = &mut searches[index];
        if search.letter.is_some() {
            return SearchLimit::Nothing;
        }
        let now_ms = read.now_ms;
        let until_ms = read.until_ms.max(now_ms).saturating_add(STRAY_FETCH_MS);
        self.expected_until_ms = Some(until_ms);
        self.active_ms = self.active_ms.max(*search.begun_ms.get_or_insert(now_ms));
        let of_search = self.count(read.cursors, read.member_id, |tp| {
            search.suspects.contains_key(&tp)
        });
        let is_overdue = self
            .withheld_since_ms
            .is_some_and(|since_ms| now_ms >= since_ms + DEAD_LETTER_ISOLATION_MS);
        if is_overdue && of_any_search == 0 && self.turn.is_none() {
            self.withheld_since_ms = None;
            self.others_until_ms = now_ms + OTHERS_TURN_MS;
        }
        let portion = span::count(&search.suspects).div_ceil(PORTIONS);
        let portion = portion.min(self.portion.unwrap_or(u64::MAX));
        let waits_for_others = is_overdue || now_ms < self.others_until_ms || uncommitted > of_search;
        if waits_for_others || uncommitted >= portion || self.turn.is_some() {
            return SearchLimit::Nothing;
        }
        if uncommitted == 0 {
            self.active_ms = now_ms;
        }
        self.turn = Some(Turn {
            tp: read.tp,
            portion,
            until_ms,
        });
        SearchLimit::Records(portion - uncommitted)
    }
}
