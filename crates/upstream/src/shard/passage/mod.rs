//! Groups that are *passed through*: Kafka coordinates them, and their members here work beside direct ones.
//!
//! A request is forwarded under the group's read lock, and its response needs neither the journal nor the lease. The
//! coordinator gets a copy of what Kafka has accepted. A member that the copy lacks must join again: it is from the
//! time when the group was held, or Kafka has lost records below its position.
//!
//! | file | what it owns |
//! |---|---|
//! | `classic`, `consumer`, `commits` | the requests of both group protocols, and committed offsets |
//! | `streams` | the heartbeats of the streams protocol, whose groups are never taken |
//! | `commit_queue` | the commits that a connection has in flight |
//! | `watch` | the group's task: direct members, their offsets, and when to take the group |
//! | `taking` | moving the members from Kafka's coordinator to the shard's |
//! | `silent` | the sessions of members that stop their heartbeats when they are told to revoke for that |
//! | `suspended` | the same for a suspended group, which need not be stable |
//! | `urgent` | the same for a skip, a dead letter or a split on request |
//! | `released` | when a released group is reported again |
//! | `unanswered` | members that only Kafka lists, because their join got no response |

mod classic;
mod commit_queue;
mod commits;
mod consumer;
mod released;
mod silent;
mod streams;
mod suspended;
mod taking;
mod unanswered;
mod urgent;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::group::state::MemberState;
use anabranch_core::group::{Caller, Connection, Effects, Observed};
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::prim::Request;
use tokio::time::Instant;

pub use commit_queue::await_commits;
pub(super) use commits::copy_offsets;
pub use commits::{commit_in_transaction, note_offset_fetch};
pub use streams::streams_refusal;
pub use taking::take_before_join;
pub use urgent::{awaited_by_takeover, take_urgently};

use super::group_lock::{Entered, Lock, retriable};
use super::mirror::{Mirror, Reply, State};
use super::offsets::{drop_cursors, drop_outdated};
use super::{Host, Shard};
use crate::cluster::Target;
use crate::description::{self, Description};
use crate::kafka::unless;
use crate::placeholder::{self, Occupants};
use crate::{Failure, lock};

/// What clients retry after they have looked the coordinator up again.
const UNAVAILABLE: ErrorCode = ErrorCode::CoordinatorNotAvailable;

/// Replaces the generation of a member that must join again. Kafka then responds with the error that fits the member's
/// protocol, and one that is still in Kafka's group keeps its id, so that no rebalance waits for its session.
const NO_GENERATION: i32 = i32::MAX;

/// How long a response waits for the journal at most.
const JOURNAL_WAIT_MAX: Duration = Duration::from_secs(1);

/// The volatile state of a group's passage.
#[derive(Default)]
pub(super) struct Passage {
    /// Whether the group is passed through, and has its task.
    pub(super) is_open: bool,
    /// Members of the consumer protocol are told to revoke all partitions.
    pub(super) is_draining: bool,
    /// The owners of partitions that have not been told the short heartbeat interval of a takeover yet. No member
    /// revokes before they have, or its partitions would wait for their heartbeats.
    unhurried: BTreeSet<String>,
    pub(super) direct_members: usize,
    /// Callers that wait for the group to be held.
    pub(super) requests: Vec<Reply>,
    urgent: urgent::UrgentPartitions,
    /// The latest moment at which the group may have had a direct member.
    direct_seen_at: Option<Instant>,
    /// Since when the group has had both members here and the mark of a release, by the engine's monotonic clock.
    released_since_ms: Option<u64>,
    /// The members whose copy this owner has checked against Kafka. The journal may lag behind it.
    verified: BTreeSet<String>,
    /// The classic members that must join again, since Kafka may have forgotten that they list the placeholder's assignor.
    rejoining: BTreeSet<String>,
    /// The members of the consumer protocol that may have been told another assignment than Kafka's.
    overridden: BTreeSet<String>,
    /// Kafka's latest assignments that members of the consumer protocol have not reported as owned.
    unacknowledged: BTreeMap<String, consumer::Partitions>,
    silent: silent::SilentMembers,
    commits: BTreeMap<Connection, commit_queue::CommitQueue>,
    /// Each join in flight has a clone.
    joins: Arc<()>,
    unanswered: unanswered::UnansweredJoins,
    /// Counts changes of members and commits, so that an older response of Kafka does not undo them in the copy.
    sequence: u64,
    members_changed: u64,
    committed: BTreeMap<(String, i32), u64>,
}

impl Passage {
    pub(super) fn is_joining(&self) -> bool {
        Arc::strong_count(&self.joins) > 1
    }

    fn note_member_change(&mut self) {
        self.sequence += 1;
        self.members_changed = self.sequence;
    }

    fn note_direct(&mut self, now: Instant, count: usize) {
        // The last one may have left just now: polls are seconds apart, and none counts while members join.
        if count > 0 || self.direct_members > 0 {
            self.direct_seen_at = Some(now);
        }
        self.direct_members = count;
    }
}

fn observe(shard: &Shard<impl Host>, group: &str, observed: Observed<'_>) {
    if matches!(observed, Observed::Left(_)) {
        super::spread::note_members(shard, group);
    }
    shard
        .host
        .with(|core| core.group(|groups, topics, now| groups.observe(now, topics, group, observed)));
}

/// Waits until the copies of the groups are in the journal, unless that is slow or cannot be written.
///
/// A member that keeps its positions may send only one OffsetFetch. If the next owner does not know of it, or
/// lacks the assignment by which it recognises a retry, it does not split the group.
pub async fn await_copies(shard: &Shard<impl Host>) {
    if shard.lease.holds() {
        let written = shard.lease.covers(shard.read(Node::state_lsn));
        let _ = shard.runtime.within(JOURNAL_WAIT_MAX, written).await;
    }
}

/// Leaves a group to Kafka. Returns `false` if it was passed through already; otherwise the caller runs its task.
pub(super) fn begin(shard: &Shard<impl Host>, group: &str, entry: &Lock) -> bool {
    let mut passage = lock(&entry.passage);
    if std::mem::replace(&mut passage.is_open, true) {
        return false;
    }
    drop_cursors(shard, group, |_, _, _| true);
    shard.host.with(|core| {
        core.group(|groups, _, _| {
            groups.pass_through(group);
            Effects::default()
        })
    });
    true
}

/// Passes a group through that is not held. Returns `false` if it must be held instead, for its split or suspension.
pub(super) async fn open(shard: &Shard<impl Host>, group: &str, entry: &Arc<Lock>) -> Result<bool, Refused> {
    if lock(&entry.passage).is_open {
        return Ok(true);
    }
    let is_full = shard.read(|node| {
        let (all, settings) = (node.groups().groups(), node.groups().settings());
        !all.contains_key(group) && all.len() >= settings.groups_max
    });
    if is_full {
        let text = "the shard has its maximum of groups: delete some, or raise groups.max";
        return Err(Refused::new(ErrorCode::GroupMaxSizeReached, text));
    }
    if shard.read(|node| node.groups().brakes(group).suspends_any()) {
        return Ok(false);
    }
    let failed = |failure: Failure| {
        let text = format!("the service account cannot look the group up in Kafka: {failure}");
        match failure {
            Failure::Rejected(code @ (ErrorCode::GroupAuthorizationFailed | ErrorCode::InvalidGroupId)) => {
                Refused::new(code, text)
            }
            _ => retriable(text),
        }
    };
    let cluster = &shard.locks.cluster;
    let found = Description::of(cluster, group).await.map_err(failed)?;
    let has_own_state = || shard.read(|node| node.groups().has_own_state(group));
    let direct = match found.occupants(&shard.settings.placeholder_name()) {
        Occupants::Others(who) if found.placeholder().is_some() => {
            return Err(retriable(format!(
                "members wait until Kafka's group is free: {who}"
            )));
        }
        Occupants::Others(_) => found.members.len(),
        Occupants::None | Occupants::Placeholder => 0,
    };
    if direct == 0 && has_own_state() {
        let offsets = placeholder::committed(cluster, group, None, false).await;
        drop_outdated(shard, group, &offsets.map_err(failed)?);
        if has_own_state() {
            return Ok(false);
        }
    }
    remove_stale_placeholder(shard, group, &found).await;
    if begin(shard, group, entry) {
        lock(&entry.passage).note_direct(shard.now(), direct);
        tracing::info!(
            group,
            direct_members = direct,
            "the group is passed through to Kafka"
        );
        shard.spawn_for(group, Mirror::new(shard, group, entry).run(State::Passing));
    }
    Ok(true)
}

/// Removes the shard's placeholder from a group that is not held. The lease shows that it is no successor's.
async fn remove_stale_placeholder(shard: &Shard<impl Host>, group: &str, found: &Description) {
    if let Some(stale) = found.locked_by(&shard.settings.placeholder_name())
        && shard.lease.holds()
        && !shard.locks.of(group).awaits_members()
        && let Err(failure) = description::remove(&shard.locks.cluster, group, &[stale]).await
    {
        tracing::debug!(group, %failure, "a stale placeholder was not removed");
    }
}

/// Forwards one request of a member whose group is not held.
pub struct Forwarder<H> {
    shard: Shard<H>,
    entered: Entered,
    caller: Caller,
    version: i16,
}

impl<H: Host> Forwarder<H> {
    /// Creates a forwarder for a request of this version. The caller has checked the client's permissions.
    pub fn new(shard: &Shard<H>, entered: Entered, caller: Caller, version: i16) -> Self {
        let shard = shard.clone();
        Self {
            shard,
            entered,
            caller,
            version,
        }
    }

    fn passage(&self) -> MutexGuard<'_, Passage> {
        lock(&self.entered.lock.passage)
    }

    fn is_member(&self, group: &str, member_id: &str) -> bool {
        self.shard.read(|node| node.groups().is_member(group, member_id))
    }

    fn member<T>(&self, group: &str, member_id: &str, read: impl FnOnce(&MemberState) -> T) -> Option<T> {
        self.shard.read(|node| {
            let consumer = node.groups().groups().get(group)?.consumer()?;
            consumer.members.get(member_id).map(read)
        })
    }

    /// Runs [`await_copies`] if a member has partitions, and its first OffsetFetch is still to come.
    async fn await_first_assignment(&self, group: &str, member_id: &str) {
        let is_first =
            |state: &MemberState| !state.current.assigned.is_empty() && !state.member.client.asks_position;
        if self.member(group, member_id, is_first) == Some(true) {
            await_copies(&self.shard).await;
        }
    }

    /// Keeps the group's task from taking a new member for a direct one, until the result is dropped.
    fn begin_join(&self) -> Arc<()> {
        let mut passage = self.passage();
        passage.note_member_change();
        Arc::clone(&passage.joins)
    }

    /// Changes the members of the copy.
    fn change_members(&self, group: &str, observed: Observed<'_>) {
        let mut passage = self.passage();
        passage.note_member_change();
        observe(&self.shard, group, observed);
    }

    fn forget(&self, group: &str, member_id: &str) {
        if self.is_member(group, member_id) {
            self.change_members(group, Observed::Left(&[member_id.to_owned()].into()));
            self.entered.lock.wake.notify_one();
        }
    }

    /// Sends a request in no newer version than the client's, which may not know that one's errors.
    async fn send<R: Request>(
        &self,
        group: &str,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        await_commits(&self.shard, group, self.caller.connection).await;
        // Version 0 of ConsumerGroupHeartbeat lacks fields that clients of version 1 always send.
        let oldest = if R::KEY == ApiKey::ConsumerGroupHeartbeat {
            self.version
        } else {
            *R::VERSIONS.start()
        };
        let versions = oldest..=self.version;
        let cluster = self.shard.locks.forwarding.named(&self.caller.client_id);
        cluster
            .call(Target::Group(group), versions, request, timeout)
            .await
    }

    /// Sends a request that waits for a rebalance, until a takeover interrupts it.
    async fn send_interruptible<R: Request>(
        &self,
        group: &str,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failure> {
        let interrupted = self.entered.lock.interrupt.notified();
        let response = unless(interrupted, self.send(group, request, timeout)).await;
        response.unwrap_or(Err(Failure::Rejected(UNAVAILABLE)))
    }

    /// Returns the error of a response, and forgets a coordinator that has moved or a member that is gone.
    fn check(&self, group: &str, member_id: &str, code: i16) -> ErrorCode {
        let _ = self.shard.locks.forwarding.check(Target::Group(group), code);
        let error = crate::error_code(code);
        if matches!(error, ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId) {
            self.forget(group, member_id);
        }
        error
    }

    /// Returns whether a placeholder may be why a join was rejected. The member then waits instead of giving up.
    async fn may_be_locked(&self, group: &str) -> bool {
        let Ok(found) = Description::of(&self.shard.locks.cluster, group).await else {
            return true;
        };
        remove_stale_placeholder(&self.shard, group, &found).await;
        found.placeholder().is_some()
    }
}
