//! Lists exit codes by provoking each.

use std::io::Write;
use std::net::TcpListener;
use std::process::Stdio;

use anabranch_testkit::Wait;

use super::Entries;
use crate::released::fixture::{Fixture, Server};
use crate::support::{Process, finish, program};

/// Situations, and a command line that meets each on the fixture.
const CASES: &[(&str, &str)] = &[
    ("success", "topic list"),
    ("healthy broker", "health"),
    ("topic exists", "topic create orders"),
    ("group has members", "group delete analytics"),
    ("unknown command", "frobnicate"),
    ("unknown flag", "topic list --frobnicate"),
    ("invalid setting", "config list --set num.partitions=many"),
    ("unknown topic", "topic describe missing"),
    ("unknown partition", "consume orders --partition 9 --until-end"),
    ("unknown group", "group describe missing"),
    ("unknown setting", "config explain missing"),
];

pub(super) fn observe(fixture: &Fixture, server: &Server, entries: &mut Entries) {
    let mut add = |situation: &str, code: Option<i32>| {
        entries.extend(code.map(|code| format!("exit {situation} = {code}")));
    };
    for (situation, line) in CASES {
        add(situation, Some(server.run(line).code));
    }

    // A port of this test on which nothing is served.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let silent = server.run(&format!("topic list --bootstrap {address} --timeout 200ms"));
    add("broker does not respond", Some(silent.code));
    std::thread::spawn(move || listener.incoming().take(100).for_each(drop));
    add(
        "HTTP listener does not respond",
        Some(server.run(&format!("health --admin http://{address}")).code),
    );

    let mut second = program();
    second
        .args(["serve", "--listen", "127.0.0.1:0", "--http", "none", "--data"])
        .arg(fixture.path("data"));
    add("data directory in use", Some(finish(&mut second, b"").code));

    add("SIGINT during produce", interrupt_produce(server, "-INT"));
    add("SIGTERM during produce", interrupt_produce(server, "-TERM"));
}

/// Signals a `produce` that has sent a record and waits for more input. Returns `None` if the signal kills
/// it.
fn interrupt_produce(server: &Server, signal: &str) -> Option<i32> {
    let log_end = || server.api("topics/refunds")["partitions"][0]["log_end"].clone();
    let before = log_end();
    let mut command = server.program();
    command
        .args(["produce", "refunds"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut producer = Process::start(&mut command);
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"one\n").unwrap();
    Wait::begin("the record to arrive").until(|| log_end() != before);
    producer.signal(signal);
    producer.end().0.code()
}
