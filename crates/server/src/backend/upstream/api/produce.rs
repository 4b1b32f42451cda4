//! Forwards Produce. Batches pass untouched: producer ids, sequence numbers and offsets are Kafka's.
//!
//! Each client connection has a connection of its own to each leader. Requests leave as they arrive, and the node
//! never sends one twice. Two rules keep a partition's order when its leader or its connection fails:
//!
//! - While a batch is in flight, later ones take the same connection, and fail with it, as a direct client's would.
//! - After such a failure the partition is paused briefly, for the batches that left the client before it heard of it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anabranch_client::router::{FailedCall, Pipeline, Produce};
use anabranch_core::ids::Lsn;
use anabranch_upstream::cluster::{Cluster, Target};
use anabranch_upstream::topics::Partition;
use anabranch_upstream::{Failure, error_code};
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::BatchHeader;
use anabranch_wire::msg::produce::{
    PartitionProduceData, PartitionProduceResponse, TopicProduceData, TopicProduceResponse,
};
use anabranch_wire::msg::{ProduceRequest, ProduceResponse};
use anabranch_wire::prim::Records;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::identity::account;
use super::records::{ByTopic, code_of};
use super::{Handled, Shard, patience, versions, warn};
use crate::api::check_partitions;
use crate::api::dispatch::{Call, OwnedCall};
use crate::backend::upstream::lock;
use crate::net::connection::{Close, Pending, Reply};

/// A leader that owes a response for so long is probed.
const SUSPECT_AFTER: Duration = Duration::from_secs(1);

/// The pause of a partition after a failure. Clients wait twice as long before they retry, by default.
const PAUSE: Duration = Duration::from_millis(50);

/// A connection that was unused for so long is replaced: a load balancer may have dropped it without a word.
const IDLE_MAX: Duration = Duration::from_secs(180);

/// Says that a batch was not stored, and makes every client retry it.
const NOT_SENT: Failure = Failure::Rejected(ErrorCode::NotLeaderOrFollower);

struct Link {
    leader: i32,
    pipeline: Pipeline,
    /// The node has closed it with batches in flight.
    is_abandoned: AtomicBool,
}

/// The connections to Kafka of one client connection.
#[derive(Default)]
struct Links {
    /// The login that they use.
    account: Weak<Cluster>,
    /// Each with the time of its last use.
    by_leader: BTreeMap<i32, (Arc<Link>, Instant)>,
    /// The link of each partition that has batches in flight, and their count.
    in_flight: BTreeMap<Partition, (Arc<Link>, usize)>,
    paused_until: BTreeMap<Partition, Instant>,
    /// When to ask again for the successor of a silent leader. Each lookup holds up the requests after it.
    lookup_due: Option<Instant>,
}

impl Links {
    /// Drops what is outdated. A client that has logged in again has nothing in flight, and maybe a new token.
    fn expire(&mut self, now: Instant, account: &Arc<Cluster>) {
        let is_same = std::mem::replace(&mut self.account, Arc::downgrade(account)).ptr_eq(&self.account);
        self.by_leader
            .retain(|_, (link, used_at)| is_same && !link.pipeline.has_ended() && now < *used_at + IDLE_MAX);
        self.paused_until.retain(|_, until| now < *until);
    }

    /// Returns the link for a partition's next batch. [`Self::finish`] must follow.
    fn begin(
        &mut self,
        now: Instant,
        at: Partition,
        leader: i32,
        connect: impl FnOnce() -> Pipeline,
    ) -> Result<Arc<Link>, Failure> {
        if self.paused_until.contains_key(&at) {
            return Err(NOT_SENT);
        }
        let (current, used_at) = self.by_leader.entry(leader).or_insert_with(|| {
            let pipeline = connect();
            (
                Arc::new(Link {
                    leader,
                    pipeline,
                    is_abandoned: AtomicBool::new(false),
                }),
                now,
            )
        });
        *used_at = now;
        let (link, count) = self
            .in_flight
            .entry(at)
            .or_insert_with(|| (Arc::clone(current), 0));
        *count += 1;
        Ok(Arc::clone(link))
    }

    /// Notes the outcome of a batch. After one that `is_misrouted`, the next may take another link.
    fn finish(&mut self, at: &Partition, used: &Arc<Link>, is_misrouted: bool) {
        if let Some((link, count)) = self.in_flight.get_mut(at)
            && Arc::ptr_eq(link, used)
        {
            *count -= 1;
            if *count == 0 || is_misrouted {
                self.in_flight.remove(at);
            }
        }
    }
}

/// Returns whether an error is one of the way to a partition, and not of the batch.
fn is_misrouted(code: i16) -> bool {
    use ErrorCode::{KafkaStorageError, NotLeaderOrFollower, RequestTimedOut};
    matches!(
        error_code(code),
        KafkaStorageError | NotLeaderOrFollower | RequestTimedOut
    )
}

/// Returns whether Kafka stores a batch twice if its producer retries it.
fn lacks_sequence(batch: &PartitionProduceData) -> bool {
    let bytes = batch
        .records
        .as_ref()
        .and_then(|records| records.slices().first());
    !bytes.is_some_and(|bytes| BatchHeader::peek(bytes).is_ok_and(|header| header.has_producer_id()))
}

fn failed(index: i32, error: ErrorCode, error_message: Option<String>) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: error.code(),
        error_message,
        base_offset: -1,
        ..Default::default()
    }
}

/// The partitions of a request that went over one link.
struct Part {
    link: Arc<Link>,
    partitions: Vec<Partition>,
    response: oneshot::Receiver<Result<ProduceResponse, FailedCall>>,
    sent_at: Instant,
}

/// One request of a client.
struct Forwarded {
    shard: Arc<Shard>,
    call: OwnedCall,
    cluster: Arc<Cluster>,
    links: Arc<Mutex<Links>>,
    wants_response: bool,
    /// How long a silent leader is waited for, if a retry could store a batch twice.
    silence_max: Option<Duration>,
    results: ByTopic<PartitionProduceResponse>,
}

pub(super) fn forward(shard: Arc<Shard>, call: Call<'_>, request: ProduceRequest) -> Handled {
    check_partitions(request.topic_data.iter().map(|topic| topic.partition_data.len()))?;
    let links = call
        .peer
        .forwarding
        .get_or_insert_with(|| Arc::<Mutex<Links>>::default());
    let links = Arc::clone(links).downcast().map_err(|_| Close::Unanswerable)?;
    let mut batches = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let may_repeat = request.acks != 0 && batches.any(lacks_sequence);
    // A client whose own timeout ends first also retries what other leaders have stored meanwhile.
    let silence_max = may_repeat.then(|| Duration::from_millis(request.timeout_ms.max(0) as u64) * 9 / 10);
    call.prepare(|call| async move {
        let mut forwarded = Forwarded {
            cluster: account(&shard, &call)?,
            shard,
            call,
            links,
            wants_response: request.acks != 0,
            silence_max,
            results: ByTopic::new(),
        };
        let parts = forwarded.send(request).await;
        Ok(Pending::Later(Box::pin(forwarded.respond(parts))))
    })
}

impl Forwarded {
    /// Sorts batches by their link, and notes the error of those that have none.
    async fn route(
        &mut self,
        topics: Vec<TopicProduceData>,
    ) -> Vec<(Arc<Link>, ByTopic<PartitionProduceData>)> {
        let mut names = Vec::new();
        for topic in &topics {
            names.extend(
                topic
                    .partition_data
                    .iter()
                    .map(|one| (topic.name.as_str(), one.index)),
            );
        }
        let mut leaders = self.cluster.leaders(&names).await.into_iter();
        let (now, mut links, mut sorted) = (Instant::now(), lock(&self.links), BTreeMap::new());
        links.expire(now, &self.cluster);
        for TopicProduceData {
            name, partition_data, ..
        } in topics
        {
            // Any node could forward it. The error makes the producer follow its topic, and without a response it would not.
            let has_moved = self.wants_response && self.shard.has_other_leader(&name);
            for (batch, leader) in partition_data.into_iter().zip(&mut leaders) {
                let link = leader.and_then(|leader| {
                    if has_moved {
                        links
                            .paused_until
                            .insert((name.clone(), batch.index), now + PAUSE);
                        return Err(NOT_SENT);
                    }
                    if let Some(tenure) = self.shard.tenure() {
                        tenure.note_traffic(&name, batch.records.as_ref().map_or(0, Records::len));
                    }
                    // The client would hear of a rejection only after the awaited batches, when later ones have overtaken this.
                    let is_awaited = || {
                        self.silence_max.is_some()
                            && links.in_flight.values().any(|(link, _)| link.leader == leader)
                    };
                    if self.shard.node.liveness.is_silent(leader) && !is_awaited() {
                        // Kafka may have elected another leader.
                        if links.lookup_due.is_none_or(|due| due <= now) {
                            links.lookup_due = Some(now + SUSPECT_AFTER);
                            self.cluster.forget(Target::Broker(leader));
                        }
                        return Err(NOT_SENT);
                    }
                    let connect = || {
                        self.cluster
                            .pipeline(leader, versions::<ProduceRequest>(&self.call))
                    };
                    links.begin(now, (name.clone(), batch.index), leader, connect)
                });
                match link {
                    Ok(link) => {
                        let (_, topics) = sorted.entry(Arc::as_ptr(&link)).or_insert((link, ByTopic::new()));
                        topics.entry(name.clone()).or_default().push(batch);
                    }
                    Err(failure) => {
                        let result = failed(batch.index, code_of(&failure), None);
                        self.results.entry(name.clone()).or_default().push(result);
                    }
                }
            }
        }
        sorted.into_values().collect()
    }

    async fn send(&mut self, request: ProduceRequest) -> Vec<Part> {
        let mut parts = Vec::new();
        for (link, topics) in self.route(request.topic_data).await {
            let (mut partitions, mut topic_data, mut bytes) = (Vec::new(), Vec::new(), 0);
            for (name, partition_data) in topics {
                for one in &partition_data {
                    partitions.push((name.clone(), one.index));
                    bytes += name.len() + size_of::<Produce>() + one.records.as_ref().map_or(0, Records::len);
                }
                topic_data.push(TopicProduceData {
                    name,
                    partition_data,
                    ..Default::default()
                });
            }
            let bytes = bytes.min(self.call.broker.shared.limits.request_budget_bytes) as u32;
            let memory = Arc::clone(&self.shard.node.unsent_bytes)
                .acquire_many_owned(bytes)
                .await;
            let response = link.pipeline.send(Produce {
                request: ProduceRequest {
                    transactional_id: request.transactional_id.clone(),
                    // Only a response shows that a leader has moved, and bounds what is in flight.
                    acks: if self.wants_response { request.acks } else { 1 },
                    timeout_ms: request.timeout_ms,
                    topic_data,
                },
                client_id: self.call.header.client_id.clone(),
                timeout: patience(request.timeout_ms),
                memory: memory.ok(),
            });
            parts.push(Part {
                link,
                partitions,
                response,
                sent_at: Instant::now(),
            });
        }
        parts
    }

    /// Waits until a direct client would retry its batches for a silent leader too: Kafka has elected others, or the
    /// request's time is over. That client then closes its connection, so that the broker drops the requests that it has not read.
    async fn outwait(&self, link: &Link, partitions: &[Partition], deadline: Instant) {
        let names = Vec::from_iter(partitions.iter().map(|(topic, index)| (topic.as_str(), *index)));
        let replaced = async {
            while !self
                .cluster
                .leaders(&names)
                .await
                .iter()
                .all(|found| found.as_ref().is_ok_and(|id| *id != link.leader))
            {
                sleep(SUSPECT_AFTER).await;
                self.cluster.forget(Target::Broker(link.leader));
            }
        };
        let has_timed_out = timeout_at(deadline, replaced).await.is_err();
        // A broker that is back responds by itself.
        self.shard.node.liveness.silent(link.leader).await;
        if has_timed_out {
            link.is_abandoned.store(true, Ordering::SeqCst);
            link.pipeline.close();
        }
    }

    /// Waits for a leader's response, and returns the error for all its partitions if there is none.
    ///
    /// Responses to a client cannot overtake each other, so an idempotent one that also writes to other leaders does not
    /// wait for a silent one. The link stays open, so that a retry cannot overtake the batch that it repeats.
    async fn receive(&self, part: &mut Part) -> Result<ProduceResponse, (ErrorCode, Option<String>)> {
        let (leader, liveness) = (part.link.leader, &self.shard.node.liveness);
        let silent = async {
            if !liveness.is_silent(leader) {
                sleep_until(part.sent_at + SUSPECT_AFTER).await;
            }
            while lock(&self.links).by_leader.keys().all(|other| *other == leader) {
                sleep(SUSPECT_AFTER / 4).await;
            }
            liveness.silent(leader).await;
            if let Some(time) = self.silence_max {
                self.outwait(&part.link, &part.partitions, part.sent_at + time)
                    .await;
            }
        };
        tokio::select! {
            biased;
            response = &mut part.response => match response {
                Ok(response) => response.map_err(Failure::from).map_err(|why| (code_of(&why), Some(why.to_string()))),
                Err(_) if part.link.is_abandoned.load(Ordering::SeqCst) => Err((ErrorCode::RequestTimedOut, None)),
                Err(_) => Err((code_of(&NOT_SENT), None)),
            },
            () = silent => Err((ErrorCode::RequestTimedOut, Some(format!("Kafka's broker {leader} is silent")))),
        }
    }

    /// Adds a result for each partition of a part. Returns Kafka's throttle time.
    async fn collect(&mut self, mut part: Part) -> i32 {
        let (response, (error, message)) = match self.receive(&mut part).await {
            Ok(response) => (response, (ErrorCode::RequestTimedOut, None)),
            Err(why) => (ProduceResponse::default(), why),
        };
        let mut stated = BTreeMap::new();
        for topic in response.responses {
            let all = topic.partition_responses.into_iter();
            stated.extend(all.map(|one| ((topic.name.clone(), one.index), one)));
        }
        let mut links = lock(&self.links);
        for at in part.partitions {
            let mut result = stated
                .get(&at)
                .cloned()
                .unwrap_or_else(|| failed(at.1, error, message.clone()));
            // It would name one of Kafka's brokers.
            result.current_leader = Default::default();
            links.finish(&at, &part.link, is_misrouted(result.error_code));
            if result.error_code != 0 {
                self.cluster.forget_leaders(&at.0);
            }
            if is_misrouted(result.error_code) && self.wants_response {
                links.paused_until.insert(at.clone(), Instant::now() + PAUSE);
            }
            self.results.entry(at.0).or_default().push(result);
        }
        response.throttle_time_ms
    }

    async fn respond(mut self, parts: Vec<Part>) -> Result<Reply, Close> {
        let mut response = ProduceResponse::default();
        for part in parts {
            response.throttle_time_ms = self.collect(part).await.max(response.throttle_time_ms);
        }
        note_written(&self.shard, &self.results);
        let call = self.call.call();
        for (name, partition_responses) in self.results {
            for one in partition_responses.iter().filter(|one| one.error_code != 0) {
                let error = error_code(one.error_code);
                call.code(error);
                match (self.wants_response, is_misrouted(one.error_code)) {
                    (true, _) => {}
                    // The end of the connection would also lose the batches for other leaders.
                    (false, true) => warn(
                        &call,
                        &format!("a write to {name:?} with acks=0 has failed: {error}"),
                    ),
                    (false, false) => return Err(Close::Refused(error)),
                }
            }
            response.responses.push(TopicProduceResponse {
                name,
                partition_responses,
                ..Default::default()
            });
        }
        if self.wants_response {
            call.reply_to().encode(&response, Lsn(0))
        } else {
            Ok(Reply::default())
        }
    }
}

/// Makes the high watermark of the next Fetch cover the batches that Kafka has acknowledged.
fn note_written(shard: &Shard, results: &ByTopic<PartitionProduceResponse>) {
    shard.host.0.with(|core| {
        for (name, all) in results {
            let topic = core.node().topic_by_name(name);
            for one in all.iter().filter(|one| one.error_code == 0) {
                if let Some(log) = topic.and_then(|topic| topic.log(one.index)) {
                    shard.logs.written(log, one.base_offset);
                }
            }
        }
    });
}
