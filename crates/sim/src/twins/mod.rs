//! `--twins`: runs an application twice without faults, with `elastic.mode=off` and with splitting, and compares
//! what its members saw. `TWINS.md` is the manual.
//!
//! ```text
//! draw or cases --> application --> input --+--> run (off) ------> history --+--> oracles --> summary
//!                                           +--> run (elastic) --> history --+
//!                                           '--> ideal ----------------------'
//! ```
//!
//! A `run` has a `broker`, which is the engine and the store, and a model `member` for each consumer.

pub mod advice;
mod application;
mod broker;
mod cases;
mod draw;
mod history;
mod ideal;
mod input;
mod member;
mod oracles;
mod run;
mod settings;
mod summary;
#[cfg(test)]
mod tests;
mod time;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::{Mutex, mpsc};

use anyhow::{Context, Result, anyhow, ensure};

use application::Application;
use broker::Broker;
use cases::Case;
use history::History;
use oracles::{Comparison, Oracle};
use run::Twin;
use settings::Overrides;
pub use settings::Setting;
use summary::Summary;

/// Which applications to run, and how.
#[derive(Debug)]
pub struct Options<'a> {
    /// The seeds.
    pub seeds: Range<u64>,
    /// A named application, or `all`, to run with each seed; `None` draws an application from each seed.
    pub case: Option<&'a str>,
    /// Whether a named application runs its own seeds instead, and is checked against its known failures.
    pub has_default_seeds: bool,
    /// Whether to draw only short incidents, in which rebalances cost little.
    pub is_basic: bool,
    /// The settings that override those of each application.
    pub settings: &'a [Setting],
    /// Whether the set passes if no seed violates an oracle that forbids harm, whatever the others say.
    pub is_harm_only: bool,
    /// Whether to print the events of both twins.
    pub is_traced: bool,
    /// How many seeds are run at a time.
    pub jobs: usize,
}

/// One application to run twice.
#[derive(Clone, Copy)]
struct Pair<'a> {
    seed: u64,
    case: Option<&'static Case>,
    is_basic: bool,
    settings: &'a [Setting],
    known_failures: &'static [Oracle],
}

/// The result of both twins.
struct Outcome {
    comparison: Comparison,
    traces: String,
    /// The figures of both twins as text.
    figures: String,
}

impl Options<'_> {
    /// Returns the runs of a named application, or those of drawn ones.
    fn pairs(&self, case: Option<&'static Case>) -> impl Iterator<Item = Pair<'_>> {
        let by_default = case.filter(|_| self.has_default_seeds);
        let seeds = by_default.map_or(self.seeds.clone(), |case| 1..1 + case.seeds);
        let known_failures = match by_default {
            Some(case) if self.settings.is_empty() => case.known_failures,
            _ => &[],
        };
        seeds.map(move |seed| Pair {
            seed,
            case,
            is_basic: self.is_basic,
            settings: self.settings,
            known_failures,
        })
    }
}

impl Pair<'_> {
    fn application(self) -> Application {
        let mut application = match self.case {
            Some(case) => (case.application)(self.seed),
            None if self.is_basic => draw::basic(self.seed),
            None => draw::application(self.seed),
        };
        for setting in self.settings {
            setting.apply(&mut application);
        }
        application
    }

    fn name(self) -> String {
        match self.case {
            Some(case) => format!("{} {}", case.name, self.seed),
            None => self.seed.to_string(),
        }
    }

    fn run(self, is_traced: bool) -> Result<Outcome> {
        let application = &self.application();
        let records = &input::records(application);
        let mut traces = String::new();
        let mut run_twin = |twin: Twin| -> Result<History> {
            let (history, trace) = run::run(application, records, twin, is_traced)
                .with_context(|| format!("the {twin:?} twin has failed"))?;
            for line in trace {
                writeln!(traces, "{twin:?} {line}")?;
            }
            Ok(history)
        };
        let off = run_twin(Twin::Off)?;
        let elastic = run_twin(Twin::Elastic)?;
        let mut comparison = Comparison::of(application, records, &off, &elastic);
        if let Some(case) = self.case {
            comparison.help_rule = case.help_rule;
        }
        let mut text = String::new();
        for (twin, figures, history) in [
            (Twin::Off, &comparison.off, &off),
            (Twin::Elastic, &comparison.elastic, &elastic),
        ] {
            write!(text, "    {twin:?}: {figures}")?;
            if let Some(measure) = self.case.and_then(|case| case.measure) {
                write!(text, "; {}", measure(records, history))?;
            }
            writeln!(text)?;
        }
        let ideal_drains_s = Vec::from_iter(comparison.ideals.iter().map(|it| it.drained_s - it.length_s));
        write!(text, "    Ideal: drains in {ideal_drains_s:.1?} s")?;
        if let Some((efficiency, bare)) = comparison.efficiency().zip(comparison.efficiency_with(0.0)) {
            write!(
                text,
                "; efficiency {efficiency:.2}, without an allowance {bare:.2}"
            )?;
        }
        Ok(Outcome {
            comparison,
            traces,
            figures: text,
        })
    }

    /// Counts an outcome. Prints it if it has a violation, is of a named application, or is traced.
    fn report(self, out: &mut impl Write, summary: &mut Summary, outcome: Result<Outcome>) -> Result<()> {
        let name = self.name();
        match outcome {
            Ok(outcome) => {
                if let Some(case) = self.case {
                    summary.add_known(case.name, &outcome.comparison, self.known_failures);
                }
                summary.add(&name, &outcome.comparison, self.known_failures);
                out.write_all(outcome.traces.as_bytes())?;
                let mut is_good = true;
                for verdict in outcome.comparison.verdicts() {
                    if let Some(violation) = verdict.violation {
                        is_good = false;
                        let oracle = verdict.oracle.name();
                        let is_known = self.known_failures.contains(&verdict.oracle);
                        let label = if is_known { "known to fail" } else { "VIOLATED" };
                        writeln!(out, "--- seed {name}: {label}: {oracle}: {violation}")?;
                    }
                }
                if is_good {
                    if self.case.is_none() && outcome.traces.is_empty() {
                        return Ok(());
                    }
                    writeln!(out, "--- seed {name}: ok")?;
                }
                writeln!(out, "{}\n{}", self.application(), outcome.figures)?;
            }
            Err(error) => {
                summary.add_aborted(&name);
                writeln!(out, "--- seed {name}: ABORTED: {error:#}\n{}", self.application())?;
            }
        }
        let mut flags = match self.case {
            Some(case) => format!(" --case {}", case.name),
            None if self.is_basic => " --basic".to_owned(),
            None => String::new(),
        };
        for setting in self.settings {
            write!(flags, " --set {setting}")?;
        }
        let seed = self.seed;
        writeln!(
            out,
            "    replay: cargo xtask sim --twins{flags} --trace --first {seed} --seeds 1"
        )?;
        Ok(())
    }
}

/// Returns the named applications that `--case` selects, or one `None` for drawn applications.
fn select(name: Option<&str>) -> Result<Vec<Option<&'static Case>>> {
    let Some(name) = name else {
        return Ok(vec![None]);
    };
    let selected = cases::ALL
        .iter()
        .filter(|case| name == "all" || case.name == name);
    let selected = Vec::from_iter(selected.map(Some));
    let names = cases::ALL.map(|case| case.name).join(", ");
    ensure!(
        !selected.is_empty(),
        "there is no case {name:?}; use all, or one of {names}"
    );
    Ok(selected)
}

/// Runs both twins of each application, prints each violation and a summary, and returns whether the set passes.
///
/// # Errors
///
/// Fails if the case is unknown, the broker rejects a setting, or `out` cannot be written.
pub fn run(out: &mut impl Write, options: &Options<'_>) -> Result<bool> {
    let overrides = Overrides::default().with(options.settings, Twin::Elastic);
    Broker::start(1, overrides).context("cannot apply --set")?;
    let cases = select(options.case)?.into_iter();
    let pairs = cases.flat_map(|case| options.pairs(case));
    let pairs = &Mutex::new(pairs.enumerate());
    let mut summary = Summary::default();
    std::thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        for _ in 0..options.jobs {
            let sender = sender.clone();
            scope.spawn(move || {
                while let Some((nth, pair)) = pairs.lock().ok().and_then(|mut pairs| pairs.next()) {
                    let outcome = catch_unwind(|| pair.run(options.is_traced));
                    let outcome = outcome.unwrap_or_else(|_| Err(anyhow!("a twin has panicked")));
                    if sender.send((nth, pair, outcome)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut early = BTreeMap::new();
        let mut reported = 0;
        for (nth, pair, outcome) in receiver {
            early.insert(nth, (pair, outcome));
            while let Some((pair, outcome)) = early.remove(&reported) {
                reported += 1;
                pair.report(out, &mut summary, outcome)?;
            }
        }
        anyhow::Ok(())
    })?;
    writeln!(out, "{summary}")?;
    if !options.is_harm_only {
        return Ok(summary.passes());
    }
    let verdict = if summary.is_harmless() { "ok" } else { "FAILED" };
    writeln!(out, "{verdict}: the oracles that forbid harm")?;
    Ok(summary.is_harmless())
}
