//! `produce --transactional-id`, `consume --isolation` and `txn`.

use std::io::Write;
use std::process::Stdio;

use anabranch_testkit::Wait;

use crate::support::{Broker, Process, program};

fn read(broker: &Broker, topic: &str, isolation: &str) -> String {
    let run = broker.run(&["consume", topic, "-e", "--isolation", isolation]);
    run.expect(0).text()
}

#[test]
fn input_with_a_bad_line_commits_nothing() {
    let broker = Broker::start();
    let (topic, id) = (broker.name("atomic"), broker.name("import"));
    broker.run(&["topic", "create", &topic]).expect(0);
    let produce = ["produce", &topic, "--transactional-id", &id, "--input", "json"];
    let failed = broker
        .run_with(&produce, b"{\"value\":\"a\"}\nnot json\n")
        .expect(1);
    assert!(failed.err.contains("no record was committed"), "{}", failed.err);
    broker.run_with(&produce, b"{\"value\":\"b\"}\n").expect(0);
    assert_eq!(read(&broker, &topic, "read_committed"), "b\n");
    assert_eq!(read(&broker, &topic, "read_uncommitted"), "a\nb\n");
    broker
        .run(&["produce", &topic, "--transactional-id", &id, "--acks", "1"])
        .expect(2);
}

#[test]
fn an_open_transaction_is_listed_and_can_be_aborted() {
    let broker = Broker::start();
    let (topic, id) = (broker.name("open"), broker.name("tx\u{1b}[2J"));
    broker.run(&["topic", "create", &topic]).expect(0);
    let mut command = program();
    command.args([
        "produce",
        &topic,
        "--transactional-id",
        &id,
        "-b",
        &broker.address,
    ]);
    let mut producer = Process::start(command.stdin(Stdio::piped()).stderr(Stdio::piped()));
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"a\n").unwrap();
    Wait::begin("the record to arrive").until(|| !read(&broker, &topic, "read_uncommitted").is_empty());
    assert_eq!(read(&broker, &topic, "read_committed"), "");
    let listed = broker.run(&["txn", "list"]).expect(0).text();
    assert!(
        listed.contains("Ongoing") && !listed.contains('\u{1b}'),
        "{listed}"
    );
    let described = broker
        .run(&["txn", "describe", &id, "--format", "json"])
        .expect(0)
        .json();
    assert_eq!(described["topics"][&topic], serde_json::json!([0]));

    broker.run(&["txn", "abort", &id]).expect(0);
    broker.run(&["txn", "abort", &id]).expect(1);
    broker.run(&["txn", "describe", "unknown"]).expect(3);
    drop(input);
    assert_eq!(producer.end().0.code(), Some(1), "the producer is fenced");
    assert_eq!(read(&broker, &topic, "read_committed"), "");
}
