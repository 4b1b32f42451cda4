//! The commit and the binary that a run's numbers belong to.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Runs of one commit write these, so they are no change of it.
const PAGES: [&str; 4] = [
    ":!*/RESULTS*.md",
    ":!*/results.json",
    ":!*/chart.svg",
    ":!bench/MISSED.md",
];

fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the commit of a checkout. Fails if the checkout has changes.
pub(crate) fn clean_commit(root: &Path) -> Result<String> {
    let git = |args: &[&str]| output(Command::new("git").args(args).current_dir(root));
    let changes = git(&[&["status", "--porcelain", "--", "."], &PAGES[..]].concat())?;
    ensure!(
        changes.is_empty(),
        "results belong to one commit, but the checkout has changes; commit them, or only print with --dry:\n{changes}"
    );
    Ok(git(&["rev-parse", "HEAD"])?.chars().take(7).collect())
}

/// Returns the line in which a binary names its version, commit and build profile.
pub(crate) fn version(binary: &Path) -> Result<String> {
    output(Command::new(binary).arg("version"))
}

/// Fails unless a version line is that of this commit with the profile that ships.
pub(crate) fn check_publishable(version: &str, commit: &str) -> Result<()> {
    ensure!(
        version.contains(&format!("commit {commit}")) && version.ends_with("profile dist"),
        "RESULTS.md is for commit {commit} with the profile dist, but the binary is `{version}`; build it again, or use --dry or --into"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_commit_or_profile_is_not_published() {
        let is_accepted = |version| check_publishable(version, "abc1234").is_ok();
        assert!(is_accepted("anabranch 1, commit abc12345, profile dist"));
        assert!(!is_accepted("anabranch 1, commit abc12345, profile fast"));
        assert!(!is_accepted("anabranch 1, commit 0bc12345, profile dist"));
    }
}
