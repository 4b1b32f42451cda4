//! The `kafka_*` series that our dashboard, alerts and `top` need, under names of our own. The others can then be
//! left out beside `kafka_exporter`.

use anabranch_core::meta::Resource;

use super::row::{Family, Row, Value, rows};
use crate::broker::Broker;

rows! {
    MEMBERS: Gauge "anabranch_group_members" ["consumergroup"] "As `kafka_consumergroup_members`";
    LAG: Gauge "anabranch_group_lag_records" ["consumergroup", "topic"] "As `kafka_consumergroup_lag_sum`";
    COMMITTED: Gauge "anabranch_group_committed_offsets" ["consumergroup", "topic"] "As `kafka_consumergroup_current_offset_sum`";
    PARTITIONS: Gauge "anabranch_topic_partitions" ["topic"] "As `kafka_topic_partitions`";
    ENDS: Gauge "anabranch_topic_end_offsets" ["topic"] "Sum of `kafka_topic_partition_current_offset` over the topic's partitions";
}

const SETTING: &str = "metrics.kafka.series.enable";

fn own_row(exporter_name: &str) -> Option<&'static Row> {
    Some(match exporter_name {
        "kafka_consumergroup_members" => &MEMBERS,
        "kafka_consumergroup_lag_sum" => &LAG,
        "kafka_consumergroup_current_offset_sum" => &COMMITTED,
        "kafka_topic_partitions" => &PARTITIONS,
        "kafka_topic_partition_current_offset" => &ENDS,
        _ => return None,
    })
}

/// Adds the copies, and removes the `kafka_*` families if they are turned off, as they are on a node by default.
pub(super) fn apply(broker: &Broker, families: &mut Vec<Family>) {
    let copies = Vec::from_iter(families.iter().filter_map(|family| {
        let series = family.series.iter().map(|series| {
            let value = match &series.value {
                Value::ByPartition(levels) => {
                    Value::Level(levels.iter().copied().fold(0, i64::saturating_add))
                }
                other => other.clone(),
            };
            (series.labels.clone(), value)
        });
        Some(own_row(family.row.name)?.with(series))
    }));
    families.extend(copies);
    let names = [SETTING.to_owned()];
    let entries = broker.with(|core| core.node().describe_configs(&Resource::Broker, Some(&names)));
    let mut values = entries.into_iter().flatten().filter_map(|entry| entry.value);
    if values.any(|value| value.eq_ignore_ascii_case("false")) {
        families.retain(|family| !family.row.name.starts_with("kafka_"));
    }
}
