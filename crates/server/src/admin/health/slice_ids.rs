//! Says that a group is short of slice ids, why, and what helps.

use anabranch_core::node::Node;

use crate::admin::model::Health;
use crate::admin::visibility::Visibility;

/// Adds the worst shortage in a visible topic. One that passes by itself matters only while records wait.
pub(super) fn describe(health: &mut Health, node: &Node, visible: &Visibility) {
    let shortages = node.groups().slice_id_shortages(&health.group);
    let worst = shortages
        .filter(|(_, shortage)| shortage.is_lasting() || (shortage.is_acute() && health.unread > 0))
        .filter_map(|(topic, shortage)| Some((&node.topic_by_id(topic)?.name, shortage)))
        .filter(|(topic, _)| visible.topic(topic))
        .min_by_key(|(_, shortage)| shortage.left());
    let Some((topic, shortage)) = worst else { return };
    health.summary = format!("{} {}", health.summary, shortage.cause(topic));
    let remedy = shortage.remedy(&health.group);
    health.action = Some(match health.action.take() {
        Some(rest) => format!("{remedy} {rest}"),
        None => remedy,
    });
}
