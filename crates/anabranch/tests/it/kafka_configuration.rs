//! Starting from Kafka's `server.properties`, and beside Kafka's data.

use std::fs;
use std::path::Path;

use anabranch_testkit::{Port, Process};
use tempfile::TempDir;

use crate::support::{finish, program, run};

/// Returns the paths of everything under `directory`.
fn tree(directory: &Path) -> Vec<String> {
    let mut paths = Vec::new();
    for path in fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        paths.push(path.display().to_string());
        if path.is_dir() {
            paths.extend(tree(&path));
        }
    }
    paths.sort();
    paths
}

#[test]
fn a_broker_serves_from_a_file_that_was_saved_on_windows() {
    let directory = TempDir::new().unwrap();
    let port = Port::reserve().unwrap();
    let address = port.address();
    let text = format!(
        "\u{feff}process.roles=broker,controller\r\nlisteners=PLAINTEXT://{address},\\\r\n  CONTROLLER://127.0.0.1:9093\r\n\
         advertised.listeners=PLAINTEXT://{address},CONTROLLER://localhost:9093\r\nlog.dirs=~/logs \r\nnum.partitions=3\r\n"
    );
    let file = directory.path().join("server.properties");
    fs::write(
        &file,
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<u8>>(),
    )
    .unwrap();
    let mut command = program();
    command.args(["serve", "--http", "none", "--config"]).arg(&file);
    command.env("HOME", directory.path());
    let mut broker = Process::spawn_logged("the broker", &mut command, None).unwrap();
    broker.wait_for_line("is ready").unwrap();
    broker
        .wait_for_line("server.properties:1:1: process.roles has no effect here")
        .unwrap();
    assert!(directory.path().join("logs/META").exists());
    run(&["topic", "create", "orders", "-b", address]).expect(0);

    let list = run(&["config", "list", "--changed", "--config", file.to_str().unwrap()]).expect(0);
    assert!(list.text().contains("server.properties:6:1"), "{}", list.text());
    assert!(
        list.err.contains("process.roles has no effect here"),
        "{}",
        list.err
    );
}

#[test]
fn no_command_writes_in_or_around_kafkas_data() {
    let directory = TempDir::new().unwrap();
    let logs = directory.path().join("volume/logs");
    fs::create_dir_all(logs.join("orders-0")).unwrap();
    fs::write(logs.join("meta.properties"), "node.id=1\n").unwrap();
    let before = tree(directory.path());
    for data in [
        logs.clone(),
        logs.join("new/deeper"),
        directory.path().join("volume"),
    ] {
        for name in ["serve", "doctor"] {
            let mut command = program();
            command.args([name, "--listen", "127.0.0.1:0", "--http", "none"]);
            let err = finish(command.env("KAFKA_LOG_DIRS", &data), b"").expect(2).err;
            assert!(
                err.contains(&format!("{} holds Apache Kafka's data", logs.display())),
                "{err}"
            );
        }
    }
    assert_eq!(tree(directory.path()), before);

    let beside = format!("data={}/volume/anabranch", directory.path().display());
    run(&["config", "list", "--set", &beside]).expect(0);
}
