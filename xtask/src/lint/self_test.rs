//! Tests the linters themselves: runs the real tools over good, bad and old files in a temporary repository.
//!
//! The repository has this project's layout and dependency manifests, so the good files also show that new code
//! can import the Kafka clients that its neighbours use.

mod fixtures;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::files::{self, OLD_FILES};
use super::workspace::{command, output, recreate, stdout, write};
use super::{Report, check};
use crate::step::{root, say};
use fixtures::{BAD, BROKEN, Failure, GOOD, GOOD_COUNTS, MANIFESTS, MOVED, OLD};

const RELEASE: &str = "fb546fa";

/// Checks that every tool passes good files, ignores old ones, and reports bad files and its own failures.
pub(crate) fn self_test() -> Result<()> {
    check_old_files_against_history()?;
    let repository = std::env::temp_dir().join(format!("anabranch-lint-{}", std::process::id()));
    recreate(&repository)?;
    trials(&repository).with_context(|| format!("lint self-test in {}", repository.display()))?;
    fs::remove_dir_all(&repository)?;
    say(&format!(
        "lint self-test: {} good files passed, {} old files were ignored, {} failures were reported",
        GOOD.len(),
        OLD.len(),
        BAD.len() + BROKEN.len()
    ));
    Ok(())
}

/// Runs the tools three times: with good files, with bad files as well, and with files that break the tools.
fn trials(repository: &Path) -> Result<()> {
    create(repository)?;
    let mut mistakes = Vec::new();
    let reports = check(repository)?;
    for report in &reports {
        for failure in &report.failures {
            mistakes.push(format!("{} rejected good files:\n{failure}", report.tool));
        }
    }
    let counts: Vec<_> = reports.iter().map(|report| (report.tool, report.files)).collect();
    if counts != GOOD_COUNTS {
        mistakes.push(format!("checked {counts:?}, expected {GOOD_COUNTS:?}"));
    }

    let reports = plant_and_check(repository, BAD)?;
    mistakes.extend(unreported(&reports, BAD));
    for failure in reports.iter().flat_map(|report| &report.failures) {
        if let Some((path, _)) = OLD.iter().chain(GOOD).find(|(path, _)| failure.contains(path)) {
            mistakes.push(format!("{path} was reported beside the bad files:\n{failure}"));
        }
    }
    for path in BTreeSet::from_iter(BAD.iter().map(|(_, path, _, _)| path)) {
        fs::remove_file(repository.join(path))?;
    }

    mistakes.extend(unreported(&plant_and_check(repository, BROKEN)?, BROKEN));
    ensure!(mistakes.is_empty(), "{}", mistakes.join("\n\n"));
    Ok(())
}

/// Creates a repository with the lint configuration, the old files (one of them moved) and the good files.
fn create(repository: &Path) -> Result<()> {
    let git = |args: &[&str]| stdout(command("git", repository).args(args));
    git(&["init", "--quiet"])?;
    for path in files::list(&root())? {
        if path.starts_with("lint/") || MANIFESTS.contains(&path.as_str()) {
            write(&repository.join(&path), fs::read(root().join(&path))?)?;
        }
    }
    let mut old_files = String::new();
    for (path, text) in OLD {
        write(&repository.join(path), text)?;
        old_files += &format!("{} {path}\n", git(&["hash-object", path])?.trim());
    }
    write(&repository.join(OLD_FILES), old_files)?;
    for (path, text) in GOOD {
        write(&repository.join(path), text)?;
    }
    // The good files are tracked and the bad ones will not be. The moved file leaves a stale index entry.
    git(&["add", "."])?;
    fs::rename(repository.join(MOVED.0), repository.join(MOVED.1))?;
    Ok(())
}

fn plant_and_check(repository: &Path, cases: &[Failure]) -> Result<Vec<Report>> {
    for (_, path, text, _) in cases {
        write(&repository.join(path), text)?;
    }
    check(repository)
}

/// Describes each of `cases` that its tool did not report.
fn unreported(reports: &[Report], cases: &[Failure]) -> Vec<String> {
    let mut mistakes = Vec::new();
    for (tool, path, _, message) in cases {
        let failures: Vec<&str> = reports
            .iter()
            .filter(|report| report.tool == *tool)
            .flat_map(|report| report.failures.iter().map(String::as_str))
            .collect();
        if !failures
            .iter()
            .any(|failure| failure.contains(path) && failure.contains(message))
        {
            mistakes.push(format!(
                "{tool} did not report `{message}` for {path}; it reported:\n{}",
                failures.join("\n")
            ));
        }
    }
    mistakes
}

/// Checks that the list of old files exempts only files that the release had.
fn check_old_files_against_history() -> Result<()> {
    let git = || command("git", &root());
    if !output(git().args(["cat-file", "-e", RELEASE]))?.status.success() {
        say(&format!(
            "this clone does not have {RELEASE}, so {OLD_FILES} is not compared with it"
        ));
        return Ok(());
    }
    let tree = stdout(git().args(["ls-tree", "-r", RELEASE]))?;
    let listed = fs::read_to_string(root().join(OLD_FILES))?;
    for (path, blob) in files::parse_old_files(&listed)? {
        ensure!(
            tree.contains(&format!(" {blob}\t{path}\n")),
            "{OLD_FILES} lists {path} as {blob}, which {RELEASE} does not have; restore the list"
        );
    }
    Ok(())
}
