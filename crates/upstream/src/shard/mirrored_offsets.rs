//! Commits the offsets of a held group in Kafka, as its placeholder.
//!
//! Kafka's retention counts from the last commit that it has got, so it also gets those that change no offset.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_core::cursor::{Cursor, Live};
use anabranch_core::group::Topics;
use anabranch_core::ids::{Lsn, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_wire::prim::Uuid;

use super::mirror::Mirror;
use super::{Host, Shard};
use crate::kafka::Mutant;
use crate::placeholder::{LeaderEpochs, Offsets, SESSION};
use crate::{Failure, lock};

/// Without a commit, the placeholder sends a heartbeat after this time.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// Offsets that one log line lists.
const LOGGED_OFFSETS_MAX: usize = 100;

/// What Kafka is to have of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) offset: i64,
    pub(super) metadata: String,
    /// When a member has last committed, in milliseconds since 1970.
    pub(super) commit_ms: i64,
}

/// Commits by topic name, topic id and partition.
pub(super) type Commits = BTreeMap<(String, Uuid, i32), Commit>;

/// Which commits Kafka has of a held group.
#[derive(Debug, Default)]
pub(super) struct Mirrored {
    pub(super) commits: Commits,
    /// Kafka got the members' commits up to this time before this task began, in milliseconds since 1970.
    pub(super) inherited_ms: Option<i64>,
}

fn to_offsets(commits: &Commits) -> Offsets {
    let each = commits.iter();
    each.map(|(key, commit)| (key.clone(), (commit.offset, commit.metadata.clone())))
        .collect()
}

/// Returns the offset at which a group could resume a partition in Kafka; `None` without a cursor.
pub(super) fn offset_for_kafka(
    shard: &Shard<impl Host>,
    node: &Node,
    group: &str,
    key: (TopicId, i32),
) -> Option<Offset> {
    let groups = node.groups();
    match groups.cursor_of(group, key)? {
        Cursor::Divided(split) if shard.runtime.breaks(Mutant::HighestMirrored) => {
            split.resume(&Live::default()).highest()
        }
        _ if shard.runtime.breaks(Mutant::GuessMirrored) => groups.committed(group, key),
        // Below the log start, a consumer with `auto.offset.reset=latest` would skip the records of all keys.
        _ if groups.suspends_keys(group) => {
            let log_start = node.partitions().log_start(key.0, key.1);
            let offset = groups.resume_offset(group, key)?;
            Some(if offset < 0 { offset } else { offset.max(log_start) })
        }
        _ => groups.resume_offset(group, key),
    }
}

impl<H: Host> Mirror<H> {
    /// Adds the offset to the bare marks of a group whose lock has lapsed while it had members. Such a mark was written
    /// with what only its writer knew of the slices, so its offset may be anywhere between their positions.
    pub(super) async fn complete_bare_marks(&mut self) -> Result<(), Failure> {
        let upstream = self.committed().await?;
        let (commits, after) = self.commits();
        let mut offsets = to_offsets(&commits);
        self.shard.read(|node| {
            offsets.retain(|(name, id, partition), (lowest, _)| {
                let found = upstream.get(name).and_then(|offsets| offsets.get(partition));
                let cursor = node.groups().cursor_of(&self.group, (TopicId(*id), *partition));
                let (Some(found), Some(Cursor::Divided(split))) = (found, cursor) else {
                    return false;
                };
                let highest = split.resume(&Live::default()).highest().unwrap_or(*lowest);
                self.shard.mark.is_bare(&found.metadata) && (*lowest..=highest).contains(&found.offset)
            });
        });
        self.covered(after).await?;
        self.placeholder
            .commit_each(&offsets, &LeaderEpochs::new())
            .await
            .map(drop)
    }

    pub(super) fn warn_of_lag(&mut self, failure: &Failure) {
        if self.warned_at.is_none_or(|at| self.shard.now() - at >= SESSION) {
            tracing::warn!(group = self.group, "its offsets in Kafka lag behind: {failure}");
            self.warned_at = Some(self.shard.now());
        }
    }

    /// Returns the offsets at which the group could resume in Kafka, and the entry that makes them durable.
    pub(super) fn commits(&self) -> (Commits, Lsn) {
        self.shard.read(|node| {
            let group = node.groups().groups().get(&self.group);
            let cursors = group.into_iter().flat_map(|group| &group.cursors);
            let offsets = cursors.filter_map(|(&key @ (id, partition), cursor)| {
                let offset = offset_for_kafka(&self.shard, node, &self.group, key)?;
                let metadata = match cursor {
                    Cursor::Plain(plain) => plain.metadata.clone(),
                    Cursor::Divided(_) => self.shard.mark.at(offset),
                };
                let name = node.topic_by_id(id)?.name.clone();
                let commit_ms = if self.shard.runtime.breaks(Mutant::RenewalNotMirrored) {
                    0
                } else {
                    cursor.commit_ms()
                };
                Some((
                    (name, id.0, partition),
                    Commit {
                        offset,
                        metadata,
                        commit_ms,
                    },
                ))
            });
            (offsets.collect(), node.state_lsn())
        })
    }

    /// Returns the commits that Kafka may lack, and the entry that makes them durable.
    fn unmirrored(&mut self) -> (Commits, Lsn) {
        // A commit that comes after this reading must find what Kafka is about to get.
        let mut in_kafka = lock(&self.lock.kafka_offsets);
        for name in self.placeholder.omitted().keys() {
            if let Some(id) = self.shard.read(|node| Some(node.topic_by_name(name)?.id)) {
                in_kafka.unsubscribed(id);
            }
        }
        let (mut commits, after) = self.commits();
        let mirrored = &mut self.mirrored.commits;
        // A commit that fails may have been stored all the same, so Kafka's value is unknown from here on.
        mirrored.retain(|key, commit| commits.get(key) == Some(commit));
        commits.retain(|key @ (_, id, partition), commit| {
            let is_mirrored = mirrored.contains_key(key);
            if is_mirrored {
                in_kafka.stored((TopicId(*id), *partition), commit.offset);
            } else {
                in_kafka.sent((TopicId(*id), *partition), commit.offset);
            }
            !is_mirrored
        });
        (commits, after)
    }

    /// Has the commits repeated whose date cannot show whether a member has renewed them. Dates stand still while the
    /// wall clock is before a time that the journal has noted, as after a jump ahead was corrected.
    fn doubt_undated_commits(&mut self) {
        let standing_ms = self.shard.host.with(|core| {
            let date_ms = core.node().dated(core.now).wall_ms;
            (date_ms > core.now.wall_ms).then_some(date_ms)
        });
        if let Some(standing_ms) = standing_ms {
            let omitted = self.placeholder.omitted();
            self.mirrored
                .commits
                .retain(|(topic, ..), commit| commit.commit_ms != standing_ms || omitted.contains_key(topic));
        }
    }

    fn leader_epochs(&self, offsets: &Offsets) -> LeaderEpochs {
        self.shard.read(|node| {
            let epochs = offsets.iter().filter_map(|((_, id, partition), (offset, _))| {
                let log = node.topic_by_id(TopicId(*id))?.log(*partition)?;
                let epoch = self.shard.logs.leader_epoch_at(log, *offset)?;
                Some(((*id, *partition), epoch))
            });
            epochs.collect()
        })
    }

    /// Commits the offsets that members have committed, and keeps the placeholder's session. If Kafka has rejected some offsets
    /// while the lock holds, it returns the first error; the next call tries those again.
    pub(super) async fn mirror(&mut self) -> Result<Option<Failure>, Failure> {
        let needs_heartbeat = self.shard.now() - self.confirmed_at >= HEARTBEAT_INTERVAL;
        if needs_heartbeat {
            self.doubt_undated_commits();
        }
        let (mut changed, after) = self.unmirrored();
        if changed.is_empty() && !needs_heartbeat {
            return Ok(None);
        }
        let offsets = to_offsets(&changed);
        let epochs = self.leader_epochs(&offsets);
        // While the state topic is unavailable, the group stays locked. A successor's placeholder fences this one.
        while self.covered(after).await.is_err() {
            self.heartbeat().await?;
        }
        let rejected = self.placeholder.commit_each(&offsets, &epochs).await?;
        changed.retain(|key, _| !rejected.contains_key(key));
        for ((_, id, partition), commit) in &changed {
            lock(&self.lock.kafka_offsets).stored((TopicId(*id), *partition), commit.offset);
        }
        self.mirrored.commits.extend(changed);
        // A commit that Kafka rejects does not count as a heartbeat.
        if needs_heartbeat {
            self.heartbeat().await?;
        }
        let rejection = rejected.into_values().next().map(Failure::Rejected);
        Ok(rejection.inspect(|failure| self.warn_of_lag(failure)))
    }

    /// Logs the offsets that Kafka has not stored, so that an operator can set them.
    pub(super) fn report_unmirrored(&mut self, why: &str) {
        let offsets = to_offsets(&self.unmirrored().0);
        let listed = offsets.iter().take(LOGGED_OFFSETS_MAX);
        let listed = Vec::from_iter(
            listed.map(|((topic, _, partition), (offset, _))| format!("{topic}-{partition}={offset}")),
        );
        if !listed.is_empty() {
            tracing::warn!(
                group = self.group,
                partitions = offsets.len(),
                "Kafka may lack its last offsets, and records are then delivered again: {why}. The offsets are {}",
                listed.join(", ")
            );
        }
    }

    async fn heartbeat(&mut self) -> Result<(), Failure> {
        let sent_at = self.shard.now();
        self.placeholder.commit(&Offsets::new()).await?;
        self.confirmed_at = sent_at;
        Ok(())
    }
}
