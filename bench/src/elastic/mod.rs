//! How a backlog is split among members, what that costs, and what Kafka does in the same place.
//!
//! | file | ids |
//! |---|---|
//! | `join` | E1: from joining to the first record |
//! | `drain` | E2: a backlog drained by 1, 2, 4, 8 members; Kafka with 1, 8, 64 partitions, as a share group, and with Parallel Consumer (`parallel`) |
//! | `split` | E3: what a split costs, against the size of the backlog |
//! | `amplification` | E6: bytes read and opened for each byte delivered |
//! | `tax` | E7: what it costs a topic that is not divided |
//! | `exactly_once` | E12: a backlog copied in transactions by 1 and 8 members |
//! | `crowd` | E14: acknowledgements during scrapes and snapshots, with many partitions and groups |
//! | `share_groups` | G1–G5: share groups, with the members of `share_crew` |
//!
//! All run against brokers:
//! `backlog` writes, `crew` are members as users run them (librdkafka), `raw` are members without any timers, `share`
//! is Kafka's share group (Java, as librdkafka has none), `verdict` checks every record, `api` asks Anabranch what it did,
//! `rows` and `report` are the table.

mod amplification;
pub(crate) mod api;
pub(crate) mod backlog;
pub(crate) mod crew;
mod crowd;
mod drain;
mod exactly_once;
mod join;
mod parallel;
mod raw;
pub(crate) mod rows;
mod share;
mod share_crew;
pub(crate) mod share_groups;
mod split;
mod tax;
pub(crate) mod verdict;

use crate::broker::{Broker, Contender, Extras, Places};
use crate::case::{Numbers, Scale};
use crate::drive::admin::Admin;
use crate::machine::{Foreign, own_cpu_seconds};
use anyhow::{Result, bail};
use backlog::Backlog;

/// All ids, in order.
pub(crate) const IDS: [&str; 12] = [
    "E1", "E2", "E3", "E6", "E7", "E12", "E14", "G1", "G2", "G3", "G4", "G5",
];

/// A value of `elastic.handover`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Handover {
    /// The default, which a topic does not set
    Revoke,
    /// Slots move without rebalance callbacks
    Seamless,
}

impl Handover {
    /// Returns what the names of numbers have after their id.
    fn infix(self) -> &'static str {
        match self {
            Self::Revoke => "",
            Self::Seamless => "_seamless",
        }
    }
}

/// Where, against whom, and how long.
#[derive(Clone, Copy)]
pub(crate) struct Stage<'a> {
    pub(crate) contender: Contender,
    pub(crate) places: &'a Places,
    pub(crate) scale: Scale,
    pub(crate) quick: bool,
    /// The handovers with which E2 is measured.
    pub(crate) handovers: &'a [Handover],
}

/// Measures one id of one contender: [`Contender::Durable`] or [`Contender::KafkaStock`].
pub(crate) fn run(stage: Stage<'_>, id: &str, numbers: &mut Numbers) -> Result<()> {
    let foreign = Foreign::begin(own_cpu_seconds());
    let (mut found, mut of_brokers) = (Numbers::new(), 0.0);
    measure(id, stage, &mut found, &mut of_brokers)?;
    if !found.is_empty() {
        let share = foreign.share(own_cpu_seconds() + of_brokers);
        found.insert(format!("{}.foreign_share", id.to_lowercase()), share);
    }
    numbers.extend(found);
    Ok(())
}

fn measure(id: &str, stage: Stage<'_>, numbers: &mut Numbers, cpu: &mut f64) -> Result<()> {
    let kafka = stage.contender.is_kafka();
    match id {
        "E1" => join::run(stage, numbers, cpu),
        "E2" => drain::run(stage, numbers, cpu),
        "E12" => exactly_once::run(stage, numbers, cpu),
        "G1" => share_groups::eight_members(stage, numbers, cpu),
        "G2" => share_groups::many_members(stage, numbers, cpu),
        "G4" => share_groups::unordered(stage, numbers, cpu),
        _ if kafka => Ok(()),
        "G3" => share_groups::hot_key(stage, numbers, cpu),
        "G5" => share_groups::bytes_read(stage, numbers, cpu),
        "E3" => split::run(stage, numbers, cpu),
        "E6" => amplification::run(stage, numbers, cpu),
        "E7" => tax::run(stage, numbers, cpu),
        "E14" => crowd::run(stage, numbers, cpu),
        _ => bail!("there is no measurement with the id {id}"),
    }
}

/// A broker on empty data, for one measurement. Anabranch has all its groups enabled.
struct Site<'a> {
    broker: Broker,
    /// Where the CPU time that the broker took is added in the end.
    cpu: &'a mut f64,
}

impl<'a> Site<'a> {
    fn start(stage: Stage<'_>, cpu: &'a mut f64) -> Result<Self> {
        let settings: &[(&str, &str)] = if stage.contender.is_kafka() {
            &[]
        } else {
            &[("elastic.order", "key")]
        };
        let extras = Extras {
            settings,
            ..Extras::default()
        };
        let broker = Broker::fresh_with(stage.contender, stage.places, extras)?;
        Ok(Self { broker, cpu })
    }

    fn address(&self) -> &str {
        &self.broker.address
    }

    /// Creates a topic with default settings, and writes a backlog. Returns how many records each key has.
    fn topic(&self, name: &str, backlog: Backlog) -> Result<Vec<u32>> {
        self.topic_with(name, backlog, &[])
    }

    /// Creates a topic with a handover, and writes a backlog. Returns how many records each key has.
    fn topic_under(&self, handover: Handover, name: &str, backlog: Backlog) -> Result<Vec<u32>> {
        let settings: &[(&str, &str)] = match handover {
            Handover::Revoke => &[],
            Handover::Seamless => &[("elastic.handover", "seamless")],
        };
        self.topic_with(name, backlog, settings)
    }

    fn topic_with(&self, name: &str, backlog: Backlog, settings: &[(&str, &str)]) -> Result<Vec<u32>> {
        Admin::connect(self.address())?.create_topic(name, i32::from(backlog.partitions), settings)?;
        backlog.write(self.address(), name)
    }
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        *self.cpu += self.broker.cpu_seconds();
    }
}

/// A quantile of some values, which it sorts; the largest for the highest quantile of few, NaN of none.
fn quantile(values: &mut [f64], quantile: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = (quantile * values.len() as f64).ceil() as usize;
    values
        .get(rank.clamp(1, values.len().max(1)) - 1)
        .copied()
        .unwrap_or(f64::NAN)
}

/// Median and 99th percentile of times in milliseconds, and how many there were.
fn insert_times(numbers: &mut Numbers, name: &str, mut times_ms: Vec<f64>) {
    numbers.insert(format!("{name}_p50_ms"), quantile(&mut times_ms, 0.5));
    numbers.insert(format!("{name}_p99_ms"), quantile(&mut times_ms, 0.99));
    numbers.insert(format!("{name}_samples"), times_ms.len() as f64);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_values_that_occurred() {
        let mut values: Vec<f64> = (1..=100).rev().map(f64::from).collect();
        assert_eq!(quantile(&mut values, 0.5), 50.0);
        assert_eq!(quantile(&mut values, 0.99), 99.0);
        assert_eq!(quantile(&mut [7.0, 3.0], 0.99), 7.0);
        assert!(quantile(&mut [], 0.5).is_nan());
    }
}
