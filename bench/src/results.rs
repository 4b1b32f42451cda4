//! One run as it is stored: its numbers in results.json, its tables in RESULTS.md, and its chart.

use crate::broker::Contender;
use crate::chart;
use crate::machine::Machine;
use crate::report::{Round, lines, median, short, table};
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

/// Everything that one command has measured.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) command: String,
    /// The Cargo profile of Anabranch's binary.
    pub(crate) profile: String,
    pub(crate) minutes: f64,
    pub(crate) machine: Machine,
    /// The version of Apache Kafka.
    pub(crate) kafka: String,
    /// What whoever ran it says of the circumstances.
    pub(crate) note: Option<String>,
    pub(crate) rounds: Vec<Round>,
    /// The table of `upstream.py`.
    pub(crate) upstream: Option<String>,
}

impl Results {
    pub(crate) fn read(folder: &Path) -> Result<Self> {
        let text = fs::read_to_string(folder.join("results.json")).context("cannot read results.json")?;
        serde_json::from_str(&text).context("results.json is not of this program")
    }

    pub(crate) fn write(&self, folder: &Path) -> Result<()> {
        let files = [
            ("results.json", serde_json::to_string_pretty(self)? + "\n"),
            ("RESULTS.md", self.markdown()),
            ("chart.svg", chart::svg(&lines(&self.rounds))),
        ];
        files.into_iter().try_for_each(|(name, text)| {
            fs::write(folder.join(name), text).with_context(|| format!("cannot write {name}"))
        })
    }

    pub(crate) fn markdown(&self) -> String {
        let Machine {
            cores,
            cpu,
            memory_gb,
            kernel,
        } = &self.machine;
        let mut text = format!(
            "# Benchmark results\n\nOne run of `{}`: {:.0} minutes, build profile `{}`, beside Apache Kafka {}, on {cores} cores \
             ({cpu}) with {memory_gb} GB and Linux {kernel}.\n[The README](README.md) has the contenders and the loads; \
             [results.json](results.json) has every number of every round.\n",
            self.command, self.minutes, self.profile, self.kafka
        );
        let all = lines(&self.rounds);
        let [met, missed, open] = [Some(true), Some(false), None]
            .map(|verdict| all.iter().filter(|line| line.is_met() == verdict).count());
        let _ = writeln!(
            text,
            "\nTargets on the embedded log: {met} met, {missed} missed, {open} not compared."
        );
        if let Some(note) = &self.note {
            let _ = writeln!(text, "\n{note}");
        }
        text.push_str(
            "\n![The main rows as bars](chart.svg)\n\nValues are medians of the rounds. A ratio is computed within each round, and \
             shown with its range. A row with one round is a rough number.\n",
        );
        let (elastic, broker): (Vec<_>, Vec<_>) =
            all.iter().partition(|line| line.row.id.starts_with(['E', 'Q']));
        let (shares, broker): (Vec<_>, Vec<_>) =
            broker.into_iter().partition(|line| line.row.id.starts_with('G'));
        for (heading, lines) in [
            ("The broker", broker),
            ("Elastic groups and queue mode", elastic),
            ("Share groups", shares),
        ] {
            if !lines.is_empty() {
                let _ = write!(text, "\n## {heading}\n\n{}", table(&lines));
            }
        }
        if let Some(table) = &self.upstream {
            let _ = write!(
                text,
                "\n## Upstream mode\n\nThrough a node, against reading the same Kafka directly.\n\n{table}"
            );
        }
        self.probes(&mut text);
        let failures = self.rounds.iter().flat_map(|round| &round.failures);
        let failures: Vec<String> = failures.map(|why| format!("- {why}\n")).collect();
        if !failures.is_empty() {
            let _ = write!(text, "\n## Not measured\n\n{}", failures.concat());
        }
        text
    }

    fn probes(&self, text: &mut String) {
        text.push_str(
            "\n## The disk\n\nProbed before each contender. The last column is the share of the machine that other processes \
             took during its loads (the median).\n\n| round | before | a sync of 16 KiB, µs | synced writes of 4 MiB, MB/s | reads of 4 MiB, MB/s | others |\n\
             |---|---|---|---|---|---|\n",
        );
        for (number, round) in (1..).zip(&self.rounds) {
            for who in Contender::ALL.map(Contender::name) {
                let Some(probes) = round.probes.get(who) else {
                    continue;
                };
                let numbers = round.numbers.get(who).into_iter().flatten();
                let foreign = median(
                    numbers
                        .filter(|(name, _)| name.ends_with("foreign_share"))
                        .map(|(_, share)| *share),
                );
                let _ = writeln!(
                    text,
                    "| {number} | {who} | {} | {} | {} | {} |",
                    short(probes.sync_p50_us),
                    short(probes.stream_mb_s),
                    short(probes.read_mb_s),
                    foreign.map_or_else(String::new, |share| format!("{:.0} %", share * 100.0))
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::round;

    #[test]
    fn a_stored_run_shows_both_sides_the_disk_and_what_failed() {
        let mut first = round("p1.mb_s", 400.0, 200.0);
        first.failures.push("K0, R1: it did not start".into());
        let results = Results {
            command: "cargo xtask bench".into(),
            profile: "dist".into(),
            minutes: 50.0,
            machine: Machine::read(),
            kafka: "4".into(),
            note: None,
            rounds: vec![first],
            upstream: Some("| a table |\n".into()),
        };
        let stored: Results = serde_json::from_str(&serde_json::to_string(&results).unwrap()).unwrap();
        let text = stored.markdown();
        for part in [
            "build profile `dist`",
            "| 400 MB/s | K0: 200 MB/s | 2.00; 0.80 of the disk |",
            "| 1 | durable | 100 | 500 | 1,000 |",
            "| a table |",
            "missed, 0 not compared.",
            "- K0, R1: it did not start",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        let chart = chart::svg(&lines(&stored.rounds));
        assert!(
            chart.contains(r#"width="320""#) && chart.contains(r#"width="160""#),
            "{chart}"
        );
    }
}
