//! The 127 slice ids of groups whose clients may be JavaScript.
//!
//! A week of rest would use them up in a few bursts. Once [`RELEASED_FROM`] are in use, an id rests only until no client
//! can go by it: its member has left the group or has committed in a later slice, and no open connection has fetched it
//! last. Requests that were under way have had [`LOOKALIKE_WAIT_MS_MAX`] to arrive.
//! A member whose session has expired may wake up, so its ids return only by the stricter rule of `expired_ids`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Ownership, largest_usable_id};
use crate::cursor::{Divided, IdUse, SliceId, SliceIdsChange};
use crate::elastic::clients::Clients;
use crate::elastic::enabled::is_enabled;
use crate::elastic::partition_map::PartitionMap;
use crate::elastic::{Handover, Mode};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use crate::group::{GroupChange, Topics};
use crate::limits::{LOOKALIKE_WAIT_MS_MAX, SLICE_ID_QUARANTINE_MS, SMALL_SLICE_IDS_RESERVED};

pub(super) const LARGEST: SliceId = SliceId::LAST_EXACT_IN_DOUBLE;

/// Ids that a partition has in use or at rest before any is released early.
const RELEASED_FROM: u32 = 16;

/// Who has had the small ids. After a restart that is unknown, as if their sessions had expired.
#[derive(Debug, Default)]
pub(super) struct SmallIds {
    partitions: PartitionMap<Uses>,
}

#[derive(Debug, Default)]
struct Uses {
    members: BTreeMap<SliceId, String>,
    /// Ids that their members are done with.
    finished: BTreeSet<SliceId>,
    /// Ids of members that went without leaving the group.
    expired: BTreeSet<SliceId>,
    has_released: bool,
}

/// What a group knows of a resting id.
pub(super) enum RestingId {
    /// Its member went without leaving the group.
    Expired,
    /// Its member is done with it, or will be at its next commit.
    Returning,
    Unknown,
}

/// Why a group takes no id that a frozen member may still have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EarlyIdObstacle {
    /// The member may join again, get a lower id than it has seen, and drop records below its highest offset.
    NotDeclared,
    /// Slots move by further slices of a chain, and a stale commit in one would cover those before it.
    Seamless,
    /// Only the slice id keeps a transaction with stale offsets from committing its output.
    Transactions,
}

impl EarlyIdObstacle {
    pub(super) fn of(
        group: GroupView<'_>,
        topics: &dyn Topics,
        tp: TopicPartition,
    ) -> impl Iterator<Item = Self> + use<> {
        let found = [
            (!is_enabled(group, topics)).then_some(Self::NotDeclared),
            (topics.handover(group.id, tp.0) != Handover::Revoke).then_some(Self::Seamless),
            group.has_transactional_slices().then_some(Self::Transactions),
        ];
        found.into_iter().flatten()
    }
}

/// Returns whether a group needs small ids, and may take those that a frozen member may still have.
pub(super) fn takes_early_ids(group: GroupView<'_>, topics: &dyn Topics, tp: TopicPartition) -> bool {
    largest_usable_id(group) == LARGEST && EarlyIdObstacle::of(group, topics, tp).next().is_none()
}

/// What the free slice ids of a partition allow.
pub(in crate::elastic) struct IdSupply {
    pub(in crate::elastic) left: u32,
    /// Whether the slices may merge when it is quiet. Slices that stay serve the next backlog without new ids,
    /// but a queue goes back to one member.
    pub(in crate::elastic) allows_merge: bool,
}

impl SmallIds {
    pub(super) fn observe(&mut self, group: GroupView<'_>, tp: TopicPartition, split: &Divided) {
        for (_, chain) in split.chains() {
            let id = chain.tail().id;
            let known = self
                .partitions
                .get(group.id, tp)
                .and_then(|uses| uses.members.get(&id));
            if id <= LARGEST
                && known.is_none_or(|known| known != chain.member())
                && group.member(chain.member()).is_some()
            {
                let uses = self.partitions.get_or_default(group.id, tp);
                uses.members.insert(id, chain.member().to_owned());
                uses.finished.remove(&id);
                uses.expired.remove(&id);
                self.taken(group.id, tp, id);
            }
        }
    }

    /// Notes that a member has committed in its current chain.
    pub(super) fn committed(&mut self, group: GroupView<'_>, tp: TopicPartition, member_id: &str) {
        if let Some(uses) = self.partitions.get_mut(group.id, tp) {
            let former = uses
                .members
                .extract_if(.., |id, of| of == member_id && is_retired(group, tp, *id));
            uses.finished.extend(former.map(|(id, _)| id));
        }
    }

    pub(super) fn member_removed(&mut self, group: &str, member_id: &str, session_expired: bool) {
        self.partitions.retain(group, |_, uses| {
            let own = uses.members.extract_if(.., |_, of| of == member_id);
            let ended = if session_expired {
                &mut uses.expired
            } else {
                &mut uses.finished
            };
            ended.extend(own.map(|(id, _)| id));
            true
        });
    }

    /// Returns the ids that living members of any group have, or have had without a commit in a later slice.
    pub(super) fn of_members(&self, tp: TopicPartition) -> BTreeSet<SliceId> {
        let all = self.partitions.iter().filter(|(_, of, _)| *of == tp);
        all.flat_map(|(_, _, uses)| uses.members.keys().copied())
            .collect()
    }

    pub(super) fn resting(&self, group: &str, tp: TopicPartition, id: SliceId) -> RestingId {
        match self.partitions.get(group, tp) {
            Some(uses) if uses.expired.contains(&id) => RestingId::Expired,
            Some(uses) if uses.finished.contains(&id) || uses.members.contains_key(&id) => {
                RestingId::Returning
            }
            Some(_) | None => RestingId::Unknown,
        }
    }

    /// Forgets other groups' former use of an id that a group has now.
    fn taken(&mut self, group: &str, tp: TopicPartition, id: SliceId) {
        let others = self
            .partitions
            .iter()
            .filter(|(of, at, _)| *of != group && *at == tp);
        for other in others.map(|(of, _, _)| of.to_owned()).collect::<Vec<_>>() {
            let uses = self.partitions.get_or_default(&other, tp);
            uses.members.remove(&id);
            uses.finished.remove(&id);
            uses.expired.remove(&id);
        }
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.partitions.remove_group(group);
    }
}

fn is_retired(group: GroupView<'_>, tp: TopicPartition, id: SliceId) -> bool {
    let found = group.model.slice_ids(tp).and_then(|pool| pool.get(id));
    matches!(found, Some(IdUse::Retired { .. }))
}

impl Ownership {
    /// Makes the small ids available that a group can use again, and notes where it is short of them. Call it in each
    /// planning round.
    pub(crate) fn review_ids(&mut self, group: &mut GroupEdit<'_, '_>, clients: &Clients) {
        if largest_usable_id(group.view()) != LARGEST {
            return self.forget_shortages(group.id);
        }
        self.release_ids(group, clients);
        let view = group.view();
        let read = view
            .state
            .into_iter()
            .flat_map(|state| state.cursors.keys().copied());
        let partitions = Vec::from_iter(read.filter(|tp| {
            view.model.slice_ids(*tp).is_some() && group.topics().elastic_mode(view.id, tp.0) != Mode::Off
        }));
        for &tp in &partitions {
            self.offer_ids(group, clients, tp);
        }
        self.review_shortages(group, &partitions);
    }

    /// Ends the rest of the ids that no client can go by any more.
    fn release_ids(&mut self, group: &mut GroupEdit<'_, '_>, clients: &Clients) {
        let now_ms = group.now().wall_ms;
        self.small_ids.partitions.retain(group.id, |tp, uses| {
            let view = group.view();
            let Some(pool) = view.model.slice_ids(tp) else {
                return false;
            };
            // A holder before the last one may still wake up.
            if let Some(early_ids) = self.early_ids.get(&tp) {
                uses.finished.retain(|id| !early_ids.is_early(*id));
            }
            let is_short = uses.has_released || pool.left(LARGEST, now_ms) + RELEASED_FROM <= LARGEST.get();
            let latest_ms = now_ms.saturating_sub_unsigned(LOOKALIKE_WAIT_MS_MAX);
            let has_rested = |id: &SliceId| matches!(pool.get(*id), Some(IdUse::Retired { since_ms }) if since_ms <= latest_ms);
            if !is_short || !uses.finished.iter().any(has_rested) {
                return true;
            }
            let fetched = clients.last_fetched_slices(tp);
            // The largest one stays, since a Fetch with an id above it is out of range.
            let is_free = |id: &SliceId| {
                has_rested(id) && !fetched.contains(id) && Some(*id) < pool.largest_used()
            };
            let ids: Vec<SliceId> = uses.finished.extract_if(.., is_free).collect();
            if !ids.is_empty() {
                uses.has_released = true;
                let at_ms = now_ms.saturating_sub_unsigned(SLICE_ID_QUARANTINE_MS);
                group.record(GroupChange::SliceIds {
                    group: group.id.to_owned(),
                    topic: tp.0,
                    partition: tp.1,
                    changes: vec![SliceIdsChange::Retired { ids, at_ms }],
                });
            }
            true
        });
    }

    /// Returns whether a group has released ids of a partition early.
    pub(super) fn reuses_ids(&self, group: &str, tp: TopicPartition) -> bool {
        self.small_ids
            .partitions
            .get(group, tp)
            .is_some_and(|uses| uses.has_released)
    }

    /// Returns whether any group has done so.
    pub(in crate::elastic) fn has_reused_ids(&self, tp: TopicPartition) -> bool {
        self.small_ids
            .partitions
            .iter()
            .any(|(_, of, uses)| of == tp && uses.has_released)
    }

    /// Returns what the planner may spend of the ids up to [`largest_usable_id`]. A declared group does not compare
    /// offsets, so they may fall at a revocation.
    pub(in crate::elastic) fn id_supply(
        &self,
        group: GroupView<'_>,
        topics: &dyn Topics,
        (tp, largest): (TopicPartition, SliceId),
        now_ms: i64,
    ) -> IdSupply {
        let may_fall = largest == LARGEST
            && topics.handover(group.id, tp.0) == Handover::Revoke
            && is_enabled(group, topics);
        let left = match group.model.slice_ids(tp).filter(|_| may_fall) {
            Some(pool) => pool.left(largest, now_ms) + self.count_early_ids(group, topics, tp, None, now_ms),
            None => self.ids_up_to(group, (tp, largest), now_ms),
        };
        let is_queue = topics.elastic_mode(group.id, tp.0) == Mode::Queues;
        IdSupply {
            left,
            allows_merge: left >= SMALL_SLICE_IDS_RESERVED || largest != LARGEST || is_queue,
        }
    }
}
