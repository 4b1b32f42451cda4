//! How long a Fetch of a slice waits.

use std::time::Duration;

use crate::common::group::*;
use crate::common::*;
use crate::divided::{RECORDS, divided, divided_with, wire};

#[tokio::test]
async fn a_response_that_the_window_cuts_short_does_not_wait_for_min_bytes() {
    let server = TestServer::start().await;
    let members = divided_with(&server, LIBRDKAFKA, &[("elastic.handover", "seamless")]).await;
    let mut request = fetch("t", 0, members[0].1.to_wire(), ENDLESS_MS);
    request.min_bytes = 500_000;
    let mut reader = LIBRDKAFKA.connect(&server).await;
    let response = promptly(reader.call(12, &request)).await;
    assert!(!values(&response.responses[0].partitions[0]).is_empty());
}

#[tokio::test]
async fn min_bytes_counts_the_bytes_of_the_partition() {
    let server = TestServer::start().await;
    let members = divided(&server, LIBRDKAFKA).await;
    let from = RECORDS - 500;
    let whole = server.client().await.fetch("t", 0, from, 0).await;
    let mut request = fetch("t", 0, wire(members[0].1.slice(), from), ENDLESS_MS);
    request.min_bytes = i32::try_from(whole.records.unwrap().len()).unwrap();
    let mut reader = LIBRDKAFKA.connect(&server).await;
    let response = promptly(reader.call(12, &request)).await;
    assert!(!values(&response.responses[0].partitions[0]).is_empty());
}

#[tokio::test]
async fn a_parked_fetch_ends_when_its_slice_is_revoked() {
    let server = TestServer::start().await;
    let [(mut member, at), _other] = divided(&server, LIBRDKAFKA).await;
    let mut reader = LIBRDKAFKA.connect(&server).await;
    let mut next = at.to_wire();
    while let Some(last) = values(&reader.fetch("t", 0, next, 0).await).last() {
        next = wire(at.slice(), last.parse::<i64>().unwrap() + 1);
    }
    let parked = reader.fetch("t", 0, next, ENDLESS_MS);
    let parked_fetches = &server.running.metrics().fetches_parked;
    let before = parked_fetches.get();
    let revoke = async {
        until(async || parked_fetches.get() > before).await;
        // An eager member revokes everything by joining again.
        member.join().await;
    };
    let (found, ()) = promptly(async { tokio::join!(parked, revoke) }).await;
    assert_eq!((found.error_code, values(&found).len()), (0, 0));
}

#[tokio::test]
async fn only_the_first_fetch_of_the_log_after_a_slice_does_not_wait() {
    let server = TestServer::start().await;
    let members = divided(&server, LIBRDKAFKA).await;
    let mut reader = LIBRDKAFKA.connect(&server).await;
    let slice = reader.fetch("t", 0, members[0].1.to_wire(), 0).await;
    assert!(slice.high_watermark > RECORDS);
    for (mut member, _) in members {
        member.client.call(1, &request::leave(&member.joined)).await;
    }
    let whole = promptly(reader.fetch("t", 0, RECORDS, ENDLESS_MS)).await;
    assert_eq!(whole.high_watermark, RECORDS);
    let next = reader.fetch("t", 0, RECORDS, ENDLESS_MS);
    assert!(
        tokio::time::timeout(Duration::from_millis(300), next)
            .await
            .is_err()
    );
}
