//! Routes the events of a run to a member: timers, responses and faults.

use anabranch_wire::ErrorCode::{CoordinatorNotAvailable, NotCoordinator};

use super::{
    BEAT, COME_BACK, COMMIT, Call, DISCONNECT, HEARTBEAT_MS, JOIN, Member, OVERRUN, POLL, Phase, RESOLVE,
    TAKE, TRANSACT, Then, WHIM, WORK,
};
use crate::client::{Client, Hardship, Seat};
use crate::message::Answer;
use crate::net::{CallId, Line};
use crate::run::Ctx;
use crate::sights::Sight;

impl Client for Member {
    fn start(&mut self, ctx: &mut Ctx<'_>) {
        self.begin(ctx, 1);
    }

    fn wake(&mut self, ctx: &mut Ctx<'_>, what: u32) {
        match what {
            JOIN if self.phase == Phase::Out => self.join(ctx),
            BEAT => {
                self.seat.wake_in(ctx, HEARTBEAT_MS, BEAT);
                self.revoke_after_batch(ctx);
                if self.phase == Phase::In && !self.is_deaf(ctx) {
                    self.beat(ctx);
                }
            }
            WHIM => {
                self.seat.wake_in(ctx, self.habits.whim_ms, WHIM);
                self.indulge(ctx);
            }
            COMMIT => {
                self.seat.wake_in(ctx, self.habits.commit_ms, COMMIT);
                self.commit_on_time(ctx);
            }
            POLL => self.poll(ctx),
            WORK => self.worked(ctx),
            OVERRUN => self.overrun(ctx),
            TAKE => self.take_up(ctx),
            RESOLVE => self.resolve(ctx),
            TRANSACT => self.send_transactional(ctx),
            DISCONNECT => self.seat.disconnect(ctx),
            COME_BACK => self.die(ctx),
            _ => {}
        }
    }

    fn answer(&mut self, ctx: &mut Ctx<'_>, _line: Line, call: CallId, answer: Option<Answer>) {
        let Some(call) = self.calls.remove(&call) else {
            return;
        };
        match call {
            Call::Join { step } => self.joined(ctx, step, answer),
            Call::Txn => self.transacted(ctx, answer.as_ref()),
            Call::Sync => self.synced(ctx, answer),
            Call::Beat { step, owned } if self.is_modern() => self.beaten_modern(ctx, step, owned, answer),
            Call::Beat { step, .. } => self.beaten_classic(ctx, step, answer.as_ref()),
            // Perhaps it never was away, and what it had done since counts.
            Call::Leave
                if matches!(
                    answer,
                    None | Some(Answer::Refused(NotCoordinator | CoordinatorNotAvailable))
                ) =>
            {
                self.remembered.clear();
            }
            Call::Leave | Call::Again => {}
            Call::Commit { offsets, step, then } => self.committed(ctx, &offsets, step, then, answer),
            Call::Offsets { step, parts } => self.resolved(ctx, step, &parts, answer),
            Call::Edge { tp, serial, why } => self.found_edge(ctx, (tp, serial), why, answer.as_ref()),
            Call::Time { tp, serial } => self.found_time(ctx, tp, serial, answer.as_ref()),
            Call::End { tp } => self.found_end(tp, answer.as_ref()),
            Call::Fetch { serials } => self.fetched(ctx, &serials, answer),
        }
    }

    fn settle(&mut self, ctx: &mut Ctx<'_>) {
        self.settled = true;
        if self.phase == Phase::Gone {
            self.die(ctx);
        }
    }

    fn die(&mut self, ctx: &mut Ctx<'_>) {
        self.seat.reborn(ctx);
        ctx.oracle.died(self.seat.index);
        ctx.oracle.work.dropped(self.seat.index);
        if self.habits.instance.is_some() {
            ctx.saw(Sight::StaticReplaced);
            ctx.oracle.removals.leaves(&self.member_id);
        }
        *self = Self {
            seat: self.seat.clone(),
            settled: self.settled,
            ..Self::new(self.seat.index, self.habits.clone())
        };
        // Some come back at once, some after everybody has noticed.
        let pause_ms = if ctx.world.rng.percent(50) {
            200
        } else {
            ctx.world.rng.between(3_000, 12_000)
        };
        self.begin(ctx, pause_ms);
    }

    fn leave(&mut self, ctx: &mut Ctx<'_>) {
        if self.phase == Phase::In && !self.giving_up {
            self.giving_up = true;
            self.commit(ctx, None, Then::Leave);
        }
    }

    fn is_strange(&self) -> bool {
        self.habits.is_strange()
    }

    fn slow_down(&mut self, work_us: u64) {
        self.habits.work_us = self.habits.work_us.max(work_us);
        // A larger batch would outlast the rebalance timeout.
        self.habits.batch_max = self.habits.batch_max.min(20);
    }

    fn outlast(&mut self, rebalance_ms: i32) {
        self.lengthen_batches(rebalance_ms);
    }

    fn burden(&mut self, hardship: Hardship) {
        let habits = &mut self.habits;
        if !matches!(habits.application, super::Application::Ordinary) || habits.slow_until_ms > 0 {
            return;
        }
        match hardship {
            // It would not catch up afterwards with one record in a batch.
            Hardship::LongCalls(_) if habits.library.one_line && habits.manual => {}
            Hardship::LongCalls(work_us) => {
                habits.work_us = work_us;
                habits.batch_max = 1;
            }
            Hardship::Outages => habits.whims.push(super::Whim::Outage),
            Hardship::Uncommitted => habits.application = super::Application::DefersCommits,
            Hardship::FailingKey(failing) => habits.failing_key = Some(failing),
        }
    }

    fn seat(&self) -> &Seat {
        &self.seat
    }

    fn is_retrying(&self) -> bool {
        self.retry_us().is_some()
    }

    fn habits(&self) -> Option<&super::Habits> {
        Some(&self.habits)
    }

    fn group(&self) -> Option<&str> {
        Some(&self.habits.group)
    }
}
