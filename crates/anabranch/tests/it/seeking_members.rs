//! `group enable --strict` with members that seek on assignment.

use anabranch_peer::Connection;
use anabranch_wire::msg::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use anabranch_wire::msg::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use anabranch_wire::msg::{ConsumerGroupHeartbeatRequest, OffsetCommitRequest, OffsetFetchRequest};

use crate::support::Broker;

/// Joins the group `g`, and returns the member's connection and epoch.
fn join(broker: &Broker, member_id: &str, client_id: &str) -> (Connection, i32) {
    let mut connection = Connection::open(&broker.address, client_id).unwrap();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: member_id.to_owned(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["rows".to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let joined = connection.call(1, &request).unwrap();
    assert_eq!(joined.error_code, 0);
    (connection, joined.member_epoch)
}

/// Asks for the committed offset, and commits the end of the log without having fetched from there.
fn skip_to_end(connection: &mut Connection, member_id: &str, epoch: i32) {
    let asked = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".to_owned(),
            member_id: Some(member_id.to_owned()),
            member_epoch: epoch,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "rows".to_owned(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
        }],
        ..Default::default()
    };
    let told = connection.call(9, &asked).unwrap();
    assert_eq!(told.groups[0].topics[0].partitions[0].committed_offset, 0);
    let commit = OffsetCommitRequest {
        group_id: "g".to_owned(),
        generation_id_or_member_epoch: epoch,
        member_id: member_id.to_owned(),
        topics: vec![OffsetCommitRequestTopic {
            name: "rows".to_owned(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: 200,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let stored = connection.call(9, &commit).unwrap();
    assert_eq!(stored.topics[0].partitions[0].error_code, 0);
}

#[test]
fn strict_fails_once_a_member_that_has_sought_shares_its_client_id() {
    let broker = Broker::start_with(&[]);
    let run = |line: &str| broker.run(&Vec::from_iter(line.split(' ')));
    run("topic create rows -p 1").expect(0);
    let lines = String::from_iter(
        (0..200).flat_map(|number| [format!("account-{}", number % 10), ":x\n".to_owned()]),
    );
    broker
        .run_with(&["produce", "rows", "--input", "kv"], lines.as_bytes())
        .expect(0);
    run("group reset g --topic rows --to-earliest --execute").expect(0);
    let (mut first, epoch) = join(&broker, "first", "billing");
    skip_to_end(&mut first, "first", epoch);
    let _distinct = join(&broker, "second", "billing-2");
    run("group enable g --strict --dry-run").expect(0);
    let _alike = join(&broker, "third", "billing");
    let settings = run("group config g").expect(0).text();
    let failed = run("group enable g --strict").expect(1);
    assert!(
        failed.err.contains("member first did not start"),
        "{}",
        failed.err
    );
    assert_eq!(run("group config g").expect(0).text(), settings);
}
