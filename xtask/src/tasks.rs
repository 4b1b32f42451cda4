//! The parts of `test` as commands of their own.

use crate::programs::{self, Build};
use crate::setup::{Host, Machine, tools};
use crate::step::{cargo, command, finish, root, run, run_in, target};
use crate::tuned;
use anyhow::{Context, Result, bail, ensure};
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// The profile of the exploration: as fast as `dist`, without the long link.
const PROFILE: &str = "fast";

/// Real clients against the real binary.
pub(crate) fn compat(args: &[String]) -> Result<String> {
    programs::build(Build::Fast)?;
    run_compat(Build::Fast, args)?;
    Ok("every scenario met its expectation".into())
}

/// Runs `compat/run.py` against programs that are already built.
pub(crate) fn run_compat<S: AsRef<OsStr>>(build: Build, args: &[S]) -> Result<()> {
    // The rules by which the runner judges have tests of their own.
    run(
        "python3",
        &["-m", "unittest", "discover", "--quiet", "compat/tests"],
    )?;
    // `--write-results` resumes too, and is for more than the sample.
    let resume = if build == Build::Fast {
        "--write-results"
    } else {
        "--resume"
    };
    finish(
        command("python3")
            .args(["compat/run.py", "--binary", &build.path("anabranch")])
            .args(std::env::var_os(crate::suite::RESUME_VARIABLE).map(|_| resume))
            .args(args),
    )
}

/// What docs/first-split.md says, done in each of its languages.
pub(crate) fn guides(args: &[String]) -> Result<String> {
    let mut command = vec!["--scenario".to_owned(), "guide-".into()];
    command.extend_from_slice(args);
    compat(&command)
}

/// kill -9 under load, restart, verify against what the clients were told.
pub(crate) fn crash(args: &[String]) -> Result<String> {
    programs::build(Build::Fast)?;
    run_crash(Build::Fast, args)?;
    Ok("nothing acknowledged was lost, reordered, doubled or invented".into())
}

/// Runs the crash cycles with programs that are already built.
pub(crate) fn run_crash<S: AsRef<OsStr>>(build: Build, args: &[S]) -> Result<()> {
    finish(
        command(build.path("anabranch-crash"))
            .args(["--binary", &build.path("anabranch")])
            .args(args),
    )
}

/// Faults of three nodes, three Kafka brokers and the network between them, during splits.
pub(crate) fn faults(args: &[String]) -> Result<String> {
    programs::build(Build::Fast)?;
    run_faults(Build::Fast, args)?;
    Ok("no record was lost, and no key out of order".into())
}

/// Runs `compat/faults.py` against programs that are already built.
pub(crate) fn run_faults<S: AsRef<OsStr>>(build: Build, args: &[S]) -> Result<()> {
    finish(
        command("python3")
            .args(["compat/faults.py", "--binary", &build.path("anabranch")])
            .args(args),
    )
}

/// Runs one broker without a restart, while clients, groups and topics come and go.
pub(crate) fn soak(args: &[String]) -> Result<String> {
    programs::build(Build::Fast)?;
    run_soak(args)?;
    Ok("every record was delivered, and memory, disk space and descriptors have levelled off".into())
}

/// Runs the soak with programs of the profile `fast` that are already built.
pub(crate) fn run_soak(args: &[String]) -> Result<()> {
    finish(
        command(Build::Fast.path("anabranch-bench"))
            .args(["soak", "--binary", &Build::Fast.path("anabranch")])
            .args(args),
    )
}

/// A real Kafka cluster in the foreground. Returns only if it cannot be started.
pub(crate) fn kafka(args: &[String]) -> Result<String> {
    // The script takes this process's place, so that after Ctrl-C the shell waits until Kafka has stopped.
    let error = command("python3")
        .arg("compat/kafka_cluster.py")
        .args(args)
        .exec();
    Err(error).context("cannot start python3; is it installed?")
}

/// The console in headless Chromium, before the real binary with real members. With `--shots FOLDER` it leaves pictures of
/// each view there, in both themes and two sizes.
pub(crate) fn console(args: &[String]) -> Result<String> {
    let shots = match args {
        [] => None,
        [flag, folder] if flag == "--shots" => Some(std::path::absolute(folder)?),
        _ => bail!("usage: cargo xtask console [--shots FOLDER]"),
    };
    programs::build(Build::Fast)?;
    run_console(Build::Fast, shots)?;
    Ok("the console shows what the broker does, and does what it is told".into())
}

/// Runs the console's tests against a broker that is already built.
pub(crate) fn run_console(build: Build, shots: Option<PathBuf>) -> Result<()> {
    let folder = root().join("console");
    // The pure parts need nothing but Node.
    run_in(&folder, "npm", &["run", "--silent", "test"])?;
    run_in(
        &folder,
        "npm",
        &["ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"],
    )?;
    let chromium = Host.probe(&tools::CHROMIUM).context(
        "no Chromium was found; `cargo xtask test --only console` installs it, or set CHROMIUM to its path",
    )?;
    finish(
        command("npm")
            .args(["run", "--silent", "test:browser"])
            .current_dir(&folder)
            .env("ANABRANCH", build.path("anabranch"))
            .env("CHROMIUM", chromium.trim())
            .envs(shots.map(|shots| ("SHOTS", shots))),
    )
}

const HELD: &str = "every invariant held for every seed";

/// Whole brokers with model clients and faults, from seeds.
pub(crate) fn sim(args: &[String]) -> Result<String> {
    let is_mutants = args.iter().any(|arg| arg.starts_with("--mutant"));
    if args.iter().any(|arg| arg == "--tuned") {
        ensure!(
            !is_mutants,
            "--tuned is for long runs of the broker as it is, not for mutants"
        );
        let args: Vec<&String> = args.iter().filter(|arg| *arg != "--tuned").collect();
        run(&tuned::simulator()?.to_string_lossy(), &args)?;
        return Ok(HELD.into());
    }
    run(&programs::simulator(is_mutants)?, args)?;
    if args.iter().any(|arg| arg == "--mutants")
        && !args.iter().any(|arg| arg == "--share" || arg == "--placement")
    {
        explore(&["--only".into(), "planted faults".into()])?;
    }
    Ok(match is_mutants {
        true => "every mutant was caught".into(),
        false => HELD.into(),
    })
}

/// The divided cursor with model clients, through every order of events; and every planted fault found.
pub(crate) fn explore(args: &[String]) -> Result<String> {
    let mut command = Command::new("cargo");
    command
        .args(["test", "--locked", "--quiet", "--profile", PROFILE])
        .args(["--package", "anabranch-core", "--lib"])
        .args(["cursor::tests::explore", "--", "--nocapture"])
        .env("ANABRANCH_EXPLORE", "all")
        .env("ANABRANCH_EXPLORE_WALKS", "200")
        .current_dir(root());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let variable = match arg.as_str() {
            "--only" => "ANABRANCH_EXPLORE",
            "--bound" => "ANABRANCH_EXPLORE_BOUND",
            "--walks" => "ANABRANCH_EXPLORE_WALKS",
            other => bail!("unknown argument `{other}`; see `cargo xtask`"),
        };
        let Some(value) = args.next() else {
            bail!("`{arg}` needs a value")
        };
        command.env(variable, value);
    }
    let status = command.status().context("cannot start cargo")?;
    if !status.success() {
        bail!("a setting does not hold, or a fault was not found");
    }
    Ok("no violation in what was explored, and every planted fault was found".into())
}

/// Anabranch and Apache Kafka in one run.
pub(crate) fn bench(args: &[String]) -> Result<String> {
    cargo("build --locked --profile dist --package anabranch --package anabranch-bench")?;
    finish(
        command(target().join("dist/anabranch-bench"))
            .arg("run")
            .args(args),
    )?;
    Ok("the tables are above".into())
}
