//! Delivered records that are too many, or too long ago, to be listed.

use crate::ids::Offset;

/// Records that are not remembered one by one: any slot may be anywhere below `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Block {
    pub(super) until: Offset,
    /// A record that was certainly handed out, the last one known.
    pub(super) certain: Option<Offset>,
    /// How many records went into it, and the first of them.
    pub(super) count: u64,
    pub(super) since: Offset,
}

impl Block {
    /// Something below `until` may have been handed out, nothing certainly.
    pub(super) fn up_to(until: Offset) -> Self {
        Self {
            until,
            certain: None,
            count: 0,
            since: until,
        }
    }

    /// About how many of its records lie at or after `from`, as if they lay evenly.
    pub(super) fn left(&self, from: Offset) -> u64 {
        let all = self.until.saturating_sub(self.since);
        let left = self.until.saturating_sub(from);
        match (u64::try_from(all), u64::try_from(left)) {
            (_, Err(_) | Ok(0)) | (Err(_) | Ok(0), _) => 0,
            (Ok(all), Ok(left)) if left < all => {
                let share = u128::from(self.count) * u128::from(left) / u128::from(all);
                u64::try_from(share).unwrap_or(self.count)
            }
            (Ok(_), Ok(_)) => self.count,
        }
    }
}
