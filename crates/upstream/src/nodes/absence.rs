//! A node that cannot write a journal which [another can](super::witness) leaves the nodes' group until it can again.
//!
//! The others then take over as from a node that has died. It is the node itself that leaves, because the group's
//! confirmations let it serve passed groups without a lease. Meanwhile it reads the others' placement, so that it can send
//! its clients to them.

use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::msg::DescribeGroupsRequest;
use anabranch_wire::msg::describe_groups::DescribedGroup;
use tokio::time::Instant;

use super::witness::{PROBE_INTERVAL, Report, Streak};
use super::{Assignment, Membership, Placement};
use crate::apis;
use crate::cluster::{Cluster, TIMEOUT};
use crate::journal::{Error, Medium, Partition, StateTopic};
use crate::shard::RESERVED_PREFIX;

/// The time until a node that has left begins to probe. It doubles with each absence in a row, since a probe can succeed
/// while larger writes fail.
const PAUSE: Duration = Duration::from_secs(10);
const PAUSE_STEPS_MAX: u32 = 6;

/// An absence that begins within this time after the last is one in a row.
const MEMORY: Duration = Duration::from_secs(1_800);

/// The absences of this process.
#[derive(Default)]
pub(super) struct Absences {
    repeats: u32,
    returned_at: Option<Instant>,
}

impl Absences {
    /// Notes one that begins, and returns the pause before its first probe.
    fn begin(&mut self, now: Instant) -> Duration {
        let is_repeated = self.returned_at.is_some_and(|at| now < at + MEMORY);
        self.repeats = if is_repeated {
            PAUSE_STEPS_MAX.min(self.repeats + 1)
        } else {
            0
        };
        PAUSE * (1 << self.repeats)
    }
}

impl Membership {
    /// Leaves the group if one of these reports is about this node and is right, and waits until it may join again.
    /// Returns whether it has left.
    pub(super) async fn heed(&mut self, reports: &[Report]) -> bool {
        let cluster = Arc::clone(&self.member.cluster);
        let runtime = &cluster.runtime;
        let mut own = reports
            .iter()
            .filter(|report| report.node == self.node.id && report.topic.starts_with(RESERVED_PREFIX));
        let attempts = &cluster.shared.attempts;
        let Some((report, why)) = own.find_map(|report| {
            Some((
                report,
                attempts.obstacle(&report.topic, report.partition, runtime.now())?,
            ))
        }) else {
            return false;
        };
        let reason = format!(
            "it cannot write its journal {}-{}, and another node can: {why}",
            report.topic, report.partition
        );
        tracing::warn!("this node gives its groups to the others until it can write again; {reason}");
        self.absence.send_replace(Some(reason));
        // The owners stop responding before another node can learn of the absence.
        let placement = self.view.borrow().placement.clone();
        self.show_others(placement);
        self.leave().await;
        let probe_at = runtime.now() + self.absences.begin(runtime.now());
        let mut streak = Streak::default();
        let cause = loop {
            runtime.wait(PROBE_INTERVAL).await;
            if let Some(group) = self.describe_group().await {
                let Some(member) = group.members.first() else {
                    break "no other node is left";
                };
                // A member has no assignment during a rebalance.
                if let Ok(Assignment { placement, .. }) = serde_json::from_slice(&member.member_assignment) {
                    self.show_others(placement);
                }
            }
            if runtime.now() >= probe_at {
                let probed = runtime.within(TIMEOUT, probe(&cluster, report)).await;
                if streak.proves(runtime.now(), probed == Some(Ok(()))) {
                    break "it can write its journal";
                }
            }
        };
        tracing::info!("this node takes work again: {cause}");
        self.absence.send_replace(None);
        self.absences.returned_at = Some(runtime.now());
        true
    }

    /// Makes a placement, without this node, the view. Nothing confirms it, so this node claims no shard.
    fn show_others(&self, mut placement: Placement) {
        placement.nodes.retain(|node| node.id != self.node.id);
        for owner in placement.owners.iter_mut().filter(|id| **id == self.node.id) {
            *owner = -1;
        }
        self.view.send_modify(|view| {
            view.placement = placement;
            view.confirmed_at = None;
        });
    }

    async fn describe_group(&self) -> Option<DescribedGroup> {
        let request = DescribeGroupsRequest {
            groups: vec![self.member.group.clone()],
            ..Default::default()
        };
        let cluster = &self.member.cluster;
        let target = self.member.target();
        let response = cluster
            .call(target, apis::DESCRIBE_GROUPS, &request, TIMEOUT)
            .await;
        let described = response.ok().and_then(|mut response| response.groups.pop());
        described.filter(|group| cluster.check(target, group.error_code).is_ok())
    }
}

/// Does to a journal what a takeover needs: looks its topic up, writes and reads. A deleted topic is no reason to stay away.
async fn probe(cluster: &Arc<Cluster>, report: &Report) -> Result<(), Error> {
    let Some(topic) = StateTopic::find(cluster, &report.topic, 1).await? else {
        return Ok(());
    };
    let partition = Partition {
        cluster: Arc::clone(cluster),
        topic,
        index: report.partition,
    };
    let offset = partition.probe().await?;
    partition.read(offset, 0).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_with_each_absence_in_a_row() {
        let mut now = Instant::now();
        let mut absences = Absences::default();
        let pauses = [0, 1, 29, 1, 1, 1, 1, 1, 30].map(|minutes: u64| {
            now += Duration::from_secs(60 * minutes);
            let pause = absences.begin(now);
            absences.returned_at = Some(now);
            pause.as_secs()
        });
        assert_eq!(pauses, [10, 20, 40, 80, 160, 320, 640, 640, 10]);
    }
}
