//! Splits that make a group slower, and splits that only seem to.

use super::*;

/// Returns four members that get 1,200 s of work on one partition.
fn long_backlog() -> Application {
    let mut application = small_backlog();
    application.streams[0].arrivals = Arrivals::Burst(8_000);
    application.streams[0].record_s = 0.15;
    application
}

fn drain_s(application: &Application) -> f64 {
    let history = history_of(application, Twin::Elastic);
    Figures::of(application, &input::records(application), &history).drains_s[0]
}

/// Lets three slow members join a fast one, with which they share one connection.
fn with_one_connection(mut application: Application) -> Application {
    application.scaling = Scaling::Joins { early: 1, at_s: 20.0 };
    application.protocol = Protocol::Cooperative;
    application.cost.connections = Some(1);
    application.slowness = vec![1.0, 3.0, 3.0, 3.0];
    application
}

#[test]
fn slower_members_that_hold_the_only_connection_lose_their_slices() {
    // The four together take 3,000 s, and the owner alone 1,200 s.
    let drain_s = drain_s(&with_one_connection(long_backlog()));
    assert!(drain_s < 1_400.0, "{drain_s}");
}

#[test]
fn a_standing_split_and_a_split_of_two_backlogs_merge_if_their_database_slows_down_under_contention() {
    for (backlogs, is_standing) in [(1, true), (2, false)] {
        let backlog = Stream {
            partitions: backlogs,
            ..cases::burst(0.0, 4_000 * backlogs as usize, 0.3)
        };
        let mut application = cases::group(1, 4 * backlogs as usize, backlogs, vec![backlog]);
        application.cost.connections = Some(backlogs as usize);
        application.cost.contention = Some(1.7);
        if is_standing {
            application.settings = vec![Setting::new(settings::STANDING, "true")];
        }
        // The splits take 3,170 s, and whole partitions 1,200 s.
        let drain_s = drain_s(&application);
        assert!(drain_s < 1_500.0, "{backlogs}: {drain_s}");
    }
}

#[test]
fn a_backlog_that_grows_long_after_its_split_gets_a_trial() {
    let stream = Stream {
        arrivals: Arrivals::Flow {
            for_s: 300.0,
            first_rate: 30.0,
            last_rate: 30.0,
        },
        ..long_backlog().streams.remove(0)
    };
    // The four together take 3,075 s after the stream's end, and the owner alone 1,050 s.
    let drain_s = drain_s(&with_one_connection(cases::group(1, 4, 1, vec![stream])));
    assert!(drain_s < 1_400.0, "{drain_s}");
}

#[test]
fn records_that_become_costlier_at_the_split_are_split_again_after_the_trial() {
    let mut application = long_backlog();
    application.slowdowns = vec![Slowdown {
        member: None,
        from_s: 12.0,
        to_s: 10_000.0,
        factor: 5.0,
    }];
    // Ideally they take 1,500 s.
    let drain_s = drain_s(&application);
    assert!(drain_s < 1_650.0, "{drain_s}");
}
