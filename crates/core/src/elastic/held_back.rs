//! Members that the broker holds back: the reason of each one's latest verdict, and whether that is all that slows it.
//!
//! A quota or a rate limit alone does not show the latter: a client that prefetches runs into both, however slow its
//! application is. The member must also get through what it is delivered, and the group must reach its rate limit.
//! The commits of such a member show neither lag nor speed.

use super::Elastic;
use super::delivery::{Limiter, Restriction};
use crate::group::model::{GroupView, TopicPartition};
use crate::group::state::{Member, MemberState};

/// Why a member got no more records of a partition at its latest Fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchLimit {
    /// The member.
    pub member_id: String,
    /// The topic and partition.
    pub key: TopicPartition,
    /// The reason.
    pub limiter: Limiter,
    /// Whether it got none at all.
    pub is_withheld: bool,
    /// Whether it has records of the partition that it has not committed.
    pub has_uncommitted: bool,
}

impl Elastic {
    /// Counts the records that a member was delivered and has not committed; in an unsplit partition, the offsets.
    pub(crate) fn uncommitted_of(&self, group: GroupView<'_>, state: &MemberState, now_ms: u64) -> u64 {
        let each = state.current.partitions().into_iter();
        each.filter_map(|tp| self.uncommitted_in(group, &state.member, tp, now_ms))
            .fold(0, u64::saturating_add)
    }

    pub(super) fn uncommitted_in(
        &self,
        group: GroupView<'_>,
        member: &Member,
        tp: TopicPartition,
        now_ms: u64,
    ) -> Option<u64> {
        let positions = self.ownership.positions(group);
        if let Some((chain, _)) = group.held_chain(tp, &member.member_id) {
            return Some(positions.uncommitted(tp, chain));
        }
        let signs = self.steering.signs(group, &self.ownership, member, tp, now_ms);
        u64::try_from(signs.delivered_to?.saturating_sub(positions.lowest(tp)?)).ok()
    }

    fn is_throttled(&self, member: &Member, now_ms: u64) -> bool {
        self.clients
            .throttled
            .includes(now_ms, &member.client_host, &member.client_id)
    }

    /// Returns the reasons of the members' latest verdicts. A quota is applied after the verdict, and delays even a
    /// Fetch that would get some records.
    pub(crate) fn fetch_limits(&self, group: GroupView<'_>, now_ms: u64) -> Vec<FetchLimit> {
        let mut limits = Vec::new();
        for state in group.members() {
            let member = &state.member;
            let quota = self.is_throttled(member, now_ms).then_some(Restriction {
                limiter: Limiter::Quota,
                is_withheld: true,
            });
            for tp in state.current.partitions() {
                let verdict = self.steering.restriction(group, member, tp, now_ms);
                let is_waiting = self.delivery.barriers.is_waiting(group, tp, &member.member_id);
                let at_barrier = is_waiting.then_some(Restriction {
                    limiter: Limiter::UnknownKey,
                    is_withheld: true,
                });
                let withheld = at_barrier.or(verdict.filter(|it| it.is_withheld));
                let restriction = withheld.or(quota).or(verdict);
                limits.extend(restriction.map(|restriction| FetchLimit {
                    member_id: member.member_id.clone(),
                    key: tp,
                    limiter: restriction.limiter,
                    is_withheld: restriction.is_withheld,
                    has_uncommitted: self.uncommitted_in(group, member, tp, now_ms) > Some(0),
                }));
            }
        }
        limits
    }

    /// Returns what keeps a member from being faster, if that is the broker.
    fn holding_back(&self, group: GroupView<'_>, state: &MemberState, now_ms: u64) -> Option<Limiter> {
        let member = &state.member;
        let is_paced = self
            .delivery
            .pacers(group)
            .any(|(pacer, limit)| pacer.holds_back(&member.member_id, now_ms) && pacer.is_reached(limit));
        let limiter = if is_paced {
            Limiter::Rate
        } else if self.is_throttled(member, now_ms) {
            Limiter::Quota
        } else {
            return None;
        };
        let estimator = self.delivery.estimators.get(group.id, &member.member_id);
        let uncommitted = self.uncommitted_of(group, state, now_ms);
        estimator
            .is_none_or(|estimator| estimator.copes_with(uncommitted))
            .then_some(limiter)
    }

    /// Reports to the estimators which members are held back. Call it before each snapshot.
    pub(crate) fn note_held_back(&mut self, group: GroupView<'_>, now_ms: u64) {
        for state in group.members() {
            if self.holding_back(group, state, now_ms).is_some() {
                self.delivery
                    .estimators
                    .report(now_ms, group.id, &state.member.member_id, |estimator| {
                        estimator.held_back(now_ms);
                    });
            }
        }
    }

    /// Returns what keeps a whole group from being faster, if that is its rate limit or a quota of most members.
    pub(crate) fn group_limiter(&self, group: GroupView<'_>, now_ms: u64) -> Option<Limiter> {
        let working = || group.members().filter(|state| !state.current.assigned.is_empty());
        let limiters = Vec::from_iter(working().filter_map(|state| self.holding_back(group, state, now_ms)));
        if limiters.contains(&Limiter::Rate) && group.brakes().rate.is_some() {
            Some(Limiter::Rate)
        } else if 2 * limiters
            .iter()
            .filter(|limiter| **limiter == Limiter::Quota)
            .count()
            > working().count()
        {
            Some(Limiter::Quota)
        } else {
            group.brakes().rate?;
            let mut latest = self.fetch_limits(group, now_ms).into_iter().map(|it| it.limiter);
            latest.find(|limiter| *limiter == Limiter::Prefetch)
        }
    }
}
