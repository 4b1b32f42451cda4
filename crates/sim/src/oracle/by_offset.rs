//! Something for each offset of a partition. Oracles ask about every record that anybody reads, and the offsets of a run are
//! few and begin at 0: so it is a table, not a tree.

/// No run writes so many records.
const OFFSETS_MAX: usize = 1 << 22;

/// A value for some offsets.
#[derive(Debug)]
pub(super) struct ByOffset<T>(Vec<Option<T>>);

impl<T> Default for ByOffset<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Copy> ByOffset<T> {
    pub(super) fn get(&self, offset: i64) -> Option<T> {
        *self.0.get(usize::try_from(offset).ok()?)?
    }

    /// The place of an offset's value.
    ///
    /// # Panics
    /// If no record of a run can be there. That ends the run as a violation: the broker has made the offset up.
    pub(super) fn place(&mut self, offset: i64) -> &mut Option<T> {
        let at = usize::try_from(offset).unwrap_or(usize::MAX);
        assert!(at < OFFSETS_MAX, "no record can be at offset {offset}");
        if at >= self.0.len() {
            self.0.resize(at + 1, None);
        }
        &mut self.0[at]
    }

    /// The values from `from` on, below `upto`, in order.
    pub(super) fn range(&self, from: i64, upto: i64) -> impl Iterator<Item = (i64, T)> + '_ {
        let offsets = from.max(0)..upto.min(self.0.len() as i64);
        offsets.filter_map(|offset| Some((offset, self.get(offset)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_and_offsets_beyond_both_ends_have_no_value() {
        let mut table = ByOffset::default();
        *table.place(5) = Some('b');
        *table.place(2) = Some('a');
        let all: Vec<_> = table.range(i64::MIN, i64::MAX).collect();
        assert_eq!(all, [(2, 'a'), (5, 'b')]);
        assert_eq!(table.range(3, 5).chain(table.range(6, 2)).count(), 0);
        assert_eq!([-1, 3, 6].map(|offset| table.get(offset)), [None; 3]);
    }

    #[test]
    #[should_panic(expected = "no record can be at offset -1")]
    fn an_offset_that_was_made_up_ends_the_run() {
        ByOffset::<u8>::default().place(-1);
    }
}
