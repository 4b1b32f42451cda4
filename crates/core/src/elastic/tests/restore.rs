//! Groups in a snapshot, and at the first start from a backup.

use anabranch_wire::ErrorCode;

use super::moves::{World, moved};
use crate::cursor::SliceId;
use crate::group::elastic::SliceFetch;
use crate::group::tests::consumer_fixture::Consumers;
use crate::group::tests::fixture::{Bench, alive};
use crate::node::restored_at_ms;

fn restore(bench: &mut Bench, leader_epoch: i32) {
    bench.now.wall_ms = restored_at_ms(leader_epoch);
    bench.topics.leader_epoch = leader_epoch;
    let effects = bench.coordinator.fence_members(bench.now, &bench.topics);
    bench.take(effects);
    bench.restart();
    let effects = bench.coordinator.recover_slices(bench.now, &bench.topics);
    bench.take(effects);
}

#[test]
fn a_member_of_a_group_from_after_the_backup_joins_again() {
    let mut bench = Bench::new(&[("t", 1)]);
    restore(&mut bench, 1);
    let rejected = bench.consumer(&alive("a", 3, None)).unwrap_err();
    assert_eq!(rejected.code(), ErrorCode::UnknownMemberId);
}

#[test]
fn classic_members_cannot_commit_their_old_positions() {
    let mut group = Consumers::new(2);
    group.add(&["range"]);
    group.add(&["range"]).instance_id = Some("static".to_owned());
    group.run();
    group.restart();
    restore(&mut group.bench, 1);
    for joined in group.all.iter().map(|consumer| &consumer.joined) {
        let error = group
            .bench
            .commit(&joined.member_id, joined.generation_id, "t", 0, 400);
        assert_eq!(error, ErrorCode::UnknownMemberId);
    }
}

#[test]
fn the_slices_of_the_backup_deliver_nothing_and_the_ids_after_them_are_skipped() {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let (key, old) = (world.key(), world.position("a"));
    world.restart();
    restore(&mut world.bench, 1);
    let (epoch, bench) = (world.members["a"].member_epoch, &mut world.bench);
    assert_eq!(
        bench.commit("a", epoch, "t", 0, old.to_wire() + 300),
        ErrorCode::UnknownMemberId
    );
    assert!(matches!(
        bench.coordinator.locate_slice(key, old),
        SliceFetch::Silent
    ));
    assert_eq!(bench.committed("t", 0), 100);
    let pool = bench.coordinator.model().slice_ids(key).unwrap();
    assert!(pool.free(None, SliceId::LAST_EXACT_IN_DOUBLE, bench.now.wall_ms) > SliceId::new(40));
}

#[test]
fn splits_after_the_backup_and_after_each_restore_have_ids_of_their_own() {
    let mut ids = std::collections::BTreeSet::new();
    for leader_epoch in [None, Some(1), Some(2)] {
        let mut world = World::new(&["old"]);
        world.leave("old");
        if let Some(epoch) = leader_epoch {
            restore(&mut world.bench, epoch);
        }
        for name in ["a", "b"] {
            world.join(name);
            world.calm();
        }
        world.split("a", "b");
        ids.extend(["a", "b"].map(|name| world.position(name).slice().unwrap()));
    }
    assert_eq!(ids.len(), 6);
}

#[test]
fn a_snapshot_in_progress_leaves_out_a_later_commit_in_a_slice() {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let at = world.position("a");
    world.read(at, &[(150, 5)], 151);
    let (epoch, bench) = (world.members["a"].member_epoch, &mut world.bench);
    let before = bench.coordinator.model().encode();
    bench.coordinator.model_mut().begin_draft();
    bench.commit("a", epoch, "t", 0, moved(at, 151).to_wire());
    let model = bench.coordinator.model_mut();
    assert_ne!(model.encode(), before);
    let draft = model.continue_draft(&mut { usize::MAX }).unwrap();
    assert_eq!(draft.finish(), before);
}
