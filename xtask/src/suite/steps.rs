//! The steps of `cargo xtask test`. A new step is one entry of [`STEPS`] and one row of xtask/README.md.

use anyhow::Result;

use super::simulations;
use crate::checkout::PRODUCT;
use crate::programs::{self, BENCH, BROKER, Build, COMMIT_VARIABLE, CRASH, GUIDE, SIMULATOR};
use crate::results::{Inputs, Reuse};
use crate::setup::Host;
use crate::setup::tools::{
    CHROMIUM, CXX, DPKG, GIT, GO, JDK, KCAT, MAKE, MAVEN, NODE, PLAIN_PYTHON, PROMETHEUS, PYTHON, SHELLCHECK,
    SYSTEMD, Tool,
};
use crate::step::{cargo, command, finish, run};
use crate::{deploy, docs, fuzz, install, lint, readme, tasks, tidy, unit};

/// Whether `--full` was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Default,
    Full,
}

impl Depth {
    pub(super) fn pick<T>(self, default: T, full: T) -> T {
        match self {
            Depth::Default => default,
            Depth::Full => full,
        }
    }

    fn build(self) -> Build {
        self.pick(Build::Test, Build::Release)
    }
}

/// Which command runs a step. `--full` runs the steps of all three.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suite {
    /// `cargo xtask test`.
    Short,
    /// `cargo xtask test --extended`.
    Extended,
    /// Only `cargo xtask test --full`.
    Full,
}

/// How a step uses the CPU, which decides its priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    /// Has deadlines or runs for a fixed time, so it gets the CPU whenever it asks.
    Timed,
    /// As `Timed`, but it mostly waits, so it runs beside any number of those.
    Light,
    /// Only computes, and later steps or the developer wait for it.
    Compute,
    /// Only computes, and takes the CPU time that the others leave.
    Background,
}

impl Load {
    pub(super) fn niceness(self) -> i32 {
        match self {
            Load::Timed | Load::Light => 0,
            Load::Compute => 12,
            Load::Background => 19,
        }
    }
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) load: Load,
    pub(super) run: fn(Depth) -> Result<()>,
    /// Steps that must pass first. Choosing this step chooses them too.
    pub(super) needs: &'static [&'static str],
    /// Steps that go first if they are chosen. Cargo locks its directory, so this orders the builds.
    pub(super) after: &'static [&'static str],
    pub(super) tools: &'static [Tool],
    /// The programs that it runs.
    programs: &'static [&'static str],
    /// Git pathspecs of the files that it reads.
    files: &'static [&'static str],
    pub(super) suite: Suite,
}

const fn step(name: &'static str, load: Load, run: fn(Depth) -> Result<()>) -> Step {
    Step {
        name,
        load,
        run,
        needs: &[],
        after: &[],
        tools: &[],
        programs: &[],
        files: &[],
        suite: Suite::Extended,
    }
}

impl Step {
    /// Returns what its result depends on, or `None` if it declares nothing and so always runs. Such a step is quick, or
    /// leaves it to Cargo to do nothing twice, or keeps a result for each of its parts.
    pub(super) fn inputs(&self, depth: Depth) -> Option<Inputs> {
        if self.programs.is_empty() && self.files.is_empty() {
            return None;
        }
        let path = |program: &&str| match *program {
            SIMULATOR => Build::Test.path(program),
            _ if self.suite == Suite::Short => Build::Dev.path(program),
            _ => depth.build().path(program),
        };
        let mut settings = Host.versions(self.tools);
        settings.push(format!("{depth:?}"));
        Some(Inputs {
            executables: self.programs.iter().map(path).collect(),
            files: self.files.iter().map(ToString::to_string).collect(),
            settings,
        })
    }

    const fn runs(self, programs: &'static [&'static str]) -> Step {
        Step { programs, ..self }
    }

    const fn reads(self, files: &'static [&'static str]) -> Step {
        Step { files, ..self }
    }

    const fn needs(self, needs: &'static [&'static str]) -> Step {
        Step { needs, ..self }
    }

    const fn after(self, after: &'static [&'static str]) -> Step {
        Step { after, ..self }
    }

    const fn tools(self, tools: &'static [Tool]) -> Step {
        Step { tools, ..self }
    }

    const fn short(self) -> Step {
        Step {
            suite: Suite::Short,
            ..self
        }
    }

    const fn full_only(self) -> Step {
        Step {
            suite: Suite::Full,
            ..self
        }
    }
}

use Load::{Background, Compute, Light, Timed};

const LINTERS: &[Tool] = &[GIT, PYTHON, NODE, GO, JDK, MAVEN, SHELLCHECK];

/// Pathspecs of what the linters may read. They recognise a script by its first line.
const LINTED: &[&str] = &[":!*.md", ":!*.rs"];

/// Every step comes after those that it waits for. Of the timed steps that are ready, the first ones start, so the
/// long ones come first.
pub(super) const STEPS: &[Step] = &[
    step("fmt", Compute, |_| cargo("fmt --all --check")).short(),
    step("tidy", Compute, |_| tidy::run()).tools(&[GIT]).short(),
    step("build", Compute, |depth| match depth {
        Depth::Default => programs::build(Build::Test, &[BROKER, CRASH, GUIDE, SIMULATOR]),
        Depth::Full => {
            programs::build(Build::Release, &[BROKER, CRASH, GUIDE, BENCH])?;
            programs::build(Build::Test, &[SIMULATOR])
        }
    })
    .tools(&[MAKE, CXX]),
    step("clients", Compute, |depth| {
        let mut args = vec!["compat/run.py", "--install-only"];
        args.extend(depth.pick(Some("--sample"), None));
        run("python3", &args)
    })
    .tools(tasks::CLIENT_TOOLS),
    // After `clients`, because two Mavens must not fill one local repository at the same time.
    step("lint", Compute, |_| lint::run())
        .reads(LINTED)
        .after(&["clients"])
        .tools(LINTERS),
    step("deploy-build", Background, |_| deploy::compile())
        .after(&["build", "clients"])
        .tools(&[GO])
        .full_only(),
    step("fuzz-build", Background, |_| fuzz::build())
        .after(&["build"])
        .tools(&[CXX])
        .full_only(),
    step("unit-build", Compute, |_| unit::build())
        .after(&["build"])
        .tools(&[MAKE, CXX])
        .short(),
    step("tools-build", Compute, |_| unit::build_tools())
        .after(&["build", "unit-build"])
        .tools(&[MAKE, CXX]),
    step("clippy", Compute, |_| {
        let args = "clippy --workspace --all-targets --locked -- -D warnings".split(' ');
        finish(
            command("cargo")
                .args(args)
                .env(COMMIT_VARIABLE, Build::Test.commit()?),
        )
    })
    .after(&["build", "unit-build", "tools-build"])
    .tools(&[MAKE, CXX]),
    step("docs", Compute, |_| docs::check_pages().map(drop))
        .tools(&[GIT])
        .short(),
    step("rustdoc", Compute, |_| docs::rustdoc())
        .after(&["build", "unit-build", "clippy"])
        .tools(&[MAKE, CXX])
        .full_only(),
    step("alerts", Compute, |_| deploy::alerts())
        .reads(&["deploy/prometheus"])
        .tools(&[PROMETHEUS]),
    step("compat", Timed, |depth| {
        matrix(depth, depth.pick("--sample", "--lanes 4"))
    })
    .needs(&["build", "clients"]),
    step("upstream", Timed, |depth| {
        let args = depth.pick(
            "--target upstream --sample",
            "--target upstream --brokers 3 --scenario elastic- --scenario framework- --scenario upstream-",
        );
        matrix(depth, args)
    })
    .needs(&["build", "clients"])
    // Both matrices at once make clients miss their deadlines on two cores.
    .after(&["compat"]),
    step("operators", Timed, |depth| match depth {
        Depth::Default => tasks::run_faults(Build::Test, &["--operators", "own", "--rounds", "1"]),
        Depth::Full => ["own", "nodes"].into_iter().try_for_each(|back_end| {
            tasks::run_faults(Build::Release, &["--operators", back_end, "--rounds", "10"])
        }),
    })
    .runs(&[BROKER])
    .reads(tasks::CLIENT_FILES)
    .tools(tasks::CLIENT_TOOLS)
    .needs(&["build", "clients"])
    .after(&["compat"]),
    step("faults", Timed, |depth| {
        tasks::run_faults(depth.build(), &["--rounds", "24"])?;
        tasks::run_faults(depth.build(), &["--rounds", "6", "--kafka", "3.9", "--tls"])
    })
    .runs(&[BROKER])
    .reads(tasks::CLIENT_FILES)
    .tools(tasks::CLIENT_TOOLS)
    .needs(&["build", "clients"])
    .after(&["upstream"])
    .full_only(),
    step("crash", Timed, |depth| {
        tasks::run_crash(depth.build(), &["--cycles", depth.pick("30", "1000")])
    })
    .runs(&[BROKER, CRASH])
    .needs(&["build"]),
    step("soak", Light, |depth| match depth {
        Depth::Full => tasks::run_soak(&[]),
        Depth::Default => tasks::soak(&[]).map(drop),
    })
    .runs(&[BROKER])
    .reads(&["bench/Cargo.toml", "bench/src", "crates", ":!*.md"])
    .needs(&["build"])
    .full_only(),
    step("soak-upstream", Light, |depth| {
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
    .after(&["soak"])
    .full_only(),
    step("readme", Timed, |_| readme::run(&Build::Dev.path(BROKER)))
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
        .tools(&[PLAIN_PYTHON, KCAT])
        .short(),
    step("console", Timed, |depth| tasks::run_console(depth.build(), None))
        .runs(&[BROKER])
        .reads(&[
            "console",
            "compat/kafka_cluster.py",
            "compat/runner",
            "crates/registry/tests/records.json",
        ])
        // `clients` installs the Kafka for the tests of a node.
        .needs(&["build", "clients"])
        .tools(&[NODE, CHROMIUM, PYTHON, JDK, MAVEN]),
    step("systemd", Compute, |depth| {
        deploy::unit(&depth.build().path(BROKER))
    })
    .needs(&["build"])
    .tools(&[SYSTEMD]),
    step("deploy", Timed, |depth| {
        deploy::check(&depth.build().path(BROKER))
    })
    .runs(&[BROKER])
    .reads(&["deploy"])
    .needs(&["build", "deploy-build"])
    .tools(&[GO, SYSTEMD, PROMETHEUS])
    .full_only(),
    step("fuzz", Timed, |depth| fuzz::run(depth.pick(15, 60)))
        .reads(&[
            "fuzz",
            "crates/ids",
            "crates/ordering",
            "crates/store",
            "crates/wire*",
            ":!*.md",
        ])
        .needs(&["fuzz-build"])
        .full_only(),
    // These tests keep every core busy for minutes, which the clients' deadlines should not have to bear. Cargo
    // unlocks its directory before it runs them, so Clippy and rustdoc can use the time in which they wait.
    step("unit", Timed, |_| unit::run())
        .needs(&["unit-build"])
        .after(&["compat", "upstream"])
        .tools(&[DPKG])
        .short(),
    step("unit-in-depth", Background, |_| unit::run_in_depth(false)).needs(&["unit-build"]),
    // A server's own timeouts expire if it gets only the CPU time that others leave.
    step("server-in-depth", Timed, |_| unit::run_in_depth(true))
        .needs(&["unit-build"])
        .after(&["compat", "upstream"]),
    step("tools", Timed, |_| unit::run_tools())
        .needs(&["tools-build"])
        .after(&["compat"])
        .tools(&[GIT]),
    step("sim", Background, simulations::own_log)
        .runs(&[SIMULATOR])
        .needs(&["build"])
        .after(&["tools-build"]),
    step("sim-upstream", Background, simulations::upstream)
        .runs(&[SIMULATOR])
        .needs(&["build"])
        .after(&["sim"]),
    step("lint-self-test", Compute, |_| lint::self_test())
        .reads(LINTED)
        .after(&["clients", "lint"])
        .tools(LINTERS)
        .full_only(),
    step("mutants", Background, |_| simulations::mutants())
        .runs(&[SIMULATOR])
        .needs(&["build"])
        .full_only(),
    step("explore", Background, |_| tasks::explore(&[]).map(drop))
        .reads(&[
            "crates/core",
            "crates/ids",
            "crates/ordering",
            "crates/wire*",
            ":!*.md",
        ])
        .after(&["build"])
        .full_only(),
    step("full-disk", Background, |_| unit::full_disk())
        .needs(&["build"])
        .after(&["unit", "unit-in-depth"])
        .full_only(),
    step("release", Background, |_| install::quick_build())
        .reads(PRODUCT)
        .after(&["build"])
        .tools(&[MAKE, CXX])
        .full_only(),
    step("install", Background, |depth| {
        install::check(&depth.build().path(BROKER))
    })
    .runs(&[BROKER])
    .reads(&["crates", "deploy", ":!*.md"])
    .needs(&["build"])
    .after(&["release"])
    .tools(&[GIT, MAKE, CXX, DPKG])
    .full_only(),
];

/// Runs a client matrix, which keeps a result for each row.
fn matrix(depth: Depth, args: &str) -> Result<()> {
    let results = match (Reuse::of_run(), depth) {
        (Reuse::Nothing, _) => "--record",
        (Reuse::Resume, Depth::Full) => "--write-results",
        (Reuse::Changed | Reuse::Resume, _) => "--resume",
    };
    tasks::run_compat(depth.build(), &Vec::from_iter(args.split(' ').chain([results])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_declared_input_exists_when_its_step_starts() {
        for step in STEPS {
            let build = if step.suite == Suite::Short {
                "unit-build"
            } else {
                "build"
            };
            assert!(
                step.programs.is_empty() || step.needs.contains(&build),
                "{}",
                step.name
            );
            for file in step.files.iter().filter(|file| !file.starts_with(':')) {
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
