//! Keeps a backlog from delaying the quiet partitions of its group.
//!
//! A group *mixes* at first: a member reads slices of a backlog beside its quiet partitions, and `delivery` keeps its
//! queue short. That rests on an estimate of its speed. Where the estimate fails or cannot be checked, the group
//! *separates* until the backlog is gone: *keepers* read the quiet partitions, and *helpers* the backlog. A member that
//! still has both gets no records of its slices meanwhile.
//!
//! - `holdings`: what each member holds.
//! - `backlogs`: which partitions have a backlog.
//! - `round`: both together.
//! - `harm`: whether the group has to separate.
//! - `keepers`: who the keepers are, and what each gets. The planner makes the moves.
//! - `long_queues`: members that get a quiet partition in a group that mixes.
//!
//! All moments are monotonic milliseconds.

mod backlogs;
mod harm;
mod holdings;
mod keepers;
mod long_queues;
mod round;
mod separation;

use std::collections::{BTreeMap, BTreeSet};

pub use separation::{Separation, SeparationCause};

use super::Control;
use crate::elastic::delivery::{Delivery, LaneLimits};
use crate::elastic::ownership::Ownership;
use crate::elastic::planner::{Lanes, Transfer};
use crate::elastic::{Decision, MemberId, Mode, Snapshot};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupEdit, TopicPartition};
use crate::limits::{LOAD_HORIZON_MS, STANDING_WAIT_MS};
use backlogs::Backlogs;
use holdings::holdings;
use round::Round;

/// A member gets its slices again if the planner cannot begin to separate it for so long, as when it has paused.
const WITHHELD_MS_MAX: u64 = 15_000;

/// The same in a group that never mixes.
const STRICTLY_WITHHELD_MS_MAX: u64 = 2 * LOAD_HORIZON_MS;

/// The state of one group.
#[derive(Debug, Default)]
pub(super) struct GroupLanes {
    backlogs: Backlogs,
    harm: harm::Harm,
    long_queues: long_queues::LongQueues,
    cause: Option<SeparationCause>,
    /// Whether the cause holds until the backlog is gone. Before a split, a later commit can still refute it.
    is_settled: bool,
    /// Whether an operator has asked for a split, after which only a delay is a cause.
    is_overridden: bool,
    has_moved: bool,
    has_warned: bool,
    backlog_seen_ms: u64,
    keepers_changed_ms: u64,
    /// Since when each member has been waiting for the planner to separate its partitions.
    mixed_since_ms: BTreeMap<MemberId, u64>,
    lanes: Lanes,
    separation: Option<Separation>,
}

impl Control {
    /// Sorts the partitions of a planning round into lanes, and tells the planner and `delivery` the result. A drill
    /// needs all members to mix.
    pub(crate) fn sort_into_lanes(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        ownership: &mut Ownership,
        delivery: &mut Delivery,
        snapshot: &mut Snapshot,
        is_drill: bool,
    ) -> Rebalance {
        let Some(state) = self.groups.get_mut(group.id) else {
            return Rebalance::NotNeeded;
        };
        let now_ms = snapshot.now.mono_ms;
        let lanes = &mut state.lanes;
        let holdings = holdings(group, ownership, &self.traffic, snapshot);
        let mut backlogs = std::mem::take(&mut lanes.backlogs);
        backlogs.observe(snapshot, &holdings);
        let round = Round::new(
            group,
            snapshot,
            &holdings,
            &backlogs,
            ownership,
            &delivery.estimators,
        );
        let is_expiring = round
            .backlogs()
            .any(|held| self.traffic.may_expire_soon(group.id, held.tp, held.position));
        let needs_long_queues = if is_expiring {
            Some(SeparationCause::Retention)
        } else {
            round.needs_long_polls().then_some(SeparationCause::CostlyPolls)
        };
        let cause = lanes.find_cause(&round, needs_long_queues).filter(|_| !is_drill);
        let stranded = lanes.choose_keepers(&round, cause);
        let is_separated = lanes.separation.is_some() || cause == Some(SeparationCause::Setting);
        let mixing = lanes.may_mix(&round, is_separated, &delivery.take_withheld(group.id), stranded);
        let forbidden = mixing.first().filter(|_| round.never_mixes());
        if !std::mem::replace(&mut lanes.has_warned, forbidden.is_some())
            && let Some(member_id) = forbidden
        {
            group.warn(format!(
                "{member_id} gets a backlog beside its quiet partitions although elastic.quiet.wait.ms is 0, because \
                 neither could be moved for {} s; it may have paused a partition",
                STRICTLY_WITHHELD_MS_MAX / 1_000
            ));
        }
        let mut long_queues = lanes.long_queues.observe(group.view(), &round);
        long_queues.retain(|(_, member_id)| !is_separated || mixing.contains(member_id));
        let with_siblings = lanes
            .lanes
            .backlogs
            .iter()
            .flat_map(|tp| ownership.siblings().of(group.id, *tp));
        let valid_ms = snapshot.settings.interval_ms.saturating_add(WITHHELD_MS_MAX);
        let limits = LaneLimits {
            backlogs: with_siblings.collect(),
            has_quiet_arrivals: backlogs.has_quiet_arrivals(),
            separated_until_ms: is_separated.then_some(now_ms.saturating_add(valid_ms)),
            mixing,
            unaided: lanes.unaided(&round),
        };
        delivery.set_lanes(group.id, limits);
        if backlogs.is_empty() && std::mem::take(&mut lanes.has_moved) {
            state.standing.spread_again(now_ms);
        }
        lanes.backlogs = backlogs;
        snapshot.memory.lanes = lanes.lanes.clone();
        let mut rebalance = Rebalance::NotNeeded;
        for (tp, member_id) in long_queues {
            group.notice(format!(
                "{member_id} gets a quiet partition, so its slice of partition {} is revoked once to empty its queue",
                tp.1
            ));
            rebalance |= ownership.assign_again(group, tp, Some(&member_id));
        }
        rebalance
    }

    /// Returns the keepers of a group, if it has any.
    pub(crate) fn separation(&self, group: &str) -> Option<&Separation> {
        self.groups.get(group)?.lanes.separation.as_ref()
    }

    /// Returns whether the latest planning round found a backlog in a partition. Of siblings, name the first.
    pub(crate) fn has_backlog(&self, group: &str, tp: TopicPartition) -> bool {
        self.groups
            .get(group)
            .is_some_and(|state| state.lanes.backlogs.contains(tp))
    }

    /// Forgets the lanes of a group in which nothing can be split.
    pub(crate) fn forget_lanes(&mut self, group: &str) {
        if let Some(state) = self.groups.get_mut(group) {
            state.lanes = GroupLanes::default();
        }
    }
}

impl GroupLanes {
    /// Adds the lanes of the latest planning round to a snapshot.
    pub(super) fn describe(&self, snapshot: &mut Snapshot) {
        snapshot.memory.lanes = Lanes {
            backlogs: self.lanes.backlogs.clone(),
            keepers: self.lanes.keepers.clone(),
            never_mixes: self.lanes.never_mixes,
            ..Lanes::default()
        };
    }

    pub(super) fn decided(&mut self, decisions: &[Decision]) {
        if !self.lanes.keepers.is_empty() && decisions.iter().any(Decision::changes_lanes) {
            self.has_moved = true;
            self.is_settled = true;
        }
    }

    /// Notes that an operator has asked for a split among all members.
    pub(super) fn overridden(&mut self) {
        self.cause = None;
        self.is_settled = false;
        self.is_overridden = true;
    }

    /// Returns why the group is separated in this round.
    fn find_cause(
        &mut self,
        round: &Round<'_>,
        needs_long_queues: Option<SeparationCause>,
    ) -> Option<SeparationCause> {
        let now_ms = round.snapshot.now.mono_ms;
        let seen = self.harm.observe(round).or(needs_long_queues);
        let seen = seen.filter(|cause| !self.is_overridden || *cause == SeparationCause::Delay);
        if round.lanes.is_empty() {
            if now_ms.saturating_sub(self.backlog_seen_ms) >= LOAD_HORIZON_MS {
                self.cause = None;
                self.is_settled = false;
                self.is_overridden = false;
            }
            return None;
        }
        self.backlog_seen_ms = now_ms;
        let is_split = !round.slice_readers.is_empty()
            || round
                .lanes
                .partitions()
                .iter()
                .any(|tp| round.snapshot.partition(*tp).is_some_and(backlogs::is_moving));
        let seen = seen.filter(|_| !round.never_mixes());
        self.cause = self.cause.filter(|_| self.is_settled || is_split).or(seen);
        self.is_settled |= is_split && self.cause.is_some();
        let may_split = round
            .backlogs()
            .any(|held| held.topic.settings.mode == Mode::Slices && held.topic.excluded.is_none());
        if !may_split && !is_split {
            return None;
        }
        if round.never_mixes() {
            return Some(SeparationCause::Setting);
        }
        let has_begun = self.is_settled && !self.lanes.keepers.is_empty();
        self.cause
            .filter(|_| round.lanes.has_quiet_arrivals() && (has_begun || round.has_long_backlog()))
    }

    /// Sets the lanes for the planner. Returns the members whose quiet partitions no keeper can take.
    fn choose_keepers(&mut self, round: &Round<'_>, cause: Option<SeparationCause>) -> BTreeSet<MemberId> {
        let now_ms = round.snapshot.now.mono_ms;
        let may_dismiss = now_ms.saturating_sub(self.keepers_changed_ms) >= LOAD_HORIZON_MS;
        let choice = cause
            .map(|_| keepers::choose(round, &self.lanes.keepers, may_dismiss))
            .unwrap_or_default();
        if choice.keepers != self.lanes.keepers {
            self.keepers_changed_ms = now_ms;
        }
        let others = round.snapshot.members.len() - choice.keepers.len();
        self.separation = cause
            .filter(|_| !choice.keepers.is_empty())
            .map(|cause| Separation {
                cause,
                keepers: choice.keepers.iter().cloned().collect(),
                has_helpers: others > round.lanes.readers_on_kafka(),
            });
        self.lanes = Lanes {
            backlogs: round.lanes.partitions(),
            returns: if choice.keepers.is_empty() {
                self.returns(round)
            } else {
                Vec::new()
            },
            keepers: choice.keepers,
            never_mixes: round.never_mixes(),
            to_keepers: choice.transfers,
        };
        choice.stranded
    }

    /// Returns the members that are left with the backlog that Kafka would give them.
    fn unaided(&self, round: &Round<'_>) -> BTreeSet<MemberId> {
        if self
            .separation
            .as_ref()
            .is_none_or(|separation| separation.has_helpers)
        {
            return BTreeSet::new();
        }
        let mut owners = round.lanes.first_owners();
        owners.retain(|id| !round.slice_readers.contains(id));
        owners.into_iter().cloned().collect()
    }

    /// Returns the moves that take partitions from former keepers back to their members.
    fn returns(&self, round: &Round<'_>) -> Vec<Transfer> {
        let snapshot = round.snapshot;
        let is_calm = snapshot.now.mono_ms.saturating_sub(self.backlog_seen_ms) >= STANDING_WAIT_MS;
        let has_merge_ahead =
            !snapshot.settings.is_standing && round.holdings.iter().any(|held| !held.is_whole);
        let returns = round.holdings.iter().filter_map(|held| {
            let (home, member) = snapshot.members.get_key_value(held.home?)?;
            let is_backlog = round.lanes.contains(held.tp);
            let is_welcome =
                member.topics.contains(&held.tp.0) && (is_backlog || !round.slice_readers.contains(home));
            (is_welcome && held.partition.excluded.is_none()).then(|| Transfer {
                tp: held.tp,
                from: held.owner.clone(),
                to: home.clone(),
                is_due: is_backlog || (is_calm && !has_merge_ahead),
            })
        });
        returns.collect()
    }

    /// Returns the members of a separated group that get their slices beside a quiet partition, since nothing else
    /// would move their records. A member's wait begins when a Fetch is `withheld`, since it loses nothing in a long poll.
    fn may_mix(
        &mut self,
        round: &Round<'_>,
        is_separated: bool,
        withheld: &BTreeSet<MemberId>,
        stranded: BTreeSet<MemberId>,
    ) -> BTreeSet<MemberId> {
        let snapshot = round.snapshot;
        let now_ms = snapshot.now.mono_ms;
        let before = std::mem::take(&mut self.mixed_since_ms);
        let limit_ms = if round.never_mixes() {
            STRICTLY_WITHHELD_MS_MAX
        } else {
            WITHHELD_MS_MAX
        };
        // The budget has room again in a known time.
        let awaits_budget = round.never_mixes() && !snapshot.memory.out_of_budget.is_empty();
        for quiet in round.quiet().filter(|_| is_separated && !awaits_budget) {
            let is_waiting = before.contains_key(quiet.owner) || withheld.contains(quiet.owner);
            if is_waiting
                && round.slice_readers.contains(quiet.owner)
                && quiet.member.progress.revoking_since_ms.is_none()
            {
                let since_ms = before.get(quiet.owner).copied().unwrap_or(now_ms);
                self.mixed_since_ms.insert(quiet.owner.clone(), since_ms);
            }
        }
        let mut mixing = if round.never_mixes() {
            BTreeSet::new()
        } else {
            stranded
        };
        let overdue = self
            .mixed_since_ms
            .iter()
            .filter(|(_, since_ms)| now_ms.saturating_sub(**since_ms) >= limit_ms);
        mixing.extend(overdue.map(|(id, _)| id.clone()));
        mixing
    }
}
