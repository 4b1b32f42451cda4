//! Divides the records that members may get into the components that drain at a pace of their own.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use anabranch_core::cursor::{ChainState, Divided};
use anabranch_core::group::account::{ItemizedAccount, SlotState};
use anabranch_core::ids::Offset;
use anabranch_core::node::Node;
use anabranch_core::slots::SlotSet;
use anabranch_wire::slot::SLOTS;

use crate::broker::progress::{GroupProgress, Progress};

/// A slice with less than an even part of the slots, divided by this, is slow because of a hot key.
const HOT_SLICE_DIVISOR: usize = 4;

/// Some of a group's unread records. Suspended ones are in none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::admin) enum Component {
    /// Those that are not set apart.
    Waiting,
    /// A deferred backlog, or the records of loud keys.
    Later,
    /// Those of a part with a rate limit, by its index among the brakes.
    Limited { part: usize, records_per_second: u64 },
    /// Those that no other member will take from this one, by a hash of its id. They are in one of the first two as well.
    Member(u64),
}

/// The lag of a [`Component`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::admin) struct ComponentLag {
    pub(in crate::admin) records: u64,
    /// Whether one of them has waited for longer than a few commits take, or may have.
    pub(in crate::admin) is_old: bool,
    /// A hash of a member's slots. Its records jump when that changes.
    pub(in crate::admin) slots: u64,
}

pub(in crate::admin) type Components = BTreeMap<Component, ComponentLag>;

/// The records of a component in one partition.
pub(super) struct InPartition {
    pub(super) component: Component,
    pub(super) lag: ComponentLag,
    /// The lowest offset at which they resume.
    pub(super) from: Offset,
}

impl ComponentLag {
    pub(super) fn add(&mut self, other: Self) {
        self.records = self.records.saturating_add(other.records);
        self.is_old |= other.is_old;
        self.slots = self.slots.wrapping_add(other.slots);
    }
}

/// Returns the components of a partition's records. Their ages are not known yet.
pub(super) fn of(
    node: &Node,
    group: &str,
    reading: &GroupProgress<'_>,
    progress: &Progress<'_>,
    hasher: &RandomState,
) -> Vec<InPartition> {
    let account = reading.itemized(progress);
    let total = account.total;
    let part = |component, records, from| InPartition {
        component,
        lag: ComponentLag {
            records,
            ..ComponentLag::default()
        },
        from,
    };
    let later_from = total.slowed_from.unwrap_or(progress.committed);
    let mut found = vec![
        part(Component::Waiting, total.waiting, total.waiting_from),
        part(Component::Later, total.deferred + total.loud, later_from),
    ];
    found.extend(account.limits.iter().map(|limit| {
        let component = Component::Limited {
            part: limit.part,
            records_per_second: limit.records_per_second,
        };
        part(component, limit.records, limit.from)
    }));
    found.retain(|part| part.lag.records > 0);
    let Some(split) = progress.split else {
        return found;
    };
    let state = node.groups().groups().get(group);
    let fixed = fixed_slots(split, &account, state.is_some_and(|state| state.paused));
    let chains = split.chains().map(|(_, chain)| chain);
    let held = Vec::from_iter(chains.filter(|chain| chain.state() == ChainState::Held && !fixed.is_empty()));
    let slots = Vec::from_iter(held.iter().map(|chain| chain.slots().intersection(&fixed)));
    let records = reading.records_of(progress, &slots);
    for ((chain, slots), records) in held.iter().zip(&slots).zip(records) {
        let member = Component::Member(hasher.hash_one(chain.member()));
        let mut own = part(member, records, chain.position().offset);
        own.lag.slots = hasher.hash_one((progress.key(), slots));
        found.push(own);
    }
    found
}

/// Returns the slots whose records no member that finishes early will take over.
fn fixed_slots(split: &Divided, account: &ItemizedAccount, is_paused: bool) -> SlotSet {
    if let Some(deferral) = split.deferral() {
        let has_backlog = account.total.deferred > 0;
        return if has_backlog {
            deferral.backlog_slots()
        } else {
            SlotSet::empty()
        };
    }
    if !account.slots.is_empty() {
        let loud = account.slots.iter().filter(|lag| lag.state == SlotState::Loud);
        return loud.map(|lag| lag.slot).collect();
    }
    if account.total.waiting == 0 {
        return SlotSet::empty();
    }
    if is_paused {
        return SlotSet::all();
    }
    let chains = split.chains().map(|(_, chain)| chain);
    let held = Vec::from_iter(chains.filter(|chain| chain.state() == ChainState::Held));
    let slowest = held.iter().min_by_key(|chain| chain.position().offset);
    let slots = slowest.map(|chain| chain.slots());
    let hot = slots.filter(|slots| slots.len() * held.len() * HOT_SLICE_DIVISOR < SLOTS);
    hot.unwrap_or_default()
}
