//! Authorizes the partitions of a Fetch, at each look: a parked fetch must not outlive its rights.
//!
//! A fetch of a slice changes the state of the slice's group, so it needs Read on that group as well.

use anabranch_core::cursor::SliceOffset;
use anabranch_core::node::Node;
use anabranch_core::security::Operation::Read;
use anabranch_engine::fetch::{Fetch, Look, Place};
use anabranch_wire::ErrorCode;

use super::Access;

/// The partitions of a fetch that its client may not read.
pub(crate) struct Denied {
    /// The fetch, with each of them replaced by a partition that no topic has, so that the coordinator never sees them.
    pub(crate) rest: Fetch,
    /// Their positions in the fetch.
    positions: Vec<usize>,
}

impl Denied {
    /// Returns `None` if the client may read all partitions.
    pub(crate) fn find(access: &Access, node: &Node, fetch: &Fetch) -> Option<Self> {
        let (mut positions, mut position) = (Vec::new(), 0);
        for wanted in &fetch.topics {
            let topic = node.find_topic(wanted.place.as_ref()).ok();
            let reads_topic = match &wanted.place {
                Place::Name(name) => access.topic(Read, name),
                // An unknown id gets UNKNOWN_TOPIC_ID, as in Kafka.
                Place::Id(_) => topic.is_none_or(|topic| access.topic(Read, &topic.name)),
            };
            for want in &wanted.partitions {
                let slice = SliceOffset::from_wire(want.offset).and_then(SliceOffset::slice);
                let group = topic.zip(slice).and_then(|(topic, slice)| {
                    node.groups().group_of_slice((topic.id, want.partition), slice)
                });
                if !reads_topic || group.is_some_and(|group| !access.group(Read, group)) {
                    positions.push(position);
                }
                position += 1;
            }
        }
        if positions.is_empty() {
            return None;
        }
        let mut rest = fetch.clone();
        let wants = rest.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for (_, want) in wants
            .enumerate()
            .filter(|(position, _)| positions.binary_search(position).is_ok())
        {
            want.partition = -1;
        }
        Some(Self { rest, positions })
    }

    /// Puts the errors into a look at [`Self::rest`]. OFFSET_OUT_OF_RANGE would hide that a slice exists, but a member
    /// that has just lost its rights would then reset its position.
    pub(crate) fn mark(&self, look: &mut Look) {
        for position in &self.positions {
            look[*position] = Err(ErrorCode::TopicAuthorizationFailed);
        }
    }
}
