//! The keepers of one group, and the decision of each planning round. Nothing here reads or changes the group.

use std::collections::BTreeSet;

use super::backlogs::Backlogs;
use super::choice::{Choice, choose};
use super::harm::Harm;
use super::holdings::Holding;
use super::long_queues::LongQueues;
use super::mixing::{Mixing, WITHHELD_MS_MAX};
use super::phase::Phase;
use super::round::{Circumstances, Round};
use super::separation::{Separation, SeparationCause};
use crate::elastic::delivery::QuietLimits;
use crate::elastic::gate::Reassignment;
use crate::elastic::planner::{Roles, Transfer};
use crate::elastic::{MemberId, Snapshot};
use crate::group::model::TopicPartition;
use crate::limits::{LOAD_HORIZON_MS, STANDING_WAIT_MS};

/// The state of one group. All moments are monotonic milliseconds.
#[derive(Debug, Default)]
pub(in crate::elastic::control) struct Keepers {
    phase: Phase,
    backlogs: Backlogs,
    harm: Harm,
    mixing: Mixing,
    long_queues: LongQueues,
    backlog_seen_ms: u64,
    keepers_changed_ms: u64,
    /// The roles of the latest planning round, without its moves.
    roles: Roles,
    separation: Option<Separation>,
}

/// What one planning round has decided.
#[derive(Debug)]
pub(super) struct Review {
    /// For the planner.
    pub(super) roles: Roles,
    /// For `delivery`. Of co-partitioned backlogs it has only the first.
    pub(super) limits: QuietLimits,
    /// The slices to revoke once.
    pub(super) long_queues: Vec<Reassignment>,
    /// A member that begins to mix although `elastic.quiet.wait.ms` is 0.
    pub(super) mixes_against_setting: Option<MemberId>,
}

impl Keepers {
    /// Decides whether the group has keepers in this planning round, who they are, and what follows from that.
    pub(super) fn review(
        &mut self,
        snapshot: &Snapshot,
        holdings: &[Holding<'_>],
        circumstances: &Circumstances,
    ) -> Review {
        let mut backlogs = std::mem::take(&mut self.backlogs);
        backlogs.observe(snapshot, holdings);
        let review = self.decide(
            &Round::new(snapshot, holdings, &backlogs, circumstances),
            circumstances,
        );
        self.backlogs = backlogs;
        review
    }

    pub(super) fn separation(&self) -> Option<&Separation> {
        self.separation.as_ref()
    }

    pub(super) fn has_backlog(&self, tp: TopicPartition) -> bool {
        self.backlogs.contains(tp)
    }

    /// Adds the roles of the latest planning round to a snapshot.
    pub(in crate::elastic::control) fn describe(&self, snapshot: &mut Snapshot) {
        snapshot.memory.roles = self.roles.clone();
    }

    /// Notes that partitions or slices move for the keepers.
    pub(in crate::elastic::control) fn moved(&mut self) {
        self.phase = self.phase.after_move();
    }

    /// Notes that an operator has asked for a split among all members.
    pub(in crate::elastic::control) fn overridden(&mut self) {
        self.phase = Phase::Overridden;
    }

    fn decide(&mut self, round: &Round<'_>, circumstances: &Circumstances) -> Review {
        let snapshot = round.snapshot;
        self.advance(round);
        let cause = self.cause(round).filter(|_| !circumstances.is_drill);
        let choice = self.choose_keepers(round, cause);
        let is_separated = self.separation.is_some() || cause == Some(SeparationCause::Setting);
        let mut mixing = self.mixing.overdue(round, is_separated, &circumstances.withheld);
        let against_setting = if round.never_mixes() {
            mixing.clone()
        } else {
            mixing.extend(choice.stranded);
            BTreeSet::new()
        };
        let mut long_queues = self.long_queues.observe(round);
        long_queues.retain(|slice| !is_separated || mixing.contains(&slice.member_id));
        let valid_ms = snapshot.settings.interval_ms.saturating_add(WITHHELD_MS_MAX);
        Review {
            roles: Roles {
                to_keepers: choice.transfers,
                returns: self.returns(round),
                ..self.roles.clone()
            },
            limits: QuietLimits {
                backlogs: round.backlogs.partitions(),
                has_quiet_arrivals: round.backlogs.has_quiet_arrivals(),
                separated_until_ms: is_separated.then_some(snapshot.now.mono_ms.saturating_add(valid_ms)),
                mixing,
                unaided: self.unaided(round),
                ..QuietLimits::default()
            },
            long_queues,
            mixes_against_setting: self.mixing.first_against_setting(against_setting),
        }
    }

    /// Takes the phase through one planning round.
    fn advance(&mut self, round: &Round<'_>) {
        let now_ms = round.snapshot.now.mono_ms;
        let seen = self.harm.observe(round).or_else(|| round.cause_of_long_queues());
        if !round.backlogs.is_empty() {
            self.backlog_seen_ms = now_ms;
            let seen = seen.filter(|_| !round.never_mixes());
            self.phase = self.phase.after_round(seen, round.is_backlog_split());
        } else if now_ms.saturating_sub(self.backlog_seen_ms) >= LOAD_HORIZON_MS {
            self.phase = Phase::Mixing;
        }
    }

    /// Returns why the group is separated in this round.
    fn cause(&self, round: &Round<'_>) -> Option<SeparationCause> {
        if !round.may_split() && !round.is_backlog_split() {
            return None;
        }
        if round.never_mixes() {
            return Some(SeparationCause::Setting);
        }
        let cause = match self.phase {
            Phase::Mixing | Phase::Overridden => None,
            Phase::Separated(cause) if !self.roles.keepers.is_empty() => Some(cause),
            Phase::Separated(cause) | Phase::Expected(cause) => round.has_long_backlog().then_some(cause),
        };
        cause.filter(|_| round.backlogs.has_quiet_arrivals())
    }

    /// Chooses the keepers, and keeps them for the next round and for operators.
    fn choose_keepers(&mut self, round: &Round<'_>, cause: Option<SeparationCause>) -> Choice {
        let now_ms = round.snapshot.now.mono_ms;
        let may_dismiss = now_ms.saturating_sub(self.keepers_changed_ms) >= LOAD_HORIZON_MS;
        let choice = cause
            .map(|_| choose(round, &self.roles.keepers, may_dismiss))
            .unwrap_or_default();
        if choice.keepers != self.roles.keepers {
            self.keepers_changed_ms = now_ms;
        }
        let others = round.snapshot.members.len() - choice.keepers.len();
        self.separation = cause
            .filter(|_| !choice.keepers.is_empty())
            .map(|cause| Separation {
                cause,
                keepers: choice.keepers.iter().cloned().collect(),
                has_helpers: others > round.backlogs.readers_on_kafka(),
            });
        self.roles = Roles {
            backlogs: round.backlogs.partitions(),
            keepers: choice.keepers.clone(),
            never_mixes: round.never_mixes(),
            ..Roles::default()
        };
        choice
    }

    /// Returns the members that are left with the backlog that Kafka would give them.
    fn unaided(&self, round: &Round<'_>) -> BTreeSet<MemberId> {
        if self.separation().is_none_or(|separation| separation.has_helpers) {
            return BTreeSet::new();
        }
        let mut owners = round.backlogs.first_owners();
        owners.retain(|id| !round.slice_readers.contains(id));
        owners.into_iter().cloned().collect()
    }

    /// Returns the moves that take partitions back to their members, once there are no keepers.
    fn returns(&self, round: &Round<'_>) -> Vec<Transfer> {
        if !self.roles.keepers.is_empty() {
            return Vec::new();
        }
        let snapshot = round.snapshot;
        let is_calm = snapshot.now.mono_ms.saturating_sub(self.backlog_seen_ms) >= STANDING_WAIT_MS;
        let has_merge_ahead =
            !snapshot.settings.is_standing && round.holdings.iter().any(|held| !held.is_whole);
        let returns = round.holdings.iter().filter_map(|held| {
            let (home, member) = snapshot.members.get_key_value(held.home?)?;
            let is_backlog = round.backlogs.contains(held.tp);
            let is_welcome =
                member.topics.contains(&held.tp.0) && (is_backlog || !round.slice_readers.contains(home));
            is_welcome.then(|| Transfer {
                tp: held.tp,
                from: held.owner.clone(),
                to: home.clone(),
                is_due: is_backlog || (is_calm && !has_merge_ahead),
            })
        });
        returns.collect()
    }
}
