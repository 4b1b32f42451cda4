//! Planning by load: streams, spare capacity, and one cut for all idle members.

use super::moves::World;
use super::planning::Log;
use super::steering::{fetch_at, fetcher, poll};
use crate::cursor::SliceOffset;
use crate::elastic::{Change, Entry, Mode, SlotCounts};
use crate::group::InheritedOffsets;
use crate::group::elastic::Counts;
use crate::group::tests::fixture::{Bench, alive, fetch, t};
use crate::group::{ConsumerHeartbeat, Observed, PartitionRequest};
use crate::ids::{Offset, TopicId};
use crate::ordering::SlotScheme;

fn first_change(bench: &Bench) -> Option<Change> {
    bench
        .coordinator
        .decisions_of("g")
        .find_map(|(_, entry, _)| match entry {
            Entry::Decided(decision) => {
                assert_eq!(
                    decision,
                    crate::elastic::Decision::decode(&decision.encode()).unwrap()
                );
                Some(decision.change.clone())
            }
            Entry::Refused { .. } => None,
        })
}

/// Runs a stream for a member that processes at most `speed` records a second and commits every 5 s.
fn stream(rate: Offset, speed: Offset) -> World {
    let mut world = World::with_backlog(&["a", "b"], 100);
    world.live(5);
    for second in 1..=30 {
        let key = world.key();
        world.bench.topics.ends.insert(key, 100 + second * rate);
        world.live(1);
        if second % 5 == 0 && world.is_plain() {
            world.commit(
                "a",
                SliceOffset::new(None, 100 + second * rate.min(speed)).unwrap(),
            );
        }
    }
    world
}

#[test]
fn uncommitted_records_of_a_stream_are_no_lag() {
    for rate in [300, 2_000] {
        assert!(stream(rate, rate).kinds().is_empty(), "{rate} a second");
        assert_eq!(stream(rate, rate / 2).kinds(), ["split"], "{rate} a second");
    }
}

#[test]
fn one_cut_serves_all_idle_members() {
    let mut world = World::with_backlog(&["a", "b", "c", "d", "e", "f", "g", "h"], 1_700);
    world.live(5);
    let sizes: Vec<u64> = first_change(&world.bench)
        .unwrap()
        .shares
        .iter()
        .map(|share| share.after)
        .collect();
    assert!(
        sizes.len() == 8 && sizes.iter().all(|size| size.abs_diff(200) <= 4),
        "{sizes:?}"
    );
}

/// Two members that do 100 records a second have a partition each, with 150 and `light` records a second.
fn beside_a_hot_partition(light: Offset) -> Option<Change> {
    let mut world = World::on(Bench::new(&[("t", 2)]), &["a", "b"]);
    let topic = world.key().0;
    let asked = fetch(
        Some("b"),
        world.members["b"].member_epoch,
        Some(vec![(t(), vec![1])]),
    );
    let bench = &mut world.bench;
    let (_, effects) = bench.coordinator.fetch(
        bench.now,
        &bench.topics,
        &Bench::caller_of("b"),
        &asked,
        &InheritedOffsets::new(),
    );
    bench.take(effects);
    for second in 1..=40 {
        world.beat();
        let bench = &mut world.bench;
        bench.pass(1_000);
        for (member, partition, rate) in [("a", 0, 150), ("b", 1, light)] {
            bench.topics.ends.insert((topic, partition), second * rate + 3);
            if second % 5 == 1 {
                let epoch = world.members[member].member_epoch;
                assert!(
                    bench
                        .commit(member, epoch, "t", partition, second * rate.min(100))
                        .is_ok()
                );
            }
        }
        poll(bench, &[]);
        let (_, effects) = bench.coordinator.plan_all(
            bench.now,
            &bench.topics,
            &Log {
                end: second * 150 + 3,
            },
        );
        bench.take(effects);
        if let Some(change) = first_change(bench) {
            return Some(change);
        }
    }
    None
}

#[test]
fn a_busy_member_takes_of_a_hot_partition_what_it_has_time_for() {
    let change = beside_a_hot_partition(30).unwrap();
    let percent = 100 * change.shares[1].after / change.shares[0].before;
    assert!(
        (38..=43).contains(&percent),
        "60 of 150 a second even them out: {percent} %"
    );
    // One that keeps up with more may be a faster machine. It counts as half busy until it shows its speed.
    let change = beside_a_hot_partition(90).unwrap();
    assert!(
        100 * change.shares[1].after / change.shares[0].before < 60,
        "{:?}",
        change.shares
    );
}

#[test]
fn a_first_response_is_short_only_in_a_group_that_may_be_split() {
    for (mode, is_enabled, expected) in [
        (Mode::Slices, true, Some(1)),
        (Mode::Off, true, None),
        (Mode::Slices, false, None),
    ] {
        let mut world = World::with_backlog(&["a", "b"], 130);
        world.bench.topics.elastic.mode = mode;
        if !is_enabled {
            world.disable();
        }
        world.live(1);
        assert_eq!(first_limit(&mut world.bench), expected);
    }
}

fn first_limit(bench: &mut Bench) -> Option<usize> {
    let request = PartitionRequest {
        key: (bench.topics.id("t"), 0),
        offset: 100,
        arrived_ms: 0,
        until_ms: 0,
    };
    bench
        .coordinator
        .response_limit(bench.now, &bench.topics, &fetcher("a"), request)
}

#[test]
fn a_first_response_is_short_directly_after_an_assignment_by_kafka() {
    let mut bench = Bench::new(&[("t", 1)]);
    let topic = bench.topics.id("t");
    bench.topics.elastic.mode = Mode::Slices;
    bench.topics.ends.insert((topic, 0), 2_400);
    bench.coordinator.pass_through("g");
    for (member, epoch, partitions) in [("a", 0, vec![]), ("b", 0, vec![]), ("a", 1, vec![0])] {
        let (_, effects) = bench
            .coordinator
            .plan_all(bench.now, &bench.topics, &Log { end: 2_400 });
        bench.take(effects);
        let observed = Observed::ConsumerHeartbeat {
            caller: &Bench::caller_of(member),
            request: &ConsumerHeartbeat {
                topic_names: Some(vec!["t".to_owned()]),
                ..alive(member, epoch, None)
            },
            epoch: epoch + 1,
            assignment: Some(&[(topic, partitions)]),
            is_withheld: false,
        };
        let effects = bench.coordinator.observe(bench.now, &bench.topics, "g", observed);
        bench.take(effects);
        bench.pass(1_000);
    }
    fetch_at(&mut bench, "a", (topic, 0), 100);
    assert_eq!(first_limit(&mut bench), Some(1));
}

/// One key has nine records of ten.
struct HotKey;

impl Counts for HotKey {
    fn records_from(&self, _: (TopicId, i32), _: Offset, _: &SlotScheme) -> Option<SlotCounts> {
        Some(SlotCounts::exact(
            [(1, 9_000), (2, 1_000)].map(|(number, records)| (super::moves::slot(number), records)),
        ))
    }
}

#[test]
fn a_hot_key_bounds_the_gain_and_the_members_to_ask_for() {
    let mut world = World::with_backlog(&["a", "b", "c", "d"], 10_000);
    world.bench.topics.elastic.mode = Mode::Off;
    for second in 2..6 {
        world.commit("a", SliceOffset::new(None, second * 100).unwrap());
        world.live(1);
    }
    let (topic, bench) = (world.key().0, &mut world.bench);
    bench.coordinator.look_at(bench.now, &bench.topics, "g", &HotKey);
    let later = bench
        .coordinator
        .look_at(bench.now, &bench.topics, "g", &super::planning::Uncounted);
    let times = later.unwrap().gain().unwrap().times.unwrap();
    assert_eq!((times.split_ms * 100 + 50) / times.unsplit_ms, 90);
    assert_eq!(
        bench.coordinator.members_for_keys("g", topic).collect::<Vec<_>>(),
        [2]
    );
}
