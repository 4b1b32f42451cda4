//! Applications for which no estimate of a member's speed lasts.

use super::{burst, database_recovers, group, steady};
use crate::twins::application::{Application, Commit, Protocol, Scaling, Slowdown, Stream};
use crate::twins::settings::{STANDING, Setting};

/// Three members have a partition with two records a second each, and one gets a backlog.
pub(in crate::twins) fn one_backlog(seed: u64, records: usize, record_s: f64) -> Application {
    let streams = vec![steady(3, 300.0, 6.0, record_s), burst(30.0, records, record_s)];
    Application {
        merge_delay_s: Some(60.0),
        ..group(seed, 3, 3, streams)
    }
}

/// librdkafka's `consume(500)` at 40 ms a record, with automatic commits or with one after each call.
pub(in crate::twins) fn many_records_a_call(seed: u64) -> Application {
    let mut application = one_backlog(seed, 12_000, 0.04);
    application.poll_records_max = 500;
    if seed.is_multiple_of(2) {
        application.commit = Commit::EachPoll;
    }
    application
}

/// The same with automatic commits in a standing split. Those cover each call as soon as it has begun. Their timer
/// has 1 s in every third seed.
pub(super) fn long_calls_standing(seed: u64) -> Application {
    Application {
        poll_records_max: 500,
        commit: Commit::Timer(if seed.is_multiple_of(3) { 1.0 } else { 5.0 }),
        settings: vec![Setting::new(STANDING, "true")],
        ..one_backlog(seed, 12_000, 0.04)
    }
}

/// `consume(300)` with automatic commits and KIP-848. Two of five partitions get a backlog.
pub(super) fn long_calls_848(seed: u64) -> Application {
    let backlogs = Stream {
        partitions: 2,
        ..burst(30.0, 20_000, 0.04)
    };
    Application {
        protocol: Protocol::Consumer("uniform"),
        poll_records_max: 300,
        ..group(seed, 5, 5, vec![steady(5, 300.0, 5.0, 0.04), backlogs])
    }
}

/// One record at a time. During the split, records become ten times as costly.
pub(in crate::twins) fn records_get_costlier(seed: u64) -> Application {
    let mut application = one_backlog(seed, 30_000, 0.004);
    application.slowdowns.push(Slowdown {
        member: None,
        from_s: 55.0,
        to_s: f64::INFINITY,
        factor: 10.0,
    });
    application
}

/// All three partitions fall behind, and two more members start. Then the database recovers.
pub(super) fn all_partitions_recover(seed: u64) -> Application {
    Application {
        members: 5,
        partitions: 3,
        scaling: Scaling::Joins { early: 3, at_s: 20.0 },
        protocol: if seed.is_multiple_of(2) {
            Protocol::Cooperative
        } else {
            Protocol::Consumer("uniform")
        },
        streams: vec![steady(3, 150.0, 180.0, 0.000_3)],
        merge_delay_s: Some(60.0),
        ..database_recovers(seed)
    }
}

/// Members that fetch as sarama does, on twelve partitions of which one gets a backlog. The first is alone for a while,
/// so its full channel sets the pace of its fetches. After a rebalance that channel takes several responses at once.
pub(in crate::twins) fn channels(seed: u64) -> Application {
    let streams = vec![steady(12, 150.0, 6.0, 0.02), burst(30.0, 15_000, 0.02)];
    let mut application = group(seed, 3, 12, streams);
    application.merge_delay_s = Some(60.0);
    application.commit = Commit::Timer(1.0);
    application.channel_records = Some(256);
    application.cost.varies = true;
    application.scaling = Scaling::Joins { early: 1, at_s: 45.0 };
    application
}
