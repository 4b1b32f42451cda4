//! Which member reads the failing keys of a group.

use std::collections::BTreeSet;

use super::keys::GroupKeys;
use super::round::RoundSources;
use crate::elastic::layout::{Retriers, holders};
use crate::elastic::{MemberId, MemberView};
use crate::ids::TopicId;
use crate::limits::SLOW_SEARCH_MS;

/// What it costs to make a member a retrier. The cheapest is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cost {
    /// It has nothing but failing keys, as after a restart of the broker.
    HasOnlyFailingKeys,
    /// It has nothing.
    Idle,
    /// It has a failing key, and so revokes anyway.
    RevokesAnyway,
    /// It has to give its work up.
    Busy,
}

impl GroupKeys {
    /// Sees to it that each of these topics has a retrier, if one can be spared. A member stays one for as long as it can.
    pub(super) fn review_retriers(&mut self, sources: RoundSources<'_>, topics: &BTreeSet<TopicId>) {
        let members = &sources.snapshot.members;
        let now_ms = sources.now_ms();
        if self.retriers.members.iter().any(|id| !members.contains_key(id)) {
            // The record may have ended it, and would end each member in turn. Its successor is likely to join soon.
            self.awaits_idle_until_ms = self.awaits_idle_until_ms.max(now_ms + SLOW_SEARCH_MS);
        }
        let is_needed = |view: &MemberView| topics.iter().any(|topic| view.may_share(*topic));
        // The keys would wait for it to give its other work up.
        let is_tied =
            |keys: &Self, id: &MemberId| sources.may_not_revoke(id) && keys.cost(sources, id).0 == Cost::Busy;
        let mut staying = self.retriers.members.clone();
        staying.retain(|id| members.get(id).is_some_and(is_needed) && !is_tied(self, id));
        self.retriers.members = staying;
        for topic in topics {
            let fit = Vec::from_iter(members.iter().filter(|(_, view)| view.may_share(*topic)));
            if fit.iter().all(|(id, _)| self.retriers.members.contains(*id)) {
                self.retriers.members.retain(|id| !members[id].may_share(*topic));
            }
            if fit.len() < 2 || fit.iter().any(|(id, _)| self.retriers.members.contains(*id)) {
                continue;
            }
            let costs = fit.into_iter().filter_map(|(id, view)| {
                let (cost, slots) = self.cost(sources, id);
                let is_allowed = cost <= Cost::Idle || now_ms >= self.awaits_idle_until_ms;
                let is_present =
                    view.takes() || matches!(cost, Cost::HasOnlyFailingKeys | Cost::RevokesAnyway);
                (is_allowed && is_present && !is_tied(self, id)).then_some((cost, slots, id))
            });
            let cheapest = costs.min().map(|(.., id)| id.clone());
            if let Some(state) = cheapest.as_ref().and_then(|id| sources.group.member(id)) {
                let owned = state.current.partitions().into_iter();
                let whole = owned.filter(|tp| !sources.group.is_split(*tp));
                self.retriers.former.extend(whole);
                self.members_then = members.len();
            }
            self.retriers.members.extend(cheapest);
        }
        if self.retriers.members.is_empty() {
            self.retriers = Retriers::default();
        } else if members.len() > self.members_then {
            // Kafka would have given some of them to the newcomer.
            self.retriers.former.clear();
        }
    }

    /// Returns the cost of a member, and the number of its slots.
    fn cost(&self, sources: RoundSources<'_>, id: &MemberId) -> (Cost, usize) {
        let group = sources.group;
        let owned = group.member(id).map(|state| state.current.partitions());
        let mut slots = 0;
        let mut failing = 0;
        for tp in owned.into_iter().flatten() {
            let own = holders(group, sources.ownership, tp)
                .remove(id)
                .unwrap_or_default();
            let keys = self.aside().filter(|(_, key)| key.failures.contains_key(&tp));
            let scheme = sources.ownership.slot_scheme(group, sources.topics, tp);
            let of_keys = keys.filter_map(|(subject, _)| subject.slot(&scheme));
            slots += own.len();
            failing += of_keys.filter(|slot| own.contains(*slot)).count();
        }
        let cost = match (slots, failing) {
            (0, _) => Cost::Idle,
            (_, 0) => Cost::Busy,
            _ if slots <= failing => Cost::HasOnlyFailingKeys,
            _ => Cost::RevokesAnyway,
        };
        (cost, slots)
    }
}
