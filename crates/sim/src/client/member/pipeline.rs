//! An application that writes one output for each record, and commits its offsets in the same transaction.

use std::collections::BTreeSet;

use super::cast::Scene;
use super::library::KNOWN;
use super::{Ahead, Application, Call, Habits, Member, TRANSACT, Then, Whim, Work};
use crate::client::transactor::{Outcome, PARTITIONS, Progress, Settings, Transactor};
use crate::message::{Answer, Tp};
use crate::net::Line;
use crate::oracle::transactions::Output;
use crate::oracle::{log_offset, slice_of};
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;

/// How many transactions of a hundred the application aborts by itself, until faults have healed.
const ABORT_PERCENT: u64 = 8;

/// Before one in so many steps of a transaction the process freezes, often for longer than its session. Every third member
/// runs on a starved machine, and has the second.
const FREEZE_ONE_IN: [u64; 2] = [150, 20];

/// The first so many of [`KNOWN`] send their group metadata with the offsets: Java, librdkafka and franz-go.
const LIBRARIES: usize = 6;

/// The state of such an application.
#[derive(Debug)]
pub(super) struct Pipeline {
    transactor: Transactor,
    /// After an abort it asks for its committed offsets, as the Java client's example does. Otherwise it remembers them.
    asks: bool,
    /// The outputs of the next transaction.
    outputs: Vec<(Tp, Output)>,
    /// The offsets of the running transaction, and the step at which it began.
    running: Option<(Vec<(Tp, i64)>, u64)>,
    /// What waits for its end.
    thens: Vec<Then>,
    /// Until when its process is frozen, unless faults heal before, in milliseconds since the start of the run.
    frozen_until_ms: u64,
    freezes_one_in: u64,
}

impl Pipeline {
    /// Returns the pipeline of a member, if its application is one.
    pub(super) fn of(index: usize, habits: &Habits) -> Option<Self> {
        let Application::Transacts { settings, asks } = habits.application else {
            return None;
        };
        Some(Self {
            transactor: Transactor::new(index, settings),
            asks,
            outputs: Vec::new(),
            running: None,
            thens: Vec::new(),
            frozen_until_ms: 0,
            freezes_one_in: FREEZE_ONE_IN[usize::from(index.is_multiple_of(3))],
        })
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Drops the outputs of partitions that are revoked or lost.
    pub(super) fn give_up(&mut self, parts: &BTreeSet<Tp>) {
        self.outputs.retain(|(tp, _)| !parts.contains(tp));
    }

    /// Notes that the member was removed. Its transaction goes on, as a zombie's does.
    pub(super) fn expelled(&mut self) {
        self.thens.clear();
    }
}

/// Makes all members such applications. The first has the number `first`.
pub(super) fn draw(rng: &mut Rng, scene: Scene<'_>, members: &mut [Habits], first: usize) {
    for (at, habits) in members.iter_mut().enumerate() {
        if !KNOWN[..LIBRARIES].contains(habits.library) {
            let (library, work_us) = (&KNOWN[rng.index(LIBRARIES)], habits.work_us);
            *habits = Habits::draw(rng, (scene.group, scene.topics), library, first + at);
            habits.work_us = work_us;
        }
        habits.application = Application::Transacts {
            settings: Settings::draw(rng),
            asks: rng.percent(50),
        };
        (habits.ahead, habits.manual) = (Ahead::Never, true);
        habits.batch_max = habits.batch_max.max(4);
        habits
            .whims
            .retain(|whim| matches!(whim, Whim::Deaf | Whim::Rest | Whim::Double));
    }
}

impl Member {
    /// Makes the output of a record that is processed.
    pub(super) fn transform(&mut self, ctx: &Ctx<'_>, work: &Work) {
        let is_owned = self.part_of(work).is_some();
        let Some(pipeline) = self.pipeline.as_mut().filter(|_| is_owned) else {
            return;
        };
        let offset = log_offset(work.offset);
        let records = ctx.oracle.replay.truth().of(work.tp);
        if let Some(strand) = records.and_then(|records| records.strand(offset)) {
            let slot = strand.slot;
            let output = Output {
                partition: i32::from(slot.get()) % PARTITIONS,
                key: (slot.get() % 64) as u8,
                input: Some(((self.habits.group.clone(), work.tp), offset, strand)),
            };
            pipeline.outputs.push((work.tp, output));
        }
    }

    /// Commits all outputs with their offsets, and then does what follows.
    pub(super) fn transact(&mut self, ctx: &mut Ctx<'_>, then: Then) {
        let Some(pipeline) = &mut self.pipeline else {
            return;
        };
        if pipeline.running.is_some() {
            return pipeline.thens.push(then);
        }
        if pipeline.outputs.is_empty() {
            return self.after_commit(ctx, then);
        }
        let (parts, outputs): (BTreeSet<Tp>, Vec<Output>) = pipeline.outputs.drain(..).unzip();
        let done = parts.into_iter().map(|tp| (tp, self.owned[&tp].done));
        let (offsets, step): (Vec<(Tp, i64)>, u64) = (done.collect(), ctx.world.step());
        let request = self.commit_request(self.epoch, &offsets);
        self.began_commit(ctx, &offsets, step);
        self.see_zombie(ctx, Sight::ZombieCommitted);
        let is_commit = self.settled || !ctx.world.rng.percent(ABORT_PERCENT);
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.transactor.begin(ctx, outputs, Some(request), is_commit);
            (pipeline.running, pipeline.thens) = (Some((offsets, step)), vec![then]);
        }
        self.waits = true;
        self.may_freeze(ctx);
        self.send_transactional(ctx);
    }

    /// Now and then stops the member's heartbeats and its transactional requests for some seconds.
    fn may_freeze(&mut self, ctx: &mut Ctx<'_>) {
        if let Some(pipeline) = &mut self.pipeline
            && !self.settled
            && ctx.world.rng.below(pipeline.freezes_one_in) == 0
        {
            pipeline.frozen_until_ms = ctx.world.elapsed_ms() + ctx.world.rng.between(500, 11_000);
            self.deaf_until_ms = pipeline.frozen_until_ms;
        }
    }

    pub(super) fn send_transactional(&mut self, ctx: &mut Ctx<'_>) {
        let Some(pipeline) = &self.pipeline else { return };
        if !self.settled && ctx.world.elapsed_ms() < pipeline.frozen_until_ms {
            self.seat.wake_in(ctx, 250, TRANSACT);
        } else if let Some(request) = pipeline.transactor.request(ctx) {
            self.call(ctx, Line::Producer, request, Call::Txn);
        }
    }

    pub(super) fn transacted(&mut self, ctx: &mut Ctx<'_>, answer: Option<&Answer>) {
        self.may_freeze(ctx);
        let Some(pipeline) = &mut self.pipeline else {
            return;
        };
        let outcome = match pipeline.transactor.answered(ctx, answer) {
            Progress::Next => return self.send_transactional(ctx),
            Progress::Retry => return self.seat.wake_in(ctx, 100, TRANSACT),
            Progress::Done(outcome) => outcome,
        };
        let (offsets, step) = pipeline.running.take().unwrap_or_default();
        let (thens, asks) = (std::mem::take(&mut pipeline.thens), pipeline.asks);
        if outcome != Outcome::Committed {
            pipeline.outputs.clear();
        }
        for (tp, offset) in offsets {
            let key = (self.habits.group.clone(), tp);
            if slice_of(offset).is_some() {
                ctx.saw(match outcome {
                    Outcome::Committed => Sight::TransactionCommittedInSlice,
                    Outcome::Aborted | Outcome::Unknown => Sight::TransactionAbortedInSlice,
                });
            }
            match outcome {
                Outcome::Committed => {
                    ctx.oracle.committed_by(&key, &self.member_id, offset, step);
                    ctx.oracle.commits.ended(&key, offset, step, ctx.world.step());
                    // Not if it has lost the partition since, and begun it again.
                    if let Some(part) = self.owned.get_mut(&tp).filter(|part| part.taken_at < step) {
                        part.committed = offset;
                    }
                }
                Outcome::Aborted => ctx.oracle.commits.refused(&key, offset, step),
                Outcome::Unknown => {}
            }
        }
        if outcome != Outcome::Committed {
            self.rewind(ctx, asks || outcome == Outcome::Unknown);
        }
        self.waits = false;
        // A record that was in hand may have been finished meanwhile.
        for then in thens {
            self.transact(ctx, then);
        }
        self.resolve(ctx);
        self.poll(ctx);
    }

    /// Goes back to the committed offset in all partitions.
    fn rewind(&mut self, ctx: &mut Ctx<'_>, asks: bool) {
        ctx.oracle.rising.forget(self.seat.index);
        let started = self.owned.values_mut().filter(|part| part.position.is_some());
        for part in started {
            self.serials += 1;
            (part.serial, part.before) = (self.serials, None);
            part.position = Some(part.committed).filter(|offset| !asks && *offset >= 0);
            (part.done, part.committed) = part.position.map_or((-1, i64::MAX), |offset| (offset, offset));
        }
        self.drop_work(ctx, |_| true, |_| false);
    }
}
