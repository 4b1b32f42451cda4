//! The gate behind the planner: it bounds how often a member revokes, whatever the planner proposes.
//!
//! It uses no estimate. A decision passes only if both rules allow it for every member that it interrupts:
//!
//! - The *cooldown* spreads the moves out. It doubles with each one. A calm shortens it, and a join or leave
//!   ends it. A merge has a delay of its own instead, and a move for keepers cannot wait.
//! - The [`BUDGETS`] are the guarantee. They count what the member was seen to revoke, so a move that takes two
//!   revocations costs two. Only its first revocation after a join or leave is free, as Kafka has that too.
//!
//! The planner finds the waits in its snapshot, so that it deals around them and names them in its refusals.
//! All moments are monotonic milliseconds.

use std::collections::{BTreeMap, VecDeque};

use crate::elastic::{Change, Decision, How, Kind, MemberId, MemberState, Move, Snapshot, Why};
use crate::limits::{MOVE_COOLDOWN_MS_MAX, MOVE_COOLDOWN_MS_MIN};

/// The most revocations of one member in any time of this length.
struct Budget {
    revocations: usize,
    within_ms: u64,
    /// So many of them are kept for merges, and for moves that take a second revocation.
    reserved: usize,
}

const BUDGETS: [Budget; 2] = [
    Budget {
        revocations: 6,
        within_ms: 300_000,
        reserved: 1,
    },
    Budget {
        revocations: REMEMBERED,
        within_ms: HOUR_MS,
        reserved: 3,
    },
];

/// A merge needs room in the budgets for up to so many revocations beyond its first.
const FURTHER_MAX: usize = 2;

const HOUR_MS: u64 = 3_600_000;

/// So many revocations of a member are remembered.
const REMEMBERED: usize = 20;

/// Each such time without a move takes one doubling of the cooldown back.
const CALM_MS: u64 = 300_000;

/// A join or leave explains a revocation for so long.
const CAUSED_WITHIN_MS: u64 = 60_000;

/// The moves of one group's members.
#[derive(Debug, Default)]
pub(super) struct Gate {
    members: BTreeMap<MemberId, MemberMoves>,
    /// The members that have timed out in a move, and have not joined again.
    timed_out: usize,
}

#[derive(Debug, Default)]
struct MemberMoves {
    /// When the latest move was admitted, and the length of the cooldown after it.
    moved_ms: u64,
    cooldown_ms: u64,
    /// The revocations that count, oldest first.
    counted_ms: VecDeque<u64>,
    /// Until when the next revocation does not count.
    free_until_ms: u64,
    /// The revocation of an admitted move that has not happened yet.
    expected: Option<Charge>,
    charged_ms: u64,
    revoked_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Charge {
    Free,
    Counted,
}

impl MemberMoves {
    /// Returns the milliseconds until each budget has room for a revocation, and for `further` ones.
    fn budget_wait_ms(&self, now_ms: u64, further: impl Fn(&Budget) -> usize) -> u64 {
        let waits = BUDGETS.iter().filter_map(|budget| {
            let charged = usize::from(now_ms >= self.free_until_ms) + further(budget);
            let oldest_ms = self.counted_ms.iter().nth_back(budget.revocations - charged)?;
            Some(oldest_ms.saturating_add(budget.within_ms).saturating_sub(now_ms))
        });
        waits.max().unwrap_or(0)
    }

    /// Returns the milliseconds until a move other than a merge.
    fn wait_ms(&self, now_ms: u64) -> u64 {
        let end_ms = self.moved_ms.saturating_add(self.cooldown_ms);
        end_ms
            .saturating_sub(now_ms)
            .max(self.budget_wait_ms(now_ms, |budget| budget.reserved))
    }

    /// Returns the milliseconds until a move for keepers, in which a member may revoke once to give and once to take.
    fn keeper_wait_ms(&self, now_ms: u64) -> u64 {
        self.budget_wait_ms(now_ms, |_| 1)
    }

    /// Returns whether the revocation for a move has been outstanding for long.
    fn is_overdue(&self, now_ms: u64) -> bool {
        self.expected.is_some() && now_ms.saturating_sub(self.moved_ms) > CAUSED_WITHIN_MS
    }

    fn charge(&mut self, now_ms: u64) -> Charge {
        if now_ms < std::mem::take(&mut self.free_until_ms) {
            return Charge::Free;
        }
        if self.counted_ms.len() == REMEMBERED {
            self.counted_ms.pop_front();
        }
        self.counted_ms.push_back(now_ms);
        Charge::Counted
    }

    fn start_cooldown(&mut self, now_ms: u64) {
        let calms = now_ms.saturating_sub(self.moved_ms) / CALM_MS;
        let doubled_ms = (2 * self.cooldown_ms) >> calms.min(u32::BITS.into());
        self.cooldown_ms = doubled_ms.clamp(MOVE_COOLDOWN_MS_MIN, MOVE_COOLDOWN_MS_MAX);
        self.moved_ms = now_ms;
    }

    fn revoked(&mut self, now_ms: u64, has_splits: bool) {
        // One JoinGroup can show a revocation in several ways.
        if self.revoked_ms.replace(now_ms) == Some(now_ms) {
            return;
        }
        match self.expected.take() {
            Some(Charge::Counted) => {
                self.counted_ms.pop_back();
                self.charge(now_ms);
            }
            None if has_splits => {
                self.charge(now_ms);
            }
            Some(Charge::Free) | None => self.free_until_ms = 0,
        }
    }
}

impl Gate {
    /// Notes the members of the group, in the order of their ids.
    pub(super) fn set_members<'a>(
        &mut self,
        now_ms: u64,
        ids: impl Iterator<Item = &'a MemberId> + Clone,
        has_splits: bool,
    ) {
        if self.members.keys().eq(ids.clone()) {
            return;
        }
        let mut gone = std::mem::take(&mut self.members);
        let joined = ids.clone().filter(|id| !gone.contains_key(*id)).count();
        self.members = ids
            .map(|id| (id.clone(), gone.remove(id).unwrap_or_default()))
            .collect();
        // A timeout in a move is the broker's doing, so neither it nor the member's return pays for another move.
        let timed_out = gone.values().filter(|moves| moves.is_overdue(now_ms)).count();
        self.timed_out += timed_out;
        let is_own_doing = timed_out == gone.len() && joined <= self.timed_out;
        self.timed_out = self.timed_out.saturating_sub(joined);
        for moves in self.members.values_mut() {
            moves.cooldown_ms = 0;
            // Without splits a client may lead the group, and its members have revoked unseen.
            if has_splits && !is_own_doing {
                moves.free_until_ms = now_ms.saturating_add(CAUSED_WITHIN_MS);
            }
        }
    }

    /// Notes that a member has revoked partitions. Without splits, only an admitted move is the broker's doing.
    pub(super) fn revoked(&mut self, now_ms: u64, member_id: &str, has_splits: bool) {
        if let Some(moves) = self.members.get_mut(member_id) {
            moves.revoked(now_ms, has_splits);
        }
    }

    /// Keeps the revocations of an operator's request out of the budgets.
    pub(super) fn exempt(&mut self, change: &Change) {
        for id in change.moves.iter().flat_map(ends) {
            if let Some(moves) = self.members.get_mut(id) {
                moves.expected.get_or_insert(Charge::Free);
            }
        }
    }

    /// Adds to a snapshot how long each member has to be left alone.
    pub(super) fn describe(&mut self, snapshot: &mut Snapshot, has_splits: bool) {
        let now_ms = snapshot.now.mono_ms;
        self.set_members(now_ms, snapshot.members.keys(), has_splits);
        let is_gated = snapshot
            .topics
            .values()
            .any(|topic| topic.settings.adaptive.cooldown);
        for (moves, (id, member)) in self.members.values().zip(&mut snapshot.members) {
            let recent = moves
                .counted_ms
                .iter()
                .filter(|at_ms| now_ms.saturating_sub(**at_ms) < HOUR_MS);
            member.progress.revocations_in_hour = recent.count() as u64;
            if member.state != MemberState::Idle {
                member.progress.cooldown_ms = moves.wait_ms(now_ms);
                if is_gated && moves.keeper_wait_ms(now_ms) > 0 {
                    snapshot.memory.out_of_budget.insert(id.clone());
                }
            }
        }
    }

    /// Drops the decisions of a round that come too early for a member. The others count as one move.
    pub(super) fn admit(&mut self, snapshot: &Snapshot, mut decisions: Vec<Decision>) -> Vec<Decision> {
        let now_ms = snapshot.now.mono_ms;
        // A member may have to revoke once to give and once to take, and again if slots reach it at different times.
        let moves: usize = decisions.iter().map(|decision| decision.change.moves.len()).sum();
        let further = moves.saturating_sub(1).min(FURTHER_MAX);
        decisions.retain(|decision| {
            let change = &decision.change;
            let mut members = interrupted(snapshot, change).filter_map(|id| self.members.get(id));
            members.all(|moves| {
                if decision.is_for_keepers() && !snapshot.memory.roles.keepers.is_empty() {
                    moves.keeper_wait_ms(now_ms) == 0
                } else if is_merge(change) || decision.is_for_keepers() {
                    moves.budget_wait_ms(now_ms, |_| further) == 0
                } else {
                    moves.wait_ms(now_ms) == 0
                }
            })
        });
        let mut moved: BTreeMap<&MemberId, bool> = BTreeMap::new();
        for decision in &decisions {
            let change = &decision.change;
            for id in interrupted(snapshot, change) {
                *moved.entry(id).or_default() |= !is_merge(change) && !decision.is_for_keepers();
            }
        }
        for (id, has_cooldown) in moved {
            let moves = self.members.entry(id.clone()).or_default();
            // A member that has not revoked yet does so once for both moves.
            if moves.expected.is_none()
                || has_cooldown
                || now_ms.saturating_sub(moves.charged_ms) > MOVE_COOLDOWN_MS_MIN
            {
                moves.expected = Some(moves.charge(now_ms));
                moves.charged_ms = now_ms;
            }
            if has_cooldown {
                moves.start_cooldown(now_ms);
            }
        }
        decisions
    }
}

fn is_merge(change: &Change) -> bool {
    matches!(change.kind, Kind::Fold | Kind::Plain)
}

fn has_to_end(snapshot: &Snapshot, change: &Change) -> bool {
    let is_trial = |one: &Move| snapshot.merge_at.contains_key(&(one.of.topic, one.of.partition));
    change.why == Why::SwitchedOff && !change.moves.iter().any(is_trial)
}

/// Iterates over the moves of a change that revoke, and that could wait.
fn revoking<'a>(snapshot: &Snapshot, change: &'a Change) -> impl Iterator<Item = &'a Move> + use<'a> {
    let may_wait = !has_to_end(snapshot, change);
    change.moves.iter().filter(move |one| {
        may_wait
            && one.from.is_some()
            && matches!(one.how, How::Divide | How::Regrant | How::Assign | How::Plain)
    })
}

fn ends(one: &Move) -> impl Iterator<Item = &MemberId> {
    one.from.iter().chain([&one.to])
}

/// Iterates over the members that a change may make revoke, as far as the gate applies.
///
/// It does not apply to slots without an owner, to a split that has to end, and where the operator has set
/// `elastic.split.cooldown.ms`. An idle member has nothing to revoke.
fn interrupted<'a>(snapshot: &'a Snapshot, change: &'a Change) -> impl Iterator<Item = &'a MemberId> {
    let gated = revoking(snapshot, change).filter(|one| {
        let topic = snapshot.topics.get(&one.of.topic);
        topic.is_some_and(|topic| topic.settings.adaptive.cooldown)
    });
    gated.flat_map(ends).filter(|id| {
        snapshot
            .members
            .get(*id)
            .is_some_and(|member| member.state != MemberState::Idle)
    })
}

#[cfg(test)]
#[path = "gate_test.rs"]
mod tests;
