//! Counts lost, duplicated and unknown records.

/// What one delivery was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The first delivery of a written record.
    First,
    /// A further delivery of a written record.
    Duplicate,
    /// A delivery of a record that was never written.
    Unknown,
}

/// Tracks which of the written records were delivered. Records have the ids `0..written`.
#[derive(Clone, Debug)]
pub struct Tally {
    written: u64,
    /// One bit per record.
    seen: Vec<u64>,
    delivered: u64,
    duplicated: u64,
    unknown: u64,
}

impl Tally {
    /// Creates a tally of `written` records, none of them delivered.
    pub fn new(written: u64) -> Tally {
        Tally {
            written,
            seen: vec![0; written.div_ceil(64) as usize],
            delivered: 0,
            duplicated: 0,
            unknown: 0,
        }
    }

    /// Counts one delivery of the record `id`.
    pub fn deliver(&mut self, id: u64) -> Arrival {
        if id >= self.written {
            self.unknown += 1;
            Arrival::Unknown
        } else if self.is_seen(id) {
            self.duplicated += 1;
            Arrival::Duplicate
        } else {
            self.seen[(id / 64) as usize] |= 1 << (id % 64);
            self.delivered += 1;
            Arrival::First
        }
    }

    /// Returns the number of written records that were delivered at least once.
    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    /// Returns the number of written records that were never delivered.
    pub fn lost(&self) -> u64 {
        self.written - self.delivered
    }

    /// Returns the ids of the records that were never delivered, in ascending order.
    pub fn lost_ids(&self) -> impl Iterator<Item = u64> {
        (0..self.written).filter(|id| !self.is_seen(*id))
    }

    /// Returns the number of deliveries after the first of each written record.
    pub fn duplicated(&self) -> u64 {
        self.duplicated
    }

    /// Returns the number of deliveries of records that were never written.
    pub fn unknown(&self) -> u64 {
        self.unknown
    }

    fn is_seen(&self, id: u64) -> bool {
        self.seen[(id / 64) as usize] & (1 << (id % 64)) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns delivered, lost, duplicated and unknown.
    fn counts(tally: &Tally) -> [u64; 4] {
        [
            tally.delivered(),
            tally.lost(),
            tally.duplicated(),
            tally.unknown(),
        ]
    }

    #[test]
    fn each_record_once_in_any_order_is_complete() {
        let mut tally = Tally::new(130);
        assert!((0..130).rev().all(|id| tally.deliver(id) == Arrival::First));
        assert_eq!(counts(&tally), [130, 0, 0, 0]);
        assert_eq!(tally.lost_ids().next(), None);
    }

    #[test]
    fn any_single_lost_record_is_named() {
        for lost in 0..130 {
            let mut tally = Tally::new(130);
            for id in (0..130).filter(|id| *id != lost) {
                tally.deliver(id);
            }
            assert_eq!(counts(&tally), [129, 1, 0, 0]);
            assert_eq!(tally.lost_ids().collect::<Vec<_>>(), [lost]);
        }
    }

    #[test]
    fn duplicates_do_not_make_up_for_a_loss() {
        let mut tally = Tally::new(3);
        let arrivals = [1, 1, 1].map(|id| tally.deliver(id));
        assert_eq!(arrivals, [Arrival::First, Arrival::Duplicate, Arrival::Duplicate]);
        assert_eq!(counts(&tally), [1, 2, 2, 0]);
    }

    #[test]
    fn a_record_that_was_never_written_is_unknown_every_time() {
        for written in [0, 3, 64] {
            let mut tally = Tally::new(written);
            let arrivals = [written, written, u64::MAX].map(|id| tally.deliver(id));
            assert_eq!(arrivals, [Arrival::Unknown; 3]);
            assert_eq!(counts(&tally), [0, written, 0, 3]);
        }
    }
}
