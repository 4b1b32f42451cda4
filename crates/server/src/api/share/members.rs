//! ShareGroupHeartbeat and ShareGroupDescribe, and the share groups in ListGroups.

use anabranch_core::ids::{Lsn, TopicId};
use anabranch_core::node::Node;
use anabranch_core::security::host_of_origin;
use anabranch_core::share::{Heartbeat, Member};
use anabranch_wire::msg::list_groups::ListedGroup;
use anabranch_wire::msg::{
    ListGroupsRequest, ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, share_group_describe as described, share_group_heartbeat as assigned,
};

use super::{error_of, wire_ms};
use crate::api::dispatch::Call;
use crate::api::groups::caller;
use crate::api::{GROUP_OPERATIONS, check_names, each_once, operations};
use crate::broker::Broker;
use crate::net::connection::{Close, Pending};

pub(crate) fn heartbeat(call: Call<'_>, request: ShareGroupHeartbeatRequest) -> Result<Pending, Close> {
    check_names(request.subscribed_topic_names.as_ref().map_or(0, Vec::len))?;
    let heartbeat = Heartbeat {
        group: request.group_id,
        member: request.member_id.clone(),
        epoch: request.member_epoch,
        rack: request.rack_id,
        topics: request.subscribed_topic_names,
    };
    let caller = caller(&call);
    let (result, after) = call.broker.share(|shares| shares.heartbeat(&caller, heartbeat));
    let mut response = ShareGroupHeartbeatResponse::default();
    match result {
        Ok(member) => {
            let topic = |(id, count): (TopicId, i32)| assigned::TopicPartitions {
                topic_id: id.0,
                partitions: (0..count).collect(),
            };
            response.member_id = Some(request.member_id);
            response.member_epoch = member.epoch;
            response.heartbeat_interval_ms = wire_ms(member.interval_ms);
            response.assignment = member.assigned.map(|topics| assigned::Assignment {
                topic_partitions: topics.into_iter().map(topic).collect(),
            });
        }
        Err(refused) => (response.error_code, response.error_message) = error_of(call.broker, Some(refused)),
    }
    call.after(&response, after)
}

pub(crate) fn describe(call: Call<'_>, request: ShareGroupDescribeRequest) -> Result<Pending, Close> {
    check_names(request.group_ids.len())?;
    let (mut response, mut after) = (ShareGroupDescribeResponse::default(), Lsn(0));
    for group_id in each_once(request.group_ids) {
        let core = call.broker.lock();
        let mut group = described::DescribedGroup {
            group_id,
            ..Default::default()
        };
        match core.node().shares().find(&group.group_id) {
            Ok(found) => {
                group.group_state = found.state().to_owned();
                (group.group_epoch, group.assignment_epoch) = (found.epoch(), found.epoch());
                group.assignor_name = "simple".to_owned();
                group.members = found
                    .members()
                    .iter()
                    .map(|(id, one)| member(core.node(), id, one))
                    .collect();
                group.authorized_operations =
                    operations(request.include_authorized_operations, GROUP_OPERATIONS);
            }
            Err(refused) => (group.error_code, group.error_message) = error_of(call.broker, Some(refused)),
        }
        after = core.node().state_lsn();
        response.groups.push(group);
    }
    call.after(&response, after)
}

fn member(node: &Node, id: &str, member: &Member) -> described::Member {
    let topics = member.assigned.iter().filter_map(|(id, count)| {
        Some(described::TopicPartitions {
            topic_id: id.0,
            topic_name: node.topic_by_id(*id)?.name.clone(),
            partitions: (0..*count).collect(),
        })
    });
    described::Member {
        member_id: id.to_owned(),
        rack_id: member.rack.clone(),
        member_epoch: member.epoch,
        client_id: member.client_id.clone(),
        client_host: host_of_origin(&member.host).to_owned(),
        subscribed_topic_names: member.topics.clone(),
        assignment: described::Assignment {
            topic_partitions: topics.collect(),
        },
    }
}

/// Lists the share groups that pass the filters of a request.
pub(crate) fn listed(broker: &Broker, request: &ListGroupsRequest) -> Vec<ListedGroup> {
    let passes = |filter: &[String], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let states = Vec::from_iter(
        ["Empty", "Stable"]
            .into_iter()
            .filter(|state| passes(&request.states_filter, state)),
    );
    if !passes(&request.types_filter, "share") {
        return Vec::new();
    }
    let core = broker.lock();
    let groups = core
        .node()
        .shares()
        .groups()
        .iter()
        .filter(|(_, group)| states.contains(&group.state()));
    Vec::from_iter(groups.map(|(id, group)| ListedGroup {
        group_id: id.clone(),
        protocol_type: "share".to_owned(),
        group_state: group.state().to_owned(),
        group_type: "Share".to_owned(),
    }))
}
