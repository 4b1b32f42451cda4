//! Spreads lots evenly over the members that may have them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Extent, Holders, Reader, Readiness, may_yield, unowned};
use crate::elastic::MemberId;
use crate::group::model::TopicPartition;
use crate::ordering::Deferral;
use crate::slots::SlotSet;

/// Slots of one partition that the same members may have.
#[derive(Clone, Debug)]
pub(super) struct Lot<'a> {
    pub(super) tp: TopicPartition,
    pub(super) slots: SlotSet,
    pub(super) holders: Holders,
    pub(super) candidates: Vec<&'a MemberId>,
    /// The most members that may share it.
    pub(super) width: usize,
    /// The uncommitted records of its partition.
    pub(super) lag: u64,
    pub(super) may_even: bool,
    /// Whether it adds to the load of its receivers.
    pub(super) is_counted: bool,
    /// Set if it has both sides of this boundary.
    pub(super) keys_of: Option<&'a Deferral>,
}

/// The members that are to share a lot.
pub(super) type Receivers<'a> = BTreeSet<&'a MemberId>;

/// How many lots a member receives, and its part of their records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    lots: usize,
    records: u64,
}

#[derive(Default)]
struct Loads<'a>(BTreeMap<&'a MemberId, Load>);

impl<'a> Loads<'a> {
    fn of(&self, id: &MemberId) -> Load {
        self.0.get(id).copied().unwrap_or_default()
    }

    fn add(&mut self, id: &'a MemberId, lot: &Lot<'_>) {
        let load = self.0.entry(id).or_default();
        load.lots += usize::from(lot.is_counted);
        load.records = load.records.saturating_add(lot.lag / lot.width as u64);
    }

    fn remove(&mut self, id: &'a MemberId, lot: &Lot<'_>) {
        let load = self.0.entry(id).or_default();
        load.lots -= usize::from(lot.is_counted);
        load.records = load.records.saturating_sub(lot.lag / lot.width as u64);
    }
}

/// Returns the receivers of each lot: its holders as far as they may stay, and then the members with the fewest lots.
pub(super) fn choose_receivers<'a>(
    lots: &[Lot<'a>],
    readers: &BTreeMap<MemberId, Reader>,
    extent: Extent,
) -> Vec<Receivers<'a>> {
    let mut loads = Loads::default();
    let mut chosen = Vec::new();
    let mut gained = BTreeSet::new();
    for lot in lots {
        let holding = lot.candidates.iter().filter(|id| lot.holders.contains_key(**id));
        let mut receivers = Receivers::from_iter(holding.copied());
        if receivers.len() > lot.width {
            receivers.clear();
        }
        receivers.iter().for_each(|id| loads.add(id, lot));
        gained.extend(receivers.iter().map(|id| (lot.tp, *id)));
        chosen.push(receivers);
    }
    let mut largest_first = Vec::from_iter(lots.iter().zip(&mut chosen));
    largest_first.retain(|(lot, receivers)| receivers.len() < lot.width);
    largest_first.sort_by_key(|(lot, _)| Reverse(lot.lag));
    for (lot, receivers) in largest_first {
        let others = lot.candidates.iter().filter(|id| !receivers.contains(**id));
        let mut others = Vec::from_iter(others.copied());
        others.sort_by_key(|id| {
            let is_new = !lot.holders.contains_key(*id);
            // Single slots in one slice would wait for each other, and share a rate limit.
            let shares_slice = lot.slots.len() == 1 && gained.contains(&(lot.tp, *id));
            (is_new, readers[*id].readiness, shares_slice, loads.of(id))
        });
        for id in others.into_iter().take(lot.width - receivers.len()) {
            loads.add(id, lot);
            gained.insert((lot.tp, id));
            receivers.insert(id);
        }
    }
    if extent == Extent::Even {
        for (lot, receivers) in lots.iter().zip(&mut chosen).filter(|(lot, _)| lot.may_even) {
            relieve(lot, receivers, readers, &mut loads);
        }
    }
    chosen
}

/// Replaces the receivers of a lot that have at least two lots more than another candidate.
fn relieve<'a>(
    lot: &Lot<'a>,
    receivers: &mut Receivers<'a>,
    readers: &BTreeMap<MemberId, Reader>,
    loads: &mut Loads<'a>,
) {
    for id in receivers.clone() {
        let ready = lot
            .candidates
            .iter()
            .filter(|other| !receivers.contains(**other) && readers[**other].readiness == Readiness::Ready);
        if let Some(&other) = ready.min_by_key(|other| loads.of(other))
            && loads.of(other).lots + 1 < loads.of(id).lots
            && may_yield(readers, id)
        {
            receivers.remove(id);
            loads.remove(id, lot);
            receivers.insert(other);
            loads.add(other, lot);
        }
    }
}

impl Lot<'_> {
    /// Returns who is to have which of its slots. A member gets one run of those that are free.
    pub(super) fn distribute(
        &self,
        receivers: &Receivers<'_>,
        readers: &BTreeMap<MemberId, Reader>,
        extent: Extent,
    ) -> Holders {
        let mut holders = self.holders.clone();
        let Some(best) = receivers.iter().map(|id| readers[*id].readiness).min() else {
            return holders;
        };
        let takers = receivers.iter().filter(|id| readers[**id].readiness == best);
        let mut takers = Vec::from_iter(takers.copied());
        // A whole partition is better off with the wrong member than with an absent one.
        if best != Readiness::Absent || !self.slots.is_all() {
            holders.retain(|id, _| receivers.contains(id) || !may_yield(readers, id));
        }
        let count = |holders: &Holders, id: &MemberId| holders.get(id).map_or(0, SlotSet::len);
        let held: usize = takers.iter().map(|id| count(&holders, id)).sum();
        let mut left = held + unowned(&holders, &self.slots).len();
        // A smaller difference does not repay a revocation.
        let is_short = |id: &&MemberId| 4 * count(&holders, id) < 3 * (left / takers.len());
        if extent == Extent::Even && self.may_even && best == Readiness::Ready && takers.iter().any(is_short)
        {
            for id in takers.iter().filter(|id| may_yield(readers, id)) {
                if let Some(own) = holders.get_mut(*id) {
                    *own = own.iter().take(left.div_ceil(takers.len())).collect();
                }
            }
        }
        let free = unowned(&holders, &self.slots);
        let mut free = free.iter();
        takers.sort_by_key(|id| Reverse(count(&holders, id)));
        for (index, id) in takers.iter().enumerate() {
            let level = left.div_ceil(takers.len() - index);
            let missing = level.saturating_sub(count(&holders, id));
            let gained = SlotSet::from_iter(free.by_ref().take(missing));
            if !gained.is_empty() {
                holders.entry((*id).clone()).or_default().insert_all(&gained);
            }
            left -= count(&holders, id);
        }
        holders
    }
}
