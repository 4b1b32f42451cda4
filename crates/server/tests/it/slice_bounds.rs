//! The start and the end of the log, as members of a split partition see them in Fetch responses.

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, wire};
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
