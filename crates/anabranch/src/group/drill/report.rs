//! The report of a drill. These types are its JSON output.

use std::time::Duration;

use anabranch_server::admin::checklist::ITEMS;
use serde::Serialize;

use super::steps::{Exercise, STEPS, Step};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, plural};

const CAVEAT: &str =
    "Only the application's own assertions can judge its results: the broker does not see them.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FindingKind {
    MemberGone,
    Marked,
    Stall,
    FailedCommits,
}

/// A problem that the broker has seen.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) kind: FindingKind,
    pub(super) text: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum StepResult {
    Done,
    Failed,
    NotRun,
}

#[derive(Debug, Serialize)]
struct StepRow {
    name: &'static str,
    result: StepResult,
    text: String,
    checklist_items: &'static [usize],
    duration_ms: u128,
}

#[derive(Debug, Serialize)]
pub(super) struct Report<'a> {
    group: &'a str,
    passed: bool,
    steps: Vec<StepRow>,
    findings: Vec<Finding>,
    items_not_exercised: Vec<usize>,
    /// Whether the drill is known to have left no partition split.
    pub(super) unsplit: bool,
    pub(super) overtaken_commits: u64,
    caveat: &'static str,
    /// The flags that take a suggested command to the same broker.
    #[serde(skip)]
    flags: String,
    #[serde(skip)]
    format: Format,
    #[serde(skip)]
    failure: Option<Failure>,
}

fn list(items: &[usize]) -> String {
    if items.is_empty() {
        return "none".to_owned();
    }
    Vec::from_iter(items.iter().map(ToString::to_string)).join(", ")
}

impl<'a> Report<'a> {
    pub(super) fn new(group: &'a str, flags: String, format: Format) -> Self {
        Self {
            group,
            passed: false,
            steps: Vec::new(),
            findings: Vec::new(),
            items_not_exercised: Vec::from_iter(1..=ITEMS.len()),
            unsplit: false,
            overtaken_commits: 0,
            flags,
            caveat: CAVEAT,
            format,
            failure: None,
        }
    }

    /// Adds a step, and prints its line. `outcome` is `None` if the step was not run.
    pub(super) fn add(&mut self, step: &Step, outcome: Option<Outcome<Exercise>>, took: Duration) -> Outcome {
        let mut row = StepRow {
            name: step.name,
            result: StepResult::NotRun,
            text: String::new(),
            checklist_items: &[],
            duration_ms: took.as_millis(),
        };
        let words = match outcome {
            None => "not run".to_owned(),
            Some(Ok(Exercise { text, items })) => {
                row.result = StepResult::Done;
                row.text = text;
                row.checklist_items = items;
                self.items_not_exercised.retain(|item| !items.contains(item));
                format!("{} (checklist {}; {} s)", row.text, list(items), took.as_secs())
            }
            Some(Err(failure)) => {
                row.result = StepResult::Failed;
                row.text.clone_from(&failure.message);
                let message = format!("the drill failed at the step \"{}\": {failure}", step.name);
                self.failure = Some(Failure { message, ..failure });
                format!("FAILED: {}", row.text)
            }
        };
        self.steps.push(row);
        if self.format == Format::Json {
            return Ok(());
        }
        output::print(&output::line(&format!(
            "{}/{} {:<14} {words}",
            self.steps.len(),
            STEPS.len(),
            step.name
        )))
    }

    /// Prints the rest. Fails if a step has failed, or the broker has seen a problem.
    pub(super) fn finish(mut self, findings: Vec<Finding>) -> Outcome {
        if !findings.is_empty() {
            let problems = plural(findings.len() as u64, "problem");
            self.failure.get_or_insert(Failure::failed(format!(
                "the drill failed: the broker saw {problems}"
            )));
        }
        self.findings = findings;
        self.passed = self.failure.is_none();
        match self.format {
            Format::Json => output::print_json(&self)?,
            Format::Text => output::print(&String::from_iter(
                self.lines().iter().map(|line| output::line(line)),
            ))?,
        }
        self.failure.map_or(Ok(()), Err)
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = vec![String::new()];
        if self.failure.is_none() {
            lines.push("The broker saw no stall, no failed commit and no lost member.".to_owned());
        } else if !self.findings.is_empty() {
            lines.push("The broker saw these problems. The members' logs may show their causes:".to_owned());
            lines.extend(self.findings.iter().map(|one| format!("   - {}", one.text)));
        }
        if self.overtaken_commits > 0 {
            let commits = plural(self.overtaken_commits, "commit");
            lines.push(format!(
                "Not counted: {commits} that a rebalance overtook, as on Kafka."
            ));
        }
        let flags = &self.flags;
        lines.push(CAVEAT.to_owned());
        let id = output::argument(self.group);
        lines.push(format!(
            "Not exercised: items {} of the checklist, which `anabranch group enable --dry-run{flags} {id}` prints.",
            list(&self.items_not_exercised)
        ));
        lines.push("The drill has changed no setting of the group.".to_owned());
        if !self.unsplit {
            lines.push(format!(
                "The group may still be split, since slices merge only while members commit: see `anabranch group explain{flags} {id}`. \
                 To end that at once, stop the members and run `anabranch group reset --all-topics --shift-by 0 --execute{flags} {id}`."
            ));
        }
        lines
    }
}
