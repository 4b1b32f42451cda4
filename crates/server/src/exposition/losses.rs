//! Records that split groups have lost.

use super::row::{Family, Value, rows};
use crate::broker::Broker;

rows! {
    LOST: Counter "anabranch_group_lost_records_total" ["consumergroup", "topic"] "Estimate of the records of split partitions that were deleted before the group had committed them, or that a member skipped by an offset reset or a seek on assignment; absent until there is one";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let series = broker.with(|core| {
        let node = core.node();
        Vec::from_iter(node.groups().lost_records().filter_map(|(group, topic, lost)| {
            let labels = vec![group.to_owned(), node.topic_by_id(topic)?.name.clone()];
            Some((labels, Value::Count(lost)))
        }))
    });
    vec![LOST.with(series)]
}
