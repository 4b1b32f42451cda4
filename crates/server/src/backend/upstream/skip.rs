//! Holds a group while an operator skips a record, so that the mirror brings the result to Kafka.

use anabranch_core::cursor::Plain;
use anabranch_upstream::placeholder::{self, Partitions};
use anabranch_upstream::shard::group_lock::{self, Entered};
use anabranch_upstream::shard::topics;

use super::Shard;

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
    ) -> Result<Option<Self>, String> {
        let broker = &shard.host.0;
        if !broker.with(|core| core.node().groups().groups().contains_key(group)) {
            return Ok(None);
        }
        let failed = |failure| format!("cannot look up {topic}-{partition} in Kafka: {failure}");
        let missing = topics::missing(shard, [topic]);
        topics::adopt(shard, &missing).await.map_err(failed)?;
        let Some(log) = broker.with(|core| core.node().topic_by_name(topic)?.log(partition)) else {
            return Ok(None);
        };
        if !anabranch_upstream::shard::spread::gather(shard, group, Some(topic)).await {
            return Err(format!(
                "topic {topic:?} is on its way to the node of group {group:?}; retry"
            ));
        }
        let entered = group_lock::take_over(shard, group).await;
        let entered =
            entered.map_err(|why| format!("cannot lock group {group:?} in Kafka: {}", why.message()))?;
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
