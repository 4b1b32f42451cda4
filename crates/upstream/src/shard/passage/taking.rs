//! Moves the members of a group from Kafka's coordinator to the shard's. They keep their ids and epochs.
//!
//! Classic members keep working: the placeholder joins beside them, and only then are they removed from Kafka's group.
//! A group of the consumer protocol cannot be locked while it has members, so those revoke their partitions first.
//! The coordinator then applies the plan for which the group is taken, so that they come back with their slices.
//!
//! The copy is durable before the placeholder joins. So a successor that finds the placeholder holds the group, and
//! one that does not passes it through.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::history::EventKind;
use anabranch_core::group::state::Member;
use anabranch_core::group::{Assignor, Effects};
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::ConsumerGroupHeartbeatRequest;

use super::consumer::LEAVE;
use super::{Passage, copy_offsets};
use crate::cluster::{TIMEOUT, Target};
use crate::description::direct_members;
use crate::kafka::{Mutant, unless};
use crate::shard::mirror::{Mirror, State};
use crate::shard::{Host, Shard, group_lock};
use crate::{Failure, lock};

/// How long a takeover waits for the requests in flight. New ones wait meanwhile.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// Returns the failure for a group that Kafka runs by the consumer protocol, and that has classic members.
fn between_protocols(members: &[Member]) -> NotTaken {
    let mut classic = members.iter().filter(|member| member.is_classic());
    let first = classic.next().map_or("", |member| &member.member_id);
    let subject = match classic.count() {
        0 => format!("member {first} uses"),
        more => format!("member {first} and {more} more use"),
    };
    NotTaken::Failed(format!(
        "it is between the classic and the consumer protocol, and {subject} the classic one. Stop the members of one \
         protocol, or complete the change"
    ))
}

/// Why a group is still passed through.
pub(super) enum NotTaken {
    Rebalancing,
    /// Nothing was tried.
    Obstacle(String),
    Failed(String),
}

/// What a takeover waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// A stable group, so that its members keep working.
    Planned,
    /// As little as possible: see [`super::suspended`] and [`super::urgent`].
    Immediate,
}

impl From<Failure> for NotTaken {
    fn from(failure: Failure) -> Self {
        Self::Failed(match failure {
            Failure::Rejected(ErrorCode::InconsistentGroupProtocol) => {
                "it has members that have not joined here".to_owned()
            }
            failure => failure.to_string(),
        })
    }
}

/// Takes a group that is passed through if a new classic member would get a slice at once. Call it before entering the
/// group. If that fails, the member joins in Kafka.
pub async fn take_before_join(shard: &Shard<impl Host>, group: &str, instance: Option<&str>, assignor: &str) {
    let mut is_wanted = false;
    shard.host.with(|core| {
        core.group(|groups, topics, now| {
            is_wanted = groups.is_wanted_for(now, topics, group, instance, assignor);
            Effects::default()
        })
    });
    if is_wanted && !lock(&shard.locks.of(group).passage).is_joining() {
        shard
            .runtime
            .within(QUIET_TIME, group_lock::take_over(shard, group))
            .await;
    }
}

impl<H: Host> Mirror<H> {
    /// Takes the group. Members that must revoke get `patience` for that.
    pub(super) async fn take_members(&mut self, patience: Duration) -> Result<State, NotTaken> {
        let is_classic = self
            .check_members(Urgency::Planned)
            .await?
            .iter()
            .all(Member::is_classic);
        self.keep_starts();
        let taken = async {
            if !is_classic && !self.shard.runtime.breaks(Mutant::TakenUnrevoked) {
                self.drain(patience).await?;
            }
            self.switch(Urgency::Planned).await
        };
        let taken = taken.await;
        let has_drained = std::mem::take(&mut lock(&self.lock.passage).is_draining);
        match taken {
            Err(NotTaken::Rebalancing) if has_drained && !self.is_urgent() => {
                Err(NotTaken::Failed("it began to rebalance".to_owned()))
            }
            taken => taken,
        }
    }

    /// Notes that the members may have to rebalance because of the node.
    pub(in crate::shard) fn keep_starts(&self) {
        self.shard
            .host
            .with(|core| core.group(|groups, topics, now| groups.keep_starts(now, topics, &self.group)));
    }

    /// Returns the members if they are all of Kafka's group, and the broker could assign their partitions.
    pub(super) async fn check_members(&self, urgency: Urgency) -> Result<Vec<Member>, NotTaken> {
        let found = self.compare_members().await?.ok_or(NotTaken::Rebalancing)?;
        let passage = lock(&self.lock.passage);
        let members = self.check_copy(&passage, urgency)?;
        if urgency == Urgency::Planned && !passage.is_draining && !found.is_stable() {
            return Err(NotTaken::Rebalancing);
        }
        if found.protocol.is_none() && members.iter().any(Member::is_classic) {
            return Err(between_protocols(&members));
        }
        Ok(members)
    }

    /// Does the checks of [`Self::check_members`] that need no request to Kafka.
    pub(super) fn check_copy(&self, passage: &Passage, urgency: Urgency) -> Result<Vec<Member>, NotTaken> {
        let obstacle = |why: &str| Err(NotTaken::Obstacle(why.to_owned()));
        if passage.direct_members > 0 {
            return obstacle(&direct_members(passage.direct_members));
        }
        self.shard.read(|node| {
            let (groups, id) = (node.groups(), &self.group);
            let consumer = groups.groups().get(id).and_then(|group| group.consumer());
            let states = consumer
                .into_iter()
                .flat_map(|consumer| consumer.members.values());
            let members = Vec::from_iter(states.map(|state| state.member.clone()));
            let mut assignors = members
                .iter()
                .filter_map(|member| member.classic.as_ref()?.protocols.first());
            if groups.is_transactional(id) {
                return obstacle("it commits offsets in transactions");
            }
            if let Some(why) = groups.protocol_obstacle(id) {
                return obstacle(why);
            }
            if assignors.any(|name| Assignor::of_protocol(name).is_none()) {
                return obstacle("only its clients know its assignor");
            }
            let is_ready = match urgency {
                Urgency::Immediate => members.iter().any(Member::is_classic) || groups.has_revoked_all(id),
                Urgency::Planned if passage.is_draining => groups.has_revoked_all(id),
                Urgency::Planned => groups.is_settled(id) && passage.unanswered.is_empty(),
            };
            if !is_ready
                || members.is_empty()
                || members
                    .iter()
                    .any(|one| !passage.verified.contains(&one.member_id))
            {
                return Err(NotTaken::Rebalancing);
            }
            let allowed = groups.settings().session_timeout_ms_min..=groups.settings().session_timeout_ms_max;
            let mut sessions = members
                .iter()
                .filter_map(|member| Some(member.classic.as_ref()?.session_timeout_ms));
            if let Some(ms) = sessions.find(|ms| !allowed.contains(ms)) {
                return Err(NotTaken::Failed(format!(
                    "a member's session timeout of {ms} ms is outside the node's range, {allowed:?}"
                )));
            }
            let has_classic = members.iter().any(Member::is_classic);
            if has_classic && !members.iter().all(Member::is_classic) {
                return Err(between_protocols(&members));
            }
            Ok(members)
        })
    }

    /// Withholds the assignments of all members until they have revoked their partitions.
    async fn drain(&self, patience: Duration) -> Result<(), NotTaken> {
        let owners = self.shard.read(|node| {
            let consumer = node
                .groups()
                .groups()
                .get(&self.group)
                .and_then(|group| group.consumer());
            let members = consumer.into_iter().flat_map(|consumer| &consumer.members);
            let owners = members.filter(|(_, state)| !state.current.assigned.is_empty());
            owners.map(|(id, _)| id.clone()).collect()
        });
        {
            let mut passage = lock(&self.lock.passage);
            passage.is_draining = true;
            passage.unhurried = owners;
        }
        let revoked = async {
            // A suspension or a request waits for the members itself, and also sees those that Kafka removes.
            while !self.shard.read(|node| node.groups().has_revoked_all(&self.group))
                && !self.brakes().suspends_any()
                && !self.is_urgent()
            {
                self.lock.wake.notified().await;
            }
        };
        let revoked = self.shard.runtime.within(patience, revoked).await;
        revoked.ok_or_else(|| {
            NotTaken::Failed(format!(
                "a member did not revoke its partitions within {} s",
                patience.as_secs()
            ))
        })
    }

    /// Replaces the members by the placeholder in Kafka, while their requests wait.
    pub(super) async fn switch(&mut self, urgency: Urgency) -> Result<State, NotTaken> {
        let exclusive = Arc::clone(&self.lock.is_held).write_owned();
        let is_held = match urgency {
            Urgency::Planned => self.shard.runtime.within(QUIET_TIME, exclusive).await,
            Urgency::Immediate => unless(self.interrupt_rebalance(), exclusive).await,
        };
        let mut is_held = is_held.ok_or(NotTaken::Rebalancing)?;
        let members = match urgency {
            Urgency::Planned => self.check_members(urgency).await?,
            Urgency::Immediate => self.check_interrupted().await?,
        };
        self.copy_final_offsets().await?;
        let next = if members.iter().all(Member::is_classic) {
            (self.confirmed_at, self.has_locked) = (self.shard.now(), false);
            match self.join().await {
                Ok(_) => State::Held,
                // The placeholder was seen in the group, so the members may be out of it.
                Err(_) if self.has_locked => State::Unconfirmed(None),
                Err(Failure::Rejected(ErrorCode::InconsistentGroupProtocol)) => {
                    // Unless a direct member has just come, the coordinator has changed: Kafka stores only the chosen assignor.
                    let members = self.check_members(urgency).await?;
                    // Kafka's rebalance would remove a member whose batch outlasts its rebalance timeout.
                    if !members.iter().all(Member::limits_batches_to_timeout) {
                        return Err(NotTaken::Failed(
                            "its coordinator has changed, so it stays with Kafka until its next rebalance; restart one member"
                                .to_owned(),
                        ));
                    }
                    lock(&self.lock.passage).rejoining =
                        members.into_iter().map(|one| one.member_id).collect();
                    return Err(NotTaken::Failed(
                        "its coordinator has changed, so its members must join again first".to_owned(),
                    ));
                }
                Err(failure) => return Err(failure.into()),
            }
        } else {
            self.replace_consumers(members).await?;
            State::Held
        };
        *is_held = true;
        self.lock.note_takeover(self.shard.now(), &self.group, &Ok(()));
        self.shard.note(
            &self.group,
            EventKind::Takeover,
            "the node took the group over from Kafka, with its members",
        );
        self.end_passage();
        tracing::info!(
            group = self.group,
            "took the group over from Kafka, with its members"
        );
        Ok(next)
    }

    /// Makes the copy durable, with Kafka's offsets. Fails if a transaction has some pending.
    async fn copy_final_offsets(&self) -> Result<(), Failure> {
        let offsets = copy_offsets(&self.shard, (&self.group, &self.lock), None, true).await?;
        // Nothing is copied without the lease.
        if !self.shard.lease.holds() {
            return Err(Failure::Rejected(ErrorCode::RequestTimedOut));
        }
        for one in offsets.values().flat_map(|partitions| partitions.values()) {
            Failure::check(one.error.code())?;
        }
        self.note_kafka_offsets(&offsets);
        self.covered(self.shard.read(Node::state_lsn)).await
    }

    /// Leaves Kafka's group for members that own nothing, and locks it. After a failure Kafka has them join again.
    async fn replace_consumers(&mut self, members: Vec<Member>) -> Result<(), Failure> {
        let leaves = Vec::from_iter(members.into_iter().map(|member| {
            let cluster = Arc::clone(&self.shard.locks.cluster);
            let request = ConsumerGroupHeartbeatRequest {
                group_id: self.group.clone(),
                member_id: member.member_id,
                member_epoch: LEAVE,
                instance_id: member.instance_id,
                ..Default::default()
            };
            self.shard.runtime.spawn(async move {
                let target = Target::Group(&request.group_id);
                cluster.check(
                    target,
                    cluster
                        .call(target, 0..=1, &request, 2 * TIMEOUT)
                        .await?
                        .error_code,
                )
            })
        }));
        for left in leaves {
            left.await
                .unwrap_or(Err(Failure::Rejected(ErrorCode::UnknownServerError)))?;
        }
        let locked = async {
            self.join().await?;
            // A direct member may have come and gone.
            self.copy_final_offsets().await
        };
        let locked = locked.await;
        if locked.is_err() {
            let _ = self.placeholder.leave().await;
        }
        locked
    }
}
