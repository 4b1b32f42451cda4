//! Splitting co-partitioned topics before their owner gets into a backlog.
//!
//! A member does not read its topics in step, so a move in the middle of a backlog separates records that it would
//! have joined. A *lull* is a time at which the members have processed all that they were sent of a set of siblings:
//! the start of the group, or a while without records. The records after it are held back until it is known whether
//! they are a backlog that another member can share. `lull` has the rules.
//!
//! A Fetch of a log offset names no member. One with the owner's client id, address and software counts as the
//! owner's, and ends the lull unless it asks for the very offset of the lull.

use std::collections::{BTreeMap, BTreeSet};

use super::lull::{Lull, Ration, Stage, Surroundings};
use crate::cursor::{Record, SliceOffset};
use crate::elastic::clients::Clients;
use crate::elastic::inference::Inference;
use crate::elastic::ownership::Ownership;
use crate::elastic::partition_map::PartitionMap;
use crate::group::Caller;
use crate::group::model::{GroupEdit, Model, TopicPartition};

/// The lulls of all groups.
#[derive(Debug, Default)]
pub(crate) struct Lulls {
    /// By group and first sibling.
    lulls: PartitionMap<Lull>,
    /// The groups that have a lull in each partition, each with its first sibling.
    groups: BTreeMap<TopicPartition, BTreeMap<String, TopicPartition>>,
}

/// The result of [`Lulls::screen`].
#[derive(Debug, Default)]
pub(in crate::elastic) struct Screened {
    pub(in crate::elastic) ration: Ration,
    /// The groups whose records are held back from now on.
    pub(in crate::elastic) to_plan: Vec<String>,
    /// The partitions whose records are held back no longer.
    pub(in crate::elastic) released: Vec<TopicPartition>,
}

impl Lulls {
    /// Drops the lulls of topics that are no longer co-partitioned. If the group starts, begins one in all siblings.
    pub(in crate::elastic) fn assigned(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        is_start: bool,
    ) {
        let (view, sets) = (group.view(), ownership.siblings());
        self.end_if(view.id, |first, lull| {
            let siblings: BTreeSet<_> = sets.of(view.id, first).into_iter().collect();
            is_start || !lull.partitions().eq(siblings)
        });
        self.lulls.retain(view.id, |_, lull| {
            lull.assigned(view);
            true
        });
        let all = sets.sets(view.id).iter().filter(|_| is_start);
        for first in all.filter_map(|set| group.topics().by_id(*set.first()?)) {
            for partition in 0..first.partitions {
                let siblings = sets.of(view.id, (first.id, partition));
                if siblings.iter().all(|tp| view.sharers(*tp).is_none()) {
                    self.begin(group, ownership, (first.id, partition), true);
                }
            }
        }
    }

    /// Begins a lull in a partition and its siblings, unless they have one or the group is declared.
    pub(in crate::elastic) fn begin(
        &mut self,
        group: &GroupEdit<'_, '_>,
        ownership: &Ownership,
        first: TopicPartition,
        is_start: bool,
    ) {
        if self.get(group.id, first).is_some() || Inference::of(group.view(), group.topics()).is_none() {
            return;
        }
        let siblings = ownership.siblings().of(group.id, first);
        *self.lulls.get_or_default(group.id, first) =
            Lull::new(group.view(), (ownership, group.topics()), &siblings, is_start);
        for tp in siblings {
            self.groups
                .entry(tp)
                .or_default()
                .insert(group.id.to_owned(), first);
        }
    }

    /// Decides how much a Fetch gets that would be served, and ends the lulls that it breaks.
    pub(in crate::elastic) fn screen(
        &mut self,
        model: &Model,
        around: Surroundings<'_>,
        caller: &Caller,
        (tp, at): (TopicPartition, SliceOffset),
    ) -> Screened {
        let (mut screened, mut ended) = (Screened::default(), Vec::new());
        for (id, first) in self.groups.get(&tp).into_iter().flatten() {
            let group = model.view(id);
            let sender = around.clients.likely_fetcher(group, caller, (tp, at));
            let (Some(member_id), Some(lull)) = (sender, self.lulls.get_mut(id, *first)) else {
                continue;
            };
            let was_quiet = lull.is_quiet();
            match lull.screen(group, around, member_id, (tp, at)) {
                Some(ration) => {
                    screened.ration = screened.ration.max(ration);
                    screened
                        .to_plan
                        .extend((was_quiet && !lull.is_quiet()).then(|| id.clone()));
                }
                None => ended.push((id.clone(), *first, was_quiet)),
            }
        }
        for (id, first, was_quiet) in ended {
            let siblings = self.end(&id, first);
            screened
                .released
                .extend(siblings.into_iter().filter(|_| !was_quiet));
        }
        screened
    }

    /// Notes the record that a Fetch with [`Ration::FirstRecord`] gets, with its slot in each group.
    pub(crate) fn first_read(&mut self, tp: TopicPartition, in_group: impl Fn(&str) -> Record) {
        for (id, first) in self.groups.get(&tp).into_iter().flatten() {
            if let Some(lull) = self.lulls.get_mut(id, *first) {
                lull.first_read(tp, in_group(id));
            }
        }
    }

    /// Returns whether a commit is that of a first record after a lull, which says nothing about its member's pace.
    pub(in crate::elastic) fn is_first_commit(&self, group: &str, tp: TopicPartition, offset: i64) -> bool {
        let first = self.groups.get(&tp).and_then(|groups| groups.get(group));
        let lull = first.and_then(|first| self.get(group, *first));
        lull.is_some_and(|lull| lull.follows_first(tp, offset))
    }

    /// Ends the lulls that are over, and finds those that the planner may split. Runs before each snapshot of a
    /// planning round.
    pub(crate) fn review(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        (clients, ownership): (&Clients, &Ownership),
    ) {
        let view = group.view();
        let around = Surroundings {
            clients,
            ownership,
            topics: group.topics(),
            now_ms: group.now().mono_ms,
        };
        let mut woken = self.end_if(view.id, |_, lull| lull.is_over(view, around));
        let any_early = self
            .lulls
            .of_group(view.id)
            .any(|(_, lull)| lull.is_early(view, around));
        self.lulls.retain(view.id, |_, lull| {
            lull.update_stage(view, around, any_early);
            woken.extend(lull.firsts_due(view, around));
            true
        });
        group.effects().moved.extend(woken);
    }

    /// Notes that the planner splits a partition and its siblings.
    pub(in crate::elastic) fn split(&mut self, group: &str, first: TopicPartition, now_ms: u64) {
        if let Some(lull) = self.lulls.get_mut(group, first) {
            lull.split(now_ms);
        }
    }

    /// Keeps the records that the planner could split held back while their group is taken from Kafka.
    pub(crate) fn await_takeover(&mut self, group: &str, now_ms: u64) {
        self.lulls.retain(group, |_, lull| {
            lull.await_takeover(now_ms);
            true
        });
    }

    /// Lets the records go that the planner could have split, and did not.
    pub(crate) fn release_unsplit(&mut self, group: &mut GroupEdit<'_, '_>) {
        let woken = self.end_if(group.id, |_, lull| lull.stage() == Some(Stage::Ready));
        group.effects().moved.extend(woken);
    }

    pub(super) fn get(&self, group: &str, first: TopicPartition) -> Option<&Lull> {
        self.lulls.get(group, first)
    }

    /// Returns whether any records of a group are held back for a decision.
    pub(in crate::elastic) fn is_holding(&self, group: &str) -> bool {
        self.lulls.of_group(group).any(|(_, lull)| lull.stage().is_some())
    }

    pub(in crate::elastic) fn forget_group(&mut self, group: &str) {
        self.end_if(group, |_, _| true);
    }

    /// Ends those lulls of a group for which `is_over` returns true. Returns their partitions.
    fn end_if(
        &mut self,
        group: &str,
        is_over: impl Fn(TopicPartition, &Lull) -> bool,
    ) -> Vec<TopicPartition> {
        let over = self
            .lulls
            .of_group(group)
            .filter(|(first, lull)| is_over(*first, lull));
        let over: Vec<TopicPartition> = over.map(|(first, _)| first).collect();
        over.into_iter()
            .flat_map(|first| self.end(group, first))
            .collect()
    }

    fn end(&mut self, group: &str, first: TopicPartition) -> Vec<TopicPartition> {
        let siblings: Vec<_> = self
            .get(group, first)
            .into_iter()
            .flat_map(Lull::partitions)
            .collect();
        self.lulls.remove(group, first);
        for tp in &siblings {
            if let Some(groups) = self.groups.get_mut(tp) {
                groups.remove(group);
                if groups.is_empty() {
                    self.groups.remove(tp);
                }
            }
        }
        siblings
    }
}
