//! A stored directory with what data format 3 adds; `tests/released/make_format_3.py` says what is in it.

use std::fs;

use anabranch_testkit::Wait;
use anabranch_wire::msg::{DescribeClientQuotasRequest, DescribeTransactionsRequest, EndTxnRequest};
use serde_json::Value;

use super::compaction::offsets;
use super::fixture::{Fixture, Server, elements, text};
use super::stored_data::assert_contains;
use crate::support::{finish, program};

/// The endings of the names: what is in a snapshot, and what is only in the log.
const AGES: [&str; 2] = ["old", "new"];

fn unpack() -> Fixture {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/format-3.tar.gz");
    Fixture::of(&fs::read(archive).unwrap())
}

/// Returns the settings with which the directory is served, `"open"` or `"secured"`.
fn settings<'a>(fixture: &'a Fixture, how: &str) -> Vec<&'a str> {
    elements(&fixture.expected["settings"][how])
        .iter()
        .map(text)
        .collect()
}

fn serve(fixture: &Fixture, more: &[&str]) -> Server {
    let mut settings = settings(fixture, "open");
    settings.extend(more.iter().copied());
    fixture.serve_with(&settings)
}

fn consume(server: &Server, arguments: &str) -> Vec<String> {
    let run = server.run(&format!("consume {arguments} --until-end")).expect(0);
    run.text().lines().map(str::to_owned).collect()
}

#[test]
fn the_directory_has_clean_files_and_verifies() {
    let fixture = unpack();
    assert!(fs::read_dir(fixture.path("data/clean")).unwrap().count() >= 2);
    finish(program().arg("verify").arg(fixture.path("data")), b"").expect(0);
}

#[test]
fn compacted_topics_have_their_records_and_are_compacted_further() {
    let fixture = unpack();
    // The second start reads all from a snapshot.
    for _ in 0..2 {
        let server = serve(&fixture, &[]);
        for topic in AGES.map(|age| format!("prices-{age}")) {
            let lines = consume(&server, &format!("{topic} --output json"));
            let records = lines
                .iter()
                .map(|line| serde_json::from_str::<Value>(line).unwrap());
            assert_contains(&records.collect(), &fixture.expected["records"][&topic], &topic);
            assert_eq!(offsets(&server, &topic), [93, 95, 97, 98, 99, 100, 101, 102, 103]);
        }
        server.stop();
    }
    let server = serve(
        &fixture,
        &[
            "log.cleaner.min.cleanable.ratio=0",
            "log.cleaner.max.compaction.lag.ms=1",
        ],
    );
    for topic in AGES.map(|age| format!("prices-{age}")) {
        Wait::begin("the compaction").until(|| offsets(&server, &topic).len() == 7);
        // 100 is the tombstone.
        assert_eq!(offsets(&server, &topic), [93, 95, 97, 100, 101, 102, 103]);
    }
}

#[test]
fn transactions_keep_their_outcomes_and_open_ones_can_commit() {
    let fixture = unpack();
    let assert_state = |server: &Server, age: &str, values: &[&str], committed: i64| {
        assert_eq!(consume(server, &format!("payments-{age}")), values);
        let group = server.api(&format!("groups/reader-{age}/offsets"));
        assert_eq!(group["places"][0]["committed"], committed, "{group}");
    };
    let server = serve(&fixture, &[]);
    for age in AGES {
        assert_state(&server, age, &["committed"], 1);
        assert_eq!(
            consume(&server, &format!("payments-{age} --isolation read_uncommitted")),
            ["committed", "aborted", "open"]
        );
        let mut connection = server.connect();
        let describe = DescribeTransactionsRequest {
            transactional_ids: vec![format!("payer-{age}")],
        };
        let open = connection
            .call(0, &describe)
            .unwrap()
            .transaction_states
            .remove(0);
        assert_eq!(open.transaction_state, "Ongoing");
        let commit = EndTxnRequest {
            transactional_id: open.transactional_id,
            producer_id: open.producer_id,
            producer_epoch: open.producer_epoch,
            committed: true,
        };
        assert_eq!(connection.call(3, &commit).unwrap().error_code, 0);
    }
    server.stop();
    let server = serve(&fixture, &[]);
    for age in AGES {
        assert_state(&server, age, &["committed", "open"], 3);
    }
}

#[test]
fn users_log_in_and_see_their_topics() {
    let fixture = unpack();
    let listener = ["--listen", "SASL_PLAINTEXT://127.0.0.1:0"];
    let server = fixture.serve_with_flags(&settings(&fixture, "secured"), &listener);
    let list = |name: &str, password: &str, timeout: &str| {
        let address = text(&server.started["kafka"][1]["address"]);
        server.run(&format!(
            "topic list --format json -b {address} --timeout {timeout} -X security.protocol=SASL_PLAINTEXT \
             -X sasl.mechanism=PLAIN -X sasl.username={name} -X sasl.password={password}"
        ))
    };
    for age in AGES {
        let name = format!("user-{age}");
        let user = &fixture.expected["users"][&name];
        let topics = list(&name, text(&user["password"]), "60s").expect(0).json();
        assert_contains(&topics, &user["topics"], &name);
    }
    assert_ne!(list("user-old", "wrong", "2s").code, 0);
}

#[test]
fn the_directory_remembers_that_acls_are_on() {
    let fixture = unpack();
    let launcher = crate::support::launcher(&fixture.path("data")).set("wal.segment.bytes", "1MiB");
    assert!(format!("{:#}", launcher.start().err().unwrap()).contains("has ACLs on"));
}

#[test]
fn quotas_are_kept() {
    let fixture = unpack();
    let server = serve(&fixture, &[]);
    let described = server.connect().call(1, &DescribeClientQuotasRequest::default());
    let entries = described.unwrap().entries.unwrap();
    let rates = entries
        .iter()
        .map(|one| (one.entity[0].entity_name.as_deref(), one.values[0].value));
    assert_eq!(
        Vec::from_iter(rates),
        [(Some("user-new"), 2_000.0), (Some("user-old"), 1_000.0)]
    );
}
