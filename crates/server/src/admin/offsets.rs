//! What a group has committed, and setting it anew.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::cursor::SliceOffset;
use anabranch_core::group::{Caller, CommitPartition, OffsetCommit, TopicRef};
use anabranch_core::ids::{LogId, Lsn, Offset, TopicId};
use anabranch_core::limits::ADMIN_PLACES_MAX;
use anabranch_core::security::{Operation, ResourceType};
use anabranch_wire::ErrorCode;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Json};

use super::durably::{durable, unavailable};
use super::identity::Identity;
use super::messages::first_offset_at;
use super::model::{Offsets, Place, Reset, ResetOrder, ResetStep, ResetTo};
use super::records::SeesRecords;
use super::reset_plan::{Proposal, plan};
use super::routes::{Live, Rejection, bad_request, refused};
use super::topics::{no_partition, no_topic};
use super::visibility::Visibility;
use crate::broker::backend::KafkaOffsets;
use crate::broker::progress::{self, Progress};
use crate::broker::{Broker, Core};

/// The last version of OffsetCommit that names topics by name.
const COMMIT_VERSION: i16 = 9;

pub(super) async fn offsets(
    Live(broker): Live,
    sees_records: SeesRecords,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
) -> Result<Json<Offsets>, Rejection> {
    let in_kafka = broker.backend.stored_offsets(&group).await;
    let in_kafka = in_kafka.map_err(|why| unavailable("unavailable", &why))?;
    let seen = broker.with(|core| see(core, &visible, &group, &in_kafka));
    let Some((offsets, after)) = seen else {
        return super::in_kafka::offsets(&broker, &visible, sees_records, &group)
            .await
            .map(Json);
    };
    durable(&broker, after).await?;
    Ok(Json(offsets))
}

fn no_group(group: &str) -> Response {
    refused(
        StatusCode::NOT_FOUND,
        "not-found",
        &format!("there is no group {group:?}"),
    )
}

/// Returns those of Kafka's offsets that no commit here has replaced.
pub(super) fn places_in_kafka(core: &Core, group: &str, in_kafka: &KafkaOffsets) -> Vec<Place> {
    let node = core.node();
    let place = |(key, committed): (&(TopicId, i32), &Offset)| {
        let topic = node.topic_by_id(key.0)?;
        let log = node.log(topic.log(key.1)?)?;
        node.groups().cursor_of(group, *key).is_none().then(|| Place {
            topic: topic.name.clone(),
            partition: key.1,
            log_start: log.start(),
            log_end: log.high_watermark(),
            committed: *committed,
            lag: log.lag_from(*committed),
        })
    };
    in_kafka.iter().filter_map(place).collect()
}

fn see(core: &Core, visible: &Visibility, group: &str, in_kafka: &KafkaOffsets) -> Option<(Offsets, Lsn)> {
    let node = core.node();
    let described = node.groups().describe(&node.partitions(), group);
    if !described.exists && in_kafka.is_empty() {
        return None;
    }
    let place = |progress: Progress<'_>| Place {
        topic: progress.topic.name.clone(),
        partition: progress.partition,
        log_start: progress.start,
        log_end: progress.end,
        committed: progress.committed,
        lag: progress.lag(),
    };
    let mut places: Vec<Place> = progress::of(node, group, ..).map(place).collect();
    places.extend(places_in_kafka(core, group, in_kafka));
    places.retain(|place| visible.topic(&place.topic));
    let state = if described.exists {
        described.state
    } else {
        "Empty"
    };
    Some((
        listed(group, state, described.members.len(), places),
        node.state_lsn(),
    ))
}

/// Returns the document of a group's offsets: sorted, and cut to the limit.
pub(super) fn listed(group: &str, state: &str, members: usize, mut places: Vec<Place>) -> Offsets {
    places.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let left_out = places.len().saturating_sub(ADMIN_PLACES_MAX);
    places.truncate(ADMIN_PLACES_MAX);
    Offsets {
        group: group.to_owned(),
        state: state.to_owned(),
        members: members as u32,
        places,
        places_left_out: left_out as u64,
    }
}

/// A partition whose offset is to be set.
struct Target {
    log: LogId,
    start: Offset,
    end: Offset,
    current: Option<Offset>,
}

pub(super) async fn reset(
    Live(broker): Live,
    Path(group): Path<String>,
    identity: Option<Extension<Identity>>,
    Json(order): Json<ResetOrder>,
) -> Result<Json<Reset>, Rejection> {
    if let Some(identity) = identity {
        identity.require(&broker, (Operation::Read, ResourceType::Topic, &order.topic))?;
    }
    let targets = broker.with(|core| targets(core, &group, &order))?;
    let reader = Arc::clone(&broker);
    let to = order.to.clone();
    let executed = order.execute;
    // Lookups by time may have to read.
    let offsets = tokio::task::spawn_blocking(move || wanted_offsets(&reader, targets, &to)).await;
    let offsets = offsets.map_err(|_| unavailable("unavailable", "the broker is shutting down"))??;
    let mut steps = Vec::new();
    for (partition, offset) in offsets {
        let proposal = Proposal {
            topic: order.topic.clone(),
            partition,
            offset,
            by_time: matches!(order.to, ResetTo::TimeMs(_)),
        };
        steps.push(plan(&broker, &group, &proposal).await?);
    }
    if executed {
        execute(&broker, &group, &order.topic, &steps).await?;
    }
    Ok(Json(Reset { executed, steps }))
}

fn targets(core: &Core, group: &str, order: &ResetOrder) -> Result<BTreeMap<i32, Target>, Box<Response>> {
    let node = core.node();
    let described = node.groups().describe(&node.partitions(), group);
    if !described.exists {
        return Err(Box::new(no_group(group)));
    }
    if !described.members.is_empty() && !node.groups().has_stopped(group) {
        return Err(Box::new(has_members(core, group)));
    }
    let topic = node.topic_by_name(&order.topic);
    let topic = topic.ok_or_else(|| Box::new(no_topic(&order.topic)))?;
    let all = 0..i32::try_from(topic.logs.len()).unwrap_or(i32::MAX);
    let wanted: Vec<i32> = match &order.partitions {
        Some(partitions) => partitions.clone(),
        None => all.collect(),
    };
    let target = |partition: i32| {
        let log = topic.log(partition).and_then(|log| node.log(log));
        let log = log.ok_or_else(|| Box::new(no_partition(&order.topic, partition)))?;
        let target = Target {
            log: log.id(),
            start: log.start(),
            end: log.high_watermark(),
            current: node.groups().committed(group, (topic.id, partition)),
        };
        if let ResetTo::Offset(sent) = order.to
            && let Some(offset) = SliceOffset::log_offset(sent, target.end)
            && node
                .groups()
                .reset_target(&node.partitions(), group, (topic.id, partition), sent)
                .is_none()
        {
            let text = format!(
                "the slice offset is log offset {offset}, and a reset of {}-{partition} to it would skip unprocessed \
                 records of other slices. Skip one record with `anabranch group skip`, or give {offset} to skip all before it",
                order.topic
            );
            return Err(Box::new(refused(StatusCode::CONFLICT, "slice-offset", &text)));
        }
        Ok((partition, target))
    };
    wanted.into_iter().map(target).collect()
}

fn has_members(core: &Core, group: &str) -> Response {
    let groups = core.node().groups();
    let awaited = groups
        .obstacle(group)
        .map(str::to_owned)
        .or_else(|| groups.awaited_by_suspension(group));
    let text = match awaited.filter(|_| groups.brakes(group).is_suspended) {
        Some(why) => format!("group {group:?} is suspended, but has not stopped yet: {why}"),
        None => format!(
            "group {group:?} has members, whose next commit would undo the reset; stop them first, or wait for `anabranch group suspend`"
        ),
    };
    refused(StatusCode::CONFLICT, "has-members", &text)
}

fn wanted_offsets(
    broker: &Broker,
    targets: BTreeMap<i32, Target>,
    to: &ResetTo,
) -> Result<Vec<(i32, Offset)>, Box<Response>> {
    let step = |(partition, target): (i32, Target)| {
        let wanted = match *to {
            ResetTo::Earliest => target.start,
            ResetTo::Latest => target.end,
            ResetTo::Offset(offset) => SliceOffset::log_offset(offset, target.end).unwrap_or(offset),
            ResetTo::TimeMs(time_ms) => {
                let found = first_offset_at(broker, target.log, time_ms, target.start..target.end);
                found.map_err(|error| {
                    tracing::error!(%error, "cannot look up an offset by time");
                    let text = "cannot read the partition; see the broker's log";
                    Box::new(refused(StatusCode::INTERNAL_SERVER_ERROR, "unreadable", text))
                })?
            }
            ResetTo::ShiftBy(by) => {
                let current = target.current.ok_or_else(|| {
                    let text = format!("partition {partition} has no committed offset to shift");
                    Box::new(refused(StatusCode::BAD_REQUEST, "nothing-committed", &text))
                })?;
                current.saturating_add(by)
            }
            ResetTo::Offsets(ref offsets) => *offsets.get(&partition).ok_or_else(|| {
                let text = format!(
                    "`offsets` lacks partition {partition}; add it, or list the others in `partitions`"
                );
                Box::new(bad_request(&text))
            })?,
        };
        Ok((partition, wanted))
    };
    targets.into_iter().map(step).collect()
}

/// Commits as somebody who is no member, which the coordinator refuses where there are members.
async fn execute(
    broker: &Arc<Broker>,
    group: &str,
    topic: &str,
    steps: &[ResetStep],
) -> Result<(), Box<Response>> {
    let commit = |step: &ResetStep| CommitPartition {
        partition: step.partition,
        offset: step.new_offset,
        leader_epoch: -1,
        metadata: None,
    };
    let request = OffsetCommit {
        version: COMMIT_VERSION,
        group_id: group.to_owned(),
        generation_or_epoch: -1,
        member_id: String::new(),
        instance_id: None,
        retention_ms: -1,
        topics: vec![(
            TopicRef::Name(topic.to_owned()),
            steps.iter().map(commit).collect(),
        )],
    };
    let caller = Caller {
        client_id: "administration".to_owned(),
        ..Caller::default()
    };
    let (answer, after) =
        broker.group(|coordinator, topics, now| coordinator.commit(now, topics, &caller, &request));
    let mut errors = answer
        .iter()
        .flat_map(|(_, partitions)| partitions)
        .map(|(_, error)| *error);
    match errors.find(|error| *error != ErrorCode::None) {
        None => durable(broker, after).await,
        Some(ErrorCode::UnknownMemberId | ErrorCode::StaleMemberEpoch | ErrorCode::IllegalGeneration) => {
            Err(Box::new(broker.with(|core| has_members(core, group))))
        }
        Some(error) => {
            let text = format!("the coordinator rejected the offsets: {error:?}");
            Err(Box::new(refused(StatusCode::CONFLICT, "not-taken", &text)))
        }
    }
}
