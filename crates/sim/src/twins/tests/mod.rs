mod contention;
mod failing;
mod keepers;
mod long_runs;
mod members;
mod rate_limit;
mod retention;
mod standing;
mod timeouts;
mod viewers;

use super::application::{Arrivals, Incident, Keys, Library, Protocol, Scaling, Slowdown, Stream};
use super::history::{History, Processing};
use super::input::Record;
use super::oracles::{Drift, Figures, HelpRule, Ideal, Oracle, PartitionWait};
use super::time::micros;
use super::*;

/// Returns four members that get 30 s of work on one partition, and whose slices merge after 5 s.
fn small_backlog() -> Application {
    let stream = Stream {
        from_s: 0.0,
        arrivals: Arrivals::Burst(300),
        keys: Keys::Uniform(2_000),
        partitions: 1,
        record_s: 0.1,
    };
    Application {
        merge_delay_s: Some(5.0),
        ..cases::group(1, 4, 1, vec![stream])
    }
}

fn history_of(application: &Application, twin: Twin) -> History {
    let records = input::records(application);
    run::run(application, &records, twin, false).unwrap().0
}

/// Returns twins in which no record waits and nothing is split.
fn healthy() -> Comparison {
    let figures = Figures {
        drains_s: vec![1.0],
        p99_wait_s: 1.0,
        longest_wait_s: 2.0,
        ..Figures::default()
    };
    Comparison {
        off: figures.clone(),
        elastic: figures,
        ideals: vec![Ideal {
            length_s: 0.0,
            drained_s: 1.0,
            keepers_cost_s: 0.0,
        }],
        batch_time_s: 0.0,
        handover_s: 7.0,
        step_s: 0.0,
        help_rule: HelpRule::NoAllowance,
        most_delayed: None,
        settling: None,
        drift: Drift::Unmeasured,
        races_retention: false,
        standing: None,
        failing: None,
        apart: Vec::new(),
    }
}

/// Returns twins with a backlog of 400 s that ideally takes 100 s, and takes the elastic twin `drain_s`.
fn backlog(drain_s: f64) -> Comparison {
    let mut twins = healthy();
    twins.ideals[0].drained_s = 100.0;
    twins.off.drains_s = vec![400.0];
    twins.off.longest_wait_s = 400.0;
    twins.elastic.drains_s = vec![drain_s];
    twins.elastic.revocations = 3;
    twins.elastic.merge_deadline_s = 800.0;
    twins.elastic.shared_until_s = Some(790.0);
    twins.elastic.last_revocation_s = Some(790.0);
    twins
}

fn violated(twins: &Comparison) -> Vec<Oracle> {
    let verdicts = twins.verdicts().into_iter();
    let violations = verdicts.filter(|verdict| verdict.violation.is_some());
    violations.map(|verdict| verdict.oracle).collect()
}

fn violated_after(mut twins: Comparison, change: impl FnOnce(&mut Comparison)) -> Vec<Oracle> {
    change(&mut twins);
    violated(&twins)
}

fn passes(sets: &[(usize, &Comparison)]) -> bool {
    let mut summary = Summary::default();
    for &(seeds, twins) in sets {
        (0..seeds).for_each(|_| summary.add("1", twins, &[]));
    }
    summary.passes()
}

#[test]
fn a_healthy_group_gets_no_revocation_repeat_or_slice_that_its_twin_lacks() {
    assert_eq!(violated(&healthy()), []);
    let untouched = [Oracle::Untouched];
    assert_eq!(violated_after(healthy(), |it| it.elastic.repeats = 1), untouched);
    assert_eq!(
        violated_after(healthy(), |it| it.elastic.first_slice_s = Some(3.0)),
        untouched
    );
    let mut revoked = healthy();
    revoked.elastic.revocations = 1;
    assert_eq!(violated(&revoked), untouched);
    assert_eq!(violated_after(revoked.clone(), |it| it.off.revocations = 1), []);
    revoked.off.longest_wait_s = 10.5;
    assert_eq!(violated(&revoked), []);
    assert_eq!(violated_after(revoked, |it| it.batch_time_s = 1.0), untouched);
}

#[test]
fn a_healthy_partition_may_wait_one_handover_and_three_seconds_longer() {
    let violated_by = |elastic_s| {
        violated_after(backlog(110.0), |it| {
            it.most_delayed = Some(PartitionWait {
                partition: 1,
                off_s: 0.5,
                elastic_s,
                arrival_s: 0.0,
            });
        })
    };
    assert_eq!(violated_by(10.5), []);
    assert_eq!(violated_by(10.6), [Oracle::OthersFlow]);
}

#[test]
fn a_backlog_may_last_twice_as_long_and_ten_minutes_more_in_any_application() {
    for (elastic_s, expected) in [(1_400.0, &[][..]), (1_401.0, &[Oracle::NoHarmLasts])] {
        let violated = violated_after(healthy(), |it| {
            it.off.backlogs_s = vec![400.0];
            it.elastic.backlogs_s = vec![elastic_s];
        });
        assert_eq!(violated, expected);
    }
}

#[test]
fn drain_and_wait_may_be_a_tenth_and_one_handover_longer() {
    let slower = [Oracle::NeverSlower];
    assert_eq!(
        violated_after(healthy(), |it| it.elastic.drains_s = vec![8.05]),
        []
    );
    assert_eq!(
        violated_after(healthy(), |it| it.elastic.drains_s = vec![8.15]),
        slower
    );
    assert_eq!(violated_after(healthy(), |it| it.elastic.p99_wait_s = 8.05), []);
    assert_eq!(
        violated_after(healthy(), |it| it.elastic.p99_wait_s = 8.15),
        slower
    );
}

#[test]
fn help_is_owed_for_a_long_incident_beside_spare_capacity() {
    assert_eq!(backlog(125.0).efficiency(), Some(0.8));
    assert_eq!(violated(&backlog(133.0)), []);
    assert_eq!(violated(&backlog(134.0)), [Oracle::Help]);
    assert_eq!(
        violated_after(backlog(134.0), |it| it.ideals[0].drained_s = 59.0),
        []
    );
    assert_eq!(
        violated_after(backlog(134.0), |it| it.off.drains_s = vec![130.0]),
        []
    );
}

#[test]
fn slices_must_merge_by_the_deadline_and_stay_merged() {
    assert_eq!(violated(&backlog(100.0)), []);
    let is_shared = |it: &mut Comparison| it.elastic.shared_until_s = Some(801.0);
    assert_eq!(violated_after(backlog(100.0), is_shared), [Oracle::Ends]);
    let is_revoked = |it: &mut Comparison| it.elastic.last_revocation_s = Some(801.0);
    assert_eq!(violated_after(backlog(100.0), is_revoked), [Oracle::Ends]);
}

#[test]
fn a_record_that_is_lost_repeated_or_begun_before_its_predecessor_ends_is_noticed() {
    let records = [None, Some(0), Some(1), None].map(|previous| Record {
        arrival: 0,
        partition: 0,
        key: 0,
        cost: 10,
        previous,
    });
    let mut history = History::new(records.len(), 1);
    for (id, began) in [(0, 0), (1, 10), (2, 19), (1, 30)] {
        let ended = began + 10;
        history.note_processing(id, &records, Processing { began, ended });
    }
    assert_eq!(history.out_of_order, [2]);
    let mut twins = healthy();
    twins.elastic = Figures::of(&small_backlog(), &records, &history);
    assert_eq!(
        violated(&twins),
        [Oracle::Untouched, Oracle::NoLoss, Oracle::KeyOrder]
    );
}

#[test]
fn a_set_passes_by_the_thresholds_of_its_oracles() {
    let mut revoked = healthy();
    revoked.elastic.revocations = 1;
    assert!(passes(&[(99, &healthy()), (1, &revoked)]));
    assert!(!passes(&[(98, &healthy()), (2, &revoked)]));
    assert!(passes(&[(95, &backlog(110.0)), (5, &backlog(200.0))]));
    assert!(!passes(&[(94, &backlog(110.0)), (6, &backlog(200.0))]));
    assert!(!passes(&[(100, &backlog(112.0))]), "the median is below 0.9");
    let mut lost = healthy();
    lost.elastic.unprocessed = 1;
    assert!(!passes(&[(999, &healthy()), (1, &lost)]));
}

#[test]
fn only_the_off_twin_may_never_end_and_only_if_its_batches_time_out() {
    let mut stuck = healthy();
    stuck.off.unprocessed = 1;
    assert!(!passes(&[(1, &stuck)]));
    stuck.off.has_overlong_batches = true;
    assert!(passes(&[(1, &stuck)]));
    stuck.elastic.unprocessed = 1;
    stuck.elastic.has_overlong_batches = true;
    assert!(!passes(&[(1, &stuck)]));
}

#[test]
fn a_kind_that_is_counted_apart_fails_no_set_but_still_counts_as_harm() {
    let mut slower = healthy();
    slower.elastic.p99_wait_s = 60.0;
    assert!(!passes(&[(1, &slower)]));
    slower.apart.push((Oracle::NeverSlower, "busy group"));
    let mut summary = Summary::default();
    summary.add("1", &slower, &[]);
    assert!(summary.passes() && !summary.is_harmless());
    assert!(summary.to_string().contains("busy group"), "{summary}");
}

#[test]
fn the_ideal_is_bound_by_the_members_the_database_and_the_hottest_key() {
    let ideal_after = |change: &dyn Fn(&mut Application)| {
        let mut application = small_backlog();
        change(&mut application);
        let incident = Incident {
            from_s: 0.0,
            to_s: 0.0,
        };
        micros(ideal::ideal_s(
            &application,
            &input::records(&application),
            incident,
        ))
    };
    assert_eq!(ideal_after(&|_| {}), micros(7.5));
    assert_eq!(ideal_after(&|it| it.cost.connections = Some(2)), micros(15.0));
    assert_eq!(
        ideal_after(&|it| it.streams[0].keys = Keys::Runs(200)),
        micros(20.0)
    );
    assert_eq!(
        ideal_after(&|it| it.scaling = Scaling::Joins { early: 1, at_s: 10.0 }),
        micros(15.0)
    );
    let later = Stream {
        from_s: 5.0,
        ..small_backlog().streams[0]
    };
    assert_eq!(ideal_after(&|it| it.streams.push(later)), micros(15.0));
    let slowdown = Slowdown {
        member: None,
        from_s: 0.0,
        to_s: 5.0,
        factor: 2.0,
    };
    assert_eq!(ideal_after(&|it| it.slowdowns = vec![slowdown]), micros(10.0));
}

#[test]
fn a_seed_gives_the_same_application_records_and_run() {
    assert_eq!(draw::application(7), draw::application(7));
    assert_ne!(draw::application(7).streams, draw::application(8).streams);
    let application = small_backlog();
    let records = input::records(&application);
    assert_eq!(records, input::records(&application));
    let traced = || run::run(&application, &records, Twin::Elastic, true).unwrap();
    let (history, trace) = traced();
    assert!(history.first_slice.is_some());
    assert_eq!(history, history_of(&application, Twin::Elastic));
    assert_eq!(trace, traced().1);
}

#[test]
fn both_twins_process_the_same_records_at_the_same_cost() {
    let mut application = small_backlog();
    application.cost.varies = true;
    let costs = Vec::from_iter(input::records(&application).iter().map(|record| record.cost));
    for twin in [Twin::Off, Twin::Elastic] {
        let history = history_of(&application, twin);
        let spent = Vec::from_iter(history.processed.iter().flatten().map(|it| it.ended - it.began));
        assert_eq!(spent, costs, "{twin:?}");
        assert_eq!(history.shared_until().is_some(), twin == Twin::Elastic);
    }
}

#[test]
fn with_the_mode_off_each_client_works_without_a_pause_or_a_rebalance() {
    for library in [Library::Java4, Library::Librdkafka] {
        for protocol in [
            Protocol::Eager("roundrobin"),
            Protocol::Cooperative,
            Protocol::Consumer("range"),
        ] {
            let application = Application {
                library,
                protocol,
                ..small_backlog()
            };
            let history = history_of(&application, Twin::Off);
            assert_eq!(history.drained(300), micros(30.001), "{application}");
            assert!(history.revocations.is_empty(), "{application}");
        }
    }
}

#[test]
fn a_librdkafka_member_acknowledges_a_repeated_assignment_once() {
    let application = Application {
        protocol: Protocol::Consumer("uniform"),
        ..small_backlog()
    };
    let history = history_of(&application, Twin::Elastic);
    assert!(history.first_slice.is_some());
    assert_eq!((history.unprocessed, history.repeats), (0, 0));
}

#[test]
fn an_unknown_case_is_rejected_with_the_known_names() {
    let error = select(Some("sink")).err().unwrap().to_string();
    assert!(
        error.contains("\"sink\"") && error.contains("sink_backlog"),
        "{error}"
    );
}

#[test]
fn help_allows_for_one_step_and_one_handover() {
    let allowed = |drain_s| Comparison {
        help_rule: HelpRule::Usual,
        step_s: 43.0,
        ..backlog(drain_s)
    };
    assert_eq!(allowed(200.0).efficiency_with(0.0), Some(0.5));
    assert_eq!(violated(&allowed(200.0)), []);
    assert_eq!(violated(&allowed(201.0)), [Oracle::Help]);
    let mut short = allowed(201.0);
    short.ideals[0].drained_s = 30.0;
    assert_eq!(violated(&short), []);
    assert_eq!(
        violated_after(short, |it| it.help_rule = HelpRule::AnyLength),
        [Oracle::Help]
    );
    let mut application = small_backlog();
    assert_eq!(application.step_s(0.1), 5.0, "librdkafka's commit interval");
    application.library = Library::Java4;
    assert_eq!(application.step_s(0.1), 0.1);
}

#[test]
fn a_known_failure_must_happen_and_excuses_no_other() {
    let passes = |twins: &Comparison| {
        let mut summary = Summary::default();
        summary.add_known("case", twins, &[Oracle::Help]);
        summary.add("case 1", twins, &[Oracle::Help]);
        summary.passes()
    };
    assert!(passes(&backlog(200.0)));
    assert!(!passes(&backlog(100.0)), "the oracle is met");
    assert!(!passes(&healthy()), "the oracle does not apply");
    assert!(!passes(&backlog(500.0)), "the elastic twin is slower too");
}

#[test]
fn a_setting_reaches_the_elastic_group_or_both_brokers() {
    let mut application = small_backlog();
    for text in [
        "elastic.merge.delay.ms=9000",
        "elastic.mode=off",
        "group.initial.rebalance.delay.ms=3000",
    ] {
        text.parse::<Setting>().unwrap().apply(&mut application);
    }
    assert_eq!(application.merge_delay_s(), 9.0);
    assert_eq!(history_of(&application, Twin::Elastic).first_slice, None);
    Setting::new("elastic.mode", "slices").apply(&mut application);
    let off = Overrides::of(&application, Twin::Off);
    assert_eq!(off.group["elastic.mode"], "off");
    assert_eq!(off.broker["group.initial.rebalance.delay.ms"], "3000");
}

#[test]
fn a_bad_setting_is_rejected_before_any_run() {
    let error = "elastic.mode".parse::<Setting>().unwrap_err();
    assert!(error.to_string().contains("KEY=VALUE"), "{error}");
    for key in ["elastic.mood", "elastic.mode", "elastic.interval.ms"] {
        let options = Options {
            seeds: 1..2,
            case: None,
            has_default_seeds: false,
            draws: Draws::Full,
            settings: &[Setting::new(key, "soon")],
            is_harm_only: false,
            is_traced: false,
            failures: None,
            jobs: 1,
        };
        let error = run(&mut Vec::new(), &options).unwrap_err();
        assert!(format!("{error:#}").contains(key), "{error:#}");
    }
}
