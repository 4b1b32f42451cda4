//! Four members that read one topic, second by second.

use std::collections::BTreeMap;

use anabranch_wire::slot::{SLOTS, Slot};

use super::*;
use crate::elastic::{
    Commits, DividedView, ElasticSettings, Eligibility, MemberState, MemberView, PlainView, Progress,
    ShareView, TopicView,
};
use crate::ids::TopicId;
use crate::slots::SlotSet;

const TOPIC: TopicId = TopicId([1; 16]);
const MEMBERS: [&str; 4] = ["a", "b", "c", "d"];

/// An hour of work at 20 records a second.
const LONG: u64 = 72_000;

struct Group {
    check: SplitCheck,
    snapshot: Snapshot,
    may_merge: bool,
}

impl Group {
    fn new() -> Self {
        let mut snapshot = Snapshot::default();
        let topic = TopicView {
            name: "orders".into(),
            settings: ElasticSettings::default(),
            divided_ms: None,
            partitions: BTreeMap::new(),
        };
        snapshot.topics.insert(TOPIC, topic);
        let settings = &mut snapshot.topics.get_mut(&TOPIC).unwrap().settings;
        settings.mode = crate::elastic::Mode::Slices;
        settings.adaptive.split_records = true;
        for id in MEMBERS {
            let member = MemberView {
                state: MemberState::Busy,
                since_ms: 0,
                is_static: false,
                eligibility: Eligibility::Yes,
                topics: [TOPIC].into(),
                rate: None,
                commits: Commits {
                    interval_ms: Some(1_000),
                    ..Commits::default()
                },
                uncommitted_ms: None,
                progress: Progress::default(),
            };
            snapshot.members.insert(id.into(), member);
        }
        Self {
            check: SplitCheck::default(),
            snapshot,
            may_merge: true,
        }
    }

    fn set(&mut self, partition: i32, reading: Reading) {
        let view = PartitionView {
            reading,
            ids_left: 100,
            quiet_since_ms: None,
            awaits_yield: false,
        };
        let topic = self.snapshot.topics.get_mut(&TOPIC).unwrap();
        topic.partitions.insert(partition, view);
    }

    fn whole(&mut self, partition: i32, owner: &str, remaining: u64) {
        let unsplit = PlainView {
            holder: Some(owner.into()),
            remaining,
            ..PlainView::default()
        };
        self.set(partition, Reading::Plain(unsplit));
    }

    fn split(&mut self, partition: i32, remaining: u64) {
        let slices = MEMBERS.iter().zip(0..).map(|(id, nth)| {
            let slots = (nth..SLOTS as u16).step_by(MEMBERS.len()).filter_map(Slot::new);
            let slice = ShareView {
                slots: SlotSet::from_iter(slots),
                remaining: remaining / MEMBERS.len() as u64,
                ..ShareView::default()
            };
            ((*id).to_owned(), slice)
        });
        let split = DividedView {
            shares: slices.collect(),
            ..DividedView::default()
        };
        self.set(partition, Reading::Divided(split));
    }

    /// Lets these members be behind, and each commit so many records a second.
    fn run(&mut self, seconds: u64, behind: &[&str], each_per_s: u64) {
        for _ in 0..seconds {
            self.snapshot.now.mono_ms += 1_000;
            for (id, member) in &mut self.snapshot.members {
                member.progress.is_behind = behind.contains(&id.as_str());
                if member.progress.is_behind {
                    member.commits.last_ms = Some(self.snapshot.now.mono_ms);
                    member.progress.committed_records += each_per_s;
                    member.progress.record_us = Some(1_000_000 / each_per_s);
                }
            }
            self.check.observe(&self.snapshot, self.may_merge);
        }
    }

    /// Returns the members at which the partitions are to be whole.
    fn targets(&self) -> Vec<String> {
        let mut snapshot = self.snapshot.clone();
        crate::elastic::control::limits::limit_for_trial(&self.check, &mut snapshot);
        snapshot.limits.merge_targets().cloned().collect()
    }

    /// Returns a group that did 20 records a second with a whole partition, and has just split it.
    fn just_split(remaining: u64) -> Self {
        let mut group = Self::new();
        group.whole(0, "a", remaining);
        group.run(5, &["a"], 20);
        group.split(0, remaining);
        group
    }

    /// Returns a group that did 12 records a second with its split, and whose trial has merged the slices.
    fn merged() -> Self {
        let mut group = Self::just_split(LONG);
        group.run(65, &MEMBERS, 3);
        assert_eq!(group.targets(), ["a"]);
        group.whole(0, "a", LONG);
        group
    }
}

#[test]
fn only_slower_splits_of_a_long_backlog_get_a_trial() {
    for (remaining, each_per_s, has_trial) in [(LONG, 3, true), (LONG, 6, false), (10_000, 3, false)] {
        let mut group = Group::just_split(remaining);
        group.run(55, &MEMBERS, each_per_s);
        assert!(group.targets().is_empty(), "one window is not enough");
        group.run(10, &MEMBERS, each_per_s);
        assert_eq!(
            group.check.limit(),
            has_trial.then_some(1),
            "{remaining} {each_per_s}"
        );
    }
}

#[test]
fn a_first_commit_counts_as_far_as_the_time_until_the_revocation_bears_it_out() {
    // The owner commits 300 records after 5 s, and revokes 9 s later. The split then does 40 records a second.
    for (later_per_s, has_trial) in [(0, false), (60, true)] {
        let mut group = Group::new();
        group.whole(0, "a", LONG);
        group.snapshot.memory.early_commits.insert("a".into(), 300);
        group.run(5, &["a"], 60);
        group.snapshot.now.mono_ms += 9_000;
        if later_per_s > 0 {
            let owner = group.snapshot.members.get_mut("a").unwrap();
            owner.progress.committed_records += 9 * later_per_s;
            owner.commits.last_ms = Some(group.snapshot.now.mono_ms);
        }
        group.split(0, LONG);
        group.check.observe(&group.snapshot, true);
        group.run(65, &MEMBERS, 10);
        assert_eq!(group.targets().len(), usize::from(has_trial), "{later_per_s}");
    }
}

#[test]
fn a_standing_split_needs_twice_the_backlog_and_its_backlogs_go_to_different_members() {
    for (each, targets) in [(8_000, 0), (12_000, 2)] {
        let mut group = Group::new();
        group.split(0, each);
        group.split(1, each);
        group.run(65, &MEMBERS, 3);
        let mut found = group.targets();
        found.dedup();
        assert_eq!(found.len(), targets, "{each}");
    }
}

#[test]
fn splits_that_were_clearly_faster_get_no_trial_until_the_next_backlog() {
    let mut group = Group::just_split(LONG);
    group.run(35, &MEMBERS, 10);
    group.run(300, &MEMBERS, 1);
    assert!(group.targets().is_empty());
    group.run(31, &[], 1);
    group.run(65, &MEMBERS, 3);
    assert_eq!(group.targets().len(), 1);
}

#[test]
fn no_trial_overrules_the_operator_or_measures_a_rate_limit() {
    let reasons: [fn(&mut Group); 5] = [
        |group| group.check.overridden(),
        |group| group.may_merge = false,
        |group| group.snapshot.paused = true,
        |group| group.snapshot.memory.held_back = ["b".to_owned()].into(),
        |group| {
            let topic = group.snapshot.topics.get_mut(&TOPIC).unwrap();
            topic.settings.adaptive.split_records = false;
        },
    ];
    for (nth, reason) in reasons.iter().enumerate() {
        let mut group = Group::just_split(LONG);
        reason(&mut group);
        group.run(200, &MEMBERS, 3);
        assert!(group.targets().is_empty(), "{nth}");
    }
}

#[test]
fn a_trial_ends_the_sooner_the_slower_whole_partitions_are() {
    for (per_s, seconds) in [(3, 12), (8, 32), (10, 63)] {
        let mut group = Group::merged();
        group.run(seconds - 5, &["a"], per_s);
        assert_eq!(group.targets(), ["a"], "{per_s}");
        group.run(6, &["a"], per_s);
        assert!(group.targets().is_empty(), "{per_s}");
    }
}

#[test]
fn partitions_that_are_as_fast_stay_whole_until_their_time_is_over_and_a_member_needs_help() {
    let mut group = Group::merged();
    let set_backlog = |group: &mut Group, ms| {
        group.snapshot.members.get_mut("a").unwrap().progress.backlog_ms = ms;
    };
    set_backlog(&mut group, 600_000);
    group.run(890, &["a"], 14);
    set_backlog(&mut group, 50_000);
    group.run(600, &["a"], 14);
    assert_eq!(group.targets(), ["a"]);
    set_backlog(&mut group, 60_000);
    group.run(1, &["a"], 14);
    assert!(group.targets().is_empty());
    // What is left would be too short for a first trial.
    group.split(0, 5_000);
    group.run(65, &MEMBERS, 3);
    assert_eq!(group.targets().len(), 1);
}

#[test]
fn a_merge_is_never_given_up() {
    let mut group = Group::just_split(LONG);
    group.run(4_000, &MEMBERS, 3);
    assert_eq!(group.targets(), ["a"]);
}

/// Returns a group whose whole partition has proved far faster than its split, and whose owner needs help.
fn far_faster_when_whole() -> Group {
    let mut group = Group::merged();
    group.snapshot.members.get_mut("a").unwrap().progress.backlog_ms = 600_000;
    group.run(4_000, &["a"], 20);
    assert_eq!(group.targets(), ["a"]);
    group
}

#[test]
fn a_backlog_that_was_clearly_faster_when_whole_is_not_split_again_but_the_next_one_is() {
    let mut group = far_faster_when_whole();
    // Its owner is replaced, and the new one is not measured for some minutes.
    group.run(300, &[], 1);
    group.run(100, &["a"], 20);
    assert_eq!(group.targets(), ["a"]);
    group.whole(0, "a", 0);
    group.run(31, &[], 1);
    group.whole(0, "a", LONG);
    group.run(1, &["a"], 20);
    assert!(group.targets().is_empty());
}

#[test]
fn only_a_lasting_loss_of_speed_undoes_that_result() {
    let mut group = far_faster_when_whole();
    group.run(120, &["a"], 2);
    group.run(1_800, &["a"], 20);
    assert_eq!(group.targets(), ["a"]);
    group.run(1_800, &["a"], 2);
    assert!(group.targets().is_empty());
}

#[test]
fn the_speeds_of_one_round_do_not_replace_the_result_of_a_trial() {
    let mut group = Group::merged();
    group.snapshot.members.get_mut("a").unwrap().progress.backlog_ms = 600_000;
    group.run(902, &["a"], 14);
    assert!(group.targets().is_empty());
    group.run(1, &["a"], 1);
    group.split(0, LONG);
    group.run(65, &MEMBERS, 3);
    assert_eq!(group.targets(), ["a"]);
}

#[test]
fn splits_that_were_clearly_faster_get_a_trial_once_they_have_lost_their_gain() {
    let mut group = Group::just_split(LONG);
    // They gain 18,000 records, and then lose 16 in each second.
    group.run(900, &MEMBERS, 10);
    group.run(1_100, &MEMBERS, 1);
    assert!(group.targets().is_empty());
    group.run(150, &MEMBERS, 1);
    assert_eq!(group.targets(), ["a"]);
}

#[test]
fn two_timeouts_bring_a_trial_if_the_splits_were_slower_between_them() {
    for (each_per_s, has_one_when_whole, has_trial) in
        [(3, false, true), (10, false, false), (3, true, false)]
    {
        let mut group = Group::new();
        group.whole(0, "a", LONG);
        group.run(2, &["a"], 20);
        group.snapshot.memory.timeouts += u64::from(has_one_when_whole);
        group.run(2, &["a"], 20);
        group.split(0, LONG);
        // Commits that come once in ten minutes let no other window end.
        group.snapshot.members.get_mut("d").unwrap().commits.interval_ms = Some(600_000);
        for _ in 0..2 {
            assert!(group.targets().is_empty());
            group.snapshot.memory.timeouts += 1;
            group.run(100, &MEMBERS, each_per_s);
        }
        assert_eq!(group.targets().len(), usize::from(has_trial), "{each_per_s}");
    }
}

#[test]
fn the_timeouts_of_an_outage_bring_no_trial() {
    let mut group = Group::just_split(LONG);
    for _ in 0..10 {
        group.snapshot.now.mono_ms += 300_000;
        group.snapshot.memory.timeouts += 1;
        group.check.observe(&group.snapshot, true);
    }
    group.run(100, &MEMBERS, 10);
    assert!(group.targets().is_empty());
}

#[test]
fn a_partition_without_a_home_does_not_merge_at_a_slow_member() {
    let mut group = Group::new();
    group.split(0, LONG);
    group.run(60, &MEMBERS, 3);
    while group.targets().is_empty() {
        group.snapshot.now.mono_ms += 1_000;
        for (id, member) in &mut group.snapshot.members {
            member.commits.last_ms = Some(group.snapshot.now.mono_ms);
            member.progress.committed_records += 3;
            member.progress.record_us = Some(if id == "c" { 100_000 } else { 400_000 });
        }
        group.check.observe(&group.snapshot, true);
        assert!(group.snapshot.now.mono_ms < 100_000);
    }
    assert_eq!(group.targets(), ["c"]);
}
