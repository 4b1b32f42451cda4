//! Applications that pause, seek, go back by a commit, or compare offsets.

use anabranch_wire::ErrorCode;

use super::moves::{World, moved};
use super::sharers::moves;
use crate::cursor::SliceOffset;
use crate::elastic::{Entry, How, Mode};
use crate::group::elastic::{DeletedRecords, Screening};
use crate::group::model::TopicPartition;
use crate::group::tests::fixture::Bench;
use crate::group::{Caller, Connection, OffsetLookup, PartitionRequest, SliceFetch};
use crate::ids::Offset;
use crate::slots::SlotSet;

/// The connection on which a member fetches. All members have one client id and address.
pub(super) fn fetcher(member: &str) -> Caller {
    let caller = Bench::caller_of(member);
    Caller {
        connection: Connection(caller.connection.0.wrapping_add(1 << 40)),
        ..caller
    }
}

/// Sends a Fetch.
pub(super) fn fetch_at(bench: &mut Bench, member: &str, key: TopicPartition, offset: Offset) -> Screening {
    let request = PartitionRequest {
        key,
        offset,
        arrived_ms: bench.now.mono_ms,
        until_ms: bench.now.mono_ms + 500,
    };
    let mut caller = fetcher(member);
    caller.client_id = bench.client_id.clone().unwrap_or(caller.client_id);
    caller.software = bench.software.clone().or(caller.software);
    let (screening, effects) = bench
        .coordinator
        .screen_fetch(bench.now, &bench.topics, &caller, request);
    bench.take(effects);
    screening
}

/// Each member that has not paused fetches its partitions at their committed positions.
pub(super) fn poll(bench: &mut Bench, paused: &[&str]) {
    let group = bench.coordinator.model().view("g");
    let positions = bench.coordinator.elastic().ownership.positions(group);
    let mut fetches = Vec::new();
    for state in group.members() {
        let name = state.member.member_id.as_str();
        for key in state
            .current
            .partitions()
            .into_iter()
            .filter(|_| !paused.contains(&name))
        {
            let at = match group.is_split(key) {
                true => positions.slice_position(key, name).map(SliceOffset::to_wire),
                false => positions.committed(key),
            };
            fetches.extend(at.map(|at| (name.to_owned(), key, at)));
        }
    }
    for (name, key, at) in fetches {
        fetch_at(bench, &name, key, at);
    }
}

impl World {
    pub(super) fn poll(&mut self) {
        poll(&mut self.bench, &self.paused);
    }

    pub(super) fn fetch_at(&mut self, member: &str, offset: Offset) -> bool {
        let key = self.key();
        fetch_at(&mut self.bench, member, key, offset) == Screening::Serve
    }

    pub(super) fn look_up(&mut self, member: &str, lookup: OffsetLookup) {
        let key = self.key();
        self.bench
            .coordinator
            .offset_listed(&fetcher(member), key, lookup);
    }

    pub(super) fn is_marked(&self) -> bool {
        self.bench.coordinator.groups()["g"].never_split.is_some()
    }

    fn last_refusal(&self) -> String {
        match self.bench.coordinator.decisions_of("g").next_back() {
            Some((_, Entry::Refused { refusal, .. }, _)) => refusal.sentence(),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn sole_owner(&self) -> String {
        let owners = self
            .bench
            .coordinator
            .model()
            .view("g")
            .owners(self.key())
            .unwrap();
        assert_eq!(owners.len(), 1);
        owners.first().unwrap().clone()
    }
}

pub(super) fn log_offset(offset: Offset) -> SliceOffset {
    SliceOffset::new(None, offset).unwrap()
}

/// A backlog that was split at offset 100. Its members have neither fetched nor committed since.
pub(super) fn just_split() -> World {
    let mut world = World::revoking(&["a", "b"], 20_000);
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
    world
}

/// The same after a has processed 2,000 records and b 200.
pub(super) fn at_work() -> World {
    let mut world = just_split();
    world.poll();
    world.work("a", 2_000);
    world.work("b", 200);
    world.poll();
    world
}

#[test]
fn a_paused_owner_is_not_split_until_it_fetches_again() {
    let mut world = World::revoking(&["a", "b"], 100).by_number(1_000);
    world.live(1);
    world.paused.push("a");
    world.live(1);
    let key = world.key();
    world.bench.topics.ends.insert(key, 20_000);
    world.live(30);
    assert!(world.is_plain() && world.last_refusal().contains("may have paused"));
    world.paused.clear();
    world.live(1);
    assert_eq!(world.kinds(), ["split"]);
}

#[test]
fn nothing_is_revoked_from_a_paused_holder_of_a_slice() {
    let mut world = at_work();
    let assigned_at = world.assigned_at("b");
    world.paused.push("b");
    world.live(2);
    while !world.work("a", 2_000).is_empty() {}
    world.live(60);
    assert_eq!(
        (world.kinds(), world.assigned_at("b")),
        (vec!["split"], assigned_at)
    );
}

#[test]
fn a_paused_member_without_work_gets_no_slots() {
    let mut world = at_work();
    while !world.work("a", 2_000).is_empty() {}
    world.paused.push("a");
    world.bench.pass(2_000);
    world.live(5);
    assert_eq!(world.kinds(), ["split"]);
    world.paused.clear();
    world.live(1);
    assert_eq!(world.kinds(), ["split", "steal"]);
}

#[test]
fn a_reader_that_looks_like_a_member_is_served_once_that_member_has_fetched_its_slice() {
    let mut world = just_split();
    assert!(!world.fetch_at("outsider", 0));
    world.live(5);
    assert!(world.fetch_at("outsider", 0) && !world.is_marked());
}

#[test]
fn a_seek_to_a_time_before_the_split_moves_the_whole_group() {
    let mut world = at_work();
    let before = world.position("b");
    world.look_up("b", OffsetLookup::Time);
    assert!(!world.fetch_at("b", 40));
    assert!(!world.fetch_at("b", 40), "not before the others have revoked");
    world.calm();
    let owner = world.sole_owner();
    let position = world.position(&owner);
    assert!(world.slots(&owner).is_all() && position.offset() == 40);
    assert!(position > before && !world.is_marked());
}

#[test]
fn a_seek_to_the_beginning_moves_the_whole_group() {
    let mut world = at_work();
    let start = moved(world.position("a"), 0).to_wire();
    world.look_up("a", OffsetLookup::Start(start));
    world.fetch_at("a", start);
    world.calm();
    let owner = world.sole_owner();
    assert!(world.slots(&owner).is_all() && world.position(&owner).offset() == 0);
}

#[test]
fn a_seek_back_skips_nothing_that_a_slower_member_has_to_read() {
    let mut world = at_work();
    let (lowest, of_a) = (world.bench.committed("t", 0), world.position("a").offset());
    assert!(lowest < of_a - 10);
    world.fetch_at("a", of_a - 10);
    world.live(2);
    assert!(world.is_plain() && world.is_marked());
    assert_eq!(world.bench.committed("t", 0), lowest);
}

#[test]
fn a_seek_back_in_the_slice_is_a_retry() {
    let mut world = at_work();
    let at = world.position("a");
    assert!(world.fetch_at("a", moved(at, at.offset() - 10).to_wire()));
    assert_eq!(world.position("a"), at);
}

#[test]
fn a_seek_to_the_end_after_a_split_skips_nothing() {
    let mut world = just_split();
    let end = moved(world.position("a"), 20_000);
    assert!(world.fetch_at("a", end.to_wire()));
    let SliceFetch::Read(read) = world.bench.coordinator.locate_slice(world.key(), end) else {
        panic!("it can be read");
    };
    assert!(read.plan.from == 100 && Some(read.plan.slice) > end.slice());
    let end = moved(world.position("b"), 20_000);
    world.commit("b", end);
    assert_eq!(
        world.position("b").offset(),
        100,
        "nor does a commit of that position"
    );
}

#[test]
fn a_commit_of_a_log_offset_rewinds_the_group_and_marks_it() {
    let mut world = at_work();
    world.commit("b", log_offset(0));
    assert!(world.is_marked());
    for name in ["a", "b"] {
        world.leave(name);
    }
    world.join("c");
    world.calm();
    assert_eq!(world.position("c"), log_offset(0));
}

#[test]
fn the_former_owner_may_commit_a_batch_from_before_the_split() {
    let mut world = just_split();
    world.poll();
    for offset in [100, 150, 200] {
        world.commit("a", log_offset(offset));
    }
    assert!(!world.is_marked());
    assert_eq!(world.bench.committed("t", 0), 100);
}

#[test]
fn a_lower_commit_in_the_slice_counts() {
    let mut world = at_work();
    let lower = moved(world.position("a"), 120);
    world.commit("a", lower);
    assert_eq!(world.position("a"), lower);
    assert!(world.bench.committed("t", 0) <= 120 && !world.is_marked());
    world.restart();
    assert_eq!(world.position("a"), lower);
}

#[test]
fn a_lower_commit_counts_when_it_is_the_first_after_a_restart() {
    let mut world = at_work();
    let lower = moved(world.position("a"), 120);
    world.restart();
    world.commit("a", lower);
    assert_eq!(world.position("a"), lower);
}

#[test]
fn a_repeated_commit_after_a_restart_is_no_sign_that_a_pause_has_ended() {
    let mut world = World::revoking(&["a", "b"], 100);
    world.live(1);
    world.paused.push("a");
    world.restart();
    let key = world.key();
    world.bench.topics.ends.insert(key, 20_000);
    for _ in 0..3 {
        world.commit("a", log_offset(100));
        world.live(1);
    }
    assert!(world.is_plain() && world.last_refusal().contains("may have paused"));
}

#[test]
fn a_paused_holder_gets_the_slots_of_a_member_that_left_only_when_it_fetches_again() {
    let mut world = at_work();
    world.paused.push("a");
    world.live(3);
    let before = world.position("a");
    world.leave("b");
    world.live(3);
    assert_eq!(world.position("a"), before);
    world.paused.clear();
    world.live(2);
    assert!(world.slots("a").is_all());
}

#[test]
fn a_holder_that_pauses_while_slots_are_on_their_way_gets_them_when_it_fetches_again() {
    let mut world = at_work();
    let assigned_at = world.assigned_at("a");
    let slots: SlotSet = world.slots("b").iter().take(8).collect();
    let parts = [("a", slots.clone()), ("b", world.slots("b").difference(&slots))];
    world.act(&moves(world.key(), How::Regrant, Some("b"), &parts));
    world.paused.push("a");
    world.bench.pass(3_000);
    world.live(5);
    assert_eq!(world.assigned_at("a"), assigned_at);
    assert!(slots.is_disjoint(&world.slots("a")));
    world.paused.clear();
    world.live(3);
    assert!(slots.is_subset(&world.slots("a")));
}

#[test]
fn a_second_fetch_after_a_reset_to_the_log_start_is_no_seek() {
    let mut world = at_work();
    let position = world.position("b");
    let at = |offset: Offset| moved(position, position.offset() + offset).to_wire();
    world.look_up("b", OffsetLookup::Start(at(10)));
    for offset in [10, 20, 10] {
        assert!(world.fetch_at("b", at(offset)));
    }
    assert_eq!(world.position("b"), position);
}

#[test]
fn members_whose_chains_have_ended_get_no_log_offsets_before_they_revoke() {
    let mut world = just_split();
    world.commit("b", log_offset(50));
    assert!(world.is_marked());
    assert!(!world.fetch_at("a", 50) && !world.fetch_at("b", 50));
    world.live(2);
    let owner = world.sole_owner();
    assert!(world.is_plain() && world.fetch_at(&owner, 50));
}

#[test]
fn a_seek_keeps_the_slot_rule_of_the_split() {
    let mut world = at_work();
    let rule = |world: &World| {
        let group = world.bench.coordinator.model().view("g");
        group.split_cursor(world.key()).unwrap().slot_scheme().rule()
    };
    let (before, below) = (rule(&world), moved(world.position("a"), 50));
    world.commit("a", below);
    assert_eq!(world.bench.committed("t", 0), 50);
    assert_eq!(rule(&world), before);
}

#[test]
fn a_commit_in_the_slice_of_another_member_is_rejected() {
    let mut world = at_work();
    let (at, epoch) = (world.position("a"), world.members["b"].member_epoch);
    let error = world.bench.commit("b", epoch, "t", 0, at.to_wire());
    assert!(error == ErrorCode::InvalidRequest && world.is_marked());
}

#[test]
fn a_tool_that_removes_the_offset_retires_the_slice_ids() {
    let mut world = at_work();
    for name in ["a", "b"] {
        world.leave(name);
    }
    assert!(world.bench.commit("", -1, "t", 0, -1).is_ok());
    assert_eq!(world.bench.coordinator.largest_slice(world.key()), None);
}

#[test]
fn offsets_do_not_fall_at_a_merge_until_the_members_are_gone() {
    let mut world = at_work();
    world.bench.topics.elastic.merge_delay_ms = 2_000;
    let highest = world.position("a").max(world.position("b"));
    for name in ["a", "b"] {
        while !world.work(name, 2_000).is_empty() {}
    }
    world.live(10);
    world.restart();
    world.live(10);
    assert_eq!(world.kinds(), ["split", "fold"]);
    let owner = world.sole_owner();
    assert!(world.position(&owner) > highest);
    world.bench.topics.elastic.mode = Mode::Off;
    let key = world.key();
    world.bench.topics.ends.insert(key, 20_100);
    world.work(&owner, 2_000);
    world.live(3);
    assert!(world.is_plain(), "unless the operator asks for log offsets");
}

#[test]
fn slots_that_are_taken_from_a_stalled_receiver_do_not_revoke_a_paused_holder() {
    let mut world = World::revoking(&["a", "b", "c"], 20_000);
    world.live(1);
    world.poll();
    world.work("a", 200);
    world.work("b", 200);
    let assigned_at = world.assigned_at("a");
    world.paused.push("a");
    world.live(3);
    world.leave("c");
    // b is to get the slots, and never revokes.
    for _ in 0..20 {
        world.second_of(&["a"]);
    }
    assert_eq!(world.kinds()[..2], ["split", "merge"]);
    assert_eq!(world.assigned_at("a"), assigned_at);
}

#[test]
fn a_seek_to_the_end_is_no_offset_reset_although_the_position_is_deleted() {
    let mut world = just_split();
    world.delete_below(500);
    let end = moved(world.position("a"), 20_000);
    world.fetch_at("a", end.to_wire());
    assert_eq!(world.deleted(end), DeletedRecords::Unread);
}
