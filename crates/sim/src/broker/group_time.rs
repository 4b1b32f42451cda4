//! Drives the engine's [`GroupClock`], as the server's lock and commit listener do.

use anabranch_core::ids::{Lsn, Now};
use anabranch_engine::GroupClock;

use super::Process;
use crate::run::Ctx;

/// The clock, and the last durable entry that it knows of.
#[derive(Debug, Default)]
pub(super) struct GroupTime {
    pub(super) clock: GroupClock,
    durable: Lsn,
    /// When group time last stood still, monotonic milliseconds.
    pub(super) stood_at_ms: u64,
}

impl GroupTime {
    pub(super) fn committed(&mut self, durable: Lsn, now_ms: u64) {
        if self.clock.real(0, now_ms).is_none() {
            self.stood_at_ms = now_ms;
        }
        if std::mem::replace(&mut self.durable, durable) < durable {
            self.clock.committed(durable, now_ms);
        }
    }
}

impl Process {
    /// Returns the coordinator's time.
    pub(super) fn group_now(&self, ctx: &Ctx<'_>) -> Now {
        self.time.clock.now(ctx.world.now())
    }

    /// Converts a deadline from group time to real time. Returns `None` while group time has stopped.
    pub(super) fn real_ms(&self, ctx: &Ctx<'_>, deadline_ms: u64) -> Option<u64> {
        self.time.clock.real(deadline_ms, ctx.world.now().mono_ms)
    }

    /// Reports new and newly durable entries to the clock.
    pub(super) fn update_group_time(&mut self, ctx: &Ctx<'_>) {
        let (now_ms, durable) = (ctx.world.now().mono_ms, self.committed());
        self.time.clock.queued(self.node().state_lsn(), now_ms);
        self.time.committed(durable, now_ms);
    }
}
