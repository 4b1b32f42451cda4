//! Members that only the broker keeps from being faster. Their commits show neither lag nor speed.
//!
//! A quota or a rate limit alone does not show that: a client that prefetches runs into both, however slow its
//! application is. The member must also get through what it is delivered, and the group must reach its rate limit.

use super::Limiter;
use crate::elastic::Elastic;
use crate::group::model::GroupView;
use crate::group::state::MemberState;

impl Elastic {
    /// Counts the records that a member was delivered and has not committed; in an unsplit partition, the offsets.
    pub(crate) fn uncommitted_of(&self, group: GroupView<'_>, state: &MemberState, now_ms: u64) -> u64 {
        let positions = self.ownership.positions(group);
        let each = state.current.partitions().into_iter().filter_map(|tp| {
            if let Some((chain, _)) = group.held_chain(tp, &state.member.member_id) {
                return Some(positions.uncommitted(tp, chain));
            }
            let signs = self
                .steering
                .signs(group, &self.ownership, &state.member, tp, now_ms);
            u64::try_from(signs.delivered_to?.saturating_sub(positions.lowest(tp)?)).ok()
        });
        each.fold(0, u64::saturating_add)
    }

    /// Returns what keeps a member from being faster, if that is the broker.
    fn holding_back(&self, group: GroupView<'_>, state: &MemberState, now_ms: u64) -> Option<Limiter> {
        let member = &state.member;
        let pacer = self.delivery.pacers.get(group.id);
        let is_paced = pacer.zip(group.brakes().rate).is_some_and(|(pacer, limit)| {
            pacer.holds_back(&member.member_id, now_ms) && pacer.is_reached(limit)
        });
        let limiter = if is_paced {
            Limiter::Rate
        } else if self
            .clients
            .throttled
            .includes(now_ms, &member.client_host, &member.client_id)
        {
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
                    .get_or_start(now_ms, group.id, &state.member.member_id)
                    .held_back(now_ms);
            }
        }
    }

    /// Returns what keeps a whole group from being faster, if that is its rate limit or a quota of most members.
    pub(crate) fn group_limiter(&self, group: GroupView<'_>, now_ms: u64) -> Option<Limiter> {
        let working = || group.members().filter(|state| !state.current.assigned.is_empty());
        let limiters = Vec::from_iter(working().filter_map(|state| self.holding_back(group, state, now_ms)));
        if limiters.contains(&Limiter::Rate) {
            Some(Limiter::Rate)
        } else if 2 * limiters.len() > working().count() {
            Some(Limiter::Quota)
        } else {
            self.delivery
                .pacers
                .get(group.id)?
                .awaits_commit(now_ms)
                .then_some(Limiter::Prefetch)
        }
    }
}
