//! Holds a group while an operator skips a record, so that the mirror brings the result to Kafka.

use std::sync::Arc;

use anabranch_core::cursor::Plain;
use anabranch_upstream::placeholder::{self, Partitions};

use super::locks::{self, Entered};
use super::{shard, topics};
use crate::broker::Broker;

/// A group that is locked in Kafka for as long as this exists.
pub(crate) struct HeldGroup<'a> {
    broker: &'a Broker,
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
        broker: &'a Arc<Broker>,
        group: &'a str,
        topic: &str,
        partition: i32,
    ) -> Result<Option<Self>, String> {
        let (is_known, _) = broker.group_read(|groups, _| groups.groups().contains_key(group));
        let Some(shard) = Some(shard(broker)).filter(|_| is_known) else {
            return Ok(None);
        };
        let entered = locks::take_over(broker, group).await;
        let entered =
            entered.map_err(|why| format!("cannot lock group {group:?} in Kafka: {}", why.message()))?;
        let failed = |failure| format!("cannot look up {topic}-{partition} in Kafka: {failure}");
        let missing = topics::missing(broker, [topic]);
        topics::adopt(broker, &missing).await.map_err(failed)?;
        let Some(log) = broker.with(|core| core.node().topic_by_name(topic)?.log(partition)) else {
            return Ok(None);
        };
        shard.logs.refresh(&[log]).await;
        let wanted = Partitions::from([(topic.to_owned(), [partition].into())]);
        let offsets = placeholder::committed(&shard.locks.cluster, group, Some(&wanted), false).await;
        let found = offsets
            .map_err(failed)?
            .remove(topic)
            .and_then(|mut all| all.remove(&partition));
        Ok(Some(Self {
            broker,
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
        shard(self.broker).locks.wake(self.group);
    }
}
