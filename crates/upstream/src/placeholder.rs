//! The member that stands in Kafka for a group whose members are here.
//!
//! Its assignor is one that no consumer has, so Kafka rejects direct consumers and other shards. It commits the group's
//! offsets, so lag monitors keep working. It is a static member, so a successor replaces it without a gap.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::ErrorKind;
use anabranch_core::group::{FetchedOffset, InheritedOffsets};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use anabranch_wire::msg::offset_fetch::OffsetFetchRequestTopic;
use anabranch_wire::msg::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use anabranch_wire::prim::Uuid;
use bytes::Bytes;

use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::member::Member;
use crate::{Failure, error_code};

/// Kafka unlocks the group after so long without a request of the placeholder.
pub const SESSION: Duration = Duration::from_secs(60);

/// Partitions by topic name.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// An offset and its metadata, by topic name, topic id and partition.
pub type Offsets = BTreeMap<(String, Uuid, i32), (i64, String)>;

/// Who is in a group in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occupants {
    /// No member.
    None,
    /// Only this shard's placeholder, so no other has committed since that joined.
    Placeholder,
    /// Others; the text says who.
    Others(String),
}

/// The placeholder of one group.
pub struct Placeholder {
    member: Member,
    /// What its subscription and assignment list. Kafka does not expire the offsets of these topics.
    listed: Partitions,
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
        }
    }

    /// Asks who is in the group.
    ///
    /// # Errors
    /// [`Failure`]
    pub async fn occupants(&self) -> Result<Occupants, Failure> {
        let Member {
            cluster,
            group,
            instance,
            ..
        } = &self.member;
        let target = self.member.target();
        let request = DescribeGroupsRequest {
            groups: vec![group.clone()],
            ..Default::default()
        };
        let found = cluster
            .call(target, 4..=5, &request, TIMEOUT)
            .await?
            .groups
            .pop()
            .unwrap_or_default();
        cluster.check(target, found.error_code)?;
        let others = |count: usize| {
            Occupants::Others(format!("{count} of its members are connected to Kafka directly"))
        };
        match &found.members[..] {
            [one] if one.group_instance_id.as_ref() == Some(instance) => return Ok(Occupants::Placeholder),
            [one] if one.group_instance_id.as_ref() == Some(&found.protocol_data) => {
                let name = anabranch_client::printable(&found.protocol_data);
                return Ok(Occupants::Others(format!("it is in use at {name}")));
            }
            [] if found.group_state == "Empty" => return Ok(Occupants::None),
            [] => {}
            members => return Ok(others(members.len())),
        }
        // DescribeGroups calls a group of the consumer protocol (KIP-848) dead.
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.clone()],
            ..Default::default()
        };
        let found = match cluster.call(target, 0..=1, &request, TIMEOUT).await {
            Err(Failure::NotSent(error)) if matches!(error.kind, ErrorKind::Unsupported(_)) => {
                return Ok(Occupants::None);
            }
            response => response?.groups.pop().unwrap_or_default(),
        };
        match cluster.check(target, found.error_code) {
            Ok(()) if !found.members.is_empty() => Ok(others(found.members.len())),
            Ok(()) | Err(Failure::Rejected(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)) => {
                Ok(Occupants::None)
            }
            Err(failure) => Err(failure),
        }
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
        let assigned = listed.iter().map(|(topic, indexes)| TopicPartition {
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
            topics: listed.keys().cloned().collect(),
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
        if joined.leader.is_empty() || joined.members.len() > 1 {
            self.member.leave().await?;
            return Err(Failure::Rejected(ErrorCode::InconsistentGroupProtocol));
        }
        let own = (self.member.id.clone(), assignment.to_bytes(1).map_err(invalid)?);
        let assigns = joined.leader == joined.member_id && !joined.skip_assignment;
        self.member.sync(Vec::from_iter(assigns.then_some(own))).await?;
        self.listed = listed;
        Ok(())
    }

    /// Commits offsets, or sends a heartbeat if there are none.
    ///
    /// # Errors
    /// [`Failure`]. One that is not transient may mean that the group is no longer locked.
    pub async fn commit(&mut self, offsets: &Offsets) -> Result<(), Failure> {
        if offsets.is_empty() {
            return self.member.heartbeat(TIMEOUT).await;
        }
        let (mut topics, mut unlisted) = (Vec::<OffsetCommitRequestTopic>::new(), Partitions::new());
        for ((name, topic_id, index), (offset, metadata)) in offsets {
            if !self.listed.get(name).is_some_and(|listed| listed.contains(index)) {
                unlisted.entry(name.clone()).or_default().insert(*index);
            }
            let partition = OffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: *offset,
                committed_leader_epoch: -1,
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
            group_instance_id: Some(member.instance.clone()),
            topics,
            ..Default::default()
        };
        let response = member
            .cluster
            .call(member.target(), 7..=10, &request, 2 * TIMEOUT)
            .await?;
        let mut codes = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|one| one.error_code);
        // The offsets of a deleted topic have nowhere to go.
        let is_error = |code: &i16| {
            use ErrorCode::{UnknownTopicId, UnknownTopicOrPartition};
            *code != 0 && !matches!(error_code(*code), UnknownTopicId | UnknownTopicOrPartition)
        };
        self.member.check(codes.find(is_error).unwrap_or(0))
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
        .call(Target::Group(group), 7..=7, &request, TIMEOUT)
        .await?;
    cluster.check(Target::Group(group), response.error_code)?;
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| {
            let fetched = FetchedOffset {
                partition: one.partition_index,
                offset: one.committed_offset,
                leader_epoch: -1,
                metadata: one.metadata.unwrap_or_default(),
                error: error_code(one.error_code),
            };
            (one.partition_index, fetched)
        });
        (topic.name, partitions.collect())
    });
    Ok(topics.collect())
}
