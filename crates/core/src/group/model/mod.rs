//! The durable state of all groups. It changes only through [`GroupChange`]s, so the journal rebuilds it.
//!
//! - `state`: groups, members and assignments; `client`: what is stored of a member's client.
//! - `starts`: where a group began the partitions without a commit.
//! - `change`: the changes, and the function that applies them; `codec`: their bytes, and those of snapshots.
//! - `decisions`: the decision log of each group; `draft`: a snapshot in progress; `rebuild`: its changes.
//! - `chronicle`: the events that changes add to a group's history.
//! - `access`: one group of the model, to read ([`GroupView`]) or to change ([`GroupEdit`]).

mod access;
pub(crate) mod braked_parts;
pub(crate) mod brakes;
pub(crate) mod change;
mod chronicle;
pub(crate) mod client;
pub(crate) mod codec;
pub(crate) mod custody;
pub(crate) mod decisions;
mod draft;
pub(crate) mod file_limits;
mod generation_codec;
mod indexes;
mod parts;
mod rebuild;
pub(crate) mod release;
mod starts;
pub mod state;

pub(crate) use access::{GroupEdit, GroupView};
pub(crate) use draft::GroupsDraft;

use super::history::History;
use super::step::Step;
use crate::cursor::{IdUse, SliceId, SliceIds};
use crate::elastic::{Entry, Totals, WhyNot};
use crate::ids::TopicId;
use change::{GroupChange, Groups};
use codec::Pools;
use decisions::Decisions;

/// A partition: topic id and partition number.
pub(crate) type TopicPartition = (TopicId, i32);

/// Groups, slice ids, decision logs and histories.
#[derive(Debug, Default)]
pub(crate) struct Model {
    groups: Groups,
    /// The slice ids of each partition that was ever split. All groups draw from one pool per partition.
    slice_ids: Pools,
    decisions: Decisions,
    histories: std::collections::BTreeMap<String, History>,
    /// Counts the entries that this process added to the decision logs. Not durable: a replay counts nothing.
    totals: Totals,
    /// The snapshot in progress.
    drafting: Option<GroupsDraft>,
    /// Not durable.
    custody: std::collections::BTreeMap<String, custody::Custody>,
    pub(crate) reach: parts::Reach,
    /// Derived from the settings of groups. Every Fetch looks at the ids of those with a rate limit or a suspension.
    brakes: std::collections::BTreeMap<String, brakes::Brakes>,
    rate_limited: std::collections::BTreeSet<String>,
    suspended: std::collections::BTreeSet<String>,
}

impl Model {
    /// Encodes a snapshot.
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.draft().finish()
    }

    pub(crate) fn groups(&self) -> &Groups {
        &self.groups
    }

    pub(crate) fn decisions(&self) -> &Decisions {
        &self.decisions
    }

    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Returns the slice ids of a partition, or `None` if none is in use or retired.
    pub(crate) fn slice_ids(&self, tp: TopicPartition) -> Option<&SliceIds> {
        self.slice_ids.get(&tp)
    }

    /// Returns the slice ids of all partitions that have any.
    pub(crate) fn slice_id_pools(&self) -> &Pools {
        &self.slice_ids
    }

    /// Returns the group that uses a slice id, or `None` if the id is free or retired.
    pub(crate) fn group_of_slice(&self, tp: TopicPartition, slice: SliceId) -> Option<GroupView<'_>> {
        match self.slice_ids(tp)?.get(slice)? {
            IdUse::Taken { group } => Some(self.view(group)),
            IdUse::Retired { .. } => None,
        }
    }

    /// Applies a change. Pure and total: both a replay and [`Model::record`] go through here.
    pub(crate) fn apply(&mut self, change: &GroupChange) {
        self.capture(change.group());
        change::apply(&mut self.groups, change);
        match change {
            GroupChange::SliceIds {
                topic,
                partition,
                changes,
                ..
            } => {
                let pool = self.slice_ids.entry((*topic, *partition)).or_default();
                changes.iter().for_each(|change| pool.apply(change));
            }
            GroupChange::Decided { group, decision } => {
                self.decisions
                    .add(group, decision.at_ms, |log| log.decide((**decision).clone()));
                self.trim_decisions();
            }
            GroupChange::Refused { group, refusal } => {
                self.decisions
                    .add(group, refusal.at_ms, |log| log.refuse((**refusal).clone()));
                self.trim_decisions();
            }
            GroupChange::Settled {
                group,
                number,
                settled,
            } => self.decisions.settle(group, *number, *settled),
            GroupChange::History { group, change } => self.apply_to_history(group, change),
            // Decisions are part of the history, and stay with it.
            GroupChange::Gone { group } if !self.histories.contains_key(group) => {
                self.decisions.remove(group);
            }
            _ => {}
        }
    }

    /// Applies a change and adds it to the effects, for the journal.
    pub(crate) fn record(&mut self, step: &mut Step<'_>, change: GroupChange) {
        self.count(&change);
        let prior = chronicle::Prior::of(self, &change).map(|prior| (prior, change.group().to_owned()));
        self.apply(&change);
        step.effects.changes.push(change);
        if let Some((prior, group)) = prior {
            prior.note(&mut self.edit(step, &group));
        }
    }

    /// Takes an id for a decision that is not about a group.
    pub(crate) fn take_decision_number(&mut self, at_ms: i64) -> u64 {
        self.decisions.take_number(at_ms)
    }

    fn count(&mut self, change: &GroupChange) {
        match change {
            GroupChange::Decided { decision, .. } => self.totals.add_decision(decision.change.kind),
            GroupChange::Refused { refusal, .. } => self.count_refusal(&refusal.why_not),
            GroupChange::Settled {
                group,
                number,
                settled,
            } => {
                if let Some(stored) = self.decisions.get(group).and_then(|log| log.find(*number))
                    && let Entry::Decided(decision) = &*stored.decode()
                {
                    self.totals.add_end(decision.change.kind, *settled);
                }
            }
            _ => {}
        }
    }

    fn count_refusal(&mut self, why_not: &WhyNot) {
        self.totals.add_refusal(why_not);
    }
}
