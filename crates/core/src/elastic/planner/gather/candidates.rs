//! What can be divided or moved: shares and plain partitions with their facts, and the loads of members.

use std::cmp::Reverse;

use super::{
    BALANCE_ITEMS_MAX, BALANCE_MEMBERS_MAX, BTreeMap, BTreeSet, BalanceInputs, Candidate, Gather, IdleMember,
    Item, ItemTopic, Load, Place, Snapshot, TopicId, is_unresponsive, of, sharers,
};
use crate::elastic::planner::counts::{Precision, SlotCounts};
use crate::elastic::planner::cut::{Hottest, weigh};
use crate::elastic::planner::decision::How;
use crate::elastic::planner::inputs::{DivideInputs, DivideRules, Facts};
use crate::elastic::planner::plan::Uncounted;
use crate::elastic::planner::settings::{ElasticSettings, Mode};
use crate::elastic::planner::snapshot::{
    Eligibility, MemberId, MemberState, MemberView, Reading, ShareView, TopicView,
};
use crate::elastic::planner::split::{choose, how, obstacle};
use crate::elastic::planner::thresholds::{Thresholds, goes_by_number};
use crate::slots::SlotSet;

/// Something that one member holds: a share, or a plain partition.
#[derive(Clone, Copy)]
pub(super) struct Holding<'a> {
    pub(super) topic: TopicId,
    pub(super) view: &'a TopicView,
    pub(super) partition: i32,
    pub(super) owner: &'a MemberId,
    /// None: a plain partition.
    pub(super) share: Option<&'a ShareView>,
    /// Records still to be processed.
    pub(super) remaining: u64,
}

impl Holding<'_> {
    pub(super) fn place(&self) -> Place {
        (self.topic, self.partition)
    }
}

impl<'a> Gather<'a> {
    /// Everything that members hold of the partitions that `wanted` picks, most records first.
    pub(super) fn holdings(&self, wanted: impl Fn(Place) -> bool) -> Vec<Holding<'a>> {
        let mut all = Vec::new();
        for (topic, view) in &self.snapshot.topics {
            for (partition, state) in &view.partitions {
                if !wanted((*topic, *partition)) {
                    continue;
                }
                let holding = |owner, share, remaining| Holding {
                    topic: *topic,
                    view,
                    partition: *partition,
                    owner,
                    share,
                    remaining,
                };
                match &state.reading {
                    Reading::Plain(plain) => {
                        all.extend(
                            plain
                                .holder
                                .as_ref()
                                .map(|holder| holding(holder, None, plain.remaining)),
                        );
                    }
                    Reading::Divided(divided) => {
                        // A cut would wait for a member that may not answer.
                        let shares = divided
                            .shares
                            .iter()
                            .filter(|(_, share)| !share.holds_suspect && !share.is_stuck);
                        all.extend(shares.map(|(owner, share)| holding(owner, Some(share), share.remaining)));
                    }
                }
            }
        }
        all.retain(|holding| self.snapshot.members.contains_key(holding.owner));
        all.sort_by_key(|holding| {
            (
                Reverse(holding.remaining),
                holding.topic,
                holding.partition,
                holding.owner,
            )
        });
        all
    }

    /// After a refusal to divide: the shares that were not counted, and would be divided if they had as many records as they
    /// may have. With few keys, a few slots have all of a backlog.
    pub(in crate::elastic) fn underestimated(&self, refused: &DivideInputs) -> Vec<Uncounted> {
        let may_be_divided = |holding: &Holding<'a>| {
            let more = holding.share.map_or(0, |share| share.underestimate_max);
            if more == 0 || !self.goes_by_number(holding) {
                return false;
            }
            let at_most = Holding {
                remaining: holding.remaining.saturating_add(more),
                ..*holding
            };
            let at_most = self.candidate(&at_most, &refused.needy);
            let inputs = DivideInputs {
                paused: refused.paused,
                needy: refused.needy.clone(),
                candidates: vec![at_most],
                more_candidates: 0,
                victim: None,
            };
            choose(&inputs).is_ok()
        };
        let holdings = self
            .holdings(|of| !self.held.contains(&of) && !self.is_kept(of))
            .into_iter();
        let uncounted = holdings.filter(may_be_divided).map(|holding| Uncounted {
            topic: holding.topic,
            partition: holding.partition,
            member: Some(holding.owner.clone()),
        });
        uncounted.collect()
    }

    /// A holding with all that matters for dividing it.
    pub(super) fn candidate(&self, holding: &Holding<'a>, needy: &[IdleMember]) -> Candidate {
        let partition = holding.view.partitions.get(&holding.partition);
        let owner = self.snapshot.members.get(holding.owner);
        let mut in_transit = partition.is_some_and(|partition| partition.awaits_yield);
        let (mut has, mut now_sharing) = (BTreeSet::from([holding.owner]), 1);
        let settings = &holding.view.settings;
        if let Some(view) = partition
            && let Reading::Divided(divided) = &view.reading
        {
            has.extend(divided.shares.keys());
            let place = (holding.topic, holding.partition);
            in_transit = self.is_in_transit(place, settings.handover, (view, divided), holding.owner);
            now_sharing = sharers(divided);
        }
        let subscribes = |needy: &IdleMember| {
            let member = self.snapshot.members.get(&needy.id);
            needy.id != *holding.owner && member.is_some_and(|member| member.topics.contains(&holding.topic))
        };
        let is_stalled = is_unresponsive(self.snapshot, holding.owner);
        // Waiting for a second stalled member gains nothing.
        let gains = |needy: &IdleMember| !is_stalled || in_transit || !self.is_kept_waiting(&needy.id);
        let takers = needy.iter().enumerate();
        let takers = takers.filter(|(_, needy)| subscribes(needy) && gains(needy));
        let (hottest, precision) = self.hottest(holding);
        let commits = owner.map(|owner| owner.commits).unwrap_or_default();
        let uncommitted = owner.and_then(|owner| owner.uncommitted_ms);
        let mut candidate = Candidate {
            of: of(holding.topic, holding.view, holding.partition),
            owner: holding.owner.clone(),
            plain: holding.share.is_none(),
            remaining: holding.remaining,
            handed_out: holding.share.map_or(0, |share| share.handed_out),
            slots: holding
                .share
                .map_or(SlotSet::all().len(), |share| share.slots.len()) as u32,
            hottest,
            precision,
            takers: takers
                .map(|(at, needy)| (at as u16, !has.contains(&needy.id)))
                .collect(),
            sharers: now_sharing,
            ids_left: partition.map_or(0, |partition| partition.ids_left),
            facts: self.facts(holding, in_transit),
            divided_ago_ms: holding.view.divided_ms.map(|since| self.age(since)),
            returned_ago_ms: holding
                .share
                .and_then(|share| share.returned_ms)
                .map(|since| self.age(since)),
            rate: owner.and_then(|owner| owner.rate),
            record_us: owner.and_then(|owner| owner.progress.record_us),
            is_stalled,
            arrivals: 0,
            commits: commits.seen,
            commit_interval_ms: commits.interval_ms,
            uncommitted_for_ms: uncommitted.map(|since| self.age(commits.last_ms.unwrap_or(0).max(since))),
            rules: rules(
                settings,
                Thresholds::of(self.snapshot, settings, owner, holding.remaining),
            ),
        };
        let key = (holding.owner.clone(), holding.topic, holding.partition);
        if let Some(reason) = self.snapshot.unrevocable.get(&key)
            && how(&candidate, needy.len().max(1)) != How::Release
        {
            candidate
                .facts
                .ineligible
                .get_or_insert((key.0, reason.to_string()));
        }
        self.apply_cooldowns(&mut candidate, needy, settings);
        candidate
    }

    /// A member that keeps a topic from being divided, and why.
    pub(super) fn ineligible(&self, topic: TopicId) -> Option<(MemberId, String)> {
        let mut members = self.snapshot.members.iter();
        members.find_map(|(id, member)| match &member.eligibility {
            Eligibility::No(text) if member.topics.contains(&topic) => Some((id.clone(), text.clone())),
            _ => None,
        })
    }

    fn facts(&self, holding: &Holding<'a>, in_transit: bool) -> Facts {
        let owner = self.snapshot.members.get(holding.owner).map(|owner| owner.state);
        let share = holding.share;
        let limit = self
            .snapshot
            .limits
            .of((holding.topic, holding.partition), holding.view);
        Facts {
            excluded: limit.reason().map(ToString::to_string),
            ineligible: self.ineligible(holding.topic),
            owner_absent: matches!(owner, None | Some(MemberState::Leaving | MemberState::Away)),
            in_transit,
            chain_full: share.is_some_and(|share| share.chain_full),
            rewound: share.is_some_and(|share| share.rewound),
            blind: share.is_some_and(|share| share.blind),
        }
    }

    /// The hottest slot of a holding, and how its records were counted.
    fn hottest(&self, holding: &Holding<'a>) -> (Option<Hottest>, Precision) {
        let hottest =
            |slots: &SlotSet, counts: &SlotCounts| (weigh(slots, counts, 2).hottest(), counts.precision());
        let partition = holding.view.partitions.get(&holding.partition);
        match (holding.share, partition.map(|partition| &partition.reading)) {
            (
                Some(ShareView {
                    slots,
                    counts: Some(counts),
                    ..
                }),
                _,
            ) => hottest(slots, &counts.movable.plus(&counts.handed_out)),
            // Its one slot needs no counting.
            (Some(ShareView { slots, remaining, .. }), _) if slots.len() == 1 => {
                let only = slots.iter().next().map(|slot| Hottest {
                    slot,
                    records: *remaining,
                    others: 0,
                });
                (only, Precision::Exact)
            }
            (None, Some(Reading::Plain(plain))) => match &plain.counts {
                Some(counts) => hottest(&SlotSet::all(), counts),
                None => (None, Precision::Exact),
            },
            _ => (None, Precision::Exact),
        }
    }

    /// The next question about whole partitions; none: there are none that could move.
    pub(crate) fn balance(&self, snapshot: &Snapshot) -> Option<BalanceInputs> {
        let mut plain = self.plain();
        if plain.is_empty() || snapshot.dealt_by_number {
            return None;
        }
        // Partitions without an owner wait for no cooldown, so they get a question of their own.
        let is_read = |topic| {
            snapshot
                .members
                .values()
                .any(|member| member.takes() && member.topics.contains(&topic))
        };
        let places_unowned = plain
            .iter()
            .any(|item| item.owner.is_none() && is_read(item.topic))
            && snapshot
                .members
                .values()
                .any(|member| member.progress.cooldown_ms > 0);
        plain.retain(|item| {
            item.owner
                .is_none_or(|id| !places_unowned && self.cooldown_ms(id, &item.view.settings) == 0)
        });
        let members = self.balance_members(&plain);
        let at: BTreeMap<&str, u16> = members
            .iter()
            .zip(0..)
            .map(|(load, at)| (load.id.as_str(), at))
            .collect();
        let mut topics: Vec<ItemTopic> = Vec::new();
        let mut items = Vec::new();
        for item in &plain {
            let owner = item.owner.map(|owner| at.get(owner).copied());
            if items.len() == BALANCE_ITEMS_MAX || owner == Some(None) {
                continue;
            }
            if topics.last().is_none_or(|topic| topic.topic != item.topic) {
                let may = members.iter().zip(0..).filter(|(load, _)| {
                    let member = snapshot.members.get(&load.id);
                    member.is_some_and(|member| member.topics.contains(&item.topic))
                        && (places_unowned || self.cooldown_ms(&load.id, &item.view.settings) == 0)
                });
                topics.push(ItemTopic {
                    topic: item.topic,
                    name: item.view.name.clone(),
                    takers: may.map(|(_, at)| at).collect(),
                });
            }
            items.push(Item {
                topic: (topics.len() - 1) as u16,
                partition: item.partition,
                owner: owner.flatten(),
                remaining: item.remaining,
            });
        }
        let least = snapshot
            .topics
            .values()
            .map(|topic| topic.settings.split_min_remaining)
            .min();
        Some(BalanceInputs {
            paused: snapshot.paused,
            members,
            topics,
            items,
            balanced_ago_ms: snapshot.balanced_ms.map(|since| self.age(since)),
            cooldown_ms: snapshot.settings.balance_cooldown_ms,
            cut_gives: self.cut_gives(),
            min_remaining: least.unwrap_or(0),
        })
    }

    /// Plain partitions that can be placed: those that nobody has first, by topic within each.
    fn plain(&self) -> Vec<PlainItem<'a>> {
        let mut plain = Vec::new();
        let behind = self
            .snapshot
            .members
            .iter()
            .filter(|(_, member)| member.progress.is_behind);
        let backlog = behind.map(|(id, _)| self.load(id).0).fold(0, u64::saturating_add);
        let even = backlog / self.snapshot.members.len().max(1) as u64;
        // Where nothing is elastic, partitions are dealt as in Kafka.
        let elastic = self.snapshot.topics.iter();
        let elastic = elastic.filter(|(_, view)| view.settings.mode == Mode::Slices);
        for (topic, view) in elastic {
            for (partition, state) in &view.partitions {
                let Reading::Plain(reading) = &state.reading else {
                    continue;
                };
                let place = (*topic, *partition);
                // What this plan has assigned stays there; what it holds back waits, as does what is about to be shared.
                if state.awaits_yield || self.assigned.contains_key(&place) || self.held.contains(&place) {
                    continue;
                }
                let holder = reading
                    .holder
                    .as_ref()
                    .and_then(|holder| self.snapshot.members.get_key_value(holder));
                let owner = match holder {
                    Some((_, member)) if matches!(member.state, MemberState::Away | MemberState::Leaving) => {
                        continue;
                    }
                    Some((id, _)) if self.snapshot.may_have_paused(id, place) || self.is_kept(place) => {
                        continue;
                    }
                    Some(_) if reading.without_position => continue,
                    // It will be split, and moving it first would only delay that.
                    Some((_, member))
                        if self.will_be_split(*topic, view, member)
                            && !self.snapshot.limits.of(place, view).needs_one_member()
                            && reading.remaining / 5 * 4 > even =>
                    {
                        continue;
                    }
                    Some((id, _)) => Some(id.as_str()),
                    None => None,
                };
                plain.push(PlainItem {
                    topic: *topic,
                    view,
                    partition: *partition,
                    owner,
                    // A partition with any records at all is not moved to a member that is behind.
                    remaining: match owner.is_some_and(|id| self.keeps_up(id)) {
                        true => reading.remaining.min(1),
                        false => reading.remaining,
                    },
                });
            }
        }
        plain.sort_by_key(|item| (item.owner.is_some(), item.topic, item.partition));
        plain
    }

    fn will_be_split(&self, topic: TopicId, view: &TopicView, owner: &MemberView) -> bool {
        owner.progress.is_behind
            && !goes_by_number(&view.settings, owner)
            && self.snapshot.limits.of_topic(topic, view).reason().is_none()
            && self.ineligible(topic).is_none()
    }

    /// Returns whether a member's uncommitted records are no backlog. Under a threshold that is set, they always count.
    fn keeps_up(&self, member_id: &str) -> bool {
        let member = self.snapshot.members.get(member_id);
        let mut topics = self.snapshot.topics.values();
        member.is_some_and(|member| {
            !member.progress.is_behind && topics.all(|topic| !goes_by_number(&topic.settings, member))
        })
    }

    /// Returns whether partitions move so that all members have equally many. Slices come and go, so while a partition is
    /// shared, that is done only for a member that has none although there are enough.
    fn evens_out_numbers(&self) -> bool {
        let members = &self.snapshot.members;
        let partitions = || {
            self.snapshot
                .topics
                .values()
                .flat_map(|topic| topic.partitions.values())
        };
        let is_shared = partitions().any(|view| {
            view.awaits_yield
                || matches!(&view.reading, Reading::Divided(split) if split.shares.len() > 1 || !split.loose.is_empty())
        });
        let has_none =
            |(id, member): (&MemberId, &MemberView)| self.load(id).1 == 0 && !self.is_in_a_move(member);
        !is_shared || (partitions().count() >= members.len() && members.iter().any(has_none))
    }

    /// Half of the members with the most to give, half with the least to do.
    fn balance_members(&self, plain: &[PlainItem<'a>]) -> Vec<Load> {
        let owners: BTreeSet<&str> = plain.iter().filter_map(|item| item.owner).collect();
        let needy: BTreeSet<MemberId> = self.needy().into_iter().map(|needy| needy.id).collect();
        let items_max = if self.evens_out_numbers() { u32::MAX } else { 1 };
        let mut all: Vec<Load> = self
            .snapshot
            .members
            .iter()
            .map(|(id, member)| Load {
                id: id.clone(),
                records: match self.keeps_up(id) {
                    true => self.load(id).0.min(self.load(id).1.into()),
                    false => self.load(id).0,
                },
                items: self.load(id).1.min(items_max),
                needy: needy.contains(id),
                takes: member.takes() && !self.snapshot.may_have_paused_any(id) && !self.is_keeper(id),
            })
            .collect();
        all.sort_by(|a, b| (a.records, a.items, &a.id).cmp(&(b.records, b.items, &b.id)));
        let takers = all.iter().filter(|load| load.takes).take(BALANCE_MEMBERS_MAX / 2);
        let givers = all.iter().rev().filter(|load| owners.contains(load.id.as_str()));
        let chosen: BTreeMap<&str, &Load> = takers
            .chain(givers.take(BALANCE_MEMBERS_MAX / 2))
            .map(|load| (load.id.as_str(), load))
            .collect();
        chosen.into_values().cloned().collect()
    }

    /// The most records that dividing one share could give to a member without work.
    fn cut_gives(&self) -> u64 {
        let needy = self.needy();
        let all = self.holdings(|of| !self.held.contains(&of));
        let divisible = all.iter().find(|holding| {
            let candidate = self.candidate(holding, &needy);
            !candidate.takers.is_empty() && obstacle(&candidate).is_none()
        });
        divisible.map_or(0, |holding| holding.remaining / 2)
    }
}

/// A plain partition that can be placed.
struct PlainItem<'a> {
    topic: TopicId,
    view: &'a TopicView,
    partition: i32,
    /// Who has it; none: nobody that is there.
    owner: Option<&'a str>,
    remaining: u64,
}

fn rules(settings: &ElasticSettings, thresholds: Thresholds) -> DivideRules {
    DivideRules {
        mode: settings.mode,
        evidence: settings.evidence,
        handover: settings.handover,
        split_min_remaining: thresholds.split_records,
        steal_min_remaining: thresholds.steal_records,
        steal_min_ms: thresholds.steal_ms,
        cooldown_ms: settings.split_cooldown_ms,
        fence_timeout_ms: settings.fence_timeout_ms,
        watchdog_commit_ms: settings.watchdog_commit_ms,
        slices_max: settings.slices_max,
    }
}
