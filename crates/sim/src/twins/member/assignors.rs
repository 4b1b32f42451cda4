//! The assignors that the leader of a classic group runs.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::JoinAnswer;
use anabranch_core::group::protocol::{Subscription, encode_assignment};
use anabranch_wire::msg::consumer_protocol::{ConsumerProtocolSubscription, TopicPartition};
use bytes::Bytes;

use crate::twins::topics::TopicLayout;

/// Returns the partitions of an assignment. `number` gives the application's number for one of a topic.
pub(super) fn partitions_of<T>(topics: &[(T, Vec<i32>)], number: impl Fn(&T, i32) -> i32) -> BTreeSet<i32> {
    let pairs = topics
        .iter()
        .flat_map(|(topic, all)| all.iter().map(move |index| (topic, *index)));
    pairs.map(|(topic, index)| number(topic, index)).collect()
}

/// Encodes a subscription. An eager `sticky` member owns nothing when it joins, so its user data lists the
/// partitions of its previous assignment.
pub(super) fn subscription(
    layout: TopicLayout,
    assignor: &str,
    owned: &BTreeSet<i32>,
    previous: &BTreeSet<i32>,
) -> Bytes {
    let owned = layout
        .indexes(owned.iter())
        .map(|(topic, partitions)| TopicPartition {
            topic: topic.name.to_owned(),
            partitions,
        });
    let previous = previous.iter().flat_map(|partition| partition.to_be_bytes());
    let subscription = ConsumerProtocolSubscription {
        topics: layout.topics().map(|topic| topic.name.to_owned()).collect(),
        user_data: (assignor == "sticky").then(|| previous.collect()),
        owned_partitions: Vec::from_iter(owned),
        ..ConsumerProtocolSubscription::default()
    };
    subscription.to_bytes(1).expect("the topic's name is short")
}

/// Returns the assignment of each member id; nothing for a follower, which is not sent the members.
pub(super) fn assign(joined: &JoinAnswer, layout: TopicLayout) -> Vec<(String, Bytes)> {
    let partitions = layout.partitions;
    let mut claims = BTreeMap::new();
    for member in &joined.members {
        let subscription = Subscription::parse(&member.metadata).unwrap_or_default();
        let user_data = subscription.user_data.unwrap_or_default();
        let previous = user_data.as_chunks().0.iter().copied().map(i32::from_be_bytes);
        let owned = partitions_of(&subscription.owned, |name, index| {
            layout.number_by_name(name, index)
        });
        claims.insert(
            member.member_id.clone(),
            Vec::from_iter(owned.into_iter().chain(previous)),
        );
    }
    if claims.is_empty() {
        return Vec::new();
    }
    let claimed = Vec::from_iter(claims.values().cloned());
    let assigned = match joined.protocol_name.as_deref() {
        Some("range") => range(claimed.len(), layout),
        Some("roundrobin") => round_robin(claimed.len(), partitions),
        Some("sticky") => sticky(&claimed, partitions),
        _ => cooperative_sticky(&claimed, partitions),
    };
    let encode = |partitions: Vec<i32>| {
        let topics = layout.indexes(partitions.iter());
        encode_assignment(&Vec::from_iter(
            topics.map(|(topic, all)| (topic.name.to_owned(), all)),
        ))
    };
    claims.into_keys().zip(assigned.into_iter().map(encode)).collect()
}

/// Returns how many partitions the nth member gets.
fn quota(nth: usize, members: usize, partitions: i32) -> usize {
    partitions as usize / members + usize::from(nth < partitions as usize % members)
}

/// Assigns each topic by itself.
fn range(members: usize, layout: TopicLayout) -> Vec<Vec<i32>> {
    let mut assigned = vec![Vec::new(); members];
    for topic in layout.topics() {
        let partitions = topic.partitions.len() as i32;
        let mut rest = topic.partitions;
        for (nth, own) in assigned.iter_mut().enumerate() {
            own.extend(rest.by_ref().take(quota(nth, members, partitions)));
        }
    }
    assigned
}

fn round_robin(members: usize, partitions: i32) -> Vec<Vec<i32>> {
    (0..members as i32)
        .map(|first| (first..partitions).step_by(members).collect())
        .collect()
}

/// Lets each member keep what it claims, up to its quota, and deals the rest.
fn sticky(claimed: &[Vec<i32>], partitions: i32) -> Vec<Vec<i32>> {
    let members = claimed.len();
    let mut by_claims = Vec::from_iter(0..members);
    by_claims.sort_by_key(|member| std::cmp::Reverse(claimed[*member].len()));
    let mut free = BTreeSet::from_iter(0..partitions);
    let mut assigned = vec![Vec::new(); members];
    for (nth, &member) in by_claims.iter().enumerate() {
        let kept = claimed[member].iter().filter(|partition| free.remove(partition));
        assigned[member].extend(kept.take(quota(nth, members, partitions)));
    }
    while !free.is_empty() {
        for (nth, &member) in by_claims.iter().enumerate() {
            if assigned[member].len() < quota(nth, members, partitions) {
                assigned[member].extend(free.pop_first());
            }
        }
    }
    assigned
}

/// Assigns as [`sticky`], but withholds a partition until its owner has revoked it.
fn cooperative_sticky(owned: &[Vec<i32>], partitions: i32) -> Vec<Vec<i32>> {
    let all_owned = BTreeSet::from_iter(owned.iter().flatten());
    let mut assigned = sticky(owned, partitions);
    for (assigned, owned) in assigned.iter_mut().zip(owned) {
        assigned.retain(|partition| owned.contains(partition) || !all_owned.contains(partition));
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_gives_neighbours_and_round_robin_takes_turns() {
        assert_eq!(range(2, TopicLayout::single(5)), [vec![0, 1, 2], vec![3, 4]]);
        let two_topics = TopicLayout {
            partitions: 5,
            in_first: 1,
        };
        assert_eq!(range(2, two_topics), [vec![0, 1, 2], vec![3, 4]]);
        assert_eq!(range(4, two_topics), [vec![0, 1], vec![2], vec![3], vec![4]]);
        assert_eq!(round_robin(2, 5), [vec![0, 2, 4], vec![1, 3]]);
    }

    #[test]
    fn a_cooperative_member_gets_a_partition_in_the_round_after_its_revocation() {
        let owned = [vec![], vec![0, 1, 2]];
        assert_eq!(sticky(&owned, 3), [vec![2], vec![0, 1]]);
        let first_round = cooperative_sticky(&owned, 3);
        assert_eq!(first_round, [vec![], vec![0, 1]]);
        assert_eq!(cooperative_sticky(&first_round, 3), [vec![2], vec![0, 1]]);
    }
}
