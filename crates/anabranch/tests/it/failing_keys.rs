//! What `group explain`, `top`, the HTTP API and the metrics say of keys whose records fail.

use std::path::Path;
use std::process::Command;
use std::thread::scope;

use serde_json::{Value, json};

use crate::incident::{BACKLOG, Incident, cli, has};
use crate::support::{Run, finish};

/// The value and the offset of the record that [`Incident::stall_at`] adds.
const BAD: usize = BACKLOG + 1;

/// The first record of the key `k7` that fails, and the records of that key from there on.
const FAILS_AT: usize = 207;
const WAITING: usize = 18;

impl Incident {
    /// Lets the members go back to a record of `k7`, until they have processed all other keys.
    fn with_failing_key(at_node: bool) -> Self {
        let mut incident = Self::start(at_node);
        incident.run("group enable g").expect(0);
        incident.fails = |value| value == FAILS_AT;
        incident.seeks_back = true;
        incident.work_until(
            "the other keys",
            |_| true,
            |incident| {
                incident.processed.len() == 1 + BACKLOG - WAITING
                    && incident.metric("anabranch_group_new_records") == Some(0.0)
                    && incident.health()["failing_keys"][0]["state"] == "retried"
            },
        );
        incident
    }

    /// Runs a command, while the members work.
    fn text_of(&mut self, arguments: &str) -> String {
        let line = format!("anabranch {arguments} -b {}", self.broker);
        self.paste(&line).expect(0).text()
    }

    /// Adds a record at which its member hangs, and a hundred good ones. Returns the health once that is a stall.
    fn stall_at(&mut self, key: &str) -> Value {
        self.fails = |value| value == BAD;
        cli(&self.kafka, "produce jobs --input kv", &format!("{key}:{BAD}\n")).expect(0);
        self.produce(BAD + 1..BAD + 101);
        self.work_until(
            "the stall",
            |_| true,
            |incident| incident.health()["stalls"][0]["offset"] == BAD,
        );
        self.health()
    }

    /// Runs a line in a shell, while the members follow their assignments.
    fn paste(&mut self, line: &str) -> Run {
        let mut shell = Command::new("/bin/sh");
        let programs = Path::new(env!("CARGO_BIN_EXE_anabranch")).parent().unwrap();
        shell.args(["-c", line]).env("PATH", programs);
        scope(|scope| {
            let command = scope.spawn(|| finish(&mut shell, b""));
            self.work_until(line, |_| true, |_| command.is_finished());
            command.join().unwrap()
        })
    }
}

/// Returns the first command in backticks that begins with these words.
fn printed<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.split('`').find(|piece| piece.starts_with(start))
}

fn a_stall_names_its_key_and_the_command_frees_the_others(at_node: bool, key: &str, name: &str) {
    let mut incident = Incident::start(at_node);
    incident.run("group enable g").expect(0);
    let health = incident.stall_at(key);
    assert_eq!(health["stalls"][0]["key"]["text"], key);
    let sentence = format!("The record at offset {BAD} has key {name}.");
    let explained = incident.run("group explain g").expect(0).text();
    has(&explained, &sentence);
    let command = printed(&explained, "anabranch group suspend g --key").expect(&explained);
    incident.paste(command).expect(0);
    incident.work_until(
        "the other keys",
        |_| true,
        |incident| incident.processed.len() == BAD + 100,
    );
    has(
        &incident.run("group explain g").expect(0).text(),
        &format!("Suspended: key {name}, with 1 record."),
    );
}

#[test]
fn a_stall_names_a_key_with_shell_characters_on_the_own_log() {
    a_stall_names_its_key_and_the_command_frees_the_others(
        false,
        "-a 'b' $(exit 9);*",
        "\"-a 'b' $(exit 9);*\"",
    );
}

#[test]
fn a_stall_names_a_key_with_control_characters_at_a_node() {
    a_stall_names_its_key_and_the_command_frees_the_others(true, "\u{1b}[2J", "0x1b5b324a");
}

#[test]
fn a_stall_of_a_group_that_is_not_enabled_names_its_key_and_offers_no_suspension_of_it() {
    let mut incident = Incident::start(false);
    let health = incident.stall_at("acme");
    assert_eq!(health["stalls"][0]["may_suspend_key"], Value::Null);
    let explained = incident.run("group explain g").expect(0).text();
    has(&explained, "has key \"acme\".");
    assert!(!explained.contains("--key"), "{explained}");
}

fn a_failing_key_is_listed_and_is_no_stall(at_node: bool) {
    let mut incident = Incident::with_failing_key(at_node);
    incident.expect_no_stall();
    let health = incident.health();
    let failing = &health["failing_keys"][0];
    assert_eq!(health["failing_keys"].as_array().unwrap().len(), 1, "{health}");
    assert_eq!(failing["key"]["text"], "k7");
    assert_eq!(failing["offset"], FAILS_AT);
    assert_eq!(failing["records"], WAITING);
    assert!(failing["failing_ms"].as_u64() > Some(8_000), "{failing}");
    assert_eq!(health["unread"], WAITING);
    assert_eq!(health["apart"]["keys"], json!([]));
    let group = incident.get("groups/g");
    let mut members = group["members"].as_array().unwrap().iter();
    let retrying = members.find(|member| member["member"] == failing["member"]);
    assert_eq!(retrying.unwrap()["state"], "retrying", "{group}");
    assert_eq!(group["partitions"][0]["failing_records"], WAITING);
    let row = &incident.get("overview")["groups"][0];
    assert_eq!(row["failing_records"], WAITING, "{row}");
    assert_eq!(row["stalled_ms"], Value::Null, "{row}");

    assert_eq!(incident.metric("anabranch_group_failing_keys"), Some(1.0));
    assert!(incident.metric("anabranch_group_failing_key_seconds") > Some(8.0));
    assert_eq!(incident.metric("anabranch_group_suspended_records"), None);
    assert!(incident.metric("anabranch_group_desired_members") >= Some(2.0));
    assert!(!incident.request("metrics", None).1.contains("k7"));

    let listed = format!("key \"k7\" at offset {FAILS_AT} of jobs-0, with {WAITING} records waiting.");
    let explained = incident.text_of("group explain g");
    has(
        &explained,
        &format!("its lag is 0 records of quiet keys, and {WAITING} of failing keys."),
    );
    has(&explained, &listed);
    assert!(
        !explained.contains("stalled") && !explained.contains("Loud"),
        "{explained}"
    );
    let top = format!("anabranch top --once --admin http://{}", incident.http);
    let screen = incident.paste(&top).expect(0).text();
    has(&Vec::from_iter(screen.split_whitespace()).join(" "), &listed);

    incident.fails = |_| false;
    incident.work_until(
        "the recovery",
        |_| true,
        |incident| incident.processed.len() == 1 + BACKLOG && incident.health()["failing_keys"].is_null(),
    );
    assert!(
        incident
            .processed
            .iter()
            .filter(|value| *value % 100 == 7)
            .is_sorted()
    );
    assert_eq!(incident.metric("anabranch_group_failing_keys"), None);
}

#[test]
fn a_failing_key_is_listed_and_is_no_stall_on_the_own_log() {
    a_failing_key_is_listed_and_is_no_stall(false);
}

#[test]
fn a_failing_key_is_listed_and_is_no_stall_at_a_node() {
    a_failing_key_is_listed_and_is_no_stall(true);
}

#[test]
fn the_printed_command_skips_the_record_of_a_failing_key() {
    let mut incident = Incident::with_failing_key(false);
    let explained = incident.text_of("group explain g");
    let command = printed(&explained, "anabranch group skip").expect(&explained);
    incident.paste(command).expect(0);
    incident.work_until(
        "the rest of the key",
        |_| true,
        |incident| incident.processed.len() == BACKLOG && incident.health()["failing_keys"].is_null(),
    );
}

#[test]
fn the_printed_command_suspends_a_failing_key() {
    let mut incident = Incident::with_failing_key(false);
    let explained = incident.text_of("group explain g");
    let command = printed(&explained, "anabranch group suspend g --key k7").expect(&explained);
    incident.paste(command).expect(0);
    incident.work_until(
        "the end of the retries",
        |_| true,
        |incident| incident.metric("anabranch_group_failing_keys").is_none(),
    );
    has(
        &incident.text_of("group explain g"),
        &format!("its lag is 0 records of quiet keys, and {WAITING} suspended."),
    );
}
