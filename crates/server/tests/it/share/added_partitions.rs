//! Where a group with `share.auto.offset.reset=latest` starts in the partitions of a topic that grows.

use super::*;

const LATEST: (&str, &str) = ("share.auto.offset.reset", "latest");

/// Adds partition 1 to `t`, and writes two records to it.
async fn add_partition(admin: &mut Client) {
    let grow = CreatePartitionsRequest {
        topics: vec![create_partitions::CreatePartitionsTopic {
            name: "t".into(),
            count: 2,
            assignments: None,
        }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(admin.call(3, &grow).await.results[0].error_code, 0);
    assert_eq!(admin.produce("t", 1, keyed("ab")).await.error_code, 0);
}

/// Joins as member 2, and returns the offset at which the group starts in partition 1.
async fn start_of_added_partition(address: SocketAddr, admin: &mut Client) -> i64 {
    let mut member = Consumer::join(address, "2").await;
    until(async || {
        let assignment = member.client.call(1, &heartbeat("2", 0)).await.assignment;
        assignment.unwrap().topic_partitions[0].partitions.len() == 2
    })
    .await;
    let mut first_acquired = async |max_wait_ms| {
        let fetch = |request: &mut ShareFetchRequest| {
            request.topics[0].partitions[0].partition_index = 1;
            request.max_records = 9;
            request.max_wait_ms = max_wait_ms;
        };
        let response = member.call(&[], fetch).await;
        let acquired = response.responses[0].partitions[0].acquired_records.first();
        acquired.map(|range| range.first_offset)
    };
    if let Some(offset) = first_acquired(0).await {
        return offset;
    }
    assert_eq!(admin.produce("t", 1, keyed("c")).await.error_code, 0);
    first_acquired(ENDLESS_MS).await.unwrap()
}

#[tokio::test]
async fn a_running_group_reads_an_added_partition_from_its_first_record() {
    on_both(async |address| {
        let mut admin = prepare(address, "aa", &[LATEST]).await;
        let mut member = Consumer::join(address, "1").await;
        add_partition(&mut admin).await;
        assert_eq!(start_of_added_partition(address, &mut admin).await, 0);
        assert_eq!(member.poll(9, 0).await, []);
        assert_eq!(position(&mut admin).await, Some((2, 0)));
    })
    .await;
}

#[tokio::test]
async fn a_stopped_group_reads_an_added_partition_from_its_first_record() {
    on_both(async |address| {
        let mut admin = prepare(address, "aa", &[LATEST]).await;
        let mut member = Consumer::join(address, "1").await;
        assert_eq!(member.poll(9, 0).await, []);
        member.leave().await;
        add_partition(&mut admin).await;
        assert_eq!(start_of_added_partition(address, &mut admin).await, 0);
    })
    .await;
}

#[tokio::test]
async fn a_partition_that_is_older_than_the_group_starts_at_its_end_also_if_it_is_fetched_last() {
    on_both(async |address| {
        let mut admin = prepare(address, "aa", &[LATEST]).await;
        add_partition(&mut admin).await;
        let mut member = Consumer::join(address, "1").await;
        assert_eq!(member.poll(9, 0).await, []);
        assert_eq!(start_of_added_partition(address, &mut admin).await, 2);
    })
    .await;
}

#[tokio::test]
async fn a_topic_that_is_created_for_a_waiting_member_is_read_from_its_first_record() {
    on_both(async |address| {
        let mut admin = Client::connect(address).await;
        assert_eq!(admin.call(1, &heartbeat("1", 0)).await.error_code, 0);
        prepare(address, "aa", &[LATEST]).await;
        assert_eq!(Consumer::join(address, "1").await.take(1).await, [(0, 1)]);
    })
    .await;
}
