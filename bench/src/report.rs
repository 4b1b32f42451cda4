//! From rounds of numbers to the rows of the table.

use crate::broker::Contender;
use crate::case::Numbers;
use crate::machine::Probes;
use crate::table::{Against, DISK_SHARE, Row, Sides, all_rows};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// The name of the second binary in a comparison of two.
pub(crate) const BASELINE: &str = "baseline";

/// Kafka was not healthy in a round in which it did so many times worse than in its best one.
const SLUMP: f64 = 1.5;

/// The unit of a number, by the end of its name.
const UNITS: [(&str, &str); 10] = [
    ("mb_s", "MB/s"),
    ("records_s", "records/s"),
    ("commits_s", "commits/s"),
    ("cpu_s_per_gb", "CPU-s/GB"),
    ("_us", "µs"),
    ("_ms", "ms"),
    ("seconds", "s"),
    ("_mb", "MB"),
    ("kb_per_partition", "KB"),
    ("kb_per_connection", "KB"),
];

/// Everything measured in one round.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Round {
    /// Numbers by contender. All are finite.
    pub(crate) numbers: BTreeMap<String, Numbers>,
    /// The disk before each contender.
    pub(crate) probes: BTreeMap<String, Probes>,
    /// What could not be measured, and why.
    pub(crate) failures: Vec<String>,
    /// The cases that have all their numbers, each after its contender's name.
    finished: BTreeSet<String>,
}

/// What a row says of one round.
struct Seen {
    own: f64,
    other: Option<f64>,
    /// What is held against the target.
    value: f64,
    /// The share of the disk's rate, where that may meet the target instead.
    of_disk: Option<f64>,
}

impl Round {
    /// Returns whether a case need not run again.
    pub(crate) fn has(&self, who: &str, case: &str) -> bool {
        self.finished.contains(&format!("{who}, {case}"))
    }

    /// Takes the numbers of a case. A failure stays listed when the case passes in a resumed run.
    pub(crate) fn add(&mut self, who: &str, case: &str, mut numbers: Numbers, outcome: anyhow::Result<()>) {
        numbers.retain(|_, value| value.is_finite());
        self.numbers.entry(who.into()).or_default().extend(numbers);
        match outcome {
            Ok(()) => self.finished.extend([format!("{who}, {case}")]),
            Err(error) => self.failures.push(format!("{who}, {case}: {error:#}")),
        }
    }

    fn number(&self, who: Contender, metric: &str) -> Option<f64> {
        self.numbers.get(who.name())?.get(metric).copied()
    }

    /// Returns the number of a row's other side.
    fn other(&self, row: &Row) -> Option<f64> {
        match row.sides {
            Sides::Contenders => self.number(row.against.other()?, row.metric),
            Sides::Rival(_, metric) | Sides::Itself(_, metric) => self.number(row.who, metric),
        }
    }

    /// Returns Kafka's number for a row, unless it had a symptom or fell far short of its `best` round.
    fn healthy_kafka(&self, row: &Row, best: f64) -> Option<f64> {
        let name = format!("{}.unhealthy", row.load());
        let mark = row.against.other().and_then(|who| self.number(who, &name));
        self.other(row)
            .filter(|number| mark != Some(1.0) && number.max(best) <= number.min(best) * SLUMP)
    }

    fn see(&self, row: &Row, other: Option<f64>) -> Option<Seen> {
        let (own, probes) = (
            self.number(row.who, row.metric)?,
            self.probes.get(row.who.name())?,
        );
        let mb_s = || self.number(row.who, &format!("{}.mb_s", row.load()));
        let shown = self.number(row.who, row.shown_metric())?;
        Some(Seen {
            own: shown,
            other,
            value: match row.against {
                // The case's own ratio does not know of a stand-in.
                _ if matches!(row.sides, Sides::Rival(..)) => shown / other?,
                Against::AtMostWithSync(..) => own / (other? + probes.sync_p50_us),
                Against::AtMostWithSlowSync(..) => own / (other? + probes.sync_p99_us),
                Against::AtLeastBeside(..) | Against::Absolute(_) | Against::AbsoluteAtLeast(_) => own,
                _ => own / other?,
            },
            of_disk: match row.against {
                Against::AtLeastOrWrites(..) => Some(mb_s()? / probes.stream_mb_s),
                Against::AtLeastOrReads(..) => Some(mb_s()? / probes.read_mb_s),
                _ => None,
            },
        })
    }
}

/// A row with its medians over the rounds.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) row: Row,
    pub(crate) own: f64,
    other: Option<f64>,
    /// One for each round, ascending. Empty if the row is not compared.
    values: Vec<f64>,
    of_disk: Option<f64>,
    /// The rounds in which Kafka was not healthy.
    unhealthy: usize,
}

impl Line {
    /// Computes a row. Kafka's best round stands in for one in which it was not healthy. If it was healthy in none,
    /// the row is compared only if Anabranch both loses and misses the target.
    fn new(row: &Row, rounds: &[Round]) -> Option<Self> {
        let better = if row.against.target().1 {
            f64::max
        } else {
            f64::min
        };
        let others = rounds.iter().filter_map(|round| round.other(row));
        let best = others
            .reduce(better)
            .filter(|_| !matches!(row.sides, Sides::Itself(..)));
        let (mut seen, mut unhealthy) = (Vec::new(), 0);
        for round in rounds {
            let stand_in = best.filter(|best| round.healthy_kafka(row, *best).is_none());
            if let Some(one) = round.see(row, round.other(row).map(|number| stand_in.unwrap_or(number))) {
                unhealthy += usize::from(stand_in.is_some());
                seen.push(one);
            }
        }
        let mut line = Self {
            row: *row,
            own: median(seen.iter().map(|one| one.own))?,
            other: median(seen.iter().filter_map(|one| one.other)),
            values: seen.iter().map(|one| one.value).collect(),
            of_disk: median(seen.iter().filter_map(|one| one.of_disk)),
            unhealthy,
        };
        line.values.sort_by(f64::total_cmp);
        if unhealthy == seen.len() && !(line.is_loss() && line.reaches_target() == Some(false)) {
            (line.values, line.other) = (Vec::new(), None);
        }
        Some(line)
    }

    /// Returns the rival's number; `None` if the row has no rival, or was not compared.
    pub(crate) fn compared_rival(&self) -> Option<f64> {
        self.other
            .filter(|_| !matches!(self.row.sides, Sides::Itself(..)))
    }

    /// Returns whether the rival did better, whatever the target.
    pub(crate) fn is_loss(&self) -> bool {
        let is_minimum = self.row.against.target().1;
        self.compared_rival().is_some_and(|rival| {
            if is_minimum {
                rival > self.own
            } else {
                rival < self.own
            }
        })
    }

    fn reaches_target(&self) -> Option<bool> {
        let (target, is_minimum) = self.row.against.target();
        median(self.values.iter().copied()).map(|value| {
            if is_minimum {
                value >= target
            } else {
                value <= target
            }
        })
    }

    /// Returns whether the target is met; `None` if that takes a comparison, and there was none.
    pub(crate) fn is_met(&self) -> Option<bool> {
        self.of_disk
            .is_some_and(|share| share >= DISK_SHARE)
            .then_some(true)
            .or(self.reaches_target())
    }

    /// Returns the other side's name and number, or nothing.
    pub(crate) fn other_side(&self) -> String {
        let text = |number| {
            format!(
                "{}: {}",
                self.row.rival_name(),
                amount(number, self.row.shown_metric())
            )
        };
        self.other.map_or_else(String::new, text)
    }

    fn cells(&self) -> [String; 8] {
        let (row, (target, is_minimum)) = (&self.row, self.row.against.target());
        let mut value = spread(&self.values);
        if let Some(share) = self.of_disk {
            let _ = write!(value, "; {} of the disk", short(share));
        }
        let condition = match row.against {
            Against::AtLeastOrWrites(..) | Against::AtLeastOrReads(..) => {
                format!(", or {DISK_SHARE} of the disk")
            }
            Against::AtMostWithSync(..) => " of Kafka's plus one sync".to_owned(),
            Against::AtMostWithSlowSync(..) => " of Kafka's plus a sync's p99".to_owned(),
            _ => String::new(),
        };
        let verdict = match self.is_met() {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "not compared",
        };
        [
            match row.who {
                Contender::Durable => row.what.to_owned(),
                other => format!("{} ({})", row.what, other.name()),
            },
            amount(self.own, row.shown_metric()),
            if self.is_loss() {
                format!("**{}**", self.other_side())
            } else {
                self.other_side()
            },
            value.trim_start_matches("; ").to_owned(),
            format!("{} {target}{condition}", if is_minimum { "≥" } else { "≤" }),
            match self.unhealthy {
                0 => self.values.len().to_string(),
                count => format!("{}; Kafka unhealthy in {count}", self.values.len()),
            },
            verdict.to_owned(),
            row.id.to_owned(),
        ]
    }
}

/// Returns the middle value, or the mean of the two in the middle.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    Some(f64::midpoint(
        *values.get(values.len() / 2)?,
        values[(values.len() - 1) / 2],
    ))
}

/// Computes every row that the rounds have numbers for.
pub(crate) fn lines(rounds: &[Round]) -> Vec<Line> {
    all_rows().filter_map(|row| Line::new(row, rounds)).collect()
}

/// Returns the median of ascending values, with their range.
fn spread(values: &[f64]) -> String {
    let middle = median(values.iter().copied()).map_or_else(String::new, short);
    match values {
        [least, .., most] => format!("{middle} ({} to {})", short(*least), short(*most)),
        _ => middle,
    }
}

/// Returns a table of every number that both binaries have, with the ratios of the rounds.
pub(crate) fn comparison(rounds: &[Round]) -> String {
    let mut pairs = BTreeMap::<&str, Vec<(f64, f64)>>::new();
    for round in rounds {
        for (metric, old) in round.numbers.get(BASELINE).into_iter().flatten() {
            if let Some(new) = round
                .number(Contender::Durable, metric)
                .filter(|_| !metric.ends_with("foreign_share"))
            {
                pairs.entry(metric).or_default().push((new, *old));
            }
        }
    }
    let mut text = "| number | binary | baseline | ratio | rounds |\n|---|---|---|---|---|\n".to_owned();
    for (metric, pairs) in pairs {
        let mut ratios = Vec::from_iter(
            pairs
                .iter()
                .map(|(new, old)| new / old)
                .filter(|ratio| ratio.is_finite()),
        );
        ratios.sort_by(f64::total_cmp);
        let sides = [
            median(pairs.iter().map(|pair| pair.0)),
            median(pairs.iter().map(|pair| pair.1)),
        ];
        let [new, old] = sides.map(|side| amount(side.unwrap_or(f64::NAN), metric));
        let _ = writeln!(
            text,
            "| {metric} | {new} | {old} | {} | {} |",
            spread(&ratios),
            pairs.len()
        );
    }
    text
}

/// Returns rows as a table in Markdown.
pub(crate) fn table(lines: &[&Line]) -> String {
    let mut text =
        "| what | Anabranch | against | ratio or value | target | rounds | met | `--only` |\n".to_owned();
    text.push_str("|---|---|---|---|---|---|---|---|\n");
    for line in lines {
        let _ = writeln!(text, "| {} |", line.cells().join(" | "));
    }
    text
}

/// Returns the promised rows that were not met.
pub(crate) fn broken(lines: &[Line]) -> Vec<String> {
    let broken = lines
        .iter()
        .filter(|line| line.row.promised && line.is_met() == Some(false));
    broken
        .map(|line| format!("{} {}", line.row.id, line.row.what))
        .collect()
}

/// Returns a number with its unit.
pub(crate) fn amount(number: f64, metric: &str) -> String {
    match UNITS.iter().find(|(ending, _)| metric.ends_with(ending)) {
        Some((_, unit)) => format!("{} {unit}", short(number)),
        None => short(number),
    }
}

/// A number with about three digits, or all of its whole part.
pub(crate) fn short(number: f64) -> String {
    match number.abs() {
        size if size >= 999.5 => format!(
            "{},{:03}",
            short_whole((number / 1e3 + 5e-4 * number.signum()).trunc()),
            size.round() as u64 % 1_000
        ),
        size if size >= 100.0 => format!("{number:.0}"),
        size if size >= 10.0 => format!("{number:.1}"),
        size if size >= 0.1 || size == 0.0 => format!("{number:.2}"),
        _ => format!("{number:.3}"),
    }
}

fn short_whole(number: f64) -> String {
    match number.abs() >= 1e3 {
        true => short(number),
        false => format!("{number:.0}"),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a round on a disk that syncs in 100 µs, writes 500 MB/s and reads 1,000.
    pub(crate) fn round(metric: &str, durable: f64, kafka: f64) -> Round {
        let probes = Probes {
            sync_p50_us: 100.0,
            sync_p99_us: 1_000.0,
            stream_mb_s: 500.0,
            read_mb_s: 1_000.0,
        };
        let numbers = |value| Numbers::from([(metric.to_owned(), value)]);
        Round {
            numbers: BTreeMap::from([
                ("durable".into(), numbers(durable)),
                ("K0".into(), numbers(kafka)),
            ]),
            probes: BTreeMap::from([("durable".into(), probes)]),
            ..Round::default()
        }
    }

    fn verdict(metric: &str, pairs: &[(f64, f64)]) -> Option<bool> {
        let rounds = Vec::from_iter(pairs.iter().map(|(ours, theirs)| round(metric, *ours, *theirs)));
        lines(&rounds)[0].is_met()
    }

    #[test]
    fn an_unhealthy_kafka_never_gives_anabranch_a_lead() {
        let line = |kafka: &[(f64, bool)]| {
            let marked = |(mb_s, is_healthy): &(f64, bool)| {
                let mut round = round("c2_3.mb_s", 600.0, *mb_s);
                round.add(
                    "K0",
                    "C2",
                    Numbers::from([("c2_3.unhealthy".into(), f64::from(!is_healthy))]),
                    Ok(()),
                );
                round
            };
            lines(&Vec::from_iter(kafka.iter().map(marked))).remove(0)
        };
        assert_eq!(line(&[(300.0, true), (400.0, true)]).values, [1.5, 2.0]);
        assert_eq!(line(&[(300.0, false), (400.0, true)]).values, [1.5, 1.5]);
        assert_eq!(
            line(&[(300.0, true), (1_200.0, true)]).values,
            [0.5, 0.5],
            "a slump without a symptom"
        );
        assert_eq!(line(&[(1_200.0, false)]).is_met(), Some(false), "a loss stands");
        let never = line(&[(300.0, false), (400.0, false)]);
        assert_eq!(never.is_met(), None);
        assert!(!crate::chart::svg(&[never]).contains("Catching up"));
    }

    #[test]
    fn a_slump_of_kafka_counts_also_where_one_case_measures_both_sides() {
        let rounds = [800.0, 400.0, 640.0].map(|direct| {
            let mut round = round("n1.mb_s", 480.0, 0.0);
            let numbers = [("n1.direct_mb_s", direct), ("n1.to_direct", 480.0 / direct)];
            let numbers = Numbers::from(numbers.map(|(name, value)| (name.to_owned(), value)));
            round.add("durable", "N1", numbers, Ok(()));
            round
        });
        let line = lines(&rounds).remove(0);
        assert_eq!(line.values, [0.6, 0.6, 0.75]);
        assert!(line.unhealthy == 1 && line.is_loss());
    }

    #[test]
    fn two_binaries_are_compared_round_by_round() {
        let rounds = [(100.0, 200.0), (300.0, 300.0), (800.0, 400.0)].map(|(new, old)| {
            let mut round = round("p1.mb_s", new, 1.0);
            round.add(BASELINE, "P1", Numbers::from([("p1.mb_s".into(), old)]), Ok(()));
            round
        });
        assert!(
            comparison(&rounds).ends_with("| p1.mb_s | 300 MB/s | 300 MB/s | 1.00 (0.50 to 2.00) | 3 |\n")
        );
    }

    #[test]
    fn the_median_decides() {
        let (good, bad) = ((200.0, 100.0), (100.0, 100.0));
        assert_eq!(verdict("p1.mb_s", &[good, bad, good]), Some(true));
        assert_eq!(verdict("p1.mb_s", &[good, bad, bad]), Some(false));
    }

    #[test]
    fn the_disk_bounds_what_is_asked_of_a_durable_broker() {
        assert_eq!(verdict("p1.mb_s", &[(450.0, 900.0)]), Some(true));
        assert_eq!(verdict("p1.mb_s", &[(440.0, 900.0)]), Some(false));
        assert_eq!(verdict("c2_3.mb_s", &[(890.0, 900.0)]), Some(false));
        assert_eq!(verdict("c2_3.mb_s", &[(900.0, 900.0)]), Some(true));
        assert_eq!(verdict("p5_1.ack_us", &[(245.0, 100.0)]), Some(true));
        assert_eq!(verdict("p5_1.ack_us", &[(255.0, 100.0)]), Some(false));
        assert_eq!(verdict("l1.p99_us", &[(1_490.0, 500.0)]), Some(true));
        assert_eq!(verdict("l1.p99_us", &[(1_510.0, 500.0)]), Some(false));
    }

    #[test]
    fn numbers_are_short_and_grouped() {
        let shown = [0.0123, 1.5, 352.3, 999.7, 2_182_897.2, 1_999.6].map(short);
        assert_eq!(shown, ["0.012", "1.50", "352", "1,000", "2,182,897", "2,000"]);
    }
}
