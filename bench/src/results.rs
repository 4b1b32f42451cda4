//! One run as it is stored: its numbers in results.json, its tables in RESULTS.md, and its chart.

use crate::broker::Contender;
use crate::chart;
use crate::machine::Machine;
use crate::report::{BASELINE, Line, Round, comparison, lines, median, short, table};
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

/// Everything that one command has measured.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Results {
    pub(crate) command: String,
    /// The commit of the checkout; `None` if it had changes.
    pub(crate) commit: Option<String>,
    /// The version line of Anabranch's binary.
    pub(crate) binary: String,
    /// That of the binary that it is compared with.
    pub(crate) baseline: Option<String>,
    /// Whether only the rows of the default run were measured.
    pub(crate) is_main_only: bool,
    pub(crate) minutes: f64,
    pub(crate) machine: Machine,
    /// The version of Apache Kafka.
    pub(crate) kafka: String,
    /// What whoever ran it says of the circumstances.
    pub(crate) note: Option<String>,
    pub(crate) rounds: Vec<Round>,
}

/// The tables of the page, with the first letters of their ids.
const SECTIONS: [(&str, &str); 4] = [
    ("Upstream mode", "N"),
    ("Split groups on the embedded log", "EQ"),
    ("Share groups", "G"),
    ("The embedded log", "PUCLSMRWTX"),
];

impl Results {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_str(&text).with_context(|| {
            format!(
                "{} is of another version of the benchmark; measure again",
                path.display()
            )
        })
    }

    /// Replaces a file in one step, so that an interruption leaves the cases so far.
    pub(crate) fn save(&self, path: &Path) -> Result<()> {
        let partial = path.with_extension("partial");
        fs::write(&partial, serde_json::to_string_pretty(self)? + "\n")
            .and_then(|()| fs::rename(&partial, path))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns a file name that only runs of one commit, command and set of binaries share. `None` without a commit.
    pub(crate) fn progress_name(&self) -> Option<String> {
        let run = format!(
            "{:?}",
            (&self.command, &self.binary, &self.baseline, &self.machine)
        );
        Some(format!(
            "run-{}-{:08x}.json",
            self.commit.as_ref()?,
            crc32c::crc32c(run.as_bytes())
        ))
    }

    pub(crate) fn write(&self, folder: &Path) -> Result<()> {
        self.save(&folder.join("results.json"))?;
        let files = [
            ("RESULTS.md", self.markdown()),
            ("chart.svg", chart::svg(&self.lines())),
        ];
        files.into_iter().try_for_each(|(name, text)| {
            fs::write(folder.join(name), text).with_context(|| format!("cannot write {name}"))
        })
    }

    pub(crate) fn lines(&self) -> Vec<Line> {
        let mut all = lines(&self.rounds);
        all.retain(|line| line.row.is_main() || !self.is_main_only);
        all
    }

    /// Returns the page.
    pub(crate) fn markdown(&self) -> String {
        let Machine {
            cores,
            cpu,
            memory_gb,
            kernel,
        } = &self.machine;
        let source = self
            .commit
            .as_ref()
            .map_or("a checkout with changes".into(), |commit| {
                format!("commit `{commit}`")
            });
        let mut text = format!(
            "# Benchmark results\n\nOne run of `{}` on {source}: {:.0} minutes on {cores} cores ({cpu}) with {memory_gb} GB and \
             Linux {kernel}.\nThe binary is `{}`, and Apache Kafka is {}.\n[The README](README.md) has the contenders and the loads; \
             [results.json](results.json) has every number of every round.\nLag incidents and the cost of a node are in \
             [RESULTS-upstream.md](RESULTS-upstream.md).\n",
            self.command, self.minutes, self.binary, self.kafka
        );
        if let Some(note) = &self.note {
            let _ = writeln!(text, "\n{note}");
        }
        match &self.baseline {
            Some(baseline) => text.push_str(&format!(
                "\nThe baseline is `{baseline}`.\n\n{}",
                comparison(&self.rounds)
            )),
            None => self.rows(&mut text),
        }
        self.probes(&mut text);
        let rounds = (1..).zip(&self.rounds);
        let failures = rounds.flat_map(|(number, round)| {
            round
                .failures
                .iter()
                .map(move |why| format!("- Round {number}, {why}\n"))
        });
        section(&mut text, "Cases that failed", &failures.collect::<String>());
        text
    }

    fn rows(&self, text: &mut String) {
        let all = self.lines();
        let [met, missed, open] = [Some(true), Some(false), None]
            .map(|verdict| all.iter().filter(|line| line.is_met() == verdict).count());
        let _ = writeln!(
            text,
            "\nTargets: {met} met, {missed} missed, {open} not compared. [MISSED.md](MISSED.md) has the bound of each miss.\n\n\
             Values are medians of the rounds. A ratio is computed \
             within each round, and shown with its range. A rival that is ahead is in bold.\nAnabranch syncs before it acknowledges, and \
             Kafka does not. Where Kafka was [unhealthy](README.md#kafkas-health), its best round stands in."
        );
        for (heading, letters) in SECTIONS {
            let lines = Vec::from_iter(all.iter().filter(|line| letters.contains(&line.row.id[..1])));
            if !lines.is_empty() {
                section(text, heading, &table(&lines));
            }
        }
        section(text, "Chart", "![The rows with a rival, as bars](chart.svg)\n");
    }

    fn probes(&self, text: &mut String) {
        text.push_str(
            "\n## The disk\n\nProbed before each contender. The last column is the share of the machine that other processes \
             took during its loads (the median).\n\n| round | before | a sync of 16 KiB, µs | its p99 | synced writes of 4 MiB, MB/s | reads of 4 MiB, MB/s | others |\n\
             |---|---|---|---|---|---|---|\n",
        );
        for (number, round) in (1..).zip(&self.rounds) {
            for who in Contender::ALL.map(Contender::name).into_iter().chain([BASELINE]) {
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
                    "| {number} | {who} | {} | {} | {} | {} | {} |",
                    short(probes.sync_p50_us),
                    short(probes.sync_p99_us),
                    short(probes.stream_mb_s),
                    short(probes.read_mb_s),
                    foreign.map_or_else(String::new, |share| format!("{:.0} %", share * 100.0))
                );
            }
        }
    }
}

/// Appends a section, unless it is empty.
fn section(text: &mut String, heading: &str, body: &str) {
    if !body.is_empty() {
        let _ = write!(text, "\n## {heading}\n\n{body}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::Numbers;
    use crate::report::tests::round;
    use crate::table::{MAIN_ROWS, all_ids, all_rows};

    fn results() -> Results {
        let mut first = round("p1.mb_s", 200.0, 400.0);
        first.add(
            "K0",
            "R1",
            Numbers::new(),
            Err(anyhow::anyhow!("it did not start")),
        );
        first.add("K0", "P1", Numbers::new(), Ok(()));
        let results = Results {
            command: "cargo xtask bench".into(),
            commit: Some("abc1234".into()),
            binary: "profile dist".into(),
            baseline: None,
            is_main_only: true,
            minutes: 50.0,
            machine: Machine::read(),
            kafka: "4".into(),
            note: None,
            rounds: vec![first],
        };
        serde_json::from_str(&serde_json::to_string(&results).unwrap()).unwrap()
    }

    #[test]
    fn the_page_has_the_commit_both_sides_a_loss_in_bold_and_what_failed() {
        let text = results().markdown();
        for part in [
            "on commit `abc1234`",
            "| 200 MB/s | **Kafka: 400 MB/s** | 0.50; 0.40 of the disk |",
            "0 met, 1 missed, 0 not compared.",
            "| 1 | durable | 100 | 1,000 | 500 | 1,000 |",
            "- Round 1, K0, R1: it did not start",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        let chart = chart::svg(&results().lines());
        assert!(
            chart.contains(r#"width="400""#) && chart.contains(r#"width="200""#),
            "{chart}"
        );
    }

    #[test]
    fn the_published_page_is_that_of_its_numbers_and_each_miss_has_a_bound() {
        let bench = Path::new(env!("CARGO_MANIFEST_DIR"));
        let read = |name| fs::read_to_string(bench.join(name)).unwrap();
        let published = Results::read(&bench.join("results.json")).unwrap();
        assert_eq!(
            published.markdown(),
            read("RESULTS.md"),
            "run `anabranch-bench table`"
        );
        let bounds = read("MISSED.md");
        for line in published
            .lines()
            .iter()
            .filter(|line| line.is_met() == Some(false))
        {
            let row = format!("| {} | {} |", line.row.id, line.row.what);
            assert!(bounds.contains(&row), "MISSED.md lacks {row}");
        }
    }

    #[test]
    fn a_run_resumes_only_its_own_finished_cases() {
        let round = &results().rounds[0];
        assert!(round.has("K0", "P1") && !round.has("K0", "R1") && !round.has("durable", "P1"));
        for other in [
            Results {
                commit: Some("def5678".into()),
                ..results()
            },
            Results {
                command: "--quick".into(),
                ..results()
            },
            Results {
                binary: "profile fast".into(),
                ..results()
            },
        ] {
            assert_ne!(other.progress_name(), results().progress_name());
        }
    }

    #[test]
    fn every_row_has_a_section_and_the_default_run_at_most_40_rows() {
        assert!(all_ids().all(|id| SECTIONS.iter().any(|(_, letters)| letters.contains(&id[..1]))));
        let main = all_rows().filter(|row| row.is_main()).count();
        assert!(main == MAIN_ROWS.len() && main <= 40);
    }
}
