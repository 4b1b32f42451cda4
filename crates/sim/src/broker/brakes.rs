//! An operator who suspends groups, limits their rate and lowers their `elastic.slices.max`, until the faults end.
//!
//! The administrator rewinds suspended groups, and all oracles of delivery apply as in any other run.

use anabranch_core::group::Brakes;
use anabranch_core::meta::Resource;
use anabranch_core::node::{AlterConfig, AlterOp};
use anabranch_upstream::directory::Item;

use super::Process;
use crate::client::admin::LONELY_GROUP;
use crate::focus::Focus;
use crate::oracle::{Violation, moves};
use crate::plan::{Backend, Plan};
use crate::rng::Rng;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event, Keep, World};

const NOTHING_ASSIGNED: &str = "the members of a suspended group are to have no partition";

/// How many of a hundred runs without a lasting backlog or a focus have this operator.
const PERCENT: u64 = 20;

/// Keeps this draw apart from others that start at the same state.
const SALT: u64 = 0x6272_616b;

/// What the operator of a run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Braking {
    /// There is none.
    Never,
    /// Sets and removes brakes.
    Changing,
    /// Removes them, also those that a restart or a takeover brings back.
    Removing,
}

impl Braking {
    /// Draws it, and leaves the run's randomness as it is.
    pub(crate) fn draw(rng: &Rng, focus: Option<Focus>, has_backlog: bool) -> Self {
        let fits = !has_backlog && focus.is_none_or(|focus| focus == Focus::Uncommitted);
        if fits && Rng::new(rng.clone().bits() ^ SALT).percent(PERCENT) {
            Self::Changing
        } else {
            Self::Never
        }
    }

    /// Returns whether the run of a seed has brakes.
    pub fn is_in(seed: u64, backend: Backend) -> bool {
        Plan::draw(&mut World::new(seed, Keep::Nothing), backend)
            .broker
            .braking
            != Self::Never
    }

    pub(super) fn calm(&mut self) {
        if *self == Self::Changing {
            *self = Self::Removing;
        }
    }

    /// Schedules the operator's next turn at a process.
    pub(super) fn schedule(self, ctx: &mut Ctx<'_>, life: u64) {
        if self != Self::Never {
            let pause_ms = ctx.world.rng.between(1, 1_500);
            ctx.world.after_ms(pause_ms, Event::Broker(life, Chore::Brake));
        }
    }
}

impl Process {
    pub(super) fn brake(&mut self, ctx: &mut Ctx<'_>, life: u64, braking: Braking) {
        let is_served = |id: &&String| {
            ![moves::GROUP, LONELY_GROUP].contains(&id.as_str())
                && self.owner.iter().all(|owner| owner.serves(Item::Group(id)))
        };
        let groups = Vec::from_iter(self.node().groups().groups().keys().filter(is_served).cloned());
        for group in &groups {
            self.check_suspension(ctx, group);
            if braking == Braking::Removing && self.node().groups().brakes(group) != Brakes::default() {
                for name in [Brakes::SUSPENDED, Brakes::RATE, Brakes::SLICES_MAX] {
                    self.set_brake(ctx, group, name, None);
                }
            }
        }
        if braking == Braking::Changing
            && let Some(group) = ctx.world.rng.pick(&groups)
        {
            self.change_brake(ctx, group);
        }
        braking.schedule(ctx, life);
    }

    fn change_brake(&mut self, ctx: &mut Ctx<'_>, group: &str) {
        let rng = &mut ctx.world.rng;
        let (name, value) = match rng.below(10) {
            0..6 if self.node().groups().brakes(group).is_suspended => (Brakes::SUSPENDED, None),
            0..3 => (Brakes::SUSPENDED, Some("true".to_owned())),
            3..5 => (Brakes::SLICES_MAX, Some(rng.between(1, 2).to_string())),
            5 => (Brakes::SLICES_MAX, None),
            6 => (Brakes::RATE, None),
            7 => (Brakes::AHEAD, Some(rng.between(1_000, 5_000).to_string())),
            _ => (Brakes::RATE, Some((1_u64 << rng.below(9)).to_string())),
        };
        self.set_brake(ctx, group, name, value);
    }

    fn set_brake(&mut self, ctx: &mut Ctx<'_>, group: &str, name: &str, value: Option<String>) {
        ctx.world
            .trace(format_args!("operator: {name}={value:?} of {group}"));
        if name == Brakes::SLICES_MAX && value.as_deref() == Some("1") {
            ctx.oracle.deferrals.limited(group);
        }
        let op = value.as_ref().map_or(AlterOp::Delete, |_| AlterOp::Set);
        let change = AlterConfig {
            name: name.to_owned(),
            op,
            value,
        };
        let Ok(commands) = self
            .node()
            .incremental_alter_configs(&Resource::Group(group.to_owned()), &[change])
        else {
            return;
        };
        let ((), outcome) = self
            .engine
            .update(self.group_now(ctx), |update| update.run(commands));
        self.pass_on(outcome);
        let is_split = self.node().groups().has_own_state(group);
        match (op, name) {
            (AlterOp::Set, Brakes::SUSPENDED) => {
                ctx.oracle.suspended.insert(group.to_owned());
                ctx.saw(if is_split {
                    Sight::SplitSuspended
                } else {
                    Sight::UnsplitSuspended
                });
            }
            (_, Brakes::SUSPENDED) => drop(ctx.oracle.suspended.take(group)),
            (AlterOp::Set, Brakes::RATE) => ctx.saw(Sight::RateLimited),
            (AlterOp::Set, Brakes::SLICES_MAX) if is_split => ctx.saw(Sight::SplitCapped),
            _ => {}
        }
    }

    fn check_suspension(&self, ctx: &mut Ctx<'_>, id: &str) {
        let groups = self.node().groups();
        let consumer = groups.groups()[id]
            .consumer()
            .filter(|_| groups.brakes(id).is_suspended);
        let mut members = consumer.into_iter().flat_map(|consumer| &consumer.members);
        if let Some((member, state)) = members.find(|(_, state)| !state.target.is_empty()) {
            let detail = format!("{member} of {id} is to have {:?}", state.target);
            ctx.oracle.judge(Err(Violation::new(NOTHING_ASSIGNED, detail)));
        }
    }
}
