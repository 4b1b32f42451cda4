//! Split partitions whose log start passes a slice.

use super::moves::{World, moved};
use super::sharers::half;
use super::steering::fetcher;
use crate::cursor::SliceOffset;
use crate::elastic::Handover;
use crate::group::elastic::{DeletedRecords, SliceFetch};
use crate::group::history::EventKind;
use crate::group::{Caller, OffsetLookup};
use crate::ids::Offset;

impl World {
    pub(super) fn delete_below(&mut self, log_start: Offset) {
        let (key, bench) = (self.key(), &mut self.bench);
        let effects = bench
            .coordinator
            .deleting_records(bench.now, &bench.topics, key, log_start);
        bench.take(effects);
        bench.topics.start = log_start;
    }

    /// Fetches at an offset, as far as deleted records are concerned.
    pub(super) fn deleted(&mut self, at: SliceOffset) -> DeletedRecords {
        let (key, bench) = (self.key(), &mut self.bench);
        let SliceFetch::Read(read) = bench.coordinator.locate_slice(key, at) else {
            panic!("{at:?} cannot be read");
        };
        let deleted = bench
            .coordinator
            .deleted_in_slice(key, at, &read, bench.topics.start);
        if deleted == DeletedRecords::Skipped {
            bench
                .coordinator
                .note_deleted_skipped(bench.now, &bench.topics, "g", key, read.plan.chain);
        } else if deleted == DeletedRecords::Unread {
            bench
                .coordinator
                .note_deleted_unread(bench.now, &bench.topics, "g", key, &read.plan);
        }
        deleted
    }
}

/// Returns a split at offset 100, and the position of "a".
fn split() -> (World, SliceOffset) {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let a = world.position("a");
    (world, a)
}

#[test]
fn an_overtaken_slice_is_out_of_range_and_stays_so_after_a_restart() {
    let (mut world, a) = split();
    world.read(a, &[(150, 5)], 151);
    world.commit("a", moved(a, 151));
    world.delete_below(500);
    assert_eq!(world.deleted(moved(a, 151)), DeletedRecords::Unread);
    world.plan();
    world.restart();
    world.recall(&[(600, 5)]);
    assert_eq!(world.position("a"), moved(a, 151));
    assert_eq!(world.deleted(moved(a, 151)), DeletedRecords::Unread);
    assert_eq!(
        world.deleted(moved(a, 1_000)),
        DeletedRecords::None,
        "reset to the end"
    );
}

#[test]
fn a_slice_that_was_searched_beyond_the_log_start_has_lost_nothing() {
    let (mut world, a) = split();
    world.search(a, 900);
    world.delete_below(500);
    assert_eq!(world.deleted(a), DeletedRecords::None);
    world.restart();
    assert_eq!(world.deleted(a), DeletedRecords::None);
}

#[test]
fn a_commit_after_the_deletion_is_made_to_last_by_the_next_planning_round() {
    let (mut world, a) = split();
    world.read(a, &[(150, 5)], 151);
    let next = moved(a, 151);
    world.search(next, 900);
    world.delete_below(500);
    assert_eq!(world.position("a"), a, "the record at 150 is uncommitted");
    assert_eq!(world.deleted(next), DeletedRecords::None);
    world.commit("a", next);
    world.plan();
    world.commit("a", next);
    world.restart();
    world.recall(&[]);
    assert_eq!(world.deleted(next), DeletedRecords::None);
}

#[test]
fn deleting_up_to_the_first_uncommitted_record_is_no_loss() {
    let (mut world, a) = split();
    world.read(a, &[(150, 5)], 151);
    world.bench.topics.start = 150;
    assert_eq!(world.deleted(a), DeletedRecords::None);
    world.bench.topics.start = 151;
    assert_eq!(world.deleted(a), DeletedRecords::Unread);
}

#[test]
fn records_delivered_up_to_the_log_start_need_no_commit_once_their_member_has_reset_its_offset() {
    for (went_back, position) in [(false, 150), (true, 1_000)] {
        let (mut world, a) = split();
        world.read(a, &[(150, 5)], 500);
        world.search(moved(a, 500), 1_000);
        world.delete_below(500);
        // As after an aborted transaction, a retry or a lost response.
        if went_back {
            assert_eq!(world.deleted(a), DeletedRecords::Unread);
        }
        assert_eq!(world.deleted(moved(a, 500)), DeletedRecords::Skipped);
        world.search(moved(a, 500), 1_000);
        let view = world.bench.coordinator.model().view("g");
        let chains = world
            .bench
            .coordinator
            .elastic()
            .ownership
            .positions(view)
            .chains(world.key());
        let chain = chains.iter().find(|chain| chain.member == "a").unwrap();
        assert_eq!(chain.undone_from, Some(position));
    }
}

#[test]
fn one_reset_to_the_log_start_holds_for_all_slices_of_a_chain() {
    let (mut world, a) = split();
    world.read(a, &[(700, 5)], 701);
    world.leave("b");
    world.live(1);
    assert!(
        half(true).is_subset(&world.slots("a")),
        "a successor from offset 100"
    );
    world.delete_below(500);
    let next = moved(a, 701);
    assert_eq!(world.deleted(next), DeletedRecords::Unread);
    assert_eq!(world.deleted(moved(a, 500)), DeletedRecords::Skipped);
    assert_eq!(world.deleted(next), DeletedRecords::None);
}

#[test]
fn a_commit_of_minus_two_or_minus_one_resets_an_overtaken_slice() {
    for (logical, reset_to) in [(-2, 500), (-1, 1_000)] {
        let (mut world, a) = split();
        world.delete_below(500);
        let epoch = world.members["a"].member_epoch;
        assert!(world.bench.commit("a", epoch, "t", 0, logical).is_ok());
        let position = world.position("a");
        assert_eq!(world.deleted(position), DeletedRecords::None);
        world.plan();
        assert_eq!(world.position("a"), moved(a, reset_to));
    }
}

#[test]
fn a_reset_to_the_log_start_from_a_later_slice_is_no_seek_of_the_group() {
    let (mut world, oldest) = split();
    world.leave("b");
    world.live(1);
    let later = world.position("a");
    assert!(later.slice() > oldest.slice());
    world.delete_below(500);
    world.fetch_at("a", later.to_wire());
    let earliest = moved(oldest, 500).to_wire();
    world.look_up("a", OffsetLookup::Start(earliest));
    assert!(world.fetch_at("a", earliest));
    assert!(world.slots("a").is_all() && world.position("a") == later);
}

#[test]
fn a_reset_to_a_log_offset_does_not_mark_the_group() {
    let (mut world, a) = split();
    world.delete_below(500);
    world.fetch_at("a", a.to_wire());
    let key = world.key();
    let screening = super::steering::fetch_at(&mut world.bench, "a", key, 500);
    assert_eq!(
        screening,
        crate::group::elastic::Screening::Redirect(moved(a, 500))
    );
    world.calm();
    assert!(!world.is_marked() && world.position("a") == a);
}

#[test]
fn a_range_that_was_deleted_before_its_recall_is_passed_once_the_member_waits_beyond_it() {
    // Under `seamless` the member waits in a fresh slice.
    for handover in [Handover::Revoke, Handover::Seamless] {
        let (mut world, a) = split();
        world.bench.topics.elastic.handover = handover;
        world.read(a, &[(150, 5)], 1_000);
        world.commit("a", moved(a, 151));
        world.restart();
        world.delete_below(500);
        world.recall(&[]);
        world.live(1);
        assert_eq!(world.deleted(moved(a, 151)), DeletedRecords::Unread);
        world.search(moved(a, 1_000), 1_000);
        world.live(1);
        assert_eq!(world.position("a").offset(), 1_000, "{handover:?}");
    }
}

#[test]
fn a_retry_of_the_first_record_after_a_reset_is_no_seek_to_the_beginning() {
    let (mut world, a) = split();
    world.read(a, &[(700, 5)], 701);
    world.leave("b");
    world.live(1);
    world.delete_below(500);
    let (start, next) = (moved(a, 500).to_wire(), moved(a, 701).to_wire());
    world.fetch_at("a", next);
    world.look_up("a", crate::group::OffsetLookup::Start(start));
    world.fetch_at("a", start);
    assert_eq!(world.deleted(moved(a, 500)), DeletedRecords::Skipped);
    world.fetch_at("a", next);
    assert!(world.fetch_at("a", start));
    assert_eq!(world.position("a").slice(), a.slice());
}

#[test]
fn a_reset_is_no_seek_if_the_log_start_moves_on_meanwhile() {
    let (mut world, a) = split();
    world.read(a, &[(700, 5)], 701);
    world.leave("b");
    world.live(1);
    world.delete_below(500);
    let start = moved(a, 500).to_wire();
    world.fetch_at("a", moved(a, 701).to_wire());
    world.look_up("a", crate::group::OffsetLookup::Start(start));
    world.delete_below(600);
    assert!(world.fetch_at("a", start));
    assert_eq!(world.position("a").slice(), a.slice());
}

#[test]
fn a_reset_is_no_seek_if_the_slice_passes_the_deleted_records_meanwhile() {
    let (mut world, a) = split();
    world.read(a, &[(150, 5)], 151);
    world.leave("b");
    world.live(1);
    world.commit("a", moved(a, 151));
    world.delete_below(500);
    let (start, next) = (moved(a, 500), moved(a, 701));
    world.fetch_at("a", next.to_wire());
    assert_eq!(world.deleted(next), DeletedRecords::Unread);
    assert_eq!(world.deleted(start), DeletedRecords::Skipped);
    assert_eq!(world.deleted(next), DeletedRecords::None);
    world.look_up("a", OffsetLookup::Start(start.to_wire()));
    assert!(world.fetch_at("a", start.to_wire()));
    assert!(world.position("a").slice().is_some(), "the split goes on");
}

pub(super) fn lost(world: &World) -> u64 {
    world
        .bench
        .coordinator
        .lost_records()
        .map(|(_, _, lost)| lost)
        .sum()
}

#[test]
fn the_heir_of_overtaken_slots_resets_to_their_first_record_and_repeats_none_of_its_own() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        let (mut world, a) = split();
        world.bench.topics.elastic.handover = handover;
        world.read(a, &[(700, 5)], 701);
        world.commit("a", moved(a, 701));
        world.delete_below(500);
        world.leave("b");
        world.live(3);
        let inherited = world.position("a");
        world.fetch_at("a", inherited.to_wire());
        assert_eq!(world.deleted(inherited), DeletedRecords::Unread);
        let reset = moved(inherited, 500);
        assert_eq!(world.list_end(&fetcher("a")), reset.to_wire(), "{handover:?}");
        assert!(world.fetch_at("a", reset.to_wire()));
        assert_eq!(world.deleted(reset), DeletedRecords::Skipped);
        assert_eq!(world.read(reset, &[(500, 3_000), (701, 5)], 702), reset);
        assert_eq!(lost(&world), 200, "half of the slots, from 100 to 500");
    }
}

#[test]
fn latest_skips_to_the_end_once_all_slices_are_overtaken_and_that_is_counted() {
    let (mut world, a) = split();
    world.delete_below(500);
    assert_eq!(lost(&world), 400);
    world.fetch_at("a", a.to_wire());
    let end = world.list_end(&fetcher("a"));
    assert_eq!(end, moved(a, 1_000).to_wire());
    assert!(world.fetch_at("a", end) && world.fetch_at("a", end));
    assert_eq!(lost(&world), 650);
    let events = world.bench.coordinator.histories()["g"].events();
    let losses = Vec::from_iter(events.filter(|event| event.kind == EventKind::Loss));
    assert_eq!(losses.len(), 2);
    assert!(losses[0].sentence().contains("about 400 records of t-0 are lost"));
    assert!(losses[1].sentence().contains("about 250 records of t-0 are lost"));
}

#[test]
fn latest_skips_nothing_that_exists_on_a_new_connection_either() {
    for restarts in [false, true] {
        let (mut world, a) = split();
        let b = world.position("b");
        world.fetch_at("b", b.to_wire());
        world.read(b, &[(700, 3_000)], 701);
        world.commit("b", moved(b, 701));
        world.delete_below(500);
        assert_eq!(world.list_end(&fetcher("monitor")), 1_000, "nobody resets yet");
        world.fetch_at("a", a.to_wire());
        if restarts {
            world.restart();
        } else {
            assert_eq!(world.list_end(&fetcher("b")), moved(b, 1_000).to_wire());
            world.bench.coordinator.connection_closed(fetcher("a").connection);
        }
        assert_eq!(world.list_end(&fetcher("reconnected")), 500);
        let tool = Caller {
            client_id: "tool".to_owned(),
            ..fetcher("tool")
        };
        assert_eq!(world.list_end(&tool), 1_000);
        world.fetch_at("a", moved(a, 500).to_wire());
        assert_eq!(world.list_end(&fetcher("monitor")), 1_000, "it reads again");
    }
}

#[test]
fn retention_is_told_the_lowest_position_of_a_split_while_it_has_members() {
    let needed = |world: &World| world.bench.coordinator.needed_by_slices(world.key());
    assert_eq!(needed(&World::new(&["a", "b"])), None);
    let (mut world, a) = split();
    world.read(a, &[(150, 5)], 151);
    world.commit("a", moved(a, 151));
    world.leave("b");
    assert_eq!(needed(&world), Some(100));
    world.leave("a");
    assert_eq!(needed(&world), None);
}

#[test]
fn a_commit_of_minus_one_skips_nothing_beside_a_slice_that_is_ahead() {
    let (mut world, a) = split();
    let b = world.position("b");
    world.search(b, 900);
    world.delete_below(500);
    assert!(
        world
            .bench
            .commit("a", world.members["a"].member_epoch, "t", 0, -1)
            .is_ok()
    );
    world.plan();
    assert_eq!((world.position("a"), lost(&world)), (moved(a, 500), 200));
}

#[test]
fn latest_skips_to_the_end_if_all_slices_were_overtaken_while_the_group_was_stopped() {
    let (mut world, a) = split();
    world.read(a, &[(150, 5), (160, 5), (900, 5)], 901);
    world.commit("a", moved(a, 151));
    world.leave("a");
    world.leave("b");
    world.delete_below(500);
    world.join("c");
    world.calm();
    let at = world.position("c");
    world.fetch_at("c", at.to_wire());
    assert_eq!(world.list_end(&fetcher("c")), moved(at, 1_000).to_wire());
}

#[test]
fn an_owner_whose_commit_is_deleted_is_helped() {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.bench.topics.start = 500;
    world.live(3);
    assert_eq!(world.kinds(), ["split"]);
}

#[test]
fn the_overtaken_owner_of_an_unsplit_partition_is_told_the_true_end_after_a_short_response() {
    let mut world = World::revoking(&["a", "b"], 900).by_number(5_000);
    let caller = super::steering::fetcher("a");
    world.live(1);
    for offset in [100, 101] {
        world.fetch_at("a", offset);
        let request = crate::group::PartitionRequest {
            key: world.key(),
            offset,
            arrived_ms: world.bench.now.mono_ms,
            until_ms: world.bench.now.mono_ms,
        };
        let bench = &mut world.bench;
        let limit = bench
            .coordinator
            .response_limit(bench.now, &bench.topics, &caller, request);
        assert!(limit.is_some());
        bench.pass(1_000);
        bench.topics.start = 500;
    }
    assert_eq!(world.list_end(&caller), 900);
}
