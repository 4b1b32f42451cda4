//! Committed offsets: the shard's while it holds the group, and Kafka's otherwise.
//!
//! A partition of a held group that has no cursor here has Kafka's offset.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use anabranch_core::cursor::{Cursor, SliceOffset};
use anabranch_core::group::{Caller, Effects, InheritedOffsets, Topics};
use anabranch_core::ids::{Lsn, TopicId};
use anabranch_core::node::Node;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use anabranch_wire::msg::{OffsetCommitRequest, OffsetCommitResponse};

use super::group_lock::{self, Entered};
use super::spread::Location;
use super::{Host, Shard, passage, release};
use crate::Failure;
use crate::cluster::{TIMEOUT, Target};
use crate::description::Description;
use crate::directory::Item;
use crate::kafka::Mutant;
use crate::placeholder::{self, Partitions};

const GIVEN_BACK_INTERVAL: Duration = Duration::from_secs(15);

/// Returns Kafka's offsets, as far as an OffsetFetch of these partitions needs them. `None` asks for all.
pub async fn look_up(
    shard: &Shard<impl Host>,
    group: &str,
    partitions: Option<&Partitions>,
    require_stable: bool,
) -> Result<(Entered, InheritedOffsets), ErrorCode> {
    let entered = group_lock::enter(shard, group).await?;
    if entered.is_held() {
        // The member that gets a merged partition asks for its offset first, and should not fetch far ahead.
        release::update_returning(shard, group, &entered.lock);
    } else {
        check_held_nowhere(shard, group).await?;
    }
    let has_cursors = |partitions: &Partitions| {
        shard.read(|node| {
            partitions.iter().all(|(name, indexes)| {
                let cursor = |index: &i32| {
                    node.groups()
                        .cursor_of(group, (node.topic_by_name(name)?.id, *index))
                };
                indexes.iter().all(|index| cursor(index).is_some())
            })
        })
    };
    if entered.is_held() && partitions.is_some_and(has_cursors) {
        return Ok((entered, InheritedOffsets::new()));
    }
    let offsets = passage::copy_offsets(shard, (group, &entered.lock), partitions, require_stable).await;
    let offsets = offsets.map_err(|failure| failure.code_or(ErrorCode::CoordinatorNotAvailable))?;
    refresh_uncommitted(shard, group, &offsets).await;
    Ok((entered, offsets))
}

/// Updates the ends of the unread logs in which members find no offset. An old end would be stored as their start.
async fn refresh_uncommitted(shard: &Shard<impl Host>, group: &str, offsets: &InheritedOffsets) {
    let logs = shard.read(|node| {
        let topics = offsets.iter().filter(|_| node.groups().has_members(group));
        Vec::from_iter(topics.flat_map(|(name, partitions)| {
            let uncommitted = partitions.values().filter(|one| one.offset < 0);
            uncommitted.filter_map(|one| node.topic_by_name(name)?.log(one.partition))
        }))
    });
    let logs = shard.logs.unread(logs);
    if !logs.is_empty() {
        shard
            .runtime
            .within(group_lock::REFRESH_TIME, shard.logs.refresh(&logs))
            .await;
    }
}

/// Checks that no other node holds a group, since its offsets in Kafka would lag. That is certain only for a group that
/// the directory gives this shard, and only with the lease. Otherwise the lock in Kafka tells.
async fn check_held_nowhere(shard: &Shard<impl Host>, group: &str) -> Result<(), ErrorCode> {
    if shard.lease.holds() && shard.locate(Item::Group(group)) == Location::Here {
        return Ok(());
    }
    let found = Description::of_classic(&shard.settings.cluster, group).await;
    let found = found.map_err(|failure| failure.code_or(ErrorCode::CoordinatorNotAvailable))?;
    match found.is_some_and(|found| found.locked_by(&shard.settings.placeholder_name()).is_some()) {
        true => Err(ErrorCode::NotCoordinator),
        false => Ok(()),
    }
}

/// Checks that a tool may change the offsets of a group that looks empty in Kafka. While the members that the node has
/// removed are about to join again, the tool is told to retry, and then gets Kafka's own response.
pub fn check_not_rejoining(shard: &Shard<impl Host>, group: &str) -> Result<(), Failure> {
    let mut is_rejoining = false;
    shard.host.with(|core| {
        core.group(|groups, _, now| {
            is_rejoining = groups.awaits_removed_members(now, group);
            Effects::default()
        })
    });
    if is_rejoining {
        return Err(Failure::Rejected(ErrorCode::CoordinatorLoadInProgress));
    }
    Ok(())
}

/// Handles a commit without an epoch, for a group that is [entered](group_lock::enter) and not held. As in the coordinator,
/// the slice offsets of a tool are translated, and those of a removed member are rejected. The rest is [`commit_in_kafka`].
pub async fn commit_without_epoch(
    shard: &Shard<impl Host>,
    caller: &Caller,
    versions: RangeInclusive<i16>,
    mut request: OffsetCommitRequest,
) -> Result<(OffsetCommitResponse, Lsn), Failure> {
    let is_member = shard.read(|node| {
        node.groups()
            .is_from_member(caller, &request.group_id, &request.member_id)
    });
    if !is_member {
        check_not_rejoining(shard, &request.group_id)?;
    }
    let rejected = if is_member && !shard.runtime.breaks(Mutant::MemberTakenForTool) {
        let leftovers = Leftovers::of(shard, [&request]);
        reject_leftovers(&mut request, &leftovers)
    } else {
        Vec::new()
    };
    translate(shard, &mut request);
    let (mut response, after) = if request.topics.is_empty() {
        (OffsetCommitResponse::default(), Lsn(0))
    } else {
        commit_in_kafka(shard, versions, &request).await?
    };
    let places = response.topics.iter().enumerate();
    let places = BTreeMap::from_iter(places.map(|(at, topic)| (topic.name.clone(), at)));
    for topic in rejected {
        match places.get(&topic.name) {
            Some(at) => response.topics[*at].partitions.extend(topic.partitions),
            None => response.topics.push(topic),
        }
    }
    Ok((response, after))
}

/// The offsets in a member's commits that must not reach Kafka: slice offsets, and those from before a reset.
pub(super) struct Leftovers(BTreeMap<String, BTreeSet<(i32, i64)>>);

impl Leftovers {
    pub(super) fn of<'a>(
        shard: &Shard<impl Host>,
        requests: impl IntoIterator<Item = &'a OffsetCommitRequest>,
    ) -> Self {
        let mut kept = BTreeMap::<String, BTreeSet<_>>::new();
        for request in requests {
            shard.read(|node| {
                let groups = node.groups();
                if !groups.has_kept_offsets(&request.group_id) {
                    return;
                }
                for (key, offset) in offsets_in(request, &node.partitions()) {
                    if groups.is_kept_offset(&request.group_id, &request.member_id, key, offset)
                        && let Some(topic) = node.topic_by_id(key.0)
                    {
                        kept.entry(topic.name.clone())
                            .or_default()
                            .insert((key.1, offset));
                    }
                }
            });
        }
        Self(kept)
    }

    pub(super) fn contains(&self, topic: &str, partition: &OffsetCommitRequestPartition) -> bool {
        let offset = partition.committed_offset;
        SliceOffset::has_slice(offset)
            || self
                .0
                .get(topic)
                .is_some_and(|kept| kept.contains(&(partition.partition_index, offset)))
    }
}

/// Lists the offsets that a commit has for known topics.
fn offsets_in(request: &OffsetCommitRequest, topics: &dyn Topics) -> Vec<((TopicId, i32), i64)> {
    let mut offsets = Vec::new();
    for topic in &request.topics {
        if let Some(found) = topics.by_name(&topic.name) {
            let named = topic.partitions.iter();
            offsets.extend(named.map(|named| ((found.id, named.partition_index), named.committed_offset)));
        }
    }
    offsets
}

/// Takes the leftovers out of a commit, and returns their part of the response.
fn reject_leftovers(
    request: &mut OffsetCommitRequest,
    leftovers: &Leftovers,
) -> Vec<OffsetCommitResponseTopic> {
    let mut rejected = Vec::new();
    for topic in &mut request.topics {
        let taken = topic
            .partitions
            .extract_if(.., |one| leftovers.contains(&topic.name, one));
        let partitions = Vec::from_iter(taken.map(|one| OffsetCommitResponsePartition {
            partition_index: one.partition_index,
            error_code: ErrorCode::UnknownMemberId.code(),
        }));
        if !partitions.is_empty() {
            rejected.push(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
            });
        }
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    rejected
}

/// Replaces each offset by the one that a tool means. A slice offset that would lose records stays.
fn translate(shard: &Shard<impl Host>, request: &mut OffsetCommitRequest) {
    for topic in &mut request.topics {
        for one in &mut topic.partitions {
            shard.host.with(|core| {
                core.group(|groups, topics, now| {
                    let Some(found) = topics.by_name(&topic.name) else {
                        return Effects::default();
                    };
                    let key = (found.id, one.partition_index);
                    let (offset, effects) =
                        groups.offset_of_tool(now, topics, &request.group_id, key, one.committed_offset);
                    one.committed_offset = offset;
                    effects
                })
            });
        }
    }
}

/// Forwards a tool's commit for a group that is [entered](group_lock::enter) and not held, and ends the splits that
/// it replaces. Returns Kafka's response, and the entry that it waits for.
pub async fn commit_in_kafka(
    shard: &Shard<impl Host>,
    versions: RangeInclusive<i16>,
    request: &OffsetCommitRequest,
) -> Result<(OffsetCommitResponse, Lsn), Failure> {
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    // Kafka would store the offset of a slice, and a consumer would then reset its position.
    if partitions.any(|one| SliceOffset::has_slice(one.committed_offset)) {
        return Err(Failure::Rejected(ErrorCode::InvalidRequest));
    }
    let (cluster, target) = (&shard.settings.cluster, Target::Group(&request.group_id));
    let response = cluster.call(target, versions, request, 2 * TIMEOUT).await?;
    for one in response.topics.iter().flat_map(|topic| &topic.partitions) {
        let _ = cluster.check(target, one.error_code);
    }
    let mut accepted = std::collections::BTreeSet::new();
    for topic in &response.topics {
        let stored = topic.partitions.iter().filter(|one| one.error_code == 0);
        accepted.extend(stored.map(|one| (topic.name.as_str(), one.partition_index)));
    }
    let is_stored = |name: &str, index: i32| accepted.contains(&(name, index));
    for topic in &request.topics {
        let sent = topic
            .partitions
            .iter()
            .map(|one| (one.partition_index, one.committed_offset));
        let stored: Vec<_> = sent.filter(|(index, _)| is_stored(&topic.name, *index)).collect();
        shard.host.with(|core| {
            core.group(|groups, topics, now| {
                groups.note_reset(now, topics, &request.group_id, &topic.name, &stored)
            })
        });
    }
    let before = shard.read(Node::state_lsn);
    let after = drop_cursors(shard, &request.group_id, |name, index, _| is_stored(name, index));
    Ok((response, if after > before { after } else { Lsn(0) }))
}

/// Drops the cursors of a group without members, but for the split ones whose mark Kafka still has.
pub(super) fn drop_outdated(shard: &Shard<impl Host>, group: &str, upstream: &InheritedOffsets) -> Lsn {
    let mark = &shard.mark;
    drop_cursors(shard, group, |topic, partition, cursor| {
        let found = upstream.get(topic).and_then(|offsets| offsets.get(&partition));
        if matches!(cursor, Cursor::Plain(_)) {
            return true;
        }
        let lowest = cursor.outside_view(None).offset;
        // A slice offset is from a member that has reached Kafka directly. Only the split knows where the group stands.
        let is_intact = found.is_some_and(|found| {
            SliceOffset::has_slice(found.offset) || mark.is_intact(found.offset, &found.metadata, lowest)
        });
        if !is_intact {
            let offset = found.map_or(-1, |found| found.offset);
            tracing::info!(
                group,
                "Kafka's offset {offset} replaces the split of {topic}-{partition} at offset {lowest}"
            );
        }
        !is_intact
    })
}

/// Forgets the splits of groups that were given back and have committed in Kafka since. Their lag would grow for ever.
pub(super) async fn watch_given_back(shard: Shard<impl Host>) {
    loop {
        shard.runtime.wait(GIVEN_BACK_INTERVAL).await;
        let groups = shard.read(|node| {
            let all = node.groups().groups().iter();
            let idle = all.filter(|(id, group)| !group.cursors.is_empty() && !node.groups().has_members(id));
            Vec::from_iter(idle.map(|(id, _)| id.clone()))
        });
        for group in groups {
            if shard.locate(Item::Group(&group)).is_served()
                && let Some(_entered) = shard.locks.try_enter(&group).filter(|entered| !entered.is_held())
                && let Ok(upstream) = placeholder::committed(&shard.locks.cluster, &group, None, false).await
            {
                drop_outdated(&shard, &group, &upstream);
            }
        }
    }
}

/// Drops the cursors of a group without members that `is_dropped` selects by topic name and partition.
pub(super) fn drop_cursors(
    shard: &Shard<impl Host>,
    group: &str,
    is_dropped: impl Fn(&str, i32, &Cursor) -> bool,
) -> Lsn {
    shard
        .host
        .with(|core| core.group(|groups, topics, now| groups.drop_cursors(now, topics, group, is_dropped)))
}
