//! Quiet partitions beside a backlog.

use super::*;
use crate::twins::settings::{QUIET_WAIT, STANDING};

/// Returns members with a quiet partition each. The first partition gets three minutes of work.
fn beside_a_backlog(members: usize) -> Application {
    let stream = |from_s, arrivals, partitions| Stream {
        from_s,
        arrivals,
        keys: Keys::Uniform(2_000),
        partitions,
        record_s: 0.1,
    };
    let streams = vec![
        stream(0.0, Arrivals::steady(120.0, 3.0), members as i32),
        stream(20.0, Arrivals::Burst(1_800), 1),
    ];
    Application {
        merge_delay_s: Some(5.0),
        ..cases::group(1, members, members as i32, streams)
    }
}

#[test]
fn a_group_that_mixes_without_harm_has_no_keeper() {
    let history = history_of(&beside_a_backlog(3), Twin::Elastic);
    assert_eq!(history.most_keepers(), 0);
    assert!(history.mixed_responses > 0);
}

#[test]
fn with_a_wait_of_zero_no_member_mixes_and_the_backlog_is_still_shared() {
    for protocol in [
        Protocol::Eager("range"),
        Protocol::Cooperative,
        Protocol::Consumer("uniform"),
    ] {
        for is_standing in ["false", "true"] {
            let application = Application {
                protocol,
                settings: vec![Setting::new(QUIET_WAIT, "0"), Setting::new(STANDING, is_standing)],
                ..beside_a_backlog(3)
            };
            let history = history_of(&application, Twin::Elastic);
            assert_eq!(history.mixed_responses, 0, "{application}");
            assert_eq!(history.most_keepers(), 1, "{application}");
            assert!(history.shared_until().is_some(), "{application}");
        }
    }
}

#[test]
fn of_two_members_that_never_mix_neither_helps() {
    let mut application = beside_a_backlog(2);
    application.settings.push(Setting::new(QUIET_WAIT, "0"));
    let history = history_of(&application, Twin::Elastic);
    assert_eq!(history.most_keepers(), 1);
    assert_eq!(history.first_slice, None);
}

#[test]
fn long_calls_get_a_keeper_before_any_member_mixes() {
    let mut application = beside_a_backlog(3);
    application.poll_records_max = 200;
    application.commit = crate::twins::application::Commit::EachPoll;
    let history = history_of(&application, Twin::Elastic);
    assert_eq!(history.most_keepers(), 1);
    assert_eq!(history.mixed_responses, 0);
}
