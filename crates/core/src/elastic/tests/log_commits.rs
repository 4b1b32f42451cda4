//! Members that commit a log offset in a split partition.

use super::deleted_records::lost;
use super::moves::World;
use super::steering::{at_work, fetcher, just_split, log_offset};
use crate::elastic::gate::Permitted;
use crate::group::OffsetLookup;
use crate::ids::Offset;

const END: Offset = 20_000;

impl World {
    pub(super) fn find_time(&mut self, client: &str, offset: Offset) {
        self.look_up(client, OffsetLookup::Time);
        let key = self.key();
        self.bench.coordinator.time_found(&fetcher(client), key, offset);
    }

    fn disconnect(&mut self, client: &str) {
        self.bench
            .coordinator
            .connection_closed(fetcher(client).connection);
    }

    fn has_warned(&self, words: &str) -> bool {
        let mut warnings = self.bench.notices.iter().filter(|notice| notice.is_warning);
        warnings.any(|notice| notice.text.contains(words))
    }

    fn assert_restarted_at(&mut self, offset: Offset) {
        self.calm();
        assert!(self.slots(&self.sole_owner()).is_all() && !self.is_marked());
        assert_eq!(self.bench.committed("t", 0), offset);
    }
}

/// Returns a split at offset 100 in which only one member has fetched its slice.
fn read_by(member: &str) -> World {
    let mut world = just_split();
    let at = world.position(member);
    world.fetch_at(member, at.to_wire());
    world.hold(member, 200);
    world
}

#[test]
fn a_committed_seek_to_a_time_before_the_first_fetch_takes_the_group_back() {
    let mishaps: [fn(&mut World, &str); 3] = [|_, _| {}, World::disconnect, |world, _| world.restart()];
    for (reader, seeker) in [("a", "b"), ("b", "a")] {
        for mishap in mishaps {
            let mut world = read_by(reader);
            world.find_time(seeker, 120);
            mishap(&mut world, seeker);
            world.commit(seeker, log_offset(120));
            world.assert_restarted_at(100);
        }
    }
}

#[test]
fn a_late_commit_of_the_former_owner_is_no_seek_to_a_time_that_it_once_looked_up() {
    let mut world = read_by("b");
    world.find_time("a", 50);
    let before = world.position("b");
    world.commit("a", log_offset(120));
    world.calm();
    assert_eq!(world.position("b"), before);
}

#[test]
fn a_seek_to_a_time_at_the_log_start_replays_all_keys_although_the_member_s_position_is_deleted() {
    for commits_first in [false, true] {
        let mut world = at_work();
        world.delete_below(1_000);
        world.find_time("b", 1_000);
        if commits_first {
            world.commit("b", log_offset(1_000));
        } else {
            assert!(!world.fetch_at("b", 1_000));
        }
        world.calm();
        let owner = world.sole_owner();
        assert!(world.position(&owner).offset() <= 1_000 && !world.is_marked());
    }
}

#[test]
fn a_commit_skips_what_its_member_has_jumped_over_and_not_what_it_has_read_past() {
    for has_read in [false, true] {
        let mut world = at_work();
        let lowest = world.position("b").offset();
        if has_read {
            assert!(world.fetch_at("reconnected", 2_000));
            world.disconnect("reconnected");
        }
        world.commit("a", log_offset(10_000));
        assert_eq!(
            world.bench.committed("t", 0),
            if has_read { lowest } else { 10_000 }
        );
        assert_eq!(lost(&world) > 0, !has_read);
        assert_eq!(
            world.has_warned(&format!("rewind the group to offset {lowest}")),
            !has_read
        );
        assert_eq!(
            world.has_warned("from offset 2000 on may have been processed twice"),
            has_read
        );
    }
}

#[test]
fn what_a_member_has_read_of_the_log_does_not_count_as_lost() {
    let mut world = at_work();
    let resumed = ["a", "b"].map(|member| (world.position(member).offset(), world.slots(member).len()));
    assert!(world.fetch_at("reconnected", 10_000));
    world.commit("a", log_offset(10_050));
    let skipped: usize = resumed
        .iter()
        .map(|(from, slots)| usize::try_from(10_000 - from).unwrap() * slots)
        .sum();
    assert_eq!(lost(&world), skipped.div_ceil(anabranch_wire::slot::SLOTS) as u64);
}

#[test]
fn a_seek_to_the_end_at_the_assignment_after_a_split_is_counted() {
    for (seeks, reconnects) in [(false, false), (true, false), (true, true)] {
        let mut world = at_work();
        world.commit("a", log_offset(150));
        world.calm();
        let owner = world.sole_owner();
        assert_eq!(world.position(&owner), log_offset(150));
        let client = if reconnects { "reconnected" } else { &owner };
        world.look_up(client, OffsetLookup::End(END));
        assert!(world.fetch_at(client, if seeks { END } else { 150 }));
        assert_eq!(
            lost(&world) > 0,
            seeks && !reconnects,
            "a known connection needs no commit"
        );
        world.commit(&owner, log_offset(END));
        assert_eq!(lost(&world), if seeks { 19_850 } else { 0 });
        assert_eq!(world.has_warned("rewind the group to offset 150"), seeks);
    }
}

#[test]
fn a_seek_on_an_assignment_that_kafka_makes_too_is_no_loss_but_speaks_against_a_split() {
    for seeks in [false, true] {
        let mut world = World::new(&["a"]);
        world.leave("a");
        world.join("b");
        world.calm();
        assert_eq!(world.position("b"), log_offset(100));
        world.look_up("b", OffsetLookup::End(1_000));
        world.fetch_at("b", if seeks { 1_000 } else { 100 });
        world.commit("b", log_offset(1_000));
        let objection = |world: &World| world.bench.coordinator.seek_objection("g");
        assert_eq!(objection(&world), None, "no member is like it");
        world.join("c");
        assert_eq!(
            objection(&world).is_some_and(|text| text.starts_with("member b ")),
            seeks
        );
        assert_eq!(lost(&world), 0);
    }
}

#[test]
fn members_that_look_alike_are_not_split_while_one_may_seek_to_the_end() {
    for (has_started, reconnects) in [(false, false), (false, true), (true, false)] {
        let mut world = World::revoking(&["a", "b"], 20_000);
        for name in ["a", "b"] {
            world.leave(name);
        }
        for name in ["a", "b"] {
            world.join(name);
        }
        world.calm();
        assert_eq!(world.position("a"), log_offset(100));
        if has_started {
            world.fetch_at("a", 100);
        }
        world.look_up("a", OffsetLookup::End(if has_started { END } else { 100 }));
        world.fetch_at("a", 100);
        if reconnects {
            world
                .bench
                .coordinator
                .connection_closed(super::steering::fetcher("a").connection);
        }
        world.live(30);
        assert_eq!(world.is_plain(), !has_started);
        let verdict = world
            .bench
            .coordinator
            .eligibility(&world.bench.topics, "g", world.key().0);
        assert_eq!(
            verdict.is_err_and(|why| why.text.contains("client.id")),
            !has_started
        );
    }
}

#[test]
fn the_same_offset_on_two_assignments_is_a_stored_one_unless_the_end_was_looked_up_again() {
    for looks_up in [false, true] {
        let mut world = read_by("a");
        world.look_up("script", OffsetLookup::End(END));
        world.commit("b", log_offset(END));
        for _ in 0..2 {
            assert!(!world.fetch_at("b", END));
            world.bench.pass(crate::limits::STRAY_FETCH_MS);
        }
        world.calm();
        if looks_up {
            world.look_up("b", OffsetLookup::End(END));
        }
        world.commit("b", log_offset(END));
        assert_eq!(world.is_marked(), !looks_up);
    }
}

#[test]
fn the_first_of_two_end_offsets_is_no_seek_to_a_time_after_a_restart() {
    let mut world = read_by("a");
    world.restart();
    for end in [120, 130] {
        world.look_up("b", OffsetLookup::End(end));
    }
    world.commit("b", log_offset(120));
    world.calm();
    assert!(!world.slots("a").is_empty() && !world.slots("b").is_empty());
}

#[test]
fn a_member_that_is_to_get_all_slots_keeps_that_grant_until_it_has_revoked() {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    world.step(|coordinator, step, key| {
        let (model, elastic) = coordinator.inner_mut().parts_mut();
        let _ = elastic.ownership.assign_to_one(
            &mut model.edit(step, "g"),
            &Permitted::for_stuck_member(key),
            None,
        );
    });
    world.leave("b");
    let grants = world.bench.coordinator.elastic().ownership.grants();
    let pending = grants.of_partition("g", world.key());
    let pending: Vec<_> = pending.map(|(id, slots)| (id.as_str(), slots.is_all())).collect();
    assert_eq!(pending, [("a", true)]);
}
