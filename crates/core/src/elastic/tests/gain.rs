//! What the operator learns: the gain of splitting while it is off, and the warning at the first split.

use super::moves::World;
use super::planning::Uncounted;
use crate::cursor::SliceOffset;
use crate::elastic::{DrainTimes, Gain, Mode, split_warning};

/// `a` owns the only partition and has committed offset 100.
fn off(names: &[&'static str], end: i64) -> World {
    let mut world = World::with_backlog(names, end);
    world.bench.topics.elastic.mode = Mode::Off;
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
fn the_gain_goes_with_the_backlog_the_idle_member_or_the_mode() {
    let ends: [fn(&mut World); 3] = [
        |world| world.commit("a", SliceOffset::new(None, 20_000).unwrap()),
        |world| world.leave("b"),
        |world| world.bench.topics.elastic.mode = Mode::Slices,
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
        |snapshot| snapshot.topics.values_mut().next().unwrap().excluded = Some("it is compacted".to_owned()),
        "topic t: it is compacted",
    );
}

#[test]
fn only_the_first_split_of_a_group_warns() {
    let warnings = |world: &World| -> Vec<String> {
        let warnings = world.bench.notices.iter().filter(|notice| notice.is_warning);
        warnings.map(|notice| notice.text.clone()).collect()
    };
    let mut world = off(&["a", "b"], 20_000);
    world.live(3);
    assert!(warnings(&world).is_empty());
    world.bench.topics.elastic.mode = Mode::Slices;
    world.live(8);
    assert_eq!(world.kinds(), ["split"]);
    world.join("c");
    for _ in 0..60 {
        if world.kinds().len() > 1 {
            break;
        }
        world.work("a", 10);
        world.work("b", 10);
        world.live(1);
    }
    assert_eq!(world.kinds(), ["split", "split"]);
    let [warning] = &warnings(&world)[..] else {
        panic!("{:?}", warnings(&world));
    };
    assert!(warning.contains("checklist; `anabranch group enable g --dry-run`"));
    assert!(warning.ends_with("`anabranch group config g elastic.mode=off`") && !warning.contains('\n'));
}

#[test]
fn a_group_id_that_a_shell_would_interpret_stays_out_of_the_command() {
    for group in ["a b", "$(x)", "a\nb", "--help"] {
        assert!(split_warning(group).contains("config GROUP elastic"), "{group}");
    }
}
