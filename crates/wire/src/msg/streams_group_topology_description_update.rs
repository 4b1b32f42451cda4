//! StreamsGroupTopologyDescriptionUpdate: a member describes its topology when the broker asks for that (KIP-1331).

use crate::prim::Message;

/// The processors of a topology, for tools to show.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 93, versions(0..=0), flexible(0..))]
pub struct StreamsGroupTopologyDescriptionUpdateRequest {
    pub group_id: String,
    pub member_id: String,
    pub topology_epoch: i32,
    pub topology_description: TopologyDescription,
}

/// Value of [`StreamsGroupTopologyDescriptionUpdateRequest::topology_description`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopologyDescription {
    pub subtopologies: Vec<TopologyDescriptionSubtopology>,
    pub global_stores: Vec<TopologyDescriptionGlobalStore>,
}

/// Element of [`TopologyDescription::subtopologies`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopologyDescriptionSubtopology {
    pub subtopology_id: String,
    pub nodes: Vec<TopologyDescriptionNode>,
}

/// A source, a processor or a sink.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopologyDescriptionNode {
    pub name: String,
    pub node_type: i8,
    pub source_topics: Vec<String>,
    #[kafka(nullable, default = null)]
    pub sink_topic: Option<String>,
    pub stores: Vec<String>,
    pub successors: Vec<String>,
}

/// Element of [`TopologyDescription::global_stores`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct TopologyDescriptionGlobalStore {
    pub source: TopologyDescriptionNode,
    pub processor: TopologyDescriptionNode,
}

/// Whether the description was stored.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 93, versions(0..=0), flexible(0..))]
pub struct StreamsGroupTopologyDescriptionUpdateResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
}
