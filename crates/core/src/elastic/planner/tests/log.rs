//! The decision log: bounded, refusals counted, back from its bytes.

use super::fixture::{World, even};
use crate::codec::{Decoder, Encoder};
use crate::elastic::planner::*;
use crate::group::model::Model;
use crate::group::model::change::GroupChange;
use crate::limits::{DECISIONS_BYTES_MAX, DECISIONS_PER_GROUP_BYTES_MAX};

fn refusing() -> World {
    World::new().plain(0, "a", even(500)).member("a").member("b")
}

fn refusal(world: &mut World) -> Refusal {
    world.plan().refusals.remove(0)
}

fn decision() -> Decision {
    let mut world = World::new().plain(0, "a", even(10_000)).member("a").member("b");
    world.plan().decisions.remove(0)
}

fn again(log: &DecisionLog, entries_max: usize, bytes_max: usize) -> DecisionLog {
    let mut e = Encoder::new();
    log.put(&mut e);
    let bytes = e.into_bytes();
    let mut d = Decoder::new(&bytes);
    let log = DecisionLog::get(&mut d, entries_max, bytes_max).unwrap();
    d.finish().unwrap();
    log
}

#[test]
fn what_became_of_a_decision_stands_beside_it_and_the_decision_stays_as_it_was() {
    let mut log = DecisionLog::new(100, 1 << 20);
    let first = log.decide(decision());
    let second = log.decide(decision());
    assert_eq!((first + 1, second + 1), (second, log.next_number()));
    let settled = Settled {
        ended: Ended::Undone,
        handover_ms: 30_000,
    };
    log.settle(first, settled);
    log.settle(99, settled);
    assert_eq!((log.settled(first), log.settled(second)), (Some(settled), None));
    assert_eq!(again(&log, 100, 1 << 20), log);
    for stored in log.stored() {
        let Entry::Decided(decision) = &*stored.decode() else {
            panic!()
        };
        assert_eq!(decision.replay(), Some(Outcome::Change(decision.change.clone())));
    }
    // What is forgotten takes it along.
    let fewer = again(&log, 1, 1 << 20);
    assert_eq!((fewer.settled(first), fewer.settled(second)), (None, None));
}

#[test]
fn a_refusal_that_repeats_is_counted() {
    let mut world = refusing();
    let mut log = DecisionLog::new(100, 1 << 20);
    let first = refusal(&mut world);
    assert_eq!(log.refuse(first.clone()), Noted::New(0));
    for _ in 0..100_000 / 100 {
        world.wait(1_000);
        world.process("a", 0);
        assert_eq!(log.refuse(refusal(&mut world)), Noted::Repeated(0));
    }
    let entry = &*log.stored().next().unwrap().decode();
    let Entry::Refused {
        refusal,
        first_ms,
        times,
    } = entry
    else {
        panic!()
    };
    assert_eq!((*first_ms, *times), (first.at_ms, 1001));
    assert_eq!(refusal.at_ms, first.at_ms + 1_000_000, "the newest numbers");
    assert_eq!(log.stored().count(), 1);
    assert_eq!(again(&log, 100, 1 << 20), log);
}

#[test]
fn another_reason_another_member_or_a_decision_between_is_a_new_entry() {
    let mut world = refusing();
    let mut log = DecisionLog::new(100, 1 << 20);
    log.refuse(refusal(&mut world));
    world.snapshot.paused = true;
    assert_eq!(log.refuse(refusal(&mut world)), Noted::New(1));
    world.snapshot.paused = false;
    assert_eq!(log.refuse(refusal(&mut world)), Noted::Repeated(0));
    world.join("c");
    assert_eq!(log.refuse(refusal(&mut world)), Noted::New(2));
    assert_eq!(log.decide(decision()), 3);
    assert_eq!(log.refuse(refusal(&mut world)), Noted::New(4));
    assert_eq!(again(&log, 100, 1 << 20), log);
}

#[test]
fn the_oldest_go_when_number_or_bytes_are_used_up() {
    let size = decision().encode().len();
    let mut few = DecisionLog::new(3, 1 << 20);
    let mut small = DecisionLog::new(1000, size * 5 / 2);
    for number in 0..10 {
        assert_eq!(few.decide(decision()), number);
        small.decide(decision());
    }
    let numbers = |log: &DecisionLog| log.stored().map(StoredEntry::number).collect::<Vec<_>>();
    assert_eq!(numbers(&few), [7, 8, 9]);
    assert_eq!(numbers(&small), [8, 9]);
    assert_eq!(small.bytes(), 2 * size);
    assert_eq!((few.next_number(), again(&few, 3, 1 << 20)), (10, few.clone()));
    // Tighter bounds after a restart forget more; numbers go on.
    let tighter = again(&few, 1, 1 << 20);
    assert_eq!((numbers(&tighter), tighter.next_number()), (vec![9], 10));
    // The newest stays even if it is alone too large.
    let mut tiny = DecisionLog::new(10, 1);
    tiny.decide(decision());
    tiny.decide(decision());
    assert_eq!(numbers(&tiny), [1]);
}

#[test]
fn damaged_logs_are_errors() {
    let mut log = DecisionLog::new(3, 1 << 20);
    log.decide(decision());
    let mut e = Encoder::new();
    log.put(&mut e);
    let bytes = e.into_bytes();
    for cut in 0..bytes.len() {
        assert!(
            DecisionLog::get(&mut Decoder::new(&bytes[..cut]), 3, 1 << 20).is_err(),
            "{cut}"
        );
    }
    for (at, value) in [(0, 0), (0, 3), (1, 0), (3, 9)] {
        let mut bytes = bytes.clone();
        bytes[at] = value;
        assert!(
            DecisionLog::get(&mut Decoder::new(&bytes), 3, 1 << 20).is_err(),
            "{at}"
        );
    }
}

/// Returns a decision whose candidate needs so long for a record.
fn timed(record_us: Option<u64>) -> (Decision, crate::group::model::TopicPartition) {
    let mut decision = decision();
    let Some(Inputs::Divide(inputs)) = &mut decision.inputs else {
        panic!()
    };
    let candidate = &mut inputs.candidates[0];
    candidate.record_us = record_us;
    let tp = (candidate.of.topic, candidate.of.partition);
    (decision, tp)
}

#[test]
fn the_time_of_a_record_is_that_of_the_latest_entry_that_has_one() {
    let mut log = DecisionLog::new(2, 1 << 20);
    for (record_us, expected) in [
        (None, None),
        (Some(500_000), Some(0.5)),
        (Some(250_000), Some(0.25)),
        (None, Some(0.25)),
        (None, None),
    ] {
        let (decision, tp) = timed(record_us);
        log.decide(decision);
        assert_eq!(log.record_s(tp), expected);
        assert_eq!(again(&log, 2, 1 << 20), log);
    }
}

#[test]
fn all_groups_together_stay_within_their_bound_and_the_longest_logs_give_way() {
    let decided = |group: &str, decision: &Decision| GroupChange::Decided {
        group: group.to_owned(),
        decision: Box::new(decision.clone()),
    };
    let mut large = decision();
    large.change.moves[0].to = "m".repeat(DECISIONS_PER_GROUP_BYTES_MAX / 40);
    let mut model = Model::default();
    (0..10).for_each(|_| model.apply(&decided("quiet", &decision())));
    let groups = Vec::from_iter((0..40).map(|number| format!("busy-{number}")));
    let bytes = |model: &Model| {
        model
            .decisions()
            .iter()
            .map(|(_, log)| log.bytes())
            .sum::<usize>()
    };
    let mut restored = Model::default();
    let mut snapshot = Vec::new();
    for round in 0..30 {
        if round == 10 {
            snapshot = model.encode();
            restored = Model::decode(&snapshot).unwrap();
            model.begin_draft();
        }
        for group in &groups {
            model.apply(&decided(group, &large));
            restored.apply(&decided(group, &large));
            assert!(bytes(&model) <= DECISIONS_BYTES_MAX);
        }
    }
    assert!(bytes(&model) > DECISIONS_BYTES_MAX / 4 * 3);
    assert_eq!(model.decisions().get("quiet").unwrap().stored().count(), 10);
    assert!(restored.encode() == model.encode(), "a replay forgets the same");
    let draft = model.continue_draft(&mut { usize::MAX }).unwrap();
    assert!(
        draft.finish() == snapshot,
        "a snapshot shows the moment at which it began"
    );
}
