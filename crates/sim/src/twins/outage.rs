//! Batch listeners whose store is down for a while.
//!
//! As in Spring Kafka, a member keeps its failed batch, pauses all partitions, and polls between its retries. It writes
//! the batch when the store is back, even if a rebalance has taken the partition.

use super::application::{Application, Commit, Library, Protocol};
use super::cases::{burst, group, steady};
use super::history::History;
use super::settings::{STANDING, Setting};
use super::time::{Micros, seconds};

/// So many seeds in a row have each protocol with each kind of group.
pub(super) const VARIANTS: u64 = 12;

/// A time in which no record can be processed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Outage {
    pub(super) from_s: f64,
    pub(super) to_s: f64,
    /// The time between two retries.
    pub(super) backoff_s: f64,
}

impl Outage {
    pub(super) fn includes(self, at: Micros) -> bool {
        (self.from_s..self.to_s).contains(&seconds(at))
    }

    /// Counts the revocations during the outage.
    pub(super) fn revocations(self, history: &History) -> usize {
        history
            .revocations
            .iter()
            .filter(|it| self.includes(it.at))
            .count()
    }
}

/// Returns a declared group that keeps up until its store is down for 90 s.
pub(super) fn application(seed: u64) -> Application {
    let stream = |partitions| steady(partitions, 150.0, 16.0, 0.02);
    let application = match seed % 4 {
        // A standby could take a slice.
        0 => group(seed, 3, 2, vec![stream(2)]),
        // A member with quiet partitions could take a whole one.
        1 => group(seed, 2, 6, vec![stream(3), burst(45.0, 600, 0.02)]),
        // The members that share a quiet partition could take slots of the other.
        2 => Application {
            settings: vec![Setting::new(STANDING, "true")],
            ..group(seed, 4, 2, vec![stream(1)])
        },
        // The number of records decides, and not the speed.
        _ => Application {
            settings: vec![Setting::new("elastic.split.min.remaining", "200")],
            ..group(seed, 3, 6, vec![stream(4)])
        },
    };
    Application {
        is_declared: true,
        library: Library::Java4,
        protocol: match seed % 3 {
            0 => Protocol::Eager("range"),
            1 => Protocol::Cooperative,
            _ => Protocol::Consumer("uniform"),
        },
        commit: Commit::EachPoll,
        poll_records_max: 500,
        merge_delay_s: Some(60.0),
        outage: Some(Outage {
            from_s: 40.0,
            to_s: 130.0,
            backoff_s: 3.0,
        }),
        // Only the oracles that forbid harm concern it.
        incidents: Vec::new(),
        ..application
    }
}
