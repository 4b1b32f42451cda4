//! The rights that requests need on a group, and the authorization of a Fetch. The server and the simulator share them.

use anabranch_core::cursor::SliceOffset;
use anabranch_core::node::Node;
use anabranch_core::security::Operation::{self, Delete, Describe, Read};
use anabranch_core::security::ResourceType::{self, Group, Topic};
use anabranch_wire::ErrorCode;

use crate::fetch::{Fetch, Look, Place};

/// What a request does with a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupUse {
    /// JoinGroup, SyncGroup, Heartbeat, LeaveGroup and ConsumerGroupHeartbeat.
    Membership,
    /// OffsetCommit.
    CommitOffsets,
    /// AddOffsetsToTxn and TxnOffsetCommit.
    CommitInTransaction,
    /// OffsetFetch.
    FetchOffsets,
    /// The member id in an OffsetFetch, which changes what the coordinator expects of that member.
    FetchOffsetsAsMember,
    /// A Fetch at a slice offset, which changes what counts as delivered.
    FetchSlice,
    /// OffsetDelete and DeleteGroups.
    Delete,
}

impl GroupUse {
    /// Returns the right on the group that it needs.
    pub const fn operation(self) -> Operation {
        match self {
            Self::FetchOffsets => Describe,
            Self::Delete => Delete,
            Self::Membership
            | Self::CommitOffsets
            | Self::CommitInTransaction
            | Self::FetchOffsetsAsMember
            | Self::FetchSlice => Read,
        }
    }
}

/// What one client may do.
pub trait Permissions {
    /// Returns whether it may perform an operation on a resource.
    fn permits(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool;
}

impl Permissions for &dyn Permissions {
    fn permits(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        (**self).permits(operation, resource_type, name)
    }
}

/// The partitions of a fetch that its client may not read. Find them at each look: a parked fetch must not outlive its rights.
#[derive(Debug)]
pub struct Denied {
    /// The fetch, with each of them replaced by a partition that no topic has, so that the coordinator never sees them.
    pub rest: Fetch,
    /// Their positions in the fetch, ascending, and their errors.
    errors: Vec<(usize, ErrorCode)>,
}

impl Denied {
    /// Returns `None` if the client may read all partitions.
    pub fn find(access: &impl Permissions, node: &Node, fetch: &Fetch) -> Option<Self> {
        let (mut positions, mut position) = (Vec::new(), 0);
        for wanted in &fetch.topics {
            let topic = node.find_topic(wanted.place.as_ref()).ok();
            let reads_topic = match &wanted.place {
                Place::Name(name) => access.permits(Read, Topic, name),
                // An unknown id gets UNKNOWN_TOPIC_ID, as in Kafka.
                Place::Id(_) => topic.is_none_or(|topic| access.permits(Read, Topic, &topic.name)),
            };
            for want in &wanted.partitions {
                let slice = SliceOffset::from_wire(want.offset).and_then(SliceOffset::slice);
                let group = topic.zip(slice).and_then(|(topic, slice)| {
                    node.groups().group_of_slice((topic.id, want.partition), slice)
                });
                if !reads_topic
                    || group
                        .is_some_and(|group| !access.permits(GroupUse::FetchSlice.operation(), Group, group))
                {
                    positions.push((position, ErrorCode::TopicAuthorizationFailed));
                }
                position += 1;
            }
        }
        Self::with_errors(fetch, positions)
    }

    /// Denies the partitions at these positions, each with its error. Returns `None` if there are none.
    pub fn with_errors(fetch: &Fetch, mut errors: Vec<(usize, ErrorCode)>) -> Option<Self> {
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

    /// Returns the positions of the denied partitions in the fetch, and their errors.
    pub fn errors(&self) -> &[(usize, ErrorCode)] {
        &self.errors
    }

    /// Puts the errors into a look at [`Self::rest`]. OFFSET_OUT_OF_RANGE would hide that a slice exists, but a member
    /// that has just lost its rights would then reset its position.
    pub fn mark(&self, look: &mut Look) {
        for (position, error) in &self.errors {
            look[*position] = Err(*error);
        }
    }
}
