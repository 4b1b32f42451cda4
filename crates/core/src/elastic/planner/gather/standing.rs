//! A standing split (`elastic.split.standing`): every partition is spread evenly over its subscribers.
//!
//! That happens once after each change of members or partitions, so it cannot undo the relief of a slow member
//! again and again. `control::standing` says when, and `layout` has the arithmetic. Until then a member that has
//! nothing inherits the slices of one that leaves, which interrupts no other.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_wire::slot::SLOTS;

use super::candidates::Holding;
use super::deal::Cuts;
use super::{Gather, Place, is_unresponsive, of, sharing};
use crate::elastic::planner::cut::weigh_empty;
use crate::elastic::planner::decision::WhyNot;
use crate::elastic::planner::grant;
use crate::elastic::planner::inputs::{
    Candidate, DivideInputs, GrantInputs, IdleMember, NEEDY_MAX, Receiver,
};
use crate::elastic::planner::layout::{self, Row, Widths};
use crate::elastic::planner::settings::Mode;
use crate::elastic::planner::snapshot::{DividedView, MemberState, Reading, Snapshot};
use crate::elastic::planner::split::{choose, obstacle};
use crate::limits::STANDING_SLICES_MAX;
use crate::slots::SlotSet;

/// A partition that has not been seen even since the last change.
struct Pending<'a> {
    place: Place,
    holdings: Vec<Holding<'a>>,
    /// What each holder has to give to whom; `None` while some slots are not settled with a member.
    transfers: Option<BTreeMap<String, BTreeMap<String, usize>>>,
}

impl Pending<'_> {
    fn is_even(&self) -> bool {
        self.transfers.as_ref().is_some_and(BTreeMap::is_empty)
    }
}

/// Why a partition is not spread now.
enum Wait {
    /// It will pass soon. The other partitions wait too, so that a member revokes once for all of them.
    Brief(String),
    Open(String),
}

impl From<WhyNot> for Wait {
    fn from(why_not: WhyNot) -> Self {
        match why_not {
            WhyNot::InTransit | WhyNot::Cooldown { .. } => Self::Brief(why_not.sentence()),
            _ => Self::Open(why_not.sentence()),
        }
    }
}

impl Holding<'_> {
    fn slots(&self) -> SlotSet {
        self.share.map_or_else(SlotSet::all, |slice| slice.slots.clone())
    }

    /// Returns whether it is unsplit and not counted. That count lists the records that its owner may be working on.
    fn needs_count(&self) -> bool {
        let reading = self
            .view
            .partitions
            .get(&self.partition)
            .map(|view| &view.reading);
        matches!(reading, Some(Reading::Plain(unsplit)) if unsplit.counts.is_none())
    }
}

impl Snapshot {
    /// Returns the partitions of a standing split that have become even.
    pub(in crate::elastic) fn newly_even(&self) -> Vec<Place> {
        let pending = Gather::new(self).pending().into_iter();
        pending.filter(Pending::is_even).map(|one| one.place).collect()
    }

    /// Returns a sentence about what a standing split waits for, if a partition is not even.
    pub(crate) fn standing_wait(&self) -> Option<String> {
        let gather = Gather::new(self);
        let mut uneven = gather.pending().into_iter().filter(|one| !one.is_even());
        uneven.find_map(|one| {
            let (topic, partition) = one.place;
            let view = self.topics.get(&topic)?;
            let (Wait::Brief(why) | Wait::Open(why)) =
                gather.group_wait().or_else(|| gather.spread(&one).err())?;
            Some(format!(
                "The standing split waits to spread {} evenly: {why}.",
                of(topic, view, partition)
            ))
        })
    }
}

impl<'a> Gather<'a> {
    /// Returns the cuts that make all partitions even.
    pub(in crate::elastic::planner) fn deal_standing(&self) -> Cuts {
        let mut cuts = Cuts::default();
        if !self.snapshot.settings.is_standing || !self.held.is_empty() || self.group_wait().is_some() {
            return cuts;
        }
        for pending in self.pending().iter().filter(|one| !one.is_even()) {
            match self.spread(pending) {
                Ok(_) if pending.holdings.iter().any(Holding::needs_count) => {
                    cuts.uncounted.insert(pending.place);
                }
                Ok(questions) => cuts.questions.extend(questions),
                Err(Wait::Brief(_)) => return Cuts::default(),
                Err(Wait::Open(_)) => {}
            }
        }
        if !cuts.uncounted.is_empty() {
            cuts.questions.clear();
        }
        cuts
    }

    fn group_wait(&self) -> Option<Wait> {
        let wait_s = self.snapshot.memory.spread_in_ms.div_ceil(1_000);
        if self.snapshot.paused {
            Some(WhyNot::Paused.into())
        } else if wait_s > 0 {
            Some(Wait::Open(format!(
                "members or partitions have changed, and it waits another {wait_s} s for further changes"
            )))
        } else if self.has_backlog() {
            Some(Wait::Open(
                "a member is behind, and keys go by the members' speeds until it has caught up".into(),
            ))
        } else {
            self.are_members_joining()
                .then(|| Wait::Brief("members are joining".into()))
        }
    }

    fn has_backlog(&self) -> bool {
        !self.snapshot.memory.roles.keepers.is_empty()
            || self
                .snapshot
                .members
                .values()
                .any(|member| member.progress.is_behind)
    }

    /// Lays out all partitions that may be split, and returns those that are not known to be even.
    fn pending(&self) -> Vec<Pending<'a>> {
        let snapshot = self.snapshot;
        let topics = || {
            snapshot.topics.iter().filter(|(topic, view)| {
                view.settings.mode == Mode::Slices
                    && snapshot
                        .members
                        .values()
                        .any(|member| member.topics.contains(topic))
            })
        };
        let places =
            || topics().flat_map(|(topic, view)| view.partitions.keys().map(|number| (*topic, *number)));
        let is_pending = |place: &Place| !snapshot.memory.evened.contains(place);
        if !snapshot.settings.is_standing || !places().any(|place| is_pending(&place)) {
            return Vec::new();
        }
        // Co-partitioned topics are one topic here, but each has slices of its own.
        let affordable = STANDING_SLICES_MAX / places().count().max(snapshot.memory.partitions);
        let readers_max = affordable.max(snapshot.members.len().div_ceil(places().count()));
        let mut holdings = BTreeMap::<Place, Vec<Holding<'a>>>::new();
        for holding in self.holdings(|_| true) {
            holdings.entry(holding.place()).or_default().push(holding);
        }
        let subscribers = Vec::from_iter(topics().map(|(topic, _)| {
            let members = snapshot
                .members
                .iter()
                .filter(|(_, member)| member.topics.contains(topic));
            Vec::from_iter(members.map(|(id, _)| id.as_str()))
        }));
        let mut rows = Vec::new();
        for ((topic, view), subscribers) in topics().zip(&subscribers) {
            rows.extend(view.partitions.keys().map(|number| {
                let held = holdings.get(&(*topic, *number)).into_iter().flatten();
                Row {
                    subscribers,
                    readers: readers_max
                        .min(subscribers.len())
                        .min(view.settings.slices_max as usize),
                    held: held.map(|one| (one.owner.as_str(), one.slots().len())).collect(),
                }
            }));
        }
        let laid_out = places().zip(rows.iter().zip(layout::targets(&rows)));
        let pending = laid_out.filter(|(place, _)| is_pending(place));
        Vec::from_iter(pending.map(|(place, (row, targets))| Pending {
            place,
            holdings: holdings.remove(&place).unwrap_or_default(),
            transfers: transfers(row, &targets),
        }))
    }

    /// Returns the cuts that make one partition even.
    fn spread(&self, pending: &Pending<'a>) -> Result<Vec<DivideInputs>, Wait> {
        if self.snapshot.uncommitted.contains(&pending.place) {
            return Err(Wait::Open("the group has committed no offset in it yet".into()));
        }
        let Some(transfers) = &pending.transfers else {
            let why = "some of its slots are moving, or wait at a slow record".into();
            return Err(if self.moved.is_empty() {
                Wait::Open(why)
            } else {
                Wait::Brief(why)
            });
        };
        let mut questions = Vec::new();
        let mut slice_ids = 0;
        for holding in &pending.holdings {
            let Some(parts) = transfers.get(holding.owner) else {
                continue;
            };
            let needy = Vec::from_iter(parts.iter().take(NEEDY_MAX).map(|(id, part)| IdleMember {
                id: id.clone(),
                drained: false,
                for_ms: 0,
                arrivals: *part as u64,
            }));
            let slots = holding.slots();
            let mut candidate = self.without_backlog(holding, &needy);
            if let Some(why_not) = obstacle(&candidate) {
                return Err(why_not.into());
            }
            for id in parts.keys().chain([holding.owner]) {
                self.check_ready(id)?;
            }
            candidate.arrivals =
                (slots.len() as u64).saturating_sub(needy.iter().map(|one| one.arrivals).sum());
            // The layout keeps `elastic.slices.max`, also where one holder replaces another.
            candidate.sharers = 0;
            candidate.ids_left = candidate.ids_left.saturating_sub(slice_ids);
            slice_ids += needy.len() as u32 + 1;
            let inputs = DivideInputs {
                paused: false,
                needy,
                candidates: vec![candidate],
                more_candidates: 0,
                victim: Some(weigh_empty(
                    &slots,
                    parts.values().copied().min().unwrap_or(SLOTS),
                )),
            };
            choose(&inputs).map_err(|(why_not, _)| why_not)?;
            questions.push(inputs);
        }
        Ok(questions)
    }

    /// Checks that a member can be interrupted now.
    fn check_ready(&self, id: &str) -> Result<(), Wait> {
        let snapshot = self.snapshot;
        let member = snapshot
            .members
            .get(id)
            .filter(|member| member.takes() && !is_unresponsive(snapshot, id));
        let member = member.ok_or_else(|| Wait::Open(format!("member {id} is away, paused or stalled")))?;
        let left_ms = self.takes_in_ms(id);
        if let Some(((member, ..), reason)) =
            snapshot.unrevocable.iter().find(|((holder, ..), _)| holder == id)
        {
            Err(WhyNot::Ineligible {
                member: member.clone(),
                text: reason.to_string(),
            }
            .into())
        } else if self.is_in_a_move(member) || self.is_moved(id) {
            Err(WhyNot::InTransit.into())
        } else if left_ms > 0 {
            Err(WhyNot::Cooldown { left_ms }.into())
        } else {
            Ok(())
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

    /// Turns a grant in a calm standing split into one for each heir. Slots of several leavers get as many heirs.
    pub(in crate::elastic::planner) fn inherit(
        &mut self,
        offer: GrantInputs,
        split: &DividedView,
    ) -> Vec<GrantInputs> {
        if !self.snapshot.settings.is_standing || self.has_backlog() || grant::takers(&offer).len() != 1 {
            return vec![offer];
        }
        let holders = sharing(split);
        let usual = (SLOTS - offer.slots.len()).div_ceil(holders.len().max(1)).max(1);
        let leavers = ((offer.slots.len() + usual / 2) / usual).max(1);
        let heirs = self.heirs(&offer, &holders, leavers);
        if heirs.is_empty() {
            return vec![offer];
        }
        let slots = Vec::from_iter(offer.slots.iter());
        let parts = slots.chunks(slots.len().div_ceil(heirs.len()).max(1));
        let grants = parts.zip(heirs).map(|(part, heir)| {
            *self.inherited.entry(heir).or_default() += part.len();
            GrantInputs {
                slots: part.iter().copied().collect(),
                remaining: offer.remaining.saturating_mul(part.len() as u64) / slots.len() as u64,
                receivers: vec![Receiver {
                    id: heir.to_owned(),
                    load: self.load(heir).0,
                    slots: split.shares.get(heir).map_or(0, |slice| slice.slots.len() as u32),
                }],
                ..offer.clone()
            }
        });
        grants.collect()
    }

    /// Returns up to `count` heirs: members that have nothing, the same in all partitions, then those with fewest slots.
    fn heirs(&self, offer: &GrantInputs, holders: &BTreeSet<&String>, count: usize) -> Vec<&'a str> {
        let snapshot = self.snapshot;
        let mut totals = self.inherited.clone();
        for holding in self.holdings(|_| true) {
            *totals.entry(holding.owner).or_default() += holding.slots().len();
        }
        let mut members = Vec::from_iter(snapshot.members.iter().filter(|(id, member)| {
            member.takes() && member.may_share(offer.of.topic) && !is_unresponsive(snapshot, id)
        }));
        members.sort_by_key(|(id, member)| {
            let is_idle = member.state == MemberState::Idle && !holders.contains(id);
            let is_heir = self.inherited.contains_key(id.as_str());
            (
                !is_idle,
                !(is_idle && is_heir),
                self.is_moved(id),
                totals.get(id.as_str()),
            )
        });
        let mut room = offer.sharers..offer.slices_max;
        members.retain(|(id, _)| holders.contains(id) || room.next().is_some());
        members
            .into_iter()
            .take(count)
            .map(|(id, _)| id.as_str())
            .collect()
    }
}

/// Returns [`Pending::transfers`]. A partition with a single reader is left to the assignor.
fn transfers(row: &Row<'_>, targets: &Widths<'_>) -> Option<BTreeMap<String, BTreeMap<String, usize>>> {
    if row.readers < 2 {
        return Some(BTreeMap::new());
    }
    (row.held.values().sum::<usize>() == SLOTS).then(|| {
        let owned = |parts: Widths<'_>| {
            parts
                .into_iter()
                .map(|(id, part)| (id.to_owned(), part))
                .collect()
        };
        let all = layout::transfers(&row.held, targets).into_iter();
        all.map(|(id, parts)| (id.to_owned(), owned(parts))).collect()
    })
}
