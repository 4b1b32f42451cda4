//! StreamsGroupHeartbeat: membership of Kafka Streams in the streams protocol (KIP-1071), as of Kafka 4.4.
//!
//! Version 1 widens the acceptable recovery lag, and lets the broker ask for a description of the topology.

use crate::prim::Message;

/// Joins with epoch 0 and the topology, leaves with a negative epoch. A field that is null has not changed.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 88, versions(0..=1), flexible(0..))]
pub struct StreamsGroupHeartbeatRequest {
    pub group_id: String,
    pub member_id: String,
    pub member_epoch: i32,
    pub endpoint_information_epoch: i32,
    #[kafka(nullable, default = null)]
    pub instance_id: Option<String>,
    #[kafka(nullable, default = null)]
    pub rack_id: Option<String>,
    #[kafka(default = -1)]
    pub rebalance_timeout_ms: i32,
    #[kafka(nullable, default = null)]
    pub topology: Option<Topology>,
    #[kafka(nullable, default = null)]
    pub active_tasks: Option<Vec<TaskIds>>,
    #[kafka(nullable, default = null)]
    pub standby_tasks: Option<Vec<TaskIds>>,
    #[kafka(nullable, default = null)]
    pub warmup_tasks: Option<Vec<TaskIds>>,
    #[kafka(nullable, default = null)]
    pub process_id: Option<String>,
    #[kafka(nullable, default = null)]
    pub user_endpoint: Option<Endpoint>,
    #[kafka(nullable, default = null)]
    pub client_tags: Option<Vec<KeyValue>>,
    #[kafka(nullable, default = null)]
    pub task_offsets: Option<Vec<TaskOffset>>,
    #[kafka(nullable, default = null)]
    pub task_end_offsets: Option<Vec<TaskOffset>>,
    pub shutdown_application: bool,
}

impl StreamsGroupHeartbeatRequest {
    /// Returns the parts of the topology; none if the request has no topology.
    pub fn subtopologies(&self) -> impl Iterator<Item = &Subtopology> {
        self.topology.iter().flat_map(|topology| &topology.subtopologies)
    }
}

/// Value of [`StreamsGroupHeartbeatRequest::topology`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Topology {
    pub epoch: i32,
    pub subtopologies: Vec<Subtopology>,
}

/// Element of [`Topology::subtopologies`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Subtopology {
    pub subtopology_id: String,
    pub source_topics: Vec<String>,
    pub source_topic_regex: Vec<String>,
    pub state_changelog_topics: Vec<TopicInfo>,
    pub repartition_sink_topics: Vec<String>,
    pub repartition_source_topics: Vec<TopicInfo>,
    pub copartition_groups: Vec<CopartitionGroup>,
}

impl Subtopology {
    /// Returns the topics that Kafka creates if they are missing.
    pub fn internal_topics(&self) -> impl Iterator<Item = &String> {
        let changelogs = self.state_changelog_topics.iter();
        changelogs
            .chain(&self.repartition_source_topics)
            .map(|topic| &topic.name)
    }

    /// Returns all topics that it names.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let named = self.source_topics.iter().chain(&self.repartition_sink_topics);
        named.chain(self.internal_topics())
    }
}

/// Element of [`Subtopology::copartition_groups`]: indexes into the lists of the same names.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct CopartitionGroup {
    pub source_topics: Vec<i16>,
    pub source_topic_regex: Vec<i16>,
    pub repartition_source_topics: Vec<i16>,
}

/// An internal topic, with what it is to be created with.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicInfo {
    pub name: String,
    pub partitions: i32,
    pub replication_factor: i16,
    pub topic_configs: Vec<KeyValue>,
}

/// A client's tag, or a topic's setting.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct KeyValue {
    pub key: String,
    pub value: String,
}

/// Where an instance takes interactive queries.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

/// The sum of a task's changelog offsets.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TaskOffset {
    pub subtopology_id: String,
    pub partition: i32,
    pub offset: i64,
}

/// Tasks of one subtopology.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TaskIds {
    pub subtopology_id: String,
    pub partitions: Vec<i32>,
}

/// The member's epoch and tasks.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 88, versions(0..=1), flexible(0..))]
pub struct StreamsGroupHeartbeatResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
    pub member_id: String,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// Unlike in Kafka's schema it is ignorable, since a node passes version 0 on to a client of version 1.
    #[kafka(versions(..=0), ignorable)]
    pub acceptable_recovery_lag_legacy: i32,
    pub task_offset_interval_ms: i32,
    #[kafka(versions(1..), default = -1, ignorable)]
    pub acceptable_recovery_lag: i64,
    #[kafka(nullable)]
    pub status: Option<Vec<Status>>,
    #[kafka(nullable, default = null)]
    pub active_tasks: Option<Vec<TaskIds>>,
    #[kafka(nullable, default = null)]
    pub standby_tasks: Option<Vec<TaskIds>>,
    #[kafka(nullable, default = null)]
    pub warmup_tasks: Option<Vec<TaskIds>>,
    #[kafka(versions(1..))]
    pub topology_description_required: bool,
    pub endpoint_information_epoch: i32,
    #[kafka(nullable, default = null)]
    pub partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
}

/// Element of [`StreamsGroupHeartbeatResponse::status`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Status {
    pub status_code: i8,
    pub status_detail: String,
}

/// Element of [`StreamsGroupHeartbeatResponse::partitions_by_user_endpoint`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct EndpointToPartitions {
    pub user_endpoint: Endpoint,
    pub active_partitions: Vec<TopicPartition>,
    pub standby_partitions: Vec<TopicPartition>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopicPartition {
    pub topic: String,
    pub partitions: Vec<i32>,
}
