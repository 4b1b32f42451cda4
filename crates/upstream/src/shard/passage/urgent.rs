//! Takes a group from Kafka for a skip, a dead letter, a split on request or a suspended part, also while its members
//! keep crashing.
//!
//! - Classic members are taken in the middle of a rebalance, as [those of a suspended group](super::suspended) are. The
//!   copy has all that they were assigned, so the shard's coordinator gives no partition to two members.
//! - Members of the consumer protocol must all revoke. First the partition in question is withheld, so that no further
//!   member fails there. The others keep working until its owner has revoked it, or Kafka has removed that member.
//!
//! That can take a session, which is longer than a request waits. So the takeover continues while the request is repeated.
//! That for a suspended key, topic or partition continues until it succeeds. If a member is slow to revoke, its partitions
//! count as those in question, so that the others do not wait for it without work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::group::Brakes;
use anabranch_core::group::state::ConsumerGroup;
use anabranch_core::ids::TopicId;
use anabranch_core::node::Node;
use tokio::time::Instant;

use super::taking::{NotTaken, Urgency};
use crate::lock;
use crate::shard::group_lock::{self, Entered, PASSED_WAIT_MAX};
use crate::shard::mirror::{Mirror, State};
use crate::shard::{Host, Shard};

/// How long after the end of a request the next one may come.
const REPEAT_TIME: Duration = Duration::from_secs(5);

/// How long all members are without partitions for a suspended part, while one has yet to revoke.
const ALL_WITHHELD_MAX: Duration = Duration::from_secs(10);

/// The partitions for which a group is to be taken.
#[derive(Default)]
pub(super) struct UrgentPartitions {
    /// Those of requests, and until when.
    requested: BTreeMap<(TopicId, i32), Instant>,
    suspension: Option<PartSuspension>,
}

/// The takeover of a group with a suspended key, topic or partition.
#[derive(Default)]
struct PartSuspension {
    /// Empty for a key, which can be in any partition.
    suspended: BTreeSet<(TopicId, i32)>,
    /// The partitions that were not revoked in time.
    slow: BTreeSet<(TopicId, i32)>,
    all_withheld_since: Option<Instant>,
}

/// Returns the partitions of the suspended topics, and the suspended partitions.
fn suspended_partitions(node: &Node, brakes: &Brakes) -> BTreeSet<(TopicId, i32)> {
    let mut partitions = BTreeSet::new();
    for part in brakes.suspended_parts() {
        if let Some(topic) = part.topic().and_then(|name| node.topic_by_name(name)) {
            let covered = (0..topic.partitions()).filter(|index| part.covers(&topic.name, *index));
            partitions.extend(covered.map(|index| (topic.id, index)));
        }
    }
    partitions
}

fn consumer_of<'a>(node: &'a Node, group: &str) -> Option<&'a ConsumerGroup> {
    node.groups().groups().get(group)?.consumer()
}

impl UrgentPartitions {
    pub(super) fn is_empty(&self) -> bool {
        !self.is_requested() && self.suspension.is_none()
    }

    pub(super) fn is_requested(&self) -> bool {
        !self.requested.is_empty()
    }

    fn partitions(&self) -> impl Iterator<Item = &(TopicId, i32)> {
        let of_suspension = self.suspension.iter();
        let of_suspension = of_suspension.flat_map(|suspension| suspension.suspended.union(&suspension.slow));
        self.requested.keys().chain(of_suspension)
    }

    /// Continues the takeover for suspended parts, of which these partitions are known.
    fn suspend(&mut self, now: Instant, consumer: &ConsumerGroup, suspended: BTreeSet<(TopicId, i32)>) {
        self.suspension.get_or_insert_default().suspended = suspended;
        let withholds_all = self.owners(consumer).next().is_none();
        let suspension = self.suspension.get_or_insert_default();
        if !withholds_all {
            suspension.all_withheld_since = None;
        } else if now >= *suspension.all_withheld_since.get_or_insert(now) + ALL_WITHHELD_MAX {
            suspension.slow = consumer.owners.keys().copied().collect();
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.requested.retain(|_, until| now < *until);
    }

    fn owners<'a>(&'a self, consumer: &'a ConsumerGroup) -> impl Iterator<Item = &'a String> {
        self.partitions()
            .filter_map(|key| consumer.owners.get(key))
            .flatten()
    }

    /// Returns whether a member is told an empty assignment. `assignment` is Kafka's, or `None` if that is unchanged.
    pub(super) fn withholds(
        &self,
        node: &Node,
        group: &str,
        member_id: &str,
        assignment: Option<&[(TopicId, Vec<i32>)]>,
    ) -> bool {
        let Some(consumer) = consumer_of(node, group) else {
            return true;
        };
        let is_assigned = |(topic, index): &(TopicId, i32)| match assignment {
            Some(assignment) => assignment
                .iter()
                .any(|(id, all)| id == topic && all.contains(index)),
            None => {
                let target = consumer
                    .members
                    .get(member_id)
                    .and_then(|state| state.target.get(topic));
                target.is_some_and(|all| all.contains(index))
            }
        };
        self.owners(consumer).next().is_none() || self.partitions().any(is_assigned)
    }
}

/// Takes a group unless it is held, without waiting for it to be stable. `key` is the partition that is to change.
/// Returns `None` if the takeover is still under way.
pub async fn take_urgently(
    shard: &Shard<impl Host>,
    group: &str,
    key: (TopicId, i32),
) -> Option<Result<Entered, Refused>> {
    let entry = shard.locks.of(group);
    let until = shard.now() + PASSED_WAIT_MAX + REPEAT_TIME;
    if let Some(mut passage) = Some(lock(&entry.passage)).filter(|passage| passage.is_open) {
        passage.urgent.requested.insert(key, until);
    }
    group_lock::await_takeover(shard, group).await
}

/// Returns a clause on the members that [`take_urgently`] waits for; `None` if it waits for Kafka.
pub fn awaited_by_takeover(shard: &Shard<impl Host>, group: &str) -> Option<String> {
    let entry = shard.locks.of(group);
    let passage = lock(&entry.passage);
    shard.read(|node| {
        let consumer = consumer_of(node, group)?;
        let first = Vec::from_iter(passage.urgent.owners(consumer));
        // While an owner has to revoke, the others go on working, verified or not.
        let mut owners = first.iter().filter_map(|id| consumer.members.get(*id));
        let awaits_owner = owners.any(|state| !state.member.is_classic());
        let awaited = consumer.members.iter().filter(|(id, state)| {
            let must_revoke = first.contains(id)
                || (first.is_empty() && consumer.owners.values().any(|owners| owners.contains(*id)));
            (!awaits_owner && !passage.verified.contains(*id)) || (must_revoke && !state.member.is_classic())
        });
        node.groups()
            .awaited_members(group, awaited.map(|(id, _)| id.as_str()))
    })
}

impl<H: Host> Mirror<H> {
    pub(super) fn is_urgent(&self) -> bool {
        !lock(&self.lock.passage).urgent.is_empty()
    }

    /// Starts, continues or ends the takeover for suspended parts. No member waits for one that `is_possible` rules out.
    pub(super) fn follow_suspended_parts(&self, brakes: &Brakes, is_possible: bool) {
        let urgent = &mut lock(&self.lock.passage).urgent;
        if !is_possible || !brakes.suspends_any() {
            urgent.suspension = None;
            return;
        }
        self.shard.read(|node| {
            let obstacle = node.groups().suspension_obstacle(&node.partitions(), &self.group);
            match consumer_of(node, &self.group).filter(|_| obstacle.is_none()) {
                Some(consumer) => {
                    urgent.suspend(self.shard.now(), consumer, suspended_partitions(node, brakes));
                }
                None => urgent.suspension = None,
            }
        });
    }

    /// Takes a group with urgent partitions unless members have yet to revoke.
    pub(super) async fn take_for_request(&mut self) -> Result<State, NotTaken> {
        // This also finds direct members, and those that Kafka has removed.
        match self.check_members(Urgency::Immediate).await {
            Ok(_) | Err(NotTaken::Rebalancing) => self.take_immediately().await,
            Err(why) => Err(why),
        }
    }
}
