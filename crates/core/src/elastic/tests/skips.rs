//! Offsets that operators name: skipped records, resets and deletions.

use anabranch_wire::ErrorCode;

use super::moves::{World, moved, slot};
use crate::cursor::SliceOffset;
use crate::elastic::Mode;
use crate::group::elastic::SliceFetch;
use crate::group::tests::consumer_fixture::Consumers;
use crate::group::tests::fixture::Bench;
use crate::group::{GroupChange, NotSkipped};
use crate::ids::{Offset, TopicId};
use crate::limits::SKIPPED_RECORDS_MAX;

fn skip(bench: &mut Bench, offset: Offset) -> Result<(), NotSkipped> {
    let key = (bench.topics.id("t"), 0);
    let (result, effects) = bench
        .coordinator
        .skip_record(bench.now, &bench.topics, "g", key, offset, None);
    bench.take(effects);
    result
}

/// Returns the offsets from 100 to 104 that a Fetch at a slice offset gets, if all are in slot 1.
fn fetched(bench: &Bench, at: SliceOffset) -> Vec<Offset> {
    let SliceFetch::Read(read) = bench.coordinator.locate_slice((bench.topics.id("t"), 0), at) else {
        panic!("{at:?} cannot be read");
    };
    (read.plan.from..105)
        .filter(|offset| read.plan.sieve.keeps(slot(1), *offset))
        .collect()
}

/// Returns a split group whose member "a" was sent the offsets 100 to 104, and where it began.
fn split() -> (World, SliceOffset) {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let at = world.position("a");
    world.read(at, &Vec::from_iter((100..105).map(|offset| (offset, 1))), 105);
    (world, at)
}

/// Returns a group with a client leader, which has committed offset 100.
fn unsplit(protocol: &'static str, mode: Mode) -> Consumers {
    let mut group = Consumers::new(1);
    let key = (group.bench.topics.id("t"), 0);
    group.bench.topics.ends.insert(key, 5_000);
    group.bench.topics.elastic.mode = mode;
    group.add(&[protocol]);
    group.run();
    commit(&mut group, 100);
    group
}

fn commit(group: &mut Consumers, offset: Offset) {
    let joined = &group.all[0].joined;
    assert!(
        group
            .bench
            .commit(&joined.member_id, joined.generation_id, "t", 0, offset)
            .is_ok()
    );
}

#[test]
fn a_member_that_seeks_back_or_is_assigned_again_gets_all_but_the_record() {
    for (skipped, rest) in [(100, [101, 102, 103, 104]), (102, [100, 101, 103, 104])] {
        let (mut world, at) = split();
        let other = world.position("b");
        for _ in 0..3 {
            assert_eq!(skip(&mut world.bench, skipped), Ok(()));
        }
        assert_eq!(fetched(&world.bench, at), rest);
        world.calm();
        let again = world.position("a");
        assert!(again.slice() > at.slice(), "its client drops what it has fetched");
        assert_eq!(fetched(&world.bench, again), rest);
        assert_eq!(world.position("b"), other);
    }
}

#[test]
fn a_record_is_skipped_without_members_and_over_a_restart() {
    for mut world in [split().0, World::new(&["a", "b"])] {
        world.leave("b");
        world.leave("a");
        assert_eq!(skip(&mut world.bench, 102), Ok(()));
        world.restart();
        world.join("c");
        world.calm();
        let at = world.position("c");
        assert_eq!(fetched(&world.bench, at), [100, 101, 103, 104]);
    }
}

#[test]
fn the_owner_of_an_unsplit_partition_starts_again_after_the_record() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = unsplit(protocol, Mode::Off);
        for offset in [100, 100, 101] {
            assert_eq!(skip(&mut group.bench, offset), Ok(()));
        }
        // It commits its position when it revokes.
        commit(&mut group, 100);
        (0..4).for_each(|_| group.run());
        assert_eq!(
            (group.all[0].position, group.owned()),
            (102, vec![vec![0]]),
            "{protocol}"
        );
        assert!(group.is_led());
    }
}

#[test]
fn uncommitted_records_before_it_come_in_a_slice() {
    for protocol in ["range", "cooperative-sticky"] {
        let mut group = unsplit(protocol, Mode::Slices);
        assert_eq!(skip(&mut group.bench, 103), Ok(()));
        commit(&mut group, 101);
        (0..3).for_each(|_| group.run());
        let at = SliceOffset::from_wire(group.all[0].position).unwrap();
        assert_eq!(fetched(&group.bench, at), [101, 102, 104], "{protocol}");
    }
}

#[test]
fn a_skip_that_would_not_be_exact_changes_nothing() {
    let mut group = unsplit("range", Mode::Off);
    let before = group.bench.coordinator.groups().clone();
    assert!(matches!(
        skip(&mut group.bench, 101),
        Err(NotSkipped::NeedsSlices { committed: 100, .. })
    ));
    assert_eq!(skip(&mut group.bench, 98), Err(NotSkipped::Passed(100)));
    assert_eq!(
        skip(&mut group.bench, 5_000),
        Err(NotSkipped::OutOfRange(0..5_000))
    );
    assert_eq!(*group.bench.coordinator.groups(), before);
    assert_eq!(
        skip(&mut unsplit("stream", Mode::Slices).bench, 100),
        Err(NotSkipped::NotDivided)
    );
}

#[test]
fn no_skip_that_is_still_needed_is_forgotten_at_the_limit() {
    let mut group = unsplit("range", Mode::Slices);
    assert_eq!(skip(&mut group.bench, 100), Ok(()));
    let accepted = (200..2_000).take_while(|offset| skip(&mut group.bench, *offset).is_ok());
    assert_eq!(accepted.count(), SKIPPED_RECORDS_MAX);
    assert_eq!(skip(&mut group.bench, 3_000), Err(NotSkipped::TooMany));
}

#[test]
fn a_reset_undoes_a_skip() {
    for mut world in [split().0, World::new(&["a", "b"])] {
        world.leave("b");
        world.leave("a");
        assert_eq!(skip(&mut world.bench, 100), Ok(()));
        assert_eq!(world.bench.committed("t", 0), 101);
        assert!(world.bench.commit("", -1, "t", 0, 100).is_ok());
        world.join("c");
        world.calm();
        assert_eq!(world.position("c").to_wire(), 100);
    }
}

#[test]
fn stored_skips_are_read() {
    let stored = [&[1, 40, 1, b'g'][..], &[7; 16], &[2, 2, 6, 200, 1]].concat();
    let change = GroupChange::Skipped {
        group: "g".to_owned(),
        key: (TopicId([7; 16]), 1),
        offsets: [3, 100].into(),
    };
    assert_eq!(GroupChange::decode(&stored).unwrap(), change);
    assert_eq!(change.encode(), stored);
}

#[test]
fn a_tools_slice_offset_is_a_log_offset_unless_it_passes_other_slices() {
    let (mut world, at) = split();
    world.commit("a", moved(at, 105));
    let [back, ahead] = [90, 105].map(|offset| moved(at, offset).to_wire());
    let deleted =
        [back, ahead, (99 << 46) + 90].map(|to| world.bench.coordinator.deletion_target(world.key(), to));
    assert_eq!(deleted, [Some(90), None, None]);
    world.leave("a");
    world.leave("b");
    assert_eq!(
        world.bench.commit("", -1, "t", 0, ahead),
        ErrorCode::InvalidRequest
    );
    for (sent, stored) in [(back, 90), (ahead, 105)] {
        assert!(world.bench.commit("", -1, "t", 0, sent).is_ok());
        assert_eq!(world.bench.committed("t", 0), stored);
    }
}

#[test]
fn a_tool_that_joins_a_split_group_resets_it_to_the_earliest_offset() {
    let (mut world, at) = split();
    world.commit("a", moved(at, 105));
    world.leave("a");
    world.leave("b");
    world.join("tool");
    world.calm();
    assert!(!world.is_plain());
    assert!(
        world
            .bench
            .commit("tool", world.members["tool"].member_epoch, "t", 0, -2)
            .is_ok()
    );
    world.leave("tool");
    assert_eq!(world.bench.committed("t", 0), -2);
}
