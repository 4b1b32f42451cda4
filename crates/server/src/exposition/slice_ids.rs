//! Groups that are short of the slice ids which JavaScript can represent.

use super::row::{Family, Value, rows};
use crate::broker::Broker;

rows! {
    LEFT: Gauge "anabranch_group_slice_ids_left" ["consumergroup", "topic"] "Slice ids that a group whose clients may be JavaScript can use, now or after its next commits, in the partition with the fewest; absent while it can use 64 or more at once";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let series = broker.with(|core| {
        let node = core.node();
        let mut series = Vec::new();
        for group in node.groups().groups_short_of_slice_ids() {
            series.extend(
                node.groups()
                    .slice_id_shortages(group)
                    .filter_map(|(topic, shortage)| {
                        let labels = vec![group.to_owned(), node.topic_by_id(topic)?.name.clone()];
                        Some((labels, Value::Count(shortage.left().into())))
                    }),
            );
        }
        series
    });
    vec![LEFT.with(series)]
}
