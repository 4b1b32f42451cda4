//! Runs test executables side by side, with one result for each.
//!
//! Cargo runs one executable at a time, and many of them mostly wait. So several Cargo commands go through the same list.
//! Each starts an executable through [`run`], which skips it if another command has claimed it.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::{env, thread};

use anyhow::{Context, Result};

use crate::programs::BROKER;
use crate::results::{Inputs, Results};
use crate::step::{finish, say, target};
use crate::suite::BUSY_VARIABLE;

/// So many executables run at once.
const LANES: usize = 3;

/// Names the directory in which an executable is claimed by creating its log.
const CLAIMS_VARIABLE: &str = "XTASK_CLAIMS";

/// Executables whose tests mostly wait for servers. They get two threads for each core.
const WAITING: [&str; 2] = ["anabranch.it", "anabranch-server.it"];

/// Is `true` if only the [`WAITING`] executables are to run, and `false` if only the others are.
pub(super) const WAITING_VARIABLE: &str = "XTASK_WAITING";

/// Packages whose tests only compute. They run at a low priority, so that tests with deadlines get the CPU first.
const COMPUTING: [&str; 4] = [
    "anabranch-core",
    "anabranch-engine",
    "anabranch-sim",
    "anabranch-wire",
];
const COMPUTING_NICENESS: i32 = 10;

/// Pathspecs of what a package's tests open outside the package. `include_str!` needs no entry.
const READS: &[(&str, &[&str])] = &[
    (
        BROKER,
        &[
            "deploy",
            "docs/reference/cli.md",
            "docs/reference/config.md",
            "docs/reference/limits.md",
            "docs/reference/metrics.md",
            "docs/reference/programs.md",
        ],
    ),
    ("anabranch-client", &["crates/tls/tests/fixtures"]),
    (
        "anabranch-server",
        &[
            "console/page",
            "crates/tls/tests/fixtures",
            "deploy",
            "docs/openapi.json",
            "docs/operate/alerts.md",
        ],
    ),
    ("anabranch-store", &["docs/format"]),
    ("xtask", &["."]),
];

/// Runs the executables of a `cargo test` command, and gives each these arguments. `cargo` returns that command.
pub(super) fn run_all(cargo: impl Fn() -> Result<Command> + Sync, arguments: &[&str]) -> Result<()> {
    let claims = target().join(format!("test-claims-{}", process::id()));
    // An interrupted run with the same process id may have left its claims.
    if claims.exists() {
        fs::remove_dir_all(&claims)?;
    }
    fs::create_dir_all(&claims).with_context(|| format!("cannot create {}", claims.display()))?;
    // This path still leads to this program if Cargo replaces its file.
    let xtask = format!("/proc/{}/exe", process::id());
    let runner = format!("target.'cfg(all())'.runner = ['{xtask}', 'test-executable']");
    let lane = || {
        finish(
            cargo()?
                .args(["--quiet", "--config", &runner, "--"])
                .args(arguments)
                .env(CLAIMS_VARIABLE, &claims),
        )
    };
    let results = thread::scope(|scope| {
        let lanes = [(); LANES].map(|()| scope.spawn(lane));
        lanes.map(|lane| lane.join().ok().context("a thread of xtask has panicked")?)
    });
    fs::remove_dir_all(&claims)?;
    results.into_iter().collect()
}

/// Runs a test executable for Cargo, in its package's directory, or reuses its result: `xtask test-executable PATH ARGS`.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let usage = "`test-executable` is internal; use `cargo xtask test --only unit`";
    let (executable, arguments) = args.split_first().context(usage)?;
    let package = env::var("CARGO_PKG_NAME").context(usage)?;
    let directory = env::var("CARGO_MANIFEST_DIR").context(usage)?;
    let claims = PathBuf::from(env::var_os(CLAIMS_VARIABLE).context(usage)?);
    let file = Path::new(executable).file_name().context(usage)?;
    let log_path = claims.join(file);
    let Some(log) = claim(&log_path)? else {
        return Ok(());
    };
    let mut inputs = Inputs {
        executables: vec![executable.clone()],
        files: vec![format!(":!{directory}/*.md"), directory],
        settings: arguments.to_vec(),
    };
    if let Some((_, files)) = READS.iter().find(|(name, _)| *name == package) {
        inputs.files.extend(files.iter().map(ToString::to_string));
    }
    if package == BROKER {
        let program = target().join("debug").join(BROKER);
        inputs.executables.push(program.to_string_lossy().into_owned());
    }
    // Cargo names it `TARGET-HASH`.
    let file = file.to_string_lossy();
    let name = format!("{package}.{}", file.split('-').next().unwrap_or_default());
    let is_waiting = WAITING.contains(&name.as_str());
    if env::var(WAITING_VARIABLE).is_ok_and(|wanted| wanted != is_waiting.to_string()) {
        return Ok(());
    }
    let mut tests = Command::new(executable);
    tests.args(arguments).stdout(log.try_clone()?).stderr(log);
    if is_waiting && env::var_os("RUST_TEST_THREADS").is_none() {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        tests.env("RUST_TEST_THREADS", (2 * cores).to_string());
    }
    if COMPUTING.contains(&package.as_str()) && env::var_os(BUSY_VARIABLE).is_none() {
        rustix::process::nice(COMPUTING_NICENESS).context("cannot lower the priority")?;
    }
    let run = || {
        // If an executable hangs, it is the one that has started and has no output.
        say(&format!("{name} has started"));
        let result = finish(&mut tests);
        let output = fs::read(&log_path)?;
        say(&format!("{name}:\n{}\n", String::from_utf8_lossy(&output).trim()));
        result
    };
    Results::of_run().check(&name, &inputs, run).map(drop)
}

/// Creates an executable's log. Returns `None` if it exists, since another Cargo command runs that executable.
fn claim(log: &Path) -> Result<Option<File>> {
    match File::create_new(log) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot create {}", log.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkout::Checkout;

    #[test]
    fn every_declared_file_exists() {
        for (package, files) in READS {
            let listed = Checkout::own().git(&["ls-files", "--error-unmatch"], files);
            assert!(listed.is_ok(), "{package}: {listed:?}");
        }
    }

    #[test]
    fn an_executable_is_claimed_once_and_a_failed_claim_is_an_error() {
        let log = env::temp_dir().join(format!("xtask-claim-{}", process::id()));
        assert!(claim(&log).unwrap().is_some());
        assert!(claim(&log).unwrap().is_none());
        assert!(claim(&log.join("below-a-file")).is_err());
        fs::remove_file(log).unwrap();
    }
}
