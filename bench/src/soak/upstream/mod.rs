//! The soak run of two nodes in front of Apache Kafka.
//!
//! Beside the groups and transactions of the embedded run, it has `residents` that stay for the whole run, `visitors`
//! that come once, and `topics` that come and go under pattern subscriptions.

mod client_log;
mod residents;
mod topics;
mod visitors;

use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anabranch_testkit::{Launcher, Process};
use anyhow::{Context, Result, ensure};

use super::growth::{Levels, Resource};
use super::usage::{MemoryFloor, Usage, blocks};
use super::workloads::{self, Counts, Cycle, LIMIT};
use super::{SoakArgs, Workload, side_by_side};
use crate::broker::{Broker, Contender, Extras, Places, kafka_jars};
use crate::drive::admin::Admin;
use crate::elastic::api;
use crate::say;
use residents::Residents;
use topics::Patterns;

/// A cycle that ends sooner waits for the rest of this time.
const CYCLE: Duration = Duration::from_secs(20);

/// Two minutes stand for Kafka's week.
const KAFKA_SETTINGS: [(&str, &str); 16] = [
    ("auto.create.topics.enable", "false"),
    ("connections.max.idle.ms", "90000"),
    ("log.index.size.max.bytes", "262144"),
    ("log.initial.task.delay.ms", "5000"),
    ("log.retention.check.interval.ms", "5000"),
    ("log.retention.ms", "120000"),
    ("log.roll.ms", "30000"),
    ("log.segment.delete.delay.ms", "1000"),
    ("offsets.retention.check.interval.ms", "5000"),
    ("offsets.retention.minutes", "2"),
    ("offsets.topic.num.partitions", "3"),
    ("producer.id.expiration.check.interval.ms", "10000"),
    ("producer.id.expiration.ms", "60000"),
    (
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "10000",
    ),
    ("transaction.state.log.num.partitions", "1"),
    ("transactional.id.expiration.ms", "60000"),
];

const NODE_SETTINGS: [(&str, &str); 8] = [
    ("elastic.merge.delay.ms", "10000"),
    ("elastic.order", "key"),
    ("group.consumer.heartbeat.interval.ms", "1000"),
    ("offsets.retention.check.interval.ms", "5000"),
    ("offsets.retention.minutes", "2"),
    ("upstream.cache.bytes", "16MiB"),
    ("upstream.cache.disk.bytes", "16MiB"),
    ("upstream.name", "soak"),
];

const SHARDS_TOPIC: &str = "_anabranch.soak.shards";

/// The shortest retention that nodes accept, at which they write a snapshot every minute.
const SHARDS_RETENTION: Duration = Duration::from_secs(600);

/// The partitions of the directory and of the two journals.
const STATE_PARTITIONS: [i32; 3] = [0, 2, 3];

const WORKLOADS: [(&str, Workload); 5] = [
    ("the unsplit group", workloads::unsplit_group),
    ("the split group", workloads::split_group),
    ("transactions", workloads::transactions),
    ("visitors", visitors::visit),
    ("the console", watch_events),
];

/// Each is a sum over both nodes, since groups move between them.
const RESOURCES: [Resource; 6] = [
    Resource {
        name: "MB of memory",
        allowance: 8.0,
    },
    Resource {
        name: "MB of disk",
        allowance: 12.0,
    },
    Resource {
        name: "descriptors",
        allowance: 15.0,
    },
    Resource {
        name: "connections to Kafka",
        allowance: 10.0,
    },
    Resource {
        name: "lasting series",
        allowance: 100.0,
    },
    Resource {
        name: "MB of state in Kafka",
        allowance: 12.0,
    },
];

struct Node {
    launcher: Launcher,
    process: Process,
}

pub(in crate::soak) fn soak(args: &SoakArgs, directory: &Path) -> Result<()> {
    let places = Places {
        binary: args.binary.clone(),
        jars: kafka_jars()?,
        work: directory.join("kafka"),
        cache: None,
        kafka_threads: None,
        kafka_heap: "512m".into(),
        kafka_set: Vec::new(),
    };
    let extras = Extras {
        settings: &KAFKA_SETTINGS,
        ..Extras::default()
    };
    let kafka = Broker::fresh_with(Contender::KafkaStock, &places, extras)?;
    let start = |name| -> Result<Node> {
        let launcher = args.launcher(directory, name, &NODE_SETTINGS)?;
        let launcher = launcher.args(["--upstream", &kafka.address]);
        let process = launcher.start()?;
        Ok(Node { launcher, process })
    };
    let mut nodes = [start("first")?, start("second")?];
    shorten_retention(&kafka.address)?;

    let bootstrap = nodes.each_ref().map(|node| node.launcher.kafka()).join(",");
    let https = nodes.each_ref().map(|node| node.launcher.http().to_owned());
    let counts = Counts::default();
    // The HTTP ports take turns, so that each node passes requests to the other.
    let cycle = |number: usize, node: usize| Cycle {
        address: &bootstrap,
        log_address: &kafka.address,
        http: &https[node],
        number,
        counts: &counts,
    };
    let mut residents = Residents::start(&cycle(0, 0), &args.binary, nodes[0].launcher.kafka())?;
    let mut patterns = Patterns::subscribe(&bootstrap)?;
    let mut levels = Levels::new(RESOURCES, 4);
    let began = Instant::now();
    let run = |number| {
        let cycle = cycle(number, number / 2 % 2);
        let tasks: [&mut (dyn FnMut() -> Result<()> + Send); 3] = [
            &mut || side_by_side(WORKLOADS, |(name, run)| run(&cycle).context(name)),
            &mut || residents.work(&cycle, false),
            &mut || patterns.change_topics(&cycle).context("pattern subscriptions"),
        ];
        side_by_side(tasks, |task| task())?;
        // Later on, Kafka's retention would hide a node that does not trim.
        if (SHARDS_RETENTION / 2..SHARDS_RETENTION).contains(&began.elapsed()) {
            check_trimmed(&kafka.address)?;
        }
        Ok(())
    };
    let floors = nodes.each_ref().map(|node| MemoryFloor::watch(node.process.id()));
    let sample = |number| Ok(levels.add(sample(number, &nodes, &floors, &kafka.address, &places.data())?));
    let servers = [nodes[0].process.id(), nodes[1].process.id(), kafka.pid()];
    let cycles = args.repeat(CYCLE, &counts, &servers, run, sample)?;

    // The other node has only the trimmed journal to take over from.
    let busier = usize::from(api::series(&https[1])?.len() > api::series(&https[0])?.len());
    nodes[busier].process.kill()?;
    residents
        .work(&cycle(cycles, 1 - busier), true)
        .context("after the busier node was killed")?;
    drop(residents);
    drop(patterns);
    let status = nodes[1 - busier].process.stop()?;
    ensure!(status.success(), "the last node ended with {status}");
    say("the other node has taken over from the busier one");
    say(&levels.check()?);
    Ok(())
}

/// Waits until the nodes have created the topic of their state, and has Kafka free its space soon after a trim.
fn shorten_retention(kafka: &str) -> Result<()> {
    let mut admin = Admin::connect(kafka)?;
    let retention_ms = SHARDS_RETENTION.as_millis().to_string();
    let configs = [("retention.ms", &*retention_ms), ("segment.bytes", "2097152")];
    let began = Instant::now();
    loop {
        match admin.set_configs(Some(SHARDS_TOPIC), &configs) {
            Err(_) if began.elapsed() < LIMIT => thread::sleep(Duration::from_millis(250)),
            done => return done.with_context(|| format!("the nodes have not created {SHARDS_TOPIC}")),
        }
    }
}

fn check_trimmed(kafka: &str) -> Result<()> {
    let mut admin = Admin::connect(kafka)?;
    for partition in STATE_PARTITIONS {
        ensure!(
            admin.start_offset(SHARDS_TOPIC, partition)? > 0,
            "the nodes have not trimmed {SHARDS_TOPIC}-{partition}"
        );
    }
    Ok(())
}

/// Returns the amounts of [`RESOURCES`].
fn sample(
    cycle: usize,
    nodes: &[Node],
    floors: &[MemoryFloor],
    kafka: &str,
    kafka_data: &Path,
) -> Result<[f64; 6]> {
    let port = kafka.parse::<SocketAddr>()?.port();
    let mut sums = [0.0; 6];
    let [memory_mb, disk_mb, descriptors, connections, series, state_mb] = &mut sums;
    for (node, floor) in nodes.iter().zip(floors) {
        let usage = Usage::of(node.process.id())?;
        *memory_mb += floor.memory_mb()?;
        *disk_mb += usage.disk_mb(node.launcher.data());
        *descriptors += usage.descriptors();
        *connections += usage.connections_to(port)?;
        let all = api::series(node.launcher.http())?;
        *series += all
            .iter()
            .filter(|line| !visitors::is_recent(line, cycle))
            .count() as f64;
    }
    let partitions = fs::read_dir(kafka_data)?.flatten();
    let state = partitions.filter(|entry| entry.file_name().to_string_lossy().starts_with("_anabranch."));
    *state_mb = state.map(|entry| blocks(&entry.path())).sum::<u64>() as f64 * 512.0 / 1e6;
    Ok(sums)
}

/// Reads the event stream for some seconds, as an open page does, and drops the connection.
fn watch_events(cycle: &Cycle<'_>) -> Result<()> {
    let query = if cycle.number % 2 == 1 {
        "?group=standing"
    } else {
        ""
    };
    let mut events = api::open(cycle.http, &format!("/api/v1/events{query}"))?;
    let mut buffer = [0; 8_192];
    ensure!(events.read(&mut buffer)? > 0, "the event stream is empty");
    let began = Instant::now();
    // The stream of a group ends when the group moves.
    while began.elapsed() < CYCLE / 4 && events.read(&mut buffer)? > 0 {}
    Ok(())
}
