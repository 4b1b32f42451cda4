//! Slices wait at a record whose key is unknown, merge, and are split again after it.

use super::moves::{World, moved, slot};
use super::planning::{Log, slot_of};
use super::sharers::half;
use crate::elastic::{Handover, MemberState, RecordOrder, SignKind, SlotCounts};
use crate::group::Topics;
use crate::group::elastic::{Counts, Limiter, SliceFetch};
use crate::ids::{Offset, TopicId};
use crate::ordering::{Barrier, BarrierCause, KeyCheck, MessageType, SlotScheme};

const END: Offset = 20_000;
const AT: Offset = 140;

fn keyless(offset: Offset) -> Barrier {
    Barrier {
        offsets: offset..offset + 1,
        cause: BarrierCause::NoKey,
    }
}

/// A log whose counts find these barriers.
struct LogWith(Vec<Barrier>);

impl Counts for LogWith {
    fn records_from(&self, tp: (TopicId, i32), from: Offset, scheme: &SlotScheme) -> Option<SlotCounts> {
        Log { end: END }.records_from(tp, from, scheme)
    }

    fn first_barriers(&self, _: (TopicId, i32), _: &SlotScheme) -> Vec<Barrier> {
        self.0.clone()
    }
}

impl World {
    /// Two members share a backlog, and the planner splits whatever has 1,000 records.
    fn in_halves(handover: Handover) -> Self {
        let mut world = Self::with_backlog(&["a", "b"], END).by_number(1_000);
        world.bench.topics.elastic.handover = handover;
        world.split("a", "b");
        world
    }

    /// A member fetches all its records before a barrier, and then fetches again. Returns the offset after its last one.
    fn fetch_up_to(&mut self, member: &str, barrier: &Barrier) -> Offset {
        let position = self.position(member);
        let slots = self.slots(member);
        let all = (position.offset()..barrier.offsets.start).map(|offset| (offset, slot_of(offset)));
        let own = Vec::from_iter(all.filter(|(_, number)| slots.contains(slot(*number))));
        let end = own.last().map_or(position.offset(), |(offset, _)| offset + 1);
        if !own.is_empty() {
            self.read(position, &own, end);
        }
        let key = self.key();
        let bench = &mut self.bench;
        let (SliceFetch::Read(read) | SliceFetch::Full(read)) =
            bench.coordinator.locate_slice(key, moved(position, end))
        else {
            panic!("{member} has no slice");
        };
        bench.coordinator.note_searched(
            bench.now,
            &bench.topics,
            "g",
            key,
            &read.plan,
            barrier.offsets.start,
        );
        bench
            .coordinator
            .barrier_reached(bench.now, "g", key, read.plan.chain, barrier);
        end
    }

    fn commit_in_slice(&mut self, member: &str, offset: Offset) {
        let position = self.position(member);
        self.commit(member, moved(position, offset));
    }

    fn finish_before(&mut self, barrier: &Barrier) {
        for member in ["a", "b"] {
            let end = self.fetch_up_to(member, barrier);
            self.commit_in_slice(member, end);
        }
    }

    /// The member with all slots is delivered `records` offsets from its position on, among which is a barrier.
    fn pass_barrier(&mut self, member: &str, records: &[Offset], barrier: &Barrier) {
        let position = self.position(member);
        let records = Vec::from_iter(records.iter().map(|offset| (*offset, slot_of(*offset))));
        self.read(position, &records, records.last().unwrap().0 + 1);
        let key = self.key();
        let bench = &mut self.bench;
        let slice = position.slice().unwrap();
        bench
            .coordinator
            .barriers_delivered(bench.now, &bench.topics, "g", key, slice, barrier);
    }

    fn with_all_slots(&self) -> Option<&'static str> {
        self.members
            .keys()
            .copied()
            .find(|member| self.slots(member).is_all())
    }

    fn live_on(&mut self, log: &LogWith, seconds: u64) {
        for _ in 0..seconds {
            self.bench.pass(1_000);
            self.poll();
            let bench = &mut self.bench;
            let (_, effects) = bench.coordinator.plan_all(bench.now, &bench.topics, log);
            bench.take(effects);
            self.beat();
        }
    }

    fn key_check(&self, scheme: &SlotScheme) -> KeyCheck {
        self.bench
            .coordinator
            .key_check(&self.bench.topics, "g", self.key().0, scheme)
    }
}

#[test]
fn slices_merge_when_all_before_a_barrier_is_committed_and_are_split_again_after_it() {
    for handover in [Handover::Revoke, Handover::Seamless] {
        let mut world = World::in_halves(handover);
        let barrier = keyless(700);
        let ends = ["a", "b"].map(|member| world.fetch_up_to(member, &barrier));
        world.commit_in_slice("a", ends[0]);
        world.live(1);
        assert_eq!(world.with_all_slots(), None, "b is still at work");
        world.commit_in_slice("b", ends[1]);
        world.live(2);
        let alone = world.with_all_slots().unwrap();
        let position = world.position(alone);
        assert!(position.slice().is_some(), "offsets do not fall");
        assert_eq!(position.offset(), 700);

        world.pass_barrier(alone, &[700, 701], &barrier);
        world.commit_in_slice(alone, 701);
        world.live(10);
        assert_eq!(
            world.with_all_slots(),
            Some(alone),
            "that commit may be ahead of the work"
        );
        let sentence = world.refusal().sentence();
        assert!(
            sentence.contains("--order-by") && sentence.contains("--order none"),
            "{sentence}"
        );
        world.commit_in_slice(alone, 702);
        world.live(10);
        assert_eq!(world.with_all_slots(), None);
        assert!(world.kinds().iter().any(|kind| ["split", "steal"].contains(kind)));
    }
}

#[test]
fn a_waiting_slice_is_neither_busy_nor_at_its_end() {
    let mut world = World::in_halves(Handover::Revoke);
    let end = world.fetch_up_to("a", &keyless(AT));
    world.commit_in_slice("a", end);
    let position = world.position("a");
    let key = world.key();
    let bench = &mut world.bench;
    let snapshot = bench
        .coordinator
        .look_at(bench.now, &bench.topics, "g", &Log { end: END })
        .unwrap();
    assert_eq!(snapshot.members["a"].state, MemberState::Drained);
    assert!(snapshot.partition(key).unwrap().remaining() <= 40);
    let found = bench.coordinator.locate_slice(key, position);
    assert!(!bench.coordinator.slice_shows_end(key, position, &found, END));
    let limits = bench.coordinator.fetch_limits(bench.now, "g");
    let waiting = limits.iter().filter(|limit| limit.limiter == Limiter::UnknownKey);
    assert_eq!(
        Vec::from_iter(waiting.map(|limit| limit.member_id.as_str())),
        ["a"]
    );
}

#[test]
fn slices_merge_if_their_members_commit_only_with_later_records() {
    let mut world = World::in_halves(Handover::Revoke);
    world.fetch_up_to("a", &keyless(700));
    world.live(20);
    assert_eq!(world.with_all_slots(), None, "b has yet to fetch its records");
    world.fetch_up_to("b", &keyless(700));
    world.live(20);
    let alone = world.with_all_slots().unwrap();
    assert_eq!(world.position(alone).offset(), 100);
}

#[test]
fn the_wait_at_a_barrier_does_not_lengthen_the_wait_at_the_next() {
    let mut world = World::in_halves(Handover::Revoke);
    let barrier = keyless(700);
    world.fetch_up_to("a", &barrier);
    world.fetch_up_to("b", &barrier);
    world.live(17);
    let alone = world.with_all_slots().unwrap();
    world.pass_barrier(alone, &Vec::from_iter(100..702), &barrier);
    world.live(1);
    world.commit_in_slice(alone, 701);
    let stall_ms = world.bench.coordinator.stall_after_ms(world.bench.now, "g");
    assert!(stall_ms <= Some(15_000), "{stall_ms:?}");
}

#[test]
fn merged_slices_are_not_split_again_however_far_their_commits_are_before_the_barrier() {
    let mut world = World::in_halves(Handover::Revoke);
    let barrier = keyless(5_000);
    world.fetch_up_to("a", &barrier);
    world.fetch_up_to("b", &barrier);
    world.live_on(&LogWith(vec![barrier]), 90);
    assert!(world.with_all_slots().is_some());
}

#[test]
fn a_pause_of_the_planner_does_not_hold_the_merge_up() {
    let mut world = World::in_halves(Handover::Revoke);
    let bench = &mut world.bench;
    let (_, effects) = bench.coordinator.set_paused(bench.now, &bench.topics, "g", true);
    bench.take(effects);
    world.finish_before(&keyless(AT));
    world.live(2);
    assert!(world.with_all_slots().is_some());
}

#[test]
fn a_partition_is_not_split_shortly_before_a_barrier() {
    for (offset, accepted, is_split) in [
        (600, Vec::new(), false),
        (99, Vec::new(), false),
        (98, Vec::new(), true),
        (15_000, Vec::new(), true),
        (600, vec![SignKind::MissingKeys], true),
    ] {
        let mut world = World::with_backlog(&["a", "b"], END);
        world.bench.topics.accepted = accepted;
        world.live_on(&LogWith(vec![keyless(offset)]), 8);
        assert_eq!(!world.is_plain(), is_split, "{offset}");
    }
}

#[test]
fn only_the_operator_lifts_the_check() {
    let mut world = World::new(&["a"]);
    assert_eq!(world.key_check(&SlotScheme::BY_KEY), KeyCheck::On([].into()));
    assert_eq!(world.key_check(&SlotScheme::UNORDERED), KeyCheck::Off);
    world.bench.topics.needs_no_order = true;
    assert_eq!(
        world.bench.topics.record_order("g", world.key().0),
        RecordOrder::None
    );
    assert_eq!(world.key_check(&SlotScheme::BY_KEY), KeyCheck::Off);
    assert!(KeyCheck::Off.stops_at(&BarrierCause::Unopened));
}

#[test]
fn a_commit_within_a_batch_that_cannot_be_opened_loses_none_of_its_records() {
    let batch = Barrier {
        offsets: AT..AT + 50,
        cause: BarrierCause::Unopened,
    };
    let mut world = World::in_halves(Handover::Revoke);
    world.finish_before(&batch);
    world.live(2);
    let alone = world.with_all_slots().unwrap();
    world.pass_barrier(alone, &[AT + 49], &batch);
    world.commit_in_slice(alone, AT + 20);
    assert_eq!(world.bench.committed("t", 0), AT + 20);
    world.leave(alone);
    world.live(2);
    let heir = world.with_all_slots().unwrap();
    assert_eq!(world.position(heir).offset(), AT + 20);
}

#[test]
fn no_slot_is_released_past_a_barrier_that_is_not_done() {
    let mut world = World::in_halves(Handover::Seamless);
    world.finish_before(&keyless(AT));
    world.live(2);
    let alone = world.with_all_slots().unwrap();
    let other = if alone == "a" { "b" } else { "a" };
    world.pass_barrier(alone, &[AT], &keyless(AT));
    assert!(!half(true).contains(slot(slot_of(AT))));
    world.release(alone, other, &half(true));
    world.calm();
    assert!(world.slots(other).is_empty());
}

#[test]
fn after_a_restart_no_slice_goes_on_beyond_a_barrier() {
    let mut world = World::in_halves(Handover::Revoke);
    let end = world.fetch_up_to("a", &keyless(AT));
    world.commit_in_slice("a", end);
    world.restart();
    let key = world.key();
    let bench = &mut world.bench;
    for wanted in bench.coordinator.recalls_wanted() {
        let slice = wanted.recall.slice;
        bench
            .coordinator
            .barriers_delivered(bench.now, &bench.topics, "g", key, slice, &keyless(AT));
    }
    world.recall(&[(AT + 7, slot_of(AT + 7))]);
    world.leave("a");
    let positions = world
        .bench
        .coordinator
        .elastic()
        .ownership
        .positions(world.bench.coordinator.model().view("g"));
    assert_eq!(positions.resume(key).highest(), Some(AT));
}

#[test]
fn no_protobuf_message_is_split_until_the_settings_approve_it() {
    let [first, second] = [0, 1].map(|index| MessageType::new(0, &[0, 0, 0, 0, 1, 2, 2 * index]));
    let at = |offset, message: &MessageType| Barrier {
        cause: BarrierCause::Message(message.clone()),
        ..keyless(offset)
    };
    let mut world = World::with_backlog(&["a", "b"], END);
    let key = world.key();
    world.bench.topics.order_by = "value:#1";
    let scheme = world.bench.coordinator.slot_scheme(&world.bench.topics, "g", key);
    let log = LogWith(vec![at(100, &first), at(AT, &second)]);
    world.live_on(&log, 8);
    assert!(world.is_plain());
    assert_eq!(world.key_check(&scheme), KeyCheck::On([].into()));
    let ordering_key = scheme.ordering_key().unwrap();
    let met = world.bench.coordinator.messages_met("g", key.0, ordering_key);
    assert_eq!(met, [first.clone(), second.clone()]);
    for (message, is_split) in [(first, false), (second, true)] {
        world.bench.topics.approved.push(message);
        world.live_on(&log, 8);
        assert_eq!(!world.is_plain(), is_split);
    }
}
