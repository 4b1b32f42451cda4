//! Offsets never fall for a living member, so that an application may skip what is not above the highest offset it has seen.
//!
//! Judged by the records that a member begins. Within one slice, or in an unsplit partition, a record may come again as on
//! Kafka. So the rule is that the slice id in a member's offsets never falls, and that it gets no log offsets after a slice.
//!
//! The exceptions are those of the documentation: ids have run out, or the partition must be unsplit because of
//! `elastic.mode`, a member that may not hold slices, or a mark.

use std::collections::BTreeMap;

use anabranch_core::cursor::SliceId;

use super::Violation;
use super::commits::Key;
use super::exemptions::Exemption;

/// The sentence.
pub const SENTENCE: &str = "offsets never fall for a living member";

/// The slice in which each client began its last record of a partition.
#[derive(Debug, Default)]
pub struct Rising {
    last: BTreeMap<(usize, Key), Last>,
    /// How many records each client has yet to begin, up to the first one after its offset reset.
    resets: BTreeMap<(usize, Key), usize>,
}

#[derive(Debug, Default)]
struct Last {
    slice: Option<SliceId>,
    /// Why the next record may have a lower offset.
    excuse: Option<Exemption>,
}

impl Rising {
    /// Checks a record that a member begins: in a slice, or at a log offset. Returns the exemption that it uses up.
    ///
    /// # Errors
    /// Its offset has fallen without one.
    pub fn begins(
        &mut self,
        client: usize,
        key: &Key,
        slice: Option<SliceId>,
    ) -> Result<Option<Exemption>, Violation> {
        let last = self
            .last
            .insert((client, key.clone()), Last { slice, excuse: None });
        let Last {
            slice: before,
            excuse,
        } = last.unwrap_or_default();
        let left = self.resets.get_mut(&(client, key.clone()));
        let is_reset = left.filter(|left| **left > 0).map(|left| *left -= 1).is_some();
        let excuse = excuse.or(is_reset.then_some(Exemption::FallAfterReset));
        if slice >= before || excuse.is_some() {
            return Ok(excuse.filter(|_| slice < before));
        }
        let detail =
            format!("client {client} gets a record of {key:?} in slice {slice:?}, after one in {before:?}");
        Err(Violation::new(SENTENCE, detail))
    }

    /// Notes an offset reset by a client that first finishes `taken` records.
    pub fn reset(&mut self, client: usize, key: Key, taken: usize) {
        self.resets.insert((client, key), taken + 1);
    }

    /// Notes that a partition had to get log offsets again. That excuses the next record of each member.
    pub fn had_to_unsplit(&mut self, key: &Key) {
        self.excuse(key, Exemption::FallAfterEnd);
    }

    /// Excuses the next record of each member in a partition.
    pub(super) fn excuse(&mut self, key: &Key, exemption: Exemption) {
        for (_, last) in self.last.iter_mut().filter(|((_, of), _)| of == key) {
            last.excuse = Some(exemption);
        }
    }

    /// Excuses the next record of a client that has lost its membership, or seeks by itself.
    pub fn forget(&mut self, client: usize) {
        for (_, last) in self.last.iter_mut().filter(|((of, _), _)| *of == client) {
            last.excuse = Some(Exemption::FallAfterSeek);
        }
    }

    /// Forgets what a process has seen.
    pub fn died(&mut self, client: usize) {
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
