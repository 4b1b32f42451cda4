//! The soak run of one broker on the embedded log.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::growth::{Levels, Resource};
use super::usage::{Usage, memory_mb};
use super::workloads::{self, Counts, Cycle};
use super::{SoakArgs, Workload, side_by_side, visitors};
use crate::drive::admin::Admin;
use crate::say;

/// A cycle that ends sooner waits for the rest of this time.
const CYCLE: Duration = Duration::from_secs(10);

/// State expires in a minute instead of days, and the cache is small, so both are steady after a few minutes.
/// All groups are enabled.
const SETTINGS: [(&str, &str); 12] = [
    ("cache.bytes", "16MiB"),
    ("elastic.order", "key"),
    ("group.consumer.heartbeat.interval.ms", "1000"),
    ("log.cleaner.delete.retention.ms", "30000"),
    ("log.retention.check.interval.ms", "5000"),
    ("log.retention.ms", "120000"),
    ("log.roll.ms", "10000"),
    ("offsets.retention.check.interval.ms", "5000"),
    ("offsets.retention.minutes", "2"),
    ("producer.id.expiration.ms", "60000"),
    ("transactional.id.expiration.ms", "60000"),
    ("auto.create.topics.enable", "false"),
];

const WORKLOADS: [(&str, Workload); 5] = [
    ("the unsplit group", workloads::unsplit_group),
    ("the split group", workloads::split_group),
    ("the share group", workloads::share_group),
    ("transactions", workloads::transactions),
    ("visitors", visitors::visit),
];

pub(super) const RESOURCES: [Resource; 3] = [
    Resource {
        name: "MB of memory",
        allowance: 3.0,
    },
    Resource {
        name: "MB of disk",
        allowance: 12.0,
    },
    Resource {
        name: "descriptors",
        allowance: 3.0,
    },
];

pub(super) fn soak(args: &SoakArgs, directory: &Path) -> Result<()> {
    let launcher = args.launcher(directory, "broker", &SETTINGS)?;
    let mut broker = launcher.start()?;
    let counts = Counts::default();
    let mut levels = Levels::new(RESOURCES, 3);
    let mut resident = Admin::connect(launcher.kafka())?;
    let run = |number| {
        let cycle = Cycle {
            address: launcher.kafka(),
            log_address: launcher.kafka(),
            http: launcher.http(),
            number,
            counts: &counts,
        };
        visitors::update_table(&cycle, &mut resident)?;
        side_by_side(WORKLOADS, |(name, run)| run(&cycle).context(name))
    };
    let sample = |_| {
        let usage = Usage::of(broker.id())?;
        Ok(levels.add([
            memory_mb(broker.id())?,
            usage.disk_mb(launcher.data()),
            usage.descriptors(),
        ]))
    };
    args.repeat(CYCLE, &counts, &[broker.id()], run, sample)?;
    let status = broker.stop()?;
    ensure!(status.success(), "the broker ended with {status}");
    say(&levels.check()?);
    Ok(())
}
