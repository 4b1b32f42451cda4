//! Failing keys: one fixed application with each way of going back, and the planted faults.

use super::*;
use crate::twins::application::Commit;
use crate::twins::failing::{Backoff, Failures, GiveUp, Rewind, Spell};

const KEY: u32 = 1_000_000;

/// Returns three members on one partition, whose key fails from 10 to 70 s.
fn one_key(library: Library, rewind: Rewind) -> Application {
    let others = cases::steady(1, 80.0, 5.0, 0.04);
    let failing = Stream {
        keys: Keys::One(KEY),
        ..cases::steady(1, 80.0, 0.5, 0.04)
    };
    let failures = Failures {
        spells: vec![Spell {
            key: Some(KEY),
            from_s: 10.0,
            to_s: 70.0,
        }],
        rewind,
        backoff: Backoff {
            first_s: 0.5,
            longest_s: 0.5,
        },
        seeks_first: false,
        give_up: GiveUp::Never,
        has_ordering_key: false,
    };
    let takes_one = library == Library::Librdkafka && rewind != Rewind::Batch;
    Application {
        library,
        poll_records_max: if takes_one { 1 } else { 500 },
        merge_delay_s: Some(60.0),
        incidents: vec![Incident {
            from_s: 10.0,
            to_s: 70.0,
        }],
        failures: Some(failures),
        ..cases::group(1, 3, 1, vec![others, failing])
    }
}

fn verdicts_of(application: &Application) -> Vec<oracles::Verdict> {
    let [off, elastic] = [Twin::Off, Twin::Elastic].map(|twin| history_of(application, twin));
    Comparison::of(application, &input::records(application), &off, &elastic).verdicts()
}

/// Checks that an oracle applies, and that none is violated.
fn assert_meets(oracle: Oracle, application: &Application) {
    let verdicts = verdicts_of(application);
    assert!(
        verdicts.iter().any(|verdict| verdict.oracle == oracle),
        "{application}"
    );
    let violations = Vec::from_iter(verdicts.iter().filter(|verdict| verdict.violation.is_some()));
    assert!(violations.is_empty(), "{violations:?}\n{application}");
}

#[test]
fn a_key_steps_aside_from_record_listeners() {
    for library in [Library::Java4, Library::Librdkafka] {
        assert_meets(Oracle::StepsAside, &one_key(library, Rewind::Record));
    }
}

#[test]
fn a_key_steps_aside_from_batch_listeners() {
    for library in [Library::Java4, Library::Librdkafka] {
        let application = Application {
            commit: Commit::EachPoll,
            ..one_key(library, Rewind::Batch)
        };
        assert_meets(Oracle::StepsAside, &application);
    }
}

#[test]
fn the_other_keys_wait_if_the_setting_turns_it_off() {
    let mut application = one_key(Library::Java4, Rewind::Record);
    Setting::new("elastic.failing.key.ms", "-1").apply(&mut application);
    let violated = verdicts_of(&application)
        .into_iter()
        .filter(|verdict| verdict.violation.is_some());
    let oracles = Vec::from_iter(violated.map(|verdict| verdict.oracle));
    for oracle in [Oracle::StepsAside, Oracle::StepsAsideAtAll] {
        assert!(oracles.contains(&oracle), "{oracles:?}");
    }
}

#[test]
fn a_group_in_which_nothing_fails_runs_the_same_with_the_setting_off() {
    let with = small_backlog();
    let mut without = with.clone();
    Setting::new("elastic.failing.key.ms", "-1").apply(&mut without);
    let records = input::records(&with);
    let [with, without] =
        [with, without].map(|application| run::run(&application, &records, Twin::Elastic, false).unwrap());
    assert!(with.0.first_slice.is_some());
    assert_eq!(with, without);
}

#[test]
fn an_outage_of_all_keys_costs_few_revocations() {
    let mut application = one_key(Library::Librdkafka, Rewind::Record);
    application.failures.as_mut().unwrap().spells[0].key = None;
    assert_meets(Oracle::AllKeysFail, &application);
}

#[test]
fn the_application_still_gives_a_record_up() {
    let mut application = one_key(Library::Java4, Rewind::Record);
    application.streams[1].from_s = 10.0;
    application.streams[1].arrivals = Arrivals::Burst(1);
    application.incidents.clear();
    let failures = application.failures.as_mut().unwrap();
    failures.spells[0].to_s = f64::INFINITY;
    failures.give_up = GiveUp::AfterSeconds(40.0);
    assert_meets(Oracle::GivingUpEnds, &application);
}

#[cfg(feature = "planted-faults")]
#[test]
fn each_planted_fault_is_noticed_by_its_oracle() {
    for mutant in FailingMutant::ALL {
        let is_noticed = |seed: u64| {
            mutant.violation(seed, true).is_some_and(|name| name != "aborted")
                && mutant.violation(seed, false).is_none()
        };
        let mut seeds = (1..).filter(|seed| mutant.can_show(*seed)).take(10);
        assert!(seeds.any(is_noticed), "{:?}", mutant.fault);
    }
}
