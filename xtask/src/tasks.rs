//! The parts of `test` as commands of their own.

use crate::checkout::Checkout;
use crate::programs::{self, BENCH, BROKER, Build, COMMIT_VARIABLE, CRASH, GUIDE, SIMULATOR};
use crate::results::Inputs;
use crate::setup::{Host, Machine, tools};
use crate::step::{command, finish, root, run, run_in, target};
use crate::tuned;
use anyhow::{Context, Result, bail, ensure};
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;

/// The tools that install and run the real clients.
pub(crate) const CLIENT_TOOLS: &[tools::Tool] = &[
    tools::PYTHON,
    tools::JDK,
    tools::MAVEN,
    tools::GO,
    tools::NODE,
    tools::KCAT,
];

/// Pathspecs of the real clients and their scenarios.
pub(crate) const CLIENT_FILES: &[&str] = &["compat", "docs/guide", ":!*.md"];

/// Real clients against the real binary.
pub(crate) fn compat(args: &[String]) -> Result<String> {
    let (mut build, args) = Build::chosen_by(args, Build::Dev);
    // A page of results describes what users run.
    if args.iter().any(|arg| arg == "--write-results") {
        build = Build::Release;
    }
    programs::build(build, &[BROKER, GUIDE])?;
    run_compat(build, &args)?;
    Ok("every scenario met its expectation".into())
}

/// Runs `compat/run.py` against programs that are already built.
pub(crate) fn run_compat<S: AsRef<OsStr>>(build: Build, args: &[S]) -> Result<()> {
    // The rules by which the runner judges have tests of their own.
    run(
        "python3",
        &["-m", "unittest", "discover", "--quiet", "compat/tests"],
    )?;
    // The runner adds the broker, which `--binary` may replace, and what only some rows read.
    let inputs = Inputs {
        executables: vec![build.path(GUIDE)],
        files: CLIENT_FILES.iter().map(ToString::to_string).collect(),
        settings: Host.versions(CLIENT_TOOLS),
    };
    finish(
        command("python3")
            .args(["compat/run.py", "--binary", &build.path(BROKER)])
            .env("COMPAT_INPUTS", inputs.key(&Checkout::own())?)
            .env(COMMIT_VARIABLE, build.commit()?)
            .args(args),
    )
}

/// What docs/standalone/first-split.md says, done in each of its languages.
pub(crate) fn guides(args: &[String]) -> Result<String> {
    let mut command = vec!["--scenario".to_owned(), "guide-".into()];
    command.extend_from_slice(args);
    compat(&command)
}

/// kill -9 under load, restart, verify against what the clients were told.
pub(crate) fn crash(args: &[String]) -> Result<String> {
    let (build, args) = Build::chosen_by(args, Build::Test);
    programs::build(build, &[BROKER, CRASH])?;
    run_crash(build, &args)?;
    Ok("nothing acknowledged was lost, reordered, doubled or invented".into())
}

/// Runs the crash cycles with programs that are already built.
pub(crate) fn run_crash<S: AsRef<OsStr>>(build: Build, args: &[S]) -> Result<()> {
    finish(
        command(build.path(CRASH))
            .args(["--binary", &build.path(BROKER)])
            .args(args),
    )
}

/// Faults of three nodes, three Kafka brokers and the network between them, during splits.
pub(crate) fn faults(args: &[String]) -> Result<String> {
    let (build, args) = Build::chosen_by(args, Build::Test);
    programs::build(build, &[BROKER])?;
    run_faults(build, &args)?;
    Ok("no record was lost, and no key out of order".into())
}

/// Runs `compat/faults.py` against programs that are already built.
pub(crate) fn run_faults<S: AsRef<OsStr>>(build: Build, args: &[S]) -> Result<()> {
    finish(
        command("python3")
            .args(["compat/faults.py", "--binary", &build.path(BROKER)])
            .args(args),
    )
}

/// Runs one broker, or two nodes, without a restart, while clients, groups and topics come and go.
pub(crate) fn soak(args: &[String]) -> Result<String> {
    programs::build(Build::Release, &[BROKER, BENCH])?;
    run_soak(args)?;
    Ok("every record was delivered, and memory, disk space and descriptors have levelled off".into())
}

/// Runs the soak with programs of the profile `release` that are already built.
pub(crate) fn run_soak(args: &[String]) -> Result<()> {
    finish(
        command(Build::Release.path(BENCH))
            .args(["soak", "--binary", &Build::Release.path(BROKER)])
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
    let (build, args) = Build::chosen_by(args, Build::Dev);
    let shots = match &args[..] {
        [] => None,
        [flag, folder] if flag == "--shots" => Some(std::path::absolute(folder)?),
        _ => bail!("usage: cargo xtask console [--optimised | --release] [--shots FOLDER]"),
    };
    programs::build(build, &[BROKER])?;
    run_console_without_browser()?;
    run_console(build, shots)?;
    Ok("the console shows what the broker does, and does what it is told".into())
}

/// Runs the tests of the console's pure parts, which need nothing but Node.
pub(crate) fn run_console_without_browser() -> Result<()> {
    run_in(&root().join("console"), "npm", &["run", "--silent", "test"])
}

/// Runs the console's tests in a browser, against a broker that is already built.
pub(crate) fn run_console(build: Build, shots: Option<PathBuf>) -> Result<()> {
    let folder = root().join("console");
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
            .env("ANABRANCH", build.path(BROKER))
            .env("CHROMIUM", chromium.trim())
            .envs(shots.map(|shots| ("SHOTS", shots))),
    )
}

const HELD: &str = "every invariant held for every seed";

/// Whole brokers with model clients and faults, from seeds.
pub(crate) fn sim(args: &[String]) -> Result<String> {
    let is_mutants = args.iter().any(|arg| arg.starts_with("--mutant"));
    let is_one_seed = args.array_windows().any(|pair| *pair == ["--seeds", "1"]);
    // One seed ends before the optimiser would. A seed has the same course in all builds.
    let default = if is_one_seed && !is_mutants {
        Build::Dev
    } else {
        Build::Test
    };
    let (build, args) = Build::chosen_by(args, default);
    if args.iter().any(|arg| arg == "--tuned") {
        ensure!(
            !is_mutants,
            "--tuned is for long runs of the broker as it is, not for mutants"
        );
        let args: Vec<&String> = args.iter().filter(|arg| *arg != "--tuned").collect();
        run(&tuned::simulator()?.to_string_lossy(), &args)?;
        return Ok(HELD.into());
    }
    ensure!(
        !is_mutants || build == Build::Test,
        "only the test build has mutants; leave out --release"
    );
    programs::build(build, &[SIMULATOR])?;
    run(&build.path(SIMULATOR), &args)?;
    if args == ["--fingerprint"] {
        return Ok("the hashes of all sets are above".into());
    }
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
    let mut command = command("cargo");
    command
        .args(["test", "--locked", "--quiet", "--release"])
        .args(["--package", "anabranch-core", "--lib"])
        .args(["cursor::tests::explore", "--", "--nocapture"])
        .env("ANABRANCH_EXPLORE", "all")
        .env("ANABRANCH_EXPLORE_WALKS", "200");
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
    let commit = Build::Release.commit()?;
    finish(
        command("cargo")
            .args(["build", "--locked", "--profile", "dist"])
            .args(["--package", BROKER, "--package", BENCH])
            .env(COMMIT_VARIABLE, &commit),
    )?;
    finish(
        command(target().join("dist/anabranch-bench"))
            .env(COMMIT_VARIABLE, &commit)
            .arg("run")
            .args(args),
    )?;
    Ok("the tables are above".into())
}
