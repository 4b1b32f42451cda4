//! Long backlogs of members that get in each other's way at their database.

use super::standing::standing;
use super::{burst, group, java, steady};
use crate::rng::Rng;
use crate::twins::application::{Application, Cost, Protocol, Stream};

/// One or two partitions get 30 to 90 minutes of work, beside a light stream. Odd seeds have a standing split.
/// The database bears as many calls as Kafka makes, and in every third seed twice as many, so that a split may gain.
pub(super) fn application(seed: u64) -> Application {
    let mut rng = Rng::new(seed);
    let backlogs = 1 + rng.index(2);
    let members = 2 * backlogs + 2 + rng.index(3);
    let partitions = (backlogs + rng.index(3)) as i32;
    let record_s = rng.between(10, 40) as f64 / 100.0;
    let work_s = rng.between(30, 90) as f64 * 60.0;
    let backlog = Stream {
        partitions: backlogs as i32,
        ..burst(45.0, backlogs * (work_s / record_s) as usize, record_s)
    };
    let stream = steady(partitions, 45.0, 0.2 / record_s, record_s);
    let mut application = Application {
        merge_delay_s: Some(60.0),
        protocol: [Protocol::Eager("roundrobin"), Protocol::Cooperative][rng.index(2)],
        cost: Cost {
            connections: Some(backlogs * if seed.is_multiple_of(3) { 2 } else { 1 }),
            contention: Some(rng.between(12, 18) as f64 / 10.0),
            ..Cost::default()
        },
        ..group(seed, members, partitions, vec![backlog, stream])
    };
    if rng.percent(50) {
        application = Application {
            poll_records_max: 20,
            ..java(application)
        };
    }
    if seed % 2 == 1 {
        application = standing(application);
    }
    application
}
