//! The boundary of a deferral, and what it means for a record. The oracles compute that here, and not with the broker's code.

use std::ops::Range;

use anabranch_core::cursor::Cursor;
use anabranch_wire::slot::Slot;

/// Where a partition's backlog ends, and which slots the later records have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Boundary {
    /// The offset of the first new record.
    pub offset: i64,
    /// Ascending.
    freed: Vec<Slot>,
}

/// The records of its slot that a record is ordered with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// All: it was not delivered under a boundary.
    Both,
    /// Those before the boundary.
    Backlog,
    /// Those from the boundary on, which is at this offset.
    New(i64),
}

impl Boundary {
    /// Returns the boundary that a cursor has stored.
    pub fn of(cursor: &Cursor) -> Option<Self> {
        let Cursor::Divided(split) = cursor else {
            return None;
        };
        split.deferral().map(|deferral| Self {
            offset: deferral.boundary(),
            freed: deferral.freed().iter().collect(),
        })
    }

    /// Returns whether new records have the same slots under both boundaries.
    pub(super) fn has_slots_of(&self, other: &Self) -> bool {
        self.freed == other.freed
    }

    /// Returns the slot of the record at `offset`, given the slot that it has without a boundary.
    pub fn slot(boundary: Option<&Self>, ordinary: Slot, offset: i64) -> Slot {
        match boundary {
            Some(boundary) if offset >= boundary.offset => {
                boundary.freed[usize::from(ordinary.get()) % boundary.freed.len()]
            }
            Some(boundary) if boundary.freed.binary_search(&ordinary).is_ok() => {
                Slot::new(ordinary.get() - 1).expect("a freed slot is odd")
            }
            _ => ordinary,
        }
    }
}

impl Side {
    /// Returns the side of the record at `offset`.
    pub fn of(boundary: Option<&Boundary>, offset: i64) -> Self {
        match boundary {
            None => Self::Both,
            Some(boundary) if offset < boundary.offset => Self::Backlog,
            Some(boundary) => Self::New(boundary.offset),
        }
    }

    /// Returns its entries in a pair, of which the first is about the backlog and the second about new records.
    pub(super) fn entries(self) -> Range<usize> {
        match self {
            Self::Both => 0..2,
            Self::Backlog => 0..1,
            Self::New(_) => 1..2,
        }
    }

    /// Returns whether a boundary lies between records of the two sides.
    pub(super) fn is_across(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::Backlog, Self::New(_)) | (Self::New(_), Self::Backlog)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_records_have_the_freed_slots_and_the_backlog_leaves_them() {
        let slot = |number| Slot::new(number).unwrap();
        let boundary = Boundary {
            offset: 10,
            freed: (0..256).map(|nth| slot(16 * nth + 1)).collect(),
        };
        for (ordinary, offset, expected) in [(17, 9, 16), (18, 9, 18), (17, 10, 273), (258, 11, 33)] {
            assert_eq!(
                Boundary::slot(Some(&boundary), slot(ordinary), offset),
                slot(expected)
            );
            assert_eq!(Boundary::slot(None, slot(ordinary), offset), slot(ordinary));
        }
    }
}
