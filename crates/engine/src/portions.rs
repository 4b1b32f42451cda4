//! Responses that the search for a failing record limits.

use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::Caller;
use anabranch_core::group::elastic::SearchLimit;
use anabranch_core::ids::TopicId;

use crate::Engine;
use crate::fetch::{Look, Reads, Seen};
use crate::journal::Appender;
use crate::slice_fetch::Part;

/// Applies a limit to a look at a partition.
pub(crate) fn limit(seen: &mut Seen, key: (TopicId, i32), limit: SearchLimit) {
    match (limit, &mut seen.part) {
        (SearchLimit::Records(count), Part::Whole | Part::Slice(_)) => {
            let count = usize::try_from(count).unwrap_or(usize::MAX);
            seen.records_max = Some(count.min(seen.records_max.unwrap_or(count)));
            if seen.part == Part::Whole {
                seen.part = Part::First(key);
            }
        }
        (SearchLimit::Below(end), Part::Slice(slice)) => {
            let until = &mut Arc::make_mut(slice).until;
            *until = Some(end.min(until.unwrap_or(end)));
        }
        _ => {}
    }
}

impl<J: Appender> Engine<J> {
    /// Reports the records of a limited response that is about to leave.
    pub(crate) fn note_portions(&mut self, caller: &Caller, look: &Look, reads: &Reads) {
        for pair in look.iter().zip(reads) {
            let (Ok(seen), Ok(read)) = pair else { continue };
            let (key, slice) = match &seen.part {
                Part::First(key) => (*key, None),
                Part::Slice(slice) if seen.records_max.is_some() => (slice.key, Some(slice.plan.slice)),
                _ => continue,
            };
            if let Some(read) = &read.of_slice
                && let Some(at) = read
                    .records
                    .first()
                    .and_then(|first| SliceOffset::new(slice, first.offset))
            {
                let (groups, topics) = self.node.groups_mut();
                groups.search_delivered(&topics, caller, key, at, &read.records);
            }
        }
    }
}
