//! The rule by which a resource has levelled off: its median over the last third of the samples is at most an
//! allowance above that over the middle third. The first third is left for caches to fill.

use std::fmt;

use anyhow::{Context, Result, ensure};

use crate::report::median;

/// What the broker holds between two cycles.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) memory_mb: f64,
    pub(super) disk_mb: f64,
    pub(super) descriptors: f64,
}

/// The allowances are absolute, so a longer run finds a smaller leak.
const ALLOWANCE: Sample = Sample {
    memory_mb: 3.0,
    disk_mb: 12.0,
    descriptors: 3.0,
};

impl fmt::Display for Sample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            memory_mb,
            disk_mb,
            descriptors,
        } = self;
        write!(
            out,
            "{memory_mb:.1} MB of memory, {disk_mb:.1} MB of disk, {descriptors:.0} descriptors"
        )
    }
}

fn medians(samples: &[Sample]) -> Option<Sample> {
    Some(Sample {
        memory_mb: median(samples.iter().map(|one| one.memory_mb))?,
        disk_mb: median(samples.iter().map(|one| one.disk_mb))?,
        descriptors: median(samples.iter().map(|one| one.descriptors))?,
    })
}

/// Returns the levels as text, or an error that names a resource that still grows.
pub(super) fn check(samples: &[Sample]) -> Result<String> {
    let third = samples.len() / 3;
    let (middle, last) = samples[third..].split_at(third);
    let (middle, last) = medians(middle)
        .zip(medians(last))
        .context("there were fewer than 3 cycles")?;
    let levels = format!("middle third: {middle}; last third: {last}");
    for (name, growth, allowance) in [
        (
            "MB of memory",
            last.memory_mb - middle.memory_mb,
            ALLOWANCE.memory_mb,
        ),
        ("MB of disk", last.disk_mb - middle.disk_mb, ALLOWANCE.disk_mb),
        (
            "descriptors",
            last.descriptors - middle.descriptors,
            ALLOWANCE.descriptors,
        ),
    ] {
        ensure!(
            growth <= allowance,
            "{name} grew by {growth:.1}, and {allowance} are allowed; {levels}"
        );
    }
    Ok(levels)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks 180 cycles with a cache that fills, spikes, a sawtooth on the disk, and a leak in each cycle.
    fn with_leak(memory_mb: f64, disk_mb: f64, descriptors: f64) -> Result<String> {
        let sample = |cycle: f64| Sample {
            memory_mb: cycle.min(50.0) + if cycle % 17.0 == 9.0 { 80.0 } else { 0.0 } + memory_mb * cycle,
            disk_mb: 40.0 + cycle % 7.0 * 8.0 + disk_mb * cycle,
            descriptors: 20.0 + cycle % 3.0 + (descriptors * cycle).floor(),
        };
        check(&Vec::from_iter((0..180).map(f64::from).map(sample)))
    }

    #[test]
    fn a_cache_spikes_and_a_sawtooth_are_no_leak() {
        with_leak(0.0, 0.0, 0.0).unwrap();
    }

    #[test]
    fn a_slow_leak_of_each_resource_is_named() {
        for (checked, start) in [
            (with_leak(0.06, 0.0, 0.0), "MB of memory grew"),
            (with_leak(0.0, 0.3, 0.0), "MB of disk grew"),
            (with_leak(0.0, 0.0, 0.1), "descriptors grew"),
            (check(&[ALLOWANCE; 2]), "there were fewer"),
        ] {
            assert!(checked.unwrap_err().to_string().starts_with(start), "{start}");
        }
    }
}
