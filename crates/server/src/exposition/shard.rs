//! A shard in upstream mode.

use super::row::{Family, Value, level, rows};
use super::scrape::Scrape;
use crate::broker::backend::{Backend, Statistics};
use crate::broker::cluster::{Cluster, Custody};

rows! {
    INFO: Gauge "anabranch_upstream_info" ["name", "shard"] "Always 1. The labels are the setting `upstream.name`, and the shard whose port this is: 0 without `upstream.shards`";
    OWN_SHARD: Gauge "anabranch_upstream_own_shard" [] "The number of this node's shard; absent unless the nodes share the work";
    NODES: Gauge "anabranch_upstream_nodes" [] "Live nodes of the deployment, as this node last heard from Kafka";
    OWNER: Gauge "anabranch_upstream_owner" [] "1 if this node serves the shard. 0 if it is a standby, or an owner whose writes Kafka does not confirm; then it shows no topics and groups";
    HINDERED: Gauge "anabranch_upstream_hindered" ["cause"] "1 while this node gets no work because it is `drained`, `stopping`, `unfit`, `unreached`, `crashing` or `unwritable`; else absent";
    TIED: Gauge "anabranch_upstream_tied_percent" ["consumergroup"] "The part of the deployment's traffic that this group and others tie to this node, while that is over one and a half times the node's part; else absent";
    READ: Counter "anabranch_upstream_read_bytes_total" [] "Bytes of records read from Kafka since this node became the owner. Their rate over that of `anabranch_fetched_bytes_total` is the read amplification";
    LOGINS_FAILED: Counter "anabranch_upstream_login_failures_total" [] "Logins and TLS handshakes at Kafka that failed after the node's start. The SASL logins of relayed clients do not count";
    CACHE: Gauge "anabranch_upstream_cache_bytes" ["tier"] "Bytes of Kafka's batches that are cached, in `memory` and on `disk`";
    GROUPS: Gauge "anabranch_upstream_groups" ["state"] "Groups that are `passed` through to Kafka; `held`, which means locked in Kafka and served here; and those whose members are `waiting` because neither is possible";
    HELD: Gauge "anabranch_upstream_group_held" ["consumergroup"] "1 if the group is locked in Kafka, so that it needs `anabranch group release` before a roll-back; else 0";
    DIRECT: Gauge "anabranch_upstream_group_direct_members" ["consumergroup"] "Members of a passed group that do not connect through this shard";
    REPEATED: Gauge "anabranch_upstream_group_repeated_records" ["consumergroup"] "Estimate of the committed records of split partitions that are delivered again if the group moves back to Kafka without a release";
}

pub(super) fn families(cluster: Cluster, usage: &Statistics, is_serving: bool) -> Vec<Family> {
    let (held, waiting) = (usage.held_groups, usage.waiting_groups);
    let labelled = |label: &str, value: Value| (vec![label.to_owned()], value);
    // Alerts and dashboards take the metrics of a process from the port of shard 0.
    let is_spread = cluster.shards.iter().any(|one| one.topics.is_some());
    let of_port = if is_spread { 0 } else { cluster.shard };
    let own = cluster.nodes.iter().filter(|one| one.id == cluster.node_id);
    let hindrances = Vec::from_iter(own.clone().filter_map(|one| one.hindrance.clone()));
    let knot = cluster.knot.iter().filter(|knot| knot.node == cluster.node_id);
    vec![
        INFO.with([(vec![cluster.name, of_port.to_string()], level(1))]),
        OWN_SHARD.with(
            own.filter(|_| is_spread)
                .flat_map(|one| &one.shards)
                .map(|shard| (Vec::new(), level((*shard).into()))),
        ),
        NODES.alone(level(cluster.nodes.len())),
        OWNER.alone(level(is_serving.into())),
        HINDERED.with(hindrances.iter().map(|cause| labelled(cause, level(1)))),
        TIED.with(knot.flat_map(|knot| {
            knot.groups
                .iter()
                .map(|id| labelled(id, level(knot.percent.into())))
        })),
        READ.alone(usage.read_bytes),
        LOGINS_FAILED.alone(usage.login_failures),
        CACHE.with([
            labelled("memory", level(usage.cached_memory_bytes)),
            labelled("disk", level(usage.cached_disk_bytes as usize)),
        ]),
        GROUPS.with([
            labelled("held", level(held)),
            labelled("passed", level(usage.passed_groups)),
            labelled("waiting", level(waiting)),
        ]),
    ]
}

pub(super) fn of_groups(backend: &dyn Backend, scrape: &Scrape) -> [Family; 3] {
    let all = Vec::from_iter(
        scrape
            .groups
            .iter()
            .filter_map(|group| Some((&group.id, backend.custody(&group.id)?))),
    );
    let each = |value: fn(&Custody) -> usize| {
        all.iter()
            .map(move |(id, one)| (vec![(*id).clone()], level(value(one))))
    };
    [
        HELD.with(each(|one| {
            (!matches!(one.state.as_str(), "free" | "passed")).into()
        })),
        DIRECT.with(each(|one| one.direct_members)),
        REPEATED.with(each(|one| one.repeated_records as usize)),
    ]
}
