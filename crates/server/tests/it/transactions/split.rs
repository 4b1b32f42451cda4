//! Split groups that commit their offsets in transactions.

use super::*;

/// Sets `elastic.split.transactional=false`.
pub(super) async fn forbid(server: &TestServer) {
    let request = request::set_config(32, "g", "elastic.split.transactional", "false");
    assert_eq!(
        server.client().await.call(1, &request).await.responses[0].error_code,
        0
    );
}

/// Reads a slice once, and returns the position after what came.
async fn read(member: &mut Member, from: i64) -> i64 {
    let records = member
        .client
        .fetch("t", 0, from, 0)
        .await
        .records
        .unwrap()
        .into_bytes();
    BatchIter::new(&records).last().unwrap().unwrap().1.next_offset()
}

#[tokio::test]
async fn a_member_commits_the_position_of_its_own_slice_only() {
    let server = TestServer::start().await;
    let [(mut a, at), (b, _)] = divided(&server, LIBRDKAFKA).await;
    let next = read(&mut a, at.to_wire()).await;
    let mut producer = Producer::start(&server, true, 60_000).await;
    let illegal = ErrorCode::IllegalGeneration.code();
    assert_eq!(producer.stage(Some(&b), next).await, illegal);
    assert_eq!(producer.stage(Some(&a), 10).await, illegal);
    for (is_commit, position) in [(false, at.to_wire()), (true, next)] {
        assert_eq!(producer.stage(Some(&a), next).await, 0);
        assert_eq!(a.position().await, Some(at.to_wire()));
        producer.end(is_commit).await;
        assert_eq!(a.position().await, Some(position));
    }
}

#[tokio::test]
async fn a_transaction_whose_slots_have_moved_can_only_abort() {
    let server = TestServer::start().await;
    let [(mut a, at), _b] = divided(&server, LIBRDKAFKA).await;
    let next = read(&mut a, at.to_wire()).await;
    let mut producer = Producer::start(&server, true, 60_000).await;
    assert_eq!(producer.stage(Some(&a), next).await, 0);
    let request = request::leave(&a.joined);
    assert_eq!(a.client.call(1, &request).await.error_code, 0);
    let commit = producer.end_request(true);
    let response = producer.client.call(5, &commit).await;
    assert_eq!(response.error_code, ErrorCode::TransactionAbortable.code());
    producer.end(false).await;
}
