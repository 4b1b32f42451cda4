//! A seek to a time: the application looks the offset up, and goes there.

use super::{Call, Member, Phase};
use crate::message::{Answer, Edge, Request, Tp};
use crate::net::Line;
use crate::oracle::slice_of;
use crate::run::Ctx;

/// How many of a hundred seeks are made in an unsplit partition. Each holds the next split off for a while.
const UNSPLIT_PERCENT: u64 = 20;

impl Member {
    /// Asks for the offset of some time since the start of the run.
    pub(super) fn look_time_up(&mut self, ctx: &mut Ctx<'_>, tp: Tp) {
        let Some(part) = self.owned.get(&tp) else { return };
        if slice_of(part.done).is_none() && !ctx.world.rng.percent(UNSPLIT_PERCENT) {
            return;
        }
        let serial = part.serial;
        let edge = Edge::Time(ctx.world.rng.between(0, ctx.world.elapsed_ms()));
        let request = Request::ListOffsets { tp, edge };
        self.call(ctx, Line::Data, request, Call::Time { tp, serial });
    }

    /// Seeks to the offset of the time, if there is one and the member still reads the partition.
    pub(super) fn found_time(&mut self, ctx: &mut Ctx<'_>, tp: Tp, serial: u64, answer: Option<&Answer>) {
        let Some(&Answer::Offset { offset: to @ 0.. }) = answer else {
            return;
        };
        let part = self.owned.get(&tp);
        let Some(part) = part.filter(|part| part.serial == serial && part.position.is_some()) else {
            return;
        };
        if self.phase != Phase::In || self.giving_up || self.settled {
            return;
        }
        ctx.oracle.sought_time(&self.worker(), tp, part.done, to);
        self.go_to(ctx, tp, Some(to));
    }
}
