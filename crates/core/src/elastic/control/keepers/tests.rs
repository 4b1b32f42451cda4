//! Tables of groups that read one topic. Partition 0 has the backlog unless a row says otherwise.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::{SLOTS, Slot};

use super::backlogs::Backlogs;
use super::choice::choose;
use super::harm::Harm;
use super::holdings::Holding;
use super::phase::Phase;
use super::review::{Keepers, Review};
use super::round::{Circumstances, Round};
use super::separation::SeparationCause::{self, Delay, RareCommits, Retention, Setting};
use crate::elastic::planner::Unrevocable;
use crate::elastic::{
    Commits, DividedView, ElasticSettings, Eligibility, MemberId, MemberState, MemberView, PartitionView,
    PlainView, Progress, Reading, ShareView, Snapshot, TopicView,
};
use crate::ids::TopicId;
use crate::slots::SlotSet;

const TOPIC: TopicId = TopicId([1; 16]);
const MEMBERS: [&str; 4] = ["a", "b", "c", "d"];

/// Four members that take 10 ms a record and commit every second. Each has one partition with a record a second.
struct Group {
    snapshot: Snapshot,
    circumstances: Circumstances,
    arrivals_per_s: [f64; 4],
    /// When the oldest uncommitted record of each partition arrived.
    oldest_ms: [Option<u64>; 4],
}

impl Group {
    fn healthy() -> Self {
        let mut group = Self {
            snapshot: Snapshot::default(),
            circumstances: Circumstances::default(),
            arrivals_per_s: [1.0; 4],
            oldest_ms: [None; 4],
        };
        group.snapshot.now.mono_ms = 1_000_000;
        group.circumstances.waits_ms.insert(TOPIC, 10_000);
        let topic = TopicView {
            name: "orders".into(),
            settings: ElasticSettings::default(),
            divided_ms: None,
            partitions: BTreeMap::new(),
        };
        group.snapshot.topics.insert(TOPIC, topic);
        for (partition, id) in MEMBERS.into_iter().enumerate() {
            let member = MemberView {
                state: MemberState::Busy,
                since_ms: 0,
                is_static: false,
                eligibility: Eligibility::Yes,
                topics: [TOPIC].into(),
                rate: None,
                commits: Commits {
                    seen: 10,
                    last_ms: Some(1_000_000),
                    last_records: 1,
                    interval_ms: Some(1_000),
                },
                uncommitted_ms: None,
                progress: Progress {
                    record_us: Some(10_000),
                    measured_records: 1_000,
                    unwatched_records: Some(0),
                    ..Progress::default()
                },
            };
            group.snapshot.members.insert(id.into(), member);
            group.set_records(partition, 1);
        }
        group
    }

    /// The owner of partition 0 has ten minutes of work.
    fn with_backlog() -> Self {
        let mut group = Self::healthy();
        group.fall_behind(0, 60_000);
        group
    }

    fn member(&mut self, id: &str) -> &mut MemberView {
        self.snapshot.members.get_mut(id).unwrap()
    }

    fn set_reading(&mut self, partition: usize, reading: Reading) {
        let view = PartitionView {
            reading,
            ids_left: 1_000,
            quiet_since_ms: None,
            awaits_yield: false,
        };
        let topic = self.snapshot.topics.get_mut(&TOPIC).unwrap();
        topic.partitions.insert(partition as i32, view);
    }

    fn set_records(&mut self, partition: usize, remaining: u64) {
        let unsplit = PlainView {
            holder: Some(MEMBERS[partition].into()),
            remaining,
            ..PlainView::default()
        };
        self.set_reading(partition, Reading::Plain(unsplit));
    }

    fn set_backlog(&mut self, id: &str, records: u64) {
        let progress = &mut self.member(id).progress;
        progress.is_behind = true;
        progress.backlog_ms = records * 10;
    }

    fn fall_behind(&mut self, partition: usize, records: u64) {
        self.set_records(partition, records);
        self.set_backlog(MEMBERS[partition], records);
    }

    /// Splits partition 0 between "a" and "b".
    fn split(&mut self) {
        let mut split = DividedView::default();
        for (half, id) in ["a", "b"].into_iter().enumerate() {
            let slots = (0..SLOTS).filter(|slot| slot % 2 == half);
            let slice = ShareView {
                slots: SlotSet::from_iter(slots.map(|slot| Slot::new(slot as u16).unwrap())),
                remaining: 30_000,
                ..ShareView::default()
            };
            split.shares.insert(id.into(), slice);
            self.set_backlog(id, 30_000);
        }
        self.set_reading(0, Reading::Divided(split));
    }

    /// Lets a second pass, at whose end all members commit but the `silent` ones.
    fn tick(&mut self, silent: &[&str]) {
        self.snapshot.now.mono_ms += 1_000;
        let now_ms = self.snapshot.now.mono_ms;
        for id in MEMBERS.into_iter().filter(|id| !silent.contains(id)) {
            self.member(id).commits.last_ms = Some(now_ms);
        }
    }

    fn holdings(&self) -> Vec<Holding<'_>> {
        let topic = &self.snapshot.topics[&TOPIC];
        let mut holdings = Vec::new();
        for (number, partition) in &topic.partitions {
            let owners: Vec<(&MemberId, Option<&ShareView>)> = match &partition.reading {
                Reading::Plain(unsplit) => unsplit.holder.iter().map(|id| (id, None)).collect(),
                Reading::Divided(split) => split.shares.iter().map(|(id, it)| (id, Some(it))).collect(),
            };
            let arrivals_per_s = self.arrivals_per_s[*number as usize];
            holdings.extend(owners.into_iter().map(|(owner, slice)| Holding {
                tp: (TOPIC, *number),
                topic,
                partition,
                slice,
                owner,
                member: &self.snapshot.members[owner],
                home: None,
                is_whole: slice.is_none(),
                is_movable: !self.snapshot.stays_with(owner, (TOPIC, *number)),
                remaining: slice.map_or(partition.remaining(), |slice| slice.remaining),
                position: 0,
                oldest_ms: self.oldest_ms[*number as usize],
                arrivals_per_s,
                has_arrival: arrivals_per_s > 0.0,
                is_expiring: false,
            }));
        }
        holdings
    }

    /// Calls `ask` with a planning round that continues `backlogs`.
    fn round<T>(&self, backlogs: &mut Backlogs, ask: impl FnOnce(&Round<'_>) -> T) -> T {
        let holdings = self.holdings();
        backlogs.observe(&self.snapshot, &holdings);
        ask(&Round::new(
            &self.snapshot,
            &holdings,
            backlogs,
            &self.circumstances,
        ))
    }

    fn review(&self, keepers: &mut Keepers) -> Review {
        keepers.review(&self.snapshot, &self.holdings(), &self.circumstances)
    }
}

type Arrange = fn(&mut Group);

fn letters<'a>(members: impl IntoIterator<Item = &'a MemberId>) -> String {
    members.into_iter().map(String::as_str).collect()
}

#[test]
fn a_partition_has_a_backlog_by_the_work_of_its_own_records() {
    let rows: [(&str, Arrange, &[i32]); 6] = [
        ("nobody is behind", |_| {}, &[]),
        ("one owner is behind", |group| group.fall_behind(0, 60_000), &[0]),
        (
            "many records whose owner is not behind",
            |group| group.set_records(0, 60_000),
            &[],
        ),
        (
            "a few records of a member that is behind on others",
            |group| {
                group.fall_behind(0, 60_000);
                group.set_records(1, 500);
                group.set_backlog("b", 30_000);
            },
            &[0],
        ),
        (
            "a much smaller backlog of over 30 s",
            |group| {
                group.fall_behind(0, 60_000);
                group.fall_behind(1, 4_000);
            },
            &[0, 1],
        ),
        (
            "as large a backlog whose owner is not measured yet",
            |group| {
                group.fall_behind(0, 60_000);
                group.set_records(2, 50_000);
            },
            &[0, 2],
        ),
    ];
    for (name, arrange, expected) in rows {
        let mut group = Group::healthy();
        arrange(&mut group);
        let found = group.round(&mut Backlogs::default(), |round| round.backlogs.partitions());
        assert_eq!(Vec::from_iter(found.iter().map(|tp| tp.1)), expected, "{name}");
    }
}

#[test]
fn a_backlog_ends_with_its_records_and_remembers_its_first_owner_until_then() {
    let mut group = Group::with_backlog();
    let mut backlogs = Backlogs::default();
    group.round(&mut backlogs, |_| ());
    group.split();
    group.tick(&[]);
    group.round(&mut backlogs, |_| ());
    assert_eq!(letters(backlogs.first_owners()), "a");
    assert_eq!(backlogs.readers_on_kafka(), 1);
    let mut caught_up = Group::healthy();
    caught_up.snapshot.now.mono_ms = group.snapshot.now.mono_ms + 1_000;
    assert!(caught_up.round(&mut backlogs, |round| round.backlogs.is_empty()));
}

#[test]
fn quiet_partitions_go_to_as_few_keepers_as_have_room() {
    // The keepers before, then: the keepers, the moves, and the members that stay mixed.
    let rows: [(&str, Arrange, &str, [&str; 3]); 7] = [
        ("light streams", |_| {}, "", ["b", "2>b 3>b", ""]),
        ("a keeper stays one", |_| {}, "d", ["d", "1>d 2>d", ""]),
        (
            "streams that one member has no room for",
            |group| group.arrivals_per_s = [1.0, 40.0, 30.0, 10.0],
            "",
            ["bc", "3>c", ""],
        ),
        (
            "a static member keeps its partition",
            |group| group.member("c").is_static = true,
            "",
            ["c", "1>c 3>c", ""],
        ),
        (
            "no partition may move",
            |group| {
                MEMBERS
                    .into_iter()
                    .for_each(|id| group.member(id).is_static = true);
            },
            "",
            ["bcd", "", ""],
        ),
        (
            "a member that has paused gets nothing",
            |group| group.member("b").state = MemberState::Paused,
            "",
            ["c", "1>c 3>c", ""],
        ),
        (
            "the last records of a backlog move nothing",
            |group| group.fall_behind(0, 1_500),
            "",
            ["", "", "bcd"],
        ),
    ];
    for (name, arrange, before, expected) in rows {
        let mut group = Group::with_backlog();
        arrange(&mut group);
        let before = BTreeSet::from_iter(before.chars().map(String::from));
        let choice = group.round(&mut Backlogs::default(), |round| choose(round, &before, false));
        let moves = choice.transfers.iter().map(|it| format!("{}>{}", it.tp.1, it.to));
        let mut moves = Vec::from_iter(moves);
        moves.sort();
        let found = [
            letters(&choice.keepers),
            moves.join(" "),
            letters(&choice.stranded),
        ];
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn a_keeper_that_is_not_needed_is_dismissed_only_when_that_is_allowed() {
    let before = BTreeSet::from(["b".to_owned(), "c".to_owned()]);
    for (may_dismiss, expected) in [(false, "bc"), (true, "b")] {
        let choice = Group::with_backlog().round(&mut Backlogs::default(), |round| {
            choose(round, &before, may_dismiss)
        });
        assert_eq!(letters(&choice.keepers), expected);
    }
}

#[test]
fn one_long_silence_of_a_helper_is_forgiven_and_an_old_quiet_record_is_not() {
    fn old_record(group: &mut Group) {
        group.oldest_ms[1] = Some(group.snapshot.now.mono_ms + 1_000);
    }
    // The seconds between the commits of "b", and the first cause.
    let rows: [(&str, Arrange, &[u64], Option<SeparationCause>); 7] = [
        ("frequent commits", |_| {}, &[1; 30], None),
        ("one outage", |_| {}, &[1, 1, 60, 1, 1], None),
        (
            "two long silences in a row",
            |_| {},
            &[1, 1, 20, 20],
            Some(RareCommits),
        ),
        (
            "rare commits between short polls",
            |group| group.circumstances.poll_gaps_ms = [("b".to_owned(), 1_000)].into(),
            &[1, 1, 20, 20],
            None,
        ),
        (
            "commits leave a quiet record for 15 s",
            old_record,
            &[1; 16],
            Some(Delay),
        ),
        ("commits leave a quiet record for 8 s", old_record, &[1; 9], None),
        (
            "the old record is in a paused partition",
            |group| {
                old_record(group);
                let paused = ("b".to_owned(), TOPIC, 1);
                group
                    .snapshot
                    .unrevocable
                    .insert(paused, Unrevocable::MayHavePaused);
            },
            &[1; 16],
            None,
        ),
    ];
    for (name, arrange, gaps, expected) in rows {
        let mut group = Group::with_backlog();
        group.split();
        arrange(&mut group);
        let mut backlogs = Backlogs::default();
        let mut harm = Harm::default();
        let mut cause = None;
        for left in gaps.iter().flat_map(|gap| (0..*gap).rev()) {
            group.tick(if left > 0 { &["b"] } else { &[] });
            cause = cause.or(group.round(&mut backlogs, |round| harm.observe(round)));
        }
        assert_eq!(cause, expected, "{name}");
    }
}

#[test]
fn the_first_long_call_that_was_committed_in_advance_is_a_cause_unless_the_member_has_paused() {
    // elastic.quiet.wait.ms, the second of the silence in which "b" seems to have paused, and that of the cause.
    let rows = [
        (10_000, None, Some(8)),
        (10_000, Some(3), None),
        (20_000, None, Some(16)),
        (60_000, None, None),
    ];
    for (wait_ms, paused_s, expected) in rows {
        let mut group = Group::with_backlog();
        group.circumstances.waits_ms.insert(TOPIC, wait_ms);
        group.split();
        let mut backlogs = Backlogs::default();
        let mut harm = Harm::default();
        group.tick(&[]);
        group.round(&mut backlogs, |round| harm.observe(round));
        group.snapshot.memory.in_long_call.insert("b".into());
        let found = (1..30).find(|second| {
            group.tick(&["b"]);
            let pause = (("b".to_owned(), TOPIC, 0), Unrevocable::MayHavePaused);
            group.snapshot.unrevocable = BTreeMap::from_iter((paused_s == Some(*second)).then_some(pause));
            group.round(&mut backlogs, |round| harm.observe(round)) == Some(RareCommits)
        });
        assert_eq!(found, expected, "{wait_ms} ms, paused in {paused_s:?}");
    }
}

#[test]
fn a_cause_can_be_refuted_only_before_the_split() {
    use Phase::{Expected, Mixing, Overridden, Separated};
    let rows = [
        (Mixing, None, true, Mixing),
        (Mixing, Some(RareCommits), false, Expected(RareCommits)),
        (Mixing, Some(Delay), true, Separated(Delay)),
        (Expected(RareCommits), None, false, Mixing),
        (Expected(RareCommits), Some(Retention), false, Expected(Retention)),
        (Expected(RareCommits), None, true, Separated(RareCommits)),
        (Separated(Retention), None, false, Separated(Retention)),
        (Separated(Retention), Some(Delay), true, Separated(Retention)),
        (Overridden, Some(RareCommits), true, Overridden),
        (Overridden, Some(Delay), true, Separated(Delay)),
    ];
    for (before, seen, is_split, after) in rows {
        assert_eq!(
            before.after_round(seen, is_split),
            after,
            "{before:?}, {seen:?}, {is_split}"
        );
    }
    assert_eq!(Expected(Retention).after_move(), Separated(Retention));
}

#[test]
fn a_group_that_never_mixes_has_keepers_before_the_split_unless_it_is_drilled() {
    for (is_drill, expected) in [(false, Some(Setting)), (true, None)] {
        let mut group = Group::with_backlog();
        group.circumstances.waits_ms.insert(TOPIC, 0);
        group.circumstances.is_drill = is_drill;
        let mut keepers = Keepers::default();
        let review = group.review(&mut keepers);
        assert_eq!(keepers.separation().map(|it| it.cause), expected);
        assert_eq!(review.roles.to_keepers.len(), if is_drill { 0 } else { 2 });
        assert_eq!(review.limits.separated_until_ms.is_some(), !is_drill);
    }
}

#[test]
fn a_member_that_is_not_moved_gets_its_slice_after_two_minutes_with_one_warning() {
    let mut group = Group::with_backlog();
    group.split();
    group.circumstances.waits_ms.insert(TOPIC, 0);
    group.circumstances.withheld.insert("b".into());
    let mut keepers = Keepers::default();
    let mut warnings = Vec::new();
    for second in 0..130 {
        group.tick(&[]);
        let review = group.review(&mut keepers);
        assert_eq!(
            review.limits.mixing.contains("b"),
            second >= 120,
            "second {second}"
        );
        warnings.extend(review.mixes_against_setting);
    }
    assert_eq!(warnings, ["b"]);
}
