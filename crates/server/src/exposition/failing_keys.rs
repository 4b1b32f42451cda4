//! How many keys of a group keep failing, and for how long. No series names a key.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::ids::Now;
use anabranch_core::node::Node;

use super::row::{Family, Row, Value, level, rows};
use super::scrape::Scrape;

rows! {
    KEYS: Gauge "anabranch_group_failing_keys" ["consumergroup", "topic"] "The keys whose records keep failing, whether or not they are set aside; a key counts once for all partitions; absent without any";
    SECONDS: Gauge "anabranch_group_failing_key_seconds" ["consumergroup", "topic"] "For how long the oldest of those keys has failed";
}

/// The failing keys of one topic of a group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FailingKeys {
    count: usize,
    oldest_ms: u64,
}

/// Returns the failing keys of a group by the name of their topic.
pub(super) fn by_topic(node: &Node, now: Now, group: &str) -> BTreeMap<String, FailingKeys> {
    let mut topics = BTreeMap::<String, FailingKeys>::new();
    let mut counted = BTreeSet::new();
    for failing in node.groups().failing_keys(now, group) {
        let Some(topic) = node.topic_by_id(failing.partition.0) else {
            continue;
        };
        let keys = topics.entry(topic.name.clone()).or_default();
        keys.oldest_ms = keys.oldest_ms.max(failing.failing_ms);
        keys.count += usize::from(counted.insert((topic.id, failing.key)));
    }
    topics
}

pub(super) fn families(scrape: &Scrape) -> Vec<Family> {
    let family = |row: &'static Row, value: fn(&FailingKeys) -> Value| {
        row.with(scrape.groups.iter().flat_map(|group| {
            let topics = group.failing_keys.iter();
            topics.map(move |(topic, keys)| (vec![group.id.clone(), topic.clone()], value(keys)))
        }))
    };
    vec![
        family(&KEYS, |keys| level(keys.count)),
        family(&SECONDS, |keys| Value::Real(keys.oldest_ms as f64 / 1e3)),
    ]
}
