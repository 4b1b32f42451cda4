//! Holds a group while an operator skips a record, so that the mirror brings the result to Kafka.

use anabranch_core::cursor::Plain;
use anabranch_upstream::placeholder::{self, Partitions};
use anabranch_upstream::shard::group_lock::Entered;
use anabranch_upstream::shard::passage::{awaited_by_takeover, take_urgently};
use anabranch_upstream::shard::topics;

use super::Shard;
use crate::broker::backend::NotHeld;

/// A group that is locked in Kafka for as long as this exists.
pub(crate) struct HeldGroup<'a> {
    shard: &'a Shard,
    group: &'a str,
    _entered: Entered,
    /// What the group has committed in Kafka, in the partition that was named.
    pub(crate) committed: Option<Plain>,
}

impl<'a> HeldGroup<'a> {
    /// Takes a group over unless it is held. Returns `None` for a group that this shard does not
    /// know: the HTTP port must not open Kafka's other groups.
    ///
    /// # Errors
    /// Why the group cannot be locked, or its offset is not known.
    pub(crate) async fn take(
        shard: &'a Shard,
        group: &'a str,
        topic: &str,
        partition: i32,
    ) -> Result<Option<Self>, NotHeld> {
        let broker = &shard.host.0;
        if !broker.with(|core| core.node().groups().groups().contains_key(group)) && !shard.has_stopped(group)
        {
            return Ok(None);
        }
        let failed =
            |failure| NotHeld::Failed(format!("cannot look up {topic}-{partition} in Kafka: {failure}"));
        let missing = topics::missing(shard, [topic]);
        topics::adopt(shard, &missing).await.map_err(failed)?;
        let found = broker.with(|core| {
            let topic = core.node().topic_by_name(topic)?;
            Some((topic.id, topic.log(partition)?))
        });
        let Some((topic_id, log)) = found else {
            return Ok(None);
        };
        if !anabranch_upstream::shard::spread::gather(shard, group, Some(topic)).await {
            return Err(NotHeld::Pending(format!(
                "topic {topic:?} is on its way to the node of group {group:?}"
            )));
        }
        let Some(entered) = take_urgently(shard, group, (topic_id, partition)).await else {
            let awaited = awaited_by_takeover(shard, group);
            let why = awaited
                .as_deref()
                .unwrap_or("Kafka is rebalancing the group, or is slow to respond");
            return Err(NotHeld::Pending(format!(
                "the node has yet to take group {group:?} from Kafka: {why}"
            )));
        };
        let entered = entered.map_err(|why| {
            NotHeld::Failed(format!("cannot lock group {group:?} in Kafka: {}", why.message()))
        })?;
        shard.logs.refresh(&[log]).await;
        let wanted = Partitions::from([(topic.to_owned(), [partition].into())]);
        let offsets = placeholder::committed(&shard.node.cluster, group, Some(&wanted), false).await;
        let found = offsets
            .map_err(failed)?
            .remove(topic)
            .and_then(|mut all| all.remove(&partition));
        Ok(Some(Self {
            shard,
            group,
            _entered: entered,
            committed: found.map(|found| Plain {
                offset: found.offset,
                leader_epoch: -1,
                metadata: found.metadata,
                commit_ms: broker.clock.now().wall_ms,
                expires_ms: None,
            }),
        }))
    }
}

impl Drop for HeldGroup<'_> {
    fn drop(&mut self) {
        self.shard.locks.wake(self.group);
    }
}
