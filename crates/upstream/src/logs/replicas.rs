//! Reading from the replica that Kafka prefers for the node's rack (KIP-392).
//!
//! Only a Fetch that asks for that replica names the rack, so a leader serves every other one. A follower gives
//! batches and can raise the known end. It decides nothing, because it responds by its own log: OFFSET_OUT_OF_RANGE
//! outside it, no records above its own high watermark, and a log start from its own retention.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_core::ids::Offset;
use tokio::time::Instant;

use super::Logs;
use super::responses::{FETCH_VERSIONS, Sent, fetch_request};
use crate::Failure;
use crate::cluster::{TIMEOUT, Target};

/// How long a leader's choice holds, and how long the leader is read after a follower has lagged or sent an error.
const CHOICE_TIME: Duration = Duration::from_secs(30);

/// How long the leader is read after a follower did not respond. Each attempt may cost the readers a timeout.
const UNREACHABLE_TIME: Duration = Duration::from_secs(300);

/// How long a follower may lack records. It may learn the high watermark `replica.fetch.wait.max.ms` late.
const LAG_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
struct Follower {
    broker: i32,
    /// The last stable offset in its latest response.
    last_stable: Offset,
    /// A last stable offset of the leader that it has yet to reach, and since when.
    owed: Option<(Offset, Instant)>,
}

/// The replica from which a partition's stable records are read. The default is the leader, which was not asked yet.
#[derive(Debug, Default)]
pub(super) struct ReadReplica {
    follower: Option<Follower>,
    ask_at: Option<Instant>,
}

impl ReadReplica {
    pub(super) fn follower(&self) -> Option<i32> {
        self.follower.map(|follower| follower.broker)
    }

    pub(super) fn was_chosen(&self) -> bool {
        self.ask_at.is_some()
    }

    /// Returns whether the leader is to be asked.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.ask_at.is_none_or(|at| at <= now)
    }

    fn choose(&mut self, now: Instant, follower: Option<i32>) {
        self.ask_at = Some(now + CHOICE_TIME);
        if follower != self.follower() {
            self.follower = follower.map(|broker| Follower {
                broker,
                last_stable: 0,
                owed: None,
            });
        }
    }

    /// Returns to the leader after a follower's failure.
    pub(super) fn fall_back(&mut self, now: Instant, failure: &Failure) {
        self.choose(now, None);
        if !matches!(failure, Failure::Rejected(_)) {
            self.ask_at = Some(now + UNREACHABLE_TIME);
        }
    }

    pub(super) fn note_last_stable(&mut self, offset: Offset) {
        if let Some(follower) = &mut self.follower {
            follower.last_stable = offset;
        }
    }

    /// Returns to the leader if the follower, which has just responded, stays below the known last stable offset.
    pub(super) fn check_lag(&mut self, now: Instant, last_stable: Offset) {
        let Some(follower) = &mut self.follower else {
            return;
        };
        follower
            .owed
            .take_if(|(offset, _)| *offset <= follower.last_stable);
        if follower.last_stable < last_stable {
            let (_, since) = *follower.owed.get_or_insert((last_stable, now));
            if since + LAG_MAX <= now {
                self.choose(now, None);
            }
        }
    }
}

impl Logs {
    /// Asks a leader for the preferred replicas of partitions. It stays the source of those for which it names none.
    pub(super) async fn find_replicas(&self, leader: i32, all: &[Sent]) {
        let mut request = fetch_request(all.iter(), false);
        request.rack_id = self.cluster.rack.clone().unwrap_or_default();
        let response = self
            .cluster
            .call(Target::Broker(leader), FETCH_VERSIONS, &request, TIMEOUT)
            .await;
        let mut preferred = BTreeMap::new();
        for topic in response.into_iter().flat_map(|response| response.responses) {
            for data in topic.partitions.iter().filter(|data| data.error_code == 0) {
                preferred.insert(
                    (topic.topic_id, data.partition_index),
                    data.preferred_read_replica,
                );
            }
        }
        let mut table = self.table();
        for sent in all {
            // Without an epoch, a follower of a former leader would not be fenced.
            let is_usable = |broker: &i32| *broker >= 0 && *broker != leader && sent.leader_epoch >= 0;
            if let Some(partition) = sent.partition(&mut table) {
                partition
                    .replica
                    .choose(self.now(), preferred.remove(&sent.key).filter(is_usable));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_may_trail_the_leader_but_not_fall_behind() {
        let start = Instant::now();
        let mut replica = ReadReplica::default();
        replica.choose(start, Some(2));
        let followers = [(0, 0), (1, 10), (2, 20), (3, 21), (4, 22)].map(|(second, reached)| {
            replica.note_last_stable(reached);
            replica.check_lag(start + Duration::from_secs(second), 10 * (second as Offset + 1));
            replica.follower()
        });
        assert_eq!(followers, [Some(2), Some(2), Some(2), Some(2), None]);
        assert!(!replica.is_due(start + CHOICE_TIME) && replica.is_due(start + 2 * CHOICE_TIME));
    }
}
