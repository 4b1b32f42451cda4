//! Applications whose store is down for a while.

use std::collections::BTreeMap;

use super::application::{Application, Commit, Library, Protocol};
use super::cases::{burst, group, keepers, steady};
use super::history::History;
use super::oracles::handover_s;
use super::settings::{STANDING, Setting};
use super::time::{Micros, seconds};

/// So many seeds in a row have each protocol with each kind of group.
pub(super) const VARIANTS: u64 = 12;

/// In one move to keepers a member revokes once to give up its quiet partitions, and once to get the keepers' slots.
const REVOCATIONS_OF_A_MOVE: usize = 2;

/// A time in which no record can be processed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Outage {
    pub(super) from_s: f64,
    pub(super) to_s: f64,
    pub(super) reaction: Reaction,
}

/// What a member does when a record fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Reaction {
    /// As in Spring Kafka, it keeps its failed batch, pauses all partitions, and polls between its retries. It writes
    /// the batch when the store is back, even if a rebalance has taken the partition.
    Pause { backoff_s: f64 },
    /// It retries without a poll. librdkafka goes on fetching, so to the broker that looks like a long call.
    Block,
}

/// The revocations that are due to an outage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Revocations {
    pub(super) counted: usize,
    /// Those of one move to keepers, if the members block.
    pub(super) exempt: usize,
}

impl Outage {
    pub(super) fn includes(self, at: Micros) -> bool {
        (self.from_s..self.to_s).contains(&seconds(at))
    }

    /// Counts the revocations during the outage. A member that blocks revokes only when it has finished its call.
    pub(super) fn revocations(self, application: &Application, history: &History) -> Revocations {
        let blocks = self.reaction == Reaction::Block;
        let mut watched = self;
        if blocks {
            let record_s = application.streams[0].record_s;
            watched.to_s += application.step_s(record_s) + handover_s(application, history);
        }
        let within = history.revocations.iter().filter(|it| watched.includes(it.at));
        let mut by_member = BTreeMap::<usize, usize>::new();
        for revocation in within.clone().filter(|_| blocks) {
            *by_member.entry(revocation.member).or_default() += 1;
        }
        let exempt = by_member
            .values()
            .map(|count| REVOCATIONS_OF_A_MOVE.min(*count))
            .sum();
        Revocations {
            counted: within.count() - exempt,
            exempt,
        }
    }
}

fn protocol(number: u64) -> Protocol {
    match number % 3 {
        0 => Protocol::Eager("range"),
        1 => Protocol::Cooperative,
        _ => Protocol::Consumer("uniform"),
    }
}

/// Returns a group that keeps up until its store is down for 90 s.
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
        library: Library::Java4,
        protocol: protocol(seed),
        commit: Commit::EachPoll,
        poll_records_max: 500,
        merge_delay_s: Some(60.0),
        outage: Some(Outage {
            from_s: 40.0,
            to_s: 130.0,
            reaction: Reaction::Pause { backoff_s: 3.0 },
        }),
        // Only the oracles that forbid harm concern it.
        incidents: Vec::new(),
        ..application
    }
}

/// Returns librdkafka members with automatic commits, whose store is down for a minute while they read slices beside
/// quiet partitions. The seed picks the protocol, whether they pause or block, and calls of 1 or 20 records.
pub(super) fn with_automatic_commits(seed: u64) -> Application {
    let reaction = if seed.is_multiple_of(2) {
        Reaction::Pause { backoff_s: 3.0 }
    } else {
        Reaction::Block
    };
    Application {
        protocol: protocol(seed),
        poll_records_max: if seed % 4 < 2 { 1 } else { 20 },
        outage: Some(Outage {
            from_s: 90.0,
            to_s: 150.0,
            reaction,
        }),
        incidents: Vec::new(),
        ..keepers::one_backlog(seed, 12_000, 0.04)
    }
}
