//! A model of a Kafka cluster. Nodes speak Kafka's protocol to it, and the model's clients their own messages.

mod classic;
mod consumers;
mod groups;
mod journals;
mod logs;

use anabranch_core::ids::TopicId;
use anabranch_core::log::BatchFacts;
use anabranch_upstream::Failure;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::batch::BatchHeader;
use anabranch_wire::msg::*;
use anabranch_wire::prim::{Message, Reader, Writer};
use bytes::{Buf, Bytes};
use tokio::sync::oneshot;

pub(super) use groups::Commit;
pub(super) use logs::WaitingReader;

use super::{SHARDS, Step};
use crate::message::{self, Answer, Place, Tp};
use crate::oracle::moves;
use crate::oracle::replay::Entry;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::World;

pub(super) const NODES_GROUP: &str = "_anabranch.simulated.nodes";
pub(super) const STATE_TOPIC: &str = "_anabranch.simulated.state";
const STATE_ID: TopicId = TopicId([1; 16]);

pub(super) const TIMED_OUT: Failure = Failure::Rejected(ErrorCode::RequestTimedOut);

pub(super) type Response = Result<Bytes, Failure>;
pub(super) type Reply = oneshot::Sender<Response>;

pub(super) fn latency_us(world: &mut World) -> u64 {
    if world.rng.percent(3) {
        world.rng.between(5_000, 150_000)
    } else {
        world.rng.between(200, 4_000)
    }
}

/// Where the response to a request goes.
#[derive(Debug)]
pub(super) struct Ticket {
    pub(super) version: i16,
    pub(super) reply: Reply,
}

impl Ticket {
    pub(super) fn respond(self, response: &impl Message, ctx: &mut Ctx<'_>) {
        let mut writer = Writer::new();
        response
            .encode(&mut writer, self.version)
            .expect("the response fits its version");
        let (mut body, delay_us) = (writer.finish(), latency_us(ctx.world));
        Step::Respond(self.reply, Ok(body.copy_to_bytes(body.len()))).after_us(ctx.world, delay_us);
    }
}

macro_rules! requests {
    ($($key:ident($message:ty)),* $(,)?) => {
        /// A request of a node.
        #[derive(Debug)]
        pub(super) enum Request {
            $($key($message)),*
        }

        impl Request {
            pub(super) fn decode(key: ApiKey, version: i16, body: Bytes) -> Self {
                let decoded = match key {
                    $(ApiKey::$key => Message::decode(&mut Reader::new(body), version).map(Self::$key),)*
                    _ => panic!("the model Kafka does not serve {key:?}"),
                };
                decoded.expect("a node sends valid requests")
            }
        }
    };
}

requests! {
    Metadata(MetadataRequest),
    DescribeConfigs(DescribeConfigsRequest),
    Produce(ProduceRequest),
    Fetch(FetchRequest),
    ListOffsets(ListOffsetsRequest),
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest),
    DeleteRecords(DeleteRecordsRequest),
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    DescribeGroups(DescribeGroupsRequest),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest),
    OffsetCommit(OffsetCommitRequest),
    OffsetFetch(OffsetFetchRequest),
}

impl Request {
    pub(super) fn group(&self) -> Option<&str> {
        Some(match self {
            Self::JoinGroup(request) => &request.group_id,
            Self::SyncGroup(request) => &request.group_id,
            Self::Heartbeat(request) => &request.group_id,
            Self::LeaveGroup(request) => &request.group_id,
            Self::DescribeGroups(request) => &request.groups[0],
            Self::ConsumerGroupHeartbeat(request) => &request.group_id,
            Self::ConsumerGroupDescribe(request) => &request.group_ids[0],
            Self::OffsetCommit(request) => &request.group_id,
            Self::OffsetFetch(request) => &request.group_id,
            _ => return None,
        })
    }

    /// Returns whether the placeholder joins the moving group, or any member leaves it.
    pub(super) fn changes_movers(&self) -> bool {
        match self {
            Self::ConsumerGroupHeartbeat(request) => request.member_epoch < 0,
            Self::JoinGroup(request) => request.group_id == moves::GROUP && request.protocols.len() == 1,
            Self::LeaveGroup(request) => request.group_id == moves::GROUP,
            _ => false,
        }
    }

    pub(super) fn is_of_state(&self) -> bool {
        match self {
            Self::Fetch(request) => request.topics.iter().any(|topic| topic.topic_id == STATE_ID.0),
            other => matches!(other, Self::Produce(_) | Self::DeleteRecords(_)),
        }
    }
}

/// A topic of the cluster.
struct Topic<'a> {
    name: &'a str,
    id: TopicId,
    partitions: i32,
}

/// Finds a topic by its name or its id. One of the administrator exists once its creation counts in the journal.
fn topic<'a>(ctx: &'a Ctx<'_>, name: &str, id: TopicId) -> Option<Topic<'a>> {
    let fixed = [
        (STATE_TOPIC, STATE_ID, SHARDS.into()),
        (moves::TOPIC, moves::PARTITION.0, 1),
    ];
    let created = ctx
        .oracle
        .replay
        .node()
        .topics()
        .map(|topic| (topic.name.as_str(), topic.id, topic.partitions()));
    let (name, id, partitions) = fixed
        .into_iter()
        .chain(created)
        .find(|one| one.0 == name || one.1 == id)?;
    Some(Topic { name, id, partitions })
}

fn partition(topic: Option<Topic<'_>>, index: i32) -> Result<Tp, ErrorCode> {
    let topic = topic.filter(|topic| index < topic.partitions);
    Ok((topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.id, index))
}

fn named(ctx: &Ctx<'_>, name: &str, index: i32) -> Result<Tp, ErrorCode> {
    partition(topic(ctx, name, TopicId::default()), index)
}

fn code<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.code())
}

#[derive(Default)]
pub(crate) struct Kafka {
    pub(super) logs: logs::Logs,
    pub(super) groups: groups::Groups,
    pub(super) journals: journals::Journals,
}

impl Kafka {
    /// Handles a request of a node.
    pub(super) fn serve(&mut self, ctx: &mut Ctx<'_>, request: Request, ticket: Ticket) {
        match request {
            Request::Metadata(request) => ticket.respond(&describe(ctx, request), ctx),
            Request::DescribeConfigs(request) => {
                let results =
                    request
                        .resources
                        .into_iter()
                        .map(|one| describe_configs::DescribeConfigsResult {
                            resource_name: one.resource_name,
                            ..Default::default()
                        });
                ticket.respond(
                    &DescribeConfigsResponse {
                        results: results.collect(),
                        ..Default::default()
                    },
                    ctx,
                );
            }
            Request::Produce(request) => ticket.respond(&self.append_state(ctx, request), ctx),
            Request::Fetch(request) => self.logs.fetch(ctx, request, ticket),
            Request::ListOffsets(request) => ticket.respond(&self.logs.list_offsets(ctx, request), ctx),
            Request::OffsetForLeaderEpoch(request) => {
                ticket.respond(&self.logs.epoch_ends(ctx, request), ctx);
            }
            Request::DeleteRecords(request) => {
                ctx.saw(Sight::StateTrimmed);
                let one = &request.topics[0].partitions[0];
                self.logs
                    .delete_below((STATE_ID, one.partition_index), one.offset);
                let topic = delete_records::DeleteRecordsTopicResult {
                    name: STATE_TOPIC.to_owned(),
                    partitions: vec![Default::default()],
                };
                ticket.respond(
                    &DeleteRecordsResponse {
                        topics: vec![topic],
                        ..Default::default()
                    },
                    ctx,
                );
            }
            Request::JoinGroup(request) => self.groups.join(ctx, &request, ticket),
            Request::SyncGroup(request) => self.groups.sync(ctx, request, ticket),
            Request::Heartbeat(request) => ticket.respond(&self.groups.heartbeat(ctx, &request), ctx),
            Request::LeaveGroup(request) => ticket.respond(&self.groups.leave(ctx, &request), ctx),
            Request::DescribeGroups(request) => {
                ticket.respond(&self.groups.describe(&request.groups[0]), ctx);
            }
            Request::ConsumerGroupHeartbeat(request) => {
                ticket.respond(&self.groups.consumer_heartbeat(ctx, &request), ctx);
            }
            Request::ConsumerGroupDescribe(_) => ticket.respond(&self.groups.consumers.describe(), ctx),
            Request::OffsetCommit(request) => {
                ticket.respond(&self.groups.commit(ctx, &self.logs, request), ctx);
            }
            Request::OffsetFetch(request) => ticket.respond(&self.groups.offsets(ctx, request), ctx),
        }
    }

    /// Stores a record in the state topic, whoever sends it.
    fn append_state(&mut self, ctx: &mut Ctx<'_>, mut request: ProduceRequest) -> ProduceResponse {
        let data = request.topic_data[0].partition_data.remove(0);
        let (tp, batch) = (
            (STATE_ID, data.index),
            data.records.unwrap_or_default().into_bytes(),
        );
        let base_offset = self.logs.offsets(tp).end;
        self.logs.append(ctx, tp, &batch);
        self.journals.stored(ctx, data.index as u16, base_offset, &batch);
        let partition_responses = vec![produce::PartitionProduceResponse {
            base_offset,
            ..Default::default()
        }];
        ProduceResponse {
            responses: vec![produce::TopicProduceResponse {
                partition_responses,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// Handles a request that a client sends to Kafka. Returns `None` for one that goes to a node.
    pub(super) fn serve_client(
        &mut self,
        ctx: &mut Ctx<'_>,
        request: &message::Request,
        is_producer: bool,
    ) -> Option<Answer> {
        use message::Request::{DeleteRecords, Metadata, OffsetDelete, Produce};
        let answer = match request {
            Metadata if is_producer => Ok(crate::broker::handle::metadata(ctx.oracle.replay.node())),
            Produce {
                place,
                partition,
                batch,
            } => self.produce(ctx, place, *partition, batch),
            DeleteRecords { tp, offset } => self.logs.check_leader(ctx, *tp, -1).map(|tp| {
                let start = self
                    .logs
                    .delete_below(tp, if *offset < 0 { i64::MAX } else { *offset });
                ctx.oracle.log_start.allow(tp, start);
                ctx.saw(Sight::RecordsDeleted);
                Answer::Done {
                    low_watermark: Some(start),
                }
            }),
            OffsetDelete {
                group,
                topic,
                partitions,
            } => named(ctx, topic, partitions[0]).map(|tp| {
                self.groups.delete(&(group.clone(), tp));
                Answer::Done { low_watermark: None }
            }),
            _ => return None,
        };
        Some(answer.unwrap_or_else(Answer::Refused))
    }

    fn produce(
        &mut self,
        ctx: &mut Ctx<'_>,
        place: &Place,
        index: i32,
        batch: &[u8],
    ) -> Result<Answer, ErrorCode> {
        let topic = ctx.oracle.replay.node().find_topic(place.as_ref())?;
        let log = topic.log(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let tp = self.logs.check_leader(ctx, (topic.id, index), -1)?;
        let (before, batch) = (self.logs.offsets(tp), self.logs.append(ctx, tp, batch));
        let header = BatchHeader::parse(&batch).expect("the model's producers send whole batches");
        self.journals.show(
            ctx,
            vec![Entry::Batch(log, before.end, BatchFacts::from(&header), batch)],
        );
        Ok(Answer::Produced {
            topic: tp.0,
            base_offset: before.end,
            log_start: before.start,
        })
    }
}

fn describe(ctx: &Ctx<'_>, request: MetadataRequest) -> MetadataResponse {
    let topics = request.topics.into_iter().flatten().map(|asked| {
        let found = topic(
            ctx,
            asked.name.as_deref().unwrap_or_default(),
            TopicId(asked.topic_id),
        );
        let mut described = metadata::MetadataResponseTopic::default();
        if let Some(topic) = found {
            (described.name, described.topic_id) = (Some(topic.name.to_owned()), topic.id.0);
            described
                .partitions
                .extend(
                    (0..topic.partitions).map(|partition_index| metadata::MetadataResponsePartition {
                        partition_index,
                        ..Default::default()
                    }),
                );
        } else {
            (described.name, described.error_code) = (asked.name, ErrorCode::UnknownTopicOrPartition.code());
        }
        described
    });
    MetadataResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}
