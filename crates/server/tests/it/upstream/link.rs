//! A relay in front of the broker that stands in for Kafka. It adds what that broker never does.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_server::Advertised;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::{Incoming, encode_response};
use anabranch_wire::msg::*;
use anabranch_wire::prim::{Records, Request, Uuid};
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// From now on topic `t` has leader epoch 1, and the log of topic `replica`.
#[derive(Clone, Copy)]
pub(super) struct Election {
    pub(super) topic_id: Uuid,
    pub(super) replica_id: Uuid,
    /// Where epoch 0 ends in that log.
    pub(super) epoch_end: i64,
}

const FOLLOWER_ID: i32 = 77;

/// A second broker, which the leader prefers for any rack.
#[derive(Clone, Copy)]
struct Follower {
    port: u16,
    /// Makes its response from the leader's.
    change: fn(&mut fetch::PartitionData),
    sent_bytes: usize,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Faults {
    follower: Option<Follower>,
    /// The topic whose reads exceed a quota.
    pub(super) throttled: Option<Uuid>,
    pub(super) election: Option<Election>,
    /// Returns the error for a commit that is not to be stored.
    pub(super) commit_error: Option<fn(&offset_commit::OffsetCommitRequestPartition) -> Option<ErrorCode>>,
    /// Each request loses its connection.
    pub(super) is_down: bool,
    /// The pause before a Produce is passed on.
    pub(super) write_lag: Option<Duration>,
    /// Each Produce loses its connection.
    pub(super) rejects_writes: bool,
    /// Each write to the directory with this text loses its connection, and is counted.
    pub(super) lost_write: Option<&'static str>,
    lost_writes: usize,
    /// The pause before each 100 bytes of a Fetch response.
    pub(super) fetch_pause: Option<Duration>,
    /// The pause before each Fetch response, on the connections that are opened while it is set.
    pub(super) fetch_lag: Option<Duration>,
    /// The topic whose records take a second to arrive from tiered storage, as in Kafka 3.6.
    pub(super) tiered: Option<Uuid>,
    /// How far the time that Kafka reports is ahead of this machine's, in milliseconds.
    pub(crate) clock_ahead_ms: Option<i64>,
    /// The timestamp of a record that was trimmed, and is still in the first segment of every partition.
    pub(super) trimmed_timestamp_ms: Option<i64>,
    /// Metadata requests that name this topic wait until it is unset, and are counted.
    pub(super) held_topic: Option<&'static str>,
    pub(super) held_requests: usize,
    /// Counts the ConsumerGroupHeartbeats that Kafka has responded to.
    consumer_heartbeats: usize,
    /// The newest version of an API.
    pub(super) newest: Option<(ApiKey, i16)>,
    /// Groups have no settings, as before Kafka 4.0.
    pub(crate) has_no_group_settings: bool,
    /// Its groups of KIP-848 appear as groups of the streams protocol.
    pub(crate) has_streams_groups: bool,
    /// Groups and topics have no settings for dead letters, as before Kafka 4.4.
    pub(super) has_no_letter_settings: bool,
    /// The node may describe the settings of no group.
    pub(super) denies_settings: bool,
    /// The name of a setting of a later Kafka, which every group has set to 1.
    pub(super) later_setting: Option<&'static str>,
    /// The `default.replication.factor` that CreateTopics reports, as if brokers were registered and down.
    pub(super) default_replicas: Option<i16>,
    /// Returns whether a topic policy allows a new topic.
    pub(super) policy: Option<fn(&create_topics::CreatableTopic) -> bool>,
}

impl Faults {
    fn concern_settings(&self) -> bool {
        self.has_no_group_settings
            || self.has_no_letter_settings
            || self.denies_settings
            || self.later_setting.is_some()
    }

    fn change_settings(&self, result: &mut describe_configs::DescribeConfigsResult) {
        let is_group = result.resource_type == 32;
        if self.has_no_letter_settings {
            result
                .configs
                .retain(|config| !config.name.starts_with("errors."));
        }
        if let Some(name) = self.later_setting.filter(|_| is_group) {
            result
                .configs
                .push(describe_configs::DescribeConfigsResourceResult {
                    name: name.to_owned(),
                    value: Some("1".to_owned()),
                    config_source: 8,
                    ..Default::default()
                });
        }
        let error = if is_group && self.has_no_group_settings {
            ErrorCode::InvalidRequest
        } else if is_group && self.denies_settings {
            ErrorCode::GroupAuthorizationFailed
        } else {
            return;
        };
        result.error_code = error.code();
        result.configs.clear();
    }
}

pub(crate) struct Link {
    /// Tests reach it directly, and nodes through the relay.
    pub(crate) kafka: TestServer,
    pub(crate) address: SocketAddr,
    faults: Arc<Mutex<Faults>>,
}

impl Link {
    pub(crate) async fn start() -> Self {
        let start = async |advertised| {
            let kafka = TestServer::with(|config| {
                config.broker.insert("elastic.mode".to_owned(), "off".to_owned());
                config.listeners.push(config.listeners[0].clone());
                config.listeners[0].advertise = Some(advertised);
            });
            (kafka.await, ())
        };
        Self::in_front_of(0, start).await.0
    }

    /// Relays to a listener of the broker that `start` returns. That listener must advertise the given address.
    pub(crate) async fn in_front_of<T>(
        index: usize,
        start: impl AsyncFnOnce(Advertised) -> (TestServer, T),
    ) -> (Self, T) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let host = address.ip().to_string();
        let port = address.port();
        let (kafka, rest) = start(Advertised { host, port }).await;
        let faults = Arc::default();
        tokio::spawn(accept(
            listener,
            kafka.running.addresses()[index],
            Arc::clone(&faults),
        ));
        let link = Self {
            kafka,
            address,
            faults,
        };
        (link, rest)
    }

    pub(crate) async fn node(&self) -> Node {
        Node::start(node_config(), in_front_of(self.address))
            .await
            .unwrap()
    }

    /// Returns an address of Kafka whose clients meet no fault.
    pub(super) fn bypass(&self) -> SocketAddr {
        self.kafka.running.addresses()[1]
    }

    pub(super) async fn add_follower(&self, change: fn(&mut fetch::PartitionData)) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        self.set(|faults| {
            faults.follower = Some(Follower {
                port,
                change,
                sent_bytes: 0,
            });
        });
        tokio::spawn(accept(listener, self.kafka.address(), Arc::clone(&self.faults)));
    }

    pub(super) fn follower_bytes(&self) -> usize {
        self.faults.lock().unwrap().follower.unwrap().sent_bytes
    }

    pub(super) fn held_requests(&self) -> usize {
        self.faults.lock().unwrap().held_requests
    }

    pub(super) fn lost_writes(&self) -> usize {
        self.faults.lock().unwrap().lost_writes
    }

    pub(super) fn consumer_heartbeats(&self) -> usize {
        self.faults.lock().unwrap().consumer_heartbeats
    }

    pub(crate) fn set(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.faults.lock().unwrap());
    }
}

async fn accept(listener: TcpListener, kafka: SocketAddr, faults: Arc<Mutex<Faults>>) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(relay(stream, kafka, Arc::clone(&faults)));
    }
}

async fn fetch_as_follower(kafka: &mut Client, incoming: &Incoming, faults: &Mutex<Faults>) -> Bytes {
    exchange(
        kafka,
        incoming,
        |_: &mut FetchRequest| {},
        |response| {
            let mut faults = faults.lock().unwrap();
            let follower = faults.follower.as_mut().unwrap();
            for data in response
                .responses
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
            {
                (follower.change)(data);
                follower.sent_bytes += data.records.as_ref().map_or(0, Records::len);
            }
        },
    )
    .await
}

async fn relay(mut node: TcpStream, kafka: SocketAddr, faults: Arc<Mutex<Faults>>) -> Option<()> {
    let lag = faults.lock().unwrap().fetch_lag;
    let port = node.local_addr().ok()?.port();
    let is_follower = faults
        .lock()
        .unwrap()
        .follower
        .is_some_and(|one| one.port == port);
    let mut kafka = Client::connect(kafka).await;
    loop {
        let mut frame = vec![0; node.read_u32().await.ok()? as usize];
        node.read_exact(&mut frame).await.ok()?;
        let incoming = Incoming::parse(frame.clone().into()).unwrap();
        if is_follower && incoming.header.api_key == ApiKey::Fetch {
            node.write_all(&fetch_as_follower(&mut kafka, &incoming, &faults).await)
                .await
                .ok()?;
            continue;
        }
        let is_held = || {
            let topic = faults.lock().unwrap().held_topic;
            incoming.header.api_key == ApiKey::Metadata
                && topic.is_some_and(|topic| frame.windows(topic.len()).any(|part| part == topic.as_bytes()))
        };
        if is_held() {
            faults.lock().unwrap().held_requests += 1;
            while is_held() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        let shared = &faults;
        let faults = *faults.lock().unwrap();
        let is_write = incoming.header.api_key == ApiKey::Produce;
        if faults.is_down || (faults.rejects_writes && is_write) {
            return None;
        }
        let has = |text: &str| frame.windows(text.len()).any(|part| part == text.as_bytes());
        if is_write && faults.lost_write.is_some_and(|text| has(text) && has("anbd")) {
            shared.lock().unwrap().lost_writes += 1;
            return None;
        }
        if let Some(lag) = faults.write_lag.filter(|_| is_write) {
            tokio::time::sleep(lag).await;
        }
        let response = match alter(&mut kafka, &incoming, faults).await {
            Some(response) => response,
            None => {
                kafka.write(&with_length(&frame)).await;
                with_length(&kafka.frame().await?)
            }
        };
        if incoming.header.api_key == ApiKey::ConsumerGroupHeartbeat {
            shared.lock().unwrap().consumer_heartbeats += 1;
        }
        if let Some(lag) = lag.filter(|_| incoming.header.api_key == ApiKey::Fetch) {
            tokio::time::sleep(lag).await;
        }
        let Some(pause) = faults
            .fetch_pause
            .filter(|_| incoming.header.api_key == ApiKey::Fetch)
        else {
            node.write_all(&response).await.ok()?;
            continue;
        };
        for part in response.chunks(100) {
            tokio::time::sleep(pause).await;
            node.write_all(part).await.ok()?;
        }
    }
}

fn with_length(frame: &[u8]) -> Bytes {
    [&(frame.len() as u32).to_be_bytes()[..], frame].concat().into()
}

async fn exchange<R: Request<Response: std::fmt::Debug>>(
    kafka: &mut Client,
    incoming: &Incoming,
    before: impl FnOnce(&mut R),
    after: impl FnOnce(&mut R::Response),
) -> Bytes {
    let (header, mut request) = (&incoming.header, incoming.decode().unwrap());
    before(&mut request);
    let mut response = kafka.call(header.api_version, &request).await;
    after(&mut response);
    encode_response(header.correlation_id, &response, header.api_version)
        .unwrap()
        .to_bytes()
}

/// Returns the response to a request that the faults concern.
async fn alter(kafka: &mut Client, incoming: &Incoming, faults: Faults) -> Option<Bytes> {
    if faults.has_streams_groups
        && let Some(response) = streams_kafka::respond(kafka, incoming).await
    {
        return Some(response);
    }
    Some(match (incoming.header.api_key, faults.election) {
        (ApiKey::OffsetCommit, _) => {
            let request: OffsetCommitRequest = incoming.decode().unwrap();
            let error = faults.commit_error?(&request.topics[0].partitions[0])?;
            let void = |request: &mut OffsetCommitRequest| request.member_id.push('?');
            exchange(kafka, incoming, void, |response| {
                response.topics[0].partitions[0].error_code = error.code();
            })
            .await
        }
        (ApiKey::Produce, _) => {
            let ahead_ms = faults.clock_ahead_ms?;
            let shift = |response: &mut ProduceResponse| {
                let time_ms = &mut response.responses[0].partition_responses[0].log_append_time_ms;
                if *time_ms > 0 {
                    *time_ms += ahead_ms;
                }
            };
            exchange(kafka, incoming, |_: &mut ProduceRequest| {}, shift).await
        }
        (ApiKey::DescribeQuorum, _) => {
            let ahead_ms = faults.clock_ahead_ms?;
            let shift = |response: &mut DescribeQuorumResponse| {
                response.topics[0].partitions[0].current_voters[0].last_caught_up_timestamp += ahead_ms;
            };
            exchange(kafka, incoming, |_: &mut DescribeQuorumRequest| {}, shift).await
        }
        (ApiKey::ApiVersions, _) => {
            let (key, newest) = faults.newest?;
            let cap = |response: &mut ApiVersionsResponse| {
                for api in response
                    .api_keys
                    .iter_mut()
                    .filter(|api| api.api_key == key.number())
                {
                    api.max_version = newest;
                }
            };
            exchange(kafka, incoming, |_: &mut ApiVersionsRequest| {}, cap).await
        }
        (ApiKey::Metadata, _) => {
            let port = faults.follower?.port.into();
            exchange(
                kafka,
                incoming,
                |_: &mut MetadataRequest| {},
                |response| {
                    response.brokers.push(metadata::MetadataResponseBroker {
                        node_id: FOLLOWER_ID,
                        port,
                        ..response.brokers[0].clone()
                    });
                },
            )
            .await
        }
        (ApiKey::DescribeConfigs, _) if faults.concern_settings() => {
            exchange(
                kafka,
                incoming,
                |_: &mut DescribeConfigsRequest| {},
                |response| {
                    for result in &mut response.results {
                        faults.change_settings(result);
                    }
                },
            )
            .await
        }
        (ApiKey::CreateTopics, _) if faults.default_replicas.is_some() => {
            let factor = faults.default_replicas?;
            let single = |request: &mut CreateTopicsRequest| request.topics[0].replication_factor = 1;
            exchange(kafka, incoming, single, |response| {
                response.topics[0].replication_factor = factor;
            })
            .await
        }
        (ApiKey::CreateTopics, _) => {
            let request: CreateTopicsRequest = incoming.decode().unwrap();
            if faults.policy?(&request.topics[0]) {
                return None;
            }
            let void = |request: &mut CreateTopicsRequest| request.validate_only = true;
            exchange(kafka, incoming, void, |response| {
                response.topics[0].error_code = ErrorCode::PolicyViolation.code();
            })
            .await
        }
        (ApiKey::Fetch, election) => {
            let before = |request: &mut FetchRequest| {
                (request.session_id, request.session_epoch) = (0, -1);
                if let (Some(election), [topic]) = (election, &mut request.topics[..])
                    && topic.topic_id == election.topic_id
                {
                    topic.topic_id = election.replica_id;
                    // The broker's own epoch is 0, and it rejects 1.
                    let epoch = &mut topic.partitions[0].current_leader_epoch;
                    *epoch = i32::from(*epoch == 0);
                }
            };
            let request: FetchRequest = incoming.decode().unwrap();
            let is_hasty = request.max_wait_ms < 1_000;
            let after = |response: &mut FetchResponse| {
                for topic in &mut response.responses {
                    if faults.follower.is_some() && !request.rack_id.is_empty() {
                        topic.partitions[0].preferred_read_replica = FOLLOWER_ID;
                        topic.partitions[0].records = None;
                    }
                    if faults.throttled == Some(topic.topic_id) {
                        response.throttle_time_ms = 100;
                        topic.partitions.clear();
                    }
                    if is_hasty && faults.tiered == Some(topic.topic_id) {
                        topic.partitions[0].records = None;
                    }
                }
                if let (Some(election), [topic]) = (election, &mut response.responses[..])
                    && topic.topic_id == election.replica_id
                {
                    topic.topic_id = election.topic_id;
                    if topic.partitions[0].error_code == ErrorCode::UnknownLeaderEpoch.code() {
                        topic.partitions[0].error_code = ErrorCode::FencedLeaderEpoch.code();
                    }
                }
            };
            exchange(kafka, incoming, before, after).await
        }
        (ApiKey::ListOffsets, Some(_))
            if incoming.decode::<ListOffsetsRequest>().unwrap().topics[0].name == "t" =>
        {
            let before = |request: &mut ListOffsetsRequest| request.topics[0].name = "replica".to_owned();
            exchange(kafka, incoming, before, |response| {
                response.topics[0].name = "t".to_owned();
                response.topics[0].partitions[0].leader_epoch = 1;
            })
            .await
        }
        (ApiKey::ListOffsets, _) => {
            let trimmed_ms = faults.trimmed_timestamp_ms?;
            let request: ListOffsetsRequest = incoming.decode().unwrap();
            if request.topics[0].partitions[0].timestamp != -3 {
                return None;
            }
            let reveal = |response: &mut ListOffsetsResponse| {
                let found = &mut response.topics[0].partitions[0];
                found.timestamp = found.timestamp.max(trimmed_ms);
            };
            exchange(kafka, incoming, |_: &mut ListOffsetsRequest| {}, reveal).await
        }
        (ApiKey::OffsetForLeaderEpoch, Some(election)) => {
            let before = |request: &mut OffsetForLeaderEpochRequest| {
                request.topics[0].partitions[0].current_leader_epoch = -1;
            };
            exchange(kafka, incoming, before, |response| {
                response.topics[0].partitions[0].end_offset = election.epoch_end;
            })
            .await
        }
        _ => return None,
    })
}
