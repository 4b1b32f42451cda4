//! Fetch sessions (KIP-227): the broker remembers what a client fetches, so that requests and responses name only
//! the partitions that have changed.
//!
//! ```text
//! request -> begin: the whole list of partitions -> the fetch, as without a session -> finish: which ones to send
//! ```
//!
//! The fetch in the middle does not know about sessions. A partition that an incremental request leaves out is
//! fetched at its cached offset, and a forgotten one is not fetched: the coordinator sees what it would see of a
//! client that sends full requests. Bounds are compared as the client gets them, that is in the offsets of its slice.
//!
//! Sessions are volatile, and end with the connection that used them last. A client whose session is gone, or that
//! got none, sends full requests.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use anabranch_core::group::Connection;
use anabranch_core::limits::{
    FETCH_PARTITIONS_MAX, FETCH_SESSION_BYTES_MAX, FETCH_SESSION_EVICTION_MS,
    FETCH_SESSIONS_PER_CONNECTION_MAX, reached,
};
use anabranch_core::log::FetchBounds;
use anabranch_wire::ErrorCode;

use crate::fetch::{Place, Want, WantTopic};

/// The session id of a request or response without a session.
pub const NO_SESSION: i32 = 0;

/// The epoch of a full request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;

/// The epoch of a full request that opens none.
pub const FINAL_EPOCH: i32 = -1;

/// Memory of a session without its partitions, with its entries in the cache, in bytes.
const SESSION_BYTES: usize = 256;

/// Memory of a partition without the name of its topic, in bytes. Its topic is counted as if it were not shared.
const PARTITION_BYTES: usize = size_of::<CachedPartition>() + size_of::<Place>() + 2 * size_of::<usize>();

/// The part of a Fetch request that concerns its session.
#[derive(Clone, Debug)]
pub struct SessionRequest {
    /// The connection on which it came.
    pub connection: Connection,
    /// The session to continue, or to close if the request is a full one.
    pub id: i32,
    /// [`INITIAL_EPOCH`], [`FINAL_EPOCH`], or the number of an incremental request.
    pub epoch: i32,
    /// Whether its version names topics by id.
    pub uses_topic_ids: bool,
    /// All partitions, or those that are new or have changed.
    pub topics: Vec<WantTopic>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<(Place, Vec<i32>)>,
}

/// A fetch in a session, between [`FetchSessions::begin`] and [`FetchSessions::finish`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionFetch {
    /// The session id for the response.
    pub id: i32,
    next_epoch: i32,
}

/// What a fetch has found in one partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionResult {
    /// The bounds as the client gets them, or `None` if it gets an error.
    pub bounds: Option<FetchBounds>,
    /// Whether it gets records.
    pub has_records: bool,
}

/// The size of the cache, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionStats {
    /// Open sessions.
    pub sessions: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Their memory, estimated from above, in bytes.
    pub bytes: usize,
    /// Sessions that were removed for lack of room.
    pub evictions: u64,
}

/// The cache of all sessions.
#[derive(Debug)]
pub struct FetchSessions {
    slots: usize,
    bytes_max: usize,
    sessions: BTreeMap<i32, Session>,
    by_connection: BTreeSet<(Connection, i32)>,
    stats: SessionStats,
}

#[derive(Debug)]
struct Session {
    connection: Connection,
    uses_topic_ids: bool,
    next_epoch: i32,
    created_ms: u64,
    used_ms: u64,
    /// In the order in which they are read.
    partitions: Vec<CachedPartition>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedPartition {
    topic: Arc<Place>,
    want: Want,
    /// The bounds that the client has; `None` before the first response and after an error.
    reported: Option<FetchBounds>,
}

impl FetchSessions {
    /// Creates a cache for at most `slots` sessions.
    pub fn new(slots: usize) -> Self {
        Self {
            slots,
            bytes_max: FETCH_SESSION_BYTES_MAX,
            sessions: BTreeMap::new(),
            by_connection: BTreeSet::new(),
            stats: SessionStats::default(),
        }
    }

    /// Returns the size of the cache.
    pub fn stats(&self) -> SessionStats {
        self.stats
    }

    /// Applies a request to its session. Returns all partitions to fetch, and `None` if the response has no session.
    /// `random` is called for the id of a new session.
    ///
    /// # Errors
    ///
    /// FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH or FETCH_SESSION_TOPIC_ID_ERROR, for the whole response.
    pub fn begin(
        &mut self,
        now_ms: u64,
        request: SessionRequest,
        random: impl FnOnce() -> i32,
    ) -> Result<(Vec<WantTopic>, Option<SessionFetch>), ErrorCode> {
        if !matches!(request.epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            return self.resume(now_ms, &request);
        }
        self.remove(request.id);
        if request.epoch == FINAL_EPOCH {
            return Ok((request.topics, None));
        }
        let mut session = Session {
            connection: request.connection,
            uses_topic_ids: request.uses_topic_ids,
            next_epoch: 1,
            created_ms: now_ms,
            used_ms: now_ms,
            partitions: Vec::new(),
            bytes: SESSION_BYTES,
        };
        session.update(&request.topics, &[]);
        if session.partitions.is_empty() || !self.make_room(now_ms, &session) {
            return Ok((request.topics, None));
        }
        let mut id = (random() & i32::MAX).max(1);
        while self.sessions.contains_key(&id) {
            id = successor(id);
        }
        Ok(self.insert(id, session))
    }

    fn resume(
        &mut self,
        now_ms: u64,
        request: &SessionRequest,
    ) -> Result<(Vec<WantTopic>, Option<SessionFetch>), ErrorCode> {
        let not_found = ErrorCode::FetchSessionIdNotFound;
        let session = self.sessions.get(&request.id).ok_or(not_found)?;
        if session.next_epoch != request.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != request.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let mut session = self.remove(request.id).ok_or(not_found)?;
        session.update(&request.topics, &request.forgotten);
        if session.partitions.is_empty() {
            return Ok((Vec::new(), None));
        }
        session.connection = request.connection;
        session.next_epoch = successor(session.next_epoch);
        session.used_ms = now_ms;
        if !self.make_room(now_ms, &session) {
            self.stats.evictions += 1;
            return Err(not_found);
        }
        Ok(self.insert(request.id, session))
    }

    /// Notes what a fetch has found, one result per partition that [`Self::begin`] returned. Returns for each whether
    /// it belongs in the response: it is new, has records or an error, or its bounds have changed.
    ///
    /// # Errors
    ///
    /// INVALID_FETCH_SESSION_EPOCH if a later request has continued the session meanwhile.
    pub fn finish(
        &mut self,
        now_ms: u64,
        fetch: SessionFetch,
        results: &[PartitionResult],
    ) -> Result<Vec<bool>, ErrorCode> {
        // The client of an evicted session finds out with its next request.
        let Some(session) = self.sessions.get_mut(&fetch.id) else {
            return Ok(vec![true; results.len()]);
        };
        if session.next_epoch != fetch.next_epoch || session.partitions.len() != results.len() {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        session.used_ms = now_ms;
        let is_due = |(cached, result): (&mut CachedPartition, &PartitionResult)| {
            let before = std::mem::replace(&mut cached.reported, result.bounds);
            result.has_records || result.bounds.is_none() || result.bounds != before
        };
        let due = session.partitions.iter_mut().zip(results).map(is_due).collect();
        // Partitions that got records go last, or the first ones could use up `max_bytes` every time.
        let mut results = results.iter();
        let was_served = |_: &mut CachedPartition| results.next().is_some_and(|result| result.has_records);
        let served: Vec<_> = session.partitions.extract_if(.., was_served).collect();
        session.partitions.extend(served);
        Ok(due)
    }

    /// Removes the sessions that a connection used last.
    pub fn connection_closed(&mut self, connection: Connection) {
        for id in self.of_connection(connection).collect::<Vec<_>>() {
            self.remove(id);
        }
    }

    fn of_connection(&self, connection: Connection) -> impl Iterator<Item = i32> {
        let ids = self.by_connection.range((connection, 0)..=(connection, i32::MAX));
        ids.map(|(_, id)| *id)
    }

    /// Evicts sessions until `new` fits. Returns false, and evicts none, if too few may be evicted.
    ///
    /// As on Kafka, a session may be evicted if it is idle, or if it is past its first minutes and smaller than the
    /// new one. Besides, a connection at its limit loses the session that it used longest ago.
    fn make_room(&mut self, now_ms: u64, new: &Session) -> bool {
        if new.partitions.len() > FETCH_PARTITIONS_MAX {
            return false;
        }
        let mut victims = Vec::new();
        if reached::FETCH_SESSIONS_PER_CONNECTION_MAX
            .when(self.of_connection(new.connection).count() >= FETCH_SESSIONS_PER_CONNECTION_MAX)
        {
            let used_ms = |id: &i32| self.sessions.get(id).map(|session| session.used_ms);
            victims.extend(self.of_connection(new.connection).min_by_key(used_ms));
        }
        let bytes_of = |id: &i32| self.sessions.get(id).map_or(0, |session| session.bytes);
        let mut bytes = self.stats.bytes + new.bytes - victims.iter().map(bytes_of).sum::<usize>();
        let fits = |evicted, bytes| self.sessions.len() - evicted < self.slots && bytes <= self.bytes_max;
        if !fits(victims.len(), bytes) {
            if !reached::FETCH_SESSION_BYTES_MAX.when(bytes > self.bytes_max) {
                reached::FETCH_SESSIONS_MAX.count();
            }
            let is_past = |since_ms: u64| now_ms.saturating_sub(since_ms) > FETCH_SESSION_EVICTION_MS;
            let rank = |(id, session): (&i32, &Session)| {
                let size = session.partitions.len();
                let is_smaller = is_past(session.created_ms) && size < new.partitions.len();
                match is_past(session.used_ms) {
                    true => Some((0, session.used_ms, *id)),
                    false => is_smaller.then_some((size, session.used_ms, *id)),
                }
            };
            let others = self.sessions.iter().filter(|(id, _)| !victims.contains(id));
            let mut candidates: BTreeSet<_> = others.filter_map(rank).collect();
            while !fits(victims.len(), bytes) {
                let Some((_, _, id)) = candidates.pop_first() else {
                    return false;
                };
                bytes -= bytes_of(&id);
                victims.push(id);
            }
        }
        for id in victims {
            self.remove(id);
            self.stats.evictions += 1;
        }
        true
    }

    fn insert(&mut self, id: i32, session: Session) -> (Vec<WantTopic>, Option<SessionFetch>) {
        let (topics, next_epoch) = (session.topics(), session.next_epoch);
        self.stats.sessions += 1;
        self.stats.partitions += session.partitions.len();
        self.stats.bytes += session.bytes;
        self.by_connection.insert((session.connection, id));
        self.sessions.insert(id, session);
        (topics, Some(SessionFetch { id, next_epoch }))
    }

    fn remove(&mut self, id: i32) -> Option<Session> {
        let session = self.sessions.remove(&id)?;
        self.by_connection.remove(&(session.connection, id));
        self.stats.sessions -= 1;
        self.stats.partitions -= session.partitions.len();
        self.stats.bytes -= session.bytes;
        Some(session)
    }
}

impl Session {
    /// Updates the named partitions, appends the new ones and removes the forgotten ones. If a partition is named
    /// twice, the last entry counts.
    fn update(&mut self, topics: &[WantTopic], forgotten: &[(Place, Vec<i32>)]) {
        if topics.is_empty() && forgotten.is_empty() {
            return;
        }
        let mut named = HashMap::new();
        for topic in topics {
            let wants = topic.partitions.iter();
            let of_topic: &mut HashMap<i32, Want> = named.entry(&topic.place).or_default();
            of_topic.extend(wants.map(|want| (want.partition, *want)));
        }
        for cached in &mut self.partitions {
            let of_topic = named.get_mut(&*cached.topic);
            if let Some(want) = of_topic.and_then(|wants| wants.remove(&cached.want.partition)) {
                cached.want = want;
            }
        }
        for topic in topics {
            let Some(wants) = named.get_mut(&topic.place) else {
                continue;
            };
            let shared = Arc::new(topic.place.clone());
            let new = topic
                .partitions
                .iter()
                .filter_map(|want| wants.remove(&want.partition));
            self.partitions.extend(new.map(|want| CachedPartition {
                topic: Arc::clone(&shared),
                want,
                reported: None,
            }));
        }
        let mut gone: HashMap<&Place, HashSet<i32>> = HashMap::new();
        for (topic, partitions) in forgotten {
            gone.entry(topic).or_default().extend(partitions);
        }
        self.partitions.retain(|cached| {
            gone.get(&*cached.topic)
                .is_none_or(|partitions| !partitions.contains(&cached.want.partition))
        });
        self.partitions.shrink_to_fit();
        let bytes = self.partitions.iter().map(|cached| match &*cached.topic {
            Place::Name(name) => PARTITION_BYTES + name.len(),
            Place::Id(_) => PARTITION_BYTES,
        });
        self.bytes = SESSION_BYTES + bytes.sum::<usize>();
    }

    /// Lists the partitions in order. A topic appears again where another one lies between its partitions.
    fn topics(&self) -> Vec<WantTopic> {
        let runs = self.partitions.chunk_by(|a, b| a.topic == b.topic);
        runs.map(|run| WantTopic {
            place: Place::clone(&run[0].topic),
            partitions: run.iter().map(|cached| cached.want).collect(),
        })
        .collect()
    }
}

/// Returns the next epoch or session id. Both are positive, and 1 follows the largest.
fn successor(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
#[path = "fetch_sessions_test.rs"]
mod tests;
