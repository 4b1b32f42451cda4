//! A member of a consumer group that speaks the consumer protocol (KIP-848).
//!
//! It keeps its group's rules: it gives up before it takes, commits what was worked off, begins where the group's committed
//! offset says, and reads on behind the last batch, whatever the numbers in between are. It reads partition 0 of one topic.

use std::time::{Duration, Instant};

use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchIter, DecompressLimits, Record, records};
use anabranch_wire::msg::*;
use anabranch_wire::prim::{Records, Uuid};

use crate::connection::{Connection, PeerError, malformed, refuse};

/// Errors after which the same is asked again a moment later: a slice is not granted yet, or the group has moved on.
const AGAIN: [ErrorCode; 5] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedInstanceId,
    ErrorCode::UnstableOffsetCommit,
    ErrorCode::StaleMemberEpoch,
];

/// When a heartbeat that led to nothing is repeated.
const BEAT_AGAIN: Duration = Duration::from_millis(100);

/// What batches may become when they are decompressed.
const DECOMPRESS: DecompressLimits = DecompressLimits::of_size(128 << 20);

/// What a member was told in answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Told {
    /// To go on as it is.
    GoOn,
    /// The partition is its own from now on.
    Take,
    /// Others wait for the partition: it is to finish and commit what it is at, and then to [give it up](Member::give_up).
    GiveUp,
    /// It was too late, and the group went on without it. Its next heartbeat joins anew; what it has not committed comes
    /// again, to whoever has the partition now.
    Expelled,
}

/// A member that reads partition 0 of a topic.
#[derive(Debug)]
pub struct Member {
    connection: Connection,
    group: String,
    topic: String,
    topic_id: Uuid,
    id: String,
    epoch: i32,
    /// When the next heartbeat is due.
    due: Instant,
    /// Whether the partition is its own.
    holds: bool,
    /// Whether it was told to give it up.
    yields: bool,
    /// Whether it has told the broker what it holds.
    told: bool,
    /// Where it reads on.
    position: Option<i64>,
    /// Behind what was worked off.
    done: Option<i64>,
    committed: Option<i64>,
}

impl Member {
    /// Connects and does not join yet; the first [`Self::beat`] does.
    pub fn connect(address: &str, group: &str, topic: &str, id: &str) -> Result<Self, PeerError> {
        let mut connection = Connection::open(address, id)?;
        Ok(Self {
            topic_id: connection.topic_id(topic)?,
            connection,
            group: group.into(),
            topic: topic.into(),
            id: id.into(),
            epoch: 0,
            due: Instant::now(),
            holds: false,
            yields: false,
            told: false,
            position: None,
            done: None,
            committed: None,
        })
    }

    /// When the next heartbeat is due, as the broker wishes; it keeps the member's session.
    pub fn due(&self) -> Instant {
        self.due
    }

    /// Whether it holds the partition, and was not told to give it up.
    pub fn may_read(&self) -> bool {
        self.holds && !self.yields
    }

    /// Whether it was told to give the partition up, and has not done so yet.
    pub fn is_to_give_up(&self) -> bool {
        self.yields
    }

    /// Whether it reads on from a position; not so before its first read of a partition that it was given.
    pub fn has_begun(&self) -> bool {
        self.position.is_some()
    }

    /// A heartbeat: says what it holds if that is news, and takes what it is told.
    pub fn beat(&mut self) -> Result<Told, PeerError> {
        let joins = self.epoch == 0;
        let owned = || consumer_group_heartbeat::TopicPartitions {
            topic_id: self.topic_id,
            partitions: vec![0],
        };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![self.topic.clone()]),
            topic_partitions: (joins || !self.told).then(|| self.holds.then(owned).into_iter().collect()),
            ..Default::default()
        };
        // If the answer is lost, so may be an assignment: the broker repeats it to who says what it holds.
        self.told = false;
        self.due = Instant::now() + BEAT_AGAIN;
        let answer = self.connection.call(1, &request)?;
        match ErrorCode::from_i16(answer.error_code) {
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) if !joins => {
                self.epoch = 0;
                self.lose();
                return Ok(Told::Expelled);
            }
            Some(code) if code.is_retriable() => return Ok(Told::GoOn),
            _ => refuse("a heartbeat", answer.error_code)?,
        }
        self.epoch = answer.member_epoch;
        self.due =
            Instant::now() + Duration::from_millis(answer.heartbeat_interval_ms.max(0).unsigned_abs().into());
        self.told = true;
        let had = self.holds;
        if let Some(assignment) = answer.assignment {
            let holds = !assignment.topic_partitions.is_empty();
            self.yields = had && !holds;
            if holds && !had {
                // Where it begins, it asks for anew.
                self.holds = true;
                self.told = false;
            }
        }
        Ok(match (had, self.yields) {
            (_, true) => Told::GiveUp,
            (false, false) if self.holds => Told::Take,
            _ => Told::GoOn,
        })
    }

    /// Gives the partition up; the next heartbeat, which is due at once, says so.
    pub fn give_up(&mut self) {
        self.lose();
        self.told = false;
    }

    fn lose(&mut self) {
        (self.holds, self.yields) = (false, false);
        (self.position, self.done, self.committed) = (None, None, None);
        self.due = Instant::now();
    }

    /// Leaves the group.
    pub fn leave(mut self) -> Result<(), PeerError> {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: -1,
            ..Default::default()
        };
        let answer = self.connection.call(1, &request)?;
        refuse("leaving", answer.error_code)
    }

    /// Reads what is there for it, at most about so many bytes, and waits so long for the first of it: offset and record are
    /// handed to `each`, and what that gives is returned. Nothing if it may not read, or is not told yet where to begin.
    pub fn read<T>(
        &mut self,
        bytes_max: i32,
        wait: Duration,
        each: impl FnMut(i64, &Record<'_>) -> Option<T>,
    ) -> Result<Vec<T>, PeerError> {
        if !self.may_read() {
            return Ok(Vec::new());
        }
        let position = match self.position {
            Some(position) => position,
            None => match self.locate()? {
                Some(position) => position,
                None => return Ok(Vec::new()),
            },
        };
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: bytes_max,
            session_epoch: -1,
            topics: vec![fetch::FetchTopic {
                topic: self.topic.clone(),
                partitions: vec![fetch::FetchPartition {
                    fetch_offset: position,
                    partition_max_bytes: bytes_max,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer = self.connection.call(12, &request)?;
        let found = answer.responses.into_iter().flat_map(|topic| topic.partitions);
        let Some(found) = found.last() else {
            return Ok(Vec::new());
        };
        match ErrorCode::from_i16(found.error_code) {
            // The slice was taken away: the committed offset says where to go on.
            Some(ErrorCode::OffsetOutOfRange) => {
                self.position = None;
                return Ok(Vec::new());
            }
            Some(code) if code.is_retriable() => return Ok(Vec::new()),
            _ => refuse("a fetch", found.error_code)?,
        }
        let batches = found.records.map(Records::into_bytes).unwrap_or_default();
        let (came, next) = take(&batches, position, each)?;
        self.position = Some(next);
        Ok(came)
    }

    /// Seeks back to a record that it has read, as an application does that retries it. The next read begins there.
    pub fn seek(&mut self, offset: i64) {
        self.position = self.position.and(Some(offset));
    }

    /// The record at this offset, and those before it, are worked off.
    pub fn done(&mut self, offset: i64) {
        // Without a position it has lost the partition since, and the record is somebody else's.
        if self.position.is_some() {
            self.done = Some(offset + 1);
        }
    }

    /// Whether everything that was worked off is committed.
    pub fn is_committed(&self) -> bool {
        self.done.is_none() || self.done == self.committed
    }

    /// Commits behind what was worked off, if that is news. The position, if the group has taken it; else it is to be tried
    /// again after a heartbeat.
    pub fn commit(&mut self) -> Result<Option<i64>, PeerError> {
        let Some(position) = self.done.filter(|_| !self.is_committed()) else {
            return Ok(None);
        };
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.id.clone(),
            topics: vec![offset_commit::OffsetCommitRequestTopic {
                name: self.topic.clone(),
                partitions: vec![offset_commit::OffsetCommitRequestPartition {
                    partition_index: 0,
                    committed_offset: position,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer = self.connection.call(9, &request)?;
        let codes = answer.topics.iter().flat_map(|topic| &topic.partitions);
        let code = codes.map(|one| one.error_code).max().unwrap_or_default();
        if is_for_later(code) {
            return Ok(None);
        }
        refuse("a commit", code)?;
        self.committed = Some(position);
        Ok(self.committed)
    }

    /// Asks where to begin; nothing if that is not known yet.
    fn locate(&mut self) -> Result<Option<i64>, PeerError> {
        let request = OffsetFetchRequest {
            groups: vec![offset_fetch::OffsetFetchRequestGroup {
                group_id: self.group.clone(),
                member_id: Some(self.id.clone()),
                member_epoch: self.epoch,
                topics: Some(vec![offset_fetch::OffsetFetchRequestTopics {
                    name: self.topic.clone(),
                    partition_indexes: vec![0],
                    ..Default::default()
                }]),
            }],
            require_stable: true,
            ..Default::default()
        };
        let answer = self.connection.call(9, &request)?;
        let group = answer.groups.first();
        let found = group.and_then(|group| group.topics.first()?.partitions.first());
        let of_group = group.map_or(0, |group| group.error_code);
        let code = found.map_or(of_group, |found| found.error_code.max(of_group));
        if is_for_later(code) {
            return Ok(None);
        }
        refuse("asking for the committed offset", code)?;
        let offset = found.map_or(-1, |found| found.committed_offset);
        // Without a commit it begins with the log, which in a tool's topic is whole.
        self.position = Some(offset.max(0));
        (self.done, self.committed) = (None, (offset >= 0).then_some(offset));
        Ok(self.position)
    }
}

fn is_for_later(code: i16) -> bool {
    ErrorCode::from_i16(code).is_some_and(|code| AGAIN.contains(&code))
}

/// What `each` makes of the records from `position` on, and where to read on.
pub(crate) fn take<T>(
    batches: &[u8],
    position: i64,
    mut each: impl FnMut(i64, &Record<'_>) -> Option<T>,
) -> Result<(Vec<T>, i64), PeerError> {
    let (mut came, mut next) = (Vec::new(), position);
    for found in BatchIter::new(batches) {
        let (at, header) = found.map_err(|error| malformed("a batch", &error))?;
        let batch = batches.get(at..at + header.size()).unwrap_or_default();
        let set = records(batch, &DECOMPRESS).map_err(|error| malformed("a batch", &error))?;
        for record in &set {
            let record = record.map_err(|error| malformed("a record", &error))?;
            let offset = set.offset_of(&record);
            // A batch is answered whole, also to who asks for its middle.
            if offset >= position {
                came.extend(each(offset, &record));
            }
        }
        next = header.next_offset();
    }
    Ok((came, next))
}
