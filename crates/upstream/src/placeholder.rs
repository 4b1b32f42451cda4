//! The member that stands in Kafka for a group whose members are here.
//!
//! Its assignor is one that no consumer has, so Kafka rejects direct consumers and other shards. It commits the group's
//! offsets, so lag monitors keep working. It is a static member, so a successor replaces it without a gap.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::{FetchedOffset, InheritedOffsets};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use anabranch_wire::msg::offset_fetch::OffsetFetchRequestTopic;
use anabranch_wire::msg::{OffsetCommitRequest, OffsetFetchRequest};
use anabranch_wire::prim::Uuid;
use bytes::Bytes;

use crate::apis;
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::description::Description;
use crate::member::Member;
use crate::{Failure, error_code};

/// Kafka unlocks the group after so long without a request of the placeholder.
pub const SESSION: Duration = Duration::from_secs(60);

/// Partitions by topic name.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// An offset and its metadata, by topic name, topic id and partition.
pub type Offsets = BTreeMap<(String, Uuid, i32), (i64, String)>;

/// The leader epoch to commit with an offset, by topic id and partition; -1 for those that are missing.
pub type LeaderEpochs = BTreeMap<(Uuid, i32), i32>;

/// Kafka's error for each offset that it did not store, under its key in [`Offsets`].
pub type Rejections = BTreeMap<(String, Uuid, i32), ErrorCode>;

/// What a partition's error code in an OffsetCommit response calls for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    None,
    /// Commit fewer offsets at once, or a single one without its metadata.
    Shrink,
    /// The other offsets and the lock are not affected.
    Report,
    /// The error concerns the coordinator or the placeholder.
    Fail,
}

fn remedy(error: ErrorCode) -> Remedy {
    match error {
        // The offsets of a deleted topic have nowhere to go.
        ErrorCode::None | ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition => Remedy::None,
        // Kafka 4 has the last of these for a commit that is larger than a batch of its offsets topic.
        ErrorCode::OffsetMetadataTooLarge
        | ErrorCode::InvalidCommitOffsetSize
        | ErrorCode::UnknownServerError => Remedy::Shrink,
        ErrorCode::TopicAuthorizationFailed => Remedy::Report,
        _ => Remedy::Fail,
    }
}

/// Returns smaller commits of the same offsets; none if there is only one offset, without metadata.
fn shrink(mut offsets: Offsets) -> Vec<Offsets> {
    if let Some(middle) = offsets
        .keys()
        .nth(offsets.len() / 2)
        .filter(|_| offsets.len() > 1)
        .cloned()
    {
        let upper = offsets.split_off(&middle);
        return vec![offsets, upper];
    }
    offsets.retain(|_, (_, metadata)| !std::mem::take(metadata).is_empty());
    Vec::from_iter((!offsets.is_empty()).then_some(offsets))
}

/// Who is in a group in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occupants {
    /// No member.
    None,
    /// This shard's placeholder, so no other member has got an assignment since that joined.
    Placeholder,
    /// Others; the text says who.
    Others(String),
}

/// The placeholder of one group.
pub struct Placeholder {
    member: Member,
    /// What its subscription and assignment list, but for `omitted`. Kafka neither expires nor deletes those offsets.
    listed: Partitions,
    /// The topics that the group no longer reads.
    omitted: BTreeSet<String>,
    /// Whether Kafka may have another subscription, since the last change has failed.
    must_join: bool,
    has_dropped_metadata: bool,
}

impl Placeholder {
    /// Creates one that has not joined. `name` is its instance id and its assignor.
    pub fn new(cluster: Arc<Cluster>, group: &str, name: &str) -> Self {
        let member = Member {
            cluster,
            group: group.to_owned(),
            instance: name.to_owned(),
            protocol_type: "consumer",
            protocol: name.to_owned(),
            session: SESSION,
            id: String::new(),
            generation: -1,
        };
        Self {
            member,
            listed: Partitions::new(),
            omitted: BTreeSet::new(),
            must_join: false,
            has_dropped_metadata: false,
        }
    }

    /// Asks who is in the group.
    ///
    /// # Errors
    /// [`Failure`]
    pub async fn occupants(&self) -> Result<Occupants, Failure> {
        let found = Description::of(&self.member.cluster, &self.member.group).await?;
        Ok(found.occupants(&self.member.instance))
    }

    /// Joins, or joins again, and lists these partitions beside those that it has listed before.
    ///
    /// # Errors
    /// [`Failure`]; INCONSISTENT_GROUP_PROTOCOL if others are in the group.
    pub async fn join(&mut self, partitions: &Partitions) -> Result<(), Failure> {
        let mut listed = self.listed.clone();
        for (topic, indexes) in partitions {
            listed.entry(topic.clone()).or_default().extend(indexes);
        }
        let subscribed = || listed.iter().filter(|(topic, _)| !self.omitted.contains(*topic));
        let assigned = subscribed().map(|(topic, indexes)| TopicPartition {
            topic: topic.clone(),
            partitions: indexes.iter().copied().collect(),
        });
        // With user data Kafka does not convert the group for a consumer of KIP-848, which would let that in.
        let user_data = Some(Bytes::from(self.member.instance.clone()));
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: assigned.collect(),
            user_data,
        };
        let subscription = ConsumerProtocolSubscription {
            topics: subscribed().map(|(topic, _)| topic.clone()).collect(),
            // Changed metadata makes Kafka ask for the assignment again.
            owned_partitions: assignment.assigned_partitions.clone(),
            ..Default::default()
        };
        let invalid = |_| Failure::Rejected(ErrorCode::InvalidRequest);
        let joined = self
            .member
            .join(subscription.to_bytes(1).map_err(invalid)?)
            .await?;
        // A live group of KIP-848 admits any classic member, and names no leader.
        if joined.leader.is_empty() {
            self.member.leave().await?;
            return Err(Failure::Rejected(ErrorCode::InconsistentGroupProtocol));
        }
        // Joins that a node has forwarded list this assignor too. The caller removes those members.
        if joined.members.len() > 1 {
            return Err(Failure::Rejected(ErrorCode::RebalanceInProgress));
        }
        let own = (self.member.id.clone(), assignment.to_bytes(1).map_err(invalid)?);
        let assigns = joined.leader == joined.member_id && !joined.skip_assignment;
        self.member.sync(Vec::from_iter(assigns.then_some(own))).await?;
        self.listed = listed;
        Ok(())
    }

    /// Subscribes to only those of the topics it has listed that `is_read` selects, and joins again if that is a change.
    pub(crate) async fn subscribe(&mut self, is_read: impl Fn(&str) -> bool) -> Result<(), Failure> {
        let omitted = BTreeSet::from_iter(self.listed.keys().filter(|topic| !is_read(topic)).cloned());
        // Without an id the join would replace a successor's placeholder.
        if (omitted == self.omitted && !self.must_join) || self.member.id.is_empty() {
            return Ok(());
        }
        self.omitted = omitted;
        let joined = self.join(&Partitions::new()).await;
        self.must_join = joined.is_err();
        joined
    }

    /// Returns the partitions that it leaves out of its subscription.
    pub(crate) fn omitted(&self) -> Partitions {
        let omitted = self
            .listed
            .iter()
            .filter(|(topic, _)| self.omitted.contains(*topic));
        omitted
            .map(|(topic, indexes)| (topic.clone(), indexes.clone()))
            .collect()
    }

    /// Commits offsets, or sends a heartbeat if there are none.
    ///
    /// # Errors
    /// [`Failure`]. One that is not transient may mean that the group is no longer locked.
    pub async fn commit(&mut self, offsets: &Offsets) -> Result<(), Failure> {
        if offsets.is_empty() {
            return self.member.heartbeat(TIMEOUT).await;
        }
        let rejected = self.commit_each(offsets, &LeaderEpochs::new()).await?;
        rejected
            .into_values()
            .next()
            .map_or(Ok(()), |error| Err(Failure::Rejected(error)))
    }

    /// Commits as many of these offsets as Kafka accepts, and returns the others. An offset whose metadata is too large
    /// for Kafka is committed without it. Before its first join the placeholder commits as a tool does.
    ///
    /// # Errors
    /// [`Failure`]. One that is not transient may mean that the group is no longer locked.
    pub async fn commit_each(
        &mut self,
        offsets: &Offsets,
        epochs: &LeaderEpochs,
    ) -> Result<Rejections, Failure> {
        let (mut parts, mut rejected) = (vec![offsets.clone()], Rejections::new());
        while let Some(mut part) = parts.pop().filter(|part| !part.is_empty()) {
            let errors = self.send_commit(&part, epochs).await?;
            for key in part.keys() {
                rejected.remove(key);
            }
            part.retain(|key, _| {
                errors
                    .get(key)
                    .is_some_and(|error| remedy(*error) == Remedy::Shrink)
            });
            let smaller = shrink(part);
            if smaller.len() == 1 && !std::mem::replace(&mut self.has_dropped_metadata, true) {
                tracing::warn!(
                    group = self.member.group,
                    "Kafka rejects the metadata of a commit, and gets the offset without it; check its offset.metadata.max.bytes"
                );
            }
            parts.extend(smaller);
            rejected.extend(errors);
        }
        Ok(rejected)
    }

    async fn send_commit(&mut self, offsets: &Offsets, epochs: &LeaderEpochs) -> Result<Rejections, Failure> {
        let (mut topics, mut unlisted) = (Vec::<OffsetCommitRequestTopic>::new(), Partitions::new());
        for ((name, topic_id, index), (offset, metadata)) in offsets {
            if !self.listed.get(name).is_some_and(|listed| listed.contains(index)) {
                unlisted.entry(name.clone()).or_default().insert(*index);
            }
            let partition = OffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: *offset,
                committed_leader_epoch: epochs.get(&(*topic_id, *index)).copied().unwrap_or(-1),
                committed_metadata: Some(metadata.clone()),
            };
            match topics.last_mut().filter(|topic| topic.name == *name) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(OffsetCommitRequestTopic {
                    name: name.clone(),
                    topic_id: *topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        // Without an id the join would replace a successor's placeholder.
        if !unlisted.is_empty() && !self.member.id.is_empty() {
            self.join(&unlisted).await?;
        }
        let member = &self.member;
        let request = OffsetCommitRequest {
            group_id: member.group.clone(),
            generation_id_or_member_epoch: member.generation,
            member_id: member.id.clone(),
            group_instance_id: (member.generation >= 0).then(|| member.instance.clone()),
            topics,
            ..Default::default()
        };
        let response = member
            .cluster
            .call(member.target(), apis::OFFSET_COMMIT, &request, 2 * TIMEOUT)
            .await?;
        let mut rejected = Rejections::new();
        for topic in &response.topics {
            // The response has either the name or the id, by its version.
            let is_same = |sent: &&OffsetCommitRequestTopic| {
                sent.name == topic.name || (topic.name.is_empty() && sent.topic_id == topic.topic_id)
            };
            for one in &topic.partitions {
                let error = error_code(one.error_code);
                if remedy(error) == Remedy::None {
                    continue;
                }
                match request
                    .topics
                    .iter()
                    .find(is_same)
                    .filter(|_| remedy(error) != Remedy::Fail)
                {
                    Some(sent) => {
                        rejected.insert((sent.name.clone(), sent.topic_id, one.partition_index), error);
                    }
                    None => self.member.check(one.error_code)?,
                }
            }
        }
        Ok(rejected)
    }

    /// Unlocks the group.
    ///
    /// # Errors
    /// [`Failure`]. The lock then ends after [`SESSION`].
    pub async fn leave(&mut self) -> Result<(), Failure> {
        self.member.leave().await
    }
}

/// Returns what a group has committed in Kafka in these partitions; in all if `None`.
///
/// # Errors
/// [`Failure`]
pub async fn committed(
    cluster: &Cluster,
    group: &str,
    partitions: Option<&Partitions>,
    require_stable: bool,
) -> Result<InheritedOffsets, Failure> {
    let mut offsets = committed_with_epochs(cluster, group, partitions, require_stable).await?;
    offsets
        .values_mut()
        .flat_map(BTreeMap::values_mut)
        .for_each(|one| one.leader_epoch = -1);
    Ok(offsets)
}

/// Returns a group's [`committed`] offsets with Kafka's leader epochs, which a node's clients must not see.
///
/// # Errors
/// [`Failure`]
pub async fn committed_with_epochs(
    cluster: &Cluster,
    group: &str,
    partitions: Option<&Partitions>,
    require_stable: bool,
) -> Result<InheritedOffsets, Failure> {
    let topic = |(name, indexes): (&String, &BTreeSet<i32>)| OffsetFetchRequestTopic {
        name: name.clone(),
        partition_indexes: indexes.iter().copied().collect(),
    };
    let request = OffsetFetchRequest {
        group_id: group.to_owned(),
        topics: partitions.map(|all| all.iter().map(topic).collect()),
        require_stable,
        ..Default::default()
    };
    let response = cluster
        .call(Target::Group(group), apis::OFFSET_FETCH, &request, TIMEOUT)
        .await?;
    cluster.check(Target::Group(group), response.error_code)?;
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| {
            let fetched = FetchedOffset {
                partition: one.partition_index,
                offset: one.committed_offset,
                leader_epoch: one.committed_leader_epoch,
                metadata: one.metadata.unwrap_or_default(),
                error: error_code(one.error_code),
            };
            (one.partition_index, fetched)
        });
        (topic.name, partitions.collect())
    });
    Ok(topics.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_that_is_too_large_is_halved_and_loses_its_metadata_last() {
        let offsets = |indexes: std::ops::Range<i32>, metadata: &str| {
            Offsets::from_iter(
                indexes.map(|index| (("t".to_owned(), [1; 16], index), (7, metadata.to_owned()))),
            )
        };
        assert_eq!(
            shrink(offsets(0..3, "m")),
            [offsets(0..1, "m"), offsets(1..3, "m")]
        );
        assert_eq!(shrink(offsets(0..1, "m")), [offsets(0..1, "")]);
        assert!(shrink(offsets(0..1, "")).is_empty() && shrink(Offsets::new()).is_empty());
    }
}
