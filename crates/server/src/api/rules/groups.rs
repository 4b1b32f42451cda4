//! The rules of the APIs about groups and their offsets.

use anabranch_core::security::Operation::{Describe, Read};
use anabranch_core::security::ResourceType::Group;
use anabranch_engine::rights::GroupUse;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::offset_commit::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use anabranch_wire::msg::offset_delete::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use anabranch_wire::msg::*;

use super::{Judge, Rule, Verdict, message, remove};

impl Judge<'_> {
    pub(super) fn deny_group(&self, operation: anabranch_core::security::Operation, id: &str) -> Option<i16> {
        (!self.access.group(operation, id)).then(|| self.group_error())
    }
}

impl Rule for FindCoordinatorRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let key_type = self.key_type;
        let deny = |key: &String| match key_type {
            0 => judge.deny_group(Describe, key),
            1 => (!judge.access.transaction(Describe, key)).then(|| judge.transaction_error()),
            // The handler rejects other types.
            _ => None,
        };
        if judge.version < 4 {
            return deny(&self.key).map_or(Verdict::Allow, |error_code| {
                Verdict::Reject(FindCoordinatorResponse {
                    error_code,
                    node_id: -1,
                    port: -1,
                    ..Default::default()
                })
            });
        }
        let coordinators = remove(&mut self.coordinator_keys, deny, |key, error_code| {
            find_coordinator::Coordinator {
                key: key.clone(),
                error_code,
                node_id: -1,
                port: -1,
                ..Default::default()
            }
        });
        // The handler would create the offsets topic.
        if self.coordinator_keys.is_empty() {
            return Verdict::Reject(FindCoordinatorResponse {
                coordinators,
                ..Default::default()
            });
        }
        Verdict::append(coordinators, |response| &mut response.coordinators)
    }
}

macro_rules! reads_group {
    ($($request:ident => $response:ident),*) => {$(
        impl Rule for $request {
            fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
                let is_allowed = judge.access.group(GroupUse::Membership.operation(), &self.group_id);
                Verdict::require(is_allowed, || $response {
                    error_code: judge.group_error(),
                    ..Default::default()
                })
            }
        }
    )*};
}

reads_group!(
    JoinGroupRequest => JoinGroupResponse,
    SyncGroupRequest => SyncGroupResponse,
    HeartbeatRequest => HeartbeatResponse,
    LeaveGroupRequest => LeaveGroupResponse,
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse
);

/// The coordinator matches a pattern only against the topics that the member may describe.
impl Rule for ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let denied = judge
            .deny_group(GroupUse::Membership.operation(), &self.group_id)
            .or_else(|| topics.find_map(|topic| judge.deny_named(Describe, topic)));
        denied.map_or(Verdict::Allow, |error_code| {
            Verdict::Reject(ConsumerGroupHeartbeatResponse {
                error_code,
                error_message: message(),
                ..Default::default()
            })
        })
    }
}

impl Rule for ListGroupsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        if judge.access.allows_on_cluster(Describe) {
            return Verdict::Allow;
        }
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut ListGroupsResponse| {
            response
                .groups
                .retain(|group| access.allows(Describe, Group, &group.group_id));
        })
    }
}

impl Rule for DescribeGroupsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.groups,
            |id| judge.deny_group(Describe, id),
            |id, error_code| describe_groups::DescribedGroup {
                group_id: id.clone(),
                error_code,
                ..Default::default()
            },
        );
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut DescribeGroupsResponse| {
            for group in &mut response.groups {
                group.authorized_operations =
                    access.narrow(group.authorized_operations, Group, &group.group_id);
            }
            response.groups.extend_from_slice(&denied);
        })
    }
}

impl Rule for ConsumerGroupDescribeRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let rejected = |id: &String, error_code| consumer_group_describe::DescribedGroup {
            group_id: id.clone(),
            error_code,
            ..Default::default()
        };
        let denied = remove(&mut self.group_ids, |id| judge.deny_group(Describe, id), rejected);
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut ConsumerGroupDescribeResponse| {
            for group in &mut response.groups {
                let is_visible = group
                    .members
                    .iter()
                    .flat_map(|one| [&one.assignment, &one.target_assignment])
                    .flat_map(|assignment| &assignment.topic_partitions)
                    .all(|topic| access.topic(Describe, &topic.topic_name));
                match is_visible {
                    true => {
                        group.authorized_operations =
                            access.narrow(group.authorized_operations, Group, &group.group_id);
                    }
                    false => *group = rejected(&group.group_id, ErrorCode::TopicAuthorizationFailed.code()),
                }
            }
            response.groups.extend_from_slice(&denied);
        })
    }
}

impl Rule for DeleteGroupsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.groups_names,
            |id| judge.deny_group(GroupUse::Delete.operation(), id),
            |id, error_code| delete_groups::DeletableGroupResult {
                group_id: id.clone(),
                error_code,
            },
        );
        Verdict::append(denied, |response| &mut response.results)
    }
}

impl Rule for OffsetCommitRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let of_group = judge.deny_group(GroupUse::CommitOffsets.operation(), &self.group_id);
        let topics = remove(
            &mut self.topics,
            |topic| {
                of_group.or_else(|| judge.deny_topic(Read, judge.version >= 10, &topic.name, topic.topic_id))
            },
            |topic, error_code| OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: Vec::from_iter(topic.partitions.iter().map(|one| {
                    OffsetCommitResponsePartition {
                        partition_index: one.partition_index,
                        error_code,
                    }
                })),
            },
        );
        match self.topics.is_empty() {
            true => Verdict::Reject(OffsetCommitResponse {
                topics,
                ..Default::default()
            }),
            false => Verdict::append(topics, |response| &mut response.topics),
        }
    }
}

impl Rule for OffsetDeleteRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        if let Some(error_code) = judge.deny_group(GroupUse::Delete.operation(), &self.group_id) {
            return Verdict::Reject(OffsetDeleteResponse {
                error_code,
                ..Default::default()
            });
        }
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Read, &topic.name),
            |topic, error_code| OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partitions.iter().map(|one| {
                    OffsetDeleteResponsePartition {
                        partition_index: one.partition_index,
                        error_code,
                    }
                })),
            },
        );
        Verdict::append(denied, |response| &mut response.topics)
    }
}
