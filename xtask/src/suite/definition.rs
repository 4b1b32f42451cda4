//! What a step of `cargo xtask test` declares. The steps themselves are in [`super::steps`].

use anyhow::Result;

use crate::programs::{Build, SIMULATOR};
use crate::results::Inputs;
use crate::setup::Host;
use crate::setup::tools::Tool;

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

    pub(super) fn build(self) -> Build {
        self.pick(Build::Test, Build::Release)
    }
}

/// Which command runs a step. `--full` runs the steps of all four.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suite {
    /// `cargo xtask test`.
    Short,
    /// `cargo xtask test --gate`.
    Gate,
    /// `cargo xtask test --extended`.
    Extended,
    /// Only `cargo xtask test --full`.
    Full,
}

/// When a step runs. A phase begins when all steps of the earlier ones have ended, so no compiler runs beside a test that
/// has a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Compilers, linters and installers.
    Compile,
    /// Tests that have deadlines, or run for a fixed time.
    Clock,
    /// A step that compiles, and then runs a test with deadlines.
    Install,
    /// Tests that only compute. They run beside all phases, on the CPU time that those leave.
    Background,
}

/// Something that only one step can have at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lock {
    /// Cargo's directory, in which each build replaces the programs of the last one.
    Cargo,
    /// Maven's local repository.
    Maven,
    /// The processor, for tests with deadlines that also keep every core busy.
    Cores,
    /// The simulator, which starts a thread for each core.
    Simulator,
    /// The load of a soak run.
    Soak,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) suite: Suite,
    pub(super) phase: Phase,
    pub(super) run: fn(Depth) -> Result<()>,
    /// Steps that must pass first. Choosing this step chooses them too.
    pub(super) needs: &'static [&'static str],
    pub(super) lock: Option<Lock>,
    pub(super) tools: &'static [Tool],
    /// The programs that it runs.
    pub(super) programs: &'static [&'static str],
    /// Git pathspecs of the files that it reads.
    pub(super) files: &'static [&'static str],
    /// Git pathspecs of the files whose change calls for this step of the extended run.
    pub(super) covers: &'static [&'static str],
}

pub(super) const fn step(
    name: &'static str,
    suite: Suite,
    phase: Phase,
    run: fn(Depth) -> Result<()>,
) -> Step {
    Step {
        name,
        suite,
        phase,
        run,
        needs: &[],
        lock: None,
        tools: &[],
        programs: &[],
        files: &[],
        covers: &[],
    }
}

impl Step {
    /// Returns what its result depends on, or `None` if it declares nothing and so always runs. Such a step is quick, or
    /// leaves it to Cargo to do nothing twice, or keeps a result for each of its parts.
    pub(super) fn inputs(&self, depth: Depth) -> Option<Inputs> {
        if self.programs.is_empty() && self.files.is_empty() {
            return None;
        }
        let path = |program: &&str| match (*program, self.suite) {
            (SIMULATOR, _) => Build::Test.path(program),
            (_, Suite::Short | Suite::Gate) => Build::Dev.path(program),
            (_, Suite::Extended | Suite::Full) => depth.build().path(program),
        };
        let mut settings = Host.versions(self.tools);
        settings.push(format!("{depth:?}"));
        Some(Inputs {
            executables: self.programs.iter().map(path).collect(),
            files: self.files.iter().map(ToString::to_string).collect(),
            settings,
        })
    }

    pub(super) const fn runs(self, programs: &'static [&'static str]) -> Step {
        Step { programs, ..self }
    }

    pub(super) const fn reads(self, files: &'static [&'static str]) -> Step {
        Step { files, ..self }
    }

    pub(super) const fn covers(self, covers: &'static [&'static str]) -> Step {
        Step { covers, ..self }
    }

    pub(super) const fn needs(self, needs: &'static [&'static str]) -> Step {
        Step { needs, ..self }
    }

    pub(super) const fn locks(self, lock: Lock) -> Step {
        Step {
            lock: Some(lock),
            ..self
        }
    }

    pub(super) const fn tools(self, tools: &'static [Tool]) -> Step {
        Step { tools, ..self }
    }
}
