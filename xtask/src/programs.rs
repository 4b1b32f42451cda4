//! Builds the programs that the tests run.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};

use crate::checkout::Checkout;
use crate::step::{command, finish, target};

// Each is the binary of the package of the same name.
pub(crate) const BROKER: &str = "anabranch";
pub(crate) const BENCH: &str = "anabranch-bench";
pub(crate) const CRASH: &str = "anabranch-crash";
pub(crate) const SIMULATOR: &str = "anabranch-sim";
/// The Rust consumer of docs/standalone/first-split.md.
pub(crate) const GUIDE: &str = "billing";

/// Sets the commit that `anabranch version` names. Without it, every commit would rebuild the CLI.
pub(crate) const COMMIT_VARIABLE: &str = "SOURCE_COMMIT";

/// A way to build the programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// The profile `dev`, as `cargo run` builds it: not optimised, and incremental.
    Dev,
    /// The profile `dev` with `xtask/programs.toml`: assertions and overflow checks are on, and faults can be planted.
    Test,
    /// The profile `release`, as users build it.
    Release,
}

impl Build {
    /// Returns the build that a command's arguments ask for, or else `default`, and the other arguments.
    pub(crate) fn chosen_by(args: &[String], default: Self) -> (Self, Vec<String>) {
        let mut build = default;
        let mut others = Vec::new();
        for arg in args {
            match arg.as_str() {
                "--optimised" => build = Build::Test,
                "--release" => build = Build::Release,
                _ => others.push(arg.clone()),
            }
        }
        (build, others)
    }

    /// Returns the path of a program that [`build`] has built.
    pub(crate) fn path(self, program: &str) -> String {
        let directory = match self {
            Build::Dev => "programs-dev",
            Build::Test => "programs",
            Build::Release => "programs-release",
        };
        target()
            .join(directory)
            .join(program)
            .to_string_lossy()
            .into_owned()
    }

    /// Returns the commit that its broker names: Git's null id, or the last one that changed the product.
    pub(crate) fn commit(self) -> Result<String> {
        match self {
            Build::Dev | Build::Test => Ok("0000000".into()),
            Build::Release => Checkout::own().product_commit(),
        }
    }

    /// Returns a Cargo command of this build, to which the caller adds the packages and targets.
    pub(crate) fn cargo(self, subcommand: &str) -> Result<Command> {
        let flags: &[&str] = match self {
            Build::Dev => &[],
            Build::Test => &[
                "--config",
                "xtask/programs.toml",
                "--features",
                "anabranch-sim/planted-faults",
            ],
            Build::Release => &["--release"],
        };
        let mut cargo = command("cargo");
        cargo
            .args([subcommand, "--locked"])
            .args(flags)
            .env(COMMIT_VARIABLE, self.commit()?);
        Ok(cargo)
    }
}

/// Builds some programs, and copies them to where no later Cargo command replaces them.
///
/// Cargo chooses the features of dependencies by the packages of a command, and builds a dependency again for each
/// choice. So the packages do not depend on which programs are wanted.
pub(crate) fn build(build: Build, programs: &[&str]) -> Result<()> {
    match build {
        Build::Dev | Build::Test => {
            let mut cargo = build.cargo("build")?;
            cargo.arg("--workspace");
            finish(cargo.args(programs.iter().flat_map(|program| ["--bin", program])))?;
        }
        Build::Release => {
            for program in programs {
                // The broker gets no feature of a tool, so it is the program of `cargo install`.
                let tools = [BENCH, CRASH, GUIDE, SIMULATOR]
                    .into_iter()
                    .filter(|_| *program != BROKER);
                let packages = tools.chain([BROKER]).flat_map(|package| ["--package", package]);
                finish(build.cargo("build")?.args(packages).args(["--bin", program]))?;
            }
        }
    }
    keep(build, programs)
}

/// Copies programs that Cargo has just built to [their paths](Build::path).
pub(crate) fn keep(build: Build, programs: &[&str]) -> Result<()> {
    let directory = match build {
        Build::Dev | Build::Test => "debug",
        Build::Release => "release",
    };
    for program in programs {
        let built = target().join(directory).join(program);
        let copy = build.path(program);
        // A program that is running cannot be overwritten, only replaced.
        let partial = target().join(format!("{program}.{}.partial", std::process::id()));
        fs::create_dir_all(build.path(""))
            .and_then(|()| fs::copy(&built, &partial))
            .and_then(|_| fs::rename(&partial, &copy))
            .with_context(|| format!("cannot copy {} to {copy}", built.display()))?;
    }
    Ok(())
}
