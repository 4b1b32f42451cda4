//! Linters and type checkers for the Python, JavaScript, Go, Java and shell files added after fb546fa.
//!
//! `lint/README.md` describes the checks; `lint/` also holds their configuration and pinned versions.

mod files;
mod go;
mod java;
mod javascript;
mod python;
mod self_test;
mod workspace;

use std::path::Path;

use anyhow::{Result, anyhow, ensure};

use crate::step::{root, say, target};
use files::Language;
use workspace::{Workspace, command, run_tool};

pub(crate) use self_test::self_test;

/// Checks the given files. Returns one message per failed run of the tool, or an error if it cannot run.
type Check = fn(&Workspace, &[&str]) -> Result<Vec<String>>;

/// Which of a language's new files a tool checks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    ExceptTests,
}

const TOOLS: &[(&str, Language, Scope, Check)] = &[
    ("ruff check", Language::Python, Scope::All, python::ruff_check),
    ("ruff format", Language::Python, Scope::All, python::ruff_format),
    ("mypy", Language::Python, Scope::ExceptTests, python::mypy),
    ("eslint", Language::JavaScript, Scope::All, javascript::eslint),
    ("tsc", Language::JavaScript, Scope::ExceptTests, javascript::tsc),
    ("gofmt", Language::Go, Scope::All, go::gofmt),
    ("go vet", Language::Go, Scope::All, go::vet),
    ("javac", Language::Java, Scope::All, java::javac),
    ("shellcheck", Language::Shell, Scope::All, shellcheck),
];

/// The result of one tool.
struct Report {
    tool: &'static str,
    files: usize,
    /// Findings, and reasons why the tool could not check a file. Empty if the tool passed.
    failures: Vec<String>,
}

/// Checks the repository's new files, and prints all findings and the number of files that each tool checked.
///
/// Fails if a new file has a finding, or if a tool cannot be installed, started or run to its end.
pub(crate) fn run() -> Result<()> {
    let reports = check(&root())?;
    for report in &reports {
        for failure in &report.failures {
            say(&format!("--- {}\n{failure}\n", report.tool));
        }
    }
    let counts: Vec<_> = reports
        .iter()
        .map(|report| format!("{} {}", report.tool, report.files))
        .collect();
    say(&format!("new files per tool: {}", counts.join(", ")));
    let failed: Vec<_> = reports
        .iter()
        .filter(|report| !report.failures.is_empty())
        .map(|report| report.tool)
        .collect();
    ensure!(
        failed.is_empty(),
        "{} failed; fix the findings above (see lint/README.md)",
        failed.join(", ")
    );
    Ok(())
}

/// Runs every tool over the new files of the Git work tree at `root`. The languages run concurrently, since
/// much of a first run is spent waiting for downloads.
fn check(root: &Path) -> Result<Vec<Report>> {
    let workspace = &Workspace::open(root, &target().join("lint"))?;
    std::thread::scope(|scope| {
        let threads: Vec<_> = TOOLS
            .chunk_by(|left, right| left.1 == right.1)
            .map(|tools| scope.spawn(move || tools.iter().map(|tool| report(workspace, tool)).collect()))
            .collect();
        let mut reports = Vec::new();
        for thread in threads {
            let done: Vec<Report> = thread.join().map_err(|_| anyhow!("a lint thread panicked"))?;
            reports.extend(done);
        }
        Ok(reports)
    })
}

fn report(
    workspace: &Workspace,
    &(tool, language, scope, check): &(&'static str, Language, Scope, Check),
) -> Report {
    let files: Vec<&str> = workspace
        .sources(language)
        .filter(|source| source.is_new && (scope == Scope::All || !files::is_test(&source.path)))
        .map(|source| source.path.as_str())
        .collect();
    let failures = if files.is_empty() {
        Vec::new()
    } else {
        check(workspace, &files).unwrap_or_else(|error| vec![format!("{error:#}")])
    };
    Report {
        tool,
        files: files.len(),
        failures,
    }
}

/// Runs shellcheck, which reads sourced files for their definitions but reports only on `files`.
fn shellcheck(workspace: &Workspace, files: &[&str]) -> Result<Vec<String>> {
    let mut shellcheck = command("shellcheck", &workspace.root);
    shellcheck
        .args(["--norc", "--external-sources", "--source-path=SCRIPTDIR"])
        .args(["--format=gcc", "--"])
        .args(files);
    Ok(Vec::from_iter(run_tool(&mut shellcheck)?))
}

/// Turns a run's findings or error into a message, so that one group of files cannot hide the next one's.
fn failure(run: Result<Option<String>>) -> Option<String> {
    run.unwrap_or_else(|error| Some(format!("{error:#}")))
}
