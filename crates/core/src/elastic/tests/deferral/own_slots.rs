//! A brake on a key touches no other key, not even one with the same hash.

use std::collections::BTreeSet;

use anabranch_wire::slot::Slot;

use super::fixture::{FIRST, Incident, LOUD};
use super::keys::{SUSPENDED, loud};
use crate::group::history::TermEnd;
use crate::group::hooks::Rebalance;
use crate::group::step::Step;
use crate::group::{KeyNotReset, KeyScope, PartBrake, Topics};
use crate::ids::Offset;

impl Incident {
    /// Returns [`Self::importing`], in which one record in 20 has another key with the hash of the loud one.
    pub(super) fn with_neighbour(names: &[&'static str], assignor: &'static str, partitions: usize) -> Self {
        let mut incident = Self::importing(names, assignor, partitions);
        incident.has_neighbour = true;
        incident
    }

    /// Returns the offsets of the first partition that no member has processed.
    pub(super) fn left_over(&self) -> Vec<Offset> {
        let tp = self.tp(0);
        let processed = self.processed.iter().filter(|(_, of, _)| *of == tp);
        let done = BTreeSet::from_iter(processed.map(|(_, _, at)| at.offset()));
        let all = FIRST..self.bench.topics.log_end(tp.0, tp.1);
        all.filter(|offset| !done.contains(offset)).collect()
    }

    fn own_slots(&self) -> Vec<Option<Slot>> {
        let splits = self.view().split_cursors();
        splits
            .map(|(_, split)| split.slot_scheme().own_slot(LOUD))
            .collect()
    }

    #[track_caller]
    fn check_only_the_key_waits(&self) {
        let left = self.left_over();
        assert!(!left.is_empty());
        assert!(left.iter().all(|offset| self.is_loud(*offset)));
    }
}

#[test]
fn a_neighbour_flows_beside_a_suspended_key_which_then_gives_its_slot_back() {
    for is_split in [false, true] {
        let mut incident = Incident::with_neighbour(&["t"], "uniform", 2);
        if is_split {
            incident.bench.topics.keepers = 1;
            incident.run(8, 10);
            assert_eq!(incident.own_slots(), [None, None]);
        }
        incident.brake(&loud(), SUSPENDED);
        incident.run(3, 10);
        incident.restart();
        incident.run(25, 0);
        incident.check_only_the_key_waits();

        incident.brake(&loud(), PartBrake::default());
        incident.finish_keys();
        for name in ["a", "b", "c", "d"] {
            incident.leave(name);
        }
        incident.join("e");
        incident.wait(3);
        assert!(incident.own_slots().iter().all(Option::is_none));
    }
}

#[test]
fn a_brake_of_format_10_holds_the_whole_slot_until_the_format_is_raised() {
    let mut incident = Incident::with_neighbour(&["t"], "uniform", 1);
    incident.bench.topics.data_format = Some(10);
    incident.brake(&loud(), SUSPENDED);
    incident.beat();
    incident.run(25, 0);
    assert_eq!(incident.own_slots(), [None]);
    assert_eq!(incident.left_over().len(), 1_350 + 75);

    incident.bench.topics.data_format = None;
    incident.run(25, 0);
    assert!(incident.has_stopped(&loud()));
    assert_eq!(incident.left_over().len(), 1_350);
    incident.check_only_the_key_waits();
    incident.brake(&loud(), PartBrake::default());
    incident.finish_keys();
}

#[test]
fn siblings_give_a_key_the_same_slot_also_if_they_were_split_apart() {
    let mut incident = Incident::with_neighbour(&["t", "u"], "range", 1);
    incident.brake(&loud(), SUSPENDED);
    incident.run(3, 10);
    let [Some(slot), same] = incident.own_slots()[..] else {
        panic!("{:?}", incident.own_slots());
    };
    assert_eq!(same, Some(slot));

    let tp = incident.tp(0);
    let other = Slot::new((slot.get() + 2) % 4_096);
    let bench = &mut incident.bench;
    let mut step = Step::new(bench.now, &bench.topics);
    bench.coordinator.change(&mut step, "g", |elastic, group| {
        let result = elastic
            .ownership
            .edit_cursor(group, tp, |edit| edit.set_own_slot(LOUD, other));
        assert_eq!(result, Some(Ok(())));
        Rebalance::NotNeeded
    });
    let effects = step.effects;
    bench.take(effects);
    incident.run(25, 0);
    let slots = incident.own_slots();
    assert!(slots[0].is_some() && slots[0] == slots[1]);
    incident.check_only_the_key_waits();
    incident.brake(&loud(), PartBrake::default());
    incident.finish_keys();
}

#[test]
fn the_history_names_the_member_of_a_key_across_the_change_of_its_slot() {
    let mut incident = Incident::with_neighbour(&["t"], "uniform", 1);
    incident.bench.topics.keepers = 1;
    incident.run(8, 10);
    let (reader, ..) = *incident
        .processed
        .iter()
        .rfind(|(_, _, at)| incident.is_loud(at.offset()))
        .unwrap();
    incident.brake(&loud(), SUSPENDED);
    incident.run(5, 10);
    let coordinator = &incident.bench.coordinator;
    let present = coordinator.present_owners("g", incident.tp(0));
    let trace =
        coordinator.histories()["g"].trace(incident.tp(0), &present, &|scheme| scheme.slot_of_value(LOUD));
    assert!(trace.terms.iter().all(|term| matches!(term.end, TermEnd::At(_))));
    assert_eq!(trace.terms.last().unwrap().member, reader);
}

impl Incident {
    fn reset_key(&mut self, offset: Offset) -> Result<(), KeyNotReset> {
        let tp = self.tp(0);
        let scope = KeyScope {
            group: "g",
            key: LOUD,
            partitions: &[tp].into(),
            in_kafka: &[].into(),
        };
        let bench = &mut self.bench;
        let (result, effects) =
            bench
                .coordinator
                .reset_key(bench.now, &bench.topics, scope, &[(tp, offset)].into());
        bench.take(effects);
        result
    }
}

#[test]
fn a_reset_of_a_key_skips_and_repeats_only_its_records() {
    for has_members in [true, false] {
        let mut incident = Incident::with_neighbour(&["t"], "uniform", 1);
        assert_eq!(incident.reset_key(FIRST), Err(KeyNotReset::NotSuspended));
        incident.brake(&loud(), SUSPENDED);
        assert_eq!(incident.reset_key(FIRST), Err(KeyNotReset::NotStopped));
        if has_members {
            incident.beat();
            incident.run(3, 0);
        } else {
            incident
                .members
                .clone()
                .into_iter()
                .for_each(|name| incident.leave(name));
        }
        incident.reset_key(FIRST + 1_000).unwrap();
        incident.restart();
        incident.join("e");
        incident.brake(&loud(), PartBrake::default());
        incident.run(30, 0);
        let skipped = Vec::from_iter((FIRST..FIRST + 1_000).filter(|offset| incident.is_loud(*offset)));
        assert_eq!(incident.left_over(), skipped);
        assert_eq!(incident.processed.len(), 600);

        incident.brake(&loud(), SUSPENDED);
        incident.run(3, 0);
        incident.reset_key(FIRST + 1_400).unwrap();
        incident.brake(&loud(), PartBrake::default());
        incident.run(15, 0);
        let repeated = incident.processed[600..].iter().map(|(_, _, at)| at.offset());
        assert!(repeated.eq((FIRST + 1_400..FIRST + 1_500).filter(|offset| incident.is_loud(*offset))));
        incident.check_offsets_rise();
        incident.bench.check_fold();
    }
}

#[test]
fn a_key_that_shares_its_slot_is_not_reset() {
    let mut incident = Incident::with_neighbour(&["t"], "uniform", 1);
    incident.bench.topics.data_format = Some(10);
    incident.brake(&loud(), SUSPENDED);
    incident.run(3, 0);
    assert_eq!(
        incident.reset_key(FIRST + 9),
        Err(KeyNotReset::SharesSlot(incident.tp(0)))
    );
}

const LIMITED: PartBrake = PartBrake {
    is_suspended: false,
    until_ms: None,
    records_per_second: Some(1),
};

#[test]
fn a_limited_key_takes_one_member_however_few_keepers_are_asked_for() {
    let mut incident = Incident::with_neighbour(&["t"], "uniform", 3);
    incident.bench.topics.keepers = 1;
    incident.brake(&loud(), LIMITED);
    incident.wait(3);
    let [limited, quiet] = incident.readers_during(2);
    assert_eq!([limited.len(), quiet.len()], [1, 3]);
    assert!(limited.is_disjoint(&quiet));
}

#[test]
fn a_limit_waits_visibly_while_its_key_is_read_with_others() {
    let mut incident = Incident::with_neighbour(&["t"], "uniform", 2);
    let mixed = |incident: &Incident| {
        incident
            .bench
            .coordinator
            .partitions_beyond_limits(&incident.bench.topics, "g")
    };
    assert_eq!(mixed(&incident), 0);
    incident.brake(&loud(), LIMITED);
    assert_eq!(mixed(&incident), 2);
    incident.wait(3);
    assert_eq!(mixed(&incident), 0);
    for name in ["b", "c", "d"] {
        incident.leave(name);
    }
    incident.wait(5);
    assert_eq!(mixed(&incident), 2);
}
