//! A data directory that the release wrote opens whole.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anabranch_peer::{Member, Told};
use anabranch_testkit::Wait;
use anabranch_wire::batch::{self, BatchIter};
use anabranch_wire::msg::{
    ConsumerGroupDescribeRequest, FetchRequest, OffsetFetchRequest, ProduceRequest, fetch, offset_fetch,
    produce,
};
use anabranch_wire::prim::Records;
use serde_json::Value;

use super::fixture::{Fixture, Server, elements, text};

/// The split groups and their topics. `billing` has slots in transit, and `clicks` has no keys.
const SPLIT_GROUPS: [(&str, &str); 2] = [("billing", "orders"), ("analytics", "clicks")];

/// The byte of a segment header that is 1 if the segment is packed (`docs/format/segment.md`).
const SEGMENT_KIND: usize = 80;

#[test]
fn the_fixture_has_the_hard_cases() {
    let fixture = Fixture::unpack();
    let files = |directory: &str, extension: &str| -> Vec<Vec<u8>> {
        let paths = fs::read_dir(fixture.path(directory))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let in_use = paths.filter(|path| {
            let name = path.file_name().unwrap().to_string_lossy();
            name.starts_with('0') && name.ends_with(extension)
        });
        in_use.map(|path| fs::read(path).unwrap()).collect()
    };
    let mentions = |file: &[u8], word: &str| file.windows(word.len()).any(|bytes| bytes == word.as_bytes());

    let segments = files("data/wal", ".seg");
    let is_packed_with_records = |file: &Vec<u8>| file[SEGMENT_KIND] == 1 && mentions(file, "orders 0 0");
    assert!(segments.iter().any(is_packed_with_records), "no packed segment");

    // The split groups are in a snapshot; the topic `refunds` and the member that waits for slots only in the
    // log.
    let snapshots = files("data/snapshots", ".snap");
    assert!(
        snapshots
            .iter()
            .any(|file| mentions(file, "billing-2") && mentions(file, "analytics-2"))
    );
    assert!(
        !snapshots
            .iter()
            .any(|file| mentions(file, "refunds") || mentions(file, "billing-3"))
    );

    let cursor = |group: &str| &fixture.expected["responses"][format!("groups/{group}")]["partitions"][0];
    assert!(
        !elements(&cursor("billing")["transits"]).is_empty(),
        "no slots in transit"
    );
    for (group, _) in SPLIT_GROUPS {
        assert_eq!(cursor(group)["form"], "divided");
        let holders: BTreeSet<_> = elements(&cursor(group)["shares"])
            .iter()
            .map(|slice| text(&slice["member"]))
            .collect();
        assert!(holders.len() >= 2, "{group} is not split");
    }
    assert!(
        elements(&fixture.expected["records"]["clicks"][0])
            .iter()
            .all(|record| record["key"].is_null())
    );
    let decisions = elements(&fixture.expected["decisions"]);
    assert!(decisions.iter().any(|decision| decision["kind"] == "split"));
}

#[test]
fn everything_is_there_also_after_restarts() {
    let fixture = Fixture::unpack();
    // The splits of groups that are not enabled would begin to merge.
    let serve = || fixture.serve_with(&["elastic.order=key"]);
    let server = serve();
    assert_whole(&server, &fixture.expected);
    // Killed, the broker replays the release's log again; stopped, it writes a snapshot of its own.
    drop(server);
    let server = serve();
    assert_whole(&server, &fixture.expected);
    server.stop();
    assert_whole(&serve(), &fixture.expected);
}

#[test]
fn split_groups_go_on_with_exactly_their_uncommitted_records() {
    assert_splits_go_on(&Fixture::unpack(), SPLIT_GROUPS);
}

/// Checks that each group gets exactly the records of its topic that it had not committed, in order per key.
pub(super) fn assert_splits_go_on(fixture: &Fixture, groups: [(&str, &str); 2]) {
    assert_splits_go_on_at(|| fixture.serve(), fixture, groups);
}

/// Checks the splits on a broker that `start` returns, and their committed offsets on a second one.
pub(super) fn assert_splits_go_on_at<const N: usize>(
    start: impl Fn() -> Server,
    fixture: &Fixture,
    groups: [(&str, &str); N],
) {
    let server = start();
    for (group, topic) in groups {
        server.remove_members(group);
        assert_delivered(
            &fixture.expected,
            group,
            topic,
            consume_all(&server, group, topic),
        );
    }
    drop(server);
    let server = start();
    for (group, topic) in groups {
        let log_end = elements(&fixture.expected["records"][topic][0]).len();
        wait_for_committed_offset(&server, group, topic, log_end as u64);
    }
}

/// Checks that a group got exactly the records of a topic that it had not committed, in order per key.
pub(super) fn assert_delivered(expected: &Value, group: &str, topic: &str, delivered: Vec<Record>) {
    let uncommitted = uncommitted(expected, group, topic);
    let offset = |record: &Value| record["offset"].as_u64().unwrap();
    assert!(
        uncommitted
            .windows(2)
            .any(|pair| offset(pair[1]) > offset(pair[0]) + 1),
        "one offset could describe what {group} committed"
    );
    let uncommitted: Vec<Record> = uncommitted
        .iter()
        .map(|record| {
            (
                record["key"].as_str().map(str::to_owned),
                text(&record["value"]).to_owned(),
            )
        })
        .collect();
    let delivered = by_key(delivered);
    let uncommitted = by_key(uncommitted);
    assert!(
        delivered.keys().eq(uncommitted.keys()),
        "{group} got the keys {:?}",
        delivered.keys()
    );
    for (key, values) in &uncommitted {
        assert_eq!(&delivered[key], values, "{group}, key {key:?}");
    }
}

#[test]
fn idempotent_producers_are_remembered() {
    let fixture = Fixture::unpack();
    let server = fixture.serve();
    let mut connection = server.connect();
    // The producer of `jobs` is in the snapshot, that of `refunds` only in the log.
    for topic in ["jobs", "refunds"] {
        let log = elements(&fixture.expected["records"][topic][0]);
        let last_offset = log.last().unwrap()["offset"].as_i64().unwrap();
        let fetch = FetchRequest {
            replica_id: -1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: vec![fetch::FetchTopic {
                topic: topic.to_owned(),
                partitions: vec![fetch::FetchPartition {
                    fetch_offset: last_offset,
                    partition_max_bytes: 1 << 20,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut fetched = connection.call(12, &fetch).unwrap();
        let batches = fetched
            .responses
            .remove(0)
            .partitions
            .remove(0)
            .records
            .unwrap()
            .into_bytes();
        let (start, _) = BatchIter::new(&batches).last().unwrap().unwrap();
        // A producer sends 0 as the base offset, which is outside the checksum.
        let mut batch = batches[start..].to_vec();
        let base_offset = i64::from_be_bytes(batch[..8].try_into().unwrap());
        batch[..8].fill(0);
        let retry = ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![produce::TopicProduceData {
                name: topic.to_owned(),
                partition_data: vec![produce::PartitionProduceData {
                    index: 0,
                    records: Some(Records::new(vec![batch.into()])),
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = connection.call(9, &retry).unwrap();
        let result = &response.responses[0].partition_responses[0];
        assert_eq!(
            (result.error_code, result.base_offset),
            (0, base_offset),
            "{topic}: {:?}",
            result.error_message
        );
        assert_eq!(
            server.api(&format!("topics/{topic}"))["partitions"][0]["log_end"],
            last_offset + 1
        );
    }
}

/// Checks records, settings, offsets, cursors, members, queues and decisions.
fn assert_whole(server: &Server, expected: &Value) {
    for (group, topic) in SPLIT_GROUPS {
        let lowest = uncommitted(expected, group, topic)[0]["offset"].as_u64().unwrap();
        wait_for_committed_offset(server, group, topic, lowest);
    }
    let mut responses = expected["responses"].clone();
    correct_owner(server, &mut responses["groups/billing"]);
    for (route, released) in responses.as_object().unwrap() {
        let mut current = server.api(route);
        // Some time after a start, the broker adds an empty slice at the end of the log for each member.
        let log_end = current["partitions"][0]["log_end"].clone();
        if let Some(Value::Array(slices)) = current.pointer_mut("/partitions/0/shares") {
            slices.retain(|slice| slice["position"] != log_end);
        }
        assert_contains(&current, released, route);
    }
    // The planner goes on after a start, so the log has the release's decisions and possibly more.
    let log = server.api("decisions?limit=1000");
    let decided = elements(&log["decisions"])
        .iter()
        .filter(|decision| decision["outcome"] == "decided");
    let oldest = decided
        .take(elements(&expected["decisions"]).len())
        .cloned()
        .collect();
    assert_contains(&oldest, &expected["decisions"], "decisions");

    let cluster = server.run("cluster --format json").expect(0).json();
    assert_eq!(cluster["cluster_id"], expected["cluster_id"]);

    let topics = expected["records"].as_object().unwrap();
    let listed = server.run("topic list --format json").expect(0).json();
    assert_eq!(
        elements(&listed).len(),
        topics.len(),
        "a deleted topic is back: {listed}"
    );
    for (topic, partitions) in topics {
        let lines = server
            .run(&format!("consume {topic} --until-end --output json"))
            .expect(0)
            .text();
        let mut records: Vec<Value> = lines
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        records.sort_by_key(|record| record["partition"].as_i64());
        let written = elements(partitions).iter().flat_map(elements).cloned().collect();
        assert_contains(&Value::Array(records), &written, topic);
    }

    for resource in elements(&expected["settings"]) {
        let resource_type = serde_json::from_value(resource["resource_type"].clone()).unwrap();
        let settings = server.settings(resource_type, text(&resource["name"]));
        let settings = Value::from_iter(settings);
        assert_contains(&settings, &resource["values"], text(&resource["name"]));
    }

    let request = OffsetFetchRequest {
        groups: vec![offset_fetch::OffsetFetchRequestGroup {
            group_id: "audit".to_owned(),
            member_epoch: -1,
            topics: None,
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = server.connect().call(9, &request).unwrap();
    // confluent-kafka sends the terminating NUL of the text.
    let commit = &response.groups[0].topics[0].partitions[0];
    assert_eq!(
        (commit.committed_offset, commit.metadata.as_deref()),
        (17, Some("checked to 17\0"))
    );
}

/// Corrects the owner of `orders-1`, which `billing-2` has yet to revoke: the release reported the member that waits for
/// it. Checks both against the current and the target assignment that Kafka's tools are told.
fn correct_owner(server: &Server, billing: &mut Value) {
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec!["billing".to_owned()],
        ..Default::default()
    };
    let members = server
        .connect()
        .call(1, &request)
        .unwrap()
        .groups
        .remove(0)
        .members;
    let member = |client_id: &str| members.iter().find(|one| one.client_id == client_id).unwrap();
    let (owner, target) = (member("billing-2"), member("billing-3"));
    let has_it = [
        &owner.assignment,
        &owner.target_assignment,
        &target.assignment,
        &target.target_assignment,
    ]
    .map(|assignment| {
        assignment
            .topic_partitions
            .iter()
            .any(|topic| topic.partitions.contains(&1))
    });
    assert_eq!(has_it, [true, false, false, true]);
    let reported = &mut billing["partitions"][1]["shares"][0]["member"];
    assert_eq!(*reported, target.member_id);
    *reported = owner.member_id.clone().into();
}

/// Asserts that two documents are equal, except that objects in `current` may have more fields.
pub(super) fn assert_contains(current: &Value, released: &Value, path: &str) {
    match (current, released) {
        (Value::Object(current), Value::Object(released)) => {
            for (name, value) in released {
                let path = format!("{path}.{name}");
                assert_contains(
                    current.get(name).unwrap_or_else(|| panic!("{path} is gone")),
                    value,
                    &path,
                );
            }
        }
        (Value::Array(current), Value::Array(released)) => {
            for (index, (current, released)) in current.iter().zip(released).enumerate() {
                assert_contains(current, released, &format!("{path}[{index}]"));
            }
            assert_eq!(current.len(), released.len(), "length of {path}");
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

/// The key and value of a record.
pub(super) type Record = (Option<String>, String);

pub(super) fn record_of(record: &batch::Record<'_>) -> Record {
    let string = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (record.key.map(string), string(record.value.unwrap()))
}

/// Groups values by key, in order. Records without a key have no order, so they are sorted.
fn by_key(records: Vec<Record>) -> BTreeMap<Option<String>, Vec<String>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, value) in records {
        groups.entry(key).or_default().push(value);
    }
    groups.entry(None).or_default().sort();
    groups
}

/// Returns the records of partition 0 that the members of a group had not committed, in the order of the log. A record
/// that an operator has skipped is left out.
fn uncommitted<'a>(expected: &'a Value, group: &str, topic: &str) -> Vec<&'a Value> {
    let committed: BTreeSet<_> = elements(&expected["committed"][group]).iter().map(text).collect();
    let log = elements(&expected["records"][topic][0]).iter();
    log.filter(|record| !committed.contains(text(&record["value"])))
        .filter(|record| record["offset"] != expected["skipped"][group])
        .collect()
}

/// Waits until a split group has this committed offset. Right after a start it may be lower, but never
/// higher.
fn wait_for_committed_offset(server: &Server, group: &str, topic: &str, offset: u64) {
    let wait = Wait::begin(format!("{group} to have committed {offset}"));
    loop {
        let committed = offsets_of(server, group, topic)["committed"].as_u64().unwrap();
        if committed == offset {
            return;
        }
        assert!(
            committed < offset,
            "{group} has committed {committed}, not {offset}"
        );
        wait.check();
        sleep(Duration::from_millis(10));
    }
}

/// Returns a group's offsets in partition 0 of a topic.
fn offsets_of(server: &Server, group: &str, topic: &str) -> Value {
    let offsets = server.api(&format!("groups/{group}/offsets"));
    let mut places = elements(&offsets["places"]).iter();
    places.find(|place| place["topic"] == topic).unwrap().clone()
}

/// Returns a group's lag in partition 0 of a topic.
pub(super) fn lag(server: &Server, group: &str, topic: &str) -> u64 {
    offsets_of(server, group, topic)["lag"].as_u64().unwrap()
}

/// Has a new member read and commit partition 0 until the group has no lag there. Returns what it was given.
fn consume_all(server: &Server, group: &str, topic: &str) -> Vec<Record> {
    let mut member = Member::connect(&server.kafka, group, topic, "successor").unwrap();
    let wait = Wait::begin(format!("{group} to have no lag"));
    let mut delivered = Vec::new();
    while lag(server, group, topic) > 0 {
        wait.check();
        let must_revoke = member.beat().unwrap() == Told::GiveUp;
        let fetched = member.read(1 << 20, Duration::from_millis(20), |offset, record| {
            Some((offset, record_of(record)))
        });
        for (offset, record) in fetched.unwrap() {
            delivered.push(record);
            member.done(offset);
        }
        member.commit().unwrap();
        if must_revoke && member.is_committed() {
            member.give_up();
        }
    }
    member.leave().unwrap();
    delivered
}
