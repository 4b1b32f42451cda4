//! Offsets never fall for a living member, so that an application may skip what is not above the highest offset it has seen.
//!
//! Judged by the records that a member begins. Within one slice, or in an unsplit partition, a record may come again as on
//! Kafka. So the rule is that the slice id in a member's offsets never falls, and that it gets no log offsets after a slice.
//!
//! The exceptions are those of the documentation: ids have run out, or the partition must be unsplit because of
//! `elastic.mode`, a member that may not hold slices, or an application that steers.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::SliceId;

use super::commits::Key;
use super::{Verdict, Violation};

/// The sentence.
pub const SENTENCE: &str = "offsets never fall for a living member";

/// The slice in which each client began its last record of a partition.
#[derive(Debug, Default)]
pub struct Rising {
    last: BTreeMap<(usize, Key), Option<SliceId>>,
    /// Splits that a member has ended by a seek or a commit.
    restarted: BTreeSet<Key>,
    /// How many records each client has yet to begin, up to the first one after its offset reset.
    resets: BTreeMap<(usize, Key), usize>,
}

impl Rising {
    /// Checks a record that a member begins: in a slice, or at a log offset.
    pub fn begins(&mut self, client: usize, key: &Key, slice: Option<SliceId>) -> Verdict {
        let before = self.last.insert((client, key.clone()), slice).flatten();
        let left = self.resets.get_mut(&(client, key.clone()));
        let is_reset = left.filter(|left| **left > 0).map(|left| *left -= 1).is_some();
        if slice >= before || is_reset {
            return Ok(());
        }
        let detail =
            format!("client {client} gets a record of {key:?} in slice {slice:?}, after one in {before:?}");
        Err(Violation::new(SENTENCE, detail))
    }

    /// Notes an offset reset by a client that first finishes `taken` records.
    pub fn reset(&mut self, client: usize, key: Key, taken: usize) {
        self.resets.insert((client, key), taken + 1);
    }

    /// Notes that a member has ended a split by a seek or a commit.
    pub fn restarted(&mut self, key: &Key) {
        self.restarted.insert(key.clone());
    }

    /// Notes that a partition has log offsets again. That is allowed if it `must` have them, or after such a seek.
    pub fn unsplit(&mut self, key: &Key, must: bool) {
        if self.restarted.remove(key) || must {
            self.last.retain(|(_, of), _| of != key);
        }
    }

    /// Forgets what a client has seen: it has died, has lost its membership, or seeks by itself.
    pub fn forget(&mut self, client: usize) {
        self.last.retain(|(of, _), _| *of != client);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Tp;

    #[test]
    fn a_smaller_id_and_a_log_offset_after_a_slice_are_noticed() {
        let mut oracle = Rising::default();
        let mut begins = |client, id| {
            oracle
                .begins(client, &("g".to_owned(), Tp::default()), SliceId::new(id))
                .is_ok()
        };
        assert!(begins(1, 0) && begins(1, 5) && begins(1, 5) && begins(2, 3));
        assert!(!begins(1, 4));
        assert!(!begins(2, 0));
    }

    #[test]
    fn an_offset_reset_excuses_the_first_record_after_the_taken_batch_and_no_later_one() {
        let (key, mut oracle) = (("g".to_owned(), Tp::default()), Rising::default());
        oracle.reset(1, key.clone(), 2);
        let mut begins = |id| oracle.begins(1, &key, SliceId::new(id)).is_ok();
        assert!(begins(6) && begins(6) && begins(2) && !begins(1));
    }
}
