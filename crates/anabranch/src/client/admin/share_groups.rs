//! Share groups: their members and start offsets.

use anabranch_client::{Error, ErrorKind, Route};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use anabranch_wire::msg::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use anabranch_wire::msg::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};

use super::groups::{SHARE, partitions};
use super::{Admin, ApiError, GroupDescription, GroupMember, PartitionOffset, TopicPartition, if_all_moved};
use crate::failure::Outcome;

/// A share group's position in a partition.
pub(crate) struct ShareOffset {
    pub(crate) start: PartitionOffset,
    /// The unfinished records; `None` if the broker does not report them.
    pub(crate) lag: Option<i64>,
}

impl Admin {
    /// Returns `None` if there is no such share group, or the broker has none at all.
    pub(super) fn describe_share_group(
        &self,
        group: &str,
    ) -> Outcome<Result<Option<GroupDescription>, ApiError>> {
        let request = ShareGroupDescribeRequest {
            group_ids: vec![group.to_owned()],
            ..Default::default()
        };
        let response = self.run(async |client| {
            let call = client.call(Route::Group(group), 1..=1, &request, |got| {
                if_all_moved(got.groups.iter().map(|one| one.error_code))
            });
            match call.await {
                Err(Error {
                    kind: ErrorKind::Unsupported(_),
                    ..
                }) => Ok(None),
                response => response.map(|mut response| response.groups.pop()),
            }
        })?;
        let absent = [
            ErrorCode::GroupIdNotFound.code(),
            ErrorCode::UnsupportedVersion.code(),
        ];
        Ok(response.and_then(|found| {
            let Some(found) = found.filter(|found| !absent.contains(&found.error_code)) else {
                return Ok(None);
            };
            ApiError::check(found.error_code, found.error_message.as_deref())?;
            let members = found.members.into_iter().map(|member| GroupMember {
                consumer_id: member.member_id,
                instance_id: None,
                subscription: member.subscribed_topic_names,
                client_id: member.client_id,
                host: member.client_host,
                assignment: partitions(
                    member
                        .assignment
                        .topic_partitions
                        .into_iter()
                        .map(|topic| (topic.topic_name, topic.partitions)),
                ),
            });
            Ok(Some(GroupDescription {
                group: found.group_id,
                state: found.group_state,
                kind: SHARE.to_owned(),
                assignor: found.assignor_name,
                coordinator: None,
                members: members.collect(),
            }))
        }))
    }

    /// Returns all positions of a share group.
    pub(crate) fn share_offsets(&self, group: &str) -> Outcome<Result<Vec<ShareOffset>, ApiError>> {
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup {
                group_id: group.to_owned(),
                topics: None,
            }],
        };
        let response = self.call(Route::Group(group), 0..=1, &request, |got| {
            if_all_moved(got.groups.iter().map(|one| one.error_code))
        })?;
        Ok(response.and_then(|mut response| {
            let found = response.groups.pop().ok_or_else(ApiError::missing)?;
            ApiError::check(found.error_code, found.error_message.as_deref())?;
            let mut offsets = Vec::new();
            for topic in &found.topics {
                for one in &topic.partitions {
                    ApiError::check(one.error_code, one.error_message.as_deref())?;
                    let start =
                        PartitionOffset::new(&topic.topic_name, one.partition_index, one.start_offset, 0);
                    offsets.push(ShareOffset {
                        start,
                        lag: (one.lag >= 0).then_some(one.lag),
                    });
                }
            }
            Ok(offsets)
        }))
    }

    /// Sets start offsets of a share group; each partition succeeds or fails by itself.
    pub(crate) fn set_share_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Outcome<Result<Vec<PartitionOffset>, ApiError>> {
        let topics = offsets.chunk_by(|a, b| a.0.topic == b.0.topic).map(|of_topic| {
            AlterShareGroupOffsetsRequestTopic {
                topic_name: of_topic[0].0.topic.clone(),
                partitions: Vec::from_iter(of_topic.iter().map(|(at, offset)| {
                    AlterShareGroupOffsetsRequestPartition {
                        partition_index: at.partition,
                        start_offset: *offset,
                    }
                })),
            }
        });
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.to_owned(),
            topics: topics.collect(),
        };
        let response = self.call(Route::Group(group), 0..=0, &request, |got| got.error_code)?;
        Ok(response.and_then(|response| {
            ApiError::check(response.error_code, response.error_message.as_deref())?;
            let results = response.responses.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| {
                    PartitionOffset::new(&topic.topic_name, one.partition_index, -1, one.error_code)
                })
            });
            Ok(results.collect())
        }))
    }
}
