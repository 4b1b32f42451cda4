//! How near groups are to losing records to retention.

use std::collections::BTreeMap;

use anabranch_core::limits::METRIC_SERIES_MAX;

use super::row::{Family, Value, rows};
use super::scrape::{Place, Scrape};
use super::trend::{OfTopic, Outlook};
use crate::broker::Broker;
use crate::broker::progress::Basis;
use crate::broker::retention::{RetentionLimits, Uncommitted};

rows! {
    USED: Gauge "anabranch_group_retention_used_ratio" ["consumergroup", "topic"] "Age of the oldest record that is not committed, even one of a suspended or failing key, over the topic's `retention.ms`, or the estimated size of a partition's lag over `retention.bytes` if that is more; from 1 on records can be deleted unread; 0 in a topic that the group no longer reads; absent without lag, without such a limit, and until it is known";
}

fn uncommitted(place: &Place) -> Option<Uncommitted> {
    Some(Uncommitted {
        log: place.log.filter(|_| place.lag > 0)?,
        start: place.start,
        from: place.uncommitted_from(),
        end: place.end,
    })
}

pub(super) fn families(broker: &Broker, scrape: &Scrape, outlook: &Outlook) -> Vec<Family> {
    let mut limits = BTreeMap::new();
    let topics = scrape.groups.iter().flat_map(|group| {
        let mut by_topic = BTreeMap::<&String, Vec<&Place>>::new();
        for place in group.committed_places().filter(|place| place.lag > 0) {
            by_topic.entry(&place.topic).or_default().push(place);
        }
        by_topic
            .into_iter()
            .map(move |(topic, partitions)| (&group.id, topic, partitions))
    });
    let series = topics.filter_map(|(group, topic, partitions)| {
        let log = partitions.first()?.log?;
        let look_up = || broker.with(|core| RetentionLimits::of(broker, core.node(), log));
        let limits = *limits.entry(topic).or_insert_with(look_up);
        let key = (group.clone(), topic.clone());
        let age_s = outlook.topics.get(&key).and_then(OfTopic::lag_s);
        let suspended_s = outlook.suspended_lag_s.get(&key).copied();
        let age_s = age_s.into_iter().chain(suspended_s).reduce(f64::max);
        if partitions.iter().all(|place| place.basis == Basis::FormerCommit) {
            return (limits != RetentionLimits::default()).then(|| (vec![key.0, key.1], Value::Real(0.0)));
        }
        let by_size = partitions
            .into_iter()
            .filter_map(uncommitted)
            .filter_map(|unread| limits.bytes_used(broker, unread));
        let used = by_size
            .chain(age_s.and_then(|age_s| limits.time_used(age_s)))
            .reduce(f64::max)?;
        Some((vec![key.0, key.1], Value::Real(used)))
    });
    vec![USED.with(series.take(METRIC_SERIES_MAX))]
}
