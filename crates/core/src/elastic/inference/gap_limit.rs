//! The limit on a response while a group has yet to show that its commits cross gaps.

use crate::ids::Offset;

/// How many gaps in its offsets a Fetch response may span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GapLimit {
    /// The offset of the last record that was delivered of the slice, if there is one.
    pub last: Option<Offset>,
    /// The response ends with the first record after so many gaps. 0: the member gets nothing for now.
    pub gaps: usize,
}

impl GapLimit {
    /// Returns how many of the records at these offsets may be delivered.
    pub fn allows(self, offsets: impl IntoIterator<Item = Offset>) -> usize {
        let mut last = self.last;
        let mut gaps = 0;
        let is_allowed = |offset: &Offset| {
            let has_room = gaps < self.gaps;
            gaps += usize::from(last.replace(*offset).is_some_and(|last| last + 1 != *offset));
            has_room
        };
        offsets.into_iter().take_while(is_allowed).count()
    }
}
