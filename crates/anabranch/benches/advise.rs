//! Compares the predictions of `anabranch advise` with the times that split groups then take. Runs for three minutes.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a measurement prints its results, and panics if it fails"
)]

use std::collections::BTreeSet;
use std::io::{Seek, Write};
use std::sync::Mutex;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anabranch_testkit::{Launcher, clean_command};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};
use tempfile::TempDir;

const BINARY: &str = env!("CARGO_BIN_EXE_anabranch");

/// Runs a command line, whose arguments are separated by spaces. Returns its output.
fn cli(address: &str, line: &str, input: &str) -> Vec<u8> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input.as_bytes())
        .and_then(|()| file.rewind())
        .unwrap();
    let output = clean_command(BINARY)
        .args(line.split(' '))
        .args(["-b", address])
        .stdin(file)
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    output.stdout
}

/// A backlog for eight members that take 20 ms for a record.
struct Load {
    name: &'static str,
    /// The records of each partition.
    records: &'static [usize],
    /// Turns a number that is spread evenly from 0 to 1 into a key.
    key: fn(f64) -> u32,
}

const LOADS: [Load; 4] = [
    Load {
        name: "uniform",
        records: &[40_000],
        key: |x| (x * 1e4) as u32,
    },
    Load {
        name: "zipf",
        records: &[40_000],
        key: |x| 1e3_f64.powf(x) as u32,
    },
    Load {
        name: "dominant-key",
        records: &[9_000],
        key: |x| (x.max(0.6) * 1e4) as u32,
    },
    Load {
        name: "hot-partition",
        records: &[30_000, 3_000, 3_000, 3_000, 3_000, 3_000, 3_000, 3_000],
        key: |x| (x * 1e4) as u32,
    },
];

/// Returns the predicted and the measured seconds from `group enable` to the last record.
fn predict_and_run(address: &str, &Load { name, records, key }: &Load) -> (f64, f64) {
    cli(address, &format!("topic create {name} -p {}", records.len()), "");
    for (partition, count) in records.iter().enumerate() {
        let lines = (0..*count).map(|n| {
            format!(
                "k{}:{partition}-{n}\n",
                key((n as f64 * 0.618_033_988_75).fract())
            )
        });
        cli(
            address,
            &format!("produce {name} -p {partition} --input kv"),
            &String::from_iter(lines),
        );
    }
    let (done, began) = (Mutex::new(BTreeSet::new()), Instant::now());
    let has_work = || done.lock().unwrap().len() < records.iter().sum() && began.elapsed().as_secs() < 300;
    let member = || {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", address)
            .set("group.id", name)
            .set("auto.offset.reset", "earliest");
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(&[name]).unwrap();
        while has_work() {
            if let Some(Ok(record)) = consumer.poll(Duration::from_millis(200)) {
                sleep(Duration::from_millis(20));
                done.lock().unwrap().insert(record.payload().unwrap().to_vec());
            }
        }
    };
    scope(|threads| {
        for _ in 0..8 {
            threads.spawn(member);
        }
        sleep(Duration::from_secs(12));
        let report = cli(address, &format!("advise {name} --format json"), "");
        let report: serde_json::Value = serde_json::from_slice(&report).unwrap();
        let predicted_ms = report["groups"][0]["estimates"][0]["split_ms"].as_f64();
        cli(address, &format!("group enable {name} --accept unique-keys"), "");
        let enabled = Instant::now();
        while has_work() {
            sleep(Duration::from_millis(100));
        }
        (
            predicted_ms.unwrap_or_else(|| panic!("{report}")) / 1e3,
            enabled.elapsed().as_secs_f64(),
        )
    })
}

fn main() {
    let data = TempDir::new().unwrap();
    let launcher = Launcher::new(BINARY, data.path())
        .unwrap()
        .args(["--set", "elastic.mode=off"]);
    let (_broker, address) = (launcher.start().unwrap(), launcher.kafka());
    scope(|threads| {
        for load in &LOADS {
            threads.spawn(move || {
                let (predicted, measured) = predict_and_run(address, load);
                println!(
                    "{}: predicted {predicted:.0} s, measured {measured:.0} s",
                    load.name
                );
                assert!((predicted / measured - 1.0).abs() <= 0.25, "{}", load.name);
            });
        }
    });
}
