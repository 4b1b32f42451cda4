//! What a run has left to do once its faults have healed.

use anabranch_core::log::Log;
use anabranch_core::node::Node;

use super::Run;
use crate::oracle::commits::Key;
use crate::oracle::exemptions::Exemption;
use crate::oracle::{Verdict, Violation, delivery, enabling, queues};

impl Run {
    /// Checks who works on the backlogs that outlast the faults.
    pub(super) fn watch_backlogs(&mut self, now_ms: u64) {
        for group in self
            .groups
            .iter()
            .filter(|group| group.backlog_until_ms.is_some())
        {
            if let Some(cluster) = &self.broker.cluster
                && cluster.awaits_member(&self.oracle, &group.name, now_ms)
            {
                self.oracle.exemptions.note(Exemption::IdleInFirstSession);
                self.oracle.idle.restart();
                self.oracle.tenants.restart();
            }
            if self.tenancy.is_some() {
                // The operator has asked for keepers, which wait beside a loud key.
                self.oracle
                    .judge(self.oracle.tenants.check_apart(&group.name, now_ms));
            } else {
                self.oracle
                    .look_for_idle_members(&group.name, &group.topics, now_ms);
            }
        }
    }

    /// Why the queues of a topic are not yet as they are to stay.
    fn unsettled_queues(&self, node: &Node) -> Option<Violation> {
        let bounds = self.broker.queue_bounds()?;
        let mut topics = node.state().queues().keys();
        let what = topics.find_map(|topic| queues::unsettled(node, *topic, bounds))?;
        Some(Violation::new(queues::SETTLED, what))
    }

    /// Checks that nothing is left to do. What is left is a violation only once the run has waited long enough.
    pub(super) fn check_drained(&mut self) -> Verdict {
        // While an entry is on its way to the disk, what was found before still stands.
        if let Some(found) = self
            .unfinished
            .as_ref()
            .filter(|_| !self.broker.is_at_rest(&self.oracle))
        {
            return Err(found.clone());
        }
        let verdict = self.check_state();
        self.unfinished = verdict.clone().err();
        verdict
    }

    fn check_state(&mut self) -> Verdict {
        let at_rest = Some(&self.broker).filter(|broker| broker.is_at_rest(&self.oracle));
        let found = at_rest.and_then(|broker| broker.with_node(&self.oracle, |node| self.backlog(node)));
        let down = "the broker is down, or has entries that are not committed";
        match found.unwrap_or_else(|| Some((None, down.to_owned()))) {
            Some((about, what)) => Err(Violation {
                about,
                ..Violation::new(delivery::DRAINED, what)
            }),
            None => {
                self.oracle.check_replays()?;
                let outputs = self
                    .broker
                    .with_node(&self.oracle, |node| self.check_outputs(node));
                outputs.unwrap_or(Ok(()))?;
                let merged = self.broker.with_node(&self.oracle, enabling::check_merged);
                merged.unwrap_or(Ok(()))?;
                let unsettled = self
                    .broker
                    .with_node(&self.oracle, |node| self.unsettled_queues(node));
                unsettled.flatten().map_or(Ok(()), Err)?;
                self.oracle.check_boundaries_gone()?;
                self.oracle.tenants.check_ended()?;
                let node = self.oracle.replay.node();
                match self.broker.cluster {
                    Some(_) => self.oracle.commits.retention.check_mirrored(node),
                    None => Ok(()),
                }
            }
        }
    }

    /// Checks that the groups that use transactions have committed an output for each record.
    fn check_outputs(&self, node: &Node) -> Verdict {
        let transacts = |name: &str| {
            self.groups
                .iter()
                .any(|group| group.transacts && group.name == name)
        };
        let logs = self.read_logs(node);
        let transactions = &self.oracle.replay.transactions;
        logs.filter(|(key, _)| transacts(&key.0))
            .try_for_each(|(key, log)| transactions.check_outputs(&key, log.start(), log.high_watermark()))
    }

    /// What is still to be done, if anything, and where.
    fn backlog(&self, node: &Node) -> Option<(Option<Key>, String)> {
        for (key, log) in self.read_logs(node) {
            let start = log.start();
            let end = log.high_watermark();
            if let Some(offset) = self.oracle.delivery.gap(&key, start, end) {
                let what = format!("group {key:?} has not processed offset {offset}");
                return Some((Some(key), what));
            }
            let position = self.committed(node, &key);
            let is_last = position == Some(end - 1)
                && node.groups().cursor_of(&key.0, key.1).is_none()
                && self.oracle.outside.last_offset_groups.contains(&key.0);
            if position != Some(end) && !is_last && !self.oracle.has_committed_last_offsets(&key, start, end)
            {
                let what = format!("group {key:?} has committed {position:?}, the log is {start} to {end}");
                return Some((Some(key), what));
            }
        }
        None
    }

    /// How many records are still to be processed, and how many to be committed, in sum.
    pub(super) fn left(&self, node: &Node) -> u64 {
        let left = self.read_logs(node).map(|(key, log)| {
            let start = log.start();
            let end = log.high_watermark();
            let position = self.committed(node, &key).unwrap_or(start);
            let uncommitted = end.saturating_sub(position.max(start));
            self.oracle.delivery.missing(&key, start, end) + u64::try_from(uncommitted).unwrap_or(0)
        });
        left.sum()
    }

    /// Returns a group's committed offset. In upstream mode a partition without a cursor has Kafka's.
    fn committed(&self, node: &Node, key: &Key) -> Option<i64> {
        match &self.broker.cluster {
            Some(cluster) => cluster.shown_offset(node, key),
            None => node.groups().committed(&key.0, key.1),
        }
    }

    /// The logs that groups with members read and that have records, and for which group.
    pub(super) fn read_logs<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = (Key, &'a Log)> {
        self.groups.iter().flat_map(move |group| {
            let logs = node.logs().filter(|log| {
                let topic = node.topic_by_id(log.topic());
                topic.is_some_and(|topic| group.topics.contains(&topic.name))
            });
            logs.filter(|log| log.high_watermark() > log.start())
                .map(|log| ((group.name.clone(), (log.topic(), log.partition())), log))
        })
    }
}
