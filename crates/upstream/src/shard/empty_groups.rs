//! The offsets in Kafka of groups whose members have left this shard, for metrics.
//!
//! The engine drops such a group's unsplit cursors, since tools may change them in Kafka. Without this copy, consumers
//! that keep crashing would have no lag. No client is served from it.
//!
//! The copy is volatile. What lasts is the group's history, which is in the journal and moves with the group. It is
//! [kept](kept_histories) while the group is reported, and the next owner finds the group by it.

mod roster;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_core::group::history::{EventKind, History};
use anabranch_core::node::Node;

use super::spread::Location;
use super::{Host, Shard, topics};
use crate::description::Description;
use crate::directory::Item;
use crate::placeholder::{self, Occupants};
use crate::{Failure, lock};
use roster::{Finding, Offsets, Presence, Roster, Standing};

/// The pause between two rounds of requests to Kafka.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);

/// The event of a group that runs without the node. It is stored, so its text must not change.
const MOVED_ON: &str = "the group has members in Kafka, and none of them uses the node";

/// Locked after the engine.
#[derive(Default)]
pub(super) struct EmptyGroups(Mutex<Roster>);

fn is_reported(node: &Node, group: &str) -> bool {
    node.groups().has_members(group) || !node.is_group_released(group)
}

fn is_elsewhere(shard: &Shard<impl Host>, group: &str) -> bool {
    shard.locate(Item::Group(group)) == Location::Elsewhere
}

fn standing(node: &Node, group: &str) -> Standing {
    let history = node.groups().histories().get(group);
    Standing {
        is_enabled: node.is_group_enabled(group),
        has_history: history.is_some(),
        stay: history
            .and_then(History::longest_stay_ms)
            .map(Duration::from_millis),
    }
}

/// Copies the offsets of a group without members. Call it before its cursors are dropped.
pub(super) fn remember(shard: &Shard<impl Host>, group: &str) {
    shard.read(|node| {
        if node.groups().has_members(group) || !is_reported(node, group) {
            return;
        }
        let committed = node.groups().committed_in(group, ..);
        let offsets = committed.map(|(key, _, offset)| (key, offset)).collect();
        lock(&shard.empty_groups.0).note_left(group, standing(node, group), offsets);
    });
}

/// Returns the copied offsets by group. A cursor that the engine has for the same partition is newer.
pub fn offsets(shard: &Shard<impl Host>) -> Vec<(String, Arc<Offsets>)> {
    let mut all = lock(&shard.empty_groups.0).offsets();
    shard.read(|node| all.retain(|(id, _)| is_reported(node, id)));
    all.retain(|(id, _)| !is_elsewhere(shard, id));
    all
}

/// Returns the groups whose histories must not expire. The caller has the engine's lock until it has deleted the others.
pub fn kept_histories(shard: &Shard<impl Host>, node: &Node) -> BTreeSet<String> {
    review(shard, node);
    lock(&shard.empty_groups.0).ids()
}

/// Keeps the copies and the bounds of their logs current, for as long as it is polled.
pub async fn watch(shard: Shard<impl Host>) {
    loop {
        shard.read(|node| review(&shard, node));
        let due = lock(&shard.empty_groups.0).due();
        for inquiry in due {
            let group = inquiry.group.as_str();
            let finding = ask_kafka(&shard, group).await.unwrap_or_else(|failure| {
                tracing::debug!(group, %failure, "the lag of an empty group was not updated");
                Finding::Unknown
            });
            let has_moved_on = matches!(finding, Finding::MovedOn);
            let is_dropped = shard.read(|node| {
                // Until the engine forgets the group, a tool may commit, or a direct member may only be a visitor.
                let is_final = !node.groups().groups().contains_key(group);
                lock(&shard.empty_groups.0).note_finding(&inquiry, finding, is_final)
            });
            if is_dropped && has_moved_on {
                shard.note(group, EventKind::Release, MOVED_ON);
            }
        }
        shard.runtime.wait(ROUND_INTERVAL).await;
    }
}

/// Removes the copies that are no longer needed, and adds the empty groups that a takeover or a move has brought.
fn review(shard: &Shard<impl Host>, node: &Node) {
    let groups = node.groups();
    let mut roster = lock(&shard.empty_groups.0);
    roster.exclude(node.excluded_groups());
    roster.retain(|id, offsets| {
        let is_replaced =
            groups.has_members(id) && offsets.keys().all(|key| groups.cursor_of(id, *key).is_some());
        if is_replaced || is_elsewhere(shard, id) || !is_reported(node, id) {
            Presence::Unwanted
        } else if groups.groups().contains_key(id) || groups.histories().contains_key(id) {
            Presence::Stored {
                is_enabled: node.is_group_enabled(id),
            }
        } else {
            Presence::Forgotten
        }
    });
    let emptied = groups
        .groups()
        .iter()
        .filter(|(_, state)| state.empty_since_ms.is_some());
    let expired = groups
        .histories()
        .iter()
        .filter(|(id, _)| !groups.groups().contains_key(*id));
    let expired = expired.filter(|(_, history)| history.has_leave());
    for id in emptied.map(|(id, _)| id).chain(expired.map(|(id, _)| id)) {
        let has_moved_on = |history: &History| history.has_after_last_leave(EventKind::Release, MOVED_ON);
        if !roster.knows(id)
            && !groups.has_members(id)
            && is_reported(node, id)
            && !is_elsewhere(shard, id)
            && !groups.histories().get(id).is_some_and(has_moved_on)
        {
            roster.note_found(id, standing(node, id));
        }
    }
    roster.enforce_limits();
}

/// Asks for a group's offsets in Kafka, and updates the bounds of their logs.
async fn ask_kafka(shard: &Shard<impl Host>, group: &str) -> Result<Finding, Failure> {
    let cluster = &shard.settings.cluster;
    let found = Description::of(cluster, group).await?;
    let has_members = matches!(
        found.occupants(&shard.settings.placeholder_name()),
        Occupants::Others(_)
    );
    if has_members && !lock(&shard.locks.of(group).passage).is_open {
        return Ok(Finding::MovedOn);
    }
    let committed = placeholder::committed(cluster, group, None, false).await?;
    let mut partitions = committed.values().flat_map(|partitions| partitions.values());
    if partitions.all(|fetched| fetched.offset < 0) {
        return Ok(Finding::NoOffsets);
    }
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
    Ok(Finding::Offsets(offsets))
}
