//! The task of one group: it keeps the placeholder in Kafka, mirrors the offsets, and gives the group back.
//!
//! ```text
//! Free <-> Passing -.
//! Free --> Taking --+-> Held <-> Releasing -> Free
//!                        ^ |        |
//!                        | v        v a request fails
//!     new shard owner -> Unconfirmed -> Passing; or Free, and the members are removed
//! ```
//!
//! Only durable offsets are mirrored, and only an owner with a lease joins, so a former owner cannot undo its successor.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::cursor::Cursor;
use anabranch_core::group::InheritedOffsets;
use anabranch_core::group::history::EventKind;
use anabranch_core::ids::{LogId, Lsn};
use anabranch_wire::ErrorCode;
use tokio::sync::{OwnedRwLockReadGuard, mpsc, oneshot};
use tokio::time::Instant;

use super::group_lock::{Lock, REFUSAL_TIME, retriable};
use super::mirrored_offsets::{HEARTBEAT_INTERVAL, Mirrored};
use super::offsets::{drop_cursors, drop_outdated};
use super::other_members::remove_others;
use super::role::PATIENCE;
use super::{Host, Shard, group_settings, passage, truncation};
use crate::description::Description;
use crate::kafka::{Mutant, Task, unless};
use crate::placeholder::{self, Occupants, Placeholder, SESSION};
use crate::{Failure, lock};

const MIRROR_INTERVAL: Duration = Duration::from_secs(1);

/// How often the task looks whether members have revoked, and first whether the placeholder's join waits for members.
const SHORT_INTERVAL: Duration = Duration::from_millis(50);

/// Without a sign that the group is still locked, its members are removed after this time: before Kafka lets others in.
const UNCONFIRMED_MAX: Duration = SESSION.saturating_sub(Duration::from_secs(15));

/// How long the last commit of a group is repeated after an error that waiting does not cure. Joining again may.
const REJECTED_MAX: Duration = Duration::from_secs(2);

/// Returns whether a group is given back without its last commit, which has been failing for so long.
fn abandons_commit(failure: &Failure, failing_for: Duration) -> bool {
    failing_for
        >= if failure.is_transient() {
            UNCONFIRMED_MAX
        } else {
            REJECTED_MAX
        }
}

pub(super) type Reply = oneshot::Sender<Result<OwnedRwLockReadGuard<bool>, Refused>>;

/// The state of a group's lock in Kafka.
pub(super) enum State {
    /// This task does not hold it, and ends.
    Free,
    /// Kafka coordinates the group.
    Passing,
    /// A request waits for it.
    Taking(Reply),
    Held,
    /// The placeholder must join again. A new shard owner waits until the sender is dropped.
    Unconfirmed(Option<mpsc::Sender<()>>),
    /// The group has no members, or they have revoked all partitions.
    Releasing,
}

pub(super) struct Mirror<H> {
    pub(super) shard: Shard<H>,
    pub(super) group: String,
    pub(super) lock: Arc<Lock>,
    pub(super) placeholder: Placeholder,
    /// Requests and shard handovers that wait for the present round.
    flushes: Vec<mpsc::Sender<()>>,
    pub(super) mirrored: Mirrored,
    pub(super) confirmed_at: Instant,
    pub(super) warned_at: Option<Instant>,
    /// When Kafka's offsets of the topics that the group no longer reads were last checked.
    pub(super) checked_at: Option<Instant>,
    /// Since when the group has had no members, and its last commit has failed.
    failing_since: Option<Instant>,
    /// Whether a join has seen the placeholder in Kafka's group.
    pub(super) has_locked: bool,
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
            mirrored: Mirrored::default(),
            confirmed_at: shard.now(),
            warned_at: None,
            checked_at: None,
            failing_since: None,
            has_locked: false,
        }
    }

    /// Takes the group in a task of its own, so that a client that goes away leaves nothing half done.
    pub(super) fn spawn_taking(&self, reply: Reply) {
        let task: Task<()> =
            Box::pin(Self::new(&self.shard, &self.group, &self.lock).run(State::Taking(reply)));
        self.shard.spawn_for(&self.group, task);
    }

    /// Runs until the group is given back or lost.
    pub(super) async fn run(mut self, mut state: State) {
        loop {
            let next = match state {
                State::Free => return,
                State::Passing => Ok(self.pass().await),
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
        let mut is_held = loop {
            // The task of a passed group takes it. A waiting writer would hold up the heartbeats of its members.
            if let Some(mut passage) = Some(lock(&self.lock.passage)).filter(|passage| passage.is_open) {
                passage.requests.push(reply);
                self.lock.wake.notify_one();
                return State::Free;
            }
            let exclusive = Arc::clone(&self.lock.is_held).write_owned();
            let exclusive = self.shard.runtime.within(MIRROR_INTERVAL, exclusive).await;
            if let Some(is_held) = exclusive.filter(|_| !lock(&self.lock.passage).is_open) {
                break is_held;
            }
        };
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
        self.inherit_commits(Duration::ZERO);
        let interval = if self.review_release().await {
            SHORT_INTERVAL
        } else {
            MIRROR_INTERVAL
        };
        self.shard
            .runtime
            .within(interval, self.lock.wake.notified())
            .await;
        self.flushes = std::mem::take(&mut lock(&self.lock.flushes));
        if !self.lock.is_in_use(&self.shard, &self.group) || self.is_vacated() {
            return Ok(State::Releasing);
        }
        self.failing_since = None;
        self.follow_subscriptions().await?;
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

    /// Waits until an entry is durable and the lease holds, but not for so long that the lock could lapse unnoticed.
    pub(super) async fn covered(&self, entry: Lsn) -> Result<(), Failure> {
        let covered = self
            .shard
            .runtime
            .within(HEARTBEAT_INTERVAL, self.shard.lease.covers(entry))
            .await;
        covered.unwrap_or(Err(Failure::Rejected(ErrorCode::RequestTimedOut)))
    }

    fn free(&self, is_held: &mut bool) -> State {
        self.set_released(false);
        self.lock.pin(None);
        *is_held = false;
        lock(&self.lock.flushes).clear();
        State::Free
    }

    pub(super) async fn committed(&self) -> Result<InheritedOffsets, Failure> {
        let cluster = &self.shard.locks.cluster;
        placeholder::committed_with_epochs(cluster, &self.group, None, false).await
    }

    /// Joins, and removes the other members from Kafka's group. Returns the offsets that the group had there before.
    pub(super) async fn join(&mut self) -> Result<InheritedOffsets, Failure> {
        let committed = self.committed().await?;
        let listed = committed
            .iter()
            .map(|(topic, offsets)| (topic.clone(), offsets.keys().copied().collect()))
            .collect();
        self.covered(Lsn(0)).await?;
        let (sent_at, name) = (self.shard.now(), self.shard.settings.placeholder_name());
        let removing = async {
            for doublings in 0..30 {
                self.shard
                    .runtime
                    .wait(SHORT_INTERVAL * (1 << doublings.min(5)))
                    .await;
                let Ok(found) = Description::of(&self.shard.locks.cluster, &self.group).await else {
                    continue;
                };
                if found.locked_by(&name).is_some() {
                    self.has_locked = true;
                    remove_others(&self.shard, &self.group, &found).await;
                }
            }
        };
        let joined = unless(removing, self.placeholder.join(&listed)).await;
        joined.unwrap_or(Err(Failure::Rejected(ErrorCode::RequestTimedOut)))?;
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
        group_settings::before_join(&self.shard, &self.group).await;
        let imported = async {
            self.join().await?;
            self.import().await
        };
        if let Err(failure) = imported.await {
            let _ = self.placeholder.leave().await;
            return Err(refused(failure));
        }
        tracing::info!(group = self.group, "took the group over from Kafka");
        self.shard.note(
            &self.group,
            EventKind::Takeover,
            "the node took the group over from Kafka",
        );
        Ok(())
    }

    async fn import(&self) -> Result<(), Failure> {
        let upstream = self.committed().await?;
        self.note_kafka_offsets(&upstream);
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
        // A former owner may not have mirrored the last commits before its lock would have lapsed.
        self.inherit_commits(2 * SESSION);
        let why = loop {
            let found = Description::of(&self.shard.locks.cluster, &self.group).await;
            if let Ok(found) = &found {
                if takeover.is_some() && self.was_given_back(found) {
                    return self.free(&mut *self.lock.is_held.write().await);
                }
                if takeover.is_some() && self.is_passed(found) {
                    let mut is_held = self.lock.is_held.write().await;
                    *is_held = false;
                    passage::begin(&self.shard, &self.group, &self.lock);
                    self.keep_starts();
                    // Direct members see leader epochs, and find a loss themselves.
                    let is_own = |id: &str| self.shard.read(|node| node.groups().is_member(&self.group, id));
                    if found.members.iter().all(|member| is_own(&member.id))
                        && let Ok(committed) = self.committed().await
                    {
                        truncation::check_cursors(&self.shard, &self.group, &committed).await;
                    }
                    return State::Passing;
                }
                remove_others(&self.shard, &self.group, found).await;
            }
            let failure = match found.map(|found| found.occupants(&self.shard.settings.placeholder_name())) {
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
            let text = format!("the node no longer coordinates the group, since {why}");
            self.shard.note(&self.group, EventKind::Release, &text);
            self.report_unmirrored(&why);
            self.drop_unsplit_cursors();
        }
        self.free(&mut is_held)
    }

    /// Returns whether the journal has only the splits that a group keeps in Kafka. With its placeholder there, the former
    /// owner may not have mirrored the last offsets.
    fn was_given_back(&self, found: &Description) -> bool {
        found.locked_by(&self.shard.settings.placeholder_name()).is_none()
            && self.shard.read(|node| {
                let group = node.groups().groups().get(&self.group);
                let mut cursors = group.into_iter().flat_map(|group| group.cursors.values());
                !node.groups().has_members(&self.group)
                    && cursors.all(|cursor| matches!(cursor, Cursor::Divided(_)))
            })
    }

    /// Returns whether the members in the journal are the copy of a group that Kafka coordinates.
    fn is_passed(&self, found: &Description) -> bool {
        found.locked_by(&self.shard.settings.placeholder_name()).is_none()
            && self.shard.read(|node| {
                let (groups, id) = (node.groups(), &self.group);
                !groups.has_own_state(id)
                    && found
                        .members
                        .iter()
                        .any(|member| groups.is_member(id, &member.id))
            })
    }

    /// Gives the group back, unless a member has come meanwhile.
    async fn give_back(&mut self) -> Result<State, Failure> {
        let mut is_held = Arc::clone(&self.lock.is_held).write_owned().await;
        let mut rejoining = 0;
        if self.is_vacated() {
            rejoining = self.classic_members();
            self.shard.host.with(|core| {
                core.group(|groups, topics, now| groups.remove_members(now, topics, &self.group))
            });
        } else if self.lock.is_in_use(&self.shard, &self.group) {
            return Ok(State::Held);
        }
        self.end_level_splits();
        if let Ok(Some(failure)) | Err(failure) = self.mirror().await {
            let failing_for = self.shard.now() - *self.failing_since.get_or_insert(self.shard.now());
            if !abandons_commit(&failure, failing_for) || self.shard.runtime.breaks(Mutant::LockNeverEnds) {
                return Err(failure);
            }
            self.report_unmirrored(&failure.to_string());
        }
        self.shard.note(
            &self.group,
            EventKind::Release,
            "the node gives the group back to Kafka",
        );
        self.shard.lease.covers(self.drop_returned_cursors()).await?;
        if rejoining > 0 {
            self.lock.waiting_releases.fetch_add(1, Ordering::Relaxed);
            self.free(&mut is_held);
            drop(is_held);
            self.await_members(rejoining).await;
            self.leave().await;
            self.lock.waiting_releases.fetch_sub(1, Ordering::Relaxed);
            return Ok(State::Free);
        }
        self.leave().await;
        Ok(self.free(&mut is_held))
    }

    async fn leave(&mut self) {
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
    }

    /// A split cursor stays: if the members come back before anybody commits in Kafka, nothing is repeated.
    pub(super) fn drop_unsplit_cursors(&self) -> Lsn {
        super::empty_groups::remember(&self.shard, &self.group);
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
