//! Forwards the offset commits of members, and copies Kafka's offsets.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::{
    Caller, CommitPartition, InheritedOffsets, Observed, OffsetCommit, OffsetFetch, TopicRef,
};
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::{Forwarder, NO_GENERATION, UNAVAILABLE, observe, released};
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::placeholder::{self, Partitions};
use crate::shard::group_lock::{self, Lock};
use crate::shard::{Host, Shard, truncation};
use crate::{Failure, lock};

/// Returns the leader epoch to commit with an offset, since a node's clients see none. Rejects a slice offset: Kafka
/// would store it, and a consumer would then reset its position.
fn leader_epoch(
    shard: &Shard<impl Host>,
    node: &Node,
    (topic, index): (&str, i32),
    offset: i64,
) -> Result<i32, ErrorCode> {
    if SliceOffset::has_slice(offset) {
        return Err(ErrorCode::InvalidRequest);
    }
    let log = node.topic_by_name(topic).and_then(|topic| topic.log(index));
    Ok(log
        .and_then(|log| shard.logs.leader_epoch_at(log, offset))
        .unwrap_or(-1))
}

impl<H: Host> Forwarder<H> {
    /// Forwards a member's OffsetCommit. An error is for all its partitions.
    pub(super) async fn send_commit(
        &self,
        request: &mut OffsetCommitRequest,
    ) -> Result<OffsetCommitResponse, ErrorCode> {
        if request.topics.is_empty() {
            return match self.is_member(&request.group_id, &request.member_id) {
                true => Ok(OffsetCommitResponse::default()),
                false => Err(ErrorCode::UnknownMemberId),
            };
        }
        let epoch = &mut request.generation_id_or_member_epoch;
        *epoch = self.epoch_in_kafka(&request.member_id, *epoch);
        self.shard.read(|node| {
            if !node.groups().is_member(&request.group_id, &request.member_id) {
                request.generation_id_or_member_epoch = NO_GENERATION;
                return Ok(());
            }
            for topic in &mut request.topics {
                for one in &mut topic.partitions {
                    let at = (topic.name.as_str(), one.partition_index);
                    one.committed_leader_epoch = leader_epoch(&self.shard, node, at, one.committed_offset)?;
                }
            }
            Ok::<_, ErrorCode>(())
        })?;
        // Version 6 adds the leader epoch, and no error. It lacks a retention of the client's own.
        let newest = self
            .version
            .max(if request.retention_time_ms < 0 { 6 } else { 0 });
        let cluster = self.shard.locks.forwarding.named(&self.caller.client_id);
        let (group, mut stored) = (&request.group_id, BTreeSet::new());
        let response = cluster
            .call(Target::Group(group), 2..=newest, request, 2 * TIMEOUT)
            .await;
        let response = response.map_err(|failure| failure.code_or(UNAVAILABLE))?;
        for topic in &response.topics {
            let is_stored = |code| cluster.check(Target::Group(group), code).is_ok();
            let partitions = topic.partitions.iter().filter(|one| is_stored(one.error_code));
            stored.extend(partitions.map(|one| (topic.name.as_str(), one.partition_index)));
        }
        // Without the lease the journal's queue would grow with every commit.
        if !stored.is_empty() && self.shard.lease.holds() {
            self.copy_commit(request, &stored);
        }
        Ok(response)
    }

    fn copy_commit(&self, request: &OffsetCommitRequest, stored: &BTreeSet<(&str, i32)>) {
        let topics = request.topics.iter().map(|topic| {
            let all = topic.partitions.iter();
            let accepted = all.filter(|one| stored.contains(&(topic.name.as_str(), one.partition_index)));
            let partitions = accepted.map(|one| CommitPartition {
                partition: one.partition_index,
                offset: one.committed_offset,
                leader_epoch: -1,
                metadata: one.committed_metadata.clone(),
            });
            (TopicRef::Name(topic.name.clone()), partitions.collect())
        });
        let commit = OffsetCommit {
            version: self.version,
            group_id: request.group_id.clone(),
            member_id: request.member_id.clone(),
            retention_ms: -1,
            topics: topics.collect(),
            ..OffsetCommit::default()
        };
        let passage = &mut *self.passage();
        passage.sequence += 1;
        for (topic, index) in stored {
            passage
                .committed
                .insert(((*topic).to_owned(), *index), passage.sequence);
        }
        observe(
            &self.shard,
            &request.group_id,
            Observed::Commit(&self.caller, &commit),
        );
        released::note_commit(&self.shard, &request.group_id, passage);
    }
}

/// Forwards a TxnOffsetCommit as the producer, and marks its group so that it is not taken. A held group is given
/// back, and until then Kafka rejects the request in a way that aborts the transaction.
///
/// # Errors
/// The error for all partitions.
pub async fn commit_in_transaction(
    shard: &Shard<impl Host>,
    producer: &Cluster,
    versions: RangeInclusive<i16>,
    request: &mut TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, ErrorCode> {
    let entered = group_lock::enter(shard, &request.group_id).await?;
    if entered.is_held() {
        // Kafka still checks the producer's permissions, which the mark must not precede.
        if *versions.end() < 3 {
            return Err(ErrorCode::InvalidTxnState);
        }
        (request.generation_id, request.group_instance_id) = (NO_GENERATION, None);
    } else {
        shard.read(|node| {
            for topic in &mut request.topics {
                for one in &mut topic.partitions {
                    let at = (topic.name.as_str(), one.partition_index);
                    let epoch = leader_epoch(shard, node, at, one.committed_offset)?;
                    // The consumer may be a direct one, which knows better.
                    if one.committed_leader_epoch < 0 {
                        one.committed_leader_epoch = epoch;
                    }
                }
            }
            Ok::<_, ErrorCode>(())
        })?;
    }
    let target = Target::Group(&request.group_id);
    let response = producer.call(target, versions, request, 2 * TIMEOUT).await;
    let response = response.map_err(|failure| failure.code_or(UNAVAILABLE))?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let is_authorized = partitions.any(|one| {
        let checked = producer.check(target, one.error_code);
        matches!(
            checked,
            Ok(())
                | Err(Failure::Rejected(
                    ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration
                ))
        )
    });
    if is_authorized {
        shard.host.with(|core| {
            core.group(|groups, topics, now| groups.mark_transactional(now, topics, &request.group_id))
        });
    }
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    if partitions.any(|one| one.error_code == 0) {
        released::note_commit(shard, &request.group_id, &mut lock(&entered.lock.passage));
    }
    Ok(response)
}

/// Returns the offsets at which a group resumes by what Kafka has, and updates its copy if it is passed through.
pub(in crate::shard) async fn copy_offsets(
    shard: &Shard<impl Host>,
    (group, entry): (&str, &Lock),
    partitions: Option<&Partitions>,
    require_stable: bool,
) -> Result<InheritedOffsets, Failure> {
    let (cluster, asked_at) = (&shard.settings.cluster, lock(&entry.passage).sequence);
    let mut offsets = placeholder::committed_with_epochs(cluster, group, partitions, require_stable).await?;
    truncation::apply_leader_epochs(shard, group, &mut offsets);
    let passage = lock(&entry.passage);
    if passage.is_open && shard.lease.holds() {
        let mut current = offsets.clone();
        for ((topic, index), _) in passage.committed.iter().filter(|(_, at)| **at > asked_at) {
            current
                .get_mut(topic)
                .and_then(|partitions| partitions.remove(index));
        }
        observe(shard, group, Observed::Offsets(&current));
    }
    Ok(offsets)
}

/// Shows the coordinator an OffsetFetch that Kafka has served. The planner splits only for members that have sent one.
pub fn note_offset_fetch(
    shard: &Shard<impl Host>,
    caller: &Caller,
    request: &OffsetFetch,
    offsets: &InheritedOffsets,
) {
    // A member is told its offsets here whatever its epoch.
    let request = &OffsetFetch {
        member_epoch: -1,
        ..request.clone()
    };
    shard.host.with(|core| {
        if core.node().groups().has_members(&request.group_id) {
            core.group(|groups, topics, now| groups.fetch(now, topics, caller, request, offsets).1);
        }
    });
}
