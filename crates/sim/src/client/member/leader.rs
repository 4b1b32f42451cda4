//! What a classic member does as the leader of its group: it assigns, and watches the topics.

use std::collections::BTreeMap;

use anabranch_core::group::protocol::{Subscription, encode_assignment};
use anabranch_core::group::{JoinAnswer, JoinedMember};
use anabranch_core::ids::TopicId;
use bytes::Bytes;

use super::Habits;
use crate::run::Ctx;

/// The topics as a member saw them when it joined: id and partition count, if they existed.
#[derive(Debug, Default)]
pub(super) struct Metadata {
    topics: BTreeMap<String, Option<(TopicId, i32)>>,
    is_leader: bool,
    /// It is a static leader that came back without a rebalance. As on Kafka, it does not know which topics the
    /// assignment was made from, so its application enforces one. So does one that was assigned a deleted topic.
    is_blind: bool,
}

fn look_up(ctx: &Ctx<'_>, name: &str) -> Option<(TopicId, i32)> {
    let topic = ctx.oracle.replay.node().topic_by_name(name)?;
    Some((topic.id, topic.partitions()))
}

fn subscription_of(member: &JoinedMember) -> Subscription {
    Subscription::parse(&member.metadata).unwrap_or_default()
}

impl Metadata {
    /// Looks up the member's own topics and, for a leader, those of all others.
    pub(super) fn fetch(ctx: &Ctx<'_>, habits: &Habits, joined: &JoinAnswer) -> Self {
        let others = joined
            .members
            .iter()
            .flat_map(|member| subscription_of(member).topics);
        let was_leader = |instance: &String| joined.leader.starts_with(&format!("{instance}-"));
        let is_leader = joined.leader == joined.member_id;
        let names = habits.topics.iter().cloned().chain(others);
        Self {
            topics: names.map(|name| (name.clone(), look_up(ctx, &name))).collect(),
            is_leader,
            is_blind: joined.skip_assignment
                || (!is_leader && habits.instance.as_ref().is_some_and(was_leader)),
        }
    }

    /// Notes the ids under which the broker has meant an assignment. A node may not know yet that a topic was made again.
    pub(super) fn check_ids(&mut self, ctx: &Ctx<'_>, ids: &[(String, TopicId)]) {
        let is_stale = |(name, id): &(String, TopicId)| {
            self.topics.contains_key(name) && look_up(ctx, name).is_some_and(|(now, _)| now != *id)
        };
        self.is_blind |= ids.iter().any(is_stale);
    }

    /// Whether the member has to rejoin: a leader after any change, a follower if a topic was made again.
    pub(super) fn is_outdated(&self, ctx: &Ctx<'_>) -> bool {
        self.is_blind
            || self
                .topics
                .iter()
                .any(|(name, then)| match (*then, look_up(ctx, name)) {
                    (then, now) if self.is_leader => then != now,
                    (then, Some((now, _))) => then.is_none_or(|(then, _)| then != now),
                    (_, None) => false,
                })
    }

    /// Returns the leader's assignment; nothing for a follower, which is not sent the members.
    ///
    /// Partition n of each topic goes to its nth subscriber from the end, which keeps co-partitioned topics together
    /// and is not what the broker would assign. A partition that another member still owns is withheld.
    pub(super) fn assign(&self, joined: &JoinAnswer) -> Vec<(String, Bytes)> {
        if joined.skip_assignment {
            return Vec::new();
        }
        let members: Vec<Subscription> = joined.members.iter().map(subscription_of).collect();
        let mut assigned = vec![BTreeMap::<String, Vec<i32>>::new(); members.len()];
        for (name, topic) in &self.topics {
            let takers = (0..members.len()).rev();
            let takers = takers.filter(|at| members[*at].topics.contains(name));
            let partitions = 0..topic.map_or(0, |(_, count)| count);
            for (partition, taker) in partitions.zip(takers.cycle()) {
                let owns = |member: &Subscription| {
                    let mut owned = member.owned.iter();
                    owned.any(|(topic, partitions)| topic == name && partitions.contains(&partition))
                };
                if owns(&members[taker]) || !members.iter().any(owns) {
                    assigned[taker].entry(name.clone()).or_default().push(partition);
                }
            }
        }
        let encoded = assigned
            .into_iter()
            .map(|own| encode_assignment(&Vec::from_iter(own)));
        joined
            .members
            .iter()
            .map(|member| member.member_id.clone())
            .zip(encoded)
            .collect()
    }
}
