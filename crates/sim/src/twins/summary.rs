//! The totals of a set of seeds, and whether they pass.

use std::collections::BTreeMap;
use std::fmt;

use super::history::percentile;
use super::oracles::{Comparison, Drift, EFFICIENCY_MIN, Ideal, LONG_BACKLOG_S, Oracle, Settling};

/// The least median efficiency.
const MEDIAN_EFFICIENCY_MIN: f64 = 0.9;

/// How many of the worst seeds, and of each oracle's failing seeds, are listed.
const LISTED: usize = 5;

/// A p99 wait that differs by more than so many seconds between the twins counts as a change.
const WAIT_CHANGE_S: f64 = 60.0;

const WITH_BUFFERS: &str = "retention, counting the clients' buffers";

#[derive(Clone, Default)]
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

/// How often each exemption was used.
#[derive(Default)]
struct Exemptions {
    joins_and_leaves: usize,
    merges: usize,
    hot_keys: usize,
    blocked_members: usize,
}

/// What one twin has lost to retention.
#[derive(Default)]
struct Losses {
    records: usize,
    seeds: usize,
}

impl Losses {
    fn add(&mut self, records: usize) {
        self.records += records;
        self.seeds += usize::from(records > 0);
    }
}

#[derive(Default)]
pub(super) struct Summary {
    pub(super) fingerprint: crate::fingerprint::Fingerprint,
    runs: usize,
    /// In the order of [`Oracle::ALL`].
    tallies: [Tally; Oracle::ALL.len()],
    /// The part of those that is not judged, by oracle and kind of application.
    apart: BTreeMap<(usize, &'static str), Tally>,
    /// The seeds that settle, and have only healthy waits then.
    at_rest: usize,
    /// Ascending.
    efficiencies: Vec<f64>,
    /// Those without the allowance, ascending: of all incidents, and of long backlogs.
    without_allowance: Vec<f64>,
    of_long_backlogs: Vec<f64>,
    /// By how many seconds each elastic twin has delayed a healthy partition, ascending.
    delays_s: Vec<f64>,
    with_keepers: usize,
    /// The runs whose p99 wait falls by more than [`WAIT_CHANGE_S`], and those where it rises by more, with both waits.
    shorter_waits: usize,
    longer_waits: Vec<String>,
    exemptions: Exemptions,
    /// By [`Comparison::keeps_buffered_records`].
    with_buffers: Tally,
    off_losses: Losses,
    elastic_losses: Losses,
    /// For each case and oracle that is known to fail, in how many seeds it has.
    known: BTreeMap<(&'static str, &'static str), usize>,
    /// The worst first.
    worst: Vec<Failure>,
    /// Runs that have ended in an error or a panic.
    aborted: Vec<String>,
}

fn insert_sorted(ascending: &mut Vec<f64>, value: f64) {
    ascending.insert(ascending.partition_point(|other| *other < value), value);
}

impl Summary {
    /// Counts a run. `name` is its seed, or its case and seed. The `known` oracles are left out.
    pub(super) fn add(&mut self, name: &str, comparison: &Comparison, known: &[Oracle]) {
        self.runs += 1;
        self.exemptions.joins_and_leaves += comparison.elastic.moves.exempt;
        self.exemptions.merges += comparison.settling.map_or(0, |settling| settling.exempt);
        self.exemptions.blocked_members += comparison.elastic.revocations_in_outage.map_or(0, |it| it.exempt);
        self.exemptions.hot_keys += usize::from(comparison.drift == Drift::HotKey);
        self.with_keepers += usize::from(comparison.elastic.most_keepers > 0);
        if let Some(wait) = comparison.most_delayed {
            insert_sorted(&mut self.delays_s, wait.elastic_s - wait.off_s);
        }
        let off_s = comparison.off.p99_wait_s;
        let elastic_s = comparison.elastic.p99_wait_s;
        self.shorter_waits += usize::from(off_s - elastic_s > WAIT_CHANGE_S);
        if elastic_s - off_s > WAIT_CHANGE_S {
            self.longer_waits
                .push(format!("{name} ({elastic_s:.0} s against {off_s:.0} s)"));
        }
        self.off_losses.add(comparison.off.expired);
        self.elastic_losses.add(comparison.elastic.expired);
        if let Some(is_met) = comparison.keeps_buffered_records() {
            self.with_buffers.applied += 1;
            self.with_buffers
                .violated
                .extend((!is_met).then(|| name.to_owned()));
        }
        self.at_rest +=
            usize::from(comparison.off.expired == 0 && comparison.settling.is_some_and(Settling::is_at_rest));
        let verdicts = comparison.verdicts();
        let mut violations = Vec::new();
        for verdict in verdicts.into_iter().filter(|it| !known.contains(&it.oracle)) {
            if let Some((_, kind)) = comparison
                .apart
                .iter()
                .find(|(oracle, _)| *oracle == verdict.oracle)
            {
                let apart = self.apart.entry((verdict.oracle as usize, kind)).or_default();
                apart.applied += 1;
                apart
                    .violated
                    .extend(verdict.violation.as_ref().map(|_| name.to_owned()));
            }
            let tally = &mut self.tallies[verdict.oracle as usize];
            tally.applied += 1;
            if let Some(violation) = verdict.violation {
                tally.violated.push(name.to_owned());
                violations.push(format!("{}: {violation}", verdict.oracle.name()));
            }
        }
        let mut excess = comparison.slowest().0;
        if let Some(efficiency) = comparison.efficiency()
            && let Some(bare) = comparison.efficiency_with(0.0)
            && !known.contains(&Oracle::Help)
        {
            insert_sorted(&mut self.efficiencies, efficiency);
            insert_sorted(&mut self.without_allowance, bare);
            let is_long_backlog = |it: &Ideal| it.length_s == 0.0 && it.drained_s >= LONG_BACKLOG_S;
            if comparison.ideals.iter().any(is_long_backlog) {
                insert_sorted(&mut self.of_long_backlogs, bare);
            }
            excess = excess.max(EFFICIENCY_MIN / efficiency);
        }
        if !violations.is_empty() {
            let description = format!("{name}: {}", violations.join("; "));
            self.worst.push(Failure { excess, description });
            self.worst.sort_by(|a, b| b.excess.total_cmp(&a.excess));
            self.worst.truncate(LISTED);
        }
    }

    /// Counts the known failures in one run of a case. The set fails if one of them never happens.
    pub(super) fn add_known(&mut self, case: &'static str, comparison: &Comparison, known: &[Oracle]) {
        let verdicts = comparison.verdicts();
        for oracle in known {
            let fails = verdicts
                .iter()
                .any(|it| it.oracle == *oracle && it.violation.is_some());
            *self.known.entry((case, oracle.name())).or_default() += usize::from(fails);
        }
    }

    pub(super) fn add_aborted(&mut self, name: &str) {
        self.runs += 1;
        self.aborted.push(name.to_owned());
    }

    /// Returns a table of all failing seeds, with a line for each oracle and tabs between its columns.
    pub(super) fn failing_seeds(&self) -> String {
        let aborted = Tally {
            applied: self.runs,
            violated: self.aborted.clone(),
        };
        let oracles = Oracle::ALL.map(Oracle::name).into_iter().zip(&self.tallies);
        let mut lines = vec!["oracle\tapplied\tfailed\tseeds".to_owned()];
        for (name, Tally { applied, violated }) in
            oracles.chain([(WITH_BUFFERS, &self.with_buffers), ("aborted", &aborted)])
        {
            let seeds = if violated.is_empty() {
                "-".to_owned()
            } else {
                violated.join(",")
            };
            lines.push(format!("{name}\t{applied}\t{}\t{seeds}", violated.len()));
        }
        lines.join("\n") + "\n"
    }

    fn kinds_apart(&self, oracle: Oracle) -> impl Iterator<Item = (&'static str, &Tally)> {
        let own = self
            .apart
            .iter()
            .filter(move |((of, _), _)| *of == oracle as usize);
        own.map(|((_, kind), tally)| (*kind, tally))
    }

    /// Returns an oracle's tally without the kinds that are counted apart.
    fn judged(&self, oracle: Oracle) -> Tally {
        let mut tally = self.tallies[oracle as usize].clone();
        for (_, apart) in self.kinds_apart(oracle) {
            tally.applied -= apart.applied;
            tally.violated.retain(|name| !apart.violated.contains(name));
        }
        tally
    }

    fn is_met(&self, oracle: Oracle) -> bool {
        let tally = self.judged(oracle);
        let met = tally.applied - tally.violated.len();
        let is_median_low = percentile(&self.efficiencies, 50).is_some_and(|it| it < MEDIAN_EFFICIENCY_MIN);
        met * 100 >= tally.applied * oracle.required_percent() && !(oracle == Oracle::Help && is_median_low)
    }

    /// Returns whether no run has disturbed a healthy group, been slower, moved too often, lost a record or reordered a key.
    pub(super) fn is_harmless(&self) -> bool {
        let forbidding = [
            Oracle::Untouched,
            Oracle::NeverSlower,
            Oracle::NoHarmLasts,
            Oracle::FewMoves,
            Oracle::Outage,
            Oracle::NoLoss,
            Oracle::KeyOrder,
            Oracle::CommitWaits,
            Oracle::AllKeysFail,
            Oracle::GivingUpEnds,
        ];
        self.aborted.is_empty()
            && forbidding
                .iter()
                .all(|oracle| self.tallies[*oracle as usize].violated.is_empty())
    }

    pub(super) fn passes(&self) -> bool {
        self.aborted.is_empty()
            && self.known.values().all(|seeds| *seeds > 0)
            && Oracle::ALL.into_iter().all(|oracle| self.is_met(oracle))
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "oracle                   applied    met  required")?;
        for (oracle, all) in Oracle::ALL.into_iter().zip(&self.tallies) {
            let tally = self.judged(oracle);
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
            let total = (1..all.applied)
                .contains(&tally.applied)
                .then_some(("all of these", all));
            for (kind, tally) in self.kinds_apart(oracle).chain(total) {
                let met = tally.applied - tally.violated.len();
                writeln!(out, "  {kind:<22}{:>8}{met:>7}", tally.applied)?;
            }
            if oracle == Oracle::Settles {
                writeln!(
                    out,
                    "  {:<22}{:>8}{:>7}",
                    "with healthy waits", all.applied, self.at_rest
                )?;
            }
        }
        if let Some((median, low)) = percentile(&self.efficiencies, 50).zip(percentile(&self.efficiencies, 5))
        {
            writeln!(
                out,
                "efficiency: median {median:.2} (required {MEDIAN_EFFICIENCY_MIN}), \
                 5th percentile {low:.2} (required {EFFICIENCY_MIN})"
            )?;
        }
        for (which, values) in [
            ("all", &self.without_allowance),
            ("long backlogs", &self.of_long_backlogs),
        ] {
            if let Some(median) = percentile(values, 50) {
                let met = values.iter().filter(|value| **value >= EFFICIENCY_MIN).count();
                writeln!(
                    out,
                    "without the allowance, {which}: median {median:.2}, {met} of {} reach {EFFICIENCY_MIN}",
                    values.len()
                )?;
            }
        }
        writeln!(
            out,
            "the p99 wait falls by over {WAIT_CHANGE_S} s in {} seeds, and rises by over {WAIT_CHANGE_S} s in {}",
            self.shorter_waits,
            self.longer_waits.len()
        )?;
        for run in &self.longer_waits {
            writeln!(out, "  rises: {run}")?;
        }
        if let Some(longest_s) = self.delays_s.last() {
            writeln!(
                out,
                "healthy partitions wait up to {longest_s:.0} s longer; {} seeds have keepers",
                self.with_keepers
            )?;
        }
        let Exemptions {
            joins_and_leaves,
            merges,
            hot_keys,
            blocked_members,
        } = self.exemptions;
        writeln!(
            out,
            "exempt: {joins_and_leaves} revocations for joins and leaves, {merges} for merges, \
             {blocked_members} of members that block in an outage, {hot_keys} seeds for a hot key"
        )?;
        for (twin, Losses { records, seeds }) in
            [("off", &self.off_losses), ("elastic", &self.elastic_losses)]
        {
            writeln!(
                out,
                "lost to retention by the {twin} twin: {records} records in {seeds} seeds"
            )?;
        }
        let Tally { applied, violated } = &self.with_buffers;
        writeln!(
            out,
            "{WITH_BUFFERS} (not required): met by {} of {applied}",
            applied - violated.len()
        )?;
        for ((case, oracle), seeds) in &self.known {
            if *seeds == 0 {
                writeln!(
                    out,
                    "FAILED: {case} no longer violates \"{oracle}\"; remove that from its known failures in cases/list.rs"
                )?;
            } else {
                writeln!(out, "known to fail: {case}: {oracle}, in {seeds} of its seeds")?;
            }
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
