//! The Rust tests of all crates, with one result for each test executable.

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::programs::{BROKER, Build, SIMULATOR};
use crate::results::{Inputs, Results};
use crate::step::{command, finish, say, target};

/// Its tests are built without optimisation, which would take longer than it saves. All others use the test build.
const CORE: &str = "anabranch-core";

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

/// Returns `cargo test` with the libraries of the test build.
fn workspace_test() -> Result<Command> {
    let mut cargo = Build::Test.cargo("test")?;
    cargo.arg("--workspace");
    // No other crate links the simulator, and optimising its tests takes longer than they run.
    for setting in ["opt-level = 0", "codegen-units = 256", "incremental = true"] {
        cargo.args(["--config", &format!("profile.dev.package.{SIMULATOR}.{setting}")]);
    }
    Ok(cargo)
}

/// Returns `cargo test` for all packages but the core.
pub(crate) fn cargo_test() -> Result<Command> {
    let mut cargo = workspace_test()?;
    cargo.args(["--exclude", CORE]);
    Ok(cargo)
}

/// Returns the `cargo test` commands that together cover the workspace.
fn commands() -> Result<[Command; 2]> {
    let mut core = command("cargo");
    core.args(["test", "--locked", "--package", CORE, "--lib"]);
    Ok([core, cargo_test()?])
}

/// Builds all test executables and examples.
pub(crate) fn build() -> Result<()> {
    commands()?
        .iter_mut()
        .try_for_each(|cargo| finish(cargo.arg("--no-run")))
}

/// Runs all test executables, and the examples in doc comments.
pub(crate) fn run() -> Result<()> {
    for mut cargo in commands()? {
        finish(with_results(&mut cargo).arg("--tests"))?;
    }
    let inputs = Inputs {
        files: vec!["*.rs".into(), "*Cargo.toml".into()],
        ..Inputs::default()
    };
    let doctests = || finish(workspace_test()?.args(["--quiet", "--doc"]));
    Results::of_run().check("doctests", &inputs, doctests).map(drop)
}

/// Runs the store's tests of a full disk at every operation of their workload.
pub(crate) fn full_disk() -> Result<()> {
    finish(
        with_results(&mut cargo_test()?)
            .args(["--test", "it", "full_disk::"])
            .env("STORE_EVERY_POINT", "1"),
    )
}

/// Has Cargo start each test executable through [`run_executable`].
fn with_results(cargo: &mut Command) -> &mut Command {
    // This path still leads to this program if Cargo replaces its file.
    let xtask = format!("/proc/{}/exe", std::process::id());
    let runner = format!("target.'cfg(all())'.runner = ['{xtask}', 'test-executable']");
    cargo.args(["--quiet", "--config", &runner])
}

/// Runs a test executable for Cargo, in its package's directory, or reuses its result: `xtask test-executable PATH ARGS`.
pub(crate) fn run_executable(args: &[String]) -> Result<()> {
    let usage = "`test-executable` is internal; use `cargo xtask test --only unit`";
    let (executable, arguments) = args.split_first().context(usage)?;
    let package = env::var("CARGO_PKG_NAME").context(usage)?;
    let directory = env::var("CARGO_MANIFEST_DIR").context(usage)?;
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
    let file = Path::new(executable)
        .file_name()
        .context(usage)?
        .to_string_lossy();
    let name = format!("{package}.{}", file.split('-').next().unwrap_or_default());
    let run = || {
        say(&format!("{name}:"));
        finish(Command::new(executable).args(arguments))
    };
    Results::of_run().check(&name, &inputs, run).map(drop)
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
}
