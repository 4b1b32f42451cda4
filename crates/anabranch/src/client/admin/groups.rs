//! Consumer groups, their members, and their committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_client::{Error, ErrorKind, Route, is_moved};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use anabranch_wire::msg::describe_groups::{DescribedGroup, DescribedGroupMember};
use anabranch_wire::msg::list_groups::ListedGroup;
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use anabranch_wire::msg::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetFetchRequest, consumer_group_describe,
};

use super::{Admin, ApiError, PartitionOffset, PerName, TopicPartition, if_all_moved};
use crate::failure::Outcome;

/// The values that the JSON output has for a group's state and type. Any other is shown as `Unknown`.
const STATES: [&str; 5] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
];
const TYPES: [&str; 3] = [CLASSIC, CONSUMER, SHARE];
pub(crate) const SHARE: &str = "Share";
/// The type of a Kafka Streams application with `group.protocol=streams` (KIP-1071).
pub(crate) const STREAMS: &str = "Streams";
const CLASSIC: &str = "Classic";
const CONSUMER: &str = "Consumer";

/// A group in the list of groups.
#[derive(Debug, Clone)]
pub(crate) struct GroupListing {
    pub(crate) group: String,
    pub(crate) state: String,
    /// The protocol of its members: `Classic`, `Consumer` or `Share`.
    pub(crate) kind: String,
}

/// What the coordinator says about a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupDescription {
    pub(crate) group: String,
    pub(crate) state: String,
    pub(crate) kind: String,
    pub(crate) assignor: String,
    /// The node that coordinates it.
    pub(crate) coordinator: Option<String>,
    pub(crate) members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupMember {
    pub(crate) consumer_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) host: String,
    pub(crate) assignment: Vec<TopicPartition>,
    /// The topics that it subscribes to by name; empty if the coordinator does not say.
    pub(crate) subscription: Vec<String>,
}

impl Admin {
    /// Returns the groups of all types, and the errors of coordinators that did not list theirs.
    fn list_all_groups(&self) -> Outcome<(Vec<ListedGroup>, Vec<ApiError>)> {
        let (mut groups, mut errors) = (BTreeMap::new(), Vec::new());
        for node in self.node_ids()? {
            let listed = self.call(Route::Node(node), 0..=5, &ListGroupsRequest::default(), |got| {
                got.error_code
            })?;
            match listed.and_then(|got| ApiError::check(got.error_code, None).map(|()| got.groups)) {
                // A group whose coordinator moves may be listed by two.
                Ok(found) => groups.extend(found.into_iter().map(|one| (one.group_id.clone(), one))),
                Err(error) => errors.push(error),
            }
        }
        Ok((groups.into_values().collect(), errors))
    }

    /// Returns the groups of the type [`STREAMS`] that coordinators list, without their members.
    pub(crate) fn streams_groups(&self) -> Outcome<Vec<GroupDescription>> {
        let groups = self.list_all_groups()?.0.into_iter();
        let streams = groups.filter(|one| one.group_type.eq_ignore_ascii_case(STREAMS));
        let described = streams.map(|one| GroupDescription {
            state: known(&STATES, &one.group_state),
            kind: STREAMS.to_owned(),
            group: one.group_id,
            ..GroupDescription::default()
        });
        Ok(described.collect())
    }

    /// All consumer and share groups, and the errors of coordinators that did not list theirs.
    pub(crate) fn list_groups(&self) -> Outcome<(Vec<GroupListing>, Vec<ApiError>)> {
        let (groups, errors) = self.list_all_groups()?;
        let groups = groups
            .into_iter()
            .filter(|one| has_consumers(&one.protocol_type) || one.protocol_type == "share");
        let groups = groups.map(|one| GroupListing {
            state: known(&STATES, &one.group_state),
            kind: known(&TYPES, &one.group_type),
            group: one.group_id,
        });
        Ok((groups.collect(), errors))
    }

    /// Describes groups. One that does not exist is reported as a dead group without members.
    pub(crate) fn describe_groups(&self, groups: &[String]) -> Outcome<PerName<GroupDescription>> {
        let describe = |group: &String| {
            let (id, address) = match self.run(async |client| client.coordinator(group).await)? {
                Ok(coordinator) => coordinator,
                Err(error) => return Ok((group.clone(), Err(error))),
            };
            let described = match self.describe_consumer_group(group)? {
                Err(error)
                    if error.is(ErrorCode::GroupIdNotFound) || error.is(ErrorCode::UnsupportedVersion) =>
                {
                    self.describe_classic_group(group)?
                }
                described => described,
            };
            let described = match described {
                Ok(dead) if dead.state == "Dead" => self
                    .describe_share_group(group)?
                    .map(|found| found.unwrap_or(dead)),
                described => described,
            };
            let coordinator = Some(format!("{address} ({id})"));
            Ok((
                group.clone(),
                described.map(|found| GroupDescription { coordinator, ..found }),
            ))
        };
        groups.iter().map(describe).collect()
    }

    fn describe_consumer_group(&self, group: &str) -> Outcome<Result<GroupDescription, ApiError>> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.to_owned()],
            ..Default::default()
        };
        let response = self.run(async |client| {
            let call = client.call(Route::Group(group), 0..=1, &request, |got| {
                if_all_moved(got.groups.iter().map(|one| one.error_code))
            });
            match call.await {
                Err(Error {
                    kind: ErrorKind::Unsupported(_),
                    ..
                }) => Ok(None),
                response => response.map(Some),
            }
        })?;
        Ok(response.and_then(|response| {
            let mut response =
                response.ok_or_else(|| ApiError::new(ErrorCode::UnsupportedVersion.code(), None))?;
            let found = response.groups.pop().ok_or_else(ApiError::missing)?;
            consumer_group(found)
        }))
    }

    fn describe_classic_group(&self, group: &str) -> Outcome<Result<GroupDescription, ApiError>> {
        let request = DescribeGroupsRequest {
            groups: vec![group.to_owned()],
            ..Default::default()
        };
        let response = self.call(Route::Group(group), 0..=5, &request, |got| {
            if_all_moved(got.groups.iter().map(|one| one.error_code))
        })?;
        Ok(response.and_then(|mut response| {
            let found = response.groups.pop().ok_or_else(ApiError::missing)?;
            classic_group(found)
        }))
    }

    /// Deletes groups; each succeeds or fails by itself.
    pub(crate) fn delete_groups(&self, groups: &[String]) -> Outcome<PerName> {
        let delete = |group: &String| {
            let request = DeleteGroupsRequest {
                groups_names: vec![group.clone()],
            };
            let response = self.call(Route::Group(group), 0..=2, &request, |got| {
                if_all_moved(got.results.iter().map(|one| one.error_code))
            })?;
            let result = response.and_then(|mut got| got.results.pop().ok_or_else(ApiError::missing));
            Ok((
                group.clone(),
                result.and_then(|one| ApiError::check(one.error_code, None)),
            ))
        };
        let mut seen = BTreeSet::new();
        groups
            .iter()
            .filter(|group| seen.insert(*group))
            .map(delete)
            .collect()
    }

    /// All offsets that a group has committed.
    pub(crate) fn committed(&self, group: &str) -> Outcome<Result<Vec<PartitionOffset>, ApiError>> {
        let request = OffsetFetchRequest {
            group_id: group.to_owned(),
            topics: None,
            ..Default::default()
        };
        let response = self.call(Route::Group(group), 2..=7, &request, |got| {
            let partitions = got.topics.iter().flat_map(|topic| &topic.partitions);
            partitions
                .map(|one| one.error_code)
                .find(|code| is_moved(*code))
                .unwrap_or(got.error_code)
        })?;
        Ok(response.and_then(|response| {
            ApiError::check(response.error_code, None)?;
            let offsets = response.topics.iter().flat_map(|topic| {
                let partitions = topic.partitions.iter();
                partitions.map(|one| PartitionOffset {
                    metadata: one.metadata.clone().unwrap_or_default(),
                    ..PartitionOffset::new(
                        &topic.name,
                        one.partition_index,
                        one.committed_offset,
                        one.error_code,
                    )
                })
            });
            Ok(offsets.collect())
        }))
    }

    /// Sets committed offsets of a group; each partition succeeds or fails by itself.
    pub(crate) fn commit(
        &self,
        group: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Outcome<Result<Vec<PartitionOffset>, ApiError>> {
        self.commit_with(group, offsets, "", None)
    }

    /// Commits as [`Self::commit`] does, and gives each offset this metadata. `retention_ms` takes the place of the
    /// broker's `offsets.retention.minutes`.
    pub(crate) fn commit_with(
        &self,
        group: &str,
        offsets: &[(TopicPartition, i64)],
        metadata: &str,
        retention_ms: Option<i64>,
    ) -> Outcome<Result<Vec<PartitionOffset>, ApiError>> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (at, offset) in offsets {
            topics
                .entry(&at.topic)
                .or_default()
                .push(OffsetCommitRequestPartition {
                    partition_index: at.partition,
                    committed_offset: *offset,
                    committed_metadata: Some(metadata.to_owned()),
                    ..Default::default()
                });
        }
        let topic = |(name, partitions): (&str, _)| OffsetCommitRequestTopic {
            name: name.to_owned(),
            partitions,
            ..Default::default()
        };
        // Later versions lack the field.
        let versions = if retention_ms.is_some() { 2..=4 } else { 2..=9 };
        let request = OffsetCommitRequest {
            retention_time_ms: retention_ms.unwrap_or(-1),
            group_id: group.to_owned(),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let response = self.call(Route::Group(group), versions, &request, |got| {
            if_all_moved(
                got.topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .map(|one| one.error_code),
            )
        })?;
        Ok(response.map(|response| {
            let codes = response.topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|one| ((topic.name.as_str(), one.partition_index), one.error_code))
            });
            let codes: BTreeMap<_, _> = codes.collect();
            let result = |(at, offset): &(TopicPartition, i64)| PartitionOffset {
                at: at.clone(),
                offset: *offset,
                metadata: metadata.to_owned(),
                error: match codes.get(&(at.topic.as_str(), at.partition)) {
                    Some(code) => ApiError::check(*code, None).err(),
                    None => Some(ApiError::missing()),
                },
            };
            offsets.iter().map(result).collect()
        }))
    }
}

pub(super) fn consumer_group(
    found: consumer_group_describe::DescribedGroup,
) -> Result<GroupDescription, ApiError> {
    ApiError::check(found.error_code, found.error_message.as_deref())?;
    Ok(GroupDescription {
        group: found.group_id,
        state: known(&STATES, &found.group_state),
        kind: CONSUMER.to_owned(),
        assignor: found.assignor_name,
        coordinator: None,
        members: found.members.into_iter().map(consumer_member).collect(),
    })
}

pub(super) fn classic_group(found: DescribedGroup) -> Result<GroupDescription, ApiError> {
    ApiError::check(found.error_code, None)?;
    if !has_consumers(&found.protocol_type) {
        let text = format!("it is not a consumer group ({})", found.protocol_type);
        return Err(ApiError::new(
            ErrorCode::InconsistentGroupProtocol.code(),
            Some(&text),
        ));
    }
    Ok(GroupDescription {
        group: found.group_id,
        state: known(&STATES, &found.group_state),
        kind: CLASSIC.to_owned(),
        assignor: found.protocol_data,
        coordinator: None,
        members: found
            .members
            .into_iter()
            .map(classic_member)
            .collect::<Result<_, _>>()?,
    })
}

/// Whether a group is one of consumers, or only has offsets. Kafka Connect's workers, for one, are neither.
fn has_consumers(protocol_type: &str) -> bool {
    matches!(protocol_type, "" | "consumer")
}

fn known(names: &[&str], name: &str) -> String {
    let found = names
        .iter()
        .copied()
        .find(|known| known.eq_ignore_ascii_case(name));
    found.unwrap_or("Unknown").to_owned()
}

pub(super) fn partitions(topics: impl Iterator<Item = (String, Vec<i32>)>) -> Vec<TopicPartition> {
    let each = topics.flat_map(|(topic, partitions)| {
        partitions.into_iter().map(move |partition| TopicPartition {
            topic: topic.clone(),
            partition,
        })
    });
    each.collect()
}

fn consumer_member(member: consumer_group_describe::Member) -> GroupMember {
    let topics = member.assignment.topic_partitions.into_iter();
    GroupMember {
        consumer_id: member.member_id,
        instance_id: member.instance_id.filter(|id| !id.is_empty()),
        client_id: member.client_id,
        host: member.client_host,
        assignment: partitions(topics.map(|topic| (topic.topic_name, topic.partitions))),
        subscription: member.subscribed_topic_names,
    }
}

fn classic_member(member: DescribedGroupMember) -> Result<GroupMember, ApiError> {
    let topics = match ConsumerProtocolAssignment::parse(member.member_assignment.clone()) {
        Ok((_, assignment)) => assignment.assigned_partitions,
        Err(_) if member.member_assignment.is_empty() => Vec::new(),
        Err(error) => {
            let text = format!(
                "the assignment of member {} is malformed: {error}",
                member.member_id
            );
            return Err(ApiError::new(ErrorCode::CorruptMessage.code(), Some(&text)));
        }
    };
    Ok(GroupMember {
        consumer_id: member.member_id,
        instance_id: member.group_instance_id.filter(|id| !id.is_empty()),
        client_id: member.client_id,
        host: member.client_host,
        assignment: partitions(topics.into_iter().map(|topic| (topic.topic, topic.partitions))),
        subscription: ConsumerProtocolSubscription::parse_lenient(&member.member_metadata)
            .map(|(_, subscription)| subscription.topics)
            .unwrap_or_default(),
    })
}
