//! The steps of `cargo xtask test`. A new step is one entry of [`STEPS`] and one row of xtask/README.md.

use anyhow::Result;

use super::definition::Lock::{Cargo, Cores, Maven, Simulator, Soak};
use super::definition::Phase::{Background, Clock, Compile, Install};
use super::definition::Suite::{Extended, Full, Gate, Short};
use super::definition::{Depth, Step, step};
use super::simulations;
use crate::checkout::PRODUCT;
use crate::programs::{self, BENCH, BROKER, Build, COMMIT_VARIABLE, CRASH, GUIDE, SIMULATOR};
use crate::results::Reuse;
use crate::setup::tools::{
    CHROMIUM, CXX, DPKG, GIT, GO, JDK, KCAT, MAKE, MAVEN, NODE, PLAIN_PYTHON, PROMETHEUS, PYTHON, SHELLCHECK,
    SYSTEMD, Tool,
};
use crate::step::{cargo, command, finish, run};
use crate::{deploy, docs, fuzz, install, lint, readme, tasks, tidy, unit};

const LINTERS: &[Tool] = &[GIT, PYTHON, NODE, GO, JDK, MAVEN, SHELLCHECK];

/// Pathspecs of what the linters may read. They recognise a script by its first line.
const LINTED: &[&str] = &[":!*.md", ":!*.rs"];

/// Every step comes after those that it needs. Of the steps that are ready, the first ones start, so the long ones come
/// first.
pub(super) const STEPS: &[Step] = &[
    step("fmt", Short, Compile, |_| cargo("fmt --all --check")),
    step("tidy", Short, Compile, |_| tidy::run()).tools(&[GIT]),
    step("docs", Short, Compile, |_| docs::check_pages().map(drop)).tools(&[GIT]),
    step("sim-build", Gate, Compile, |_| {
        programs::build(Build::Test, &[SIMULATOR])
    })
    .locks(Cargo)
    .tools(&[MAKE, CXX]),
    step("build", Extended, Compile, |depth| match depth {
        Depth::Default => programs::build(Build::Test, &[BROKER, CRASH, GUIDE]),
        Depth::Full => programs::build(Build::Release, &[BROKER, CRASH, GUIDE, BENCH]),
    })
    .locks(Cargo)
    .tools(&[MAKE, CXX]),
    step("dev-build", Gate, Compile, |_| {
        programs::build(Build::Dev, &[BROKER, GUIDE])
    })
    .locks(Cargo)
    .tools(&[MAKE, CXX]),
    step("unit-build", Short, Compile, |_| unit::build())
        .locks(Cargo)
        .tools(&[MAKE, CXX]),
    step("doctests", Short, Compile, |_| unit::run_doctests())
        .needs(&["unit-build"])
        .locks(Cargo),
    step("tools-build", Extended, Compile, |_| unit::build_tools())
        .locks(Cargo)
        .tools(&[MAKE, CXX]),
    step("tools-doctests", Extended, Compile, |_| unit::run_tool_doctests())
        .needs(&["tools-build"])
        .locks(Cargo)
        .covers(&["crates/sim/src/lib.rs", "fuzz/src"]),
    step("clippy", Gate, Compile, |_| {
        let args = "clippy --workspace --all-targets --locked -- -D warnings".split(' ');
        finish(
            command("cargo")
                .args(args)
                .env(COMMIT_VARIABLE, Build::Test.commit()?),
        )
    })
    .locks(Cargo)
    .tools(&[MAKE, CXX]),
    step("lint", Gate, Compile, |_| lint::run())
        .reads(LINTED)
        .locks(Maven)
        .tools(LINTERS),
    step("core-clients", Gate, Compile, |_| {
        let args = [
            "compat/run.py",
            "--install-only",
            "--gate",
            "--target",
            "upstream",
        ];
        run("python3", &args)
    })
    .locks(Maven)
    .tools(&[PYTHON, JDK, MAVEN]),
    step("clients", Extended, Compile, |depth| {
        let mut args = vec!["compat/run.py", "--install-only"];
        args.extend(depth.pick(Some("--sample"), None));
        run("python3", &args)
    })
    .locks(Maven)
    .tools(tasks::CLIENT_TOOLS),
    step("console-unit", Gate, Compile, |_| {
        tasks::run_console_without_browser()
    })
    .reads(&["console"])
    .tools(&[NODE]),
    step("alerts", Extended, Compile, |_| deploy::alerts())
        .reads(&["deploy/prometheus"])
        .covers(&["deploy/prometheus"])
        .tools(&[PROMETHEUS]),
    step("systemd", Extended, Compile, |depth| {
        deploy::unit(&depth.build().path(BROKER))
    })
    .needs(&["build"])
    .covers(&["deploy/systemd"])
    .tools(&[SYSTEMD]),
    step("deploy-build", Full, Compile, |_| deploy::compile()).tools(&[GO]),
    step("fuzz-build", Full, Compile, |_| fuzz::build())
        .locks(Cargo)
        .tools(&[CXX]),
    step("rustdoc", Full, Compile, |_| docs::rustdoc())
        .locks(Cargo)
        .tools(&[MAKE, CXX]),
    step("lint-self-test", Full, Compile, |_| lint::self_test())
        .reads(LINTED)
        .locks(Maven)
        .tools(LINTERS),
    step("explore", Full, Compile, |_| tasks::explore(&[]).map(drop))
        .reads(&[
            "crates/core",
            "crates/ids",
            "crates/ordering",
            "crates/wire*",
            ":!*.md",
        ])
        .locks(Cargo),
    step("full-disk", Full, Compile, |_| unit::full_disk())
        .locks(Cargo)
        .tools(&[MAKE, CXX]),
    step("release", Full, Compile, |_| install::quick_build())
        .reads(PRODUCT)
        .locks(Cargo)
        .tools(&[MAKE, CXX]),
    step("core-compat", Gate, Clock, |_| {
        matrix(Build::Dev, Depth::Default, "--gate")
    })
    .needs(&["dev-build", "core-clients"])
    .locks(Cores),
    step("core-upstream", Gate, Clock, |_| {
        matrix(Build::Dev, Depth::Default, "--gate --target upstream")
    })
    .needs(&["dev-build", "core-clients"])
    .locks(Cores),
    step("compat", Extended, Clock, |depth| {
        matrix(depth.build(), depth, depth.pick("--sample", "--lanes 4"))
    })
    .needs(&["build", "clients"])
    .locks(Cores)
    .covers(&[
        "compat",
        "crates/core/src/elastic/clients",
        "crates/core/src/elastic/delivery",
        "crates/core/src/elastic/steering",
        "crates/core/src/group",
        "crates/core/src/share",
        "crates/server/src/api",
        "crates/server/src/net",
        "crates/server/src/security",
        "crates/tls",
        "crates/wire*",
        "docs/guide",
    ]),
    step("upstream", Extended, Clock, |depth| {
        let args = depth.pick(
            "--target upstream --sample",
            "--target upstream --brokers 3 --scenario elastic- --scenario framework- --scenario upstream-",
        );
        matrix(depth.build(), depth, args)
    })
    .needs(&["build", "clients"])
    .locks(Cores)
    .covers(&[
        "compat/runner",
        "crates/client",
        "crates/server/src/backend/upstream",
        "crates/upstream",
    ]),
    step("operators", Extended, Clock, |depth| match depth {
        Depth::Default => tasks::run_faults(Build::Test, &["--operators", "own", "--rounds", "1"]),
        Depth::Full => ["own", "nodes"].into_iter().try_for_each(|back_end| {
            tasks::run_faults(Build::Release, &["--operators", back_end, "--rounds", "10"])
        }),
    })
    .runs(&[BROKER])
    .reads(tasks::CLIENT_FILES)
    .tools(tasks::CLIENT_TOOLS)
    .needs(&["build", "clients"])
    .locks(Cores)
    .covers(&[
        "compat/faults.py",
        "compat/runner/operator*",
        "crates/anabranch/src/group",
        "crates/core/src/coordinator*",
        "crates/core/src/elastic",
    ]),
    step("faults", Full, Clock, |depth| {
        tasks::run_faults(depth.build(), &["--rounds", "24"])?;
        tasks::run_faults(depth.build(), &["--rounds", "6", "--kafka", "3.9", "--tls"])
    })
    .runs(&[BROKER])
    .reads(tasks::CLIENT_FILES)
    .tools(tasks::CLIENT_TOOLS)
    .needs(&["build", "clients"])
    .locks(Cores),
    step("crash", Extended, Clock, |depth| {
        tasks::run_crash(depth.build(), &["--cycles", depth.pick("30", "1000")])
    })
    .runs(&[BROKER, CRASH])
    .needs(&["build"])
    .covers(&[
        "crash",
        "crates/engine",
        "crates/server/src/backend/embedded",
        "crates/store",
    ]),
    step("soak", Full, Clock, |depth| match depth {
        Depth::Full => tasks::run_soak(&[]),
        Depth::Default => tasks::soak(&[]).map(drop),
    })
    .runs(&[BROKER])
    .reads(&["bench/Cargo.toml", "bench/src", "crates", ":!*.md"])
    .needs(&["build"])
    .locks(Soak),
    step("soak-upstream", Full, Clock, |depth| {
        let args = ["--upstream".to_owned()];
        match depth {
            Depth::Full => tasks::run_soak(&args),
            Depth::Default => tasks::soak(&args).map(drop),
        }
    })
    .runs(&[BROKER])
    .reads(&["bench/Cargo.toml", "bench/kafka", "bench/src", "crates", ":!*.md"])
    .tools(&[JDK, MAVEN])
    .needs(&["build"])
    .locks(Soak),
    step("readme", Short, Clock, |_| readme::run(&Build::Dev.path(BROKER)))
        .runs(&[BROKER])
        .reads(&[
            "README.md",
            "docs/standalone/first-split.md",
            "docs/standalone/quickstart.md",
            "docs/img",
            "crates/testkit",
            "*Cargo.toml",
        ])
        .needs(&["unit-build"])
        .tools(&[PLAIN_PYTHON, KCAT]),
    step("console", Extended, Clock, |depth| {
        tasks::run_console(depth.build(), None)
    })
    .runs(&[BROKER])
    .reads(&[
        "console",
        "compat/kafka_cluster.py",
        "compat/runner",
        "crates/registry/tests/records.json",
    ])
    // `clients` installs the Kafka for the tests of a node.
    .needs(&["build", "clients"])
    .covers(&[
        "console",
        "crates/registry",
        "crates/server/src/admin",
        "crates/server/src/http",
    ])
    .tools(&[NODE, CHROMIUM, PYTHON, JDK, MAVEN]),
    step("deploy", Full, Clock, |depth| {
        deploy::check(&depth.build().path(BROKER))
    })
    .runs(&[BROKER])
    .reads(&["deploy"])
    .needs(&["build", "deploy-build"])
    .tools(&[GO, SYSTEMD, PROMETHEUS]),
    step("fuzz", Full, Clock, |depth| fuzz::run(depth.pick(15, 60)))
        .reads(&[
            "fuzz",
            "crates/ids",
            "crates/ordering",
            "crates/store",
            "crates/wire*",
            ":!*.md",
        ])
        .needs(&["fuzz-build"]),
    step("unit", Short, Clock, |_| unit::run())
        .needs(&["unit-build"])
        .locks(Cores)
        .tools(&[DPKG]),
    step("server-in-depth", Extended, Clock, |_| unit::run_in_depth(true))
        .needs(&["unit-build"])
        .locks(Cores)
        .covers(&[
            "crates/anabranch",
            "crates/server",
            "crates/testkit",
            "crates/upstream",
        ]),
    step("tools", Extended, Clock, |_| unit::run_tools())
        .needs(&["tools-build"])
        .locks(Cores)
        .covers(&[
            "bench",
            "crash",
            "crates/checker",
            "crates/core",
            "crates/peer",
            "crates/sim",
            "fuzz",
            "xtask",
        ])
        .tools(&[GIT]),
    step("install", Full, Install, |depth| {
        install::check(&depth.build().path(BROKER))
    })
    .runs(&[BROKER])
    .reads(&["crates", "deploy", ":!*.md"])
    .needs(&["build"])
    .tools(&[GIT, MAKE, CXX, DPKG]),
    step("seeds", Gate, Background, |_| simulations::sample())
        .runs(&[SIMULATOR])
        .needs(&["sim-build"])
        .locks(Simulator),
    step("unit-in-depth", Extended, Background, |_| {
        unit::run_in_depth(false)
    })
    .needs(&["unit-build"])
    .covers(&[
        "crates/core",
        "crates/engine",
        "crates/ids",
        "crates/ordering",
        "crates/store",
        "crates/wire*",
    ]),
    step("sim", Extended, Background, simulations::own_log)
        .runs(&[SIMULATOR])
        .needs(&["sim-build"])
        .locks(Simulator)
        .covers(&[
            "crates/advice",
            "crates/core",
            "crates/engine",
            "crates/sim",
            "crates/store",
        ]),
    step("sim-upstream", Extended, Background, simulations::upstream)
        .runs(&[SIMULATOR])
        .needs(&["sim-build"])
        .locks(Simulator)
        .covers(&["crates/core", "crates/engine", "crates/sim", "crates/upstream"]),
    step("mutants", Full, Background, |_| simulations::mutants())
        .runs(&[SIMULATOR])
        .needs(&["sim-build"])
        .locks(Simulator),
];

/// Runs a client matrix, which keeps a result for each row.
fn matrix(build: Build, depth: Depth, args: &str) -> Result<()> {
    let results = match (Reuse::of_run(), depth) {
        (Reuse::Nothing, _) => "--record",
        (Reuse::Resume, Depth::Full) => "--write-results",
        (Reuse::Changed | Reuse::Resume, _) => "--resume",
    };
    tasks::run_compat(build, &Vec::from_iter(args.split(' ').chain([results])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_declared_input_exists_when_its_step_starts() {
        for step in STEPS {
            let build = match step.suite {
                _ if step.programs == [SIMULATOR] => "sim-build",
                Short => "unit-build",
                Gate => "dev-build",
                Extended | Full => "build",
            };
            assert!(
                step.programs.is_empty() || step.needs.contains(&build),
                "{}",
                step.name
            );
            let declared = step.files.iter().chain(step.covers);
            for file in declared.filter(|file| !file.starts_with(':')) {
                let listed = crate::checkout::Checkout::own().git(&["ls-files", "--error-unmatch"], &[file]);
                assert!(listed.is_ok(), "{}: {listed:?}", step.name);
            }
        }
    }

    #[test]
    fn the_readme_lists_every_step() {
        let page = std::fs::read_to_string(crate::step::root().join("xtask/README.md")).unwrap();
        for step in STEPS {
            assert!(
                page.contains(&format!("`{}`", step.name)),
                "xtask/README.md lacks `{}`",
                step.name
            );
        }
    }
}
