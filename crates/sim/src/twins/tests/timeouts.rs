//! Members that exceed `max.poll.interval.ms`: because of a split, or because they hang.

use super::*;
use crate::twins::application::{Commit, Cost, POLL_INTERVAL_S};
use crate::twins::settings::Setting;

const CLIENTS: [(Library, Protocol); 5] = [
    (Library::Librdkafka, Protocol::Eager("range")),
    (Library::Librdkafka, Protocol::Cooperative),
    (Library::Librdkafka, Protocol::Consumer("uniform")),
    (Library::Java4, Protocol::Eager("range")),
    (Library::Java4, Protocol::Consumer("uniform")),
];

/// Returns four members that get so many records of half a second, and commit after each batch.
fn backlog(records: usize, batch: usize) -> Application {
    let mut application = Application {
        commit: Commit::EachPoll,
        poll_records_max: batch,
        ..small_backlog()
    };
    application.streams[0].arrivals = Arrivals::Burst(records);
    application.streams[0].record_s = 0.5;
    application
}

fn without_wait(mut application: Application) -> Application {
    application
        .settings
        .push(Setting::new("elastic.removed.wait.ms", "0"));
    application
}

#[test]
fn members_that_time_out_at_one_connection_keep_key_order() {
    // A batch takes 100 s, and four of them take turns.
    let mut application = Application {
        cost: Cost {
            connections: Some(1),
            ..Cost::default()
        },
        ..backlog(4_000, 200)
    };
    application.streams[0].keys = Keys::Uniform(200);
    assert_eq!(history_of(&application, Twin::Off).timeouts, 0);
    for protocol in [Protocol::Eager("range"), Protocol::Cooperative] {
        application.protocol = protocol;
        let history = history_of(&application, Twin::Elastic);
        assert_eq!(
            (history.out_of_order.len(), history.unprocessed),
            (0, 0),
            "{protocol:?}"
        );
        // Each member times out at most once, since its next batches are shorter.
        assert!(
            (1..=4).contains(&history.timeouts),
            "{protocol:?}: {}",
            history.timeouts
        );
        let unprotected = history_of(&without_wait(application.clone()), Twin::Elastic);
        assert!(unprotected.repeats > history.repeats, "{protocol:?}");
    }
}

/// Returns the seconds from a member's hang until the group has drained a backlog that takes the others less than an interval.
fn drained_after_hang_s(application: &Application) -> f64 {
    let at_s = 150.0;
    let application = Application {
        scaling: Scaling::Hang { at_s },
        ..application.clone()
    };
    let history = history_of(&application, Twin::Elastic);
    assert_eq!((history.out_of_order.len(), history.unprocessed), (0, 0));
    time::seconds(history.last_progress) - at_s
}

#[test]
fn a_member_that_hangs_is_waited_for_only_in_a_group_with_long_batches() {
    for (library, protocol) in CLIENTS {
        let with_batch = |batch| Application {
            library,
            protocol,
            ..backlog(1_600, batch)
        };
        let intervals = |application| drained_after_hang_s(&application) / POLL_INTERVAL_S;
        let short = intervals(with_batch(10));
        assert!((1.0..2.0).contains(&short), "{library:?} {protocol:?}: {short}");
        // The broker keeps the polls of a Java member short.
        if library == Library::Librdkafka {
            let long = intervals(with_batch(80));
            assert!((4.0..5.0).contains(&long), "{protocol:?}: {long}");
            let unprotected = intervals(without_wait(with_batch(80)));
            assert!((1.0..2.0).contains(&unprotected), "{protocol:?}: {unprotected}");
        }
    }
}
