//! Looking at a group changes no decision.

use anabranch_core::group::Effects;

use super::*;
use crate::twins::broker::GROUP;
use crate::twins::run::RunOptions;

fn fingerprint(application: &Application, visitor: Option<fn(&mut Broker)>) -> Fingerprint {
    let options = RunOptions {
        visitor,
        ..RunOptions::default()
    };
    let records = input::records(application);
    let (history, transcript) = run::run_with(application, &records, Twin::Elastic, options).unwrap();
    assert!(history.first_slice.is_some());
    transcript.fingerprint
}

fn look(broker: &mut Broker) {
    broker.describe();
    broker.request(|groups, topics, now| {
        let wait = groups.standing_wait(now, topics, GROUP, &|_| true);
        (wait, Effects::default())
    });
}

/// Takes the snapshot that advances the planner's own measurements.
fn measure(broker: &mut Broker) {
    broker.request(|groups, topics, now| {
        (
            groups.snapshot_for_placement(now, topics, GROUP),
            Effects::default(),
        )
    });
}

#[test]
fn a_run_is_the_same_with_and_without_a_viewer() {
    // No planning round measures its first member, which is alone.
    let joining = Application {
        scaling: Scaling::Joins { early: 1, at_s: 8.0 },
        ..small_backlog()
    };
    let standing = Application {
        settings: vec![Setting::new(settings::STANDING, "true")],
        ..small_backlog()
    };
    let uneven = Application {
        slowness: vec![1.0, 3.0, 1.0, 5.0],
        protocol: Protocol::Cooperative,
        ..small_backlog()
    };
    let mut has_noticed_measuring = false;
    for application in [small_backlog(), joining, standing, uneven] {
        let unseen = fingerprint(&application, None);
        assert_eq!(fingerprint(&application, Some(look)), unseen);
        has_noticed_measuring |= fingerprint(&application, Some(measure)) != unseen;
    }
    assert!(
        has_noticed_measuring,
        "these runs would not show a viewer's effect"
    );
}
