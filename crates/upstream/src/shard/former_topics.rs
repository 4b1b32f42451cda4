//! The offsets of the topics that a held group no longer reads.
//!
//! The placeholder does not subscribe to such a topic, so Kafka expires and deletes its offsets as it would without the
//! node. The shard renews them only for a member's commit, and does not bring them back.

use std::time::Duration;

use super::Host;
use super::mirror::Mirror;
use crate::Failure;
use crate::placeholder;

/// How often Kafka is asked whether it still has these offsets.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

impl<H: Host> Mirror<H> {
    /// Notes that Kafka has got all commits that are older than `margin`, unless that is known of an earlier time.
    pub(super) fn inherit_commits(&mut self, margin: Duration) {
        let now_ms = self.shard.host.with(|core| core.now.wall_ms);
        let margin_ms = i64::try_from(margin.as_millis()).unwrap_or(i64::MAX);
        self.mirrored
            .inherited_ms
            .get_or_insert(now_ms.saturating_sub(margin_ms));
    }

    /// Has the placeholder subscribe to what the members do.
    pub(super) async fn follow_subscriptions(&mut self) -> Result<(), Failure> {
        let read = self.shard.read(|node| {
            // Without members it keeps every offset: the next ones may read any topic.
            let has_members = node.groups().has_members(&self.group);
            has_members.then(|| node.groups().topics_read(&self.group))
        });
        let read = read.unwrap_or_default();
        self.placeholder
            .subscribe(move |topic| read.contains(topic))
            .await?;
        if self
            .checked_at
            .is_none_or(|at| self.shard.now() - at >= CHECK_INTERVAL)
        {
            self.checked_at = Some(self.shard.now());
            if let Err(failure) = self.check_former_topics().await {
                tracing::debug!(group = self.group, %failure, "the offsets of former topics were not checked");
            }
        }
        Ok(())
    }

    /// Notes which of these offsets Kafka has already, and drops those that it had and has removed.
    async fn check_former_topics(&mut self) -> Result<(), Failure> {
        let omitted = self.placeholder.omitted();
        if omitted.is_empty() {
            return Ok(());
        }
        let in_kafka =
            placeholder::committed(&self.shard.locks.cluster, &self.group, Some(&omitted), false).await?;
        let mut removed = Vec::new();
        for (key, own) in self.commits().0 {
            let (topic, _, partition) = &key;
            let found = in_kafka.get(topic).and_then(|offsets| offsets.get(partition));
            let Some(found) = found.filter(|found| found.error.is_ok()) else {
                continue;
            };
            let is_inherited = Some(own.commit_ms) <= self.mirrored.inherited_ms;
            if is_inherited && found.offset == own.offset && found.metadata == own.metadata {
                self.mirrored.commits.insert(key, own);
            } else if found.offset < 0 && self.mirrored.commits.get(&key) == Some(&own) {
                self.mirrored.commits.remove(&key);
                removed.push((topic.clone(), vec![*partition]));
            }
        }
        if !removed.is_empty() {
            // The coordinator keeps the offsets of a topic that a member has subscribed to meanwhile.
            self.shard.host.with(|core| {
                core.group(|groups, topics, now| groups.delete_offsets(now, topics, &self.group, &removed).1)
            });
        }
        Ok(())
    }
}
