//! The task of a group that is passed through. It follows the group in Kafka, and takes it when the planner wants it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::config::inherited::GroupType;
use anabranch_core::group::{Brakes, Effects, Observed};
use tokio::time::Instant;

use super::taking::NotTaken;
use super::urgent::UrgentPartitions;
use super::{Passage, copy_offsets, observe, released, remove_stale_placeholder, suspended};
use crate::description::{Description, direct_members};
use crate::shard::group_lock::retriable;
use crate::shard::mirror::{Mirror, Reply, State};
use crate::shard::{Host, group_settings};
use crate::{Failure, lock};

const TICK: Duration = Duration::from_millis(250);

/// How often Kafka is asked for the group's members and offsets.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The group's settings in Kafka are read at most so long before an attempt to take it.
const SETTINGS_AGE_MAX: Duration = Duration::from_secs(1);

/// A group is not taken for so long after it had a direct member, which may only be restarting.
const DIRECT_MEMBER_TIME: Duration = Duration::from_secs(30);

/// How long members may take to revoke, and the pause after a failed attempt. It doubles with each failure.
const PATIENCE_MIN: Duration = Duration::from_secs(10);
const PATIENCE_MAX: Duration = Duration::from_secs(320);

impl Passage {
    /// Returns whether the group had a direct member so lately that it may come back.
    fn awaits_direct_member(&self, now: Instant) -> bool {
        self.direct_seen_at
            .is_some_and(|at| now < at + DIRECT_MEMBER_TIME)
    }
}

impl<H: Host> Mirror<H> {
    /// Runs until the group is held, or has no members here.
    pub(in crate::shard) async fn pass(&mut self) -> State {
        let (mut poll_at, mut patience) = (self.shard.now(), PATIENCE_MIN);
        let mut failed: Option<(String, Instant)> = None;
        let mut was_suspended = false;
        loop {
            self.shard.runtime.within(TICK, self.lock.wake.notified()).await;
            lock(&self.lock.flushes).clear();
            let is_requested = {
                let mut passage = lock(&self.lock.passage);
                passage.requests.retain(|reply| !reply.is_closed());
                passage.urgent.expire(self.shard.now());
                !passage.requests.is_empty() || passage.urgent.is_requested()
            };
            if self.end_if_empty(is_requested) {
                return State::Free;
            }
            if self.shard.now() >= poll_at {
                if let Err(failure) = self.poll().await {
                    tracing::debug!(group = self.group, %failure, "the group was not looked at in Kafka");
                }
                poll_at = self.shard.now() + POLL_INTERVAL;
            }
            let brakes = self.brakes();
            let is_suspended = brakes.suspends_any();
            let is_newly_suspended = is_suspended && !was_suspended;
            was_suspended = is_suspended;
            failed.take_if(|(_, until)| is_newly_suspended || self.shard.now() >= *until);
            let is_wanted = self.review(failed.as_ref().map(|(why, _)| why), &brakes);
            self.follow_suspended_parts(&brakes, is_wanted);
            if !is_wanted && !is_requested {
                continue;
            }
            let taken = if brakes.is_suspended {
                patience = PATIENCE_MIN;
                self.take_immediately().await
            } else if let Err(why) = self.check_settings().await {
                Err(why)
            } else if is_suspended {
                patience = PATIENCE_MIN;
                self.take_for_request().await
            } else if !crate::shard::spread::gather(&self.shard, &self.group, None).await {
                continue;
            } else if self.is_urgent() {
                self.take_for_request().await
            } else {
                self.take_members(patience).await
            };
            match taken {
                Ok(next) => return next,
                Err(NotTaken::Rebalancing) => {}
                Err(NotTaken::Obstacle(why)) => self.reject_requests(&why),
                Err(NotTaken::Failed(why)) => {
                    let why = format!("the group could not be taken from Kafka: {why}");
                    let pause = if is_suspended {
                        suspended::RETRY_TIME
                    } else {
                        patience
                    };
                    tracing::warn!(
                        group = self.group,
                        "{why}; it stays there for at least {} s",
                        pause.as_secs()
                    );
                    self.reject_requests(&why);
                    failed = Some((why, self.shard.now() + pause));
                    (poll_at, patience) = (self.shard.now(), PATIENCE_MAX.min(2 * patience));
                }
            }
        }
    }

    /// Returns why the group's settings in Kafka keep it there, by their last reading.
    fn obstacle_in_settings(&self) -> Option<String> {
        let refused = group_settings::obstacle(&self.shard, &self.group, GroupType::Consumer)?;
        Some(format!(
            "Kafka coordinates the group, since {}",
            refused.message()
        ))
    }

    async fn check_settings(&self) -> Result<(), NotTaken> {
        group_settings::read_if_older(&self.shard, &self.group, SETTINGS_AGE_MAX).await?;
        self.obstacle_in_settings()
            .map_or(Ok(()), |why| Err(NotTaken::Obstacle(why)))
    }

    fn reject_requests(&self, why: &str) {
        let mut passage = lock(&self.lock.passage);
        passage.urgent = UrgentPartitions::default();
        for reply in passage.requests.drain(..) {
            drop(reply.send(Err(retriable(why.to_owned()))));
        }
    }

    /// Ends the passage of a group without members. A caller that wants it held does not wait for an expected join.
    fn end_if_empty(&self, is_requested: bool) -> bool {
        let has_members = || {
            !lock(&self.lock.passage).unanswered.is_empty()
                || self.shard.read(|node| node.groups().has_members(&self.group))
        };
        if has_members() || (!is_requested && self.lock.expects_join(self.shard.now())) {
            return false;
        }
        let exclusive = Arc::clone(&self.lock.is_held).try_write_owned();
        if exclusive.is_err() || has_members() {
            return false;
        }
        self.drop_unsplit_cursors();
        self.end_passage();
        true
    }

    /// Gives the group to the shard's coordinator. The caller has the write lock, for which the requests then wait.
    pub(super) fn end_passage(&self) {
        let requests: Vec<Reply> = std::mem::take::<Passage>(&mut lock(&self.lock.passage)).requests;
        self.shard
            .host
            .with(|core| core.group(|groups, topics, now| groups.adopt(now, topics, &self.group)));
        for reply in requests {
            self.spawn_taking(reply);
        }
    }

    async fn poll(&self) -> Result<(), Failure> {
        released::note_members(&self.shard, &self.group, &mut lock(&self.lock.passage));
        self.compare_members().await?;
        copy_offsets(&self.shard, (&self.group, &self.lock), None, false)
            .await
            .map(drop)
    }

    /// Removes the members from the copy that Kafka has removed, and counts the direct ones. Returns `None` if members
    /// have joined or left here meanwhile.
    pub(super) async fn compare_members(&self) -> Result<Option<Description>, Failure> {
        let asked_at = lock(&self.lock.passage).sequence;
        let found = Description::of(&self.shard.locks.cluster, &self.group).await?;
        remove_stale_placeholder(&self.shard, &self.group, &found).await;
        let mut passage = lock(&self.lock.passage);
        if passage.members_changed > asked_at || passage.is_joining() {
            return Ok(None);
        }
        let in_kafka = BTreeSet::from_iter(found.members.iter().map(|member| member.id.clone()));
        let here = self
            .shard
            .host
            .with(|core| core.node().groups().members(core.now, &self.group));
        let here = BTreeSet::from_iter(here.into_iter().map(|member| member.member_id));
        let gone = &here - &in_kafka;
        if !gone.is_empty() {
            observe(&self.shard, &self.group, Observed::Left(&gone));
        }
        passage.verified.retain(|id| in_kafka.contains(id));
        passage.overridden.retain(|id| in_kafka.contains(id));
        passage.unacknowledged.retain(|id, _| in_kafka.contains(id));
        passage.unanswered.retain(self.shard.now(), &found);
        if found.placeholder().is_none() {
            let unknown = found.members.iter().filter(|member| !here.contains(&member.id));
            let direct = unknown
                .filter(|member| !passage.unanswered.includes(member))
                .count();
            passage.note_direct(self.shard.now(), direct);
        }
        Ok(Some(found))
    }

    /// Reports to the coordinator why the group cannot be taken. Returns whether it is to be taken now.
    fn review(&self, failure: Option<&String>, brakes: &Brakes) -> bool {
        // No setting matters while the members get no records.
        let in_settings = self.obstacle_in_settings().filter(|_| !brakes.is_suspended);
        let (passage, has_lease) = (lock(&self.lock.passage), self.shard.lease.holds());
        let obstacle = if passage.direct_members > 0 {
            Some(format!(
                "Kafka coordinates the group, since {}",
                direct_members(passage.direct_members)
            ))
        } else if passage.awaits_direct_member(self.shard.now()) && !brakes.suspends_any() {
            let seconds = DIRECT_MEMBER_TIME.as_secs();
            Some(format!(
                "Kafka coordinates the group until its last direct member has been gone for {seconds} s"
            ))
        } else if has_lease {
            in_settings.or_else(|| failure.cloned())
        } else {
            Some("Kafka coordinates the group while the state topic cannot be written".to_owned())
        };
        self.shard.host.with(|core| {
            if !has_lease || core.node().groups().obstacle(&self.group) != obstacle.as_deref() {
                core.group(|groups, _, _| {
                    groups.set_obstacle(&self.group, obstacle);
                    groups.set_has_direct_members(&self.group, passage.direct_members > 0);
                    if !has_lease {
                        groups.lift_fetch_limits(&self.group);
                    }
                    Effects::default()
                });
            }
            core.node().groups().is_wanted(&self.group)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_counts_from_the_first_poll_without_a_direct_member() {
        let began = crate::kafka::Runtime::default().now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut passage = Passage::default();
        passage.note_direct(at(0), 0);
        assert!(!passage.awaits_direct_member(at(0)));
        passage.note_direct(at(5), 3);
        passage.note_direct(at(25), 0);
        passage.note_direct(at(30), 0);
        assert!(passage.awaits_direct_member(at(54)));
        assert!(!passage.awaits_direct_member(at(55)));
    }
}
