//! Compacted topics in a directory of an older format: the upgrade removes no record until the operator says so.

use anabranch_testkit::Wait;
use serde_json::Value;

use super::fixture::{Fixture, Server, elements};

/// Makes every topic of the release's directory a compacted one that is due at once.
const EAGER: [&str; 4] = [
    "log.cleanup.policy=compact",
    "log.roll.ms=1",
    "log.cleaner.min.cleanable.ratio=0",
    "log.cleaner.backoff.ms=10",
];

/// Returns the offsets of the records in partition 0 of a topic.
pub(super) fn offsets(server: &Server, topic: &str) -> Vec<i64> {
    let run = server.run(&format!(
        "consume {topic} -p 0 --from start --until-end --output json"
    ));
    let offset = |line: &str| {
        serde_json::from_str::<Value>(line).unwrap()["offset"]
            .as_i64()
            .unwrap()
    };
    run.expect(0).text().lines().map(offset).collect()
}

#[test]
fn topics_of_the_release_are_held_until_a_start_enables_the_cleaner() {
    let fixture = Fixture::unpack();
    let server = fixture.serve_with(&EAGER);
    let orders = offsets(&server, "orders");
    server.run("topic create later").expect(0);
    let mut produce = server.program();
    crate::support::finish(
        produce.args(["produce", "later", "-p", "0", "--input", "kv"]),
        b"a:1\na:2\n",
    )
    .expect(0);
    Wait::begin("the compaction").until(|| offsets(&server, "later") == [1]);
    assert_eq!(offsets(&server, "refunds").len(), 40);
    let is_held = |server: &Server| {
        server
            .get("/metrics")
            .unwrap()
            .contains("anabranch_compaction_held{topic=\"refunds\"} 1")
    };
    assert!(is_held(&server));
    server.stop();

    let server = fixture.serve_with(&[&EAGER[..], &["log.cleaner.enable=true"]].concat());
    assert!(!is_held(&server));
    Wait::begin("the compaction").until(|| offsets(&server, "refunds") == Vec::from_iter(33..40));

    // A group has this partition split, and still gets all that it has not committed.
    Wait::begin("the compaction").until(|| offsets(&server, "orders").len() < orders.len());
    let billing = server.api("groups/billing");
    let split = elements(&billing["partitions"])
        .iter()
        .find(|cursor| cursor["partition"] == 0)
        .unwrap();
    let committed = split["committed"].as_i64().unwrap();
    assert!(
        offsets(&server, "orders").ends_with(&orders[committed as usize..]),
        "{split}"
    );
}
