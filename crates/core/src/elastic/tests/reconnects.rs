//! Members that fetch on a new connection, where they look like readers outside their group.

use super::moves::{World, moved};
use super::outside_readers::WITHHELD;
use super::sharers::{half, moves};
use super::steering::{at_work, fetcher, just_split, log_offset};
use crate::config::Values;
use crate::cursor::SliceOffset;
use crate::elastic::How;
use crate::group::elastic::Screening;
use crate::group::model::braked_parts::write;
use crate::group::tests::fixture::Bench;
use crate::group::{OffsetLookup, Part, PartBrake};
use crate::ids::Offset;
use crate::limits::SLICE_ID_QUARANTINE_MS;

pub(super) const END: Offset = 20_000;

impl World {
    pub(super) fn close_fetch_connection(&mut self, member: &str) {
        self.bench
            .coordinator
            .connection_closed(fetcher(member).connection);
    }

    /// Breaks the connections of a member, and lets its session expire.
    fn cut_off(&mut self, member: &str) {
        self.close_fetch_connection(member);
        let connection = Bench::caller_of(member).connection;
        self.bench.coordinator.connection_closed(connection);
        self.members.remove(member);
        self.live(60);
        assert!(self.bench.coordinator.model().view("g").member(member).is_none());
    }

    /// Repeats a Fetch every second while the members heartbeat. Returns after how many it is no longer withheld.
    fn seconds_withheld(&mut self, client: &str, offset: Offset, seconds_max: u64) -> Option<u64> {
        (0..seconds_max).find(|_| {
            let is_withheld = self.screened(client, offset) == WITHHELD;
            self.bench.pass(1_000);
            self.calm();
            !is_withheld
        })
    }

    fn suspend_key(&mut self) {
        let brake = PartBrake {
            is_suspended: true,
            until_ms: None,
            records_per_second: None,
        };
        let bench = &mut self.bench;
        let before = bench.coordinator.brakes("g");
        let mut settings = Values::new();
        write("g", &mut settings, [(Part::Key(b"acme".to_vec()), brake)].into()).unwrap();
        bench.coordinator.set_brakes("g", Some(&settings));
        let effects = bench
            .coordinator
            .brakes_changed(bench.now, &bench.topics, "g", &before);
        bench.take(effects);
        self.live(3);
    }

    /// Gives both members a new assignment.
    fn move_some_slots_from(&mut self, owner: &str) {
        self.move_some_slots_between(owner, if owner == "a" { "b" } else { "a" });
    }

    fn move_some_slots_between(&mut self, owner: &str, other: &str) {
        let few = self.slots(owner).iter().take(8).collect();
        let parts = [(owner, self.slots(owner).difference(&few)), (other, few)];
        self.act(&moves(self.key(), How::Regrant, Some(owner), &parts));
        self.calm();
    }

    pub(super) fn fetch_position(&mut self, member: &str) -> Screening {
        let at = self.position(member);
        self.screened(member, at.to_wire())
    }
}

#[test]
fn a_removed_member_that_fetches_before_it_hears_of_its_removal_gets_nothing() {
    let mut world = at_work();
    let old = world.position("b");
    world.cut_off("b");
    for offset in [old.offset(), old.offset() + 500, 120] {
        let at = moved(old, offset).to_wire();
        assert_eq!(world.seconds_withheld("b again", at, 120), None, "{offset}");
    }
    assert_eq!(world.screened_for_tool(old), Screening::WholeLog(old));
}

#[test]
fn a_reader_like_a_member_gets_the_log_once_that_member_has_left_or_joined_again() {
    for has_left in [true, false] {
        let mut world = at_work();
        let old = world.position("b");
        if has_left {
            world.leave("b");
        } else {
            world.cut_off("b");
            world.join("b");
        }
        world.live(5);
        assert_eq!(
            world.screened("script", old.to_wire()),
            Screening::WholeLog(old),
            "{has_left}"
        );
    }
}

#[test]
fn after_a_restart_a_removed_member_has_time_to_hear_of_its_removal() {
    let mut world = at_work();
    let old = world.position("b");
    world.cut_off("b");
    world.restart();
    assert_eq!(world.seconds_withheld("b again", old.to_wire(), 5), None);
    // A process that stands still sends no heartbeat either.
    world.live(20);
    assert_eq!(world.seconds_withheld("b again", old.to_wire(), 60), Some(10));
}

#[test]
fn a_removed_member_has_that_time_too_if_the_clock_has_jumped_and_its_slice_id_is_forgotten() {
    let mut world = at_work();
    let old = world.position("b");
    world.cut_off("b");
    world.join("c");
    world.live(10);
    world.restart();
    world.bench.now.wall_ms += 2 * SLICE_ID_QUARANTINE_MS.cast_signed();
    world.live(1);
    world.move_some_slots_between("a", "c");
    world.poll();
    let ids = world.bench.coordinator.model().slice_ids(world.key()).unwrap();
    assert!(ids.get(old.slice().unwrap()).is_none());
    assert_eq!(world.seconds_withheld("b again", old.to_wire(), 60), Some(10));
}

#[test]
fn a_member_whose_slice_has_ended_gets_nothing_there_however_late_it_revokes() {
    let mut world = at_work();
    let old = world.position("b");
    world.commit("a", log_offset(50));
    world.close_fetch_connection("b");
    for _ in 0..30 {
        assert_eq!(world.screened("b again", old.to_wire()), WITHHELD);
        world.bench.pass(1_000);
    }
}

#[test]
fn a_member_whose_connection_has_broken_unnoticed_does_not_get_the_log_at_a_committed_offset() {
    let mut world = at_work();
    let committed = moved(world.position("a"), 150).to_wire();
    assert_eq!(world.seconds_withheld("a again", committed, 30), None);
}

#[test]
fn a_seek_to_a_time_on_a_new_connection_gets_no_other_slots_and_moves_the_group() {
    for (is_suspended, has_second_group) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut world = at_work();
        if is_suspended {
            world.suspend_key();
        }
        if has_second_group {
            world.add_second_group();
        }
        let before = world.position("b");
        world.close_fetch_connection("b");
        world.find_time("b", 40);
        assert_eq!(world.seconds_withheld("b", 40, 5), None);
        assert!(
            world.position("b").slice() > before.slice(),
            "it is assigned again"
        );
        assert_eq!(world.fetch_position("b"), WITHHELD);
        assert_eq!(world.bench.committed("t", 0), 40);
        assert!(!world.is_marked());
    }
}

#[test]
fn a_script_that_is_taken_for_such_a_member_gets_the_log_and_moves_nothing() {
    let mut world = at_work();
    let lowest = world.bench.committed("t", 0);
    world.close_fetch_connection("b");
    world.find_time("script", 40);
    assert_eq!(world.seconds_withheld("script", 40, 5), None);
    for member in ["a", "b"] {
        assert_eq!(world.fetch_position(member), Screening::Serve);
    }
    assert_eq!(world.screened("script", 40), Screening::Serve);
    assert_eq!(world.bench.committed("t", 0), lowest);
}

#[test]
fn beside_a_suspended_key_a_new_connection_gets_the_log_only_when_all_members_have_fetched_on_others() {
    let mut world = at_work();
    world.suspend_key();
    world.add_second_group();
    assert_eq!(world.seconds_withheld("other", 40, 20), None);
    world.poll();
    assert_eq!(world.screened("other", 40), Screening::Serve);
    world.close_fetch_connection("b");
    assert_eq!(world.screened("other", 90), Screening::Serve);
}

/// Returns a member that waits for a partition without a commit, since a key is suspended.
fn without_commit() -> World {
    let mut world = World::on(Bench::new(&[("t", 2)]), &["a"]);
    let epoch = world.members["a"].member_epoch;
    assert!(world.bench.commit("a", epoch, "t", 1, 0).is_ok());
    world
}

#[test]
fn a_suspension_commits_the_first_offset_of_a_member_and_not_that_of_a_stranger() {
    for (client, committed) in [("stranger", -1), ("a", 1_000)] {
        let mut world = without_commit();
        world.look_up(client, OffsetLookup::End(1_000));
        world.fetch_at(client, 1_000);
        world.suspend_key();
        assert_eq!(world.bench.committed("t", 0), committed, "{client}");
    }
}

/// Returns a split in which a reads its slice, and b has not fetched its own.
pub(super) fn with_one_reader() -> World {
    let mut world = just_split();
    world.fetch_position("a");
    world.work("a", 200);
    world
}

#[test]
fn a_seek_to_a_time_before_the_first_fetch_of_a_slice_gets_no_other_slots_and_moves_the_group() {
    let mut world = with_one_reader();
    world.find_time("b", 40);
    for _ in 0..5 {
        assert_eq!(world.screened("b", 40), WITHHELD);
        world.bench.pass(1_000);
        world.fetch_position("a");
    }
    world.calm();
    assert_eq!(world.fetch_position("b"), WITHHELD);
    assert_eq!(world.bench.committed("t", 0), 40);
}

#[test]
fn a_seek_to_an_end_that_was_looked_up_before_a_restart_does_not_get_the_log() {
    let mut world = with_one_reader();
    let before = world.position("b");
    world.restart();
    world.calm();
    world.fetch_position("a");
    assert_eq!(world.seconds_withheld("b", before.offset(), 4), None);
    assert!(world.position("b").slice() > before.slice());
}

#[test]
fn a_seek_back_that_a_restart_interrupts_gets_no_other_slots_before_the_first_commit() {
    for records in [50, 0] {
        let mut world = with_one_reader();
        world.fetch_position("b");
        world.hold("b", records);
        let before = world.position("b");
        world.restart();
        world.calm();
        world.fetch_position("a");
        assert_eq!(world.seconds_withheld("b", 40, 5), None, "{records}");
        assert!(world.position("b").slice() > before.slice());
        assert_eq!(world.fetch_position("b"), WITHHELD);
        assert_eq!(world.bench.committed("t", 0), 40);
    }
}

#[test]
fn members_whose_stored_offset_is_deleted_do_not_read_the_log_side_by_side() {
    let mut world = just_split();
    world.delete_below(50);
    assert!(world.seconds_withheld("a", 50, 20).is_some());
    assert!(world.slots(&world.sole_owner()).is_all());
}

#[test]
fn members_that_look_alike_and_seek_to_the_end_do_not_read_the_log_beside_a_slice() {
    let mut world = World::revoking(&["a", "b", "c"], END);
    world.live(1);
    world.fetch_position("a");
    world.work("a", 200);
    for _ in 0..30 {
        let slots = world.slots("b");
        world.look_up("b", OffsetLookup::End(END));
        let is_served = world.screened("b", END) == Screening::Serve;
        assert!(!is_served || slots.is_all() || slots.is_empty());
        world.bench.pass(1_000);
        world.calm();
    }
}

/// Repeats a Fetch that has to wait, until one member owns the partition. Returns that member.
fn owner_after_waiting(world: &mut World, client: &str, offset: Offset) -> String {
    for _ in 0..30 {
        assert_eq!(world.screened(client, offset), WITHHELD, "{offset}");
        world.bench.pass(1_000);
        world.calm();
        let group = world.bench.coordinator.model().view("g");
        if group.owners(world.key()).unwrap().len() == 1 {
            break;
        }
    }
    world.sole_owner()
}

/// Lets the only owner read its slice, and gives half of its slots to a member that does not fetch them.
fn share_again(world: &mut World, reader: &str, other: &str) {
    world.release(reader, other, &half(true));
    world.calm();
    world.fetch_position(reader);
}

#[test]
fn a_script_never_moves_the_slots_of_a_reading_member_to_one_that_has_paused() {
    for (reader, paused) in [("a", "b"), ("b", "a")] {
        let mut world = just_split();
        world.fetch_position(reader);
        world.work(reader, 200);
        for offset in [50, 70] {
            assert_eq!(owner_after_waiting(&mut world, "script", offset), reader);
            world.fetch_position(reader);
            assert_eq!(world.screened("script", offset), Screening::Serve);
            share_again(&mut world, reader, paused);
        }
        assert!(!world.is_marked());
    }
}

#[test]
fn a_member_that_seeks_to_a_stored_offset_beside_a_slice_gets_the_log_only_with_all_slots() {
    for offset in [0, 50, 100, 5_000] {
        let mut world = with_one_reader();
        assert_eq!(owner_after_waiting(&mut world, "b", offset), "a");
        world.fetch_position("a");
        share_again(&mut world, "a", "b");
        assert_eq!(owner_after_waiting(&mut world, "b", offset), "b");
        assert!(world.seconds_withheld("b", offset, 10).is_some() && world.sole_owner() == "b");
        assert_eq!((world.is_marked(), world.bench.committed("t", 0)), (false, 100));
        world.commit("b", log_offset(offset + 10));
        assert!(world.is_marked(), "{offset}");
    }
}

#[test]
fn a_seek_to_the_end_is_undone_although_a_fetch_from_before_the_assignment_got_records() {
    let mut world = at_work();
    world.look_up("b", OffsetLookup::End(END - 10));
    world.move_some_slots_from("b");
    let position = world.position("b");
    assert_eq!(world.screened("b", END - 10), Screening::Redirect(position));
    world.hold("b", 10);
    let end = world.list_end(&fetcher("b"));
    assert_eq!(world.screened("b", end), Screening::Redirect(position));
}

#[test]
fn an_offset_reset_that_meets_a_new_slice_marks_no_group_and_a_second_seek_there_does() {
    for is_in_slice in [true, false] {
        let mut world = at_work();
        world.delete_below(50);
        for is_marked in [false, true] {
            let owner = if is_marked {
                world.sole_owner()
            } else {
                "b".to_owned()
            };
            if is_marked {
                world.work(&owner, 200);
            }
            world.move_some_slots_from(&owner);
            let slice = world.position("b").slice().filter(|_| is_in_slice);
            let start = SliceOffset::new(slice, 50).unwrap().to_wire();
            for _ in 0..20 {
                if world.bench.committed("t", 0) > 50 {
                    world.screened("b", start);
                    world.bench.pass(1_000);
                    world.calm();
                }
            }
            assert_eq!(world.bench.committed("t", 0), 50);
            assert_eq!(world.is_marked(), is_marked, "{is_in_slice}");
        }
    }
}

#[test]
fn a_second_seek_to_the_end_within_one_assignment_skips_nothing() {
    let mut world = with_one_reader();
    let before = world.position("b");
    for end in [5_000, 6_000] {
        world.look_up("b", OffsetLookup::End(end));
        world.commit("b", super::steering::log_offset(end));
    }
    assert!(!world.is_marked());
    assert_eq!(world.position("b"), before);
}
