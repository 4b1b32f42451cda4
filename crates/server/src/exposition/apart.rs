//! Groups with loud or failing keys, or with brakes on keys or partitions.
//!
//! Their quiet keys have the series of a deferral's new records. What is suspended, or set aside for a failing key, is left
//! out of their age, their stalls and their demand for members. It forms a further scrape, whose trends give its age for the
//! retention's ratio.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::{Part, Withheld};
use anabranch_core::ids::Now;
use anabranch_core::node::Node;

use super::row::{Family, Value, level, rows};
use super::scrape::{Group, Place, Scrape};
use crate::broker::apart::GroupApart;

rows! {
    BRAKED: Gauge "anabranch_group_braked_parts" ["consumergroup", "part", "brake"] "How many parts of the kind `key`, `topic` or `partition` are `suspended` or `limited`; absent without any";
    SUSPENDED: Gauge "anabranch_group_suspended_records" ["consumergroup", "topic"] "The uncommitted records of suspended keys and partitions, and of those that wait with them; absent without any such part";
    WITHHELD: Gauge "anabranch_group_withheld_partitions" ["consumergroup", "topic"] "Partitions in which all keys wait for a suspended one, because they cannot be split or have a record without its key; absent without any";
}

/// What a group has set apart, beside the lags in its places.
#[derive(Clone, Debug, Default)]
pub(super) struct Apart {
    /// The members that read the quiet keys; `None` unless keys are set apart.
    pub(super) keepers: Option<usize>,
    /// By topic: the partitions that wait whole for a suspended key.
    pub(super) withheld: BTreeMap<String, usize>,
}

impl Group {
    /// Returns whether [`Self::mark_apart`] may find anything.
    pub(super) fn may_set_apart(&self) -> bool {
        !self.brakes.parts.is_empty() || self.places.iter().any(|place| place.division.is_some())
    }

    pub(super) fn sets_keys_apart(&self) -> bool {
        self.apart.keepers.is_some()
    }

    /// Marks all places if the group sets keys apart, and otherwise those with a brake.
    pub(super) fn mark_apart(&mut self, node: &Node, now: Now) {
        let Some(apart) = GroupApart::of(node, &self.id) else {
            return;
        };
        self.apart.keepers = apart.keepers.as_ref().map(BTreeSet::len);
        let unsplit = apart
            .withheld
            .iter()
            .filter(|(_, why)| **why != Withheld::Suspended);
        let at_barriers = node.groups().barriers_beside_suspended_keys(&self.id);
        let waiting = BTreeSet::from_iter(
            unsplit
                .map(|(key, _)| *key)
                .chain(at_barriers.map(|(key, _)| key)),
        );
        for (topic, _) in waiting {
            if let Some(topic) = node.topic_by_id(topic) {
                *self.apart.withheld.entry(topic.name.clone()).or_default() += 1;
            }
        }
        for place in self.places.iter_mut().filter(|place| place.basis.is_read()) {
            let Some(topic) = node.topic_by_name(&place.topic) else {
                continue;
            };
            let key = (topic.id, place.partition);
            if apart.keepers.is_some() || apart.has_whole(&place.topic, key) {
                let waiting = node.groups().awaiting_turn(now, &self.id, key);
                place.limited_awaits_turn = place.account.limited > 0 && !waiting.is_empty();
                place.is_apart = true;
            }
        }
    }

    /// Returns the members that read the keys which are set apart, beside those for its other records. More members
    /// cannot share a loud slot, and make no limited key faster.
    pub(super) fn members_apart(&self, needed: impl Fn(u64) -> u64) -> u64 {
        let lags = || self.read_places().filter_map(Place::apart);
        let for_loud = needed(lags().map(|lag| lag.loud).sum()).min(lags().map(|lag| lag.loud_slots).sum());
        let mut parts = self.brakes.parts.iter();
        let limits_a_key =
            parts.any(|(part, brake)| part.key().is_some() && brake.records_per_second.is_some());
        for_loud.max(limits_a_key.into())
    }

    /// Adds the retrying member to those that are `wanted` for the other records, if the group has one to spare. A failing
    /// key asks for no further member, but without that one the other keys would wait behind it again.
    pub(super) fn with_retrying_member(&self, wanted: u64) -> u64 {
        let has_failing = self.read_places().any(|place| place.account.has_failing_slot);
        let with_retrying = wanted.max(1).saturating_add(has_failing.into());
        with_retrying.min(self.members as u64).max(wanted)
    }
}

/// Returns the groups with suspended parts or failing keys that are set aside, as if they had only the partitions whose
/// committed offsets stay at those.
pub(super) fn held_records(scrape: &Scrape) -> Scrape {
    let groups = scrape.groups.iter().filter_map(|group| {
        let held = group.places.iter().filter(|place| {
            place
                .apart()
                .is_some_and(|lag| lag.is_held || lag.has_failing_slot)
        });
        let places = Vec::from_iter(held.map(|place| Place {
            topic: place.topic.clone(),
            stalled: None,
            is_apart: false,
            ..*place
        }));
        (!places.is_empty()).then(|| Group {
            id: group.id.clone(),
            places,
            ..Group::default()
        })
    });
    Scrape {
        groups: groups.collect(),
        ..Scrape::default()
    }
}

pub(super) fn families(scrape: &Scrape) -> Vec<Family> {
    let mut braked = BTreeMap::<[&str; 3], usize>::new();
    let mut suspended = BTreeMap::<[&str; 2], u64>::new();
    for group in &scrape.groups {
        for (part, brake) in &group.brakes.parts {
            let kind = match part {
                Part::Key(_) => "key",
                Part::Topic(_) => "topic",
                Part::Partition(..) => "partition",
            };
            let brakes = [
                ("suspended", brake.is_suspended),
                ("limited", brake.records_per_second.is_some()),
            ];
            for (name, _) in brakes.into_iter().filter(|(_, is_set)| *is_set) {
                *braked.entry([&group.id, kind, name]).or_default() += 1;
            }
        }
        for place in &group.places {
            if let Some(lag) = place.apart().filter(|lag| lag.is_held) {
                *suspended.entry([&group.id, &place.topic]).or_default() += lag.suspended;
            }
        }
    }
    let owned = |labels: &[&str]| Vec::from_iter(labels.iter().map(|label| (*label).to_owned()));
    let withheld = scrape.groups.iter().flat_map(|group| {
        let topics = group.apart.withheld.iter();
        topics.map(|(topic, count)| (vec![group.id.clone(), topic.clone()], level(*count)))
    });
    vec![
        BRAKED.with(
            braked
                .iter()
                .map(|(labels, count)| (owned(labels), level(*count))),
        ),
        SUSPENDED.with(
            suspended
                .iter()
                .map(|(labels, records)| (owned(labels), Value::Count(*records))),
        ),
        WITHHELD.with(withheld),
    ]
}

#[cfg(test)]
mod tests {
    use anabranch_core::group::PartBrake;
    use anabranch_core::group::account::PartitionAccount;

    use super::super::deferral::new_records;
    use super::super::trend::{Outlook, Trends};
    use super::*;

    /// Four members, each good for 10 records a second, with partitions whose committed offsets stay at 100.
    fn scrape(end: i64, lags: &[PartitionAccount]) -> Scrape {
        let place = |(partition, lag): (i32, &PartitionAccount)| Place {
            topic: "t".to_owned(),
            partition,
            committed: 100,
            lag: end - 100,
            end,
            account: *lag,
            is_apart: true,
            ..Place::default()
        };
        let group = Group {
            id: "g".to_owned(),
            members: 4,
            room: 64,
            member_per_s: Some(10.0),
            confirmed_backlog: Some(u64::MAX),
            apart: Apart {
                keepers: Some(1),
                ..Apart::default()
            },
            places: (0..).zip(lags).map(place).collect(),
            ..Group::default()
        };
        Scrape {
            groups: vec![group],
            ..Scrape::default()
        }
    }

    /// Returns the outlook after scrapes that are 400 s apart. A record's timestamp is its offset, in seconds.
    fn outlook(scrapes: &[Scrape]) -> Outlook {
        let mut trends = [(); 3].map(|()| Trends::default());
        let timestamp = |place: &Place| Some(place.from() * 1_000);
        let outlooks = (1..).zip(scrapes).map(|(number, scrape)| {
            let now = Now {
                mono_ms: number * 400_000,
                wall_ms: 100_000_000,
            };
            let mut outlook = trends[0].look(now, scrape, timestamp);
            outlook.add_new_records(trends[1].look(now, &new_records(scrape), timestamp));
            outlook.add_suspended(trends[2].look(now, &held_records(scrape), timestamp));
            outlook
        });
        outlooks.reduce(|_, last| last).unwrap()
    }

    fn labels() -> (String, String) {
        ("g".to_owned(), "t".to_owned())
    }

    fn held(suspended: u64, waiting_from: i64) -> PartitionAccount {
        PartitionAccount {
            waiting: 5,
            waiting_from,
            suspended,
            is_held: true,
            ..PartitionAccount::default()
        }
    }

    #[test]
    fn a_suspended_key_with_a_flood_has_an_age_only_for_the_retention() {
        let found = outlook(&[
            scrape(20_000, &[held(19_000, 19_995)]),
            scrape(100_000, &[held(98_600, 99_995)]),
        ]);
        let topic = found.topics[&labels()];
        assert_eq!(
            (topic.stuck_s, topic.lag_s(), topic.unprocessed),
            (0.0, Some(5.0), 5)
        );
        assert_eq!(found.new_lag_s[&labels()], 5.0);
        assert_eq!(found.suspended_lag_s[&labels()], 99_900.0);
        assert_eq!(
            found.desired["g"], 1,
            "one record a second arrives for the quiet keys"
        );
    }

    fn failing(records: u64, waiting_from: i64) -> PartitionAccount {
        PartitionAccount {
            waiting: 5,
            waiting_from,
            failing: records,
            has_failing_slot: true,
            ..PartitionAccount::default()
        }
    }

    #[test]
    fn a_failing_key_is_no_stall_and_has_an_age_only_for_the_retention() {
        let found = outlook(&[
            scrape(20_000, &[failing(19_000, 19_995)]),
            scrape(100_000, &[failing(98_600, 99_995)]),
        ]);
        let topic = found.topics[&labels()];
        assert_eq!(
            (topic.stuck_s, topic.lag_s(), topic.unprocessed),
            (0.0, Some(5.0), 5)
        );
        assert_eq!(found.suspended_lag_s[&labels()], 99_900.0);
    }

    #[test]
    fn a_failing_key_keeps_its_retrying_member_and_asks_for_no_other() {
        let desired = |members, waiting| {
            let lag = PartitionAccount {
                waiting,
                ..failing(80_000, 89_000)
            };
            let mut scrape = scrape(90_000, &[lag]);
            scrape.groups[0].members = members;
            outlook(&[scrape]).desired["g"]
        };
        assert_eq!([desired(4, 0), desired(4, 5), desired(2, 5)], [2, 2, 2]);
        assert_eq!(desired(1, 5), 1);
        assert_eq!([desired(4, 1_200), desired(2, 1_200)], [3, 2]);
    }

    #[test]
    fn suspended_records_start_no_member() {
        let desired = |waiting| {
            let lag = PartitionAccount {
                waiting,
                ..held(880, 20_000)
            };
            let mut scrape = scrape(20_000, &[lag]);
            scrape.groups[0].members = 0;
            outlook(&[scrape]).desired["g"]
        };
        assert_eq!([desired(0), desired(5)], [0, 1]);
    }

    #[test]
    fn a_stall_of_the_quiet_keys_shows_beside_a_suspended_key() {
        let found = outlook(&[
            scrape(20_000, &[held(19_000, 19_995)]),
            scrape(20_000, &[held(19_000, 19_995)]),
        ]);
        assert_eq!(found.topics[&labels()].stuck_s, 400.0);
    }

    #[test]
    fn a_loud_slot_asks_for_one_member_and_a_limited_key_for_one_in_all_partitions() {
        let loud = |records| PartitionAccount {
            loud: records,
            loud_slots: 1,
            slowed_from: Some(100),
            ..PartitionAccount::default()
        };
        assert_eq!(outlook(&[scrape(90_000, &[loud(80_000); 6])]).desired["g"], 1 + 6);
        assert_eq!(outlook(&[scrape(90_000, &[loud(200); 6])]).desired["g"], 1 + 2);
        let limited = PartitionAccount {
            limited: 80_000,
            slowed_from: Some(100),
            ..PartitionAccount::default()
        };
        let paced = |awaits_turn| {
            let mut scrape = scrape(90_000, &[limited; 6]);
            let brake = PartBrake {
                is_suspended: false,
                until_ms: None,
                records_per_second: Some(1),
            };
            scrape.groups[0]
                .brakes
                .parts
                .insert(Part::Key(b"acme".to_vec()), brake);
            for place in &mut scrape.groups[0].places {
                place.limited_awaits_turn = awaits_turn;
            }
            scrape
        };
        let found = outlook(&[paced(true), paced(true)]);
        assert_eq!(
            (found.desired["g"], found.topics[&labels()].stuck_s),
            (1 + 1, 0.0)
        );
        let hung = outlook(&[paced(false), paced(false)]);
        assert_eq!(hung.topics[&labels()].stuck_s, 400.0);
    }
}
