//! An operator who runs `group defer` until the faults end: starts deferrals, changes the number of keepers, and cancels.

use anabranch_upstream::directory::Item;

use super::Process;
use crate::client::admin::LONELY_GROUP;
use crate::oracle::moves;
use crate::plan::{Backend, Plan};
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event, Keep, World};

/// The longest time between two turns of the operator, in milliseconds.
const PAUSE_MS_MAX: u64 = 2_000;

/// How many of a hundred turns at a group that defers cancel, and how many change the number of keepers.
const CANCEL_PERCENT: u64 = 6;
const KEEPERS_PERCENT: u64 = 25;

/// The operator of a run.
#[derive(Clone, Copy, Debug)]
pub struct Deferring {
    /// All the operator's choices follow from this, and take nothing from the run's randomness.
    pub(crate) seed: u64,
    /// Whether half of the run's records have one key.
    pub(crate) has_hot_key: bool,
}

impl Deferring {
    /// Returns whether the run of a seed has this operator.
    pub fn is_in(seed: u64, backend: Backend) -> bool {
        let plan = Plan::draw(&mut World::new(seed, Keep::Nothing), backend);
        plan.broker.deferring.is_some()
    }

    /// Schedules the operator's next turn at a process.
    pub(super) fn schedule(self, ctx: &mut Ctx<'_>, life: u64) {
        let pause_ms = Rng::new(!self.seed ^ ctx.world.step()).between(1, PAUSE_MS_MAX);
        ctx.world.after_ms(pause_ms, Event::Broker(life, Chore::Defer));
    }
}

impl Process {
    /// Takes one turn of the operator, and schedules the next.
    pub(super) fn defer(&mut self, ctx: &mut Ctx<'_>, life: u64, operator: Deferring) {
        let mut rng = Rng::new(operator.seed ^ ctx.world.step());
        let is_served = |id: &&String| {
            ![moves::GROUP, LONELY_GROUP].contains(&id.as_str())
                && self.owner.iter().all(|owner| owner.serves(Item::Group(id)))
        };
        let groups = Vec::from_iter(self.node().groups().groups().keys().filter(is_served).cloned());
        if let Some(group) = rng.pick(&groups) {
            let is_deferring = self.node().groups().is_deferring(group);
            if is_deferring && rng.percent(CANCEL_PERCENT) {
                self.cancel_deferral(ctx, group);
            } else if !is_deferring || rng.percent(KEEPERS_PERCENT) {
                self.request_deferral(ctx, group, &mut rng);
            }
        }
        operator.schedule(ctx, life);
    }

    /// Looks at the plan, and then starts a deferral, or adds boundaries and changes its keepers.
    fn request_deferral(&mut self, ctx: &mut Ctx<'_>, group: &str, rng: &mut Rng) {
        let keepers = rng
            .pick(&[None, Some(1), Some(1), Some(2), Some(3)])
            .copied()
            .flatten();
        let min_lag = rng.pick(&[1, 5, 20, 60]).copied();
        let request = self.node().deferral_request(keepers, min_lag);
        let request = request.expect("a run has the newest data format");
        let was_deferring = self.node().groups().is_deferring(group);
        let (result, outcome) = self.engine.group(self.group_now(ctx), |groups, topics, now| {
            match groups.plan_deferral(now, topics, group, request) {
                Ok(_) => groups.defer(now, topics, group, request),
                Err(refusal) => (Err(refusal), Default::default()),
            }
        });
        self.pass_on(outcome);
        ctx.world.trace(format_args!(
            "operator: defer {group}, keepers {keepers:?}, lag {min_lag:?}: {result:?}"
        ));
        if result.is_ok() && was_deferring {
            ctx.oracle.deferrals.meets(Some(group), Sight::KeepersChanged);
        }
        if result.is_ok() {
            // A node has a placeholder for an end that Kafka has not told it yet, also in an empty log.
            let truth = ctx.oracle.replay.truth();
            let ends = self.node().logs().map(|log| {
                let tp = (log.topic(), log.partition());
                (tp, truth.of(tp).map_or(0, |_| log.last_stable_offset()))
            });
            let ends = ends.collect();
            ctx.oracle.deferrals.commanded(group, ends);
        }
    }

    fn cancel_deferral(&mut self, ctx: &mut Ctx<'_>, group: &str) {
        let (result, outcome) = self.engine.group(self.group_now(ctx), |groups, topics, now| {
            groups.cancel_deferral(now, topics, group)
        });
        self.pass_on(outcome);
        ctx.world.trace(format_args!(
            "operator: cancel the deferral of {group}: {result:?}"
        ));
        if result.is_ok() {
            ctx.oracle.deferrals.cancelled(group);
            ctx.oracle.deferrals.meets(Some(group), Sight::DeferralCancelled);
        }
    }
}
