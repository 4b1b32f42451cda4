//! `POST /api/v1/groups/{group}/reset-key`: discards or replays the records of one suspended key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_core::cursor::{Pieces, SliceOffset};
use anabranch_core::data_format::OWN_SLOTS;
use anabranch_core::group::{KeyNotReset, KeyPosition, KeyScope, Topics, Withheld};
use anabranch_core::ids::{Offset, TopicId};
use anabranch_core::key_text;
use anabranch_core::node::Node;
use anabranch_core::share::{LogView, TimeTask};
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;

use super::viewer::{KeyViewer, topics_of};
use super::{require_known, unlocked_custody};
use crate::admin::durably::{durable, unavailable};
use crate::admin::model::{KeyReset, KeyResetOrder, KeyResetStep, ResetStep, ResetTo};
use crate::admin::reset_plan::add_counts;
use crate::admin::routes::{Live, Rejection, bad_request, refused};
use crate::admin::topics::{no_partition, no_topic};
use crate::broker::Broker;

type Partition = (TopicId, i32);

pub(in crate::admin) async fn reset_key(
    Live(broker): Live,
    viewer: KeyViewer,
    Path(group): Path<String>,
    Json(order): Json<KeyResetOrder>,
) -> Result<Json<KeyReset>, Rejection> {
    let refreshed = broker.backend.refresh_settings().await;
    refreshed.map_err(|why| unavailable("unavailable", &why))?;
    require_known(&broker, &group)?;
    let in_kafka = broker.backend.stored_offsets(&group).await;
    let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
    let read = broker.with(|core| topics_of(core.node(), &group, &in_kafka));
    viewer.require_read(&group, &read)?;
    broker.with(|core| core.node().require_data_format(OWN_SLOTS, "a reset of one key"))?;
    for topic in &read {
        let refreshed = broker.backend.refresh_topic(topic).await;
        refreshed.map_err(|why| unavailable("unavailable", &why))?;
    }
    let partitions = broker.with(|core| partitions_of(core.node(), &viewer, &group, &read, &order))?;
    let key = key_text::parse(&order.key);
    let scope = KeyScope {
        group: &group,
        key: &key,
        partitions: &partitions,
        in_kafka: &in_kafka,
    };
    let (positions, _) = broker.group(|groups, topics, now| groups.key_positions(now, topics, scope));
    let positions = positions.map_err(|why| not_reset(&broker, scope, &why))?;
    if unlocked_custody(&broker, &group).is_some()
        || read.iter().any(|topic| broker.backend.is_elsewhere(topic))
    {
        return Err(not_reset(&broker, scope, &KeyNotReset::NotStopped));
    }
    let mut steps = BTreeMap::new();
    for (partition, position) in positions {
        steps.insert(
            partition,
            plan(&broker, &group, partition, position, &order.to).await?,
        );
    }
    if order.execute {
        let offsets = BTreeMap::from_iter(steps.iter().map(|(at, step)| (*at, step.step.new_offset)));
        let (result, after) =
            broker.group(|groups, topics, now| groups.reset_key(now, topics, scope, &offsets));
        result.map_err(|why| not_reset(&broker, scope, &why))?;
        durable(&broker, after).await?;
    }
    let mut steps = Vec::from_iter(steps.into_values());
    steps.sort_by(|one, other| one.topic.cmp(&other.topic));
    Ok(Json(KeyReset {
        executed: order.execute,
        steps,
    }))
}

/// Returns the partitions that a request means. `read` has the topics of the group.
fn partitions_of(
    node: &Node,
    viewer: &KeyViewer,
    group: &str,
    read: &BTreeSet<String>,
    order: &KeyResetOrder,
) -> Result<BTreeSet<Partition>, Rejection> {
    let view = node.partitions();
    let own = read
        .iter()
        .filter(|name| Some(name.as_str()) != view.dead_letter_topic(group));
    let existing = own.filter(|name| node.topic_by_name(name).is_some());
    let all = || BTreeMap::from_iter(existing.map(|name| (name.clone(), None)));
    let named = order.topics.clone().unwrap_or_else(all);
    if matches!(order.to, ResetTo::Offsets(_)) && named.len() != 1 {
        return Err(bad_request("`offsets` needs just one topic in `topics`").into());
    }
    let mut partitions = BTreeSet::new();
    for (name, numbers) in named {
        let topic = node.topic_by_name(&name).filter(|_| viewer.visible.topic(&name));
        let topic = topic.ok_or_else(|| no_topic(&name))?;
        if !read.contains(&name) {
            let text =
                format!("group {group:?} does not read topic {name:?}; name one of its topics, or none");
            return Err(bad_request(&text).into());
        }
        for number in numbers.unwrap_or_else(|| (0..topic.partitions()).collect()) {
            topic.log(number).ok_or_else(|| no_partition(&name, number))?;
            partitions.insert((topic.id, number));
        }
    }
    if partitions.is_empty() {
        return Err(bad_request("the request names no partition that the group reads").into());
    }
    Ok(partitions)
}

/// Returns what a reset does to the key in one partition.
async fn plan(
    broker: &Arc<Broker>,
    group: &str,
    partition: Partition,
    position: KeyPosition,
    to: &ResetTo,
) -> Result<KeyResetStep, Rejection> {
    let found = broker.with(|core| {
        let node = core.node();
        let topic = node.topic_by_id(partition.0)?;
        let view = LogView::new(node.log(topic.log(partition.1)?)?, false);
        let scheme = node.groups().slot_scheme(&node.partitions(), group, partition);
        Some((topic.name.clone(), view, scheme))
    });
    let (topic, view, scheme) =
        found.ok_or_else(|| unavailable("unavailable", "a topic was just deleted"))?;
    let current = position.offset.max(view.start);
    let wanted = wanted_offset(broker, &view, current, to).await?;
    let mut step = ResetStep {
        partition: partition.1,
        current: Some(position.offset),
        new_offset: wanted.min(view.end).max(view.start),
        log_end: view.end,
        ..ResetStep::default()
    };
    let resume = Pieces::of(current, &[position.slot].into_iter().collect());
    add_counts(broker, partition, &resume, &scheme, &mut step).await;
    Ok(KeyResetStep { topic, step })
}

async fn wanted_offset(
    broker: &Broker,
    view: &LogView,
    current: Offset,
    to: &ResetTo,
) -> Result<Offset, Rejection> {
    Ok(match *to {
        ResetTo::Earliest => view.start,
        ResetTo::Latest => view.end,
        ResetTo::Offset(offset) => SliceOffset::log_offset(offset, view.end).unwrap_or(offset),
        ResetTo::ShiftBy(by) => current.saturating_add(by),
        ResetTo::Offsets(ref offsets) => *offsets.get(&view.key.1).ok_or_else(|| {
            bad_request(&format!(
                "`offsets` lacks partition {}; add it, or list the others in `topics`",
                view.key.1
            ))
        })?,
        ResetTo::TimeMs(time_ms) => {
            let task = TimeTask {
                view: view.clone(),
                time_ms,
            };
            let found = Arc::clone(&broker.backend).offset_at(task).await;
            found
                .map_err(|why| unavailable("unavailable", &why))?
                .unwrap_or(view.end)
        }
    })
}

fn not_reset(broker: &Broker, scope: KeyScope<'_>, why: &KeyNotReset) -> Rejection {
    let place = |(topic, partition): &Partition| {
        let name = broker.with(|core| core.node().topic_by_id(*topic).map(|topic| topic.name.clone()));
        format!("{}-{partition}", name.unwrap_or_default())
    };
    let (code, cause) = match why {
        KeyNotReset::NotSuspended => (
            "not-suspended",
            "it is not suspended; run `anabranch group suspend` with that key first".to_owned(),
        ),
        KeyNotReset::NotStopped => (
            "not-stopped",
            "its suspension has yet to take effect; `anabranch group suspend` with that key waits for that"
                .to_owned(),
        ),
        KeyNotReset::SharesSlot(partition) => (
            "shared-slot",
            format!(
                "it has no own slot in {}, so other keys would be reset with it",
                place(partition)
            ),
        ),
        KeyNotReset::Withheld(partition, why) => {
            let reason = match why {
                Withheld::Suspended => "that partition is suspended",
                Withheld::NoCommit => "the group has no committed offset there",
                Withheld::NotSplittable(why) => why,
            };
            let text = format!(
                "it needs a split of {}, and {reason}; name only other partitions",
                place(partition)
            );
            ("not-divided", text)
        }
    };
    let text = format!(
        "key {} cannot be reset in group {:?}: {cause}",
        key_text::quoted(scope.key),
        scope.group
    );
    refused(StatusCode::CONFLICT, code, &text).into()
}
