//! A stored directory and a state topic with share groups; `tests/released/make_share_groups.py` says what is in them.

use anabranch_wire::msg::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic};
use anabranch_wire::msg::{ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest};

use super::fixture::{Fixture, Server};

/// The stored members and locks outlast a test.
pub(super) const LASTING: [&str; 2] = [
    "group.share.record.lock.duration.ms=600000",
    "group.share.session.timeout.ms=600000",
];

fn unpack(name: &str) -> Fixture {
    Fixture::of(
        &std::fs::read(format!(
            "{}/tests/released/{name}.tar.gz",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap(),
    )
}

#[test]
fn members_locks_retries_and_pending_letters_are_kept() {
    assert_groups_continue(unpack("share-groups").serve_with(&LASTING));
}

#[test]
fn a_node_finds_them_in_its_state_topic() {
    let fixture = unpack("share-groups-state-topic");
    let kafka = fixture.serve_with(&["elastic.mode=off"]);
    assert_groups_continue(fixture.start(
        "node",
        &[
            "--upstream",
            &kafka.kafka,
            "--set",
            LASTING[0],
            "--set",
            LASTING[1],
        ],
    ));
}

fn assert_groups_continue(server: Server) {
    let top = server.run("top --once --group old").expect(0);
    let words = Vec::from_iter(top.text().split_whitespace().map(str::to_owned)).join(" ");
    assert!(
        words.contains("GIVEN UP jobs-0 6 2 1 1 0 MEMBER LOCKED ID HOST rdkafka 2 "),
        "{words}"
    );
    assert_eq!(
        server.run("group describe old --format json").expect(0).json()[0]["type"],
        "Share"
    );
    server
        .run("topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true")
        .expect(0);
    server.run("consume dlq.jobs --from start -n 2").expect(0);
    for group in ["old", "new"] {
        let mut connection = server.connect();
        let describe = ShareGroupDescribeRequest {
            group_ids: vec![group.into()],
            ..Default::default()
        };
        let member = connection.call(1, &describe).unwrap().groups[0].members.remove(0);
        let mut fetch = |share_session_epoch, max_records, accepted: &[i64]| {
            let batches = accepted.iter().map(|&offset| AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![1],
            });
            let partitions = vec![FetchPartition {
                partition_index: 0,
                acknowledgement_batches: batches.collect(),
            }];
            let request = ShareFetchRequest {
                group_id: Some(group.into()),
                member_id: Some(member.member_id.clone()),
                topics: vec![FetchTopic {
                    topic_id: member.assignment.topic_partitions[0].topic_id,
                    partitions,
                }],
                share_session_epoch,
                max_records,
                max_wait_ms: 10_000,
                ..Default::default()
            };
            connection.call(2, &request).unwrap().responses[0]
                .partitions
                .remove(0)
        };
        let acquired = fetch(0, 9, &[]).acquired_records;
        assert_eq!(
            Vec::from_iter(
                acquired
                    .iter()
                    .map(|range| (range.first_offset, range.last_offset))
            ),
            [(6, 6)],
            "{group}"
        );
        assert_eq!(fetch(1, 0, &[5, 6, 7]).acknowledge_error_code, 0, "{group}");
    }
    server.stop();
}

#[test]
fn the_commands_show_redrive_and_reset_them() {
    let fixture = unpack("share-groups");
    let server = fixture.serve_with(&["group.share.session.timeout.ms=1"]);
    let json = |line: &str| server.run(&format!("{line} --format json")).expect(0).json();
    server
        .run("group config new errors.deadletterqueue.copy.record.enable=true")
        .expect(0);
    server
        .run("topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true")
        .expect(0);
    server.run("consume dlq.jobs --from start -n 2").expect(0);
    // Only the letter of `new` has a copy.
    for group in ["old", "new"] {
        for (flag, records) in [
            ("--dry-run", Some(1)),
            ("--execute", Some(1)),
            ("--execute", None),
        ] {
            assert_eq!(
                json(&format!("group redrive {group} {flag}"))["partitions"][0]["records"].as_i64(),
                records
            );
        }
    }
    assert_eq!(
        server.run("consume jobs --from 8 --until-end").expect(0).text(),
        "c\nc\n"
    );
    json("group reset old --topic jobs --to-offset 7 --execute");
    for shown in [json("group list ^old$"), json("group describe old")] {
        assert_eq!(
            (shown[0]["type"].as_str(), shown[0]["lag"].as_i64()),
            (Some("Share"), Some(3))
        );
    }
    assert_eq!(
        json("group explain old")["health"]["summary"],
        "Share group old has no members and 3 unfinished records."
    );
    server.stop();
}

/// `tests/released/make_format_5.py` says what is in the directory.
#[test]
fn format_5_keeps_a_key_that_has_left_its_slot() {
    let fixture = unpack("format-5");
    let server = fixture.serve_with(&[]);
    for group in ["old", "new"] {
        server
            .run(&format!("group config {group} elastic.share.retry.backoff.ms=0"))
            .expect(0);
    }
    server.stop();
    let server = fixture.serve_with(&LASTING);
    for group in ["old", "new"] {
        let mut connection = server.connect();
        let join = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: "m".into(),
            subscribed_topic_names: Some(vec!["jobs".into()]),
            ..Default::default()
        };
        let topic_id = connection
            .call(1, &join)
            .unwrap()
            .assignment
            .unwrap()
            .topic_partitions[0]
            .topic_id;
        let mut accepted = Vec::new();
        for (share_session_epoch, expected) in (0..).zip([&[(0, 2)][..], &[(2, 1)], &[]]) {
            let partitions = vec![FetchPartition {
                partition_index: 0,
                acknowledgement_batches: accepted,
            }];
            let request = ShareFetchRequest {
                group_id: Some(group.into()),
                member_id: Some("m".into()),
                topics: vec![FetchTopic { topic_id, partitions }],
                share_session_epoch,
                max_records: 9,
                max_wait_ms: if expected.is_empty() { 100 } else { 10_000 },
                ..Default::default()
            };
            let response = connection.call(2, &request).unwrap();
            let acquired = &response.responses[0].partitions[0].acquired_records;
            let found = Vec::from_iter(
                acquired
                    .iter()
                    .map(|range| (range.last_offset, range.delivery_count)),
            );
            assert_eq!(found, expected, "{group}");
            accepted = Vec::from_iter(acquired.iter().map(|range| AcknowledgementBatch {
                first_offset: range.first_offset,
                last_offset: range.last_offset,
                acknowledge_types: vec![1],
            }));
        }
    }
    server.stop();
}
