//! Checks that Kafka is healthy while a load is measured, and repeats the load until it is.
//!
//! A JVM compiles each request path when it gets hot, so the only reliable warm-up for a load is that load.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::broker::{Broker, stat_seconds};
use crate::case::{Numbers, Scale};
use crate::machine::{Foreign, proc_number};
use crate::say;

/// The most of one core that the JIT compilers may take.
const COMPILING_MAX: f64 = 0.1;
/// Kafka serves recent records from the page cache. Classes and index pages stay below this.
const DISK_READ_MB_MAX: f64 = 50.0;
/// The most of the machine that other processes may take, the kernel's write-back included.
const OTHERS_MAX: f64 = 0.25;
/// A load is repeated for at most so many warm-up times.
const PATIENCE: u64 = 9;

/// What happened around a broker during a load.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Vitals {
    compiling: f64,
    disk_read_mb: f64,
    others: f64,
    /// Whether the broker or the driver could not keep the schedule of an open loop.
    pub(crate) is_saturated: bool,
}

impl Vitals {
    /// Returns why Kafka was not healthy. A reading that is missing (NaN) is no sign of health.
    fn symptom(self) -> Option<&'static str> {
        let checks = [
            (self.compiling <= COMPILING_MAX, "its code was being compiled"),
            (
                self.disk_read_mb <= DISK_READ_MB_MAX,
                "its records had left the page cache",
            ),
            (self.others <= OTHERS_MAX, "other processes took the CPU"),
            (!self.is_saturated, "it or the driver was saturated"),
        ];
        checks
            .into_iter()
            .find(|(holds, _)| !holds)
            .map(|(_, symptom)| symptom)
    }

    /// Adds the vitals to the numbers of a load.
    pub(crate) fn note(self, load: &str, numbers: &mut Numbers) {
        numbers.insert(format!("{load}.compiling_cores"), self.compiling);
        numbers.insert(format!("{load}.disk_read_mb"), self.disk_read_mb);
        numbers.insert(format!("{load}.foreign_share"), self.others);
        numbers.insert(format!("{load}.unhealthy"), f64::from(self.symptom().is_some()));
    }
}

/// The counters of a broker when a load began to count.
pub(crate) struct Watch<'a> {
    broker: &'a Broker,
    began: Instant,
    compiler_seconds: f64,
    disk_read_mb: f64,
    foreign: Foreign,
}

impl<'a> Watch<'a> {
    pub(crate) fn begin(broker: &'a Broker) -> Self {
        Self {
            broker,
            began: Instant::now(),
            compiler_seconds: compiler_seconds(broker.pid()),
            disk_read_mb: disk_read_mb(broker.pid()),
            foreign: Foreign::begin(benchmark_seconds(broker)),
        }
    }

    pub(crate) fn end(&self) -> Vitals {
        let pid = self.broker.pid();
        Vitals {
            compiling: (compiler_seconds(pid) - self.compiler_seconds) / self.began.elapsed().as_secs_f64(),
            disk_read_mb: disk_read_mb(pid) - self.disk_read_mb,
            others: self.foreign.share(benchmark_seconds(self.broker)),
            is_saturated: false,
        }
    }
}

/// Returns the CPU time of the broker, the driver, and the clients that the driver has run.
fn benchmark_seconds(broker: &Broker) -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    broker.cpu_seconds() + stat_seconds(&stat, 4).unwrap_or(f64::NAN)
}

fn disk_read_mb(pid: u32) -> f64 {
    proc_number(pid, "io", "read_bytes").map_or(f64::NAN, |bytes| bytes / 1e6)
}

/// Returns the CPU time of HotSpot's compiler threads, or NaN if the process has none.
fn compiler_seconds(pid: u32) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    threads
        .flat_map(|thread| fs::read_to_string(thread.path().join("stat")))
        .filter(|stat| stat.contains(" CompilerThre"))
        .filter_map(|stat| stat_seconds(&stat, 2))
        .reduce(|sum, seconds| sum + seconds)
        .unwrap_or(f64::NAN)
}

/// Runs a load once on Anabranch. On Kafka it repeats the load until Kafka is healthy, or else marks the last try.
/// `attempt` gets a new name for a topic or group each time, and overwrites its numbers.
pub(crate) fn measure(
    broker: &Broker,
    scale: Scale,
    load: &str,
    numbers: &mut Numbers,
    mut attempt: impl FnMut(&str, &mut Numbers) -> Result<Vitals>,
) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(PATIENCE * scale.warm_up_seconds);
    for number in 1_u32.. {
        let mut found = Numbers::new();
        let vitals = attempt(&format!("{load}-{number}"), &mut found)?;
        numbers.extend(found.clone());
        numbers.insert(format!("{load}.foreign_share"), vitals.others);
        if !broker.contender.is_kafka() {
            break;
        }
        vitals.note(load, numbers);
        numbers.insert(format!("{load}.tries"), number.into());
        let Some(symptom) = vitals.symptom() else { break };
        let Vitals {
            compiling,
            disk_read_mb,
            others,
            ..
        } = vitals;
        say(&format!(
            "  {load}, try {number}: Kafka was not healthy, {symptom}"
        ));
        say(&format!(
            "    compilers {compiling:.2} cores, disk reads {disk_read_mb:.0} MB, others {others:.2}; {found:.1?}"
        ));
        if Instant::now() >= deadline {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_symptom_and_a_missing_reading_mark_a_load() {
        let well = Vitals::default();
        let mark = |vitals: Vitals| {
            let mut numbers = Numbers::new();
            vitals.note("c2", &mut numbers);
            numbers["c2.unhealthy"]
        };
        assert_eq!(mark(well), 0.0);
        for vitals in [
            Vitals {
                compiling: 0.4,
                ..well
            },
            Vitals {
                compiling: compiler_seconds(std::process::id()),
                ..well
            },
            Vitals {
                disk_read_mb: 900.0,
                ..well
            },
            Vitals { others: 0.5, ..well },
            Vitals {
                is_saturated: true,
                ..well
            },
        ] {
            assert_eq!(mark(vitals), 1.0, "{vitals:?}");
        }
    }
}
