//! The server's cleaner task: one step of a pass for each event, so that anything may happen between two.

use anabranch_engine::compaction::{Cleaner, Pass, PassError, PassLimits, Progress, Work};
use anabranch_store::CleanError;
use bytes::Bytes;

use super::Process;
use crate::message::Tp;
use crate::oracle::{Violation, compaction};
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

/// The cleaner of a process, and its pass.
#[derive(Debug)]
pub(super) struct Cleaning {
    cleaner: Cleaner,
    pass: Option<Pass>,
}

/// Checks all that a compacted partition holds between its bounds.
pub(super) fn audit(ctx: &mut Ctx<'_>, tp: Tp, bounds: (i64, i64), batches: &[Bytes]) {
    match ctx.oracle.replay.tables.audit(tp, bounds, batches) {
        Ok(true) => ctx.saw(Sight::TombstoneExpired),
        other => ctx.oracle.judge(other.map(drop)),
    }
}

impl Process {
    pub(super) fn start_cleaning(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        let outcome = self.engine.start_compaction(ctx.world.now());
        self.pass_on(outcome);
        self.cleaning = Some(Cleaning {
            cleaner: Cleaner::new(ctx.world.rng.id()),
            pass: None,
        });
        ctx.world.after_ms(100, Event::Broker(life, Chore::Clean));
    }

    /// Does the next step of the pass, or begins one.
    pub(super) fn clean(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        let Some(mut cleaning) = self.cleaning.take() else {
            return;
        };
        let next = match cleaning.pass.take() {
            Some(pass) => self.step_pass(ctx, pass),
            None => self.begin_pass(ctx, &mut cleaning.cleaner),
        };
        match next {
            Ok(pass) => cleaning.pass = pass,
            Err(error) => {
                ctx.world.trace(format_args!("clean: {error}"));
                let is_disk = matches!(error, PassError::Write(CleanError::Io(_) | CleanError::LowSpace));
                if !is_disk && !error.is_harmless() && self.disk.ended().is_none() {
                    ctx.oracle
                        .judge(Err(Violation::new(compaction::SENTENCE, error.to_string())));
                }
            }
        }
        let pause_ms = ctx
            .world
            .rng
            .between(0, if cleaning.pass.is_some() { 20 } else { 800 });
        ctx.world.after_ms(pause_ms, Event::Broker(life, Chore::Clean));
        self.cleaning = Some(cleaning);
    }

    fn begin_pass(&mut self, ctx: &mut Ctx<'_>, cleaner: &mut Cleaner) -> Result<Option<Pass>, PassError> {
        let now = ctx.world.now();
        let candidates = self.engine.compaction_candidates(now);
        let due = cleaner.due_logs(self.store(), now.mono_ms, &candidates);
        let Some(candidate) = due
            .first()
            .and_then(|log| self.engine.compaction_candidate(now, *log))
        else {
            return Ok(None);
        };
        let limits = PassLimits {
            map_bytes_max: 200 << ctx.world.rng.below(5),
            step_bytes: 256 << ctx.world.rng.below(5),
            file_bytes_min: 1,
        };
        cleaner.begin(self.store(), now.mono_ms, candidate, limits)
    }

    fn step_pass(&mut self, ctx: &mut Ctx<'_>, mut pass: Pass) -> Result<Option<Pass>, PassError> {
        match pass.step(self.store(), &mut Work::default())? {
            Progress::More => return Ok(Some(pass)),
            Progress::NotWorthIt => {}
            Progress::Done(finished) => {
                ctx.world.trace(format_args!("clean: {finished:?}"));
                ctx.saw(if finished.is_map_full {
                    Sight::KeyMapFull
                } else {
                    Sight::Compacted
                });
                self.scans.forget(finished.log);
                let outcome = self.engine.cleaned(ctx.world.now(), finished);
                self.pass_on(outcome);
            }
        }
        Ok(None)
    }
}
