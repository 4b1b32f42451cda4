//! What the planning task and operators ask of the planner, and through it of the groups.

use std::sync::PoisonError;

use anabranch_core::elastic::Snapshot;
use anabranch_core::group::deferral::{DeferralReport, DeferralRequest, NotDeferred};
use anabranch_core::group::elastic::{DrillAction, DrillReport};
use anabranch_core::group::{Coordinator, CountWanted, Effects, Order, Ordered, PlanningPass, Topics};
use anabranch_core::ids::{LogId, Lsn, Now};
use anabranch_engine::counting::{CountTask, Counted};
use anabranch_engine::recalling::{RecallTask, RecalledRange};

use super::EngineHost;
use super::portions::PORTION;
use super::recalling::with_estimates;

/// The result of a drill's action.
pub(crate) struct Drilled {
    pub(crate) report: DrillReport,
    /// The time on the clock of the report.
    pub(crate) now_ms: u64,
    /// Whether the group had no drill, so that no task calls [`EngineHost::review_drill`] yet.
    pub(crate) needs_reviews: bool,
    /// The entry that the response must wait for.
    pub(crate) after: Lsn,
}

impl EngineHost {
    /// Asks the planner; returns what is to be counted before it can say more.
    pub(crate) async fn plan(&self, counted: &Counted) -> Vec<CountTask> {
        let mut pass = PlanningPass::default();
        loop {
            {
                let (mut core, now) = self.lock_for_groups();
                let before = core.node().state_lsn();
                let outcome = core.engine.plan(now, counted, &mut pass, PORTION);
                self.pass_on_decisions(&mut core, before, outcome);
                if pass.is_over() {
                    return core.engine.tasks_of_pass(pass);
                }
            }
            self.let_others_pass();
            tokio::task::yield_now().await;
        }
    }

    /// Forgets what was counted of a truncated log. Waits for a count in progress.
    pub(crate) fn forget_counts(&self, log: LogId) {
        self.counting
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .forget(log);
    }

    /// Gives the planner an operator's order. With what came of it: what it wants counted first, and the entry that the answer
    /// must wait for. `None`: no such group.
    pub(crate) fn order(
        &self,
        group: &str,
        counted: &Counted,
        order: (Order, bool),
    ) -> Option<(Ordered, Vec<CountTask>, Lsn)> {
        let (mut core, now) = self.lock_for_groups();
        let before = core.node().state_lsn();
        let (ordered, outcome) = core.engine.order(now, group, counted, order);
        let after = self.pass_on_decisions(&mut core, before, outcome);
        let (ordered, tasks) = ordered?;
        Some((ordered, tasks, after))
    }

    /// The group for operators, and the moment.
    pub(crate) fn look_at(&self, group: &str, counted: &Counted) -> Option<(Snapshot, Now)> {
        let (mut core, now) = self.lock_for_groups();
        Some((with_estimates(core.engine.look_at(now, group, counted)?), now))
    }

    /// Returns a sentence about what a group's standing split waits for, if anything.
    pub(crate) fn standing_wait(&self, group: &str, is_visible: &dyn Fn(&str) -> bool) -> Option<String> {
        let (mut core, now) = self.lock_for_groups();
        core.engine.standing_wait(now, group, is_visible)
    }

    /// What is to be counted for an exact look at a group.
    pub(crate) fn count_tasks_of(&self, group: &str) -> Vec<CountTask> {
        self.lock_for_groups().0.engine.count_tasks_of(group)
    }

    /// Returns the tasks of these counts.
    pub(crate) fn count_tasks(&self, wanted: impl Iterator<Item = CountWanted>) -> Vec<CountTask> {
        self.lock().engine.count_tasks(wanted)
    }

    /// Stops the planner for a group, or lets it go on, and the entry to wait for. `None`: there is no such group.
    pub(crate) fn set_paused(&self, group: &str, paused: bool) -> Option<Lsn> {
        let (mut core, now) = self.lock_for_groups();
        let (exists, outcome) = core.engine.set_paused(now, group, paused);
        let after = self.pass_on(&mut core, outcome);
        exists.then_some(after)
    }

    /// Returns what a request to defer would do.
    pub(crate) fn plan_deferral(
        &self,
        group: &str,
        request: DeferralRequest,
    ) -> Result<DeferralReport, NotDeferred> {
        let (plan, _) = self.group(|groups, topics, now| {
            (
                groups.plan_deferral(now, topics, group, request),
                Effects::default(),
            )
        });
        plan
    }

    /// Starts a deferral, or changes its keepers. Also returns the entry to wait for.
    pub(crate) fn defer(&self, group: &str, request: DeferralRequest) -> (Result<(), NotDeferred>, Lsn) {
        self.decide(|groups, topics, now| groups.defer(now, topics, group, request))
    }

    /// Cancels a deferral. Also returns the entry to wait for.
    pub(crate) fn cancel_deferral(&self, group: &str) -> (Result<(), NotDeferred>, Lsn) {
        self.decide(|groups, topics, now| groups.cancel_deferral(now, topics, group))
    }

    /// Changes a group, and wakes those who wait for decisions.
    fn decide<T>(&self, work: impl FnOnce(&mut Coordinator, &dyn Topics, Now) -> (T, Effects)) -> (T, Lsn) {
        let (mut core, now) = self.lock_for_groups();
        let before = core.node().state_lsn();
        let (result, outcome) = core.engine.group(now, work);
        (result, self.pass_on_decisions(&mut core, before, outcome))
    }

    /// Carries out an action of a drill. Fails with a sentence.
    pub(crate) fn drill(&self, group: &str, id: u64, action: DrillAction<'_>) -> Result<Drilled, String> {
        let (mut core, now) = self.lock_for_groups();
        let before = core.node().state_lsn();
        let needs_reviews = !core.node().has_drill(group);
        let (report, outcome) = core.engine.drill(now, group, id, action)?;
        Ok(Drilled {
            report,
            now_ms: now.mono_ms,
            needs_reviews,
            after: self.pass_on_decisions(&mut core, before, outcome),
        })
    }

    /// Ends a group's drill if that is due. Returns whether it still has one.
    pub(crate) fn review_drill(&self, group: &str) -> bool {
        let (mut core, now) = self.lock_for_groups();
        let outcome = core.engine.review_drill(now, group);
        self.pass_on(&mut core, outcome);
        core.node().has_drill(group)
    }

    /// Takes what a member had been handed before the broker was started.
    pub(crate) fn recalled(&self, task: &RecallTask, records: &RecalledRange) {
        let (mut core, now) = self.lock_for_groups();
        let outcome = core.engine.recalled(now, task, records);
        self.pass_on(&mut core, outcome);
    }

    /// When the planner wants to be asked next, real time; `None` if only something that happens can bring it on.
    pub(crate) fn next_plan(&self) -> Option<u64> {
        let core = self.lock();
        core.group_clock
            .real(core.engine.next_plan()?, self.clock.now().mono_ms)
    }
}
