//! Records that splits have delivered without their ordering key.

use super::row::{Family, Value, rows};
use crate::broker::Broker;

rows! {
    MISSING: Counter "anabranch_group_missing_ordering_key_records_total" ["consumergroup", "topic"] "Records that were delivered in slices and lacked the group's ordering key, in a group that accepts missing-keys; absent until there is one";
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let series = broker.with(|core| {
        let all = core.engine.split_topics().iter();
        Vec::from_iter(all.filter_map(|(group, topic, missing)| {
            let total = missing?.total;
            let labels = vec![group.to_owned(), core.node().topic_by_id(topic)?.name.clone()];
            Some((labels, Value::Count(total)))
        }))
    });
    vec![MISSING.with(series)]
}
