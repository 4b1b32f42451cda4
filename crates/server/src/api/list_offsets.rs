//! ListOffsets and OffsetForLeaderEpoch: offsets by time, by name, by leader epoch.
//!
//! Neither request says at which offset its client is. One that reads a slice of a partition gets the earliest and the latest
//! offset in the numbers of that slice ([`Numbering`]), and no leader epoch: its position has none. The offset of a time is
//! always one in the log, so that a seek to it moves the whole group.
//!
//! The replica id is not looked at: there are no followers, and some clients leave it at 0.

use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::{Caller, Numbering, OffsetLookup};
use anabranch_core::ids::{LogId, Now, Offset, TopicId};
use anabranch_core::log::{LeaderEpochs, Log};
use anabranch_engine::fetch::check_leader_epoch;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopic, ListOffsetsTopicResponse,
};
use anabranch_wire::msg::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopic, OffsetForLeaderTopicResult,
};
use anabranch_wire::msg::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

use super::check_partitions;
use super::groups::caller;
use crate::api::dispatch::Call;
use crate::broker::{Broker, Core};
use crate::net::connection::{Close, Pending};

/// First version with leader epochs.
const EPOCHS: i16 = 4;

/// The end of the log, as far as it can be read.
const LATEST: i64 = -1;
/// The first offset that exists.
const EARLIEST: i64 = -2;
/// The record with the largest timestamp, from version 7 on (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// The first offset on local disk, from version 8 on (KIP-405): here the same as the first.
const EARLIEST_LOCAL: i64 = -4;
/// The end of what was moved to other storage, from version 9 on (KIP-1005): here nothing ever is.
const LATEST_TIERED: i64 = -5;

/// The first offset that waits to be moved there, from version 11 on (KIP-1023).
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The offset and the timestamp that Kafka has listed, by partition.
type Listed = std::collections::BTreeMap<(String, i32), Result<(Offset, i64), ErrorCode>>;

/// An answer, or what must be looked up to give it.
enum Place {
    Known(Result<Spot, ErrorCode>),
    /// The first record at or after a time.
    Time(i64, Range),
    /// The first record that has the largest timestamp.
    Newest(Range),
}

/// What exists of a log and is visible, and how its offsets are told.
struct Range {
    key: (TopicId, i32),
    log: LogId,
    start: Offset,
    end: Offset,
    epochs: LeaderEpochs,
    numbering: Numbering,
}

/// An offset, with its timestamp if that was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Spot {
    offset: Offset,
    timestamp: i64,
    leader_epoch: i32,
}

/// What is answered where no record is found.
const NOWHERE: Spot = Spot {
    offset: -1,
    timestamp: -1,
    leader_epoch: -1,
};

pub(crate) fn handle(call: Call<'_>, request: ListOffsetsRequest) -> Result<Pending, Close> {
    serve(call, request, None)
}

/// In upstream mode `listed` has what Kafka found for each time, and the partitions whose bounds it did not report.
pub(crate) fn serve(
    call: Call<'_>,
    request: ListOffsetsRequest,
    listed: Option<&Listed>,
) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let version = call.version();
    let caller = caller(&call);
    let read_committed = request.isolation_level == super::fetch::READ_COMMITTED;
    let places: Vec<Vec<(i32, Place)>> = call.broker.with(|core| {
        let now = core.group_clock.now(call.broker.clock.now());
        let partitions = |topic: &ListOffsetsTopic| {
            topic
                .partitions
                .iter()
                .map(|one| {
                    let found = listed.and_then(|all| all.get(&(topic.name.clone(), one.partition_index)));
                    let place = match found {
                        Some(Err(error)) => Place::Known(Err(*error)),
                        _ => place(core, now, &caller, &topic.name, one, (version, read_committed)),
                    };
                    let place = match (place, found) {
                        (Place::Time(_, range) | Place::Newest(range), Some(&Ok((offset, timestamp)))) => {
                            core.engine.time_found(&caller, range.key, offset);
                            Place::Known(Ok(Spot {
                                offset,
                                timestamp,
                                ..NOWHERE
                            }))
                        }
                        // The request names the partition twice.
                        (Place::Time(..) | Place::Newest(_), _) if listed.is_some() => {
                            Place::Known(Err(ErrorCode::InvalidRequest))
                        }
                        (place, _) => place,
                    };
                    (one.partition_index, place)
                })
                .collect()
        };
        request.topics.iter().map(partitions).collect()
    });
    let names: Vec<String> = request.topics.into_iter().map(|topic| topic.name).collect();
    if places
        .iter()
        .flatten()
        .all(|(_, place)| matches!(place, Place::Known(_)))
    {
        // A former owner of a shard must not report the bounds of a slice.
        let is_of_slice = |(_, place): &(i32, Place)| match place {
            Place::Known(Ok(spot)) => SliceOffset::from_wire(spot.offset)
                .and_then(SliceOffset::slice)
                .is_some(),
            _ => false,
        };
        let needs_lease = listed.is_some() && places.iter().flatten().any(is_of_slice);
        let after = needs_lease.then(|| call.broker.with(|core| core.node().state_lsn()));
        return call.after(
            &response(call.broker, &caller, version, names, places),
            after.unwrap_or_default(),
        );
    }
    // Lookups by time may have to read, and perhaps to decompress.
    let broker = Arc::clone(call.broker);
    call.on_thread(move || response(&broker, &caller, version, names, places))
}

/// A partition's log, with the name of the partition for the coordinator.
fn log_of<'a>(core: &'a Core, topic: &str, partition: i32) -> Result<(&'a Log, (TopicId, i32)), ErrorCode> {
    let topic = core.node().topic_by_name(topic);
    let found = topic.and_then(|topic| {
        let log = core.node().log(topic.log(partition)?)?;
        Some((log, (topic.id, partition)))
    });
    found.ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn place(
    core: &mut Core,
    now: Now,
    caller: &Caller,
    topic: &str,
    one: &ListOffsetsPartition,
    (version, read_committed): (i16, bool),
) -> Place {
    match range(core, caller, topic, one, read_committed) {
        Ok(range) => {
            let lookup = match one.timestamp {
                LATEST => return range.known(core.engine.list_end(now, caller, range.key, range.end)),
                EARLIEST | EARLIEST_LOCAL => OffsetLookup::Start(range.numbering.first(range.start)),
                _ => OffsetLookup::Time,
            };
            core.engine.offset_listed(caller, range.key, lookup);
            range.place(one.timestamp, version)
        }
        Err(error) => Place::Known(Err(error)),
    }
}

fn range(
    core: &Core,
    caller: &Caller,
    topic: &str,
    one: &ListOffsetsPartition,
    read_committed: bool,
) -> Result<Range, ErrorCode> {
    let (log, key) = log_of(core, topic, one.partition_index)?;
    let numbering = core.node().groups().numbering(caller, key)?;
    let epochs = match numbering.is_plain() {
        true => {
            check_leader_epoch(log, one.current_leader_epoch)?;
            log.leader_epochs().clone()
        }
        false => LeaderEpochs::NONE,
    };
    Ok(Range {
        key,
        log: log.id(),
        start: log.start(),
        end: match read_committed || !numbering.is_plain() {
            true => log.last_stable_offset(),
            false => log.high_watermark(),
        },
        epochs,
        numbering,
    })
}

impl Range {
    fn known(&self, offset: Offset) -> Place {
        Place::Known(Ok(Spot {
            offset,
            timestamp: -1,
            leader_epoch: self.epochs.at(offset),
        }))
    }

    /// Finds any place but the end.
    fn place(self, timestamp: i64, version: i16) -> Place {
        match timestamp {
            EARLIEST => self.known(self.numbering.first(self.start)),
            MAX_TIMESTAMP if version >= 7 => Place::Newest(self),
            EARLIEST_LOCAL if version >= 8 => self.known(self.numbering.first(self.start)),
            LATEST_TIERED if version >= 9 => Place::Known(Ok(NOWHERE)),
            EARLIEST_PENDING_UPLOAD if version >= 11 => Place::Known(Ok(NOWHERE)),
            ..0 => Place::Known(Err(ErrorCode::UnsupportedVersion)),
            timestamp => Place::Time(timestamp, self),
        }
    }

    /// What was found, as it is told.
    fn told(&self, spot: Option<Spot>) -> Spot {
        spot.map_or(NOWHERE, |spot| Spot {
            leader_epoch: self.epochs.at(spot.offset),
            ..spot
        })
    }
}

fn response(
    broker: &Broker,
    caller: &Caller,
    version: i16,
    names: Vec<String>,
    places: Vec<Vec<(i32, Place)>>,
) -> ListOffsetsResponse {
    let partition = |(partition_index, place): (i32, Place)| match find(broker, caller, place) {
        Ok(spot) => ListOffsetsPartitionResponse {
            partition_index,
            timestamp: spot.timestamp,
            offset: spot.offset,
            leader_epoch: if version >= EPOCHS { spot.leader_epoch } else { -1 },
            ..Default::default()
        },
        Err(error) => ListOffsetsPartitionResponse {
            partition_index,
            error_code: broker.code(error),
            ..Default::default()
        },
    };
    let topic = |(name, places): (String, Vec<(i32, Place)>)| ListOffsetsTopicResponse {
        name,
        partitions: places.into_iter().map(partition).collect(),
    };
    let topics = names.into_iter().zip(places).map(topic).collect();
    ListOffsetsResponse {
        topics,
        ..Default::default()
    }
}

fn find(broker: &Broker, caller: &Caller, place: Place) -> Result<Spot, ErrorCode> {
    let unreadable = |error: anabranch_store::ReadError| {
        tracing::error!(%error, "cannot look up an offset by time");
        ErrorCode::KafkaStorageError
    };
    let (timestamp, range) = match place {
        Place::Known(known) => return known,
        Place::Time(timestamp, range) => (Some(timestamp), range),
        Place::Newest(range) => (None, range),
    };
    let offsets = range.start..range.end;
    let found = broker.backend.find_by_time(range.log, timestamp, offsets);
    let found = found.map_err(unreadable)?;
    if let Some((offset, _)) = found {
        broker.with(|core| core.engine.time_found(caller, range.key, offset));
    }
    Ok(range.told(found.map(|(offset, timestamp)| Spot {
        offset,
        timestamp,
        leader_epoch: -1,
    })))
}

pub(crate) fn for_leader_epoch(
    call: Call<'_>,
    request: OffsetForLeaderEpochRequest,
) -> Result<Pending, Close> {
    check_partitions(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let caller = caller(&call);
    let topics = call.broker.with(|core| {
        let partition = |topic: &str, one: &OffsetForLeaderPartition| {
            let end = end_of_epoch(core, &caller, topic, one);
            end.unwrap_or_else(|error| EpochEndOffset {
                error_code: call.code(error),
                partition: one.partition,
                ..Default::default()
            })
        };
        let topic = |topic: OffsetForLeaderTopic| OffsetForLeaderTopicResult {
            partitions: topic
                .partitions
                .iter()
                .map(|one| partition(&topic.topic, one))
                .collect(),
            topic: topic.topic,
        };
        request.topics.into_iter().map(topic).collect()
    });
    call.now(&OffsetForLeaderEpochResponse {
        topics,
        ..Default::default()
    })
}

/// The largest epoch that is not above the one asked for, and where it ends: the present one ends at the log's end.
/// Never less than what a client has been shown, or it would believe that the log was cut (KIP-320). So while the partition
/// is divided for any group, the answer is the end of the log in the largest slice, and epochs are not compared.
///
/// A restore has cut the log, so a reader of log offsets gets the true end of an earlier epoch.
fn end_of_epoch(
    core: &Core,
    caller: &Caller,
    topic: &str,
    one: &OffsetForLeaderPartition,
) -> Result<EpochEndOffset, ErrorCode> {
    let (log, key) = log_of(core, topic, one.partition)?;
    if let Some((leader_epoch, end_offset)) = log.end_of_earlier_epoch(one.leader_epoch)
        && core.node().groups().numbering(caller, key)?.is_plain()
    {
        check_leader_epoch(log, one.current_leader_epoch)?;
        return Ok(EpochEndOffset {
            partition: one.partition,
            leader_epoch,
            end_offset,
            ..Default::default()
        });
    }
    let end = log.high_watermark();
    let end_offset = match core.node().groups().largest_slice(key) {
        Some(slice) => SliceOffset::new(Some(slice), end).map_or(end, SliceOffset::to_wire),
        None => {
            check_leader_epoch(log, one.current_leader_epoch)?;
            if one.leader_epoch < log.leader_epoch() {
                return Ok(EpochEndOffset {
                    partition: one.partition,
                    ..Default::default()
                });
            }
            end
        }
    };
    Ok(EpochEndOffset {
        partition: one.partition,
        leader_epoch: log.leader_epoch(),
        end_offset,
        ..Default::default()
    })
}
