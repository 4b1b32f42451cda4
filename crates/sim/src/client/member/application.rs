//! Applications that do more than poll, process and commit. All members of a group run the same one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::cast::Scene;
use super::library::KNOWN;
use super::{Ahead, Habits, Member, Style, Then, Why, Work};
use crate::client::admin::QUEUED;
use crate::client::transactor;
use crate::message::Tp;
use crate::oracle::exemptions::Exemption;
use crate::oracle::slice_of;
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;

/// What an application does with its offsets. Each is correct on Kafka.
#[derive(Clone, Debug, Default)]
pub enum Application {
    /// Polls, processes and commits.
    #[default]
    Ordinary,
    /// Commits records once they are in the queue of a worker, and drains that queue in its revocation callback.
    QueuesWork,
    /// Keeps log offsets in a database that its members share, and seeks to them on assignment.
    StoresOffsets(Rc<RefCell<BTreeMap<Tp, i64>>>),
    /// Seeks to the end on assignment.
    SeeksToEnd,
    /// Commits only up to the first offset that it has not seen.
    CommitsUnbrokenRun,
    /// Commits the offset of the last record instead of the next one.
    CommitsLastOffset,
    /// Commits only in its first topic until the faults are over, as a sink does that collects the records of a quiet one.
    DefersCommits,
    /// Commits the last offset that it has processed in each partition that it owns, also one from an earlier assignment.
    CommitsMap,
    /// Joins the records of its topics by key, and so uses the range assignor.
    Joins,
    /// Notes the end offsets when it starts, and exits when it has come that far.
    StopsAtEnd,
    /// Commits an output for each record together with its offsets, in transactions.
    Transacts {
        /// Its producer.
        settings: transactor::Settings,
        /// Whether it asks for its committed offsets after an abort.
        asks: bool,
    },
}

/// Draws an application for a group, and fits its members to it. Operators err, so enabled groups also get the two that
/// seek on assignment. The last two need log offsets in a way that the broker cannot see.
pub(super) fn draw(rng: &mut Rng, scene: Scene<'_>, members: &mut [Habits]) {
    let application = match rng.below(if scene.is_enabled { 5 } else { 7 }) {
        // `seamless` does not wait for the callback, as its documentation says.
        0 | 1 if scene.always_revokes => Application::QueuesWork,
        2 => Application::StoresOffsets(Rc::default()),
        // A queue with a lag of 1 is never closed.
        3 if !scene.topics.iter().any(|topic| topic == QUEUED) => Application::CommitsLastOffset,
        5 => Application::CommitsUnbrokenRun,
        6 => Application::StopsAtEnd,
        _ => Application::SeeksToEnd,
    };
    let seeks = matches!(
        application,
        Application::StoresOffsets(_) | Application::SeeksToEnd
    );
    for habits in members {
        if habits.library.seeks || !seeks {
            habits.application = application.clone();
        }
        habits.ahead = Ahead::Never;
        habits.whims.retain(|whim| !whim.steers());
    }
}

/// Makes all members join by key, each with a library that has the range assignor. The first has the number `first`.
pub(super) fn join(rng: &mut Rng, scene: Scene<'_>, members: &mut [Habits], first: usize) {
    for (at, habits) in members.iter_mut().enumerate() {
        if habits.style != Style::Modern {
            if habits.library.eager.first() != Some(&"range") {
                let work_us = habits.work_us;
                *habits = Habits::draw(rng, (scene.group, scene.topics), &KNOWN[0], first + at);
                habits.work_us = work_us;
            }
            habits.style = Style::Eager;
        }
        habits.application = Application::Joins;
        if scene.commit_means_done {
            habits.ahead = Ahead::Never;
        }
    }
}

impl Member {
    /// Tells the oracles what they must know of the application.
    pub(super) fn announce(&self, ctx: &mut Ctx<'_>) {
        if self.habits.rebalance_ms < super::REBALANCE_MS {
            ctx.oracle.removals.with_long_batches.insert(self.seat.index);
        }
        let (habits, marks) = (&self.habits, &mut ctx.oracle.marks);
        let offers_range = habits.style == Style::Eager && habits.library.eager.contains(&"range");
        if offers_range && matches!(habits.application, Application::Transacts { .. }) {
            marks
                .ranged_transactions
                .insert(habits.group.clone(), habits.topics.clone());
        }
        if matches!(self.habits.application, Application::CommitsLastOffset) {
            ctx.saw(Sight::LastOffsetCommitted);
            ctx.oracle
                .outside
                .last_offset_groups
                .insert(self.habits.group.clone());
        }
    }

    /// Runs the seek of the assignment callback, given the committed offset. Returns whether there is one.
    pub(super) fn seeks_on_assignment(
        &mut self,
        ctx: &mut Ctx<'_>,
        (tp, serial): (Tp, u64),
        told: i64,
    ) -> bool {
        let key = (self.habits.group.clone(), tp);
        match &self.habits.application {
            Application::SeeksToEnd => {
                self.find_edge(ctx, (tp, serial), Why::End(told));
                true
            }
            Application::StoresOffsets(stored) => {
                let Some(offset) = stored.borrow().get(&tp).copied() else {
                    return false;
                };
                if slice_of(told).is_some() {
                    ctx.saw(Sight::StoredOffsetInSplit);
                }
                self.note_position(ctx, tp, offset);
                ctx.oracle
                    .unproven
                    .sought(self.seat.index, tp, told, Exemption::StoredOffsetBesideSlices);
                ctx.oracle.commits.may_return(key, offset, told);
                self.move_to(tp, offset);
                true
            }
            _ => false,
        }
    }

    /// Goes on at the end of a partition instead of the committed offset `told`.
    pub(super) fn start_at_end(&mut self, ctx: &mut Ctx<'_>, tp: Tp, told: i64, end: i64) {
        let checks_start = self.habits.library.checks_start;
        ctx.oracle
            .sought_end(&self.worker(), tp, (told, end), checks_start);
        self.note_position(ctx, tp, end);
        self.move_to(tp, end);
    }

    fn move_to(&mut self, tp: Tp, offset: i64) {
        if let Some(part) = self.owned.get_mut(&tp) {
            (part.position, part.done, part.committed) = (Some(offset), offset, -1);
        }
    }

    /// Returns the offset that is committed for a record, given the one that the library would commit.
    pub(super) fn offset_to_commit(&self, record: i64, by_library: i64) -> i64 {
        match self.habits.application {
            Application::CommitsLastOffset => record,
            Application::CommitsUnbrokenRun => record + 1,
            _ => by_library,
        }
    }

    /// Passes the last `count` fetched records to the worker, if the application has one.
    pub(super) fn enqueue(&mut self, ctx: &mut Ctx<'_>, count: usize) {
        if !matches!(self.habits.application, Application::QueuesWork) {
            return;
        }
        let fetched: Vec<Work> = self.work.iter().rev().take(count).cloned().collect();
        for work in &fetched {
            ctx.oracle.handed(&self.worker(), work.tp, work.offset);
            if let Some(part) = self.part_of(work) {
                part.done = part.done.max(work.next);
            }
        }
    }

    /// Returns whether the application is in its revocation callback, and so takes no more records.
    pub(super) fn is_in_callback(&self) -> bool {
        self.giving_up && matches!(self.habits.application, Application::QueuesWork)
    }

    /// Returns whether a revocation has to wait for the worker. It goes on in [`Self::processed`].
    pub(super) fn drains(&mut self, ctx: &mut Ctx<'_>, then: &Then) -> bool {
        let waits =
            self.is_in_callback() && !self.work.is_empty() && !matches!(then, Then::Nothing | Then::Poll);
        if waits {
            ctx.saw(Sight::DrainedOnRevocation);
            self.draining = Some(then.clone());
        }
        waits
    }

    /// Does what the application does after a record.
    pub(super) fn processed(&mut self, ctx: &mut Ctx<'_>, work: &Work) {
        let needs_run = matches!(self.habits.application, Application::CommitsUnbrokenRun);
        if self.habits.ahead == Ahead::Never
            && let Some(part) = self.part_of(work)
        {
            let is_after_gap = work.offset > part.done && part.past.len() > 1;
            if !(needs_run && is_after_gap) {
                // Behind an end of the partition at which it has begun anew meanwhile, it does not go back.
                part.done = part.done.max(work.next);
            }
        }
        // The database fences a member that was removed.
        if let Application::StoresOffsets(stored) = &self.habits.application
            && slice_of(work.offset).is_none()
            && ctx
                .oracle
                .replay
                .is_member(&self.habits.group, self.worker().member)
            && ctx
                .oracle
                .delivery
                .has(&(self.habits.group.clone(), work.tp), work.offset)
        {
            let mut stored = stored.borrow_mut();
            let offset = stored.entry(work.tp).or_default();
            *offset = (work.offset + 1).max(*offset);
        }
        self.transform(ctx, work);
        self.stop_at_end(ctx, work);
        if let Some(then) = self.draining.take_if(|_| self.work.is_empty()) {
            self.after_commit(ctx, then);
        }
    }
}
