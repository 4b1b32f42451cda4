//! Readers outside a split group that have a member's client id, address and library, and members that look like them.

use super::moves::{World, moved};
use super::sharers::moves;
use super::steering::{at_work, fetch_at, fetcher, just_split, log_offset};
use crate::cursor::{Cursor, SliceOffset};
use crate::elastic::How;
use crate::group::elastic::{Identity, Screening};
use crate::group::{Caller, OffsetLookup, PartitionRequest};
use crate::ids::Offset;
use crate::slots::SlotSet;

const END: Offset = 20_000;
pub(super) const WITHHELD: Screening = Screening::Withhold { shows_end: false };

impl World {
    pub(super) fn screened(&mut self, client: &str, offset: Offset) -> Screening {
        let key = self.key();
        fetch_at(&mut self.bench, client, key, offset)
    }

    /// Repeats a Fetch every second, while the members heartbeat, until it is not withheld.
    fn screened_at_last(&mut self, client: &str, offset: Offset) -> Screening {
        for _ in 0..30 {
            match self.screened(client, offset) {
                WITHHELD => {}
                other => return other,
            }
            self.bench.pass(1_000);
            self.calm();
        }
        panic!("{client} waits for ever at {offset}");
    }

    fn whole_cursor(&self) -> Option<Cursor> {
        self.bench.coordinator.cursor_of("g", self.key()).cloned()
    }

    pub(super) fn screened_for_tool(&mut self, at: SliceOffset) -> Screening {
        let caller = Caller {
            client_id: "tool".to_owned(),
            ..fetcher("tool")
        };
        let (key, bench) = (self.key(), &mut self.bench);
        let now_ms = bench.now.mono_ms;
        let request = PartitionRequest {
            key,
            offset: at.to_wire(),
            arrived_ms: now_ms,
            until_ms: now_ms,
        };
        let (screening, effects) = bench
            .coordinator
            .screen_fetch(bench.now, &bench.topics, &caller, request);
        assert_eq!(effects.changes, []);
        screening
    }
}

#[test]
fn a_script_like_the_only_holder_gets_log_offsets_and_changes_nothing() {
    let mut world = at_work();
    world.leave("b");
    world.live(3);
    let before = world.whole_cursor();
    assert!(
        world
            .bench
            .coordinator
            .numbering(&fetcher("script"), world.key())
            .unwrap()
            .is_plain()
    );
    world.look_up("script", OffsetLookup::Start(0));
    assert_eq!(world.screened_at_last("script", 0), Screening::Serve);
    assert_eq!(world.whole_cursor(), before);
}

#[test]
fn a_script_beside_members_that_paused_on_assignment_moves_and_marks_nothing() {
    for (offset, is_a_reading) in [0, 50, 100, 5_000, END]
        .into_iter()
        .flat_map(|at| [(at, false), (at, true)])
    {
        let mut world = just_split();
        if is_a_reading {
            let at = world.position("a");
            world.fetch_at("a", at.to_wire());
            world.work("a", 200);
        }
        world.look_up("script", OffsetLookup::End(END));
        assert_eq!(
            world.screened_at_last("script", offset),
            Screening::Serve,
            "{offset}"
        );
        assert!(!world.is_marked());
        assert_eq!(world.bench.committed("t", 0), 100);
    }
}

#[test]
fn a_script_does_not_wait_for_ever_for_a_member_that_never_revokes() {
    let mut world = at_work();
    world.commit("b", log_offset(50));
    assert_eq!(world.screened("script", 0), WITHHELD);
    world.bench.pass(crate::limits::LOOKALIKE_WAIT_MS_MAX);
    assert_eq!(world.screened("script", 0), Screening::Serve);
}

#[test]
fn a_tool_gets_the_committed_offset_beside_a_member_that_never_asks_for_its_own() {
    use super::client_fixture::{Client, Room, range};
    let mut room = Room::new();
    let client = Client::new("librdkafka 2.16.0", "rdkafka", 10);
    let id = room.enter(&client.on(0), range());
    room.bench.coordinator.introduced(&client.on(1));
    for (now_ms, is_outsider) in [(0, false), (crate::limits::STRAY_FETCH_MS, true)] {
        room.heartbeat(&client.on(0), &id);
        let (model, elastic) = room.bench.coordinator.inner_mut().parts_mut();
        elastic.clients.note_absences(model.view("g"), now_ms);
        let asker = room.bench.coordinator.asker("g", &client.on(1), None);
        assert_eq!(asker.of(room.t, 0) == Identity::Outsider, is_outsider);
    }
}

#[test]
fn members_that_seek_to_a_stored_offset_read_alone_and_are_marked_by_their_commit() {
    let mut world = just_split();
    assert_eq!(world.screened("b", 100), WITHHELD);
    assert_eq!(world.screened_at_last("a", 100), Screening::Serve);
    assert!(world.sole_owner() == "a" && !world.is_marked());
    let assigned_at = world.assigned_at("a");
    world.commit("a", log_offset(150));
    world.calm();
    assert!(world.is_marked() && world.is_plain());
    assert_eq!(
        (world.bench.committed("t", 0), world.assigned_at("a")),
        (150, assigned_at)
    );
}

#[test]
fn the_first_commit_of_a_former_owner_counts_if_it_was_served_the_log_instead_of_its_slice() {
    let mut world = just_split();
    world.leave("b");
    world.act(&moves(
        world.key(),
        How::Regrant,
        Some("a"),
        &[("a", SlotSet::all())],
    ));
    world.calm();
    assert!(world.slots("a").is_all());
    assert_eq!(world.screened_at_last("a", 100), Screening::Serve);
    world.commit("a", log_offset(END));
    world.calm();
    assert!(world.is_marked() && world.is_plain());
    assert_eq!(world.bench.committed("t", 0), END);
}

#[test]
fn a_commit_beyond_that_of_an_offset_reset_counts_whatever_a_script_has_looked_up() {
    let mut world = just_split();
    world.delete_below(5_000);
    assert_eq!(world.screened_at_last("a", 5_000), Screening::Serve);
    world.commit("a", log_offset(5_000));
    world.look_up("script", OffsetLookup::End(END));
    world.commit("a", log_offset(END));
    assert_eq!(world.bench.committed("t", 0), END);
}

#[test]
fn a_member_that_seeks_to_the_end_at_each_assignment_gets_its_slice() {
    let mut world = just_split();
    let at = world.position("a");
    world.fetch_at("a", at.to_wire());
    let first = world.position("b");
    world.look_up("b", OffsetLookup::End(END));
    for _ in 0..4 {
        assert_eq!(world.screened("b", END), WITHHELD);
        world.commit("b", log_offset(END));
        world.bench.pass(1_000);
    }
    world.calm();
    let second = world.position("b");
    assert!(second > first && second.offset() == 100);
    world.look_up("b", OffsetLookup::End(END));
    assert_eq!(world.screened_at_last("b", END), Screening::Redirect(second));
    world.fetch_at("b", second.to_wire());
    world.bench.pass(1_000);
    assert_eq!(
        world.screened("b", END),
        Screening::Redirect(second),
        "a repeated Fetch is no seek"
    );
    assert!(!world.is_marked());
}

/// A split in which a reads its slice, and b waits at offset 5,000, which it has looked up as the end.
fn waiting_at_end() -> World {
    let mut world = just_split();
    let at = world.position("a");
    world.fetch_at("a", at.to_wire());
    world.look_up("b", OffsetLookup::End(5_000));
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world
}

#[test]
fn a_seek_to_the_end_is_undone_although_that_end_is_deleted_meanwhile() {
    let mut world = waiting_at_end();
    world.bench.pass(crate::limits::STRAY_FETCH_MS);
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.calm();
    let position = world.position("b");
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.look_up("b", OffsetLookup::End(6_000));
    world.bench.pass(10);
    assert_eq!(
        world.screened("b", 5_000),
        WITHHELD,
        "it was sent before the lookup"
    );
    assert_eq!(world.screened("b", 6_000), WITHHELD);
    world.delete_below(7_000);
    world.look_up("b", OffsetLookup::Start(7_000));
    assert_eq!(world.screened_at_last("b", 7_000), Screening::Redirect(position));
}

#[test]
fn a_fetch_that_is_first_seen_after_a_lookup_does_not_hide_that_seek_to_the_end() {
    let mut world = waiting_at_end();
    world.bench.pass(crate::limits::STRAY_FETCH_MS);
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.calm();
    let position = world.position("b");
    world.look_up("b", OffsetLookup::End(6_000));
    world.bench.pass(10);
    assert_eq!(
        world.screened("b", 5_000),
        WITHHELD,
        "a node had to ask Kafka first"
    );
    assert_eq!(world.screened_at_last("b", 6_000), Screening::Redirect(position));
}

#[test]
fn a_connection_can_cause_a_reassignment_again_when_its_group_has_come_back_to_the_shard() {
    let mut world = waiting_at_end();
    world.work("a", 200);
    for _ in 0..2 {
        let before = world.position("b");
        assert_eq!(world.screened("b", 5_000), WITHHELD);
        world.bench.pass(crate::limits::STRAY_FETCH_MS);
        assert_eq!(world.screened("b", 5_000), WITHHELD);
        world.calm();
        assert!(world.position("b") > before);
        let (topics, groups) = ([world.key().0].into(), ["g".to_owned()].into());
        let bench = &mut world.bench;
        let part = bench.coordinator.model().part(&topics, &groups);
        bench.coordinator.replace(&topics, &groups, part);
        let arrived = bench
            .coordinator
            .recover_arrived(bench.now, &bench.topics, &groups, 0);
        bench.take(arrived);
        let resumed = bench
            .coordinator
            .end_suspension(bench.now, &bench.topics, &groups);
        bench.take(resumed);
        let at = world.position("a");
        world.fetch_at("a", at.to_wire());
    }
}

#[test]
fn a_member_that_stands_still_after_its_seek_to_the_end_does_not_get_the_log_for_that() {
    let mut world = waiting_at_end();
    let before = world.position("b");
    world.bench.pass(crate::limits::LOOKALIKE_WAIT_MS_MAX);
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.calm();
    assert!(world.position("b") > before);
}

#[test]
fn an_offset_reset_on_a_new_connection_leads_back_into_the_slice() {
    let mut world = at_work();
    world.delete_below(5_000);
    let before = world.position("b");
    world.fetch_at("b", before.to_wire());
    world.bench.coordinator.connection_closed(fetcher("b").connection);
    for _ in 0..4 {
        assert_eq!(world.screened("b", 5_000), WITHHELD);
        world.commit("b", log_offset(5_000));
        world.bench.pass(1_000);
    }
    world.calm();
    assert!(world.position("b").slice() > before.slice() && !world.is_marked());
}

#[test]
fn a_seek_to_a_time_at_the_log_start_is_not_taken_for_the_offset_reset_before_it() {
    let mut world = at_work();
    world.delete_below(1_000);
    let before = world.position("b");
    world.fetch_at("b", before.to_wire());
    world.look_up("b", OffsetLookup::Start(moved(before, 1_000).to_wire()));
    world.look_up("b", OffsetLookup::Time);
    assert_eq!(world.screened("b", 1_000), WITHHELD);
    world.calm();
    assert!(world.slots(&world.sole_owner()).is_all() && !world.is_marked());
}

#[test]
fn a_fetch_that_waits_for_a_member_does_not_get_the_log_the_moment_that_member_is_removed() {
    let mut world = just_split();
    let at = world.position("a");
    world.fetch_at("a", at.to_wire());
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.leave("b");
    assert_eq!(world.screened("b", 5_000), WITHHELD);
    world.bench.pass(crate::limits::STRAY_FETCH_MS);
    assert_eq!(world.screened("b", 5_000), Screening::Serve);
}

#[test]
fn a_reader_at_a_logged_offset_gets_the_log_from_there_while_the_slice_lives_and_after() {
    let mut world = at_work();
    let position = world.position("a");
    let (logged, before) = (moved(position, 150), world.whole_cursor());
    for at in [logged, position] {
        assert_eq!(world.screened_for_tool(at), Screening::WholeLog(at));
    }
    assert_eq!(world.screened("script", logged.to_wire()), WITHHELD);
    world.bench.pass(1_000);
    world.poll();
    assert_eq!(
        world.screened("script", logged.to_wire()),
        Screening::WholeLog(logged)
    );
    assert_eq!(
        world.screened("script", 0),
        Screening::Serve,
        "it has not become a member's"
    );
    assert_eq!(world.whole_cursor(), before);
    world.leave("a");
    assert_eq!(
        world.screened("a", position.to_wire()),
        WITHHELD,
        "it may not know yet"
    );
    world.leave("b");
    assert_eq!(world.screened_for_tool(logged), Screening::WholeLog(logged));
}

#[test]
fn a_script_like_a_member_waits_at_an_uncommitted_offset_while_that_member_has_paused() {
    for has_prefetched in [true, false] {
        let mut world = at_work();
        let position = world.position("a");
        let held = world.hold("a", 100);
        let logged = moved(position, held[50]);
        let ahead = moved(position, held[99] + 1).to_wire();
        if has_prefetched {
            world.fetch_at("a", ahead);
        }
        for _ in 0..40 {
            assert_eq!(world.screened("script", logged.to_wire()), WITHHELD);
            world.bench.pass(1_000);
            world.calm();
        }
        assert_eq!(world.position("a"), position, "its pause is not cancelled");
        world.fetch_at("a", ahead);
        assert_eq!(
            world.screened("script", logged.to_wire()),
            Screening::WholeLog(logged)
        );
    }
}

#[test]
fn a_member_whose_connection_has_broken_unnoticed_gets_a_new_slice_id() {
    for goes_back in [false, true] {
        let mut world = at_work();
        let position = world.position("a");
        let ahead = moved(position, world.hold("a", 100)[99] + 1);
        world.fetch_at("a", ahead.to_wire());
        let at = if goes_back { position } else { ahead };
        for second in 0..6 {
            if goes_back && second == 5 {
                world.bench.coordinator.connection_closed(fetcher("a").connection);
            }
            assert_eq!(world.screened("new", at.to_wire()), WITHHELD);
            world.bench.pass(1_000);
        }
        world.calm();
        let next = world.position("a");
        assert!(next.slice() > position.slice() && next.offset() == position.offset());
    }
}

#[test]
fn a_member_that_reconnects_goes_on_in_its_slice() {
    let mut world = at_work();
    let at = world.position("a").to_wire();
    assert_eq!(world.screened("new", at), WITHHELD);
    world.bench.coordinator.connection_closed(fetcher("a").connection);
    assert_eq!(world.screened("new", at), Screening::Serve);
}

#[test]
fn a_member_that_commits_the_log_offset_of_its_position_is_assigned_again() {
    let mut world = just_split();
    let [at, before] = ["a", "b"].map(|name| world.position(name));
    world.fetch_at("a", at.to_wire());
    world.work("a", 200);
    assert_eq!(world.screened("b", 100), WITHHELD);
    world.commit("b", log_offset(100));
    world.bench.pass(crate::limits::STRAY_FETCH_MS);
    assert_eq!(world.screened("b", 100), WITHHELD);
    world.calm();
    assert!(world.position("b") > before && !world.is_marked());
}

#[test]
fn a_connection_waits_for_each_revocation_and_not_only_for_its_first() {
    let mut world = at_work();
    for to in [50, 20] {
        let at = world.position("b");
        world.commit("b", moved(at, to));
        assert_eq!(world.screened("script", 0), WITHHELD, "{to}");
        world.calm();
        let owner = world.sole_owner();
        world.split(&owner, if owner == "a" { "b" } else { "a" });
        for name in ["a", "b"] {
            let at = world.position(name);
            world.fetch_at(name, at.to_wire());
        }
        assert_eq!(world.screened("script", 0), Screening::Serve);
    }
}

#[test]
fn a_member_that_seeks_to_the_end_is_assigned_again_and_not_its_killed_lookalike() {
    let mut world = just_split();
    let before = world.position("b");
    let killed = crate::group::tests::fixture::Bench::caller_of("a");
    world.bench.coordinator.connection_closed(killed.connection);
    world.look_up("b", OffsetLookup::End(END));
    for _ in 0..2 {
        assert_eq!(world.screened("b", END), WITHHELD);
        world.bench.pass(crate::limits::STRAY_FETCH_MS);
    }
    let own = world.slots("b");
    world.calm();
    assert!(world.slots("b") == own && world.position("b") > before);
}

#[test]
fn a_parked_fetch_is_not_taken_for_a_seek_to_the_end_that_is_looked_up_after_it() {
    let mut world = at_work();
    let few: SlotSet = world.slots("b").iter().take(8).collect();
    let parts = [("b", world.slots("b").difference(&few)), ("a", few)];
    world.act(&moves(world.key(), How::Regrant, Some("b"), &parts));
    world.calm();
    assert_eq!(world.screened("b", END), WITHHELD);
    world.look_up("b", OffsetLookup::End(END));
    assert_eq!(world.screened("b", END), WITHHELD);
    world.bench.pass(10);
    let position = world.position("b");
    assert_eq!(world.screened("b", END), Screening::Redirect(position));
}

#[test]
fn a_seek_that_is_noticed_late_skips_nothing_of_what_was_fetched_since() {
    let mut world = at_work();
    for offset in [50, 4_000] {
        assert_eq!(world.screened("reconnected", offset), Screening::Serve);
    }
    let (key, id) = (world.key(), world.position("b").slice().unwrap());
    let (model, elastic) = world.bench.coordinator.inner_mut().parts_mut();
    let by = crate::elastic::clients::Certain::by_slice_id(model, key, id).unwrap();
    elastic
        .clients
        .slice_id_shown(fetcher("reconnected").connection, &by);
    world.screened("reconnected", 5_000);
    world.calm();
    assert_eq!(world.bench.committed("t", 0), 50);
}

#[test]
fn a_member_that_joins_again_and_seeks_on_a_new_connection_does_not_get_the_log_at_once() {
    let mut world = at_work();
    world.bench.coordinator.connection_closed(fetcher("b").connection);
    world.join("b");
    assert_eq!(world.screened("b", END), WITHHELD);
}
