//! An operator who cannot let things be: has partitions divided, shares flow together and groups paused, at moments that chance
//! chooses, as the administration API lets anybody who may.

use anabranch_core::elastic::{Decision, How};
use anabranch_core::group::elastic::Order;
use anabranch_engine::counting::{Counting, Thought};
use anabranch_upstream::directory::Item;

use super::Process;
use crate::focus::Focus;
use crate::message::Tp;
use crate::oracle::commits::Key;
use crate::oracle::moves;
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::{Chore, Event};

impl Process {
    /// One deed, and the next one later.
    pub(super) fn operate(&mut self, ctx: &mut Ctx<'_>, life: u64, pause_ms_max: u64) {
        if let Some((group, tp)) = self.some_cursor(ctx) {
            match ctx.world.rng.below(16) {
                _ if self.focus.is_some_and(Focus::is_on_cursor) => self.release(ctx, &group, tp),
                0 => self.pause_group(ctx, &group, true),
                1..4 => self.pause_group(ctx, &group, false),
                4 => self.order(ctx, &group, Order::Merge(tp)),
                _ => self.order(ctx, &group, Order::Split(tp)),
            }
        }
        let pause_ms = ctx.world.rng.between(1, pause_ms_max);
        ctx.world.after_ms(pause_ms, Event::Broker(life, Chore::Operate));
    }

    /// A partition that some group has read of.
    fn some_cursor(&self, ctx: &mut Ctx<'_>) -> Option<Key> {
        let groups = self.node().groups().groups().iter();
        let is_on_cursor = self.focus.is_some_and(Focus::is_on_cursor);
        let all: Vec<Key> = groups
            .filter(|(name, _)| {
                *name != moves::GROUP && self.owner.iter().all(|owner| owner.serves(Item::Group(name)))
            })
            .filter(|(_, group)| !is_on_cursor || !group.is_empty())
            .flat_map(|(name, group)| group.cursors.keys().map(|tp| (name.clone(), *tp)))
            .collect();
        ctx.world.rng.pick(&all).cloned()
    }

    fn pause_group(&mut self, ctx: &mut Ctx<'_>, group: &str, is_paused: bool) {
        let (_, outcome) = self.engine.set_paused(self.group_now(ctx), group, is_paused);
        self.pass_on(outcome);
        ctx.saw(Sight::GroupPaused);
    }

    /// Has a partition split, unless a dry run shows that a member would revoke its slice.
    fn release(&mut self, ctx: &mut Ctx<'_>, group: &str, tp: Tp) {
        let decisions = self.consult(ctx, group, (Order::Split(tp), true));
        let mut moves = decisions.iter().flat_map(|decision| &decision.change.moves);
        if !decisions.is_empty() && moves.all(|one| one.how != How::Regrant) {
            self.order(ctx, group, Order::Split(tp));
        }
    }

    fn order(&mut self, ctx: &mut Ctx<'_>, group: &str, order: Order) {
        if !self.consult(ctx, group, (order, false)).is_empty() {
            ctx.saw(Sight::OrderedByOperator);
        }
    }

    /// Gives an order, perhaps as a dry run, and counts what the planner wants to know for it, as the server does.
    fn consult(&mut self, ctx: &mut Ctx<'_>, group: &str, order: (Order, bool)) -> Vec<Decision> {
        let (mut thought, mut counting) = (Thought::default(), Counting::default());
        loop {
            let now = self.group_now(ctx);
            let (ordered, outcome) = self.engine.order(now, group, thought.counted(), order);
            self.pass_on(outcome);
            let Some((ordered, tasks)) = ordered else {
                return Vec::new();
            };
            let Some(tasks) = thought.to_count(tasks) else {
                return ordered.decisions;
            };
            let counted = self.read_waiting(|source| counting.count_from(source, &self.scans, &tasks));
            let Ok(more) = counted else { return Vec::new() };
            thought.learn(more);
        }
    }
}
