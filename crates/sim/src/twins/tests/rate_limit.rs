//! A backlog under a rate limit, beside a stream of that rate.

use anabranch_core::group::Brakes;

use super::*;

const RATE: f64 = 40.0;
const SECONDS: f64 = 300.0;

fn application(library: Library, partitions: i32, record_s: f64, arrivals: Arrivals) -> Application {
    let stream = Stream {
        from_s: 0.0,
        arrivals,
        keys: Keys::Uniform(2_000),
        partitions,
        record_s,
    };
    Application {
        library,
        poll_records_max: if library == Library::Librdkafka { 1 } else { 500 },
        ..cases::group(1, 8, partitions, vec![stream])
    }
}

/// Counts the revocations while there were records.
fn moves(history: &History) -> usize {
    history
        .revocations
        .iter()
        .filter(|one| (0..history.last_progress).contains(&one.at))
        .count()
}

/// Checks that a limited backlog runs at its rate without a burst, and has no more moves than the stream.
fn compare(library: Library, partitions: i32, record_s: f64) {
    let flow = Arrivals::Flow {
        for_s: SECONDS,
        first_rate: RATE,
        last_rate: RATE,
    };
    let stream = history_of(&application(library, partitions, record_s, flow), Twin::Elastic);
    let mut limited = application(library, partitions, record_s, Arrivals::Burst(12_000));
    Setting::new(Brakes::RATE, "40").apply(&mut limited);
    let backlog = history_of(&limited, Twin::Elastic);
    let mut began = Vec::from_iter(backlog.processed.iter().map(|one| one.unwrap().began));
    began.sort_unstable();
    let in_a_second = |first: usize| began[first..].partition_point(|at| *at < began[first] + micros(1.0));
    let most = (0..began.len()).map(in_a_second).max().unwrap();
    let rate = began.len() as f64 / time::seconds(backlog.last_progress);
    let figures = format!(
        "{library:?}, {partitions} partitions, {record_s} s: {rate:.1} a second, at most {most}; {} moves, {} in a stream",
        moves(&backlog),
        moves(&stream)
    );
    assert!(rate >= 36.0, "{figures}");
    assert!(most <= 50, "{figures}");
    assert!(moves(&backlog) <= moves(&stream), "{figures}");
}

#[test]
fn librdkafka_keeps_up_alone() {
    compare(Library::Librdkafka, 1, 0.02);
}

#[test]
fn librdkafka_needs_a_second_member() {
    compare(Library::Librdkafka, 1, 0.035);
}

#[test]
fn librdkafka_needs_four_members() {
    compare(Library::Librdkafka, 1, 0.1);
}

#[test]
fn librdkafka_needs_more_members_than_its_three_partitions() {
    compare(Library::Librdkafka, 3, 0.1);
}

#[test]
fn java_keeps_up_alone() {
    compare(Library::Java4, 1, 0.02);
}

#[test]
fn java_needs_a_second_member() {
    compare(Library::Java4, 1, 0.035);
}

#[test]
fn java_needs_four_members() {
    compare(Library::Java4, 1, 0.1);
}

#[test]
fn java_needs_more_members_than_its_three_partitions() {
    compare(Library::Java4, 3, 0.1);
}
