//! A backup of a directory that was restored before; `tests/released/make_restored.sh` says what is in it.

use anabranch_wire::msg::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use anabranch_wire::msg::{InitProducerIdRequest, MetadataRequest, OffsetForLeaderEpochRequest};

use super::fixture::{Fixture, Server};

fn unpack(name: &str) -> Fixture {
    let archive = format!("{}/tests/released/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    Fixture::of(&std::fs::read(archive).unwrap())
}

/// Returns the leader epochs of `orders-0` with their end offsets, the current one first.
fn epochs(server: &Server) -> Vec<(i32, i64)> {
    let mut connection = server.connect();
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let topics = connection.call(9, &all).unwrap().topics;
    let orders = topics
        .iter()
        .find(|topic| topic.name.as_deref() == Some("orders"));
    let current_leader_epoch = orders.unwrap().partitions[0].leader_epoch;
    let mut end_of = |leader_epoch| {
        let request = OffsetForLeaderEpochRequest {
            topics: vec![OffsetForLeaderTopic {
                topic: "orders".to_owned(),
                partitions: vec![OffsetForLeaderPartition {
                    partition: 0,
                    current_leader_epoch,
                    leader_epoch,
                }],
            }],
            ..Default::default()
        };
        let end = connection
            .call(3, &request)
            .unwrap()
            .topics
            .remove(0)
            .partitions
            .remove(0);
        (end.leader_epoch >= 0).then_some((end.leader_epoch, end.end_offset))
    };
    std::iter::successors(end_of(current_leader_epoch), |(epoch, _)| end_of(epoch - 1))
        .take(9)
        .collect()
}

#[test]
fn only_the_first_start_begins_an_epoch_and_the_earlier_ones_keep_their_ends() {
    let fixture = unpack("restored");
    for _ in 0..2 {
        let server = fixture.serve();
        let ends: Vec<i64> = epochs(&server).iter().map(|(_, end)| *end).collect();
        assert_eq!(ends, [3, 3, 2, 1]);
        let read = server.run("consume orders --from start --until-end").expect(0);
        assert_eq!(read.text(), "record\n".repeat(3));
        server.stop();
    }
}

#[test]
fn skipped_records_stay_skipped() {
    let fixture = unpack("restored");
    let server = fixture.serve();
    // The first skip is in a snapshot, the last only in the log.
    for group in ["run-1", "run-3"] {
        let read = server.run(&format!("consume jobs --group {group} -n 4"));
        assert_eq!(read.expect(0).text(), "1\n2\n4\n5\n", "{group}");
    }
}

#[test]
fn two_copies_without_the_mark_issue_different_producer_ids() {
    let first_id = || {
        let fixture = unpack("format-1");
        let server = fixture.serve();
        let request = InitProducerIdRequest {
            transactional_id: None,
            ..Default::default()
        };
        server.connect().call(1, &request).unwrap().producer_id
    };
    assert_ne!(first_id(), first_id());
}
