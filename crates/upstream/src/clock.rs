//! Kafka's wall clock, as far as Kafka shows it. It dates dead letters, and shows that this machine's clock is wrong.
//!
//! Kafka shows its time when it appends to a topic with `LogAppendTime`, and in the description of its quorum.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_wire::msg::DescribeQuorumRequest;
use anabranch_wire::msg::describe_quorum::{DescribeQuorumRequestPartition, DescribeQuorumRequestTopic};
use tokio::time::Instant;

use crate::cluster::{Cluster, Target};
use crate::journal::{Partition, StateTopic};
use crate::kafka::Runtime;
use crate::{lock, topics};

/// Two clocks that differ by less agree, in milliseconds.
const TOLERANCE_MS: i64 = 60_000;

/// How long a reading is used. Kafka is asked for one, and a difference is logged, at most once in this time.
const READING_LIFE: Duration = Duration::from_secs(600);

const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// An owner writes its journal at least once in this time.
const WRITE_WAIT: Duration = Duration::from_millis(1_200);

/// How far this machine's wall clock is from Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skew {
    /// Negative if this machine's clock is behind.
    ahead_ms: i64,
}

impl Skew {
    /// Returns the least difference, if Kafka's clock showed `kafka_ms` between two readings of this machine's.
    fn between(before_ms: i64, kafka_ms: i64, after_ms: i64) -> Self {
        let nearest_ms = kafka_ms.clamp(before_ms.min(after_ms), before_ms.max(after_ms));
        Self {
            ahead_ms: nearest_ms - kafka_ms,
        }
    }

    /// Returns whether the difference is too small to matter.
    pub fn is_slight(self) -> bool {
        self.ahead_ms.abs() < TOLERANCE_MS
    }
}

impl fmt::Display for Skew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_slight() {
            return write!(f, "this machine's clock is within a minute of Kafka's");
        }
        let side = if self.ahead_ms > 0 { "ahead of" } else { "behind" };
        let minutes = (self.ahead_ms.abs() + 30_000) / 60_000;
        match (minutes / 60, minutes % 60) {
            (0, minutes) => write!(f, "this machine's clock is {minutes} min {side} Kafka's"),
            (hours, minutes) => write!(
                f,
                "this machine's clock is {hours} h {minutes} min {side} Kafka's"
            ),
        }
    }
}

/// The latest reading of Kafka's clock.
#[derive(Default)]
pub(crate) struct KafkaClock(Mutex<State>);

#[derive(Default)]
struct State {
    /// Kafka's time in milliseconds since 1970, and when it arrived.
    reading: Option<(i64, Instant)>,
    asked_at: Option<Instant>,
    warned_at: Option<Instant>,
}

/// Returns whether something that last happened at `last` may happen again, and notes it if so.
fn take_turn(last: &mut Option<Instant>, now: Instant) -> bool {
    let is_due = last.is_none_or(|at| now >= at + READING_LIFE);
    if is_due {
        *last = Some(now);
    }
    is_due
}

impl KafkaClock {
    /// Takes Kafka's time from the response to a request that left at `sent_ms` by this machine's wall clock.
    pub(crate) fn note(&self, runtime: &Runtime, sent_ms: i64, kafka_ms: i64) {
        let skew = Skew::between(sent_ms, kafka_ms, runtime.wall_ms());
        let mut state = lock(&self.0);
        state.reading = Some((kafka_ms, runtime.now()));
        if !skew.is_slight() && take_turn(&mut state.warned_at, runtime.now()) {
            tracing::warn!("{skew}; the node works, but the ages and times that it shows are wrong");
        }
    }

    /// Returns Kafka's time in milliseconds since 1970; `None` without a recent reading.
    pub(crate) fn now_ms(&self, runtime: &Runtime) -> Option<i64> {
        let (read_ms, read_at) = lock(&self.0).reading?;
        let age = runtime.now() - read_at;
        (age < READING_LIFE).then(|| read_ms.saturating_add(age.as_millis() as i64))
    }
}

/// Asks Kafka for its time, unless that is known or Kafka has recently not given it.
pub async fn refresh(cluster: &Cluster) {
    let runtime = &cluster.runtime;
    let clock = &cluster.shared.clock;
    if clock.now_ms(runtime).is_some() || !take_turn(&mut lock(&clock.0).asked_at, runtime.now()) {
        return;
    }
    let sent_ms = runtime.wall_ms();
    if let Some(kafka_ms) = quorum_time(cluster).await {
        clock.note(runtime, sent_ms, kafka_ms);
    }
}

/// Compares the clocks, without changing anything. Returns `None` if Kafka shows its time neither in its quorum nor in a
/// record that a running node writes to one of the `state_topics`.
pub async fn compare(cluster: &Arc<Cluster>, state_topics: &[StateTopic]) -> Option<Skew> {
    let before_ms = cluster.runtime.wall_ms();
    let kafka_ms = match quorum_time(cluster).await {
        Some(kafka_ms) => kafka_ms,
        None => next_append_time(cluster, state_topics).await?,
    };
    Some(Skew::between(before_ms, kafka_ms, cluster.runtime.wall_ms()))
}

/// Returns the time of the active controller. It needs KRaft, and the permission Describe on the cluster.
async fn quorum_time(cluster: &Cluster) -> Option<i64> {
    let request = DescribeQuorumRequest {
        topics: vec![DescribeQuorumRequestTopic {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![DescribeQuorumRequestPartition { partition_index: 0 }],
        }],
    };
    let response = cluster
        .call(Target::Any, 1..=2, &request, QUORUM_TIMEOUT)
        .await
        .ok()?;
    let quorum = response.topics.first()?.partitions.first()?;
    let mut voters = quorum.current_voters.iter();
    let leader = voters.find(|voter| voter.replica_id == quorum.leader_id)?;
    Some(leader.last_caught_up_timestamp).filter(|time_ms| *time_ms > 0)
}

/// Waits for a new record in one of these topics, and returns its timestamp if Kafka has set it.
async fn next_append_time(cluster: &Arc<Cluster>, state_topics: &[StateTopic]) -> Option<i64> {
    let partitions_of = |topic: &StateTopic| {
        Vec::from_iter((0..topic.partitions as i32).map(|index| (topic.name.clone(), index)))
    };
    let all = Vec::from_iter(state_topics.iter().flat_map(partitions_of));
    if all.is_empty() {
        return None;
    }
    let before = topics::bounds(cluster, &all).await;
    cluster.runtime.wait(WRITE_WAIT).await;
    let after = topics::bounds(cluster, &all).await;
    let ((name, index), offset) = before.into_iter().find_map(|(key, bounds)| {
        let end = bounds.ok()?.high_watermark;
        (after.get(&key)?.as_ref().ok()?.high_watermark > end).then_some((key, end))
    })?;
    let partition = Partition {
        cluster: Arc::clone(cluster),
        topic: state_topics.iter().find(|topic| topic.name == name)?.clone(),
        index,
    };
    partition.append_time_at(offset).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_outside_the_request_shows_a_difference() {
        const MINUTE: i64 = 60_000;
        for (kafka_minute, expected) in [
            (1_000, "within a minute of"),
            (1_005, "within a minute of"),
            (1_015, "5 min behind"),
            (880, "2 h 0 min ahead of"),
        ] {
            let skew = Skew::between(1_000 * MINUTE, kafka_minute * MINUTE, 1_010 * MINUTE);
            assert_eq!(
                skew.to_string(),
                format!("this machine's clock is {expected} Kafka's")
            );
        }
    }
}
