//! Says that the broker is what limits a group with a backlog.

use anabranch_core::group::elastic::Limiter;

use crate::admin::model::Health;
use crate::admin::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::bottleneck::{Bottleneck, PartitionLag};
use crate::broker::progress::GroupProgress;

pub(super) fn describe(health: &mut Health, broker: &Broker, visible: &Visibility, limiter: Option<Limiter>) {
    // Members that get no records look stalled.
    if ![
        "backlog",
        "falling-behind",
        "partition-waiting",
        "stalled",
        "deferring",
    ]
    .contains(&health.condition.as_str())
    {
        return;
    }
    let lags = broker.with(|core| {
        let now = core.group_clock.now(broker.clock.now());
        let reading = GroupProgress::new(core.node(), &health.group, now);
        let shown = reading
            .within(..)
            .filter(|one| one.basis.is_read() && visible.topic(&one.topic.name));
        Vec::from_iter(shown.map(PartitionLag::from))
    });
    let Some(bottleneck) = broker.bottleneck(limiter, lags) else {
        return;
    };
    let (sentence, remedy) = match bottleneck {
        Bottleneck::KafkaQuota => (
            "A quota in Kafka throttles the node's reads.",
            "Raise the quota of the node's service account and client id, which all its groups share.",
        ),
        Bottleneck::ReadRate => (
            "The node reads from Kafka as fast as it is allowed to.",
            "Raise upstream.read.bytes.per.second.",
        ),
        Bottleneck::RateLimit if health.condition == "falling-behind" => (
            "Records arrive faster than its rate limit allows.",
            "Raise the limit with `anabranch group limit` before retention deletes unread records.",
        ),
        Bottleneck::RateLimit => (
            "It runs at its rate limit.",
            "`anabranch group limit` changes or removes the limit.",
        ),
        Bottleneck::Quota => (
            "A quota delays the fetches of its members.",
            "Raise their quota with `anabranch quota`.",
        ),
        Bottleneck::Cache => (
            "Members are further apart than the broker's cache holds, so it decompresses each record several times.",
            "Raise upstream.cache.disk.bytes at a node, or slice.spill.bytes, and check that the disk has free space.",
        ),
        Bottleneck::Cpu => (
            "The broker's CPU is the limit: all threads that filter and compress slices are busy.",
            "Give the broker more cores, or a faster disk if its cores are idle.",
        ),
    };
    health.bottleneck = Some(bottleneck.name().to_owned());
    health.summary = format!("{} {sentence}", health.summary);
    let rest = health.action.as_deref().filter(|_| !health.stalls.is_empty());
    health.action = Some(format!(
        "{remedy} {}",
        rest.unwrap_or("More members do not help.")
    ));
}
