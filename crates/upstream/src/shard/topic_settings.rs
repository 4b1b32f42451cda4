//! The settings that a node follows of Kafka's topics. The policy is stored. Retention is volatile, and serves only to warn.

use anabranch_core::ids::TopicId;
use anabranch_core::meta::{Command, Resource};

use super::topics::POLICY;
use super::{Host, Shard};
use crate::journal::Retention;
use crate::{Failure, lock, topics};

impl<H: Host> Shard<H> {
    /// Returns the retention of a topic in Kafka. It has no limits until Kafka has reported them.
    pub fn retention_in_kafka(&self, topic: TopicId) -> Retention {
        lock(&self.topics.retention)
            .get(&topic)
            .copied()
            .unwrap_or_default()
    }
}

/// Follows the `cleanup.policy` and the retention of these topics.
pub(super) async fn refresh(shard: &Shard<impl Host>, names: &[String]) -> Result<(), Failure> {
    let keys = [POLICY, "retention.ms", "retention.bytes"];
    let described = topics::configs(&shard.settings.cluster, names, &keys).await?;
    shard.update(|update| {
        lock(&shard.topics.retention).retain(|id, _| update.node().topic_by_id(*id).is_some());
        for (name, found) in described {
            let (Ok(mut found), Some(topic)) = (found, update.node().topic_by_name(&name)) else {
                continue;
            };
            lock(&shard.topics.retention).insert(topic.id, Retention::of(&found));
            let mut configs = topic.configs.clone();
            configs.extend(found.remove_entry(POLICY));
            if configs != topic.configs {
                update.run(vec![Command::SetConfigs {
                    resource: Resource::Topic(name),
                    configs,
                }]);
            }
        }
    });
    Ok(())
}
