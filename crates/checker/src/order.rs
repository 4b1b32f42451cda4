//! Checks the order of one key's records.

use std::cmp::Ordering;

/// What must follow when an earlier record of the key is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replay {
    /// The record after it: a replay runs forward one by one from where it starts.
    Contiguous,
    /// Any earlier record, or the one after the highest so far.
    AnyOrder,
}

/// Where a delivery falls relative to the record that was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// It is the expected record.
    Next,
    /// It is an earlier record: a redelivery, or a first delivery that is late after a gap.
    Earlier {
        /// The sequence number that was expected.
        expected: u64,
    },
    /// It is a later record, so at least one was skipped.
    Gap {
        /// The first sequence number that was skipped.
        expected: u64,
    },
}

/// Tracks which record of one key comes next. The key's records have the sequence numbers 0, 1, 2, ... in log order.
#[derive(Clone, Copy, Debug)]
pub struct KeyOrder {
    replay: Replay,
    expected: u64,
}

impl KeyOrder {
    /// Creates the state of a key that has had no delivery.
    pub fn new(replay: Replay) -> KeyOrder {
        KeyOrder { replay, expected: 0 }
    }

    /// Classifies the delivery of the record `seq`. After a gap, the record after `seq` is expected.
    pub fn deliver(&mut self, seq: u64) -> Position {
        let (expected, after) = (self.expected, seq.saturating_add(1));
        self.expected = match self.replay {
            Replay::Contiguous => after,
            Replay::AnyOrder => after.max(expected),
        };
        match seq.cmp(&expected) {
            Ordering::Equal => Position::Next,
            Ordering::Less => Position::Earlier { expected },
            Ordering::Greater => Position::Gap { expected },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Position::{Earlier, Gap, Next};
    use super::*;

    fn positions<const N: usize>(replay: Replay, seqs: [u64; N]) -> [Position; N] {
        let mut order = KeyOrder::new(replay);
        seqs.map(|seq| order.deliver(seq))
    }

    #[test]
    fn log_order_passes_and_a_swap_is_a_gap_and_then_a_late_record() {
        for replay in [Replay::Contiguous, Replay::AnyOrder] {
            assert_eq!(positions(replay, [0, 1, 2]), [Next; 3]);
            let swapped = [Next, Gap { expected: 1 }, Earlier { expected: 3 }];
            assert_eq!(positions(replay, [0, 2, 1]), swapped);
        }
    }

    #[test]
    fn a_key_must_begin_with_its_first_record() {
        for replay in [Replay::Contiguous, Replay::AnyOrder] {
            assert_eq!(positions(replay, [1, 2]), [Gap { expected: 0 }, Next]);
            assert_eq!(positions(replay, [u64::MAX]), [Gap { expected: 0 }]);
        }
    }

    #[test]
    fn a_contiguous_replay_may_not_skip() {
        let replayed = positions(Replay::Contiguous, [0, 1, 2, 1, 2, 3]);
        assert_eq!(replayed[3..], [Earlier { expected: 3 }, Next, Next]);
        let skipping = positions(Replay::Contiguous, [0, 1, 2, 1, 3]);
        assert_eq!(skipping[4], Gap { expected: 2 });
    }

    #[test]
    fn a_replay_in_any_order_may_skip_only_what_was_delivered() {
        let replayed = positions(Replay::AnyOrder, [0, 1, 2, 0, 2, 3]);
        let earlier = Earlier { expected: 3 };
        assert_eq!(replayed[3..], [earlier, earlier, Next]);
        let skipping = positions(Replay::AnyOrder, [0, 1, 2, 0, 4]);
        assert_eq!(skipping[4], Gap { expected: 3 });
    }
}
