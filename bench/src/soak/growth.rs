//! The rule by which a resource has levelled off: its median over the last part of the samples is at most an
//! allowance above that over the part before. The earlier parts are left for caches to fill.

use anyhow::{Context, Result, ensure};

use crate::report::median;

/// Something that is sampled between two cycles.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resource {
    /// Follows a number, as in "3 MB of memory".
    pub(super) name: &'static str,
    /// It is absolute, so a longer run finds a smaller leak.
    pub(super) allowance: f64,
}

/// What must level off, and the samples so far.
pub(super) struct Levels<const N: usize> {
    resources: [Resource; N],
    /// The samples are divided into so many parts, of which the last two are compared.
    parts: usize,
    samples: Vec<[f64; N]>,
}

impl<const N: usize> Levels<N> {
    pub(super) fn new(resources: [Resource; N], parts: usize) -> Self {
        Self {
            resources,
            parts,
            samples: Vec::new(),
        }
    }

    /// Adds an amount of each resource, and returns them as text.
    pub(super) fn add(&mut self, sample: [f64; N]) -> String {
        self.samples.push(sample);
        self.describe(sample)
    }

    fn describe(&self, amounts: [f64; N]) -> String {
        let named = self.resources.iter().zip(amounts);
        let rounded = |amount: f64| (amount * 10.0).round() / 10.0;
        Vec::from_iter(named.map(|(resource, amount)| format!("{} {}", rounded(amount), resource.name)))
            .join(", ")
    }

    /// Returns the levels as text, or an error that names each resource that still grows.
    pub(super) fn check(&self) -> Result<String> {
        let length = self.samples.len() / self.parts;
        let (before, last) = self.samples[(self.parts - 2) * length..].split_at(length);
        let (before, last) = medians(before)
            .zip(medians(last))
            .with_context(|| format!("there were fewer than {} cycles", self.parts))?;
        let levels = format!(
            "the last two of {} parts had {}; and then {}",
            self.parts,
            self.describe(before),
            self.describe(last)
        );
        let mut faults = Vec::new();
        for (index, Resource { name, allowance }) in self.resources.into_iter().enumerate() {
            let growth = last[index] - before[index];
            if growth > allowance {
                faults.push(format!("{name} grew by {growth:.1}, and {allowance} are allowed"));
            }
        }
        ensure!(faults.is_empty(), "{}; {levels}", faults.join("; "));
        Ok(levels)
    }
}

fn medians<const N: usize>(samples: &[[f64; N]]) -> Option<[f64; N]> {
    let mut medians = [0.0; N];
    for (index, place) in medians.iter_mut().enumerate() {
        *place = median(samples.iter().map(|sample| sample[index]))?;
    }
    Some(medians)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::embedded::RESOURCES;

    /// Checks 180 cycles with a cache that fills, spikes, a sawtooth on the disk, and a leak in each cycle.
    fn with_leak(memory_mb: f64, disk_mb: f64, descriptors: f64) -> Result<String> {
        let mut levels = Levels::new(RESOURCES, 3);
        for cycle in (0..180).map(f64::from) {
            levels.add([
                cycle.min(50.0) + if cycle % 17.0 == 9.0 { 80.0 } else { 0.0 } + memory_mb * cycle,
                40.0 + cycle % 7.0 * 8.0 + disk_mb * cycle,
                20.0 + cycle % 3.0 + (descriptors * cycle).floor(),
            ]);
        }
        levels.check()
    }

    #[test]
    fn a_cache_spikes_and_a_sawtooth_are_no_leak() {
        with_leak(0.0, 0.0, 0.0).unwrap();
    }

    #[test]
    fn a_slow_leak_of_each_resource_is_named() {
        let mut short = Levels::new(RESOURCES, 3);
        short.add([0.0; 3]);
        short.add([0.0; 3]);
        for (checked, start) in [
            (with_leak(0.06, 0.0, 0.0), "MB of memory grew"),
            (with_leak(0.0, 0.3, 0.0), "MB of disk grew"),
            (with_leak(0.0, 0.0, 0.1), "descriptors grew"),
            (short.check(), "there were fewer"),
        ] {
            assert!(checked.unwrap_err().to_string().starts_with(start), "{start}");
        }
    }

    #[test]
    fn four_parts_leave_the_first_half_for_filling_and_no_more() {
        for (full_at, is_level) in [(100, true), (150, false)] {
            let mut levels = Levels::new(RESOURCES, 4);
            for cycle in 0..200 {
                levels.add([cycle.min(full_at).into(), 0.0, 0.0]);
            }
            assert_eq!(levels.check().is_ok(), is_level, "{full_at}");
        }
    }
}
