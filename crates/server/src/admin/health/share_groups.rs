//! The state of a share group in one sentence, with the keys for which other records wait.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::ordering::{OrderingKey, slot_of};
use anabranch_core::security::host_of_origin;
use anabranch_core::share::{Blocker, Order, PartitionView};
use anabranch_engine::share::key_at;

use super::HOT_PARTITIONS_MAX;
use super::diagnosis::plural;
use super::ordering::hot_key_name;
use crate::admin::messages::{BYTES, read_off_worker, text};
use crate::admin::model::{Health, HotKey, ShareGroup, ShareGroupMember, ShareGroupPartition};
use crate::admin::visibility::Visibility;
use crate::broker::{Broker, ShareView};

/// Partitions that are listed.
const PARTITIONS_MAX: usize = 200;

pub(super) async fn examine(
    broker: &Arc<Broker>,
    visible: &Visibility,
    sees_records: bool,
    mut group: ShareView,
) -> Health {
    group.partitions.retain(|(topic, _)| visible.topic(topic));
    group
        .partitions
        .sort_by_key(|(_, one)| Reverse((one.is_look_ahead_full, one.lag)));
    let mut hot_keys = Vec::new();
    for (topic, one) in group
        .partitions
        .iter()
        .take(HOT_PARTITIONS_MAX)
        .filter(|_| group.settings.order == Order::Key)
    {
        let blocker = broker.with(|core| {
            core.node()
                .shares()
                .groups()
                .get(&group.id)?
                .blocker(one.view.key)
        });
        if let Some(blocker) =
            blocker.filter(|blocker| one.is_look_ahead_full || (blocker.waiting as u64 + 1) * 10 >= one.lag)
        {
            hot_keys.push(
                hot_key(
                    broker,
                    topic,
                    one,
                    &blocker,
                    group.settings.ordering_key(topic),
                    sees_records && visible.records(topic),
                )
                .await,
            );
        }
    }
    let unread: u64 = group.partitions.iter().map(|(_, one)| one.lag).sum();
    let (condition, predicate, action) = diagnose(&group, visible, unread, hot_keys.first());
    Health {
        drain: None,
        lost_records: 0,
        retention_warning: None,
        custody: None,
        custody_text: None,
        summary: format!("Share group {} {predicate}.", group.id),
        share_group: Some(describe(broker, &group)),
        group: group.id,
        condition: condition.to_owned(),
        action: action.map(str::to_owned),
        unread,
        hot_keys,
        ..Health::default()
    }
}

/// Lists the members and the first partitions.
fn describe(broker: &Broker, group: &ShareView) -> ShareGroup {
    let mut members = BTreeMap::new();
    broker.with(|core| {
        for (id, one) in core
            .node()
            .shares()
            .groups()
            .get(&group.id)
            .iter()
            .flat_map(|found| found.members())
        {
            let host = host_of_origin(&one.host).to_owned();
            members.insert(
                id.clone(),
                ShareGroupMember {
                    member: id.clone(),
                    client_id: one.client_id.clone(),
                    host,
                    locked: 0,
                },
            );
        }
    });
    let mut listed = Vec::from_iter(group.partitions.iter().take(PARTITIONS_MAX));
    listed.sort_by_key(|(topic, one)| (topic, one.view.key.1));
    for (_, one) in listed.iter().filter(|(_, one)| one.locked > 0) {
        broker.with(|core| {
            for (id, count) in core
                .node()
                .shares()
                .groups()
                .get(&group.id)
                .iter()
                .flat_map(|found| found.holders(one.view.key))
            {
                if let Some(member) = members.get_mut(id) {
                    member.locked += count as u64;
                }
            }
        });
    }
    let partitions = listed.iter().map(|(topic, one)| ShareGroupPartition {
        topic: topic.clone(),
        partition: one.view.key.1,
        start_offset: one.start,
        lag: one.lag,
        locked: one.locked as u64,
        retrying: one.retrying as u64,
        parking: one.parking as u64,
        given_up: one.given_up,
    });
    ShareGroup {
        keeps_key_order: group.settings.order == Order::Key,
        members: members.into_values().collect(),
        partitions: partitions.collect(),
        partitions_left_out: (group.partitions.len() - listed.len()) as u64,
    }
}

async fn hot_key(
    broker: &Arc<Broker>,
    topic: &str,
    partition: &PartitionView,
    blocker: &Blocker,
    order_by: Option<OrderingKey>,
    may_read: bool,
) -> HotKey {
    let offset = blocker.offset;
    let index = partition.view.key.1;
    let mut view = partition.view.clone();
    view.ordering_key.clone_from(&order_by);
    let read = move |broker: &Broker| key_at(&*broker.backend.records(), &broker.scans, &view, offset);
    // Retention may have deleted the record meanwhile.
    let key = if may_read {
        read_off_worker(Arc::clone(broker), read).await.ok().flatten()
    } else {
        None
    };
    let key = key.map(|key| text(&key, BYTES));
    let state = match (blocker.state, &blocker.member) {
        (_, Some(member)) => format!("is at member {member} in delivery {}", blocker.deliveries),
        ("retrying", _) => format!("waits for a retry after delivery {}", blocker.deliveries),
        ("parking", _) => "waits for its dead letter".to_owned(),
        _ => "waits for a member".to_owned(),
    };
    let mut hot = HotKey {
        text: String::new(),
        is_missing: order_by.is_some() && blocker.slot == slot_of(None).get(),
        order_by: order_by.map(|key| key.to_string()),
        topic: topic.to_owned(),
        partition: index,
        slot: blocker.slot,
        key,
        offset,
        unread: blocker.waiting as u64 + 1,
        partition_unread: partition.lag,
    };
    let name = hot_key_name(&hot).unwrap_or_else(|| format!("slot {}", blocker.slot));
    hot.text = format!(
        "{name} has {} of {topic}-{index} after offset {offset}, which {state}",
        plural(blocker.waiting as u64, "record")
    );
    hot
}

/// Returns the condition, the predicate of the sentence, and what helps.
fn diagnose(
    group: &ShareView,
    visible: &Visibility,
    unread: u64,
    hot: Option<&HotKey>,
) -> (&'static str, String, Option<&'static str>) {
    let partitions = || group.partitions.iter().map(|(_, one)| one);
    let unfinished = plural(unread, "unfinished record");
    if let Some(why) = partitions().find_map(|one| one.letter_failure.as_deref()) {
        let is_shown = group
            .settings
            .dead_letter_topic
            .as_ref()
            .is_some_and(|topic| visible.topic(topic));
        let why = if is_shown {
            why
        } else {
            "the broker's log says why"
        };
        return (
            "stalled",
            format!("cannot write its dead letters: {why}"),
            Some("Their records wait until that is fixed, or the group has no dead-letter topic."),
        );
    }
    if group.members == 0 {
        return (
            "no-members",
            format!("has no members and {unfinished}"),
            (unread > 0).then_some("Start its consumers."),
        );
    }
    if let spared @ 1.. = partitions().map(|one| one.spared as u64).sum() {
        return (
            "stalled",
            format!(
                "has a partition in which most records fail, and spares {} a dead letter",
                plural(spared, "record")
            ),
            Some(
                "Check what its members depend on. If the records are at fault, raise elastic.share.outage.letters.max.",
            ),
        );
    }
    if partitions().any(|one| one.is_slowed && one.lag > 0) {
        return (
            "stalled",
            "rejects every record of a partition, which is slowed to save them from the dead-letter topic"
                .to_owned(),
            Some(
                "Check what its members depend on. If the records are at fault, raise or remove elastic.share.outage.rejections.max.",
            ),
        );
    }
    if group.partitions.is_empty() {
        return ("no-offsets", "has not fetched yet".to_owned(), None);
    }
    if unread == 0 {
        return ("caught-up", "is caught up".to_owned(), None);
    }
    let (locked, retrying) =
        partitions().fold((0, 0), |sums, one| (sums.0 + one.locked, sums.1 + one.retrying));
    let mut predicate = format!("has {unfinished}, {locked} locked and {retrying} waiting for a retry");
    if partitions().any(|one| one.is_look_ahead_full) {
        predicate += "; its look-ahead is full, so later records of all keys wait";
    }
    if let Some(count) = partitions().filter_map(|one| one.rejected_in_a_row).max() {
        predicate += &format!("; its members have rejected the last {count} records of a partition");
    }
    match hot.filter(|hot| hot.unread * group.members.max(2) as u64 > unread) {
        Some(hot) => (
            "hot-key",
            format!("{predicate}: {}", hot.text),
            Some("A key gets one record at a time, so more members do not help it."),
        ),
        None => ("backlog", predicate, None),
    }
}
