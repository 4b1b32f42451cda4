//! The rules of the APIs of share groups.

use std::collections::BTreeSet;

use anabranch_core::Refused;
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::Node;
use anabranch_core::security::Operation::{Delete, Describe, Read, Write};
use anabranch_core::security::ResourceType::{Group, Topic};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use anabranch_wire::msg::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic;
use anabranch_wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
};
use anabranch_wire::msg::*;

use super::{Judge, Rule, Verdict, message, remove};
use crate::security::Access;

impl Rule for ShareGroupHeartbeatRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let denied = judge
            .deny_group(Read, &self.group_id)
            .or_else(|| topics.find_map(|topic| judge.deny_named(Describe, topic)));
        denied.map_or(Verdict::Allow, |error_code| {
            Verdict::Reject(ShareGroupHeartbeatResponse {
                error_code,
                error_message: message(),
                ..Default::default()
            })
        })
    }
}

/// The engine checks Read on the group and on each topic of the session, under the lock.
impl Rule for ShareFetchRequest {
    fn authorize(&mut self, _: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::Allow
    }
}

/// The engine checks it as it does a ShareFetch.
impl Rule for ShareAcknowledgeRequest {
    fn authorize(&mut self, _: &Judge<'_>) -> Verdict<Self::Response> {
        Verdict::Allow
    }
}

impl Rule for ShareGroupDescribeRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let rejected = |id: &String, error_code| share_group_describe::DescribedGroup {
            group_id: id.clone(),
            error_code,
            ..Default::default()
        };
        let denied = remove(&mut self.group_ids, |id| judge.deny_group(Describe, id), rejected);
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut ShareGroupDescribeResponse| {
            for group in &mut response.groups {
                let mut topics = group
                    .members
                    .iter()
                    .flat_map(|member| &member.assignment.topic_partitions);
                if topics.all(|topic| access.topic(Describe, &topic.topic_name)) {
                    group.authorized_operations =
                        access.narrow(group.authorized_operations, Group, &group.group_id);
                } else {
                    *group = rejected(&group.group_id, ErrorCode::TopicAuthorizationFailed.code());
                }
            }
            response.groups.extend_from_slice(&denied);
        })
    }
}

impl Rule for DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let denied = remove(
            &mut self.groups,
            |group| judge.deny_group(Describe, &group.group_id),
            |group, error_code| DescribeShareGroupOffsetsResponseGroup {
                group_id: group.group_id.clone(),
                error_code,
                ..Default::default()
            },
        );
        let wants_all = BTreeSet::from_iter(
            self.groups
                .iter()
                .filter(|group| group.topics.is_none())
                .map(|group| group.group_id.clone()),
        );
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut DescribeShareGroupOffsetsResponse| {
            for group in &mut response.groups {
                if wants_all.contains(&group.group_id) {
                    group
                        .topics
                        .retain(|topic| access.allows(Describe, Topic, &topic.topic_name));
                }
                for topic in group
                    .topics
                    .iter_mut()
                    .filter(|topic| !access.topic(Describe, &topic.topic_name))
                {
                    topic.topic_id = Default::default();
                    for one in &mut topic.partitions {
                        *one = DescribeShareGroupOffsetsResponsePartition {
                            partition_index: one.partition_index,
                            start_offset: -1,
                            error_code: ErrorCode::TopicAuthorizationFailed.code(),
                            ..Default::default()
                        };
                    }
                }
            }
            response.groups.extend_from_slice(&denied);
        })
    }
}

impl Rule for AlterShareGroupOffsetsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        if let Some(error_code) = judge.deny_group(Read, &self.group_id) {
            return Verdict::Reject(AlterShareGroupOffsetsResponse {
                error_code,
                error_message: message(),
                ..Default::default()
            });
        }
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Read, &topic.topic_name),
            |topic, error_code| {
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|one| AlterShareGroupOffsetsResponsePartition {
                        partition_index: one.partition_index,
                        error_code,
                        error_message: message(),
                    });
                AlterShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        Verdict::append(denied, |response| &mut response.responses)
    }
}

impl Rule for DeleteShareGroupOffsetsRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        if let Some(error_code) = judge.deny_group(Delete, &self.group_id) {
            return Verdict::Reject(DeleteShareGroupOffsetsResponse {
                error_code,
                error_message: message(),
                ..Default::default()
            });
        }
        let denied = remove(
            &mut self.topics,
            |topic| judge.deny_named(Read, &topic.topic_name),
            |topic, error_code| DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                error_code,
                error_message: message(),
                ..Default::default()
            },
        );
        Verdict::append(denied, |response| &mut response.responses)
    }
}

/// Checks a change of a group's dead-letter settings. The broker writes the letters for the client that makes it, so that client
/// needs Write on the dead-letter topic and, for copies, Read on the topics that the group has by now.
pub(crate) fn check_dead_letters(access: &Access, node: &Node, command: &Command) -> Result<(), Refused> {
    check_dead_letters_of(access, node, command, &Default::default())
}

/// Checks as [`check_dead_letters`] does, for a group that reads `more` topics than this node knows of.
pub(crate) fn check_dead_letters_of(
    access: &Access,
    node: &Node,
    command: &Command,
    more: &std::collections::BTreeSet<String>,
) -> Result<(), Refused> {
    let Command::SetConfigs {
        resource: Resource::Group(id),
        configs,
    } = command
    else {
        return Ok(());
    };
    let Some(target) = configs
        .get("errors.deadletterqueue.topic.name")
        .filter(|name| !name.is_empty())
    else {
        return Ok(());
    };
    let copies = configs
        .get("errors.deadletterqueue.copy.record.enable")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let before = node.share_settings(id);
    if (before.dead_letter_topic.as_ref(), before.copies_records) == (Some(target), copies) {
        return Ok(());
    }
    let deny = |message: String| Err(Refused::new(ErrorCode::TopicAuthorizationFailed, message));
    if !access.topic(Write, target) {
        return deny(format!(
            "setting the dead-letter topic needs Write on topic {target}"
        ));
    }
    let mut read = node
        .share_topics(id)
        .into_iter()
        .chain(more.iter().map(String::as_str));
    if copies && !read.all(|name| access.topic(Read, name)) {
        return deny(format!(
            "copying records into dead letters needs Read on every topic of group {id:?}"
        ));
    }
    Ok(())
}
