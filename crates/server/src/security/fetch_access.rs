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
    /// Their positions in the fetch, ascending, and their errors.
    errors: Vec<(usize, ErrorCode)>,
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
                    positions.push((position, ErrorCode::TopicAuthorizationFailed));
                }
                position += 1;
            }
        }
        Self::with_errors(fetch, positions)
    }

    /// Denies the partitions at these positions, each with its error. Returns `None` if there are none.
    pub(crate) fn with_errors(fetch: &Fetch, mut errors: Vec<(usize, ErrorCode)>) -> Option<Self> {
        if errors.is_empty() {
            return None;
        }
        errors.sort_unstable_by_key(|(position, _)| *position);
        let mut rest = fetch.clone();
        let wants = rest.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for (_, want) in wants.enumerate().filter(|(position, _)| {
            errors
                .binary_search_by_key(position, |(denied, _)| *denied)
                .is_ok()
        }) {
            want.partition = -1;
        }
        Some(Self { rest, errors })
    }

    /// Puts the errors into a look at [`Self::rest`]. OFFSET_OUT_OF_RANGE would hide that a slice exists, but a member
    /// that has just lost its rights would then reset its position.
    pub(crate) fn mark(&self, look: &mut Look) {
        for (position, error) in &self.errors {
            look[*position] = Err(*error);
        }
    }
}
