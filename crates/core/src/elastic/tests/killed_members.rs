//! Members that were killed stay in their group until their sessions expire. Other clients must not notice.

use anabranch_wire::ErrorCode;

use super::client_fixture::{Client, Room, range};
use super::moves::World;
use super::planning::Uncounted;
use super::steering::{fetch_at, fetcher, just_split};
use crate::group::elastic::{OffsetLookup, Screening};
use crate::group::tests::fixture::{Bench, modern};
use crate::group::{Caller, ConsumerHeartbeat};
use crate::limits::{
    LOOKALIKE_WAIT_MS_MAX, MEMBER_RECONNECT_AFTER_RESTART_MS, MEMBER_RECONNECT_MS, STRAY_FETCH_MS,
};

impl World {
    /// Two members share the partition, and then their connections close.
    fn killed_while_split() -> Self {
        let mut world = Self::new(&["a", "b"]);
        world.split("a", "b");
        world.close_connections();
        world
    }

    fn close_connections(&mut self) {
        for name in self.members.keys() {
            self.bench
                .coordinator
                .connection_closed(Bench::caller_of(name).connection);
        }
    }

    /// Lets planning rounds run for `ms`, without heartbeats.
    fn pass_silently(&mut self, ms: u64) {
        for _ in 0..ms / 1_000 {
            self.bench.pass(1_000);
            self.plan();
        }
    }

    fn is_presumed_dead(&self, member: &str) -> bool {
        self.bench
            .coordinator
            .elastic()
            .clients
            .is_presumed_dead("g", member)
    }

    /// Returns whether ListOffsets gives log offsets to a new connection with the members' client id.
    fn lists_log_offsets(&self) -> Result<bool, ErrorCode> {
        let numbering = self.bench.coordinator.numbering(&lookalike(), self.key());
        numbering.map(|numbering| numbering.is_plain())
    }
}

fn lookalike() -> Caller {
    Bench::caller_of("a connection of its own")
}

#[test]
fn a_new_group_with_the_client_id_of_killed_members_starts_at_once() {
    let mut world = World::killed_while_split();
    let join = ConsumerHeartbeat {
        group_id: "another".to_owned(),
        ..modern("new", &["t"])
    };
    world.bench.consumer(&join).unwrap();
    assert_eq!(world.lists_log_offsets(), Ok(true));
}

#[test]
fn a_reader_without_a_group_gets_log_offsets_while_the_members_may_be_reconnecting() {
    let mut world = World::killed_while_split();
    assert_eq!(world.lists_log_offsets(), Ok(true));
    world.pass_silently(MEMBER_RECONNECT_MS);
    assert!(!world.is_presumed_dead("a"));
    world.pass_silently(1_000);
    assert!(world.is_presumed_dead("a"));
    // They were alive after all, and get the whole time again when they next lose their connections.
    world.beat();
    world.close_connections();
    world.pass_silently(1_000);
    assert!(!world.is_presumed_dead("a"));
}

#[test]
fn a_tool_gets_the_offsets_that_a_killed_member_never_asked_for() {
    let mut room = Room::new();
    let client = Client::new("librdkafka 2.16.0", "rdkafka", 10);
    room.enter(&client.on(0), range());
    room.bench.coordinator.connection_closed(client.on(0).connection);
    for (now_ms, expected) in [(0, "UnstableOffsetCommit"), (MEMBER_RECONNECT_MS, "outsider")] {
        let (model, elastic) = room.bench.coordinator.inner_mut().parts_mut();
        elastic.clients.note_absences(model.view("g"), now_ms);
        assert_eq!(room.who(&client.on(1), None), expected);
    }
}

#[test]
fn the_holder_of_a_slice_is_not_told_a_log_offset_while_it_reconnects() {
    let (mut room, a) = super::draining::about_to_split("range");
    room.enter(
        &Bench::caller_of("a"),
        crate::group::tests::fixture::classic(&a, "range", &["t"]),
    );
    let (model, elastic) = room.bench.coordinator.inner_mut().parts_mut();
    let (name, _) = model.view("g").held_chain((room.t, 0), &a).unwrap();
    elastic
        .clients
        .slice_fetched(model, crate::group::Connection(7), (room.t, 0), name);
    assert_eq!(room.who(&lookalike(), None), "outsider");
    for name in ["a", &a] {
        room.bench
            .coordinator
            .connection_closed(Bench::caller_of(name).connection);
    }
    assert_eq!(room.who(&lookalike(), None), "UnstableOffsetCommit");
}

#[test]
fn a_member_that_was_cut_off_before_it_fetched_its_slice_is_not_told_a_log_offset() {
    let (mut room, a) = super::draining::about_to_split("range");
    room.enter(
        &Bench::caller_of("a"),
        crate::group::tests::fixture::classic(&a, "range", &["t"]),
    );
    let (model, elastic) = room.bench.coordinator.inner_mut().parts_mut();
    for name in ["a", &a] {
        elastic
            .clients
            .connection_closed(model, Bench::caller_of(name).connection);
    }
    for now_ms in [0, MEMBER_RECONNECT_MS] {
        elastic.clients.note_absences(model.view("g"), now_ms);
    }
    assert!(elastic.clients.is_presumed_dead("g", &a));
    assert_eq!(room.who(&lookalike(), None), "UnstableOffsetCommit");
}

#[test]
fn a_fetch_that_waits_for_a_revocation_goes_on_waiting_when_the_member_is_cut_off() {
    let mut world = just_split();
    let key = world.key();
    world.close_connections();
    let served_after_ms = (0..60_000).step_by(1_000).find(|_| {
        let now_ms = world.bench.now.mono_ms;
        let (model, elastic) = world.bench.coordinator.inner_mut().parts_mut();
        elastic.clients.note_absences(model.view("g"), now_ms);
        let screening = fetch_at(&mut world.bench, "b", key, 5_000);
        world.bench.pass(1_000);
        screening == Screening::Serve
    });
    assert!(world.is_presumed_dead("b"));
    assert_eq!(
        served_after_ms,
        Some(STRAY_FETCH_MS + 1_000 + LOOKALIKE_WAIT_MS_MAX)
    );
    assert_eq!(fetch_at(&mut world.bench, "new", key, 0), Screening::Serve);
}

#[test]
fn a_member_that_has_sought_to_the_end_and_stood_still_does_not_get_the_log() {
    let mut world = just_split();
    let key = world.key();
    world.look_up("b", OffsetLookup::End(5_000));
    world.bench.coordinator.connection_closed(fetcher("b").connection);
    world.close_connections();
    let (model, elastic) = world.bench.coordinator.inner_mut().parts_mut();
    for now_ms in [0, MEMBER_RECONNECT_MS] {
        elastic.clients.note_absences(model.view("g"), now_ms);
    }
    assert!(world.is_presumed_dead("b"));
    assert_ne!(
        fetch_at(&mut world.bench, "b again", key, 5_000),
        Screening::Serve
    );
}

#[test]
fn members_have_longer_to_reconnect_after_a_restart() {
    let mut world = World::killed_while_split();
    world.bench.restart();
    world.pass_silently(MEMBER_RECONNECT_AFTER_RESTART_MS);
    assert!(!world.is_presumed_dead("a"));
    world.pass_silently(1_000);
    assert!(world.is_presumed_dead("a"));
}

#[test]
fn no_records_are_counted_for_a_group_without_a_connected_member() {
    let mut world = World::with_backlog(&["a", "b"], 20_000);
    let wants_counts = |world: &mut World| {
        world.bench.pass(1_000);
        world.poll();
        let (now, topics) = (world.bench.now, world.bench.topics.clone());
        let (wanted, effects) = world.bench.coordinator.plan_all(now, &topics, &Uncounted);
        world.bench.take(effects);
        !wanted.is_empty()
    };
    world.close_connections();
    assert!(!wants_counts(&mut world));
    world.beat();
    assert!(wants_counts(&mut world));
}
