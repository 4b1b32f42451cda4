//! Fetch sessions through the wire, also of members that read slices.

use anabranch_core::cursor::SliceOffset;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::*;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, wire};

/// The client's side of a session on the topic `t`.
struct Session {
    client: Client,
    version: i16,
    topic_id: [u8; 16],
    id: i32,
    epoch: i32,
}

impl Session {
    fn new(client: Client, version: i16, topic_id: [u8; 16]) -> Self {
        Self {
            client,
            version,
            topic_id,
            id: 0,
            epoch: 0,
        }
    }

    /// Builds the next request, which names these partitions with their offsets.
    fn request(&mut self, named: &[(i32, i64)], wait_ms: i32) -> FetchRequest {
        let topic = |&(partition, offset): &(i32, i64)| fetch::FetchTopic {
            topic_id: self.topic_id,
            ..fetch("t", partition, offset, 0).topics.remove(0)
        };
        let request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            topics: named.iter().map(topic).collect(),
            ..fetch("t", 0, 0, wait_ms)
        };
        self.epoch += 1;
        request
    }

    async fn send(&mut self, request: &FetchRequest) -> Vec<fetch::PartitionData> {
        let response = self.client.call(self.version, request).await;
        assert_eq!(response.error_code, 0);
        assert!(response.session_id > 0 && [0, response.session_id].contains(&self.id));
        self.id = response.session_id;
        assert!(
            response
                .responses
                .iter()
                .all(|topic| !topic.partitions.is_empty())
        );
        let topics = response.responses.into_iter();
        topics.flat_map(|topic| topic.partitions).collect()
    }

    async fn fetch(&mut self, named: &[(i32, i64)], wait_ms: i32) -> Vec<fetch::PartitionData> {
        let request = self.request(named, wait_ms);
        self.send(&request).await
    }
}

#[tokio::test]
async fn quiet_partitions_are_left_out_and_still_fetched() {
    for version in [7, 12, 13, 18] {
        let server = TestServer::start().await;
        let mut admin = server.client().await;
        let topic_id = admin.create_topic("t", 3, &[]).await;
        let mut session = Session::new(server.client().await, version, topic_id);
        assert_eq!(session.fetch(&[(0, 0), (1, 0), (2, 0)], 0).await.len(), 3);
        assert_eq!(session.fetch(&[], 0).await, []);

        let (woken, _) = tokio::join!(
            session.fetch(&[], ENDLESS_MS),
            admin.produce("t", 1, batch(&["a"]))
        );
        assert_eq!((woken.len(), woken[0].partition_index), (1, 1));
        assert_eq!(values(&woken[0]), ["a"]);
        assert_eq!(session.fetch(&[], 0).await, woken, "its offset has not moved");
        assert_eq!(session.fetch(&[(1, 1)], 0).await, []);

        admin.produce("t", 2, batch(&["b"])).await;
        let mut forget = session.request(&[], 0);
        forget.forgotten_topics_data = vec![fetch::ForgottenTopic {
            topic: "t".to_owned(),
            topic_id,
            partitions: vec![2],
        }];
        assert_eq!(session.send(&forget).await, []);
        assert_eq!(values(&session.fetch(&[(2, 0)], 0).await[0]), ["b"]);
    }
}

#[tokio::test]
async fn pipelined_requests_of_a_session_take_effect_in_turn() {
    let server = TestServer::start().await;
    let topic_id = server.client().await.create_topic("t", 1, &[]).await;
    let mut session = Session::new(server.client().await, 13, topic_id);
    session.fetch(&[(0, 0)], 0).await;
    let mut ids = Vec::new();
    for _ in 0..3 {
        let request = session.request(&[], 20);
        ids.push(session.client.send(13, &request).await);
    }
    for id in ids {
        assert_eq!(session.client.receive::<FetchRequest>(id, 13).await.error_code, 0);
    }
    session.epoch -= 1;
    let repeated = session.request(&[], 0);
    let response = session.client.call(13, &repeated).await;
    assert_eq!(response.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
}

#[tokio::test]
async fn a_slot_of_the_cache_is_free_again_when_its_connection_closes() {
    let server = TestServer::with(|config| {
        http_too(config);
        let slots = "max.incremental.fetch.session.cache.slots";
        config.broker.insert(slots.to_owned(), "1".to_owned());
    })
    .await;
    let topic_id = server.client().await.create_topic("t", 2, &[]).await;
    let mut first = Session::new(server.client().await, 13, topic_id);
    first.fetch(&[(0, 0), (1, 0)], 0).await;
    let mut second = Session::new(server.client().await, 13, topic_id);
    let full = second.request(&[(0, 0)], 0);
    let response = second.client.call(13, &full).await;
    assert_eq!(
        (response.error_code, response.session_id, response.responses.len()),
        (0, 0, 1)
    );
    let metrics = async || http_get(server.http(), "/metrics").await;
    assert!(
        metrics()
            .await
            .contains("\nanabranch_fetch_session_partitions 2\n")
    );
    drop(first);
    until(async || metrics().await.contains("\nanabranch_fetch_sessions 0\n")).await;
    second.send(&full).await;
}

/// Reads and commits a slice to its end. Returns the number of records, the position and the last high watermark.
async fn read_slice(session: &mut Session, member: &mut Member, from: SliceOffset) -> (usize, i64, i64) {
    let (mut count, mut next, mut high_watermark) = (0, from.to_wire(), -1);
    for _ in 0..RECORDS {
        let Some(data) = session.fetch(&[(0, next)], 0).await.pop() else {
            break;
        };
        assert_eq!(data.error_code, 0);
        let values = values(&data);
        (count, high_watermark) = (count + values.len(), data.high_watermark);
        if let Some(last) = values.last() {
            next = wire(from.slice(), last.parse::<i64>().unwrap() + 1);
            member.commit(next).await;
        }
    }
    (count, next, high_watermark)
}

#[tokio::test]
async fn a_member_learns_of_the_end_of_its_slice_although_the_log_has_not_moved() {
    let server = TestServer::start().await;
    let [(mut a, at_a), (mut b, at_b)] = divided(&server, LIBRDKAFKA).await;
    let mut first = Session::new(LIBRDKAFKA.connect(&server).await, 12, [0; 16]);
    let mut second = Session::new(LIBRDKAFKA.connect(&server).await, 12, [0; 16]);
    let (read_a, next_a, end_a) = read_slice(&mut first, &mut a, at_a).await;
    assert!(end_a > next_a, "the other slice is unread");
    let (read_b, next_b, end_b) = read_slice(&mut second, &mut b, at_b).await;
    assert_eq!((read_a + read_b, end_b), (RECORDS as usize, next_b));
    assert_eq!(first.fetch(&[], 0).await[0].high_watermark, next_a);
    assert_eq!(first.fetch(&[], 0).await, []);
}

#[tokio::test]
async fn a_parked_fetch_ends_when_a_slice_that_it_does_not_name_is_revoked() {
    let server = TestServer::start().await;
    let [(mut member, at), _other] = divided(&server, LIBRDKAFKA).await;
    let mut session = Session::new(LIBRDKAFKA.connect(&server).await, 12, [0; 16]);
    read_slice(&mut session, &mut member, at).await;
    let parked_fetches = &server.running.metrics().fetches_parked;
    let before = parked_fetches.get();
    let revoke = async {
        until(async || parked_fetches.get() > before).await;
        member.join().await;
    };
    let (found, ()) = promptly(async { tokio::join!(session.fetch(&[], ENDLESS_MS), revoke) }).await;
    assert!(
        found
            .iter()
            .all(|data| data.error_code == 0 && values(data).is_empty())
    );
}
