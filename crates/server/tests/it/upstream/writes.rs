//! Forwarded writes. Two relays in front of one broker stand in for brokers 1 and 2.

use std::time::Duration;

use anabranch_server::Advertised;
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::batch::BatchBuilder;
use anabranch_wire::frame::{Incoming, encode_request, encode_response};
use anabranch_wire::msg::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};

use super::*;

/// How broker 2 behaves. It leads `t-1`.
#[derive(Clone, Copy, Default, PartialEq)]
enum Second {
    #[default]
    Healthy,
    HoldsWrites,
    Silent,
    DropsWrites,
}

#[derive(Default)]
struct State {
    second: Second,
    /// Whether broker 1 has become the leader of `t-1`.
    has_moved: bool,
    /// The client id of each Produce that has reached broker 2.
    arrived: Vec<Option<String>>,
}

struct TwoBrokers {
    kafka: TestServer,
    node: Node,
    state: watch::Sender<State>,
}

impl TwoBrokers {
    async fn start() -> Self {
        let bind = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listeners = [bind().await, bind().await];
        let [first, second] = listeners.each_ref().map(|one| one.local_addr().unwrap());
        let (host, port) = (first.ip().to_string(), first.port());
        let kafka = TestServer::with(|config| {
            config.listeners[0].advertise = Some(Advertised { host, port });
            config
                .broker
                .insert("replication.factor.ignore".to_owned(), "true".to_owned());
        })
        .await;
        kafka.client().await.create_topic("t", 2, &[]).await;
        let state = watch::Sender::default();
        for listener in listeners {
            let (behind, state) = (kafka.address(), state.clone());
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(relay(stream, behind, second, state.clone()));
                }
            });
        }
        let node = Node::start(node_config(), in_front_of(first)).await.unwrap();
        Self { kafka, node, state }
    }

    fn set(&self, second: Second) {
        self.state.send_modify(|state| state.second = second);
    }

    async fn until_arrived(&self, count: usize) {
        soon(
            self.state
                .subscribe()
                .wait_for(|state| state.arrived.len() == count),
        )
        .await
        .unwrap();
    }

    async fn stored(&self) -> Vec<String> {
        values(&self.kafka.client().await.fetch("t", 1, 0, 0).await)
    }
}

async fn relay(
    node: TcpStream,
    kafka: SocketAddr,
    second: SocketAddr,
    state: watch::Sender<State>,
) -> Option<()> {
    let (is_second, mut current) = (node.local_addr().ok()? == second, state.subscribe());
    let ((mut from, mut to), (queue, mut queued)) = (node.into_split(), mpsc::unbounded_channel());
    tokio::spawn(async move {
        while let Ok(length) = from.read_u32().await {
            let mut frame = vec![0; length as usize];
            from.read_exact(&mut frame).await.ok()?;
            let incoming = Incoming::parse(frame.clone().into()).unwrap();
            if is_second && incoming.header.api_key == ApiKey::Produce {
                state.send_modify(|state| state.arrived.push(incoming.header.client_id.clone()));
            }
            queue.send((incoming, frame)).ok()?;
        }
        Some(())
    });
    let mut kafka = Client::connect(kafka).await;
    let with_length = |frame: &[u8]| [&(frame.len() as u32).to_be_bytes()[..], frame].concat();
    loop {
        let (incoming, frame) = queued.recv().await?;
        let (key, version) = (incoming.header.api_key, incoming.header.api_version);
        let is_write = key == ApiKey::Produce;
        let passes = |state: &State| {
            state.second != Second::Silent && !(is_write && state.second == Second::HoldsWrites)
        };
        if is_second && current.wait_for(passes).await.ok()?.second == Second::DropsWrites && is_write {
            return None;
        }
        if key != ApiKey::Metadata {
            kafka.write(&with_length(&frame)).await;
            to.write_all(&with_length(&kafka.frame().await?)).await.ok()?;
            continue;
        }
        let mut response = kafka
            .call(version, &incoming.decode::<MetadataRequest>().unwrap())
            .await;
        response.brokers.push(metadata::MetadataResponseBroker {
            node_id: 2,
            port: second.port().into(),
            ..response.brokers[0].clone()
        });
        for topic in response
            .topics
            .iter_mut()
            .filter(|topic| topic.name.as_deref() == Some("t"))
        {
            topic.partitions[1].leader_id = if current.borrow().has_moved { 1 } else { 2 };
        }
        let frame = encode_response(incoming.header.correlation_id, &response, version).unwrap();
        to.write_all(&frame.to_bytes()).await.ok()?;
    }
}

async fn send(client: &mut Client, partition: i32, value: &str) -> i32 {
    let request = ProduceRequest {
        timeout_ms: 120_000,
        ..produce("t", partition, -1, batch(&[value]))
    };
    client.send(9, &request).await
}

async fn outcome(client: &mut Client, id: i32) -> ErrorCode {
    let response = client.receive::<ProduceRequest>(id, 9).await;
    ErrorCode::from_i16(response.responses[0].partition_responses[0].error_code).unwrap()
}

async fn retry(client: &mut Client, value: &str) {
    soon(async {
        while client.produce("t", 1, batch(&[value])).await.error_code != 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn writes_leave_without_waiting_in_order_under_their_client_id_and_outlive_their_connection() {
    let two = TwoBrokers::start().await;
    let (mut through, all) = (
        client(&two.node).await,
        Vec::from_iter((0..200).map(|n| n.to_string())),
    );
    two.set(Second::HoldsWrites);
    for (value, acks) in all.iter().zip([0, 1, -1].into_iter().cycle()) {
        let frame = encode_request(0, Some("billing"), &produce("t", 1, acks, batch(&[value])), 9);
        through.write(&frame.unwrap().to_bytes()).await;
    }
    drop(through);
    two.until_arrived(all.len()).await;
    assert!(
        two.state
            .borrow()
            .arrived
            .iter()
            .all(|id| id.as_deref() == Some("billing"))
    );
    two.set(Second::Healthy);
    until(async || two.stored().await == all).await;
}

#[tokio::test]
async fn a_silent_broker_does_not_hold_up_another_and_no_later_write_overtakes_its_batch() {
    let two = TwoBrokers::start().await;
    let through = &mut client(&two.node).await;
    retry(through, "first").await;
    two.set(Second::Silent);
    let mut numbered = BatchBuilder::new();
    numbered.producer(
        two.kafka
            .client()
            .await
            .call(4, &request::producer_id())
            .await
            .producer_id,
        0,
        0,
    );
    numbered.append(0, None, Some(b"stuck"), &[]);
    let request = ProduceRequest {
        timeout_ms: 120_000,
        ..produce("t", 1, -1, numbered.finish().unwrap())
    };
    let (stuck, healthy) = (through.send(9, &request).await, send(through, 0, "other").await);
    assert_eq!(outcome(through, stuck).await, ErrorCode::RequestTimedOut);
    assert_eq!(outcome(through, healthy).await, ErrorCode::None);
    let unsent = send(through, 1, "unsent").await;
    assert_eq!(outcome(through, unsent).await, ErrorCode::NotLeaderOrFollower);
    two.set(Second::Healthy);
    retry(through, "last").await;
    assert_eq!(two.stored().await, ["first", "stuck", "last"]);
}

#[tokio::test]
async fn batches_without_a_sequence_wait_for_a_silent_broker_until_it_is_back_replaced_or_overdue() {
    let two = TwoBrokers::start().await;
    let (through, hasty) = (&mut client(&two.node).await, &mut client(&two.node).await);
    retry(through, "first").await;
    two.set(Second::Silent);
    let mut ids = vec![send(through, 1, "a").await, send(through, 0, "other").await];
    let request = ProduceRequest {
        timeout_ms: 100,
        ..produce("t", 1, -1, batch(&["overdue"]))
    };
    let (overdue, _) = (hasty.send(9, &request).await, send(hasty, 0, "other").await);
    assert_ne!(outcome(hasty, overdue).await, ErrorCode::None);
    ids.push(send(through, 1, "b").await);
    two.until_arrived(3).await;
    two.set(Second::Healthy);
    for id in ids {
        assert_eq!(outcome(through, id).await, ErrorCode::None);
    }
    retry(through, "c").await;
    assert_eq!(two.stored().await, ["first", "a", "b", "c"]);

    two.set(Second::Silent);
    let moved = send(through, 1, "d").await;
    two.until_arrived(5).await;
    two.state.send_modify(|state| state.has_moved = true);
    assert_eq!(outcome(through, moved).await, ErrorCode::RequestTimedOut);
}

#[tokio::test]
async fn a_broker_that_only_delays_writes_is_waited_for() {
    let two = TwoBrokers::start().await;
    let through = &mut client(&two.node).await;
    two.set(Second::HoldsWrites);
    let ids = [send(through, 1, "slow").await, send(through, 0, "other").await];
    tokio::time::sleep(Duration::from_millis(3_500)).await;
    two.set(Second::Healthy);
    for id in ids {
        assert_eq!(outcome(through, id).await, ErrorCode::None);
    }
}

#[tokio::test]
async fn a_batch_fails_with_the_one_before_it_even_if_the_node_knows_the_new_leader() {
    let two = TwoBrokers::start().await;
    let through = &mut client(&two.node).await;
    two.set(Second::HoldsWrites);
    let first = send(through, 1, "a").await;
    two.until_arrived(1).await;
    two.state.send_modify(|state| state.has_moved = true);
    client(&two.node).await.call(12, &request::metadata(&["t"])).await;
    let second = send(through, 1, "b").await;
    two.until_arrived(2).await;
    two.set(Second::DropsWrites);
    for id in [first, second] {
        assert_eq!(outcome(through, id).await, ErrorCode::RequestTimedOut);
    }
    retry(through, "a").await;
    retry(through, "b").await;
    assert_eq!(two.stored().await, ["a", "b"]);
}
