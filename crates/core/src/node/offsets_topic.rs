//! `__consumer_offsets`, the internal topic that clients and tools expect of a broker with groups.
//!
//! It is a topic like any other, so that every API can name it, and it is always empty: committed offsets are in the
//! journal. As on Kafka it is created when a client first looks for a group coordinator, and clients cannot write to it.

use super::{CreateTopic, Node};
use crate::ids::Now;
use crate::meta::Command;

/// The name of Kafka's topic for committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Returns whether Metadata marks a topic as internal.
pub fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC
}

/// Returns the request with which the broker creates the topic.
pub(super) fn request() -> CreateTopic {
    let configs = [("cleanup.policy", "compact"), ("compression.type", "producer")];
    CreateTopic {
        name: OFFSETS_TOPIC.to_owned(),
        partitions: 1,
        replication_factor: 1,
        assignments: Vec::new(),
        configs: configs
            .map(|(key, value)| (key.to_owned(), Some(value.to_owned())))
            .to_vec(),
    }
}

impl Node {
    /// Returns the commands that create [`OFFSETS_TOPIC`] under the id `fresh`. Returns none if it exists or cannot be
    /// created: groups work without it.
    pub fn create_offsets_topic(&self, now: Now, fresh: [u8; 16]) -> Vec<Command> {
        self.create_topic(now, &request(), fresh).unwrap_or_default()
    }
}
