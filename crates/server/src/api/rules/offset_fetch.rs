//! The rule of OffsetFetch, which names one group before version 8 and several since.

use std::collections::BTreeSet;

use anabranch_core::security::Operation::Describe;
use anabranch_core::security::ResourceType::{Group, Topic};
use anabranch_engine::rights::GroupUse;
use anabranch_wire::msg::offset_fetch::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use anabranch_wire::msg::{OffsetFetchRequest, OffsetFetchResponse};
use anabranch_wire::prim::Uuid;

use super::{Judge, Rule, Verdict, remove};

/// First version that names topics by id.
const BY_ID: i16 = 10;

impl Rule for OffsetFetchRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        if judge.version < 8 {
            one_group(self, judge)
        } else {
            many_groups(self, judge)
        }
    }
}

fn one_group(request: &mut OffsetFetchRequest, judge: &Judge<'_>) -> Verdict<OffsetFetchResponse> {
    let of_group = (!judge
        .access
        .group(GroupUse::FetchOffsets.operation(), &request.group_id))
    .then(|| judge.group_error());
    let denied = request.topics.as_mut().map(|topics| {
        remove(
            topics,
            |topic| of_group.or_else(|| judge.deny_named(Describe, &topic.name)),
            |topic, error_code| OffsetFetchResponseTopic {
                name: topic.name.clone(),
                partitions: Vec::from_iter(topic.partition_indexes.iter().map(|index| {
                    OffsetFetchResponsePartition {
                        partition_index: *index,
                        committed_offset: -1,
                        error_code,
                        ..Default::default()
                    }
                })),
            },
        )
    });
    let access = judge.access.clone();
    match (of_group, denied) {
        (Some(error_code), topics) => Verdict::Reject(OffsetFetchResponse {
            error_code,
            topics: topics.unwrap_or_default(),
            ..Default::default()
        }),
        (None, Some(denied)) => Verdict::append(denied, |response| &mut response.topics),
        (None, None) => Verdict::amend(move |response: &mut OffsetFetchResponse| {
            response
                .topics
                .retain(|topic| access.allows(Describe, Topic, &topic.name));
        }),
    }
}

fn many_groups(request: &mut OffsetFetchRequest, judge: &Judge<'_>) -> Verdict<OffsetFetchResponse> {
    let by_id = judge.version >= BY_ID;
    let denied_groups = remove(
        &mut request.groups,
        |group| {
            (!judge
                .access
                .group(GroupUse::FetchOffsets.operation(), &group.group_id))
            .then(|| judge.group_error())
        },
        |group, error_code| OffsetFetchResponseGroup {
            group_id: group.group_id.clone(),
            topics: Vec::new(),
            error_code,
        },
    );
    // For each group that is left, in order; `None` if it asks for all topics.
    let mut denied_topics = Vec::new();
    for group in &mut request.groups {
        if !judge
            .access
            .allows(GroupUse::FetchOffsetsAsMember.operation(), Group, &group.group_id)
        {
            (group.member_id, group.member_epoch) = (None, -1);
        }
        denied_topics.push(group.topics.as_mut().map(|topics| {
            remove(
                topics,
                |topic| judge.deny_topic(Describe, by_id, &topic.name, topic.topic_id),
                |topic, error_code| OffsetFetchResponseTopics {
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                    partitions: Vec::from_iter(topic.partition_indexes.iter().map(|index| {
                        OffsetFetchResponsePartitions {
                            partition_index: *index,
                            committed_offset: -1,
                            error_code,
                            ..Default::default()
                        }
                    })),
                },
            )
        }));
    }
    let access = judge.access.clone();
    let mut visible_ids = BTreeSet::<Uuid>::new();
    if by_id && denied_topics.contains(&None) {
        judge.broker.with(|core| {
            let visible = core
                .node()
                .topics()
                .filter(|topic| access.allows(Describe, Topic, &topic.name));
            visible_ids.extend(visible.map(|topic| topic.id.0));
        });
    }
    Verdict::amend(move |response: &mut OffsetFetchResponse| {
        for (group, denied) in response.groups.iter_mut().zip(&denied_topics) {
            match denied {
                Some(_) if group.error_code != 0 => {}
                Some(denied) => group.topics.extend_from_slice(denied),
                None if by_id => group.topics.retain(|topic| visible_ids.contains(&topic.topic_id)),
                None => group
                    .topics
                    .retain(|topic| access.allows(Describe, Topic, &topic.name)),
            }
        }
        response.groups.extend_from_slice(&denied_groups);
    })
}
