//! Who coordinates a group in upstream mode, and the request that gives it back to Kafka.

use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::config::group::RELEASED;
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{AlterConfig, AlterOp, Node, Requested};
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;

use super::durably::{durable, unavailable};
use super::health::plural;
use super::model::{Custody, Release};
use super::routes::{Live, Rejection, refused};
use crate::broker::Broker;
use crate::broker::stopped::StoppedGroups;

/// Returns whether the broker has a consumer group, or the group has stopped at this node.
pub(super) fn is_known(broker: &Broker, group: &str) -> bool {
    broker.with(|core| core.node().groups().groups().contains_key(group))
        || StoppedGroups::of(broker).contains(group)
}

fn of(broker: &Broker, group: &str) -> Result<Custody, Box<Response>> {
    let text = match broker.backend.custody(group) {
        Some(custody) if is_known(broker, group) => return Ok(custody),
        Some(_) => format!("group {group:?} has not used this shard"),
        None => "this broker is not in upstream mode, and coordinates all its groups itself".to_owned(),
    };
    Err(Box::new(refused(StatusCode::NOT_FOUND, "not-found", &text)))
}

pub(super) async fn custody(
    Live(broker): Live,
    Path(group): Path<String>,
) -> Result<Json<Custody>, Rejection> {
    Ok(Json(of(&broker, &group)?))
}

/// Sets settings of a group by [`store`]. An empty value deletes.
pub(super) async fn configure(
    broker: &Arc<Broker>,
    group: &str,
    settings: &[(&str, &str)],
) -> Result<(), Rejection> {
    let settings = Vec::from_iter(
        settings
            .iter()
            .map(|(name, value)| (*name, (!value.is_empty()).then(|| (*value).to_owned()))),
    );
    store(broker, group, &settings).await
}

/// Returns the changes that set these values. `None` deletes a setting.
pub(super) fn changes_of(settings: &[(&str, Option<String>)]) -> Vec<AlterConfig> {
    Vec::from_iter(settings.iter().map(|(name, value)| AlterConfig {
        name: (*name).to_owned(),
        op: if value.is_some() {
            AlterOp::Set
        } else {
            AlterOp::Delete
        },
        value: value.clone(),
    }))
}

/// Stores settings of a group, and waits until they are durable and every node can read them.
pub(super) async fn store(
    broker: &Arc<Broker>,
    group: &str,
    settings: &[(&str, Option<String>)],
) -> Result<(), Rejection> {
    let changes = changes_of(settings);
    let resource = Resource::Group(group.to_owned());
    let requested = Requested::Settings(&resource, &changes);
    store_with(broker, requested, |node| {
        node.incremental_alter_configs(&resource, &changes)
    })
    .await?;
    tracing::info!(group, ?settings, "group configured through the HTTP API");
    Ok(())
}

/// Stores the change of settings that `decide` returns, and waits until it is durable and every node can read it. At a node
/// `decide` may run several times. Call this also for a request that changes nothing, so that no earlier one undoes it.
pub(super) async fn store_with(
    broker: &Arc<Broker>,
    requested: Requested<'_>,
    decide: impl Fn(&Node) -> Result<Vec<Command>, Refused> + Sync,
) -> Result<(), Rejection> {
    let stored = broker.change_settings(super::nodes::arrival(), |draft| {
        let commands = decide(draft.node())?;
        draft.run(requested, commands);
        Ok::<_, Refused>(())
    });
    let (result, after) = stored
        .await
        .map_err(|why| unavailable("unavailable", why.message()))?;
    durable(broker, after).await?;
    Ok(result?)
}

/// Starts a release. Responds with the custody just before it, whose repeats are the price of a forced one.
pub(super) async fn release(
    Live(broker): Live,
    Path(group): Path<String>,
    Json(request): Json<Release>,
) -> Result<Json<Custody>, Rejection> {
    let before = of(&broker, &group)?;
    let brakes = broker.with(|core| core.node().groups().brakes(&group));
    if brakes.is_suspended {
        let text = format!(
            "group {group:?} is suspended, which Kafka cannot keep up; run `anabranch group continue` first"
        );
        return Err(refused(StatusCode::CONFLICT, "suspended", &text).into());
    }
    if brakes.needs_broker() {
        let text = format!(
            "group {group:?} has a brake on a key, or a suspended topic or partition, which Kafka cannot keep up; lift \
             it first. `anabranch group limit` lists the group's brakes"
        );
        return Err(refused(StatusCode::CONFLICT, "braked", &text).into());
    }
    if let Some(why) = before
        .obstacle
        .as_ref()
        .filter(|_| request.force && before.state == "held")
    {
        let text = format!("group {group:?} stays held until all its members have stopped: {why}");
        return Err(unavailable("unavailable", &text).into());
    }
    if before.dropped_records > 0 && !request.force {
        let text = format!(
            "group {group:?} was not released, and nothing was changed: {}, or force the release",
            dropped_clause(&before)
        );
        return Err(refused(StatusCode::CONFLICT, "needs-force", &text).into());
    }
    configure(&broker, &group, &[("elastic.mode", "off"), (RELEASED, "true")]).await?;
    if request.force {
        let forced = broker.backend.force_release(&group).await;
        let after = forced
            .map_err(|why| unavailable("unavailable", &format!("{why}; elastic.mode=off stays in force")))?;
        durable(&broker, after).await?;
    } else if before.split_partitions > 0
        && is_paused(&broker, &group)
        && let Some(after) = broker.set_paused(&group, false)
    {
        // Programs rely on the route `enable` alone to undo a release.
        durable(&broker, after).await?;
    }
    Ok(Json(before))
}

fn is_paused(broker: &Broker, group: &str) -> bool {
    broker.with(|core| {
        core.node()
            .groups()
            .groups()
            .get(group)
            .is_some_and(|state| state.paused)
    })
}

/// Says what the splits of dropped topics cost, and how to avoid that.
fn dropped_clause(custody: &Custody) -> String {
    format!(
        "its members have dropped a split topic, of which Kafka would deliver about {} again. Let a member read that \
         topic until its slices have merged",
        plural(custody.dropped_records, "committed record")
    )
}

/// Says in a sentence who coordinates a group.
pub(super) fn sentence(custody: &Custody) -> String {
    let repeats = || plural(custody.repeated_records, "committed record");
    let words = match custody.state.as_str() {
        "free" if custody.split_partitions > 0 => format!(
            "Kafka coordinates it. Its split continues if its members return to a node, and otherwise about {} are \
             delivered again",
            repeats()
        ),
        "free" => "Kafka coordinates it, and none of its members uses this node".to_owned(),
        "passed" => "Kafka coordinates it, through this node".to_owned(),
        "taking" => "This node is taking it over from Kafka".to_owned(),
        "merging" if custody.dropped_records > 0 => format!(
            "This node cannot give it back to Kafka: {}, or force the release, which would deliver about {} again",
            dropped_clause(custody),
            repeats()
        ),
        "merging" => format!(
            "This node coordinates it until its slices have merged, and then gives it back to Kafka. A forced release \
             would deliver about {} again",
            repeats()
        ),
        "returning" => "This node is giving it back to Kafka".to_owned(),
        _ => "This node coordinates it, so its members must connect through a node until it is released"
            .to_owned(),
    };
    match (&custody.obstacle, custody.state.as_str()) {
        (Some(why), "held") => format!("{words}. It cannot be released while it has members: {why}."),
        (Some(why), "returning") => format!("{words}, but {why}."),
        _ => format!("{words}."),
    }
}
