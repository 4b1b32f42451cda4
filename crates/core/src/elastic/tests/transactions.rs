//! Groups that commit their offsets in transactions.

use anabranch_wire::ErrorCode;

use super::client_fixture::{Client, Room, range};
use super::moves::{World, moved};
use super::sharers::half;
use super::sibling_fixture::Join;
use super::steering::log_offset;
use crate::cursor::SliceOffset;
use crate::elastic::Handover;
use crate::group::elastic::DeletedRecords;
use crate::group::tests::fixture::{Bench, t};
use crate::group::{CommitPartition, OffsetCommit, OffsetLookup};
use crate::ids::Offset;
use crate::node::ProducerId;
use crate::txn::Claim;

const PRODUCER: ProducerId = ProducerId { id: 7, epoch: 0 };

/// Sends a TxnOffsetCommit for partition 0 of "t". An empty member id names no member.
fn stage(bench: &mut Bench, id: &str, (member_id, epoch): (&str, i32), offset: Offset) -> ErrorCode {
    let partition = CommitPartition {
        partition: 0,
        offset,
        leader_epoch: -1,
        metadata: None,
    };
    let request = OffsetCommit {
        version: 9,
        group_id: "g".to_owned(),
        generation_or_epoch: epoch,
        member_id: member_id.to_owned(),
        retention_ms: -1,
        topics: vec![(t(), vec![partition])],
        ..OffsetCommit::default()
    };
    let claim = Claim {
        id,
        producer: PRODUCER,
    };
    let coordinator = &mut bench.coordinator;
    let (answer, effects) = coordinator.stage_offsets(bench.now, &bench.topics, claim, [].iter(), &request);
    bench.take(effects);
    answer[0].1[0].1
}

/// Ends the transaction. Returns whether it is committed.
fn end(bench: &mut Bench, is_commit: bool) -> bool {
    let coordinator = &mut bench.coordinator;
    let is_commit = is_commit && coordinator.can_commit_pending(&bench.topics, "g", PRODUCER.id);
    let effects = coordinator.resolve_pending(bench.now, &bench.topics, "g", PRODUCER.id, is_commit);
    bench.take(effects);
    is_commit
}

fn mark(bench: &Bench) -> &str {
    bench
        .coordinator
        .model()
        .view("g")
        .never_split()
        .unwrap_or_default()
}

impl World {
    fn stage(&mut self, member: &str, at: SliceOffset) -> ErrorCode {
        let epoch = self.members[member].member_epoch;
        stage(&mut self.bench, "tx", (member, epoch), at.to_wire())
    }

    fn transact(&mut self, member: &str, at: SliceOffset) {
        assert_eq!(self.stage(member, at), ErrorCode::None);
        assert!(end(&mut self.bench, true));
    }
}

/// Returns a split at offset 100, in which "a" has committed up to 151 in a transaction and has the record at 160 in hand.
fn split(handover: Handover) -> (World, SliceOffset) {
    let mut world = World::uncommitted(&["a", "b"]);
    world.bench.topics.elastic.handover = handover;
    world.transact("a", log_offset(100));
    world.split("a", "b");
    let [a, _] = ["a", "b"].map(|member| world.position(member));
    world.read(a, &[(150, 5), (160, 5)], 161);
    world.transact("a", moved(a, 151));
    (world, a)
}

/// Returns the offset from which a member reads the slots that "a" had.
fn start_of_heir(world: &World, heir: &str) -> Option<Offset> {
    let (_, chain) = world
        .bench
        .coordinator
        .model()
        .view("g")
        .held_chain(world.key(), heir)?;
    chain.tail().pieces.from_of(super::moves::slot(5))
}

#[test]
fn such_a_group_is_split_like_any_other() {
    let mut world = World::with_backlog(&["a", "b"], 100_000);
    world.transact("a", log_offset(200));
    world.live(8);
    assert!(!world.slots("a").is_empty() && !world.slots("b").is_empty());
}

#[test]
fn heirs_begin_behind_staged_records_only_if_they_were_committed_before_the_member_left() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        for (restarts, leaves_first) in [(false, false), (false, true), (true, false), (true, true)] {
            let (mut world, a) = split(handover);
            assert_eq!(world.stage("a", moved(a, 161)), ErrorCode::None);
            if restarts {
                world.restart();
                world.recall(&[(150, 5), (160, 5)]);
            }
            if leaves_first {
                world.leave("a");
            }
            assert_eq!(end(&mut world.bench, true), !leaves_first);
            if !leaves_first {
                world.leave("a");
            }
            world.live(15);
            let start = start_of_heir(&world, "b");
            let is_right = start > Some(150) && (start > Some(160)) != leaves_first;
            assert!(is_right, "{handover:?}, {restarts}, {leaves_first}: {start:?}");
        }
    }
}

#[test]
fn an_offset_that_was_staged_before_the_first_split_cannot_be_committed() {
    let mut world = World::new(&["a", "b"]);
    assert_eq!(world.stage("a", log_offset(200)), ErrorCode::None);
    world.split("a", "b");
    assert!(!end(&mut world.bench, true));
    assert_eq!(
        (world.position("a").offset(), world.position("b").offset()),
        (100, 100)
    );
}

#[test]
fn aborts_after_a_release_keep_the_fence_shut_and_use_no_slice_id() {
    let (mut world, a) = split(Handover::Seamless);
    let slot = [super::moves::slot(5)].into_iter().collect();
    world.release("a", "b", &slot);
    world.calm();
    let tail = |world: &World| {
        let view = world.bench.coordinator.model().view("g");
        view.held_chain(world.key(), "a").unwrap().1.tail().id
    };
    let before = tail(&world);
    for round in 0..10_000 {
        world.read(moved(a, 151), &[(160, 5)], 161);
        if round % 1_000 == 0 {
            assert_eq!(world.stage("a", moved(a, 161)), ErrorCode::None);
            end(&mut world.bench, false);
            world.live(1);
        }
    }
    assert_eq!((tail(&world), start_of_heir(&world, "b")), (before, None));
    world.transact("a", moved(a, 161));
    world.calm();
    assert_eq!(start_of_heir(&world, "b"), Some(161));
}

#[test]
fn a_transaction_can_gather_5000_records_long_before_its_timeout() {
    let mut world = World::uncommitted(&["a", "b"]);
    let key = world.key();
    world.bench.topics.ends.insert(key, 100_000);
    world.bench.topics.elastic.handover = Handover::Revoke;
    for offset in [50, 75, 100] {
        world.bench.pass(100);
        world.transact("a", log_offset(offset));
    }
    world.split("a", "b");
    let (mut at, mut gathered) = (world.position("a"), 0);
    for _ in 0..20 {
        let taken;
        (at, taken) = world.take_all(at);
        gathered += taken;
        world.live(1);
    }
    assert!(gathered >= 5_000, "{gathered}");
}

#[test]
fn an_offset_that_the_member_committed_last_may_be_repeated_after_its_slice_is_gone() {
    let mut world = World::uncommitted(&["a", "b"]);
    world.transact("a", log_offset(100));
    world.split("a", "b");
    world.transact("a", log_offset(100));
    assert_eq!(world.stage("a", log_offset(101)), ErrorCode::IllegalGeneration);
    assert_eq!(world.stage("b", log_offset(100)), ErrorCode::IllegalGeneration);
    assert_eq!(world.slots("b"), half(true));
}

#[test]
fn an_obstacle_that_shows_in_a_split_merges_it_without_repeating_a_record() {
    for (id, is_named, setting, words) in [
        ("tx", true, Some(false), "elastic.split.transactional is false"),
        ("tx", false, None, "without naming a member"),
        ("app.t.0", true, None, "named after a partition"),
    ] {
        let (mut world, a) = split(Handover::Revoke);
        world.bench.topics.splits_transactional = setting;
        let committer = if is_named {
            ("a", world.members["a"].member_epoch)
        } else {
            ("", -1)
        };
        assert_eq!(
            stage(&mut world.bench, id, committer, moved(a, 161).to_wire()),
            ErrorCode::None
        );
        assert!(end(&mut world.bench, true));
        assert!(mark(&world.bench).contains(words), "{}", mark(&world.bench));
        world.live(5);
        let heir = ["a", "b"]
            .into_iter()
            .find(|name| world.slots(name).is_all())
            .unwrap();
        assert_eq!(start_of_heir(&world, heir), Some(161), "{words}");
    }
}

#[test]
fn the_setting_vouches_for_an_id_that_is_named_after_a_partition() {
    let mut world = World::uncommitted(&["a", "b"]);
    for (setting, is_marked) in [(None, true), (Some(true), false)] {
        world.bench.topics.splits_transactional = setting;
        let committer = ("a", world.members["a"].member_epoch);
        assert_eq!(stage(&mut world.bench, "t-0", committer, 100), ErrorCode::None);
        assert_eq!(world.is_marked(), is_marked);
    }
}

#[test]
fn co_partitioned_topics_are_not_split() {
    let mut join = Join::with_backlog(&[]);
    let committer = ("a", join.members["a"].member_epoch);
    assert_eq!(stage(&mut join.bench, "tx", committer, 200), ErrorCode::None);
    assert!(mark(&join.bench).contains("range assignor"));
}

#[test]
fn a_member_that_asks_on_a_new_connection_after_an_abort_is_not_taken_for_an_outsider() {
    let mut room = Room::new();
    let client = Client::new("apache-kafka-java 3.9.1", "c", 10);
    let id = room.enter(&client.on(0), range());
    room.fetch(&client.on(0), None, &[0, 1]);
    assert_eq!(room.who(&client.on(1), None), "outsider");
    let committer = (id.as_str(), room.state(&id).current.epoch);
    assert_eq!(stage(&mut room.bench, "tx", committer, 0), ErrorCode::None);
    room.fetch(&client.on(1), None, &[0]);
    assert_eq!(room.who(&client.on(1), None), "UnstableOffsetCommit");
    room.heartbeat(&client.on(0), &id);
    assert_eq!(
        room.who(&client.on(1), None),
        "outsider",
        "the member has stayed where it was"
    );
}

#[test]
fn a_later_slice_is_out_of_range_only_once_the_earlier_ones_are_committed() {
    let (mut world, a) = split(Handover::Seamless);
    world.leave("b");
    world.live(1);
    world.delete_below(120);
    let next = moved(a, 161);
    assert!(!world.fetch_at("a", next.to_wire()));
    world.restart();
    assert!(!world.fetch_at("a", next.to_wire()), "before the recall");
    world.recall(&[(150, 5), (160, 5)]);
    world.transact("a", next);
    assert!(world.fetch_at("a", next.to_wire()));
}

#[test]
fn an_offset_reset_does_not_wait_for_records_that_an_abort_has_dropped() {
    let (mut world, a) = split(Handover::Seamless);
    world.leave("b");
    world.live(1);
    let later = world.read(moved(a, 161), &[(300, 4_000)], 301);
    assert!(later.slice() > a.slice());
    world.delete_below(500);
    let committed = moved(a, 151);
    let reset = moved(a, 500);
    let next = moved(later, 601);
    // The second time its first slice is known to be over, so only the later one is out of range.
    for abort in 1..=2 {
        assert!(
            world.fetch_at("a", committed.to_wire()),
            "withheld after abort {abort}"
        );
        assert_eq!(world.deleted(committed), DeletedRecords::Unread);
        assert!(world.fetch_at("a", reset.to_wire()));
        assert_eq!(world.deleted(reset), DeletedRecords::Skipped);
        world.read(reset, &[(600, 5)], 601);
        assert!(world.fetch_at("a", next.to_wire()));
        world.search(next, 1_000);
    }
    world.transact("a", next);
    assert_eq!(world.position("a"), next);
}

#[test]
fn going_back_after_an_abort_is_no_seek_to_the_beginning() {
    let (mut world, a) = split(Handover::Revoke);
    world.delete_below(100);
    let b = world.position("b");
    world.fetch_at("b", b.to_wire());
    world.fetch_at("b", moved(b, 200).to_wire());
    // As a client does that reports its lag.
    world.look_up("b", OffsetLookup::Start(b.to_wire()));
    assert!(world.fetch_at("b", b.to_wire()));
    world.calm();
    assert_eq!(world.position("a"), moved(a, 151));
}

#[test]
fn a_seek_to_the_beginning_ends_the_split_at_once() {
    let (mut world, a) = split(Handover::Revoke);
    world.fetch_at("a", moved(a, 161).to_wire());
    world.look_up("a", OffsetLookup::Start(moved(a, 0).to_wire()));
    assert!(!world.fetch_at("a", moved(a, 0).to_wire()));
    world.calm();
    assert_eq!(world.bench.committed("t", 0), 0);
    assert_eq!(world.position(&world.sole_owner()).offset(), 0);
}

#[test]
fn a_seek_back_moves_the_group_only_when_a_transaction_has_offsets_from_there() {
    for (in_slice, is_confirmed) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut world, a) = split(Handover::Revoke);
        let at = |offset| {
            if in_slice {
                moved(a, offset)
            } else {
                log_offset(offset)
            }
        };
        world.fetch_at("a", moved(a, 161).to_wire());
        assert!(world.fetch_at("a", at(0).to_wire()));
        world.calm();
        assert!(world.position("a") == moved(a, 151) && !world.is_marked());
        if is_confirmed {
            assert_eq!(world.stage("a", at(120)), ErrorCode::IllegalGeneration);
        } else {
            world.transact("a", moved(a, 161));
        }
        assert_eq!(world.bench.committed("t", 0), if is_confirmed { 0 } else { 100 });
    }
}
