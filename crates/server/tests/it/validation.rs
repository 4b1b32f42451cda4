//! Produced records are validated: what is rejected, what is corrected, and that long validations keep the order.

use crate::common::*;
use anabranch_wire::batch::{BatchBuilder, BatchHeader, Compression, HEADER_LEN, set_max_timestamp};
use anabranch_wire::msg::*;
use bytes::Bytes;
use tokio::io::AsyncWriteExt;

const INVALID_RECORD: i16 = 87;

/// Changes a batch and gives it a right checksum again.
fn changed(batch: &[u8], change: impl FnOnce(&mut [u8])) -> Bytes {
    let mut bytes = batch.to_vec();
    change(&mut bytes);
    let max_timestamp = BatchHeader::parse(&bytes).unwrap().max_timestamp;
    set_max_timestamp(&mut bytes, max_timestamp);
    bytes.into()
}

fn garbled(batch: &[u8]) -> Bytes {
    changed(batch, |bytes| bytes[HEADER_LEN..].fill(0xff))
}

/// Builds a batch with these timestamps whose header has -1 as the max timestamp, as sarama before 1.45.1 does.
fn undated(timestamps: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for timestamp in timestamps {
        builder.append(*timestamp, None, Some(b"v"), &[]);
    }
    changed(&builder.finish().unwrap(), |bytes| set_max_timestamp(bytes, -1))
}

/// Builds a zstd batch of one record of zeros with the timestamp 1,000, and one small record with 2,000.
fn zeros(bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.compression(Compression::Zstd, None);
    builder.append(1_000, None, Some(&vec![0; bytes]), &[]);
    builder.append(2_000, None, None, &[]);
    builder.finish().unwrap()
}

async fn offset_at(client: &mut Client, timestamp: i64) -> i64 {
    let request = request::list_offsets("t", timestamp);
    client.call(7, &request).await.topics[0].partitions[0].offset
}

#[tokio::test]
async fn unreadable_batches_are_rejected_in_every_compression() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    for codec in Compression::ALL {
        let answer = client.produce("t", 0, garbled(&batch_with(&["x"], codec))).await;
        assert_eq!(answer.error_code, INVALID_RECORD, "{codec}");
    }
    assert_eq!(client.produce("t", 0, batch(&["x"])).await.base_offset, 0);
}

#[tokio::test]
async fn without_validation_only_undated_batches_are_opened() {
    let off = ("record.validation.enable".to_owned(), "false".to_owned());
    let server = TestServer::with(|config| config.broker.extend([off])).await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    assert_eq!(client.produce("t", 0, undated(&[100, 300])).await.error_code, 0);
    assert_eq!(offset_at(&mut client, 200).await, 1);
    assert_eq!(
        client.produce("t", 0, garbled(&batch(&["x"]))).await.error_code,
        0
    );
}

#[tokio::test]
async fn all_invalid_records_are_listed() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let far = i64::MAX / 2;
    let answer = client.produce("t", 0, undated(&[5, far, 6, far])).await;
    let listed: Vec<_> = answer.record_errors.iter().map(|one| one.batch_index).collect();
    assert_eq!((answer.error_code, listed), (32, vec![1, 3]));
}

#[tokio::test]
async fn the_max_timestamp_is_stored_as_the_records_have_it() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    client.produce("t", 0, undated(&[100, 300, 200])).await;
    let stored = client.fetch("t", 0, 0, 0).await.records.unwrap().into_bytes();
    assert_eq!(BatchHeader::parse(&stored).unwrap().max_timestamp, 300);
    assert_eq!(changed(&stored, |_| {}), stored, "the checksum is right");
    assert_eq!(offset_at(&mut client, -3).await, 1);
}

#[tokio::test]
async fn what_a_producer_sent_after_an_invalid_batch_is_rejected_too() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let sequenced = |sequence| {
        let mut builder = BatchBuilder::new();
        builder.producer(7, 0, sequence);
        builder.append(5, None, Some(b"v"), &[]);
        builder.finish().unwrap()
    };
    let mut codes = Vec::new();
    for records in [garbled(&sequenced(0)), sequenced(1), sequenced(0), sequenced(1)] {
        codes.push(client.produce("t", 0, records).await.error_code);
    }
    assert_eq!(codes, [INVALID_RECORD, 45, 0, 0]);
}

#[tokio::test]
async fn batches_that_shrink_a_lot_are_stored_in_order_up_to_the_size_limit() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let requests = [20 << 20, 10, 129 << 20, 1 << 20, 10].map(|bytes| produce("t", 0, -1, zeros(bytes)));
    let mut ids = Vec::new();
    for request in &requests {
        ids.push(client.send(9, request).await);
    }
    let mut answers = Vec::new();
    for id in ids {
        let response = client.receive::<ProduceRequest>(id, 9).await;
        let answer = &response.responses[0].partition_responses[0];
        answers.push((answer.error_code, answer.base_offset));
    }
    assert_eq!(answers, [(0, 0), (0, 2), (INVALID_RECORD, -1), (0, 4), (0, 6)]);
    assert_eq!(offset_at(&mut client, 1_500).await, 1, "a lookup opens it too");
}

#[tokio::test]
async fn a_producer_without_acks_may_leave_while_its_batch_is_validated() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    client.send(9, &produce("t", 0, 0, zeros(20 << 20))).await;
    client.stream.shutdown().await.unwrap();
    client.expect_end().await;
    assert_eq!(offset_at(&mut server.client().await, -1).await, 2);
}
