//! Offsets never fall for a living member, so that an application may skip what is not above the highest offset it has seen.
//!
//! Judged by the records that a member begins. Within one slice, or in an unsplit partition, a record may come again as on
//! Kafka. So the rule is that the slice id in a member's offsets never falls, and that it gets no log offsets after a slice.

use std::collections::BTreeMap;

use anabranch_core::cursor::SliceId;

use super::{Verdict, Violation};
use crate::message::Tp;

/// The sentence.
pub const SENTENCE: &str = "offsets never fall for a living member";

/// The slice in which each client began its last record of a partition.
#[derive(Debug, Default)]
pub struct Rising {
    last: BTreeMap<(usize, Tp), Option<SliceId>>,
}

impl Rising {
    /// Checks a record that a member begins: in a slice, or at a log offset.
    pub fn begins(&mut self, client: usize, tp: Tp, slice: Option<SliceId>) -> Verdict {
        let before = self.last.insert((client, tp), slice).flatten();
        if slice >= before {
            return Ok(());
        }
        let detail =
            format!("client {client} gets a record of {tp:?} in slice {slice:?}, after one in {before:?}");
        Err(Violation::new(SENTENCE, detail))
    }

    /// Forgets what a client has seen: it has died, has lost its membership, or seeks by itself.
    pub fn forget(&mut self, client: usize) {
        self.last.retain(|(of, _), _| *of != client);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_smaller_id_and_a_log_offset_after_a_slice_are_noticed() {
        let mut oracle = Rising::default();
        let mut begins = |client, id| oracle.begins(client, Tp::default(), SliceId::new(id)).is_ok();
        assert!(begins(1, 0) && begins(1, 5) && begins(1, 5) && begins(2, 3));
        assert!(!begins(1, 4));
        assert!(!begins(2, 0));
    }
}
