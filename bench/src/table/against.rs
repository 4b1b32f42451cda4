//! The kinds of targets that a row can have.

use crate::broker::Contender;

/// What a row compares a number with.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Against {
    /// Ratio to the same number of another contender, which should be at least the target.
    AtLeast(Contender, f64),
    /// Ratio to the same number of another contender, which should be at most the target.
    AtMost(Contender, f64),
    /// As [`Self::AtLeast`], or the load's MB/s are [`DISK_SHARE`] of the disk's synced writes.
    AtLeastOrWrites(Contender, f64),
    /// As [`Self::AtLeast`], or the load's MB/s are [`DISK_SHARE`] of the disk's reads.
    AtLeastOrReads(Contender, f64),
    /// As [`Self::AtMost`], with one sync added to the other's microseconds.
    AtMostWithSync(Contender, f64),
    /// As [`Self::AtMost`], with the p99 of a sync added to the other's microseconds.
    AtMostWithSlowSync(Contender, f64),
    /// The number itself, which should be at most the target.
    Absolute(f64),
    /// The number itself, which should be at least the target.
    AbsoluteAtLeast(f64),
    /// As [`Self::AbsoluteAtLeast`], shown beside the same number of another contender.
    AtLeastBeside(Contender, f64),
}

/// No durable broker outruns its disk, so this share of the disk's rate meets a target too.
pub(crate) const DISK_SHARE: f64 = 0.9;

impl Against {
    fn parts(self) -> (Option<Contender>, f64, bool) {
        match self {
            Self::AtLeast(other, target)
            | Self::AtLeastBeside(other, target)
            | Self::AtLeastOrWrites(other, target)
            | Self::AtLeastOrReads(other, target) => (Some(other), target, true),
            Self::AtMost(other, target)
            | Self::AtMostWithSync(other, target)
            | Self::AtMostWithSlowSync(other, target) => (Some(other), target, false),
            Self::Absolute(target) => (None, target, false),
            Self::AbsoluteAtLeast(target) => (None, target, true),
        }
    }

    /// Returns the contender that is compared with.
    pub(crate) fn other(self) -> Option<Contender> {
        self.parts().0
    }

    /// Returns the target, and whether it is a minimum.
    pub(crate) fn target(self) -> (f64, bool) {
        (self.parts().1, self.parts().2)
    }
}
