//! What the broker waits for before it begins a switchover by itself: commits of the backlog, and a sign of each member.
//!
//! A member in a long call looks like one that has paused, so busy members never all pass the gate in the same round. The
//! switchover begins when each could have passed it once, and each then revokes at its next sign.
//!
//! All times are monotonic milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use crate::cursor::{ChainState, Pieces};
use crate::elastic::gate::{Reassignment, Revocation};
use crate::elastic::layout::{Sources, deferral_of};
use crate::elastic::planner::Purpose;
use crate::elastic::{MemberId, MemberState, Snapshot};
use crate::group::model::TopicPartition;
use crate::ids::Offset;

/// The wait after a switchover that was given up. It doubles with each further one, and so does the switchover.
pub(super) const RETRY_MS: u64 = 60_000;

/// The wait after a switchover for siblings that no member has held up, in milliseconds. A sibling may begin to lag during that
/// switchover, and the group has no keeper until the next one.
pub(super) const SIBLINGS_RETRY_MS: u64 = 4_000;

const DOUBLINGS_MAX: u32 = 4;

/// The members without a backlog become helpers when a switchover has been due for so long.
const HELP_AFTER_MS: u64 = 10_000;

/// A member that has its whole backlog and commits nothing for so long revokes its slice once. That doubles each time.
const UNCOMMITTED_MS: u64 = 60_000;

/// A member's slice of a partition.
type MemberSlice = (TopicPartition, MemberId);

/// One thing that a deferral waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Awaited {
    /// The member has received its whole backlog, and has not committed it.
    Commit(MemberId),
    /// The member has not been seen to consume since the wait began.
    Sign(MemberId),
    /// The member has revoked too often.
    Budget(MemberId),
    /// A switchover was given up, and the next attempt is in so many milliseconds.
    Retry(u64),
}

/// The waits of one group.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// Since when a switchover has been due.
    due_ms: Option<u64>,
    /// The slices that their members could have been made to revoke at some moment since then.
    seen: BTreeSet<MemberSlice>,
    blockers: BTreeSet<Awaited>,
    failed_switchovers: u32,
    retry_ms: u64,
    uncommitted: BTreeMap<MemberSlice, Uncommitted>,
    is_backlog_delivered: bool,
}

/// What is uncommitted of a slice whose backlog is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rest {
    from: Offset,
    is_one_record: bool,
}

/// A slice whose backlog is delivered.
#[derive(Clone, Copy, Debug)]
struct Uncommitted {
    rest: Rest,
    /// Since when it has been at that offset; `None` once its member has revoked there.
    since_ms: Option<u64>,
    revocations: u32,
}

impl Waits {
    pub(super) fn doublings(&self) -> u32 {
        self.failed_switchovers.min(DOUBLINGS_MAX)
    }

    pub(super) fn is_switchover_due(&self) -> bool {
        self.due_ms.is_some()
    }

    pub(super) fn is_long(&self, now_ms: u64) -> bool {
        self.due_ms
            .is_some_and(|due_ms| now_ms.saturating_sub(due_ms) >= HELP_AFTER_MS)
    }

    /// Returns the milliseconds until the next attempt, which are `first_ms` after the first failure.
    pub(super) fn switchover_failed(&mut self, now_ms: u64, first_ms: u64) -> u64 {
        let wait_ms = first_ms << self.doublings();
        self.failed_switchovers = self.failed_switchovers.saturating_add(1);
        self.retry_ms = now_ms.saturating_add(wait_ms);
        self.seen.clear();
        wait_ms
    }

    /// Notes that no switchover is due.
    pub(crate) fn need_no_switchover(&mut self) {
        self.due_ms = None;
        self.seen.clear();
        self.blockers.clear();
    }

    /// Notes that a switchover is due. Returns whether it may begin.
    pub(crate) fn need_switchover(&mut self, snapshot: &Snapshot, revocation: &Revocation) -> bool {
        let now_ms = snapshot.now.mono_ms;
        self.due_ms.get_or_insert(now_ms);
        self.blockers.clear();
        if now_ms < self.retry_ms {
            return false;
        }
        for slice @ (tp, id) in &revocation.owners {
            let is_away = |state| matches!(state, MemberState::Away | MemberState::Leaving);
            if snapshot.memory.out_of_budget.contains(id) {
                self.seen.remove(slice);
                self.blockers.insert(Awaited::Budget(id.clone()));
            } else if snapshot.may_give(Purpose::Deferral, id, *tp) {
                self.seen.insert(slice.clone());
            } else if !self.seen.contains(slice)
                || snapshot.members.get(id).is_none_or(|it| is_away(it.state))
            {
                self.blockers.insert(Awaited::Sign(id.clone()));
            }
        }
        self.blockers.is_empty()
    }

    /// Notes where the slices of a backlog resume if all of it is delivered. Returns those that are to be revoked.
    ///
    /// A member that commits after a number of records never commits the end of its backlog, except when it revokes. It
    /// cannot be told from one in an outage, which loses nothing by that: it gets the same slots again.
    pub(crate) fn review_commits(
        &mut self,
        now_ms: u64,
        delivered: Option<BTreeMap<MemberSlice, Rest>>,
    ) -> Vec<Reassignment> {
        self.is_backlog_delivered = delivered.is_some();
        let Some(delivered) = delivered else {
            return Vec::new();
        };
        self.uncommitted.retain(|slice, _| delivered.contains_key(slice));
        let mut due = Vec::new();
        for ((tp, member_id), rest) in delivered {
            let fresh = |revocations| Uncommitted {
                rest,
                since_ms: Some(now_ms),
                revocations,
            };
            let state = self
                .uncommitted
                .entry((tp, member_id.clone()))
                .or_insert(fresh(0));
            if state.rest != rest {
                *state = fresh(state.revocations);
            }
            if rest.is_one_record {
                continue;
            }
            let wait_ms = UNCOMMITTED_MS << state.revocations.min(DOUBLINGS_MAX);
            if state
                .since_ms
                .is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= wait_ms)
            {
                due.push(Reassignment { tp, member_id });
            }
        }
        due
    }

    /// Returns whether the commits have long stood at the last record of each slice that is left. Members that commit the
    /// offset of their last record, instead of the next, pass it only with a later record.
    pub(crate) fn is_at_last_records(&self, now_ms: u64) -> bool {
        let is_long = |since_ms: u64| now_ms.saturating_sub(since_ms) >= UNCOMMITTED_MS;
        let mut slices = self.uncommitted.values();
        self.is_backlog_delivered
            && !self.uncommitted.is_empty()
            && slices.all(|state| state.rest.is_one_record && state.since_ms.is_some_and(is_long))
    }

    /// Notes that a member revokes a slice for its commit. Another revocation at the same offset would only repeat records.
    pub(crate) fn revokes_for_commit(&mut self, slice: &Reassignment) {
        if let Some(state) = self.uncommitted.get_mut(&(slice.tp, slice.member_id.clone())) {
            state.since_ms = None;
            state.revocations = state.revocations.saturating_add(1);
        }
    }

    pub(super) fn awaited(&self, now_ms: u64) -> Vec<Awaited> {
        let mut awaited = self.blockers.clone();
        if self.due_ms.is_some() && now_ms < self.retry_ms {
            awaited.insert(Awaited::Retry(self.retry_ms - now_ms));
        }
        let is_late = |state: &Uncommitted| {
            let since_ms = state.since_ms;
            since_ms.is_none_or(|since_ms| now_ms.saturating_sub(since_ms) >= HELP_AFTER_MS)
        };
        let slices = self.uncommitted.iter();
        let late = slices.filter(|(_, state)| self.is_backlog_delivered && is_late(state));
        awaited.extend(late.map(|((_, id), _)| Awaited::Commit(id.clone())));
        Vec::from_iter(awaited)
    }
}

impl Sources<'_> {
    /// Returns the slices with uncommitted records before these boundaries, each with what is left of it;
    /// `None` unless all those records were delivered.
    pub(crate) fn delivered_backlog(
        &self,
        boundaries: &[TopicPartition],
    ) -> Option<BTreeMap<MemberSlice, Rest>> {
        let mut slices = BTreeMap::new();
        for &tp in boundaries.iter().filter(|tp| !self.has_reached(**tp)) {
            let (split, live) = self.ownership.split(self.group, tp)?;
            let boundary = deferral_of(self.group, tp)?.boundary();
            let backlog_from = |pieces: &Pieces| pieces.lowest().filter(|from| *from < boundary);
            if backlog_from(&split.grantable(live)).is_some() {
                return None;
            }
            for (name, chain) in split.chains().filter(|(_, it)| it.state() == ChainState::Held) {
                if let Some(from) = backlog_from(&chain.resume(name, live)) {
                    split.searched_to(live, name).filter(|to| *to >= boundary)?;
                    let is_one_record = split.outstanding(live, name) == 1;
                    slices.insert((tp, chain.member().to_owned()), Rest { from, is_one_record });
                }
            }
        }
        Some(slices)
    }

    /// Returns the partitions that keep a sibling's keepers from its new records, because they lack its boundary. They
    /// get one at their committed offset, which changes the order of none of their records.
    ///
    /// One that lags is left to the operator, since the keepers would get that backlog.
    pub(crate) fn joinable_siblings(
        &self,
        boundaries: &[TopicPartition],
        min_lag: u64,
    ) -> BTreeSet<TopicPartition> {
        let group = self.group;
        let is_joinable = |tp: &TopicPartition| {
            self.has_position(*tp)
                && self.ownership.positions(group).resume(*tp).len() <= 1
                && self.lags(*tp).total() < min_lag
        };
        let mut joinable = BTreeSet::new();
        for tp in boundaries {
            let siblings = self.ownership.siblings().of(group.id, *tp).into_iter();
            let lacking = BTreeSet::from_iter(siblings.filter(|tp| deferral_of(group, *tp).is_none()));
            if !lacking.is_empty()
                && deferral_of(group, *tp).is_some_and(|deferral| deferral.keepers() > 0)
                && !self.has_reached(*tp)
                && lacking.iter().all(is_joinable)
                && self.check_boundaries(&lacking).is_ok()
            {
                joinable.extend(lacking);
            }
        }
        if !joinable.is_empty() && self.check_fit(&joinable.iter().map(|tp| tp.0).collect()).is_err() {
            joinable.clear();
        }
        joinable
    }
}
