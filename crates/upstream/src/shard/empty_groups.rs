//! The offsets in Kafka of groups whose members have left this shard, for metrics.
//!
//! The engine drops such a group's unsplit cursors, since tools may change them in Kafka. Without this copy, consumers
//! that keep crashing would have no lag. It is volatile, and no client is served from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::node::Node;
use tokio::time::Instant;

use super::spread::Location;
use super::{Host, Shard, topics};
use crate::description::Description;
use crate::directory::Item;
use crate::placeholder::{self, Occupants};
use crate::{Failure, lock};

/// Beyond so many groups, the one that has been empty for longest is forgotten.
const GROUPS_MAX: usize = 1_000;

/// The pause between two rounds, and the groups that Kafka is asked about in one.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
const ROUND_GROUPS_MAX: usize = 50;

type Offsets = BTreeMap<(TopicId, i32), Offset>;

/// Locked after the engine.
#[derive(Default)]
pub(super) struct EmptyGroups(Mutex<BTreeMap<String, EmptyGroup>>);

#[derive(Clone)]
struct EmptyGroup {
    offsets: Arc<Offsets>,
    left_at: Instant,
    asked_at: Option<Instant>,
}

impl EmptyGroup {
    fn new(now: Instant) -> Self {
        Self {
            offsets: Arc::default(),
            left_at: now,
            asked_at: None,
        }
    }
}

fn is_reported(node: &Node, group: &str) -> bool {
    node.groups().has_members(group) || !node.is_group_released(group)
}

/// Copies the offsets of a group without members. Call it before its cursors are dropped.
pub(super) fn remember(shard: &Shard<impl Host>, group: &str) {
    let now = shard.now();
    shard.read(|node| {
        if node.groups().has_members(group) {
            return;
        }
        let mut all = lock(&shard.empty_groups.0);
        let entry = all
            .entry(group.to_owned())
            .or_insert_with(|| EmptyGroup::new(now));
        entry.left_at = now;
        let committed = node.groups().committed_in(group, ..);
        Arc::make_mut(&mut entry.offsets).extend(committed.map(|(key, _, offset)| (key, offset)));
        if all.len() > GROUPS_MAX
            && let Some((oldest, _)) = all.iter().min_by_key(|(_, entry)| entry.left_at)
        {
            let oldest = oldest.clone();
            all.remove(&oldest);
        }
    });
}

/// Returns the copied offsets by group. A cursor that the engine has for the same partition is newer.
pub fn offsets(shard: &Shard<impl Host>) -> Vec<(String, Arc<Offsets>)> {
    let mut all = lock(&shard.empty_groups.0).clone();
    shard.read(|node| all.retain(|id, _| is_reported(node, id)));
    all.into_iter()
        .filter(|(id, entry)| !entry.offsets.is_empty() && !is_elsewhere(shard, id))
        .map(|(id, entry)| (id, entry.offsets))
        .collect()
}

/// Keeps the copies and the bounds of their logs current, for as long as it is polled.
pub async fn watch(shard: Shard<impl Host>) {
    loop {
        shard.runtime.wait(ROUND_INTERVAL).await;
        review(&shard);
        let mut due = Vec::from_iter(lock(&shard.empty_groups.0).clone());
        shard.read(|node| due.retain(|(id, _)| is_reported(node, id)));
        due.sort_by_key(|(_, entry)| entry.asked_at);
        for (group, before) in due.into_iter().take(ROUND_GROUPS_MAX) {
            let asked = ask_kafka(&shard, &group).await;
            let mut all = lock(&shard.empty_groups.0);
            // Members that have come and gone meanwhile have left newer offsets.
            let Some(entry) = all
                .get_mut(&group)
                .filter(|entry| entry.left_at == before.left_at)
            else {
                continue;
            };
            entry.asked_at = Some(shard.now());
            match asked {
                Ok(offsets) => entry.offsets = Arc::new(offsets),
                Err(failure) => tracing::debug!(group, %failure, "the lag of an empty group was not updated"),
            }
        }
    }
}

fn is_elsewhere(shard: &Shard<impl Host>, group: &str) -> bool {
    shard.locate(Item::Group(group)) == Location::Elsewhere
}

/// Removes the copies that are no longer needed, and adds the empty groups that a takeover or a move has brought.
fn review(shard: &Shard<impl Host>) {
    shard.read(|node| {
        let groups = node.groups();
        let mut all = lock(&shard.empty_groups.0);
        all.retain(|id, entry| {
            let is_needed = if groups.has_members(id) {
                entry
                    .offsets
                    .keys()
                    .any(|key| groups.cursor_of(id, *key).is_none())
            } else {
                // While the engine has the group, a removed entry would be added again.
                groups.groups().contains_key(id) || (!entry.offsets.is_empty() && is_reported(node, id))
            };
            is_needed && !is_elsewhere(shard, id)
        });
        for (id, state) in groups.groups() {
            if all.len() >= GROUPS_MAX {
                break;
            }
            if state.empty_since_ms.is_some() && !all.contains_key(id) && !groups.has_members(id) {
                all.insert(id.clone(), EmptyGroup::new(shard.now()));
            }
        }
    });
}

/// Returns a group's offsets in Kafka, and updates the bounds of their logs. Returns none if the group has moved on:
/// it has members, and none of them uses this shard.
async fn ask_kafka(shard: &Shard<impl Host>, group: &str) -> Result<Offsets, Failure> {
    let cluster = &shard.settings.cluster;
    let found = Description::of(cluster, group).await?;
    let has_members = matches!(
        found.occupants(&shard.settings.placeholder_name()),
        Occupants::Others(_)
    );
    if has_members && !lock(&shard.locks.of(group).passage).is_open {
        return Ok(Offsets::new());
    }
    let committed = placeholder::committed(cluster, group, None, false).await?;
    let names = Vec::from_iter(committed.keys().cloned());
    topics::adopt(shard, &topics::unwatched(shard, &names)).await?;
    let mut offsets = Offsets::new();
    let mut logs = Vec::new();
    shard.read(|node| {
        for (name, partitions) in &committed {
            let Some(topic) = node.topic_by_name(name) else {
                continue;
            };
            for fetched in partitions.values().filter(|fetched| fetched.offset >= 0) {
                offsets.insert((topic.id, fetched.partition), fetched.offset);
                logs.extend(topic.log(fetched.partition));
            }
        }
    });
    shard.logs.refresh(&shard.logs.unread(logs)).await;
    Ok(offsets)
}
