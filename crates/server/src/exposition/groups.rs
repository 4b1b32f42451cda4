//! Groups: what they have read, what is left, who is there.

use std::collections::BTreeMap;

use anabranch_core::elastic::RecordOrder;
use anabranch_core::limits::{METRIC_SERIES_MAX, reached};

use super::row::{Family, Row, Value, level, rows};
use super::scrape::{Group, Place, Scrape};
use super::trend::{OfTopic, Outlook};
use crate::api::group_status::order_name;
use crate::broker::Broker;
use crate::broker::bottleneck::PartitionLag;

rows! {
    MEMBERS: Gauge "kafka_consumergroup_members" ["consumergroup"] "Members of the group";
    OFFSET: Gauge "kafka_consumergroup_current_offset" ["consumergroup", "topic", "partition"] "Committed offset; of a split partition, the lowest that a member still needs";
    OFFSET_SUM: Gauge "kafka_consumergroup_current_offset_sum" ["consumergroup", "topic"] "Sum of the committed offsets of the topic's partitions";
    LAG: Gauge "kafka_consumergroup_lag" ["consumergroup", "topic", "partition"] "Records from the committed offset to the end of the partition";
    LAG_SUM: Gauge "kafka_consumergroup_lag_sum" ["consumergroup", "topic"] "Sum of the lag over the topic's partitions";
    UNPROCESSED: Gauge "anabranch_group_unprocessed_records" ["consumergroup", "topic"] "The lag without suspended keys and partitions and the records that faster slices have committed, and with those that wait for a partition's first commit; counted in split partitions, or estimated from a sample where they span many megabytes; 0 in a topic that the group no longer reads";
    IDLE: Gauge "anabranch_group_idle_members" ["consumergroup"] "Members that hold no partition, nor a slice of one";
    STAY: Gauge "anabranch_group_longest_stay_seconds" ["consumergroup"] "Of a group with offsets and without members, the longest time for which it has had members, through gaps of up to 10 minutes; absent if the group is enabled, or if its history does not show that time";
    DESIRED: Gauge "anabranch_group_desired_members" ["consumergroup"] "Members that would read the unprocessed records, and what comes in meanwhile, within a minute, by the speed at which members of the group were seen to work; at most as many as can have work, past the number of partitions where these may be split; records ask for further members only while their owner commits; no more than it has while `anabranch_group_bottleneck` is set, and as many while it is suspended; 0 if there is nothing to read, or it has no members and only suspended records";
    BOTTLENECK: Gauge "anabranch_group_bottleneck" ["consumergroup", "cause"] "1 while the broker cannot deliver the group's backlog faster, because of the group's `rate-limit`, its members' `quota`, a `kafka-quota`, its own `read-rate`, its `cache` or its `cpu`; else absent";
    SUSPENDED: Gauge "anabranch_group_suspended" ["consumergroup"] "1 while an operator has suspended the group; else absent";
    ENABLED: Gauge "anabranch_group_enabled" ["consumergroup", "order"] "1 if the group is enabled, with the order `key` or `none`; else 0, with the order `partition`";
    GAIN_RECORDS: Gauge "anabranch_group_split_gain_records" ["consumergroup"] "Uncommitted records that idle members would share if `elastic.mode` were not `off`; absent without such a backlog, or if the group would not be split anyway";
    GAIN_SECONDS: Gauge "anabranch_group_split_gain_seconds" ["consumergroup"] "How much sooner those records would be done, at the owners' measured rate and no sooner than their hottest key; absent until a rate is measured";
    LAG_SECONDS: Gauge "anabranch_group_lag_seconds" ["consumergroup", "topic"] "Age of the batch with the oldest record that is neither committed nor in a suspended key or partition, by the newest of its timestamps, of all partitions of the topic; 0 if everything is read, and in a topic that the group no longer reads; absent until it is known";
    STUCK: Gauge "anabranch_group_stuck_seconds" ["consumergroup", "topic"] "For how long the committed offset of a partition has not moved, though there are records behind it and the group has members, or members that keep returning and leaving, as seen by scrapes; of the partition where that is longest, also before its first commit; 0 in a topic that the group no longer reads";
    HOTTEST: Gauge "anabranch_group_hottest_slot_share" ["consumergroup", "topic"] "Part of the unread records of a split partition that lies in its fullest slot, which one member must read alone: 0 to 1; of the partition where it is largest, as counted after the scrape before; absent below 100 records";
    SHARING: Gauge "anabranch_group_sharing_members" ["consumergroup", "topic", "partition"] "Members that share a split partition; absent while it is unsplit";
    MOVING: Gauge "anabranch_group_moving_slots" ["consumergroup", "topic", "partition"] "Of the 4,096 slots of a split partition, those in transit from one member to another";
    LEFT_OUT: Gauge "anabranch_metric_series_left_out" [] "Series by group and partition, and of ages, standstills and hottest slots by group and topic, that are left out because there are too many; lag and offsets by topic are always there";
}

/// Lists the groups that the broker holds up.
pub(super) fn find_bottlenecks(broker: &Broker, scrape: &Scrape, outlook: &mut Outlook) {
    for group in scrape.groups.iter().filter(|group| group.members > 0) {
        let lags = group.read_places().map(|place| PartitionLag {
            log: place.log,
            records: place.lag.unsigned_abs(),
            is_split: place.division.is_some(),
        });
        if let Some(cause) = broker.bottleneck(group.limiter, lags) {
            outlook.note_bottleneck(group, cause);
        }
    }
}

pub(super) fn families(scrape: &Scrape, outlook: &Outlook) -> Vec<Family> {
    let all = scrape
        .groups
        .iter()
        .map(|group| group.committed_places().count())
        .sum::<usize>();
    reached::METRIC_SERIES_MAX.when(all > METRIC_SERIES_MAX);
    let shown = all.min(METRIC_SERIES_MAX);
    let topics = outlook.topics.len();
    let of_group = |group: &Group| vec![group.id.clone()];
    let gains = || scrape.gains.iter();
    vec![
        SUSPENDED.with(
            scrape
                .groups
                .iter()
                .filter(|group| group.brakes.is_suspended)
                .map(|group| (of_group(group), level(1))),
        ),
        MEMBERS.with(
            scrape
                .groups
                .iter()
                .map(|group| (of_group(group), level(group.members))),
        ),
        places(&OFFSET, scrape, |place| Some(place.committed.into())),
        sums(&OFFSET_SUM, scrape, |place| place.committed),
        places(&LAG, scrape, |place| Some(place.lag.into())),
        sums(&LAG_SUM, scrape, |place| place.lag),
        UNPROCESSED.with(outlook.topics.iter().map(|((group, topic), found)| {
            (
                vec![group.clone(), topic.clone()],
                Value::Count(found.unprocessed),
            )
        })),
        IDLE.with(
            scrape
                .groups
                .iter()
                .filter_map(|group| Some((of_group(group), level(group.idle?)))),
        ),
        STAY.with(scrape.groups.iter().filter_map(|group| {
            let stay_ms = group.longest_stay_ms.filter(|_| !group.places.is_empty())?;
            Some((of_group(group), Value::Real(stay_ms as f64 / 1e3)))
        })),
        DESIRED.with(
            outlook
                .desired
                .iter()
                .map(|(group, desired)| (vec![group.clone()], Value::Count(*desired))),
        ),
        BOTTLENECK.with(
            outlook
                .bottlenecks
                .iter()
                .map(|(group, cause)| (vec![group.clone(), cause.name().to_owned()], level(1))),
        ),
        ENABLED.with(scrape.groups.iter().map(|group| {
            let labels = vec![group.id.clone(), order_name(group.order).to_owned()];
            (labels, level(usize::from(group.order != RecordOrder::Partition)))
        })),
        GAIN_RECORDS.with(gains().map(|(group, gain)| (vec![group.clone()], Value::Count(gain.records)))),
        GAIN_SECONDS.with(gains().filter_map(|(group, gain)| {
            let saved_ms = gain
                .times
                .map(|times| times.unsplit_ms.saturating_sub(times.split_ms))?;
            Some((vec![group.clone()], Value::Real(saved_ms as f64 / 1e3)))
        })),
        of_topics(&LAG_SECONDS, outlook, OfTopic::lag_s),
        of_topics(&STUCK, outlook, |topic| Some(topic.stuck_s)),
        of_topics(&HOTTEST, outlook, |topic| topic.hottest),
        places(&SHARING, scrape, |place| Some(level(place.division?.0))),
        places(&MOVING, scrape, |place| Some(level(place.division?.1))),
        LEFT_OUT.with([(
            Vec::new(),
            level(all - shown + topics - topics.min(METRIC_SERIES_MAX)),
        )]),
    ]
}

/// A value for each partition of each group, as far as they are shown.
fn places(row: &'static Row, scrape: &Scrape, value: impl Fn(&Place) -> Option<Value>) -> Family {
    let all = scrape
        .groups
        .iter()
        .flat_map(|group| group.committed_places().map(move |place| (group, place)));
    row.with(all.take(METRIC_SERIES_MAX).filter_map(|(group, place)| {
        let labels = vec![group.id.clone(), place.topic.clone(), place.partition.to_string()];
        Some((labels, value(place)?))
    }))
}

/// A value for each topic of each group, as far as they are shown.
fn of_topics(row: &'static Row, outlook: &Outlook, value: impl Fn(&OfTopic) -> Option<f64>) -> Family {
    let shown = outlook.topics.iter().take(METRIC_SERIES_MAX);
    row.with(shown.filter_map(|((group, topic), found)| {
        let labels = vec![group.clone(), topic.clone()];
        Some((labels, Value::Real(value(found)?)))
    }))
}

/// The sum over the partitions of each topic of each group.
fn sums(row: &'static Row, scrape: &Scrape, value: impl Fn(&Place) -> i64) -> Family {
    let mut sums = BTreeMap::<(&str, &str), i64>::new();
    for group in &scrape.groups {
        for place in group.committed_places() {
            let sum = sums.entry((&group.id, &place.topic)).or_default();
            *sum = sum.saturating_add(value(place));
        }
    }
    let label = |(group, topic): (&str, &str)| vec![group.to_owned(), topic.to_owned()];
    row.with(sums.into_iter().map(|(key, sum)| (label(key), Value::Level(sum))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(partition: i32) -> Place {
        Place {
            topic: "t".to_owned(),
            partition,
            committed: 10,
            lag: 2,
            start: 0,
            end: 12,
            log: None,
            division: (partition == 0).then_some((3, 17)),
            ..Place::default()
        }
    }

    fn scrape(partitions: i32) -> Scrape {
        Scrape {
            groups: vec![Group {
                id: "g".to_owned(),
                members: 4,
                idle: Some(1),
                room: 8,
                member_per_s: None,
                places: (0..partitions).map(place).collect(),
                ..Group::default()
            }],
            ..Scrape::default()
        }
    }

    fn family(scrape: &Scrape, name: &str) -> Family {
        let mut all = families(scrape, &Outlook::default()).into_iter();
        all.find(|family| family.row.name == name).unwrap()
    }

    #[test]
    fn sums_hold_what_is_left_out() {
        let many = i32::try_from(METRIC_SERIES_MAX).unwrap() + 5;
        let scrape = scrape(many);
        assert_eq!(
            family(&scrape, "kafka_consumergroup_lag").series.len(),
            METRIC_SERIES_MAX
        );
        let sum = family(&scrape, "kafka_consumergroup_lag_sum");
        assert_eq!(sum.series[0].value, Value::Level(2 * i64::from(many)));
        let left_out = family(&scrape, "anabranch_metric_series_left_out");
        assert_eq!(left_out.series[0].value, Value::Level(5));
    }

    #[test]
    fn what_is_told_by_topic_beside_the_sums_is_bounded_as_well() {
        let key = |number: usize| ("g".to_owned(), format!("topic-{number:06}"));
        let topics = (0..METRIC_SERIES_MAX + 3).map(|number| (key(number), OfTopic::default()));
        let outlook = Outlook {
            topics: topics.collect(),
            ..Outlook::default()
        };
        let found = families(&scrape(1), &outlook);
        let series = |name: &str| {
            let family = found.iter().find(|family| family.row.name == name);
            family.unwrap().series.clone()
        };
        assert_eq!(series("anabranch_group_stuck_seconds").len(), METRIC_SERIES_MAX);
        assert_eq!(series("anabranch_group_lag_seconds").len(), METRIC_SERIES_MAX);
        assert_eq!(
            series("anabranch_metric_series_left_out")[0].value,
            Value::Level(3)
        );
    }

    #[test]
    fn only_divided_partitions_are_shared() {
        let scrape = scrape(3);
        let sharing = family(&scrape, "anabranch_group_sharing_members");
        assert_eq!(sharing.series.len(), 1);
        assert_eq!(sharing.series[0].labels, ["g", "t", "0"]);
        assert_eq!(sharing.series[0].value, Value::Level(3));
        assert_eq!(
            family(&scrape, "anabranch_group_idle_members").series[0].value,
            Value::Level(1)
        );
    }
}
