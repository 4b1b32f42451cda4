//! Members that lose nothing on Kafka, because they fetch their records long before retention deletes them.

use super::super::application::Retention;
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
    // A move would drop the deleted records that a member has fetched, as a rebalance does on Kafka.
    let mut application = race();
    Setting::new("elastic.slices.max", "1").apply(&mut application);
    assert_eq!(lost(&application), [0, 0]);
}

#[test]
fn the_oracle_applies_only_while_the_commits_of_the_off_twin_stay_ahead_of_the_log_start() {
    for (records_per_s, applies) in [(8.0, false), (2.0, true)] {
        let mut application = race();
        application.retention.as_mut().unwrap().records_per_s = records_per_s;
        let off = history_of(&application, Twin::Off);
        let twins = Comparison::of(&application, &input::records(&application), &off, &off);
        let verdicts = twins.verdicts();
        assert_eq!(verdicts.iter().any(|it| it.oracle == Oracle::Retention), applies);
        assert_eq!(twins.keeps_buffered_records(), Some(true));
    }
}

#[test]
fn a_twin_that_loses_records_has_no_shorter_wait_than_one_that_processes_them_late() {
    let records = [0, 1].map(|key| Record {
        arrival: 0,
        partition: 0,
        key,
        cost: 10,
        previous: None,
    });
    let at_s = |began_s| Processing {
        began: micros(began_s),
        ended: micros(began_s) + 10,
    };
    let mut late = History::new(records.len(), 1);
    late.note_processing(0, &records, at_s(1.0));
    let mut losing = late.clone();
    late.note_processing(1, &records, at_s(500.0));
    losing.note_expired(&[1], micros(2.0));
    let p99_wait_s = |history| Figures::of(&race(), &records, history).p99_wait_s;
    assert_eq!([p99_wait_s(&late), p99_wait_s(&losing)], [500.0, f64::INFINITY]);
}
