//! The results of checks, kept by the content of their inputs.
//!
//! Every test run records its results. Only `--changed` and `--resume` read them.

mod inputs;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::checkout::Checkout;
use crate::step::{say, target};
pub(crate) use inputs::Inputs;

/// Passes the [`Reuse`] of a test run to its steps, and through Cargo to the test executables' runner.
pub(crate) const REUSE_VARIABLE: &str = "XTASK_REUSE";

/// Whether a test run reuses results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reuse {
    Nothing,
    /// `--changed`.
    Changed,
    /// `--resume`: the same, and with `--full` the client matrices write their pages of results.
    Resume,
}

impl Reuse {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Reuse::Nothing => "nothing",
            Reuse::Changed => "changed",
            Reuse::Resume => "resume",
        }
    }

    /// Returns that of the test run which started this process.
    pub(crate) fn of_run() -> Self {
        let name = env::var(REUSE_VARIABLE).unwrap_or_default();
        [Reuse::Changed, Reuse::Resume]
            .into_iter()
            .find(|reuse| reuse.name() == name)
            .unwrap_or(Reuse::Nothing)
    }
}

/// How a check has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pass {
    Ran,
    Reused,
}

/// A directory with the files `NAME-KEY.passed` and `NAME-KEY.failed`. Each names the commit of its run.
pub(crate) struct Results {
    checkout: Checkout,
    directory: PathBuf,
    reuse: Reuse,
}

impl Results {
    /// Returns the results as the test run which started this process uses them.
    pub(crate) fn of_run() -> Self {
        Self {
            checkout: Checkout::own(),
            directory: target().join("test-results"),
            reuse: Reuse::of_run(),
        }
    }

    /// Runs a check and records its result, unless a pass with the same inputs can be reused.
    ///
    /// In a run that reuses results, a failure stays until an input changes. The check runs again to show its output,
    /// but a flaky test cannot be repeated until it passes.
    pub(crate) fn check(
        &self,
        name: &str,
        inputs: &Inputs,
        run: impl FnOnce() -> Result<()>,
    ) -> Result<Pass> {
        let key = inputs.key(&self.checkout)?;
        let passed = self.directory.join(format!("{name}-{key}.passed"));
        let failed = passed.with_extension("failed");
        let earlier = |file| {
            fs::read_to_string(file)
                .ok()
                .filter(|_| self.reuse != Reuse::Nothing)
        };
        let failed_at = earlier(&failed);
        if let (Some(commit), None) = (earlier(&passed), &failed_at) {
            say(&format!(
                "{name}: reused; it passed with the same inputs at {commit}"
            ));
            return Ok(Pass::Reused);
        }
        let mut commit = self.checkout.head()?;
        if self.checkout.has_changes()? {
            commit += " with changes";
        }
        let result = run();
        if inputs.key(&self.checkout)? == key {
            let file = if result.is_ok() { &passed } else { &failed };
            fs::create_dir_all(&self.directory)
                .and_then(|()| fs::write(file, commit))
                .with_context(|| format!("cannot write {}", file.display()))?;
        } else {
            say(&format!(
                "{name}: its inputs changed while it ran, so its result is not kept"
            ));
        }
        result?;
        if let Some(commit) = failed_at {
            bail!(
                "{name} passed now, but failed with the same inputs at {commit}. Fix the flaky test or the product; \
                 if the machine was the cause, delete {}",
                failed.display()
            );
        }
        Ok(Pass::Ran)
    }
}
