//! Where the log starts and ends for the members of a split partition, and where their Fetch responses end.

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, listed, wire};
use anabranch_wire::batch::BatchIter;

/// Fetches until a response is empty. Returns the offset that it was requested at, and its high watermark.
async fn fetch_all(member: &mut Member, mut offset: i64) -> (i64, i64) {
    for _ in 0..RECORDS {
        let fetched = member.client.fetch("t", 0, offset, 0).await;
        assert_eq!(fetched.error_code, 0);
        let bytes = fetched.records.unwrap_or_default().into_bytes();
        match BatchIter::new(&bytes).last() {
            Some(batch) => offset = batch.unwrap().1.next_offset(),
            None => return (offset, fetched.high_watermark),
        }
    }
    panic!("the slice has no end");
}

#[tokio::test]
async fn an_empty_response_shows_the_log_end_until_the_partition_is_delivered() {
    let server = TestServer::start().await;
    let mut members = divided(&server, LIBRDKAFKA).await;
    let (member, at) = &mut members[0];
    let (offset, high_watermark) = fetch_all(member, at.to_wire()).await;
    assert_eq!(high_watermark, wire(at.slice(), RECORDS).max(offset + 1));
    let mut offsets = [offset, members[1].1.to_wire()];
    soon(async {
        let mut at_end = 0;
        while at_end < 2 {
            at_end = 0;
            for ((member, _), offset) in members.iter_mut().zip(&mut offsets) {
                let (next, high_watermark) = fetch_all(member, *offset).await;
                member.commit(next).await;
                *offset = next;
                at_end += usize::from(next == high_watermark);
            }
        }
    })
    .await;
}

#[tokio::test]
async fn kafka_go_gets_its_own_offset_as_the_high_watermark_of_an_empty_response() {
    let server = TestServer::start().await;
    let [(mut member, at), _other] = divided(&server, KAFKA_GO).await;
    let (offset, high_watermark) = fetch_all(&mut member, at.to_wire()).await;
    assert_eq!(high_watermark, offset);
}

/// Deletes the records below an offset.
async fn delete_below(server: &TestServer, offset: i64) {
    let request = request::delete_records("t", offset);
    let response = server.client().await.call(2, &request).await;
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

/// Fetches at an offset, and returns the number of the first record.
async fn first_fetched(client: &mut Client, offset: i64) -> i64 {
    let fetched = client.fetch("t", 0, offset, 0).await;
    assert_eq!(fetched.error_code, 0);
    values(&fetched)[0].parse().unwrap()
}

#[tokio::test]
async fn records_that_were_deleted_unread_are_out_of_range_until_the_client_resets() {
    let server = TestServer::start().await;
    let members = divided(&server, LIBRDKAFKA).await;
    delete_below(&server, 2_250).await;
    for (_, at) in &members {
        // Both members have one client id, so only the failed Fetch tells whose connection this is.
        let mut reader = LIBRDKAFKA.connect(&server).await;
        for _ in 0..2 {
            assert_eq!(reader.fetch("t", 0, at.to_wire(), 5_000).await.error_code, 1);
        }
        let (_, earliest, _) = listed(&mut reader, -2, -1).await;
        assert_eq!(earliest, wire(at.slice(), 2_250));
        assert!((2_250..2_300).contains(&first_fetched(&mut reader, earliest).await));
    }
}

#[tokio::test]
async fn kafka_go_goes_on_at_the_log_start_without_an_error() {
    let server = TestServer::start().await;
    let mut members = divided(&server, KAFKA_GO).await;
    delete_below(&server, 2_250).await;
    for (member, at) in &mut members {
        assert!((2_250..2_300).contains(&first_fetched(&mut member.client, at.to_wire()).await));
    }
}
