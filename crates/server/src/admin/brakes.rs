//! Suspends, continues and limits a consumer group. Each brake is a setting of the group.
//!
//! A request is either rejected before anything changes, or stores its setting. It waits for no member: the status says
//! how far the brake has taken effect.
//!
//! - `parts` does the same for keys, topics and partitions.
//! - `sample` finds out whether records have those keys, and which other keys a brake would hit.
//! - `missing` finds out what may be meant by a key that none has, and `objections` words both results.
//! - `ends` ends a suspension whose time is over, and `key_reset` moves a suspended key.
//! - `expiry` gives up a suspended key's oldest records if all other keys wait for them.
//! - `viewer` decides who learns the names of keys.

pub(crate) mod ends;
pub(crate) mod expiry;
mod key_reset;
mod missing;
mod objections;
mod parts;
mod sample;
mod viewer;

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::{Brakes, Topics};
use anabranch_core::meta::Resource;
use axum::Json;
use axum::body::Bytes;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use tokio::time::{Instant, sleep};

pub(super) use self::key_reset::reset_key;
use self::parts::{PartChange, PartRequest};
pub(super) use self::viewer::KeyViewer;
use super::custody::{changes_of, store};
use super::durably::unavailable;
use super::health::plural;
use super::model::{BrakeTarget, Custody, GroupBrakes, GroupLimits};
use super::routes::{Live, Rejection, bad_request, refused};
use crate::broker::Broker;
use crate::broker::backend::Hold;

/// How long a response waits for a node to take a group. That is enough unless members have to revoke first.
const TAKEOVER_TIME: Duration = Duration::from_secs(2);
const TAKEOVER_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the brakes of a group, which need not exist.
pub(super) fn status(broker: &Broker, viewer: &KeyViewer, group: &str) -> GroupBrakes {
    let (mut status, brakes) = broker.with(|core| {
        let groups = core.node().groups();
        let topics = core.node().partitions();
        let brakes = groups.brakes(group);
        let of_suspension = brakes
            .suspends_any()
            .then(|| groups.suspension_obstacle(&topics, group));
        let status = GroupBrakes {
            group: group.to_owned(),
            suspended: brakes.is_suspended,
            until_ms: brakes.until_ms,
            stopped: groups.has_stopped(group),
            stopping_members: groups.stopping_members(group).map(str::to_owned).collect(),
            records_per_second: brakes.records_per_second(),
            slices_max: brakes.slices_max,
            obstacle: of_suspension.flatten().or_else(|| {
                brakes
                    .limits_any()
                    .then(|| groups.rate_obstacle(&topics, group))?
            }),
            limit_pending: false,
            waits_for: brakes
                .is_suspended
                .then(|| groups.awaited_by_suspension(group))
                .flatten(),
            parts: parts::describe(core.node(), viewer, group, &brakes),
            waiting_partitions: parts::waiting_partitions(core.node(), &viewer.visible, group),
            notes: Vec::new(),
        };
        (status, brakes)
    });
    if brakes.suspends_any()
        && let Some(custody) = unlocked_custody(broker, group)
    {
        status.stopped = false;
        status.parts.iter_mut().for_each(|part| part.stopped = false);
        status.obstacle = status.obstacle.or(custody.obstacle);
    }
    if brakes.limits_any() && status.obstacle.is_none() {
        describe_rate_limit(broker, &brakes, &mut status);
    }
    status
}

/// Returns whether a whole group is suspended, and has stopped.
pub(super) fn has_stopped(broker: &Broker, group: &str) -> bool {
    broker.with(|core| core.node().groups().has_stopped(group)) && unlocked_custody(broker, group).is_none()
}

/// Returns the custody of a group unless it is locked in Kafka, which would otherwise let a consumer work.
fn unlocked_custody(broker: &Broker, group: &str) -> Option<Custody> {
    broker
        .backend
        .custody(group)
        .filter(|custody| custody.state != "held")
}

/// Adds why a rate limit does not hold, and whether waiting helps.
fn describe_rate_limit(broker: &Broker, brakes: &Brakes, status: &mut GroupBrakes) {
    let group = &status.group;
    let mixed = broker.with(|core| {
        core.node()
            .groups()
            .partitions_beyond_limits(&core.node().partitions(), group)
    });
    let (read, keeps_prefetched, will_drop) = broker.with(|core| {
        let groups = core.node().groups();
        (
            core.node().topics_read_by(group),
            groups.keeps_prefetched(group),
            groups.must_drop_prefetched(group),
        )
    });
    if let Some(why) = direct_members(broker, group) {
        status.obstacle = Some(why);
    } else if read.iter().any(|topic| broker.backend.is_elsewhere(topic)) {
        status.obstacle = Some("one of its topics has yet to move to the group's node".to_owned());
        status.limit_pending = true;
    } else if brakes.has_keys()
        && !brakes.suspends_any()
        && ["passed", "taking"]
            .iter()
            .any(|state| is_in_state(broker, group, state))
    {
        status.obstacle = Some("the node has yet to take the group from Kafka".to_owned());
        status.limit_pending = true;
    } else if keeps_prefetched {
        let why = if will_drop {
            "its members keep what they have prefetched until the node has taken the group from Kafka"
        } else {
            "its members keep what they have prefetched until they restart, since the node cannot take the group from Kafka"
        };
        status.obstacle = Some(why.to_owned());
        status.limit_pending = will_drop;
    } else if mixed > 0 {
        status.obstacle = Some(format!(
            "in {} a limited key shares its member with other keys, and is not limited there until it has a member of its own",
            plural(mixed as u64, "partition")
        ));
        status.limit_pending = true;
    }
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
pub(super) fn require_known(broker: &Broker, group: &str) -> Result<(), Rejection> {
    let has_state = broker.with(|core| {
        core.node().partitions().is_share_group(group)
            || core.node().groups().brakes(group) != Brakes::default()
    });
    if has_state || super::custody::is_known(broker, group) {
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

/// Has a node lock a group that has no members there. Fails if Kafka refuses that, as it does for direct members.
async fn lock_if_empty<'a>(
    broker: &'a Broker,
    group: &'a str,
    topic: Option<&'a str>,
) -> Result<Option<Hold<'a>>, String> {
    let Some(topic) = topic else { return Ok(None) };
    let held = broker.backend.hold_group(group, topic, 0).await;
    // A member may have joined meanwhile.
    held.or_else(|why| {
        if is_in_state(broker, group, "passed") {
            Ok(None)
        } else {
            Err(why.into_reason())
        }
    })
}

fn is_in_state(broker: &Broker, group: &str, state: &str) -> bool {
    broker
        .backend
        .custody(group)
        .is_some_and(|custody| custody.state == state)
}

/// Returns a topic of a group without members at a node, one that the node serves if possible.
pub(super) async fn topic_if_empty(broker: &Broker, group: &str) -> Result<Option<String>, Rejection> {
    if !is_in_state(broker, group, "free") {
        return Ok(None);
    }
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

/// Returns the rejection of a request that would move slots of a suspended group; `None` if it is not suspended.
pub(super) fn reject_move(broker: &Broker, group: &str) -> Option<Response> {
    let text = "the group is suspended; run `anabranch group continue` first";
    let brakes = broker.with(|core| core.node().groups().brakes(group));
    if brakes.is_suspended {
        return Some(refused(StatusCode::CONFLICT, "suspended", text));
    }
    let text =
        "a key of the group has a brake, which decides its slices; `anabranch group limit` lists its brakes";
    brakes
        .has_keys()
        .then(|| refused(StatusCode::CONFLICT, "braked", text))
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
    viewer: &KeyViewer,
    group: &str,
    settings: &[(&str, Option<String>)],
) -> Result<Json<GroupBrakes>, Rejection> {
    store(broker, group, settings).await?;
    Ok(Json(status(broker, viewer, group)))
}

/// Makes a node ready for a new suspension, of the group or a part. The group stays locked while the result lives.
async fn prepare_suspension<'a>(
    broker: &'a Broker,
    group: &'a str,
    topic_if_empty: Option<&'a str>,
) -> Result<Option<Hold<'a>>, Rejection> {
    if broker.with(|core| core.node().groups().brakes(group).suspends_any()) {
        return Ok(None);
    }
    if let Some(why) = direct_members(broker, group) {
        return Err(not_possible(group, "be suspended", &why));
    }
    let held = lock_if_empty(broker, group, topic_if_empty).await;
    held.map_err(|why| not_possible(group, "be suspended now", &why))
}

/// Makes a node ready for a rate limit, of the group or a part. The group stays locked while the result lives.
async fn prepare_limit<'a>(
    broker: &'a Broker,
    group: &'a str,
    topic_if_empty: Option<&'a str>,
) -> Result<Option<Hold<'a>>, Rejection> {
    if let Some(why) = direct_members(broker, group) {
        return Err(not_possible(group, "have a rate limit", &why));
    }
    // First, since members that have revoked would otherwise prefetch from another node again.
    broker.backend.gather_topics(group).await;
    let held = lock_if_empty(broker, group, topic_if_empty).await;
    held.map_err(|why| not_possible(group, "have a rate limit now", &why))
}

/// Waits briefly until a node has taken a group from Kafka.
async fn await_takeover(broker: &Broker, group: &str) {
    let deadline = Instant::now() + TAKEOVER_TIME;
    while unlocked_custody(broker, group).is_some() && Instant::now() < deadline {
        sleep(TAKEOVER_INTERVAL).await;
    }
}

/// Reads the body of `suspend` or `continue`, which may be empty. Its content type does not count: a body that was
/// ignored would make the request one for the whole group.
fn target_of(body: &[u8]) -> Result<BrakeTarget, Rejection> {
    if body.trim_ascii().is_empty() {
        return Ok(BrakeTarget::default());
    }
    serde_json::from_slice(body)
        .map_err(|error| bad_request(&format!("the body is not valid: {error}")).into())
}

pub(super) async fn brakes(
    Live(broker): Live,
    viewer: KeyViewer,
    Path(group): Path<String>,
) -> Result<Json<GroupBrakes>, Rejection> {
    require_known(&broker, &group)?;
    Ok(Json(status(&broker, &viewer, &group)))
}

/// Starts a suspension. The members hear of it with their next heartbeats.
pub(super) async fn suspend(
    Live(broker): Live,
    viewer: KeyViewer,
    Path(group): Path<String>,
    body: Bytes,
) -> Result<Json<GroupBrakes>, Rejection> {
    let target = target_of(&body)?;
    let until_ms = ends::end_after(target.for_ms)?;
    if let Some(request) = PartRequest::of(&broker, &viewer, &group, target)? {
        return request.run(PartChange::Suspend(until_ms)).await.map(Json);
    }
    let settings = [
        (Brakes::SUSPENDED, Some("true".to_owned())),
        (Brakes::UNTIL, until_ms.map(|ms| ms.to_string())),
    ];
    check(&broker, &group, &settings).await?;
    let topic = topic_if_empty(&broker, &group).await?;
    let _held = prepare_suspension(&broker, &group, topic.as_deref()).await?;
    store(&broker, &group, &settings).await?;
    await_takeover(&broker, &group).await;
    Ok(Json(status(&broker, &viewer, &group)))
}

/// Ends the suspension of the group, which leaves those of its parts, or those of some parts.
pub(super) async fn end_suspension(
    Live(broker): Live,
    viewer: KeyViewer,
    Path(group): Path<String>,
    body: Bytes,
) -> Result<Json<GroupBrakes>, Rejection> {
    let target = target_of(&body)?;
    if target.for_ms.is_some() {
        return Err(bad_request("`for_ms` is only for `suspend`").into());
    }
    if let Some(request) = PartRequest::of(&broker, &viewer, &group, target)? {
        return request.run(PartChange::Continue).await.map(Json);
    }
    require_known(&broker, &group)?;
    apply(&broker, &viewer, &group, &[(Brakes::SUSPENDED, None)]).await
}

pub(super) async fn limit(
    Live(broker): Live,
    viewer: KeyViewer,
    Path(group): Path<String>,
    Json(limits): Json<GroupLimits>,
) -> Result<Json<GroupBrakes>, Rejection> {
    let settings = limits.settings();
    let target = BrakeTarget {
        part: limits.part,
        parts: limits.parts,
        force: limits.force,
        for_ms: None,
    };
    if let Some(request) = PartRequest::of(&broker, &viewer, &group, target)? {
        let Some(rate) = limits.records_per_second.filter(|_| limits.slices_max.is_none()) else {
            let text = "a key, a topic or a partition takes `records_per_second`, and no `slices_max`";
            return Err(bad_request(text).into());
        };
        return request.run(PartChange::Limit(rate.0)).await.map(Json);
    }
    if settings.is_empty() {
        return Err(bad_request("give `records_per_second`, `slices_max` or both").into());
    }
    check(&broker, &group, &settings).await?;
    if limits.slices_max.is_some() && broker.share_view(&group).is_some() {
        return Err(not_possible(
            &group,
            "have fewer slices",
            "it is a share group, which has none",
        ));
    }
    if limits.records_per_second.and_then(|limit| limit.0).is_none() {
        return apply(&broker, &viewer, &group, &settings).await;
    }
    let topic = topic_if_empty(&broker, &group).await?;
    let _held = prepare_limit(&broker, &group, topic.as_deref()).await?;
    apply(&broker, &viewer, &group, &settings).await
}
