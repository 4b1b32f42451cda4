//! Hashes that show whether two builds did the same in a run, or in a set of runs.

use std::fmt;

/// A hash that depends on the order of its input, and is the same on every machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u64);

impl Digest {
    /// Adds a number.
    pub fn add(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(5) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// Adds bytes, and their length.
    pub fn add_bytes(&mut self, bytes: &[u8]) {
        self.add(bytes.len() as u64);
        for byte in bytes {
            self.add(u64::from(*byte));
        }
    }
}

/// What happened in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// The times of the events, and the random draws between them.
    pub course: Digest,
    /// The bytes of the planner's decisions and refusals, and the text of the broker's notices.
    pub decisions: Digest,
}

impl Fingerprint {
    /// Adds the next run of a set.
    pub fn add(&mut self, run: Self) {
        self.course.add(run.course.0);
        self.decisions.add(run.decisions.0);
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "course {:016x}, decisions {:016x}",
            self.course.0, self.decisions.0
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_and_the_bounds_of_texts_change_a_digest() {
        let digest = |texts: &[&str]| {
            let mut digest = Digest::default();
            for text in texts {
                digest.add_bytes(text.as_bytes());
            }
            digest
        };
        assert_eq!(digest(&["a", "bc"]), digest(&["a", "bc"]));
        assert_ne!(digest(&["a", "bc"]), digest(&["bc", "a"]));
        assert_ne!(digest(&["a", "bc"]), digest(&["ab", "c"]));
    }
}
