//! A standing split: members without a partition get a slice before there is a backlog (`elastic.split.standing`).
//!
//! Only such a member causes a move, so a group whose members stay has none while it is calm.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anabranch_wire::slot::SLOTS;

use super::candidates::Holding;
use super::deal::Cuts;
use super::{Gather, Place};
use crate::elastic::planner::cut::{EMPTY_WIDTH, weigh_empty};
use crate::elastic::planner::inputs::{Candidate, DivideInputs, IdleMember, NEEDY_MAX};
use crate::elastic::planner::snapshot::Reading;
use crate::elastic::planner::split::obstacle;
use crate::slots::SlotSet;

/// No member is interrupted for less than one of so many parts of an even slice.
const LEAST_OF_EVEN: usize = 10;

/// A partition that can be split now, and the members that are to join its holders.
#[derive(Default)]
struct Sharing<'a> {
    holdings: Vec<Holding<'a>>,
    newcomers: Vec<IdleMember>,
}

impl Sharing<'_> {
    fn members(&self) -> usize {
        self.holdings.len() + self.newcomers.len()
    }
}

impl Holding<'_> {
    fn slots(&self) -> SlotSet {
        self.share.map_or_else(SlotSet::all, |slice| slice.slots.clone())
    }

    fn reading(&self) -> Option<&Reading> {
        Some(&self.view.partitions.get(&self.partition)?.reading)
    }
}

impl<'a> Gather<'a> {
    /// Returns the cuts that give each idle member a slice of the partition with most arrivals for each member.
    pub(in crate::elastic::planner) fn deal_standing(&self) -> Cuts {
        let mut cuts = Cuts::default();
        let snapshot = self.snapshot;
        if !snapshot.settings.is_standing || !self.held.is_empty() || self.are_members_joining() {
            return cuts;
        }
        let mut idle = self.needy();
        idle.retain(|one| !one.drained && self.load(&one.id).1 == 0 && !self.is_moved(&one.id));
        idle.truncate(NEEDY_MAX);
        if idle.is_empty() {
            return cuts;
        }
        let mut partitions: BTreeMap<Place, Sharing<'a>> = BTreeMap::new();
        for holding in self.holdings(|_| true) {
            partitions
                .entry(holding.place())
                .or_default()
                .holdings
                .push(holding);
        }
        partitions.retain(|_, sharing| self.is_ready(sharing));
        for newcomer in idle {
            let member = snapshot.members.get(&newcomer.id);
            let open = partitions.iter_mut().filter(|((topic, _), sharing)| {
                let has_room =
                    |holding: &Holding<'_>| sharing.members() < holding.view.settings.slices_max as usize;
                member.is_some_and(|member| member.may_share(*topic)) && sharing.holdings.iter().all(has_room)
            });
            let busiest = open.min_by_key(|(place, sharing)| {
                let per_min = snapshot
                    .traffic
                    .get(place)
                    .map_or(0, |traffic| traffic.steady_per_min);
                (Reverse(per_min / sharing.members() as u64), sharing.members())
            });
            if let Some((_, sharing)) = busiest {
                sharing.newcomers.push(newcomer);
            }
        }
        for sharing in partitions
            .into_values()
            .filter(|sharing| !sharing.newcomers.is_empty())
        {
            self.cut_evenly(sharing, &mut cuts);
        }
        if !cuts.uncounted.is_empty() {
            cuts.questions.clear();
        }
        cuts
    }

    /// Returns whether a partition has a committed offset, and all its slots are with members that can revoke.
    fn is_ready(&self, Sharing { holdings, .. }: &Sharing<'a>) -> bool {
        holdings
            .iter()
            .map(|holding| holding.slots().len())
            .sum::<usize>()
            == SLOTS
            && holdings.iter().all(|holding| {
                !self.snapshot.uncommitted.contains(&holding.place())
                    && obstacle(&self.without_backlog(holding, &[])).is_none()
            })
    }

    /// Gives the newcomers what the widest slices have beyond an even one.
    fn cut_evenly(&self, mut sharing: Sharing<'a>, cuts: &mut Cuts) {
        let even = SLOTS / sharing.members();
        let least = (even / LEAST_OF_EVEN).max(1);
        sharing
            .holdings
            .sort_by_key(|holding| Reverse(holding.slots().len()));
        let mut lacking = vec![even; sharing.newcomers.len()];
        let mut slice_ids = 0;
        for holding in &sharing.holdings {
            // Its count also lists the records that the owner may be working on.
            if matches!(holding.reading(), Some(Reading::Plain(unsplit)) if unsplit.counts.is_none()) {
                cuts.uncounted.insert(holding.place());
            }
            let mut kept = holding.slots().len();
            let mut surplus = kept.saturating_sub(even).max(least).min(kept.saturating_sub(1));
            let mut needy = Vec::new();
            for (newcomer, lacks) in sharing.newcomers.iter().zip(&mut lacking) {
                let part = surplus.min(*lacks);
                if part >= least {
                    needy.push(IdleMember {
                        // The deal rounds a small part down to whole atoms.
                        arrivals: part as u64 + u64::from(EMPTY_WIDTH / 2),
                        ..newcomer.clone()
                    });
                    *lacks -= part;
                    surplus -= part;
                    kept -= part;
                }
            }
            if needy.is_empty() {
                return;
            }
            let mut candidate = self.without_backlog(holding, &needy);
            candidate.arrivals = kept as u64;
            candidate.ids_left = candidate.ids_left.saturating_sub(slice_ids);
            slice_ids += needy.len() as u32 + 1;
            cuts.questions.push(DivideInputs {
                paused: false,
                needy,
                candidates: vec![candidate],
                more_candidates: 0,
                victim: Some(weigh_empty(&holding.slots())),
            });
        }
    }

    /// Returns a holding as a candidate that is split whatever records it has.
    pub(super) fn without_backlog(&self, holding: &Holding<'a>, needy: &[IdleMember]) -> Candidate {
        let mut candidate = self.candidate(holding, needy);
        candidate.remaining = 0;
        candidate.handed_out = 0;
        candidate.hottest = None;
        candidate.rules.split_min_remaining = 0;
        candidate
    }
}
