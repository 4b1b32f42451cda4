//! Members that were moved recently, and have to be left alone.
//!
//! `control::gate` enforces the cooldowns. The planner reads them to spend its moves on other members.

use super::Gather;
use super::candidates::Holding;
use crate::elastic::planner::decision::How;
use crate::elastic::planner::inputs::{Candidate, IdleMember};
use crate::elastic::planner::settings::{ElasticSettings, Handover};
use crate::elastic::planner::split::how;

impl Gather<'_> {
    /// Returns the seconds that moving a part of a holding is known to cost. It is 0 if that revokes nothing, or
    /// the operator's `elastic.steal.min.ms` says what is worth a move.
    pub(super) fn price_s(&self, holding: Option<&Holding<'_>>) -> f64 {
        let has_price = holding.is_some_and(|holding| {
            let settings = &holding.view.settings;
            settings.adaptive.steal_ms && (settings.handover == Handover::Revoke || holding.share.is_none())
        });
        self.snapshot.move_price_ms.filter(|_| has_price).unwrap_or(0) as f64 / 1e3
    }

    /// Returns the milliseconds until a member may be interrupted for a topic with these settings.
    pub(super) fn cooldown_ms(&self, member_id: &str, settings: &ElasticSettings) -> u64 {
        let member = self.snapshot.members.get(member_id);
        member
            .filter(|_| settings.is_budgeted)
            .map_or(0, |member| member.progress.cooldown_ms)
    }

    /// Returns the milliseconds until a member can take slots of any of its topics. A release need not wait.
    pub(super) fn takes_in_ms(&self, member_id: &str) -> u64 {
        let member = self.snapshot.members.get(member_id);
        let topics = member.into_iter().flat_map(|member| &member.topics);
        let waits =
            topics
                .filter_map(|id| self.snapshot.topics.get(id))
                .map(|topic| match topic.settings.handover {
                    Handover::Revoke => self.cooldown_ms(member_id, &topic.settings),
                    Handover::Seamless => 0,
                });
        waits.min().unwrap_or(0)
    }

    /// Drops the takers of a candidate that are in a cooldown. If all are, or its owner is, that becomes the
    /// candidate's cooldown, so that a refusal names it and can be replayed.
    pub(super) fn apply_cooldowns(
        &self,
        candidate: &mut Candidate,
        needy: &[IdleMember],
        settings: &ElasticSettings,
    ) {
        if how(candidate, needy.len().max(1)) == How::Release {
            return;
        }
        let of_taker = |(at, _): &(u16, bool)| {
            needy
                .get(usize::from(*at))
                .map_or(0, |taker| self.cooldown_ms(&taker.id, settings))
        };
        let soonest_ms = candidate.takers.iter().map(of_taker).min().unwrap_or(0);
        let left_ms = self.cooldown_ms(&candidate.owner, settings).max(soonest_ms);
        if left_ms == 0 {
            candidate.takers.retain(|taker| of_taker(taker) == 0);
        } else {
            let ago_ms = *candidate
                .divided_ago_ms
                .get_or_insert(candidate.rules.cooldown_ms);
            candidate.rules.cooldown_ms = candidate.rules.cooldown_ms.max(ago_ms.saturating_add(left_ms));
        }
    }
}
