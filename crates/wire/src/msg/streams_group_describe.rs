//! StreamsGroupDescribe: describing groups of the streams protocol (KIP-1071), as of Kafka 4.4.
//!
//! Version 1 adds the description of the topology, and the assignor's name.

use super::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use super::streams_group_topology_description_update::TopologyDescription;
use crate::prim::Message;

/// The groups to describe.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 89, versions(0..=1), flexible(0..))]
pub struct StreamsGroupDescribeRequest {
    pub group_ids: Vec<String>,
    pub include_authorized_operations: bool,
    #[kafka(versions(1..))]
    pub include_topology_description: bool,
}

/// State, topology, members and tasks of each group.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 89, versions(0..=1), flexible(0..))]
pub struct StreamsGroupDescribeResponse {
    pub throttle_time_ms: i32,
    pub groups: Vec<DescribedGroup>,
}

/// Element of [`StreamsGroupDescribeResponse::groups`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribedGroup {
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
    pub group_id: String,
    pub group_state: String,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    #[kafka(nullable, default = null)]
    pub topology: Option<Topology>,
    pub members: Vec<Member>,
    #[kafka(default = i32::MIN)]
    pub authorized_operations: i32,
    #[kafka(versions(1..), nullable, default = null)]
    pub topology_description: Option<TopologyDescription>,
    #[kafka(versions(1..))]
    pub topology_description_status: i8,
    #[kafka(versions(1..), nullable, default = null, ignorable)]
    pub assignor_name: Option<String>,
}

impl DescribedGroup {
    /// Returns all topics that its topology names.
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        let subtopologies = self
            .topology
            .iter()
            .flat_map(|all| all.subtopologies.iter().flatten());
        subtopologies.flat_map(|part| {
            let changelogs = part.state_changelog_topics.iter();
            let internal = changelogs.chain(&part.repartition_source_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        })
    }
}

/// Value of [`DescribedGroup::topology`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Topology {
    pub epoch: i32,
    #[kafka(nullable, default = null)]
    pub subtopologies: Option<Vec<Subtopology>>,
}

/// Element of [`Topology::subtopologies`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Subtopology {
    pub subtopology_id: String,
    pub source_topics: Vec<String>,
    pub repartition_sink_topics: Vec<String>,
    pub state_changelog_topics: Vec<TopicInfo>,
    pub repartition_source_topics: Vec<TopicInfo>,
}

/// Element of [`DescribedGroup::members`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Member {
    pub member_id: String,
    pub member_epoch: i32,
    #[kafka(nullable, default = null)]
    pub instance_id: Option<String>,
    #[kafka(nullable, default = null)]
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topology_epoch: i32,
    pub process_id: String,
    #[kafka(nullable, default = null)]
    pub user_endpoint: Option<Endpoint>,
    pub client_tags: Vec<KeyValue>,
    pub task_offsets: Vec<TaskOffset>,
    pub task_end_offsets: Vec<TaskOffset>,
    pub assignment: Assignment,
    pub target_assignment: Assignment,
    pub is_classic: bool,
}

/// Value of [`Member::assignment`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct Assignment {
    pub active_tasks: Vec<TaskIds>,
    pub standby_tasks: Vec<TaskIds>,
    pub warmup_tasks: Vec<TaskIds>,
}
