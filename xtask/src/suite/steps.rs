//! The steps of `cargo xtask test`. A new step is one entry of [`STEPS`] and one row of docs/testing.md.

use anyhow::Result;

use crate::programs::{self, Build};
use crate::setup::tools::{
    CHROMIUM, CXX, DPKG, GIT, GO, JDK, KCAT, KILL, MAKE, MAVEN, NODE, PROMETHEUS, PYTHON, SHELLCHECK,
    SYSTEMD, Tool,
};
use crate::step::{cargo, command, finish, run};
use crate::{deploy, docs, fuzz, install, lint, readme, tasks, tidy};

/// Whether `--full` was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Default,
    Full,
}

impl Depth {
    fn pick<T>(self, default: T, full: T) -> T {
        match self {
            Depth::Default => default,
            Depth::Full => full,
        }
    }

    fn build(self) -> Build {
        self.pick(Build::Quick, Build::Fast)
    }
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
    pub(super) is_full_only: bool,
}

const fn step(name: &'static str, load: Load, run: fn(Depth) -> Result<()>) -> Step {
    Step {
        name,
        load,
        run,
        needs: &[],
        after: &[],
        tools: &[],
        is_full_only: false,
    }
}

impl Step {
    const fn needs(self, needs: &'static [&'static str]) -> Step {
        Step { needs, ..self }
    }

    const fn after(self, after: &'static [&'static str]) -> Step {
        Step { after, ..self }
    }

    const fn tools(self, tools: &'static [Tool]) -> Step {
        Step { tools, ..self }
    }

    const fn full_only(self) -> Step {
        Step {
            is_full_only: true,
            ..self
        }
    }
}

use Load::{Background, Compute, Light, Timed};

const LINTERS: &[Tool] = &[GIT, PYTHON, NODE, GO, JDK, MAVEN, SHELLCHECK];

/// Every step comes after those that it waits for. Of the timed steps that are ready, the first ones start, so the
/// long ones come first.
pub(super) const STEPS: &[Step] = &[
    step("fmt", Compute, |_| cargo("fmt --all --check")),
    step("tidy", Compute, |_| tidy::run()).tools(&[GIT]),
    step("build", Compute, |depth| programs::build(depth.build())).tools(&[MAKE, CXX]),
    step("clients", Compute, |depth| {
        let mut args = vec!["compat/run.py", "--install-only"];
        args.extend(depth.pick(Some("--sample"), None));
        run("python3", &args)
    })
    .tools(&[PYTHON, JDK, MAVEN, GO, NODE, KCAT]),
    // After `clients`, because two Mavens must not fill one local repository at the same time.
    step("lint", Compute, |_| lint::run())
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
    step("unit-build", Compute, |_| {
        cargo("test --workspace --locked --no-run")
    })
    .after(&["build"])
    .tools(&[MAKE, CXX]),
    step("clippy", Compute, |_| {
        cargo("clippy --workspace --all-targets --locked -- -D warnings")
    })
    .after(&["build", "unit-build"])
    .tools(&[MAKE, CXX]),
    step("docs", Compute, |_| docs::check_pages().map(drop)).tools(&[GIT]),
    step("rustdoc", Compute, |_| docs::rustdoc())
        .after(&["build", "unit-build", "clippy"])
        .tools(&[MAKE, CXX])
        .full_only(),
    step("alerts", Compute, |_| deploy::alerts()).tools(&[PROMETHEUS]),
    step("compat", Timed, |depth| {
        tasks::run_compat(depth.build(), depth.pick(&["--sample"][..], &["--lanes", "4"]))
    })
    .needs(&["build", "clients"]),
    step("upstream", Timed, |depth| {
        let args = depth.pick(
            "--target upstream --sample",
            "--target upstream --brokers 3 --scenario elastic- --scenario framework- --scenario upstream-",
        );
        tasks::run_compat(depth.build(), &Vec::from_iter(args.split(' ')))
    })
    .needs(&["build", "clients"])
    // Both matrices at once make clients miss their deadlines on two cores.
    .after(&["compat"]),
    step("faults", Timed, |depth| {
        tasks::run_faults(depth.build(), &["--rounds", "24"])?;
        tasks::run_faults(depth.build(), &["--rounds", "6", "--kafka", "3.9", "--tls"])
    })
    .needs(&["build", "clients"])
    .after(&["upstream"])
    .full_only(),
    step("crash", Timed, |depth| {
        tasks::run_crash(depth.build(), &["--cycles", depth.pick("30", "1000")])
    })
    .needs(&["build"]),
    step("soak", Light, |depth| match depth {
        Depth::Full => tasks::run_soak(&[]),
        Depth::Default => tasks::soak(&[]).map(drop),
    })
    .needs(&["build"])
    .full_only(),
    step("readme", Timed, |depth| {
        readme::run(&depth.build().path("anabranch"))
    })
    .needs(&["build"])
    .tools(&[PYTHON, KCAT]),
    step("console", Timed, |depth| tasks::run_console(depth.build(), None))
        .needs(&["build"])
        .tools(&[NODE, CHROMIUM]),
    step("systemd", Compute, |depth| {
        deploy::unit(&depth.build().path("anabranch"))
    })
    .needs(&["build"])
    .tools(&[SYSTEMD]),
    step("deploy", Timed, |depth| {
        deploy::check(&depth.build().path("anabranch"))
    })
    .needs(&["build", "deploy-build"])
    .tools(&[SYSTEMD, PROMETHEUS])
    .full_only(),
    step("fuzz", Timed, |depth| fuzz::run(depth.pick(15, 60)))
        .needs(&["fuzz-build"])
        .full_only(),
    // These tests keep every core busy for minutes, which the clients' deadlines should not have to bear. Cargo
    // unlocks its directory before it runs them, so Clippy and rustdoc can use the time in which they wait.
    step("unit", Timed, |_| cargo("test --workspace --locked --quiet"))
        .needs(&["unit-build"])
        .after(&["compat", "upstream"])
        .tools(&[KILL, DPKG]),
    step("sim", Background, |depth| {
        run(
            &depth.build().path("anabranch-sim"),
            &["--letters", "--seeds", depth.pick("100", "750")],
        )?;
        run(
            &depth.build().path("anabranch-sim"),
            &["--seeds", depth.pick("2000", "10000")],
        )?;
        run(
            &depth.build().path("anabranch-sim"),
            &["--share", "--seeds", depth.pick("300", "10000")],
        )
    })
    .needs(&["build"])
    .after(&["unit-build"]),
    step("sim-upstream", Background, |depth| {
        run(
            &depth.build().path("anabranch-sim"),
            &["--upstream", "--seeds", depth.pick("500", "1000")],
        )?;
        run(
            &depth.build().path("anabranch-sim"),
            &["--share", "--upstream", "--seeds", depth.pick("60", "2000")],
        )?;
        run(
            &depth.build().path("anabranch-sim"),
            &["--placement", "--seeds", depth.pick("50", "1000")],
        )
    })
    .needs(&["build"])
    .after(&["sim"]),
    step("lint-self-test", Compute, |_| lint::self_test())
        .after(&["clients", "lint"])
        .tools(LINTERS)
        .full_only(),
    step("mutants", Background, |_| {
        tasks::sim(&["--share".into(), "--mutants".into()])?;
        tasks::sim(&["--share".into(), "--upstream".into(), "--mutants".into()])?;
        tasks::sim(&["--placement".into(), "--mutants".into()])?;
        // The planted faults of the exploration are left to `explore`.
        run(&programs::simulator(true)?, &["--mutants"])
    })
    .after(&["build"])
    .full_only(),
    step("explore", Background, |_| tasks::explore(&[]).map(drop))
        .after(&["build"])
        .full_only(),
    step("full-disk", Background, |_| {
        // With `--workspace`, as in `unit`, so that nothing is built again.
        let args = "test --workspace --locked --quiet --test it full_disk::".split(' ');
        finish(command("cargo").args(args).env("STORE_EVERY_POINT", "1"))
    })
    .needs(&["unit-build"])
    .after(&["unit"])
    .full_only(),
    step("release", Background, |_| {
        cargo("run --locked --profile quick -- version")
    })
    .after(&["build"])
    .tools(&[MAKE, CXX])
    .full_only(),
    step("install", Background, |depth| {
        install::check(&depth.build().path("anabranch"))
    })
    .needs(&["build"])
    .after(&["release"])
    .tools(&[GIT, MAKE, CXX, DPKG])
    .full_only(),
    step("public-api", Compute, |_| {
        cargo("run --locked --quiet --package anabranch-api-check")
    })
    .after(&["unit"])
    .tools(&[GIT])
    .full_only(),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_step() {
        let page = std::fs::read_to_string(crate::step::root().join("docs/testing.md")).unwrap();
        for step in STEPS {
            assert!(
                page.contains(&format!("`{}`", step.name)),
                "docs/testing.md lacks `{}`",
                step.name
            );
        }
    }
}
