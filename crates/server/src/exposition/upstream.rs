//! A shard in upstream mode.

use super::row::{Family, Value, level, rows};
use crate::upstream::Shard;

rows! {
    OWNER: Gauge "anabranch_upstream_owner" [] "1 if this node is the owner of the shard, 0 if it is a standby. A standby shows no topics and groups";
    READ: Counter "anabranch_upstream_read_bytes_total" [] "Bytes of records read from Kafka since this node became the owner. Their rate over that of `anabranch_fetched_bytes_total` is the read amplification";
    CACHE: Gauge "anabranch_upstream_cache_bytes" ["tier"] "Bytes of Kafka's batches that are cached, in `memory` and on `disk`";
    GROUPS: Gauge "anabranch_upstream_groups" ["state"] "Groups that are `held`, which means locked in Kafka and served here, and those whose members are `waiting` because the group cannot be locked";
}

pub(super) fn families(shard: &Shard) -> Vec<Family> {
    let (usage, (held, waiting)) = (shard.logs.usage(), shard.locks.counts());
    let labelled = |label: &str, value: Value| (vec![label.to_owned()], value);
    vec![
        OWNER.alone(level(shard.is_owner.into())),
        READ.alone(usage.read_bytes),
        CACHE.with([
            labelled("memory", level(usage.memory_bytes)),
            labelled("disk", level(usage.disk_bytes as usize)),
        ]),
        GROUPS.with([labelled("held", level(held)), labelled("waiting", level(waiting))]),
    ]
}
