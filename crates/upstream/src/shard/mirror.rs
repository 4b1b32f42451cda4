//! The task of one held group: it keeps the placeholder in Kafka, mirrors the offsets, and gives the group back.
//!
//! ```text
//! Free -> Taking -> Held <-> Releasing -> Free
//!                    ^ |        |
//!                    | v        v a request fails
//!   new shard owner -> Unconfirmed -> Free, and the members are removed
//! ```
//!
//! Only durable offsets are mirrored, and only an owner with a lease joins, so a former owner cannot undo its successor.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::{Cursor, Live};
use anabranch_core::group::InheritedOffsets;
use anabranch_core::ids::{LogId, Lsn, TopicId};
use anabranch_wire::ErrorCode;
use tokio::sync::{OwnedRwLockReadGuard, mpsc, oneshot};
use tokio::time::Instant;

use super::group_lock::{Lock, REFUSAL_TIME, retriable};
use super::offsets::{drop_cursors, drop_outdated};
use super::role::PATIENCE;
use super::{Host, Shard, truncation};
use crate::kafka::Mutant;
use crate::placeholder::{self, LeaderEpochs, Occupants, Offsets, Placeholder, SESSION};
use crate::{Failure, lock};

const MIRROR_INTERVAL: Duration = Duration::from_secs(1);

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

type Reply = oneshot::Sender<Result<OwnedRwLockReadGuard<bool>, Refused>>;

/// The state of a group's lock in Kafka.
pub(super) enum State {
    /// This task does not hold it, and ends.
    Free,
    /// A request waits for it.
    Taking(Reply),
    Held,
    /// The placeholder must join again. A new shard owner waits until the sender is dropped.
    Unconfirmed(Option<mpsc::Sender<()>>),
    /// The group has no members.
    Releasing,
}

pub(super) struct Mirror<H> {
    shard: Shard<H>,
    group: String,
    lock: Arc<Lock>,
    placeholder: Placeholder,
    /// Shard handovers that wait for the present round.
    flushes: Vec<mpsc::Sender<()>>,
    mirrored: Offsets,
    confirmed_at: Instant,
    warned_at: Option<Instant>,
    /// Since when the group has had no members, and its last commit has failed.
    failing_since: Option<Instant>,
}

impl<H: Host> Mirror<H> {
    pub(super) fn new(shard: &Shard<H>, group: &str, lock: &Arc<Lock>) -> Self {
        let name = shard.settings.placeholder_name();
        Self {
            shard: shard.clone(),
            group: group.to_owned(),
            lock: Arc::clone(lock),
            placeholder: Placeholder::new(Arc::clone(&shard.locks.cluster), group, &name),
            flushes: Vec::new(),
            mirrored: Offsets::new(),
            confirmed_at: shard.now(),
            warned_at: None,
            failing_since: None,
        }
    }

    /// Runs until the group is given back or lost.
    pub(super) async fn run(mut self, mut state: State) {
        loop {
            let next = match state {
                State::Free => return,
                State::Taking(reply) => Ok(self.take(reply).await),
                State::Held => self.hold().await,
                State::Unconfirmed(takeover) => Ok(self.confirm(takeover).await),
                State::Releasing => self.give_back().await,
            };
            if !matches!(next, Ok(State::Releasing)) {
                self.flushes.clear();
            }
            state = match next {
                Ok(next) => next,
                Err(failure) => self.after_failure(&failure).await,
            };
        }
    }

    async fn take(&mut self, reply: Reply) -> State {
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        let mut next = State::Free;
        if !*is_held && !reply.is_closed() {
            let mut taken = self
                .lock
                .refusal(self.shard.now(), REFUSAL_TIME)
                .map_or(Ok(()), Err);
            if taken.is_ok() {
                taken = self.take_over().await;
                self.lock.note_takeover(self.shard.now(), &self.group, &taken);
            }
            if let Err(refused) = taken {
                drop(is_held);
                self.shard.runtime.wait(REFUSAL_TIME).await;
                drop(reply.send(Err(refused)));
                return next;
            }
            (*is_held, next) = (true, State::Held);
        }
        drop(reply.send(Ok(is_held.downgrade())));
        next
    }

    async fn hold(&mut self) -> Result<State, Failure> {
        let woken = self.lock.wake.notified();
        self.shard.runtime.within(MIRROR_INTERVAL, woken).await;
        self.flushes = std::mem::take(&mut lock(&self.lock.flushes));
        if !self.lock.is_in_use(&self.shard, &self.group) {
            return Ok(State::Releasing);
        }
        self.failing_since = None;
        self.mirror().await.map(|_| State::Held)
    }

    async fn after_failure(&mut self, failure: &Failure) -> State {
        self.warn_of_lag(failure);
        self.shard.runtime.wait(MIRROR_INTERVAL / 4).await;
        let must_join =
            *failure == Failure::Rejected(ErrorCode::RebalanceInProgress) || !failure.is_transient();
        if must_join || self.may_lapse() {
            State::Unconfirmed(None)
        } else {
            State::Held
        }
    }

    fn may_lapse(&self) -> bool {
        self.shard.now() >= self.confirmed_at + UNCONFIRMED_MAX
            && !self.shard.runtime.breaks(Mutant::LapseIgnored)
    }

    fn free(&self, is_held: &mut bool) -> State {
        *is_held = false;
        lock(&self.lock.flushes).clear();
        State::Free
    }

    async fn committed(&self) -> Result<InheritedOffsets, Failure> {
        let cluster = &self.shard.locks.cluster;
        placeholder::committed_with_epochs(cluster, &self.group, None, false).await
    }

    /// Returns the offsets that the group had in Kafka before.
    async fn join(&mut self) -> Result<InheritedOffsets, Failure> {
        let committed = self.committed().await?;
        let listed = committed
            .iter()
            .map(|(topic, offsets)| (topic.clone(), offsets.keys().copied().collect()))
            .collect();
        self.shard.lease.covers(Lsn(0)).await?;
        let sent_at = self.shard.now();
        self.placeholder.join(&listed).await?;
        self.confirmed_at = sent_at;
        Ok(committed)
    }

    /// Locks the group in Kafka, and drops every cursor that a commit there has outdated.
    async fn take_over(&mut self) -> Result<(), Refused> {
        let waits = |why: &str| retriable(format!("members wait until Kafka's group is free: {why}"));
        let refused = |failure: Failure| match failure {
            Failure::Rejected(ErrorCode::InconsistentGroupProtocol) => waits("others have just joined it"),
            Failure::Rejected(code @ (ErrorCode::GroupAuthorizationFailed | ErrorCode::InvalidGroupId)) => {
                Refused::new(
                    code,
                    format!("the service account cannot lock the group in Kafka: {failure}"),
                )
            }
            failure => retriable(format!("the group cannot be locked in Kafka: {failure}")),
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
        let after = drop_outdated(&self.shard, &self.group, &upstream);
        // Direct consumers may have read beyond the bounds that are known here.
        let logs: Vec<LogId> = self.shard.read(|node| {
            let topics = upstream.keys().filter_map(|name| node.topic_by_name(name));
            topics.flat_map(|topic| topic.logs.iter().copied()).collect()
        });
        self.shard.logs.refresh(&logs).await;
        truncation::check_cursors(&self.shard, &self.group, &upstream).await;
        self.shard.lease.covers(after).await
    }

    /// Joins again if the placeholder is still in Kafka's group. Otherwise others may have been at work: it removes the
    /// members. At the takeover of a shard it also checks the cursors against Kafka's logs.
    async fn confirm(&mut self, takeover: Option<mpsc::Sender<()>>) -> State {
        let why = loop {
            let failure = match self.placeholder.occupants().await {
                Ok(Occupants::Placeholder) => match self.join().await {
                    Ok(committed) => {
                        if takeover.is_some() {
                            truncation::check_cursors(&self.shard, &self.group, &committed).await;
                        }
                        return State::Held;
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
            let holds_up_takeover = takeover.is_some() && self.shard.now() >= self.confirmed_at + PATIENCE;
            if holds_up_takeover || self.may_lapse() {
                break format!("its lock in Kafka cannot be confirmed: {failure}");
            }
            self.shard.runtime.wait(MIRROR_INTERVAL / 4).await;
        };
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        if self.shard.lease.covers(Lsn(0)).await.is_ok() {
            if self.shard.read(|node| node.groups().has_members(&self.group)) {
                self.shard.host.with(|core| {
                    core.group(|groups, topics, now| groups.remove_members(now, topics, &self.group))
                });
                tracing::warn!(
                    group = self.group,
                    "the members must join again and go on from Kafka's offsets, since {why}"
                );
            }
            self.report_unmirrored(&why);
            self.drop_unsplit_cursors();
        }
        self.free(&mut is_held)
    }

    /// Adds the offset to the bare marks of a group whose lock has lapsed while it had members. Such a mark was written
    /// with what only its writer knew of the slices, so its offset may be anywhere between their positions.
    async fn complete_bare_marks(&mut self) -> Result<(), Failure> {
        let upstream = self.committed().await?;
        let (mut offsets, after) = self.offsets();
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
        self.shard.lease.covers(after).await?;
        self.placeholder
            .commit_each(&offsets, &LeaderEpochs::new())
            .await
            .map(drop)
    }

    fn warn_of_lag(&mut self, failure: &Failure) {
        if self.warned_at.is_none_or(|at| self.shard.now() - at >= SESSION) {
            tracing::warn!(group = self.group, "its offsets in Kafka lag behind: {failure}");
            self.warned_at = Some(self.shard.now());
        }
    }

    /// Returns the offsets at which the group could resume in Kafka, and the entry that makes them durable.
    fn offsets(&self) -> (Offsets, Lsn) {
        let breaks = |rule| self.shard.runtime.breaks(rule);
        self.shard.read(|node| {
            let (groups, group) = (node.groups(), node.groups().groups().get(&self.group));
            let cursors = group.into_iter().flat_map(|group| &group.cursors);
            let offsets = cursors.filter_map(|(&key @ (id, partition), cursor)| {
                let offset = match cursor {
                    Cursor::Divided(split) if breaks(Mutant::HighestMirrored) => {
                        split.resume(&Live::default()).highest()?
                    }
                    _ if breaks(Mutant::GuessMirrored) => groups.committed(&self.group, key)?,
                    _ => groups.resume_offset(&self.group, key)?,
                };
                let metadata = match cursor {
                    Cursor::Plain(plain) => plain.metadata.clone(),
                    Cursor::Divided(_) => self.shard.mark.at(offset),
                };
                let name = node.topic_by_id(id)?.name.clone();
                Some(((name, id.0, partition), (offset, metadata)))
            });
            (offsets.collect(), node.state_lsn())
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
        self.shard.read(|node| {
            let epochs = offsets.iter().filter_map(|((_, id, partition), (offset, _))| {
                let log = node.topic_by_id(TopicId(*id))?.log(*partition)?;
                let epoch = self.shard.logs.leader_epoch_at(log, *offset)?;
                Some(((*id, *partition), epoch))
            });
            epochs.collect()
        })
    }

    /// Commits the offsets that have changed, and keeps the placeholder's session. If Kafka has rejected some offsets
    /// while the lock holds, it returns the first error; the next call tries those again.
    async fn mirror(&mut self) -> Result<Option<Failure>, Failure> {
        let (mut changed, after) = self.unmirrored();
        let needs_heartbeat = self.shard.now() - self.confirmed_at >= HEARTBEAT_INTERVAL;
        if changed.is_empty() && !needs_heartbeat {
            return Ok(None);
        }
        let epochs = self.leader_epochs(&changed);
        self.shard.lease.covers(after).await?;
        let sent_at = self.shard.now();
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

    /// Gives the group back, unless a member has come meanwhile.
    async fn give_back(&mut self) -> Result<State, Failure> {
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        if self.lock.is_in_use(&self.shard, &self.group) {
            return Ok(State::Held);
        }
        if let Ok(Some(failure)) | Err(failure) = self.mirror().await {
            let failing_for = self.shard.now() - *self.failing_since.get_or_insert(self.shard.now());
            if !abandons_commit(&failure, failing_for) || self.shard.runtime.breaks(Mutant::LockNeverEnds) {
                return Err(failure);
            }
            self.report_unmirrored(&failure.to_string());
        }
        self.shard.lease.covers(self.drop_unsplit_cursors()).await?;
        for attempts_left in (0..3).rev() {
            match self.placeholder.leave().await {
                Err(failure) if attempts_left == 0 => {
                    tracing::warn!(
                        group = self.group,
                        "it stays locked in Kafka for up to {} s: {failure}",
                        SESSION.as_secs()
                    );
                }
                Err(_) => self.shard.runtime.wait(MIRROR_INTERVAL / 4).await,
                Ok(()) => break,
            }
        }
        tracing::info!(group = self.group, "gave the group back to Kafka");
        Ok(self.free(&mut is_held))
    }

    /// A split cursor stays: if the members come back before anybody commits in Kafka, nothing is repeated.
    fn drop_unsplit_cursors(&self) -> Lsn {
        drop_cursors(&self.shard, &self.group, |_, _, cursor| {
            matches!(cursor, Cursor::Plain(_))
        })
    }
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
