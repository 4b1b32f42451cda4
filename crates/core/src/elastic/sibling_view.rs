//! Co-partitioned topics as the planner sees them: one topic whose partitions have the records of all.
//!
//! The combined topic has the id, the name and the thresholds of the first by name. What forbids a split in one
//! topic forbids it in all.

use std::collections::BTreeMap;

use crate::cursor::Fault;
use crate::elastic::enabled::is_elsewhere;
use crate::elastic::ownership::Ownership;
use crate::elastic::{
    DividedView, Handover, Loose, MemberId, Mode, PartitionView, PlainView, Reading, ShareCounts, ShareView,
    SlotCounts, Snapshot, TopicView,
};
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::TopicId;
use crate::limits::SIBLING_TOPICS_MAX;

/// Most topics that a refusal names.
const NAMES_MAX: usize = 4;

const ON_ITS_WAY: &str = "and one of them is on its way to the node of the group";

/// Turns a snapshot into the one that the planner is to see: each set of co-partitioned topics as one topic, with a
/// reason on each partition that must not be split now.
pub(crate) fn combine_siblings(group: &GroupEdit<'_, '_>, ownership: &Ownership, snapshot: &mut Snapshot) {
    for set in ownership.siblings().sets(group.id) {
        let views = set.iter().filter_map(|id| snapshot.topics.get(id));
        let mut names: Vec<&str> = views.take(NAMES_MAX).map(|view| view.name.as_str()).collect();
        names.extend((set.len() > NAMES_MAX).then_some("..."));
        let subject = format!("{} are co-partitioned by the range assignor", names.join(", "));
        let is_apart = set
            .iter()
            .any(|id| is_elsewhere(group.view(), group.topics(), *id));
        if ownership.planted().is(Fault::SiblingModeIgnored) {
            let of_set = snapshot.topics.iter_mut().filter(|(id, _)| set.contains(id));
            of_set.for_each(|(_, view)| view.settings.mode = Mode::Slices);
        }
        let Some(combined) = combine(snapshot, set) else {
            continue;
        };
        for partition in Vec::from_iter(combined.partitions.keys().copied()) {
            let siblings = ownership.siblings().of(group.id, (set[0], partition));
            let obstacle = too_many(&siblings)
                .or_else(|| is_apart.then(|| ON_ITS_WAY.to_owned()))
                .or_else(|| without_offset(group, ownership, &siblings));
            if let Some(obstacle) = obstacle {
                snapshot
                    .limits
                    .add_for_siblings((set[0], partition), format!("{subject}, {obstacle}"));
            }
        }
    }
}

fn too_many(siblings: &[TopicPartition]) -> Option<String> {
    (siblings.len() > SIBLING_TOPICS_MAX).then(|| {
        format!(
            "and at most {SIBLING_TOPICS_MAX} topics are split together; if the members join nothing, use another \
             assignor"
        )
    })
}

/// Names a sibling in which the group's position is not certain. Without a commit, it is the owner's own choice.
fn without_offset(
    group: &GroupEdit<'_, '_>,
    ownership: &Ownership,
    siblings: &[TopicPartition],
) -> Option<String> {
    if ownership.planted().is(Fault::UncommittedSiblingIgnored) {
        return None;
    }
    let topics = group.topics();
    let positions = ownership.positions(group.view());
    let (topic, partition) = siblings.iter().find(|tp| !positions.is_certain(topics, **tp))?;
    let name = topics.by_id(*topic)?.name;
    if topics.has_unknown_bounds(*topic, *partition) {
        return Some(format!(
            "and cannot be split together before Kafka has reported the offsets of {name}-{partition}"
        ));
    }
    Some(format!(
        "and cannot be split together before the group has committed an offset in {name}-{partition}"
    ))
}

/// Replaces the topics of a set by one. Returns it, or `None` if the snapshot has none of them.
fn combine<'a>(snapshot: &'a mut Snapshot, set: &[TopicId]) -> Option<&'a mut TopicView> {
    let (first, others) = set.split_first()?;
    // Siblings are revoked together.
    let of_others = snapshot
        .unrevocable
        .extract_if(.., |(_, topic, _), _| others.contains(topic));
    for ((member_id, _, partition), reason) in of_others.collect::<Vec<_>>() {
        snapshot
            .unrevocable
            .entry((member_id, *first, partition))
            .or_insert(reason);
    }
    for other in others {
        snapshot.inherit_limits(*first, *other);
    }
    // An empty topic has no commit, and is split along with its siblings.
    let uncommitted = snapshot.uncommitted.clone();
    snapshot.uncommitted.retain(|(topic, partition)| {
        topic != first
            || others
                .iter()
                .all(|other| uncommitted.contains(&(*other, *partition)))
    });
    let others: Vec<TopicView> = others
        .iter()
        .filter_map(|id| snapshot.topics.remove(id))
        .collect();
    let combined = snapshot.topics.get_mut(first)?;
    combined.settings.handover = Handover::Revoke;
    for other in others {
        if other.settings.mode != Mode::Slices {
            combined.settings.mode = other.settings.mode;
        }
        combined.settings.slices_max = combined.settings.slices_max.min(other.settings.slices_max);
        combined.divided_ms = combined.divided_ms.max(other.divided_ms);
        for (number, partition) in other.partitions {
            if let Some(sum) = combined.partitions.get_mut(&number) {
                add_partition(sum, partition);
            } else {
                // The first topic's partition is withheld.
                combined.partitions.insert(number, partition);
            }
        }
    }
    Some(combined)
}

fn add_partition(sum: &mut PartitionView, mut other: PartitionView) {
    if matches!(
        (&sum.reading, &other.reading),
        (Reading::Plain(_), Reading::Divided(_))
    ) {
        std::mem::swap(sum, &mut other);
    }
    sum.ids_left = sum.ids_left.min(other.ids_left);
    // Only a split partition has a time since which it is quiet.
    sum.quiet_since_ms = match &other.reading {
        Reading::Plain(plain) => sum.quiet_since_ms.filter(|_| plain.remaining == 0),
        Reading::Divided(_) => sum
            .quiet_since_ms
            .zip(other.quiet_since_ms)
            .map(|(a, b)| a.max(b)),
    };
    let agree = match (&mut sum.reading, other.reading) {
        (Reading::Plain(sum), Reading::Plain(other)) => add_unsplit(sum, other),
        (Reading::Divided(sum), Reading::Plain(other)) => add_whole(sum, other),
        (Reading::Divided(sum), Reading::Divided(other)) => add_split(sum, other),
        (Reading::Plain(_), Reading::Divided(_)) => false,
    };
    // Siblings with different owners are being consolidated.
    sum.awaits_yield |= other.awaits_yield || !agree;
}

/// Adds an unsplit partition to another. Returns whether they have the same owner.
fn add_unsplit(sum: &mut PlainView, other: PlainView) -> bool {
    sum.counts = add_counts(
        (sum.counts.take(), sum.remaining),
        (other.counts, other.remaining),
        SlotCounts::plus,
    );
    sum.remaining = sum.remaining.saturating_add(other.remaining);
    sum.without_position |= other.without_position;
    sum.holder == other.holder
}

/// Adds an unsplit partition to a split one. Returns whether its owner has all slots of the split one.
fn add_whole(sum: &mut DividedView, other: PlainView) -> bool {
    let slice = other
        .holder
        .as_ref()
        .and_then(|holder| sum.shares.get_mut(holder));
    let Some(slice) = slice.filter(|slice| slice.slots.is_all()) else {
        return false;
    };
    let whole = ShareView {
        remaining: other.remaining,
        counts: other.counts.map(|movable| ShareCounts {
            movable,
            handed_out: SlotCounts::none(),
        }),
        ..ShareView::default()
    };
    add_slice(slice, whole);
    true
}

/// Adds a split partition to another. Returns whether each slot has the same owner in both.
fn add_split(sum: &mut DividedView, other: DividedView) -> bool {
    let mut agree =
        sum.shares.len() == other.shares.len() && sum.transits.is_empty() && other.transits.is_empty();
    for (member_id, slice) in other.shares {
        match sum.shares.get_mut(&member_id) {
            Some(sum) if sum.slots == slice.slots => add_slice(sum, slice),
            _ => agree = false,
        }
    }
    // The slot of a slow record is not set aside: it goes with the other slots that have no owner.
    let mut by_receiver: BTreeMap<Option<MemberId>, Loose> = BTreeMap::new();
    for mut part in sum.loose.drain(..).chain(other.loose) {
        if let Some(before) = by_receiver.remove(&part.promised) {
            part.slots = part.slots.union(&before.slots);
            part.counts = add_counts(
                (part.counts.take(), part.remaining),
                (before.counts, before.remaining),
                SlotCounts::plus,
            );
            part.remaining = part.remaining.saturating_add(before.remaining);
        }
        by_receiver.insert(part.promised.clone(), part);
    }
    sum.loose = by_receiver.into_values().collect();
    sum.one_position &= other.one_position;
    agree
}

fn add_slice(sum: &mut ShareView, other: ShareView) {
    // A slice that was not counted may have more records than it seems.
    let at_most = |slice: &ShareView| slice.remaining.saturating_add(slice.underestimate_max);
    let (own_max, other_max) = (at_most(sum), at_most(&other));
    sum.counts = add_counts((sum.counts.take(), own_max), (other.counts, other_max), |a, b| {
        ShareCounts {
            movable: a.movable.plus(&b.movable),
            handed_out: a.handed_out.plus(&b.handed_out),
        }
    });
    sum.remaining = sum.remaining.saturating_add(other.remaining);
    sum.handed_out = sum.handed_out.saturating_add(other.handed_out);
    sum.mean_log_records = sum.mean_log_records.saturating_add(other.mean_log_records);
    sum.underestimate_max = sum.underestimate_max.saturating_add(other.underestimate_max);
    sum.chain_full |= other.chain_full;
    sum.rewound |= other.rewound;
    sum.blind |= other.blind;
    sum.returned_ms = sum.returned_ms.max(other.returned_ms);
    sum.is_leaving |= other.is_leaving;
    sum.holds_suspect |= other.holds_suspect;
    sum.is_stuck |= other.is_stuck;
}

/// Adds two counts, each given with its number of remaining records. A part without records needs no count.
fn add_counts<T>(a: (Option<T>, u64), b: (Option<T>, u64), plus: impl Fn(&T, &T) -> T) -> Option<T> {
    match (a, b) {
        ((Some(a), _), (Some(b), _)) => Some(plus(&a, &b)),
        ((counts, _), (None, 0)) | ((None, 0), (counts, _)) => counts,
        _ => None,
    }
}
