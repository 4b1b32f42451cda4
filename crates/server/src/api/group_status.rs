//! The DescribeConfigs by which the CLI asks for a [`GroupStatus`].

use std::collections::BTreeSet;

use anabranch_core::config::Values;
use anabranch_core::elastic::{Mode, RecordOrder};
use anabranch_core::group::Topics;
use anabranch_core::ids::{Lsn, TopicId};
use anabranch_core::node::Node;
use anabranch_wire::msg::describe_configs::DescribeConfigsResourceResult;

use crate::broker::Broker;
use crate::discovery::{GROUP_STATUS_KEY, GroupStatus};

/// Returns the one entry of the response for a group, which need not exist, and the entry that it must wait for.
pub(super) fn describe(broker: &Broker, group: &str) -> (DescribeConfigsResourceResult, Lsn) {
    let (mut status, after) = broker.update(|update| status_of(update.node(), group));
    status.can_be_released = broker.backend.cluster().is_some();
    let entry = DescribeConfigsResourceResult {
        name: GROUP_STATUS_KEY.to_owned(),
        value: serde_json::to_string(&status).ok(),
        read_only: true,
        ..Default::default()
    };
    (entry, after)
}

/// Returns an order as `elastic.order` spells it.
pub(crate) fn order_name(order: RecordOrder) -> &'static str {
    match order {
        RecordOrder::Partition => "partition",
        RecordOrder::Key => "key",
        RecordOrder::None => "none",
    }
}

fn status_of(node: &Node, group: &str) -> GroupStatus {
    let groups = node.groups();
    let state = groups.groups().get(group);
    let names = node.topics_read_by(group);
    let mut read = BTreeSet::from_iter(names.iter().filter_map(|name| Some(node.topic_by_name(name)?.id)));
    if let Some(state) = state.filter(|state| state.is_empty()) {
        read.extend(state.cursors.keys().map(|(topic, _)| *topic));
    }
    // No group has the empty id, so that gives the value of the topic or the broker.
    let topics = node.partitions();
    let needs_own_mode = read
        .iter()
        .any(|topic| topics.elastic_mode("", *topic) != Mode::Slices);
    if read.is_empty() {
        read.insert(TopicId::default());
    }
    let orders = read.iter().map(|topic| topics.record_order("", *topic));
    let inherited_order = orders.min().unwrap_or_default();
    let stored = node.state().group_configs(group).into_iter();
    GroupStatus {
        exists: state.is_some(),
        order: order_name(node.order_of(group)).to_owned(),
        inherited_order: order_name(inherited_order).to_owned(),
        needs_own_mode,
        is_deferring: groups.is_deferring(group),
        would_gain: groups
            .gains()
            .any(|(id, gain)| id == group && gain.obstacle.is_none()),
        can_be_released: false,
        stored_settings: stored.flat_map(Values::keys).cloned().collect(),
    }
}
