//! When a deferral breaks the order of a key, what ends it, and what its keepers get.

use std::collections::BTreeMap;

use super::super::planning::slot_of;
use super::fixture::{FIRST, Incident};
use crate::elastic::{Entry, Mode};
use crate::group::deferral::DeferralPhase;
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Topics, Uncounted};
use crate::ids::Offset;
use crate::ordering::{Barrier, BarrierCause};

impl Incident {
    /// Checks that the records from this number on were processed in the order of their keys.
    fn check_order_since(&self, since: usize) {
        let mut latest = BTreeMap::new();
        for (_, tp, at) in &self.processed[since..] {
            let before = latest.insert((tp, slot_of(at.offset())), at.offset());
            assert!(before < Some(at.offset()), "{tp:?}: {before:?} has passed {at:?}");
        }
    }

    fn second(&self) -> TopicPartition {
        (self.bench.topics.id("u"), 0)
    }

    fn waits_for(&self) -> String {
        self.report().unwrap().waits_for.unwrap_or_default()
    }

    /// Returns a group that defers a backlog in `t`, and a longer one in `u`.
    fn with_two_topics() -> Self {
        let mut incident = Self::new(&["t", "u"], "uniform", &[600], &["a", "b", "c"]);
        let second = incident.second();
        incident.bench.topics.ends.insert(second, FIRST + 9_000);
        incident.defer(Some(1)).unwrap();
        incident.wait(2);
        incident.run(2, 5);
        incident
    }

    /// Has the members of the backlog commit all of it, without a planning round.
    fn drain(&mut self) {
        for name in self.with_role("backlog").repeat(2) {
            self.work(name, 9_000);
        }
    }
}

#[test]
fn after_a_cancel_new_records_wait_for_a_member_that_is_slow_to_revoke_their_backlog() {
    let mut incident = Incident::new(&["t"], "uniform", &[9_000], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.run(2, 5);
    incident.frozen = vec![incident.with_role("backlog")[0]];
    incident.cancel().unwrap();
    incident.wait(1);
    let since = incident.processed.len();
    for _ in 0..35 {
        incident.run(1, 200);
        for name in incident.awake() {
            incident.work(name, 9_000);
        }
    }
    assert!(incident.processed.len() > since);
    incident.frozen.clear();
    incident.run(60, 0);
    incident.check_order_since(since);
}

#[test]
fn a_topic_that_was_dropped_during_a_deferral_is_read_in_order_after_its_end() {
    // It is dropped while the other topic has a backlog, or after that.
    for drops_first in [true, false] {
        let mut incident = Incident::with_two_topics();
        if !drops_first {
            incident.run(10, 0);
        }
        incident.subscribe(&["t"]);
        incident.run(30, 5);
        assert_eq!(incident.phase(), None);
        let since = incident.processed.len();
        incident.subscribe(&["t", "u"]);
        incident.run(5, 200);
        assert_eq!(incident.phase(), Some(DeferralPhase::Cancelled));
        incident.finish();
        incident.check_order_since(since);
    }
}

#[test]
fn a_deferral_whose_only_topic_is_dropped_does_not_return() {
    let mut incident = Incident::new(&["t", "u"], "uniform", &[0], &["a", "b"]);
    let second = incident.second();
    incident.bench.topics.ends.insert(second, FIRST + 3_000);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.subscribe(&["t"]);
    incident.wait(3);
    assert_eq!(incident.phase(), None);
    incident.subscribe(&["t", "u"]);
    incident.wait(3);
    assert_eq!(incident.phase(), Some(DeferralPhase::Cancelled));
}

#[test]
fn a_backlog_that_is_delivered_and_not_committed_keeps_the_keepers_and_is_revoked_once() {
    let mut incident = Incident::new(&["t"], "uniform", &[600], &["a", "b"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    let member = incident.with_role("backlog")[0];
    let chain = |it: &Incident| it.view().held_chain(it.tp(0), member).unwrap().0;
    incident.work(member, 595);
    incident.uncommitting = vec![member];
    let mut chains = vec![chain(&incident)];
    for _ in 0..20 {
        incident.drain();
        incident.wait(15);
        assert_eq!(incident.phase(), Some(DeferralPhase::Running));
        chains.push(chain(&incident));
    }
    chains.dedup();
    assert_eq!(chains.len(), 2);
    assert!(
        incident.waits_for().contains("has not committed"),
        "{}",
        incident.waits_for()
    );
    assert_eq!(incident.with_role("keeper").len(), 1);
}

#[test]
fn the_end_needs_no_round_in_which_all_members_consume() {
    let mut incident = Incident::new(&["t"], "uniform", &[600], &["a", "b", "c", "d"]);
    incident.defer(Some(2)).unwrap();
    incident.wait(2);
    // The fixture does not report its fetches to the watchdog.
    incident.bench.topics.elastic.watchdog_fetch_ms = 600_000;
    let keepers = incident.with_role("keeper");
    incident.paused = keepers.clone();
    incident.run(3, 400);
    incident.drain();
    // The keepers take turns, with seconds between them in which neither shows a sign.
    for keeper in keepers.repeat(3) {
        incident.paused = keepers.iter().copied().filter(|it| *it != keeper).collect();
        incident.run(1, 400);
        incident.paused = keepers.clone();
        incident.wait(3);
    }
    assert_eq!(incident.phase(), None, "{:?}", incident.report());
}

#[test]
fn while_the_end_waits_for_a_member_that_is_named_the_others_help() {
    let mut incident = Incident::new(&["t"], "uniform", &[600], &["a", "b", "c", "d"]);
    incident.defer(Some(2)).unwrap();
    incident.wait(2);
    let paused = incident.with_role("keeper")[0];
    incident.paused = vec![paused];
    incident.run(30, 20);
    assert_eq!(incident.phase(), Some(DeferralPhase::Running));
    assert!(
        incident.waits_for().starts_with(&format!("member {paused} ")),
        "{}",
        incident.waits_for()
    );
    assert_eq!(incident.with_role("both").len(), 2);
    incident.paused.clear();
    incident.finish();
}

#[test]
fn a_burst_without_a_boundary_leaves_the_keeper_until_a_repeated_command_gives_it_one() {
    let mut incident = Incident::new(&["t"], "uniform", &[9_000, 0], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    let burst = incident.tp(1);
    assert_eq!(incident.owners(1), incident.with_role("keeper"));
    incident.bench.topics.ends.insert(burst, FIRST + 2_000);
    incident.wait(3);
    assert!(
        incident
            .with_role("backlog")
            .contains(&incident.owners(1)[0].as_str())
    );

    let planned = incident.plan(None).unwrap();
    incident.defer(None).unwrap();
    incident.wait(2);
    for report in [planned, incident.report().unwrap()] {
        let boundaries = Vec::from_iter(report.partitions.iter().map(|it| it.boundary));
        assert_eq!(boundaries, [Some(FIRST + 9_000), Some(FIRST + 2_000)]);
        assert_eq!(report.keepers, 1);
    }
    assert_eq!(incident.owners(1).len(), 3);
    incident.finish();
    incident.check_offsets_rise();
}

#[test]
fn a_repeated_command_that_fails_leaves_the_deferral_as_it_was() {
    let mut incident = Incident::deferring();
    let keepers = incident.with_role("keeper");
    let burst = incident.tp(2);
    incident.bench.topics.ends.insert(burst, FIRST + 2_000);
    incident.frozen = vec![incident.with_role("backlog")[0]];
    incident.defer(Some(2)).unwrap();
    incident.wait(16);
    assert!(incident.bench.coordinator.deferral_failure("g").is_some());
    incident.frozen.clear();
    incident.wait(3);
    assert_eq!(incident.with_role("keeper"), keepers);
    incident.finish();
}

#[test]
fn a_topic_that_becomes_co_partitioned_joins_the_deferral_at_its_committed_offset() {
    let mut incident = Incident::new(&["t"], "range", &[9_000], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.bench.topics.create("u", 1);
    incident.bench.topics_changed();
    let second = incident.second();
    incident.bench.topics.ends.insert(second, FIRST + 30);
    incident.subscribe(&["t", "u"]);
    incident.wait(3);
    // Without a commit it can get no boundary, so one member has both topics.
    assert!(incident.with_role("keeper").is_empty());
    let owner = incident.view().owners(second).unwrap().first().unwrap().clone();
    let epoch = incident.view().member(&owner).unwrap().current.epoch;
    assert!(incident.bench.commit(&owner, epoch, "u", 0, FIRST).is_ok());
    incident.run(8, 5);
    assert_eq!(incident.phase(), Some(DeferralPhase::Running));
    assert_eq!(incident.with_role("keeper").len(), 1);
    assert_eq!(incident.with_role("backlog").len(), 2);
    let report = incident.report().unwrap();
    let joined = report.partitions.iter().find(|it| it.key == second).unwrap();
    assert!(joined.boundary.is_some() && joined.backlog == 0, "{joined:?}");
    assert!(report.new_records() <= 10, "{report:?}");
}

/// Returns a group whose members are revoking for the boundary of an empty topic, which has then got so many records.
fn with_records_during_the_pause(records: Offset) -> Incident {
    let mut incident = Incident::new(&["t"], "range", &[9_000], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.bench.topics.create("u", 1);
    incident.bench.topics_changed();
    let second = incident.second();
    incident.subscribe(&["t", "u"]);
    let is_paused = (0..10).any(|_| {
        incident.bench.pass(1_000);
        incident.beat();
        incident.round();
        incident
            .bench
            .coordinator
            .elastic()
            .deferrals
            .switchover("g")
            .is_some()
    });
    assert!(is_paused, "{:?}", incident.history());
    incident.bench.topics.ends.insert(second, records);
    incident.wait(3);
    incident
}

#[test]
fn the_first_records_of_a_new_topic_do_not_spoil_the_pause_for_its_boundary() {
    let incident = with_records_during_the_pause(30);
    assert_eq!(incident.with_role("keeper").len(), 1, "{:?}", incident.history());
}

#[test]
fn the_keepers_return_soon_if_a_sibling_has_lagged_during_its_pause() {
    let mut incident = with_records_during_the_pause(600);
    assert!(incident.with_role("keeper").is_empty());
    let owner = incident
        .view()
        .owners(incident.second())
        .unwrap()
        .first()
        .unwrap()
        .clone();
    let epoch = incident.view().member(&owner).unwrap().current.epoch;
    assert!(incident.bench.commit(&owner, epoch, "u", 0, 590).is_ok());
    incident.run(8, 5);
    assert_eq!(incident.with_role("keeper").len(), 1, "{:?}", incident.history());
}

#[test]
fn a_release_keeps_the_split_of_a_dropped_topic_that_would_repeat_committed_records() {
    let mut incident = Incident::with_two_topics();
    let second = incident.second();
    incident.subscribe(&["t"]);
    incident.bench.topics.elastic.mode = Mode::Off;
    for _ in 0..30 {
        incident.run(1, 2);
        let bench = &mut incident.bench;
        let effects = bench.coordinator.release_dropped(bench.now, &bench.topics, "g");
        bench.take(effects);
    }
    assert!(!incident.view().is_split(incident.tp(0)));
    assert!(incident.view().is_split(second));
    assert!(incident.bench.coordinator.repeated_by_kafka("g", second) > 0);
}

#[test]
fn a_release_ends_the_level_split_of_a_dropped_topic_when_all_others_have_merged() {
    let mut incident = Incident::new(&["t", "u"], "uniform", &[600], &["a", "b", "c"]);
    let second = incident.second();
    incident.bench.topics.ends.insert(second, FIRST + 9_000);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.subscribe(&["t"]);
    incident.bench.topics.elastic.mode = Mode::Off;
    incident.wait(1);
    let lowest = incident.bench.coordinator.resume_offset("g", second);
    assert!(lowest < Some(incident.bench.topics.log_end(second.0, second.1)));
    for _ in 0..30 {
        let is_merging = incident.view().is_split(incident.tp(0));
        let bench = &mut incident.bench;
        let effects = bench.coordinator.release_dropped(bench.now, &bench.topics, "g");
        bench.take(effects);
        assert_eq!(incident.view().is_split(second), is_merging);
        incident.run(1, 2);
    }
    assert!(!incident.bench.coordinator.has_own_state("g"));
    assert_eq!(incident.bench.coordinator.resume_offset("g", second), lowest);
}

#[test]
fn a_rejection_has_the_lag_of_visible_topics_only() {
    let mut incident = Incident::new(&["t", "u"], "uniform", &[70], &["a", "b"]);
    let second = incident.second();
    incident.bench.topics.ends.insert(second, FIRST + 444);
    let why = incident.defer(None).unwrap_err();
    assert!(why.to_string().contains("the largest is 444"));
    let restricted = why.restricted(|topic| topic != second.0).to_string();
    assert!(restricted.contains("the largest is 70"), "{restricted}");
}

#[test]
fn a_change_of_keepers_and_a_cancel_are_in_the_decision_log() {
    let mut incident = Incident::new(&["t"], "uniform", &[9_000], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    let moves = |it: &Incident| {
        let entries = it.bench.coordinator.decisions_of("g");
        let sentences = entries.filter_map(|(_, entry, _)| match entry {
            Entry::Decided(decision) => Some(decision.sentence()),
            Entry::Refused { .. } => None,
        });
        sentences
            .filter(|text| text.starts_with("moved") && text.ends_with("for the layout of the deferral"))
            .count()
    };
    assert_eq!(moves(&incident), 0);
    incident.defer(Some(2)).unwrap();
    incident.wait(2);
    // The new keeper gives its backlog up, and gets half of the new records.
    assert_eq!(moves(&incident), 2);
    incident.cancel().unwrap();
    incident.wait(2);
    incident.restart();
    assert!(moves(&incident) > 2);
}

#[test]
fn commits_that_stand_at_the_last_record_for_a_minute_cancel() {
    let mut incident = Incident::new(&["t"], "uniform", &[600], &["a", "b"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    let member = incident.with_role("backlog")[0];
    incident.work(member, 599);
    incident.uncommitting = vec![member];
    incident.drain();
    incident.wait(50);
    assert_eq!(incident.phase(), Some(DeferralPhase::Running));
    incident.wait(15);
    assert_eq!(incident.phase(), Some(DeferralPhase::Cancelled));
}

#[test]
fn a_partition_stays_with_one_member_until_that_has_fetched_its_slice() {
    let mut incident = Incident::deferring();
    let tp = incident.tp(0);
    incident.await_reader(tp);
    let topics = incident.bench.topics.clone();
    let is_kept_whole = |incident: &mut Incident| {
        let mut step = Step::new(incident.bench.now, &topics);
        let snapshot = incident.bench.coordinator.snapshot(&mut step, "g", &Uncounted);
        incident.bench.take(step.effects);
        snapshot.unwrap().limit(tp).unwrap().needs_one_member()
    };
    assert!(is_kept_whole(&mut incident));
    incident.paused = incident.members.iter().copied().collect();
    incident.wait(3);
    assert!(is_kept_whole(&mut incident) && incident.owners(0).len() == 1);

    // A Fetch is enough, since a partition may have no records.
    incident.paused.clear();
    incident.wait(1);
    assert!(!is_kept_whole(&mut incident));
    incident.run(5, 5);
    assert!(incident.owners(0).len() > 1);
}

#[test]
fn the_layout_does_not_undo_a_merge_at_a_barrier_when_it_changes_the_receiver() {
    let mut incident = Incident::new(&["t"], "uniform", &[3_000, 3_000], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.cancel().unwrap();
    incident.wait(60);
    incident.barrier = Some(Barrier {
        offsets: 200..210,
        cause: BarrierCause::Unopened,
    });
    (0..10).for_each(|_| incident.work_all());
    let sharers = |incident: &Incident| {
        [0, 1].map(|partition| incident.view().sharers(incident.tp(partition)).unwrap().len())
    };
    assert_eq!(sharers(&incident), [3, 3]);
    // Both partitions merge at this member, so the layout gives one of them to another.
    incident.frozen = vec!["c"];
    incident.wait(5);
    assert_eq!(sharers(&incident), [2, 1]);
    incident.frozen.clear();
    incident.wait(2);
    assert_eq!(sharers(&incident), [1, 1]);
    incident.work_all();
    for tp in [incident.tp(0), incident.tp(1)] {
        let mut processed = incident.processed.iter();
        assert!(processed.any(|(_, of, at)| *of == tp && at.offset() >= 200));
    }
}
