//! Members that lose nothing on Kafka, because they fetch their records long before retention deletes them.

use super::super::application::{OffsetReset, Retention};
use super::*;

fn lost(application: &Application) -> [usize; 2] {
    let records = input::records(application);
    [Twin::Off, Twin::Elastic]
        .map(|twin| Figures::of(application, &records, &history_of(application, twin)).expired)
}

/// Returns two Java members with 600 s of work on each of two partitions. Retention is twice as fast as they are.
fn race() -> Application {
    let stream = Stream {
        from_s: 0.0,
        arrivals: Arrivals::Burst(2_400),
        keys: Keys::Uniform(2_000),
        partitions: 2,
        record_s: 0.5,
    };
    Application {
        is_declared: true,
        library: Library::Java4,
        poll_records_max: 10,
        retention: Some(Retention {
            from_s: 90.0,
            to_s: 330.0,
            check_interval_s: 30.0,
            records_per_s: 8.0,
        }),
        ..cases::group(1, 2, 2, vec![stream])
    }
}

#[test]
fn short_responses_end_before_retention_overtakes_a_member() {
    assert_eq!(lost(&race()), [0, 0]);
}

#[test]
fn a_member_whose_only_response_is_partly_deleted_keeps_it_when_another_joins() {
    let mut application = race();
    application.is_declared = false;
    application.protocol = Protocol::Consumer("uniform");
    application.scaling = Scaling::Joins {
        early: 1,
        at_s: 200.0,
    };
    application.partitions = 1;
    application.streams[0].partitions = 1;
    assert_eq!(lost(&application), [0, 0]);
}

#[test]
fn after_short_responses_a_first_deletion_makes_latest_skip_nothing_that_is_left() {
    // With four members both partitions are split, and all slices are overtaken.
    for members in [2, 4] {
        let application = Application {
            members,
            offset_reset: OffsetReset::Latest,
            retention: Some(Retention {
                from_s: 0.0,
                to_s: 50.0,
                check_interval_s: 50.0,
                records_per_s: 12.0,
            }),
            ..race()
        };
        // Of the 600 deleted records each member has processed up to 100, and all have processed 180 or more.
        let [_, lost] = lost(&application);
        assert!((150..=420).contains(&lost), "{members} members lose {lost}");
    }
}
