//! From rounds of numbers to the rows of the table.

use crate::broker::Contender;
use crate::case::Numbers;
use crate::elastic;
use crate::machine::Probes;
use crate::table::{Against, DISK_SHARE, ROWS, Row};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A median this far behind the schedule means that records wait for those before them, whatever the processor shows.
const BACKLOG_P50_US: f64 = 100_000.0;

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
}

/// What a row says of one round.
struct Seen {
    own: f64,
    other: Option<f64>,
    /// What is held against the target.
    value: f64,
    /// The share of the disk's rate, where that may meet the target instead.
    of_disk: Option<f64>,
    is_saturated: bool,
}

impl Round {
    fn number(&self, who: Contender, metric: &str) -> Option<f64> {
        self.numbers.get(who.name())?.get(metric).copied()
    }

    /// Whether a contender could not keep the rate of an open loop: its latency is then the length of its backlog.
    fn is_saturated(&self, who: Contender, metric: &str) -> bool {
        let case = metric.split('.').next().unwrap_or_default();
        let p50_us = self.number(who, &format!("{case}.p50_us"));
        self.number(who, &format!("{case}.saturated"))
            .is_some_and(|flag| flag > 0.0 || p50_us.is_some_and(|p50_us| p50_us > BACKLOG_P50_US))
    }

    fn see(&self, row: &Row) -> Option<Seen> {
        let (own, probes) = (
            self.number(row.who, row.metric)?,
            self.probes.get(row.who.name())?,
        );
        let other = match row.against.other() {
            Some(who) => Some(self.number(who, row.metric)?),
            None => None,
        };
        let case = row.metric.split('.').next().unwrap_or_default();
        let mb_s = || self.number(row.who, &format!("{case}.mb_s"));
        let mut sides = [Some(row.who), row.against.other()].into_iter().flatten();
        Some(Seen {
            own,
            other,
            value: match row.against {
                Against::AtMostWithSync(..) => own / (other? + probes.sync_p50_us),
                Against::AtLeastBeside(..) => own,
                _ => own / other.unwrap_or(1.0),
            },
            of_disk: match row.against {
                Against::AtLeastOrWrites(..) => Some(mb_s()? / probes.stream_mb_s),
                Against::AtLeastOrReads(..) => Some(mb_s()? / probes.read_mb_s),
                _ => None,
            },
            is_saturated: sides.any(|who| self.is_saturated(who, row.metric)),
        })
    }
}

/// A row with its medians over the rounds.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) row: Row,
    pub(crate) own: f64,
    pub(crate) other: Option<f64>,
    /// Of the rounds in which no side was saturated, ascending.
    values: Vec<f64>,
    of_disk: Option<f64>,
}

impl Line {
    pub(crate) fn is_default_against_stock(&self) -> bool {
        (self.row.who, self.row.against.other()) == (Contender::Durable, Some(Contender::KafkaStock))
    }

    /// Returns whether the target is met; `None` if no round could be compared.
    pub(crate) fn is_met(&self) -> Option<bool> {
        let (target, is_minimum) = self.row.against.target();
        let value = match self.row.against {
            Against::AlwaysAtMost(..) => *self.values.last()?,
            _ => median(self.values.iter().copied())?,
        };
        let is_met = if is_minimum {
            value >= target
        } else {
            value <= target
        };
        Some(is_met || self.of_disk.is_some_and(|share| share >= DISK_SHARE))
    }

    fn cells(&self) -> [String; 9] {
        let (row, (target, is_minimum)) = (&self.row, self.row.against.target());
        let mut value = median(self.values.iter().copied()).map_or_else(String::new, short);
        if let [least, .., most] = self.values[..] {
            let _ = write!(value, " ({} to {})", short(least), short(most));
        }
        if let Some(share) = self.of_disk {
            let _ = write!(value, "; {} of the disk", short(share));
        }
        let condition = match row.against {
            Against::AtLeastOrWrites(..) | Against::AtLeastOrReads(..) => {
                format!(", or {DISK_SHARE} of the disk")
            }
            Against::AtMostWithSync(..) => " of Kafka's plus one sync".to_owned(),
            Against::AlwaysAtMost(..) => " in every round".to_owned(),
            _ => String::new(),
        };
        let other = row.against.other().zip(self.other);
        let verdict = match self.is_met() {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "not compared: saturated",
        };
        [
            row.id.to_owned(),
            row.what.to_owned(),
            row.who.name().to_owned(),
            amount(self.own, row.metric),
            other.map_or_else(String::new, |(who, value)| {
                format!("{}: {}", who.name(), amount(value, row.metric))
            }),
            value,
            format!("{} {target}{condition}", if is_minimum { "≥" } else { "≤" }),
            self.values.len().to_string(),
            verdict.to_owned(),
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
    let rows = ROWS
        .iter()
        .chain(crate::case::compaction::ROWS)
        .chain(crate::case::transactions::ROWS)
        .chain(crate::case::security::ROWS)
        .chain(elastic::rows::ROWS)
        .chain(elastic::share_groups::ROWS);
    let line = |row: &Row| {
        let seen: Vec<Seen> = rounds.iter().filter_map(|round| round.see(row)).collect();
        let mut values = Vec::from_iter(seen.iter().filter(|one| !one.is_saturated).map(|one| one.value));
        values.sort_by(f64::total_cmp);
        Some(Line {
            row: *row,
            own: median(seen.iter().map(|one| one.own))?,
            other: median(seen.iter().filter_map(|one| one.other)),
            values,
            of_disk: median(seen.iter().filter_map(|one| one.of_disk)),
        })
    };
    rows.filter_map(line).collect()
}

/// Returns rows as a table in Markdown.
pub(crate) fn table(lines: &[&Line]) -> String {
    let mut text =
        "| id | what | who | Anabranch | Kafka | ratio or value | target | rounds | met |\n".to_owned();
    text.push_str("|---|---|---|---|---|---|---|---|---|\n");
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
            failures: Vec::new(),
        }
    }

    fn verdict(metric: &str, pairs: &[(f64, f64)]) -> Option<bool> {
        let rounds = Vec::from_iter(pairs.iter().map(|(ours, theirs)| round(metric, *ours, *theirs)));
        lines(&rounds)[0].is_met()
    }

    #[test]
    fn a_rate_that_one_side_could_not_keep_is_not_compared() {
        let is_compared = |saturated: f64, p50_us: f64| {
            let mut round = round("l1.p50_us", 250.0, p50_us);
            round
                .numbers
                .get_mut("K0")
                .unwrap()
                .insert("l1.saturated".into(), saturated);
            lines(&[round])[0].is_met().is_some()
        };
        assert!(is_compared(0.0, 500.0));
        assert!(!is_compared(1.0, 500.0), "the broker's core was full");
        assert!(!is_compared(0.0, 15e6), "the backlog only grew");
    }

    #[test]
    fn the_median_decides_unless_a_row_must_hold_in_every_round() {
        let (good, bad) = ((200.0, 100.0), (100.0, 100.0));
        assert_eq!(verdict("p1.mb_s", &[good, bad, good]), Some(true));
        assert_eq!(verdict("p1.mb_s", &[good, bad, bad]), Some(false));
        let (good, bad) = ((1.0, 10.0), (5.0, 10.0));
        assert_eq!(verdict("l1.p99_us", &[good, good, good]), Some(true));
        assert_eq!(verdict("l1.p99_us", &[good, bad, good]), Some(false));
    }

    #[test]
    fn the_disk_bounds_what_is_asked_of_a_durable_broker() {
        assert_eq!(verdict("p1.mb_s", &[(450.0, 900.0)]), Some(true));
        assert_eq!(verdict("p1.mb_s", &[(440.0, 900.0)]), Some(false));
        assert_eq!(verdict("c2_3.mb_s", &[(890.0, 900.0)]), Some(false));
        assert_eq!(verdict("c2_3.mb_s", &[(900.0, 900.0)]), Some(true));
        assert_eq!(verdict("p5_1.ack_us", &[(215.0, 100.0)]), Some(true));
        assert_eq!(verdict("p5_1.ack_us", &[(225.0, 100.0)]), Some(false));
    }

    #[test]
    fn numbers_are_short_and_grouped() {
        let shown = [0.0123, 1.5, 352.3, 999.7, 2_182_897.2, 1_999.6].map(short);
        assert_eq!(shown, ["0.012", "1.50", "352", "1,000", "2,182,897", "2,000"]);
    }
}
