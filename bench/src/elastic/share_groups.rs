//! G1–G5: share groups in key order and without, beside Kafka's, which has no order.

use std::time::Duration;

use anabranch_testkit::Launcher;
use anabranch_wire::slot::slot_of_key;
use anyhow::{Result, ensure};

use super::api::counters;
use super::backlog::{Backlog, Keys, key_name};
use super::share_crew::{Crew, Job, POLL_RECORDS};
use super::verdict::{Delivery, check};
use super::{Site, Stage};
use crate::broker::Contender::{Durable, KafkaStock};
use crate::case::Numbers;
use crate::health::{self, Watch};
use crate::table::Against::{Absolute, AtLeast, AtLeastBeside, AtMost};
use crate::table::{Row, row};

pub(crate) const ROWS: &[Row] = &[
    row(
        "G1",
        "key order, 8 members, 10 ms, uniform keys, times one member",
        "g1_uniform.speed_up",
        Durable,
        AtLeastBeside(KafkaStock, 7.0),
    ),
    row(
        "G2",
        "key order, 64 members, 50 ms, 16 partitions, times one member",
        "g2_16.speed_up",
        Durable,
        AtLeastBeside(KafkaStock, 55.0),
    ),
    row(
        "G3",
        "other keys after a million records of one key are served, s",
        "g3.seconds",
        Durable,
        Absolute(5.0),
    ),
    row(
        "G3",
        "memory for that group, MB",
        "g3.growth_mb",
        Durable,
        Absolute(64.0),
    ),
    row(
        "G4",
        "no order, no work, 100 B, 4 members: the broker's CPU",
        "g4_4.cpu_s_per_gb",
        Durable,
        AtMost(KafkaStock, 0.5),
    ),
    row(
        "G4",
        "no order, no work, 100 B, 8 members",
        "g4_8.records_s",
        Durable,
        AtLeast(KafkaStock, 1.5),
    ),
    row(
        "G4",
        "no order, no work, 100 B, 8 members: the broker's CPU",
        "g4_8.cpu_s_per_gb",
        Durable,
        AtMost(KafkaStock, 0.5),
    ),
    row(
        "G5",
        "bytes read for each delivered, G1's Zipf load with 256 MB",
        "g5.read",
        Durable,
        Absolute(2.5),
    ),
];

const KEY_ORDER: &[(&str, &str)] = &[("elastic.share.order", "key")];
const SHORT: Duration = Duration::from_millis(10);
const LONG: Duration = Duration::from_millis(50);

/// Kafka does not size its responses by the backlog. With the default of 500, most of its members would stay idle.
const KAFKA_POLL_RECORDS: i32 = 10;

/// A broker that members work at.
struct Setup<'a> {
    /// It stores the records.
    site: &'a Site<'a>,
    address: &'a str,
    is_ordered: bool,
    cost: Duration,
}

impl<'a> Setup<'a> {
    fn new(site: &'a Site<'a>, cost: Duration) -> Self {
        Self {
            site,
            address: site.address(),
            is_ordered: !site.broker.contender.is_kafka(),
            cost,
        }
    }

    fn job(&self, topic: &'a str, members: u32) -> Job<'a> {
        let (settings, poll_records) = if self.is_ordered {
            (KEY_ORDER, POLL_RECORDS)
        } else {
            (&[][..], KAFKA_POLL_RECORDS)
        };
        Job {
            address: self.address,
            topic,
            settings,
            members,
            poll_records,
            cost: self.cost,
        }
    }

    /// Writes a backlog, has it drained, and returns the records per second.
    fn rate(&self, name: &'a str, members: u32, backlog: Backlog) -> Result<f64> {
        let written = self.site.topic(name, backlog)?;
        let deliveries = Crew::join(self.job(name, members), name)?.drain(backlog.records, 0)?;
        checked_rate(&written, deliveries, self.is_ordered)
    }

    /// Warms the broker up first, or a slow start would raise every ratio to this rate.
    fn rate_of_one(&self) -> Result<f64> {
        Self {
            cost: Duration::ZERO,
            ..*self
        }
        .rate("warm-up", 1, Backlog::new(3_000, Keys::Uniform))?;
        self.rate(
            "alone",
            1,
            Backlog::new(2_000 / self.cost.as_millis() as u32, Keys::Uniform),
        )
    }
}

/// Returns the records per second from the first one begun to the last one done.
fn checked_rate(written: &[u32], deliveries: Vec<Delivery>, is_ordered: bool) -> Result<f64> {
    let begun_us = deliveries.iter().map(|one| one.start_us).min().unwrap_or(0);
    let done_us = deliveries.iter().map(|one| one.done_us).max().unwrap_or(0);
    let verdict = check(written, deliveries);
    ensure!(
        verdict.lost + verdict.again == 0 && (verdict.order_breaks == 0 || !is_ordered),
        "{verdict:?}"
    );
    Ok(verdict.delivered as f64 * 1e6 / (done_us - begun_us).max(1) as f64)
}

pub(super) fn eight_members(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let mut measure = |setup: &Setup<'_>, loads: &[(&'static str, Keys)]| {
        let alone = setup.rate_of_one()?;
        for (name, keys) in loads
            .iter()
            .filter(|(name, _)| stage.scale.has(&format!("g1_{name}")))
        {
            numbers.insert(
                format!("g1_{name}.speed_up"),
                setup.rate(name, 8, Backlog::new(8_000, *keys))? / alone,
            );
        }
        Ok(())
    };
    measure(
        &Setup::new(&Site::start(stage, cpu)?, SHORT),
        &[("uniform", Keys::Uniform), ("zipf", Keys::Zipf)],
    )?;
    // A run without Kafka has no jars.
    if stage.contender.is_kafka() || stage.places.jars.as_os_str().is_empty() || !stage.scale.has("g1_node") {
        return Ok(());
    }
    let kafka = Site::start(
        Stage {
            contender: KafkaStock,
            ..stage
        },
        cpu,
    )?;
    let launcher = Launcher::new(&stage.places.binary, stage.places.work.join("node"))?
        .args(["--upstream", kafka.address()])
        .wrapper(["setpriv", "--pdeathsig", "KILL"])
        .log(stage.places.work.join("node.log"));
    let _node = launcher.start()?;
    measure(
        &Setup {
            address: launcher.kafka(),
            is_ordered: true,
            ..Setup::new(&kafka, SHORT)
        },
        &[("node", Keys::Zipf)],
    )
}

pub(super) fn many_members(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let site = Site::start(stage, cpu)?;
    let setup = Setup::new(&site, LONG);
    let alone = setup.rate_of_one()?;
    let loads = [("narrow", 1), ("wide", 16)].into_iter();
    for (name, partitions) in loads.filter(|(_, count)| stage.scale.has(&format!("g2_{count}"))) {
        let backlog = Backlog {
            partitions,
            ..Backlog::new(19_200, Keys::Uniform)
        };
        numbers.insert(
            format!("g2_{partitions}.speed_up"),
            setup.rate(name, 64, backlog)? / alone,
        );
    }
    Ok(())
}

/// The first group is timed. It fills the broker's caches, so the memory that a second one adds is its look-ahead.
pub(super) fn hot_key(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let (site, hot, others) = (Site::start(stage, cpu)?, 1_000_000, 100);
    let slot = |key| slot_of_key(&key_name(key));
    ensure!(
        (1..=others).all(|key| slot(key) != slot(0)),
        "a key has the slot of the hot one"
    );
    site.topic("g3", Backlog::new(hot + others, Keys::HotFirst(hot)))?;
    let job = Setup::new(&site, SHORT).job("g3", 8);
    let (mut first, mut second) = (Crew::join(job, "first")?, Crew::join(job, "second")?);
    let served_us = first
        .drain(others, 1)?
        .iter()
        .filter(|one| one.key > 0)
        .map(|one| one.start_us)
        .max();
    numbers.insert(
        "g3.seconds".into(),
        served_us.map_or(f64::NAN, |us| us as f64 / 1e6),
    );
    let before_mb = site.broker.memory_mb();
    second.drain(others, 1)?;
    numbers.insert(
        "g3.growth_mb".into(),
        (site.broker.memory_mb() - before_mb).max(0.0),
    );
    Ok(())
}

/// The first drain does not count, since Kafka's code is being compiled meanwhile.
pub(super) fn unordered(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let records = if stage.quick { 1_000_000 } else { 5_000_000 };
    let (site, backlog) = (
        Site::start(stage, cpu)?,
        Backlog {
            value_bytes: 100,
            ..Backlog::new(records, Keys::Uniform)
        },
    );
    let (written, gigabytes) = (
        site.topic("g4", backlog)?,
        f64::from(records) * backlog.value_bytes as f64 / 1e9,
    );
    for (name, members) in [("g4_cold", 8), ("g4_8", 8), ("g4_4", 4)] {
        let job = Job {
            address: site.address(),
            topic: "g4",
            settings: &[],
            members,
            poll_records: POLL_RECORDS,
            cost: Duration::ZERO,
        };
        health::measure(&site.broker, stage.scale, name, numbers, |group, numbers| {
            let (mut crew, cpu_before) = (Crew::join(job, group)?, site.broker.cpu_seconds());
            let watch = Watch::begin(&site.broker);
            let (deliveries, vitals) = (crew.drain(records, 0)?, watch.end());
            numbers.insert(
                format!("{name}.cpu_s_per_gb"),
                (site.broker.cpu_seconds() - cpu_before) / gigabytes,
            );
            numbers.insert(
                format!("{name}.records_s"),
                checked_rate(&written, deliveries, false)?,
            );
            Ok(vitals)
        })?;
    }
    Ok(())
}

/// The records are large, so that the log is four times the scan cache.
pub(super) fn bytes_read(stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let site = Site::start(stage, cpu)?;
    let backlog = Backlog {
        value_bytes: 32_000,
        records_per_batch: 8,
        ..Backlog::new(8_000, Keys::Zipf)
    };
    numbers.insert(
        "g5.records_s".into(),
        Setup::new(&site, SHORT).rate("g5", 8, backlog)?,
    );
    let counted = counters(&site.broker.http()?)?;
    numbers.insert(
        "g5.read".into(),
        counted.slice_read_bytes_total as f64 / counted.slice_delivered_bytes_total as f64,
    );
    Ok(())
}
