//! A model of a Kafka cluster. Nodes speak Kafka's protocol to it, and the model's clients their own messages.

mod classic;
mod consumers;
mod directory;
mod groups;
mod journals;
mod logs;
mod shards;
mod topics;

use anabranch_core::ids::TopicId;
use anabranch_core::log::BatchFacts;
use anabranch_core::node::Options;
use anabranch_upstream::Failure;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::batch::{BatchHeader, DecompressLimits, records};
use anabranch_wire::msg::*;
use anabranch_wire::prim::{Message, Reader, Writer};
use bytes::{Buf, Bytes};
use tokio::sync::oneshot;

pub(super) use directory::{FIRST_JOURNAL, Table, Transfer};
pub(super) use groups::Commit;
use journals::show;
pub(super) use journals::show_commands;
pub(super) use logs::WaitingReader;
pub(super) use shards::{Appended, Change, Subject};
use topics::{DIRECTORY, SHARDS_TOPIC, is_internal, named, partition};
pub(super) use topics::{STATE_TOPIC, administer, topic};

use super::Step;
use crate::message::{self, Answer, Place, Tp};
use crate::oracle::moves;
use crate::oracle::replay::Entry;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::World;

pub(super) const NODES_GROUP: &str = "_anabranch.simulated.nodes";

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
    CreateTopics(CreateTopicsRequest),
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
            Self::Fetch(request) => request
                .topics
                .iter()
                .any(|one| is_internal(TopicId(one.topic_id))),
            other => matches!(other, Self::Produce(_) | Self::DeleteRecords(_)),
        }
    }

    pub(super) fn writes_directory(&self) -> bool {
        let Self::Produce(request) = self else {
            return false;
        };
        let mut topics = request.topic_data.iter();
        topics.any(|one| (TopicId(one.topic_id), one.partition_data[0].index) == DIRECTORY)
    }

    pub(super) fn reads_directory(&self) -> bool {
        let Self::Fetch(request) = self else { return false };
        let mut topics = request.topics.iter();
        topics.any(|one| (TopicId(one.topic_id), one.partitions[0].partition) == DIRECTORY)
    }
}

fn code<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.code())
}

#[derive(Default)]
pub(crate) struct Kafka {
    pub(super) logs: logs::Logs,
    pub(super) groups: groups::Groups,
    pub(super) journals: journals::Journals,
    /// Only in the default layout.
    pub(super) shards: Option<shards::Shards>,
    /// The deployment's topics that no node has created yet.
    absent: Vec<&'static str>,
}

impl Kafka {
    /// Creates the Kafka of a new deployment in the default layout, whose engines have these options.
    pub(super) fn with_directory(options: Options) -> Self {
        Self {
            shards: Some(shards::Shards::new(options)),
            absent: vec![STATE_TOPIC, SHARDS_TOPIC],
            ..Self::default()
        }
    }

    /// Handles a request of a node.
    pub(super) fn serve(&mut self, ctx: &mut Ctx<'_>, request: Request, ticket: Ticket) {
        match request {
            Request::Metadata(request) => ticket.respond(&topics::describe(ctx, request, &self.absent), ctx),
            Request::CreateTopics(request) => {
                self.absent
                    .retain(|name| request.validate_only || *name != request.topics[0].name);
                ticket.respond(&CreateTopicsResponse::default(), ctx);
            }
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
            Request::Produce(request) => self.append(ctx, request, ticket),
            Request::Fetch(request) => self.logs.fetch(ctx, request, ticket),
            Request::ListOffsets(request) => ticket.respond(&self.logs.list_offsets(ctx, request), ctx),
            Request::OffsetForLeaderEpoch(request) => {
                ticket.respond(&self.logs.epoch_ends(ctx, request), ctx);
            }
            Request::DeleteRecords(request) => {
                let (name, one) = (&request.topics[0].name, &request.topics[0].partitions[0]);
                let tp = named(ctx, name, one.partition_index).expect("a node trims its own topics");
                ctx.saw(if tp == DIRECTORY {
                    Sight::DirectoryTrimmed
                } else {
                    Sight::StateTrimmed
                });
                self.logs.delete_below(tp, one.offset);
                let topic = delete_records::DeleteRecordsTopicResult {
                    name: name.clone(),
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

    /// Stores a batch of a node, whether or not that node is an owner.
    fn append(&mut self, ctx: &mut Ctx<'_>, mut request: ProduceRequest, ticket: Ticket) {
        let mut sent = request.topic_data.remove(0);
        let data = sent.partition_data.remove(0);
        let tp = partition(topic(ctx, &sent.name, TopicId(sent.topic_id)), data.index);
        let tp = tp.expect("a node writes only to topics that are never deleted");
        let (base_offset, batch) = (
            self.logs.offsets(tp).end,
            data.records.unwrap_or_default().into_bytes(),
        );
        let partition_responses = vec![produce::PartitionProduceResponse {
            base_offset,
            ..Default::default()
        }];
        let response = ProduceResponse {
            responses: vec![produce::TopicProduceResponse {
                partition_responses,
                ..Default::default()
            }],
            ..Default::default()
        };
        ticket.respond(&response, ctx);
        self.logs.append(ctx, tp, &batch);
        if is_internal(tp.0) {
            let set =
                records(&batch, &DecompressLimits::of_size(1 << 20)).expect("a node writes valid batches");
            for record in (&set).into_iter().flatten() {
                self.state_stored(ctx, tp, base_offset, record.value.unwrap_or_default());
            }
        }
    }

    /// Shows the oracles what a record in one of the deployment's topics has made durable.
    fn state_stored(&mut self, ctx: &mut Ctx<'_>, tp: Tp, offset: i64, record: &[u8]) {
        if let Some(shards) = self.shards.as_mut().filter(|_| tp == DIRECTORY) {
            return shards.directory_stored(ctx, record);
        }
        let Some((term, entries)) = self.journals.stored(ctx, tp.1 as u16, offset, record) else {
            return;
        };
        match &mut self.shards {
            Some(shards) => entries
                .into_iter()
                .for_each(|entry| shards.stored(ctx, term, entry)),
            None => show(
                ctx,
                entries
                    .into_iter()
                    .filter(|_| term.journal == 0)
                    .map(Entry::State),
            ),
        }
    }

    /// Handles a request that a client sends to Kafka. Returns `None` for one that goes to a node.
    ///
    /// On fixed shards topics change in the engine of shard 0, and Kafka follows its journal. In the default layout
    /// they change here, and the nodes find out.
    pub(super) fn serve_client(
        &mut self,
        ctx: &mut Ctx<'_>,
        request: &message::Request,
        is_producer: bool,
    ) -> Option<Answer> {
        use message::Request::{DeleteRecords, Metadata, OffsetDelete, Produce};
        let has_topics = self.shards.is_some();
        let answer = match request {
            Metadata if is_producer || has_topics => {
                Ok(crate::broker::handle::metadata(ctx.oracle.replay.node()))
            }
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
                let node = ctx.oracle.replay.node();
                let log = node.topic_by_id(tp.0).and_then(|topic| topic.log(tp.1));
                if let Some(Ok((commands, _))) = log
                    .filter(|_| has_topics)
                    .map(|log| node.delete_records(log, start))
                {
                    show_commands(ctx, &commands);
                }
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
            other if has_topics => administer(ctx, other)?
                .map(|()| Answer::Done { low_watermark: None })
                .map_err(|refused| refused.code()),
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
        show(
            ctx,
            [Entry::Batch(log, before.end, BatchFacts::from(&header), batch)],
        );
        Ok(Answer::Produced {
            topic: tp.0,
            base_offset: before.end,
            log_start: before.start,
        })
    }
}
