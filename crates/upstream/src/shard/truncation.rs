//! Moves groups back when their positions in a log cannot be trusted.
//!
//! On Kafka a consumer notices by leader epochs that records below its position were replaced. A node's clients see no
//! epochs, so the node does that for their groups.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::cursor::{Cursor, Live};
use anabranch_core::group::history::{Event, EventKind};
use anabranch_core::group::{Effects, InheritedOffsets};
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_engine::journal::Appender;

use super::{Host, Locked, Shard};
use crate::lock;

/// Where the leader epochs end that [`check_cursors`] has found cut off below a group's commits, by group, log and epoch.
pub(super) type EarlierLosses = BTreeMap<String, BTreeMap<(LogId, i32), Offset>>;

/// Makes the groups that read a log resume at `offset` at the latest, since Kafka has lost the records from there on.
pub(super) fn rewind_groups(core: &mut Locked<'_, impl Appender>, log: LogId, offset: Offset) {
    let Some(key) = core.node().log(log).map(|log| (log.topic(), log.partition())) else {
        return;
    };
    let mut affected = groups_beyond(core.node(), key, offset);
    // A member may have read beyond its group's commit.
    core.group(|groups, topics, _| {
        let readers = groups.queue_readers(topics, [key.0].iter());
        affected.extend(readers.into_values().flatten().map(|(group, _)| group));
        Effects::default()
    });
    for group in affected {
        restart(core, &group, key, offset, &lost_from(offset));
    }
}

/// Moves a group back if Kafka has lost records below its cursors while no owner saw it. `mirrored` has the group's
/// offsets in Kafka. Only those with a cursor are checked, which the shard wrote: some clients commit outdated epochs.
pub(super) async fn check_cursors(shard: &Shard<impl Host>, group: &str, mirrored: &InheritedOffsets) {
    let commits = shard.read(|node| {
        let cursors = node.groups().groups().get(group).map(|group| &group.cursors);
        Vec::from_iter(cursors.into_iter().flatten().filter_map(|(key, cursor)| {
            let topic = node.topic_by_id(key.0)?;
            let (log, commit) = (topic.log(key.1)?, mirrored.get(&topic.name)?.get(&key.1)?);
            let end = node.log(log)?.high_watermark();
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
    let ends = shard.logs.epoch_ends(&epochs).await;
    for (key, log, epoch, reached) in commits {
        if let Some(&end) = ends.get(&log).filter(|end| **end < reached) {
            lock(&shard.earlier_losses)
                .entry(group.to_owned())
                .or_default()
                .insert((log, epoch), end);
            shard
                .host
                .with(|core| restart(core, group, key, end, &lost_from(end)));
        }
    }
}

fn lost_from(offset: Offset) -> String {
    format!("Kafka has lost its records from offset {offset} on")
}

/// Ends the splits of a log whose bounds are unknown at a takeover. Their cursors cannot be recovered.
pub(super) fn end_splits(core: &mut Locked<'_, impl Appender>, log: LogId) {
    let why = "it has no leader in Kafka";
    if let Some(key) = core.node().log(log).map(|log| (log.topic(), log.partition())) {
        for group in groups_beyond(core.node(), key, Offset::MAX) {
            restart(core, &group, key, Offset::MAX, why);
        }
    }
}

/// Lowers the offsets from Kafka that were committed among records that are lost since, and removes their leader epochs.
pub(super) fn apply_leader_epochs(shard: &Shard<impl Host>, group: &str, offsets: &mut InheritedOffsets) {
    let earlier = lock(&shard.earlier_losses)
        .get(group)
        .cloned()
        .unwrap_or_default();
    shard.read(|node| {
        for (name, partitions) in offsets {
            let topic = node.topic_by_name(name);
            for one in partitions.values_mut() {
                let epoch = std::mem::replace(&mut one.leader_epoch, -1);
                if let Some(log) = topic.and_then(|topic| topic.log(one.partition)) {
                    let end = earlier.get(&(log, epoch)).copied().unwrap_or(Offset::MAX);
                    one.offset = shard.logs.resume_offset(log, one.offset, epoch).min(end);
                }
            }
        }
    });
}

/// Returns the groups whose cursor is split, or above `limit`.
fn groups_beyond(node: &Node, key: (TopicId, i32), limit: Offset) -> BTreeSet<String> {
    let ids = node.groups().groups().keys();
    BTreeSet::from_iter(
        ids.filter(|id| restart_offset(node, id, key, limit).is_some())
            .cloned(),
    )
}

/// Returns the offset that replaces a cursor which must be unsplit and at most at `limit`; `None` if it is already.
fn restart_offset(node: &Node, group: &str, key: (TopicId, i32), limit: Offset) -> Option<Offset> {
    let cursor = node.groups().cursor_of(group, key)?;
    let lowest = cursor.outside_view(None).offset;
    (lowest > limit || matches!(cursor, Cursor::Divided(_))).then_some(lowest.min(limit))
}

/// Removes a group's members and replaces its cursor. The caller's lock keeps new members out in between.
fn restart(core: &mut Locked<'_, impl Appender>, group: &str, key: (TopicId, i32), limit: Offset, why: &str) {
    core.group(|groups, topics, now| groups.remove_members(now, topics, group));
    let offset = restart_offset(core.node(), group, key, limit);
    if let Some(offset) = offset {
        core.group(|groups, topics, now| groups.reset_cursor(now, topics, group, key, offset));
    }
    let topic = core.node().topic_by_id(key.0).map_or("", |topic| &topic.name);
    let place = offset.map_or("the committed offset".to_owned(), |offset| {
        format!("offset {offset}")
    });
    let text = format!(
        "the members must join again, and resume {topic}-{} unsplit at {place}, since {why}",
        key.1
    );
    tracing::warn!(group, "{text}");
    let event = Event::of_topic(EventKind::Loss, topic, &text);
    core.group(|groups, topics, now| groups.note(now, topics, group, event));
}
