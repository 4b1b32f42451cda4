//! What the operator learns: the gain of splitting in a group that is not enabled.

use super::moves::World;
use super::planning::Uncounted;
use crate::cursor::SliceOffset;
use crate::elastic::{DrainTimes, Gain, Mode};
use crate::group::tests::fixture::Bench;

/// `a` owns the only partition and has committed offset 100.
fn off(names: &[&'static str], end: i64) -> World {
    let mut world = World::with_backlog(names, end);
    world.disable();
    world
}

fn gain(world: &World) -> Option<Gain> {
    let mut gains = world.bench.coordinator.gains();
    gains.next().map(|(_, gain)| gain.clone())
}

/// Lets `a` commit `rate` records a second for ten seconds.
fn work(world: &mut World, rate: i64) {
    world.live(1);
    for second in 1..=10 {
        world.bench.pass(1_000);
        world.commit("a", SliceOffset::new(None, 100 + second * rate).unwrap());
        world.plan();
        world.beat();
    }
}

#[test]
fn idle_members_beside_a_backlog_are_reported_with_times_once_a_rate_is_known() {
    let mut world = off(&["a", "b", "c", "d"], 66_500);
    let journaled = world.bench.journal.len();
    world.live(3);
    assert_eq!(
        gain(&world).unwrap().sentence(),
        "3 idle members beside 66,400 records"
    );
    assert_eq!(
        world.bench.journal.len(),
        journaled,
        "nothing changes for clients"
    );

    let mut world = off(&["a", "b", "c", "d"], 66_500);
    work(&mut world, 1_000);
    assert_eq!(
        gain(&world).unwrap().sentence(),
        "3 idle members beside 56,400 records: 14 s instead of 56 s"
    );
    assert_eq!(world.bench.coordinator.decisions_of("g").count(), 0);
}

#[test]
fn the_gain_goes_with_the_backlog_or_once_the_group_is_enabled() {
    let ends: [fn(&mut World); 2] = [
        |world| world.commit("a", SliceOffset::new(None, 20_000).unwrap()),
        World::enable,
    ];
    for end in ends {
        let mut world = off(&["a", "b"], 20_000);
        world.live(1);
        assert!(gain(&world).is_some());
        end(&mut world);
        world.live(1);
        assert_eq!(gain(&world), None);
    }
}

#[test]
fn a_small_backlog_counts_only_if_it_is_slow() {
    let mut world = off(&["a", "b"], 700);
    world.bench.topics.elastic.adaptive.split_records = true;
    work(&mut world, 50);
    assert_eq!(gain(&world), None, "100 records take 2 s");

    let mut world = off(&["a", "b"], 720);
    world.bench.topics.elastic.adaptive.split_records = true;
    work(&mut world, 2);
    assert_eq!(
        gain(&world).unwrap().sentence(),
        "1 idle member beside 600 records: 3 min instead of 5 min"
    );
}

#[test]
fn jobs_of_several_seconds_have_times_unless_the_operator_has_set_a_higher_threshold() {
    let mut world = off(&["a", "b"], 130);
    world.bench.topics.elastic.adaptive.split_records = true;
    for done in 101..=110 {
        world.live(4);
        world.commit("a", SliceOffset::new(None, done).unwrap());
    }
    world.live(1);
    assert_eq!(
        gain(&world).unwrap().sentence(),
        "1 idle member beside 20 records: 40 s instead of 80 s"
    );
    world.bench.topics.elastic.adaptive.split_records = false;
    world.live(1);
    assert_eq!(gain(&world), None);
}

#[test]
fn no_more_members_help_than_may_share_a_partition() {
    let mut world = off(&["a", "b", "c", "d"], 70_100);
    world.bench.topics.elastic.slices_max = 2;
    work(&mut world, 1_000);
    let times = DrainTimes {
        unsplit_ms: 60_000,
        split_ms: 30_000,
    };
    assert_eq!(gain(&world).unwrap().times, Some(times));
}

#[test]
fn what_else_keeps_the_group_unsplit_is_named() {
    let mut world = off(&["a", "b"], 20_000);
    let (now, topics) = (world.bench.now, world.bench.topics.clone());
    let coordinator = &mut world.bench.coordinator;
    let mut snapshot = coordinator.look_at(now, &topics, "g", &Uncounted).unwrap();
    assert_eq!(snapshot.gain().unwrap().obstacle, None);
    let mut is_named = |change: fn(&mut crate::elastic::Snapshot), obstacle: &str| {
        change(&mut snapshot);
        let sentence = snapshot.gain().unwrap().sentence();
        assert!(
            sentence.ends_with(&format!("not be split anyway: {obstacle}")),
            "{sentence}"
        );
    };
    is_named(|snapshot| snapshot.paused = true, "an operator has paused it");
    is_named(
        |snapshot| {
            let why = crate::elastic::Eligibility::No("its client is unknown".to_owned());
            snapshot.members.get_mut("b").unwrap().eligibility = why;
        },
        "member b: its client is unknown",
    );
    is_named(
        |snapshot| {
            let topic = *snapshot.topics.keys().next().unwrap();
            snapshot.restrict(
                topic,
                None,
                crate::elastic::Reason::Topic("it is compacted".to_owned()),
            );
        },
        "topic t: it is compacted",
    );
}

#[test]
fn a_group_whose_mode_is_off_has_a_gain_too() {
    let mut world = World::with_backlog(&["a", "b"], 20_000);
    world.bench.topics.elastic.mode = Mode::Off;
    world.live(3);
    assert_eq!(gain(&world).unwrap().idle_members, 1);
}

#[test]
fn a_single_member_is_told_what_a_second_would_gain() {
    let mut world = off(&["a"], 70_100);
    work(&mut world, 1_000);
    assert_eq!(
        gain(&world).unwrap().sentence(),
        "a second member could share 60,000 records: 30 s instead of 60 s"
    );
    world.enable();
    world.live(2);
    assert_eq!(gain(&world), None);
}

#[test]
fn a_single_member_with_even_partitions_needs_no_split_to_get_help() {
    let mut world = World::on(Bench::new(&[("t", 2)]), &["a"]).by_number(1_000);
    world.bench.topics.ends.insert(world.key(), 20_000);
    world.disable();
    world.bench.topics.ends.insert((world.key().0, 1), 20_000);
    let epoch = world.members["a"].member_epoch;
    for (offset, has_gain) in [(100, false), (19_000, true)] {
        assert!(world.bench.commit("a", epoch, "t", 0, 100).is_ok());
        assert!(world.bench.commit("a", epoch, "t", 1, offset).is_ok());
        world.live(2);
        assert_eq!(gain(&world).is_some(), has_gain, "{offset}");
    }
}

#[test]
fn a_member_with_little_work_counts_in_every_round() {
    let mut world = World::on(Bench::new(&[("t", 2)]), &["a", "b"]);
    world.bench.topics.ends.insert(world.key(), 200_000);
    world.disable();
    let quiet = (world.key().0, 1);
    for second in 1..=40 {
        world.bench.topics.ends.insert(quiet, second * 5 + 2);
        for (name, partition, offset) in [("a", 0, second * 100), ("b", 1, second * 5)] {
            let epoch = world.members[name].member_epoch;
            assert!(world.bench.commit(name, epoch, "t", partition, offset).is_ok());
        }
        world.live(1);
        let helpers = gain(&world).map(|gain| gain.idle_members);
        assert!(second < 20 || helpers == Some(1), "second {second}: {helpers:?}");
    }
}
