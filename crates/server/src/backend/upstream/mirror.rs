//! The task of one held group: it keeps the placeholder in Kafka, mirrors the offsets, and gives the group back.
//!
//! Only durable offsets are mirrored, and only an owner with a lease joins, so a former owner cannot undo its successor.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::{Cursor, Live};
use anabranch_core::group::{InheritedOffsets, LeaveGroup, Leaver};
use anabranch_core::ids::{LogId, Lsn, TopicId};
use anabranch_upstream::Failure;
use anabranch_upstream::placeholder::{self, LeaderEpochs, Occupants, Offsets, Placeholder, SESSION};
use anabranch_wire::ErrorCode;
use tokio::time::{Instant, sleep, timeout};

use super::locks::Lock;
use super::split_mark::SplitMark;
use super::{lock, shard, truncation};
use crate::broker::{Broker, Core};

const MIRROR_INTERVAL: Duration = Duration::from_secs(1);

const GIVEN_BACK_INTERVAL: Duration = Duration::from_secs(15);

/// Without a commit, the placeholder sends a heartbeat after this time.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// Without a sign that the group is still locked, its members are removed after this time: before Kafka lets others in.
const UNCONFIRMED_MAX: Duration = SESSION.saturating_sub(Duration::from_secs(15));

/// How long the last commit of a group is repeated after an error that waiting does not cure. Joining again may.
const REJECTED_MAX: Duration = Duration::from_secs(2);

/// Offsets that one log line lists.
const LOGGED_OFFSETS_MAX: usize = 100;

/// Returns whether a group is given back without its last commit, which has been failing for so long.
fn abandons_commit(failure: &Failure, failing_for: Duration) -> bool {
    failing_for
        >= if failure.is_transient() {
            UNCONFIRMED_MAX
        } else {
            REJECTED_MAX
        }
}

pub(super) struct Mirror {
    broker: Arc<Broker>,
    group: String,
    lock: Arc<Lock>,
    placeholder: Placeholder,
    mark: SplitMark,
    mirrored: Offsets,
    confirmed_at: Instant,
    warned_at: Option<Instant>,
    /// Since when the group has had no members, and its last commit has failed.
    failing_since: Option<Instant>,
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
            failing_since: None,
        }
    }

    /// Waits until an entry is durable and this node has the lease.
    async fn durable(&self, after: Lsn) -> Result<(), Failure> {
        let reached = self.broker.shared.durable.reached(after).await;
        reached.map_err(|_| Failure::Rejected(ErrorCode::NotCoordinator))
    }

    async fn committed(&self) -> Result<InheritedOffsets, Failure> {
        let cluster = &shard(&self.broker).locks.cluster;
        placeholder::committed_with_epochs(cluster, &self.group, None, false).await
    }

    /// Returns the offsets that the group had in Kafka before.
    async fn join(&mut self) -> Result<InheritedOffsets, Failure> {
        let committed = self.committed().await?;
        let listed = committed
            .iter()
            .map(|(topic, offsets)| (topic.clone(), offsets.keys().copied().collect()))
            .collect();
        self.durable(Lsn(0)).await?;
        let sent_at = Instant::now();
        self.placeholder.join(&listed).await?;
        self.confirmed_at = sent_at;
        Ok(committed)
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
        truncation::check_cursors(&self.broker, &self.group, &upstream).await;
        self.durable(after).await
    }

    /// Joins again if the placeholder is still in Kafka's group. Otherwise others may have been at work: it removes the
    /// members and returns false. At the takeover of a shard it also checks the cursors against Kafka's logs.
    pub(super) async fn confirm(&mut self, is_takeover: bool) -> bool {
        let why = loop {
            let failure = match self.placeholder.occupants().await {
                Ok(Occupants::Placeholder) => match self.join().await {
                    Ok(committed) => {
                        if is_takeover {
                            truncation::check_cursors(&self.broker, &self.group, &committed).await;
                        }
                        return true;
                    }
                    Err(failure) => failure,
                },
                Ok(occupants) => {
                    if occupants == Occupants::None
                        && let Err(failure) = self.complete_bare_marks().await
                    {
                        self.warn_of_lag(&failure);
                    }
                    break "its placeholder is no longer in Kafka's group".to_owned();
                }
                Err(failure) => failure,
            };
            if self.confirmed_at.elapsed() >= UNCONFIRMED_MAX {
                break format!("its lock in Kafka cannot be confirmed: {failure}");
            }
            sleep(MIRROR_INTERVAL / 4).await;
        };
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        if self.durable(Lsn(0)).await.is_ok() {
            if self
                .broker
                .with(|core| remove_members(&self.broker, core, &self.group))
                > 0
            {
                tracing::warn!(
                    group = self.group,
                    "the members must join again and go on from Kafka's offsets, since {why}"
                );
            }
            self.report_unmirrored(&why);
            self.drop_unsplit_cursors();
        }
        *is_held = false;
        false
    }

    /// Adds the offset to the bare marks of a group whose lock has lapsed while it had members. Such a mark was written
    /// with what only its writer knew of the slices, so its offset may be anywhere between their positions.
    async fn complete_bare_marks(&mut self) -> Result<(), Failure> {
        let upstream = self.committed().await?;
        let (mut offsets, after) = self.offsets();
        self.broker.group_read(|groups, _| {
            offsets.retain(|(name, id, partition), (lowest, _)| {
                let found = upstream.get(name).and_then(|offsets| offsets.get(partition));
                let cursor = groups.cursor_of(&self.group, (TopicId(*id), *partition));
                let (Some(found), Some(Cursor::Divided(split))) = (found, cursor) else {
                    return false;
                };
                let highest = split.resume(&Live::default()).highest().unwrap_or(*lowest);
                self.mark.is_bare(&found.metadata) && (*lowest..=highest).contains(&found.offset)
            });
        });
        self.durable(after).await?;
        self.placeholder
            .commit_each(&offsets, &LeaderEpochs::new())
            .await
            .map(drop)
    }

    /// Runs until the group is given back or lost.
    pub(super) async fn keep(&mut self) {
        loop {
            let _ = timeout(MIRROR_INTERVAL, self.lock.wake.notified()).await;
            let flushes = std::mem::take(&mut *lock(&self.lock.flushes));
            let result = if self.lock.is_in_use(&self.broker, &self.group) {
                self.failing_since = None;
                self.mirror().await.map(drop)
            } else {
                match self.give_back().await {
                    Ok(true) => break,
                    other => other.map(drop),
                }
            };
            drop(flushes);
            let Err(failure) = result else { continue };
            let must_join =
                failure == Failure::Rejected(ErrorCode::RebalanceInProgress) || !failure.is_transient();
            self.warn_of_lag(&failure);
            if (must_join || self.confirmed_at.elapsed() >= UNCONFIRMED_MAX) && !self.confirm(false).await {
                break;
            }
            sleep(MIRROR_INTERVAL / 4).await;
        }
        lock(&self.lock.flushes).clear();
    }

    fn warn_of_lag(&mut self, failure: &Failure) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= SESSION) {
            tracing::warn!(group = self.group, "its offsets in Kafka lag behind: {failure}");
            self.warned_at = Some(Instant::now());
        }
    }

    /// Returns the offsets at which the group could resume in Kafka, and the entry that makes them durable.
    fn offsets(&self) -> (Offsets, Lsn) {
        self.broker.group_read(|groups, topics| {
            let cursors = groups
                .groups()
                .get(&self.group)
                .into_iter()
                .flat_map(|group| &group.cursors);
            let offsets = cursors.filter_map(|(&(id, partition), cursor)| {
                let offset = groups.resume_offset(&self.group, (id, partition))?;
                let metadata = match cursor {
                    Cursor::Plain(plain) => plain.metadata.clone(),
                    Cursor::Divided(_) => self.mark.at(offset),
                };
                Some((
                    (topics.by_id(id)?.name.to_owned(), id.0, partition),
                    (offset, metadata),
                ))
            });
            offsets.collect()
        })
    }

    /// Returns the offsets that Kafka may lack, and the entry that makes them durable.
    fn unmirrored(&mut self) -> (Offsets, Lsn) {
        let (mut offsets, after) = self.offsets();
        // A commit that fails may have been stored all the same, so Kafka's value is unknown from here on.
        self.mirrored.retain(|key, value| offsets.get(key) == Some(value));
        offsets.retain(|key, _| !self.mirrored.contains_key(key));
        (offsets, after)
    }

    fn leader_epochs(&self, offsets: &Offsets) -> LeaderEpochs {
        self.broker.with(|core| {
            let epochs = offsets.iter().filter_map(|((_, id, partition), (offset, _))| {
                let log = core.node().topic_by_id(TopicId(*id))?.log(*partition)?;
                let epoch = shard(&self.broker).logs.leader_epoch_at(log, *offset)?;
                Some(((*id, *partition), epoch))
            });
            epochs.collect()
        })
    }

    /// Commits the offsets that have changed, and keeps the placeholder's session. If Kafka has rejected some offsets
    /// while the lock holds, it returns the first error; the next call tries those again.
    async fn mirror(&mut self) -> Result<Option<Failure>, Failure> {
        let (mut changed, after) = self.unmirrored();
        let needs_heartbeat = self.confirmed_at.elapsed() >= HEARTBEAT_INTERVAL;
        if changed.is_empty() && !needs_heartbeat {
            return Ok(None);
        }
        let epochs = self.leader_epochs(&changed);
        self.durable(after).await?;
        let sent_at = Instant::now();
        let rejected = self.placeholder.commit_each(&changed, &epochs).await?;
        changed.retain(|key, _| !rejected.contains_key(key));
        self.mirrored.extend(changed);
        // A commit that Kafka rejects does not count as a heartbeat.
        if needs_heartbeat {
            self.placeholder.commit(&Offsets::new()).await?;
            self.confirmed_at = sent_at;
        }
        let rejection = rejected.into_values().next().map(Failure::Rejected);
        Ok(rejection.inspect(|failure| self.warn_of_lag(failure)))
    }

    /// Logs the offsets that Kafka has not stored, so that an operator can set them.
    fn report_unmirrored(&mut self, why: &str) {
        let offsets = self.unmirrored().0;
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

    /// Returns false if a member has come meanwhile.
    async fn give_back(&mut self) -> Result<bool, Failure> {
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        if self.lock.is_in_use(&self.broker, &self.group) {
            return Ok(false);
        }
        if let Ok(Some(failure)) | Err(failure) = self.mirror().await {
            if !abandons_commit(
                &failure,
                self.failing_since.get_or_insert_with(Instant::now).elapsed(),
            ) {
                return Err(failure);
            }
            self.report_unmirrored(&failure.to_string());
        }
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
        if matches!(cursor, Cursor::Plain(_)) {
            return true;
        }
        let lowest = cursor.outside_view(None).offset;
        let is_intact = found.is_some_and(|found| mark.is_intact(found.offset, &found.metadata, lowest));
        if !is_intact {
            let offset = found.map_or(-1, |found| found.offset);
            tracing::info!(
                group,
                "Kafka's offset {offset} replaces the split of {topic}-{partition} at offset {lowest}"
            );
        }
        !is_intact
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
pub(super) fn remove_members(broker: &Broker, core: &mut Core, group: &str) -> usize {
    let now = core.group_clock.now(broker.clock.now());
    let (count, outcome) = core.engine.group(now, |groups, topics, now| {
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
    broker.pass_on(core, outcome);
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_failure_of_the_last_commit_keeps_a_group_locked_for_a_whole_session() {
        for error in (-1..200).filter_map(ErrorCode::from_i16).map(Failure::Rejected) {
            assert!(
                !abandons_commit(&error, Duration::ZERO) && abandons_commit(&error, SESSION),
                "{error}"
            );
        }
        let soon = |error| abandons_commit(&Failure::Rejected(error), Duration::from_secs(10));
        assert!(soon(ErrorCode::TopicAuthorizationFailed) && !soon(ErrorCode::CoordinatorNotAvailable));
    }
}
