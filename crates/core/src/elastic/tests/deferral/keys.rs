//! Loud keys, and brakes on keys, topics and partitions.

use std::collections::{BTreeMap, BTreeSet};

use super::super::steering::poll;
use super::fixture::{FIRST, Incident, LOUD};
use crate::config::Values;
use crate::elastic::{Mode, SlotCounts};
use crate::group::deferral::DeferralPhase;
use crate::group::model::TopicPartition;
use crate::group::model::braked_parts::write;
use crate::group::tests::fixture::Bench;
use crate::group::{Brakes, CountWanted, Counts, Part, PartBrake, Topics, Withheld};
use crate::ids::Offset;
use crate::ordering::{SlotScheme, TrialState};

pub(super) const SUSPENDED: PartBrake = PartBrake {
    is_suspended: true,
    until_ms: None,
    records_per_second: None,
};

pub(super) struct Counted(BTreeMap<(TopicPartition, Offset), SlotCounts>);

impl Counts for Counted {
    fn records_from(&self, tp: TopicPartition, from: Offset, _: &SlotScheme) -> Option<SlotCounts> {
        self.0.get(&(tp, from)).cloned()
    }
}

pub(super) fn loud() -> Part {
    Part::Key(LOUD.to_vec())
}

impl Bench {
    pub(in crate::elastic::tests) fn brake_part(&mut self, part: &Part, brake: PartBrake) {
        let before = self.coordinator.brakes("g");
        let mut settings = Values::new();
        let mut parts = before.parts.clone();
        parts.insert(part.clone(), brake);
        write("g", &mut settings, parts).unwrap();
        self.coordinator.set_brakes("g", Some(&settings));
        let effects = self
            .coordinator
            .brakes_changed(self.now, &self.topics, "g", &before);
        self.take(effects);
    }
}

impl Incident {
    pub(super) fn count<'a>(&self, wanted: impl IntoIterator<Item = &'a CountWanted>) -> Counted {
        let each = wanted.into_iter().map(|one| {
            let offsets = one.from..self.bench.topics.log_end(one.topic, one.partition);
            let slots = offsets.map(|offset| (self.record(&one.scheme, offset).slot, 1));
            (((one.topic, one.partition), one.from), SlotCounts::exact(slots))
        });
        Counted(each.collect())
    }

    /// Returns a group of four members, in whose partitions one key has nine tenths of a backlog.
    pub(super) fn importing(names: &[&'static str], assignor: &'static str, partitions: usize) -> Self {
        let mut incident = Self::new(names, assignor, &vec![1_500; partitions], &["a", "b", "c", "d"]);
        incident.import = FIRST..FIRST + 1_500;
        // A member whose first Fetch is not at its committed offset counts as one that seeks.
        poll(&mut incident.bench, &[]);
        incident
    }

    pub(super) fn brake(&mut self, part: &Part, brake: PartBrake) {
        self.bench.brake_part(part, brake);
    }

    pub(super) fn has_stopped(&self, part: &Part) -> bool {
        self.bench
            .coordinator
            .has_stopped_part(&self.bench.topics, "g", part)
    }

    pub(super) fn has_layout(&self) -> bool {
        self.bench.coordinator.has_key_layout("g")
    }

    /// Runs for a while, and returns the members that have got records of the loud key, and those that have got others.
    pub(super) fn readers_during(&mut self, seconds: u64) -> [BTreeSet<&'static str>; 2] {
        let before = self.processed.len();
        self.run(seconds, 10);
        [true, false].map(|is_loud| {
            let own = self.processed[before..].iter();
            let own = own.filter(|(_, _, at)| self.is_loud(at.offset()) == is_loud);
            own.map(|(name, ..)| *name).collect()
        })
    }

    /// Checks that the layout ends, and that each record is processed once and each key in order.
    pub(super) fn finish_keys(&mut self) {
        for _ in 0..300 {
            if self.has_layout() {
                self.run(1, 2);
            }
        }
        assert!(!self.has_layout());
        self.finish();
        let mut latest = BTreeMap::new();
        for (_, tp, at) in &self.processed {
            let slot = self.record(&SlotScheme::BY_KEY, at.offset()).slot;
            let key = (tp, slot, self.is_loud(at.offset()));
            assert!(latest.insert(key, at.offset()) < Some(at.offset()));
        }
    }
}

#[test]
fn keepers_read_all_other_keys_while_a_loud_one_catches_up() {
    for (names, assignor, partitions) in [
        (&["t"][..], "uniform", 6),
        (&["t"], "uniform", 1),
        (&["t", "u"], "range", 3),
    ] {
        let mut incident = Incident::importing(names, assignor, partitions);
        incident.bench.topics.keepers = 1;
        incident.run(8, 10);
        assert!(incident.has_layout());
        let [loud, quiet] = incident.readers_during(5);
        assert_eq!(
            (loud.len(), quiet.len()),
            (partitions.min(3), 4 - partitions.min(3))
        );
        assert!(loud.is_disjoint(&quiet));
        incident.restart();
        assert_eq!(incident.readers_during(5), [loud, quiet]);
        incident.finish_keys();
    }
}

#[test]
fn quiet_keys_with_a_backlog_get_all_members_but_one_until_they_have_caught_up() {
    let mut incident = Incident::new(&["t"], "uniform", &[9_000; 3], &["a", "b", "c", "d"]);
    incident.import = FIRST..FIRST + 9_000;
    // The members here read without a Fetch, which would count as a pause.
    incident.bench.topics.elastic.watchdog_fetch_ms = 600_000;
    incident.bench.topics.keepers = 1;
    poll(&mut incident.bench, &[]);
    // The keeper is a little faster than its records arrive, so its lag falls all the time.
    incident.run(5, 45);
    let counts = |readers: [BTreeSet<&str>; 2]| readers.map(|all| all.len());
    assert_eq!(counts(incident.readers_during(1)), [3, 1]);
    incident.run(22, 45);
    assert_eq!(counts(incident.readers_during(2)), [1, 3]);
    incident.run(40, 10);
    assert_eq!(counts(incident.readers_during(2)), [3, 1]);
    incident.finish_keys();
}

#[test]
fn the_moves_begin_a_heartbeat_before_the_other_keys_have_waited_too_long() {
    let mut incident = Incident::new(&["t"], "uniform", &[10; 4], &["a", "b", "c", "d"]);
    incident.bench.topics.keepers = 1;
    incident.bench.topics.quiet_wait_ms = Some(10_000);
    poll(&mut incident.bench, &[]);
    incident.run(12, 10);
    incident.import = FIRST + 130..FIRST + 1_630;
    incident
        .bench
        .topics
        .ends
        .values_mut()
        .for_each(|end| *end += 1_500);
    incident.run(6, 10);
    assert!(!incident.has_layout());
    incident.run(3, 10);
    assert!(incident.has_layout());
}

#[test]
fn a_backlog_of_all_keys_is_left_to_the_planner() {
    let mut incident = Incident::usual();
    incident.bench.topics.keepers = 1;
    for _ in 0..30 {
        incident.run(1, 10);
        assert!(!incident.has_layout());
    }
}

#[test]
fn a_suspended_key_reaches_no_member_whoever_comes_and_goes() {
    for (names, assignor, partitions) in [
        (&["t"][..], "uniform", 4),
        (&["t"], "uniform", 1),
        (&["t", "u"], "range", 2),
    ] {
        let mut incident = Incident::importing(names, assignor, partitions);
        incident.brake(&loud(), SUSPENDED);
        assert!(!incident.has_stopped(&loud()));
        incident.beat();
        assert!(incident.has_stopped(&loud()));
        incident.run(5, 10);
        assert_eq!(incident.readers_during(5).map(|names| names.len()), [0, 4]);
        incident.restart();
        for name in ["a", "b", "c"] {
            incident.leave(name);
            incident.run(3, 10);
        }
        incident.leave("d");
        incident.join("e");
        incident.join("f");
        incident.run(15, 10);
        assert!(
            incident
                .processed
                .iter()
                .all(|(_, _, at)| !incident.is_loud(at.offset()))
        );
        let end = incident.bench.topics.log_end(incident.tp(0).0, 0);
        let mut processed = incident.processed.iter();
        assert!(processed.any(|(_, tp, at)| *tp == incident.tp(0) && at.offset() == end - 1));
        assert_eq!(incident.bench.committed("t", 0), FIRST);

        incident.brake(&loud(), PartBrake::default());
        incident.run(3, 10);
        let [loud, quiet] = incident.readers_during(3);
        assert!(loud.len() == 1 && quiet.len() == 1 && loud != quiet);
        incident.finish_keys();
    }
}

#[test]
fn a_partition_waits_whole_while_it_cannot_be_split_for_a_suspended_key() {
    let mut incident = Incident::importing(&["t"], "uniform", 2);
    incident.brake(&loud(), SUSPENDED);
    incident.run(3, 10);
    incident.bench.topics.elastic.mode = Mode::Off;
    incident.wait(2);
    let withheld = incident.bench.coordinator.withheld(&incident.bench.topics, "g");
    assert!(
        withheld.len() == 2
            && withheld
                .values()
                .all(|why| matches!(why, Withheld::NotSplittable(_)))
    );
    assert_eq!(incident.readers_during(3).map(|names| names.len()), [0, 0]);
    incident.bench.topics.elastic.mode = Mode::Slices;
    incident.wait(3);
    assert_eq!(incident.readers_during(3)[0].len(), 0);
    incident.brake(&loud(), PartBrake::default());
    incident.wait(1);
    incident.finish_keys();
}

#[test]
fn a_suspended_partition_stops_neither_the_others_nor_its_sibling() {
    for is_split in [false, true] {
        let mut incident = Incident::importing(&["t", "u"], "range", 2);
        if is_split {
            incident.bench.topics.keepers = 1;
            incident.run(8, 10);
        }
        let part = Part::Partition("t".to_owned(), 1);
        incident.brake(&part, SUSPENDED);
        incident.beat();
        assert!(incident.has_stopped(&part));
        incident.restart();
        let before = incident.processed.len();
        incident.run(5, 10);
        let read = BTreeSet::from_iter(incident.processed[before..].iter().map(|(_, tp, _)| *tp));
        assert!(read.len() == 3 && !read.contains(&incident.tp(1)));
        let epoch = incident.view().consumer().unwrap().epoch;
        incident.wait(5);
        assert_eq!(incident.view().consumer().unwrap().epoch, epoch);
        incident.brake(&part, PartBrake::default());
        incident.wait(1);
        incident.finish_keys();
    }
}

#[test]
fn a_limited_key_gets_a_member_of_its_own() {
    let mut incident = Incident::importing(&["t"], "uniform", 4);
    let limit = PartBrake {
        is_suspended: false,
        until_ms: None,
        records_per_second: Some(10),
    };
    incident.brake(&loud(), limit);
    incident.wait(3);
    let [limited, quiet] = incident.readers_during(5);
    assert!(limited.len() == 1 && quiet.len() == 3 && limited.is_disjoint(&quiet));
    incident.brake(&loud(), PartBrake::default());
    incident.finish_keys();
}

#[test]
fn no_setting_of_the_group_lifts_the_brake_on_a_key() {
    let incident = Incident::importing(&["t"], "uniform", 1);
    let bench = &incident.bench;
    let former = Values::from([(Brakes::KEYS.to_owned(), "acme=suspended".to_owned())]);
    for (name, value, is_allowed) in [
        ("elastic.mode", "off", false),
        ("elastic.order", "none", false),
        ("elastic.order.by", "header:other", false),
        ("elastic.released", "true", false),
        ("elastic.order", "key", true),
        ("elastic.keepers", "2", true),
    ] {
        let mut settings = former.clone();
        settings.insert(name.to_owned(), value.to_owned());
        let checked = bench
            .coordinator
            .check_brakes(&bench.topics, "g", Some(&former), &settings);
        assert_eq!(checked.is_ok(), is_allowed, "{name}={value}: {checked:?}");
    }
}

#[test]
fn a_deferral_waits_for_the_trial_of_its_ordering_key_and_outlasts_a_later_sign() {
    let mut incident = Incident::new(&["t"], "uniform", &[9_000], &["a", "b", "c"]);
    incident.bench.topics.order_by = "header:account";
    incident.bench.topics.trial_state = Some(TrialState::Awaited);
    let why = incident.defer(Some(1)).unwrap_err().to_string();
    assert!(why.contains("has yet to try the ordering key"), "{why}");
    incident.bench.topics.trial_state = Some(TrialState::Holds);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    for state in [TrialState::Awaited, TrialState::Rejected] {
        incident.bench.topics.trial_state = Some(state);
        incident.wait(2);
        let phase = incident.phase();
        assert_eq!(phase, Some(DeferralPhase::Running));
    }
}
