//! Which [`SlotScheme`] a group's settings ask for, at which records its slices stop, and what becomes of splits that have another.

use super::enabled::is_enabled;
use super::ownership::Ownership;
use super::{PartitionView, RecordOrder, SignKind};
use crate::cursor::Fault;
use crate::data_format::OWN_SLOTS;
use crate::group::Topics;
use crate::group::model::{GroupView, TopicPartition};
use crate::ids::TopicId;
use crate::ordering::{KeyCheck, SlotScheme};

/// Returns the scheme of a new split, without its own slots.
pub(crate) fn declared_scheme(group: GroupView<'_>, topics: &dyn Topics, topic: TopicId) -> SlotScheme {
    if let Some(key) = topics.ordering_key(group.id, topic) {
        return SlotScheme::Ordered(key);
    }
    match topics.record_order(group.id, topic) {
        RecordOrder::None if is_enabled(group, topics) => SlotScheme::UNORDERED,
        _ => SlotScheme::BY_KEY,
    }
}

/// Returns the scheme of a partition's split, or the one that a split would get.
pub(crate) fn slot_scheme(group: GroupView<'_>, topics: &dyn Topics, tp: TopicPartition) -> SlotScheme {
    match group.split_cursor(tp) {
        Some(split) => split.slot_scheme().clone(),
        None if group.brakes().has_keys() && topics.data_format() >= OWN_SLOTS => {
            declared_scheme(group, topics, tp.0).with_nearest_slots(group.brakes().keys())
        }
        None => declared_scheme(group, topics, tp.0),
    }
}

/// Returns which records are barriers to a group's slices of a topic, if they have this scheme.
pub(crate) fn key_check(
    group: &str,
    topics: &dyn Topics,
    ownership: &Ownership,
    topic: TopicId,
    scheme: &SlotScheme,
) -> KeyCheck {
    // A split by key goes on when the operator declares that no order is needed.
    let needs_no_order =
        || topics.record_order(group, topic) == RecordOrder::None && scheme.ordering_key().is_none();
    if scheme.deferral().is_some()
        || *scheme == SlotScheme::UNORDERED
        || topics.accepts(group, SignKind::MissingKeys)
        || needs_no_order()
        || ownership.is_planted(Fault::MissingKeyPassed)
    {
        return KeyCheck::Off;
    }
    let key = scheme.ordering_key().filter(|key| key.reads_protobuf());
    let approved = key.map(|key| topics.approved_messages(group, topic, key).into());
    KeyCheck::On(approved.unwrap_or_default())
}

/// Returns whether the settings ask for another order than they did when a partition was split.
pub(super) fn has_outdated_slots(group: GroupView<'_>, topics: &dyn Topics, tp: TopicPartition) -> bool {
    group.split_cursor(tp).is_some_and(|split| {
        let declared = declared_scheme(group, topics, tp.0);
        !split.slot_scheme().keeps_order_of(&declared) || !declared.keeps_order_of(split.slot_scheme())
    })
}

/// Returns whether the split of a partition has to end now, because the settings ask for another order.
pub(super) fn has_changed_order(
    group: GroupView<'_>,
    topics: &dyn Topics,
    tp: TopicPartition,
    view: &PartitionView,
) -> bool {
    // Any split is right under `none`, so it ends only when one member can cope.
    let is_right = || slot_scheme(group, topics, tp).keeps_order_of(&declared_scheme(group, topics, tp.0));
    has_outdated_slots(group, topics, tp) && (!is_right() || view.remaining() == 0)
}

/// Iterates over the topics that have no ordering key although a co-partitioned one has.
pub(super) fn siblings_without_key<'a>(
    group: GroupView<'a>,
    topics: &'a dyn Topics,
    ownership: &'a Ownership,
) -> impl Iterator<Item = TopicId> {
    let lacks_key = move |topic: &TopicId| topics.ordering_key(group.id, *topic).is_none();
    let sets = ownership.siblings().sets(group.id).iter();
    sets.filter(move |set| !set.iter().all(lacks_key))
        .flatten()
        .copied()
        .filter(lacks_key)
}
