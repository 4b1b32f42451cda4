//! A second group that reads a split partition with the client id and the address of the split's members.

use super::moves::World;
use super::outside_readers::WITHHELD;
use super::reconnects::{END, with_one_reader};
use super::steering::at_work;
use crate::group::elastic::Screening;
use crate::group::tests::fixture::{alive, modern, t};
use crate::group::{CommitPartition, ConsumerHeartbeat, OffsetCommit, OffsetLookup};

impl World {
    /// Gives the partition to the only member of another group, which has the client id and address of all members.
    pub(super) fn add_second_group(&mut self) {
        let in_second = |request| ConsumerHeartbeat {
            group_id: "second".to_owned(),
            ..request
        };
        let joined = self.bench.consumer(&in_second(modern("other", &["t"]))).unwrap();
        let request = in_second(alive("other", joined.member_epoch, joined.assignment));
        self.bench.consumer(&request).unwrap();
        let second = self.bench.coordinator.model().view("second");
        assert!(second.is_owner(self.key(), "other"));
    }

    /// Keeps the member of that group alive, if there is one.
    pub(super) fn second_group_heartbeat(&mut self) {
        let second = self.bench.coordinator.model().view("second");
        if let Some(epoch) = second.member("other").map(|state| state.current.epoch) {
            let request = ConsumerHeartbeat {
                group_id: "second".to_owned(),
                ..alive("other", epoch, None)
            };
            self.bench.consumer(&request).unwrap();
        }
    }
}

#[test]
fn a_second_group_reads_on_beside_a_member_without_a_connection() {
    let mut world = at_work();
    world.add_second_group();
    world.close_fetch_connection("b");
    assert_eq!(world.screened("other", 40), Screening::Serve);
}

#[test]
fn a_second_group_without_a_commit_starts_at_the_end_once_the_members_have_fetched_their_slices() {
    let mut world = with_one_reader();
    world.add_second_group();
    world.look_up("latest", OffsetLookup::End(END));
    assert_eq!(world.screened("latest", END), WITHHELD, "it may be b");
    world.fetch_position("b");
    assert_eq!(world.screened("latest", END), Screening::Serve);
}

/// A split in which b has yet to fetch its slice, beside a second group that has committed offset 700.
fn beside_second_group() -> World {
    let mut world = with_one_reader();
    world.add_second_group();
    let second = world.bench.coordinator.model().view("second");
    let partition = CommitPartition {
        offset: 700,
        ..CommitPartition::default()
    };
    let request = OffsetCommit {
        version: 9,
        group_id: "second".to_owned(),
        member_id: "other".to_owned(),
        generation_or_epoch: second.member("other").unwrap().current.epoch,
        retention_ms: -1,
        topics: vec![(t(), vec![partition])],
        ..OffsetCommit::default()
    };
    assert!(world.bench.send_commit(&request)[0].1[0].1.is_ok());
    world
}

#[test]
fn a_second_group_does_not_hide_a_seek_to_a_stored_offset() {
    for offset in [700, 750] {
        let mut world = beside_second_group();
        assert_eq!(world.screened("other", offset), WITHHELD, "it may be b");
        world.fetch_position("b");
        assert_eq!(world.screened("other", offset), Screening::Serve);
    }
}

#[test]
fn a_second_group_does_not_hide_the_seek_of_a_member_that_has_lost_its_slots() {
    let mut world = beside_second_group();
    world.find_time("a", 40);
    world.screened("a", 40);
    assert_eq!(world.bench.committed("t", 0), 40);
    assert_eq!(world.screened("b", 750), WITHHELD);
}

#[test]
fn a_second_group_does_not_hide_a_seek_to_the_end() {
    let mut world = beside_second_group();
    world.look_up("b", OffsetLookup::End(END));
    assert_eq!(world.screened("b", END), WITHHELD);
}

#[test]
fn a_second_group_does_not_hide_a_seek_to_the_end_after_a_restart() {
    let mut world = beside_second_group();
    world.restart();
    world.calm();
    world.second_group_heartbeat();
    world.fetch_position("a");
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.fetch_position("b");
    assert_eq!(world.screened("other", 750), Screening::Serve);
}

#[test]
fn a_second_group_does_not_end_the_wait_of_a_seek_to_the_end() {
    let mut world = beside_second_group();
    world.look_up("b", OffsetLookup::End(5_000));
    for second in 0..10 {
        assert_eq!(world.screened("b", 5_000), WITHHELD, "{second}");
        world.bench.pass(1_000);
        world.calm();
        world.second_group_heartbeat();
    }
}

#[test]
fn a_second_group_does_not_hide_the_pause_of_an_owner() {
    let mut world = World::revoking(&["a", "b"], 100).by_number(1_000);
    world.add_second_group();
    world.live(1);
    world.paused.push("a");
    world.live(1);
    let key = world.key();
    world.bench.topics.ends.insert(key, END);
    for is_paused in [true, false] {
        for _ in 0..10 {
            world.screened("other", END);
            world.second_group_heartbeat();
            world.live(1);
        }
        assert_eq!(world.is_plain(), is_paused);
        world.paused.clear();
    }
}
