//! The rules of the streams protocol (KIP-1071).

use anabranch_core::security::Operation::Describe;
use anabranch_core::security::ResourceType::Group;
use anabranch_engine::rights::GroupUse;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::streams_group_describe::DescribedGroup;
use anabranch_wire::msg::streams_group_heartbeat::Subtopology;
use anabranch_wire::msg::*;

use super::{Judge, Rule, Verdict, message, remove};

/// The handler checks Create on the internal topics, since only those that are missing need it.
impl Rule for StreamsGroupHeartbeatRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let mut topics = self.subtopologies().flat_map(Subtopology::topics);
        let denied = judge
            .deny_group(GroupUse::Membership.operation(), &self.group_id)
            .or_else(|| topics.find_map(|topic| judge.deny_named(Describe, topic)));
        denied.map_or(Verdict::Allow, |error_code| {
            Verdict::Reject(StreamsGroupHeartbeatResponse {
                error_code,
                error_message: message(),
                ..Default::default()
            })
        })
    }
}

impl Rule for StreamsGroupDescribeRequest {
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response> {
        let rejected = |id: &String, error_code| DescribedGroup {
            group_id: id.clone(),
            error_code,
            ..Default::default()
        };
        let denied = remove(&mut self.group_ids, |id| judge.deny_group(Describe, id), rejected);
        let access = judge.access.clone();
        Verdict::amend(move |response: &mut StreamsGroupDescribeResponse| {
            for group in &mut response.groups {
                if group.topics().all(|topic| access.topic(Describe, topic)) {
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
