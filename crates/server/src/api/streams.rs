//! Error responses of the streams protocol (KIP-1071). A node forwards that protocol, and the embedded log lacks it.

use anabranch_core::Refused;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::streams_group_describe::DescribedGroup;
use anabranch_wire::msg::*;

use super::{check_names, each_once};
use crate::api::dispatch::Call;
use crate::broker::Broker;
use crate::net::connection::{Close, Pending};

pub(crate) fn rejected_heartbeat(broker: &Broker, refused: &Refused) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse {
        error_code: broker.code(refused.code()),
        error_message: Some(refused.message().to_owned()),
        ..Default::default()
    }
}

pub(crate) fn rejected_group(broker: &Broker, group_id: String, refused: &Refused) -> DescribedGroup {
    DescribedGroup {
        group_id,
        error_code: broker.code(refused.code()),
        error_message: Some(refused.message().to_owned()),
        ..Default::default()
    }
}

pub(crate) fn rejected_update(
    broker: &Broker,
    refused: &Refused,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: broker.code(refused.code()),
        error_message: Some(refused.message().to_owned()),
        ..Default::default()
    }
}

fn unsupported() -> Refused {
    Refused::new(
        ErrorCode::UnsupportedVersion,
        "this broker has no streams groups; set group.protocol=classic",
    )
}

pub(crate) fn heartbeat(call: Call<'_>, _request: StreamsGroupHeartbeatRequest) -> Result<Pending, Close> {
    call.now(&rejected_heartbeat(call.broker, &unsupported()))
}

pub(crate) fn describe(call: Call<'_>, request: StreamsGroupDescribeRequest) -> Result<Pending, Close> {
    check_names(request.group_ids.len())?;
    let reject = |id| rejected_group(call.broker, id, &unsupported());
    call.now(&StreamsGroupDescribeResponse {
        groups: each_once(request.group_ids).map(reject).collect(),
        ..Default::default()
    })
}

pub(crate) fn update_description(
    call: Call<'_>,
    _request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Result<Pending, Close> {
    call.now(&rejected_update(call.broker, &unsupported()))
}
