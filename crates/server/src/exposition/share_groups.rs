//! Share groups, by topic.

use std::collections::BTreeMap;

use super::row::{Family, Value, level, rows};
use crate::broker::Broker;

rows! {
    MEMBERS: Gauge "anabranch_share_group_members" ["consumergroup"] "Members of a share group";
    LAG: Gauge "anabranch_share_group_lag" ["consumergroup", "topic"] "Records that a share group has not finished";
    RECORDS: Gauge "anabranch_share_group_records" ["consumergroup", "topic", "state"] "Unfinished records that are `locked` by a member, `retrying` after a delay, or `parking` until their dead letter is written";
    SPARED: Gauge "anabranch_share_group_spared_records" ["consumergroup", "topic"] "Records at the delivery limit that get no dead letter, since most records of their partition fail";
    BLOCKED: Gauge "anabranch_share_group_blocked_partitions" ["consumergroup", "topic"] "Partitions whose records wait because dead letters cannot be written, because most records fail, or because the group slows its rejections";
    GIVEN_UP: Counter "anabranch_share_group_given_up_total" ["consumergroup", "topic"] "Records that were rejected or reached the delivery limit";
}

#[derive(Default)]
struct Sums {
    lag: u64,
    states: BTreeMap<&'static str, usize>,
    spared: usize,
    blocked: usize,
    given_up: u64,
}

pub(super) fn families(broker: &Broker) -> Vec<Family> {
    let (mut members, mut topics) = (Vec::new(), BTreeMap::<Vec<String>, Sums>::new());
    for group in broker.share_views() {
        for (topic, one) in group.partitions {
            let sums = topics.entry(vec![group.id.clone(), topic]).or_default();
            sums.lag += one.lag;
            sums.spared += one.spared;
            sums.blocked +=
                usize::from(one.letter_failure.is_some() || one.spared > 0 || (one.is_slowed && one.lag > 0));
            sums.given_up += one.given_up;
            for (state, count) in [
                ("locked", one.locked),
                ("retrying", one.retrying),
                ("parking", one.parking),
            ] {
                *sums.states.entry(state).or_default() += count;
            }
        }
        members.push((vec![group.id], level(group.members)));
    }
    let states = topics.iter().flat_map(|(labels, sums)| {
        sums.states.iter().map(move |(state, count)| {
            (
                [labels.clone(), vec![(*state).to_owned()]].concat(),
                level(*count),
            )
        })
    });
    vec![
        MEMBERS.with(members),
        LAG.with(
            topics
                .iter()
                .map(|(labels, sums)| (labels.clone(), Value::Level(sums.lag as i64))),
        ),
        RECORDS.with(states),
        SPARED.with(
            topics
                .iter()
                .map(|(labels, sums)| (labels.clone(), level(sums.spared))),
        ),
        BLOCKED.with(
            topics
                .iter()
                .map(|(labels, sums)| (labels.clone(), level(sums.blocked))),
        ),
        GIVEN_UP.with(
            topics
                .iter()
                .map(|(labels, sums)| (labels.clone(), Value::Count(sums.given_up))),
        ),
    ]
}
