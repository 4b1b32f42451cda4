//! The totals of a set of seeds, and whether they pass.

use std::fmt;

use super::history::percentile;
use super::oracles::{Comparison, EFFICIENCY_MIN, Oracle};

/// The least median efficiency.
const MEDIAN_EFFICIENCY_MIN: f64 = 0.9;

/// The efficiency is also shown for the applications whose steps take at most so many seconds.
const SHORT_STEP_S: f64 = 10.0;

/// How many of the worst seeds, and of each oracle's failing seeds, are listed.
const LISTED: usize = 5;

#[derive(Default)]
struct Tally {
    applied: usize,
    violated: Vec<String>,
}

/// A run that violates an oracle.
struct Failure {
    /// How many times as long as allowed the elastic twin has taken, by `never slower` or `help`.
    excess: f64,
    description: String,
}

#[derive(Default)]
pub(super) struct Summary {
    runs: usize,
    /// In the order of [`Oracle::ALL`].
    tallies: [Tally; Oracle::ALL.len()],
    /// Ascending.
    efficiencies: Vec<f64>,
    /// Those of applications with short steps.
    with_short_steps: Vec<f64>,
    /// The worst first.
    worst: Vec<Failure>,
    /// Runs that have ended in an error or a panic.
    aborted: Vec<String>,
}

impl Summary {
    /// Counts a run. `name` is its seed, or its case and seed.
    pub(super) fn add(&mut self, name: &str, comparison: &Comparison) {
        self.runs += 1;
        let mut violations = Vec::new();
        for verdict in comparison.verdicts() {
            let tally = &mut self.tallies[verdict.oracle as usize];
            tally.applied += 1;
            if let Some(violation) = verdict.violation {
                tally.violated.push(name.to_owned());
                violations.push(format!("{}: {violation}", verdict.oracle.name()));
            }
        }
        let mut excess = comparison.slowest().0;
        if let Some(efficiency) = comparison.efficiency() {
            self.efficiencies.push(efficiency);
            self.efficiencies.sort_by(f64::total_cmp);
            self.with_short_steps
                .extend((comparison.step_s <= SHORT_STEP_S).then_some(efficiency));
            excess = excess.max(EFFICIENCY_MIN / efficiency);
        }
        if !violations.is_empty() {
            let description = format!("{name}: {}", violations.join("; "));
            self.worst.push(Failure { excess, description });
            self.worst.sort_by(|a, b| b.excess.total_cmp(&a.excess));
            self.worst.truncate(LISTED);
        }
    }

    pub(super) fn add_aborted(&mut self, name: &str) {
        self.runs += 1;
        self.aborted.push(name.to_owned());
    }

    fn is_met(&self, oracle: Oracle) -> bool {
        let tally = &self.tallies[oracle as usize];
        let met = tally.applied - tally.violated.len();
        let is_median_low = percentile(&self.efficiencies, 50).is_some_and(|it| it < MEDIAN_EFFICIENCY_MIN);
        met * 100 >= tally.applied * oracle.required_percent() && !(oracle == Oracle::Help && is_median_low)
    }

    /// Returns whether no run has disturbed a healthy group, been slower, lost a record or reordered a key.
    pub(super) fn is_harmless(&self) -> bool {
        let forbidding = [
            Oracle::Untouched,
            Oracle::NeverSlower,
            Oracle::NoLoss,
            Oracle::KeyOrder,
        ];
        self.aborted.is_empty()
            && forbidding
                .iter()
                .all(|oracle| self.tallies[*oracle as usize].violated.is_empty())
    }

    pub(super) fn passes(&self) -> bool {
        self.aborted.is_empty() && Oracle::ALL.into_iter().all(|oracle| self.is_met(oracle))
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "oracle                   applied    met  required")?;
        for (oracle, tally) in Oracle::ALL.into_iter().zip(&self.tallies) {
            let met = tally.applied - tally.violated.len();
            let verdict = if self.is_met(oracle) { "ok" } else { "FAILED" };
            write!(
                out,
                "{:<24}{:>8}{met:>7}{:>8} %  {verdict}",
                oracle.name(),
                tally.applied,
                oracle.required_percent()
            )?;
            if !tally.violated.is_empty() {
                let first = &tally.violated[..tally.violated.len().min(LISTED)];
                write!(out, "; first violated by {}", first.join(", "))?;
            }
            writeln!(out)?;
        }
        if let Some((median, low)) = percentile(&self.efficiencies, 50).zip(percentile(&self.efficiencies, 5))
        {
            writeln!(
                out,
                "efficiency: median {median:.2} (required {MEDIAN_EFFICIENCY_MIN}), \
                 5th percentile {low:.2} (required {EFFICIENCY_MIN})"
            )?;
            let short = &self.with_short_steps;
            let met = short.iter().filter(|value| **value >= EFFICIENCY_MIN).count();
            writeln!(
                out,
                "efficiency: {met} of the {} with steps of at most {SHORT_STEP_S} s reach {EFFICIENCY_MIN}",
                short.len()
            )?;
        }
        for failure in &self.worst {
            writeln!(out, "worst: {}", failure.description)?;
        }
        if !self.aborted.is_empty() {
            writeln!(out, "aborted: {}", self.aborted.join(", "))?;
        }
        let verdict = if self.passes() { "ok" } else { "FAILED" };
        write!(out, "{verdict}: {} pairs of runs", self.runs)
    }
}
