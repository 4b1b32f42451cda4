//! Groups that defer. Their committed offsets follow the backlog, so the new records get series of their own.
//!
//! The new records of all such groups form a second scrape, whose trends give their age and their stalls. The quiet keys
//! of a group that sets keys apart count as new records, and its loud and limited ones as the backlog.

use std::collections::BTreeMap;

use anabranch_core::elastic::Workload;
use anabranch_core::group::deferral::{DeferralPhase, DeferralReport};
use anabranch_core::ids::{Now, Offset};
use anabranch_core::limits::METRIC_SERIES_MAX;
use anabranch_core::node::Node;

use super::row::{Family, Row, Value, level, rows};
use super::scrape::{Group, Place, Scrape};
use super::trend::Outlook;
use crate::broker::progress::Progress;

rows! {
    DEFERRED: Gauge "anabranch_group_deferred_records" ["consumergroup", "topic"] "The backlog that a group has deferred: its uncommitted records before the boundaries, or those of its loud and limited keys; absent unless it defers or sets keys apart";
    NEW: Gauge "anabranch_group_new_records" ["consumergroup", "topic"] "The uncommitted records of such a group that are for its keepers: the new ones, or those of its quiet keys";
    NEW_SECONDS: Gauge "anabranch_group_new_lag_seconds" ["consumergroup", "topic"] "As `anabranch_group_lag_seconds`, for `anabranch_group_new_records`";
    KEEPERS: Gauge "anabranch_group_deferral_keepers" ["consumergroup"] "The keepers that `group defer` has asked for, or those of the quiet keys; 0 after a cancel; absent unless the group defers or sets keys apart";
    NEEDS_KEEPERS: Gauge "anabranch_group_needs_keepers" ["consumergroup"] "1 while the lag of a group's new records grows, so that `group defer` needs more `--keepers`; else 0, and absent unless the group defers";
}

/// The two lags of a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lags {
    pub(super) backlog: u64,
    pub(super) new_records: u64,
    /// The lowest offset at which new records resume.
    pub(super) new_from: Offset,
}

/// Returns the deferral of a group whose boundaries are stored.
pub(super) fn stored(node: &Node, now: Now, group: &str) -> Option<DeferralReport> {
    let mut deferral = node.groups().deferral(now, &node.partitions(), group)?;
    deferral.partitions.sort_by_key(|partition| partition.key);
    (deferral.phase != DeferralPhase::Starting).then_some(deferral)
}

/// Returns the lags of a partition of a group with a [`stored`] deferral; `None` if the group does not read it.
pub(super) fn lags(
    node: &Node,
    group: &str,
    deferral: &DeferralReport,
    progress: &Progress<'_>,
) -> Option<Lags> {
    let partitions = &deferral.partitions;
    let index = partitions.binary_search_by_key(&progress.key(), |partition| partition.key);
    let partition = &partitions[index.ok()?];
    let of_keepers = progress.split.and_then(|split| {
        let resume = node.groups().resume_points(group, progress.key());
        resume.restricted(split.deferral()?.freed()).lowest()
    });
    Some(Lags {
        backlog: partition.backlog,
        new_records: partition.new_records,
        new_from: of_keepers.unwrap_or(progress.committed),
    })
}

/// Returns the groups that defer or set keys apart, as if they had only their new records.
pub(super) fn new_records(scrape: &Scrape) -> Scrape {
    let new_side = |place: &Place| {
        let lags = place.two_lags()?;
        Some(Place {
            topic: place.topic.clone(),
            committed: lags.new_from,
            lag: i64::try_from(lags.new_records).unwrap_or(i64::MAX),
            first_unread: lags.new_from.max(place.first_unread),
            division: None,
            stalled: None,
            deferred: None,
            is_apart: false,
            ..*place
        })
    };
    let groups = scrape.groups.iter().filter(|group| group.has_two_lags());
    let groups = groups.map(|group| Group {
        id: group.id.clone(),
        members: group.members,
        brakes: group.brakes.clone(),
        empty_since_ms: group.empty_since_ms,
        places: Vec::from_iter(group.places.iter().filter_map(new_side).map(|mut place| {
            place.awaits_turn |= group.deferral.is_some() && !group.has_keepers();
            place
        })),
        ..Group::default()
    });
    Scrape {
        groups: groups.collect(),
        ..Scrape::default()
    }
}

impl Place {
    fn two_lags(&self) -> Option<Lags> {
        self.deferred.or(self.apart().map(|lag| Lags {
            backlog: lag.slowed(),
            new_records: lag.waiting,
            new_from: lag.waiting_from,
        }))
    }
}

impl Group {
    fn has_two_lags(&self) -> bool {
        self.deferral.is_some() || self.sets_keys_apart()
    }

    /// Returns whether it defers, with members that read only new records. Otherwise those wait their turn in the log.
    fn has_keepers(&self) -> bool {
        self.members > 1 && self.keepers > 0
    }
}

/// Returns the keepers, and the members that would read the backlog within a minute, but at least one.
///
/// New records ask for no more, since a member that joins reads the backlog. Nor do those of a stalled member,
/// and only the `confirmed_fraction` of the backlog that the members are known to work on.
pub(super) fn desired_members(
    group: &Group,
    member_per_s: Option<f64>,
    confirmed_fraction: f64,
    room: u64,
) -> u64 {
    let present = group.members as u64;
    let wanted = member_per_s.map_or(present, |member_per_s| {
        let lags = group.read_places().filter_map(|place| place.deferred);
        let backlog = Workload {
            backlog: lags.map(|lags| lags.backlog).fold(0, u64::saturating_add),
            arrivals_per_s: 0.0,
            member_per_s,
        };
        let needed = backlog.members_needed();
        let useful = (needed as f64 * confirmed_fraction).ceil() as u64;
        let for_backlog = needed
            .min(useful.max(present.saturating_sub(group.keepers)))
            .min(group.members_for_limit(member_per_s));
        for_backlog.saturating_add(group.keepers)
    });
    let most = if group.stalled_members > 0 { present } else { room };
    wanted.min(most).max(group.keepers + 1)
}

impl Outlook {
    /// Adds what the trends of [`new_records`] show. A keeper that is stalled does not hold the committed offset back.
    pub(super) fn add_new_records(&mut self, new: Self) {
        for (labels, of_new) in new.topics {
            if let Some(topic) = self.topics.get_mut(&labels) {
                topic.stuck_s = topic.stuck_s.max(of_new.stuck_s);
            }
            self.new_lag_s.extend(of_new.lag_s().map(|age_s| (labels, age_s)));
        }
    }
}

pub(super) fn families(scrape: &Scrape, outlook: &Outlook) -> Vec<Family> {
    let deferrals = || {
        let groups = scrape.groups.iter();
        groups.filter_map(|group| Some((vec![group.id.clone()], group.deferral.as_deref()?)))
    };
    let keepers = scrape.groups.iter().filter_map(|group| {
        let asked = group.deferral.as_ref().map(|deferral| deferral.keepers.into());
        Some((vec![group.id.clone()], level(asked.or(group.apart.keepers)?)))
    });
    let ages = outlook.new_lag_s.iter().take(METRIC_SERIES_MAX);
    vec![
        sums(&DEFERRED, scrape, |lags| lags.backlog),
        sums(&NEW, scrape, |lags| lags.new_records),
        NEW_SECONDS.with(
            ages.map(|((group, topic), age_s)| (vec![group.clone(), topic.clone()], Value::Real(*age_s))),
        ),
        KEEPERS.with(keepers),
        NEEDS_KEEPERS
            .with(deferrals().map(|(labels, deferral)| (labels, level(deferral.needs_keepers.into())))),
    ]
}

/// Sums a lag over the partitions of each topic of each group that has two.
fn sums(row: &'static Row, scrape: &Scrape, lag: fn(Lags) -> u64) -> Family {
    let mut sums = BTreeMap::<[&str; 2], u64>::new();
    for group in scrape.groups.iter().filter(|group| group.has_two_lags()) {
        for place in &group.places {
            if let Some(lags) = place.two_lags() {
                let sum = sums.entry([&group.id, &place.topic]).or_default();
                *sum = sum.saturating_add(lag(lags));
            }
        }
    }
    let series = sums.into_iter();
    row.with(series.map(|(labels, sum)| (labels.map(str::to_owned).to_vec(), Value::Count(sum))))
}

#[cfg(test)]
mod tests {
    use super::super::trend::Trends;
    use super::*;

    /// Four members, each good for 10 records a second, of which one is a keeper.
    fn scrape(committed: Offset, lags: Lags) -> Scrape {
        let deferral = DeferralReport {
            phase: DeferralPhase::Running,
            keepers: 1,
            members: Vec::new(),
            partitions: Vec::new(),
            slices_max: None,
            needs_keepers: false,
            waits_for: None,
        };
        let place = Place {
            topic: "t".to_owned(),
            committed,
            lag: 20_000 - committed,
            end: 20_000,
            deferred: Some(lags),
            ..Place::default()
        };
        let group = Group {
            id: "g".to_owned(),
            members: 4,
            room: 64,
            member_per_s: Some(10.0),
            confirmed_backlog: Some(u64::MAX),
            keepers: 1,
            deferral: Some(Box::new(deferral)),
            places: vec![place],
            ..Group::default()
        };
        Scrape {
            groups: vec![group],
            ..Scrape::default()
        }
    }

    fn lags(backlog: u64, new_records: u64, new_from: Offset) -> Lags {
        Lags {
            backlog,
            new_records,
            new_from,
        }
    }

    /// Returns the outlook after scrapes that are 400 s apart. A record's timestamp is its offset, in seconds.
    fn outlook(scrapes: &[Scrape]) -> Outlook {
        let mut trends = [Trends::default(), Trends::default()];
        let timestamp = |place: &Place| Some(place.from() * 1_000);
        let outlooks = (0..).zip(scrapes).map(|(number, scrape)| {
            let now = Now {
                mono_ms: number * 400_000,
                wall_ms: 20_000_000,
            };
            let mut outlook = trends[0].look(now, scrape, timestamp);
            outlook.add_new_records(trends[1].look(now, &new_records(scrape), timestamp));
            outlook
        });
        outlooks.reduce(|_, last| last).unwrap()
    }

    fn labels() -> (String, String) {
        ("g".to_owned(), "t".to_owned())
    }

    #[test]
    fn a_stalled_keeper_shows_although_the_committed_offset_moves() {
        let stalled = outlook(&[
            scrape(100, lags(9_900, 5, 19_995)),
            scrape(900, lags(9_100, 5, 19_995)),
        ]);
        assert_eq!(stalled.topics[&labels()].stuck_s, 400.0);
        assert_eq!(stalled.topics[&labels()].lag_s(), Some(19_100.0));
        assert_eq!(stalled.new_lag_s[&labels()], 5.0);
    }

    #[test]
    fn a_partition_whose_backlog_is_done_is_not_stalled_at_its_boundary() {
        let done = outlook(&[
            scrape(10_000, lags(0, 5, 19_990)),
            scrape(10_000, lags(0, 5, 19_995)),
        ]);
        assert_eq!(done.topics[&labels()].stuck_s, 0.0);
        assert_eq!(done.topics[&labels()].lag_s(), Some(5.0));
    }

    #[test]
    fn the_desired_members_are_the_keepers_and_those_for_the_backlog() {
        let desired =
            |backlog, new_records| outlook(&[scrape(100, lags(backlog, new_records, 12_000))]).desired["g"];
        assert_eq!(desired(3_000, 0), 1 + 5);
        assert_eq!(
            desired(3_000, 8_000),
            1 + 5,
            "a member that joins does not read new records"
        );
        assert_eq!(desired(0, 0), 1 + 1);
        let mut paused = scrape(100, lags(12_000, 0, 20_000));
        paused.groups[0].confirmed_backlog = Some(0);
        assert_eq!(outlook(&[paused]).desired["g"], 4);
    }
}
