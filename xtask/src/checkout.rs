//! Questions to Git about a checkout.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::step::{command, root};

/// Pathspecs of the files that the program `anabranch` is built from.
pub(crate) const PRODUCT: &[&str] = &[
    ".cargo",
    "Cargo.lock",
    "Cargo.toml",
    "rust-toolchain.toml",
    "console/page",
    "crates",
    ":!crates/sim",
    ":!crates/testkit",
    ":(exclude,glob)crates/*/tests/**",
    ":!*.md",
];

/// Pathspecs that leave out the pages of results. Runs of one commit write those, so they are no change of it.
const WITHOUT_RESULTS: &[&str] = &[
    ":!*/RESULTS*.md",
    ":!*/results.json",
    ":!*/chart.svg",
    ":!bench/MISSED.md",
];

/// A Git work tree.
pub(crate) struct Checkout {
    root: PathBuf,
}

impl Checkout {
    /// Returns the checkout that this program was built from.
    pub(crate) fn own() -> Self {
        Self::at(&root())
    }

    pub(crate) fn at(root: &Path) -> Self {
        Self { root: root.into() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Runs Git on some paths, and returns its output without the last line break.
    pub(crate) fn git(&self, args: &[&str], paths: &[&str]) -> Result<String> {
        let output = command("git")
            .current_dir(&self.root)
            .args(args)
            .args(paths.first().map(|_| "--"))
            .args(paths)
            .output()
            .context("cannot start git; is it installed?")?;
        ensure!(
            output.status.success(),
            "git {}: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    }

    /// Returns the abbreviated hash of the commit that is checked out.
    pub(crate) fn head(&self) -> Result<String> {
        self.git(&["rev-parse", "--short", "HEAD"], &[])
    }

    /// Returns the abbreviated hash of the last commit that changed a file of [`PRODUCT`].
    pub(crate) fn product_commit(&self) -> Result<String> {
        self.git(&["log", "-1", "--format=%h"], PRODUCT)
    }

    /// Returns whether a file other than a page of results differs from the commit.
    pub(crate) fn has_changes(&self) -> Result<bool> {
        let changes = self.git(&["--no-optional-locks", "status", "--porcelain"], WITHOUT_RESULTS)?;
        Ok(!changes.is_empty())
    }

    /// Fails if a file is neither tracked nor ignored: tests could pass with it here, and fail in a clone.
    pub(crate) fn ensure_all_tracked(&self) -> Result<()> {
        let untracked = self.git(&["ls-files", "--others", "--exclude-standard"], &[])?;
        ensure!(
            untracked.is_empty(),
            "a clone would lack these untracked files; `git add` them, or delete them: {}",
            untracked.replace('\n', ", ")
        );
        Ok(())
    }
}
