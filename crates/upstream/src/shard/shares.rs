//! What share groups need from Kafka: topics, bounds and times.
//!
//! Their state is the shard's alone, so Kafka needs no share groups. Each position has the leader epoch of its log, by which a
//! new owner finds records that Kafka has lost while no owner watched.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::ids::{LogId, Offset};
use anabranch_core::log::Log;
use anabranch_core::node::Node;
use anabranch_core::security::ResourceType;
use anabranch_core::share::{PartitionKey, Shares, TimeTask};
use anabranch_engine::fetch::{Fetch, Place, Want, WantTopic};
use anabranch_engine::journal::Appender;
use anabranch_engine::share::ShareFetch;
use anabranch_wire::ErrorCode;

pub use super::letters::{kafka_stores_letter_setting, write_letters};
use super::{
    Host, Locked, RESERVED_PREFIX, Shard, bounds, group_settings, share_locks, share_mirror, topics,
};

/// How long a fetch waits for its group's lock in Kafka.
const LOCK_WAIT: Duration = Duration::from_secs(1);

/// Makes every client refresh its metadata and ask again.
const ASK_AGAIN: ErrorCode = ErrorCode::NotLeaderOrFollower;

impl<J: Appender> Locked<'_, J> {
    pub(super) fn share<T>(&mut self, work: impl FnOnce(&mut Shares<'_>) -> T) -> T {
        let (result, outcome) = self.engine.share(self.group_clock.now(self.now), work);
        self.outcomes.push(outcome);
        result
    }
}

impl<H: Host> Shard<H> {
    pub(super) fn share<T>(&self, work: impl FnOnce(&mut Shares<'_>) -> T) -> T {
        self.host.with(|core| core.share(work))
    }
}

fn log_of(node: &Node, key: PartitionKey) -> Option<&Log> {
    node.log(node.topic_by_id(key.0)?.log(key.1)?)
}

/// Adopts the topics of a join or a reset, locks the group's id in Kafka, and creates the group unless it exists.
pub async fn admit(shard: &Shard<impl Host>, group: &str, names: &[String]) -> Result<(), Refused> {
    if group.is_empty() || group.starts_with(RESERVED_PREFIX) {
        let text = format!("a group id must not be empty or begin with {RESERVED_PREFIX}");
        return Err(Refused::new(ErrorCode::InvalidGroupId, text));
    }
    shard.share(|shares| shares.check_available(group))?;
    topics::adopt(shard, &topics::unwatched(shard, names))
        .await
        .map_err(|failure| share_mirror::refusal(&failure))?;
    super::spread::admit(shard, group, names, true).await?;
    let is_new = shard.read(|node| node.shares().find(group).is_err());
    share_locks::take(shard, group).await?;
    if is_new {
        return Ok(());
    }
    // Where the group starts in a further topic may have been set just now.
    let read = group_settings::read(shard, group).await;
    read.map(drop).map_err(|failure| share_mirror::refusal(&failure))
}

/// Deletes an empty group durably, with its offsets and its lock in Kafka.
pub async fn delete(shard: &Shard<impl Host>, group: &str) -> Result<(), Refused> {
    shard.share(|shares| shares.check_empty(group))?;
    share_locks::delete(shard, group).await
}

/// Has the leaders confirm the logs of a request's session. Returns the group and topics that its client must be allowed to read.
pub async fn prepare(shard: &Shard<impl Host>, fetch: &mut ShareFetch) -> BTreeSet<(ResourceType, String)> {
    let (request, group) = (fetch.request(), fetch.request().group.to_string());
    let mut keys = BTreeSet::from_iter(request.partitions.keys().copied());
    if request.is_fetch && !request.is_renewal && !request.closes() {
        let as_fetch = shard.read(|node| {
            keys.extend(node.shares().session_partitions(request));
            as_fetch(node, &group, &Vec::from_iter(keys.iter().copied()))
        });
        let (denied, _) = bounds::prepare(shard, &as_fetch, false).await;
        let listed = Vec::from_iter(&keys);
        for (position, error) in denied.iter().flat_map(anabranch_engine::rights::Denied::errors) {
            fetch.withhold(*listed[*position], *error);
        }
        if !share_locks::holds(shard, &group, LOCK_WAIT).await {
            keys.iter().for_each(|key| fetch.withhold(*key, ASK_AGAIN));
        }
    }
    for key in follow_leader_epochs(shard, &group, &keys).await {
        fetch.withhold(key, ASK_AGAIN);
    }
    shard.read(|node| {
        let topics = keys.iter().filter_map(|key| node.topic_by_id(key.0));
        topics
            .map(|topic| (ResourceType::Topic, topic.name.clone()))
            .chain([(ResourceType::Group, group)])
            .collect()
    })
}

/// Describes where a group reads as a Fetch, with the partitions in the order of `keys`.
fn as_fetch(node: &Node, group: &str, keys: &[PartitionKey]) -> Fetch {
    let group = node.shares().groups().get(group);
    let want = |key: &PartitionKey| {
        let end = log_of(node, *key).map_or(0, Log::high_watermark);
        let offset = group
            .and_then(|group| group.position(*key))
            .map_or(end, |position| position.start().min(end));
        Want {
            partition: key.1,
            leader_epoch: -1,
            offset,
            bytes_max: 0,
        }
    };
    let topics = keys.chunk_by(|a, b| a.0 == b.0).map(|keys| WantTopic {
        place: Place::Id(keys[0].0),
        partitions: keys.iter().map(want).collect(),
    });
    Fetch {
        bytes_min: 0,
        bytes_max: 0,
        topics: topics.collect(),
    }
}

/// Stores the leader epoch of each log before a request can finish records of that epoch. Returns the partitions
/// whose leader has not said whether records were lost.
async fn follow_leader_epochs(
    shard: &Shard<impl Host>,
    group: &str,
    keys: &BTreeSet<PartitionKey>,
) -> Vec<PartitionKey> {
    let (mut due, mut unchecked) = (Vec::new(), BTreeMap::new());
    shard.read(|node| {
        let Ok(found) = node.shares().find(group) else {
            return;
        };
        for (key, log) in keys
            .iter()
            .filter_map(|key| Some((*key, log_of(node, *key)?.id())))
        {
            let Some((stored, current)) = found.leader_epoch(key).zip(shard.logs.leader_epoch_at(log, 0))
            else {
                continue;
            };
            if !stored.is_checked {
                unchecked.insert(log, stored.epoch);
            }
            if !stored.is_checked || stored.epoch != current {
                due.push((key, log, current));
            }
        }
    });
    if due.is_empty() {
        return Vec::new();
    }
    let (ends, mut unknown) = (shard.logs.epoch_ends(&unchecked).await, Vec::new());
    shard.share(|shares| {
        for (key, log, current) in due {
            let former_end = ends.get(&log).copied();
            if former_end.is_none() && unchecked.get(&log).is_some_and(|stored| (0..current).contains(stored)) {
                unknown.push(key);
            } else if let Some(end) = shares.set_leader_epoch(group, key, current, former_end) {
                tracing::warn!(group, %log, "the share group goes back, since Kafka has lost its records from offset {end} on");
            }
        }
    });
    unknown
}

/// Moves share groups back, since Kafka has lost the records of a log from `offset` on.
pub(super) fn rewind(shard: &Shard<impl Host>, log: LogId, offset: Offset) {
    shard.host.with(|core| {
        let found = core
            .node()
            .log(log)
            .filter(|_| !core.node().shares().groups().is_empty());
        if let Some(key) = found.map(|log| (log.topic(), log.partition())) {
            core.share(|shares| shares.truncate(key, offset));
            // Under the same lock, or a scan would go on to the former end.
            topics::publish(shard, core, &[log]);
        }
    });
}

/// Asks Kafka for the first record at or after a time.
pub async fn offset_at(shard: &Shard<impl Host>, task: &TimeTask) -> Result<Option<Offset>, String> {
    let name = shard
        .read(|node| Some(node.topic_by_id(task.view.key.0)?.name.clone()))
        .ok_or("the topic is deleted")?;
    let asked = BTreeMap::from([((name, task.view.key.1), task.time_ms)]);
    let mut listed = crate::topics::list_offsets(&shard.settings.cluster, &asked, false).await;
    let (_, found) = listed.pop_first().ok_or("Kafka's response lacks the partition")?;
    let (offset, _) = found.map_err(|failure| failure.to_string())?;
    Ok((offset >= 0).then_some(offset))
}
