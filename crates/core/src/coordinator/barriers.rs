//! Records whose key the broker does not know. `elastic::delivery::barriers` has the rules.

use super::Coordinator;
use super::pauses::Initiator;
use super::round::Round;
use crate::cursor::{Cursor, SliceId};
use crate::elastic::Snapshot;
use crate::elastic::delivery::{SuspendedKeys, TopicMessages};
use crate::elastic::enabled::is_enabled;
use crate::elastic::slot_schemes::{key_check, slot_scheme};
use crate::group::hooks::Rebalance;
use crate::group::model::{GroupView, TopicPartition};
use crate::group::step::Step;
use crate::group::{CountWanted, Topics};
use crate::ids::{Now, TopicId};
use crate::ordering::{Barrier, KeyCheck, MessageType, OrderingKey, SlotScheme};

impl Coordinator {
    /// Returns which records are barriers to a group's slices of a topic, if they have this scheme.
    pub fn key_check(
        &self,
        topics: &dyn Topics,
        group: &str,
        topic: TopicId,
        scheme: &SlotScheme,
    ) -> KeyCheck {
        key_check(group, topics, &self.elastic().ownership, topic, scheme)
    }

    /// Notes that a read for a chain has found no record before a barrier.
    pub fn barrier_reached(
        &mut self,
        now: Now,
        group: &str,
        key: TopicPartition,
        chain: SliceId,
        barrier: &Barrier,
    ) {
        let (model, elastic) = self.inner.parts_mut();
        let barriers = &mut elastic.delivery.barriers;
        barriers.reached(model.view(group), key, chain, barrier, now.mono_ms);
    }

    /// Notes the barriers among the records of a slice that were just reserved, or are about to be recalled.
    pub fn barriers_delivered(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        key: TopicPartition,
        slice: SliceId,
        span: &Barrier,
    ) {
        let ((), effects) = self.edit(now, topics, group, |elastic, group| {
            let barriers = &mut elastic.delivery.barriers;
            barriers.delivered(group, &mut elastic.ownership, key, slice, span);
        });
        debug_assert!(effects.changes.is_empty(), "barriers are volatile");
    }

    /// Returns the barrier at which the slices of a partition have to stop until they have merged, if one is known.
    pub fn barrier_ahead(&self, group: &str, key: TopicPartition) -> Option<&Barrier> {
        let barriers = &self.elastic().delivery.barriers;
        barriers.ahead_of_slices(self.model().view(group), key)
    }

    /// Iterates over the partitions in which all keys have to wait at a barrier, because a suspended key may have records
    /// before it.
    pub fn barriers_beside_suspended_keys<'a>(
        &'a self,
        group: &'a str,
    ) -> impl Iterator<Item = (TopicPartition, &'a Barrier)> {
        let view = self.model().view(group);
        let barriers = &self.elastic().delivery.barriers;
        let splits = view
            .split_cursors()
            .filter(move |_| view.brakes().suspends_keys());
        let ahead = splits.filter_map(move |(tp, _)| Some((tp, barriers.ahead_of_slices(view, tp)?)));
        ahead.filter(move |(tp, barrier)| {
            SuspendedKeys::of(view, &self.elastic().ownership, *tp).is_none_or(|keys| !keys.are_past(barrier))
        })
    }

    /// Returns whether a count needs [`crate::group::Counts::first_barriers`]: it may lead to a split of a partition that
    /// one member has, in a group that stops at records without their key.
    pub fn looks_for_barriers(&self, topics: &dyn Topics, wanted: &CountWanted) -> bool {
        let tp = (wanted.topic, wanted.partition);
        let is_whole = |group: &GroupView<'_>| match group.cursor(tp) {
            Some(Cursor::Plain(unsplit)) => unsplit.offset.max(topics.log_start(tp.0, tp.1)) == wanted.from,
            Some(Cursor::Divided(_)) => group.sharers(tp).is_none_or(|sharers| sharers.len() == 1),
            None => false,
        };
        self.model().views().filter(is_whole).any(|group| {
            is_enabled(group, topics)
                && self.key_check(topics, group.id, tp.0, &slot_scheme(group, topics, tp)) != KeyCheck::Off
        })
    }

    /// Iterates over the groups and topics with the Protobuf messages that were met in them.
    pub fn message_types(&self) -> impl Iterator<Item = (&str, TopicId, &TopicMessages)> {
        self.elastic().delivery.barriers.messages.iter()
    }

    /// Returns the Protobuf messages that a group has met in a topic under an ordering key.
    pub(crate) fn messages_met(&self, group: &str, topic: TopicId, key: &OrderingKey) -> &[MessageType] {
        self.elastic().delivery.barriers.messages.met(group, topic, key)
    }

    /// Merges the slices that have done their work before a barrier. The round ends if any merge has begun.
    pub(super) fn merge_at_barriers(
        &mut self,
        step: &mut Step<'_>,
        group: &str,
        snapshot: &Snapshot,
    ) -> Round {
        let (model, elastic) = self.inner.parts_mut();
        let due = elastic
            .delivery
            .due_merges(model.view(group), &elastic.ownership, snapshot);
        if due.is_empty() {
            return Round::Continues;
        }
        self.change_for(Initiator::Planner, step, group, |elastic, group| {
            let mut rebalance = Rebalance::NotNeeded;
            for merge in &due {
                rebalance |= elastic
                    .delivery
                    .barriers
                    .merge(group, &mut elastic.ownership, merge);
            }
            rebalance
        });
        Round::Ends
    }
}
