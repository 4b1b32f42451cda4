//! `--resume`: the steps that have passed on this commit.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::steps::{Depth, Step};
use crate::step::{command, target};

/// Set for the steps of such a run, so that the client matrix keeps its rows too.
pub(crate) const RESUME_VARIABLE: &str = "XTASK_RESUME";

/// A directory with a file for each step that has passed.
pub(super) struct Checkpoint {
    directory: PathBuf,
}

impl Checkpoint {
    /// Fails if the checkout has changes, other than pages of results.
    pub(super) fn of_commit(depth: Depth) -> Result<Self> {
        let changes = git(&[
            "status",
            "--porcelain",
            "--",
            ".",
            ":!*/RESULTS*.md",
            ":!*/results.json",
            ":!*/chart.svg",
            ":!bench/MISSED.md",
        ])?;
        ensure!(
            changes.is_empty(),
            "--resume is for one commit, but the checkout has changes; commit or stash them"
        );
        let name = format!("{}-{depth:?}", git(&["rev-parse", "HEAD"])?);
        Ok(Self {
            directory: target().join("test-passed").join(name),
        })
    }

    pub(super) fn has_passed(&self, step: &Step) -> bool {
        self.directory.join(step.name).exists()
    }

    /// Notes a step that has passed, unless the checkout has changed meanwhile.
    pub(super) fn add(&self, step: &Step, depth: Depth) -> Result<()> {
        ensure!(
            Self::of_commit(depth)?.directory == self.directory,
            "the commit has changed during the run"
        );
        fs::create_dir_all(&self.directory)
            .and_then(|()| fs::write(self.directory.join(step.name), ""))
            .with_context(|| format!("cannot write to {}", self.directory.display()))
    }
}

fn git(args: &[&str]) -> Result<String> {
    let output = command("git").args(args).output().context("cannot start git")?;
    ensure!(
        output.status.success(),
        "git: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
