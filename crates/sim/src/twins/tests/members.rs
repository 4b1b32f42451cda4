//! The model members under retention, deploys and costly rebalances, with the mode off.

use super::*;
use crate::twins::application::{CacheCost, OffsetReset, Retention};

/// Returns a member that closes after 10 s of its 30 s of work, and is replaced.
fn deployed() -> Application {
    Application {
        members: 1,
        scaling: Scaling::Deploy {
            from_s: 10.0,
            interval_s: 8.0,
            down_s: 1.0,
        },
        ..small_backlog()
    }
}

#[test]
fn a_member_whose_position_is_deleted_follows_its_reset_policy() {
    for (offset_reset, lost) in [(OffsetReset::Earliest, 100), (OffsetReset::Latest, 300)] {
        let application = Application {
            members: 1,
            scaling: Scaling::Joins { early: 0, at_s: 10.0 },
            retention: Some(Retention {
                from_s: 0.0,
                to_s: 5.0,
                check_interval_s: 5.0,
                records_per_s: 20.0,
            }),
            offset_reset,
            ..small_backlog()
        };
        let history = history_of(&application, Twin::Off);
        let figures = Figures::of(&application, &input::records(&application), &history);
        assert_eq!(
            (figures.expired, figures.unprocessed, figures.out_of_order),
            (lost, 0, 0)
        );
    }
}

#[test]
fn a_deploy_repeats_nothing_and_waits_for_no_session_timeout() {
    for protocol in [
        Protocol::Eager("range"),
        Protocol::Cooperative,
        Protocol::Consumer("uniform"),
    ] {
        let application = Application {
            protocol,
            members: 2,
            ..deployed()
        };
        let history = history_of(&application, Twin::Off);
        let figures = Figures::of(&application, &input::records(&application), &history);
        assert_eq!(history.membership_changes.len(), 4, "{protocol:?}");
        assert_eq!(
            (figures.repeats, figures.moves.in_an_hour),
            (0, 0),
            "{protocol:?}"
        );
        assert!(figures.drains_s[0] < 50.0, "{protocol:?}: {figures}");
    }
}

#[test]
fn a_revocation_takes_its_callback_and_empties_the_cache() {
    let mut application = Application {
        members: 2,
        scaling: Scaling::Joins { early: 1, at_s: 5.0 },
        ..small_backlog()
    };
    application.streams[0].keys = Keys::Uniform(3);
    let drained = |application: &Application| history_of(application, Twin::Off).drained(300);
    let free = drained(&application);
    application.cost.cache = Some(CacheCost {
        miss_s: 1.0,
        keys: 3.0,
    });
    assert_eq!(drained(&application) - free, micros(3.0));
    application.cost.revocation_s = 4.0;
    // A later join takes a few other round trips.
    assert_eq!(time::seconds(drained(&application) - free).round(), 7.0);
}
