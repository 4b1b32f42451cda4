//! `--twins --advise`: runs `anabranch advise` at a drawn moment of the off twin, and checks its verdict against what
//! happened afterwards.
//!
//! ```text
//! run (off) --> history -+--> cluster (what Kafka showed) --> anabranch-advice --> finding -+--> tally
//!                        '--> truth (the rest of the run, and its ideal) -------------------'
//! ```

mod cluster;
mod truth;

use std::fmt;
use std::io::Write;

use anabranch_advice::Finding;
use anyhow::Result;

pub(super) use cluster::GroupLog;

use super::application::{Application, Commit};
use super::input::{self, Record, arrived_by, fraction};
use super::run::{RunOptions, Twin, run_with};
use super::time::{micros, seconds};
use super::{Options, Pair, select};
use crate::rng::Rng;
use cluster::{Answer, Cluster};
use truth::Truth;

/// The verdict must agree with the twins in this percentage of the seeds. `unknown` does not agree.
const AGREED_PERCENT_MIN: usize = 95;

/// At most this percentage of the healthy groups may be told that they would gain.
const HEALTHY_TOLD_PERCENT_MAX: usize = 1;

/// Members have made their last commits so many seconds after their last record, or after their timer.
const LAST_COMMIT_S: f64 = 2.0;

/// What `advise` said of one application, and what was true.
struct Trial {
    asked_s: f64,
    answer: Answer,
    truth: Truth,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Agrees,
    Unknown,
    /// It promised a gain, and there was none.
    Promised,
    /// It denied a gain, and there was one.
    Missed,
}

impl Trial {
    /// Asks at any time from the start of the first incident until the last one has drained.
    fn run(application: &Application) -> Result<Self> {
        let records: &[Record] = &input::records(application);
        let timer_s = match application.commit {
            Commit::Timer(interval_s) => interval_s,
            _ => 0.0,
        };
        let extra = micros(timer_s + LAST_COMMIT_S);
        let options = RunOptions {
            extra,
            ..RunOptions::default()
        };
        let (history, _) = run_with(application, records, Twin::Off, options)?;
        let incidents = application.incidents.iter();
        let from_s = incidents
            .clone()
            .map(|one| one.from_s)
            .fold(f64::INFINITY, f64::min);
        let to_s = incidents.map(|one| one.to_s).fold(0.0, f64::max);
        let drained_s = seconds(history.drained(arrived_by(records, to_s))).max(to_s);
        let asked_s =
            from_s + (drained_s - from_s) * fraction(&mut Rng::new(application.seed.rotate_left(16)));
        let answer = Cluster::new(application, records, &history.group_log).advise(asked_s);
        Ok(Self {
            asked_s,
            truth: Truth::at(application, records, &history, asked_s + answer.watched_s),
            answer,
        })
    }

    fn outcome(&self) -> Outcome {
        match (self.answer.assessment.finding, self.truth.gains()) {
            (Finding::Unknown(_), _) => Outcome::Unknown,
            (Finding::Gains(_), false) => Outcome::Promised,
            (Finding::Gains(_), true) | (_, false) => Outcome::Agrees,
            (_, true) => Outcome::Missed,
        }
    }

    fn misleads_healthy_group(&self) -> bool {
        let finding = self.answer.assessment.finding;
        self.truth.is_healthy && matches!(finding, Finding::Gains(_) | Finding::GainsWithMoreMembers(_))
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "    asked at {:.1} s: {}", self.asked_s, self.answer)?;
        write!(out, "    truth: {}", self.truth)
    }
}

#[derive(Default)]
struct Tally {
    /// For each seed its outcome, and whether it would gain.
    outcomes: Vec<(Outcome, bool)>,
    healthy: usize,
    healthy_told: usize,
    watched_s: Vec<f64>,
}

impl Tally {
    fn add(&mut self, trial: &Trial) {
        self.outcomes.push((trial.outcome(), trial.truth.gains()));
        self.healthy += usize::from(trial.truth.is_healthy);
        self.healthy_told += usize::from(trial.misleads_healthy_group());
        self.watched_s.push(trial.answer.watched_s);
        self.watched_s.sort_by(f64::total_cmp);
    }

    fn count(&self, outcome: Outcome) -> usize {
        self.outcomes.iter().filter(|(one, _)| *one == outcome).count()
    }

    fn passes(&self) -> bool {
        self.count(Outcome::Agrees) * 100 >= self.outcomes.len() * AGREED_PERCENT_MIN
            && self.healthy_told * 100 <= self.healthy * HEALTHY_TOLD_PERCENT_MAX
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seeds = self.outcomes.len();
        let gaining = self.outcomes.iter().filter(|(_, gains)| *gains).count();
        writeln!(
            out,
            "{} of {seeds} verdicts agree (required {AGREED_PERCENT_MIN} %); {} are unknown, {} promise a gain that \
             is none, and {} miss one of {gaining}",
            self.count(Outcome::Agrees),
            self.count(Outcome::Unknown),
            self.count(Outcome::Promised),
            self.count(Outcome::Missed),
        )?;
        writeln!(
            out,
            "{} of {} healthy groups are told that they would gain (at most {HEALTHY_TOLD_PERCENT_MAX} %)",
            self.healthy_told, self.healthy
        )?;
        let watched_s = |percent| super::history::percentile(&self.watched_s, percent).unwrap_or(0.0);
        writeln!(
            out,
            "watched: median {:.0} s, 90th percentile {:.0} s, longest {:.0} s",
            watched_s(50),
            watched_s(90),
            watched_s(100)
        )?;
        let verdict = if self.passes() { "ok" } else { "FAILED" };
        write!(out, "{verdict}: {seeds} runs")
    }
}

/// Runs `advise` on each application, prints each verdict that does not agree and a summary, and returns whether the
/// set passes. A trace prints every verdict.
///
/// # Errors
///
/// Fails if the case is unknown, a run fails, or `out` cannot be written.
pub fn run(out: &mut impl Write, options: &Options<'_>) -> Result<bool> {
    let mut tally = Tally::default();
    for case in select(options.case)? {
        for pair in options.pairs(case) {
            // `Cluster` shows neither retention nor members that leave, so the draws are always the basic ones.
            let pair = Pair {
                draws: super::Draws::Basic,
                ..pair
            };
            let application = pair.application();
            let trial =
                Trial::run(&application).map_err(|error| error.context(format!("seed {}", pair.name())))?;
            tally.add(&trial);
            if options.is_traced || trial.outcome() != Outcome::Agrees || trial.misleads_healthy_group() {
                writeln!(
                    out,
                    "--- seed {}: {:?}\n{application}\n{trial}",
                    pair.name(),
                    trial.outcome()
                )?;
            }
        }
    }
    writeln!(out, "{tally}")?;
    Ok(tally.passes())
}
