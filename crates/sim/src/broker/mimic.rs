//! A script that repeats a member's Fetch of a slice, with the same client id, address and library.

use std::sync::Arc;

use anabranch_core::cursor::{Cursor, SliceOffset};
use anabranch_core::group::{Caller, Connection};
use anabranch_engine::fetch::{Fetch, Place};

use super::Process;
use super::fetch::{Fetching, understood};
use crate::message::{Tp, Want};
use crate::run::Ctx;

/// It repeats the requests at every so many offsets.
const EVERY: i64 = 4;

impl Process {
    /// Sends such a copy on a connection of its own, just after the broker has served the member. The oracles of scripts
    /// judge it like any other.
    pub(super) fn mimic(&mut self, ctx: &mut Ctx<'_>, fetch: &Fetch, member: &Caller, served: usize) {
        let topic = &fetch.topics[served];
        let (Place::Id(id), [want]) = (&topic.place, topic.partitions.as_slice()) else {
            return;
        };
        let want = Want {
            tp: (*id, want.partition),
            offset: want.offset,
        };
        let is_open = || {
            self.connections
                .values()
                .any(|open| open.connection == member.connection)
        };
        if want.offset % EVERY != 0 || !self.may_be_logged(want.tp, want.offset) || !is_open() {
            return;
        }
        self.last_connection += 1;
        let connection = Connection(self.last_connection);
        let caller = Arc::new(Caller {
            connection,
            ..member.clone()
        });
        let mut copy = Fetching::new(understood(&[want], 1), caller, ctx.world.now().mono_ms, 0);
        copy.is_script = true;
        self.watch_look(ctx, &mut copy);
        self.engine.connection_closed(connection);
    }

    /// Returns whether an offset is in a slice of which its member has got records.
    fn may_be_logged(&self, tp: Tp, offset: i64) -> bool {
        let groups = self.node().groups();
        let slice = SliceOffset::from_wire(offset).and_then(SliceOffset::slice);
        slice.is_some_and(|id| {
            match groups
                .group_of_slice(tp, id)
                .and_then(|group| groups.cursor_of(group, tp))
            {
                Some(Cursor::Divided(split)) => {
                    split.chain_with(id).is_some_and(|(_, chain)| chain.was_read())
                }
                _ => false,
            }
        })
    }
}
