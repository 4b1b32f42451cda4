//! Learns the bounds of split logs at a takeover or a move. Members may have got any record below a log's end, so a split
//! cannot be recovered without it.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_core::ids::{LogId, TopicId};
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;

use super::role::{PATIENCE, RETRY};
use super::{Host, Locked, Shard, topics, truncation};
use crate::Failure;
use crate::cluster::Cluster;
use crate::kafka::Mutant;
use crate::logs::Logs;

/// How long all brokers have to say whether they know a topic.
const CONFIRM_TIME: Duration = Duration::from_secs(3);

/// The split logs whose leaders have not reported, with their topics.
pub(super) struct Unreported {
    logs: BTreeMap<LogId, (TopicId, String)>,
    /// The topics among them that no broker knows, or whose name has another id.
    deleted: Vec<String>,
}

impl Unreported {
    /// Lists the logs of these split partitions.
    pub(super) fn of(node: &Node, split: impl IntoIterator<Item = (TopicId, i32)>) -> Self {
        let logs = split.into_iter().filter_map(|(id, index)| {
            let topic = node.topic_by_id(id)?;
            Some((topic.log(index)?, (id, topic.name.clone())))
        });
        Self {
            logs: logs.collect(),
            deleted: Vec::new(),
        }
    }

    /// Asks once for the bounds of `all` logs, and for those of the split ones for up to [`PATIENCE`]. Returns the logs
    /// whose leaders have not reported.
    pub(super) async fn ask(&mut self, cluster: &Cluster, logs: &Logs, all: &[LogId]) -> Vec<LogId> {
        let runtime = &cluster.runtime;
        let deadline = runtime.now() + PATIENCE;
        let (split, mut results) = (self.logs.clone(), logs.refresh(all).await);
        let unknown = Err(Failure::Rejected(ErrorCode::UnknownTopicOrPartition));
        loop {
            // Bounds are asked for by name, so they are the split's only if the name still has its id afterwards.
            let replaced = replaced(cluster, &split).await;
            self.logs.clone_from(&split);
            self.logs.retain(|log, (_, name)| {
                let is_reported = results.get(log).is_some_and(Result::is_ok);
                replaced.iter().flatten().any(|other| other == name)
                    || !(is_reported || runtime.breaks(Mutant::UnknownEndIsZero))
            });
            let missing = self
                .logs
                .iter()
                .filter(|(log, _)| results.get(log) == Some(&unknown));
            let names = Vec::from_iter(missing.map(|(_, (_, name))| name.clone()));
            let asked = crate::topics::unknown_to_all(cluster, names);
            self.deleted = runtime.within(CONFIRM_TIME, asked).await.unwrap_or_default();
            self.deleted.extend(replaced.iter().flatten().cloned());
            let is_known =
                replaced.is_some() && self.logs.values().all(|(_, name)| self.deleted.contains(name));
            if is_known || runtime.now() > deadline {
                return Vec::from_iter(
                    results
                        .into_iter()
                        .filter_map(|(log, result)| result.is_err().then_some(log)),
                );
            }
            runtime.wait(RETRY).await;
            results.extend(logs.refresh(&Vec::from_iter(self.logs.keys().copied())).await);
        }
    }

    /// Ends the splits. Those of a deleted topic go with it, and their members stay in the group, as on Kafka.
    pub(super) fn end<H: Host>(self, shard: &Shard<H>, core: &mut Locked<'_, H::Journal>) {
        for (log, (id, name)) in self.logs {
            if self.deleted.contains(&name) {
                let ((), deleted) = core
                    .engine
                    .update(core.now, |update| topics::delete(shard, update, id));
                core.outcomes.push(deleted);
            } else {
                truncation::end_splits(core, log);
            }
        }
    }
}

/// Returns the names of these logs that Kafka has given to a topic with another id; `None` if it does not respond.
async fn replaced(cluster: &Cluster, logs: &BTreeMap<LogId, (TopicId, String)>) -> Option<Vec<String>> {
    let ids = BTreeMap::from_iter(logs.values().map(|(id, name)| (name.clone(), *id)));
    if ids.is_empty() {
        return Some(Vec::new());
    }
    let names = Vec::from_iter(ids.keys().cloned());
    let described = cluster.runtime.within(CONFIRM_TIME, cluster.describe(&names));
    let mut found = crate::topics::ids(described.await?.ok()?);
    found.retain(|name, id| {
        TopicId(*id) != TopicId::default() && ids.get(name).is_some_and(|known| *known != TopicId(*id))
    });
    Some(found.into_keys().collect())
}
