//! Measures Anabranch and Apache Kafka side by side in one run and prints ratios.
//!
//! ```text
//! run: for each round, for each contender (forwards, then backwards):
//!   wait for quiet -> level the field -> probe the disk -> start on empty data -> warm up -> cases -> stop
//! health: a load is repeated until Kafka is healthy in it
//! table: rows of (number, contender, compared with, target)   report: medians of per-round ratios
//! results: one run, as JSON, tables and a chart
//! ```
//!
//! The load is a raw driver over prepared bytes (`drive`), since ordinary clients are slower than the brokers; they
//! are a case of their own (`case::clients`). Elastic groups are measured with ordinary clients: `elastic`.

mod broker;
mod case;
mod chart;
mod drive;
mod elastic;
mod health;
mod machine;
mod provenance;
mod report;
mod results;
mod run;
mod soak;
mod table;

use anyhow::{Context, Result, ensure};
use broker::{Contender, Places};
use case::Scale;
use clap::{Args, Parser, Subcommand};
use results::Results;
use run::Plan;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The version of Apache Kafka in `kafka/pom.xml`.
const KAFKA: &str = "4.4.0";

/// What a quick run measures if nothing is named: all but elastic groups, which take as long again.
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
    /// Run one broker, or two nodes, under changing clients, and check that memory, disk space and descriptors level off
    Soak(soak::SoakArgs),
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
    /// Of the ids of --only, only the rows of the default run, with its loads
    #[arg(long)]
    main_rows: bool,
    /// Keep the cases that the same command has finished on this commit
    #[arg(long)]
    resume: bool,
    /// Compare with this binary of Anabranch instead of Kafka, in alternating turns
    #[arg(long, value_name = "BINARY", conflicts_with = "who")]
    baseline: Option<PathBuf>,
    /// Only these contenders: durable, relaxed, K0, K1
    #[arg(long, value_delimiter = ',')]
    who: Vec<String>,
    /// The handovers with which E2 is measured
    #[arg(long, value_delimiter = ',', default_value = "revoke,seamless")]
    handover: Vec<elastic::Handover>,
    /// Rounds, instead of three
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
    /// Write the results into this folder. Without it only the default run writes them, into bench
    #[arg(long, value_name = "FOLDER")]
    into: Option<PathBuf>,
    /// Where N1 installs its clients, if not in .cache/compat
    #[arg(long, value_name = "FOLDER")]
    cache: Option<PathBuf>,
    /// Print only; leave RESULTS.md as it is
    #[arg(long)]
    dry: bool,
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Run(args) => run(&args),
        Command::Soak(args) => soak::run(&args),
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
    Results::read(&folder.join("results.json"))?.write(folder)
}

fn plan(args: &RunArgs, bench: &Path) -> Result<Plan> {
    for name in args.only.chunks(1) {
        ensure!(
            table::all_ids().any(|id| table::wanted(name, id)),
            "--only: no row has the id `{}`; bench/README.md lists them",
            name[0]
        );
    }
    for name in args.who.chunks(1) {
        ensure!(
            Contender::ALL.iter().any(|who| table::wanted(name, who.name())),
            "--who: `{}` is none of durable, relaxed, K0 and K1",
            name[0]
        );
    }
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
    let mut scale = if args.quick { Scale::QUICK } else { Scale::FULL };
    scale.rounds = args.rounds.unwrap_or(scale.rounds);
    scale.load_seconds = args.load_seconds.unwrap_or(scale.load_seconds);
    scale.warm_up_seconds = args.warm_up_seconds.unwrap_or(scale.warm_up_seconds);
    scale.catch_up_gb = args.catch_up_gb.or(scale.catch_up_gb);
    scale.restart_gb = args.restart_gb.unwrap_or(scale.restart_gb);
    scale.is_main_only = args.main_rows || (args.only.is_empty() && args.who.is_empty() && !args.quick);
    Ok(Plan {
        places: Places {
            binary,
            jars: PathBuf::new(),
            work: bench.join(".work"),
            cache: args.cache.as_ref().map(std::path::absolute).transpose()?,
            kafka_threads: args.kafka_threads,
            kafka_heap: args.kafka_heap.clone(),
            kafka_set: args.kafka_set.clone(),
        },
        baseline: args.baseline.as_ref().map(std::path::absolute).transpose()?,
        scale,
        quick: args.quick,
        hurry: args.hurry,
        only: if args.quick && args.only.is_empty() {
            QUICK.map(str::to_owned).to_vec()
        } else {
            args.only.clone()
        },
        who: if args.baseline.is_some() {
            vec![Contender::Durable.name().into()]
        } else {
            args.who.clone()
        },
        handovers: args.handover.clone(),
    })
}

fn run(args: &RunArgs) -> Result<()> {
    let bench = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (mut plan, root) = (plan(args, bench)?, bench.join(".."));
    let contenders = Vec::from_iter(
        Contender::ALL
            .into_iter()
            .filter(|who| !plan.cases(*who).is_empty()),
    );
    ensure!(
        !contenders.is_empty() && plan.scale.rounds > 0,
        "these options leave nothing to measure"
    );
    let is_default = plan.only.is_empty() && plan.who.is_empty();
    let folder = args
        .into
        .as_deref()
        .or(is_default.then_some(bench))
        .filter(|_| !args.dry);
    let commit = provenance::clean_commit(&root);
    let words = measured(&Vec::from_iter(std::env::args().skip(2)));
    let mut results = Results {
        command: format!("cargo xtask bench {words}").trim().to_owned(),
        commit: if folder.is_some() || args.resume {
            Some(commit?)
        } else {
            commit.ok()
        },
        binary: provenance::version(&plan.places.binary)?,
        baseline: plan.baseline.as_deref().map(provenance::version).transpose()?,
        is_main_only: plan.scale.is_main_only,
        minutes: 0.0,
        machine: machine::Machine::read(),
        kafka: KAFKA.to_owned(),
        note: args.note.clone(),
        rounds: Vec::new(),
    };
    if let Some(commit) = results.commit.as_ref().filter(|_| folder == Some(bench)) {
        // `cargo xtask bench` builds the broker as the last commit that changed it.
        let built_as = std::env::var("SOURCE_COMMIT").ok().filter(|id| !id.is_empty());
        provenance::check_publishable(&results.binary, built_as.as_ref().unwrap_or(commit))?;
    }
    for directory in folder.into_iter().chain([plan.places.work.as_path()]) {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
    }
    let progress = results.progress_name().map(|name| plan.places.work.join(name));
    if let Some(path) = progress.as_ref().filter(|path| args.resume && path.exists()) {
        let saved = Results::read(path)?;
        results = Results {
            note: results.note.or(saved.note),
            ..saved
        };
    }
    raise_descriptor_limit()?;
    if contenders
        .iter()
        .any(|who| who.is_kafka() || plan.wants(*who, "P6"))
    {
        plan.places.jars = broker::kafka_jars()?;
    }
    if plan.wants(Contender::KafkaStock, "E2") {
        broker::parallel_consumer_jars()?;
    }
    say(&format!(
        "measuring {}; {:.1} minutes of this run are saved",
        results.binary, results.minutes
    ));
    let is_whole = plan.run(&mut results, progress.as_deref())?;
    say(&results.markdown());
    if let Some(folder) = folder {
        ensure!(
            provenance::clean_commit(&root).ok() == results.commit,
            "the checkout has changed during the run; restore it, and write the results with --resume"
        );
        results.write(folder)?;
    }
    ensure!(
        is_whole,
        "not everything was measured; the end of the report says why, and --resume tries those cases again"
    );
    let broken = report::broken(&results.lines());
    ensure!(broken.is_empty(), "promised and not met: {}", broken.join("; "));
    Ok(())
}

/// The words of a command that say what was measured: neither the note nor a path on this machine.
fn measured(words: &[String]) -> String {
    let mut kept = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let flag = word.split('=').next().unwrap_or_default();
        if ["--note", "--binary", "--baseline", "--into", "--cache"].contains(&flag) {
            if flag == word {
                words.next();
            }
        } else if word != "--resume" {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_and_paths_are_no_part_of_what_was_measured() {
        let words = [
            "--quick",
            "--note",
            "noisy",
            "--binary",
            "/x",
            "--into=/y",
            "--resume",
            "--only",
            "E1",
        ]
        .map(String::from);
        assert_eq!(measured(&words), "--quick --only E1");
    }
}
