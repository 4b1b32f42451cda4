//! ListOffsets, as far as it concerns groups.

use anabranch_core::group::{Caller, OffsetLookup};
use anabranch_core::ids::{Now, Offset, TopicId};

use crate::Engine;
use crate::journal::Appender;

impl<J: Appender> Engine<J> {
    /// Notes a lookup of the end of a partition, which is the log offset `end`. Returns the offset to respond with.
    pub fn list_end(&mut self, now: Now, caller: &Caller, key: (TopicId, i32), end: Offset) -> Offset {
        let (groups, topics) = self.node.groups_mut();
        groups.list_end(now, &topics, caller, key, end)
    }

    /// Notes what a ListOffsets has asked for.
    pub fn offset_listed(&mut self, caller: &Caller, key: (TopicId, i32), listed: OffsetLookup) {
        self.node.groups_mut().0.offset_listed(caller, key, listed);
    }

    /// Notes the offset that is returned for a time.
    pub fn time_found(&mut self, caller: &Caller, key: (TopicId, i32), offset: i64) {
        self.node.groups_mut().0.time_found(caller, key, offset);
    }
}
