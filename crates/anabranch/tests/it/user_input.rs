//! Files, times and ids as users have them, from the command line to the broker and back.

use std::fs;

use anabranch_testkit::Process;
use serde_json::json;
use tempfile::TempDir;

use crate::support::{Broker, finish, launcher, program, run};

#[test]
fn a_file_is_checked_before_anything_is_sent() {
    let (broker, directory) = (Broker::start(), TempDir::new().unwrap());
    let topic = broker.name("files");
    broker.run(&["topic", "create", &topic, "-p", "1"]).expect(0);
    let file = directory.path().join("orders.csv");
    let produce = ["produce", &topic, "--input", "csv", "--key-column", "customer"];
    let good = "\u{feff}Customer;Amount\r\nalice;1,50\r\n\r\n";
    fs::write(&file, format!("{good}carol;2;3\r\n")).unwrap();
    let failed = broker
        .run(&[&produce[..], &[file.to_str().unwrap()]].concat())
        .expect(1);
    assert!(
        failed.err.contains("line 4: it has 3 columns") && failed.err.contains("nothing was sent"),
        "{}",
        failed.err
    );

    // A file as standard input is read twice too.
    fs::write(&file, good).unwrap();
    let mut command = program();
    command.args(produce).args(["-b", &broker.address]);
    let sent = command.stdin(fs::File::open(&file).unwrap()).output().unwrap();
    let said = String::from_utf8_lossy(&sent.stderr);
    assert!(
        sent.status.success() && said.contains("delimiter ';', header in line 1"),
        "{said}"
    );
    let read = broker
        .run(&["consume", &topic, "--from-beginning", "-e", "-f", "kv"])
        .expect(0);
    assert_eq!(
        read.text(),
        "alice:{\"Customer\":\"alice\",\"Amount\":\"1,50\"}\n"
    );
}

#[test]
fn a_time_is_printed_as_it_was_understood() {
    let broker = Broker::start();
    let (topic, group) = (broker.name("times"), broker.name("g"));
    broker
        .run(&["topic", "create", &topic, "-p", "1", "-c", "retention.ms=-1"])
        .expect(0);
    let records =
        br#"{"value":"a","timestamp":0,"partition":7} {"value":"b","timestamp":"2026-01-31T12:00Z"}"#;
    let sent = broker
        .run_with(&["produce", &topic, "--input", "json"], records)
        .expect(0);
    assert!(
        sent.err.contains("timestamp 0 is sent as 1") && sent.err.contains("--keep-partition"),
        "{}",
        sent.err
    );
    assert_eq!(
        broker.run(&["consume", &topic, "-e", "-f", "%T "]).text(),
        "1 1769860800000 "
    );

    let understood = "time: 2026-01-31T12:00:00.000Z (UTC";
    for time in ["@1769860800", "2026-01-31T12:00"] {
        let mut command = program();
        command.args(["consume", &topic, "-e", "--from", time, "-b", &broker.address]);
        let read = finish(command.env("TZ", "Europe/Berlin"), b"").expect(0);
        assert!(
            read.text() == "b\n" && read.err.contains(understood),
            "{}",
            read.err
        );
    }
    let reset = |time| {
        broker.run(&[
            "group",
            "reset",
            &group,
            "--topic",
            &topic,
            "--execute",
            "--to-datetime",
            time,
        ])
    };
    assert!(reset("1769860800").expect(0).err.contains(understood));
    reset("1769860800000000").expect(2);
    reset("2026").expect(2);
    let listed = broker
        .run(&["group", "list", &group, "--format", "json"])
        .expect(0)
        .json();
    assert_eq!((&listed[0]["members"], &listed[0]["lag"]), (&json!(0), &json!(1)));
    let listed = broker
        .run(&["topic", "list", &topic, "--format", "json"])
        .expect(0)
        .json();
    assert!(listed[0]["bytes"].as_i64() > Some(0), "{listed}");
}

#[test]
fn configs_take_units_and_many_topics_get_a_short_error() {
    let broker = Broker::start();
    let topic = broker.name("units");
    broker
        .run(&["topic", "create", &topic, "-c", "retention.ms=7d"])
        .expect(0);
    broker
        .run(&["topic", "alter", &topic, "--set", "retention.bytes=10GB"])
        .expect(0);
    broker
        .run(&["topic", "alter", &topic, "--set", "retention.ms=1M"])
        .expect(1);
    let text = broker.run(&["topic", "describe", &topic]).expect(0).text();
    assert!(
        text.contains("retention.ms=604800000\n") && text.contains("retention.bytes=10000000000\n"),
        "{text}"
    );

    let names: Vec<String> = (0..10_001).map(|i| format!("t{i}")).collect();
    for verb in ["create", "delete", "describe"] {
        let arguments: Vec<&str> = ["topic", verb]
            .into_iter()
            .chain(names.iter().map(String::as_str))
            .collect();
        let failed = broker.run(&arguments).expect(2);
        assert!(
            failed
                .err
                .contains("10,001 topics are named, and one request takes at most 10,000"),
            "{}",
            failed.err
        );
    }
}

#[test]
fn configuration_files_are_read_as_they_were_saved_or_rejected_with_the_cause() {
    let directory = TempDir::new().unwrap();
    let list = |bytes: &[u8]| {
        let file = directory.path().join("broker.toml");
        fs::write(&file, bytes).unwrap();
        let mut command = program();
        command
            .args(["config", "list", "--changed", "--config"])
            .arg(file);
        finish(command.env("HOME", "/nowhere/ann"), b"")
    };
    for (text, why) in [
        ("num.partitions\u{a0}= 6", "no-break"),
        ("```toml\n", "code fence"),
    ] {
        let said = list(text.as_bytes()).expect(2).err;
        assert!(said.contains(why), "{said}");
    }
    let said = list(b"# Gr\xf6\xdfe\nnum.partitions = 6\n").expect(2).err;
    assert!(said.contains("save it as UTF-8"), "{said}");
    let utf16: Vec<u8> = "\u{feff}num.partitions = 6\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (bytes, shown) in [
        (&utf16[..], " 6 "),
        (b"data = \"~/kafka\"", " /nowhere/ann/kafka "),
        (b"\"log.retention.bytes\" = \"10GB\"", " 10000000000 "),
    ] {
        let text = list(bytes).expect(0).text();
        assert!(text.contains(shown), "{text}");
    }
    assert!(
        list(b"\"log.dirs\" = \"/a,/b\"")
            .expect(2)
            .err
            .contains("names 2 directories")
    );
}

/// Begins with a dash, sets the terminal's title, and forges a line.
const HOSTILE: &str = "-x\x1b]0;title\x07\u{9b}2J\nforged";

#[track_caller]
fn assert_is_text(text: &str) {
    let is_obeyed = text.contains(|c: char| c.is_control() && c != '\n');
    assert!(!is_obeyed && !text.contains("\nforged"), "{text:?}");
}

#[test]
fn ids_stay_text_in_the_terminal_and_in_the_log() {
    let data = TempDir::new().unwrap();
    let launcher = launcher(data.path()).args(["--set", "log.level=debug"]);
    let mut broker = launcher.start().unwrap();
    let started = broker.wait_for_line(anabranch_testkit::READY).unwrap();
    let started: serde_json::Value = serde_json::from_str(&started).unwrap();
    let address = started["kafka"][0]["address"].as_str().unwrap();
    let admin = format!("http://{}", started["http"].as_str().unwrap());
    run(&["topic", "create", "t", "-b", address]).expect(0);
    finish(program().args(["produce", "t", "-b", address]), b"one\n").expect(0);
    let (group, client_id) = (format!("--group={HOSTILE}"), format!("client.id={HOSTILE}"));
    let mut consume = program();
    consume.args(["consume", "t", &group, "-X", &client_id, "-b", address]);
    let mut member = Process::spawn_logged("the member", &mut consume, None).unwrap();
    member.wait_for_line("one").unwrap();

    let of_group = |words: &str, code| {
        let mut command = program();
        command
            .args(["group", "-b", address, "--admin", &admin])
            .args(words.split(' '));
        let done = finish(command.args(["--", HOSTILE]), b"").expect(code);
        done.text() + &done.err
    };
    for (words, code) in [
        ("describe", 0),
        ("describe --members", 0),
        ("describe --format json", 0),
        ("pause", 0),
        ("explain", 0),
        ("resume", 0),
        ("delete", 1),
    ] {
        let text = of_group(words, code);
        assert!(text.contains("\\nforged"), "{words}: {text}");
        assert_is_text(&text);
    }
    assert_is_text(&run(&["group", "list", "-b", address]).expect(0).text());
    assert_is_text(&run(&["decisions", "--admin", &admin]).expect(0).text());
    assert_is_text(&run(&["top", "--once", "--admin", &admin]).expect(0).text());

    broker.wait_for_line("\\nforged").unwrap();
    assert_is_text(&broker.output().unwrap());
}
