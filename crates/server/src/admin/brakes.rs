//! Suspends, continues and limits a consumer group. Each brake is a setting of the group.

use std::sync::Arc;

use anabranch_core::group::{Brakes, Topics};
use anabranch_core::meta::Resource;
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;

use super::custody::{changes_of, store};
use super::durably::unavailable;
use super::health::plural;
use super::model::{GroupBrakes, GroupLimits};
use super::routes::{Live, Rejection, bad_request, refused};
use crate::broker::Broker;
use crate::broker::backend::Hold;

/// Returns the brakes of a group, which need not exist.
pub(super) fn status(broker: &Broker, group: &str) -> GroupBrakes {
    let mut status = broker.with(|core| {
        let groups = core.node().groups();
        let topics = core.node().partitions();
        let brakes = groups.brakes(group);
        let of_suspension = brakes
            .is_suspended
            .then(|| groups.suspension_obstacle(&topics, group));
        GroupBrakes {
            group: group.to_owned(),
            suspended: brakes.is_suspended,
            stopped: groups.has_stopped(group),
            stopping_members: groups.stopping_members(group).map(str::to_owned).collect(),
            records_per_second: brakes.records_per_second(),
            slices_max: brakes.slices_max,
            obstacle: of_suspension
                .flatten()
                .or_else(|| brakes.rate.and_then(|_| groups.rate_obstacle(&topics, group))),
        }
    });
    if status.records_per_second.is_some() && status.obstacle.is_none() {
        let read = broker.with(|core| core.node().topics_read_by(group));
        let is_apart = read.iter().any(|topic| broker.backend.is_elsewhere(topic));
        let apart = is_apart.then(|| "one of its topics has yet to move to the group's node".to_owned());
        status.obstacle = direct_members(broker, group).or(apart);
    }
    status
}

fn direct_members(broker: &Broker, group: &str) -> Option<String> {
    let count = broker.backend.custody(group)?.direct_members as u64;
    (count > 0).then(|| {
        format!(
            "it has {} directly on Kafka, beyond the node's reach",
            plural(count, "member")
        )
    })
}

/// Fails unless a group exists here or has a brake: the HTTP port must not open Kafka's other groups.
fn require_known(broker: &Broker, group: &str) -> Result<(), Rejection> {
    let is_known = broker.with(|core| {
        let groups = core.node().groups();
        groups.groups().contains_key(group)
            || core.node().partitions().is_share_group(group)
            || groups.brakes(group) != Brakes::default()
    });
    if is_known {
        return Ok(());
    }
    Err(refused(
        StatusCode::NOT_FOUND,
        "not-found",
        &format!("there is no group {group:?}"),
    )
    .into())
}

/// Checks settings before a node takes the group for them.
async fn check(broker: &Broker, group: &str, settings: &[(&str, Option<String>)]) -> Result<(), Rejection> {
    require_known(broker, group)?;
    let refreshed = broker.backend.refresh_settings().await;
    refreshed.map_err(|why| unavailable("unavailable", &why))?;
    let resource = Resource::Group(group.to_owned());
    broker.with(|core| {
        core.node()
            .incremental_alter_configs(&resource, &changes_of(settings))
    })?;
    Ok(())
}

/// Has a node take a group from Kafka, which fails if it has members there that the node does not serve.
async fn hold<'a>(
    broker: &'a Broker,
    group: &'a str,
    topic: Option<&'a str>,
) -> Result<Option<Hold<'a>>, String> {
    match topic {
        Some(topic) => broker.backend.hold_group(group, topic, 0).await,
        None => Ok(None),
    }
}

/// Returns a topic that a group reads or has an offset of in Kafka, one that this broker serves if possible.
async fn some_topic(broker: &Broker, group: &str) -> Result<Option<String>, Rejection> {
    let stored = broker.backend.stored_offsets(group).await;
    let stored = stored.map_err(|why| unavailable("unavailable", &why))?;
    let topics = broker.with(|core| {
        let committed = stored
            .keys()
            .find_map(|key| Some(core.node().topic_by_id(key.0)?.name.clone()));
        Vec::from_iter(core.node().topics_read_by(group).into_iter().chain(committed))
    });
    Ok(topics
        .into_iter()
        .min_by_key(|topic| broker.backend.is_elsewhere(topic)))
}

fn not_possible(group: &str, what: &str, why: &str) -> Rejection {
    refused(
        StatusCode::BAD_REQUEST,
        "not-possible",
        &format!("group {group:?} cannot {what}: {why}"),
    )
    .into()
}

async fn apply(
    broker: &Arc<Broker>,
    group: &str,
    settings: &[(&str, Option<String>)],
) -> Result<Json<GroupBrakes>, Rejection> {
    store(broker, group, settings).await?;
    Ok(Json(status(broker, group)))
}

pub(super) async fn brakes(
    Live(broker): Live,
    Path(group): Path<String>,
) -> Result<Json<GroupBrakes>, Rejection> {
    require_known(&broker, &group)?;
    Ok(Json(status(&broker, &group)))
}

/// Starts a suspension. The members hear of it with their next heartbeats.
pub(super) async fn suspend(
    Live(broker): Live,
    Path(group): Path<String>,
) -> Result<Json<GroupBrakes>, Rejection> {
    let settings = [(Brakes::SUSPENDED, Some("true".to_owned()))];
    check(&broker, &group, &settings).await?;
    let topic = some_topic(&broker, &group).await?;
    let held = hold(&broker, &group, topic.as_deref()).await;
    let _held = held.map_err(|why| not_possible(&group, "be suspended now", &why))?;
    apply(&broker, &group, &settings).await
}

pub(super) async fn end_suspension(
    Live(broker): Live,
    Path(group): Path<String>,
) -> Result<Json<GroupBrakes>, Rejection> {
    require_known(&broker, &group)?;
    apply(&broker, &group, &[(Brakes::SUSPENDED, None)]).await
}

pub(super) async fn limit(
    Live(broker): Live,
    Path(group): Path<String>,
    Json(request): Json<GroupLimits>,
) -> Result<Json<GroupBrakes>, Rejection> {
    let settings = request.settings();
    if settings.is_empty() {
        return Err(bad_request("give `records_per_second`, `slices_max` or both").into());
    }
    check(&broker, &group, &settings).await?;
    if request.slices_max.is_some() && broker.share_view(&group).is_some() {
        return Err(not_possible(
            &group,
            "have fewer slices",
            "it is a share group, which has none",
        ));
    }
    let Some(rate) = request.records_per_second.and_then(|limit| limit.0) else {
        return apply(&broker, &group, &settings).await;
    };
    if let Some(why) = direct_members(&broker, &group) {
        return Err(not_possible(&group, "have a rate limit", &why));
    }
    // Only a group that the node holds can be made to drop what it has prefetched.
    let (is_empty, has_prefetched) = broker.with(|core| {
        let groups = core.node().groups();
        let now = core.group_clock.now(broker.clock.now());
        (
            !groups.has_members(&group),
            groups.has_prefetched(now, &group, rate),
        )
    });
    let topic = if is_empty || has_prefetched {
        some_topic(&broker, &group).await?
    } else {
        None
    };
    let held = hold(&broker, &group, topic.as_deref()).await;
    if let Err(why) = &held
        && is_empty
    {
        return Err(not_possible(&group, "have a rate limit now", why));
    }
    let mut response = apply(&broker, &group, &settings).await?;
    if let Err(why) = held {
        response.obstacle = Some(format!(
            "its members keep what they have prefetched until they restart ({why})"
        ));
    }
    Ok(response)
}
