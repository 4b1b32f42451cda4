//! The planner of elastic groups, as the server's planning task runs it: first what was handed out before the start is
//! read again, then the planner is asked, counts what it asks for, and is asked again; each step at a moment that chance
//! chooses, so that anything may happen in between.

use std::collections::VecDeque;

use anabranch_engine::counting::{CountTask, Counting, Thought};
use anabranch_engine::recalling::{RecallTask, RecalledRange};
use anabranch_engine::slices::{FromDisk, Source, SourceError};

use super::Process;
use crate::oracle::Violation;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

/// The planner is not asked again sooner than this, unless something happens, milliseconds.
const PAUSE_MS: u64 = 50;
/// How long reading again, or counting, may take, milliseconds.
const READING_MS_MAX: u64 = 60;

/// Where the planning task is.
#[derive(Debug, Default)]
pub(super) struct Planning {
    /// Something has happened that the planner is to think about.
    pub(super) is_wanted: bool,
    /// Groups have come from another shard, and nothing of theirs has been read again.
    pub(super) has_arrivals: bool,
    stage: Stage,
    pub(super) counting: Counting,
    /// When it is to think next, monotonic milliseconds, if that is scheduled.
    next_ms: Option<u64>,
    /// When a recall that has failed is repeated, monotonic milliseconds.
    recall_ms: Option<u64>,
    /// From when the accounts of the groups are checked again, in milliseconds since the start of the run.
    pub(super) next_account_ms: u64,
}

#[derive(Debug, Default)]
enum Stage {
    /// The process has just begun.
    #[default]
    Begun,
    /// What was handed out before is read again, and taken in.
    Recalling {
        left: VecDeque<RecallTask>,
        read: Option<(RecallTask, RecalledRange)>,
    },
    /// Waits for its time.
    Waiting,
    /// Counts for the planner.
    Counting { tasks: Vec<CountTask>, thought: Thought },
}

impl Process {
    /// The planning task goes one step on.
    pub(super) fn plan(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        let is_due = |at_ms: &mut u64| *at_ms <= ctx.world.now().mono_ms;
        if matches!(self.planning.stage, Stage::Waiting)
            && (self.planning.recall_ms.take_if(is_due).is_some() || self.planning.has_arrivals)
        {
            self.planning.stage = Stage::Begun;
        }
        match std::mem::take(&mut self.planning.stage) {
            Stage::Begun => {
                self.planning.has_arrivals = false;
                let left: VecDeque<RecallTask> = self.engine.recalls().into();
                if !left.is_empty() {
                    ctx.saw(Sight::RecalledAfterRestart);
                }
                self.planning.stage = Stage::Recalling { left, read: None };
                self.soon(ctx, life, READING_MS_MAX);
            }
            Stage::Recalling { left, read } => self.recall(ctx, life, left, read),
            Stage::Waiting => self.think(ctx, life),
            Stage::Counting { tasks, mut thought } => {
                let mut counting = std::mem::take(&mut self.planning.counting);
                let counted = self.read_waiting(|source| counting.count_from(source, &self.scans, &tasks));
                self.planning.counting = counting;
                match counted {
                    Ok(more) => {
                        thought.learn(more);
                        self.ask(ctx, life, thought);
                    }
                    Err((log, error)) => {
                        self.unreadable(
                            ctx,
                            &error,
                            &format!("records of log {log} cannot be counted: {error}"),
                        );
                        self.wait(ctx, life);
                    }
                }
            }
        }
    }

    fn recall(
        &mut self,
        ctx: &mut Ctx<'_>,
        life: u64,
        mut left: VecDeque<RecallTask>,
        read: Option<(RecallTask, RecalledRange)>,
    ) {
        if let Some((task, records)) = read {
            let outcome = self.engine.recalled(self.group_now(ctx), &task, &records);
            self.pass_on(outcome);
        }
        let Some(task) = left.pop_front() else {
            return self.think(ctx, life);
        };
        let read = match self.read_waiting(|source| task.read_from(source, &self.scans)) {
            Ok(records) => Some((task, records)),
            Err(error) => {
                self.unreadable(
                    ctx,
                    &error,
                    &format!("log {} cannot be read again: {error}", task.log()),
                );
                self.planning.recall_ms = Some(ctx.world.now().mono_ms + 1_000);
                None
            }
        };
        self.planning.stage = Stage::Recalling { left, read };
        self.soon(ctx, life, READING_MS_MAX);
    }

    fn think(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        self.planning.is_wanted = false;
        self.ask(ctx, life, Thought::default());
    }

    fn ask(&mut self, ctx: &mut Ctx<'_>, life: u64, thought: Thought) {
        self.update_group_time(ctx);
        let before = self.before_round(ctx);
        let now = self.group_now(ctx);
        let (wanted, outcome) = super::portions::plan(&mut self.engine, now, thought.counted());
        self.pass_on(outcome);
        self.after_round(ctx, before);
        let Some(tasks) = thought.to_count(wanted) else {
            return self.wait(ctx, life);
        };
        self.planning.stage = Stage::Counting { tasks, thought };
        self.soon(ctx, life, READING_MS_MAX);
    }

    fn wait(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        self.planning.stage = Stage::Waiting;
        self.planning.next_ms = None;
        if let Some(next_ms) = self.engine.next_plan() {
            let at_ms = self
                .real_ms(ctx, next_ms)
                .unwrap_or(0)
                .max(ctx.world.now().mono_ms + PAUSE_MS);
            self.planning.next_ms = Some(at_ms);
            ctx.world.at_mono_ms(at_ms, Event::Broker(life, Chore::Plan));
        }
    }

    fn soon(&mut self, ctx: &mut Ctx<'_>, life: u64, ms_max: u64) {
        let at_ms = ctx.world.now().mono_ms + ctx.world.rng.between(0, ms_max);
        self.planning.next_ms = Some(at_ms);
        ctx.world.at_mono_ms(at_ms, Event::Broker(life, Chore::Plan));
    }

    /// If something has happened that the planner is to think about, it does so at once, unless it is at work.
    pub(super) fn think_later(&mut self, ctx: &mut Ctx<'_>, life: u64) {
        let now_ms = ctx.world.now().mono_ms;
        let is_near = self.planning.next_ms.is_some_and(|at_ms| at_ms <= now_ms + 1);
        let is_wanted = self.planning.is_wanted || self.planning.has_arrivals;
        if is_wanted && matches!(self.planning.stage, Stage::Waiting) && !is_near {
            self.soon(ctx, life, 1);
        }
    }

    /// Whether the task waits for another moment than this one: a wake that was overtaken by a nearer one.
    pub(super) fn is_planned_later(&self, ctx: &Ctx<'_>) -> bool {
        let has_begun = !matches!(self.planning.stage, Stage::Begun);
        has_begun
            && self
                .planning
                .next_ms
                .is_none_or(|at_ms| at_ms > ctx.world.now().mono_ms)
    }

    /// Reads as a thread does that may wait for the disk or for Kafka.
    pub(super) fn read_waiting<T>(&self, read: impl FnOnce(&dyn Source) -> T) -> T {
        match &self.owner {
            Some(owner) => read(&owner.waiting(self.node())),
            None => read(&FromDisk(self.store())),
        }
    }

    fn unreadable(&self, ctx: &mut Ctx<'_>, error: &SourceError, detail: &str) {
        // Only a process that has just ended may fail to read, and a node that does not get the records from Kafka.
        if self.owner.is_some() && matches!(error, SourceError::Read(_)) {
            ctx.saw(Sight::ReadFromKafkaFailed);
            ctx.world.trace(format_args!("{detail}"));
        } else if self.disk.ended().is_none() {
            let violation = Violation::new("what is visible can be read", detail.to_owned());
            ctx.oracle.judge(Err(violation));
        }
    }
}
