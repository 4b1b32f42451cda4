//! `anabranch advise` against a running broker.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};
use serde_json::json;
use tempfile::TempDir;

use crate::support::{Broker, Run, finish, program, serve};

/// Runs a command line, whose arguments are separated by spaces.
fn cli(address: &str, line: &str, input: &str) -> Run {
    finish(
        program().args(line.split(' ')).args(["-b", address]),
        input.as_bytes(),
    )
}

#[test]
fn it_names_hot_keys_and_obstacles_and_changes_nothing() {
    let broker = Broker::start();
    let (address, name) = (&broker.address, broker.name("advised"));
    let run = |line: String| cli(address, &line, "").expect(0);
    run(format!(
        "topic create {name} -p 1 -c cleanup.policy=compact -c min.compaction.lag.ms=3600000"
    ));
    let records: String = (0..500).map(|n| format!("big\x1b:a\nk{n}:b\n")).collect();
    cli(
        address,
        &format!("produce {name} --input kv -X compression.codec=zstd"),
        &records,
    )
    .expect(0);
    run(format!("consume {name} -g {name} --from start -n 200"));
    let state = || run(format!("group describe {name} --format json")).json();
    let before = state();

    let report = run(format!(
        "advise {name} --watch 1s --rate 2 --members 8 --format json"
    ))
    .json();
    let group = &report["groups"][0];
    assert_eq!(
        json!([group["verdict"], group["lag"]]),
        json!(["no_members", 800])
    );
    let hot = &group["partitions"][0]["hot_keys"][0];
    assert_eq!(json!([hot["key"], hot["fraction"]]), json!(["big\x1b", 0.5]));
    let row = &group["estimates"][1];
    assert_eq!(
        json!([row["unsplit_ms"], row["unordered_ms"]]),
        json!([400_000, 54_000])
    );
    assert!(
        (204_000..206_000).contains(&row["split_ms"].as_u64().unwrap()),
        "{row}"
    );

    let partly = cli(address, &format!("advise {name} absent --watch 1s"), "").expect(3);
    let text = partly.text();
    assert!(partly.err.contains("no group \"absent\""), "{}", partly.err);
    assert!(
        text.contains("is compacted") && text.contains("50 %") && !text.contains('\x1b'),
        "{text}"
    );
    let unread = run("advise --watch 1s --sample-bytes 0 --format json".to_owned()).json();
    assert_eq!(unread["sampled_bytes"], 0);
    assert_eq!(state(), before);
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
    cli(address, &format!("topic create {name} -p {}", records.len()), "").expect(0);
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
        )
        .expect(0);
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
        let report = cli(address, &format!("advise {name} --format json"), "")
            .expect(0)
            .json();
        let predicted_ms = report["groups"][0]["estimates"][0]["split_ms"].as_f64();
        cli(address, &format!("group enable {name}"), "").expect(0);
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

#[test]
#[ignore = "measures real time for three minutes"]
fn predictions_come_true() {
    let data = TempDir::new().unwrap();
    let (_broker, started) = serve(data.path(), &["--set", "elastic.mode=off"]);
    let address = started["kafka"][0]["address"].as_str().unwrap();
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
