//! What each member holds in one planning round. Co-partitioned topics count as one.

use crate::elastic::control::traffic::Traffic;
use crate::elastic::ownership::Ownership;
use crate::elastic::{MemberId, MemberView, Mode, PartitionView, Reading, ShareView, Snapshot, TopicView};
use crate::group::model::{GroupEdit, TopicPartition};
use crate::ids::Offset;

/// An unsplit partition or a slice, with the member that has it or is about to.
pub(super) struct Holding<'a> {
    pub(super) tp: TopicPartition,
    pub(super) topic: &'a TopicView,
    pub(super) partition: &'a PartitionView,
    pub(super) slice: Option<&'a ShareView>,
    pub(super) owner: &'a MemberId,
    pub(super) member: &'a MemberView,
    /// The member to which it returns, if it was moved to a keeper.
    pub(super) home: Option<&'a MemberId>,
    /// Whether it has all keys of the partition, as on Kafka.
    pub(super) is_whole: bool,
    /// Whether it could go to a keeper, if it is quiet.
    pub(super) is_movable: bool,
    pub(super) remaining: u64,
    pub(super) position: Offset,
    /// By when its oldest uncommitted record had arrived, in monotonic milliseconds.
    pub(super) oldest_ms: Option<u64>,
    pub(super) arrivals_per_s: f64,
    /// Whether the partition got a record in the latest planning interval.
    pub(super) has_arrival: bool,
    /// Whether retention is about to overtake it.
    pub(super) is_expiring: bool,
}

impl Holding<'_> {
    /// Returns whether it is a single slot with most of its partition's records.
    pub(super) fn is_hot_key(&self) -> bool {
        self.slice.is_some_and(|slice| slice.slots.len() == 1)
            && self.remaining > self.partition.remaining() / 4 * 3
    }
}

pub(super) fn holdings<'a>(
    group: &GroupEdit<'_, '_>,
    ownership: &'a Ownership,
    traffic: &Traffic,
    snapshot: &'a Snapshot,
) -> Vec<Holding<'a>> {
    let positions = ownership.positions(group.view());
    let mut all = Vec::new();
    for (topic_id, topic) in &snapshot.topics {
        let is_elastic =
            topic.settings.mode == Mode::Slices && group.topics().read_queues(*topic_id).is_none();
        for (number, partition) in &topic.partitions {
            let tp = (*topic_id, *number);
            let siblings = ownership.siblings().of(group.id, tp);
            let rates = || siblings.iter().filter_map(|tp| snapshot.traffic.get(tp));
            let per_s = rates().map(|rate| rate.steady_per_min as f64 / 60.0).sum::<f64>();
            let mut add = |owner: &'a MemberId, slice: Option<&'a ShareView>| {
                let Some(member) = snapshot.members.get(owner) else {
                    return;
                };
                let remaining = slice.map_or_else(|| partition.remaining(), |slice| slice.remaining);
                let position_in =
                    |tp| slice.map_or_else(|| positions.lowest(tp).unwrap_or(0), |slice| slice.position);
                let read = siblings.iter().filter(|of| slice.is_none() || **of == tp);
                let oldest_ms = read
                    .filter_map(|tp| traffic.arrived_ms(group.id, *tp, position_in(*tp)))
                    .min();
                all.push(Holding {
                    tp,
                    topic,
                    partition,
                    slice,
                    owner,
                    member,
                    home: ownership
                        .home(group.id, tp)
                        .filter(|home| *home != owner && slice.is_none()),
                    is_whole: slice.is_none_or(|slice| slice.slots.is_all()),
                    is_movable: is_elastic
                        && !snapshot.limits.of(tp, topic).keeps_slots_in_place()
                        && !snapshot.stays_with(owner, tp),
                    remaining,
                    position: position_in(tp),
                    oldest_ms: oldest_ms.filter(|_| remaining > 0 || slice.is_none()),
                    arrivals_per_s: per_s * slice.map_or(1.0, ShareView::share_of_arrivals),
                    has_arrival: rates().any(|rate| rate.latest_per_min > 0),
                    is_expiring: traffic.may_expire_soon(group.id, tp, position_in(tp)),
                });
            };
            match &partition.reading {
                Reading::Plain(unsplit) => unsplit.holder.iter().for_each(|owner| add(owner, None)),
                Reading::Divided(split) => split
                    .shares
                    .iter()
                    .for_each(|(owner, slice)| add(owner, Some(slice))),
            }
        }
    }
    all
}
