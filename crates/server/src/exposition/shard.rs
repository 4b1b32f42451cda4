//! A shard in upstream mode.

use super::row::{Family, Value, level, rows};
use crate::broker::backend::Statistics;
use crate::broker::cluster::Cluster;

rows! {
    INFO: Gauge "anabranch_upstream_info" ["name", "shard"] "Always 1. The labels are the setting `upstream.name`, and the shard whose port this is";
    NODES: Gauge "anabranch_upstream_nodes" [] "Live nodes of the deployment, as this node last heard from Kafka";
    OWNER: Gauge "anabranch_upstream_owner" [] "1 if this node serves the shard. 0 if it is a standby, or an owner whose writes Kafka does not confirm; then it shows no topics and groups";
    READ: Counter "anabranch_upstream_read_bytes_total" [] "Bytes of records read from Kafka since this node became the owner. Their rate over that of `anabranch_fetched_bytes_total` is the read amplification";
    CACHE: Gauge "anabranch_upstream_cache_bytes" ["tier"] "Bytes of Kafka's batches that are cached, in `memory` and on `disk`";
    GROUPS: Gauge "anabranch_upstream_groups" ["state"] "Groups that are `held`, which means locked in Kafka and served here, and those whose members are `waiting` because the group cannot be locked";
}

pub(super) fn families(cluster: Cluster, usage: &Statistics, is_serving: bool) -> Vec<Family> {
    let (held, waiting) = (usage.held_groups, usage.waiting_groups);
    let labelled = |label: &str, value: Value| (vec![label.to_owned()], value);
    vec![
        INFO.with([(vec![cluster.name, cluster.shard.to_string()], level(1))]),
        NODES.alone(level(cluster.nodes.len())),
        OWNER.alone(level(is_serving.into())),
        READ.alone(usage.read_bytes),
        CACHE.with([
            labelled("memory", level(usage.cached_memory_bytes)),
            labelled("disk", level(usage.cached_disk_bytes as usize)),
        ]),
        GROUPS.with([labelled("held", level(held)), labelled("waiting", level(waiting))]),
    ]
}
