//! Producers and readers at full speed: P1–P5, P8, C1, C2, U1.

use super::{Numbers, Scale, median_ratio};
use crate::broker::{Broker, Contender};
use crate::drive::admin::Admin;
use crate::drive::consume;
use crate::drive::produce::{self, Load};
use crate::health::{self, Watch};
use crate::machine::back_memory;
use anyhow::{Context, Result};
use std::thread;
use std::time::Duration;

/// How long a broker gets to remove the files of a deleted topic.
const DELETION: Duration = Duration::from_secs(1);

/// The page cache that Kafka fills in one load, about.
const LOAD_GB: usize = 4;

fn bulk(scale: Scale) -> Load {
    Load::bulk(Duration::from_secs(1), Duration::from_secs(scale.load_seconds))
}

/// Load before anything counts: it fills a JVM's code cache and everyone's memory.
pub(crate) fn warm_up(broker: &Broker, scale: Scale) -> Result<()> {
    let half = Duration::from_secs(scale.warm_up_seconds) / 2;
    let load = Load {
        partitions: 4,
        ..Load::bulk(Duration::ZERO, half)
    };
    with_topic(broker, "warm-up", 4, |_| {
        [&load, &load.clone().lone()]
            .into_iter()
            .try_for_each(|load| produce::run(&broker.address, "warm-up", load, || ()).map(drop))
    })
}

/// Prepares the machine for a load that fills Kafka's page cache. Anabranch writes past that cache.
pub(super) fn prepare_page_cache(broker: &Broker) {
    if broker.contender.is_kafka() {
        back_memory(LOAD_GB);
    }
}

/// All producers' cases.
pub(crate) fn producers(
    broker: &Broker,
    scale: Scale,
    wanted: &dyn Fn(&str) -> bool,
    numbers: &mut Numbers,
) -> Result<()> {
    let one = bulk(scale);
    let small = Load {
        records_per_batch: 100,
        record_bytes: 100,
        ..one.clone()
    };
    // What a Java producer puts in a batch as it comes: batch.size is 16 KiB.
    let usual = Load {
        records_per_batch: 15,
        ..one.clone()
    };
    let lone = one.clone().lone();
    let cases = [
        ("p1", "P1 P3 P4 U1", one.clone()),
        ("p2", "P2 P4", small.clone()),
        (
            "p3_16",
            "P3 P4",
            Load {
                partitions: 16,
                ..one.clone()
            },
        ),
        (
            "p3_256",
            "P3 P4",
            Load {
                partitions: 256,
                ..one.clone()
            },
        ),
        (
            "p4_256",
            "P4",
            Load {
                partitions: 256,
                ..small
            },
        ),
        ("p4_usual", "P4", usual.clone()),
        (
            "p4_usual_16",
            "P4",
            Load {
                partitions: 16,
                ..usual.clone()
            },
        ),
        (
            "p4_usual_256",
            "P4",
            Load {
                partitions: 256,
                ..usual
            },
        ),
        ("p5", "P5", lone.clone()),
        (
            "p5_1",
            "P5",
            Load {
                connections: 1,
                ..lone
            },
        ),
        (
            "p8",
            "P8",
            Load {
                idempotent: true,
                ..one.clone()
            },
        ),
    ];
    for (name, ids, load) in cases {
        if ids.split(' ').any(wanted) {
            run(broker, scale, name, &load, numbers).with_context(|| format!("load {name}"))?;
        }
    }
    if broker.contender != Contender::Durable {
        return Ok(());
    }
    if wanted("P3") {
        let many = Load {
            partitions: 256,
            ..one.clone()
        };
        let ratio = paired(broker, "p3-pairs", &many, &one)?;
        numbers.insert("p3_256.to_one".into(), ratio);
    }
    if wanted("P8") {
        let idempotent = Load {
            idempotent: true,
            ..one.clone()
        };
        let plain = Load { sealed: true, ..one };
        let ratio = paired(broker, "p8-pairs", &idempotent, &plain)?;
        numbers.insert("p8.to_plain".into(), ratio);
    }
    Ok(())
}

/// Pairs of slices that one load is compared with another in.
const PAIRS: u32 = 7;

/// The median ratio of two loads on one broker, run in short slices.
fn paired(broker: &Broker, name: &str, load: &Load, base: &Load) -> Result<f64> {
    let slice = |(kind, load): (&str, &Load), pair| {
        let topic = format!("{name}-{kind}-{pair}");
        let load = Load {
            warm_up: load.warm_up / 4,
            measured: load.measured / 4,
            ..load.clone()
        };
        with_topic(broker, &topic, load.partitions, |_| {
            Ok(produce::run(&broker.address, &topic, &load, || ())?.megabytes_per_second())
        })
    };
    median_ratio(PAIRS, (("of", load), ("to", base)), slice)
}

/// Creates a topic for one load, lends it, and deletes it, so that the next load finds the disk as this one did.
pub(super) fn with_topic<T>(
    broker: &Broker,
    name: &str,
    partitions: i32,
    work: impl FnOnce(&mut Admin) -> Result<T>,
) -> Result<T> {
    // Kafka keeps the files of a deleted topic for a minute unless it is told not to.
    let settings: &[(&str, &str)] = match broker.contender.is_kafka() {
        true => &[("file.delete.delay.ms", "500")],
        false => &[],
    };
    let mut admin = Admin::connect(&broker.address)?;
    admin.create_topic(name, partitions, settings)?;
    let done = work(&mut admin)?;
    admin.delete_topic(name)?;
    thread::sleep(DELETION);
    Ok(done)
}

fn run(broker: &Broker, scale: Scale, name: &str, load: &Load, numbers: &mut Numbers) -> Result<()> {
    let attempt = |topic: &str, numbers: &mut Numbers| {
        let (mut before, mut watch) = (0.0, Watch::begin(broker));
        let begun = || (before, watch) = (broker.cpu_seconds(), Watch::begin(broker));
        let achieved = produce::run(&broker.address, topic, load, begun)?;
        numbers.insert(
            format!("{name}.cpu_s_per_gb"),
            (broker.cpu_seconds() - before) / (achieved.bytes as f64 / 1e9),
        );
        note(name, load, &achieved, numbers);
        Ok(watch.end())
    };
    // Single records fill no memory, so their tries can share a topic.
    if load.records_per_batch == 1 {
        return with_topic(broker, name, load.partitions, |_| {
            health::measure(broker, scale, name, numbers, |_, numbers| attempt(name, numbers))
        });
    }
    health::measure(broker, scale, name, numbers, |topic, numbers| {
        with_topic(broker, topic, load.partitions, |_| {
            prepare_page_cache(broker);
            attempt(topic, numbers)
        })
    })
}

fn note(name: &str, load: &Load, achieved: &produce::Achieved, numbers: &mut Numbers) {
    numbers.insert(format!("{name}.mb_s"), achieved.megabytes_per_second());
    numbers.insert(format!("{name}.records_s"), achieved.records_per_second());
    if load.connections == 1 {
        numbers.insert(format!("{name}.ack_us"), 1e6 / achieved.records_per_second());
    }
    numbers.insert(
        format!("{name}.p50_us"),
        achieved.answer_us.value_at_quantile(0.5) as f64,
    );
    numbers.insert(
        format!("{name}.p99_us"),
        achieved.answer_us.value_at_quantile(0.99) as f64,
    );
}

/// The rates of C1: readers, and bytes that are produced each second: a steady rate for the cost, and more than eight
/// readers can be given for the most that they get.
const TAILING: [(&str, usize, u64); 3] = [
    ("c1_1", 1, 200_000_000),
    ("c1_8", 8, 200_000_000),
    ("c1_8_max", 8, 600_000_000),
];

/// C1: readers that follow a producer, one group and eight.
pub(crate) fn tailing(broker: &Broker, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    if broker.contender == Contender::KafkaSync {
        return Ok(());
    }
    for (name, readers, rate) in TAILING {
        health::measure(broker, scale, name, numbers, |topic, numbers| {
            let seconds = Duration::from_secs(scale.load_seconds);
            let load = Load {
                connections: 4,
                bytes_per_second: Some(rate),
                warm_up: Duration::from_millis(500),
                measured: seconds,
                ..bulk(scale)
            };
            let (address, to) = (broker.address.clone(), topic.to_owned());
            let before = broker.cpu_seconds();
            let (read, produced, cpu, vitals) = with_topic(broker, topic, 1, |_| {
                prepare_page_cache(broker);
                let watch = Watch::begin(broker);
                let producer = thread::spawn(move || produce::run(&address, &to, &load, || ()));
                let read = consume::tail(&broker.address, topic, readers, 0, seconds)?;
                let cpu = broker.cpu_seconds() - before;
                let produced = producer
                    .join()
                    .map_err(|_| anyhow::anyhow!("the producer panicked"))??;
                Ok((read, produced, cpu, watch.end()))
            })?;
            let moved = (read.bytes + produced.bytes) as f64 / 1e9;
            numbers.insert(format!("{name}.read_mb_s"), read.megabytes_per_second());
            numbers.insert(format!("{name}.produced_mb_s"), produced.megabytes_per_second());
            numbers.insert(format!("{name}.cpu_s_per_gb"), cpu / moved);
            Ok(vitals)
        })?;
    }
    Ok(())
}

/// C2: one reader from the start of some gigabytes that were just written.
pub(crate) fn catch_up(broker: &Broker, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    if broker.contender == Contender::KafkaSync {
        return Ok(());
    }
    let usual = if scale.is_main_only { vec![3] } else { vec![3, 10] };
    let sizes = scale.catch_up_gb.map_or(usual, |gigabytes| vec![gigabytes]);
    sizes
        .into_iter()
        .try_for_each(|gigabytes| catch_up_on(broker, scale, gigabytes, numbers))
}

fn catch_up_on(broker: &Broker, scale: Scale, gigabytes: u64, numbers: &mut Numbers) -> Result<()> {
    let name = &format!("c2_{gigabytes}");
    let load = Load {
        bytes_max: Some(gigabytes * 1_000_000_000),
        warm_up: Duration::ZERO,
        measured: Duration::from_secs(600),
        ..bulk(scale)
    };
    with_topic(broker, name, 1, |admin| {
        produce::run(&broker.address, name, &load, || ())?;
        let end = admin.end_offset(name, 0)?;
        // Kafka's writes are then on the disk too, and are not written back during the read.
        rustix::fs::sync();
        health::measure(broker, scale, name, numbers, |_, numbers| {
            let (before, watch) = (broker.cpu_seconds(), Watch::begin(broker));
            let read = consume::catch_up(&broker.address, None, name, &[end], Duration::from_secs(600))?;
            numbers.insert(format!("{name}.mb_s"), read.megabytes_per_second());
            numbers.insert(
                format!("{name}.cpu_s_per_gb"),
                (broker.cpu_seconds() - before) / (read.bytes as f64 / 1e9),
            );
            Ok(watch.end())
        })
    })
}
