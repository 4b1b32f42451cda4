//! Moves groups back when their positions in a log cannot be trusted.
//!
//! On Kafka a consumer notices by leader epochs that records below its position were replaced. A node's clients see no
//! epochs, so the node does that for their groups.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::{Cursor, Live};
use anabranch_core::group::{Caller, CommitPartition, Effects, InheritedOffsets, OffsetCommit, TopicRef};
use anabranch_core::ids::{LogId, Offset, TopicId};

use super::mirror::remove_members;
use super::shard;
use crate::broker::{Broker, Core};

/// Makes the groups that read a log resume at `offset` at the latest, since Kafka has lost the records from there on.
pub(super) fn rewind_groups(broker: &Broker, log: LogId, offset: Offset) {
    broker.with(|core| {
        let Some(key) = core.node().log(log).map(|log| (log.topic(), log.partition())) else {
            return;
        };
        let now = core.group_clock.now(broker.clock.now());
        // A member may have read beyond its group's commit.
        let (readers, outcome) = core.engine.group(now, |groups, topics, _| {
            (groups.queue_readers(topics, [key.0].iter()), Effects::default())
        });
        broker.pass_on(core, outcome);
        let mut groups = groups_with(core, key, |cursor| restart_offset(cursor, offset).is_some());
        groups.extend(readers.into_values().flatten().map(|(group, _)| group));
        for group in groups {
            restart(broker, core, &group, key, offset, &lost_from(offset));
        }
    });
}

/// Moves a group back if Kafka has lost records below its cursors while no owner saw it. `mirrored` has the group's
/// offsets in Kafka. Only those with a cursor are checked, which the shard wrote: some clients commit outdated epochs.
pub(super) async fn check_cursors(broker: &Broker, group: &str, mirrored: &InheritedOffsets) {
    let commits = broker.with(|core| {
        let cursors = core
            .node()
            .groups()
            .groups()
            .get(group)
            .map(|group| &group.cursors);
        Vec::from_iter(cursors.into_iter().flatten().filter_map(|(key, cursor)| {
            let topic = core.node().topic_by_id(key.0)?;
            let (log, commit) = (topic.log(key.1)?, mirrored.get(&topic.name)?.get(&key.1)?);
            let end = core.node().log(log)?.high_watermark();
            // A position within the log may have been reached in a later epoch than the commit's.
            let beyond_end = match cursor {
                Cursor::Divided(split) => split
                    .resume(&Live::default())
                    .highest()
                    .filter(|highest| *highest > end),
                Cursor::Plain(_) => None,
            };
            Some((
                *key,
                log,
                commit.leader_epoch,
                beyond_end.unwrap_or(commit.offset),
            ))
        }))
    });
    let epochs = BTreeMap::from_iter(commits.iter().map(|(_, log, epoch, _)| (*log, *epoch)));
    let ends = shard(broker).logs.epoch_ends(&epochs).await;
    for (key, log, _, reached) in commits {
        if let Some(&end) = ends.get(&log).filter(|end| **end < reached) {
            broker.with(|core| restart(broker, core, group, key, end, &lost_from(end)));
        }
    }
}

fn lost_from(offset: Offset) -> String {
    format!("Kafka has lost its records from offset {offset} on")
}

/// Ends the splits of a log whose bounds are unknown at a takeover. Their cursors cannot be recovered.
pub(super) fn end_splits(broker: &Broker, log: LogId) {
    broker.with(|core| {
        let Some(key) = core.node().log(log).map(|log| (log.topic(), log.partition())) else {
            return;
        };
        for group in groups_with(core, key, |cursor| matches!(cursor, Cursor::Divided(_))) {
            restart(
                broker,
                core,
                &group,
                key,
                Offset::MAX,
                "its topic is deleted, or it has no leader in Kafka",
            );
        }
    });
}

/// Lowers the offsets from Kafka that were committed among records that are lost since, and removes their leader epochs.
pub(super) fn apply_leader_epochs(broker: &Broker, offsets: &mut InheritedOffsets) {
    broker.with(|core| {
        for (name, partitions) in offsets {
            let topic = core.node().topic_by_name(name);
            for one in partitions.values_mut() {
                let epoch = std::mem::replace(&mut one.leader_epoch, -1);
                if let Some(log) = topic.and_then(|topic| topic.log(one.partition)) {
                    one.offset = shard(broker).logs.resume_offset(log, one.offset, epoch);
                }
            }
        }
    });
}

fn groups_with(core: &Core, key: (TopicId, i32), is_wanted: impl Fn(&Cursor) -> bool) -> BTreeSet<String> {
    let groups = core.node().groups().groups().iter();
    groups
        .filter(|(_, group)| group.cursors.get(&key).is_some_and(&is_wanted))
        .map(|(id, _)| id.clone())
        .collect()
}

/// Returns the offset that replaces a cursor which must be unsplit and at most at `limit`; `None` if it is already.
fn restart_offset(cursor: &Cursor, limit: Offset) -> Option<Offset> {
    let lowest = cursor.outside_view(None).offset;
    (lowest > limit || matches!(cursor, Cursor::Divided(_))).then_some(lowest.min(limit))
}

/// Removes a group's members and replaces its cursor. The caller's lock keeps new members out in between.
fn restart(broker: &Broker, core: &mut Core, group: &str, key: (TopicId, i32), limit: Offset, why: &str) {
    remove_members(broker, core, group);
    let cursor = core.node().groups().cursor_of(group, key);
    let offset = cursor.and_then(|cursor| restart_offset(cursor, limit));
    if let Some(offset) = offset {
        let partition = CommitPartition {
            partition: key.1,
            offset,
            leader_epoch: -1,
            metadata: None,
        };
        let request = OffsetCommit {
            version: 9,
            group_id: group.to_owned(),
            generation_or_epoch: -1,
            member_id: String::new(),
            instance_id: None,
            retention_ms: -1,
            topics: vec![(TopicRef::Id(key.0), vec![partition])],
        };
        let now = core.group_clock.now(broker.clock.now());
        let (_, outcome) = core.engine.group(now, |groups, topics, now| {
            groups.commit(now, topics, &Caller::default(), &request)
        });
        broker.pass_on(core, outcome);
    }
    let topic = core.node().topic_by_id(key.0).map_or("", |topic| &topic.name);
    let place = offset.map_or("the committed offset".to_owned(), |offset| {
        format!("offset {offset}")
    });
    tracing::warn!(
        group,
        "the members must join again, and resume {topic}-{} unsplit at {place}, since {why}",
        key.1
    );
}
