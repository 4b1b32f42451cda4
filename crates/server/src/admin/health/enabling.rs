//! Whether a group is enabled, and the signs against that which the broker sees without reading records.

use anabranch_core::elastic::Mode;
use anabranch_core::group::Topics;
use anabranch_core::node::Node;

use crate::admin::model::{GroupSign, Health};
use crate::admin::signs;
use crate::admin::visibility::Visibility;
use crate::broker::progress;

pub(super) fn describe(health: &mut Health, node: &Node, visible: &Visibility) {
    let group = &health.group;
    // It is no consumer group, so enabling it changes nothing and is not proposed.
    if node.groups().has_streams_members(group) {
        health
            .summary
            .push_str(" It has group.protocol=streams, so it is never split.");
        return;
    }
    let is_enabled = node.is_enabled(group);
    health.enabled = Some(is_enabled);
    // Under `elastic.mode=off` the offsets fall once the slices have merged.
    health.keeps_slice_offsets = !is_enabled
        && progress::of(node, group, ..).any(|partition| {
            partition.split.is_some()
                && visible.topic(&partition.topic.name)
                && node.partitions().elastic_mode(group, partition.topic.id) == Mode::Slices
        });
    health.objection = node.groups().seek_objection(group);
    let accepted = signs::accepted(node, group);
    let seen = signs::seen(node, group, visible);
    health.signs = seen.iter().map(|sign| GroupSign::new(sign, &accepted)).collect();
}
