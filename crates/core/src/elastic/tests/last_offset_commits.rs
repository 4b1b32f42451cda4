//! Groups that commit the offset of their last record instead of the next one.

use super::moves::{World, moved};
use crate::cursor::SliceOffset;
use crate::group::elastic::{DeletedRecords, SliceFetch};
use crate::ids::Offset;
use crate::limits::SLOW_SEARCH_MS;

/// Returns a split in which "a" has fetched 150, 151, 160 and 161, and "b" has fetched 998 and 999, with the position
/// of "a". "a" commits the offsets given, and "b" commits 999.
fn all_fetched(commits: &[Offset]) -> (World, SliceOffset) {
    let mut world = World::new(&["a", "b"]);
    world.bench.topics.elastic.merge_delay_ms = 3_000;
    world.split("a", "b");
    let (a, b) = (world.position("a"), world.position("b"));
    world.read(a, &[(150, 5), (151, 5), (160, 5), (161, 5)], 162);
    world.search(moved(a, 162), 1_000);
    world.read(b, &[(998, 4_000), (999, 4_000)], 1_000);
    for offset in commits {
        world.commit("a", moved(a, *offset));
    }
    world.commit("b", moved(b, 999));
    world.live(1);
    (world, a)
}

#[test]
fn the_lag_is_one_and_the_slices_merge() {
    let (mut world, a) = all_fetched(&[160, 161]);
    assert_eq!(world.bench.committed("t", 0), 999);
    assert_eq!(world.position("a"), moved(a, 161));
    world.live(5);
    assert_eq!(world.kinds().first(), Some(&"fold"));
}

#[test]
fn a_member_that_asks_again_for_the_record_that_it_has_committed_has_not_processed_it() {
    let (mut world, a) = all_fetched(&[160, 161]);
    world.read(moved(a, 161), &[(161, 5)], 162);
    world.live(1);
    assert_eq!(world.bench.committed("t", 0), 161);
}

/// Has both members stall and leave, so that their records are suspects. Returns the position of the next one.
fn succeed(world: &mut World) -> SliceOffset {
    let bench = &mut world.bench;
    let (_, effects) = bench.coordinator.set_paused(bench.now, &bench.topics, "g", true);
    bench.take(effects);
    world.live(20);
    world.join("c");
    world.calm();
    world.leave("a");
    world.leave("b");
    world.live(2);
    world.position("c")
}

/// Returns the end of the portion at a position, `Some(None)` if it has no end, and `None` if it is withheld.
fn portion(world: &World, at: SliceOffset) -> Option<Option<Offset>> {
    match world.bench.coordinator.locate_slice(world.key(), at) {
        SliceFetch::Read(read) => Some(read.until),
        _ => None,
    }
}

#[test]
fn a_search_does_not_wait_for_the_commit_of_the_record_at_the_position() {
    let (mut world, _) = all_fetched(&[160]);
    let c = succeed(&mut world);
    assert_eq!((c.offset(), portion(&world, c)), (160, Some(Some(161))));
    world.read(c, &[(160, 5)], 161);
    assert_eq!(portion(&world, moved(c, 161)), Some(Some(162)));
}

#[test]
fn a_member_that_commits_no_portion_is_not_held_back_by_one_search_after_the_other() {
    let (mut world, _) = all_fetched(&[]);
    let c = succeed(&mut world);
    assert_eq!(portion(&world, c), Some(Some(151)));
    world.read(c, &[(150, 5)], 151);
    assert_eq!(portion(&world, moved(c, 151)), None);
    world.live(2 * SLOW_SEARCH_MS / 1_000 + 1);
    assert_eq!(portion(&world, moved(c, 151)), Some(None));
}

#[test]
fn the_offset_for_another_cluster_does_not_pass_the_committed_record() {
    let coordinator = all_fetched(&[160, 161]).0.bench.coordinator;
    let key = *coordinator.groups()["g"].cursors.keys().next().unwrap();
    assert_eq!(coordinator.resume_offset("g", key), Some(161));
}

#[test]
fn the_last_record_is_delivered_again_when_the_split_ends() {
    let (mut world, _) = all_fetched(&[160, 161]);
    world.stop_splitting("of a test");
    world.live(2);
    assert!(world.is_plain());
    assert_eq!(world.bench.committed("t", 0), 161);
}

#[test]
fn a_member_that_commits_the_next_offset_has_yet_to_process_the_record_there() {
    for commits in [&[152, 160, 161][..], &[151, 161]] {
        let (mut world, _) = all_fetched(commits);
        world.live(5);
        assert_eq!(world.bench.committed("t", 0), 161, "{commits:?}");
        assert!(world.kinds().is_empty(), "{commits:?}");
    }
}

#[test]
fn a_member_with_further_records_shows_the_offset_that_it_has_committed() {
    // A correct member can name the last record of four runs in a row, or the first record that is still in work. In
    // the third case it is the other member that commits its last offset.
    for (commits, of_other) in [(&[151, 161, 171, 181][..], 1_000), (&[190], 1_000), (&[151], 999)] {
        let mut world = World::new(&["a", "b"]);
        world.split("a", "b");
        let (a, b) = (world.position("a"), world.position("b"));
        let records = [150, 151, 160, 161, 170, 171, 180, 181, 190, 200].map(|offset| (offset, 5));
        world.read(a, &records, 201);
        world.read(b, &[(999, 4_000)], 1_000);
        world.commit("b", moved(b, of_other));
        for offset in commits {
            world.commit("a", moved(a, *offset));
            world.live(1);
            assert_eq!(world.bench.committed("t", 0), *offset, "{commits:?}");
        }
    }
}

#[test]
fn the_deletion_of_the_last_record_is_no_loss() {
    let (mut world, a) = all_fetched(&[160, 161]);
    world.delete_below(500);
    world.restart();
    world.recall(&[]);
    assert_eq!(world.deleted(moved(a, 162)), DeletedRecords::None);
}
