//! The pass over all groups whose planning [round](super::round) is due, the decision log, and admin requests.
//!
//! The engine calls [`Coordinator::plan`] when effects ask for it ([`Effects::plan_soon`]) and at
//! [`Coordinator::next_plan`]. If the planner needs record counts, the engine counts without the lock and calls
//! again.

use std::collections::BTreeSet;

use super::Coordinator;
use super::pauses::Initiator;
use super::proposals::{Proposals, Proposer};
use crate::cursor::Cursor;
use crate::elastic::control::{self, AdminRequest};
use crate::elastic::enabled::{exclusion, split_mode};
use crate::elastic::gate::Authority;
use crate::elastic::{Elastic, Mode, Settled, StoredEntry, Totals};
use crate::group::hooks::Rebalance;
use crate::group::model::GroupEdit;
use crate::group::step::Step;
use crate::group::{CountWanted, Counts, Effects, Order, Ordered, Topics};
use crate::ids::{Now, Offset, TopicId};

/// Units of work of a planning round, and more for each of its members and partitions.
const ROUND_UNITS: usize = 32;
const PART_UNITS: usize = 4;

/// How far a pass of [`Coordinator::plan`] over all groups has come.
#[derive(Debug, Default)]
pub struct PlanningPass {
    /// The last group that it has looked at.
    after: Option<String>,
    earliest_ms: Option<u64>,
    wanted: BTreeSet<CountWanted>,
    is_over: bool,
}

impl PlanningPass {
    /// Returns whether it has looked at all groups.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns the records to count. Count them, and begin another pass at once.
    pub fn into_wanted(self) -> BTreeSet<CountWanted> {
        self.wanted
    }
}

impl Coordinator {
    /// Returns when [`Coordinator::plan`] is to be called next, in monotonic milliseconds. `None` means that no
    /// group is split, could be, or could gain from it.
    pub fn next_plan(&self) -> Option<u64> {
        self.elastic().control.next_round_ms()
    }

    /// Runs a planning round for each group that is due, in portions: about `work` units, of which a group takes one, and
    /// more if its round is due. Call it until [`PlanningPass::is_over`].
    pub fn plan(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        counts: &dyn Counts,
        pass: &mut PlanningPass,
        mut work: usize,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        let (mut groups, elastic) = (Vec::new(), self.elastic());
        let last = self.model().views_after(pass.after.as_deref()).find(|group| {
            let mut units = 1;
            if control::is_watched(*group, &elastic.ownership) || control::is_lone_member(*group, topics) {
                groups.push(group.id.to_owned());
                if elastic.control.is_due(group.id, now) {
                    let partitions = group.state.map_or(0, |state| state.cursors.len());
                    units += ROUND_UNITS + PART_UNITS * (partitions + group.members().count());
                }
            }
            work = work.saturating_sub(units);
            work == 0
        });
        let last = last.map(|group| group.id.to_owned());
        let gains = &mut self.elastic_mut().control.gains;
        gains.retain((pass.after.as_deref(), last.as_deref()), &groups);
        for group in &groups {
            if !self.elastic().control.is_due(group, now) {
                continue;
            }
            // The counts of a search for loud keys bring no planning round forward, unless they show some.
            let elastic = self.elastic_mut();
            if let Some(due_ms) = elastic.tenants.end_search(group, counts, now.mono_ms)
                && due_ms > now.mono_ms
                && !elastic.control.is_urgent(group)
            {
                elastic.control.schedule(group, due_ms);
                continue;
            }
            let mut uncounted = BTreeSet::new();
            let is_watched = control::is_watched(self.model().view(group), &self.elastic().ownership);
            if is_watched {
                uncounted = self.plan_group(&mut step, group, counts);
            } else {
                self.forget_failing_keys(group);
            }
            uncounted.extend(self.measure_gain(&mut step, group, counts));
            let wait_ms = match uncounted.is_empty() {
                true => topics.elastic_group(group).interval_ms,
                false => 0,
            };
            let wait_ms = self
                .elastic()
                .deferrals
                .next_round_ms(group, now.mono_ms, wait_ms);
            let mut due_ms = now.mono_ms.saturating_add(wait_ms);
            if is_watched && uncounted.is_empty() {
                uncounted = self.search_loud_keys(&step, group, due_ms);
                if !uncounted.is_empty() {
                    due_ms = now.mono_ms;
                }
            }
            pass.wanted.extend(uncounted);
            self.elastic_mut().control.schedule(group, due_ms);
        }
        let control = &mut self.elastic_mut().control;
        pass.earliest_ms = control
            .earliest_round_ms(&groups)
            .into_iter()
            .chain(pass.earliest_ms)
            .min();
        (pass.is_over, pass.after) = (last.is_none(), last);
        if pass.is_over {
            control.set_next_round(pass.earliest_ms);
        }
        step.effects
    }

    /// Returns whether the settings of a group and a topic allow splits, and no sign stops them.
    pub fn allows_splits(&self, topics: &dyn Topics, group: &str, topic: TopicId) -> bool {
        let group = self.model().view(group);
        split_mode(group, topics, topic) == Mode::Slices
            && exclusion(group, topics, topic).is_none()
            && self.elastic().clients.objection(group, topics).is_none()
    }

    /// Returns the counts that [`Coordinator::look_at`] needs to be exact about split partitions.
    pub fn counts_of_divided(&self, topics: &dyn Topics, group: &str) -> BTreeSet<CountWanted> {
        let group = self.model().view(group);
        let split = group.split_cursors().map(|(tp, _)| tp);
        control::counts_wanted(group, &self.elastic().ownership, topics, split)
    }

    /// Returns whether a count begins where a group reads an unsplit partition, so that a split would need
    /// [`Counts::first_records`].
    pub fn is_count_of_unsplit(&self, wanted: &CountWanted, log_start: Offset) -> bool {
        self.model().views().any(|group| {
            let cursor = group.cursor((wanted.topic, wanted.partition));
            matches!(cursor, Some(Cursor::Plain(unsplit)) if unsplit.offset.max(log_start) == wanted.from)
        })
    }

    /// Plans for an admin request, and applies the decisions unless it is a dry run. Returns `None` if there is no
    /// such broker-assigned group.
    pub fn order(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        counts: &dyn Counts,
        (order, dry_run): (Order, bool),
    ) -> (Option<Ordered>, Effects) {
        let mut step = Step::new(now, topics);
        let initiator = Initiator::of(order);
        let Some(mut snapshot) = self.snapshot_for(initiator, &mut step, group, counts) else {
            return (None, step.effects);
        };
        self.leave_out_withheld(group, &mut snapshot);
        let brakes = self.model().view(group).brakes();
        let objection = self.policy(group).objection(AdminRequest::Move);
        if brakes.is_suspended || brakes.suspends_keys() || objection.is_some() {
            return (Some(Ordered::default()), step.effects);
        }
        let result = self.inner.with_hooks(&mut step, group, |elastic, group| {
            let is_drill = elastic.drills.is_in_charge(group.id);
            order.plan(group, &elastic.ownership, snapshot.clone(), is_drill)
        });
        if !dry_run && result.wanted.is_empty() && self.model().view(group).passed().is_none() {
            self.elastic_mut().postponed.forget_group(group);
            let proposer = Proposer {
                initiator,
                authority: Authority::Operator,
                snapshot: &snapshot,
                counts,
            };
            self.start(
                &mut step,
                group,
                proposer,
                Proposals::Plan(result.decisions.clone()),
            );
        }
        (Some(result), step.effects)
    }

    /// Pauses or resumes all decisions about a group except those that keep records flowing or end a split that has
    /// to end. Returns whether the group exists.
    pub fn set_paused(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        paused: bool,
    ) -> (bool, Effects) {
        self.edit(now, topics, group, |elastic, group| {
            elastic.control.set_paused(group, paused)
        })
    }

    /// Iterates over a group's decision log without decoding it: each entry, and how often a refusal was repeated.
    pub fn stored_decisions(&self, group: &str) -> impl DoubleEndedIterator<Item = (&StoredEntry, u64)> {
        self.elastic().control.decisions(self.model(), group)
    }

    /// Returns the result of a decision, or `None` while its slots are in transit.
    pub fn settled(&self, group: &str, number: u64) -> Option<Settled> {
        self.model().decisions().get(group)?.settled(number)
    }

    /// Iterates over the existing groups that have a decision log.
    pub fn groups_with_decisions(&self) -> impl Iterator<Item = &str> {
        let groups = self.model().decisions().iter().map(|(group, _)| group.as_str());
        groups.filter(|group| self.groups().contains_key(*group))
    }

    /// Returns the counts of decisions and refusals since the process started.
    pub fn totals(&self) -> &Totals {
        self.model().totals()
    }

    /// Lets the elastic parts change a group, and raises its epoch if they ask for that.
    pub(crate) fn change(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        call: impl FnOnce(&mut Elastic, &mut GroupEdit<'_, '_>) -> Rebalance,
    ) {
        if self.inner.with_hooks(step, group, call) == Rebalance::Needed {
            self.inner.rebalance(step, group);
        }
    }
}
