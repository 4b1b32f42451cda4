//! Lets a connection have many commits in flight, as a member that commits each record without waiting does.
//!
//! One commit of a connection is with Kafka at a time. Those that arrive meanwhile are sent as one, with the latest offset
//! of each partition. Other requests of the connection wait for them, so everything takes effect in order.

use std::collections::{BTreeMap, VecDeque};

use anabranch_core::group::Connection;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::offset_commit::{
    OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use anabranch_wire::msg::{OffsetCommitRequest, OffsetCommitResponse};
use tokio::sync::{oneshot, watch};

use super::{Forwarder, UNAVAILABLE};
use crate::lock;
use crate::shard::offsets::Leftovers;
use crate::shard::{Host, Shard};

type Waiting = (OffsetCommitRequest, oneshot::Sender<OffsetCommitResponse>);

/// The commits of one connection. It exists while its task runs.
#[derive(Default)]
pub(super) struct CommitQueue {
    waiting: VecDeque<Waiting>,
    /// Its receivers wait for the queue to be dropped.
    running: watch::Sender<()>,
}

fn sender(request: &OffsetCommitRequest) -> impl PartialEq {
    (
        &request.member_id,
        &request.group_instance_id,
        request.generation_id_or_member_epoch,
        request.retention_time_ms,
    )
}

/// Returns one commit that leaves the same offsets as these in a row. `batch` is not empty.
///
/// Leftovers are left out. They are from before the group's release, and change nothing, as in a held group.
fn merge(batch: &[Waiting], leftovers: &Leftovers) -> OffsetCommitRequest {
    let mut latest = BTreeMap::<_, BTreeMap<_, _>>::new();
    for topic in batch.iter().flat_map(|(request, _)| &request.topics) {
        for one in topic
            .partitions
            .iter()
            .filter(|one| !leftovers.contains(&topic.name, one))
        {
            latest
                .entry(&topic.name)
                .or_default()
                .insert(one.partition_index, one);
        }
    }
    let topics = latest
        .into_iter()
        .map(|(name, partitions)| OffsetCommitRequestTopic {
            name: name.clone(),
            partitions: partitions.into_values().cloned().collect(),
            ..Default::default()
        });
    OffsetCommitRequest {
        topics: topics.collect(),
        ..batch[0].0.clone()
    }
}

/// Gives each commit Kafka's result for its partitions.
fn respond(batch: Vec<Waiting>, leftovers: &Leftovers, result: &Result<OffsetCommitResponse, ErrorCode>) {
    let mut codes = BTreeMap::new();
    for topic in result.iter().flat_map(|response| &response.topics) {
        codes.extend(
            topic
                .partitions
                .iter()
                .map(|one| ((topic.name.as_str(), one.partition_index), one.error_code)),
        );
    }
    let otherwise = result.as_ref().err().unwrap_or(&UNAVAILABLE).code();
    // An error of all other partitions concerns the member.
    let of_leftovers = match result {
        Ok(_) => codes.values().copied().min_by_key(|code| *code != 0).unwrap_or(0),
        Err(error) => error.code(),
    };
    for (request, reply) in batch {
        let topics = request.topics.into_iter().map(|topic| OffsetCommitResponseTopic {
            partitions: Vec::from_iter(topic.partitions.iter().map(|one| OffsetCommitResponsePartition {
                partition_index: one.partition_index,
                error_code: match codes.get(&(topic.name.as_str(), one.partition_index)) {
                    _ if leftovers.contains(&topic.name, one) => of_leftovers,
                    code => *code.unwrap_or(&otherwise),
                },
            })),
            name: topic.name,
            topic_id: topic.topic_id,
        });
        drop(reply.send(OffsetCommitResponse {
            throttle_time_ms: result.as_ref().map_or(0, |response| response.throttle_time_ms),
            topics: topics.collect(),
        }));
    }
}

impl<H: Host> Forwarder<H> {
    /// Queues a member's OffsetCommit. The receiver gets no value if the node loses the shard.
    pub fn commit(self, request: OffsetCommitRequest) -> oneshot::Receiver<OffsetCommitResponse> {
        let ((reply, response), mut passage) = (oneshot::channel(), self.passage());
        let group = request.group_id.clone();
        let is_running = passage.commits.contains_key(&self.caller.connection);
        passage
            .commits
            .entry(self.caller.connection)
            .or_default()
            .waiting
            .push_back((request, reply));
        drop(passage);
        if !is_running {
            self.shard.clone().spawn_for(&group, async move {
                while let Some(batch) = self.next_batch() {
                    let leftovers = Leftovers::of(&self.shard, batch.iter().map(|(request, _)| request));
                    let result = self.send_commit(&mut merge(&batch, &leftovers)).await;
                    respond(batch, &leftovers, &result);
                }
            });
        }
        response
    }

    /// Takes the waiting commits of one member and epoch, or ends the queue.
    fn next_batch(&self) -> Option<Vec<Waiting>> {
        let queues = &mut self.passage().commits;
        let mut queue = queues.remove(&self.caller.connection)?;
        let (first, _) = queue.waiting.front()?;
        let count = queue
            .waiting
            .iter()
            .take_while(|(request, _)| sender(request) == sender(first))
            .count();
        let batch = queue.waiting.drain(..count).collect();
        queues.insert(self.caller.connection, queue);
        Some(batch)
    }
}

/// Waits until Kafka has responded to the commits that a connection has sent for a group.
pub async fn await_commits(shard: &Shard<impl Host>, group: &str, connection: Connection) {
    let entry = shard.locks.of(group);
    let running = lock(&entry.passage)
        .commits
        .get(&connection)
        .map(|queue| queue.running.subscribe());
    if let Some(mut running) = running {
        let _ = running.changed().await;
    }
}
