//! The soak run: one broker without a restart, while its clients, groups and topics come and go.
//!
//! Each cycle runs all `workloads` side by side and checks their records. The broker is sampled between cycles,
//! and `growth` decides whether its memory, disk space and descriptors have levelled off.

mod growth;
mod visitors;
mod workloads;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anabranch_testkit::Launcher;
use anyhow::{Context, Result, anyhow, ensure};

use crate::broker::cpu_seconds;
use crate::drive::admin::Admin;
use crate::machine::{own_cpu_seconds, proc_number};
use crate::say;
use growth::Sample;
use workloads::{Counts, Cycle};

/// A cycle that ends sooner waits for the rest of this time.
const CYCLE: Duration = Duration::from_secs(10);

/// State expires in a minute instead of days, and the cache is small, so both are steady after a few minutes.
const SETTINGS: [(&str, &str); 11] = [
    ("cache.bytes", "16MiB"),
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

type Workload = fn(&Cycle<'_>) -> Result<()>;

const WORKLOADS: [(&str, Workload); 5] = [
    ("the unsplit group", workloads::unsplit_group),
    ("the split group", workloads::split_group),
    ("the share group", workloads::share_group),
    ("transactions", workloads::transactions),
    ("visitors", visitors::visit),
];

#[derive(clap::Args)]
pub(crate) struct SoakArgs {
    /// Anabranch's binary
    #[arg(long)]
    binary: PathBuf,
    /// How long it runs. Caches fill during the first third, which takes a run of at least 15 minutes
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    minutes: u32,
    /// A further setting of the broker; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// Runs the soak. The broker's data and log are kept if it fails.
pub(crate) fn run(args: &SoakArgs) -> Result<()> {
    let directory = std::env::temp_dir().join(format!("anabranch-soak-{}", std::process::id()));
    fs::create_dir(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    soak(args, &directory)
        .with_context(|| format!("the broker's data and log are in {}", directory.display()))?;
    Ok(fs::remove_dir_all(&directory)?)
}

fn soak(args: &SoakArgs, directory: &Path) -> Result<()> {
    let mut launcher = Launcher::new(&args.binary, directory.join("data"))?
        .wrapper(["setpriv", "--pdeathsig", "KILL"])
        .log(directory.join("broker.log"));
    for (name, value) in SETTINGS {
        if !args.set.iter().any(|pair| pair.split('=').next() == Some(name)) {
            launcher = launcher.set(name, value);
        }
    }
    let launcher = launcher.args(args.set.iter().flat_map(|pair| ["--set", pair]));
    let mut broker = launcher.start()?;
    let (began, counts, mut samples) = (Instant::now(), Counts::default(), Vec::new());
    let mut resident = Admin::connect(launcher.kafka())?;
    while began.elapsed().as_secs() < u64::from(args.minutes) * 60 {
        let (due, number) = (Instant::now() + CYCLE, samples.len());
        let cycle = Cycle {
            address: launcher.kafka(),
            http: launcher.http(),
            number,
            counts: &counts,
        };
        visitors::update_table(&cycle, &mut resident)
            .and_then(|()| run_cycle(&cycle))
            .with_context(|| format!("cycle {number}"))?;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let sample = sample(broker.id(), launcher.data())?;
        say(&format!("{:5} s: {sample}", began.elapsed().as_secs()));
        samples.push(sample);
    }
    let cores = (cpu_seconds(broker.id()).unwrap_or(0.0) + own_cpu_seconds()) / began.elapsed().as_secs_f64();
    say(&format!("{} cycles on {cores:.2} cores: {counts}", samples.len()));
    let status = broker.stop()?;
    ensure!(status.success(), "the broker ended with {status}");
    ensure!(
        counts.splits() * 2 >= samples.len() as u64,
        "fewer than half of the cycles had a split"
    );
    say(&growth::check(&samples)?);
    Ok(())
}

fn run_cycle(cycle: &Cycle<'_>) -> Result<()> {
    thread::scope(|scope| {
        let threads = WORKLOADS.map(|(name, run)| scope.spawn(move || run(cycle).context(name)));
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a workload panicked"))?)
    })
}

fn sample(pid: u32, data: &Path) -> Result<Sample> {
    let open = Vec::from_iter(fs::read_dir(format!("/proc/{pid}/fd"))?.flatten());
    // The spill has no name, and neither has a deleted segment that is still open.
    let files = open.iter().flat_map(|entry| fs::metadata(entry.path()));
    let nameless: u64 = files
        .filter(|file| file.nlink() == 0)
        .map(|file| file.blocks())
        .sum();
    // Pages of the binary do not count: the kernel loads and drops them as it likes.
    let kib = |field| proc_number(pid, "status", field).context("the broker has ended");
    Ok(Sample {
        memory_mb: (kib("RssAnon")? + kib("VmSwap")?) * 1024.0 / 1e6,
        disk_mb: (blocks(data) + nameless) as f64 * 512.0 / 1e6,
        descriptors: open.len() as f64,
    })
}

/// Returns the blocks of 512 bytes below a path. A file that is deleted meanwhile has none.
fn blocks(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| blocks(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks()),
    }
}
