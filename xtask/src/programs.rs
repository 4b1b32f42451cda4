//! Builds the programs that the tests run: the broker, the simulator, the crash run and the guide's Rust consumer.

use std::fs;

use anyhow::{Context, Result};

use crate::step::{cargo, target};

/// Each is the binary of the package of the same name.
const PROGRAMS: [&str; 5] = [
    "anabranch-bench",
    "anabranch",
    "anabranch-sim",
    "anabranch-crash",
    "billing",
];

/// A way to build the programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Build {
    /// Shares the unit tests' dependencies, and optimises the crates that `xtask/programs.toml` names.
    Quick,
    /// The profile `fast`: everything is optimised.
    Fast,
}

impl Build {
    /// Returns its programs. Only the soak run needs the benchmark.
    fn programs(self) -> &'static [&'static str] {
        match self {
            Build::Quick => &PROGRAMS[1..],
            Build::Fast => &PROGRAMS,
        }
    }

    fn each(self, flag: &str) -> String {
        Vec::from_iter(self.programs().iter().map(|name| format!("{flag} {name}"))).join(" ")
    }

    /// Returns the path of a program that [`build`] has built.
    pub(crate) fn path(self, program: &str) -> String {
        let directory = match self {
            Build::Quick => "programs",
            Build::Fast => "programs-fast",
        };
        target()
            .join(directory)
            .join(program)
            .to_string_lossy()
            .into_owned()
    }
}

/// Builds the simulator with the profile `fast`, and returns its path. The command names all packages of [`build`],
/// so that it shares their dependencies.
pub(crate) fn simulator(has_mutants: bool) -> Result<String> {
    let features = if has_mutants {
        " --features anabranch-sim/planted-faults"
    } else {
        ""
    };
    let packages = Build::Fast.each("--package");
    cargo(&format!(
        "build --locked --quiet --profile fast {packages} --bin anabranch-sim{features}"
    ))?;
    Ok(target().join("fast/anabranch-sim").to_string_lossy().into_owned())
}

/// Builds all programs and copies them to where no later Cargo command replaces them.
///
/// Cargo chooses the features of dependencies by the packages and targets of a command, and builds a dependency again
/// for each choice. So one command builds all programs.
pub(crate) fn build(build: Build) -> Result<()> {
    let (arguments, directory) = match build {
        // With an example among the targets, dev-dependencies count for features as they do in `cargo test --workspace`.
        Build::Quick => (
            format!(
                "--config xtask/programs.toml --workspace --example wal_bench {}",
                build.each("--bin")
            ),
            "debug",
        ),
        Build::Fast => (format!("--profile fast {}", build.each("--package")), "fast"),
    };
    cargo(&format!("build --locked {arguments}"))?;
    for program in build.programs() {
        let (built, copy) = (target().join(directory).join(program), build.path(program));
        // A program that is running cannot be overwritten, only replaced.
        let partial = target().join(format!("{program}.{}.partial", std::process::id()));
        fs::create_dir_all(build.path(""))
            .and_then(|()| fs::copy(&built, &partial))
            .and_then(|_| fs::rename(&partial, &copy))
            .with_context(|| format!("cannot copy {} to {copy}", built.display()))?;
    }
    Ok(())
}
