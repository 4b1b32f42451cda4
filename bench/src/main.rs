//! Measures Anabranch and Apache Kafka side by side in one run and prints ratios.
//!
//! ```text
//! run: for each round, for each contender (forwards, then backwards):
//!   wait for quiet -> level the field -> probe the disk -> start on empty data -> warm up -> cases -> stop
//! table: rows of (number, contender, compared with, target)   report: medians of per-round ratios
//! results: one run, as JSON, tables and a chart
//! ```
//!
//! The load is a raw driver over prepared bytes (`drive`), since ordinary clients are slower than the brokers; they
//! are a case of their own (`case::clients`). Elastic groups (E1–E12) are measured with ordinary clients: `elastic`.

mod broker;
mod case;
mod chart;
mod drive;
mod elastic;
mod machine;
mod report;
mod results;
mod run;
mod table;

use anyhow::{Context, Result, bail};
use broker::{Contender, Places};
use case::Scale;
use clap::{Args, Parser, Subcommand};
use results::Results;
use run::Plan;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The version of Apache Kafka in `kafka/pom.xml`.
const KAFKA: &str = "4.3.1";

/// What a quick run measures if nothing is named: all but elastic groups and queues, which take as long again.
const QUICK: [&str; 7] = ["P", "C", "L", "S", "M", "U", "R"];

#[derive(Parser)]
#[command(about = "Anabranch and Apache Kafka side by side")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Measure, print the tables, write RESULTS.md and the numbers beside it
    Run(Box<RunArgs>),
    /// Write RESULTS.md anew from what was measured, after the rules of the table have changed
    Table {
        /// The folder of the results, if it is not bench
        folder: Option<PathBuf>,
    },
}

#[derive(Args)]
struct RunArgs {
    /// One short round: rougher numbers in about ten minutes, without elastic groups unless --only names them
    #[arg(long)]
    quick: bool,
    /// Only these ids, such as P1,P5; a letter stands for those that begin with it: E for E1 to E14
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only these contenders: durable, relaxed, K0, K1
    #[arg(long, value_delimiter = ',')]
    who: Vec<String>,
    /// The handovers with which E2 is measured
    #[arg(long, value_delimiter = ',', default_value = "revoke,seamless")]
    handover: Vec<elastic::Handover>,
    /// Rounds, instead of three; a complete run repeats only its main rows
    #[arg(long)]
    rounds: Option<u32>,
    /// Seconds each load counts, instead of the scale's own
    #[arg(long)]
    load_seconds: Option<u64>,
    /// Seconds of load before the first case, instead of the scale's own
    #[arg(long)]
    warm_up_seconds: Option<u64>,
    /// Gigabytes that the catch-up reader of C2 reads, instead of the scale's own
    #[arg(long)]
    catch_up_gb: Option<u64>,
    /// Gigabytes stored before the restart of R1, instead of the scale's own
    #[arg(long)]
    restart_gb: Option<u64>,
    /// Anabranch's binary; this workspace's build with the profile `dist` if not given
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Network and IO threads of Kafka, each; its defaults (3 and 8) if not given
    #[arg(long)]
    kafka_threads: Option<u32>,
    /// Kafka's heap
    #[arg(long, default_value = "1g")]
    kafka_heap: String,
    /// A property of Kafka's broker, as KEY=VALUE, to try what it does with another; may be given several times
    #[arg(long, value_name = "KEY=VALUE")]
    kafka_set: Vec<String>,
    /// Do not wait for a quiet machine, nor touch its memory: to try things out
    #[arg(long)]
    hurry: bool,
    /// A sentence about the circumstances, for the top of RESULTS.md
    #[arg(long)]
    note: Option<String>,
    /// Write the results into this folder. Without it only a complete run writes them, into bench
    #[arg(long, value_name = "FOLDER")]
    into: Option<PathBuf>,
    /// Where upstream.py installs its clients, if not in .cache/compat
    #[arg(long, value_name = "FOLDER")]
    cache: Option<PathBuf>,
    /// Print only; leave RESULTS.md as it is
    #[arg(long)]
    dry: bool,
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Run(args) => run(&args),
        Command::Table { folder } => table_anew(folder.as_deref()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&format!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints a line of the report.
#[expect(clippy::print_stdout, reason = "the report of this tool is its output")]
pub(crate) fn say(line: &str) {
    println!("{line}");
}

fn table_anew(folder: Option<&Path>) -> Result<()> {
    let folder = folder.unwrap_or(Path::new(env!("CARGO_MANIFEST_DIR")));
    Results::read(folder)?.write(folder)
}

fn run(args: &RunArgs) -> Result<()> {
    let bench = Path::new(env!("CARGO_MANIFEST_DIR"));
    let work = bench.join(".work");
    std::fs::create_dir_all(&work)?;
    let binary = args
        .binary
        .clone()
        .unwrap_or_else(|| bench.join("../target/dist/anabranch"));
    let binary = binary.canonicalize().with_context(|| {
        format!(
            "no binary at {}: build it (cargo build --profile dist -p anabranch) or name one with --binary",
            binary.display()
        )
    })?;
    let results = args.into.as_deref().unwrap_or(bench);
    std::fs::create_dir_all(results).with_context(|| format!("cannot create {}", results.display()))?;
    raise_descriptor_limit()?;
    let mut scale = if args.quick { Scale::QUICK } else { Scale::FULL };
    scale.rounds = args.rounds.unwrap_or(scale.rounds);
    scale.load_seconds = args.load_seconds.unwrap_or(scale.load_seconds);
    scale.warm_up_seconds = args.warm_up_seconds.unwrap_or(scale.warm_up_seconds);
    scale.catch_up_gb = args.catch_up_gb.or(scale.catch_up_gb);
    scale.restart_gb = args.restart_gb.unwrap_or(scale.restart_gb);
    let runs_kafka = |one: &Contender| one.is_kafka() && table::wanted(&args.who, one.name());
    let needs_java = Contender::ALL.iter().any(runs_kafka) || table::wanted(&args.only, "P6");
    let places = Places {
        binary,
        jars: match needs_java {
            true => broker::kafka_jars(bench)?,
            false => PathBuf::new(),
        },
        work,
        kafka_threads: args.kafka_threads,
        kafka_heap: args.kafka_heap.clone(),
        kafka_set: args.kafka_set.clone(),
    };
    let profile = places.profile().unwrap_or_else(|| "unknown".to_owned());
    say(&format!(
        "measuring {}, build profile {profile}",
        places.binary.display()
    ));
    let (began, plan) = (
        std::time::Instant::now(),
        Plan {
            places,
            scale,
            quick: args.quick,
            hurry: args.hurry,
            only: match args.quick && args.only.is_empty() {
                true => QUICK.map(str::to_owned).to_vec(),
                false => args.only.clone(),
            },
            who: args.who.clone(),
            handovers: args.handover.clone(),
        },
    );
    let mut measured = Results {
        rounds: plan.run()?,
        upstream: None,
        command: format!(
            "cargo xtask bench {}",
            measured(&Vec::from_iter(std::env::args().skip(2)))
        )
        .trim()
        .to_owned(),
        profile,
        minutes: 0.0,
        machine: machine::Machine::read(),
        kafka: KAFKA.to_owned(),
        note: args.note.clone(),
    };
    if plan.is_complete() {
        match upstream(bench, &plan.places.binary, args.cache.as_deref()) {
            Ok(table) => measured.upstream = Some(table),
            Err(error) => measured
                .rounds
                .iter_mut()
                .take(1)
                .for_each(|round| round.failures.push(format!("{error:#}"))),
        }
    }
    measured.minutes = began.elapsed().as_secs_f64() / 60.0;
    say(&measured.markdown());
    if !args.dry && (plan.is_complete() || args.into.is_some()) {
        measured.write(results)?;
    }
    if measured.rounds.iter().any(|round| !round.failures.is_empty()) {
        bail!("not everything was measured; the end of the report says why");
    }
    let broken = report::broken(&report::lines(&measured.rounds));
    if !broken.is_empty() {
        bail!("promised and not met: {}", broken.join("; "));
    }
    Ok(())
}

/// Runs the cases of upstream mode that need one Kafka broker, and returns their table.
fn upstream(bench: &Path, binary: &Path, cache: Option<&Path>) -> Result<String> {
    let mut python = std::process::Command::new("python3");
    python.arg(bench.join("upstream.py")).arg("--binary").arg(binary);
    python.args(cache.into_iter().flat_map(|cache| [Path::new("--cache"), cache]));
    for case in [
        "split-rate",
        "catch-up",
        "latency",
        "amplification",
        "memory",
        "produce",
        "commit",
        "wide-catch-up",
        "idle",
        "group-pauses",
        "frozen-owner",
    ] {
        python.args(["--only", case]);
    }
    let output = python
        .stderr(std::process::Stdio::inherit())
        .output()
        .context("cannot start python3")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let rows: Vec<&str> = text.lines().filter(|line| line.starts_with('|')).collect();
    // Its exit code is also not 0 if a target is missed.
    if rows.is_empty() || rows.iter().any(|row| row.ends_with("FAILED |")) {
        bail!("upstream.py has failed: {}", rows.join(" "));
    }
    Ok(rows.join("\n") + "\n")
}

/// The words of a command that say what was measured: neither the note nor a path on this machine.
fn measured(words: &[String]) -> String {
    let mut kept = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if ["--note", "--binary", "--into", "--cache"].contains(&word.as_str()) {
            words.next();
        } else {
            kept.push(word.as_str());
        }
    }
    kept.join(" ")
}

/// Thousands of idle connections need thousands of descriptors.
fn raise_descriptor_limit() -> Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            maximum: limit.maximum,
        },
    )
    .context("cannot raise the limit of open files")
}

/// Pins this process to a core, or frees it again.
pub(crate) fn pin(core: Option<usize>) -> Result<()> {
    use rustix::thread::{CpuSet, sched_setaffinity};
    let mut cores = CpuSet::new();
    let all = std::thread::available_parallelism().map_or(1, usize::from).max(2);
    (0..all)
        .filter(|number| core.is_none_or(|one| one == *number))
        .for_each(|number| cores.set(number));
    sched_setaffinity(None, &cores).context("cannot choose the core of the driver")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_and_paths_are_no_part_of_what_was_measured() {
        let words = ["--quick", "--note", "noisy", "--binary", "/x", "--only", "E1"].map(String::from);
        assert_eq!(measured(&words), "--quick --only E1");
    }
}
