//! The history of a group: who has owned a slot, what else it shows, and its bounds.

use super::moves::{World, moved, slot};
use crate::cursor::SliceOffset;
use crate::group::history::{Event, EventKind, History, Term, TermEnd, TermStart};
use crate::group::tests::fixture::{Bench, modern};
use crate::group::{Coordinator, Effects, GroupChange, GroupSettings, Topics};
use crate::ids::{Now, Offset};
use crate::limits::{
    HISTORY_BYTES_MAX, HISTORY_EXPIRED_GROUPS_MAX, HISTORY_EXPIRED_MS, HISTORY_PER_GROUP_BYTES_MAX,
};
use crate::slots::SlotSet;

fn call(bench: &mut Bench, work: impl FnOnce(&mut Coordinator, Now, &dyn Topics) -> Effects) {
    let effects = work(&mut bench.coordinator, bench.now, &bench.topics);
    bench.take(effects);
}

fn history(world: &World) -> &History {
    &world.bench.coordinator.histories()["g"]
}

fn terms(world: &World, number: u16) -> Vec<Term> {
    let present = world.bench.coordinator.present_owners("g", world.key());
    history(world)
        .trace(world.key(), &present, &|_| Some(slot(number)))
        .terms
}

fn offsets(terms: &[Term]) -> Vec<(&str, Option<Offset>, Option<Offset>)> {
    terms
        .iter()
        .map(|term| (term.member.as_str(), term.from, term.committed))
        .collect()
}

/// Adds more events than the history of a group keeps.
fn flood(bench: &mut Bench, group: &str) {
    let event = Event::new(EventKind::Stall, &"x".repeat(1_000));
    for _ in 0..HISTORY_PER_GROUP_BYTES_MAX / 1_000 {
        call(bench, |groups, now, topics| {
            groups.note(now, topics, group, event.clone())
        });
    }
}

fn join(bench: &mut Bench, group: &str) {
    let mut request = modern("a", &["t"]);
    group.clone_into(&mut request.group_id);
    bench.consumer(&request).unwrap();
}

#[test]
fn a_slot_is_followed_through_a_split_a_leave_and_a_restart() {
    let mut world = World::new(&["a", "b"]);
    world.bench.pass(1_000);
    let split_ms = world.bench.now.wall_ms;
    world.split("a", "b");
    let at = world.position("b");
    world.read(at, &[(150, 3_000), (160, 3_000)], 161);
    world.commit("b", moved(at, 151));
    world.bench.pass(1_000);
    world.leave("b");
    world.live(3);
    let found = terms(&world, 3_000);
    assert_eq!(
        offsets(&found)[..2],
        [("a", None, Some(100)), ("b", Some(100), Some(160))]
    );
    assert!(found[0].includes(split_ms - 1) && !found[0].includes(split_ms));
    assert!(found[1].includes(split_ms) && !found[1].includes(split_ms + 1_000));
    assert!(found[1].has_passed(150) && !found[1].has_passed(160));
    assert!(found[1].client.is_some());
    assert_eq!((found[2].member.as_str(), found[2].end), ("a", TermEnd::Open));
    assert!(terms(&world, 5).iter().all(|term| term.member == "a"));

    let mut replayed = Coordinator::new(GroupSettings::default());
    for change in world.bench.journal.iter().chain(&world.bench.journal) {
        replayed.apply(&GroupChange::decode(&change.encode()).unwrap());
    }
    assert_eq!(replayed.histories(), world.bench.coordinator.histories());
    world.restart();
    assert_eq!(terms(&world, 3_000), found);
    assert_eq!(history(&world).trailing(EventKind::Takeover), 1);
}

#[test]
fn a_slot_in_transit_is_its_former_owners_until_that_has_committed() {
    let mut world = World::new(&["a", "b"]);
    world.split("a", "b");
    let at = world.position("a");
    world.read(at, &[(150, 5), (160, 6)], 161);
    let mut slots = SlotSet::empty();
    slots.insert(slot(5));
    world.release("a", "b", &slots);
    assert_eq!(terms(&world, 5).last().unwrap().member, "a");
    world.commit("a", moved(at, 151));
    world.commit("a", moved(at, 161));
    world.calm();
    assert_eq!(
        offsets(&terms(&world, 5))[1..],
        [("a", Some(100), Some(161)), ("b", Some(161), Some(161))]
    );
}

#[test]
fn commits_add_nothing_and_a_timeout_is_named() {
    let mut world = World::new(&["a"]);
    world.commit("a", SliceOffset::new(None, 200).unwrap());
    world.bench.pass(60_000);
    let events: Vec<Event> = history(&world).events().collect();
    let kinds: Vec<_> = events.iter().map(|event| event.kind.code()).collect();
    assert_eq!(kinds, ["join", "assign", "timeout", "revoke", "leave"]);
    assert_eq!(events[3].sentence(), "a gave up t-0 at offset 200");
}

#[test]
fn a_pause_and_its_end_are_each_noted_once() {
    let mut world = World::new(&["a"]);
    for paused in [true, true, false] {
        call(&mut world.bench, |groups, now, topics| {
            groups.set_paused(now, topics, "g", paused).1
        });
    }
    let pauses = history(&world)
        .events()
        .filter(|event| event.kind == EventKind::Pause);
    assert_eq!(
        Vec::from_iter(pauses.map(|event| event.sentence())),
        [
            "an operator paused the planner",
            "an operator resumed the planner"
        ]
    );
}

#[test]
fn an_owner_from_before_a_truncated_history_has_no_first_offset() {
    let mut world = World::new(&["a"]);
    world.bench.pass(1_000);
    flood(&mut world.bench, "g");
    assert!(history(&world).is_truncated() && history(&world).bytes() <= HISTORY_PER_GROUP_BYTES_MAX);
    assert_eq!(history(&world).begins_ms(), Some(world.bench.now.wall_ms));
    world.leave("a");
    let found = terms(&world, 5);
    assert_eq!(offsets(&found), [("a", None, Some(100))]);
    assert_eq!(found[0].start, TermStart::BeforeHistory);
}

#[test]
fn a_consumer_that_is_no_member_does_not_flood_the_history() {
    let mut world = World::new(&["a"]);
    world.leave("a");
    for offset in 0..100 {
        call(&mut world.bench, |groups, now, topics| {
            groups.note_reset(now, topics, "g", "t", &[(0, offset)])
        });
    }
    assert_eq!(history(&world).trailing(EventKind::Reset), 32);
}

#[test]
fn the_longest_histories_are_shortened_to_the_common_bound() {
    let mut bench = Bench::new(&[("t", 1)]);
    join(&mut bench, "quiet");
    for number in 0..=HISTORY_BYTES_MAX / HISTORY_PER_GROUP_BYTES_MAX {
        join(&mut bench, &number.to_string());
        flood(&mut bench, &number.to_string());
    }
    call(&mut bench, Coordinator::trim_all_histories);
    let histories = bench.coordinator.histories();
    let bytes: usize = histories.values().map(History::bytes).sum();
    assert!(
        (HISTORY_BYTES_MAX - 20_000..=HISTORY_BYTES_MAX).contains(&bytes),
        "{bytes}"
    );
    assert!(!histories["quiet"].is_truncated());
}

#[test]
fn the_histories_of_expired_groups_stay_within_a_number_and_a_time_or_until_they_are_deleted() {
    let mut bench = Bench::new(&[("t", 1)]);
    for number in 0..=HISTORY_EXPIRED_GROUPS_MAX {
        join(&mut bench, &number.to_string());
        bench.pass(1);
    }
    bench.pass(3_600_000);
    call(&mut bench, Coordinator::expire_all);
    call(&mut bench, Coordinator::trim_all_histories);
    bench.restart();
    assert!(bench.coordinator.groups().is_empty());
    assert_eq!(bench.coordinator.histories().len(), HISTORY_EXPIRED_GROUPS_MAX);
    assert!(!bench.coordinator.histories().contains_key("0"));
    call(&mut bench, |groups, now, topics| {
        groups.delete_group(now, topics, "7").1
    });
    assert!(!bench.coordinator.histories().contains_key("7"));
    bench.pass(HISTORY_EXPIRED_MS);
    call(&mut bench, Coordinator::trim_all_histories);
    assert!(bench.coordinator.histories().is_empty());
}
