//! Runs the procedures of the manual for backups and missing files, with the commands that stand there.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Process, Run, finish, program, run, run_with, serve};

const OPERATIONS: &str = concat!(
    include_str!("../../../../docs/standalone/backup.md"),
    include_str!("../../../../docs/standalone/disk-problems.md")
);

/// A broker with small segments.
struct Broker {
    process: Process,
    kafka: String,
}

impl Broker {
    fn start(data: &Path) -> Broker {
        let (process, started) = serve(data, &["--set", "wal.segment.bytes=1MiB"]);
        let kafka = started["kafka"][0]["address"].as_str().unwrap().to_owned();
        Broker { process, kafka }
    }

    fn with_topic(data: &Path) -> Broker {
        let broker = Broker::start(data);
        run(&["topic", "create", "orders", "-p", "3", "-b", &broker.kafka]).expect(0);
        broker
    }

    /// Sends records of 1,000 bytes without keys.
    fn produce(&self, partition: &str, count: usize) {
        let lines: String = (0..count).map(|n| format!("{partition}{n:0>999}\n")).collect();
        let small = "batch.size=100000";
        let arguments = [
            "produce",
            "orders",
            "-p",
            partition,
            "-X",
            small,
            "-b",
            &self.kafka,
        ];
        run_with(&arguments, lines.as_bytes()).expect(0);
    }

    /// Returns all records as JSON, by partition and offset.
    fn records(&self) -> Vec<Value> {
        let read = run(&[
            "consume",
            "orders",
            "--from",
            "start",
            "-e",
            "--output",
            "json",
            "-b",
            &self.kafka,
        ]);
        let text = read.expect(0).text();
        let mut records: Vec<Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        records.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
        records
    }

    fn stop(self, signal: &str) {
        self.process.signal(signal);
        self.process.end();
    }
}

/// Runs the documented line that starts with `start`, with `/var/lib` and `/backup` moved to `root`.
fn documented(start: &str, root: &Path, kafka: Option<&str>) -> Run {
    let mut lines = OPERATIONS.lines().map(str::trim);
    let line = lines
        .find(|line| line.starts_with(start))
        .expect("it is documented");
    let line = line.replace("/var/lib/", "./").replace("/backup/", "./");
    let bootstrap = kafka.map(|kafka| format!("-b {kafka}")).unwrap_or_default();
    let binary = env!("CARGO_BIN_EXE_anabranch");
    let script = format!("set -o pipefail; anabranch() {{ '{binary}' \"$@\" {bootstrap}; }}; {line}");
    let mut shell = anabranch_testkit::clean_command("bash");
    finish(shell.current_dir(root).args(["-c", &script]), b"")
}

fn segments(data: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(data.join("wal")).unwrap();
    let mut files: Vec<PathBuf> = files.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.file_name().unwrap().to_str().unwrap().starts_with('0'));
    files.sort();
    files
}

/// Returns what a start that is rejected prints.
fn rejected_start(data: &Path) -> String {
    let mut command = program();
    command.args([
        "serve",
        "--listen",
        "127.0.0.1:0",
        "--set",
        "http=127.0.0.1:0",
        "--data",
    ]);
    let mut process = Process::start(command.arg(data).stdout(Stdio::null()).stderr(Stdio::piped()));
    let mut stderr = process.stderr.take().unwrap();
    assert_eq!(process.end().0.code(), Some(1));
    std::io::read_to_string(&mut stderr).unwrap()
}

#[test]
fn a_backup_of_a_broker_under_load_is_restored() {
    let root = TempDir::new().unwrap();
    let broker = Broker::with_topic(&root.path().join("anabranch"));
    broker.produce("0", 3000);
    let before = broker.records();
    let in_use = documented("anabranch verify /var/lib", root.path(), None).expect(1);
    assert!(in_use.err.contains("is in use"), "{}", in_use.err);
    let is_done = AtomicBool::new(false);
    let backup = std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in (0..20).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                broker.produce("1", 1000);
            }
        });
        broker.produce("2", 100);
        let backup = documented("anabranch backup", root.path(), None);
        is_done.store(true, Ordering::Relaxed);
        backup.expect(0).text()
    });
    assert!(
        backup.contains("0 to 2999") && backup.ends_with(", intact\n"),
        "{backup}"
    );
    let after = broker.records();
    broker.stop("-TERM");

    documented("anabranch verify /backup", root.path(), None).expect(0);
    documented("mv /var/lib/anabranch", root.path(), None).expect(0);
    documented("cp -a /backup", root.path(), None).expect(0);
    let broker = Broker::start(&root.path().join("anabranch"));
    let restored = broker.records();
    let rest = restored.len() - 100;
    assert!(restored.starts_with(&before) && after.starts_with(&restored[..rest]));
    assert!(after.ends_with(&restored[rest..]));
    broker.produce("0", 2000);
}

#[test]
fn exported_records_without_keys_return_to_their_partitions() {
    let root = TempDir::new().unwrap();
    let source = Broker::with_topic(&root.path().join("source"));
    for (partition, count) in [("0", 3), ("1", 5), ("2", 7)] {
        source.produce(partition, count);
    }
    documented(
        "anabranch consume orders --from start",
        root.path(),
        Some(&source.kafka),
    )
    .expect(0);
    let target = Broker::with_topic(&root.path().join("target"));
    documented("gzip -dc", root.path(), Some(&target.kafka)).expect(0);
    assert_eq!(target.records(), source.records());
}

#[test]
fn a_start_without_an_old_segment_or_the_newest_ones_is_rejected_until_the_loss_is_accepted() {
    for (signal, expected) in [
        ("-TERM", "orders-0: offsets "),
        ("-KILL", "orders-0: any offsets from "),
    ] {
        let root = TempDir::new().unwrap();
        let data = root.path().join("anabranch");
        let broker = Broker::with_topic(&data);
        broker.produce("0", 5000);
        broker.stop(signal);
        documented("anabranch verify /var/lib", root.path(), None).expect(0);
        let all = segments(&data);
        let lost = if signal == "-TERM" {
            &all[1..2]
        } else {
            &all[all.len() - 2..]
        };
        for file in lost {
            std::fs::remove_file(file).unwrap();
        }
        let message = rejected_start(&data);
        for part in [lost[0].to_str().unwrap(), expected, "anabranch accept-loss"] {
            assert!(message.contains(part), "{part}: {message}");
        }
        let report = run(&["verify", data.to_str().unwrap(), "--format", "json"])
            .expect(1)
            .json();
        let partition = &report["partitions"][0];
        let number = |value: &Value| value.as_i64().unwrap();
        let holes = partition["missing"].as_array().unwrap();
        let is_kept = |offset: &i64| {
            !holes
                .iter()
                .any(|hole| (number(&hole["first"])..=number(&hole["last"])).contains(offset))
        };

        documented("anabranch accept-loss", root.path(), None).expect(0);
        let broker = Broker::start(&data);
        broker.produce("0", 1);
        let offsets: Vec<i64> = broker
            .records()
            .iter()
            .map(|record| number(&record["offset"]))
            .collect();
        let expected: Vec<i64> = (0..=number(&partition["end_offset"])).filter(is_kept).collect();
        assert!(
            offsets == expected && offsets.len() > 1000,
            "{} records: {report}",
            offsets.len()
        );
    }
}

#[test]
fn the_directory_of_the_release_is_intact() {
    let root = TempDir::new().unwrap();
    let archive = flate2::read::GzDecoder::new(&include_bytes!("../released/format-1.tar.gz")[..]);
    tar::Archive::new(archive).unpack(root.path()).unwrap();
    let data = root.path().join("data");
    let meta = std::fs::read(data.join("META")).unwrap();
    run(&["verify", data.to_str().unwrap()]).expect(0);
    assert_eq!(std::fs::read(data.join("META")).unwrap(), meta);
    run(&["verify", root.path().to_str().unwrap()]).expect(3);
}
