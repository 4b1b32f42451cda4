//! Mistakes that brokers have made: the list of aborted transactions, and requests that a proxy has held back.

use super::*;

/// Returns the first offsets in the list of aborted transactions of a `read_committed` Fetch.
async fn listed_aborts(reader: &mut Client, offset: i64) -> Vec<i64> {
    let mut response = reader.call(12, &fetch_committed(offset, 0)).await;
    let listed = response.responses[0].partitions.remove(0).aborted_transactions;
    listed.unwrap().iter().map(|one| one.first_offset).collect()
}

#[tokio::test]
async fn many_aborts_of_one_producer_are_listed_in_order_and_only_for_read_committed() {
    const ABORTS: usize = 12;
    let abort_many = async |server: &TestServer| {
        let mut producer = Producer::start(server, false, 60_000).await;
        for _ in 0..ABORTS / 2 {
            producer.send("a", 1).await;
            producer.send("a", 1).await;
            producer.end(false).await;
        }
    };
    let (server, _) = with_topic().await;
    abort_many(&server).await;
    // A stop writes a snapshot.
    let server = server.restart().await;
    abort_many(&server).await;
    let mut reader = server.client().await;
    let firsts: Vec<i64> = (0..).step_by(3).take(ABORTS).collect();
    for offset in 0..9 {
        assert_eq!(
            listed_aborts(&mut reader, offset).await,
            firsts[offset as usize / 3..]
        );
    }
    let uncommitted = reader.fetch("t", 0, 0, 0).await;
    assert_eq!(
        values(&uncommitted).iter().filter(|value| *value == "a").count(),
        2 * ABORTS
    );
    assert_eq!(uncommitted.aborted_transactions, None);
}

/// The requests of a producer's next transaction: one record, and an offset of group `g`.
struct Requests {
    produce: ProduceRequest,
    add_group: AddOffsetsToTxnRequest,
    stage: TxnOffsetCommitRequest,
    end: EndTxnRequest,
    /// The versions of Produce, and of the last two.
    versions: (i16, i16),
}

impl Requests {
    fn of(producer: &Producer, committed_offset: i64) -> Self {
        let mut builder = BatchBuilder::new();
        builder
            .producer(producer.id, producer.epoch, producer.sequence)
            .transactional(true);
        builder.append(1, None, Some(b"a"), &[]);
        Self {
            produce: ProduceRequest {
                transactional_id: Some("tx".to_owned()),
                ..produce("t", 0, -1, builder.finish().unwrap())
            },
            add_group: AddOffsetsToTxnRequest {
                transactional_id: "tx".to_owned(),
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                group_id: "g".to_owned(),
            },
            stage: TxnOffsetCommitRequest {
                transactional_id: "tx".to_owned(),
                group_id: "g".to_owned(),
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                    name: "t".to_owned(),
                    partitions: vec![txn_offset_commit::TxnOffsetCommitRequestPartition {
                        committed_offset,
                        ..Default::default()
                    }],
                }],
                ..Default::default()
            },
            end: producer.end_request(true),
            versions: if producer.is_new { (12, 5) } else { (9, 3) },
        }
    }

    /// Sends all but the end on the producer's connection.
    async fn begin(&self, producer: &mut Producer) {
        if !producer.is_new {
            assert_eq!(producer.add(3, &[0]).await, [0]);
            assert_eq!(producer.client.call(3, &self.add_group).await.error_code, 0);
        }
        let written = producer.client.call(self.versions.0, &self.produce).await;
        assert_eq!(written.responses[0].partition_responses[0].error_code, 0);
        producer.sequence += 1;
        let staged = producer.client.call(self.versions.1, &self.stage).await;
        assert_eq!(staged.topics[0].partitions[0].error_code, 0);
    }
}

#[tokio::test]
async fn requests_that_were_held_back_and_retried_do_not_touch_the_next_transaction() {
    for is_new in [false, true] {
        let (server, mut reader) = with_topic().await;
        let mut given_up = Producer::start(&server, is_new, 60_000).await.client;
        let mut also_given_up = Producer::start(&server, is_new, 60_000).await.client;
        let mut producer = Producer::start(&server, is_new, 60_000).await;
        let late = Requests::of(&producer, 1);
        late.begin(&mut producer).await;
        producer.end(true).await;
        Requests::of(&producer, 2).begin(&mut producer).await;

        let written = given_up.call(late.versions.0, &late.produce).await;
        let written = &written.responses[0].partition_responses[0];
        if is_new {
            let staged = given_up.call(5, &late.stage).await.topics[0].partitions[0].error_code;
            let ended = given_up.call(5, &late.end).await.error_code;
            assert_eq!([written.error_code, staged, ended], [47, 47, 90]);
        } else {
            assert_eq!((written.error_code, written.base_offset), (0, 0), "a duplicate");
            given_up.send(3, &late.stage).await;
            given_up.expect_end().await;
            also_given_up.send(3, &late.end).await;
            also_given_up.expect_end().await;
        }
        let seen = reader.fetch("t", 0, 0, 0).await;
        assert_eq!((seen.last_stable_offset, seen.high_watermark), (2, 3));
        producer.end(true).await;
        let offsets = request::all_offsets("g");
        assert_eq!(
            reader.call(7, &offsets).await.topics[0].partitions[0].committed_offset,
            2
        );
    }
}
