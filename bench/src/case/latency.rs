//! End-to-end latency at fixed rates: L1–L3, broker on one core and driver on the other.

use super::{Numbers, Scale};
use crate::broker::Broker;
use crate::drive::admin::Admin;
use crate::drive::latency::end_to_end;
use crate::drive::produce::{self, Load};
use crate::health::{self, Watch};
use anyhow::{Context, Result, anyhow};
use rustix::thread::{CpuSet, sched_setaffinity};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) const BROKER_CORE: u32 = 0;
const DRIVER_CORE: usize = 1;

/// Identifier and records a second.
const RATES: [(&str, u64); 3] = [("l1", 1_000), ("l2", 10_000), ("l3", 30_000)];

/// Above this share of the broker's core a point says nothing of the broker's latency.
const BUSY_MAX: f64 = 0.95;

/// Above this, the driver's own lateness is what is seen: something else had its core.
const LATE_US_MAX: u64 = 1_000;

/// A median this far behind the schedule means that records wait for those before them, whatever the processor shows.
const BACKLOG_P50_US: u64 = 100_000;

/// Measures one contender, and leaves it pinned.
pub(crate) fn run(
    broker: &Broker,
    scale: Scale,
    wanted: &dyn Fn(&str) -> bool,
    numbers: &mut Numbers,
) -> Result<()> {
    let warm = Duration::from_secs(scale.warm_up_seconds);
    Admin::connect(&broker.address)?.create_topic("latency", 1, &[])?;
    let load = Load {
        connections: 8,
        record_bytes: 1000,
        bytes_per_second: Some(5_000_000),
        ..Load::bulk(Duration::ZERO, warm).lone()
    };
    if broker.contender.is_kafka() {
        // Fetches that wait for a write are a path of their own, which 1,000 records a second take minutes to make hot.
        health::measure(broker, scale, "l_warm_up", numbers, |_, _| {
            let watch = Watch::begin(broker);
            end_to_end(&broker.address, "latency", 3_000, Duration::ZERO, warm / 2)?;
            Ok(watch.end())
        })?;
        broker.pin(BROKER_CORE)?;
    } else {
        produce::run(&broker.address, "latency", &load, || ())?;
    }
    let rates = Vec::from_iter(RATES.into_iter().filter(|(name, _)| wanted(&name.to_uppercase())));
    let drive = || {
        let mut cores = CpuSet::new();
        cores.set(DRIVER_CORE);
        sched_setaffinity(None, &cores).context("cannot choose the core of the driver")?;
        rates
            .into_iter()
            .try_for_each(|(name, per_second)| measure(broker, scale, name, per_second, numbers))
    };
    thread::scope(|scope| scope.spawn(drive).join()).map_err(|_| anyhow!("the driver panicked"))?
}

fn measure(broker: &Broker, scale: Scale, name: &str, per_second: u64, numbers: &mut Numbers) -> Result<()> {
    Admin::connect(&broker.address)?.create_topic(name, 1, &[])?;
    health::measure(broker, scale, name, numbers, |_, numbers| {
        let (watch, begin, cpu) = (Watch::begin(broker), Instant::now(), broker.cpu_seconds());
        let seconds = Duration::from_secs(scale.load_seconds);
        let times = end_to_end(&broker.address, name, per_second, Duration::from_secs(1), seconds)?;
        let busy = (broker.cpu_seconds() - cpu) / begin.elapsed().as_secs_f64();
        let (mut vitals, late_us) = (watch.end(), times.late_us.value_at_quantile(0.99));
        let us = |quantile| times.end_to_end_us.value_at_quantile(quantile);
        vitals.is_saturated = busy > BUSY_MAX || late_us > LATE_US_MAX || us(0.5) > BACKLOG_P50_US;
        numbers.insert(format!("{name}.broker_core"), busy);
        numbers.insert(format!("{name}.records_a_request"), times.records_a_request);
        numbers.insert(format!("{name}.late_p99_us"), late_us as f64);
        for (label, quantile) in [("p50_us", 0.5), ("p99_us", 0.99), ("p999_us", 0.999)] {
            numbers.insert(format!("{name}.{label}"), us(quantile) as f64);
        }
        Ok(vitals)
    })
}
