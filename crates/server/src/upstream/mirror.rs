//! The task of one held group: it keeps the placeholder in Kafka, mirrors the offsets, and gives the group back.
//!
//! Only durable offsets are mirrored, and only an owner with a lease joins, so a former owner cannot undo its successor.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::Cursor;
use anabranch_core::group::{
    Caller, CommitPartition, InheritedOffsets, LeaveGroup, Leaver, OffsetCommit, TopicRef, Topics,
};
use anabranch_core::ids::{LogId, Lsn, Offset};
use anabranch_upstream::Failure;
use anabranch_upstream::placeholder::{self, Occupants, Offsets, Placeholder, SESSION};
use anabranch_wire::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::locks::Lock;
use super::shard;
use crate::broker::Broker;

const MIRROR_INTERVAL: Duration = Duration::from_secs(1);

const GIVEN_BACK_INTERVAL: Duration = Duration::from_secs(15);

/// Without a commit, the placeholder sends a heartbeat after this time.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// Without a sign that the group is still locked, its members are removed after this time: before Kafka lets others in.
const UNCONFIRMED_MAX: Duration = SESSION.saturating_sub(Duration::from_secs(15));

pub(super) struct Mirror {
    broker: Arc<Broker>,
    group: String,
    lock: Arc<Lock>,
    placeholder: Placeholder,
    mark: String,
    mirrored: Offsets,
    confirmed_at: Instant,
    warned_at: Option<Instant>,
}

impl Mirror {
    pub(super) fn new(broker: &Arc<Broker>, group: &str, lock: &Arc<Lock>) -> Self {
        let shard = shard(broker);
        Self {
            broker: Arc::clone(broker),
            group: group.to_owned(),
            lock: Arc::clone(lock),
            placeholder: Placeholder::new(Arc::clone(&shard.locks.cluster), group, &shard.placeholder_name()),
            mark: shard.split_mark(),
            mirrored: Offsets::new(),
            confirmed_at: Instant::now(),
            warned_at: None,
        }
    }

    /// Waits until an entry is durable and this node has the lease.
    async fn durable(&self, after: Lsn) -> Result<(), Failure> {
        let reached = self.broker.shared.durable.reached(after).await;
        reached.map_err(|_| Failure::Rejected(ErrorCode::NotCoordinator))
    }

    async fn committed(&self) -> Result<InheritedOffsets, Failure> {
        placeholder::committed(&shard(&self.broker).locks.cluster, &self.group, None, false).await
    }

    async fn join(&mut self) -> Result<(), Failure> {
        let listed = self.committed().await?.into_iter();
        let listed = listed
            .map(|(topic, offsets)| (topic, offsets.into_keys().collect()))
            .collect();
        self.durable(Lsn(0)).await?;
        let sent_at = Instant::now();
        self.placeholder.join(&listed).await?;
        self.confirmed_at = sent_at;
        Ok(())
    }

    /// Locks the group in Kafka, and drops every cursor that a commit there has outdated.
    pub(super) async fn take_over(&mut self) -> Result<(), Refused> {
        let waits = |why: &str| {
            Refused::new(
                ErrorCode::CoordinatorLoadInProgress,
                format!("members wait until Kafka's group is free: {why}"),
            )
        };
        let refused = |failure: Failure| match failure {
            Failure::Rejected(ErrorCode::InconsistentGroupProtocol) => waits("others have just joined it"),
            Failure::Rejected(code @ (ErrorCode::GroupAuthorizationFailed | ErrorCode::InvalidGroupId)) => {
                Refused::new(
                    code,
                    format!("the service account cannot lock the group in Kafka: {failure}"),
                )
            }
            failure => Refused::new(
                ErrorCode::CoordinatorLoadInProgress,
                format!("the group cannot be locked in Kafka: {failure}"),
            ),
        };
        if let Occupants::Others(who) = self.placeholder.occupants().await.map_err(refused)? {
            return Err(waits(&who));
        }
        let imported = async {
            self.join().await?;
            self.import().await
        };
        if let Err(failure) = imported.await {
            let _ = self.placeholder.leave().await;
            return Err(refused(failure));
        }
        tracing::info!(group = self.group, "took the group over from Kafka");
        Ok(())
    }

    async fn import(&self) -> Result<(), Failure> {
        let upstream = self.committed().await?;
        let after = drop_outdated(&self.broker, &self.group, &upstream);
        // Direct consumers may have read beyond the bounds that are known here.
        let logs: Vec<LogId> = self.broker.with(|core| {
            let topics = upstream.keys().filter_map(|name| core.node().topic_by_name(name));
            topics.flat_map(|topic| topic.logs.iter().copied()).collect()
        });
        shard(&self.broker).logs.refresh(&logs).await;
        self.durable(after).await
    }

    /// Joins again if the placeholder is still in Kafka's group. Otherwise others may have been at work: it removes the
    /// members and returns false.
    pub(super) async fn confirm(&mut self) -> bool {
        let why = loop {
            let failure = match self.placeholder.occupants().await {
                Ok(Occupants::Placeholder) => match self.join().await {
                    Ok(()) => return true,
                    Err(failure) => failure,
                },
                Ok(_) => break "its placeholder is no longer in Kafka's group".to_owned(),
                Err(failure) => failure,
            };
            if self.confirmed_at.elapsed() >= UNCONFIRMED_MAX {
                break format!("its lock in Kafka cannot be confirmed: {failure}");
            }
            sleep(MIRROR_INTERVAL / 4).await;
        };
        let mut is_held = self.lock.is_held.write().await;
        if self.durable(Lsn(0)).await.is_ok() {
            if remove_members(&self.broker, &self.group) > 0 {
                tracing::warn!(
                    group = self.group,
                    "the members must join again and go on from Kafka's offsets, since {why}"
                );
            }
            self.drop_unsplit_cursors();
        }
        *is_held = false;
        false
    }

    /// Runs until the group is given back or lost.
    pub(super) async fn keep(&mut self) {
        loop {
            let _ = timeout(MIRROR_INTERVAL, self.lock.wake.notified()).await;
            let result = match self.lock.is_in_use(&self.broker, &self.group) {
                true => self.mirror().await,
                false => match self.give_back().await {
                    Ok(true) => return,
                    other => other.map(drop),
                },
            };
            let Err(failure) = result else { continue };
            let must_join =
                failure == Failure::Rejected(ErrorCode::RebalanceInProgress) || !failure.is_transient();
            if self.warned_at.is_none_or(|at| at.elapsed() >= SESSION) {
                tracing::warn!(group = self.group, "its offsets in Kafka lag behind: {failure}");
                self.warned_at = Some(Instant::now());
            }
            if (must_join || self.confirmed_at.elapsed() >= UNCONFIRMED_MAX) && !self.confirm().await {
                return;
            }
            sleep(MIRROR_INTERVAL / 4).await;
        }
    }

    /// Commits the offsets that have changed, as others see them.
    async fn mirror(&mut self) -> Result<(), Failure> {
        let (current, after) = self.broker.group_read(|groups, topics| {
            let offsets =
                groups
                    .committed_in(&self.group, ..)
                    .filter_map(|((id, partition), cursor, offset)| {
                        let metadata = match cursor {
                            Cursor::Plain(plain) => plain.metadata.clone(),
                            Cursor::Divided(_) => self.mark.clone(),
                        };
                        Some((
                            (topics.by_id(id)?.name.to_owned(), id.0, partition),
                            (offset, metadata),
                        ))
                    });
            offsets.collect::<Offsets>()
        });
        let mut changed = current.clone();
        changed.retain(|key, value| self.mirrored.get(key) != Some(value));
        if changed.is_empty() && self.confirmed_at.elapsed() < HEARTBEAT_INTERVAL {
            return Ok(());
        }
        self.durable(after).await?;
        let sent_at = Instant::now();
        self.placeholder.commit(&changed).await?;
        self.mirrored = current;
        // A commit for a deleted topic is rejected before it counts as a heartbeat.
        if !changed.is_empty() && self.confirmed_at.elapsed() >= HEARTBEAT_INTERVAL {
            self.placeholder.commit(&Offsets::new()).await?;
        } else if !changed.is_empty() {
            return Ok(());
        }
        self.confirmed_at = sent_at;
        Ok(())
    }

    /// Returns false if a member has come meanwhile.
    async fn give_back(&mut self) -> Result<bool, Failure> {
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        if self.lock.is_in_use(&self.broker, &self.group) {
            return Ok(false);
        }
        self.mirror().await?;
        self.durable(self.drop_unsplit_cursors()).await?;
        for attempts_left in (0..3).rev() {
            match self.placeholder.leave().await {
                Err(failure) if attempts_left == 0 => {
                    tracing::warn!(
                        group = self.group,
                        "it stays locked in Kafka for up to {} s: {failure}",
                        SESSION.as_secs()
                    );
                }
                Err(_) => sleep(MIRROR_INTERVAL / 4).await,
                Ok(()) => break,
            }
        }
        *is_held = false;
        tracing::info!(group = self.group, "gave the group back to Kafka");
        Ok(true)
    }

    /// A split cursor stays: if the members come back before anybody commits in Kafka, nothing is repeated.
    fn drop_unsplit_cursors(&self) -> Lsn {
        drop_cursors(&self.broker, &self.group, |_, _, cursor| {
            matches!(cursor, Cursor::Plain(_))
        })
    }
}

/// Drops the cursors of a group without members, but for the split ones whose mark Kafka still has.
fn drop_outdated(broker: &Broker, group: &str, upstream: &InheritedOffsets) -> Lsn {
    let mark = shard(broker).split_mark();
    drop_cursors(broker, group, |topic, partition, cursor| {
        let found = upstream.get(topic).and_then(|offsets| offsets.get(&partition));
        matches!(cursor, Cursor::Plain(_)) || found.is_none_or(|found| found.metadata != mark)
    })
}

/// Forgets the splits of groups that were given back and have committed in Kafka since. Their lag would grow for ever.
pub(super) async fn watch_given_back(broker: Arc<Broker>) {
    loop {
        sleep(GIVEN_BACK_INTERVAL).await;
        let (groups, _) = broker.group_read(|groups, _| {
            let idle = groups
                .groups()
                .iter()
                .filter(|(id, group)| !group.cursors.is_empty() && !groups.has_members(id));
            Vec::from_iter(idle.map(|(id, _)| id.clone()))
        });
        let shard = shard(&broker);
        for group in groups {
            if let Some(_entered) = shard.locks.try_enter(&group).filter(|entered| !entered.is_held())
                && let Ok(upstream) = placeholder::committed(&shard.locks.cluster, &group, None, false).await
            {
                drop_outdated(&broker, &group, &upstream);
            }
        }
    }
}

/// Drops the cursors of a group without members that `is_dropped` selects by topic name and partition.
pub(super) fn drop_cursors(
    broker: &Broker,
    group: &str,
    is_dropped: impl Fn(&str, i32, &Cursor) -> bool,
) -> Lsn {
    let dropping = broker.group(|groups, topics, now| {
        let cursors = groups
            .groups()
            .get(group)
            .into_iter()
            .flat_map(|group| &group.cursors);
        let dropped = cursors.filter_map(|((id, partition), cursor)| {
            let name = topics.by_id(*id)?.name;
            is_dropped(name, *partition, cursor).then(|| (name.to_owned(), vec![*partition]))
        });
        let dropped: Vec<_> = dropped.collect();
        groups.delete_offsets(now, topics, group, &dropped)
    });
    dropping.1
}

/// Removes all members of a group, as if their sessions had expired. Returns how many there were.
fn remove_members(broker: &Broker, group: &str) -> usize {
    let removing = broker.group(|groups, topics, now| {
        let leaver = |member: anabranch_core::group::MemberView| Leaver {
            member_id: member.member_id,
            instance_id: member.instance_id,
        };
        let members: Vec<Leaver> = groups.members(now, group).into_iter().map(leaver).collect();
        let (count, request) = (
            members.len(),
            LeaveGroup {
                group_id: group.to_owned(),
                members,
            },
        );
        (count, groups.leave(now, topics, &request).1)
    });
    removing.0
}

/// Ends the splits of a log whose cursors cannot be trusted. Its groups go on at their lowest position, at most at `offset`.
pub(super) fn end_splits(broker: &Broker, log: LogId, offset: Offset, why: &str) {
    let found = broker.with(|core| {
        let (node, log) = (core.node(), core.node().log(log)?);
        let key = (log.topic(), log.partition());
        let split = node
            .groups()
            .groups()
            .iter()
            .filter(|(_, group)| matches!(group.cursors.get(&key), Some(Cursor::Divided(_))));
        Some((
            key,
            node.partitions().by_id(key.0)?.name.to_owned(),
            Vec::from_iter(split.map(|(id, _)| id.clone())),
        ))
    });
    let Some((key, topic, groups)) = found else { return };
    for group in groups {
        remove_members(broker, &group);
        let (offset, _) = broker.group(|groups, topics, now| {
            let lowest = groups
                .cursor_of(&group, key)
                .map(|cursor| cursor.outside_view(None).offset);
            let offset = lowest.unwrap_or(-1).min(offset);
            let partition = CommitPartition {
                partition: key.1,
                offset,
                leader_epoch: -1,
                metadata: None,
            };
            let request = OffsetCommit {
                version: 9,
                group_id: group.clone(),
                generation_or_epoch: -1,
                member_id: String::new(),
                instance_id: None,
                retention_ms: -1,
                topics: vec![(TopicRef::Id(key.0), vec![partition])],
            };
            (offset, groups.commit(now, topics, &Caller::default(), &request).1)
        });
        tracing::warn!(
            group,
            "the split of {topic}-{} has ended, since {why}. The members must join again, and go on at offset {offset}",
            key.1
        );
    }
}
