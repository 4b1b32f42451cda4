//! The topics and groups that Kafka has, and that no client has used through this node.
//!
//! They are shown only to a user who could ask Kafka through the node ([`SeesRecords`]), and only as far as that user
//! may describe them. Any other user gets the same response whether they exist or not, and Kafka is not asked.

use std::collections::BTreeSet;

use axum::http::StatusCode;

use super::durably::unavailable;
use super::health::plural;
use super::model::{Health, Offsets, Place};
use super::offsets::{listed, places_in_kafka};
use super::records::SeesRecords;
use super::routes::{Rejection, refused};
use super::topics::no_topic;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::backend::KafkaGroup;

fn not_found(text: &str) -> Rejection {
    refused(StatusCode::NOT_FOUND, "not-found", text).into()
}

/// Returns the response to a user who may not ask Kafka. `kind` is `topic` or `group`.
fn not_asked(kind: &str, name: &str) -> Rejection {
    not_found(&format!(
        "{kind} {name:?} is not in use at this node, and Kafka decides who may see its other {kind}s; \
         `anabranch {kind} describe` asks with your own login"
    ))
}

/// Brings a topic up to date with Kafka, or fetches it from there. Fails unless the engine has the topic then.
/// Returns the partitions whose end offsets may be outdated.
pub(super) async fn refresh_topic(
    broker: &Broker,
    SeesRecords(may_ask): SeesRecords,
    topic: &str,
) -> Result<BTreeSet<i32>, Rejection> {
    let is_known = || broker.with(|core| core.node().topic_by_name(topic).is_some());
    if !may_ask && !is_known() {
        return Err(not_asked("topic", topic));
    }
    let refreshed = broker.backend.refresh_topic(topic).await;
    let outdated = refreshed.map_err(|why| unavailable("unavailable", &why))?;
    if is_known() {
        Ok(outdated)
    } else if broker.backend.has_other_coordinators() {
        Err(not_found(&format!(
            "Kafka has no topic {topic:?}, or none that the node's own account may describe"
        )))
    } else {
        Err(no_topic(topic).into())
    }
}

/// Returns a group that the broker does not have, and its offsets in the visible topics.
async fn look_up(
    broker: &Broker,
    visible: &Visibility,
    SeesRecords(may_ask): SeesRecords,
    group: &str,
) -> Result<(KafkaGroup, Vec<Place>), Rejection> {
    if !may_ask {
        return Err(not_asked("group", group));
    }
    let is_visible = |topic: &str| visible.topic(topic);
    let found = broker.backend.kafka_group(group, &is_visible).await;
    let found = found.map_err(|why| unavailable("unavailable", &why))?;
    let found = found.ok_or_else(|| not_found(&format!("there is no group {group:?}")))?;
    let places = broker.with(|core| places_in_kafka(core, group, &found.offsets));
    Ok((found, places))
}

/// Returns the offsets of a group that the broker does not have.
pub(super) async fn offsets(
    broker: &Broker,
    visible: &Visibility,
    sees_records: SeesRecords,
    group: &str,
) -> Result<Offsets, Rejection> {
    let (found, places) = look_up(broker, visible, sees_records, group).await?;
    Ok(listed(group, &found.state, found.members, places))
}

/// Returns the state of a group that the broker does not have.
pub(super) async fn health(
    broker: &Broker,
    visible: &Visibility,
    sees_records: SeesRecords,
    group: String,
) -> Result<Health, Rejection> {
    let (found, places) = look_up(broker, visible, sees_records, &group).await?;
    let unread = places.iter().map(|place| place.lag).fold(0, u64::saturating_add);
    let whereabouts = found.whereabouts.as_deref().unwrap_or("it has no members");
    let advice = "`anabranch advise` estimates what it would gain from splitting.";
    Ok(Health {
        condition: "on-kafka".to_owned(),
        summary: format!(
            "Group {group} does not use this node, and has a lag of {} in Kafka; {whereabouts}.",
            plural(unread, "record")
        ),
        action: (unread > 0).then(|| advice.to_owned()),
        unread,
        custody: broker.backend.custody(&group),
        group,
        ..Health::default()
    })
}
