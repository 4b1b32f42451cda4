//! Sets the offsets of a stopped group in Kafka back to its lowest positions in the journal, while no node runs.
//!
//! That undoes what a [slice offset in Kafka](crate::slice_commits) has made the group skip. By then its consumers have
//! overwritten the mark that names the deployment, so the state topics are searched for the group.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_client::{Address, Config};
use anabranch_core::cursor::{Cursor, SliceOffset};
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{MetadataRequest, MetadataResponse};
use anabranch_wire::prim::Uuid;
use serde::Serialize;

use super::RESERVED_PREFIX;
use super::release::{require_no_node, stored_state};
use super::split_mark::SplitMark;
use crate::Failure;
use crate::cluster::{Cluster, metadata_request};
use crate::description::{self, Description, parse_placeholder};
use crate::placeholder::{self, LeaderEpochs, Offsets, Placeholder};
use crate::slice_commits::SliceCommit;
use crate::topics::{self, Partition};

/// What a rewind does to one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RewindStep {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset that Kafka has, which may be a slice offset; `None` if it has none.
    pub from: Option<i64>,
    /// The offset at which the group resumes.
    pub to: Offset,
    /// At most so many committed records are delivered again.
    pub repeated_records_max: u64,
    /// So many offsets from the lowest position on are no longer in the log.
    pub deleted_records: u64,
}

/// A rewind that is planned.
pub struct Rewind {
    /// The deployment whose state has the positions.
    pub deployment: String,
    /// One for each partition in which the group has a position.
    pub steps: Vec<RewindStep>,
    /// What could not be considered, in sentences.
    pub warnings: Vec<String>,
    cluster: Arc<Cluster>,
    group: String,
    offsets: Offsets,
}

/// A cursor in a journal.
struct StoredCursor {
    topic_id: Uuid,
    shard: u16,
    lowest: Offset,
    highest: Offset,
    /// `None` for a split one.
    metadata: Option<String>,
}

type Cursors = BTreeMap<Partition, StoredCursor>;

impl Rewind {
    /// Plans a rewind, and changes nothing. Without a `deployment` it takes the one that has positions of the group.
    ///
    /// # Errors
    /// A sentence: Kafka fails, the group has members, a node runs, or not exactly one deployment has the group.
    pub async fn plan(
        bootstrap: &[Address],
        config: Config,
        group: &str,
        deployment: Option<&str>,
    ) -> Result<Self, String> {
        if bootstrap.is_empty() {
            return Err("no Kafka cluster is named".to_owned());
        }
        let cluster = Cluster::new(bootstrap, config, 4);
        let failed = |failure| failed(group, &failure);
        let found = describe_stopped(&cluster, group).await?;
        let locked_by = found
            .placeholder()
            .and_then(|(name, _)| Some(parse_placeholder(name)?.0));
        let all = MetadataRequest {
            topics: None,
            ..metadata_request(&[])
        };
        let described = cluster.metadata(&all).await.map_err(failed)?;
        let mut warnings = Vec::new();
        let (deployment, mut cursors) = search(
            &cluster,
            &described,
            group,
            deployment.or(locked_by),
            &mut warnings,
        )
        .await?;
        if let Some(other) = locked_by.filter(|other| *other != deployment) {
            return Err(format!(
                "group {group:?} is held by the deployment {other:?}; release it there first"
            ));
        }
        require_no_node(
            &cluster,
            &deployment,
            "stop all nodes first, since they change the positions",
        )
        .await?;
        let ids = topics::ids(described);
        cursors.retain(|(topic, index), cursor| {
            let is_same = ids.get(topic) == Some(&cursor.topic_id);
            if !is_same {
                warnings.push(format!(
                    "{topic}-{index} is left out: its topic was deleted, or this user may not describe it"
                ));
            }
            is_same
        });
        let committed = placeholder::committed(&cluster, group, None, false)
            .await
            .map_err(failed)?;
        let mut bounds = topics::bounds(&cluster, &Vec::from_iter(cursors.keys().cloned())).await;
        let mut steps = Vec::new();
        let mut offsets = Offsets::new();
        for (at, cursor) in cursors {
            let log = bounds
                .remove(&at)
                .unwrap_or(Err(Failure::Rejected(ErrorCode::LeaderNotAvailable)))
                .map_err(failed)?;
            let from = committed
                .get(&at.0)
                .and_then(|all| all.get(&at.1))
                .map(|one| one.offset);
            let step = cursor.step(at, from.filter(|from| *from >= 0), log.start, log.high_watermark);
            if step.from != Some(step.to) {
                // With the mark, members that return to a node continue the split.
                let mark = || SplitMark::new(&deployment, cursor.shard).at(step.to);
                let key = (step.topic.clone(), cursor.topic_id, step.partition);
                offsets.insert(key, (step.to, cursor.metadata.unwrap_or_else(mark)));
            }
            steps.push(step);
        }
        for one in SliceCommit::among(group, &committed) {
            if !steps
                .iter()
                .any(|step| step.topic == one.topic && step.partition == one.partition)
            {
                warnings.push(format!(
                    "{one}; the state has no position there, so set one with `anabranch group reset`"
                ));
            }
        }
        Ok(Self {
            deployment,
            steps,
            warnings,
            cluster,
            group: group.to_owned(),
            offsets,
        })
    }

    /// Removes the group's placeholder, if it has one, and commits the offsets.
    ///
    /// # Errors
    /// A sentence. Some offsets may be stored, and the rewind can be repeated.
    pub async fn apply(&self) -> Result<(), String> {
        let failed = |failure| failed(&self.group, &failure);
        let found = describe_stopped(&self.cluster, &self.group).await?;
        let lock = Vec::from_iter(&found.members);
        description::remove(&self.cluster, &self.group, &lock)
            .await
            .map_err(failed)?;
        let mut tool = Placeholder::new(Arc::clone(&self.cluster), &self.group, "");
        let rejected = tool
            .commit_each(&self.offsets, &LeaderEpochs::new())
            .await
            .map_err(failed)?;
        rejected
            .into_values()
            .next()
            .map_or(Ok(()), |error| Err(failed(Failure::Rejected(error))))
    }
}

impl StoredCursor {
    /// Plans the step from Kafka's offset. It ends within the log, or `auto.offset.reset` would decide again.
    fn step(
        &self,
        (topic, partition): Partition,
        from: Option<i64>,
        log_start: Offset,
        log_end: Offset,
    ) -> RewindStep {
        let to = from
            .unwrap_or(Offset::MAX)
            .min(self.lowest)
            .min(log_end)
            .max(log_start);
        let reached = from
            .and_then(SliceOffset::from_wire)
            .map_or(0, SliceOffset::offset);
        RewindStep {
            topic,
            partition,
            from,
            to,
            repeated_records_max: u64::try_from(reached.max(self.highest).min(log_end) - to).unwrap_or(0),
            deleted_records: u64::try_from(log_start - self.lowest).unwrap_or(0),
        }
    }
}

fn failed(group: &str, failure: &Failure) -> String {
    format!("cannot rewind group {group:?} in Kafka: {failure}")
}

/// Describes a group, which must have no member but a placeholder.
async fn describe_stopped(cluster: &Cluster, group: &str) -> Result<Description, String> {
    let found = Description::of(cluster, group)
        .await
        .map_err(|failure| failed(group, &failure))?;
    match found.members.len() - usize::from(found.placeholder().is_some()) {
        0 => Ok(found),
        count => Err(format!(
            "cannot rewind group {group:?}: {}; stop all its consumers first",
            description::direct_members(count)
        )),
    }
}

/// Returns the one deployment that has cursors of a group, and those.
async fn search(
    cluster: &Arc<Cluster>,
    described: &MetadataResponse,
    group: &str,
    wanted: Option<&str>,
    warnings: &mut Vec<String>,
) -> Result<(String, Cursors), String> {
    let mut found = BTreeMap::<&str, Cursors>::new();
    for topic in &described.topics {
        let name = topic
            .name
            .as_deref()
            .and_then(|name| name.strip_prefix(RESERVED_PREFIX)?.strip_suffix(".state"));
        let Some(name) = name.filter(|name| wanted.is_none_or(|wanted| wanted == *name)) else {
            continue;
        };
        for shard in 0..u16::try_from(topic.partitions.len()).unwrap_or(u16::MAX) {
            match stored_state(cluster, name, shard, group).await {
                Ok(state) => add_cursors(state.node(), group, shard, found.entry(name).or_default()),
                Err(why) => warnings.push(format!("the deployment {name:?} was not searched: {why}")),
            }
        }
    }
    found.retain(|_, cursors| !cursors.is_empty());
    if found.len() > 1 {
        let names = Vec::from_iter(found.keys());
        return Err(format!(
            "the deployments {names:?} have positions of group {group:?}; name one with --deployment"
        ));
    }
    let (name, cursors) = found.pop_first().ok_or_else(|| {
        let place = wanted.map_or("any deployment".to_owned(), |name| format!("the deployment {name:?}"));
        let causes = String::from_iter(warnings.iter().flat_map(|why| ["; ", why]));
        format!("found no position of group {group:?} in the state of {place}{causes}; `anabranch group reset` can set it back to a time")
    })?;
    Ok((name.to_owned(), cursors))
}

/// Adds a group's cursors in the state of a shard. Of two shards that have one, the lower position loses no record.
fn add_cursors(node: &Node, group: &str, shard: u16, cursors: &mut Cursors) {
    let groups = node.groups();
    for (key, cursor) in groups
        .groups()
        .get(group)
        .into_iter()
        .flat_map(|state| &state.cursors)
    {
        let Some((topic, lowest @ 0..)) = node.topic_by_id(key.0).zip(groups.resume_offset(group, *key))
        else {
            continue;
        };
        let at = (topic.name.clone(), key.1);
        if SliceOffset::has_slice(lowest) || cursors.get(&at).is_some_and(|other| other.lowest <= lowest) {
            continue;
        }
        let stored = StoredCursor {
            topic_id: topic.id.0,
            shard,
            lowest,
            highest: groups.repeated_from(group, *key, lowest).1,
            metadata: match cursor {
                Cursor::Plain(plain) => Some(plain.metadata.clone()),
                Cursor::Divided(_) => None,
            },
        };
        cursors.insert(at, stored);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rewind_passes_no_record_and_ends_within_the_log() {
        let cursor = StoredCursor {
            topic_id: [1; 16],
            shard: 0,
            lowest: 100,
            highest: 300,
            metadata: None,
        };
        for (from, log, expected) in [
            (Some(900), 0..900, (100, 800, 0)),
            (Some((5 << 46) + 350), 0..900, (100, 250, 0)),
            (None, 0..900, (100, 200, 0)),
            (Some(40), 0..900, (40, 260, 0)),
            (Some(900), 150..900, (150, 750, 50)),
            (Some(900), 0..80, (80, 0, 0)),
        ] {
            let step = cursor.step(("t".to_owned(), 0), from, log.start, log.end);
            assert_eq!(
                (step.to, step.repeated_records_max, step.deleted_records),
                expected
            );
        }
    }
}
