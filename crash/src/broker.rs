//! The broker of a crash run: its settings, and the process that is killed and restarted.

use anabranch_testkit::{Launcher, Process};
use anyhow::{Context, Result};
use std::path::Path;
use std::time::{Duration, Instant};

/// A broker that does not accept connections after this long counts as failed.
const START_MAX: Duration = Duration::from_secs(20);

pub(crate) struct Broker {
    launcher: Launcher,
    process: Option<Process>,
}

impl Broker {
    pub(crate) fn new(binary: &Path, work: &Path) -> Result<Self> {
        let launcher = Launcher::new(binary, work.join("data"))?
            .log(work.join("broker.log"))
            .timeout(START_MAX)
            .args(["--test-without-budgets"])
            // Small segments: many changes of segment and snapshots to die in.
            .set("wal.segment.bytes", "2097152")
            .set("log.cleaner.backoff.ms", "100")
            // Members that could not say goodbye are missed soon, and shares are looked at often.
            .set("group.consumer.min.session.timeout.ms", "6000")
            .set("group.consumer.session.timeout.ms", "6000")
            .set("group.consumer.heartbeat.interval.ms", "500")
            // No record of a share group is given up, however often it is released.
            .set("group.share.max.delivery.count.limit", "1000")
            .set("group.share.delivery.count.limit", "1000")
            .set("elastic.interval.ms", "200");
        Ok(Self {
            launcher,
            process: None,
        })
    }

    pub(crate) fn address(&self) -> &str {
        self.launcher.kafka()
    }

    pub(crate) fn data(&self) -> &Path {
        self.launcher.data()
    }

    /// Starts the process and waits until it accepts connections; returns the milliseconds that took.
    pub(crate) fn start(&mut self) -> Result<u128> {
        let begin = Instant::now();
        let process = self.process.insert(self.launcher.spawn()?);
        process.wait_until_listening(self.launcher.kafka())?;
        Ok(begin.elapsed().as_millis())
    }

    /// Sends SIGKILL and waits for the exit. Fails if the broker had already exited by itself.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.process.take().context("the broker is not running")?.kill()
    }
}
