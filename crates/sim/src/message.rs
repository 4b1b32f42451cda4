//! What clients ask and brokers answer, as values. The bytes of the protocol have their own tests; here the meaning
//! counts. Record batches alone are bytes, as they are stored.

use anabranch_core::group::{
    CommitAnswer, CommitPartition, ConsumerHeartbeat, ConsumerHeartbeatAnswer, FetchAnswer, Heartbeat,
    JoinAnswer, JoinGroup, LeaveAnswer, LeaveGroup, OffsetCommit, OffsetFetch, SyncAnswer, SyncGroup,
};
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::meta::Resource;
use anabranch_core::node::{CreateTopic, ProducerId, QueueOrder};
use anabranch_core::txn::Protocol;
/// How a producer names a topic: by name up to version 12 of Produce, by id later.
pub use anabranch_engine::fetch::Place;
use anabranch_wire::ErrorCode;
use bytes::Bytes;

/// A partition of a topic's one incarnation.
pub type Tp = (TopicId, i32);

/// A topic as Metadata shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSeen {
    /// Name.
    pub name: String,
    /// Identity.
    pub id: TopicId,
    /// Partition count.
    pub partitions: i32,
}

/// One partition of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Want {
    /// The partition.
    pub tp: Tp,
    /// From where.
    pub offset: Offset,
}

/// What a fetch got of one partition.
#[derive(Clone, Debug)]
pub struct Got {
    /// The partition.
    pub tp: Tp,
    /// From where it was asked for.
    pub asked: Offset,
    /// What went wrong, if so.
    pub error: ErrorCode,
    /// First offset that exists; -1 with an error.
    pub start: Offset,
    /// First offset that is not visible; -1 with an error.
    pub high_watermark: Offset,
    /// Whole batches.
    pub batches: Vec<Bytes>,
}

/// Which offset ListOffsets asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edge {
    /// The first that exists.
    Earliest,
    /// The first that is not visible yet.
    Latest,
    /// The first that was sent so many milliseconds after the start of the run, or later.
    Time(u64),
}

/// A request of a transactional producer.
#[derive(Clone, Debug)]
pub struct TxnRequest {
    /// The transactional id.
    pub id: String,
    /// The producer id and epoch.
    pub producer: ProducerId,
    /// The protocol that its version implies.
    pub protocol: Protocol,
    /// The number of its connection; a newer one has a larger number.
    pub connection: u64,
    /// What it asks for.
    pub action: TxnAction,
}

/// What a transactional producer asks for. Partitions are those of the output topic.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each is Kafka's request of a like name")]
pub enum TxnAction {
    Init { timeout_ms: i32 },
    AddPartition(i32),
    AddGroup(String),
    Produce(i32, Bytes),
    CommitOffsets(OffsetCommit),
    End { is_commit: bool },
}

/// A request.
#[derive(Clone, Debug)]
#[expect(
    missing_docs,
    reason = "the fields are those of Kafka's requests of the same name"
)]
pub enum Request {
    Metadata,
    InitProducerId,
    Produce {
        place: Place,
        partition: i32,
        batch: Bytes,
    },
    Fetch {
        wants: Vec<Want>,
        wait_ms: u64,
        bytes_max: usize,
    },
    ListOffsets {
        tp: Tp,
        edge: Edge,
    },
    Join(JoinGroup),
    Sync(SyncGroup),
    Heartbeat(Heartbeat),
    Leave(LeaveGroup),
    ConsumerHeartbeat(ConsumerHeartbeat),
    OffsetCommit(OffsetCommit),
    OffsetFetch(OffsetFetch),
    /// With `require_stable`.
    StableOffsetFetch(OffsetFetch),
    Txn(Box<TxnRequest>),
    /// Of the output topic. The response is the offset to read on from.
    FetchCommitted {
        partition: i32,
        offset: Offset,
        bytes_max: usize,
    },
    OffsetDelete {
        group: String,
        topic: String,
        partitions: Vec<i32>,
    },
    CreateTopic(CreateTopic),
    DeleteTopic {
        name: String,
    },
    CreatePartitions {
        name: String,
        count: i32,
    },
    DeleteRecords {
        tp: Tp,
        offset: Offset,
    },
    OrderQueues {
        topic: String,
        order: QueueOrder,
    },
    AlterConfig {
        resource: Resource,
        key: &'static str,
        value: Option<String>,
    },
}

impl Request {
    /// Returns the group whose coordinator handles it.
    pub fn group(&self) -> Option<&str> {
        Some(match self {
            Self::Join(request) => &request.group_id,
            Self::Sync(request) => &request.group_id,
            Self::Heartbeat(request) => &request.group_id,
            Self::Leave(request) => &request.group_id,
            Self::ConsumerHeartbeat(request) => &request.group_id,
            Self::OffsetCommit(request) => &request.group_id,
            Self::OffsetFetch(request) | Self::StableOffsetFetch(request) => &request.group_id,
            Self::OffsetDelete { group, .. } => group,
            _ => return None,
        })
    }

    /// The gist of it, for the trace.
    pub fn brief(&self) -> String {
        let what = match self {
            Self::Fetch { wants, .. } => {
                let one = |want: &Want| format!("{}@{}", want.tp.1, want.offset);
                wants.iter().map(one).collect::<Vec<_>>().join(", ")
            }
            Self::OffsetCommit(commit) => {
                let all = commit.topics.iter().flat_map(|(_, partitions)| partitions);
                let one = |of: &CommitPartition| format!("{}@{}", of.partition, of.offset);
                let offsets = all.map(one).collect::<Vec<_>>().join(", ");
                format!(
                    "{} epoch {}: {offsets}",
                    commit.member_id, commit.generation_or_epoch
                )
            }
            Self::Produce { partition, .. } => partition.to_string(),
            Self::Txn(request) => match &request.action {
                TxnAction::Produce(partition, _) => format!("{:?} Produce({partition})", request.producer),
                TxnAction::CommitOffsets(commit) => Self::OffsetCommit(commit.clone()).brief(),
                action => format!("{:?} {action:?}", request.producer),
            },
            _ => return self.name().to_owned(),
        };
        format!("{} {what}", self.name())
    }

    /// Kafka's name of it.
    fn name(&self) -> &'static str {
        match self {
            Self::Metadata => "Metadata",
            Self::InitProducerId => "InitProducerId",
            Self::Produce { .. } => "Produce",
            Self::Fetch { .. } | Self::FetchCommitted { .. } => "Fetch",
            Self::ListOffsets { .. } => "ListOffsets",
            Self::Join(_) => "JoinGroup",
            Self::Sync(_) => "SyncGroup",
            Self::Heartbeat(_) => "Heartbeat",
            Self::Leave(_) => "LeaveGroup",
            Self::ConsumerHeartbeat(_) => "ConsumerGroupHeartbeat",
            Self::OffsetCommit(_) => "OffsetCommit",
            Self::OffsetFetch(_) | Self::StableOffsetFetch(_) => "OffsetFetch",
            Self::Txn(_) => "in a transaction:",
            Self::OffsetDelete { .. } => "OffsetDelete",
            Self::CreateTopic(_) => "CreateTopics",
            Self::DeleteTopic { .. } => "DeleteTopics",
            Self::CreatePartitions { .. } => "CreatePartitions",
            Self::DeleteRecords { .. } => "DeleteRecords",
            // An order of the administration API.
            Self::OrderQueues { .. } => "OrderQueues",
            Self::AlterConfig { .. } => "IncrementalAlterConfigs",
        }
    }
}

/// An answer.
#[derive(Clone, Debug)]
#[expect(
    missing_docs,
    reason = "the fields are those of Kafka's answers of the same name"
)]
pub enum Answer {
    Metadata(Vec<TopicSeen>),
    InitProducerId {
        id: i64,
        epoch: i16,
    },
    /// The topic's id is told in any case, for the oracles.
    Produced {
        topic: TopicId,
        base_offset: Offset,
        log_start: Offset,
    },
    Fetched(Vec<Got>),
    Offset {
        offset: Offset,
    },
    Joined(JoinAnswer),
    /// With the ids of the topics that the assignment may name.
    Synced(SyncAnswer, Vec<(String, TopicId)>),
    Heartbeat(ErrorCode),
    Left(LeaveAnswer),
    ConsumerHeartbeat(ConsumerHeartbeatAnswer),
    Committed(CommitAnswer),
    Offsets(FetchAnswer),
    /// A change is made; of a deletion of records, the low watermark.
    Done {
        low_watermark: Option<Offset>,
    },
    /// The request as a whole was refused.
    Refused(ErrorCode),
}

impl Answer {
    /// The gist of it, for the trace.
    pub fn brief(&self) -> String {
        match self {
            Self::Metadata(topics) => format!("{} topics", topics.len()),
            Self::Fetched(all) => {
                let one = |got: &Got| {
                    format!(
                        "{}@{}:{}b {:?}",
                        got.tp.1,
                        got.asked,
                        got.batches.len(),
                        got.error
                    )
                };
                all.iter().map(one).collect::<Vec<_>>().join(", ")
            }
            Self::Joined(answer) => {
                format!(
                    "joined {:?} as {} at {}",
                    answer.error, answer.member_id, answer.generation_id
                )
            }
            Self::Synced(answer, _) => format!("synced {:?}", answer.error),
            other => format!("{other:?}"),
        }
    }
}
