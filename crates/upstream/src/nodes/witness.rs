//! Shows that a journal which its node does not write can be written.
//!
//! A node cannot tell its own fault from Kafka's. So a standby that sees no write appends void records to that same partition.
//! Only if Kafka keeps storing them does it report the node, with its next join of the nodes' group. While Kafka stores no
//! node's writes there is no report and no rebalance, and every node keeps what it has.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{SESSION, View};
use crate::cluster::TIMEOUT;
use crate::journal::{Follower, Partition};
use crate::lock;

/// A standby begins to probe after so long without a write of the owner.
const SILENCE: Duration = Duration::from_secs(10);

/// The least time between two probes.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How long the probes must succeed. It is longer than a request that an outage of Kafka has left without a response.
const PROOF_TIME: Duration = TIMEOUT.saturating_add(Duration::from_secs(1));

/// The pause after a report. Each one is a rebalance.
const REPORT_PAUSE: Duration = Duration::from_secs(30);

/// A node that does not write a journal which another node can write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) node: i32,
    pub(super) topic: String,
    pub(super) partition: i32,
}

/// This node's reports that the nodes' group does not have yet, each with its time.
#[derive(Default)]
pub(crate) struct Outbox(Mutex<Vec<(Report, Instant)>>);

impl Outbox {
    /// Returns the reports whose proof is still recent.
    pub(super) fn recent(&self, now: Instant) -> Vec<Report> {
        let mut all = lock(&self.0);
        all.retain(|(_, at)| now < *at + TIMEOUT);
        all.iter().map(|(report, _)| report.clone()).collect()
    }

    pub(super) fn remove(&self, sent: &[Report]) {
        lock(&self.0).retain(|(report, _)| !sent.contains(report));
    }
}

/// Returns the reports that count, of those that each node has made. A node that is reported already is no witness, so one
/// always stays.
pub(super) fn uphold<'a>(by_witness: impl Iterator<Item = (i32, &'a [Report])>) -> Vec<Report> {
    let mut upheld = Vec::new();
    let mut reported = BTreeSet::new();
    for (witness, reports) in by_witness {
        if !reported.contains(&witness) {
            reported.extend(reports.iter().map(|report| report.node));
            upheld.extend_from_slice(reports);
        }
    }
    upheld
}

/// The first and the last of the probes that have succeeded in a row.
#[derive(Default)]
pub(super) struct Streak(Option<(Instant, Instant)>);

impl Streak {
    /// Takes the result of a probe. Returns whether the probes have now succeeded for long enough.
    pub(super) fn proves(&mut self, now: Instant, is_stored: bool) -> bool {
        let unbroken = self.0.filter(|(_, last)| now < *last + PROOF_TIME);
        let first = unbroken.map_or(now, |(first, _)| first);
        self.0 = is_stored.then_some((first, now));
        is_stored && now >= first + PROOF_TIME
    }
}

/// What a standby has seen of the node that should write a journal.
#[derive(Default)]
pub(crate) struct Witness {
    /// That node, and since when it has been the one.
    writer: Option<(i32, Instant)>,
    next_probe_at: Option<Instant>,
    streak: Streak,
}

impl Witness {
    /// Probes a journal that was just read, if the other node `writer` should write it and does not. `needed` are the further
    /// partitions that this node must write to take over.
    pub(crate) async fn check(
        &mut self,
        journal: &Follower,
        writer: Option<i32>,
        needed: &[Partition],
        view: &watch::Receiver<View>,
    ) {
        let partition = journal.partition();
        let runtime = &partition.cluster.runtime;
        let now = runtime.now();
        let is_beside = |id: &i32| {
            let view = view.borrow();
            view.has_node(*id) && view.confirmed_at.is_some_and(|at| now < at + SESSION)
        };
        let writer = writer.filter(is_beside);
        if self.writer.map(|(known, _)| known) != writer {
            *self = Self {
                writer: writer.map(|id| (id, now)),
                ..Self::default()
            };
        }
        let is_silent = |(_, since): &(i32, Instant)| now >= journal.seen_at().max(*since) + SILENCE;
        let Some((node, _)) = self.writer.filter(is_silent) else {
            self.streak = Streak::default();
            return;
        };
        if self.next_probe_at.is_some_and(|at| now < at) {
            return;
        }
        self.next_probe_at = Some(now + PROBE_INTERVAL);
        let probes = async {
            for probed in [partition].into_iter().chain(needed) {
                probed.probe().await.ok()?;
            }
            Some(())
        };
        let is_stored = runtime.within(TIMEOUT, probes).await.flatten().is_some();
        if self.streak.proves(runtime.now(), is_stored) {
            let report = Report {
                node,
                topic: partition.topic.name.clone(),
                partition: partition.index,
            };
            tracing::warn!(
                "node {node} does not write its journal {}-{}, and this node can; it asks that node to give its groups up",
                report.topic,
                report.partition
            );
            lock(&partition.cluster.shared.reports.0).push((report, runtime.now()));
            self.next_probe_at = Some(runtime.now() + REPORT_PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_or_missing_probe_begins_the_proof_again() {
        let start = Instant::now();
        let mut streak = Streak::default();
        for (second, is_stored, expected) in [
            (0, true, false),
            (4, true, false),
            (5, false, false),
            (6, true, false),
            (10, true, false),
            (12, true, true),
            (30, true, false),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(streak.proves(now, is_stored), expected, "{second}");
        }
    }

    #[test]
    fn of_two_nodes_that_report_each_other_one_stays() {
        let about = |node| Report {
            node,
            topic: "t".to_owned(),
            partition: node,
        };
        let reports = [(1, [about(2)]), (2, [about(1)])];
        let by_witness = reports.iter().map(|(witness, all)| (*witness, &all[..]));
        assert_eq!(uphold(by_witness), [about(2)]);
    }
}
