//! What `group explain`, `top`, the HTTP API and the metrics say of keys whose records fail.

use std::path::Path;
use std::process::Command;
use std::thread::scope;

use serde_json::Value;

use crate::incident::{BACKLOG, Incident, cli, has};
use crate::support::{Run, finish};

/// The value and the offset of the record that [`Incident::stall_at`] adds.
const BAD: usize = BACKLOG + 1;

impl Incident {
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
