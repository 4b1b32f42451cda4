//! What split cursors need after a restart of the broker.

use std::collections::BTreeMap;

use super::{IdFloors, Ownership};
use crate::cursor::{ChainState, Divided, IdUse, Recall, SliceId, SliceIdsChange};
use crate::elastic::{Ended, Entry, Settled};
use crate::group::GroupChange;
use crate::group::model::{GroupEdit, Model, TopicPartition};
use crate::group::step::Step;

impl Ownership {
    /// Rebuilds the volatile half of all split cursors, and completes the steps that a crash cut short. The high
    /// watermarks must be known.
    pub(crate) fn recover(&mut self, model: &mut Model, step: &mut Step<'_>) {
        *self = Self {
            planted: self.planted,
            ..Self::default()
        };
        self.recover_some(model, step, &|_| true);
    }

    /// Recovers the groups that `concerns` selects. They must have no volatile state.
    pub(crate) fn recover_some(
        &mut self,
        model: &mut Model,
        step: &mut Step<'_>,
        concerns: &dyn Fn(&str) -> bool,
    ) {
        let mut splits = Vec::new();
        for group in model.views().filter(|group| concerns(group.id)) {
            for (tp, split) in group.split_cursors() {
                let state = self.split_mut(group.id, tp);
                state.floors = IdFloors::after_restart(group, tp);
                state.recovered = split.chains().map(|(name, _)| name).collect();
                // A member may hold no slice because of a suspension or a pause, and the broker causes its next assignment.
                state.was_revoked = group.members().next().is_some();
                state
                    .live
                    .recover(split, step.topics.log_end(tp.0, tp.1), step.now.mono_ms);
                splits.push((group.id.to_owned(), tp));
            }
        }
        for (group, tp) in splits {
            self.free_unowned_chains(&mut model.edit(step, &group), tp);
            self.edit_cursor(&mut model.edit(step, &group), tp, |edit| {
                edit.settle_recovered();
            });
        }
        let mut changes = retire_unused_ids(model, step.now.wall_ms);
        changes.extend(end_open_handovers(model, step.now.wall_ms));
        for change in changes.into_iter().filter(|change| concerns(change.group())) {
            model.record(step, change);
        }
    }

    /// Iterates over the ranges that were delivered before the restart and must be read again before slots move.
    pub(crate) fn recalls_wanted<'a>(
        &'a self,
        model: &'a Model,
    ) -> impl Iterator<Item = (&'a str, TopicPartition, Recall)> {
        self.splits.iter().flat_map(move |(group, tp, split)| {
            let cursor = model.view(group).split_cursor(tp).into_iter();
            let recalls = cursor.flat_map(|cursor| cursor.recall_wanted(&split.live));
            recalls.map(move |mut recall| {
                let skipped = model.view(group).skipped(tp).into_iter().flatten();
                recall.sieve.leave_out(skipped.copied());
                (group, tp, recall)
            })
        })
    }

    /// Frees the chains whose member no longer owns the partition.
    fn free_unowned_chains(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) {
        let view = group.view();
        let chains = view.split_cursor(tp).into_iter().flat_map(Divided::chains);
        let unowned: Vec<(String, bool)> = chains
            .filter(|(_, chain)| chain.state() == ChainState::Held)
            .filter_map(|(_, chain)| {
                let member = view.member(chain.member());
                let is_owner = member.is_some_and(|state| state.current.partitions().contains(&tp));
                (!is_owner).then(|| (chain.member().to_owned(), member.is_some()))
            })
            .collect();
        for (member_id, is_member) in unowned {
            self.free_chain(group, tp, &member_id, is_member);
        }
    }
}

/// Returns the changes that retire slice ids which were taken just before a crash and name no slice.
fn retire_unused_ids(model: &Model, at_ms: i64) -> Vec<GroupChange> {
    let mut changes = Vec::new();
    for (&(topic, partition), pool) in model.slice_id_pools() {
        let is_used = |id: SliceId, group: &str| {
            let split = model.view(group).split_cursor((topic, partition));
            split.is_some_and(|split| split.chain_with(id).is_some())
        };
        let mut by_group: BTreeMap<String, Vec<SliceId>> = BTreeMap::new();
        for id in pool.strays(is_used) {
            if let Some(IdUse::Taken { group }) = pool.get(id) {
                by_group.entry(group.to_owned()).or_default().push(id);
            }
        }
        changes.extend(by_group.into_iter().map(|(group, ids)| GroupChange::SliceIds {
            group,
            topic,
            partition,
            changes: vec![SliceIdsChange::Retired { ids, at_ms }],
        }));
    }
    changes
}

/// Returns the changes that end every decision without a result: its pending grants were lost in the restart.
fn end_open_handovers(model: &Model, now_ms: i64) -> Vec<GroupChange> {
    let mut changes = Vec::new();
    for (group, log) in model.decisions().iter() {
        for stored in log.stored().filter(|stored| stored.is_open()) {
            if let Entry::Decided(decision) = &*stored.decode() {
                let settled = Settled {
                    ended: Ended::Overtaken,
                    handover_ms: u64::try_from(now_ms.saturating_sub(decision.at_ms)).unwrap_or(0),
                };
                changes.push(GroupChange::Settled {
                    group: group.clone(),
                    number: stored.number(),
                    settled,
                });
            }
        }
    }
    changes
}
