//! `group defer` from its start to its end. `elastic::layout::problem` has the tests of who gets which slots.

mod account;
mod failing;
mod fixture;
mod keys;
mod lags;
mod limits;
mod own_slots;
mod retrying;
mod rules;

use crate::elastic::Mode;
use crate::group::deferral::{DeferralPhase, NotDeferred};
use crate::group::{Order, Topics};
use crate::ids::Offset;
use fixture::{FIRST, Incident};

impl Incident {
    /// Returns the members that have processed records of the first partition, before its boundary or from it on.
    fn readers(&self, is_new: bool) -> Vec<&'static str> {
        let of_side = |name: &&str| {
            let mut all = self.processed.iter();
            all.any(|(by, tp, at)| {
                by == name && *tp == self.tp(0) && (at.offset() >= FIRST + 3_000) == is_new
            })
        };
        self.members.iter().copied().filter(of_side).collect()
    }

    fn owners(&self, partition: i32) -> Vec<String> {
        let owners = self.view().owners(self.tp(partition));
        owners.into_iter().flatten().cloned().collect()
    }

    fn lags(&mut self) -> (u64, u64) {
        self.count_lags();
        let report = self.report().unwrap();
        (report.backlog(), report.new_records())
    }
}

#[test]
fn keepers_read_the_new_records_while_the_others_drain_the_backlog() {
    let mut incident = Incident::usual();
    let changes = incident.bench.journal.len();
    let planned = incident.plan(Some(1)).unwrap();
    assert_eq!(incident.bench.journal.len(), changes);
    let boundaries = Vec::from_iter(planned.partitions.iter().map(|it| it.boundary));
    assert_eq!(boundaries, [Some(FIRST + 3_000), Some(FIRST + 1_500), None]);
    assert_eq!(
        (planned.backlog(), incident.plan(None).unwrap().keepers),
        (4_500, 2)
    );

    incident.defer(Some(1)).unwrap();
    assert_eq!(incident.phase(), Some(DeferralPhase::Starting));
    incident.wait(2);
    assert_eq!(incident.report().unwrap().members, planned.members);
    incident.run(5, 10);
    let keepers = incident.with_role("keeper");
    assert_eq!(incident.readers(true), keepers);
    assert_eq!(incident.readers(false), incident.with_role("backlog"));
    assert_eq!(incident.owners(2), keepers);
    let (backlog, new) = incident.lags();
    assert!((2_500..3_500).contains(&backlog) && new == 0, "{backlog} {new}");

    incident.finish();
    incident.check_offsets_rise();
    assert_eq!(
        incident.history(),
        [
            "an operator has deferred the backlog, with 1 keeper",
            "the deferral has ended, because the backlog has reached the boundaries"
        ]
    );
    let mut owners = [0, 1, 2].map(|partition| incident.owners(partition)).concat();
    owners.sort();
    owners.dedup();
    assert_eq!(owners.len(), 3);
}

#[test]
fn a_start_is_given_up_if_a_member_does_not_revoke() {
    let mut incident = Incident::usual();
    let before = [0, 1, 2].map(|partition| incident.owners(partition));
    let slow = *incident
        .members
        .iter()
        .find(|name| before[0][0] == **name)
        .unwrap();
    incident.frozen.push(slow);
    incident.defer(Some(1)).unwrap();
    incident.wait(14);
    assert!(incident.report().unwrap().waits_for.unwrap().contains(slow));
    assert!(incident.owners(1).is_empty());
    incident.wait(1);
    let failure = incident.bench.coordinator.deferral_failure("g");
    assert!(matches!(failure, Some(NotDeferred::NotRevoked(_))), "{failure:?}");
    assert_eq!((incident.phase(), incident.owners(1)), (None, before[1].clone()));
    incident.frozen.clear();
    incident.finish();
}

#[test]
fn an_end_that_is_given_up_is_tried_again() {
    let mut incident = Incident::deferring();
    for _ in 0..100 {
        if incident.lags().0 == 0 {
            break;
        }
        incident.bench.pass(1_000);
        incident.work_all();
    }
    incident.round();
    assert_eq!(incident.phase(), Some(DeferralPhase::Ending));
    incident.frozen = vec![incident.with_role("backlog")[0]];
    incident.wait(16);
    // The pause is over, and the helpers are getting their slices.
    assert_eq!(incident.phase(), Some(DeferralPhase::Assigning));
    incident.frozen.clear();
    incident.run(30, 5);
    assert_eq!(
        (incident.phase(), incident.lags().1),
        (Some(DeferralPhase::Running), 0)
    );
    incident.finish();
    assert_eq!(incident.history().len(), 3, "{:?}", incident.history());
}

#[test]
fn a_member_that_may_have_paused_holds_the_end_up() {
    let mut incident = Incident::deferring();
    incident.paused = incident.with_role("keeper");
    incident.run(50, 1);
    assert_eq!(
        (incident.phase(), incident.lags().0),
        (Some(DeferralPhase::Running), 0)
    );
    assert_eq!(incident.history().len(), 1);
    incident.paused.clear();
    incident.finish();
}

#[test]
fn members_come_and_go_and_the_sides_stay_apart() {
    let mut incident = Incident::deferring();
    let keeper = incident.with_role("keeper")[0];
    incident.run(2, 5);
    incident.join("e");
    incident.run(3, 5);
    assert_eq!(
        (incident.with_role("keeper"), incident.with_role("backlog").len()),
        (vec![keeper], 4)
    );
    incident.leave(keeper);
    incident.run(3, 5);
    assert_eq!(
        (
            incident.with_role("keeper").len(),
            incident.with_role("backlog").len()
        ),
        (1, 3)
    );
    assert_eq!(incident.owners(2), incident.with_role("keeper"));
    for name in incident.with_role("backlog") {
        incident.leave(name);
    }
    incident.run(3, 5);
    assert_eq!(incident.with_role("both").len(), 1);
    incident.join("f");
    incident.run(3, 5);
    assert_eq!(
        (incident.with_role("keeper"), incident.with_role("backlog").len()),
        (vec!["f"], 1)
    );
    incident.finish();
    incident.check_offsets_rise();
}

#[test]
fn a_group_without_members_defers_at_once() {
    let mut incident = Incident::new(&["t"], "uniform", &[3_000], &[]);
    incident.defer(None).unwrap();
    assert_eq!(incident.phase(), Some(DeferralPhase::Running));
    incident.join("a");
    incident.join("b");
    incident.wait(3);
    incident.run(3, 5);
    assert_eq!(
        (incident.readers(true), incident.readers(false)),
        (vec!["b"], vec!["a"])
    );
    incident.finish();
}

#[test]
fn the_number_of_keepers_changes_and_a_growing_lag_asks_for_that() {
    let mut incident = Incident::new(&["t"], "uniform", &[9_000], &["a", "b", "c", "d"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.run(5, 40);
    assert!(!incident.report().unwrap().needs_keepers);
    incident.run(35, 90);
    assert!(incident.report().unwrap().needs_keepers);
    incident.defer(Some(3)).unwrap();
    assert_eq!(incident.phase(), Some(DeferralPhase::Assigning));
    incident.run(25, 90);
    assert_eq!(incident.with_role("keeper").len(), 3);
    assert!(!incident.report().unwrap().needs_keepers);
    incident.finish();
}

#[test]
fn after_a_cancel_the_rest_of_each_key_is_in_order() {
    let mut incident = Incident::deferring();
    incident.run(2, 5);
    incident.cancel().unwrap();
    incident.wait(2);
    assert_eq!(incident.phase(), Some(DeferralPhase::Cancelled));
    assert_eq!(incident.with_role("both").len(), 4);
    let since = incident.processed.len();
    incident.run(8, 400);
    incident.finish();
    let mut latest = std::collections::BTreeMap::new();
    for (_, tp, at) in &incident.processed[since..] {
        let key = super::planning::slot_of(at.offset());
        assert!(latest.insert((tp, key), at.offset()) < Some(at.offset()));
    }
    assert_eq!(incident.cancel(), Err(NotDeferred::NotDeferring));
}

#[test]
fn a_release_merges_the_slices_and_repeats_nothing() {
    let mut incident = Incident::deferring();
    incident.run(3, 5);
    incident.bench.topics.elastic.mode = Mode::Off;
    incident.run(3, 5);
    let owners = [0, 1].map(|partition| incident.owners(partition));
    assert!(
        owners[0].len() == 1 && owners[1].len() == 1 && owners[0] != owners[1],
        "{owners:?}"
    );
    incident.finish();
    assert!(incident.view().split_cursors().next().is_none());
    assert!(!incident.bench.coordinator.elastic().ownership.has_layout("g"));
}

#[test]
fn the_deferral_of_a_group_that_is_disabled_ends_and_keeps_the_slice_offsets() {
    let mut incident = Incident::deferring();
    incident.run(3, 5);
    incident.bench.topics.not_enabled = vec![incident.tp(0).0];
    incident.finish();
    incident.check_offsets_rise();
    assert_eq!(incident.owners(0).len(), 1);
    let split = incident.view().split_cursor(incident.tp(0));
    assert!(split.is_some_and(|split| split.deferral().is_none()));
}

#[test]
fn a_suspension_keeps_the_boundaries_and_stops_a_start() {
    let mut incident = Incident::usual();
    incident.defer(Some(1)).unwrap();
    incident.bench.set_suspended(true);
    incident.wait(2);
    assert_eq!(
        incident.bench.coordinator.deferral_failure("g"),
        Some(&NotDeferred::Suspended)
    );
    incident.bench.set_suspended(false);
    incident.wait(1);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.bench.set_suspended(true);
    incident.wait(2);
    assert_eq!(incident.with_role("idle").len(), 4);
    incident.bench.set_suspended(false);
    incident.wait(2);
    incident.run(3, 5);
    assert_eq!(
        (incident.readers(true).len(), incident.readers(false).len()),
        (1, 3)
    );
    incident.finish();
}

#[test]
fn a_start_directly_after_a_suspension_deals_the_slots_that_an_earlier_pause_had_promised() {
    let mut incident = Incident::new(&["t"], "range", &[3_000, 1_500], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.bench.set_suspended(true);
    incident.wait(2);
    incident.bench.set_suspended(false);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    incident.finish();
}

#[test]
fn slots_that_no_member_has_taken_before_a_suspension_are_dealt_again_after_it() {
    let mut incident = Incident::usual();
    incident.defer(Some(1)).unwrap();
    incident.beat();
    incident.round();
    assert!(incident.view().is_split(incident.tp(0)) && incident.owners(0).is_empty());
    incident.bench.set_suspended(true);
    incident.wait(2);
    incident.bench.set_suspended(false);
    incident.wait(2);
    assert_eq!(incident.owners(0).len(), 4);
    incident.finish();
}

#[test]
fn a_group_without_members_keeps_its_boundaries_until_the_next_ones_come() {
    let mut incident = Incident::new(&["t"], "uniform", &[3_000], &["a", "b"]);
    incident.defer(None).unwrap();
    incident.wait(2);
    incident.leave("a");
    incident.leave("b");
    incident.bench.topics.start = FIRST + 3_000;
    incident.wait(4);
    assert!(incident.phase().is_some());
    incident.join("c");
    incident.wait(6);
    assert_eq!(incident.phase(), None);
}

#[test]
fn a_restart_moves_nothing() {
    let mut incident = Incident::new(&["t"], "range", &[3_000, 0, 0], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    let epoch = incident.view().consumer().unwrap().epoch;
    incident.restart();
    incident.run(5, 5);
    assert_eq!(incident.view().consumer().unwrap().epoch, epoch);
    incident.join("d");
    incident.beat();
    let keepers = incident.with_role("keeper");
    assert!(incident.owners(1) == keepers && incident.owners(2) == keepers);
}

#[test]
fn a_group_goes_on_after_a_crash_at_any_change_of_the_start() {
    let mut whole = Incident::new(&["t"], "uniform", &[600, 0], &["a", "b", "c"]);
    let first = whole.bench.journal.len();
    whole.defer(Some(1)).unwrap();
    whole.wait(2);
    for changes in first..=whole.bench.journal.len() {
        let mut incident = Incident::new(&["t"], "uniform", &[600, 0], &["a", "b", "c"]);
        for change in &whole.bench.journal[first..changes] {
            incident.bench.coordinator.apply(change);
            incident.bench.journal.push(change.clone());
        }
        incident.restart();
        incident.finish();
    }
}

#[test]
fn co_partitioned_topics_keep_each_key_with_one_member() {
    let mut incident = Incident::new(&["t", "u"], "range", &[3_000, 0], &["a", "b", "c"]);
    incident.defer(Some(1)).unwrap();
    incident.wait(2);
    for leaver in ["", incident.with_role("keeper")[0]] {
        if !leaver.is_empty() {
            incident.leave(leaver);
        }
        incident.run(3, 5);
        let view = incident.view();
        let both = ["t", "u"].map(|name| incident.bench.topics.id(name));
        let deferrals = both.map(|id| view.split_cursor((id, 0)).unwrap().deferral().unwrap());
        assert!(deferrals[0].freed() == deferrals[1].freed());
        for name in &incident.members {
            let slots = both.map(|id| view.held_chain((id, 0), name).unwrap().1.slots());
            assert!(slots[0] == slots[1]);
        }
        assert_eq!(view.owners((both[0], 1)), view.owners((both[1], 1)));
        assert_eq!(incident.owners(1), incident.with_role("keeper"));
    }
    incident.finish();
}

#[test]
fn a_topic_that_appears_during_the_start_gets_a_boundary_with_its_sibling() {
    let mut incident = Incident::new(&["t", "u"], "range", &[3_000], &["a", "b"]);
    incident.bench.topics.delete("u");
    incident.bench.topics_changed();
    incident.wait(1);
    incident.defer(Some(1)).unwrap();
    incident.bench.topics.create("u", 1);
    incident.bench.topics_changed();
    incident.wait(4);
    let report = incident.report().unwrap();
    assert_eq!(report.phase, DeferralPhase::Running);
    assert!(report.partitions.len() == 2 && report.partitions.iter().all(|it| it.boundary.is_some()));
    assert_eq!(incident.with_role("keeper").len(), 1);
}

#[test]
fn a_new_partition_goes_to_a_keeper_and_the_planner_decides_nothing() {
    let mut incident = Incident::deferring();
    incident.bench.topics.grow("t", 5);
    incident.bench.topics_changed();
    incident.wait(3);
    let keepers = incident.with_role("keeper");
    assert!(incident.owners(3) == keepers && incident.owners(4) == keepers);
    let order = (Order::Merge(incident.tp(0)), false);
    let bench = &mut incident.bench;
    let counts = super::planning::Uncounted;
    let (ordered, _) = bench
        .coordinator
        .order(bench.now, &bench.topics, "g", &counts, order);
    assert_eq!(ordered.unwrap().decisions, []);
}

#[test]
fn retention_of_the_backlog_ends_the_deferral() {
    let mut incident = Incident::new(&["t"], "uniform", &[3_000], &["a", "b"]);
    incident.defer(None).unwrap();
    incident.wait(2);
    let tp = incident.tp(0);
    incident.bench.topics.start = incident.bench.topics.log_end(tp.0, tp.1);
    incident.wait(4);
    assert_eq!(incident.phase(), None);
    assert_eq!(incident.bench.committed("t", 0), FIRST + 3_000);
}

#[test]
fn each_obstacle_is_named_and_takes_the_keepers_of_a_running_deferral() {
    type Obstacle = fn(&mut Incident);
    let table: [(Obstacle, &str); 6] = [
        (
            |it| it.bench.topics.not_enabled = vec![it.bench.topics.id("t")],
            "not enabled",
        ),
        (
            |it| it.bench.topics.compacted = vec![it.tp(0).0],
            "\"t\" is compacted",
        ),
        (|it| it.bench.topics.read_queues = Some(3), "queue mode"),
        (|it| it.bench.topics.connector = Some("S3Sink"), "Connect sink"),
        (|it| it.bench.topics.elastic.mode = Mode::Off, "elastic.mode"),
        (Incident::mark_transactional, "in transactions"),
    ];
    for (arise, words) in table {
        let mut incident = Incident::usual();
        arise(&mut incident);
        let text = incident.defer(None).unwrap_err().to_string();
        assert!(text.contains(words), "{text}");
        assert_eq!(incident.phase(), None);

        let mut incident = Incident::deferring();
        arise(&mut incident);
        incident.wait(3);
        assert!(
            matches!(incident.phase(), None | Some(DeferralPhase::Cancelled)),
            "{words}"
        );
        assert!(!incident.owners(0).is_empty(), "{words}");
    }
}

#[test]
fn a_request_needs_lag_and_a_member_for_the_backlog() {
    let code = |backlog: Offset, keepers| {
        let mut incident = Incident::new(&["t"], "uniform", &[backlog], &["a", "b"]);
        incident.defer(Some(keepers)).map_err(|why| why.code())
    };
    assert_eq!(
        [code(499, 1), code(500, 2), code(500, 1)],
        [Err("no-lag"), Err("too-many-keepers"), Ok(())]
    );
}
