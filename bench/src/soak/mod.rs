//! The soak runs: a broker, or two nodes, without a restart, while their clients, groups and topics come and go.
//!
//! Each cycle runs its `workloads` side by side and checks their records. The servers are sampled between cycles,
//! and `growth` decides whether what they hold has levelled off. `embedded` and `upstream` set the two runs up.

mod embedded;
mod growth;
mod upstream;
mod usage;
mod visitors;
mod workloads;

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anabranch_testkit::Launcher;
use anyhow::{Context, Result, anyhow, ensure};

use crate::broker::cpu_seconds;
use crate::machine::own_cpu_seconds;
use crate::say;
use workloads::{Counts, Cycle};

type Workload = fn(&Cycle<'_>) -> Result<()>;

#[derive(clap::Args)]
pub(crate) struct SoakArgs {
    /// Anabranch's binary
    #[arg(long)]
    binary: PathBuf,
    /// Run two nodes in front of Apache Kafka, instead of one broker on its own log. It needs Java and Maven
    #[arg(long)]
    upstream: bool,
    /// How long it runs. Caches fill at first, which takes a run of at least 15 minutes
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// A further setting of the broker or the nodes; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// Runs the soak. The data and the logs are kept if it fails.
pub(crate) fn run(args: &SoakArgs) -> Result<()> {
    let directory = std::env::temp_dir().join(format!("anabranch-soak-{}", std::process::id()));
    fs::create_dir(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let soak = if args.upstream {
        upstream::soak
    } else {
        embedded::soak
    };
    soak(args, &directory)
        .with_context(|| format!("the data and the logs are in {}", directory.display()))?;
    Ok(fs::remove_dir_all(&directory)?)
}

impl SoakArgs {
    /// Prepares a server with `settings`, which those of the command line override.
    fn launcher(&self, directory: &Path, name: &str, settings: &[(&str, &str)]) -> Result<Launcher> {
        let mut launcher = Launcher::new(&self.binary, directory.join(name))?
            .wrapper(["setpriv", "--pdeathsig", "KILL"])
            .log(directory.join(format!("{name}.log")));
        for (name, value) in settings {
            if !self.set.iter().any(|pair| pair.split('=').next() == Some(name)) {
                launcher = launcher.set(name, value);
            }
        }
        Ok(launcher.args(self.set.iter().flat_map(|pair| ["--set", pair])))
    }

    /// Runs cycles of at least `length` until the time is over, and prints a sample after each. Returns their number.
    fn repeat(
        &self,
        length: Duration,
        counts: &Counts,
        servers: &[u32],
        mut run: impl FnMut(usize) -> Result<()>,
        mut sample: impl FnMut(usize) -> Result<String>,
    ) -> Result<usize> {
        let began = Instant::now();
        let mut cycles = 0;
        while began.elapsed().as_secs() < u64::from(self.minutes) * 60 {
            let due = Instant::now() + length;
            run(cycles).with_context(|| format!("cycle {cycles}"))?;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            say(&format!("{:5} s: {}", began.elapsed().as_secs(), sample(cycles)?));
            cycles += 1;
        }
        let seconds = servers.iter().filter_map(|pid| cpu_seconds(*pid)).sum::<f64>() + own_cpu_seconds();
        let cores = seconds / began.elapsed().as_secs_f64();
        say(&format!("{cycles} cycles on {cores:.2} cores: {counts}"));
        ensure!(
            counts.splits() * 2 >= cycles as u64,
            "fewer than half of the cycles had a split"
        );
        Ok(cycles)
    }
}

/// Runs each task in a thread of its own, and returns the first error.
fn side_by_side<T: Send>(
    tasks: impl IntoIterator<Item = T>,
    run: impl Fn(T) -> Result<()> + Sync,
) -> Result<()> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(tasks.into_iter().map(|task| scope.spawn(|| run(task))));
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a workload panicked"))?)
    })
}
