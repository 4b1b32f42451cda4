//! The long poll at the ends of the logs that are read from one broker, in a fetch session (KIP-227).

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::fetch::ForgottenTopic;
use anabranch_wire::prim::Uuid;
use tokio::time::Instant;

use super::Logs;
use super::ranges::Lane;
use super::responses::{FETCH_VERSIONS, Sent, fetch_request};
use super::throttling::Read;
use crate::cluster::{TIMEOUT, Target};
use crate::{Failure, error_code};

/// How long the broker holds a poll back. A log that gets its first reader waits so long for the next one.
const WAIT_MS: i32 = 100;

/// Bytes of one partition in one response.
pub(super) const PARTITION_BYTES: usize = 1 << 20;

impl Logs {
    /// Polls until no followed log is read from the broker.
    pub(super) async fn poll_tails(self: &Arc<Self>, broker: i32) {
        let (mut session_id, mut epoch, mut is_stuck) = (0, 0, false);
        let mut in_session = BTreeMap::<(Uuid, i32), Sent>::new();
        loop {
            let wanted = self.tails_of(broker);
            if wanted.is_empty() {
                break;
            }
            if epoch == 0 {
                in_session.clear();
            }
            let mut changed: Vec<&Sent> = wanted
                .values()
                .filter(|sent| in_session.get(&sent.key) != Some(sent))
                .collect();
            // Without a session Kafka does not rotate the partitions, and the first could fill every response.
            if epoch == 0 {
                let table = self.table();
                changed.sort_by_key(|sent| table.partitions.get(&sent.lane.log).map(|one| one.served));
            }
            let mut request = fetch_request(changed.into_iter(), false);
            // Records that exist, and that a poll did not bring, may be in tiered storage. That needs more time.
            if !std::mem::take(&mut is_stuck) {
                (request.max_wait_ms, request.min_bytes) = (WAIT_MS, 1);
            }
            (request.session_id, request.session_epoch) = (session_id, epoch);
            let forgotten = in_session.keys().filter(|key| !wanted.contains_key(key));
            request.forgotten_topics_data =
                Vec::from_iter(forgotten.map(|(topic_id, index)| ForgottenTopic {
                    topic_id: *topic_id,
                    partitions: vec![*index],
                    ..Default::default()
                }));
            let sent_at = self.now();
            let response = self
                .cluster
                .call(Target::Broker(broker), FETCH_VERSIONS, &request, TIMEOUT)
                .await;
            let failure = match response {
                Ok(response) if response.error_code == 0 => {
                    session_id = response.session_id;
                    epoch = if session_id == 0 { 0 } else { epoch % i32::MAX + 1 };
                    // A session leaves out the partitions that have not changed, and a throttled response all of them.
                    let confirmed_at = (response.throttle_time_ms == 0).then_some(sent_at);
                    self.take(broker, Read::Poll, &wanted, sent_at, response).await;
                    self.note_polled(&wanted, broker, confirmed_at);
                    is_stuck = request.min_bytes > 0 && self.has_left_out(&wanted);
                    in_session = wanted;
                    continue;
                }
                Ok(response) => Failure::Rejected(error_code(response.error_code)),
                Err(failure) => failure,
            };
            use ErrorCode::{FetchSessionIdNotFound, FetchSessionTopicIdError, InvalidFetchSessionEpoch};
            let is_of_session = matches!(
                failure,
                Failure::Rejected(
                    FetchSessionIdNotFound | InvalidFetchSessionEpoch | FetchSessionTopicIdError
                )
            );
            if !is_of_session || epoch == 0 {
                wanted.values().for_each(|sent| self.failed(sent, &failure));
                return;
            }
            epoch = 0;
        }
        if session_id != 0 {
            let mut close = fetch_request([].iter(), false);
            close.session_id = session_id;
            // Kafka evicts the session later if this fails.
            let _ = self
                .cluster
                .call(Target::Broker(broker), FETCH_VERSIONS, &close, TIMEOUT)
                .await;
        }
    }

    /// Polls once at the high watermarks of logs with open transactions. Their records do not end the other poll,
    /// which reads only committed ones.
    pub(super) async fn poll_unstable(self: &Arc<Self>, broker: i32, all: &[Sent]) {
        let (mut request, sent_at) = (fetch_request(all.iter(), true), self.now());
        (request.max_wait_ms, request.min_bytes) = (WAIT_MS, 1);
        let response = self
            .cluster
            .call(Target::Broker(broker), FETCH_VERSIONS, &request, TIMEOUT)
            .await;
        match response.and_then(|response| Failure::check(response.error_code).map(|()| response)) {
            Ok(response) => {
                let sent = all.iter().map(|sent| (sent.key, *sent)).collect();
                self.take(broker, Read::Poll, &sent, sent_at, response).await;
            }
            Err(failure) => all.iter().for_each(|sent| self.failed(sent, &failure)),
        }
    }

    /// Returns whether a poll has brought nothing of a log that has more.
    fn has_left_out(&self, polled: &BTreeMap<(Uuid, i32), Sent>) -> bool {
        let mut table = self.table();
        polled.values().any(|sent| {
            let known = sent
                .partition(&mut table)
                .and_then(|one| one.tail.zip(one.bounds));
            known.is_some_and(|(tail, bounds)| tail.offset == sent.offset && sent.offset < bounds.last_stable)
        })
    }

    fn note_polled(&self, polled: &BTreeMap<(Uuid, i32), Sent>, broker: i32, confirmed_at: Option<Instant>) {
        let mut table = self.table();
        for sent in polled.values() {
            if let Some(partition) = sent.partition(&mut table)
                && let source = partition.source(false)
                && let Some(tail) = &mut partition.tail
            {
                tail.is_live = source == Some(broker);
                if let Some(sent_at) = confirmed_at.filter(|_| tail.is_live && !sent.is_to_follower) {
                    self.confirm(&mut table, sent.lane.log, sent_at);
                }
            }
        }
    }

    fn tails_of(&self, broker: i32) -> BTreeMap<(Uuid, i32), Sent> {
        let (now, table) = (self.now(), self.table());
        let tails = table.followed.iter().filter_map(|log| {
            let partition = table.partitions.get(log)?;
            let tail = partition
                .tail
                .filter(|_| partition.source(false) == Some(broker) && partition.may_fetch(now))?;
            let lane = Lane {
                log: *log,
                is_unstable: false,
            };
            let sent = Sent::to_source(
                lane,
                partition,
                tail.offset,
                PARTITION_BYTES.max(partition.whole_batches(0)),
            );
            Some((sent.key, sent))
        });
        tails.collect()
    }
}
