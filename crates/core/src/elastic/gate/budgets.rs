//! The bound on how often a member revokes, whatever the planner proposes.
//!
//! It uses no estimate. A move passes only if both rules allow it for every member that it interrupts:
//!
//! - The *cooldown* spreads the moves out. It doubles with each one. A calm shortens it, and a join or leave
//!   ends it. A merge has a delay of its own instead, and a move for keepers cannot wait.
//! - The [`BUDGETS`] are the guarantee. They count what the member was seen to revoke, so a move that takes two
//!   revocations costs two. Only its first revocation after a join or leave is free, as Kafka has that too.
//!
//! The planner finds the waits in its snapshot, so that it deals around them and names them in its refusals.
//! All moments are monotonic milliseconds.

use std::collections::{BTreeMap, VecDeque};

use crate::elastic::planner::{Interruption, Purpose};
use crate::elastic::{MemberId, MemberState, Snapshot};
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
pub(super) const CALM_MS: u64 = 300_000;

/// A join or leave explains a revocation for so long.
const CAUSED_WITHIN_MS: u64 = 60_000;

/// The moves of one group's members.
#[derive(Debug, Default)]
pub(in crate::elastic) struct Budgets {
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

impl Budgets {
    /// Notes the members of the group, in the order of their ids.
    pub(in crate::elastic) fn set_members<'a>(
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
    pub(in crate::elastic) fn revoked(&mut self, now_ms: u64, member_id: &str, has_splits: bool) {
        if let Some(moves) = self.members.get_mut(member_id) {
            moves.revoked(now_ms, has_splits);
        }
    }

    /// Keeps the next revocation of these members out of the budgets.
    pub(in crate::elastic) fn exempt<'a>(&mut self, ids: impl Iterator<Item = &'a MemberId>) {
        for id in ids {
            if let Some(moves) = self.members.get_mut(id) {
                moves.expected.get_or_insert(Charge::Free);
            }
        }
    }

    /// Adds to a snapshot how long each member has to be left alone.
    pub(in crate::elastic) fn describe(&self, snapshot: &mut Snapshot) {
        let now_ms = snapshot.now.mono_ms;
        let is_gated = snapshot.topics.values().any(|topic| topic.settings.is_budgeted);
        for (id, member) in &mut snapshot.members {
            let Some(moves) = self.members.get(id) else {
                continue;
            };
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

    /// Returns whether both members of an interruption have room for it, in a round that proposes so many `moves`.
    pub(super) fn have_room(
        &self,
        snapshot: &Snapshot,
        interruption: Interruption<'_>,
        moves: usize,
    ) -> bool {
        let now_ms = snapshot.now.mono_ms;
        // A member may have to revoke once to give and once to take, and again if slots reach it at different times.
        let further = moves.saturating_sub(1).min(FURTHER_MAX);
        let mut members = counted(snapshot, interruption).filter_map(|id| self.members.get(id));
        members.all(|member| {
            let wait_ms = match interruption.purpose {
                Purpose::Split | Purpose::Balance => member.wait_ms(now_ms),
                Purpose::Merge | Purpose::Home => member.budget_wait_ms(now_ms, |_| further),
                Purpose::Keepers | Purpose::EmptyQueue | Purpose::Deferral => member.keeper_wait_ms(now_ms),
            };
            wait_ms == 0
        })
    }

    /// Counts the admitted interruptions of a round as one move of each of their members.
    pub(super) fn charge<'a>(
        &mut self,
        snapshot: &Snapshot,
        admitted: impl Iterator<Item = Interruption<'a>>,
    ) {
        let now_ms = snapshot.now.mono_ms;
        let mut moved: BTreeMap<&MemberId, bool> = BTreeMap::new();
        for interruption in admitted {
            for id in counted(snapshot, interruption) {
                *moved.entry(id).or_default() |=
                    matches!(interruption.purpose, Purpose::Split | Purpose::Balance);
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
    }
}

/// Iterates over the members of an interruption in whose budgets it counts.
///
/// An idle member has nothing to revoke.
fn counted<'a>(snapshot: &Snapshot, interruption: Interruption<'a>) -> impl Iterator<Item = &'a MemberId> {
    let topic = snapshot.topics.get(&interruption.tp.0);
    let is_bounded = topic.is_some_and(|topic| topic.settings.is_budgeted);
    [interruption.from, interruption.to]
        .into_iter()
        .filter(move |id| {
            let member = snapshot.members.get(*id);
            is_bounded && member.is_some_and(|member| member.state != MemberState::Idle)
        })
}
