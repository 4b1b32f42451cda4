//! The partitions of the model Kafka: records, leaders and their epochs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;

use anabranch_core::cursor::Cursor;
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_engine::slices::{Source, SourceError};
use anabranch_store::ReadError;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchHeader, patch};
use anabranch_wire::msg::fetch::{FetchPartition, FetchableTopicResponse, PartitionData};
use anabranch_wire::msg::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use anabranch_wire::msg::offset_for_leader_epoch::{EpochEndOffset, OffsetForLeaderTopicResult};
use anabranch_wire::msg::*;
use anabranch_wire::prim::Records;
use bytes::Bytes;

use super::{Commit, DIRECTORY, Kafka, Ticket, code, is_internal, named, partition, topic};
use crate::broker::upstream::{Step, lock};
use crate::message::Tp;
use crate::run::Ctx;
use crate::sights::Sight;

const EARLIEST: i64 = -2;
const LEADERLESS_MS_MAX: u64 = 3_000;

struct Batch {
    offsets: Range<Offset>,
    epoch: i32,
    /// Without the epoch, as clients of a node get it.
    bytes: Bytes,
}

#[derive(Default)]
struct Log {
    start: Offset,
    /// Deleted ones stay.
    batches: Vec<Batch>,
    epoch: i32,
    leaderless_until_ms: u64,
}

struct Parked {
    until_us: u64,
    request: FetchRequest,
    ticket: Ticket,
}

#[derive(Default)]
pub(crate) struct Logs {
    all: BTreeMap<Tp, Log>,
    parked: Vec<Parked>,
}

impl Logs {
    pub(crate) fn offsets(&self, tp: Tp) -> Range<Offset> {
        self.all.get(&tp).map_or(0..0, |log| {
            log.start..log.batches.last().map_or(0, |batch| batch.offsets.end)
        })
    }

    pub(crate) fn epoch(&self, tp: Tp) -> i32 {
        self.all.get(&tp).map_or(0, |log| log.epoch)
    }

    /// Returns the batches from the one that has `from` on.
    fn batches(&self, tp: Tp, from: Offset) -> &[Batch] {
        let all = self.all.get(&tp).map_or(&[][..], |log| &log.batches);
        &all[all.partition_point(|batch| batch.offsets.end <= from)..]
    }

    /// Returns the latest epoch with records that is not above `epoch`, and the offset after it (KIP-320).
    fn epoch_end(&self, tp: Tp, epoch: i32) -> (i32, Offset) {
        let last = self.batches(tp, 0).iter().rfind(|batch| batch.epoch <= epoch);
        last.map_or((epoch, 0), |batch| (batch.epoch, batch.offsets.end))
    }

    /// Returns where a consumer resumes that checks leader epochs and has `auto.offset.reset=earliest`.
    pub(crate) fn resume_at(&self, tp: Tp, commit: &Commit) -> Offset {
        match commit.leader_epoch {
            ..0 if commit.offset > self.offsets(tp).end => self.offsets(tp).start,
            ..0 => commit.offset,
            epoch => commit.offset.min(self.epoch_end(tp, epoch).1),
        }
    }

    /// Checks that a partition has a leader, and that it has this epoch unless that is -1.
    pub(super) fn check_leader(&self, ctx: &Ctx<'_>, tp: Tp, epoch: i32) -> Result<Tp, ErrorCode> {
        match self.all.get(&tp) {
            Some(log) if ctx.world.elapsed_ms() < log.leaderless_until_ms => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(log) if (0..log.epoch).contains(&epoch) => Err(ErrorCode::FencedLeaderEpoch),
            _ => Ok(tp),
        }
    }

    /// Starts a clean election in some partitions, outside the deployment's own topics.
    pub(crate) fn lose_leaders(&mut self, ctx: &mut Ctx<'_>, is_takeover: bool) {
        for (tp, log) in &mut self.all {
            if !is_internal(tp.0) && ctx.world.rng.percent(50) {
                log.leaderless_until_ms =
                    ctx.world.elapsed_ms() + ctx.world.rng.between(1, LEADERLESS_MS_MAX);
                log.epoch += 1;
                let mut groups = ctx.oracle.replay.groups().groups().values();
                if is_takeover
                    && groups.any(|group| matches!(group.cursors.get(tp), Some(Cursor::Divided(_))))
                {
                    ctx.saw(Sight::TakeoverAwaitedLeader);
                }
            }
        }
    }

    /// Elects a leader that lacks the batch at `offset` and all later ones. Returns the first lost offset.
    pub(crate) fn truncate(&mut self, tp: Tp, offset: Offset) -> Offset {
        let log = self.all.entry(tp).or_default();
        log.batches.retain(|batch| batch.offsets.end <= offset);
        log.epoch += 1;
        self.offsets(tp).end
    }

    /// Moves a log's start, as DeleteRecords and retention do, and returns it. No node is told.
    pub(super) fn delete_below(&mut self, tp: Tp, offset: Offset) -> Offset {
        let start = offset.clamp(self.offsets(tp).start, self.offsets(tp).end);
        self.all.entry(tp).or_default().start = start;
        start
    }

    /// Gives an empty log an end, without records.
    pub(crate) fn skip_to(&mut self, tp: Tp, end: Offset) {
        self.all.entry(tp).or_default().batches.push(Batch {
            offsets: 0..end,
            epoch: 0,
            bytes: Bytes::new(),
        });
    }

    /// Returns the batch that has an offset.
    pub(crate) fn batch_at(&self, tp: Tp, offset: Offset) -> Option<Bytes> {
        Some(self.batches(tp, offset).first()?.bytes.clone())
    }

    /// Stores a batch, and returns it with its offset.
    pub(crate) fn append(&mut self, ctx: &mut Ctx<'_>, tp: Tp, batch: &[u8]) -> Bytes {
        let (first, mut bytes) = (self.offsets(tp).end, batch.to_vec());
        patch(&mut bytes, first, -1);
        let header = BatchHeader::parse(&bytes).expect("producers send whole batches");
        let (log, bytes) = (self.all.entry(tp).or_default(), Bytes::from(bytes));
        log.batches.push(Batch {
            offsets: first..header.next_offset(),
            epoch: log.epoch,
            bytes: bytes.clone(),
        });
        // Standbys lag by their whole wait, which saves most of a run's events.
        if !is_internal(tp.0) || tp == DIRECTORY {
            self.serve_parked(ctx, Some(tp.0));
        }
        bytes
    }

    /// Handles a Fetch, without a session.
    pub(super) fn fetch(&mut self, ctx: &mut Ctx<'_>, request: FetchRequest, ticket: Ticket) {
        let (response, wait_us) = (
            self.read(ctx, &request),
            u64::from(request.max_wait_ms.unsigned_abs()) * 1_000,
        );
        let mut found = response.responses.iter().flat_map(|topic| &topic.partitions);
        if wait_us == 0
            || request.min_bytes == 0
            || found.any(|one| one.error_code != 0 || one.records.is_some())
        {
            return ticket.respond(&response, ctx);
        }
        self.parked.push(Parked {
            until_us: ctx.world.now_us() + wait_us,
            request,
            ticket,
        });
        Step::Expire.after_us(ctx.world, wait_us);
    }

    /// Responds to the fetches whose time is over, or that read a topic that has grown.
    pub(crate) fn serve_parked(&mut self, ctx: &mut Ctx<'_>, grown: Option<TopicId>) {
        let is_due = |one: &mut Parked| {
            one.until_us <= ctx.world.now_us()
                || one
                    .request
                    .topics
                    .iter()
                    .any(|topic| Some(TopicId(topic.topic_id)) == grown)
        };
        for due in Vec::from_iter(self.parked.extract_if(.., is_due)) {
            due.ticket.respond(&self.read(ctx, &due.request), ctx);
        }
    }

    fn read(&self, ctx: &mut Ctx<'_>, request: &FetchRequest) -> FetchResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let found = self.read_partition(ctx, TopicId(topic.topic_id), one);
                PartitionData {
                    partition_index: one.partition,
                    error_code: code(&found),
                    ..found.unwrap_or_default()
                }
            });
            FetchableTopicResponse {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }
        });
        FetchResponse {
            responses: topics.collect(),
            ..Default::default()
        }
    }

    fn read_partition(
        &self,
        ctx: &mut Ctx<'_>,
        id: TopicId,
        asked: &FetchPartition,
    ) -> Result<PartitionData, ErrorCode> {
        let tp = partition(topic(ctx, "", id), asked.partition).or(Err(ErrorCode::UnknownTopicId))?;
        let Range { start, end } = self.offsets(self.check_leader(ctx, tp, asked.current_leader_epoch)?);
        if !(start..=end).contains(&asked.fetch_offset) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let mut bytes = Vec::new();
        for batch in self
            .batches(tp, asked.fetch_offset)
            .iter()
            .take(1 + ctx.world.rng.index(100))
        {
            let at = bytes.len();
            if at > 0 && at + batch.bytes.len() > asked.partition_max_bytes as usize {
                break;
            }
            bytes.extend_from_slice(&batch.bytes);
            patch(&mut bytes[at..], batch.offsets.start, batch.epoch);
        }
        Ok(PartitionData {
            log_start_offset: start,
            last_stable_offset: end,
            high_watermark: end,
            records: (!bytes.is_empty()).then(|| Records::new(vec![bytes.into()])),
            ..Default::default()
        })
    }

    pub(super) fn list_offsets(&self, ctx: &Ctx<'_>, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let tp = named(ctx, &topic.name, one.partition_index)
                    .and_then(|tp| self.check_leader(ctx, tp, -1));
                let Range { start, end } = self.offsets(tp.unwrap_or_default());
                ListOffsetsPartitionResponse {
                    partition_index: one.partition_index,
                    error_code: code(&tp),
                    timestamp: -1,
                    offset: if one.timestamp == EARLIEST { start } else { end },
                    leader_epoch: self.epoch(tp.unwrap_or_default()),
                }
            });
            ListOffsetsTopicResponse {
                partitions: partitions.collect(),
                name: topic.name,
            }
        });
        ListOffsetsResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }

    pub(super) fn epoch_ends(
        &self,
        ctx: &Ctx<'_>,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let tp = named(ctx, &topic.topic, one.partition)
                    .and_then(|tp| self.check_leader(ctx, tp, one.current_leader_epoch));
                let (leader_epoch, end_offset) = self.epoch_end(tp.unwrap_or_default(), one.leader_epoch);
                EpochEndOffset {
                    error_code: code(&tp),
                    partition: one.partition,
                    leader_epoch,
                    end_offset,
                }
            });
            OffsetForLeaderTopicResult {
                partitions: partitions.collect(),
                topic: topic.topic,
            }
        });
        OffsetForLeaderEpochResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

/// Reads from Kafka in no time, for a count or a recall. It fails if the records are deleted or lost.
pub(crate) struct WaitingReader<'a> {
    pub(crate) kafka: &'a Mutex<Kafka>,
    pub(crate) logs: &'a anabranch_upstream::logs::Logs,
    pub(crate) node: &'a Node,
}

impl Source for WaitingReader<'_> {
    fn read(
        &self,
        log: LogId,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, SourceError> {
        let Some(found) = self.node.log(log).filter(|_| from < upto) else {
            return Ok(Vec::new());
        };
        let (kafka, tp) = (&lock(self.kafka).logs, (found.topic(), found.partition()));
        let epoch = self.logs.leader_epoch_at(log, 0);
        if from < kafka.offsets(tp).start || epoch.is_none_or(|epoch| kafka.epoch_end(tp, epoch).1 < upto) {
            return Err(SourceError::Read(ReadError::Io {
                file: log.to_string().into(),
                source: std::io::Error::other(format!("the record at offset {from} in Kafka did not arrive")),
            }));
        }
        let mut bytes = 0;
        let read = kafka.batches(tp, from).iter().take_while(|batch| {
            bytes += batch.bytes.len();
            batch.offsets.end <= upto && bytes <= bytes_max.max(batch.bytes.len())
        });
        Ok(read.map(|batch| batch.bytes.clone()).collect())
    }

    fn bytes_between(&self, log: LogId, from: Offset, upto: Offset) -> u64 {
        self.logs.waiting().bytes_between(log, from, upto)
    }

    fn may_wait(&self) -> bool {
        true
    }
}
