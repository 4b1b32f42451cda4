//! Members that revoke in the background, time out on a short heartbeat interval, and may be JavaScript.

use super::moves::{World, moved, slot};
use super::planning::slot_of;
use super::sharers::{half, moves};
use super::steering::fetcher;
use crate::config::ConsumerGroupSettings;
use crate::cursor::{SliceId, SliceOffset};
use crate::elastic::How;
use crate::group::{Connection, SliceFetch};
use crate::ids::Offset;

const GUESTS: [&str; 7] = ["b", "c", "d", "e", "f", "g", "h"];

fn committed_at(names: &[&'static str], offset: Offset) -> World {
    let mut world = World::of_librdkafka(names).by_number(100);
    world.commit("a", SliceOffset::new(None, offset).unwrap());
    world
}

impl World {
    pub(super) fn append(&mut self, records: Offset) {
        let (key, end) = (self.key(), self.end());
        self.bench.topics.ends.insert(key, end + records);
    }

    /// Lets time pass without checking the journal, which grows long here.
    pub(super) fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.bench.pass(1_000);
            self.plan();
            self.beat();
        }
    }

    /// Every member with a slice commits the end of the log. Returns their slice ids.
    pub(super) fn finish_backlog(&mut self) -> Vec<SliceId> {
        let mut names: Vec<&str> = self.members.keys().copied().collect();
        names.retain(|name| !self.slots(name).is_empty());
        let finish = |name: &str| {
            let (at, end) = (self.position(name), self.end());
            self.read(at, &[], end);
            let epoch = self.members[name].member_epoch;
            assert!(
                self.bench
                    .commit(name, epoch, "t", 0, moved(at, end).to_wire())
                    .is_ok()
            );
            at.slice().unwrap()
        };
        names.into_iter().map(finish).collect()
    }

    fn scale_out_and_in(&mut self) -> Vec<SliceId> {
        self.append(2_000);
        for name in GUESTS {
            self.join(name);
        }
        self.wait(3);
        let ids = self.finish_backlog();
        for name in GUESTS {
            self.leave(name);
            self.bench.coordinator.connection_closed(fetcher(name).connection);
        }
        self.wait(18);
        ids
    }
}

#[test]
fn the_heartbeat_interval_is_never_shortened() {
    let mut world = committed_at(&["a", "b"], 100);
    let times = ConsumerGroupSettings {
        session_timeout_ms: 45_000,
        heartbeat_interval_ms: 5_000,
    };
    world.bench.coordinator.set_own_settings("g", Some(times));
    world.beat();
    assert_eq!(world.members["b"].heartbeat_interval_ms, 5_000);
    world.split("a", "b");
    assert_eq!(world.members["b"].heartbeat_interval_ms, 5_000);
}

#[test]
fn the_slot_of_the_last_committed_record_stays_with_its_owner() {
    for last in [150, 160, 170, 400] {
        let mut world = committed_at(&["a", "b", "c"], 100);
        world.append(20_000);
        world.plan();
        world.commit("a", SliceOffset::new(None, last + 1).unwrap());
        world.calm();
        assert!(
            world.slots("a").contains(slot(slot_of(last))),
            "first split, {last}"
        );
        let lasts = ["a", "b", "c"].map(|name| (name, *world.work(name, last as usize / 5).last().unwrap()));
        for name in &GUESTS[2..] {
            world.join(name);
        }
        world.live(6);
        assert!(!world.slots("d").is_empty());
        for (name, last) in lasts {
            assert!(world.slots(name).contains(slot(slot_of(last))), "{name}, {last}");
        }
    }
}

#[test]
fn the_ids_of_members_that_have_left_are_used_again_and_offsets_do_not_fall() {
    let (mut world, mut own) = (committed_at(&["a"], 100), None);
    for round in 0..40 {
        let ids = world.scale_out_and_in();
        assert_eq!(ids.len(), 8, "round {round}");
        assert!(own.replace(ids[0]) < Some(ids[0]), "round {round}");
    }
}

#[test]
fn a_declared_group_never_runs_out_of_ids() {
    let mut world = committed_at(&["a"], 100);
    for round in 0..80 {
        assert_eq!(world.scale_out_and_in().len(), 8, "round {round}");
    }
}

#[test]
fn an_id_is_not_used_again_while_a_connection_has_fetched_it_last() {
    let mut world = committed_at(&["a"], 100);
    let (key, watched) = (world.key(), world.scale_out_and_in()[3]);
    world
        .bench
        .coordinator
        .slice_fetched(Connection(7), key, watched, 0);
    assert!((0..5).all(|_| !world.scale_out_and_in().contains(&watched)));
    world.bench.coordinator.connection_closed(Connection(7));
    assert!(world.scale_out_and_in().contains(&watched));
}

#[test]
fn a_member_that_leaves_and_joins_again_at_once_gets_another_id() {
    let mut world = committed_at(&["a"], 100);
    for _ in 0..4 {
        world.scale_out_and_in();
    }
    world.append(20_000);
    let [first, second] = [(); 2].map(|()| {
        world.join("b");
        world.live(4);
        let id = world.position("b").slice().unwrap();
        world.leave("b");
        world.live(2);
        id
    });
    assert_ne!(first, second, "a Fetch with the first may be under way");
}

#[test]
fn an_old_offset_with_an_id_that_is_in_use_again_does_not_move_the_group() {
    let mut world = committed_at(&["a"], 100);
    for _ in 0..4 {
        world.scale_out_and_in();
    }
    let done = world.end();
    world.append(2_000);
    world.join("b");
    world.wait(2);
    let old = moved(world.position("b"), 150);
    world.fetch_at("script", old.to_wire());
    world.wait(5);
    assert_eq!((world.is_marked(), world.bench.committed("t", 0)), (false, done));
}

#[test]
fn slices_stay_between_bursts_once_ids_are_short_except_in_a_queue() {
    let mut world = committed_at(&["a", "b", "c", "d", "e", "f", "g", "h"], 100);
    world.bench.topics.elastic.merge_delay_ms = 1_000;
    // Under `revoke` the ids of an enabled group return.
    world.bench.topics.elastic.handover = crate::elastic::Handover::Seamless;
    // Only a node without budgets allows a split every few seconds.
    world.bench.topics.elastic.is_budgeted = false;
    for round in 0..60 {
        world.append(2_000);
        world.wait(3);
        assert_eq!(world.finish_backlog().len(), 8, "round {round}");
        world.wait(4);
    }
    assert_eq!(world.kinds().last(), Some(&"split"));
    world.bench.topics.elastic.mode = crate::elastic::Mode::Queues;
    let coordinator = &world.bench.coordinator;
    let (group, now_ms) = (coordinator.model().view("g"), world.bench.now.wall_ms);
    let supply = coordinator.elastic().ownership.id_supply(
        group,
        &world.bench.topics,
        (world.key(), crate::elastic::ownership::largest_usable_id(group)),
        now_ms,
    );
    assert!(supply.left < crate::limits::SMALL_SLICE_IDS_RESERVED && supply.allows_merge);
}

#[test]
fn a_commit_directly_after_leaving_counts_if_the_broker_had_asked_for_a_revocation() {
    for (was_asked, after_ms, counts) in [(true, 5, true), (true, 1_500, false), (false, 5, false)] {
        let mut world = committed_at(&["a", "b"], 100);
        world.split("a", "b");
        world.position("b");
        let (at, epoch) = (world.position("a"), world.members["a"].member_epoch);
        world.read(at, &[(150, 5), (160, 6)], 161);
        if was_asked {
            world.act(&moves(
                world.key(),
                How::Regrant,
                Some("a"),
                &[("b", half(false))],
            ));
        }
        world.leave("a");
        world.bench.pass(after_ms);
        assert_eq!(
            world
                .bench
                .commit("", epoch, "t", 0, moved(at, 151).to_wire())
                .is_ok(),
            counts
        );
        world.live(3);
        let at = world.position("b");
        let SliceFetch::Read(read) = world.bench.coordinator.locate_slice(world.key(), at) else {
            panic!("b cannot read");
        };
        assert_eq!(
            (
                read.plan.sieve.keeps(slot(5), 150),
                read.plan.sieve.keeps(slot(6), 160)
            ),
            (!counts, true)
        );
    }
}
