//! The Rust tests. Those of the product are built as `cargo run` builds it, and those of the tools with the test build.

pub(crate) mod executable;

use std::process::Command;

use anyhow::Result;

use crate::programs::{self, BENCH, BROKER, Build, CRASH, GUIDE, SIMULATOR};
use crate::results::{Inputs, Results};
use crate::step::finish;

/// The packages that are not part of the product. Each has a binary of its own name, except [`FUZZ`].
const TOOLS: [&str; 6] = [BENCH, CRASH, GUIDE, SIMULATOR, FUZZ, "xtask"];
const FUZZ: &str = "anabranch-fuzz";

/// Is in the name of each test that continues a test of the short run with further seeds, cases or states.
const IN_DEPTH: &str = "in_depth";

/// Returns `cargo test` for the product's packages, which are the workspace's default members.
pub(crate) fn product() -> Result<Command> {
    Build::Dev.cargo("test")
}

/// Returns `cargo test` for the product's test executables.
fn product_tests() -> Result<Command> {
    let mut cargo = product()?;
    cargo.arg("--tests");
    Ok(cargo)
}

/// Returns `cargo test` for the tools' packages, with the libraries of the test build.
fn tools() -> Result<Command> {
    let mut cargo = Build::Test.cargo("test")?;
    // The CLI has no library, so none of it is built. It gives the dependencies the features of the step `build`.
    cargo.args(TOOLS.iter().chain([&BROKER]).flat_map(|tool| ["--package", tool]));
    // No other crate links the simulator, and optimising its tests takes longer than they run.
    for setting in ["opt-level = 0", "codegen-units = 256", "incremental = true"] {
        cargo.args(["--config", &format!("profile.dev.package.{SIMULATOR}.{setting}")]);
    }
    Ok(cargo)
}

/// Returns `cargo test` for the tools' test executables.
fn tool_tests() -> Result<Command> {
    let mut cargo = tools()?;
    let binaries = TOOLS.iter().filter(|tool| **tool != FUZZ);
    cargo.arg("--lib").args(binaries.flat_map(|tool| ["--bin", tool]));
    Ok(cargo)
}

/// Builds the product's test executables, and the broker for the README's commands.
pub(crate) fn build() -> Result<()> {
    finish(product_tests()?.arg("--no-run"))?;
    programs::keep(Build::Dev, &[BROKER])
}

/// Runs the product's tests except those [in depth](run_in_depth).
pub(crate) fn run() -> Result<()> {
    executable::run_all(product_tests, &["--skip", IN_DEPTH])
}

/// Compiles and runs the examples in the product's doc comments.
pub(crate) fn run_doctests() -> Result<()> {
    doctests("doctests", product)
}

/// Runs tests of the product that [`run`] leaves out: those with real servers, or those that only compute.
pub(crate) fn run_in_depth(with_servers: bool) -> Result<()> {
    let cargo = || {
        let mut cargo = product_tests()?;
        cargo.env(executable::WAITING_VARIABLE, with_servers.to_string());
        Ok(cargo)
    };
    executable::run_all(cargo, &[IN_DEPTH])
}

/// Builds the tools' test executables.
pub(crate) fn build_tools() -> Result<()> {
    finish(tool_tests()?.arg("--no-run"))
}

/// Runs the tools' tests.
pub(crate) fn run_tools() -> Result<()> {
    executable::run_all(tool_tests, &[])
}

/// Compiles and runs the examples in the tools' doc comments.
pub(crate) fn run_tool_doctests() -> Result<()> {
    doctests("tool-doctests", tools)
}

fn doctests(name: &str, cargo: fn() -> Result<Command>) -> Result<()> {
    let inputs = Inputs {
        files: vec!["*.rs".into(), "*Cargo.toml".into()],
        ..Inputs::default()
    };
    let doctests = || finish(cargo()?.args(["--quiet", "--doc"]));
    Results::of_run().check(name, &inputs, doctests).map(drop)
}

/// Runs the store's tests of a full disk at every operation of their workload, with the test build.
pub(crate) fn full_disk() -> Result<()> {
    let cargo = || {
        let mut cargo = Build::Test.cargo("test")?;
        cargo
            .args(["--workspace", "--test", "it"])
            .env("STORE_EVERY_POINT", "1");
        Ok(cargo)
    };
    executable::run_all(cargo, &["full_disk::"])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;
    use crate::step::command;

    /// Returns what a Cargo command would compile: the package, target, mode, features and profile of each unit.
    fn units(cargo: &mut Command) -> Vec<Value> {
        let cargo = cargo.args(["--unit-graph", "-Zunstable-options"]);
        let output = cargo.env("RUSTC_BOOTSTRAP", "1").output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let mut graph: Value = serde_json::from_slice(&output.stdout).unwrap();
        serde_json::from_value(graph["units"].take()).unwrap()
    }

    fn test_targets(cargo: &mut Command) -> BTreeSet<String> {
        let tests = units(cargo).into_iter().filter(|unit| unit["mode"] == "test");
        tests.map(|unit| unit["target"]["src_path"].to_string()).collect()
    }

    #[test]
    fn every_test_executable_belongs_to_the_product_or_to_the_tools() {
        let of_product = test_targets(&mut product_tests().unwrap());
        let of_tools = test_targets(&mut tool_tests().unwrap());
        assert!(of_product.is_disjoint(&of_tools));
        let all = test_targets(command("cargo").args(["test", "--locked", "--workspace"]));
        assert_eq!(&of_product | &of_tools, all);
    }

    #[test]
    fn the_tests_reuse_what_the_first_command_has_built() {
        let with_features = |cargo: &mut Command| {
            let describe = |unit: &Value| format!("{} {}", unit["pkg_id"], unit["features"]);
            BTreeSet::from_iter(units(cargo).iter().map(describe))
        };
        let first = with_features(command("cargo").args(["build", "--locked"]));
        let tests = with_features(&mut product_tests().unwrap());
        let package = |unit: &String| unit.split(' ').next().map(str::to_owned);
        let built = BTreeSet::from_iter(first.iter().map(package));
        let again = Vec::from_iter(
            tests
                .difference(&first)
                .filter(|unit| built.contains(&package(unit))),
        );
        assert!(again.is_empty(), "give the CLI these features: {again:#?}");
    }
}
