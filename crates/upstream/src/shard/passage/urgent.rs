//! Takes a group from Kafka for a skip, a dead letter or a split on request, also while its members keep crashing.
//!
//! - Classic members are taken in the middle of a rebalance, as [those of a suspended group](super::suspended) are. The
//!   copy has all that they were assigned, so the shard's coordinator gives no partition to two members.
//! - Members of the consumer protocol must all revoke. First the partition in question is withheld, so that no further
//!   member fails there. The others keep working until its owner has revoked it, or Kafka has removed that member.
//!
//! That can take a session, which is longer than a request waits. So the takeover continues while the request is repeated.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_core::Refused;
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

/// The partitions for which a group is to be taken, and until when.
#[derive(Default)]
pub(super) struct UrgentPartitions(BTreeMap<(TopicId, i32), Instant>);

fn consumer_of<'a>(node: &'a Node, group: &str) -> Option<&'a ConsumerGroup> {
    node.groups().groups().get(group)?.consumer()
}

impl UrgentPartitions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, until| now < *until);
    }

    fn owners<'a>(&'a self, consumer: &'a ConsumerGroup) -> impl Iterator<Item = &'a String> {
        self.0.keys().filter_map(|key| consumer.owners.get(key)).flatten()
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
        self.owners(consumer).next().is_none() || self.0.keys().any(is_assigned)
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
        passage.urgent.0.insert(key, until);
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

    /// Takes a group with urgent partitions unless members have yet to revoke.
    pub(super) async fn take_for_request(&mut self) -> Result<State, NotTaken> {
        // This also finds direct members, and those that Kafka has removed.
        match self.check_members(Urgency::Immediate).await {
            Ok(_) | Err(NotTaken::Rebalancing) => self.take_immediately().await,
            Err(why) => Err(why),
        }
    }
}
