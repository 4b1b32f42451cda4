//! The highest fraction of all seeds that may use an exemption.

use std::fmt;

/// A fraction of all seeds, in per cent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ceiling(pub(crate) f64);

impl Ceiling {
    /// Returns how many seeds of a set may use the exemption.
    ///
    /// Any change of the broker gives each seed another run, so a set is a random sample. It may exceed the ceiling by
    /// three standard deviations and one seed. A ceiling of zero allows none.
    pub fn allowed(self, seeds: u64) -> u64 {
        if self.0 == 0.0 {
            return 0;
        }
        let fraction = self.0 / 100.0;
        let mean = seeds as f64 * fraction;
        let deviation = (mean * (1.0 - fraction)).sqrt();
        (mean + 3.0 * deviation) as u64 + 1
    }

    /// Returns the failure if too many seeds of a set have used the exemption with this name.
    pub fn check(self, name: &str, used: u64, seeds: u64) -> Option<String> {
        let allowed = self.allowed(seeds);
        (used > allowed).then(|| {
            format!(
                "above its ceiling: {used} of {seeds} seeds used the exemption {name}; its ceiling of {self} allows {allowed}. \
                 Find out why the broker provokes it more often"
            )
        })
    }
}

impl fmt::Display for Ceiling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{} %", self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_for_chance_shrinks_as_the_set_grows() {
        let allowed = [1, 2_000, 1_000_000].map(|seeds| Ceiling(5.0).allowed(seeds));
        assert_eq!(allowed, [1, 130, 50_654]);
        assert_eq!(Ceiling(0.0).allowed(2_000), 0);
    }
}
