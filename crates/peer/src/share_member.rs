//! A member of a share group (KIP-932) that reads one topic from a single broker.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anabranch_wire::ErrorCode;
use anabranch_wire::batch::Record;
use anabranch_wire::msg::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use anabranch_wire::msg::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic};
use anabranch_wire::msg::*;
use anabranch_wire::prim::Uuid;

use crate::connection::{Connection, PeerError, refuse};
use crate::member::take;

const GROUP_RESOURCE: i8 = 32;

/// The acquire mode in which a response has no more records than were asked for.
const RECORD_LIMIT: i8 = 1;

/// The epochs with which a member joins or opens its session, and leaves or closes it.
const FIRST: i32 = 0;
const LAST: i32 = -1;

/// How long a fetch waits for records, and the pause between the heartbeats of a member without partitions.
const WAIT: Duration = Duration::from_millis(100);

/// Heartbeats within which a member must get partitions.
const JOIN_ATTEMPTS: usize = 600;

/// A record that a member holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// 1 for its first delivery.
    pub delivery_count: i16,
}

/// What a member says of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// It is finished.
    Accept = 1,
    /// It is to be delivered again.
    Release = 2,
}

impl Connection {
    /// Changes settings of a group.
    pub fn configure_group(&mut self, group: &str, settings: &[(&str, &str)]) -> Result<(), PeerError> {
        let configs = settings.iter().map(|(name, value)| AlterableConfig {
            name: (*name).to_owned(),
            config_operation: 0,
            value: Some((*value).to_owned()),
        });
        let resource = AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: group.to_owned(),
            configs: configs.collect(),
        };
        let response = self.call(
            1,
            &IncrementalAlterConfigsRequest {
                resources: vec![resource],
                validate_only: false,
            },
        )?;
        response
            .responses
            .iter()
            .try_for_each(|one| refuse("configuring a group", one.error_code))
    }
}

/// A member with one connection. After an error its next request opens a new session.
#[derive(Debug)]
pub struct ShareMember {
    connection: Connection,
    group: String,
    topic: String,
    id: String,
    member_epoch: i32,
    session_epoch: i32,
    heartbeat_due: Instant,
    topic_id: Uuid,
    partitions: Vec<i32>,
    takes_whole_batches: bool,
}

impl ShareMember {
    /// Joins, and waits for partitions. `number` tells the members of a group apart.
    pub fn join(address: &str, group: &str, topic: &str, number: u32) -> Result<Self, PeerError> {
        let mut member = Self {
            connection: Connection::open(address, &format!("member-{number}"))?,
            group: group.to_owned(),
            topic: topic.to_owned(),
            // Kafka takes the id for a UUID in Base64.
            id: format!("member-{number:014}A"),
            member_epoch: FIRST,
            session_epoch: FIRST,
            heartbeat_due: Instant::now(),
            topic_id: Uuid::default(),
            partitions: Vec::new(),
            takes_whole_batches: false,
        };
        // A new Kafka cluster starts its coordinator only when it is asked for one.
        member.connection.call(
            3,
            &FindCoordinatorRequest {
                key: group.to_owned(),
                ..Default::default()
            },
        )?;
        for _ in 0..JOIN_ATTEMPTS {
            member.heartbeat()?;
            if !member.partitions.is_empty() {
                return Ok(member);
            }
            std::thread::sleep(WAIT);
        }
        Err(PeerError::Refused {
            what: "waiting for partitions",
            code: ErrorCode::RequestTimedOut.code(),
        })
    }

    fn heartbeat(&mut self) -> Result<(), PeerError> {
        use ErrorCode::{
            CoordinatorLoadInProgress, CoordinatorNotAvailable, FencedMemberEpoch, NotCoordinator,
            UnknownMemberId,
        };
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.member_epoch,
            rack_id: None,
            subscribed_topic_names: (self.member_epoch == FIRST).then(|| vec![self.topic.clone()]),
        };
        let response = self.connection.call(1, &request)?;
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None) => self.member_epoch = response.member_epoch,
            Some(FencedMemberEpoch | UnknownMemberId) => self.member_epoch = FIRST,
            Some(CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator) => {}
            _ => refuse("a heartbeat of a share group", response.error_code)?,
        }
        self.heartbeat_due =
            Instant::now() + Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if let Some(topic) = response
            .assignment
            .and_then(|mut assignment| assignment.topic_partitions.pop())
        {
            (self.topic_id, self.partitions) = (topic.topic_id, topic.partitions);
        }
        Ok(())
    }

    /// Acknowledges records in the order of their delivery, and visits up to `records_max` new ones. Returns whether the
    /// broker has confirmed all acknowledgements.
    pub fn poll(
        &mut self,
        acknowledged: &[(Acquired, Acknowledgement)],
        records_max: i32,
        mut visit: impl FnMut(Acquired, &Record<'_>),
    ) -> Result<bool, PeerError> {
        if Instant::now() >= self.heartbeat_due {
            self.heartbeat().inspect_err(|_| self.session_epoch = FIRST)?;
        }
        if self.session_epoch == FIRST && !acknowledged.is_empty() {
            self.fetch(&[], 0)?;
        }
        let (response, mut is_confirmed) = (self.fetch(acknowledged, records_max)?, true);
        for one in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            is_confirmed &= one.acknowledge_error_code == 0;
            if one.error_code != ErrorCode::NotLeaderOrFollower.code() {
                refuse("fetching a partition for a share group", one.error_code)?;
            }
            let mut ranges = one.acquired_records.iter().peekable();
            take(&one.records.into_bytes(), 0, |offset, record| {
                while ranges.next_if(|range| range.last_offset < offset).is_some() {}
                let delivery_count = ranges
                    .peek()
                    .filter(|range| range.first_offset <= offset)?
                    .delivery_count;
                visit(
                    Acquired {
                        partition: one.partition_index,
                        offset,
                        delivery_count,
                    },
                    record,
                );
                Some(())
            })?;
        }
        Ok(is_confirmed)
    }

    fn fetch(
        &mut self,
        acknowledged: &[(Acquired, Acknowledgement)],
        records_max: i32,
    ) -> Result<ShareFetchResponse, PeerError> {
        let mut ranges = BTreeMap::from_iter(self.partitions.iter().map(|index| (*index, Vec::new())));
        for run in acknowledged
            .chunk_by(|a, b| (a.0.partition, a.0.offset + 1, a.1) == (b.0.partition, b.0.offset, b.1))
        {
            let (first, kind) = run[0];
            ranges
                .entry(first.partition)
                .or_default()
                .push(AcknowledgementBatch {
                    first_offset: first.offset,
                    last_offset: run[run.len() - 1].0.offset,
                    acknowledge_types: vec![kind as i8],
                });
        }
        let partitions = ranges
            .into_iter()
            .map(|(partition_index, acknowledgement_batches)| FetchPartition {
                partition_index,
                acknowledgement_batches,
            });
        let request = ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: std::mem::replace(&mut self.session_epoch, FIRST),
            max_wait_ms: WAIT.as_millis() as i32,
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_records: records_max,
            batch_size: records_max,
            share_acquire_mode: if self.takes_whole_batches { 0 } else { RECORD_LIMIT },
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
            }],
            ..Default::default()
        };
        let response = self.connection.call(2, &request)?;
        refuse("fetching for a share group", response.error_code)?;
        self.session_epoch = request.share_session_epoch + 1;
        Ok(response)
    }

    /// Lets a response have more records than were asked for, up to the end of a batch. Kafka is faster that way.
    pub fn take_whole_batches(&mut self) {
        self.takes_whole_batches = true;
    }

    /// Closes the session, which releases the member's records, those of lost responses too.
    pub fn release_all(&mut self) -> Result<(), PeerError> {
        if self.session_epoch == FIRST {
            self.fetch(&[], 0)?;
        }
        self.session_epoch = FIRST;
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: LAST,
            ..Default::default()
        };
        refuse(
            "closing a share session",
            self.connection.call(2, &request)?.error_code,
        )
    }

    /// Releases its records, and leaves the group.
    pub fn leave(mut self) -> Result<(), PeerError> {
        self.release_all()?;
        self.member_epoch = LAST;
        self.heartbeat()
    }
}
