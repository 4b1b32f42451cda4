//! Transactions through the wire: versions, waiting readers, late requests, splits, and what operators see.

use anabranch_core::cursor::SliceOffset;
use anabranch_server::admin::model;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{BatchBuilder, BatchIter};
use anabranch_wire::msg::*;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, listed};

mod split;
mod traps;

/// A producer of transactional id `tx` that writes to partition 0 of `t`.
pub(crate) struct Producer {
    client: Client,
    id: i64,
    epoch: i16,
    sequence: i32,
    /// Whether it speaks the protocol of KIP-890.
    is_new: bool,
}

impl Producer {
    pub(crate) async fn start(server: &impl Endpoint, is_new: bool, transaction_timeout_ms: i32) -> Self {
        let mut client = Client::connect(server.endpoint()).await;
        let request = InitProducerIdRequest {
            transactional_id: Some("tx".to_owned()),
            transaction_timeout_ms,
            ..Default::default()
        };
        let given = client.call(4, &request).await;
        assert_eq!(given.error_code, 0);
        Self {
            client,
            id: given.producer_id,
            epoch: given.producer_epoch,
            sequence: 0,
            is_new,
        }
    }

    async fn add(&mut self, version: i16, partitions: &[i32]) -> Vec<i16> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "tx".to_owned(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
                name: "t".to_owned(),
                partitions: partitions.to_vec(),
            }],
            ..Default::default()
        };
        let response = self.client.call(version, &request).await;
        let results = response.results_by_topic_v3_and_below[0]
            .results_by_partition
            .iter();
        results.map(|one| one.partition_error_code).collect()
    }

    /// Sends `count` records with different keys and this value.
    pub(crate) async fn send(&mut self, value: &str, count: i32) {
        if !self.is_new {
            assert_eq!(self.add(3, &[0]).await, [0]);
        }
        let mut builder = BatchBuilder::new();
        builder
            .producer(self.id, self.epoch, self.sequence)
            .transactional(true);
        for key in 0..count {
            builder.append(1, Some(&key.to_be_bytes()), Some(value.as_bytes()), &[]);
        }
        self.sequence += count;
        let request = ProduceRequest {
            transactional_id: Some("tx".to_owned()),
            ..produce("t", 0, -1, builder.finish().unwrap())
        };
        let response = self.client.call(if self.is_new { 12 } else { 9 }, &request).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    /// Stages an offset of group `g`, in the protocol of KIP-890.
    async fn stage(&mut self, member: Option<&Member>, committed_offset: i64) -> i16 {
        let request = TxnOffsetCommitRequest {
            transactional_id: "tx".to_owned(),
            group_id: "g".to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id: member.map_or(-1, |member| member.joined.generation_id),
            member_id: member
                .map(|member| member.joined.member_id.clone())
                .unwrap_or_default(),
            group_instance_id: None,
            topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                name: "t".to_owned(),
                partitions: vec![txn_offset_commit::TxnOffsetCommitRequestPartition {
                    committed_offset,
                    ..Default::default()
                }],
            }],
        };
        self.client.call(5, &request).await.topics[0].partitions[0].error_code
    }

    fn end_request(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: "tx".to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
        }
    }

    pub(crate) async fn end(&mut self, committed: bool) {
        let request = self.end_request(committed);
        let response = self.client.call(if self.is_new { 5 } else { 3 }, &request).await;
        assert_eq!(response.error_code, 0);
        if self.is_new {
            assert_eq!(response.producer_epoch, self.epoch + 1);
            (self.epoch, self.sequence) = (response.producer_epoch, 0);
        }
    }
}

pub(crate) fn fetch_committed(offset: i64, wait_ms: i32) -> FetchRequest {
    FetchRequest {
        isolation_level: 1,
        ..fetch("t", 0, offset, wait_ms)
    }
}

async fn with_topic() -> (TestServer, Client) {
    let server = TestServer::with_http().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    (server, client)
}

async fn get(server: &TestServer, path: &str) -> String {
    parts(&http_get(server.http(), path).await).1.to_owned()
}

#[tokio::test]
async fn a_read_committed_fetch_waits_for_the_end_and_is_told_of_aborts() {
    for is_new in [false, true] {
        let (server, mut reader) = with_topic().await;
        let mut producer = Producer::start(&server, is_new, 60_000).await;
        producer.send("a", 2).await;
        let open = reader.fetch("t", 0, 0, 0).await;
        assert_eq!(
            (open.high_watermark, open.last_stable_offset, values(&open).len()),
            (2, 0, 2)
        );
        let mut ends = request::list_offsets("t", -1);
        for (level, end) in [(0, 2), (1, 0)] {
            ends.isolation_level = level;
            assert_eq!(reader.call(7, &ends).await.topics[0].partitions[0].offset, end);
        }
        let waiting = reader.send(12, &fetch_committed(0, ENDLESS_MS)).await;
        producer.end(false).await;
        let woken = reader.receive::<FetchRequest>(waiting, 12).await.responses[0].partitions[0].clone();
        let aborted = fetch::AbortedTransaction {
            producer_id: producer.id,
            first_offset: 0,
        };
        assert_eq!(
            (woken.last_stable_offset, woken.aborted_transactions),
            (3, Some(vec![aborted]))
        );
        assert_eq!(reader.fetch("t", 0, 0, 0).await.aborted_transactions, None);
    }
}

#[tokio::test]
async fn a_search_marks_records_that_read_committed_consumers_do_not_get() {
    let (server, _) = with_topic().await;
    let mut producer = Producer::start(&server, true, 60_000).await;
    for is_committed in [true, false] {
        producer.send("v", 1).await;
        producer.end(is_committed).await;
    }
    producer.send("v", 1).await;
    let response = http_post(server.http(), "/api/v1/topics/t/search", "{}").await;
    let found: model::SearchResponse = serde_json::from_str(parts(&response).1).unwrap();
    let marks = Vec::from_iter(
        found
            .records
            .iter()
            .map(|one| (one.message.offset, one.transaction.as_deref())),
    );
    assert_eq!(marks, [(4, Some("unstable")), (2, Some("aborted")), (0, None)]);
}

#[tokio::test]
async fn old_versions_get_the_errors_that_they_know() {
    let (server, _) = with_topic().await;
    let mut old = Producer::start(&server, false, 60_000).await;
    assert_eq!(old.add(3, &[0, 9]).await, [55, 3]);
    Producer::start(&server, false, 60_000).await;
    assert_eq!([old.add(1, &[0]).await, old.add(2, &[0]).await], [[47], [90]]);
    let end = old.end_request(true);
    assert_eq!(old.client.call(1, &end).await.error_code, 47);
    assert_eq!(old.client.call(2, &end).await.error_code, 90);
}

#[tokio::test]
async fn an_end_that_was_overtaken_by_its_retry_does_not_end_the_next_transaction() {
    let (server, mut reader) = with_topic().await;
    let mut producer = Producer::start(&server, false, 60_000).await;
    producer.send("a", 1).await;
    let mut given_up = std::mem::replace(&mut producer.client, server.client().await);
    producer.end(true).await;
    producer.send("b", 1).await;
    given_up.send(3, &producer.end_request(true)).await;
    given_up.expect_end().await;
    assert_eq!(reader.fetch("t", 0, 0, 0).await.last_stable_offset, 2);
}

#[tokio::test]
async fn the_broker_aborts_at_the_timeout() {
    let (server, mut reader) = with_topic().await;
    Producer::start(&server, true, 200).await.send("a", 1).await;
    let woken = reader.call(12, &fetch_committed(0, ENDLESS_MS)).await;
    assert_eq!(woken.responses[0].partitions[0].last_stable_offset, 2);
    assert!(
        get(&server, "/metrics")
            .await
            .contains("anabranch_transactions_total{outcome=\"timed_out\"} 1")
    );
}

#[tokio::test]
async fn operators_see_open_transactions_and_lag_in_records() {
    let (server, mut admin) = with_topic().await;
    let mut producer = Producer::start(&server, true, 60_000).await;
    producer.send("a", 3).await;
    assert_eq!(producer.stage(None, 3).await, 0);
    let describe = DescribeTransactionsRequest {
        transactional_ids: vec!["tx".to_owned()],
    };
    let one = admin.call(0, &describe).await.transaction_states.remove(0);
    assert_eq!(
        (one.transaction_state.as_str(), &one.topics[0].partitions[..]),
        ("Ongoing", &[0][..])
    );
    for (state, pattern, expected) in [("Ongoing", "t.", 1), ("Empty", "t.", 0), ("Ongoing", "t", 0)] {
        let list = ListTransactionsRequest {
            state_filters: vec![state.to_owned()],
            transactional_id_pattern: Some(pattern.to_owned()),
            ..Default::default()
        };
        assert_eq!(admin.call(2, &list).await.transaction_states.len(), expected);
    }
    let producers = DescribeProducersRequest {
        topics: vec![describe_producers::TopicRequest {
            name: "t".to_owned(),
            partition_indexes: vec![0],
        }],
    };
    let described = admin.call(0, &producers).await;
    assert_eq!(
        described.topics[0].partitions[0].active_producers[0].current_txn_start_offset,
        0
    );
    let stable = OffsetFetchRequest {
        require_stable: true,
        ..request::offset()
    };
    assert_eq!(
        admin.call(7, &stable).await.topics[0].partitions[0].error_code,
        88
    );
    let metrics = get(&server, "/metrics").await;
    assert!(
        metrics.contains("anabranch_partition_unstable_offsets{topic=\"t\",partition=\"0\"} 3"),
        "{metrics}"
    );
    let overview: model::Overview = serde_json::from_str(&get(&server, "/api/v1/overview").await).unwrap();
    assert_eq!(overview.oldest_transaction.unwrap().transactional_id, "tx");

    producer.end(true).await;
    producer.send("b", 2).await;
    producer.end(false).await;
    assert_eq!(
        admin.call(7, &stable).await.topics[0].partitions[0].committed_offset,
        3
    );
    // The log ends at 7, after two markers and two aborted records.
    let is_no_lag = |line: &str| line.starts_with("kafka_consumergroup_lag{") && line.ends_with(" 0");
    soon(async {
        while !get(&server, "/metrics").await.lines().any(is_no_lag) {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn slices_have_committed_records_only_and_end_at_the_last_stable_offset() {
    let server = TestServer::start().await;
    let mut members = divided(&server, LIBRDKAFKA).await;
    let mut producer = Producer::start(&server, true, 60_000).await;
    for (value, is_commit) in [("aborted", false), ("committed", true), ("aborted", false)] {
        producer.send(value, 50).await;
        producer.end(is_commit).await;
    }
    producer.send("open", 50).await;
    let mut all = Vec::new();
    for ((member, at), level) in members.iter_mut().zip([0, 1]) {
        let mut offset = at.to_wire();
        let id_bits = offset - at.offset();
        assert_eq!(
            listed(&mut member.client, -1, -1).await.1,
            id_bits + RECORDS + 153
        );
        soon(async {
            while offset < id_bits + RECORDS + 51 {
                let request = FetchRequest {
                    isolation_level: level,
                    ..fetch("t", 0, offset, 100)
                };
                let data = member.client.call(12, &request).await.responses[0].partitions[0].clone();
                assert!(data.aborted_transactions.as_ref().is_none_or(Vec::is_empty));
                assert_eq!(data.last_stable_offset, data.high_watermark);
                for found in BatchIter::new(&data.records.clone().unwrap().into_bytes()) {
                    offset = found.unwrap().1.next_offset();
                }
                all.extend(values(&data));
                member.commit(offset).await;
            }
        })
        .await;
        all.extend(values(&member.client.fetch("t", 0, offset, 0).await));
    }
    all.retain(|value| value.parse::<i64>().is_err());
    assert_eq!(all, ["committed"; 50]);
}

#[tokio::test]
async fn where_that_is_forbidden_offsets_of_a_split_are_rejected_and_it_ends_where_it_began() {
    let server = TestServer::with_http().await;
    split::forbid(&server).await;
    let [(mut a, at), (mut b, _)] = divided(&server, LIBRDKAFKA).await;
    assert!(!values(&a.client.fetch("t", 0, at.to_wire(), 0).await).is_empty());
    let mut producer = Producer::start(&server, true, 60_000).await;
    let illegal = ErrorCode::IllegalGeneration.code();
    assert_eq!(producer.stage(Some(&a), at.to_wire() + 10).await, illegal);
    assert_eq!(producer.stage(None, 10).await, illegal);
    producer.end(false).await;
    let is_whole =
        |at: Option<i64>| at.is_some_and(|at| SliceOffset::from_wire(at).unwrap().slice().is_none());
    let group =
        async || serde_json::from_str::<model::Group>(&get(&server, "/api/v1/groups/g").await).unwrap();
    soon(async {
        while group().await.partitions[0].form != model::Form::Plain || !is_whole(a.position().await) {
            tokio::join!(a.follow(), b.follow());
        }
    })
    .await;
    assert_eq!(a.position().await, Some(0));
    assert_eq!(producer.stage(None, at.to_wire() + 10).await, illegal);
    assert_eq!(producer.stage(None, 10).await, 0);
    producer.end(true).await;
    assert_eq!(a.position().await, Some(10));
    soon(async {
        while !get(&server, "/api/v1/decisions")
            .await
            .contains("commits offsets in transactions")
        {
            tokio::join!(a.follow(), b.follow());
            a.client.fetch("t", 0, 10, 0).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_split_without_members_ends_at_the_first_offset_in_a_transaction() {
    let server = TestServer::start().await;
    for (mut member, _) in divided(&server, LIBRDKAFKA).await {
        let request = request::leave(&member.joined);
        assert_eq!(member.client.call(1, &request).await.error_code, 0);
    }
    assert_eq!(
        Producer::start(&server, true, 60_000).await.stage(None, 10).await,
        0
    );
}
