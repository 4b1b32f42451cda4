//! Who holds which slots of a partition, and how slots change owner.
//!
//! What a member reads is the matter of the cursor ([`crate::cursor`]), and who should get what that of the
//! planner. This part turns decisions and changes of membership into cursor operations, all of which go through
//! [`Ownership::edit_cursor`].
//!
//! State, all volatile:
//! - here: the volatile half of each split cursor, which `positions` reads;
//! - `pending_grants`: slots that a member is to get once no other member can be working on them;
//! - `placements`: whole partitions that the planner has placed by load;
//! - `siblings`: which topics of a group are co-partitioned;
//! - `last_records`: the records that members may still be processing although they have committed them;
//! - `small_ids`: who has had the few slice ids that JavaScript can represent; `expired_ids`: those whose holder may be
//!   frozen; `id_shortage`: where they run out;
//! - `losses`: how many records were deleted before a split group had committed them;
//! - `lags`: the latest counts of uncommitted records, for operators;
//! - `handovers`: decisions whose slots have not all arrived.
//!
//! Operations:
//! - `sharers`: which members hold a partition together, and their target assignments;
//! - `moves`: a member gets or revokes a partition, leaves, or comes back; `leavers`: its last commit;
//! - `apply_decision`: the planner's moves; `id_exhaustion`: a partition without a free slice id;
//! - `id_floors`: offsets never fall for a living member;
//! - `unsplit`: ending a split while members are at work;
//! - `boundaries`: the start and the end of a deferral; `layouts`: its pauses, and who may take its slots;
//! - `suspended`: keys and partitions that no member may get; `own_slots`: a slot for each key with a brake;
//! - `skipped`: records that an operator has skipped; `resets`: offsets that tools commit;
//! - `sibling_moves`: keeping each slot of co-partitioned topics with one member;
//! - `recovery`: after a restart. Pending grants are lost then, and the planner makes them again.

mod apply_decision;
mod boundaries;
mod expired_ids;
mod failing_keys;
mod handovers;
mod id_exhaustion;
mod id_floors;
mod id_shortage;
mod lags;
mod last_records;
mod layouts;
mod leavers;
mod losses;
mod moves;
mod own_slots;
mod pending_grants;
mod placements;
mod positions;
mod recovery;
mod resets;
mod sharers;
mod sibling_moves;
mod siblings;
mod skipped;
mod small_ids;
mod suspended;
mod transactions;
mod unsplit;

use std::collections::BTreeMap;

pub(super) use failing_keys::slots_of;
pub(crate) use failing_keys::{KeysAside, Subject};
pub use id_shortage::SliceIdShortage;
pub use lags::{LagCount, LagCounts};
pub(crate) use lags::{Side, fraction_of};
pub(super) use pending_grants::PendingGrants;
pub(super) use placements::{places_by_load, whole_owner};

pub(crate) use positions::Positions;
pub(super) use sharers::finish_yields;
pub(super) use sibling_moves::{start_at, start_if_empty};

use super::partition_map::PartitionMap;
use super::{Change, CommitEvidence};
use crate::cursor::{self, Divided, EarlyIds, Evidence, Fault, Live, Planted, SliceId};
use crate::group::model::{GroupEdit, GroupView, TopicPartition};
use handovers::Handovers;
use id_floors::IdFloors;
use placements::Placements;
use siblings::Siblings;

/// The volatile state of slot ownership in all groups.
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    splits: PartitionMap<Split>,
    /// Splits that ended since the last call of [`Ownership::take_ended_splits`].
    ended_splits: Vec<(String, TopicPartition)>,
    grants: PendingGrants,
    placements: Placements,
    handovers: Handovers,
    siblings: Siblings,
    last_records: PartitionMap<last_records::LastRecords>,
    small_ids: small_ids::SmallIds,
    early_ids: BTreeMap<TopicPartition, EarlyIds>,
    shortages: BTreeMap<String, id_shortage::GroupShortages>,
    losses: losses::Losses,
    pub(crate) lag_counts: LagCounts,
    layouts: BTreeMap<String, layouts::Layout>,
    /// The failing keys, by group and partition. No group is listed without one.
    aside: BTreeMap<String, BTreeMap<TopicPartition, KeysAside>>,
    /// The fault that a simulator has injected into every cursor.
    planted: Planted,
}

/// The volatile state of one split cursor.
#[derive(Debug, Default)]
struct Split {
    /// What was delivered.
    live: Live,
    /// When slots last returned to each member because their fence did not open, in monotonic milliseconds.
    returned_ms: BTreeMap<String, u64>,
    floors: IdFloors,
    deletions: losses::Deletions,
    /// The chains from before the start of the broker.
    recovered: Vec<SliceId>,
    /// Whether the broker has revoked the partition for a move since its last reader left.
    was_revoked: bool,
    /// Whether one member is to have all slots until it shows whether it reads its slice or the log.
    awaits_reader: bool,
    /// The holders with a pending grant that showed no sign of consuming in the latest planning round.
    silent_receivers: Vec<String>,
    /// The chains whose members have left and may still commit, and until when, in monotonic milliseconds.
    leavers: BTreeMap<SliceId, u64>,
}

impl Ownership {
    /// Injects a fault, for simulators.
    #[cfg(any(test, feature = "planted-faults"))]
    pub(crate) fn plant(&mut self, planted: Planted) {
        self.planted = planted;
    }

    /// Returns whether a fault is injected. Always false in the shipped broker.
    #[inline]
    pub(crate) fn is_planted(&self, fault: Fault) -> bool {
        self.planted.is(fault)
    }

    /// Returns what is injected. It is empty in the shipped broker.
    #[inline]
    pub(crate) fn planted(&self) -> Planted {
        self.planted
    }

    pub(super) fn grants(&self) -> &PendingGrants {
        &self.grants
    }

    pub(crate) fn siblings(&self) -> &Siblings {
        &self.siblings
    }

    pub(crate) fn siblings_mut(&mut self) -> &mut Siblings {
        &mut self.siblings
    }

    #[cfg(test)]
    pub(super) fn add_grant(
        &mut self,
        group: &str,
        tp: TopicPartition,
        member_id: &str,
        slots: &crate::slots::SlotSet,
    ) {
        self.grants.add(group, tp, member_id, slots);
    }

    /// Returns whether a chain is from before the start of the broker.
    pub(super) fn is_recovered(&self, group: &str, tp: TopicPartition, chain: SliceId) -> bool {
        self.splits
            .get(group, tp)
            .is_some_and(|split| split.recovered.contains(&chain))
    }

    /// Returns whether any cursor of the group is split.
    pub(super) fn has_splits(&self, group: &str) -> bool {
        self.splits.has_group(group)
    }

    /// Returns whether the planner has placed a whole partition of the group.
    pub(super) fn has_placements(&self, group: &str) -> bool {
        self.placements.has_group(group)
    }

    /// Returns the member to which a partition returns that was moved to a keeper.
    pub(super) fn home(&self, group: &str, tp: TopicPartition) -> Option<&String> {
        self.placements.home(group, tp)
    }

    /// Iterates over both halves of the group's split cursors.
    pub(super) fn splits<'a>(
        &'a self,
        group: GroupView<'a>,
    ) -> impl Iterator<Item = (TopicPartition, &'a Divided, &'a Live)> {
        let splits = self.splits.of_group(group.id);
        splits.filter_map(move |(tp, split)| Some((tp, group.split_cursor(tp)?, &split.live)))
    }

    /// Returns both halves of a split cursor.
    pub(crate) fn split<'a>(
        &'a self,
        group: GroupView<'a>,
        tp: TopicPartition,
    ) -> Option<(&'a Divided, &'a Live)> {
        Some((group.split_cursor(tp)?, &self.splits.get(group.id, tp)?.live))
    }

    /// Returns when slots last returned to a member, in monotonic milliseconds.
    pub(super) fn returned_ms(&self, group: &str, tp: TopicPartition, member_id: &str) -> Option<u64> {
        self.splits.get(group, tp)?.returned_ms.get(member_id).copied()
    }

    /// Returns whether assignments of a split partition follow from the broker's own moves, which Kafka would
    /// not have made. That is so from its first move until all members that have read it, or wait to, are gone.
    pub(super) fn was_revoked(&self, group: &str, tp: TopicPartition) -> bool {
        self.splits.get(group, tp).is_some_and(|split| split.was_revoked)
    }

    /// Iterates over the groups in which that is so for some partition. A group may come several times.
    pub(super) fn revoking_groups(&self) -> impl Iterator<Item = &str> {
        let revoked = self.splits.iter().filter(|(_, _, split)| split.was_revoked);
        revoked.map(|(group, _, _)| group)
    }

    /// Iterates over the groups in which a partition is split.
    pub(crate) fn groups_splitting(&self, tp: TopicPartition) -> impl Iterator<Item = &str> {
        let splits = self.splits.iter().filter(move |(_, of, _)| *of == tp);
        splits.map(|(group, _, _)| group)
    }

    /// Runs cursor operations on a partition and records their changes. Returns `None` if the group has no cursor
    /// there.
    pub(super) fn edit_cursor<T>(
        &mut self,
        group: &mut GroupEdit<'_, '_>,
        tp: TopicPartition,
        operations: impl FnOnce(&mut cursor::Step<'_>) -> T,
    ) -> Option<T> {
        group.view().cursor(tp)?;
        let world = cursor::World {
            group: group.id,
            now: group.now(),
            log_end: group.topics().log_end(tp.0, tp.1),
            evidence: match group.topics().commit_evidence(group.id, tp.0) {
                CommitEvidence::Previous => Evidence::Previous,
                CommitEvidence::Latest => Evidence::Latest,
            },
            ids_up_to: largest_usable_id(group.view()),
        };
        let was_split = self.splits.get(group.id, tp).is_some();
        let is_deferred = |group: GroupView<'_>| group.split_cursor(tp).and_then(Divided::deferral).is_some();
        let was_deferred = is_deferred(group.view());
        let reuses_ids = world.ids_up_to != SliceId::LAST && self.reuses_ids(group.id, tp);
        if world.ids_up_to != SliceId::LAST {
            self.track_early_ids(group, tp);
        }
        let early_ids = self.early_ids.get_mut(&tp);
        let takes_early = early_ids.as_ref().is_some_and(|ids| ids.has_offers())
            && small_ids::takes_early_ids(group.view(), group.topics(), tp);
        let live = &mut self.splits.get_or_default(group.id, tp).live;
        live.planted = self.planted;
        let epoch = group.topics().leader_epoch();
        let (result, has_changed) = group.edit_cursor(tp, live, world, |step| {
            let step = step.after_restore(epoch).with_lowest_ids(reuses_ids);
            match early_ids {
                Some(early_ids) => step.with_early_ids(early_ids, takes_early, operations),
                None => operations(step),
            }
        })?;
        if !group.view().is_split(tp) {
            self.splits.remove(group.id, tp);
            if was_split {
                self.lag_counts.forget(group.id, tp);
                self.last_records.remove(group.id, tp);
                self.ended_splits.push((group.id.to_owned(), tp));
            }
        } else if is_deferred(group.view()) != was_deferred {
            // What others know of the split is in slots that mean other records now.
            self.ended_splits.push((group.id.to_owned(), tp));
        }
        if has_changed {
            let view = group.view();
            if let (Some(cursor), Some(split)) = (view.split_cursor(tp), self.splits.get_mut(view.id, tp)) {
                split.floors.observe(view, cursor);
                // A small id may name a new chain later.
                split.recovered.retain(|name| cursor.chain(*name).is_some());
                self.small_ids.observe(view, tp, cursor);
            }
            self.settle_handovers(group);
        }
        Some(result)
    }

    /// Splits an unsplit cursor, with the slots that the settings ask for. Returns whether it did.
    fn divide(&mut self, group: &mut GroupEdit<'_, '_>, tp: TopicPartition) -> bool {
        let scheme = self.scheme_of_split(group, tp);
        self.edit_cursor(group, tp, |edit| edit.divide_by(scheme).is_ok()) == Some(true)
    }

    /// Starts to track the handover of a decision that was applied.
    pub(crate) fn track_handover(&mut self, group: &mut GroupEdit<'_, '_>, number: u64, change: &Change) {
        if self.handovers.open(group.id, group.now(), number, change) {
            self.settle_handovers(group);
        }
    }

    /// Records the result of each handover of the group that has ended.
    pub(crate) fn settle_handovers(&mut self, group: &mut GroupEdit<'_, '_>) {
        self.handovers.settle(group, &self.grants, &self.placements);
    }

    pub(super) fn take_ended_splits(&mut self) -> Vec<(String, TopicPartition)> {
        std::mem::take(&mut self.ended_splits)
    }

    pub(super) fn forget_group(&mut self, group: &str) {
        self.splits.remove_group(group);
        self.lag_counts.forget_group(group);
        self.grants.forget_group(group);
        self.placements.forget_group(group);
        self.handovers.forget_group(group);
        self.siblings.forget_group(group);
        self.siblings.set_withheld(group, [].into());
        self.last_records.remove_group(group);
        self.small_ids.forget_group(group);
        self.forget_shortages(group);
        self.losses.remove(group);
        self.layouts.remove(group);
    }

    /// Returns the volatile state of a cursor that is split or about to be.
    fn split_mut(&mut self, group: &str, tp: TopicPartition) -> &mut Split {
        let split = self.splits.get_or_default(group, tp);
        split.live.planted = self.planted;
        split
    }
}

/// Returns the largest slice id that the clients of all members can represent in their offsets.
pub(in crate::elastic) fn largest_usable_id(group: GroupView<'_>) -> SliceId {
    match group.members().any(|state| state.member.needs_small_ids()) {
        true => SliceId::LAST_EXACT_IN_DOUBLE,
        false => SliceId::LAST,
    }
}
